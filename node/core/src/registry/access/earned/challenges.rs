//! Tasks that name restricted releases: the publisher's agreement, and grants for their contributors.
//!
//! A publisher agrees by endorsing the operator in the [`operator_role`] of a model. The operator is public anyway, and so every
//! node can check the agreement before it signs or joins a task.

use std::collections::BTreeSet;

use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_ledger::{campaigns, endorsement};
use fieldmark_protocol::campaign::TaskPosition;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task, TaskKind};
use fieldmark_protocol::text::NAME_BYTES_MAX;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;

use crate::kernel::context::{CommandResult, Context, not_found, refuse};
use crate::kernel::output::CommandError;
use crate::registry::access::{self, Case, Claim, Subject, Verdict};
use crate::registry::{blobs, participation};

/// The role in which a publisher endorses an identity that may create challenges on this model.
#[must_use]
pub fn operator_role(model: &str) -> String {
    let role = format!("operator.{model}");
    match role.len() <= NAME_BYTES_MAX {
        true => role,
        false => format!("operator._{}", ContentHash::of(model.as_bytes()).short()),
    }
}

/// Why a release cannot be the base of a campaign, if it is restricted.
pub(crate) fn untrainable(base: &ReleaseView) -> Option<String> {
    base.release.restriction.as_ref().map(|_| {
        format!(
            "{} is restricted, but a campaign publishes the update of its weights in every round; train a public release",
            base.label()
        )
    })
}

/// The restricted releases of a task, as far as they are known here.
pub(super) fn restricted(store: &dyn Read, task: &Task) -> Result<Vec<ReleaseView>, StoreError> {
    let mut found = Vec::new();
    for id in &task.statistics.releases {
        found.extend(catalogue::release(store, id)?.filter(|view| view.release.restriction.is_some()));
    }
    Ok(found)
}

/// Why an operator may not name the restricted releases of a task, if it may not.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn objection(
    store: &dyn Read,
    operator: &PublicKey,
    task: &Task,
) -> Result<Option<CommandError>, StoreError> {
    let refused = |message: String| CommandError::new("refused", message);
    for view in restricted(store, task)? {
        let (label, role) = (view.label(), operator_role(&view.release.name));
        let is_open = match task.kind() {
            TaskKind::Challenge => task.eligibility == Eligibility::Open,
            TaskKind::Feedback(_) => false,
            TaskKind::Campaign(training) => {
                // The rounds of an improvement publish only a correction, which the vendor may choose to do.
                let campaign = campaigns::campaign(store, &training.campaign)?;
                if view.author == *operator
                    && campaign.is_some_and(|own| own.campaign.kind().is_improvement())
                {
                    continue;
                }
                return Ok(untrainable(&view).map(refused));
            }
        };
        let publisher = BTreeSet::from([view.author]);
        let agreement = endorsement::standing(store, &publisher, operator, &role, task.closes_at_ms)?;
        let cause = if view.author != *operator && agreement != endorsement::Standing::Endorsed {
            let error = refused(format!(
                "{label} is restricted, and its vendor, {}, has not agreed to this operator's challenges until the end of the window",
                view.author.short()
            ));
            let remedy = Remedy::Endorse {
                operator: operator.to_string(),
                role,
                model: catalogue::shortest(store, &view)?,
                challenge: task.name.clone(),
            };
            return Ok(Some(error.with(remedy)));
        } else if is_open
            && !super::takes_feedback(&access::releases(store, &access::subject(&view, *operator))?)
        {
            "a challenge that is open to everyone would give everyone its weights; set `eligible` or `endorsed_by`".to_owned()
        } else {
            continue;
        };
        return Ok(Some(refused(format!("{label} is restricted, and {cause}"))));
    }
    Ok(None)
}

/// The publisher's decision on a customer who wants to contribute to a task.
pub(super) fn verdict(
    store: &dyn Read,
    now_ms: u64,
    subject: &Subject,
    view: &TaskView,
) -> Result<Verdict, StoreError> {
    let (task, model) = (&view.task, access::model(subject));
    let deny = |reason: &str| Ok(Verdict::Deny(reason.to_owned()));
    let is_served = |release: &ReleaseView| release.model() == model && release.withdrawn.is_none();
    if !restricted(store, task)?.iter().any(is_served) {
        return deny("the challenge names no available restricted release of this model");
    }
    let denial = match task.kind() {
        TaskKind::Challenge => None,
        TaskKind::Feedback(_) => return deny("a feedback series grants no access to its models"),
        // An objection is the more specific reason.
        TaskKind::Campaign(_) => Some("a campaign grants no access to its model"),
    };
    if let Some(objection) = objection(store, &view.author, task)? {
        return Ok(Verdict::Deny(objection.message));
    }
    if let Some(reason) = denial {
        return deny(reason);
    }
    if now_ms >= task.closes_at_ms || batch::batch(store, view.batch())?.phase != Phase::Open {
        return deny("the challenge's window is closed");
    }
    match participation::eligible(store, (&view.id, task), &subject.customer)? {
        Some(true) => Ok(Verdict::Grant {
            until_ms: task.closes_at_ms,
        }),
        Some(false) => deny("this identity is not eligible to contribute to the challenge"),
        None => Ok(Verdict::Later),
    }
}

/// Accepts a release's licence and requests access for a challenge. It signs nothing if the publisher would refuse.
pub(crate) fn request(
    ctx: &mut Context<'_>,
    release: &ReleaseView,
    message: &str,
    task: RecordId,
) -> CommandResult {
    let Some(view) = tasks::task(&ctx.view, &task)? else {
        return not_found("task", task.short());
    };
    let case = Case::load(&ctx.view, &access::subject(release, ctx.identity()))?;
    let cause = match verdict(&ctx.view, ctx.now, &case.subject, &view)? {
        Verdict::Deny(cause) => Some(cause),
        Verdict::Later if matches!(view.task.eligibility, Eligibility::Invited(_)) => {
            Some("this identity has not redeemed an invite to it; ask its operator for one, also if the challenge was created again".to_owned())
        }
        Verdict::Later | Verdict::Manual => {
            Some("none of its endorsers has endorsed this identity".to_owned())
        }
        Verdict::Grant { .. } => case
            .is_blocked()
            .then(|| "the vendor denied or revoked your access".to_owned()),
    };
    if let Some(cause) = cause {
        let (name, label) = (&view.task.name, release.label());
        return refuse(
            "refused",
            format!("the challenge '{name}' gives no access to {label}: {cause}"),
        );
    }
    // The licence that counts is that of the version in the challenge.
    let named = restricted(&ctx.view, &view.task)?;
    if let Some(other) = named.iter().find(|named| named.model() == release.model())
        && named.iter().all(|named| named.id != release.id)
    {
        let message = format!(
            "the challenge '{}' measures {}; request that version",
            view.task.name,
            other.label()
        );
        return refuse("invalid", message);
    }
    let accepted = access::accept_license(ctx, release)?;
    let until_ms = case.until_ms_for(&ctx.view, release.release.access())?;
    if accepted.is_err() || until_ms >= Some(view.task.closes_at_ms) {
        return Ok(accepted);
    }
    access::request(ctx, release, message, Some(Claim::Challenge(task)))
}

/// Why this node cannot contribute to a task because of its restricted releases, if it cannot. One that is already here needs no
/// grant, so a customer whose grant has ended can still earn a renewal.
pub(crate) fn refusal(ctx: &Context<'_>, view: &TaskView) -> Result<Option<CommandError>, StoreError> {
    // At a join, the view has a campaign's id and its template of rounds, which names no campaign yet.
    let position = TaskPosition {
        campaign: view.id,
        ..TaskPosition::default()
    };
    let first_round = campaigns::campaign(&ctx.view, &view.id)?.map(|own| own.campaign.task(&position));
    if let Some(objection) = objection(
        &ctx.view,
        &view.author,
        first_round.as_ref().unwrap_or(&view.task),
    )? {
        return Ok(Some(objection));
    }
    for release in restricted(&ctx.view, &view.task)? {
        let is_here = blobs::is_runnable(&ctx.view, &release.id)?;
        let Some(mut error) =
            blobs::refusal(&ctx.view, ctx.now, &ctx.identity(), &release.id)?.filter(|_| !is_here)
        else {
            continue;
        };
        let case = Case::load(&ctx.view, &access::subject(&release, ctx.identity()))?;
        let has_asked = case
            .unanswered()
            .any(|(_, request)| request.claim == Some(Claim::Challenge(view.id)));
        let can_ask = match view.task.kind() {
            TaskKind::Feedback(_) => false,
            TaskKind::Challenge | TaskKind::Campaign(_) => {
                release.withdrawn.is_none() && !case.is_blocked() && !has_asked
            }
        };
        let challenge = tasks::challenges_of(&ctx.view, &view.id)?.into_iter().next();
        if let Some(challenge) = challenge.filter(|_| can_ask) {
            let (model, challenge) = (
                catalogue::shortest(&ctx.view, &release)?,
                challenge.challenge.name,
            );
            error.message = format!("{} is restricted", release.label());
            error = error.with(Remedy::RequestChallengeAccess { model, challenge });
        }
        return Ok(Some(error));
    }
    Ok(None)
}
