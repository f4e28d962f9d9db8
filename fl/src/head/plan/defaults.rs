//! Rules of thumb for the settings, fitted to MiniLM features of BANKING77 with 2, 10 and 77 classes and a regression target.

use super::stage::Stage;
use super::{Scenario, Settings};
use crate::gradient::{LENGTH_MAX, NORM_MAX, steps_for};
use crate::head::model::BIAS_INPUT;
use crate::head::{Objective, dimension_max, embedding};
use crate::privacy::{Delta, Epsilon, rho_limit};

const DIMENSIONS: [u32; 10] = [8, 16, 24, 32, 48, 64, 96, 128, 192, 256];
/// Numbers of rounds, each with the first round's fraction of the budget.
pub(super) const SUMS_ONLY: (u32, f64) = (1, 1.0);
pub(super) const SHORT: (u32, f64) = (9, 0.5);
pub(super) const LONG: (u32, f64) = (17, 0.3);
pub(super) const DESCENT: (u32, f64) = (33, 0.05);
/// No gradient of a classifier is longer: √2 for softmax − label, times the norm of the features and [`BIAS_INPUT`]. A lower clip norm
/// needs less noise, but shrinks mainly the gradients of a rare class.
const UNCLIPPED: f64 = 1.5;
const RECORDS_PER_FEATURE: f64 = 8.0;
/// One regression target needs about as much signal as this many classes.
const REGRESSION_CLASSES: f64 = 20.0;

/// All training records over the committee's noise per entry, in clip norms, if the whole budget were spent at once.
fn precision(scenario: &Scenario, epsilon: f64) -> f64 {
    let rho = match (Epsilon::new(epsilon), Delta::new(scenario.delta)) {
        (Ok(epsilon), Ok(delta)) => rho_limit(epsilon, delta)
            .for_reports(scenario.plans_by_size)
            .value(),
        _ => 0.0,
    };
    f64::from(scenario.pooled()) * (2.0 * rho / f64::from(scenario.aggregators)).sqrt()
}

/// The signal-to-noise ratio of one class sum.
pub(super) fn signal(scenario: &Scenario, epsilon: f64) -> f64 {
    let classes = match scenario.objective {
        Objective::Classes => scenario.outputs as f64,
        Objective::Value { .. } => REGRESSION_CLASSES,
    };
    precision(scenario, epsilon) / classes
}

/// The dimensions to try, the most promising first.
pub(super) fn dimensions(scenario: &Scenario, epsilon: f64, inputs: usize) -> Vec<usize> {
    let most = inputs.min(dimension_max(scenario.outputs));
    if let Some(dimension) = scenario.dimension {
        return vec![dimension.min(most)];
    }
    // Even without noise, few records determine only few features.
    let determined = f64::from(scenario.pooled()) / RECORDS_PER_FEATURE;
    let ideal = (15.0 * signal(scenario, epsilon).sqrt()).min(determined);
    let ideal = ideal.clamp(1.0, most as f64);
    let distance = |dimension: &usize| libm::log(*dimension as f64 / ideal).abs();
    let mut dimensions: Vec<usize> = DIMENSIONS.iter().map(|step| (*step as usize).min(most)).collect();
    dimensions.dedup();
    dimensions.sort_by(|one, other| distance(one).total_cmp(&distance(other)));
    dimensions.truncate(3);
    dimensions
}

/// The scale of the sums when the base head gets no weight.
pub(super) fn full_scale(scenario: &Scenario, stage: &Stage) -> f64 {
    match scenario.objective {
        Objective::Classes => (2.0 + 3.0 * (scenario.outputs as f64).sqrt()).min(15.0),
        Objective::Value { .. } => 1.0 / stage.curvature,
    }
}

/// Class sums count alike whatever their size, which overstates a rare class. They are therefore used only where they are needed.
pub(super) fn settings(scenario: &Scenario, epsilon: f64, stage: &Stage) -> Settings {
    if stage.may_have_rare_class && (scenario.outputs == 2 || signal(scenario, epsilon) >= 200.0) {
        descent(scenario, epsilon, stage)
    } else {
        from_sums(scenario, epsilon, stage)
    }
}

/// Unclipped gradient descent: from a base that was trained on labels, or else from the class counts of the first round.
pub(super) fn descent(scenario: &Scenario, epsilon: f64, stage: &Stage) -> Settings {
    let ((rounds, sums_share), is_trained) = (DESCENT, stage.cast.is_some());
    Settings {
        rounds,
        sums_share,
        clip: UNCLIPPED,
        learning_rate: rate(scenario, stage.curvature, 0.002 * precision(scenario, epsilon)),
        scale: if is_trained { 0.01 } else { 0.5 },
        prior: f64::from(u8::from(is_trained)),
        bounds: bounds(scenario, rounds),
    }
}

/// The settings of a campaign that improves a published head, from public facts alone.
///
/// Descent starts from that head: the first round, in which features are computed, has the least weight that a campaign
/// allows. The steps are as long as the noise permits, and the selection shortens them if they overshoot.
#[must_use]
pub fn improving(scenario: &Scenario, epsilon: f64) -> Settings {
    let rounds = 7;
    let (clip, sums_share) = match (scenario.objective, scenario.outputs) {
        // Among few classes, clipping would favour the majority.
        (Objective::Classes, ..=10) => (UNCLIPPED, 0.01),
        (Objective::Classes, _) => (0.5, 0.01),
        // The first round adds the mean residual to the bias.
        (Objective::Value { .. }, _) => (0.5, 0.1),
    };
    // The projection leaves the first feature a few times the mean variance.
    let curvature = (6.0 / scenario.dimension.unwrap_or(1) as f64).min(1.0);
    Settings {
        rounds,
        sums_share,
        clip,
        learning_rate: rate(scenario, curvature, 0.015 / clip * precision(scenario, epsilon)),
        scale: 1e-6,
        prior: 1.0,
        bounds: bounds(scenario, rounds),
    }
}

/// The same for a classifier's own [last layer](crate::head::last_layer): a round of statistics, and 14 of gradients.
#[must_use]
pub fn improving_last_layer(scenario: &Scenario, epsilon: f64) -> Settings {
    let rounds = 15;
    // Of many classes, the companies usually have a few.
    let used = Scenario {
        outputs: scenario.outputs.min(10),
        ..*scenario
    };
    let gradients = bounds(&used, rounds).into_iter().skip(1);
    // The rows of two classes move in opposite directions, so the same step would overshoot, and add more noise.
    let clip = if scenario.outputs == 2 { 0.7 } else { 1.0 };
    let mut rate = 0.01 * precision(scenario, epsilon);
    if scenario.outputs == 2 {
        // A small campaign's steps are too short to overshoot, so they make up for the lower clip.
        rate = rate.max((1.5 * rate).min(12.5));
    }
    Settings {
        rounds,
        sums_share: 0.16,
        clip,
        learning_rate: short(rate.min(30.0)),
        scale: 1.0,
        prior: 1.0,
        bounds: std::iter::once(bound(scenario, 1.0)).chain(gradients).collect(),
    }
}

/// The same for a token classifier. A text's gradient is the sum over its words, and so is nearly always clipped.
#[must_use]
pub fn improving_tagger(scenario: &Scenario, epsilon: f64) -> Settings {
    Settings {
        clip: 1.0,
        learning_rate: short((0.003 * precision(scenario, epsilon)).min(30.0)),
        ..improving_last_layer(scenario, epsilon)
    }
}

/// The same for the matrix of an [embedding model](embedding), whose `dimension` is the number of directions. It takes no steps.
#[must_use]
pub fn improving_embedding(scenario: &Scenario, _epsilon: f64) -> Settings {
    let rounds = embedding::rounds(scenario.dimension.unwrap_or(1));
    let slices = bounds(
        &Scenario {
            outputs: 1,
            ..*scenario
        },
        rounds,
    )
    .into_iter()
    .skip(1);
    Settings {
        rounds,
        sums_share: embedding::CENTRE_SHARE,
        clip: 1.0,
        learning_rate: 1.0,
        scale: 1.0,
        prior: 1.0,
        bounds: std::iter::once(bound(scenario, 1.0)).chain(slices).collect(),
    }
}

/// A learning rate, lowered to one at which descent is stable.
fn rate(scenario: &Scenario, curvature: f64, wanted: f64) -> f64 {
    let stable = match scenario.objective {
        Objective::Classes => 1.25 * scenario.outputs as f64,
        Objective::Value { .. } => 0.7,
    };
    short(wanted.min(stable / curvature.max(f64::from(BIAS_INPUT * BIAS_INPUT))))
}

fn from_sums(scenario: &Scenario, epsilon: f64, stage: &Stage) -> Settings {
    let signal = signal(scenario, epsilon);
    let (rounds, sums_share) = match signal {
        ..18.0 => SUMS_ONLY,
        18.0..200.0 => SHORT,
        _ => LONG,
    };
    // The weight of the noisy sums against what is known without them.
    let trust = signal * signal / (signal * signal + 64.0);
    let informed = f64::from(u8::from(stage.is_informed));
    let full = full_scale(scenario, stage);
    let (clip, scale, prior) = match scenario.objective {
        Objective::Classes => {
            let scale = if stage.is_informed { trust * full } else { full };
            let clip = if stage.may_have_rare_class { UNCLIPPED } else { 0.5 };
            (clip, scale, informed * 0.75 * (1.0 - trust))
        }
        Objective::Value { .. } => (0.25, trust * full, informed),
    };
    Settings {
        rounds,
        sums_share,
        clip,
        learning_rate: rate(
            scenario,
            stage.curvature,
            0.015 / clip.max(0.5) * precision(scenario, epsilon),
        ),
        scale: short(scale),
        prior: (prior * 100.0).round() / 100.0,
        bounds: bounds(scenario, rounds),
    }
}

/// Bounds that honest reports rarely reach.
pub(super) fn bounds(scenario: &Scenario, rounds: u32) -> Vec<f64> {
    let root = (scenario.outputs as f64).sqrt();
    let (sums, gradients) = match scenario.objective {
        Objective::Classes => (0.85 / root, 0.3 / root),
        Objective::Value { .. } => (0.25, 0.15),
    };
    // Sampling alone gives a sum of n records a norm of about √n.
    let sampling = 1.0 / f64::from(scenario.records).sqrt();
    let of_round = |round: u32| match round {
        0 => bound(scenario, libm::hypot(sums, 1.5 * sampling)),
        _ => bound(scenario, libm::hypot(gradients, 0.8 * sampling)),
    };
    (0..rounds).map(of_round).collect()
}

/// The nearest short bound that allows at least one clip norm, and no more than a report can hold.
pub(super) fn bound(scenario: &Scenario, fraction: f64) -> f64 {
    let records = f64::from(scenario.records);
    let most = f64::from(NORM_MAX / steps_for(LENGTH_MAX)) / records;
    // The margins cover the rounding.
    short(fraction.max(1.06 / records).min(0.94 * most).min(1.0))
}

/// Rounds a positive number to two significant digits and at most six decimals.
pub(super) fn short(value: f64) -> f64 {
    let value = value.max(1e-5);
    format!("{value:.1e}").parse().unwrap_or(value)
}
