//! Answers in free text: which releases give them, when one is right, and what can be measured of them.
//!
//! An answer is compared with its own truth and nothing else, so that what a record adds to a report depends on that record alone.

use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Extra, ScoreKind, Statistic};
pub use fieldmark_results::traffic::TEXT_BYTES_MAX;
use fieldmark_scorers::EXACT_MATCH;

/// What a task asks for, and answers in free text do not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the model responds with free text, which is only scored as correct or incorrect and has no classes, probabilities or \
     numeric values for {0}; remove that from the challenge, or use a release with labels in [model]"
)]
pub struct Unmeasurable(String);

/// Whether a release is a language model that answers with free text.
#[must_use]
pub fn is_free(release: &Release) -> bool {
    let are_texts = matches!(release.outputs.as_slice(), [output] if output.datatype == "BYTES");
    release.is_language() && release.labels.is_empty() && are_texts
}

/// Whether a response matches its target after normalisation. An empty target stands for "incorrect", and matches nothing.
#[must_use]
pub fn is_right(answer: &str, truth: &str) -> bool {
    EXACT_MATCH.best(&[truth], answer) > 0.0
}

/// That a task asks for nothing but what right and wrong answers, and the inputs, tell.
///
/// # Errors
/// [`Unmeasurable`], naming the first thing that it asks for beyond that.
pub fn measurable(extra: &Extra) -> Result<(), Unmeasurable> {
    let is_beyond = |statistic: &&Statistic| {
        !matches!(
            statistic,
            Statistic::Wins
                | Statistic::InputDrift
                | Statistic::Failures
                | Statistic::Unlabelled
                | Statistic::Logged
        )
    };
    let beyond = match (extra.score, extra.collected.iter().find(is_beyond)) {
        (ScoreKind::BrierScore | ScoreKind::Closeness, _) => format!("the metric '{}'", extra.score.name()),
        _ if extra.ranking.is_some() => format!("the metric '{}'", extra.metric()),
        (_, Some(statistic)) => format!("the statistic '{}'", statistic.name()),
        _ if !extra.classes.is_empty() => "'classes'".to_owned(),
        _ if extra.target_range.is_some() => "'target_range'".to_owned(),
        _ => return Ok(()),
    };
    Err(Unmeasurable(beyond))
}

/// The first [`TEXT_BYTES_MAX`] bytes of an answer, in whole characters.
pub(super) fn kept(mut answer: String) -> String {
    answer.truncate(answer.floor_char_boundary(TEXT_BYTES_MAX));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_right_if_it_is_the_truth_and_never_if_it_is_empty() {
        assert!(is_right("Paris", " Paris\n") && is_right("paris.", "Paris"));
        for (answer, truth) in [("Lyon", "Paris"), ("Paris", ""), ("", ""), (" ", " ")] {
            assert!(!is_right(answer, truth), "{answer:?} {truth:?}");
        }
    }

    #[test]
    fn what_needs_classes_or_probabilities_is_refused_by_name() {
        let of = |score, collected: &[Statistic]| {
            let extra = Extra {
                score,
                collected: collected.iter().copied().collect(),
                ..Extra::default()
            };
            measurable(&extra).map_err(|error| error.to_string())
        };
        assert_eq!(
            of(ScoreKind::WinRate, &[Statistic::Wins, Statistic::InputDrift]),
            Ok(())
        );
        assert!(
            of(ScoreKind::BrierScore, &[])
                .unwrap_err()
                .contains("'brier-score'")
        );
        assert!(
            of(ScoreKind::Correct, &[Statistic::LogLoss])
                .unwrap_err()
                .contains("'log-loss'")
        );
    }

    #[test]
    fn a_long_answer_is_cut_between_characters() {
        assert_eq!(kept("short".to_owned()), "short");
        assert_eq!(kept("€".repeat(TEXT_BYTES_MAX)).len(), TEXT_BYTES_MAX - 1);
    }
}
