//! Bradley–Terry strengths on a board, for tasks that carry win counts of pairs.

use fieldmark_fl::bradley_terry::{self, Fit, NotEstimable};
use fieldmark_fl::interval::Release;
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::task::Task;

use super::{Strength, Strengths, fixed};

/// What the board says of all strengths, and the strength of each model in the task's order; nothing for
/// tasks without win counts.
pub(super) fn of_models(task: &Task, schema: &Schema, sum: &[i128]) -> Option<(Strengths, Vec<Strength>)> {
    let aggregators = crate::aggregation::params::noises(task);
    let release = Release::new(schema, sum, task.privacy.sigma_squared, aggregators).ok()?;
    Some(match bradley_terry::of_release(&release)? {
        Ok(fit) => (
            Strengths {
                separable: fit.separable,
                conservative: fit.conservative,
                reason: None,
            },
            strengths(&fit),
        ),
        Err(reason) => (
            Strengths {
                separable: false,
                conservative: false,
                reason: Some(words(reason).to_owned()),
            },
            Vec::new(),
        ),
    })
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
