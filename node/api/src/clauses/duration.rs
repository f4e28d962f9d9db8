//! The clauses on what a consent covers, how it changes an earlier one, and how it ends.

use fieldmark_results::shell_quoted;

use super::{Chosen, ChosenData, Clause, ClauseCode, Terms, plural};
use crate::challenges::{CampaignFacts, JoinPreview};
use crate::series::JoinKind;

/// What a consent covers, and what the preview's ε pays for, as sentences. Joined by spaces, they are a consent form's `scope`.
#[must_use]
pub fn scope(preview: &JoinPreview, chosen: &Chosen) -> Vec<String> {
    let campaign = preview.series.as_ref().and_then(|facts| facts.campaign.as_ref());
    let mut sentences = Vec::from_iter(campaign.map(campaign_outcome));
    sentences.push(match (chosen.data, chosen.kind) {
        (ChosenData::Unchosen, JoinKind::Campaign) => {
            "The ε shown is for all steps of the campaign.".to_owned()
        }
        (ChosenData::Unchosen, _) => "The ε shown is for one window.".to_owned(),
        (ChosenData::Traffic, _) => traffic_scope(preview),
        _ => dataset_scope(chosen),
    });
    sentences
}

pub(super) fn clauses(terms: &Terms<'_>) -> Vec<Option<Clause>> {
    let Terms { preview, chosen, .. } = *terms;
    let reports = match (chosen.kind, chosen.data) {
        (JoinKind::Challenge, _) if chosen.follows => "one report to this and each later window",
        (JoinKind::Challenge, _) => "one report, to this window",
        (JoinKind::Feedback, ChosenData::Unchosen) => "reports to the windows of the series",
        (JoinKind::Feedback, ChosenData::Traffic) => "one report on served requests to each window",
        (JoinKind::Feedback, _) => "one report on the dataset for each set of releases",
        (JoinKind::Campaign, _) => "one report to each step of the campaign",
    };
    let changes = chosen.changes(preview);
    vec![
        Some(Clause::new(ClauseCode::Scope, reports).lines(scope(preview, chosen))),
        (!changes.is_empty()).then(|| Clause::new(ClauseCode::Changes, changes.join("; "))),
        Some(until(terms)),
    ]
}

fn campaign_outcome(campaign: &CampaignFacts) -> String {
    if !campaign.trains_model {
        return "The campaign publishes joint statistics of the columns, and trains no model.".to_owned();
    }
    let license = match campaign.license.as_str() {
        "" => String::new(),
        license => format!(" under the licence “{license}”"),
    };
    let statistics = match campaign.publishes_statistics {
        true => " Joint statistics of the columns are published too.",
        false => "",
    };
    format!(
        "The campaign trains a model on the companies' data, and publishes it on this network{license}.{statistics}"
    )
}

fn traffic_scope(preview: &JoinPreview) -> String {
    let paid_for = match preview.per_person {
        true => "each window that a person enters",
        false => "all windows, because a record enters only one",
    };
    let later = match preview
        .series
        .as_ref()
        .is_some_and(|facts| facts.follows_releases)
    {
        true => " Later windows may evaluate newer releases of these models, without a new approval.",
        false => "",
    };
    format!(
        "One report on served requests to each remaining window of the series. The ε shown is for {paid_for}.{later}"
    )
}

fn dataset_scope(chosen: &Chosen) -> String {
    let total = chosen.choice.budget.map_or_else(
        || "up to your limit".to_owned(),
        |limit| format!("up to ε = {limit}"),
    );
    match chosen.kind {
        JoinKind::Challenge if !chosen.follows => "One report, to this window only.".to_owned(),
        JoinKind::Challenge => format!(
            "One report to this window and to each later one on the same terms, {total} in total. The ε shown is for one \
             window. Later windows may evaluate other models, without a new approval."
        ),
        JoinKind::Feedback => {
            let count = chosen.choice.version_windows.filter(|count| *count > 0);
            let versions = count.map_or_else(String::new, |count| {
                format!(" Up to {count} of them may be sent as soon as a new version is published.")
            });
            format!(
                "One report on the dataset to a window of the series, and one more whenever it measures newer releases of these \
                 models, without a new approval. The ε shown is for one report; all together cost {total}.{versions}"
            )
        }
        JoinKind::Campaign => format!(
            "One report goes to each step of the campaign. The ε shown is for all steps; repeated rounds cost more, {total} in total."
        ),
    }
}

fn until(terms: &Terms<'_>) -> Clause {
    let Terms {
        preview,
        facts,
        chosen,
    } = *terms;
    let end = match (chosen.kind, &facts.ends_on, &facts.campaign) {
        (JoinKind::Challenge, ..) if chosen.follows => String::new(),
        (JoinKind::Challenge, ..) => "the report is sent, or ".to_owned(),
        (JoinKind::Feedback, Some(day), _) => format!("the series ends on {day}, or "),
        (JoinKind::Feedback, None, _) => "the series ends, or ".to_owned(),
        (JoinKind::Campaign, _, Some(campaign)) => {
            format!(
                "the campaign ends, after {}, or ",
                plural(campaign.rounds.into(), "round")
            )
        }
        (JoinKind::Campaign, _, None) => "the campaign ends, or ".to_owned(),
    };
    let summary = format!(
        "{end}you run `fieldmark {} leave {}`",
        chosen.kind.name(),
        shell_quoted(&preview.name)
    );
    let window = "A window is a period in which reports are collected.";
    Clause::new(ClauseCode::Until, summary)
        .line("You can withdraw until a report is sent. A report that was sent cannot be recalled.")
        .lines((chosen.kind != JoinKind::Campaign).then_some(window))
}
