//! One random row of each person, on which a metric has the value that a leaderboard estimates if it takes one row.

use std::collections::BTreeMap;

use fieldmark_fl::paired::Estimate;
use fieldmark_fl::registry::{Definition, Observation};
use fieldmark_fl::splitmix::mixed;
use fieldmark_protocol::PersonId;

use crate::MetricPlan;

/// A reservoir sample of one row for each person. It depends on the order of the rows alone.
#[derive(Debug, Default)]
pub(crate) struct OneRowEach {
    /// The place of each person in `chosen`, and their rows so far.
    persons: BTreeMap<PersonId, (usize, u64)>,
    /// By person and model.
    chosen: Vec<Observation>,
    offered: u64,
}

impl OneRowEach {
    /// Keeps a person's k-th row with probability 1/k.
    pub(crate) fn offer(&mut self, person: PersonId, row: &[Observation]) {
        let (start, rows) = self.persons.entry(person).or_insert((self.chosen.len(), 0));
        *rows += 1;
        self.offered += 1;
        if *rows == 1 {
            self.chosen.extend_from_slice(row);
        } else if mixed(self.offered).is_multiple_of(*rows) {
            self.chosen
                .iter_mut()
                .skip(*start)
                .zip(row)
                .for_each(|(kept, new)| *kept = *new);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.persons.is_empty()
    }

    /// The requested metric of each model; empty without persons.
    pub(crate) fn measure(&self, plan: &MetricPlan, metric: &'static Definition) -> Vec<Option<Estimate>> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut tally = plan.tally();
        for row in self.chosen.chunks(plan.models.len().max(1)) {
            tally.begin_record();
            tally.add(row);
        }
        let comparison = tally.compare(metric);
        (0..plan.models.len())
            .map(|model| comparison.estimate(model))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_a_person_is_equally_likely() {
        let (mut sample, mut counts) = (OneRowEach::default(), [0; 4]);
        let row = |turn: u8| Observation::Value {
            target: turn.into(),
            predicted: 0.0,
        };
        for (turn, person) in (0..4).flat_map(|turn| (0..4_000_u128).map(move |person| (turn, person))) {
            sample.offer(PersonId::new(person.to_be_bytes()), &[row(turn); 2]);
        }
        for (turn, count) in (0..).zip(&mut counts) {
            *count = sample
                .chosen
                .chunks(2)
                .filter(|kept| *kept == [row(turn); 2])
                .count();
        }
        assert!(
            counts.iter().all(|count| (900..1_100).contains(count)),
            "{counts:?}"
        );
    }
}
