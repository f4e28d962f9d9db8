//! What a board of a feedback window says besides scores: which window it is, and how much of what counted
//! was never labelled.

use fieldmark_fl::board::count;
use fieldmark_fl::interval::Release;
use fieldmark_protocol::task::{FIELD_SLICE, Task};

use super::{Fixed, InUse, estimate};

/// Nothing for a task that does not recur.
pub(super) fn of_task(task: &Task, sum: Option<&Release>) -> Option<InUse> {
    let recurrence = task.recurrence?;
    let slices = || task.statistics.slices.iter().zip(0u16..);
    // Every request is in `field`. Without that slice, each is in one of the others.
    let field = slices().find(|(name, _)| *name == FIELD_SLICE);
    let covering: Vec<u16> = field.map_or_else(|| slices().map(|(_, at)| at).collect(), |(_, at)| vec![at]);
    let lacking = sum.and_then(|sum| Some(count(&sum.lacking(&covering)?)));
    Some(InUse {
        window: task.window,
        windows: recurrence.windows,
        rate: Fixed(i64::from(recurrence.rate_ppm)),
        unlabelled: lacking.map(|lacking| estimate(lacking.value, lacking.interval)),
    })
}
