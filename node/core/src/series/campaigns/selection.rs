//! The selection round of an improvement campaign: its terms, and its verdict as the API shows it.

use fieldmark_api::boards::{Estimate, Fixed};
use fieldmark_api::campaigns::{MetricChange, Outcome, SelectionDecision, SelectionVerdict};
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::gradient;
use fieldmark_fl::holdout::{self, Bounded, Compared, Decision, Selection};
use fieldmark_ledger::batch as ledger_batch;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_protocol::campaign::{Campaign, Improvement, Loss};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{ColumnLevels, IMPROVEMENT_VERSION, Step, held_out_max};
use fieldmark_protocol::trust::TrustPolicy;

use super::ComposeError;
use crate::aggregation::course::{self, Course};
use crate::aggregation::jobs::gradient_shape;
use crate::aggregation::params;
use crate::views::board;
use crate::views::verdict::named;

/// Turns an additive or head campaign into an improvement of its base. A selection round replaces the comparison, at its ε and δ.
///
/// # Errors
/// [`ComposeError`] if the selection fits no report, or no noise keeps its promise.
pub fn with_selection(
    mut campaign: Campaign,
    columns: Vec<ColumnLevels>,
    classes: Vec<String>,
) -> Result<Campaign, ComposeError> {
    let task = &mut campaign.round;
    task.version = task.version.max(IMPROVEMENT_VERSION);
    if let Some(Step::Round(round)) = task.training.as_mut().map(|training| &mut training.step) {
        round.rounds = round.rounds.saturating_add(1);
    }
    let steps = task.round().map_or(0, |round| round.steps);
    let length = holdout::length(classes.len());
    // A report with more held-out records is scaled down, so that none of them displaces another.
    let norm_max = gradient::norm_max(1.0, held_out_max(task.statistics.records_max), steps);
    let shape = gradient_shape(length, norm_max, steps).ok_or(ComposeError::Length { length })?;
    let promised = (campaign.comparison.epsilon(), campaign.comparison.delta());
    campaign.comparison =
        params::promise_for(&task.statistics.extra, promised, shape.l2_sensitivity_squared())?;
    campaign.improvement = Some(Improvement {
        columns,
        classes,
        selection_length: length,
        selection_norm_max: norm_max,
    });
    Ok(campaign)
}

/// The verdict of an improvement campaign, once all its sums are on this node.
pub(super) fn verdict(
    store: &dyn Read,
    view: &CampaignView,
    course: &Course,
    trust: &TrustPolicy,
) -> Result<Option<SelectionVerdict>, StoreError> {
    if let Some(improvement) = &view.campaign.improvement
        && let Some(step) = course.released.last().map(|round| &round.task)
        && let Some(finished) = course::finished(store, view, step.id)?
        && let Some(selection) = finished.selection
    {
        let omitted = selection.omitted.map(board::record_share);
        let recalls = improvement.classes.iter().zip(&selection.recalls);
        return Ok(Some(SelectionVerdict {
            kept: selection.kept(),
            decision: match selection.decision {
                Decision::Kept => SelectionDecision::Kept,
                Decision::TooFewRecords => SelectionDecision::TooFewRecords,
                Decision::NoSignificantGain => SelectionDecision::NoSignificantGain,
                Decision::LowersRecall => SelectionDecision::LowersRecall,
                Decision::LowersAccuracy => SelectionDecision::LowersAccuracy,
            },
            records: to_u64(selection.records.round()),
            metrics: metrics(&selection, view.campaign.loss),
            recalls: recalls
                .filter_map(|(class, recall)| recall.map(|recall| compared(class, recall, true)))
                .collect(),
            unmatched: omitted.filter(|_| view.campaign.loss == Loss::CrossEntropy),
            clipped: omitted.filter(|_| view.campaign.loss == Loss::SquaredError),
            is_below_chance: omitted.is_some() && is_below_chance(&selection),
            parent: named(store, finished.lesson.base)?,
            task: step.id,
            trusted: board::ranks(store, trust, step, &ledger_batch::batch(store, step.batch())?)?,
        }));
    }
    Ok(None)
}

/// Whether a classifier's accuracy is below that of a uniform guess, and so is its mean recall if all classes have one.
fn is_below_chance(selection: &Selection) -> bool {
    let classes = selection.recalls.len() as f64;
    let recalls = selection
        .recalls
        .iter()
        .map(|recall| Some(recall.as_ref()?.parent.high));
    let is_low = |accuracy: Compared| accuracy.parent.high * classes < 1.0;
    classes > 1.0
        && selection.headline.is_some_and(is_low)
        && recalls.sum::<Option<f64>>().is_none_or(|sum| sum < 1.0)
}

fn metrics(selection: &Selection, loss: Loss) -> Vec<MetricChange> {
    // In the target's squared unit, a change is unreadable and can exceed the range of fixed-point numbers.
    let error = selection
        .headline
        .map(|headline| headline.parent.value)
        .filter(|error| loss == Loss::SquaredError && *error > 0.0);
    let unit = error.map_or(1.0, |error| error * error);
    let name = match loss {
        Loss::CrossEntropy if selection.is_class_weighted => "clipped class-weighted log-loss",
        Loss::CrossEntropy => "clipped log-loss",
        Loss::SquaredError if error.is_some() => "clipped squared error / parent's MAE²",
        Loss::SquaredError => "clipped squared error",
    };
    let decisive = selection.loss_change.map(|Bounded { value, low, high }| {
        let [value, low, high] = [value, low, high].map(|end| end / unit);
        change(name, Bounded { value, low, high }, false)
    });
    let headline = selection.headline.map(|headline| match loss {
        Loss::CrossEntropy => compared("accuracy", headline, true),
        Loss::SquaredError if selection.omitted.is_some_and(|share| share.is_significant) => {
            compared("MAE (at least)", headline, false)
        }
        Loss::SquaredError => compared("MAE", headline, false),
    });
    decisive.into_iter().chain(headline).collect()
}

fn compared(name: &str, metric: Compared, is_higher_better: bool) -> MetricChange {
    MetricChange {
        parent: Some(estimate(metric.parent)),
        candidate: Some(estimate(metric.corrected)),
        ..change(name, metric.change, is_higher_better)
    }
}

fn change(name: &str, difference: Bounded, is_higher_better: bool) -> MetricChange {
    let outcome = if (difference.low..=difference.high).contains(&0.0) {
        Outcome::NoSignificantDifference
    } else if (difference.low > 0.0) == is_higher_better {
        Outcome::Better
    } else {
        Outcome::Worse
    };
    MetricChange {
        name: name.to_owned(),
        parent: None,
        candidate: None,
        difference: estimate(difference),
        outcome,
    }
}

fn estimate(bounded: Bounded) -> Estimate {
    let [value, lo, hi] = [bounded.value, bounded.low, bounded.high].map(Fixed::from_f64);
    Estimate { value, lo, hi }
}
