//! A real challenge rehearsed: the file that will be signed, with the sites that its operator expects, played many times with
//! several windows of the same sites, and read by the code of real boards.
//!
//! A [`Study`] holds whole numbers only, which follow from the seeds. So parts of a study can run anywhere, and
//! [`Study::merge`] gives the same bytes however it was divided.

use std::ops::Range;
use std::sync::Arc;

use fieldmark_fl::board::{BoardInput, ScoreTable, WindowScores, is_lower_better, tabulate};
use fieldmark_fl::interval::{Micro, Release, ReleaseError, field_score, slice_score};
use fieldmark_fl::noise::NoiseError;
use fieldmark_fl::rehearsal::{Answers, Assumed, Expected, NoiseSampler, Rehearsed, Window, mean};
use fieldmark_fl::schema::MeasureError;
use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft, PlanOptions, SiteSpec, SpecError};
use fieldmark_node_core::views::simulated::{SimulatedBoardError, SimulatedWindow};
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;
use serde::{Deserialize, Serialize};

use crate::parallel;

mod counts;
mod headlines;
mod page;
mod population;
mod report;

pub use counts::Counts;
use counts::{Rates, Shown};
pub use headlines::HeadlineReport;
pub use population::{FieldCell, FieldError, FieldReport, FieldScenario, is_challenge_level};
pub use report::{PairReport, ShownReport, StudyReport};

/// Seeds in one job: short enough that cores stay busy to the end.
const BLOCK: usize = 20;
/// What [`Rehearsal::source`] is where scores are assumed.
pub const ASSUMED: &str = "assumed scores";
/// Most windows of a rehearsal.
pub const WINDOWS_MAX: u32 = 64;

/// Why a challenge cannot be rehearsed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RehearsalError {
    /// The specification makes no challenge.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// Answers do not fit the challenge.
    #[error(transparent)]
    Measure(#[from] MeasureError),
    /// The noise cannot be drawn.
    #[error(transparent)]
    Noise(#[from] NoiseError),
    /// A sum cannot be read.
    #[error(transparent)]
    Release(#[from] ReleaseError),
    /// A leaderboard cannot be made.
    #[error(transparent)]
    Board(#[from] SimulatedBoardError),
    /// Parts of different rehearsals.
    #[error(
        "the parts come from different simulations: the challenge, sites, options and fieldmark version must match"
    )]
    Different,
    /// A seed that two parts have.
    #[error("seed {0} appears in two parts and would be counted twice")]
    Twice(u64),
    /// No parts at all.
    #[error("no parts to merge")]
    Nothing,
}

/// What is rehearsed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rehearsal {
    /// The challenge as its operator writes it.
    pub challenge: ChallengeSpec,
    /// Who takes part.
    pub sites: Vec<SiteSpec>,
    /// Windows of the same sites.
    pub windows: u32,
    /// What is assumed of scores, unless they are those of real models.
    pub assumed: Assumed,
    /// What was expected before any window was played: of one, and of all together.
    pub plans: [Expected; 2],
    /// Where scores come from, in words.
    pub source: String,
}

/// What came of many simulations.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Study {
    /// What was rehearsed.
    pub rehearsal: Rehearsal,
    /// First and last seed of each unbroken row of seeds, ascending.
    pub seeds: Vec<[u64; 2]>,
    /// What was counted.
    pub counts: Counts,
    /// The released windows of the first seed.
    pub example: Vec<SimulatedWindow>,
}

/// A rehearsal that is ready to be played.
struct Stage {
    rehearsed: Rehearsed,
    noise: NoiseSampler,
    windows: u32,
    names: BoardInput,
    /// The challenge, if its headlines are counted. That takes a whole leaderboard for each simulation.
    headlined: Option<ChallengeSpec>,
}

impl Rehearsal {
    /// Plans a rehearsal. With `answers` scores are those of real models.
    ///
    /// # Errors
    /// A specification whose numbers do not fit together.
    pub fn new(
        challenge: ChallengeSpec,
        options: &PlanOptions,
        windows: u32,
        source: String,
    ) -> Result<Self, RehearsalError> {
        let windows = windows.clamp(1, WINDOWS_MAX);
        let rehearsed = Draft(&challenge).rehearsed(&options.sites, options)?;
        let one = rehearsed.expect()?;
        let all = rehearsed.expect_more(1.0, f64::from(windows) * one.released)?;
        Ok(Self {
            challenge,
            sites: options.sites.clone(),
            windows,
            assumed: options.assumed,
            plans: [one, all],
            source,
        })
    }

    /// Plays the challenge with these seeds, on `threads` threads (0: one per core). `done` hears how many more are finished.
    ///
    /// # Errors
    /// [`RehearsalError`]
    pub fn run(
        &self,
        answers: Option<Arc<Answers>>,
        seeds: Range<u64>,
        threads: usize,
        done: impl Fn(u64) + Sync,
    ) -> Result<Study, RehearsalError> {
        let options = PlanOptions {
            assumed: self.assumed,
            answers,
            ..PlanOptions::default()
        };
        let stage = Stage::new(self, &options)?;
        let parts = parallel::map(seeds.clone().step_by(BLOCK), threads, |start| {
            let mut counts = stage.counts();
            for seed in (start..seeds.end).take(BLOCK) {
                stage.play(seed, &mut counts)?;
                done(1);
            }
            Ok::<_, RehearsalError>(counts)
        })?;
        let mut counts = stage.counts();
        parts.iter().for_each(|part| counts.merge(part));
        Ok(Study {
            rehearsal: self.clone(),
            seeds: vec![[seeds.start, seeds.end.saturating_sub(1)]],
            counts,
            example: stage.play(seeds.start, &mut stage.counts())?,
        })
    }
}

impl Study {
    /// Puts the parts of a study together, in whatever order they come.
    ///
    /// # Errors
    /// Parts of different rehearsals, or with a common seed.
    pub fn merge(parts: Vec<Self>) -> Result<Self, RehearsalError> {
        let mut parts = parts;
        parts.sort_by_key(|part| part.seeds.first().copied());
        let mut parts = parts.into_iter();
        let mut whole = parts.next().ok_or(RehearsalError::Nothing)?;
        for part in parts {
            if part.rehearsal != whole.rehearsal {
                return Err(RehearsalError::Different);
            }
            whole.counts.merge(&part.counts);
            whole.seeds.extend(part.seeds);
        }
        whole.seeds.sort_unstable();
        let mut seeds: Vec<[u64; 2]> = Vec::new();
        for [first, last] in whole.seeds {
            match seeds.last_mut() {
                Some([_, end]) if first <= *end => return Err(RehearsalError::Twice(first)),
                Some([_, end]) if first == *end + 1 => *end = last,
                _ => seeds.push([first, last]),
            }
        }
        whole.seeds = seeds;
        Ok(whole)
    }
}

impl Stage {
    fn new(rehearsal: &Rehearsal, options: &PlanOptions) -> Result<Self, RehearsalError> {
        let draft = Draft(&rehearsal.challenge);
        let rehearsed = draft.rehearsed(&rehearsal.sites, options)?;
        let slices = rehearsal.challenge.slice.iter().map(|slice| slice.name.clone());
        let has_headlines = rehearsed.per_site || rehearsed.sites.iter().any(|site| !site.is_honest());
        Ok(Self {
            headlined: (has_headlines && draft.mistakes().is_empty()).then(|| rehearsal.challenge.clone()),
            noise: rehearsed.noise.sampler()?,
            names: BoardInput {
                models: rehearsal.challenge.models.clone(),
                slices: slices.collect(),
                schema: rehearsed.schema.params(),
                aggregate: Vec::new(),
                sigma_squared: rehearsed.noise.sigma_squared,
                aggregators: rehearsed.noise.count,
                contributors: 0,
            },
            rehearsed,
            windows: rehearsal.windows,
        })
    }

    fn counts(&self) -> Counts {
        let schema = self.rehearsed.schema.params();
        Counts::new(schema.models, schema.slices)
    }

    /// Plays all windows of a seed; returns those that were released.
    fn play(&self, seed: u64, counts: &mut Counts) -> Result<Vec<SimulatedWindow>, RehearsalError> {
        let mut shared = generator(seed, 0);
        let pools = self.rehearsed.deal(&mut shared);
        let rehearsed = self.rehearsed.with_spread(&mut shared);
        let (mut all, mut played) = (Sum::default(), Vec::new());
        let mut before: Option<WindowScores> = None;
        for window in 1..=self.windows {
            let mut rng = generator(seed, window);
            let who = rehearsed.attendance(&mut rng);
            let contributors = who.present.len() as u64;
            counts.attended(&who, rehearsed.least_reports);
            if who.present.len() < rehearsed.least_reports {
                continue;
            }
            let sum = Sum {
                window: rehearsed.window(&who.present, &pools, &self.noise, &mut rng)?,
                noise_variance: rehearsed.noise.variance(),
                contributors,
            };
            let released = SimulatedWindow {
                aggregate: sum.window.noisy.clone(),
                contributors,
            };
            let (table, merits) = self.read(&sum, &mut counts.window)?;
            if let Some(spec) = self.headlined.as_ref().filter(|_| played.is_empty()) {
                let sites = who.present.iter().filter_map(|at| rehearsed.sites.get(*at));
                counts
                    .headlines
                    .add(spec, &released, &Vec::from_iter(sites), &merits)?;
            }
            played.push(released);
            let scores = WindowScores::from(table);
            if let Some(before) = before.replace(scores.clone()) {
                counts.changed(&before, &scores);
            }
            if !rehearsed.per_site {
                all.add(sum);
            }
        }
        if all.contributors > 0 {
            self.read(&all, &mut counts.together)?;
        }
        counts.seeds += 1;
        Ok(played)
    }

    /// Reads a sum as a board does, and compares it with the truth. Also returns the true field scores, of which the highest is best.
    fn read(&self, sum: &Sum, shown: &mut Shown) -> Result<(ScoreTable, Vec<f64>), RehearsalError> {
        let schema = &self.rehearsed.schema;
        let (release, rates) = if self.rehearsed.per_site {
            let vectors = Vec::from_iter(sum.window.sites.iter().map(|site| site.noisy.clone()));
            let release = Release::of_sites(schema, &vectors, sum.noise_variance)?;
            let rates = self.rates_within_sites(&sum.window, &release)?;
            (release, rates)
        } else {
            let release = Release::with_noise(schema, &sum.window.noisy, sum.noise_variance)?;
            (release, self.rates(&sum.window)?)
        };
        let names = BoardInput {
            contributors: sum.contributors,
            ..self.names.clone()
        };
        let table = tabulate(&release, &names);
        shown.add(&table, &rates, is_lower_better(&release));
        let sign = if is_lower_better(&release) { -1.0 } else { 1.0 };
        let merits = rates.iter().map(|rates| sign * mean(rates.truth.iter().copied()));
        Ok((table, merits.collect()))
    }

    /// Each model's rates on the pooled records of a window.
    fn rates(&self, window: &Window) -> Result<Vec<Rates>, RehearsalError> {
        let schema = &self.rehearsed.schema;
        let clear = Release::with_noise(schema, &window.clear, 0)?;
        let rate = |model, slice| 0.5 + clear.cell(model, slice).value / clear.views(slice).value.max(1.0);
        let slices = 0..schema.params().slices;
        let models = (0u16..).zip(&window.truth);
        let rates = models.map(|(model, right)| Rates {
            clear: slices.clone().map(|slice| rate(model, slice)).collect(),
            truth: right
                .iter()
                .zip(&window.records)
                .map(|(right, records)| right / records.max(1.0))
                .collect(),
        });
        let mut rates: Vec<Rates> = rates.collect();
        if !window.expected.is_empty() {
            let expected = Release::with_noise(schema, &window.expected, 0)?;
            for (model, rates) in (0..).zip(&mut rates) {
                [rates.clear, rates.truth] = [&clear, &expected].map(|sums| {
                    let value = |slice| slice_score(sums, model, slice).value().map_or(0.0, Micro::to_f64);
                    slices.clone().map(value).collect()
                });
            }
        }
        Ok(rates)
    }

    /// Their means over the honest sites that have a result.
    fn rates_within_sites(&self, window: &Window, release: &Release) -> Result<Vec<Rates>, RehearsalError> {
        let mut sites = Vec::new();
        for (site, shown) in window.sites.iter().zip(release.sites()) {
            if shown.shows_any() && field_score(shown, 0).value().is_some() {
                sites.push((&site.records, self.rates(site)?));
            }
        }
        let means = |model: usize, of: fn(&Rates) -> &[f64]| {
            let on_slice = |slice: usize| {
                // Only honest sites have true records.
                let counted = sites
                    .iter()
                    .filter(|(records, _)| records.get(slice) > Some(&0.0));
                mean(counted.filter_map(|(_, rates)| of(rates.get(model)?).get(slice).copied()))
            };
            Vec::from_iter((0..self.rehearsed.schema.slices()).map(on_slice))
        };
        let of_model = |model| Rates {
            clear: means(model, |rates| &rates.clear),
            truth: means(model, |rates| &rates.truth),
        };
        Ok((0..self.rehearsed.schema.models()).map(of_model).collect())
    }
}

/// What is known of one or more windows together.
#[derive(Default)]
struct Sum {
    window: Window,
    noise_variance: u128,
    contributors: u64,
}

impl Sum {
    fn add(&mut self, other: Self) {
        self.window.add(other.window);
        self.noise_variance += other.noise_variance;
        self.contributors += other.contributors;
    }
}

/// A generator of its own for each window of each seed, and for what all windows of it share (0).
fn generator(seed: u64, window: u32) -> ChaCha8Rng {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"fieldmark/rehearsal/v1\0");
    hasher.update(&seed.to_be_bytes());
    hasher.update(&window.to_be_bytes());
    ChaCha8Rng::from_seed(*hasher.finalize().as_bytes())
}

#[cfg(test)]
mod tests;
