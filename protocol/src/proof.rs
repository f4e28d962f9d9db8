//! The proof file of a leaderboard: a flat list of signed records. `docs/reference/protocol.md` specifies the format.

use prost::Message as _;

use crate::fork::{EquivocationProof, ForkError};
use crate::record::{RecordError, SignedHeader};
use crate::{Kind, Record, RecordId, wire};

/// The first bytes of a proof, which end with its version.
pub const MAGIC: &[u8] = b"fieldmark-proof 1\n";
/// Largest proof: 256 MiB.
pub const BYTES_MAX: usize = 256 << 20;
/// Most entries of a proof.
pub const ENTRIES_MAX: usize = 200_000;

const RECORD: u8 = 1;
const HEADER: u8 = 2;
const FORK: u8 = 3;

/// One signed item of a proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    Record(Record),
    /// A record of the operator's log whose payload does not concern the leaderboard.
    Header(SignedHeader),
    Fork(Box<EquivocationProof>),
}

/// A proof whose signatures and hashes were checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    /// The challenge that the proof is about.
    pub challenge: RecordId,
    pub entries: Vec<Entry>,
}

/// Bytes that are not a valid proof.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofError {
    #[error("this is not a Fieldmark proof; create one with `fieldmark leaderboard NAME --proof FILE`")]
    Magic,
    #[error("the proof has a newer format, or its first line was changed; update fieldmark")]
    Version,
    #[error("a proof can have at most {ENTRIES_MAX} entries and {} MiB", BYTES_MAX >> 20)]
    TooLarge,
    /// An entry does not verify.
    #[error("entry {number} ({name}) is not valid: {cause}")]
    Entry {
        /// Its position, from 1.
        number: usize,
        /// Its kind and id, as far as its header can be read.
        name: String,
        cause: String,
    },
    #[error("the proof is truncated or was changed: its checksum does not match")]
    Checksum,
}

impl Proof {
    /// The bytes of the file.
    ///
    /// # Errors
    /// [`ProofError::TooLarge`] if no verifier would read it.
    pub fn encode(&self) -> Result<Vec<u8>, ProofError> {
        let mut bytes = [MAGIC, self.challenge.as_bytes()].concat();
        let signed = |header: wire::SignedHeader| [header.header, header.signature];
        for entry in &self.entries {
            let (tag, fields) = match entry {
                Entry::Record(record) => {
                    let record = record.to_wire();
                    (RECORD, vec![record.header, record.signature, record.payload])
                }
                Entry::Header(header) => (HEADER, signed(header.to_wire()).into()),
                Entry::Fork(fork) => {
                    let fork = fork.to_wire();
                    (
                        FORK,
                        [fork.first, fork.second]
                            .into_iter()
                            .flatten()
                            .flat_map(signed)
                            .collect(),
                    )
                }
            };
            bytes.push(tag);
            for field in fields {
                let length = u16::try_from(field.len()).map_err(|_| ProofError::TooLarge)?;
                bytes.extend(length.to_be_bytes());
                bytes.extend(field);
            }
        }
        let checksum = blake3::hash(&bytes);
        bytes.extend(checksum.as_bytes());
        let fits = bytes.len() <= BYTES_MAX && self.entries.len() <= ENTRIES_MAX;
        fits.then_some(bytes).ok_or(ProofError::TooLarge)
    }

    /// Reads a file, and checks every signature and hash in it.
    ///
    /// # Errors
    /// [`ProofError`], which names the first invalid entry.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProofError> {
        if bytes.len() > BYTES_MAX {
            return Err(ProofError::TooLarge);
        }
        if !bytes.starts_with(MAGIC) {
            let is_proof = bytes.starts_with(b"fieldmark-proof ");
            return Err(if is_proof {
                ProofError::Version
            } else {
                ProofError::Magic
            });
        }
        let (content, checksum) = bytes.split_last_chunk::<32>().ok_or(ProofError::Checksum)?;
        let body = content
            .get(MAGIC.len()..)
            .and_then(<[u8]>::split_first_chunk::<32>);
        let (challenge, mut rest) = body.ok_or(ProofError::Checksum)?;
        let mut entries = Vec::new();
        while let Some((&tag, mut fields)) = rest.split_first() {
            if entries.len() >= ENTRIES_MAX {
                return Err(ProofError::TooLarge);
            }
            let mut start = fields;
            let entry = entry(tag, &mut fields).map_err(|cause| ProofError::Entry {
                number: entries.len() + 1,
                name: name(&field(&mut start).unwrap_or_default()),
                cause,
            })?;
            entries.push(entry);
            rest = fields;
        }
        // Checked last, so that a changed record is named.
        if blake3::hash(content) != *checksum {
            return Err(ProofError::Checksum);
        }
        let challenge = RecordId::new(*challenge);
        Ok(Self { challenge, entries })
    }
}

fn field(rest: &mut &[u8]) -> Result<Vec<u8>, String> {
    let field = rest.split_first_chunk::<2>();
    let field = field.and_then(|(length, after)| after.split_at_checked(u16::from_be_bytes(*length).into()));
    let (field, after) = field.ok_or("the file ends inside it, so it is truncated or damaged")?;
    *rest = after;
    Ok(field.to_vec())
}

fn entry(tag: u8, rest: &mut &[u8]) -> Result<Entry, String> {
    let invalid = |error: RecordError| error.to_string();
    let (header, signature) = (field(rest)?, field(rest)?);
    match tag {
        RECORD => {
            let payload = field(rest)?;
            let record = Record::check(wire::SignedRecord {
                header,
                signature,
                payload,
            });
            record.map(Entry::Record).map_err(invalid)
        }
        HEADER => SignedHeader::check(header, signature)
            .map(Entry::Header)
            .map_err(invalid),
        FORK => {
            let first = Some(wire::SignedHeader { header, signature });
            let (header, signature) = (field(rest)?, field(rest)?);
            let second = Some(wire::SignedHeader { header, signature });
            let fork = EquivocationProof::check(wire::EquivocationProof { first, second });
            fork.map(|fork| Entry::Fork(Box::new(fork)))
                .map_err(|error: ForkError| error.to_string())
        }
        _ => Err(format!("unknown entry type {tag}")),
    }
}

/// What an unchecked header claims to be.
fn name(header: &[u8]) -> String {
    let id = RecordId::new(*blake3::hash(header).as_bytes());
    let kind = wire::RecordHeader::decode(header)
        .map_or("unreadable", |header| Kind::from_number(header.kind).name());
    format!("{kind} record {}", id.short())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretKey;

    #[test]
    fn every_changed_or_missing_byte_is_rejected_and_a_changed_record_is_named() {
        let key = SecretKey::from_seed(&[3; 32]);
        let record =
            |payload: &[u8]| Record::sign(&key, key.public(), None, Kind::Profile, payload.to_vec(), 5);
        let (first, second) = (record(b"first"), record(b"second"));
        let proof = Proof {
            challenge: first.id(),
            entries: vec![
                Entry::Header(second.signed_header().clone()),
                Entry::Fork(Box::new(EquivocationProof::of(&first, &second).unwrap())),
                Entry::Record(first.clone()),
            ],
        };
        let bytes = proof.encode().unwrap();
        assert_eq!(Proof::decode(&bytes).unwrap(), proof);
        let changed = |at: usize| {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            Proof::decode(&changed).unwrap_err().to_string()
        };
        for at in 0..bytes.len() {
            changed(at);
        }
        for length in (0..bytes.len()).step_by(7) {
            assert!(Proof::decode(&bytes[..length]).is_err());
        }
        let expected = format!(
            "entry 3 (profile record {}) is not valid: the payload",
            first.id().short()
        );
        assert!(changed(bytes.len() - 33).starts_with(&expected));
    }
}
