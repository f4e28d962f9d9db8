//! Rescales scores to the range from 0 to 1.
//!
//! A scale is inferred only if the scores reach the upper part of a common one. Otherwise the user must state it.

use std::str::FromStr;

use crate::error::ScoresError;
use crate::run::Run;

/// How far rounding may take a score past 0 or 1, as it does with cosine similarity.
pub(crate) const ROUNDING: f32 = 1e-4;

/// The worst and the best possible score. Parses from `LOW..HIGH`, such as `1..5`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Scale {
    pub(crate) low: f32,
    pub(crate) high: f32,
}

/// Why a text is not a [`Scale`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected LOW..HIGH with LOW less than HIGH, such as 1..5")]
pub struct InvalidScale;

impl Scale {
    const UNIT: Self = Self { low: 0.0, high: 1.0 };

    /// A scale from the worst to the best possible score.
    ///
    /// # Errors
    /// Unless both are finite and `low` is less than `high`.
    pub fn new(low: f32, high: f32) -> Result<Self, InvalidScale> {
        (low < high && (high - low).is_finite())
            .then_some(Self { low, high })
            .ok_or(InvalidScale)
    }
}

impl FromStr for Scale {
    type Err = InvalidScale;

    fn from_str(text: &str) -> Result<Self, InvalidScale> {
        let (low, high) = text.split_once("..").ok_or(InvalidScale)?;
        let number = |text: &str| text.trim().parse().map_err(|_| InvalidScale);
        Self::new(number(low)?, number(high)?)
    }
}

/// Brings all scores to the range from 0 to 1, and returns a note if they were on another scale.
///
/// # Errors
/// If the scale is ambiguous, or a score is outside it.
pub(crate) fn to_unit(runs: &mut [Run], stated: Option<Scale>) -> Result<Option<String>, ScoresError> {
    let mut runs: Vec<&mut Run> = runs.iter_mut().filter(|run| !run.has_final_scale).collect();
    let scale = match stated {
        Some(scale) => scale,
        None => infer(&runs)?,
    };
    let Scale { low, high } = scale;
    for run in &mut runs {
        // A failed request has the worst score on every scale.
        for found in run.answers.iter_mut().filter(|found| !is_placeholder(found)) {
            let score = (found.answer.score - low) / (high - low);
            if !(-ROUNDING..=1.0 + ROUNDING).contains(&score) {
                return Err(ScoresError::Scale {
                    metric: run.metric.clone(),
                    record: found.id.to_string(),
                    model: run.model.clone(),
                    value: found.answer.score,
                    scale: [low, high],
                });
            }
            found.answer.score = score.clamp(0.0, 1.0);
        }
    }
    let hint = if stated.is_none() {
        " Use --scale LOW..HIGH to state another scale."
    } else {
        ""
    };
    Ok(runs.first().filter(|_| scale != Scale::UNIT).map(|run| {
        format!(
            "`{}` scores range from {low} to {high} and were rescaled so that {low} is 0 and {high} is 1.{hint}",
            run.metric
        )
    }))
}

fn is_placeholder(found: &crate::run::Found) -> bool {
    found.answer.is_unread && found.answer.score == 0.0
}

fn scores(run: &Run) -> impl Iterator<Item = f32> {
    let scored = run.answers.iter().filter(|found| !is_placeholder(found));
    scored.map(|found| found.answer.score)
}

fn infer(runs: &[&mut Run]) -> Result<Scale, ScoresError> {
    let (mut lowest, mut highest, mut are_grades) = (f32::MAX, f32::MIN, true);
    for score in runs.iter().flat_map(|run| scores(run)) {
        lowest = lowest.min(score);
        highest = highest.max(score);
        // Judges give whole or half points.
        are_grades &= (score * 2.0).fract() == 0.0;
    }
    let low = if lowest >= 1.0 { 1.0 } else { 0.0 };
    let scale = match highest {
        _ if highest <= 1.0 + ROUNDING => return Ok(Scale::UNIT),
        4.5..=5.0 if are_grades => Scale { low, high: 5.0 },
        7.5..=10.0 if are_grades => Scale { low, high: 10.0 },
        _ if highest > 20.0 => Scale {
            low: 0.0,
            high: 100.0,
        },
        _ => {
            return Err(ScoresError::UnknownScale {
                metric: runs.first().map(|run| run.metric.clone()).unwrap_or_default(),
                lowest,
                highest,
            });
        }
    };
    match runs.iter().find(|run| has_smaller_scale(run, scale)) {
        Some(run) if highest <= scale.high => Err(ScoresError::MixedScales {
            path: run.file.clone(),
            model: run.model.clone(),
            highest,
        }),
        _ => Ok(scale),
    }
}

/// Whether a model's scores look like fractions, or like grades among percentages.
fn has_smaller_scale(run: &Run, scale: Scale) -> bool {
    let above = |limit: f32| scores(run).filter(|score| *score > limit).count();
    match scale.high > 10.0 {
        true => above(1.0) * 2 < above(0.0) || (above(5.0) == 0 && above(0.0) > 0),
        false => scale.low == 0.0 && above(1.0) == 0 && above(0.0) > 0,
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_eval::Answer;

    use super::*;
    use crate::run::Found;

    fn run(model: &str, scores: &[f32]) -> Run {
        let found = |score: &f32| Found {
            id: "7".into(),
            answer: Answer {
                score: *score,
                ..Answer::default()
            },
            ..Found::default()
        };
        Run {
            model: model.to_owned(),
            metric: "quality".to_owned(),
            answers: scores.iter().map(found).collect(),
            ..Run::default()
        }
    }

    fn scaled(scores: &[f32], scale: Option<&str>) -> Result<Vec<f32>, String> {
        let mut runs = [run("a", scores)];
        let note = to_unit(&mut runs, scale.map(|scale| scale.parse().unwrap()));
        let note = note.map_err(|error| error.to_string())?;
        assert_eq!(
            note.is_some(),
            scale.is_some() || scores.iter().any(|score| *score > 1.1)
        );
        Ok(super::scores(&runs[0]).collect())
    }

    #[test]
    fn known_scales_become_0_to_1() {
        assert_eq!(scaled(&[0.0, 0.25, 1.0], None).unwrap(), [0.0, 0.25, 1.0]);
        assert_eq!(scaled(&[1.0, 3.0, 5.0], None).unwrap(), [0.0, 0.5, 1.0]);
        assert_eq!(scaled(&[0.0, 5.0, 10.0], None).unwrap(), [0.0, 0.5, 1.0]);
        assert_eq!(scaled(&[12.5, 50.0], None).unwrap(), [0.125, 0.5]);
        assert_eq!(scaled(&[0.5, 1.000_001], None).unwrap(), [0.5, 1.0]);
    }

    #[test]
    fn ambiguous_scales_must_be_stated() {
        for scores in [
            [4.33, 2.67, 5.0],
            [0.0, 1.0, 2.0],
            [1.0, 4.0, 7.0],
            [8.0, 14.0, 20.0],
            [0.2, 0.9, 1.2],
        ] {
            let error = scaled(&scores, None).unwrap_err();
            assert!(error.contains("--scale"), "{error}");
        }
        assert_eq!(scaled(&[1.0, 4.0, 7.0], Some("1..7")).unwrap(), [0.0, 0.5, 1.0]);
        assert_eq!(scaled(&[-1.0, 0.0], Some("-1..1")).unwrap(), [0.0, 0.5]);
        for invalid in ["5", "5..1", "1..1", "0..inf", "a..b", "NaN..1"] {
            assert_eq!(invalid.parse::<Scale>(), Err(InvalidScale));
        }
    }

    #[test]
    fn models_on_different_scales_are_refused() {
        for small in [[0.9, 0.5], [4.0, 5.0]] {
            let mut runs = [run("a", &[90.0, 50.0]), run("b", &small)];
            let error = to_unit(&mut runs, None).unwrap_err().to_string();
            assert!(
                error.contains("scores of b") && error.contains("--scale"),
                "{error}"
            );
        }
        assert!(scaled(&[1.0, 0.0, 1.0, 1.0, 85.0], None).is_err());
    }

    #[test]
    fn scores_on_no_scale_are_refused_by_record_and_model() {
        let error = scaled(&[0.5, 1234.0], None).unwrap_err();
        assert!(
            error.starts_with("`quality` of record `7` is 1234 for a"),
            "{error}"
        );
        assert!(scaled(&[0.5, -1.0], None).is_err());
        assert!(scaled(&[0.0, 5.0], Some("1..5")).is_err());
    }
}
