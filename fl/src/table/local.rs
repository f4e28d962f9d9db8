//! A campaign's rounds on one machine: with simulated noise to rehearse it, and without noise for a company's own model.

use super::{Layout, Model, RECORD_BOUND, Rows, STATISTICS_SHARE, Setup, TableError, TableTraining};
use crate::cast::to_u32;
use crate::gradient::{self, RECORDS_MAX, Shape};
use crate::head::{self, Label};
use crate::privacy::{Delta, Epsilon, rho_limit};
use crate::synthetic::Draws;

/// The default of [`Setup::learning_rate`].
const LEARNING_RATE: f64 = 0.5;
/// The fewest and the most rounds of a plan.
const ROUNDS: (u32, u32) = (16, 60);
/// The rounds of a local model.
const LOCAL_ROUNDS: u32 = 100;
/// The factors on the learning rate among which [`fit`] chooses.
const STRENGTHS: [f64; 4] = [0.02, 0.06, 0.2, LEARNING_RATE];
/// The folds of its cross-validation, and the most persons in them.
const VALIDATION: (usize, usize) = (4, 20_000);

/// The size of a planned campaign.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scenario {
    /// The number of companies.
    pub companies: u32,
    /// The records of each, including those that are held out.
    pub records: u32,
    /// The size of the committee.
    pub aggregators: u32,
    /// ε of all rounds together.
    pub epsilon: f64,
    /// Their δ.
    pub delta: f64,
}

impl Scenario {
    /// The rounds of an additive campaign. More records support larger effects, which take more rounds to reach.
    #[must_use]
    pub fn rounds(&self) -> u32 {
        let size = f64::from(self.companies) * f64::from(self.records) * self.epsilon.min(4.0);
        to_u32(size.sqrt() / 3.5).clamp(ROUNDS.0, ROUNDS.1)
    }

    /// The terms of its campaign with default settings.
    ///
    /// # Errors
    /// The layout does not fit a report, or ε or δ is out of range.
    pub fn setup(&self, layout: &Layout, rounds: u32) -> Result<Setup, TableError> {
        let length = layout.length(rounds)?;
        let steps = gradient::steps_for(length);
        let l2_squared = Shape::new(length, steps, steps).map_or(0, Shape::l2_sensitivity_squared);
        let variances = || {
            head::noise(
                rho_limit(Epsilon::new(self.epsilon)?, Delta::new(self.delta)?),
                l2_squared,
                rounds,
                STATISTICS_SHARE,
            )
        };
        let variances = variances().map_err(TableError::new)?;
        let variance = |round: usize| variances.get(round).map_or(0.0, |variance| *variance as f64);
        Ok(Setup {
            layout: layout.clone(),
            rounds,
            steps,
            records_max: self.records,
            learning_rate: LEARNING_RATE,
            noise: [0, 1]
                .map(|round| (variance(round) * f64::from(self.aggregators)).sqrt() / f64::from(steps)),
        })
    }
}

/// The result of a campaign among sites with these training rows, from real reports and simulated noise.
#[must_use]
pub fn rehearse(setup: &Setup, sites: &[Rows], seed: u64) -> Model {
    run(setup, (sites, 1.0), None, seed)
}

/// The same where each row stands for `weight` rows, and perhaps from the effects of another model.
#[expect(clippy::cast_possible_truncation, reason = "released sums are integers")]
pub(super) fn run(setup: &Setup, (sites, weight): (&[Rows], f64), start: Option<&Model>, seed: u64) -> Model {
    let (mut training, mut draws) = (TableTraining::new(setup, &[]), Draws::seeded(seed));
    let (length, [first, later]) = (setup.layout.length(setup.rounds).unwrap_or(0), setup.noise);
    for round in 0..setup.rounds {
        let (bound, noise) = if round == 0 {
            (1.0, first)
        } else {
            (RECORD_BOUND / weight, later)
        };
        let norm_max = gradient::norm_max(bound, setup.records_max, setup.steps);
        let Some(shape) = Shape::new(length, norm_max, setup.steps) else {
            break;
        };
        let mut sums = Vec::from_iter((0..length).map(|_| draws.normal() * noise * f64::from(setup.steps)));
        for site in sites {
            let pairs = sums.iter_mut().zip(training.report(shape, site));
            pairs.for_each(|(sum, value)| *sum += value as f64 * weight);
        }
        training.step(&Vec::from_iter(sums.iter().map(|sum| sum.round() as i128)));
        if let (0, Some(descent), Some(start)) = (round, &mut training.descent, start) {
            descent.start.clone_from(start);
        }
    }
    training.result()
}

/// The terms of training at one site, without noise.
pub(super) fn alone(layout: &Layout) -> Setup {
    Setup {
        layout: layout.clone(),
        rounds: LOCAL_ROUNDS,
        steps: gradient::STEPS,
        records_max: RECORDS_MAX,
        learning_rate: LEARNING_RATE,
        noise: [0.0; 2],
    }
}

/// The model that predicts the class balance of local rows, or about their mean.
#[must_use]
pub fn fit_constant(layout: &Layout, rows: &Rows) -> Model {
    rehearse(
        &Setup {
            rounds: 1,
            ..alone(layout)
        },
        std::slice::from_ref(rows),
        0,
    )
}

/// A model of local rows, without privacy. Cross-validation chooses its regularisation, and whether it starts from `towards`.
#[must_use]
pub fn fit(layout: &Layout, rows: &Rows, towards: Option<&Model>) -> Model {
    let train = |rows: &Rows, (start, learning_rate)| {
        run(
            &Setup {
                learning_rate,
                ..alone(layout)
            },
            (std::slice::from_ref(rows), 1.0),
            start,
            0,
        )
    };
    let ((folds, most), mut draws) = (VALIDATION, Draws::seeded(0));
    let some = rows.select(layout, |_| {
        draws.uniform() * (rows.persons.len() as f64) < most as f64
    });
    let split =
        |fold| [false, true].map(|is_test| some.select(layout, |person| (person % folds == fold) == is_test));
    let splits = Vec::from_iter((0..folds).map(split));
    let validated = |choice| {
        let losses = splits
            .iter()
            .map(|[training, test]| loss(layout, &train(training, choice), test));
        (losses.sum::<f64>(), choice)
    };
    let starts = towards.map(Some).into_iter().chain([None]);
    let choices = starts.flat_map(|start| STRENGTHS.map(|strength| (start, strength)));
    let best = choices
        .map(validated)
        .min_by(|one, other| one.0.total_cmp(&other.0));
    train(rows, best.map_or((towards, LEARNING_RATE), |(_, choice)| choice))
}

/// The summed log-loss or squared error.
pub(super) fn loss(layout: &Layout, model: &Model, rows: &Rows) -> f64 {
    let of_row = |((cells, label), weight): ((&[u16], Option<Label>), f64)| {
        let predicted = model.predict(layout, cells);
        Some(
            weight
                * match label? {
                    Label::Class(class) => -libm::log(f64::from(*predicted.get(class)?)),
                    Label::Value(value) => (f64::from(*predicted.first()?) - value).powi(2),
                },
        )
    };
    rows.weighted(usize::MAX).filter_map(of_row).sum()
}
