//! `consents`, and the verbs that `challenge`, `feedback` and `campaign` share.

use fieldmark_api::boards::{Trend, TrendWindow};
use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::challenges::{ChallengeDetail, Challenges};
use fieldmark_api::consents::{ConsentRow, StoppedReport, TrustBasis};
use fieldmark_api::series::JoinKind;
use fieldmark_api::series::{Consents, SeriesRow, StoppedSeries};
use fieldmark_protocol::task::Task;
use serde::Deserialize;
use serde_json::json;

use crate::args::Global;
use crate::args::series::{List, Stop};
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

pub(super) use fieldmark_ledger::series::SeriesKind;

/// The part of the response to `leave` that all kinds share.
#[derive(Deserialize)]
struct Left {
    #[serde(default)]
    stopped_reports: Vec<StoppedReport>,
}

/// `consents`
pub(crate) fn consents(global: &Global, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let found = client.get::<Consents>("consents")?;
    let links = super::approvers::links(&client, &found.approvals)?;
    let row = |consent: &ConsentRow| {
        let budget = consent
            .budget
            .map_or_else(|| "dataset's".to_owned(), text::decimal);
        vec![
            ("name", consent.name.clone()),
            ("kind", consent.kind.name().to_owned()),
            ("dataset", consent.dataset.clone()),
            ("mode", consent.mode.name().to_owned()),
            (
                "recurs",
                text::yes(consent.follows && consent.blocked.is_none()).to_owned(),
            ),
            ("ε spent", format_epsilon(consent.epsilon_spent)),
            ("budget", budget),
            ("id", consent.series.short()),
        ]
    };
    out.result(&found, || {
        let requests = super::approvers::table(&found.approvals)
            .map(|table| format!("\n\n{table}{links}"))
            .unwrap_or_default();
        if found.consents.is_empty() {
            return format!("this node has no consents{requests}");
        }
        let mut lines = vec![text::columns(found.consents.iter().map(row))];
        for window in found.consents.iter().filter_map(|consent| consent.skipped.last()) {
            lines.push(text::plain(&format!(
                "no report to {}: {}",
                window.name, window.reason
            )));
        }
        lines.extend(
            found
                .consents
                .iter()
                .filter_map(|consent| consent.blocked.as_deref().map(text::plain)),
        );
        lines.extend(
            found
                .consents
                .iter()
                .filter(|row| row.blocked.is_none())
                .filter_map(ended_trust),
        );
        lines.join("\n") + &requests
    })
}

/// The notice for a running series whose trusted mode has ended.
pub(super) fn ended_trust(consent: &ConsentRow) -> Option<String> {
    if !consent.follows || consent.trust_basis != Some(TrustBasis::Withdrawn) {
        return None;
    }
    if let Some(reason) = &consent.blocked {
        return Some(text::plain(reason));
    }
    let effect = match consent.kind {
        JoinKind::Campaign => {
            "Its features are computed again, and steps that then exceed their time or the budget are skipped"
        }
        _ => "Logged predictions no longer count, and windows that are too short for it are skipped",
    };
    Some(text::plain(&format!(
        "'{}' continues in isolated mode, because a vendor of its models is not trusted. {effect}. To stop, run `fieldmark {} leave {}`.",
        consent.name,
        consent.kind.name(),
        consent.name
    )))
}

/// `challenge list`, which includes feedback series, and `feedback list`.
pub(super) fn list(global: &Global, kind: SeriesKind, args: &List, out: &Output) -> anyhow::Result<()> {
    let is_listed = |series: &SeriesRow| series.is_feedback || kind != SeriesKind::Feedback;
    let client = Client::connect(global)?;
    let path = format!("challenges?include_unvetted={}", args.include_unvetted);
    let found = client.get_patiently(&path, |found: &Challenges| found.challenges.is_empty())?;
    let listed = Vec::from_iter(found.series.iter().filter(|series| is_listed(series)));
    let (value, plural) = match kind {
        SeriesKind::Feedback => (json!({ "series": listed }), "feedback series"),
        _ => (json!(found), "challenges"),
    };
    out.result(&value, || match listed.is_empty() {
        true => format!("no {plural} found"),
        false => text::columns(listed.iter().copied().map(row)),
    })?;
    super::publishers::note_namesakes(&client, listed.iter().map(|row| row.latest.operator), out);
    Ok(())
}

fn row(series: &SeriesRow) -> Vec<(&'static str, String)> {
    let window = &series.latest;
    let stage = series.stopped.as_ref().map_or(window.stage.name(), |_| "stopped");
    let operator = text::named(window.operator_name.as_deref(), &window.operator);
    let closes = match window.stage.goes_on() {
        true => text::when(window.closes_at_ms),
        false => "–".to_owned(),
    };
    vec![
        ("name", series.name.clone()),
        ("windows", series.windows.to_string()),
        ("stage", stage.to_owned()),
        ("aggregation phase", window.phase.clone()),
        ("operator", operator),
        ("models", window.models.to_string()),
        ("slices", window.slices.to_string()),
        (
            "ε",
            text::decimal(window.epsilon) + window.per_person.map_or("", |_| " per person"),
        ),
        ("closes", closes),
        ("id", series.id.short()),
    ]
}

/// The window that `join` would join, and its task.
pub(super) fn to_join(client: &Client, reference: &str) -> anyhow::Result<(ChallengeDetail, Task)> {
    let found = client.get::<ChallengeDetail>(&(path(SeriesKind::Challenge, reference) + "?to_join=true"))?;
    let task = Task::decode(&hex::decode(&found.task_payload)?)?;
    Ok((found.into_read(), task))
}

/// `leave`
pub(super) fn leave(global: &Global, kind: SeriesKind, name: &str, out: &Output) -> anyhow::Result<()> {
    let (client, path) = (Client::connect(global)?, path(kind, name));
    let left = match kind {
        SeriesKind::Feedback => client.delete::<Left>(&format!("{path}/enrol"))?,
        _ => client.post::<Left>(&format!("{path}/leave"), &json!({}))?,
    };
    let mut lines = vec![format!("left '{name}'; this node sends it no further reports")];
    for report in &left.stopped_reports {
        lines.push(text::plain(&report.to_string()));
    }
    if left.stopped_reports.is_empty() {
        lines.push("no report was pending; reports already sent remain charged".to_owned());
    }
    out.result(&left, || lines.join("\n"))
}

/// `stop`
pub(super) fn stop(global: &Global, kind: SeriesKind, args: &Stop, out: &Output) -> anyhow::Result<()> {
    let name = &args.series.reference;
    let (path, body) = (path(kind, name) + "/stop", json!({ "reason": args.reason }));
    let stopped = Client::connect(global)?.post::<StoppedSeries>(&path, &body)?;
    let unit = match kind {
        SeriesKind::Campaign => "round",
        _ => "window",
    };
    out.result(&stopped, || {
        format!(
            "stopped '{name}': aborted {}, and no further {unit} will open; the signed reason is in record {}",
            text::plural(stopped.aborted.len(), &format!("unfinished {unit}")),
            stopped.stopped
        )
    })
}

/// All windows of a series, if `reference` is its name. An ID or the name of a later window means that window alone.
pub(super) fn named(client: &Client, reference: &str) -> Option<Trend> {
    let path = path(SeriesKind::Challenge, reference) + "/trend";
    // One unreadable window must not hide the others. The caller's own request reports any other error.
    let trend = client.get::<Trend>(&path).ok()?;
    let name = reference.rsplit('/').next();
    let is_series = matches!(trend.windows.as_slice(), [first, _, ..] if Some(first.name.as_str()) == name);
    is_series.then(|| trend.into_read())
}

/// The latest window that has a result.
pub(super) fn latest_result(trend: &Trend) -> Option<&TrendWindow> {
    trend.windows.iter().rfind(|window| window.phase == "released")
}

fn path(kind: SeriesKind, reference: &str) -> String {
    match kind {
        SeriesKind::Campaign => format!("campaigns/{}", encoded(reference)),
        _ => format!("challenges/{}", encoded(reference)),
    }
}
