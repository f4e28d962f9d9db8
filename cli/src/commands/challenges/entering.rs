//! `challenge submit`, `submissions`, `accept` and `refuse`, and the text for a standing consent.

use fieldmark_api::challenges::{
    DecideSubmission, StandingConsent, SubmissionRow, SubmissionState, Submissions, SubmitModel,
};

use crate::args::Global;
use crate::args::challenges::Entry;
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

pub(super) fn submit(global: &Global, args: &Entry, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/submissions", encoded(&args.challenge.reference));
    let body = SubmitModel {
        model: args.model.clone(),
    };
    let row = Client::connect(global)?.post::<SubmissionRow>(&path, &body)?;
    out.result(&row, || row_text(&row))
}

/// Accepts a submission, or refuses it with a reason.
pub(super) fn decide(
    global: &Global,
    args: &Entry,
    refusal: Option<&str>,
    out: &Output,
) -> anyhow::Result<()> {
    let path = format!("challenges/{}/decisions", encoded(&args.challenge.reference));
    let body = DecideSubmission {
        model: args.model.clone(),
        accepted: refusal.is_none(),
        reason: refusal.unwrap_or_default().to_owned(),
    };
    let row = Client::connect(global)?.post::<SubmissionRow>(&path, &body)?;
    out.result(&row, || row_text(&row))
}

fn row_text(row: &SubmissionRow) -> String {
    let detail = match (row.state, row.reason.as_str()) {
        (SubmissionState::Accepted, _) => "it enters the next window that has room for it",
        (SubmissionState::Entered, _) => "it is in the latest window",
        (SubmissionState::Pending, "") => "the operator has not decided yet",
        (_, reason) => reason,
    };
    let author = text::named(row.author_name.as_deref(), &row.author);
    text::plain(&format!(
        "the submission of {} by {author} is {}: {detail}",
        row.model,
        row.state.name()
    ))
}

pub(super) fn list(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/submissions", encoded(reference));
    let found = Client::connect(global)?.get::<Submissions>(&path)?;
    out.result(&found, || {
        let rule = match (found.rule.as_str(), found.models_per_author) {
            ("manual", _) => "the operator decides on each submission".to_owned(),
            (rule, 0) => rule.to_owned(),
            (rule, most) => format!(
                "{rule}, at most {} per vendor",
                text::plural(most as usize, "model")
            ),
        };
        if found.submissions.is_empty() {
            return format!("rule: {rule}\n\nno submissions found");
        }
        let row = |row: &SubmissionRow| {
            vec![
                row.model.clone(),
                text::named(row.author_name.as_deref(), &row.author),
                row.release.short(),
                row.state.name().to_owned(),
                row.reason.clone(),
            ]
        };
        let rows: Vec<Vec<String>> = found.submissions.iter().map(row).collect();
        let table = text::table(&["model", "vendor", "release", "state", "reason"], &rows);
        format!("rule: {rule}\n\n{table}")
    })
}

/// A standing consent, what is left of it, and the windows that it skipped.
pub(in crate::commands) fn consent_text(consent: &StandingConsent) -> String {
    let windows = |count: u64| text::plural(usize::try_from(count).unwrap_or(usize::MAX), "window");
    let (most, delta) = (text::decimal(consent.epsilon_max), text::decimal(consent.delta));
    let mut fields = vec![
        (
            "standing consent",
            format!(
                "later windows are joined with dataset '{}', up to ε = {most} in total at δ = {delta}",
                consent.dataset
            ),
        ),
        (
            "spent",
            format!(
                "ε = {} in {}",
                fieldmark_api::budgets::format_epsilon(consent.epsilon_spent),
                windows(consent.windows_joined)
            ),
        ),
        (
            "left",
            format!(
                "{}, if the dataset's budget allows",
                windows(consent.windows_left)
            ),
        ),
    ];
    let skipped = consent.skipped.iter();
    fields.extend(skipped.map(|window| ("skipped", format!("{}: {}", window.name, window.reason))));
    text::fields(&fields)
}
