//! The sum of a released batch together with the variance of its noise.

use fieldmark_fl::interval::{Release, ReleaseError};
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::batch::{BatchView, Phase};
use fieldmark_protocol::task::Task;

use super::params::{noises, noises_of, schema_params};
use super::reveal;

/// `None` for a campaign's round, before the release, or if the sum does not fit the task or is refused.
pub(crate) fn noisy_sum(task: &Task, batch: &BatchView) -> Option<Release> {
    let sums = reveal::group_sums(task, batch)
        .filter(|_| batch.phase == Phase::Released && task.round().is_none())?;
    release(task, &Schema::new(&schema_params(task)).ok()?, &sums).ok()
}

/// The release with these sums of its groups. If those are sites, its scores are means within them.
pub(crate) fn release(task: &Task, schema: &Schema, sums: &[Vec<i128>]) -> Result<Release, ReleaseError> {
    let sigma_squared = task.privacy.sigma_squared;
    match task.is_per_site() {
        true => {
            let variance = u128::from(sigma_squared) * u128::from(noises_of(task, 1));
            Release::of_sites(schema, sums, variance)
        }
        false => Release::new(schema, &reveal::total(sums), sigma_squared, noises(task)),
    }
}
