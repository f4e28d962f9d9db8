//! The owner's command to report to a series' first window now. It reads no request.

use fieldmark_api::challenges::Stage;
use fieldmark_ledger::series::{self, Series};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::SKEW_MS;

use super::machine::stage;
use super::{Scope, of_task};
use crate::kernel::context::{CommandResult, Context, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;
use crate::series::{contributor, feedback};

/// Ends the history of the series of any record, and makes its report due. Replies with the time of the report.
pub(in crate::series) fn report_history(ctx: &mut Context<'_>, record: RecordId) -> CommandResult {
    let first = Series::of(&ctx.view, &record)?.map(|found| series::window(&ctx.view, &found.id));
    let Some(view) = first.transpose()?.flatten().map(|window| window.task) else {
        return not_found("series", record.short());
    };
    let (task, name) = (&view.task, &view.task.name);
    let consent = of_task(&ctx.view, &view.id)?;
    if let Some(own) = consent.as_ref().filter(|own| own.reports_dataset()) {
        let dataset = &own.choice.dataset;
        return refuse(
            "conflict",
            format!("this node reports dataset '{dataset}' to '{name}' by itself"),
        );
    }
    let joined = consent.and_then(|consent| Some((consent.enrolment()?.clone(), consent)));
    let Some((mut enrolment, mut consent)) = joined else {
        let remedy = fieldmark_results::Remedy::Join {
            series: "feedback".into(),
        };
        return refuse_with(
            "refused",
            format!("this node has not joined the feedback series '{name}'"),
            remedy,
        );
    };
    if !task.takes_history() {
        return refuse(
            "refused",
            format!("'{name}' takes reports only on its schedule, which this node follows by itself"),
        );
    }
    if feedback::has_reported(&ctx.view, view.batch())? {
        return refuse(
            "conflict",
            format!("this node has already made its report for the first window of '{name}'"),
        );
    }
    let is_late = ctx.now.saturating_add(feedback::SETTLE_MS + SKEW_MS) >= task.closes_at_ms;
    if is_late || stage(ctx, &view)? != Stage::Open {
        let message =
            format!("the first window of '{name}' is not open; this node reports to later windows by itself");
        return refuse("refused", message);
    }
    if let Some(reason) = consent.pause(&ctx.view)? {
        return refuse("refused", reason);
    }
    or_refuse!(contributor::permitted(ctx, &consent, &view)?);
    // The limit is never raised, because later requests may already be in the next window.
    let earlier = enrolment
        .history_until_ms
        .filter(|until_ms| *until_ms > enrolment.since_ms);
    enrolment.history_until_ms = earlier.or(Some(ctx.now.max(enrolment.since_ms).saturating_add(1)));
    let due_at_ms = feedback::due_at_ms(task, &enrolment);
    consent.choice.scope = Scope::Feedback(Box::new(enrolment));
    if let Some(window) = consent.tracked_mut(&view.id) {
        (window.due_at_ms, window.skipped) = (due_at_ms, None);
    }
    consent.save(ctx);
    Ok(Ok(Reply::of(due_at_ms.unwrap_or(ctx.now))))
}
