//! Answers as another model judges them: one model's are graded, those of several are compared, each two in both orders.

use std::collections::BTreeMap;

use fieldmark_eval::{Answer, Samples};
use fieldmark_prompts::{Judge, Preference, Question, Reply, Task};
use fieldmark_providers::Responses;
use fieldmark_results::CommandError;

use super::data::Data;
use super::models::Asked;
use super::session::Asking;

/// Tokens of a rubric's verdict with its reason.
const RUBRIC_TOKENS: u32 = 512;
/// Tokens of an opinion without reasoning: a letter or a digit, with some politeness around it.
const OPINION_TOKENS: u32 = 32;

/// An answer by its record and repetition, with the models whose answers are shown first and second: the same where one is graded.
type Place = (usize, usize, usize, usize);

/// Replaces the scores that need a judge. `responses` are those of the models in `samples`.
pub(super) fn score(
    (model, asking): (&Asked, &Asking<'_>),
    (data, task): (&Data, &Task),
    (questions, responses): (&[Question], &[&Responses]),
    samples: &mut Samples,
) -> anyhow::Result<()> {
    let scored = match task.judge() {
        Some(judge) => judged((model, asking, judge), (data, task), questions, samples),
        None => graded((model, asking), (data, task), responses, samples),
    };
    asking.unload(model);
    scored
}

/// Has the judge grade the `llm-rubric` assertions of every complete response.
fn graded(
    (model, asking): (&Asked, &Asking<'_>),
    (data, task): (&Data, &Task),
    responses: &[&Responses],
    samples: &mut Samples,
) -> anyhow::Result<()> {
    let (mut open, mut questions) = (Vec::new(), Vec::new());
    for (at, (record, row)) in data.records.iter().zip(&mut samples.records).enumerate() {
        for (answers, responses) in row.answers.iter_mut().zip(responses) {
            let replies = responses.replies.iter().skip(at * answers.len());
            for (answer, reply) in answers.iter_mut().zip(replies) {
                let Some(reply) = reply
                    .as_ref()
                    .ok()
                    .filter(|_| !answer.is_truncated && task.needs_grader(record))
                else {
                    continue;
                };
                let rubrics = task.rubrics(record, reply);
                open.push((answer, record, reply, rubrics.len()));
                questions.extend(rubrics);
            }
        }
    }
    let grades = asking.responses(model, &questions, RUBRIC_TOKENS)?;
    let mut notes = grades.notes(&model.name);
    let (mut grades, all, mut failed) = (grades.replies.into_iter(), open.len(), Vec::new());
    for (answer, record, reply, count) in open {
        let complete = |grade: Result<Reply, String>| {
            grade.and_then(|grade| {
                if grade.is_cut {
                    Err("it was truncated".to_owned())
                } else {
                    Ok(grade)
                }
            })
        };
        let own: Vec<Result<Reply, String>> = grades.by_ref().take(count).map(complete).collect();
        let own: Result<Vec<Reply>, String> = own.into_iter().collect();
        match own.and_then(|grades| task.score_graded(record, reply, &grades)) {
            #[expect(
                clippy::cast_possible_truncation,
                reason = "seven digits of a score are enough"
            )]
            Ok(scored) => {
                (answer.score, answer.read) = (scored.score as f32, scored.read.map(Into::into));
                (answer.is_unread, answer.error) = (scored.unread.is_some(), None);
            }
            Err(why) => {
                (answer.score, answer.error) =
                    (0.0, Some(format!("no verdict from the judge: {why}").into()));
                failed.push(why);
            }
        }
    }
    notes.push(format!(
        "llm-rubric assertions are graded by {}, not against ground truth",
        model.name
    ));
    if let Some(why) = failed.first() {
        let message = format!(
            "the judge '{}' gave no usable verdict on {} of {all} responses ({why:.200})",
            model.name,
            failed.len()
        );
        if failed.len() == all {
            return Err(CommandError::new("judge", message).into());
        }
        notes.push(format!("{message}; these count as failed"));
    }
    samples.sample.notes.append(&mut notes);
    Ok(())
}

/// Has the judge grade one model's responses, or compare those of several.
fn judged(
    (model, asking, judge): (&Asked, &Asking<'_>, &Judge),
    (data, task): (&Data, &Task),
    questions: &[Question],
    samples: &mut Samples,
) -> anyhow::Result<()> {
    let (places, opinions): (Vec<Place>, Vec<Question>) =
        asked(judge, (data, task), questions, samples).into_iter().unzip();
    let replies = asking.responses(model, &opinions, OPINION_TOKENS)?;
    samples.sample.notes.extend(replies.notes(&model.name));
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
        .zip(&replies.replies)
        .filter_map(|(place, reply)| {
            Some((*place, read(reply.as_ref().ok().filter(|reply| !reply.is_cut)?)?))
        })
        .collect();
    if said.is_empty() {
        let first = replies
            .replies
            .iter()
            .flatten()
            .next()
            .map_or("nothing", |reply| reply.text.trim());
        let message = format!(
            "cannot parse any verdict from the judge '{}'; its first response was: {first:.200}",
            judge.model()
        );
        return Err(CommandError::new("judge", message).into());
    }
    for (at, record) in samples.records.iter_mut().enumerate() {
        let is_missing = |model: usize, time: usize| {
            record
                .answers
                .get(model)
                .and_then(|answers| response(answers, time))
                .is_none()
        };
        let times = record.answers.first().map_or(0, Vec::len);
        let missing: Vec<Vec<bool>> = (0..times)
            .map(|time| {
                (0..record.answers.len())
                    .map(|model| is_missing(model, time))
                    .collect()
            })
            .collect();
        for (model, answers) in record.answers.iter_mut().enumerate() {
            for (time, (answer, missing)) in answers.iter_mut().zip(&missing).enumerate() {
                #[expect(clippy::cast_possible_truncation, reason = "an opinion has a digit or two")]
                let score = opinion(&said, (at, time), model, missing) as f32;
                answer.score = score;
            }
        }
    }
    samples
        .sample
        .notes
        .extend(told(judge, &said, places.len(), is_graded));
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

/// The text of a response, unless it is missing or truncated.
fn response(answers: &[Answer], time: usize) -> Option<&str> {
    answers
        .get(time)
        .filter(|answer| !answer.is_truncated)?
        .text
        .as_deref()
}

/// What the judge is asked.
fn asked(
    judge: &Judge,
    (data, task): (&Data, &Task),
    questions: &[Question],
    samples: &Samples,
) -> Vec<(Place, Question)> {
    let (count, repeat) = (
        samples.models.len(),
        questions.len() / samples.records.len().max(1),
    );
    let mut asked = Vec::new();
    for (number, question) in questions.iter().enumerate() {
        let (at, time) = (number / repeat, number % repeat);
        let truth = data.records.get(at).and_then(|record| task.truth(record));
        let answer = |model: usize| response(samples.records.get(at)?.answers.get(model)?, time);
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
/// A missing response loses to any other.
fn opinion(said: &BTreeMap<Place, f64>, (at, time): (usize, usize), model: usize, missing: &[bool]) -> f64 {
    let (count, is_missing) = (missing.len(), |model: usize| missing.get(model) == Some(&true));
    if count == 1 {
        return said.get(&(at, time, 0, 0)).copied().unwrap_or_default();
    }
    let preferred = |first, second| said.get(&(at, time, first, second)).copied();
    let beside = |other| match (preferred(model, other), preferred(other, model)) {
        (Some(1.0), Some(0.0)) => 1.0,
        (Some(0.0), Some(1.0)) => 0.0,
        _ => f64::midpoint(f64::from(!is_missing(model)), f64::from(is_missing(other))),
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
            [0, 1].map(|model| opinion(&first_is_best, (0, 0), model, &[false; 2])),
            [0.5, 0.5]
        );
        let agreed = BTreeMap::from([((0, 0, 0, 1), 1.0), ((0, 0, 1, 0), 0.0)]);
        assert_eq!(
            [0, 1].map(|model| opinion(&agreed, (0, 0), model, &[false; 2])),
            [1.0, 0.0]
        );
        assert_eq!(opinion(&BTreeMap::new(), (0, 0), 0, &[false]), 0.0);
        assert_eq!(
            [0, 1].map(|model| opinion(&BTreeMap::new(), (0, 0), model, &[true, false])),
            [0.0, 1.0]
        );
    }
}
