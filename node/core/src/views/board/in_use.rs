//! What a board of a feedback window says besides scores: which window it is, and how much of what counted
//! was never labelled.

use fieldmark_fl::board::count;
use fieldmark_fl::interval::Release;
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::task::{FIELD_SLICE, Task};

use super::{Fixed, InUse, estimate};

/// Nothing for a task that does not recur.
pub(super) fn of_task(task: &Task, schema: &Schema, sum: Option<&[i128]>) -> Option<InUse> {
    let recurrence = task.recurrence?;
    let aggregators = crate::aggregation::params::noises(task);
    let slices = || task.statistics.slices.iter().zip(0u16..);
    // Every request is in `field`. Without that slice, each is in one of the others.
    let field = slices().find(|(name, _)| *name == FIELD_SLICE);
    let covering: Vec<u16> = field.map_or_else(|| slices().map(|(_, at)| at).collect(), |(_, at)| vec![at]);
    let unlabelled = || {
        let release = Release::new(schema, sum?, task.privacy.sigma_squared, aggregators).ok()?;
        let lacking = count(&release.lacking(&covering)?);
        Some(estimate(lacking.value, lacking.interval))
    };
    Some(InUse {
        window: task.window,
        windows: recurrence.windows,
        rate: Fixed(i64::from(recurrence.rate_ppm)),
        unlabelled: unlabelled(),
    })
}
