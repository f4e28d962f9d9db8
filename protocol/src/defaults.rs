//! The defaults of a public network: what its founder signs, and `join URL` adopts. They are a static file, not a record.
//!
//! ```text
//! magic      "FMND"
//! version    1 byte: 1
//! message    protobuf (`Message`); fields of later versions are skipped
//! signature  64 bytes, by the founder's identity, over all before
//! ```

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use crate::decode::{self, DecodeError};
use crate::invite::{self, Named, Signpost};
use crate::key::{BadSignature, Domain, SIGNATURE_BYTES};
use crate::task::{COMMITTEE_MAX, COMMITTEE_MIN};
use crate::{PublicKey, SecretKey};

/// Where a web server offers the file.
pub const PATH: &str = "/.well-known/fieldmark-network";
/// Largest file, in bytes.
pub const BYTES_MAX: usize = 16 * 1024;
/// Most bootstrap addresses.
pub const ADDRESSES_MAX: usize = 16;
/// Most endorsers.
pub const ENDORSERS_MAX: usize = 16;
/// Most bytes of a claimed domain, with a port.
const CLAIM_BYTES_MAX: usize = 259;
const MAGIC: &[u8] = b"FMND";
const VERSION: u8 = 1;

/// Defaults that cannot be signed or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DefaultsError {
    /// Another kind of file, such as a web page.
    #[error("not a file of network defaults")]
    Foreign,
    /// Written by a later version of this program.
    #[error("the defaults have version {0}, which this binary does not support; update fieldmark")]
    Newer(u8),
    /// The message does not decode.
    #[error("the defaults are damaged")]
    Decode(#[from] DecodeError),
    /// A field is malformed.
    #[error("the defaults have an invalid {0}")]
    Field(&'static str),
    /// A list is too short or too long, or repeats an identity.
    #[error("the defaults must name {min} to {max} distinct {what}")]
    Count {
        what: &'static str,
        min: usize,
        max: usize,
    },
    /// The founder did not sign this.
    #[error("the defaults were changed or truncated after they were signed")]
    Signature(#[from] BadSignature),
}

/// Why defaults cannot replace those that a node has adopted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// Another identity signed them.
    #[error("they are signed by {found}, but the adopted defaults by {adopted}")]
    Founder {
        /// A fingerprint.
        adopted: String,
        /// A fingerprint.
        found: String,
    },
    /// A replay, or a stale copy.
    #[error("they have sequence number {found}, which is older than the adopted {adopted}")]
    Older { adopted: u64, found: u64 },
    /// The founder signed two versions with one number.
    #[error("they differ from the adopted defaults, but have the same sequence number {0}")]
    Conflict(u64),
}

/// What a founder recommends to a network's members. Only that the founder signed it is proven.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkDefaults {
    /// The network: 1 to 32 of `a-z 0-9 -`.
    pub network: String,
    /// Who signed them.
    pub founder: Named,
    /// Increases with every version.
    pub sequence: u64,
    /// libp2p addresses of nodes to join through, best first; at least one.
    pub addresses: Vec<String>,
    /// The aggregators of a task that names none, leader first.
    pub committee: Vec<Named>,
    /// Who admits companies. Empty: tasks are open to anyone by default.
    pub endorsers: Vec<Named>,
    /// The domains that aggregators claim. Whoever adopts the defaults fetches their proofs.
    pub domains: BTreeMap<PublicKey, String>,
}

/// The signed message.
#[derive(Clone, PartialEq, prost::Message)]
struct Message {
    #[prost(string, tag = "1")]
    network: String,
    #[prost(message, optional, tag = "2")]
    founder: Option<Signpost>,
    #[prost(uint64, tag = "3")]
    sequence: u64,
    #[prost(string, repeated, tag = "4")]
    addresses: Vec<String>,
    #[prost(message, repeated, tag = "5")]
    committee: Vec<Signpost>,
    #[prost(message, repeated, tag = "6")]
    endorsers: Vec<Signpost>,
    /// An aggregator's identity, with its domain as the name.
    #[prost(message, repeated, tag = "7")]
    domains: Vec<Signpost>,
}

impl NetworkDefaults {
    /// The file, signed by the founder's key.
    ///
    /// # Errors
    /// [`DefaultsError`] for what [`Self::read`] would refuse.
    pub fn sign(&self, founder: &SecretKey) -> Result<Vec<u8>, DefaultsError> {
        let file = signed(&self.encode(), founder);
        Self::read(&file)?;
        Ok(file)
    }

    /// Decodes a file, and checks its signature and every bound.
    ///
    /// # Errors
    /// [`DefaultsError`] naming what is wrong.
    pub fn read(file: &[u8]) -> Result<Self, DefaultsError> {
        let end = file.len().saturating_sub(SIGNATURE_BYTES);
        let (covered, signature) = file.split_at(end);
        let content = covered.strip_prefix(MAGIC).and_then(<[u8]>::split_first);
        let (version, message) = content.ok_or(DefaultsError::Foreign)?;
        if *version != VERSION {
            return Err(DefaultsError::Newer(*version));
        }
        let message: Message = decode::bounded("the file", message, BYTES_MAX)?;
        let defaults = Self {
            network: message.network,
            founder: named(message.founder.unwrap_or_default())?,
            sequence: message.sequence,
            addresses: message.addresses,
            committee: message
                .committee
                .into_iter()
                .map(named)
                .collect::<Result<_, _>>()?,
            endorsers: message
                .endorsers
                .into_iter()
                .map(named)
                .collect::<Result<_, _>>()?,
            domains: message.domains.into_iter().map(claim).collect::<Result<_, _>>()?,
        };
        let founder = defaults.founder.identity;
        founder.verify(Domain::Defaults, covered, signature)?;
        defaults.check()?;
        Ok(defaults)
    }

    /// The message that is signed.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let claim = |(identity, domain): (&PublicKey, &String)| {
            Signpost::of(&Named {
                identity: *identity,
                name: domain.clone(),
            })
        };
        Message {
            network: self.network.clone(),
            founder: Some(Signpost::of(&self.founder)),
            sequence: self.sequence,
            addresses: self.addresses.clone(),
            committee: self.committee.iter().map(Signpost::of).collect(),
            endorsers: self.endorsers.iter().map(Signpost::of).collect(),
            domains: self.domains.iter().map(claim).collect(),
        }
        .encode_to_vec()
    }

    /// Checks that these may replace adopted defaults: they are the same, or a later version by the same founder.
    ///
    /// # Errors
    /// [`UpdateError`] with both values.
    pub fn check_update(&self, adopted: &Self) -> Result<(), UpdateError> {
        if self.founder.identity != adopted.founder.identity {
            return Err(UpdateError::Founder {
                adopted: adopted.founder.identity.fingerprint(),
                found: self.founder.identity.fingerprint(),
            });
        }
        if self.sequence < adopted.sequence {
            return Err(UpdateError::Older {
                adopted: adopted.sequence,
                found: self.sequence,
            });
        }
        if self.sequence == adopted.sequence && self != adopted {
            return Err(UpdateError::Conflict(self.sequence));
        }
        Ok(())
    }

    fn check(&self) -> Result<(), DefaultsError> {
        if !invite::is_network(&self.network) {
            return Err(DefaultsError::Field("network name"));
        }
        if !self.addresses.iter().all(|text| invite::is_address(text)) {
            return Err(DefaultsError::Field("address"));
        }
        let is_seated = |key: &PublicKey| self.committee.iter().any(|seat| seat.identity == *key);
        if !self
            .domains
            .iter()
            .all(|(key, domain)| is_seated(key) && is_claim(domain))
        {
            return Err(DefaultsError::Field("domain"));
        }
        distinct("addresses", self.addresses.iter(), 1, ADDRESSES_MAX)?;
        let committee = self.committee.iter().map(|seat| seat.identity);
        distinct("aggregators", committee, COMMITTEE_MIN, COMMITTEE_MAX)?;
        let endorsers = self.endorsers.iter().map(|endorser| endorser.identity);
        distinct("endorsers", endorsers, 0, ENDORSERS_MAX)
    }
}

/// The file around a message, valid or not.
#[must_use]
pub fn signed(message: &[u8], founder: &SecretKey) -> Vec<u8> {
    let mut file = [MAGIC, &[VERSION], message].concat();
    file.extend(founder.sign(Domain::Defaults, &file));
    file
}

/// Whether a claimed domain is safe to store and show. Whether it is a usable domain is decided when its proof is checked.
#[must_use]
pub fn is_claim(domain: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.:".contains(&byte);
    (1..=CLAIM_BYTES_MAX).contains(&domain.len()) && domain.bytes().all(is_allowed)
}

fn claim(signpost: Signpost) -> Result<(PublicKey, String), DefaultsError> {
    let named = signpost.named().map_err(|_| DefaultsError::Field("identity"))?;
    Ok((named.identity, named.name))
}

fn named(signpost: Signpost) -> Result<Named, DefaultsError> {
    let named = signpost.named().map_err(|_| DefaultsError::Field("identity"))?;
    invite::shown(&named.name).map_err(|_| DefaultsError::Field("name"))?;
    Ok(named)
}

fn distinct<T: Ord>(
    what: &'static str,
    items: impl ExactSizeIterator<Item = T>,
    min: usize,
    max: usize,
) -> Result<(), DefaultsError> {
    let count = items.len();
    if !(min..=max).contains(&count) || BTreeSet::from_iter(items).len() != count {
        return Err(DefaultsError::Count { what, min, max });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founder() -> SecretKey {
        SecretKey::from_seed(&[7; 32])
    }

    fn sample() -> NetworkDefaults {
        let party = |identity, name: &str| Named {
            identity,
            name: name.to_owned(),
        };
        NetworkDefaults {
            network: "open".into(),
            founder: party(founder().public(), "lab"),
            sequence: 3,
            addresses: vec!["/a".into()],
            committee: vec![
                party(PublicKey::new([1; 32]), "a"),
                party(PublicKey::new([2; 32]), ""),
            ],
            endorsers: vec![party(PublicKey::new([3; 32]), "e")],
            domains: BTreeMap::new(),
        }
    }

    /// The file was encoded and signed independently, with Python's `cryptography`.
    #[test]
    fn golden_bytes_of_defaults() {
        let golden = hex::decode(include_str!("defaults/golden.txt").trim()).unwrap();
        assert_eq!(sample().sign(&founder()).unwrap(), golden);
        assert_eq!(NetworkDefaults::read(&golden).unwrap(), sample());
    }

    /// Released versions skip field 7, and verify the signature over the whole file.
    #[test]
    fn domains_only_append_a_field_to_the_released_message() {
        let mut defaults = sample();
        defaults.domains.insert(PublicKey::new([1; 32]), "a.org".into());
        let field = [&[0x3a, 41, 0x0a, 32][..], &[1; 32], &[0x12, 5], b"a.org"].concat();
        assert_eq!(defaults.encode(), [sample().encode(), field].concat());
        assert_eq!(
            NetworkDefaults::read(&defaults.sign(&founder()).unwrap()),
            Ok(defaults)
        );
    }

    #[test]
    fn every_changed_byte_and_every_truncation_is_refused() {
        let file = sample().sign(&founder()).unwrap();
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(NetworkDefaults::read(&changed).is_err(), "byte {at}");
            assert!(NetworkDefaults::read(&file[..at]).is_err(), "length {at}");
        }
        let page = "<!doctype html>".repeat(9);
        assert_eq!(
            NetworkDefaults::read(page.as_bytes()),
            Err(DefaultsError::Foreign)
        );
    }

    #[test]
    fn a_signature_does_not_excuse_invalid_content() {
        let changes: [fn(&mut NetworkDefaults); 8] = [
            |defaults| defaults.domains = [(PublicKey::new([1; 32]), "a.org (verified)".into())].into(),
            |defaults| defaults.domains = [(PublicKey::new([3; 32]), "e.org".into())].into(),
            |defaults| defaults.committee.truncate(1),
            |defaults| defaults.committee[1] = defaults.committee[0].clone(),
            |defaults| defaults.addresses.clear(),
            |defaults| defaults.network = "Open Net".into(),
            |defaults| defaults.endorsers[0].name = "a\nfounder  b".into(),
            |defaults| defaults.founder.identity = SecretKey::from_seed(&[8; 32]).public(),
        ];
        for (case, change) in changes.iter().enumerate() {
            let mut defaults = sample();
            change(&mut defaults);
            let file = signed(&defaults.encode(), &founder());
            assert!(NetworkDefaults::read(&file).is_err(), "case {case}");
        }
    }

    #[test]
    fn only_the_founder_updates_defaults_and_only_forwards() {
        let update = |change: fn(&mut NetworkDefaults)| {
            let mut defaults = sample();
            change(&mut defaults);
            defaults.check_update(&sample())
        };
        assert_eq!(update(|_| {}), Ok(()));
        assert_eq!(update(|defaults| defaults.sequence = 4), Ok(()));
        let older = UpdateError::Older { adopted: 3, found: 2 };
        assert_eq!(update(|defaults| defaults.sequence = 2), Err(older));
        let conflict = update(|defaults| defaults.endorsers.clear());
        assert_eq!(conflict, Err(UpdateError::Conflict(3)));
        let usurped = update(|defaults| {
            defaults.sequence = 4;
            defaults.founder.identity = PublicKey::new([9; 32]);
        });
        assert!(matches!(usurped, Err(UpdateError::Founder { .. })));
    }
}
