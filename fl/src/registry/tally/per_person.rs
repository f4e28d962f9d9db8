//! A metric in which the rows of each person share the weight of one. A leaderboard that takes one random row of each estimates it.

use std::collections::BTreeMap;

use fieldmark_protocol::PersonId;

use super::{Comparison, Definition, Estimated, Formula, Observation, Tally, width};

/// The sums of one metric by person.
#[derive(Debug)]
pub struct PerPerson {
    /// Keeps the scores. Until the end, its only group holds the sums of the current row.
    tally: Tally,
    numbers: BTreeMap<PersonId, u32>,
    /// By person: their rows, and their sums that are not 0, by ascending index in a group.
    persons: Vec<(f64, Vec<(usize, f64)>)>,
}

impl PerPerson {
    /// Takes an empty tally of one metric.
    pub fn new(mut tally: Tally) -> Self {
        tally.caps.person_rows = None;
        tally.starts_record = false;
        tally.select(0);
        Self {
            tally,
            numbers: BTreeMap::new(),
            persons: Vec::new(),
        }
    }

    /// Adds a row with one observation for each model.
    pub fn add(&mut self, person: PersonId, row: &[Observation]) {
        let next = u32::try_from(self.persons.len()).unwrap_or(u32::MAX);
        self.tally.record = *self.numbers.entry(person).or_insert(next);
        self.tally.add(row);
        self.persons.resize_with(self.numbers.len(), Default::default);
        let Some((rows, own)) = self.persons.get_mut(self.tally.record as usize) else {
            return;
        };
        *rows += 1.0;
        let added = self.tally.sums.iter_mut().flat_map(|(_, sums)| sums.iter_mut());
        for (cell, sum) in added
            .map(std::mem::take)
            .enumerate()
            .filter(|(_, sum)| *sum != 0.0)
        {
            match own.binary_search_by_key(&cell, |(cell, _)| *cell) {
                Ok(at) => own.get_mut(at).into_iter().for_each(|(_, total)| *total += sum),
                Err(at) => own.insert(at, (cell, sum)),
            }
        }
    }

    /// All models by the tally's metric, with each person as one record.
    pub fn compare(self, metric: &'static Definition) -> Comparison {
        let Self {
            mut tally, persons, ..
        } = self;
        for (record, (rows, own)) in (0..).zip(&persons) {
            tally.select(record);
            for (layout, sums) in &mut tally.sums {
                let start = tally.group * tally.models * width(layout);
                for (cell, sum) in own {
                    sums.get_mut(start + cell)
                        .into_iter()
                        .for_each(|total| *total += sum / rows);
                }
            }
        }
        tally.rows = tally.records.into();
        tally.sources = tally.rows;
        // The sums of squares are those of rows, and do not give the variance between persons.
        tally.merged_groups = None;
        let scores = std::mem::take(&mut tally.scores);
        let mut comparison = tally.compare(metric);
        if let Formula::Curve(area) = metric.formula {
            let rows = Vec::from_iter(persons.iter().map(|(rows, _)| *rows));
            comparison.models = Vec::from_iter(scores.into_iter().map(|mut own| {
                let (value, errors, all) = own.averaged_area(area, &rows)?;
                Some(Estimated::new(value, errors, all.to_vec(), [0.0; 2]))
            }));
        }
        comparison
    }
}
