//! Rehearses a scenario file with `level = "challenge"`, which describes a population of up to ten million sites instead of
//! listing them.
//!
//! The sites are generated in blocks and measured by the same engine as any rehearsal ([`Rehearsed`]). Each report falls into
//! one replicate group, and each group's sum gets the whole committee's noise. Every record also compares one pair of models,
//! for Bradley–Terry strengths. Each block has its own generator and sums are integers, so the result does not depend on the
//! number of threads.

use std::collections::BTreeMap;

use fieldmark_fl::board::{BoardError, Direction, SeriesWindow};
use fieldmark_fl::bradley_terry::{self, Dependence, Fit, FitError, PairCount};
use fieldmark_fl::interval::Estimate;
use fieldmark_fl::noise::NoiseError;
use fieldmark_fl::normal::cdf;
use fieldmark_fl::privacy::PrivacyError;
use fieldmark_fl::rehearsal::{Noise, Rehearsed, Site, Window, uniform};
use fieldmark_fl::schema::{MeasureError, Schema, SchemaError, pairs_of};
use fieldmark_node_core::specs::challenges::ChallengeSpec;
use fieldmark_node_core::views::simulated::SimulatedWindow;
use rand_chacha::ChaCha8Rng;
use rand_core::Rng;
use serde::Serialize;

use super::generator;
use crate::parallel;

mod report;
mod scenario;

pub use scenario::{FieldScenario, is_challenge_level};

/// Clients in a block, which has a generator of its own.
const BLOCK: u32 = 500;
/// Blocks in a job: enough that few sums are kept until all are there, and few enough that cores stay busy to the end.
const JOB: usize = 25;
/// Why a scenario cannot be simulated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FieldError {
    /// The file cannot be read.
    #[error("the scenario cannot be read")]
    Read(#[from] std::io::Error),
    /// Not TOML of a scenario's shape.
    #[error("not a challenge-level scenario")]
    Syntax(#[from] toml::de::Error),
    /// A number outside its bounds.
    #[error("{field} is {found}, must be {least} to {most}")]
    Range {
        /// Name of the field.
        field: &'static str,
        /// The value given.
        found: u64,
        least: u64,
        most: u64,
    },
    /// A slice's share that is none.
    #[error("the share of slice '{slice}' is {found}, must be 0 to 1, and 1 for the first slice")]
    Share {
        /// Name of the slice.
        slice: String,
        /// The value given.
        found: f64,
    },
    /// A number that is not finite.
    #[error("a skill, drift or harshness is not a finite number")]
    NotFinite,
    /// The layout is invalid.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// Outcomes do not fit the layout.
    #[error(transparent)]
    Measure(#[from] MeasureError),
    /// ε or δ is out of range.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
    /// The noise cannot be drawn.
    #[error(transparent)]
    Noise(#[from] NoiseError),
    /// A vector cannot be read.
    #[error(transparent)]
    Board(#[from] BoardError),
    /// The comparisons are no table of pairs.
    #[error(transparent)]
    Fit(#[from] FitError),
}

/// One score of the simulation beside the truth.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FieldCell {
    /// Window, from 1; 0: all windows pooled.
    pub window: u16,
    /// Group, from 1; 0: all groups together; minus g: all but group g.
    pub group: i32,
    /// Name of the model.
    pub model: String,
    /// `field` or the slice's name.
    pub column: String,
    /// The rate that the records were drawn with.
    pub truth: f64,
    pub score: Option<f64>,
    /// Ends of the full interval.
    pub interval: Option<(f64, f64)>,
    /// Ends of the noise-only interval.
    pub noise: Option<(f64, f64)>,
    /// Whether an interval may cover more than 95%.
    pub marked: bool,
    /// Best and worst rank, beside field scores.
    pub rank: Option<(u16, u16)>,
    /// Beside field scores of a whole window: what is certain of the change since the window before.
    pub change: Option<Direction>,
}

/// What a simulation found.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct FieldReport {
    /// Name of the scenario.
    pub scenario: String,
    pub seed: u64,
    /// Clients of each window.
    pub clients: u32,
    /// Records measured in all windows.
    pub records: u64,
    /// ε per record.
    pub epsilon: f64,
    /// Number of aggregators.
    pub aggregators: u8,
    /// Replicate groups.
    pub groups: u16,
    /// Models, in order.
    pub models: Vec<String>,
    /// Slices, in order.
    pub slices: Vec<String>,
    /// Every score.
    pub cells: Vec<FieldCell>,
    /// Share of the full intervals that hold the truth; nothing where there are no intervals.
    pub covered: Option<f64>,
    /// Whether the pooled board separates any two models.
    pub separable: bool,
    /// Bradley–Terry strengths from the compared pairs; absent where the noise leaves none.
    pub strengths: Option<Fit>,
    /// BLAKE3 of all sums before noise, in hex: the same for the same scenario and seed.
    pub hash: String,
    /// The challenge as its operator would write it, and what came of its windows.
    #[serde(skip)]
    posed: (ChallengeSpec, Vec<SimulatedWindow>),
}

/// The totals of some clients in one window.
#[derive(Clone)]
struct Totals {
    /// By replicate group: the sum of its reports, and their number.
    groups: Vec<(Window, u64)>,
    /// By pair of models: the wins of either side.
    wins: Vec<[u64; 2]>,
    /// By model and slice: the true accuracy, summed over records.
    accuracy: Vec<Vec<f64>>,
    records: u64,
}

impl FieldScenario {
    /// Simulates. Time is proportional to clients × records × windows; a million records take about a
    /// second of one core.
    ///
    /// # Errors
    /// Parameters that fit no challenge.
    pub fn run(&self, seed: u64, threads: usize) -> Result<FieldReport, FieldError> {
        let schema = Schema::new(&self.layout())?;
        let l2_squared = schema.l2_report_squared();
        let noise = Noise::calibrated(l2_squared, self.epsilon, self.delta, self.aggregators)?;
        let (sampler, rehearsed) = (noise.sampler()?, Rehearsed::new(schema, noise, Vec::new()));
        let mut hasher = blake3::Hasher::new();
        let mut reading = report::Reading::new(self)?;
        let mut all = self.empty();
        for window in 1..=self.windows {
            let totals = self.window(&rehearsed, seed, window, threads)?;
            all.add(totals.clone());
            let mut rng = stream(seed, window, 0);
            let mut groups = Vec::new();
            for (sum, contributors) in &totals.groups {
                for value in &sum.clear {
                    hasher.update(&value.to_be_bytes());
                }
                groups.push(SeriesWindow {
                    aggregate: sampler.perturb(&sum.clear, &mut rng),
                    sigma_squared: noise.sigma_squared,
                    aggregators: self.aggregators,
                    contributors: *contributors,
                });
            }
            let mean = |row: &Vec<f64>| row.iter().map(|sum| sum / totals.records.max(1) as f64).collect();
            let accuracy: Vec<Vec<f64>> = totals.accuracy.iter().map(mean).collect();
            reading.window(window, &groups, &accuracy, totals.records)?;
        }
        let strengths = self.strengths(&all.wins, seed)?;
        Ok(reading.report(seed, strengths, hasher.finalize().to_hex().to_string()))
    }

    /// The totals of one window, before noise.
    fn window(
        &self,
        rehearsed: &Rehearsed,
        seed: u64,
        window: u16,
        threads: usize,
    ) -> Result<Totals, FieldError> {
        let blocks = self.clients.div_ceil(BLOCK);
        let parts = parallel::map((0..blocks).step_by(JOB), threads, |first| {
            let mut totals = self.empty();
            for block in (first..blocks).take(JOB) {
                totals.add(self.block(rehearsed.clone(), seed, window, block)?);
            }
            Ok::<_, FieldError>(totals)
        })?;
        let mut whole = self.empty();
        parts.into_iter().for_each(|part| whole.add(part));
        Ok(whole)
    }

    fn empty(&self) -> Totals {
        Totals {
            groups: vec![(Window::default(), 0); usize::from(self.groups)],
            wins: vec![[0; 2]; pairs_of(self.layout().models).count()],
            accuracy: vec![vec![0.0; self.slice.len()]; self.model.len()],
            records: 0,
        }
    }

    fn block(
        &self,
        mut rehearsed: Rehearsed,
        seed: u64,
        window: u16,
        block: u32,
    ) -> Result<Totals, FieldError> {
        // Window 0 holds what a client keeps in all windows: its severity and its size.
        let (mut clients, mut rng) = (stream(seed, 0, block + 1), stream(seed, window, block + 1));
        let mut totals = self.empty();
        let mut members = vec![Vec::new(); totals.groups.len()];
        for _ in 0..BLOCK.min(self.clients - block * BLOCK) {
            let client = self.client(window, &mut clients);
            let known = client.accuracy.iter().flatten().flatten();
            for (sum, accuracy) in totals.accuracy.iter_mut().flatten().zip(known) {
                *sum += accuracy * f64::from(client.records);
            }
            totals.records += u64::from(client.records);
            let group = usize::try_from(rng.next_u32() % u32::from(self.groups)).unwrap_or(0);
            let first = rehearsed.sites.len();
            rehearsed.sites.extend(self.by_views(client, &mut rng));
            if let (Some(sites), Some((_, count))) = (members.get_mut(group), totals.groups.get_mut(group)) {
                sites.extend(first..rehearsed.sites.len());
                *count += 1;
            }
        }
        let mut turns = pairs_of(self.layout().models).enumerate().cycle();
        for ((sum, _), sites) in totals.groups.iter_mut().zip(&members) {
            *sum = rehearsed.measure(sites, &[], &mut rng, |correct| {
                if let Some((at, pair)) = turns.next()
                    && let Some(wins) = totals.wins.get_mut(at)
                {
                    compare(correct, pair, wins);
                }
            })?;
        }
        Ok(totals)
    }

    /// Draws a client: its severity is 0.5 to 1.5, and its size varies by a quarter.
    fn client(&self, window: u16, rng: &mut ChaCha8Rng) -> Site {
        let severity = 0.5 + uniform(rng);
        let spread = self.records / 2;
        let records = self.records - spread / 2 + rng.next_u32() % (spread + 1);
        let accuracy = self.model.iter().map(|model| {
            let skill = model.skill + model.drift * f64::from(window - 1);
            let slices = self.slice.iter();
            slices
                .map(|slice| cdf(skill - slice.harshness * severity))
                .collect()
        });
        Site {
            accuracy: Some(accuracy.collect()),
            ..Site::usual("", records, self.slice.len())
        }
    }

    /// Divides a client's records by the slices in which they have a view, because all records of a [`Site`] have the same views.
    fn by_views(&self, client: Site, rng: &mut ChaCha8Rng) -> Vec<Site> {
        if self.slice.iter().all(|slice| slice.share >= 1.0) {
            return vec![client];
        }
        let mut counts: BTreeMap<Vec<bool>, u32> = BTreeMap::new();
        for _ in 0..client.records {
            let views = self.slice.iter().map(|slice| uniform(rng) < slice.share);
            *counts.entry(views.collect()).or_default() += 1;
        }
        let part = |(views, records): (Vec<bool>, u32)| Site {
            records,
            severity: views.into_iter().map(|has| has.then_some(1.0)).collect(),
            ..client.clone()
        };
        counts.into_iter().map(part).collect()
    }

    /// Strengths from the noisy counts of wins: one record adds one to one count.
    fn strengths(&self, wins: &[[u64; 2]], seed: u64) -> Result<Option<Fit>, FieldError> {
        let noise = Noise::calibrated(1, self.epsilon, self.delta, self.aggregators)?;
        let (sampler, mut rng) = (noise.sampler()?, stream(seed, 0, 0));
        let mut noisy = |count: u64| {
            let added: i128 = (0..self.windows).map(|_| sampler.sample(&mut rng)).sum();
            Estimate {
                value: (i128::from(count) + added) as f64,
                variance: noise.variance() as f64 * f64::from(self.windows),
            }
        };
        let counts: Vec<PairCount> = pairs_of(self.layout().models)
            .zip(wins)
            .map(|((first, second), &[won, lost])| PairCount {
                first,
                second,
                wins: noisy(won),
                losses: noisy(lost),
            })
            .collect();
        Ok(bradley_terry::fit(self.model.len(), &counts, Dependence::Independent)?.ok())
    }
}

impl Totals {
    fn add(&mut self, other: Self) {
        for ((sum, count), (more, reports)) in self.groups.iter_mut().zip(other.groups) {
            sum.add(more);
            *count += reports;
        }
        let wins = self.wins.iter_mut().flatten().zip(other.wins.iter().flatten());
        wins.for_each(|(sum, more)| *sum += more);
        let accuracy = self
            .accuracy
            .iter_mut()
            .flatten()
            .zip(other.accuracy.iter().flatten());
        accuracy.for_each(|(sum, more)| *sum += more);
        self.records += other.records;
    }
}

/// A model wins a record if it is correct on more slices than the other; ties count for neither.
fn compare(correct: &[u32], (first, second): (u16, u16), [won, lost]: &mut [u64; 2]) {
    let slices = |model: u16| {
        correct
            .get(usize::from(model))
            .map_or(0, |bits| bits.count_ones())
    };
    *won += u64::from(slices(first) > slices(second));
    *lost += u64::from(slices(second) > slices(first));
}

/// One of the independent streams of a window's generator: 0 for noise, the others for blocks of clients.
fn stream(seed: u64, window: u16, stream: u32) -> ChaCha8Rng {
    let mut rng = generator(seed, window.into());
    rng.set_stream(stream.into());
    rng
}

#[cfg(test)]
mod tests;
