//! Says which scores do not come from Fieldmark running a signed release.

use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{ExternalModel, ScoreKind, Statistics, SuppliedScore};

/// The label of a model's row, if it needs one. These are released values of the JSON field `origin`.
pub(super) fn of(statistics: &Statistics, model: &RecordId) -> Option<&'static str> {
    match statistics.extra.score {
        ScoreKind::Supplied => Some("computed by the contributors"),
        ScoreKind::Preference => None,
        _ if statistics.extra.scores_logs() => statistics.external(model).map(|_| "logged predictions"),
        _ => statistics
            .external(model)
            .map(|_| "run by the contributors' own servers"),
    }
}

/// How companies are to score a record.
#[must_use]
pub fn scoring(score: &SuppliedScore) -> String {
    let (worst, best) = score.ends();
    format!(
        "from {worst} (worst) to {best} (best): {}",
        score.description.trim()
    )
}

/// What a reader must know about such scores.
pub(super) fn notices(statistics: &Statistics) -> Vec<String> {
    let extra = &statistics.extra;
    if let Some(score) = &extra.supplied {
        return vec![format!(
            "The companies computed these scores themselves. They are rescaled so that 0 is worst and 1 is best; raw scores run {}",
            scoring(score)
        )];
    }
    let notice = |model: &ExternalModel| match model.pins() {
        pins if model.digest.is_empty() && model.quantization.is_empty() => format!(
            "{} is identified by its name{} alone, so companies may have run different weights.",
            model.title(),
            if pins.is_empty() { "" } else { " and engine" }
        ),
        pins => format!(
            "{} is pinned to {pins}, as reported by each company's server; scores from a company's file cannot be checked against it.",
            model.title()
        ),
    };
    extra.external.iter().map(notice).collect()
}
