//! Invites: one line by which somebody on another machine finds a network, its nodes and maybe a challenge.
//!
//! ```text
//! fieldmark://join/ and then in base32:
//!   version    1 byte: 1, or 2 with a ticket, which earlier programs would skip and so never redeem
//!   message    protobuf (`Message`); fields of later versions are skipped
//!   signature  64 bytes, by the inviter's identity, over version and message
//!   checksum   4 bytes, the first of BLAKE3 of all before: it tells a line that was cut from one that was forged
//! ```
//!
//! Base32 (RFC 4648 without padding, in any case) is a fifth longer than base64url. For that it has nothing that a chat
//! makes italic, a mail program makes a dash or a shell obeys, and all that is no letter or digit can be skipped: spaces,
//! line breaks, quotes and brackets that were put in on the way.

use prost::Message as _;

use crate::decode::{self, DecodeError};
use crate::key::{BadSignature, Domain, SIGNATURE_BYTES};
use crate::text::{self, TextError};
use crate::{PublicKey, RecordId, SecretKey};

mod offer;

pub use offer::{InviteeRole, Offer, Terms};

/// What every invite begins with.
pub const PREFIX: &str = "fieldmark://join/";
/// Most addresses that [`Invite::line`] writes, so that the line stays short enough for a chat.
pub const ADDRESSES_MAX: usize = 6;
/// Most addresses and aggregators that are read: later versions may write more.
const LISTED_MAX: usize = 16;
/// Longest address, in bytes.
const ADDRESS_BYTES_MAX: usize = 256;
/// Longest name, in bytes.
const NAME_BYTES_MAX: usize = 128;
/// Longest name of a network, in bytes.
const NETWORK_BYTES_MAX: usize = 32;
/// Most bytes behind the letters of a line.
const BYTES_MAX: usize = 8 * 1024;
/// Most bytes of a text that is looked through for an invite.
const TEXT_BYTES_MAX: usize = 64 * 1024;
const VERSION: u8 = 1;
const TICKET_VERSION: u8 = 2;
const CHECKSUM_BYTES: usize = 4;
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// Not a valid invite, or one that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InviteError {
    /// There is no invite in it.
    #[error("not a valid invite: invites start with {PREFIX}")]
    Missing,
    /// Letters are missing or others than were written.
    #[error("the invite is truncated or mistyped; copy all of it, from {PREFIX} to the last character")]
    Damaged,
    /// Written by a later version of this program.
    #[error("the invite has version {0}, which this binary does not support; update fieldmark")]
    Newer(u8),
    /// The message does not decode.
    #[error("the invite cannot be read")]
    Decode(#[from] DecodeError),
    /// Something in it is not what it should be.
    #[error("the invite's {0} is invalid")]
    Field(&'static str),
    /// A name in it cannot be shown.
    #[error("the invite contains an invalid name")]
    Name(#[from] TextError),
    /// The inviter did not sign this.
    #[error("the invite was changed after it was signed; ask for a new one")]
    Signature(#[from] BadSignature),
}

/// An identity with the name that it gives itself. Anybody can take any name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    pub identity: PublicKey,
    /// Its name; empty where none is known.
    pub name: String,
}

/// The challenge that an invite is to, or the campaign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChallengeInvite {
    /// The Challenge record, or the Campaign record.
    pub id: RecordId,
    /// Whether it is a campaign; earlier programs take it for a challenge, and do not find it.
    pub is_campaign: bool,
    pub name: String,
    /// Its committee, as the inviter knows it: the record itself says who it is.
    pub aggregators: Vec<Named>,
}

/// What opens a private network.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PrivateNetwork {
    /// The identity from which all membership derives.
    pub founder: PublicKey,
    /// Opens the membership handshake. It is never printed.
    pub key: [u8; 32],
}

impl std::fmt::Debug for PrivateNetwork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PrivateNetwork({})", self.founder.short())
    }
}

/// The secret part of a single-use invite. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Ticket {
    /// Present if the network is private.
    pub network: Option<PrivateNetwork>,
    /// The seed of the key that signs a [`Claim`](crate::membership::Claim).
    pub secret: [u8; 32],
    /// The node that redeems it.
    pub node: PublicKey,
    /// By that node's clock, in milliseconds since 1970.
    pub expires_at_ms: u64,
}

impl Ticket {
    /// The public key by which the inviter knows it.
    #[must_use]
    pub fn id(&self) -> PublicKey {
        SecretKey::from_seed(&self.secret).public()
    }

    fn encode(&self) -> Vec<u8> {
        let network = self
            .network
            .iter()
            .flat_map(|one| [*one.founder.as_bytes(), one.key]);
        let keys = Vec::from_iter(network.chain([self.secret, *self.node.as_bytes()]));
        [keys.as_flattened(), &self.expires_at_ms.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (keys, expiry) = bytes.as_chunks::<32>();
        let (network, secret, node) = match *keys {
            [secret, node] => (None, secret, node),
            [founder, key, secret, node] => {
                let founder = PublicKey::new(founder);
                (Some(PrivateNetwork { founder, key }), secret, node)
            }
            _ => return None,
        };
        Some(Self {
            network,
            secret,
            node: PublicKey::new(node),
            expires_at_ms: u64::from_be_bytes(expiry.try_into().ok()?),
        })
    }
}

impl std::fmt::Debug for Ticket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ticket({})", self.id().short())
    }
}

/// What an invite says. Only that the inviter said so is proven.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invite {
    /// The network: 1 to 32 of `a-z 0-9 -`.
    pub network: String,
    /// Who signed it.
    pub inviter: Named,
    /// libp2p addresses of nodes to join through, best first; at least one.
    pub addresses: Vec<String>,
    /// What it is to, beside the network.
    pub challenge: Option<ChallengeInvite>,
    /// Present if the invite is single-use: on a private network, or with an offer.
    pub ticket: Option<Ticket>,
    /// Present if the invite is for one named party.
    pub offer: Option<Offer>,
    /// The signed defaults of a public network, unverified. Versions before 0.6.0 skip them.
    pub defaults: Option<Vec<u8>>,
}

/// The signed message.
#[derive(Clone, PartialEq, prost::Message)]
struct Message {
    #[prost(string, tag = "1")]
    network: String,
    #[prost(message, optional, tag = "2")]
    inviter: Option<Signpost>,
    /// Without `peer`.
    #[prost(string, repeated, tag = "3")]
    addresses: Vec<String>,
    /// What all addresses end with: `/p2p/` and the node's peer id.
    #[prost(string, tag = "4")]
    peer: String,
    /// The Challenge record and its name; not there: the invite is to the network alone.
    #[prost(message, optional, tag = "5")]
    challenge: Option<Signpost>,
    #[prost(message, repeated, tag = "6")]
    aggregators: Vec<Signpost>,
    /// Whether the record is a Campaign.
    #[prost(bool, tag = "7")]
    is_campaign: bool,
    /// The fields of a [`Ticket`], concatenated.
    #[prost(bytes = "vec", optional, tag = "8")]
    ticket: Option<Vec<u8>>,
    #[prost(message, optional, tag = "9")]
    offer: Option<Offer>,
    #[prost(bytes = "vec", optional, tag = "10")]
    defaults: Option<Vec<u8>>,
}

/// An id with its name.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Signpost {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(string, tag = "2")]
    name: String,
}

impl Invite {
    /// The founder of its network, if that is private.
    #[must_use]
    pub fn founder(&self) -> Option<PublicKey> {
        Some(self.ticket.as_ref()?.network?.founder)
    }

    /// The line, signed by the inviter's key. Of more than [`ADDRESSES_MAX`] addresses the first are taken.
    ///
    /// # Errors
    /// [`InviteError`] for what [`Invite::read`] would refuse.
    pub fn line(&self, inviter: &SecretKey) -> Result<String, InviteError> {
        let kept = Self {
            addresses: self.addresses.iter().take(ADDRESSES_MAX).cloned().collect(),
            ..self.clone()
        };
        kept.check()?;
        if inviter.public() != self.inviter.identity {
            let key = self.inviter.identity;
            return Err(BadSignature { key }.into());
        }
        let version = if self.ticket.is_some() {
            TICKET_VERSION
        } else {
            VERSION
        };
        Ok(signed_as(version, &kept.encode(), inviter))
    }

    /// Reads a line, with whatever chats, mails and shells put around or into it.
    ///
    /// # Errors
    /// [`InviteError`] with what to do.
    pub fn read(text: &str) -> Result<Self, InviteError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(InviteError::Missing);
        }
        let wrapping = |c: &char| matches!(c, '"' | '\'' | '`' | '<' | '>');
        let letters: String = text
            .chars()
            .filter(|c| c.is_ascii_graphic() && !wrapping(c))
            .map(|c| c.to_ascii_lowercase())
            .collect();
        let (_, spelled) = letters.split_once(PREFIX).ok_or(InviteError::Missing)?;
        let bytes = from_base32(spelled).ok_or(InviteError::Damaged)?;
        let (signed, signature) = opened(&bytes).ok_or(InviteError::Damaged)?;
        let (version, message) = signed.split_first().ok_or(InviteError::Damaged)?;
        if ![VERSION, TICKET_VERSION].contains(version) {
            return Err(InviteError::Newer(*version));
        }
        let invite = Self::from_message(decode::bounded("an invite", message, BYTES_MAX)?)?;
        invite
            .inviter
            .identity
            .verify(Domain::Invite, signed, signature)?;
        invite.check()?;
        Ok(invite)
    }

    /// The message that is signed.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let peer = common_peer(&self.addresses);
        let short = |address: &String| address.strip_suffix(peer).unwrap_or(address).to_owned();
        let challenge = self.challenge.as_ref();
        Message {
            network: self.network.clone(),
            inviter: Some(Signpost::of(&self.inviter)),
            addresses: self.addresses.iter().map(short).collect(),
            peer: peer.to_owned(),
            challenge: challenge.map(|challenge| Signpost {
                id: challenge.id.to_vec(),
                name: challenge.name.clone(),
            }),
            aggregators: challenge
                .iter()
                .flat_map(|challenge| &challenge.aggregators)
                .map(Signpost::of)
                .collect(),
            is_campaign: challenge.is_some_and(|challenge| challenge.is_campaign),
            ticket: self.ticket.as_ref().map(Ticket::encode),
            offer: self.offer.clone(),
            defaults: self.defaults.clone(),
        }
        .encode_to_vec()
    }

    fn from_message(message: Message) -> Result<Self, InviteError> {
        let (peer, is_campaign) = (message.peer, message.is_campaign);
        let inviter = message.inviter.ok_or(InviteError::Field("inviter"))?;
        let aggregators = message.aggregators.into_iter().map(Signpost::named);
        let aggregators = aggregators.collect::<Result<Vec<_>, _>>()?;
        let challenge = |said: Signpost| {
            Ok::<_, InviteError>(ChallengeInvite {
                id: RecordId::from_slice(&said.id).map_err(|_| InviteError::Field("challenge"))?,
                is_campaign,
                name: said.name,
                aggregators,
            })
        };
        Ok(Self {
            network: message.network,
            offer: message.offer,
            defaults: message.defaults,
            inviter: inviter.named()?,
            addresses: message
                .addresses
                .into_iter()
                .map(|address| address + &peer)
                .collect(),
            challenge: message.challenge.map(challenge).transpose()?,
            ticket: message
                .ticket
                .map(|bytes| Ticket::decode(&bytes).ok_or(InviteError::Field("ticket")))
                .transpose()?,
        })
    }

    /// Checks every bound.
    fn check(&self) -> Result<(), InviteError> {
        if !is_network(&self.network) {
            return Err(InviteError::Field("network"));
        }
        let are_valid = self.addresses.iter().all(|text| is_address(text));
        if !(1..=LISTED_MAX).contains(&self.addresses.len()) || !are_valid {
            return Err(InviteError::Field("list of addresses"));
        }
        if self
            .defaults
            .as_ref()
            .is_some_and(|file| file.len() > BYTES_MAX / 2)
        {
            return Err(InviteError::Field("file of network defaults"));
        }
        shown(&self.inviter.name)?;
        self.offer.iter().try_for_each(Offer::check)?;
        let Some(challenge) = &self.challenge else {
            return Ok(());
        };
        if challenge.aggregators.len() > LISTED_MAX {
            return Err(InviteError::Field("list of aggregators"));
        }
        shown(&challenge.name)?;
        challenge
            .aggregators
            .iter()
            .try_for_each(|seat| shown(&seat.name))
    }
}

impl Signpost {
    pub(crate) fn of(named: &Named) -> Self {
        Self {
            id: named.identity.to_vec(),
            name: named.name.clone(),
        }
    }

    pub(crate) fn named(self) -> Result<Named, InviteError> {
        let identity = PublicKey::from_slice(&self.id).map_err(|_| InviteError::Field("identity"))?;
        Ok(Named {
            identity,
            name: self.name,
        })
    }
}

pub(crate) fn is_network(name: &str) -> bool {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=NETWORK_BYTES_MAX).contains(&name.len()) && name.chars().all(fits)
}

pub(crate) fn is_address(text: &str) -> bool {
    (1..=ADDRESS_BYTES_MAX).contains(&text.len()) && text.chars().all(|c| c.is_ascii_graphic())
}

/// Checks a name: one line of text.
pub(crate) fn shown(name: &str) -> Result<(), InviteError> {
    let what = "a name";
    text::free(what, name, NAME_BYTES_MAX)?;
    if name.contains(['\n', '\t']) {
        return Err(TextError::Control { what }.into());
    }
    Ok(())
}

/// The peer id that all addresses end with, as `/p2p/…`; empty where they differ.
fn common_peer(addresses: &[String]) -> &str {
    let first = addresses.first().map(String::as_str).unwrap_or_default();
    let peer = first
        .rfind("/p2p/")
        .and_then(|at| first.get(at..))
        .unwrap_or_default();
    let same = addresses.iter().all(|address| address.ends_with(peer));
    if same { peer } else { "" }
}

/// The line around a message, whatever it says.
#[must_use]
pub fn signed(message: &[u8], inviter: &SecretKey) -> String {
    signed_as(VERSION, message, inviter)
}

fn signed_as(version: u8, message: &[u8], inviter: &SecretKey) -> String {
    let mut bytes = [&[version], message].concat();
    bytes.extend(inviter.sign(Domain::Invite, &bytes));
    bytes.extend(checksum(&bytes));
    format!("{PREFIX}{}", to_base32(&bytes))
}

/// What was signed, and the signature, if the checksum holds.
fn opened(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (bytes, sum) = bytes.split_at_checked(bytes.len().checked_sub(CHECKSUM_BYTES)?)?;
    if checksum(bytes) != *sum {
        return None;
    }
    bytes.split_at_checked(bytes.len().checked_sub(SIGNATURE_BYTES)?)
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let [a, b, c, d, ..] = *blake3::hash(bytes).as_bytes();
    [a, b, c, d]
}

fn to_base32(bytes: &[u8]) -> String {
    let letter = |five: u32| {
        let at = usize::try_from(five & 31).unwrap_or_default();
        ALPHABET.get(at).copied().map_or('a', char::from)
    };
    let (mut text, mut held, mut bits) = (String::new(), 0_u32, 0);
    for byte in bytes {
        held = (held << 8) | u32::from(*byte);
        bits += 8;
        while bits >= 5 {
            bits -= 5;
            text.push(letter(held >> bits));
        }
    }
    if bits > 0 {
        text.push(letter(held << (5 - bits)));
    }
    text
}

/// The bytes that the letters and digits of a text spell; `None` where they spell none, or more than an invite has.
fn from_base32(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut held, mut bits) = (Vec::new(), 0_u32, 0);
    for letter in text.bytes().filter(u8::is_ascii_alphanumeric) {
        let five = ALPHABET.iter().position(|known| *known == letter)?;
        held = (held << 5) | u32::try_from(five).ok()?;
        bits += 5;
        if bits >= 8 {
            bits -= 8;
            bytes.push(u8::try_from((held >> bits) & 0xff).ok()?);
        }
        if bytes.len() > BYTES_MAX {
            return None;
        }
    }
    // Bits that are left over are zero, so that no two lines mean the same.
    let rest = held & ((1 << bits) - 1);
    (bits < 5 && rest == 0).then_some(bytes)
}

#[cfg(test)]
mod tests;
