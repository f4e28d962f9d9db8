//! Scores on other scales become scores from 0 to 1.

use fieldmark_eval::{Samples, Scored};

use crate::error::ScoresError;

/// What scores are divided by after their lowest possible value is taken off.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Scale {
    lowest: f32,
    highest: f32,
}

/// Brings all scores to 0 to 1, and tells where they were not.
///
/// # Errors
/// Where they are on no scale that goes from wrong to right, such as seconds.
pub(crate) fn to_unit(samples: &mut Samples) -> Result<(), ScoresError> {
    let Some(scale) = scale(samples)? else {
        return Ok(());
    };
    for answer in samples
        .records
        .iter_mut()
        .flat_map(|record| record.answers.iter_mut().flatten())
    {
        answer.score = (answer.score - scale.lowest) / (scale.highest - scale.lowest);
    }
    samples.notes.push(format!(
        "`{}` scores range from {} to {} and were rescaled so that {} is 0 and {} is 1.",
        samples.metric, scale.lowest, scale.highest, scale.lowest, scale.highest
    ));
    Ok(())
}

/// The scale of the scores; nothing where they go from 0 to 1 already.
fn scale(samples: &Samples) -> Result<Option<Scale>, ScoresError> {
    let (mut lowest, mut highest, mut whole) = (f32::MAX, f32::MIN, true);
    for score in samples.records.iter().flat_map(scores) {
        lowest = lowest.min(score);
        highest = highest.max(score);
        whole &= (score * 2.0).fract() == 0.0;
    }
    let between = |lowest, highest| Ok(Some(Scale { lowest, highest }));
    match (lowest, highest) {
        _ if lowest < 0.0 => Err(outside(samples, lowest)),
        _ if highest <= 1.0 => Ok(None),
        // Judges give whole or half points from 1 on.
        _ if whole && lowest >= 1.0 && highest <= 5.0 => between(1.0, 5.0),
        _ if whole && lowest >= 1.0 && highest <= 10.0 => between(1.0, 10.0),
        _ if whole && highest <= 5.0 => between(0.0, 5.0),
        _ if whole && highest <= 10.0 => between(0.0, 10.0),
        _ if highest <= 100.0 => between(0.0, 100.0),
        _ => Err(outside(samples, highest)),
    }
}

fn scores(record: &Scored) -> impl Iterator<Item = f32> {
    record.answers.iter().flatten().map(|answer| answer.score)
}

/// Names the record and the model that have the score.
#[expect(clippy::float_cmp, reason = "the very score is looked for")]
fn outside(samples: &Samples, value: f32) -> ScoresError {
    let record = samples
        .records
        .iter()
        .find(|record| scores(record).any(|score| score == value));
    let model = record.and_then(|record| {
        let has = |answers: &Vec<_>| {
            answers
                .iter()
                .any(|answer: &fieldmark_eval::Answer| answer.score == value)
        };
        record
            .answers
            .iter()
            .position(has)
            .and_then(|at| samples.models.get(at))
    });
    ScoresError::Scale {
        metric: samples.metric.clone(),
        record: record.map(|record| record.id.clone()).unwrap_or_default(),
        model: model.cloned().unwrap_or_default(),
        value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_eval::Answer;

    fn scaled(scores: &[f32]) -> Result<Vec<f32>, String> {
        let answer = |score: &f32| {
            vec![Answer {
                score: *score,
                ..Answer::default()
            }]
        };
        let mut samples = Samples {
            models: vec!["a".to_owned(); scores.len()],
            metric: "quality".to_owned(),
            records: vec![Scored {
                id: "7".to_owned(),
                answers: scores.iter().map(answer).collect(),
                ..Scored::default()
            }],
            ..Samples::default()
        };
        to_unit(&mut samples).map_err(|error| error.to_string())?;
        assert_eq!(samples.notes.len(), usize::from(scores.iter().any(|s| *s > 1.0)));
        Ok(samples.records.iter().flat_map(super::scores).collect())
    }

    #[test]
    fn known_scales_become_0_to_1() {
        assert_eq!(scaled(&[0.0, 0.25, 1.0]).unwrap(), [0.0, 0.25, 1.0]);
        assert_eq!(scaled(&[1.0, 3.0, 5.0]).unwrap(), [0.0, 0.5, 1.0]);
        assert_eq!(scaled(&[0.0, 5.0, 10.0]).unwrap(), [0.0, 0.5, 1.0]);
        assert_eq!(scaled(&[12.5, 50.0]).unwrap(), [0.125, 0.5]);
    }

    #[test]
    fn scores_on_no_scale_are_refused_by_record_and_model() {
        let error = scaled(&[0.5, 1234.0]).unwrap_err();
        assert!(
            error.starts_with("`quality` of record `7` is 1234 for a"),
            "{error}"
        );
        assert!(scaled(&[0.5, -1.0]).is_err());
    }
}
