//! The caps of a regressor's next window.
//!
//! The caps follow from released results alone. They change neither the sensitivity nor the cost, so they are not among the terms
//! that a company agrees to.

use fieldmark_fl::cast::to_u32;
use fieldmark_fl::omissions::Omissions;
use fieldmark_ledger::batch;
use fieldmark_ledger::series::Window;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Extra, FIELD_SLICE, LossEncoding, TARGET_MICRO_MAX, TargetRange, Task};

use crate::aggregation::noisy::noisy_sum;

/// Gives `now` the caps of `agreed`, so that the two can be compared. The range of a data contract is a term, and stays.
pub(crate) fn disregard(now: &mut Extra, agreed: &Extra) {
    if now.error_cap().is_none() || agreed.error_cap().is_none() {
        return;
    }
    if agreed.contract.is_none() {
        now.target_range = agreed.target_range;
    }
    if condition_scale(now).and(condition_scale(agreed)).is_some() {
        now.conditions.loss = agreed.conditions.loss;
    }
}

/// Raises the caps of `next` to what the newest result among the `windows` needs. It never lowers one.
pub(crate) fn widen(store: &dyn Read, windows: &[Window], next: &mut Extra) -> Result<(), StoreError> {
    if next.error_cap().is_none() {
        return Ok(());
    }
    for window in windows.iter().rev() {
        let task = &window.task.task;
        let sum = noisy_sum(task, &batch::batch(store, window.task.batch())?);
        if let Some(sum) = sum.filter(|sum| sum.shows_any())
            && let Some(found) = Omissions::of(&sum, &covering_slices(task))
        {
            widen_by(&task.statistics.extra, &found, sum.schema().params().models, next);
            break;
        }
    }
    Ok(())
}

/// The same for the result of a task with so many models, which `measured` describes.
pub(crate) fn widen_by(measured: &Extra, found: &Omissions<'_>, models: u16, next: &mut Extra) {
    let (Some(range), Some(cap), Some(next_cap)) =
        (measured.target_range, measured.error_cap(), next.error_cap())
    else {
        return;
    };
    let factor = found.range_factor();
    if next.contract.is_none() && f64::from(factor) * cap > next_cap {
        next.target_range = Some(widened(range, factor));
    }
    let (Some(scale), Some(width)) = (condition_scale(next), next.error_cap()) else {
        return;
    };
    let needed = (0..models).filter_map(|model| Some(found.condition_cap(model)? * cap));
    let least = condition_scale(measured).map_or(0.0, |scale| f64::from(scale) / 1e6 * cap);
    let raised = to_u32((needed.fold(least, f64::max) / width * 1e6).round());
    next.conditions.loss = LossEncoding::Residual {
        scale_micro: raised.max(scale).min(1_000_000),
    };
}

/// The slices of a series of which each labelled request is in exactly one; none for another task.
pub(crate) fn covering_slices(task: &Task) -> Vec<u16> {
    let slices = || task.statistics.slices.iter().zip(0_u16..);
    // Every request is in `field`. Without that slice, each is in one of the others.
    match slices().find(|(name, _)| *name == FIELD_SLICE) {
        _ if !task.scores_requests() => Vec::new(),
        Some((_, at)) => vec![at],
        None => slices().map(|(_, at)| at).collect(),
    }
}

fn condition_scale(extra: &Extra) -> Option<u32> {
    match extra.conditions.loss {
        LossEncoding::Residual { scale_micro } => Some(scale_micro),
        _ => None,
    }
}

/// Both ends move, because a result does not say at which of them the labels are.
pub(crate) fn widened(range: TargetRange, factor: u32) -> TargetRange {
    let margin = (range.high_micro - range.low_micro).saturating_mul(i64::from(factor) - 1) / 2;
    TargetRange {
        low_micro: range.low_micro.saturating_sub(margin).max(-TARGET_MICRO_MAX),
        high_micro: range.high_micro.saturating_add(margin).min(TARGET_MICRO_MAX),
    }
}

#[cfg(test)]
mod tests;
