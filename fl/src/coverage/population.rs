//! Populations with known rates: a finite table of record outcomes, drawn from with replacement.

use std::ops::Range;

use crate::rehearsal::below;
use crate::schema::{MeasureError, Measurement, RecordOutcome, Schema};
use crate::synthetic::{Blend, Scenario};
use rand_chacha::ChaCha8Rng;

/// Seed of every population.
const SEED: u64 = 9;
/// Records of each site in a population's table, on average.
const SITE_RECORDS: u32 = 2_048;

/// How records, views and models hang together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Structure {
    /// Five sites of different severity, models and views moderately correlated.
    Field,
    /// Models and views of a record independent of each other.
    Independent,
    /// A model is right on nearly all views of a record or on nearly none.
    Together,
    /// Nearly perfect models: rates of 97% to over 99.9%.
    Ceiling,
    /// Nearly hopeless models: rates below 25%.
    Floor,
    /// Three models with exactly equal rates.
    Equal,
    /// Every model is right on exactly three views of every record, so field scores do not vary.
    Balanced,
}

/// All structures, in the order of the published table.
pub const STRUCTURES: [Structure; 7] = [
    Structure::Field,
    Structure::Independent,
    Structure::Together,
    Structure::Ceiling,
    Structure::Floor,
    Structure::Equal,
    Structure::Balanced,
];

impl Structure {
    /// Its name in the published table.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Field => "field",
            Self::Independent => "independent",
            Self::Together => "together",
            Self::Ceiling => "ceiling",
            Self::Floor => "floor",
            Self::Equal => "equal",
            Self::Balanced => "balanced",
        }
    }

    /// What it is, in a sentence.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Field => "five sites of different severity; models and views moderately correlated",
            Self::Independent => "independent models and views within each record",
            Self::Together => "a model is correct on nearly all views of a record or on nearly none",
            Self::Ceiling => "nearly perfect models",
            Self::Floor => "models with near-zero accuracy",
            Self::Equal => "three models with exactly equal accuracy",
            Self::Balanced => "every model is correct on exactly three of five views of every record",
        }
    }

    pub(super) fn outcomes(self) -> Vec<RecordOutcome> {
        let scenario = Scenario {
            records: SITE_RECORDS,
            ..Scenario::standard()
        };
        let scenario = match self {
            Self::Field => scenario,
            Self::Independent => Scenario {
                blend: Blend::new(0.0, 0.0, 0.0),
                ..scenario
            },
            Self::Together => Scenario {
                blend: Blend::new(0.5, 0.45, 0.0),
                harshness: vec![0.0, 0.1, 0.2, 0.1, 0.2],
                ..scenario
            },
            Self::Ceiling => Scenario {
                skill: vec![3.2, 3.0, 2.8],
                severity: vec![0.5; 5],
                ..scenario
            },
            Self::Floor => Scenario {
                skill: vec![-0.7, -1.0, -1.3],
                ..scenario
            },
            Self::Equal => Scenario {
                skill: vec![1.2; 3],
                ..scenario
            },
            Self::Balanced => return balanced(),
        };
        let drawn = scenario.sample(SEED).contributors.into_iter().flatten();
        if self == Self::Equal {
            drawn.flat_map(rotations).collect()
        } else {
            drawn.collect()
        }
    }
}

/// The outcome with the models in every cyclic order.
fn rotations(outcome: RecordOutcome) -> Vec<RecordOutcome> {
    (0..outcome.correct.len())
        .map(|by| {
            let mut turned = outcome.clone();
            turned.correct.rotate_left(by);
            turned
        })
        .collect()
}

/// Every combination of three models that are each right on three of five slices.
fn balanced() -> Vec<RecordOutcome> {
    let row = |bits: u32| (0..5).map(|slice| bits >> slice & 1 == 1).collect::<Vec<bool>>();
    let rows: Vec<_> = (0..32u32)
        .filter(|bits| bits.count_ones() == 3)
        .map(row)
        .collect();
    let mut outcomes = Vec::new();
    for first in &rows {
        for second in &rows {
            outcomes.extend(rows.iter().map(|third| RecordOutcome {
                correct: vec![first.clone(), second.clone(), third.clone()],
                ..RecordOutcome::default()
            }));
        }
    }
    outcomes
}

/// A table of what each of its records adds to the measured vector.
#[derive(Clone, Debug, Default)]
pub(super) struct Population {
    /// The entries that records add to, and how much. They are contiguous because memory access dominates sampling.
    terms: Vec<(u32, u32)>,
    /// Each record's part of `terms`.
    records: Vec<Range<usize>>,
}

impl Population {
    pub(super) fn push(&mut self, schema: &Schema, outcome: RecordOutcome) -> Result<(), MeasureError> {
        let measured = schema.measure(&[outcome])?;
        let start = self.terms.len();
        for (entry, &value) in (0_u32..).zip(measured.values()) {
            if value > 0 {
                // One record adds at most `per_record_max`, which has 32 bits.
                self.terms.push((entry, u32::try_from(value).unwrap_or(u32::MAX)));
            }
        }
        self.records.push(start..self.terms.len());
        Ok(())
    }

    /// The measurement of `records` records drawn with replacement.
    pub(super) fn sample(
        &self,
        schema: &Schema,
        records: u32,
        rng: &mut ChaCha8Rng,
    ) -> Result<Measurement, MeasureError> {
        let (mut drawn, mut values) = (vec![0_u32; self.records.len()], vec![0_u64; schema.len()]);
        for _ in 0..records {
            if let Some(times) = drawn.get_mut(below(self.records.len(), rng)) {
                *times += 1;
            }
        }
        for (times, record) in drawn
            .into_iter()
            .zip(&self.records)
            .filter(|(times, _)| *times > 0)
        {
            for &(entry, value) in self.terms.get(record.clone()).unwrap_or_default() {
                if let Some(sum) = values.get_mut(entry as usize) {
                    *sum += u64::from(times) * u64::from(value);
                }
            }
        }
        Measurement::new(schema, values)
    }
}
