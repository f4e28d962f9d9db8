//! Campaigns that improve a published model: their defaults, their forecast and their verdict.

use fieldmark_protocol::campaign::{Campaign, Improvement};
use fieldmark_protocol::task::{ConditionFamily, Measure, SelectionUnits, Task};

use crate::findings::ConditionScore;
use crate::head::last_layer;
use crate::holdout::{self, Selection, Selector};
use crate::rehearsal::Noise;
use crate::table::{Scenario, Setup, TableTraining};

/// The default number of training rounds, which includes the histograms and not the selection.
pub const ROUNDS: u32 = 15;
/// The default ε of the training rounds, and of the selection.
pub const EPSILON: f64 = 4.0;
/// The default of [`Setup::learning_rate`].
pub const LEARNING_RATE: f64 = 0.5;

/// The length of a report to the selection of a campaign with this first round.
#[must_use]
pub fn selection_length(terms: &Improvement, round: &Task) -> u32 {
    match round.version.has_public_selection() {
        _ if round.statistics.extra.structure().is_some() => holdout::metric::LENGTH,
        true => holdout::current_length(terms.classes.len(), terms.tested().count()),
        false => holdout::length(terms.classes.len()),
    }
}

/// The units of the selection of a table model or a classifier's last layer, from the sums of all training rounds. `None` for other campaigns.
#[must_use]
pub fn units(campaign: &Campaign, training: &[Vec<i128>]) -> Option<SelectionUnits> {
    if campaign.round.statistics.extra.structure().is_some() {
        return None;
    }
    if let Some(setup) = last_layer::Setup::of(campaign) {
        let trained = setup.trained_classes(training.first()?);
        return Some(Selector::new(setup.classes, None).with_classes(trained).units());
    }
    TableTraining::new(&Setup::of(campaign).ok()?, training).selection_units()
}

/// The verdict, from the sums of the training rounds and that of the selection. `None` unless the campaign is an improvement.
#[must_use]
pub fn selection(campaign: &Campaign, training: &[Vec<i128>], sum: &[i128]) -> Option<Selection> {
    read(campaign, units(campaign, training), sum)
}

/// The same from the selection's [`units`]. Its decision depends only on their classes.
#[must_use]
pub fn read(campaign: &Campaign, units: Option<SelectionUnits>, sum: &[i128]) -> Option<Selection> {
    let (task, terms) = (&campaign.round, campaign.method.improvement()?);
    let range = task.statistics.extra.target_range.map(|range| range.ends());
    let variance = campaign.comparison.sigma_squared as f64 * task.committee.len() as f64;
    let steps = task.round()?.steps;
    let noise = variance.sqrt() / f64::from(steps);
    if task.statistics.extra.structure().is_some() {
        return Some(holdout::metric::read(sum, steps, noise));
    }
    let mut selector = units
        .into_iter()
        .fold(Selector::new(terms.classes.len(), range), Selector::with_units);
    selector.counts_omissions = task.statistics.extra.counts_omissions();
    selector.findings = terms.tested().count();
    selector.accepts_accuracy_gain = terms.accepts_accuracy_gain;
    selector.prefers_whole = campaign.method.last_layer().is_some();
    Some(selector.read(sum, steps, noise))
}

/// The variance of the noise in a selection, in squared clip norms. `None` if ε or δ is out of range.
fn noise_variance(scenario: &Scenario) -> Option<f64> {
    const SENSITIVITY_SQUARED: u64 = 1 << 20;
    let noise = Noise::calibrated(SENSITIVITY_SQUARED, scenario.epsilon, scenario.delta, 1).ok()?;
    Some(noise.sigma_squared as f64 * f64::from(scenario.aggregators) / SENSITIVITY_SQUARED as f64)
}

/// About the fall in log-loss that gets a version four times in five. For a regressor, twice that is the relative fall in the
/// mean squared error. `None` if ε or δ is out of range.
#[must_use]
pub fn detectable_gain(scenario: &Scenario) -> Option<f64> {
    let held_out = (f64::from(scenario.companies) * f64::from(scenario.records) / 5.0).max(1.0);
    // The variance of a record's change and the square of its clip both grow with the gain. The factors are from simulations.
    Some((12.0 + 1_500.0 * noise_variance(scenario)? / held_out) / held_out)
}

/// About the fewest records of all companies together with which a selection gives any verdict.
#[must_use]
pub fn records_needed(scenario: &Scenario, is_regression: bool) -> Option<f64> {
    let mut selector = Selector::new(2, is_regression.then_some((0.0, 1.0)));
    selector.findings = 1;
    // One record in five is held out.
    Some(5.0 * selector.records_needed(noise_variance(scenario)?.sqrt()))
}

/// Whether a correction can help where a model fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A column's level whose errors lean one way, or a class of a head.
    Likely,
    /// The finding does not show whether it can.
    Possible,
    /// The errors have no significant direction, so nothing suggests that a shift helps. None is measured beyond two classes.
    Hard,
    /// The correction has no parameter for it, as for a language that a frozen backbone does not know.
    Unreachable,
}

/// What the correction of a table model, or else of a head, can do about a finding in this family.
#[must_use]
pub fn reach(finding: &ConditionScore, family: &ConditionFamily, is_table: bool) -> Reach {
    match family {
        ConditionFamily::Column(_) if is_table => finding.direction.map_or(Reach::Hard, |_| Reach::Likely),
        ConditionFamily::Range {
            measure: Measure::Column(_),
            ..
        } => Reach::Possible,
        ConditionFamily::Language(_) | ConditionFamily::LanguageOrUnknown(_) => Reach::Unreachable,
        _ if is_table && !family.is_class() => Reach::Unreachable,
        _ if !is_table && family.is_class() => Reach::Likely,
        _ => Reach::Possible,
    }
}
