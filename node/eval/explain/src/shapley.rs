//! What each part of a record added to the answer: interventional Shapley values, by antithetic sampling of permutations
//! (Mitchell et al., *Sampling permutations for Shapley value estimation*, 2022), as `shap`'s `PermutationExplainer` does it.
//!
//! A walk takes the parts away in a random order, and again in the reverse one; each part gets the mean of the two changes
//! that it made. So the values of every walk add up to the answer minus the baseline, and one walk is exact for a model in which at
//! most two parts act together. Where `shap` asks each step with every background record, a walk here has one of its own:
//! the same values are estimated, with a whole dataset as background.

use std::collections::BTreeMap;

use crate::answer::Quantity;
use crate::model::ask_all;
use crate::parts::Parts;
use crate::statistics::{Dice, Moments};
use crate::wording::shade;
use crate::{Answer, Example, ExplainError, Explanation, Input, Model, Part, Setting};

/// Fewest walks that have a standard error.
const WALKS_MIN: usize = 2;
/// Most walks, however few questions each takes.
const WALKS_MAX: usize = 50_000;

/// Explains the answer about one record with at most so many questions. Absent columns take the values of `background`,
/// which texts and pictures do not need.
///
/// # Errors
/// The model's, or an [`ExplainError`].
pub fn explain<M: Model>(
    model: &mut M,
    setting: &Setting,
    example: &Example,
    background: &[&Input],
    questions: usize,
) -> Result<Explanation, M::Error> {
    let own = &example.input;
    let parts = Parts::new(setting, own, questions);
    if parts.len() == 0 {
        let record = example.id.clone();
        return Err(ExplainError::Empty { record }.into());
    }
    let blank = parts.blank(own);
    let others = blank
        .as_ref()
        .map_or_else(|| background.to_vec(), |(blank, _)| vec![blank]);
    let plan = Plan::new(&parts, own, &others, questions, setting.seed)?;
    model.begin(
        &format!("explaining record {}", example.id),
        plan.questions.len() + 1,
    );
    let answers = ask_all(model, std::iter::once(own.clone()), |_, answer| answer)?;
    let answer = answers.into_iter().next().unwrap_or(Answer::named(None));
    let quantity = Quantity::of(&answer, setting)?;
    let variants = plan
        .questions
        .iter()
        .map(|question| plan.input(question, &parts, own));
    let mut values = vec![quantity.read(&answer)];
    values.extend(ask_all(model, variants, |_, answer| quantity.read(&answer))?);
    let (baseline, estimates) = plan.estimate(&values, parts.len());
    let largest = estimates.iter().map(|(added, _)| added.abs()).fold(0.0, f64::max);
    let measured = |(part, (added, error)): (Part, (f64, f64))| Part {
        added,
        error,
        shade: shade(added, error, largest),
        ..part
    };
    let is_judged = example.truth.is_some() && quantity != Quantity::Value;
    Ok(Explanation {
        record: example.id.clone(),
        chosen_as: None,
        answer: answer.describe(),
        truth: example.truth.as_ref().map(crate::Truth::describe),
        is_right: is_judged.then(|| answer.loss(example.truth.as_ref()) == 0.0),
        quantity: quantity.describe(),
        is_share: quantity != Quantity::Value,
        value: quantity.read(&answer),
        baseline,
        baseline_of: match (&blank, plan.others.len()) {
            (Some((_, what)), _) => (*what).to_owned(),
            (None, 1) => "one background record".to_owned(),
            (None, count) => format!("the mean of {count} background records"),
        },
        kind: parts.kind,
        parts: parts.named.into_iter().zip(estimates).map(measured).collect(),
        map: parts.map,
        orders: 2 * plan.walks.len(),
        questions: values.len(),
    })
}

/// The walks, and the questions that they take; none is asked twice.
#[derive(Debug)]
struct Plan<'i> {
    /// The background records that are used. Walks take them in turn.
    others: Vec<&'i Input>,
    walks: Vec<Walk>,
    questions: Vec<Question>,
}

#[derive(Debug)]
struct Walk {
    /// The parts in which the record differs from the other one.
    order: Vec<usize>,
    /// For both directions, the answer after each step: 0 is that about the record, others count questions from 1.
    steps: [Vec<usize>; 2],
}

/// The record without some parts that follow one another in a walk's order.
#[derive(Debug)]
struct Question {
    walk: usize,
    absent: std::ops::Range<usize>,
}

impl<'i> Plan<'i> {
    fn new(
        parts: &Parts,
        own: &Input,
        background: &[&'i Input],
        questions: usize,
        seed: u64,
    ) -> Result<Self, ExplainError> {
        if background.is_empty() {
            return Err(ExplainError::NoRecords);
        }
        // The record itself is asked about once, and so is each of the others.
        let (once, each) = match background.len() {
            1 => (2, (2 * parts.len() - 2).max(1)),
            _ => (1, 2 * parts.len() - 1),
        };
        let affordable = (questions.saturating_sub(once) / each).min(WALKS_MAX);
        if affordable < WALKS_MIN {
            return Err(ExplainError::Budget {
                given: questions,
                parts: parts.len(),
                needed: once + WALKS_MIN * each,
            });
        }
        let mut dice = Dice::new(seed);
        let drawn = dice.order(background.len()).into_iter().take(affordable);
        let mut plan = Self {
            others: drawn.filter_map(|at| background.get(at).copied()).collect(),
            walks: Vec::new(),
            questions: Vec::new(),
        };
        // A variant is known by the exclusive or of random keys, one for the other record and one for each absent part.
        let keys: Vec<u128> = (0..parts.len()).map(|_| dice.key()).collect();
        let others: Vec<(&Input, u128)> = plan.others.iter().map(|other| (*other, dice.key())).collect();
        let mut known = BTreeMap::new();
        for (other, key) in others
            .iter()
            .cycle()
            .take(affordable / others.len() * others.len())
        {
            let mut order = dice.order(parts.len());
            order.retain(|part| parts.differs(*part, own, other));
            plan.add(order, (*key, &keys), &mut known);
        }
        Ok(plan)
    }

    fn add(&mut self, order: Vec<usize>, (start, keys): (u128, &[u128]), known: &mut BTreeMap<u128, usize>) {
        let (walk, count) = (self.walks.len(), order.len());
        let steps = [false, true].map(|is_reversed| {
            let mut key = start;
            let step = |taken: usize| {
                let (last, absent) = match is_reversed {
                    false => (taken - 1, 0..taken),
                    true => (count - taken, count - taken..count),
                };
                key ^= order.get(last).and_then(|part| keys.get(*part)).unwrap_or(&0);
                *known.entry(key).or_insert_with(|| {
                    self.questions.push(Question { walk, absent });
                    self.questions.len()
                })
            };
            (1..=count).map(step).collect()
        });
        self.walks.push(Walk { order, steps });
    }

    fn input(&self, question: &Question, parts: &Parts, own: &Input) -> Input {
        let walk = self.walks.get(question.walk);
        let absent = walk.and_then(|walk| walk.order.get(question.absent.clone()));
        let other = self.others.get(question.walk % self.others.len());
        parts.without(absent.unwrap_or_default(), own, other.unwrap_or(&own))
    }

    /// The baseline, and of each part its value with the standard error.
    ///
    /// Where every background record had several walks, only the orders are left to chance, and the error is that of a
    /// stratified sample. Else it is that of independent walks, which covers the choice of the records too.
    fn estimate(&self, values: &[f64], parts: usize) -> (f64, Vec<(f64, f64)>) {
        let value = |at: usize| values.get(at).copied().unwrap_or_default();
        let strata = if self.walks.len() > self.others.len() {
            self.others.len()
        } else {
            1
        };
        let (mut baseline, mut sums) = (Moments::default(), vec![(0.0, 0.0); parts]);
        for stratum in 0..strata {
            let mut moments = vec![Moments::default(); parts];
            for walk in self.walks.iter().skip(stratum).step_by(strata) {
                let [forward, backward] = &walk.steps;
                baseline.add(value(forward.last().copied().unwrap_or(0)));
                let mut added = vec![0.0; parts];
                let mut credit = |part: &usize, before: usize, after: usize| {
                    if let Some(added) = added.get_mut(*part) {
                        *added += (value(before) - value(after)) / 2.0;
                    }
                    after
                };
                let steps = walk.order.iter().zip(forward);
                steps.fold(0, |before, (part, after)| credit(part, before, *after));
                let steps = walk.order.iter().rev().zip(backward);
                steps.fold(0, |before, (part, after)| credit(part, before, *after));
                moments
                    .iter_mut()
                    .zip(added)
                    .for_each(|(moments, added)| moments.add(added));
            }
            for ((mean, variance), moments) in sums.iter_mut().zip(moments) {
                *mean += moments.mean;
                *variance += moments.uncertainty();
            }
        }
        let estimate = |(mean, variance): (f64, f64)| (mean / strata as f64, variance.sqrt() / strata as f64);
        (baseline.mean, sums.into_iter().map(estimate).collect())
    }
}
