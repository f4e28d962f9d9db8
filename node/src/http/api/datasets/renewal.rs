//! Keeps the records that have had an earlier budget out of a new version's snapshot, and records the entries of its whole file.
//!
//! A snapshot whose registration recorded nothing is recorded before another is filtered against it. A filtered version is recorded
//! before the store names its snapshot. Every step can be repeated, and an entry that is recorded in vain can only leave a record out.

mod entries;

use fieldmark_api::datasets::AddDataset;
use fieldmark_fl::budget::RecordSketch;
use fieldmark_node_core::io::{Dataset, DatasetSketch, PrivacyCommand, Reply, SourceBudget};
use fieldmark_node_core::privacy::datasets::{self, Addition};
use fieldmark_node_core::privacy::generations::{self, Entered, Generation, Renewal};
use fieldmark_node_core::privacy::sharing;
use fieldmark_node_data::{DatasetFile, RecordSet, Roster};

use crate::datasets::{sketch, snapshots};
use crate::http::api::{blocking, models, populations};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons::remember_ids;
use entries::Entries;

/// How many rows can be looked up in another dataset's entries in the time that is planned for comparing one.
const LOOKUPS_PER_ROW: u64 = 8;

/// What registering a version needs to know about its generation.
#[derive(Default)]
pub(super) struct Renewing {
    renewal: Renewal,
    /// The entries of its whole file, if it was filtered.
    rosters: Vec<Roster>,
    /// The records that its sketch covers, if not all. Further copies of an earlier row must not look like a copy of their source.
    pub(super) sketched: Option<RecordSet>,
    /// Its [`sketch::other_readings`], if they were needed here.
    pub(super) other_readings: Option<Vec<RecordSketch>>,
    /// How many records were left out, in words.
    pub(super) note: Option<String>,
    /// How many of them have changed.
    pub(super) warning: Option<String>,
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
            ..Renewal::default()
        },
        ..Renewing::default()
    };
    if file.reading().person.is_some() {
        return Ok((file, renewing));
    }
    populations::declare_records(node, add, dataset)?;
    let generation = match generations::entered(&node.store, dataset, renewing.renewal)?? {
        Some(entered) => renewing.enter_later(node, entered, &file, dataset)?,
        None => renewing.enter_first(node, super::budget(add), &file, dataset)?,
    };
    let file = match generation {
        Some(generation) => renewing.subset(node, &generation, file, dataset)?,
        None => file,
    };
    Ok((file, renewing))
}

/// The warning that a new generation shares its budget with traffic from which the previous one was distinct.
fn shared_again(traffic: &str) -> String {
    format!(
        "the new records share their budget with the traffic '{traffic}', because your statement covered only the earlier ones; if none \
         of them is among the requests, run `fieldmark feedback join {} --distinct-traffic`",
        traffic.trim_start_matches("served.")
    )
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
        let name = dataset.name.clone();
        let prepare = move || {
            let addition = Addition {
                dataset: &dataset,
                sketch: &sketch,
                budget,
                renewal,
            };
            // The records of a refused version must still count as new in the next generation.
            if !self.rosters.is_empty()
                && let Some(generation) = addition.generation(&node.store)??
            {
                remember(
                    &node,
                    &self.rosters,
                    generation.first_source(),
                    generation.number(),
                )?;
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
                mut warnings,
            } => {
                if !known_source {
                    let traffic = sharing::linked_again(&handle.store, &name)?;
                    warnings.extend(traffic.iter().map(String::as_str).map(shared_again));
                }
                Ok((known_source, warnings))
            }
            _ => Err(models::unexpected()),
        }
    }

    /// Measures and records what a later generation needs. Returns it if its snapshot is filtered.
    fn enter_later(
        &mut self,
        node: &NodeHandle,
        entered: Entered,
        file: &DatasetFile,
        dataset: &mut Dataset,
    ) -> Result<Option<Generation>, Failure> {
        let mut generation = entered.generation;
        let has_new_columns = generation
            .rows
            .as_ref()
            .is_some_and(|rows| rows.is_narrow.is_none());
        let is_unrecorded = entered.opens && (has_new_columns || generation.number() == 2);
        let closing = datasets::dataset(&node.store, &dataset.name)?.filter(|_| is_unrecorded);
        if has_new_columns {
            let entries = Entries {
                node,
                generation: &generation,
            };
            let old = closing.as_ref().and_then(|closing| open(node, closing));
            let measured = old.iter().chain([file]).find_map(|one| entries.is_narrow(one));
            self.renewal.is_narrow = Some(measured.unwrap_or(false));
            generation = self.entered_again(node, dataset)?;
        }
        if generation.is_filtered() && dataset.snapshot.is_none() {
            return Err(Failure::invalid(format!(
                "dataset '{}' recognises its earlier rows in its snapshot; add a table or texts, without --in-place",
                dataset.name
            )));
        }
        if let Some(closing) = closing.as_ref().filter(|_| generation.is_filtered()) {
            self.renewal.lacks_old_ids = !remember_closing(node, &generation, closing)?;
            generation = self.entered_again(node, dataset)?;
        }
        plan(dataset, &generation, closing.iter());
        Ok(Some(generation).filter(Generation::is_filtered))
    }

    fn entered_again(&self, node: &NodeHandle, dataset: &Dataset) -> Result<Generation, Failure> {
        let entered = generations::entered(&node.store, dataset, self.renewal)??;
        Ok(entered.ok_or_else(models::unexpected)?.generation)
    }

    /// Returns the first generation that a version enters, if that leaves out the rows of other datasets. The check for copies chooses
    /// it by the whole file, so a larger overlap still shares a budget.
    fn enter_first(
        &mut self,
        node: &NodeHandle,
        budget: SourceBudget,
        file: &DatasetFile,
        dataset: &mut Dataset,
    ) -> Result<Option<Generation>, Failure> {
        let may_leave_out = dataset.snapshot.is_some() && generations::may_leave_out(&node.store, dataset)?;
        let Some(whole) = file.again().filter(|_| may_leave_out) else {
            return Ok(None);
        };
        let secret = &node.home.dataset_secret;
        let mut sketched = sketch::of(whole, secret)?;
        let others = self.other_readings.insert(sketch::other_readings(file, secret)?);
        sketch::merge(&mut sketched, others);
        let addition = Addition {
            dataset,
            sketch: &sketched,
            budget,
            renewal: self.renewal,
        };
        let fits = |one: &Generation| one.rows.as_ref().is_some_and(|rows| rows.fits(dataset));
        let Some(mut generation) = addition.generation(&node.store)??.filter(fits) else {
            return Ok(None);
        };
        let mut read = Vec::new();
        if generation
            .rows
            .as_ref()
            .is_some_and(|rows| rows.is_narrow.is_none())
        {
            let entries = Entries {
                node,
                generation: &generation,
            };
            self.renewal.is_narrow = Some(entries.is_narrow(file).unwrap_or(false));
            read = remember_relatives(&entries, dataset)?;
        }
        if let Some(rows) = &mut generation.rows {
            rows.is_narrow = rows.is_narrow.or(self.renewal.is_narrow);
        }
        plan(dataset, &generation, read.iter());
        Ok(Some(generation))
    }

    /// Writes a generation's snapshot. A first generation that leaves nothing out stays an ordinary dataset, whose file can be reopened.
    fn subset(
        &mut self,
        node: &NodeHandle,
        generation: &Generation,
        file: DatasetFile,
        dataset: &mut Dataset,
    ) -> Result<DatasetFile, Failure> {
        let selection = Entries { node, generation }.select(&file)?;
        if generation.number() == 1 && selection.keep.len() as u64 == file.summary().records {
            self.rosters = selection.rosters;
            return Ok(file);
        }
        let has_relatives = generation
            .rows
            .as_ref()
            .is_some_and(|rows| !rows.apart.is_empty());
        let elsewhere = match has_relatives {
            true => ", here or in another dataset with the same columns",
            false => "",
        };
        if selection.keep.is_empty() {
            return Err(Failure::invalid(format!(
                "every row of dataset '{}' has had an earlier budget{elsewhere}; export new records",
                dataset.name
            )));
        }
        let keep = RecordSet::of_persons([selection.keep]);
        let (home, secret) = (node.home.path(), &node.home.dataset_secret);
        let subset = snapshots::create_subset(home, dataset, &file, (&keep, generation.number()), secret)?;
        let left_out = file.summary().records.saturating_sub(dataset.records);
        self.note = (left_out > 0)
            .then(|| format!("left out {left_out} records that have had an earlier budget{elsewhere}"));
        self.renewal.is_partial = selection.is_partial;
        self.rosters = selection.rosters;
        self.sketched = selection.first_copies;
        self.warning = selection.warning;
        Ok(subset)
    }
}

/// Declares the rows that registering compares: those of the file, and of the other snapshots that it has `read`.
fn plan<'d>(dataset: &mut Dataset, generation: &Generation, read: impl Iterator<Item = &'d Dataset>) {
    let own = dataset.declaration().rows_max;
    let relatives = generation.rows.as_ref().map_or(0, |rows| rows.apart.len() as u64);
    let others = read.map(|other| other.declaration().rows_max);
    let lookups = relatives.saturating_mul(own / LOOKUPS_PER_ROW);
    let rows = others.chain([lookups]).fold(own, u64::saturating_add);
    dataset.compared_rows_max = dataset.snapshot.is_some().then_some(rows);
}

/// Records the snapshot of the generation before `next`. Returns whether what its records are recognised by could be read.
fn remember_closing(node: &NodeHandle, next: &Generation, closing: &Dataset) -> Result<bool, Failure> {
    let read = || {
        let file = open(node, closing)?;
        let values = Entries {
            node,
            generation: next,
        }
        .of_values(&file);
        if next.id_column.is_none() {
            return values;
        }
        let mut rosters = values.unwrap_or_default();
        rosters.push(file.roster_by(&generations::id_column(closing)?, &node.home.dataset_secret)?);
        Some(rosters)
    };
    let Some(rosters) = read() else {
        return Ok(false);
    };
    remember(
        node,
        &rosters,
        next.first_source(),
        next.number().saturating_sub(1),
    )?;
    Ok(true)
}

/// Records the snapshots of a new source's relatives that are not recorded yet, and returns those datasets. The rows of an unreadable
/// one meet only the check for copies.
fn remember_relatives(entries: &Entries<'_>, dataset: &Dataset) -> Result<Vec<Dataset>, Failure> {
    let node = entries.node;
    let mut relatives = generations::relatives(&node.store, dataset, &entries.generation.source)?;
    relatives.retain(|relative| !relative.is_recorded);
    for relative in &relatives {
        let rosters = open(node, &relative.dataset).and_then(|file| entries.of_values(&file));
        remember(
            node,
            &rosters.unwrap_or_default(),
            &relative.first_source,
            relative.number,
        )?;
    }
    Ok(relatives.into_iter().map(|relative| relative.dataset).collect())
}

fn remember(node: &NodeHandle, rosters: &[Roster], first_source: &str, number: u32) -> Result<(), Failure> {
    for roster in rosters {
        remember_ids(node, roster, first_source, number)?;
    }
    Ok(())
}

fn open(node: &NodeHandle, data: &Dataset) -> Option<DatasetFile> {
    DatasetFile::open_snapshot(&snapshots::path(node.home.path(), data)?).ok()
}
