//! Answers as another model judges them: one model's are graded, those of several are compared, each two in both orders.

use std::collections::BTreeMap;

use fieldmark_eval::Samples;
use fieldmark_prompts::{Judge, Preference, Question};

use super::LONG_TOKENS;
use super::answers::Asking;
use super::data::Data;
use super::models::Asked;
use crate::failure::{Exit, Failure};

/// Tokens of an opinion without reasoning: a letter or a digit, with some politeness around it.
const OPINION_TOKENS: u32 = 32;

/// An answer by its record and repetition, with the models whose answers are shown first and second: the same where one is graded.
type Place = (usize, usize, usize, usize);

/// Puts the judge's opinion in the place of the scores.
pub(super) fn score(
    (model, judge): (&Asked, &Judge),
    asking: &Asking<'_>,
    data: &Data,
    questions: &[Question],
    samples: &mut Samples,
) -> anyhow::Result<()> {
    let (places, opinions): (Vec<Place>, Vec<Question>) =
        asked(judge, data, questions, samples).into_iter().unzip();
    let replies = asking.replies(
        model,
        &opinions,
        &[Some(OPINION_TOKENS), Some(LONG_TOKENS)],
        &|_, reply| judge.read_grade(reply).is_some() || judge.read_preference(reply).is_some(),
    )?;
    let is_graded = samples.models.len() == 1;
    // How much better the first answer is, from 0 to 1.
    let read = |reply| match is_graded {
        true => judge.read_grade(reply),
        false => judge.read_preference(reply).map(|preferred| match preferred {
            Preference::First => 1.0,
            Preference::Second => 0.0,
            Preference::Tie => 0.5,
        }),
    };
    let said: BTreeMap<Place, f64> = places
        .iter()
        .zip(&replies.0)
        .filter_map(|(place, reply)| Some((*place, read(reply.as_ref().ok()?)?)))
        .collect();
    if said.is_empty() {
        let first = replies
            .0
            .iter()
            .flatten()
            .next()
            .map_or("nothing", |reply| reply.text.trim());
        let message = format!(
            "cannot parse any verdict from the judge '{}'; its first response was: {first:.200}",
            judge.model()
        );
        return Err(Failure::new(Exit::Failed, "judge", message).into());
    }
    for (at, record) in samples.records.iter_mut().enumerate() {
        for (model, answers) in record.answers.iter_mut().enumerate() {
            for (time, answer) in answers.iter_mut().enumerate() {
                #[expect(clippy::cast_possible_truncation, reason = "an opinion has a digit or two")]
                let score = opinion(&said, (at, time), model, samples.models.len()) as f32;
                answer.score = score;
            }
        }
    }
    samples.notes.extend(told(judge, &said, places.len(), is_graded));
    Ok(())
}

/// What is to be known of the opinions.
fn told(judge: &Judge, said: &BTreeMap<Place, f64>, asked: usize, is_graded: bool) -> Vec<String> {
    let mut notes = vec![format!("the results are {}, not ground truth", judge.opinion())];
    if said.len() < asked {
        let counts = if is_graded {
            "as the lowest grade"
        } else {
            "as ties"
        };
        let silent = asked - said.len();
        notes.push(format!(
            "the judge returned no verdict for {silent} of {asked} requests, which count {counts}"
        ));
    }
    let pairs = said.iter().filter(|((.., first, second), _)| first < second);
    let is_torn = |(place, preferred): &(&Place, &f64)| {
        let (at, time, first, second) = **place;
        **preferred != 0.5 && said.get(&(at, time, second, first)) == Some(*preferred)
    };
    let (all, torn) = (pairs.clone().count(), pairs.filter(is_torn).count());
    if torn > 0 {
        notes.push(format!(
            "the judge reversed its verdict on {torn} of {all} pairs when the order was swapped; these count as ties"
        ));
    }
    notes
}

/// What the judge is asked.
fn asked(judge: &Judge, data: &Data, questions: &[Question], samples: &Samples) -> Vec<(Place, Question)> {
    let (count, repeat) = (
        samples.models.len(),
        questions.len() / samples.records.len().max(1),
    );
    let mut asked = Vec::new();
    for (number, question) in questions.iter().enumerate() {
        let (at, time) = (number / repeat, number % repeat);
        let truth = data.records.get(at).and_then(|record| data.task.truth(record));
        let answer = |model: usize| {
            samples
                .records
                .get(at)?
                .answers
                .get(model)?
                .get(time)?
                .text
                .as_deref()
        };
        for (first, second) in (0..count).flat_map(|first| (0..count).map(move |second| (first, second))) {
            let (Some(one), Some(other)) = (answer(first), answer(second)) else {
                continue;
            };
            if first != second {
                asked.push((
                    (at, time, first, second),
                    judge.compare(question, truth.as_deref(), one, other),
                ));
            } else if count == 1 {
                asked.push((
                    (at, time, first, second),
                    judge.grade(question, truth.as_deref(), one),
                ));
            }
        }
    }
    asked
}

/// The grade, or the mean over all other models: 1 where both orders say that the answer is better, one half where they do not agree.
fn opinion(said: &BTreeMap<Place, f64>, (at, time): (usize, usize), model: usize, count: usize) -> f64 {
    if count == 1 {
        return said.get(&(at, time, 0, 0)).copied().unwrap_or_default();
    }
    let preferred = |first, second| said.get(&(at, time, first, second)).copied();
    let beside = |other| match (preferred(model, other), preferred(other, model)) {
        (Some(1.0), Some(0.0)) => 1.0,
        (Some(0.0), Some(1.0)) => 0.0,
        _ => 0.5,
    };
    (0..count)
        .filter(|other| *other != model)
        .map(beside)
        .sum::<f64>()
        / (count - 1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_judge_that_prefers_a_place_prefers_nobody() {
        let first_is_best = BTreeMap::from([((0, 0, 0, 1), 1.0), ((0, 0, 1, 0), 1.0)]);
        assert_eq!(
            [0, 1].map(|model| opinion(&first_is_best, (0, 0), model, 2)),
            [0.5, 0.5]
        );
        let agreed = BTreeMap::from([((0, 0, 0, 1), 1.0), ((0, 0, 1, 0), 0.0)]);
        assert_eq!([0, 1].map(|model| opinion(&agreed, (0, 0), model, 2)), [1.0, 0.0]);
        assert_eq!(opinion(&BTreeMap::new(), (0, 0), 0, 1), 0.0);
    }
}
