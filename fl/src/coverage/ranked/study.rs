//! Challenges on a finite population of predictions, with the integer vectors, the noise and the reader of real ones.

use fieldmark_protocol::task::{Pairing, Ranking};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

use super::super::{DELTA, Population, StudyError};
use crate::interval::{Interval, Micro, Release, field_score};
use crate::rank::{rank, simultaneous_deviations};
use crate::registry::{
    Caps, Comparison, Definition, Observation, Ranked, Setting, Tally, default_edges, knots,
};
use crate::rehearsal::Noise;
use crate::schema::{Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome, pairs_of};

const AGGREGATORS: u8 = 2;

/// One observation for each model.
type Row = Vec<Observation>;

/// The choices of a studied task.
#[derive(Clone, Copy, Debug)]
pub struct Design<'a> {
    pub metric: &'static Definition,
    pub setting: Setting,
    pub public: &'a [Row],
    pub is_paired: bool,
    /// With a cap on a person's rows, each run of as many rows as it takes negative ones is a person.
    pub caps: Caps,
    /// Records are dealt out among so many slices.
    pub slices: u16,
}

impl Design<'_> {
    fn ranking(&self, models: usize) -> Ranking {
        let mut ranking = Ranking {
            metric: self.metric.name.to_owned(),
            edges: vec![default_edges(self.setting.bins); if self.metric.is_binned() { models } else { 0 }],
            ..Ranking::default()
        };
        let pairing = Pairing {
            scores: Vec::new(),
            error_max_micro: self.caps.error_max_micro.unwrap_or(0),
            person_rows: self
                .caps
                .person_rows
                .map(|rows| self.metric.person_rows(&self.setting, rows)),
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

    /// The units of a population, each with its slice and its rows.
    fn units<'r>(&self, rows: &'r [Row]) -> impl Iterator<Item = (usize, &'r [Row])> + use<'r> {
        let each = self.caps.person_rows.map_or(1, |[rows, _]| rows as usize);
        (0..self.slices.into()).cycle().zip(rows.chunks_exact(each))
    }

    /// The rows of a unit that a report takes: the first of each class.
    fn taken<'r>(&self, unit: &'r [Row]) -> impl Iterator<Item = &'r Row> + use<'r> {
        let ([mut negatives, mut positives], positive) =
            (self.caps.person_rows.unwrap_or([1; 2]), self.setting.positive);
        unit.iter().filter(move |row| {
            let truth = row.first().and_then(Observation::class).map(|class| class.truth);
            let left = if truth == positive {
                &mut positives
            } else {
                &mut negatives
            };
            left.checked_sub(1).map(|fewer| *left = fewer).is_some()
        })
    }

    /// The exact comparison on each slice, of the rows that reports take or of all.
    fn exact(&self, rows: &[Row], is_taken: bool) -> Vec<Comparison> {
        let caps = Caps {
            person_rows: None,
            ..self.caps
        };
        let tally = Tally::capped(
            self.setting,
            Some(self.metric),
            rows.first().map_or(0, Vec::len),
            caps,
        );
        let mut slices = vec![tally; self.slices.into()];
        for (slice, unit) in self.units(rows) {
            let Some(tally) = slices.get_mut(slice) else {
                continue;
            };
            tally.begin_record();
            match is_taken {
                true => self.taken(unit).for_each(|row| tally.add(row)),
                false => unit.iter().for_each(|row| tally.add(row)),
            }
        }
        slices
            .iter_mut()
            .map(|tally| tally.compare(self.metric))
            .collect()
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
    pub(in crate::coverage) schema: Schema,
    pub(in crate::coverage) population: Population,
    pub(in crate::coverage) truths: Vec<f64>,
    /// By pair, the standard deviation of a difference in a sample of one record.
    deviations: Vec<f64>,
}

impl Study {
    /// Measures the population.
    ///
    /// # Errors
    /// The metric does not apply, or there are too many models.
    pub fn new(design: &Design<'_>, rows: &[Row]) -> Result<Self, StudyError> {
        let models = rows.first().map_or(0, Vec::len);
        let ranking = design.ranking(models);
        let extra = Extra {
            ranked: Some(Ranked::stated(&ranking, design.setting)),
            missing_views: design.slices > 1,
            ..Extra::PLAIN
        };
        let schema = Schema::new(&SchemaParams {
            models: u16::try_from(models).unwrap_or(u16::MAX),
            slices: design.slices,
            cap: 25_000,
            statistics: Statistics {
                extra,
                ..Statistics::default()
            },
        })?;
        let details = |slice: usize, row: &Row| {
            let views = |(model, seen): (usize, &Observation)| {
                let view = ViewOutcome {
                    observation: seen.binned(ranking.edges.get(model).map_or(&[], Vec::as_slice)),
                    ..ViewOutcome::default()
                };
                Vec::from_iter((0..schema.slices()).map(|own| (own == slice).then_some(view)))
            };
            Details {
                views: row.iter().enumerate().map(views).collect(),
                ..Details::default()
            }
        };
        let mut population = Population::default();
        for (slice, unit) in design.units(rows) {
            let mut rows = design.taken(unit).map(|row| details(slice, row));
            let mut first = rows.next().unwrap_or_default();
            rows.for_each(|row| first.other_rows.push(extra.ranked, &row));
            population.push(&schema, RecordOutcome::detailed(first))?;
        }
        let (taken, pooled) = (design.exact(rows, true), design.exact(rows, false));
        let (units, slices) = (design.units(rows).count() as f64, f64::from(design.slices));
        let deviation = |(first, second): (u16, u16)| {
            let of_slice = |slice: &Comparison| slice.difference(first.into(), second.into());
            let errors = pooled
                .iter()
                .map(|slice| of_slice(slice).map_or(f64::NAN, |found| found.standard_error));
            errors.fold(0.0, libm::hypot) / slices * libm::sqrt(units)
        };
        let truth = |model| {
            let values = taken
                .iter()
                .map(|slice| slice.estimate(model).map_or(f64::NAN, |found| found.value));
            values.sum::<f64>() / slices
        };
        Ok(Self {
            truths: (0..models).map(truth).collect(),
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

    /// Runs challenges with up to 25,000 records or persons.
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
