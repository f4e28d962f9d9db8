//! The coverage of every metric in the registry, when it ranks a private task.
//!
//! The true value is the metric's exact value on a finite population, from which challenges sample with replacement.

use super::{DELTA, Population, StudyError};
use crate::interval::{Interval, Micro, Release, field_score};
use crate::normal::quantile;
use crate::rank::rank;
use crate::registry::{
    self, BINS_DEFAULT, Definition, Kind, Observation, Ranked, Setting, Tally, default_edges, quantile_edges,
};
use crate::rehearsal::{Noise, below};
use crate::schema::{Details, Extra, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

/// The records and ε of each studied setting.
pub const SETTINGS: [(u32, f64); 3] = [(5_000, 4.0), (25_000, 1.0), (25_000, 4.0)];
const AGGREGATORS: u8 = 2;
const POPULATION: u32 = 5_000;
/// Separate records from which bin edges are taken.
const PUBLIC_RECORDS: usize = 500;
/// How far each model separates the classes, in standard deviations. Two are nearly equal, which tests the rank sets.
const SKILLS: [f32; 3] = [2.0, 2.0, 1.2];

/// A population of records and predictions.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    kind: Kind,
    classes: u16,
    /// The factor and the offset that turn calibrated log-odds into the models'.
    distortion: (f32, f32),
    has_public_records: bool,
}

const RARE: Scenario = Scenario {
    name: "3% positives",
    kind: Kind::Class,
    classes: 2,
    distortion: (1.0, 0.0),
    has_public_records: true,
};

/// Scenarios for every metric that applies to them.
const GENERAL: [Scenario; 4] = [
    RARE,
    Scenario {
        name: "four classes",
        classes: 4,
        ..RARE
    },
    Scenario {
        name: "four labels",
        kind: Kind::Labels,
        classes: 4,
        ..RARE
    },
    Scenario {
        name: "regression",
        kind: Kind::Value,
        classes: 0,
        ..RARE
    },
];

/// Further scenarios for binned metrics.
const BINNED: [Scenario; 5] = [
    Scenario {
        name: "small probabilities",
        distortion: (1.0, -9.0),
        ..RARE
    },
    Scenario {
        name: "overconfident",
        distortion: (12.0, 0.0),
        ..RARE
    },
    Scenario {
        name: "narrowly spread",
        distortion: (0.01, -0.5),
        ..RARE
    },
    Scenario {
        name: "3% positives, default edges",
        has_public_records: false,
        ..RARE
    },
    Scenario {
        name: "narrowly spread, default edges",
        distortion: (0.01, -0.5),
        has_public_records: false,
        ..RARE
    },
];

/// Every metric with each of its scenarios.
pub fn cases() -> Vec<(&'static Definition, Scenario)> {
    let scenarios = |metric: &'static Definition| {
        let structured = registry::STRUCTURED.iter().map(|info| Scenario {
            name: info.name,
            kind: info.kind,
            classes: 0,
            ..RARE
        });
        let all = GENERAL
            .into_iter()
            .chain(structured)
            .chain(BINNED.into_iter().filter(|_| metric.is_binned()));
        all.filter(|scenario| metric.check(&scenario.setting()).is_ok())
            .map(move |scenario| (metric, scenario))
    };
    registry::ALL.iter().copied().flat_map(scenarios).collect()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "model outputs have single precision"
)]
fn normal(rng: &mut ChaCha8Rng) -> f32 {
    quantile((f64::from(rng.next_u32()) + 0.5) / 4_294_967_296.0) as f32
}

impl Scenario {
    fn setting(&self) -> Setting {
        Setting {
            kind: self.kind,
            classes: self.classes,
            positive: (self.classes == 2).then_some(1),
            bins: BINS_DEFAULT,
            range_micro: (self.classes == 0).then_some((0, 100_000_000)),
        }
    }

    /// One record, as each model sees it. Their errors are correlated.
    fn record(&self, rng: &mut ChaCha8Rng) -> [Observation; 3] {
        let (percent, shared) = (below(100, rng), normal(rng));
        SKILLS.map(|skill| {
            let mut evidence = |is_true: bool| {
                skill * (skill * (f32::from(is_true) - 0.5) + 0.6 * shared + 0.8 * normal(rng))
            };
            let target = (percent * percent) as f64 / 100.0;
            match self.kind {
                Kind::Class if self.classes == 2 => {
                    let odds = self.distortion.0 * (evidence(percent < 3) - 3.476) + self.distortion.1;
                    Observation::of_logits(
                        &[0.0, odds],
                        (percent < 3).into(),
                        Some((odds > 0.0).into()),
                        Some(1),
                    )
                }
                Kind::Class => {
                    let truth: u16 = [50, 80, 95].map(|from| u16::from(percent >= from)).iter().sum();
                    let logits = [0, 1, 2, 3].map(|class| evidence(class == truth));
                    let best = (0..).zip(logits).max_by(|one, other| one.1.total_cmp(&other.1));
                    Observation::of_logits(&logits, truth, best.map(|(class, _)| class), None)
                }
                Kind::Labels => {
                    let applies = |label: &usize| percent.is_multiple_of(2 * label + 3);
                    Observation::Labels {
                        truth: (0..4).filter(applies).collect(),
                        predicted: (0..4).filter(|label| evidence(applies(label)) > 1.0).collect(),
                    }
                }
                Kind::Value => Observation::Value {
                    target,
                    predicted: (target + f64::from(15.0 * evidence(true) / (skill * skill)) - 7.5)
                        .clamp(0.0, 100.0),
                },
                // Fractions, or counts that grow with the size of the record.
                kind => {
                    let is_count = kind.structured().is_some_and(|info| info.bound > 1);
                    let (size, hits) = (
                        if is_count { libm::ceil(target / 2.0) } else { 1.0 },
                        1.0 / (1.0 + libm::exp((-evidence(true)).into())),
                    );
                    Observation::of_terms([size * (1.0 - hits), size * hits].repeat(4))
                }
            }
        })
    }
}

/// What was counted in one setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// By model: challenges in which it had an interval, and those in which that contained the true value.
    pub models: [(u64, u64); 3],
    /// Challenges in which the intervals of all differences contained the true ones, so that all rank sets were correct.
    pub ranks: u64,
    /// The sum of the intervals' widths.
    pub widths: Micro,
}

/// One metric in one scenario, ready to be sampled.
#[derive(Clone, Debug)]
pub struct Study {
    schema: Schema,
    population: Population,
    truths: [f64; 3],
}

impl Study {
    /// Draws the population, which is always the same.
    ///
    /// # Errors
    /// The metric does not apply to the scenario.
    pub fn new(metric: &'static Definition, scenario: &Scenario) -> Result<Self, StudyError> {
        let extra = Extra {
            ranked: Some(Ranked::new(metric.name, scenario.setting())),
            ..Extra::PLAIN
        };
        let schema = Schema::new(&SchemaParams {
            models: 3,
            slices: 1,
            cap: 1_000_000,
            statistics: Statistics {
                extra,
                ..Statistics::default()
            },
        })?;
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        let public: Vec<_> = (0..PUBLIC_RECORDS).map(|_| scenario.record(&mut rng)).collect();
        let edges = [0, 1, 2].map(|model: usize| {
            let scores = public.iter().filter_map(|row| match row.get(model)? {
                Observation::Class(class) if scenario.has_public_records => Some(class.score),
                _ => None,
            });
            quantile_edges(scores.collect(), BINS_DEFAULT).unwrap_or_else(|| default_edges(BINS_DEFAULT))
        });
        let mut exact = Tally::new(scenario.setting(), [metric], 3);
        let mut population = Population::default();
        for _ in 0..POPULATION {
            let row = scenario.record(&mut rng);
            exact.begin_record();
            exact.add(&row);
            let view = |(seen, edges): (Observation, &Vec<i32>)| {
                vec![Some(ViewOutcome {
                    observation: seen.binned(edges),
                    ..ViewOutcome::default()
                })]
            };
            let details = Details {
                views: row.into_iter().zip(&edges).map(view).collect(),
                ..Details::default()
            };
            population.push(&schema, RecordOutcome::detailed(details))?;
        }
        let exact = exact.compare(metric);
        let truths = [0, 1, 2].map(|model| exact.estimate(model).map_or(f64::NAN, |found| found.value));
        Ok(Self {
            schema,
            population,
            truths,
        })
    }

    /// Runs challenges in one of the [`SETTINGS`].
    ///
    /// # Errors
    /// ε or the number of records is out of range.
    pub fn run(&self, (records, epsilon): (u32, f64), challenges: u64) -> Result<Counts, StudyError> {
        let noise = Noise::calibrated(self.schema.l2_sensitivity_squared(), epsilon, DELTA, AGGREGATORS)?;
        let sampler = noise.sampler()?;
        let contains =
            |interval: Interval, truth: f64| (interval.low..=interval.high).contains(&Micro::from_f64(truth));
        let truth = |model: u16| self.truths.get(usize::from(model)).copied().unwrap_or_default();
        let mut rng = ChaCha8Rng::seed_from_u64(noise.sigma_squared ^ u64::from(records));
        let mut counts = Counts::default();
        for _ in 0..challenges {
            let sum = self.population.sample(&self.schema, records, &mut rng)?;
            let vector = sampler.perturb(&self.schema.release(&sum), &mut rng);
            let release = Release::with_noise(&self.schema, &vector, noise.variance())?;
            for (model, (estimated, covered)) in (0..).zip(&mut counts.models) {
                if let Some(interval) = field_score(&release, model).full() {
                    *estimated += 1;
                    *covered += u64::from(contains(interval, truth(model)));
                    counts.widths.0 += interval.high.0 - interval.low.0;
                }
            }
            let mut pairs = rank(&release).comparisons.into_iter();
            counts.ranks +=
                u64::from(pairs.all(|pair| contains(pair.interval, truth(pair.first) - truth(pair.second))));
        }
        Ok(counts)
    }
}
