//! Decides whether the current content of a dataset's file may replace its registered version.

use fieldmark_api::challenges::Mode;
use fieldmark_api::series::JoinKind;
use fieldmark_ledger::tasks;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::consent;
use fieldmark_node_core::series::contributor::{self, State};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;

use crate::datasets::fingerprint;
use crate::home::read_policy;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// The task of a batch and its dataset, if a standing consent to a challenge reports from that dataset's snapshot.
pub(crate) fn followed(node: &NodeHandle, batch: BatchId) -> Option<(Task, Dataset)> {
    let own = contributor::kept(&node.store, batch).ok()??;
    let data = datasets::dataset(&node.store, &own.dataset)
        .ok()?
        .filter(|data| data.snapshot.is_some() && own.campaign.is_none())?;
    let standing = consent::standing(&node.store, &batch.task).ok()??;
    let view = tasks::task(&node.store, &batch.task).ok()??;
    (standing.dataset == data.name).then_some((view.task, data))
}

/// Refuses a version with another schema, and one that would replace the data of a running campaign.
pub(crate) fn check_successor(node: &NodeHandle, before: &Dataset, new: &Dataset) -> Result<(), Failure> {
    let Dataset { name, path, .. } = before;
    if datasets::dataset(&node.store, name)?.as_ref() != Some(before) {
        return Err(conflict(format!(
            "dataset '{name}' was removed or registered again meanwhile; repeat the refresh"
        )));
    }
    let mut all = before.schema.iter().chain(&new.schema);
    let other = all.find(|column| before.schema.contains(column) != new.schema.contains(column));
    // Tables have been put in their registered order. No model takes the columns beside images by position.
    let has_images = new.schema.iter().any(|column| column.kind == "image");
    if !before.schema.is_empty() && before.schema != new.schema && (other.is_some() || !has_images) {
        let what = other.map_or("the order of its columns".to_owned(), |column| {
            format!("column '{}'", column.name)
        });
        return Err(conflict(format!(
            "{path} differs from the schema of dataset '{name}' in {what}; to change the schema, register it with `fieldmark data add`"
        )));
    }
    let consents = consent::list(&node.store)?;
    match consents
        .iter()
        .find(|row| row.follows && row.kind == JoinKind::Campaign && row.dataset == *name)
    {
        Some(row) if !is_same(before, new) => Err(conflict(format!(
            "the rounds of campaign '{}' read one version of dataset '{name}'; wait for its end, or leave it",
            row.name
        ))),
        _ => Ok(()),
    }
}

/// The further conditions on a refresh that nobody watches: the file still has the fingerprint `seen` and looks complete, and
/// neither `task` nor another uncharged one would fail or cost more.
pub(crate) fn check_unattended(
    node: &NodeHandle,
    task: &Task,
    (before, new): (&Dataset, &Dataset),
    seen: blake3::Hash,
) -> Result<(), Failure> {
    if fingerprint::of(&new.path) != seen {
        return Err(conflict("the file is still being written".to_owned()));
    }
    if is_same(before, new) {
        return Ok(());
    }
    if read_policy(node.home.path()).requires_approval() {
        let why =
            "an approval covers one version of the data; refresh it, and join again to request a new one";
        return Err(conflict(why.to_owned()));
    }
    if looks_truncated(&node.home.dataset_secret, before, new) {
        return Err(conflict(shrunk(before, new)));
    }
    for own in contributor::under_way(&node.store)? {
        if own.state == State::Joined && own.dataset == new.name {
            let Some((other, _)) = followed(node, own.batch()) else {
                let why = "another task was joined with the previous version, and has not started";
                return Err(conflict(why.to_owned()));
            };
            check_task(&other, before, new)?;
        }
    }
    check_task(task, before, new)
}

fn check_task(task: &Task, before: &Dataset, new: &Dataset) -> Result<(), Failure> {
    let size = task.statistics.records_max;
    if new.declaration().exceeds(size) && !before.declaration().exceeds(size) {
        return Err(conflict(format!(
            "the data now exceeds the records_max of '{}' ({size}), and a sample of it costs more",
            task.name
        )));
    }
    Ok(contributor::fitting(task, &new.declaration(), Mode::Isolated)?)
}

/// Whether a version has lost more records than a secret threshold between 5% and 15%. At a known threshold, one record would
/// decide which version is reported; this way it changes that probability by about 10/n.
fn looks_truncated(secret: &[u8; 32], before: &Dataset, new: &Dataset) -> bool {
    let key = blake3::derive_key("fieldmark refresh v1 threshold", secret);
    let hash = blake3::keyed_hash(&key, new.version.as_bytes());
    let draw = u32::from_le_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default());
    let unit = 1_u128 << u32::BITS;
    u128::from(new.records) * 100 * unit < u128::from(before.records) * (85 * unit + 10 * u128::from(draw))
}

/// Whether both have the same content and options.
pub(crate) fn is_same(before: &Dataset, new: &Dataset) -> bool {
    before.version == new.version && before.reading == new.reading
}

/// The warning for a version with fewer records.
pub(crate) fn shrunk(before: &Dataset, new: &Dataset) -> String {
    format!(
        "the file has {} records instead of {}, so it may be incomplete",
        new.records, before.records
    )
}

fn conflict(message: String) -> Failure {
    CommandError::new("conflict", message).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_known_number_of_records_decides_whether_a_file_looks_truncated() {
        let sized = |records| Dataset {
            records,
            ..Dataset::default()
        };
        let refusals = |records| {
            (0..=u8::MAX)
                .filter(|byte| looks_truncated(&[*byte; 32], &sized(10_000), &sized(records)))
                .count()
        };
        assert_eq!([refusals(8_499), refusals(9_500)], [256, 0]);
        for records in [8_999, 9_000] {
            assert!((80..176).contains(&refusals(records)));
        }
    }
}
