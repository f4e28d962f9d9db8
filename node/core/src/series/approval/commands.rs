//! Requesting, giving, declining and withdrawing an approval.

use fieldmark_api::approvals::{
    ApprovalAction, ApprovalDecision, ApprovalRequest, ApprovalState, ApprovalTerms, ConsentForm,
    DecideApproval,
};
use fieldmark_api::challenges::{Mode, ScoredSums, Stage};
use fieldmark_api::joins::JoinOptions;
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::tasks;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::StoreError;

use super::{REQUESTS, Row, rows, series_of};
use crate::kernel::audit::{Action, Cause, Entry};
use crate::kernel::company_policy::REFUSED;
use crate::kernel::context::{Checked, CommandResult, Context, not_found, or_refuse, refuse};
use crate::kernel::output::{CommandError, Reply};
use crate::kernel::own_log;
use crate::series::join::{self, Join, Joined, Machines, Target};
use crate::series::{campaigns, consent, contributor, restore};

/// Digits of a digest that are a request's ID.
const ID_DIGITS: usize = 16;
const REASON_CHARS_MAX: usize = 500;

/// A join that needs approval.
#[derive(Debug, Clone)]
pub struct Application {
    pub terms: ApprovalTerms,
    pub form: ConsentForm,
    /// For a challenge in trusted mode, unless scoring itself has to wait.
    pub scored: Option<ScoredSums>,
    /// The options of the join. Those that are not terms, such as `open`, stay outside the digest.
    pub options: JoinOptions,
}

/// A decision on the request `id`.
#[derive(Debug, Clone)]
pub struct Verdict {
    pub id: String,
    /// The authenticated approver; `None` for the node's owner.
    pub approver: Option<String>,
    pub decision: DecideApproval,
    /// Why the shell could not prepare the dataset for the join.
    pub obstacle: Option<CommandError>,
}

impl Row {
    fn entry(&self, action: Action, what: &str) -> Entry {
        let ApprovalRequest {
            terms, form, digest, ..
        } = &self.request;
        let (preview, data) = (&form.preview, &terms.data);
        let mut entry = Entry::new(action, format!("joining '{}' was {what}", preview.name));
        entry.fields.isolation = terms.isolation;
        let entry = entry
            .id(digest)
            .task(terms.record)
            .dataset(&data.name, &data.version)
            .mode(terms.mode);
        entry.privacy(
            terms.epsilon_max.unwrap_or(preview.reveals.epsilon),
            preview.reveals.delta,
        )
    }

    /// Stores and logs a decision.
    fn conclude(
        &mut self,
        ctx: &mut Context<'_>,
        state: ApprovalState,
        verdict: Option<&Verdict>,
    ) -> Result<(), StoreError> {
        let approver = verdict.and_then(|verdict| verdict.approver.clone());
        let reason = verdict
            .map_or("", |verdict| verdict.decision.reason.trim())
            .to_owned();
        let action = match state {
            ApprovalState::Approved => Action::ApprovalGiven,
            ApprovalState::Declined => Action::ApprovalDeclined,
            _ => Action::ApprovalWithdrawn,
        };
        let who = approver.as_ref().map_or_else(
            || "the node's owner".to_owned(),
            |name| format!("approver '{name}'"),
        );
        let colon = if reason.is_empty() { "" } else { ": " };
        ctx.audit(self.entry(action, &format!("{} by {who}{colon}{reason}", state.name())));
        (self.request.state, self.request.detail, self.scored) = (state, String::new(), None);
        self.request.decisions.push(ApprovalDecision {
            state,
            approver,
            at_ms: ctx.now,
            reason,
        });
        self.save(ctx);
        if matches!(state, ApprovalState::Declined | ApprovalState::Withdrawn) {
            self.release_hold(ctx)?;
        }
        Ok(())
    }

    fn expire(&mut self, ctx: &mut Context<'_>) {
        (self.request.state, self.scored) = (ApprovalState::Expired, None);
        self.save(ctx);
    }

    /// Releases the cost held for the persons whose records were read. The hold of a joined campaign belongs to its consent.
    fn release_hold(&self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        let series = series_of(&ctx.view, &self.request.terms.record)?;
        let is_running = self.request.terms.kind == JoinKind::Campaign
            && campaigns::enrolment(&ctx.view, &series)?.is_some();
        if !is_running {
            contributor::persons::hold_campaign(ctx, series, 0)?;
        }
        Ok(())
    }
}

/// Files a request, unless one with these terms is waiting or approved. Replies with the [`ApprovalRequest`].
pub(in crate::series) fn request(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    application: Application,
) -> CommandResult {
    let expires_at_ms = or_refuse!(deadline(ctx, machines, &application)?);
    let Application {
        terms,
        form,
        scored,
        options,
    } = application;
    let digest = terms.digest();
    let id: String = digest.chars().take(ID_DIGITS).collect();
    let mut before = REQUESTS
        .get(&ctx.view, id.as_bytes())?
        .filter(|row| row.request.digest == digest);
    if let Some(row) = &mut before {
        let shown = row.view(&ctx.view, ctx.now)?;
        if shown.state == ApprovalState::Waiting {
            row.scored = scored;
            row.options = Some(options);
            row.request.form.preview.vendor_trust = form.preview.vendor_trust;
            row.save(ctx);
            return Ok(Ok(Reply::of(shown)));
        }
        if row.request.state == ApprovalState::Approved {
            return Ok(Ok(Reply::of(shown)));
        }
    }
    replace_waiting(ctx, &terms.record)?;
    let request = ApprovalRequest {
        id,
        digest,
        state: ApprovalState::Waiting,
        detail: String::new(),
        can_withdraw: true,
        terms,
        form,
        requested_by: match &ctx.trail.user {
            Some(Cause::User(name)) => name.clone(),
            _ => None,
        },
        requested_at_ms: ctx.now,
        expires_at_ms,
        decisions: before.map(|row| row.request.decisions).unwrap_or_default(),
    };
    let row = Row {
        request,
        scored,
        options: Some(options),
    };
    row.save(ctx);
    ctx.audit(row.entry(Action::ApprovalRequest, "submitted for approval"));
    Ok(Ok(Reply::of(row.request)))
}

/// Replaces the waiting request of a series, and drops the sums of all expired requests.
fn replace_waiting(ctx: &mut Context<'_>, record: &RecordId) -> Result<(), StoreError> {
    let series = series_of(&ctx.view, record)?;
    let all = rows(&ctx.view, None)?.into_iter();
    for mut row in all.filter(|row| row.request.state == ApprovalState::Waiting) {
        if row.is_expired(&ctx.view, ctx.confirmed_now())? {
            row.expire(ctx);
        } else if series_of(&ctx.view, &row.request.terms.record)? == series {
            row.conclude(ctx, ApprovalState::Replaced, None)?;
        }
    }
    Ok(())
}

/// Expires the waiting requests whose campaign is over or whose scored window has ended early, and releases the cost held for their
/// persons. Charges stay, and sums are dropped in the same write, so they are never sent. At a window's planned end, a hold lapses
/// by itself.
pub(in crate::series) fn release_expired(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    for mut row in rows(&ctx.view, None)? {
        let is_held = row.request.terms.kind == JoinKind::Campaign
            || row.scored.is_some() && row.request.expires_at_ms.is_some_and(|at| at > ctx.now);
        if row.request.state == ApprovalState::Waiting
            && is_held
            && row.is_expired(&ctx.view, ctx.confirmed_now())?
        {
            row.expire(ctx);
            row.release_hold(ctx)?;
        }
    }
    Ok(())
}

/// When a request expires, or why its challenge cannot be joined. The other kinds have their own dry runs.
fn deadline(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    application: &Application,
) -> Checked<Option<u64>> {
    let terms = &application.terms;
    let Some(view) = tasks::task(&ctx.view, &terms.record)? else {
        return Ok(Ok(None));
    };
    let task = &view.task;
    if terms.kind == JoinKind::Feedback && JoinKind::of(task) == terms.kind {
        return Ok(Ok(Some(task.series_closes_at_ms())));
    }
    let check = Join::approved(terms, &application.form.preview, application.options.clone()).dry_run();
    match or_refuse!(join::run(ctx, machines, &check)?) {
        // A consent to later windows can be given without joining this one.
        Joined::Before(own) if !terms.follows => Ok(Err(own.conflict(&task.name))),
        _ => {
            let can_open = consent::stage(ctx, &view)? <= Stage::Open;
            Ok(Ok(can_open.then_some(task.closes_at_ms)))
        }
    }
}

/// Applies a decision. A join that fails leaves the approval in place, with the reason.
pub(in crate::series) fn decide(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    verdict: &Verdict,
) -> CommandResult {
    let (id, approver, decision) = (&verdict.id, &verdict.approver, &verdict.decision);
    let Some(mut row) = REQUESTS.get(&ctx.view, id.as_bytes())? else {
        return not_found("request", id.clone());
    };
    if approver.is_none() && decision.action != ApprovalAction::Withdraw {
        return refuse(
            REFUSED,
            "only an approver's token can approve or decline a request",
        );
    }
    if decision.digest != row.request.digest {
        return refuse(
            "conflict",
            "the digest is not that of this request's terms; read the request again",
        );
    }
    if decision.reason.chars().count() > REASON_CHARS_MAX {
        return refuse(
            "invalid",
            format!("the reason has more than {REASON_CHARS_MAX} characters"),
        );
    }
    if approver.is_some() {
        ctx.trail.user = Some(Cause::User(approver.clone()));
    }
    let shown = row.view(&ctx.view, ctx.now)?;
    let target = match decision.action {
        ApprovalAction::Approve => ApprovalState::Approved,
        ApprovalAction::Decline => ApprovalState::Declined,
        ApprovalAction::Withdraw => ApprovalState::Withdrawn,
    };
    match (shown.state, target) {
        _ if row.request.state == target => {}
        (ApprovalState::Waiting, ApprovalState::Approved) => {
            // These obstacles are temporary, so the request keeps waiting instead of failing.
            or_refuse!(restore::reconciled(&ctx.view)?);
            or_refuse!(ctx.shared.guard.doubt.map_or(Ok(()), |doubt| Err(doubt.into())));
            or_refuse!(own_log::silence(ctx)?.map_or(Ok(()), Err));
            let scored = row.scored.take();
            row.conclude(ctx, target, Some(verdict))?;
            let joined = match &verdict.obstacle {
                Some(error) => Err(error.clone()),
                None => carry_out(ctx, machines, &row, scored)?,
            };
            row.request.detail = joined.err().map(|error| error.message).unwrap_or_default();
            row.save(ctx);
        }
        (ApprovalState::Waiting, _) => row.conclude(ctx, target, Some(verdict))?,
        (_, ApprovalState::Withdrawn) if shown.can_withdraw => {
            return leave(ctx, machines, shown.terms.record, Some(verdict));
        }
        (ApprovalState::Approved, ApprovalState::Withdrawn) => {
            return refuse(
                "conflict",
                "the report has already been sent, so it cannot be withdrawn",
            );
        }
        (state, _) => {
            return refuse(
                "conflict",
                format!(
                    "the request is no longer waiting; its state is '{}'",
                    state.name()
                ),
            );
        }
    }
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Joins on the terms of a request.
fn carry_out(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    row: &Row,
    scored: Option<ScoredSums>,
) -> Checked<Joined> {
    let ApprovalRequest { terms, form, .. } = &row.request;
    let approved = Join {
        scored,
        is_confirmed: row.options.is_some(),
        ..Join::approved(terms, &form.preview, row.options.clone().unwrap_or_default())
    };
    machines.consents.changed();
    match approved.target {
        // Only the command has the credentials of its model servers.
        Target::Window(_) if approved.mode == Mode::Trusted && approved.scored.is_none() => {
            Ok(Ok(Joined::Later))
        }
        _ => join::run(ctx, machines, &approved),
    }
}

/// Ends the consent to the series of any record, stops its unsent reports, and withdraws its requests and approvals.
pub(in crate::series) fn leave(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    record: RecordId,
    verdict: Option<&Verdict>,
) -> CommandResult {
    let mut left = machines.consents.leave(ctx, machines.contributor, record)?;
    for mut row in rows(&ctx.view, Some(&record))? {
        if row.view(&ctx.view, ctx.now)?.can_withdraw {
            row.conclude(ctx, ApprovalState::Withdrawn, verdict)?;
            left = left.or_else(|_| Ok(Reply::Stopped(Vec::new())));
        }
    }
    Ok(left)
}
