//! Scores from 0 to 1, and their mean with the confidence interval that `evaluate` gives it.

use std::collections::BTreeMap;

use fieldmark_api::traffic::TrafficEstimate;
use fieldmark_fl::paired::Answers;
use fieldmark_protocol::PersonId;

use crate::served::totals::{STEPS, step};

/// Scores, in [`STEPS`].
#[derive(Debug, Clone, Default)]
pub(super) struct Histogram {
    /// How often each occurred without a person.
    counts: BTreeMap<u16, u64>,
    of_persons: Vec<(PersonId, u16)>,
}

impl Histogram {
    pub(super) fn add(&mut self, person: Option<PersonId>, score: Option<f64>) {
        match (person, score.map(step)) {
            (_, None) => {}
            (None, Some(step)) => *self.counts.entry(step).or_default() += 1,
            (Some(person), Some(step)) => self.of_persons.push((person, step)),
        }
    }

    pub(super) fn add_past(&mut self, steps: &BTreeMap<u16, u64>) {
        for (step, count) in steps {
            *self.counts.entry(*step).or_default() += count;
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.add_past(&other.counts);
        self.of_persons.extend(other.of_persons);
    }

    pub(super) fn sum(parts: impl Iterator<Item = Self>) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum.merge(part));
        sum
    }

    pub(super) fn count(&self) -> u64 {
        self.counts.values().sum::<u64>() + self.of_persons.len() as u64
    }

    /// One division, so that 9 of 10 is exactly 0.9.
    pub(super) fn mean(&self) -> f64 {
        let own = self.of_persons.iter().map(|(_, step)| (step, &1));
        let steps: u64 = self
            .counts
            .iter()
            .chain(own)
            .map(|(step, count)| u64::from(*step) * count)
            .sum();
        steps as f64 / (self.count() * u64::from(STEPS)) as f64
    }

    pub(super) fn estimate(&self) -> Option<TrafficEstimate> {
        self.answers().score(0).map(|score| TrafficEstimate {
            value: self.mean(),
            lo: score.low,
            hi: score.high,
        })
    }

    pub(super) fn over_persons(&self) -> Option<TrafficEstimate> {
        self.answers().score_over_persons(0).map(|score| TrafficEstimate {
            value: score.value,
            lo: score.low,
            hi: score.high,
        })
    }

    fn answers(&self) -> Answers {
        // The sums must not depend on the order of arrival.
        let (mut answers, mut sorted) = (Answers::of_classes(1), self.of_persons.clone());
        sorted.sort_unstable_by_key(|(person, step)| (u128::from_be_bytes(*person.as_bytes()), *step));
        let unnamed = self
            .counts
            .iter()
            .flat_map(|(step, count)| (0..*count).map(|_| (None, *step)));
        for (person, step) in unnamed.chain(sorted.into_iter().map(|(person, step)| (Some(person), step))) {
            answers.begin_record_of(person);
            answers.scored(0, [f64::from(step) / f64::from(STEPS)]);
        }
        answers
    }
}
