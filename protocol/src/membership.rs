//! Who belongs to a private network: signed statements, and the roster that follows from them.
//!
//! A roster keeps the newest statement of each administrator about each identity. Nodes that exchange their statements reach the
//! same roster, except for [one kind of removal](Roster::outlasts). See "Private networks" in `docs/reference/protocol.md`.

mod handshake;

use std::collections::BTreeMap;

use crate::key::{Domain, SIGNATURE_BYTES};
use crate::{PublicKey, SecretKey, wire};

pub use handshake::{Claim, HELLO_BYTES_MAX, Hello, Rejection};

/// Most identities that a network admits, removed ones included. It also bounds the statements of each administrator.
pub const MEMBERS_MAX: usize = 512;
/// Most administrators besides the founder.
pub const ADMINISTRATORS_MAX: usize = 16;
/// The founder also signs the decisions of former administrators. With these limits, a whole roster fits into one request.
const FOUNDER_STATEMENTS_MAX: usize = 2 * ADMINISTRATORS_MAX * MEMBERS_MAX;
/// A serial number that is further ahead of the clock is taken as inflated: a year, in milliseconds.
const AHEAD_MS_MAX: u64 = 365 * 86_400_000;

/// An identity's status in the network. Of two statements with the same serial number, the more restrictive one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// A member that admits and removes others. Only the founder appoints one.
    Administrator = 1,
    Member = 2,
    Removed = 3,
}

impl Standing {
    /// Its name in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Administrator => "administrator",
            Self::Member => "member",
            Self::Removed => "removed",
        }
    }
}

/// A decision that this identity cannot make.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecisionError {
    #[error("only the network's founder and administrators can do this")]
    NotAdministrator,
    #[error(
        "only the founder can appoint, demote or remove an administrator, or undo a removal by the founder"
    )]
    NotFounder,
    #[error("the founder cannot be removed or given another role")]
    Founder,
    #[error(
        "a network has at most {MEMBERS_MAX} identities, including removed ones, and {ADMINISTRATORS_MAX} administrators"
    )]
    Full,
    #[error(
        "an administrator has dated its decision about this identity far in the future; the founder must demote it first"
    )]
    Overridden,
}

/// A decision about an identity. Its signature is checked when it enters a [`Roster`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    pub issuer: PublicKey,
    pub subject: PublicKey,
    pub standing: Standing,
    /// The issuer's clock in milliseconds since 1970, or one more than that of the last statement about the subject.
    pub serial: u64,
    signature: [u8; SIGNATURE_BYTES],
}

impl Statement {
    /// `None` if a field is malformed.
    #[must_use]
    pub fn from_wire(wire: &wire::MemberStatement) -> Option<Self> {
        let standings = [Standing::Administrator, Standing::Member, Standing::Removed];
        Some(Self {
            issuer: PublicKey::from_slice(&wire.issuer).ok()?,
            subject: PublicKey::from_slice(&wire.subject).ok()?,
            standing: standings
                .into_iter()
                .find(|known| *known as u32 == wire.standing)?,
            serial: wire.serial,
            signature: wire.signature.as_slice().try_into().ok()?,
        })
    }

    /// The statement as it is sent and stored.
    #[must_use]
    pub fn to_wire(&self) -> wire::MemberStatement {
        wire::MemberStatement {
            issuer: self.issuer.to_vec(),
            subject: self.subject.to_vec(),
            standing: self.standing as u32,
            serial: self.serial,
            signature: self.signature.to_vec(),
        }
    }

    fn sign(
        founder: &PublicKey,
        issuer: &SecretKey,
        subject: PublicKey,
        standing: Standing,
        serial: u64,
    ) -> Self {
        let mut statement = Self {
            issuer: issuer.public(),
            subject,
            standing,
            serial,
            signature: [0; SIGNATURE_BYTES],
        };
        statement.signature = issuer.sign(Domain::Member, &statement.signed_bytes(founder));
        statement
    }

    fn signed_bytes(&self, founder: &PublicKey) -> Vec<u8> {
        let (standing, serial) = ((self.standing as u32).to_be_bytes(), self.serial.to_be_bytes());
        [
            founder.as_bytes().as_slice(),
            self.subject.as_bytes(),
            &standing,
            &serial,
        ]
        .concat()
    }

    fn precedence(&self) -> (u64, Standing) {
        (self.serial, self.standing)
    }
}

/// The statements of the founder and of the current administrators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    pub founder: PublicKey,
    /// By subject, then issuer.
    statements: BTreeMap<(PublicKey, PublicKey), Statement>,
}

impl Roster {
    /// A roster of statements that were merged before, which are not checked again.
    pub fn new(founder: PublicKey, stored: impl IntoIterator<Item = Statement>) -> Self {
        let statements = stored.into_iter().map(|one| ((one.subject, one.issuer), one));
        Self {
            founder,
            statements: statements.collect(),
        }
    }

    /// Every statement, ordered by subject.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.statements.values()
    }

    /// Whether the roster has exactly this statement.
    #[must_use]
    pub fn contains(&self, statement: &Statement) -> bool {
        self.statements.get(&(statement.subject, statement.issuer)) == Some(statement)
    }

    /// The statement that counts for an identity: the founder's appointment or removal, or else the newest.
    #[must_use]
    pub fn decision(&self, subject: &PublicKey) -> Option<&Statement> {
        let is_binding = |one: &Statement| one.issuer == self.founder && one.standing != Standing::Member;
        self.about(subject)
            .max_by_key(|one| (is_binding(one), one.precedence()))
    }

    /// The statement that counts for each identity other than the founder.
    pub fn decisions(&self) -> impl Iterator<Item = &Statement> {
        self.statements()
            .filter(|one| self.decision(&one.subject) == Some(one))
    }

    /// `None` for an identity that was never admitted.
    #[must_use]
    pub fn standing(&self, identity: &PublicKey) -> Option<Standing> {
        match *identity == self.founder {
            true => Some(Standing::Administrator),
            false => self.decision(identity).map(|one| one.standing),
        }
    }

    /// Whether an identity is the founder or an administrator.
    #[must_use]
    pub fn administers(&self, identity: &PublicKey) -> bool {
        self.standing(identity) == Some(Standing::Administrator)
    }

    /// The statements that prove an identity's standing to a node that knows only the founder.
    #[must_use]
    pub fn credential(&self, identity: &PublicKey) -> Vec<wire::MemberStatement> {
        let chain = std::iter::successors(self.decision(identity), |one| self.decision(&one.issuer));
        chain.take(2).map(Statement::to_wire).collect()
    }

    /// Adds the statements that are authorised and newer than those held. It stops at a forged one, which no honest node sends.
    pub fn merge(&mut self, received: &[wire::MemberStatement]) {
        let mut received: Vec<_> = received.iter().filter_map(Statement::from_wire).collect();
        // The founder's statements decide whose others count.
        received.sort_by_key(|one| one.issuer != self.founder);
        let mut counts = BTreeMap::<PublicKey, usize>::new();
        self.statements()
            .for_each(|one| *counts.entry(one.issuer).or_default() += 1);
        for one in received {
            let (is_founder, held) = (
                one.issuer == self.founder,
                self.statements.get(&(one.subject, one.issuer)),
            );
            let is_authorised =
                is_founder || self.administers(&one.issuer) && one.standing != Standing::Administrator;
            let limit = if is_founder {
                FOUNDER_STATEMENTS_MAX
            } else {
                MEMBERS_MAX
            };
            let count = counts.entry(one.issuer).or_default();
            let is_wanted = held.map_or(*count < limit, |held| held.precedence() < one.precedence());
            if !is_authorised || !is_wanted || one.subject == self.founder {
                continue;
            }
            if one
                .issuer
                .verify(Domain::Member, &one.signed_bytes(&self.founder), &one.signature)
                .is_err()
            {
                break;
            }
            *count += usize::from(held.is_none());
            self.statements.insert((one.subject, one.issuer), one);
        }
        let lapsed = self
            .statements()
            .filter(|one| !self.administers(&one.issuer) && !self.outlasts(one));
        for key in Vec::from_iter(lapsed.map(|one| (one.subject, one.issuer))) {
            self.statements.remove(&key);
        }
    }

    /// Whether a former administrator's statement is a removal that the founder had not seen. Nodes that have it keep it until the
    /// founder decides on its subject. No other node accepts it, because it could have been signed afterwards.
    fn outlasts(&self, one: &Statement) -> bool {
        let by_founder = |subject| {
            self.statements
                .get(&(subject, self.founder))
                .map(|held| held.serial)
        };
        one.standing == Standing::Removed
            && self
                .about(&one.subject)
                .any(|other| self.administers(&other.issuer))
            && by_founder(one.subject) < by_founder(one.issuer).min(Some(one.serial))
    }

    /// The roster after `issuer` has given `subject` a standing. A former administrator's statements no longer count. The founder
    /// therefore signs its decisions again when demoting it, and only its removals of others' members when removing it.
    ///
    /// # Errors
    /// [`DecisionError`] if the issuer may not decide this.
    pub fn decide(
        &self,
        issuer: &SecretKey,
        subject: PublicKey,
        standing: Standing,
        now_ms: u64,
    ) -> Result<Self, DecisionError> {
        let own = issuer.public();
        self.authorise(&own, &subject, standing)?;
        // Following an inflated serial number could exhaust the issuer's own. Only an administrator's removal has to.
        let must_win = own != self.founder && standing == Standing::Removed;
        let is_followed = |one: &&Statement| {
            must_win || one.issuer == own || one.serial < now_ms.saturating_add(AHEAD_MS_MAX)
        };
        let after = |one: &Statement| one.serial.saturating_add(1);
        let sign = |subject, standing, serial| {
            Statement::sign(&self.founder, issuer, subject, standing, serial).to_wire()
        };
        let serial = self
            .about(&subject)
            .filter(is_followed)
            .map(after)
            .fold(now_ms, u64::max);
        let mut signed = vec![sign(subject, standing, serial)];
        for one in self.decisions().filter(|one| one.issuer == subject) {
            let others = || self.about(&one.subject).filter(|other| other.issuer != subject);
            let is_removal = one.standing == Standing::Removed && others().next().is_some();
            if self.administers(&subject) && (standing == Standing::Member || is_removal) {
                // The old serial number lets a later removal count, even one that the founder has not received yet.
                let serial = others()
                    .filter(is_followed)
                    .map(after)
                    .fold(one.serial.min(serial), u64::max);
                signed.push(sign(one.subject, one.standing, serial));
            }
        }
        let mut next = self.clone();
        next.merge(&signed);
        (next.standing(&subject) == Some(standing))
            .then_some(next)
            .ok_or(DecisionError::Overridden)
    }

    /// Checks that `issuer` may give `subject` a standing.
    ///
    /// # Errors
    /// [`DecisionError`] with the reason why not.
    pub fn authorise(
        &self,
        issuer: &PublicKey,
        subject: &PublicKey,
        standing: Standing,
    ) -> Result<(), DecisionError> {
        let current = self.decision(subject);
        let appoints = standing == Standing::Administrator;
        let is_binding =
            current.is_some_and(|one| one.issuer == self.founder && one.standing != Standing::Member);
        let administrators = self
            .decisions()
            .filter(|one| one.standing == Standing::Administrator);
        if !self.administers(issuer) {
            Err(DecisionError::NotAdministrator)
        } else if *subject == self.founder {
            Err(DecisionError::Founder)
        } else if *issuer != self.founder && (appoints || is_binding) {
            Err(DecisionError::NotFounder)
        } else if appoints && administrators.count() >= ADMINISTRATORS_MAX
            || current.is_none() && self.decisions().count() >= MEMBERS_MAX
        {
            Err(DecisionError::Full)
        } else {
            Ok(())
        }
    }

    fn about(&self, subject: &PublicKey) -> impl Iterator<Item = &Statement> + use<'_> {
        let issuers = (*subject, PublicKey::new([0; 32]))..=(*subject, PublicKey::new([u8::MAX; 32]));
        self.statements.range(issuers).map(|(_, one)| one)
    }
}

#[cfg(test)]
mod tests;
