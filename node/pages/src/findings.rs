//! Where models fail: the findings with which a leaderboard, a model's page and a local report lead.

use fieldmark_api::boards::{Board, Weaknesses};
use fieldmark_api::marketplace::ModelOverview;
use fieldmark_results::{Finding, LocalScores};
use maud::{Markup, html};

use crate::evidence;
use crate::layout::Region;

const SORTING: &str = "Each company sorts its own records into conditions. ";
const METHOD: &str = "A finding is significant after correction for the number of conditions, and brackets are 95% confidence \
                      intervals. A condition can accompany errors without causing them.";

/// The findings of every model on a leaderboard; nothing if it has no conditions.
pub(crate) fn of_board(board: &Board) -> Markup {
    if board.models.iter().all(|row| row.weaknesses.is_none()) {
        return html! {};
    }
    Region::new("findings", "Findings").around(html! {
        @for row in &board.models {
            @if let Some(weaknesses) = &row.weaknesses { (list(weaknesses, &row.name, board.in_use.is_some())) }
        }
        p.note { (SORTING) (METHOD) }
    })
}

/// The findings of a release's most important result, with their source and its warnings.
pub(crate) fn of_model(overview: &ModelOverview) -> Markup {
    let Some((result, weaknesses)) = overview.leading_findings() else {
        return html! {};
    };
    let (row, board) = (&overview.release.row, &result.evidence.leaderboard);
    Region::new("findings", "Findings").around(html! {
        (list(weaknesses, &format!("{}@{}", row.name, row.version), board.in_production))
        p.meta { "From " a href={ "/challenges/" (board.id) } { (board.name) } }
        (evidence::about(board))
        @if let Some(origin) = &result.evidence.origin { p.meta { (origin) } }
        p.note { (SORTING) (METHOD) }
    })
}

/// All findings of a local evaluation; nothing if it tested no conditions.
pub(crate) fn of_evaluation(models: &[&LocalScores]) -> Markup {
    if models.iter().all(|model| model.conditions_scored.is_none()) {
        return html! {};
    }
    let sentences = |model: &LocalScores| {
        let absence = (model.conditions_scored.filter(|_| model.findings.is_empty()))
            .map(|scored| Finding::describe_absence(scored, model.detectable_drop, "records"));
        Vec::from_iter(
            model
                .findings
                .iter()
                .map(|finding| finding.describe("records"))
                .chain(absence),
        )
    };
    html! {
        section aria-labelledby="findings" {
            h2 #findings { "Findings" }
            @for model in models {
                @for sentence in sentences(model) { p.statement.typed { bdi { (model.name) " " (sentence) } } }
            }
            p.note { (METHOD) }
        }
    }
}

/// One model's sentences. They contain names of classes, columns and topics, which an operator chose.
pub(crate) fn list(weaknesses: &Weaknesses, model: &str, in_production: bool) -> Markup {
    html! {
        @for sentence in weaknesses.sentences(model, in_production) { p.statement.typed { bdi { (sentence) } } }
    }
}
