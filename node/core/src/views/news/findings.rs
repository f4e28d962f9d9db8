//! The findings with which the news of a result leads.

use fieldmark_api::boards::Weaknesses;
use fieldmark_ledger::catalogue::ReleaseView;

use super::News;
use super::results::Measured;
use crate::views::board::findings::{OpenFinding, POOLED_WINDOWS_MAX, Parent, Pool};

/// Puts a release's first headline or finding into the title of the news of its result, and everything else before the detail.
pub(super) fn lead(news: &mut News, release: &ReleaseView, weaknesses: &Weaknesses, board: &Measured) {
    let in_production = board.inputs.task.task.scores_requests();
    let name = release.label();
    let metric = board.inputs.task.task.statistics.extra.metric();
    let has_headline = !Weaknesses::headlines(metric, [(name.as_str(), weaknesses)]).is_empty();
    let mut sentences = weaknesses.summary(&name, metric, in_production, Weaknesses::BRIEF_MAX);
    if (has_headline || weaknesses.verdicts.is_some() || !weaknesses.findings.is_empty())
        && !sentences.is_empty()
    {
        let first = sentences.remove(0);
        let title = format!("{}{}", first.trim_end_matches('.'), board.warning_mark());
        sentences.push(format!("{}.", news.title));
        news.title = title;
    }
    news.detail = format!("{} {}", sentences.join(" "), news.detail);
}

/// The pool that ends with a trusted, vetted result. `boards` are all results of the model.
pub(super) fn pool(board: &Measured, boards: &[Measured]) -> Option<Pool> {
    let counts = |result: &Measured| result.trusted && !result.is_unvetted;
    let previous = |newer: &&Measured| {
        let id = newer.inputs.challenge.challenge.previous?;
        boards.iter().find(|other| other.inputs.challenge.id == id)
    };
    let earlier = std::iter::successors(Some(board), previous)
        .take(POOLED_WINDOWS_MAX)
        .skip(1);
    let scored = earlier.filter(|other| counts(other) && other.aggregate.shows_any());
    let windows = scored.map(|other| (&other.inputs.task, &other.inputs.batch));
    Pool::of_series(&board.inputs.task, &board.aggregate, &board.inputs.batch, windows)
        .filter(|_| counts(board))
}

/// A release's findings in a result. Its parent's are also taken from its latest earlier result under the same operator and
/// eligibility. `pools` has the results that have conditions, newest first.
pub(super) fn weaknesses(
    release: &ReleaseView,
    parent: Option<(&ReleaseView, &[OpenFinding])>,
    board: &Measured,
    pools: &[(&Measured, Pool)],
) -> Option<Weaknesses> {
    let task = &board.inputs.task;
    let (_, own) = pools
        .iter()
        .find(|(other, _)| other.inputs.challenge.id == board.inputs.challenge.id)?;
    let parent = parent.map(|(parent, open)| {
        let elsewhere = pools.iter().find(|(other, pool)| {
            let theirs = &other.inputs.task;
            let is_comparable =
                theirs.author == task.author && theirs.task.eligibility == task.task.eligibility;
            let is_also_paired = own.has(&parent.id) && pool.has(&release.id);
            is_comparable && other.at_ms <= board.at_ms && pool.has(&parent.id) && !is_also_paired
        });
        Parent {
            release: parent.id,
            name: parent.label(),
            pool: elsewhere.map(|(_, pool)| pool),
            open,
        }
    });
    own.weaknesses(&release.id, parent)
}
