//! An operator's request to enter a restricted model in a challenge, and the vendor's agreement.
//!
//! The request is confidential, like any other. Agreeing signs a grant for the operator and, in the same write, the public
//! endorsement that [`super::objection`] looks for. That names no challenge, because an operator could reuse any name.

use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_ledger::endorsement;
use fieldmark_protocol::access::MESSAGE_BYTES_MAX;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::text;

use super::{
    Basis, Case, Claim, Outcome, Request, Subject, accept_license, decide, done, operator_role, subject,
};
use crate::kernel::author;
use crate::kernel::context::{CommandResult, Context, invalid, or_refuse, refuse};

/// The challenge of an operator's request that awaits a decision.
pub(super) fn pending(case: &Case) -> Option<&str> {
    case.unanswered()
        .find_map(|(_, request)| request.planned_challenge())
}

/// The end of the current agreement with an operator who has asked for one; 0 if it has no end.
pub(super) fn until_ms(store: &dyn Read, now_ms: u64, case: &Case) -> Result<Option<u64>, StoreError> {
    if latest(case).is_none() {
        return Ok(None);
    }
    let role = operator_role(&case.subject.model);
    Ok(
        endorsement::by(store, &case.subject.customer, &case.subject.owner)?
            .into_iter()
            .find(|view| view.endorsement.role == role && view.endorsement.holds_until(now_ms))
            .map(|view| view.endorsement.expires_at_ms),
    )
}

/// Accepts a release's licence and asks for the agreement. While there is one, only a new message asks again.
pub(super) fn request(
    ctx: &mut Context<'_>,
    view: &ReleaseView,
    message: &str,
    challenge: String,
) -> CommandResult {
    if view.release.restriction.is_none() || view.author == ctx.identity() {
        return refuse(
            "conflict",
            format!("you need no agreement to enter {} in a challenge", view.label()),
        );
    }
    or_refuse!(text::name("the challenge's name", &challenge).map_err(invalid));
    or_refuse!(text::free("the message", message, MESSAGE_BYTES_MAX).map_err(invalid));
    or_refuse!(accept_license(ctx, view)?);
    let case = Case::load(&ctx.view, &subject(view, ctx.identity()))?;
    let is_repeated = message.is_empty() || latest(&case).is_some_and(|known| known.message == message);
    if is_repeated
        && case.current_until_ms(ctx.now).is_some()
        && until_ms(&ctx.view, ctx.now, &case)?.is_some()
    {
        return Ok(Ok(done()));
    }
    super::request(ctx, view, message, Some(Claim::Operator(challenge)))
}

/// Grants an operator access and endorses it, both until the same time.
pub(super) fn agree(
    ctx: &mut Context<'_>,
    subject: &Subject,
    challenge: &str,
    duration_ms: u64,
    reason: &str,
) -> CommandResult {
    let case = Case::load(&ctx.view, subject)?;
    if latest(&case).and_then(Request::planned_challenge) != Some(challenge) {
        let (operator, model) = (subject.customer.fingerprint(), &subject.model);
        return refuse(
            "conflict",
            format!("no request to enter {model} in {challenge:?} has arrived from {operator}"),
        );
    }
    let until_ms = ctx.now.saturating_add(duration_ms);
    or_refuse!(decide(
        ctx,
        case,
        (Outcome::Grant { until_ms }, Basis::Manual),
        reason
    )?);
    endorse(ctx, subject, Some(until_ms))
}

/// After a manual decision: ends an agreement no later than the operator's own access.
pub(super) fn limit(ctx: &mut Context<'_>, subject: &Subject, outcome: Outcome) -> CommandResult {
    let agreed = until_ms(&ctx.view, ctx.now, &Case::load(&ctx.view, subject)?)?;
    match (agreed, outcome) {
        (Some(_), Outcome::Revocation) => endorse(ctx, subject, None),
        (Some(end), Outcome::Grant { until_ms }) if end == 0 || until_ms < end => {
            endorse(ctx, subject, Some(until_ms))
        }
        _ => Ok(Ok(done())),
    }
}

/// The customer's newest request as an operator, answered or not.
fn latest(case: &Case) -> Option<&Request> {
    case.requests()
        .map(|(_, request)| request)
        .find(|request| request.planned_challenge().is_some())
}

/// Endorses the operator until a time, or revokes the endorsement.
fn endorse(ctx: &mut Context<'_>, subject: &Subject, until_ms: Option<u64>) -> CommandResult {
    let endorsement = Endorsement {
        subject: subject.customer,
        role: operator_role(&subject.model),
        expires_at_ms: until_ms.unwrap_or(0),
        revoked: until_ms.is_none(),
    };
    author::endorse(ctx, &endorsement)
}
