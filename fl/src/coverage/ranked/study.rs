//! Challenges on a finite population of predictions, with the integer vectors, the noise and the reader of real ones.

use fieldmark_protocol::task::{Pairing, Ranking};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

use super::super::{DELTA, Population, StudyError};
use crate::cast::to_u64;
use crate::interval::{Interval, Micro, Release, field_score};
use crate::rank::{rank, simultaneous_deviations};
use crate::registry::{Definition, Observation, Ranked, Setting, Tally, default_edges, knots};
use crate::rehearsal::Noise;
use crate::schema::{Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome, pairs_of};

const AGGREGATORS: u8 = 2;

/// The choices of a studied task.
#[derive(Clone, Copy, Debug)]
pub struct Design<'a> {
    pub metric: &'static Definition,
    pub setting: Setting,
    /// Public rows, each with an observation for every model.
    pub public: &'a [Vec<Observation>],
    pub is_paired: bool,
    /// The most that an error of a regression counts.
    pub error_max: Option<f64>,
}

impl Design<'_> {
    fn ranking(&self, models: usize) -> Ranking {
        let mut ranking = Ranking {
            metric: self.metric.name.to_owned(),
            edges: vec![default_edges(self.setting.bins); if self.metric.is_binned() { models } else { 0 }],
            ..Ranking::default()
        };
        let pairing = Pairing {
            error_max_micro: self.error_max.map_or(0, |most| to_u64(most * 1e6)),
            ..Pairing::default()
        };
        knots::set_pairing(&mut ranking, self.is_paired.then_some(pairing));
        let scores = |model: usize| {
            Vec::from_iter(self.public.iter().filter_map(|row| match row.get(model)? {
                Observation::Class(class) => Some(class.score),
                _ => None,
            }))
        };
        if !self.public.is_empty() {
            knots::place(&mut ranking, &Vec::from_iter((0..models).map(scores)), 0);
        }
        ranking
    }

    /// The observation as the exact metric counts it.
    fn capped(&self, seen: Observation) -> Observation {
        match (seen, self.error_max) {
            (Observation::Value { target, predicted }, Some(most)) => Observation::Value {
                target,
                predicted: predicted.clamp(target - most, target + most),
            },
            _ => seen,
        }
    }
}

/// What was counted in one setting.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    /// By model: challenges in which it had an interval, and those in which that contained the true value.
    pub models: Vec<(u64, u64)>,
    /// Challenges in which the intervals of all differences contained the true ones, so that all rank sets were correct.
    pub ranks: u64,
    /// The sum of the widths of the models' intervals.
    pub widths: Micro,
    /// By pair: the median width of its interval, over that of a paired test on the pooled records without noise.
    pub ratios: Vec<f64>,
}

/// One metric on one population, ready to be sampled.
#[derive(Clone, Debug)]
pub struct Study {
    schema: Schema,
    population: Population,
    truths: Vec<f64>,
    /// By pair, the standard deviation of a difference in a sample of one record.
    deviations: Vec<f64>,
}

impl Study {
    /// Measures the population. Each row has an observation for every model.
    ///
    /// # Errors
    /// The metric does not apply, or there are too many models.
    pub fn new(design: &Design<'_>, rows: &[Vec<Observation>]) -> Result<Self, StudyError> {
        let models = rows.first().map_or(0, Vec::len);
        let ranking = design.ranking(models);
        let extra = Extra {
            ranked: Some(Ranked::stated(&ranking, design.setting)),
            ..Extra::PLAIN
        };
        let schema = Schema::new(&SchemaParams {
            models: u16::try_from(models).unwrap_or(u16::MAX),
            slices: 1,
            cap: 25_000,
            statistics: Statistics {
                extra,
                ..Statistics::default()
            },
        })?;
        let mut exact = Tally::new(design.setting, [design.metric], models);
        let mut population = Population::default();
        for row in rows {
            exact.begin_record();
            exact.add(&Vec::from_iter(row.iter().map(|seen| design.capped(*seen))));
            let view = |(model, seen): (usize, &Observation)| {
                vec![Some(ViewOutcome {
                    observation: seen.binned(ranking.edges.get(model).map_or(&[], Vec::as_slice)),
                    ..ViewOutcome::default()
                })]
            };
            let details = Details {
                views: row.iter().enumerate().map(view).collect(),
                ..Details::default()
            };
            population.push(&schema, RecordOutcome::detailed(details))?;
        }
        let exact = exact.compare(design.metric);
        let deviation = |(first, second): (u16, u16)| {
            let found = exact.difference(first.into(), second.into());
            found.map_or(f64::NAN, |found| {
                found.standard_error * libm::sqrt(rows.len() as f64)
            })
        };
        Ok(Self {
            truths: (0..models)
                .map(|model| exact.estimate(model).map_or(f64::NAN, |found| found.value))
                .collect(),
            deviations: pairs_of(schema.params().models).map(deviation).collect(),
            schema,
            population,
        })
    }

    fn truth(&self, model: u16) -> f64 {
        self.truths.get(usize::from(model)).copied().unwrap_or_default()
    }

    /// By pair, the true difference in standard errors of a test on so many records without noise.
    pub fn gaps(&self, records: u32) -> impl Iterator<Item = f64> {
        let pairs = pairs_of(self.schema.params().models).zip(&self.deviations);
        pairs.map(move |((first, second), deviation)| {
            (self.truth(first) - self.truth(second)) * libm::sqrt(records.into()) / deviation
        })
    }

    /// Runs challenges with up to 25,000 records.
    ///
    /// # Errors
    /// ε or the number of records is out of range.
    pub fn run(&self, (records, epsilon): (u32, f64), challenges: u64) -> Result<Counts, StudyError> {
        let noise = Noise::calibrated(self.schema.l2_sensitivity_squared(), epsilon, DELTA, AGGREGATORS)?;
        let (sampler, models) = (noise.sampler()?, self.schema.params().models);
        let contains =
            |interval: Interval, truth: f64| (interval.low..=interval.high).contains(&Micro::from_f64(truth));
        let mut rng = ChaCha8Rng::seed_from_u64(noise.sigma_squared ^ u64::from(records));
        let mut counts = Counts {
            models: vec![(0, 0); models.into()],
            ..Counts::default()
        };
        let mut widths = vec![Vec::new(); self.deviations.len()];
        for _ in 0..challenges {
            let sum = self.population.sample(&self.schema, records, &mut rng)?;
            let vector = sampler.perturb(&self.schema.release(&sum), &mut rng);
            let release = Release::with_noise(&self.schema, &vector, noise.variance())?;
            for (model, (estimated, covered)) in (0..).zip(&mut counts.models) {
                if let Some(interval) = field_score(&release, model).full() {
                    *estimated += 1;
                    *covered += u64::from(contains(interval, self.truth(model)));
                    counts.widths.0 += interval.high.0 - interval.low.0;
                }
            }
            let pairs = rank(&release).comparisons;
            counts.ranks += u64::from(
                pairs
                    .iter()
                    .all(|pair| contains(pair.interval, self.truth(pair.first) - self.truth(pair.second))),
            );
            for (pair, widths) in pairs_of(models).zip(&mut widths) {
                let found = pairs.iter().find(|one| (one.first, one.second) == pair);
                widths.push(found.map_or(f64::INFINITY, |one| {
                    one.interval.high.to_f64() - one.interval.low.to_f64()
                }));
            }
        }
        let unit = 2.0 * simultaneous_deviations(models) / libm::sqrt(records.into());
        for (mut widths, deviation) in widths.into_iter().zip(&self.deviations) {
            widths.sort_unstable_by(f64::total_cmp);
            counts.ratios.extend(
                widths
                    .get(widths.len() / 2)
                    .map(|median| median / (unit * deviation)),
            );
        }
        Ok(counts)
    }
}
