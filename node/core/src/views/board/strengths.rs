//! Bradley–Terry strengths on a board, for tasks that carry win counts of pairs.

use fieldmark_fl::bradley_terry::{self, Fit, NotEstimable};
use fieldmark_fl::interval::Release;

use super::{Strength, Strengths, fixed};

/// What the board says of all strengths, and the strength of each model in the task's order; nothing for
/// tasks without win counts.
pub(super) fn of_models(release: &Release) -> Option<(Strengths, Vec<Strength>)> {
    let fit = bradley_terry::of_release(release)?;
    let each = fit.as_ref().map(strengths).unwrap_or_default();
    let all = Strengths {
        separable: fit.as_ref().is_ok_and(|fit| fit.separable),
        conservative: fit.as_ref().is_ok_and(|fit| fit.conservative),
        reason: fit.err().map(|reason| words(reason).to_owned()),
    };
    Some((all, each))
}

fn strengths(fit: &Fit) -> Vec<Strength> {
    let strength = |found: &bradley_terry::Strength| Strength {
        value: fixed(found.value),
        lo: fixed(found.interval.low),
        hi: fixed(found.interval.high),
        rank: [found.rank.best, found.rank.worst],
        separated: found.separated,
    };
    fit.strengths.iter().map(strength).collect()
}

fn words(reason: NotEstimable) -> &'static str {
    match reason {
        NotEstimable::TooFewComparisons { .. } => {
            "at least one model has too few comparisons for this noise level"
        }
        NotEstimable::NotConnected { .. } => "some models were never compared, directly or indirectly",
        _ => "the comparisons are too noisy to estimate strengths",
    }
}
