//! The coverage and the width of the mean within sites, with noise, for few and for uneven sites.
//!
//! A site samples with replacement from a finite population. Without a spread, all sites have the same one; with it, each has one
//! of several, and the true value is the mean over those. Sites are independent, so the study measures and reads a stock of sites
//! of each size once, and draws its challenges from that.

use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;

use super::ranked::{Design, Study};
use super::{DELTA, Population, StudyError};
use crate::interval::Release;
use crate::normal::Z95;
use crate::registry::{BINS_DEFAULT, Caps, Definition, Kind, Observation, Setting};
use crate::rehearsal::{Noise, NoiseSampler, below, mean, normal};
use crate::schema::{RecordOutcome, Schema, SchemaParams, Statistics};
use crate::sites::{Quantity, Scale, Site, Sites};

/// The numbers of sites in a challenge.
pub const COUNTS: [usize; 4] = [3, 5, 10, 20];
/// The records of uneven sites, in turn. Equal sites all have the last.
pub const SIZES: [u32; 5] = [300, 50_000, 1_000, 15_000, 5_000];
/// The studied metrics: one with sums of its own, and a mean score.
pub const METRICS: [&str; 2] = ["auroc", "accuracy"];
const EPSILON: f64 = 4.0;
const AGGREGATORS: u8 = 2;
/// How far the models separate the classes, in standard deviations: AUROCs of 0.84 and 0.79.
const SKILLS: [f64; 2] = [1.41, 1.14];
/// The standard deviation of a skill between populations.
const SKILL_SPREAD: f64 = 0.15;
const POPULATIONS_MAX: u64 = 40;
const POPULATION_ROWS: usize = 2_000;
const STOCK_MAX: u64 = 1_000;
/// The cap of a studied task. A larger site is the sum of several samples.
const SAMPLE_MAX: u32 = 25_000;

/// The intervals of one quantity's mean, over many challenges.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MeanCoverage {
    /// The fraction of challenges with an interval.
    pub estimable: f64,
    /// The fraction of those intervals that contain the true value.
    pub covered: f64,
    /// Their mean half-width.
    pub half_width: f64,
}

/// Measured sites of one metric.
#[derive(Clone, Debug)]
pub struct SiteStudy {
    /// For each of [`SIZES`].
    stock: Vec<Vec<Site>>,
    /// Each model's mean over the populations.
    truths: [f64; 2],
}

/// The records of one population, and each model's true value on them.
struct Source {
    schema: Schema,
    population: Population,
    truths: Vec<f64>,
}

impl SiteStudy {
    /// Measures enough sites for so many challenges, ranked by one of [`METRICS`].
    ///
    /// # Errors
    /// None for those metrics.
    pub fn new(metric: &str, has_spread: bool, challenges: u64) -> Result<Self, StudyError> {
        let mut rng = ChaCha8Rng::seed_from_u64(84);
        let public = rows(SKILLS, &mut rng);
        let (count, spread) = match has_spread {
            true => (challenges.clamp(1, POPULATIONS_MAX), SKILL_SPREAD),
            false => (1, 0.0),
        };
        let source = |_| {
            let skills = SKILLS.map(|skill| skill + spread * normal(&mut rng));
            Source::new(metric, &public, &rows(skills, &mut rng))
        };
        let sources: Vec<Source> = (0..count).map(source).collect::<Result<_, _>>()?;
        let l2_squared = sources
            .first()
            .map_or(1, |source| source.schema.l2_report_squared());
        let noise = Noise::calibrated(l2_squared, EPSILON, DELTA, AGGREGATORS)?;
        let (sampler, mut stock) = (noise.sampler()?, Vec::new());
        for records in SIZES {
            let turns = (0..challenges.min(STOCK_MAX)).zip(sources.iter().cycle());
            let sites = turns.map(|(_, source)| source.site(records, noise, &sampler, &mut rng));
            stock.push(sites.collect::<Result<_, _>>()?);
        }
        let truth = |model: usize| {
            mean(
                sources
                    .iter()
                    .filter_map(|source| source.truths.get(model).copied()),
            )
        };
        Ok(Self {
            stock,
            truths: [0, 1].map(truth),
        })
    }

    /// The coverage of the first model's score, and of its difference from the second's.
    pub fn run(&self, sites: usize, is_uneven: bool, challenges: u64) -> [MeanCoverage; 2] {
        let mut rng = ChaCha8Rng::seed_from_u64(sites as u64);
        let skipped = if is_uneven { 0 } else { SIZES.len() - 1 };
        let challenge = |_| {
            let stocks = self.stock.iter().skip(skipped).cycle().take(sites);
            let drawn = stocks.filter_map(|stock| stock.get(below(stock.len(), &mut rng)));
            Sites {
                sites: drawn.cloned().collect(),
                models: 2,
                scale: Scale::FRACTION,
            }
        };
        let drawn = Vec::from_iter((0..challenges).map(challenge));
        let [first, second] = self.truths;
        let quantities = [
            (Quantity::Score(0), first),
            (Quantity::Difference(0, 1), first - second),
        ];
        quantities.map(|(quantity, truth)| {
            let interval = |sites: &Sites| Some(sites.pooled(quantity)?.interval(Z95));
            let intervals = Vec::from_iter(drawn.iter().filter_map(interval));
            let covers = |[low, high]: &[f64; 2]| f64::from(u8::from((*low..=*high).contains(&truth)));
            MeanCoverage {
                estimable: intervals.len() as f64 / challenges.max(1) as f64,
                covered: mean(intervals.iter().map(covers)),
                half_width: mean(intervals.iter().map(|[low, high]| (high - low) / 2.0)),
            }
        })
    }
}

impl Source {
    fn new(metric: &str, public: &[Vec<Observation>], rows: &[Vec<Observation>]) -> Result<Self, StudyError> {
        let Some(metric) = Definition::named(metric).filter(|metric| metric.is_binned()) else {
            return Self::of_accuracy(rows);
        };
        let design = Design {
            metric,
            setting: Setting {
                kind: Kind::Class,
                classes: 2,
                positive: Some(1),
                bins: BINS_DEFAULT,
                range_micro: None,
            },
            public,
            is_paired: true,
            caps: Caps {
                error_max_micro: None,
                person_rows: None,
            },
            slices: 1,
        };
        let study = Study::new(&design, rows)?;
        Ok(Self {
            schema: study.schema,
            population: study.population,
            truths: study.truths,
        })
    }

    fn of_accuracy(rows: &[Vec<Observation>]) -> Result<Self, StudyError> {
        let schema = Schema::new(&SchemaParams {
            models: 2,
            slices: 1,
            cap: SAMPLE_MAX,
            statistics: Statistics {
                paired: true,
                ..Statistics::default()
            },
        })?;
        let is_correct = |seen: &Observation| {
            seen.class()
                .is_some_and(|class| class.predicted == Some(class.truth))
        };
        let mut population = Population::default();
        for row in rows {
            let outcome = RecordOutcome {
                correct: row.iter().map(|seen| vec![is_correct(seen)]).collect(),
                ..RecordOutcome::default()
            };
            population.push(&schema, outcome)?;
        }
        let accuracy = |model: usize| {
            let correct = rows.iter().filter(|row| row.get(model).is_some_and(is_correct));
            correct.count() as f64 / rows.len() as f64
        };
        Ok(Self {
            truths: (0..SKILLS.len()).map(accuracy).collect(),
            schema,
            population,
        })
    }

    /// Draws a site's records and its noise, and reads the result as a leaderboard does.
    fn site(
        &self,
        records: u32,
        noise: Noise,
        sampler: &NoiseSampler,
        rng: &mut ChaCha8Rng,
    ) -> Result<Site, StudyError> {
        let mut vector = sampler.perturb(&vec![0; self.schema.len()], rng);
        for before in (0..records).step_by(SAMPLE_MAX as usize) {
            let sample = self
                .population
                .sample(&self.schema, SAMPLE_MAX.min(records - before), rng)?;
            let sums = vector.iter_mut().zip(self.schema.release(&sample));
            sums.for_each(|(sum, value)| *sum += value);
        }
        let release = Release::of_sites(&self.schema, &[vector], noise.variance())?;
        let site = Sites::of(&release).and_then(|mut analysis| analysis.sites.pop());
        Ok(site.unwrap_or_default())
    }
}

/// A population with 10% positives, as two models with correlated errors see it.
#[expect(clippy::cast_possible_truncation, reason = "logits have single precision")]
fn rows(skills: [f64; 2], rng: &mut ChaCha8Rng) -> Vec<Vec<Observation>> {
    let row = |at: usize| {
        let (truth, shared) = (u16::from(at.is_multiple_of(10)), normal(rng));
        let observe = |skill: f64| {
            let evidence = skill * (f64::from(truth) - 0.5) + 0.8 * shared + 0.6 * normal(rng);
            let odds = (skill * evidence - 2.2) as f32;
            Observation::of_logits(&[0.0, odds], truth, Some((evidence > 0.0).into()), Some(1))
        };
        skills.map(observe).to_vec()
    };
    (0..POPULATION_ROWS).map(row).collect()
}
