//! Keeps the records of a dataset's earlier generations out of a new version's snapshot, and records the ids that remain.
//!
//! The ids of the first generation are recorded before the second is filtered, and those of a later version before the store names its
//! snapshot. Every step can be repeated, and an id that is recorded in vain can only leave a record out.

use fieldmark_api::datasets::AddDataset;
use fieldmark_node_core::io::{Dataset, DatasetSketch, PrivacyCommand, Reply, SourceBudget};
use fieldmark_node_core::privacy::datasets::{self, Addition};
use fieldmark_node_core::privacy::generations::{self, Entered, Generation, Renewal};
use fieldmark_node_data::{DatasetFile, RecordSet, Roster};

use crate::datasets::sample::in_chunks;
use crate::datasets::snapshots;
use crate::http::api::{blocking, models};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons::remember_ids;
use crate::support::storage;

/// What registering a version needs to know about its generation.
pub(super) struct Renewing {
    renewal: Renewal,
    /// The generation that its snapshot was filtered for, and the ids that remain.
    kept: Option<(Generation, Roster)>,
    /// How many records were left out, in words.
    pub(super) note: Option<String>,
}

/// Returns what tasks will read of an imported file, and describes that in `dataset`. Its `rows` remain those of the whole file, for
/// which time is planned. It blocks.
pub(super) fn filter(
    node: &NodeHandle,
    add: &AddDataset,
    file: DatasetFile,
    dataset: &mut Dataset,
) -> Result<(DatasetFile, Renewing), Failure> {
    let mut renewing = Renewing {
        renewal: Renewal {
            opens: add.new_budget,
            is_distinct: add.distinct_records,
            lacks_old_ids: false,
        },
        kept: None,
        note: None,
    };
    if file.reading().person.is_some() {
        return Ok((file, renewing));
    }
    let Some(Entered { generation, opens }) = generations::entered(&node.store, dataset, renewing.renewal)??
    else {
        return Ok((file, renewing));
    };
    let Some(column) = generation.id_column.clone() else {
        return Ok((file, renewing));
    };
    if opens && generation.number() == 2 {
        renewing.renewal.lacks_old_ids = !remember_first(node, &generation)?;
    }
    let keep = new_records(node, &generation, &roster(node, &file, &column)?)?;
    let (home, secret) = (node.home.path(), &node.home.dataset_secret);
    let subset = snapshots::create_subset(home, dataset, &file, (&keep, generation.number()), secret)?;
    let left_out = file.summary().records.saturating_sub(dataset.records);
    renewing.note =
        (left_out > 0).then(|| format!("left out {left_out} records that have had an earlier budget"));
    renewing.kept = Some((generation, roster(node, &subset, &column)?));
    Ok((subset, renewing))
}

impl Renewing {
    /// Registers the version. Returns whether its source was known, and the warnings about that source.
    pub(super) async fn commit(
        self,
        handle: &NodeHandle,
        dataset: Dataset,
        sketch: DatasetSketch,
        budget: SourceBudget,
    ) -> Result<(bool, Vec<String>), Failure> {
        let (renewal, node) = (self.renewal, handle.clone());
        let prepare = move || {
            if let Some((generation, ids)) = &self.kept {
                let addition = Addition {
                    dataset: &dataset,
                    sketch: &sketch,
                    budget,
                    renewal,
                };
                // The records of a refused version must still count as new in the next generation.
                addition.check(&node.store)??;
                remember_ids(&node, ids, generation.first_source(), generation.number())?;
            }
            Ok(PrivacyCommand::AddVersion {
                dataset,
                sketch,
                budget,
                renewal,
            })
        };
        let command: PrivacyCommand = blocking(prepare).await?;
        match handle.command(command).await? {
            Reply::DatasetAdded {
                known_source,
                warnings,
            } => Ok((known_source, warnings)),
            _ => Err(models::unexpected()),
        }
    }
}

/// Records the ids of the first generation, which only its snapshot has. Returns whether they could be read.
fn remember_first(node: &NodeHandle, second: &Generation) -> Result<bool, Failure> {
    let before = datasets::dataset(&node.store, &second.dataset)?;
    let ids = before.and_then(|before| {
        let file = DatasetFile::open_snapshot(&snapshots::path(node.home.path(), &before)?).ok()?;
        file.roster_by(&generations::id_column(&before)?, &node.home.dataset_secret)
    });
    if let Some(ids) = &ids {
        remember_ids(node, ids, second.first_source(), 1)?;
    }
    Ok(ids.is_some())
}

/// The records whose ids no earlier generation had. Each record's own entries decide that.
fn new_records(node: &NodeHandle, generation: &Generation, ids: &Roster) -> Result<RecordSet, Failure> {
    let mut kept = Vec::new();
    in_chunks(ids, |chunk| {
        let ids = Vec::from_iter(chunk.iter().map(|one| one.id));
        let are_new = generation.are_new(&node.store, &ids).map_err(storage)?;
        let new = chunk.into_iter().zip(are_new).filter(|(_, is_new)| *is_new);
        kept.extend(new.map(|(one, _)| one.records));
        Ok(())
    })?;
    if kept.is_empty() {
        return Err(Failure::invalid(format!(
            "the file has no id that is new to dataset '{}'. If every export is numbered anew, its numbers are not ids; register it \
             under another name",
            generation.dataset
        )));
    }
    Ok(RecordSet::of_persons(kept))
}

fn roster(node: &NodeHandle, snapshot: &DatasetFile, column: &str) -> Result<Roster, Failure> {
    let unreadable = || {
        Failure::invalid(format!(
            "cannot read the ids in column '{column}'; save them as strings or integers"
        ))
    };
    snapshot
        .roster_by(column, &node.home.dataset_secret)
        .ok_or_else(unreadable)
}
