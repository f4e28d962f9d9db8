//! A campaign's rounds without cryptography, with honest and hostile companies.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::stage::Company;
use super::{Scenario, Settings};
use crate::gradient::{Shape, norm_max, steps_for};
use crate::head::kernel::norm;
use crate::head::model::Model;
use crate::head::{Example, HeadError, HeadTraining, Linear, Objective, Start, noise, score};
use crate::noise::{DiscreteGaussian, Ratio};
use crate::privacy::{Delta, Epsilon, PrivacyError, rho_limit};
use crate::synthetic::Draws;
use crate::training::Recipe;

/// What a hostile company sends, at the largest norm that is accepted. It knows the honest companies' sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attack {
    /// The opposite of the honest sum.
    Opposite,
    /// The same, spent on a tenth of the outputs.
    Focused,
    /// Whatever raises the first output's bias.
    Bias,
}

impl Attack {
    pub(super) const ALL: [Self; 3] = [Self::Opposite, Self::Focused, Self::Bias];

    fn report(self, honest: &[f64], width: usize, is_first: bool, shape: Shape) -> Vec<f64> {
        let focus = (honest.len() / width).div_ceil(10) * width;
        let entry = |(at, value): (usize, &f64)| match self {
            Self::Opposite => -value,
            Self::Focused if at < focus => -value,
            // Sums are added to the parameters, and gradients are subtracted.
            Self::Bias if at + 1 == width && is_first => 1.0,
            Self::Bias if at + 1 == width => -1.0,
            Self::Focused | Self::Bias => 0.0,
        };
        let direction: Vec<f64> = honest.iter().enumerate().map(entry).collect();
        let factor = f64::from(shape.norm_max()) / norm(&direction).max(1e-9);
        direction.iter().map(|value| (value * factor).trunc()).collect()
    }
}

struct Round {
    shape: Shape,
    sigma_squared: u64,
}

/// The public parameters of a campaign.
pub(super) struct Campaign {
    scenario: Scenario,
    recipe: Recipe,
    start: Start,
    rounds: Vec<Round>,
}

/// The outcome of [`Campaign::estimate`].
pub(super) struct Estimate {
    pub(super) joint: Model,
    /// For each round, the mean norm of an honest company's sum, in the unit of [`Settings::bounds`].
    pub(super) norms: Vec<f64>,
}

impl Campaign {
    pub(super) fn new(
        scenario: &Scenario,
        epsilon: f64,
        settings: &Settings,
        base: &Model,
    ) -> Result<Self, HeadError> {
        let too_large = HeadError::TooLarge {
            outputs: base.outputs(),
            dimension: base.width - 1,
        };
        let length = u32::try_from(base.parameters.len()).unwrap_or(u32::MAX);
        let steps = steps_for(length);
        let shape = |bound: f64| {
            Shape::new(length, norm_max(bound, scenario.records, steps), steps)
                .ok_or_else(|| too_large.clone())
        };
        if settings.rounds == 0 || settings.bounds.len() != settings.rounds as usize {
            return Err(HeadError::Invalid(
                "a campaign needs at least one round, and one bound per round",
            ));
        }
        let limit = rho_limit(Epsilon::new(epsilon)?, Delta::new(scenario.delta)?)
            .for_reports(scenario.plans_by_size);
        let l2_squared = shape(0.0)?.l2_sensitivity_squared();
        let variances = noise(limit, l2_squared, settings.rounds, settings.sums_share)?;
        let mut rounds = Vec::with_capacity(variances.len());
        for (bound, sigma_squared) in settings.bounds.iter().zip(variances) {
            let shape = shape(*bound)?;
            rounds.push(Round { shape, sigma_squared });
        }
        Ok(Self {
            scenario: *scenario,
            recipe: Recipe {
                clip: settings.clip,
                learning_rate: settings.learning_rate,
                records: scenario.pooled(),
                rounds: settings.rounds,
                steps,
            },
            start: Start {
                objective: scenario.objective,
                scale: settings.scale,
                prior: settings.prior,
            },
            rounds,
        })
    }

    /// Runs all rounds. `honest` gives the sum of the honest reports, and `perturb` adds the committee's noise for one
    /// aggregator's σ², both in steps. `hostile` is an attack and the number of companies that send it.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "sums of reports are far below 2¹²⁷"
    )]
    fn run(
        &self,
        base: &Linear,
        hostile: Option<(Attack, u32)>,
        mut honest: impl FnMut(&HeadTraining, Shape) -> Vec<f64>,
        mut perturb: impl FnMut(&mut [f64], u64) -> Result<(), HeadError>,
    ) -> Result<Linear, HeadError> {
        let mut training = HeadTraining::new(self.recipe, self.start, base);
        for (number, round) in self.rounds.iter().enumerate() {
            let mut sum = honest(&training, round.shape);
            if let Some((attack, companies)) = hostile {
                let report = attack.report(&sum, base.dimension() + 1, number == 0, round.shape);
                for (sum, value) in sum.iter_mut().zip(report) {
                    *sum += f64::from(companies) * value;
                }
            }
            perturb(&mut sum, round.sigma_squared)?;
            let released: Vec<i128> = sum.iter().map(|value| value.round() as i128).collect();
            training.step(&released);
        }
        Ok(training.result())
    }

    /// A quick run with floating-point sums and normal noise. The stand-ins' sums are scaled up to the scenario's companies and
    /// records. With an attack, one company is hostile.
    pub(super) fn estimate(
        &self,
        (base, companies): (&Model, &[Company]),
        attack: Option<Attack>,
        seed: u64,
    ) -> Result<Estimate, HeadError> {
        let (scenario, hostile) = (&self.scenario, u8::from(attack.is_some()));
        let companies = companies.get(usize::from(hostile)..).unwrap_or_default();
        let count = companies.len().max(1) as f64;
        let weight = f64::from(scenario.companies.saturating_sub(hostile.into())) / count;
        let mut norms = Vec::new();
        let honest = |training: &HeadTraining, shape: Shape| {
            let (steps, mut total, mut mean_norm) = (f64::from(shape.steps()), vec![0.0; shape.len()], 0.0);
            for company in companies {
                let sum = training.estimate(&company.training);
                let growth = scenario.training() as f64 / company.training.len().max(1) as f64;
                let length = growth * norm(&sum);
                mean_norm += length / count / f64::from(scenario.records);
                let factor = weight * growth * steps.min(f64::from(shape.norm_max()) / length);
                for (total, value) in total.iter_mut().zip(sum) {
                    *total += factor * f64::from(value);
                }
            }
            norms.push(mean_norm);
            total
        };
        let mut draws = Draws::seeded(seed);
        let perturb = |sum: &mut [f64], sigma_squared: u64| -> Result<(), HeadError> {
            let deviation = (sigma_squared as f64 * f64::from(scenario.aggregators)).sqrt();
            for value in sum {
                *value += deviation * draws.normal();
            }
            Ok(())
        };
        let hostile = attack.map(|attack| (attack, 1));
        let joint = self.run(&base.linear(), hostile, honest, perturb)?;
        let joint = Model::of(scenario.objective, &joint);
        Ok(Estimate { joint, norms })
    }
}

/// Runs a campaign without cryptography, but with the real reports and exact noise. `companies` hold the features of their
/// training records.
///
/// The first `hostile` companies send an attack instead, at the largest accepted norm in every round: the opposite of the
/// others' sum, the same on a tenth of the outputs, or a push on one bias. The result is that of the attack with the worst
/// score on all companies' records.
///
/// # Errors
/// The scenario, ε or the settings are out of range, or the head is too large.
pub fn rehearse(
    scenario: &Scenario,
    epsilon: f64,
    settings: &Settings,
    base: &Linear,
    companies: &[Vec<Example>],
    hostile: u32,
) -> Result<Linear, HeadError> {
    scenario.check()?;
    let objective = scenario.objective;
    let campaign = Campaign::new(scenario, epsilon, settings, &Model::of(objective, base))?;
    let run = |attack: Option<Attack>| {
        let honest = |training: &HeadTraining, shape: Shape| {
            let mut total = vec![0.0; shape.len()];
            for examples in companies.iter().skip(hostile as usize) {
                for (total, value) in total.iter_mut().zip(training.report(shape, examples)) {
                    *total += value as f64;
                }
            }
            total
        };
        let mut rng = ChaCha20Rng::seed_from_u64(scenario.seed);
        let perturb = |sum: &mut [f64], sigma_squared: u64| -> Result<(), HeadError> {
            let noise =
                DiscreteGaussian::new(Ratio::from(sigma_squared)).map_err(|_| PrivacyError::NoNoise)?;
            for value in sum {
                let draws = (0..scenario.aggregators).map(|_| noise.sample(&mut rng));
                *value += draws.sum::<i128>() as f64;
            }
            Ok(())
        };
        campaign.run(base, attack.map(|attack| (attack, hostile)), honest, perturb)
    };
    if hostile == 0 {
        return run(None);
    }
    let sign = if objective == Objective::Classes {
        -1.0
    } else {
        1.0
    };
    let mut worst = (f64::NEG_INFINITY, base.clone());
    for attack in Attack::ALL {
        let joint = run(Some(attack))?;
        let scores = companies
            .iter()
            .map(|examples| score(objective, &joint, examples));
        let harm = sign * scores.sum::<f64>();
        if harm > worst.0 {
            worst = (harm, joint);
        }
    }
    Ok(worst.1)
}
