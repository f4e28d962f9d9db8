//! The coverage and the width of every metric in the registry, when it ranks a private task.
//!
//! The true value is the metric's exact value on a finite population, from which challenges sample with replacement.

use crate::normal::quantile;
use crate::registry::{self, BINS_DEFAULT, Caps, Definition, Kind, Observation, Setting};
use crate::rehearsal::below;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::StudyError;

mod study;

pub use study::{Counts, Design, Study};

/// The records and ε of each studied setting.
pub const SETTINGS: [(u32, f64); 3] = [(5_000, 4.0), (25_000, 1.0), (25_000, 4.0)];
const POPULATION: u32 = 5_000;
/// Separate records from which bin edges are taken.
const PUBLIC_RECORDS: u32 = 500;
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
    /// By how much the public records' log-odds are higher.
    shift: f32,
    /// The negative and positive rows that count of persons with ten rows, if there are persons.
    person_rows: Option<[u32; 2]>,
}

const RARE: Scenario = Scenario {
    name: "3% positives",
    kind: Kind::Class,
    classes: 2,
    distortion: (1.0, 0.0),
    has_public_records: true,
    shift: 0.0,
    person_rows: None,
};

/// For every metric of a positive class.
const PERSONS: Scenario = Scenario {
    name: "ten rows per person",
    person_rows: Some([10, 2]),
    ..RARE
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
const BINNED: [Scenario; 6] = [
    Scenario {
        name: "shifted public records",
        shift: -1.5,
        ..RARE
    },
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
            .chain(BINNED.into_iter().filter(|_| metric.is_binned()))
            .chain([PERSONS].into_iter().filter(|_| metric.uses_positive()));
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
                    Observation::of_terms(
                        [1.0 - hits, hits, hits / 2.0, 1.0 - hits / 2.0]
                            .map(|part| size * part)
                            .repeat(2),
                    )
                }
            }
        })
    }

    /// The most that the interval of a difference may be wider than a paired test on the pooled records without noise, in the last
    /// of the [`SETTINGS`]. `None` where the reader is conservative by design.
    pub fn ratio_max(&self, metric: &Definition) -> Option<f64> {
        let is_resolved = self.has_public_records || self.distortion == RARE.distortion;
        (is_resolved && metric.can_be_paired()).then_some(match (metric.name, self.kind) {
            ("average-precision", _) if self.person_rows.is_some() => 7.5,
            ("precision" | "recall" | "specificity" | "f1", _) if self.person_rows.is_some() => 2.3,
            ("average-precision", _) if self.shift != 0.0 => 3.2,
            ("auroc", _) if self.shift != 0.0 => 1.85,
            ("r2", _) => 3.8,
            ("rmse", _) => 3.0,
            ("average-precision", _) => 2.8,
            ("accuracy", _) => 1.2,
            (_, Kind::Labels) => 2.4,
            ("specificity", _) if self.classes > 2 => 2.3,
            ("precision" | "f1" | "f1-macro", _) if self.classes > 2 => 1.9,
            ("cer", _) => 2.3,
            ("log-loss" | "auroc" | "wer", _) => 1.65,
            _ => 1.5,
        })
    }

    /// The study of a metric with the default choices of a task. Its population is always the same.
    ///
    /// # Errors
    /// The metric does not apply to the scenario.
    pub fn study(&self, metric: &'static Definition) -> Result<Study, StudyError> {
        self.study_with(metric, metric.can_be_paired())
    }

    /// The same with or without paired sums.
    ///
    /// # Errors
    /// As [`Self::study`].
    pub fn study_with(&self, metric: &'static Definition, is_paired: bool) -> Result<Study, StudyError> {
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        let mut draw =
            |from: Self, records: u32| Vec::from_iter((0..records).map(|_| from.record(&mut rng).to_vec()));
        let distortion = (self.distortion.0, self.distortion.1 + self.shift);
        let (public, rows) = (
            draw(Self { distortion, ..*self }, PUBLIC_RECORDS),
            draw(*self, POPULATION),
        );
        let design = Design {
            metric,
            setting: self.setting(),
            public: if self.has_public_records { &public } else { &[] },
            is_paired,
            caps: Caps {
                error_max_micro: None,
                person_rows: self.person_rows.filter(|_| is_paired),
            },
            slices: 1,
        };
        Study::new(&design, &rows)
    }
}
