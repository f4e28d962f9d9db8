//! An identity as a reader sees it, with what distinguishes it from others of the same name.

use fieldmark_protocol::PublicKey;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An identity: a publisher, an operator, or the author of an issue. Anyone can choose any name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Publisher {
    /// The identity's key.
    pub identity: PublicKey,
    /// Published name.
    pub name: Option<String>,
    /// The first 20 hex digits of the key. Accepted wherever an author is typed.
    pub fingerprint: String,
    /// Whether this is the node's own identity.
    pub is_you: bool,
    /// Whether the reader's trust policy lists it, as an aggregator or as an author.
    pub trusted: bool,
    /// Some identities that currently endorse it, trusted ones first.
    pub endorsed_by: Vec<Endorser>,
    /// When its first record arrived, by this node's clock, in Unix milliseconds. If `seniority` is 0, it arrived before then.
    pub first_seen_ms: Option<u64>,
    /// Position in the order in which this node first saw identities; 0 for those it knew before it recorded that.
    pub seniority: Option<u64>,
    /// Whether another known identity has the same name, ignoring case and look-alike characters.
    pub name_is_shared: bool,
}

/// An identity that endorses another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Endorser {
    /// The endorser's key.
    pub identity: PublicKey,
    /// Published name.
    pub name: Option<String>,
    /// Whether this is the node's own identity.
    pub is_you: bool,
    /// Whether it is the reader or trusted by the reader. Other endorsements do not affect the order of publishers.
    pub trusted: bool,
    /// The endorsed role.
    pub role: String,
}

impl Endorser {
    /// `you`, or the name with its fingerprint.
    #[must_use]
    pub fn label(&self) -> String {
        match self.is_you {
            true => "you".to_owned(),
            false => fingerprinted(self.name.as_deref(), &self.identity),
        }
    }
}

/// The ordering key of publishers. **Smaller is better**: the reader, trusted identities, those endorsed by a trusted one, and
/// the rest, each in the order in which this node first saw them. A stranger cannot improve it by signing anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublisherStanding {
    /// 0 for the reader, 1 if trusted, 2 if endorsed by a trusted identity, otherwise 3.
    pub tier: u8,
    /// [`Publisher::seniority`], or the maximum for an unknown identity.
    pub seniority: u64,
}

impl PublisherStanding {
    /// Whether it is the reader, trusted, or endorsed by a trusted identity.
    #[must_use]
    pub const fn is_vouched_for(self) -> bool {
        self.tier < 3
    }
}

/// `ada (3fa9c2e1b07be01d44a9)`, or only the fingerprint for an identity without a name.
#[must_use]
pub fn fingerprinted(name: Option<&str>, identity: &PublicKey) -> String {
    match name.filter(|name| !name.is_empty()) {
        Some(name) => with_fingerprint(&quoted(without_fingerprint(name, identity)), identity),
        None => identity.fingerprint(),
    }
}

/// A name that is followed by its identity's fingerprint, as `name` fields have it for a namesake of a trusted identity.
#[must_use]
pub fn with_fingerprint(name: &str, identity: &PublicKey) -> String {
    format!("{name} ({})", identity.fingerprint())
}

/// Undoes [`with_fingerprint`], for places that show the fingerprint themselves.
#[must_use]
pub fn without_fingerprint<'n>(name: &'n str, identity: &PublicKey) -> &'n str {
    name.strip_suffix(&with_fingerprint("", identity)).unwrap_or(name)
}

/// Whether a name cannot pass for a label, as `ada (3fa9c2e1b07be01d44a9, trusted by you)` would.
fn is_plain(name: &str) -> bool {
    let is_ordinary = |c: char| c.is_alphanumeric() || " -_.&'@+".contains(c);
    let mut words = name.split(|c: char| !c.is_ascii_hexdigit());
    name.chars().all(is_ordinary) && !words.any(PublicKey::is_fingerprint)
}

/// A name, in quotes and with escapes unless it is plain.
fn quoted(name: &str) -> String {
    match is_plain(name) {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}

impl Publisher {
    /// An identity of which only the key and perhaps a name are known.
    #[must_use]
    pub fn unknown(identity: PublicKey, name: Option<String>) -> Self {
        Self {
            identity,
            name,
            fingerprint: identity.fingerprint(),
            is_you: false,
            trusted: false,
            endorsed_by: Vec::new(),
            first_seen_ms: None,
            seniority: None,
            name_is_shared: false,
        }
    }

    /// The ordering key; smaller is better.
    #[must_use]
    pub fn standing(&self) -> PublisherStanding {
        let is_endorsed = self.endorsed_by.iter().any(|endorser| endorser.trusted);
        let tier = match (self.is_you, self.trusted, is_endorsed) {
            (true, ..) => 0,
            (_, true, _) => 1,
            (.., true) => 2,
            _ => 3,
        };
        PublisherStanding {
            tier,
            seniority: self.seniority.unwrap_or(u64::MAX),
        }
    }

    /// The name for a table or a sentence: `ada`, or `ada (3fa9c2e1b07be01d44a9, trusted by you)` if the name is shared. A
    /// name outside ASCII always gets its fingerprint, because no list of look-alike characters is complete.
    #[must_use]
    pub fn label(&self) -> String {
        match (self.name.as_deref().filter(|name| !name.is_empty()), self.trust()) {
            (None, _) => self.fingerprint.clone(),
            (Some(name), _) if !self.name_is_shared && name.is_ascii() && is_plain(name) => name.to_owned(),
            (Some(name), None) => fingerprinted(Some(name), &self.identity),
            (Some(name), Some(trust)) => format!("{} ({}, {trust})", quoted(name), self.fingerprint),
        }
    }

    /// The best reason to trust it: `you`, `trusted by you`, or `endorsed by …` a trusted identity.
    #[must_use]
    pub fn trust(&self) -> Option<String> {
        let endorser = self.endorsed_by.iter().find(|endorser| endorser.trusted);
        self.own_trust()
            .or_else(|| Some(format!("endorsed by {}", endorser?.label())))
    }

    fn own_trust(&self) -> Option<String> {
        match (self.is_you, self.trusted) {
            (true, _) => Some("you".to_owned()),
            (_, true) => Some("trusted by you".to_owned()),
            _ => None,
        }
    }

    /// The name with its fingerprint, and all [`Self::notes`].
    #[must_use]
    pub fn describe(&self, when: impl Fn(u64) -> String) -> String {
        let (name, notes) = (
            fingerprinted(self.name.as_deref(), &self.identity),
            self.notes(when),
        );
        match notes.is_empty() {
            true => name,
            false => format!("{name}: {}", notes.join("; ")),
        }
    }

    /// Everything that distinguishes it besides the fingerprint, as phrases. `when` formats a time in Unix milliseconds.
    #[must_use]
    pub fn notes(&self, when: impl Fn(u64) -> String) -> Vec<String> {
        let endorsed = |endorser: &Endorser| {
            let caveat = if endorser.trusted {
                ""
            } else {
                ", whom you do not trust"
            };
            format!("endorsed by {} as {}{caveat}", endorser.label(), endorser.role)
        };
        let mut notes = Vec::from_iter(self.own_trust());
        notes.extend(self.endorsed_by.iter().map(endorsed));
        let bound = if self.seniority == Some(0) {
            ", or earlier"
        } else {
            ""
        };
        let seen = self.first_seen_ms.filter(|_| !self.is_you);
        notes.extend(seen.map(|at_ms| format!("first seen {}{bound}", when(at_ms))));
        if self.name_is_shared {
            notes.push("another identity has the same or a similar name".to_owned());
        }
        notes
    }
}

/// Request to describe identities.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IdentityLookup {
    /// Their keys, at most 1024.
    pub identities: Vec<PublicKey>,
}

/// Descriptions of identities.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Publishers {
    /// One entry per requested key, in order.
    pub publishers: Vec<Publisher>,
}
