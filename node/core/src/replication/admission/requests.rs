//! The requests that an endorser has received, one for each identity, and the decisions on them.
//!
//! Whether a company is admitted is read from the endorser's own log, so an endorsement or a revocation by other means counts too.
//! Every decision reads and writes within one input of the core, so two requests cannot both take a registrable domain.

use fieldmark_api::admission::{AdmissionRow, AdmissionState, DecideAdmission};
use fieldmark_api::boards::Party;
use fieldmark_ledger::endorsement::{self, Standing};
use fieldmark_ledger::identity;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::task::CONTRIBUTOR_ROLE;
use fieldmark_protocol::{PublicKey, text};
use serde::{Deserialize, Serialize};

use super::{Domain, REASON_BYTES_MAX, Status};
use crate::kernel::audit::{Action, Entry};
use crate::kernel::author;
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse};
use crate::kernel::output::Transition;
use crate::kernel::table::Table;

/// The start of the keys of verified requests in `Column::Meta`. A backup carries them, so a restore does not free their domains.
pub const VERIFIED_PREFIX: &[u8] = b"admission/verified/";
const VERIFIED: Table<Filed> = Table::new(Column::Meta, VERIFIED_PREFIX);
/// Requests that anyone can make for free. They are bounded, and may be evicted.
pub(super) const UNVERIFIED: Table<Filed> = Table::new(Column::Meta, b"admission/unverified/");
/// Most verified requests that the owner has not denied.
const VERIFIED_MAX: usize = 10_000;
/// Most pending requests for names from hosting services. These cost nothing, so a new one evicts the oldest.
pub(super) const HOSTED_PENDING_MAX: usize = 256;
/// Most pending requests of one registrable domain. With several, the owner of a subdomain cannot easily shut the company out.
const PENDING_PER_DOMAIN_MAX: usize = 4;

/// A stored request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Filed {
    pub(super) identity: PublicKey,
    pub(super) domain: Domain,
    pub(super) requested_at_ms: u64,
    /// When its file was last fetched, and how often since the company last asked.
    pub(super) fetched_at_ms: Option<u64>,
    pub(super) attempts: u32,
    /// Whether it replaced a request of the same identity for another domain.
    pub(super) is_replacement: bool,
    /// Why the last fetch proved nothing. The company never sees it.
    pub(super) problem: String,
    pub(super) refusal: Option<String>,
    is_verified: bool,
}

impl Filed {
    pub(super) const fn new(identity: PublicKey, domain: Domain, requested_at_ms: u64) -> Self {
        Self {
            identity,
            domain,
            requested_at_ms,
            fetched_at_ms: None,
            attempts: 0,
            is_replacement: false,
            problem: String::new(),
            refusal: None,
            is_verified: false,
        }
    }

    pub(super) fn verified(store: &dyn Read, identity: &PublicKey) -> Result<Option<Self>, StoreError> {
        VERIFIED.get(store, identity.as_bytes())
    }

    pub(super) fn save(&self, ctx: &mut Context<'_>) {
        let id = self.identity.as_bytes();
        ctx.write(|writes| match self.is_verified {
            true => {
                UNVERIFIED.delete(writes, id);
                VERIFIED.put(writes, id, self);
            }
            false => UNVERIFIED.put(writes, id, self),
        });
    }

    /// What the company may know.
    pub(super) fn status(
        &self,
        store: &dyn Read,
        endorser: PublicKey,
        now_ms: u64,
    ) -> Result<Status, StoreError> {
        let standing = endorsement::standing(
            store,
            &[endorser].into(),
            &self.identity,
            CONTRIBUTOR_ROLE,
            now_ms,
        )?;
        let (state, reason) = match (standing, &self.refusal) {
            (Standing::Endorsed, _) => (AdmissionState::Approved, ""),
            (_, Some(reason)) => (AdmissionState::Refused, reason.as_str()),
            _ if !self.is_verified => (AdmissionState::Unverified, ""),
            (Standing::Unknown, None) => (AdmissionState::Pending, ""),
            _ => (
                AdmissionState::Refused,
                "the endorsement has expired or was revoked",
            ),
        };
        Ok(Status {
            state,
            domain: Some(self.domain.clone()),
            reason: reason.to_owned(),
        })
    }

    fn state(&self, ctx: &Context<'_>) -> Result<AdmissionState, StoreError> {
        Ok(self.status(&ctx.view, ctx.identity(), ctx.now)?.state)
    }

    fn row(&self, store: &dyn Read, endorser: PublicKey, now_ms: u64) -> Result<AdmissionRow, StoreError> {
        let Status { state, reason, .. } = self.status(store, endorser, now_ms)?;
        let detail = match state {
            AdmissionState::Unverified => self.problem.clone(),
            AdmissionState::Pending if self.domain.is_hosted() => {
                "a hosting service hands out this domain".into()
            }
            _ => reason,
        };
        Ok(AdmissionRow {
            company: Party {
                identity: self.identity,
                name: identity::name(store, &self.identity)?,
            },
            domain: self.domain.to_string(),
            registrable_domain: self.domain.registrable().to_owned(),
            state,
            detail,
            requested_at_ms: self.requested_at_ms,
        })
    }

    /// The other verified requests of its registrable domain, with their states.
    fn rivals(
        &self,
        ctx: &Context<'_>,
        verified: &[Self],
    ) -> Result<Vec<(PublicKey, AdmissionState)>, StoreError> {
        let is_rival = |other: &&Self| {
            other.identity != self.identity && other.domain.registrable() == self.domain.registrable()
        };
        let with_state = |other: &Self| Ok((other.identity, other.state(ctx)?));
        verified.iter().filter(is_rival).map(with_state).collect()
    }

    fn endorse(&self, ctx: &mut Context<'_>, revoked: bool) -> CommandResult {
        let endorsement = Endorsement {
            subject: self.identity,
            role: CONTRIBUTOR_ROLE.to_owned(),
            expires_at_ms: 0,
            revoked,
        };
        author::endorse(ctx, &endorsement)
    }

    /// Stores, audits and logs a change of state.
    fn record(&self, ctx: &mut Context<'_>, state: &str) {
        self.save(ctx);
        let what = format!(
            "admission of {} for {}: {state}",
            self.identity.fingerprint(),
            self.domain
        );
        ctx.audit(Entry::new(Action::Membership, what).id(self.identity));
        ctx.log(Transition::new("admission", self.identity, state, &self.domain));
    }

    /// Its file was found. Only now does the company learn whether its domain is taken, so strangers cannot probe for members.
    pub(super) fn accept_proof(mut self, ctx: &mut Context<'_>, has_rule: bool) -> Result<(), StoreError> {
        let verified = VERIFIED.all(&ctx.view)?;
        let rivals = self.rivals(ctx, &verified)?;
        let count = |wanted| rivals.iter().filter(|(_, state)| *state == wanted).count();
        let registrable = self.domain.registrable();
        self.refusal = if count(AdmissionState::Approved) > 0 {
            Some(format!("another identity is already admitted for {registrable}"))
        } else if count(AdmissionState::Pending) >= PENDING_PER_DOMAIN_MAX {
            Some(format!("too many requests for {registrable} are pending"))
        } else {
            let undenied = verified.iter().filter(|other| other.refusal.is_none());
            (undenied.count() >= VERIFIED_MAX).then(|| "the endorser's list of companies is full".to_owned())
        };
        self.problem.clear();
        if self.refusal.is_some() {
            self.save(ctx);
            return Ok(());
        }
        let proven = Self {
            is_verified: true,
            ..self.clone()
        };
        if proven.domain.is_hosted() {
            make_room_for_hosted(ctx, &verified)?;
        }
        // The rule never overrides the owner, who may have denied or revoked this identity, or another of this domain.
        let is_first = rivals.is_empty() && proven.state(ctx)? == AdmissionState::Pending;
        if !(has_rule && is_first) || proven.domain.is_hosted() {
            proven.record(ctx, "verified");
            return Ok(());
        }
        match proven.endorse(ctx, false)? {
            Ok(_) => proven.record(ctx, "approved by rule"),
            Err(error) => {
                self.problem = format!("cannot sign the endorsement yet: {}", error.message);
                self.save(ctx);
            }
        }
        Ok(())
    }
}

/// Evicts the oldest pending request for a hosted name, if there is no room for another.
fn make_room_for_hosted(ctx: &mut Context<'_>, verified: &[Filed]) -> Result<(), StoreError> {
    let mut pending = Vec::new();
    for filed in verified.iter().filter(|filed| filed.domain.is_hosted()) {
        if filed.state(ctx)? == AdmissionState::Pending {
            pending.push(filed);
        }
    }
    let oldest = pending.iter().min_by_key(|filed| filed.requested_at_ms);
    if let Some(oldest) = oldest.filter(|_| pending.len() >= HOSTED_PENDING_MAX) {
        ctx.write(|writes| VERIFIED.delete(writes, oldest.identity.as_bytes()));
    }
    Ok(())
}

/// The requests that an endorser has received: pending ones first, then by state and age.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn list(store: &dyn Read, endorser: PublicKey, now_ms: u64) -> Result<Vec<AdmissionRow>, StoreError> {
    let all = [VERIFIED.all(store)?, UNVERIFIED.all(store)?].concat();
    let rows = all.iter().map(|filed| filed.row(store, endorser, now_ms));
    let mut rows = rows.collect::<Result<Vec<_>, _>>()?;
    rows.sort_by_key(|row| (row.state, row.requested_at_ms));
    Ok(rows)
}

/// The owner approves or denies a verified request.
pub(super) fn decide(ctx: &mut Context<'_>, decision: &DecideAdmission) -> Checked<AdmissionRow> {
    or_refuse!(text::free("the reason", &decision.reason, REASON_BYTES_MAX).map_err(invalid));
    if decision.approve && !decision.reason.is_empty() {
        return refuse("invalid", "only a denial has a reason");
    }
    let verified = VERIFIED.all(&ctx.view)?;
    let mut filed = or_refuse!(find(&verified, &decision.request)?);
    let rivals = filed.rivals(ctx, &verified)?;
    let holder = rivals
        .iter()
        .find(|(_, state)| *state == AdmissionState::Approved);
    if let Some((holder, _)) = holder.filter(|_| decision.approve) {
        let (holder, registrable) = (holder.fingerprint(), filed.domain.registrable());
        let message = format!("{holder} is already admitted for {registrable}; deny that request first");
        return refuse("conflict", message);
    }
    if decision.approve != (filed.state(ctx)? == AdmissionState::Approved) {
        or_refuse!(filed.endorse(ctx, !decision.approve)?);
    }
    filed.refusal = match decision.reason.as_str() {
        _ if decision.approve => None,
        "" => Some("the endorser denied the request".to_owned()),
        reason => Some(reason.to_owned()),
    };
    filed.record(ctx, if decision.approve { "approved" } else { "denied" });
    filed.row(&ctx.view, ctx.identity(), ctx.now).map(Ok)
}

/// The request with this domain, fingerprint or key. Names are not accepted, because a stranger can take any.
fn find(verified: &[Filed], text: &str) -> Checked<Filed> {
    let (domain, key) = (Domain::parse(text).ok(), text.parse::<PublicKey>().ok());
    let is_meant = |filed: &&Filed| {
        domain.as_ref().is_some_and(|domain| domain.names(&filed.domain))
            || key == Some(filed.identity)
            || identity::matches(text, &filed.identity, None)
    };
    match Vec::from_iter(verified.iter().filter(is_meant)).as_slice() {
        [one] => Ok(Ok((*one).clone())),
        [] => refuse(
            "not-found",
            format!("no verified request has the domain or fingerprint '{text}'"),
        ),
        several => {
            let fingerprints =
                Vec::from_iter(several.iter().map(|one| one.identity.fingerprint())).join(", ");
            refuse(
                "invalid",
                format!("several requests match '{text}'; use a fingerprint: {fingerprints}"),
            )
        }
    }
}
