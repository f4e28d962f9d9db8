//! The datasets of a node, and the data source that each is drawn from.
//!
//! A source owns a budget ([`crate::privacy::budgets`]), and a record that is in two sources loses the sum of both budgets. So
//! whatever is the same data goes on with its budget:
//!
//! - a new version under a known name, and data whose content hash is known;
//! - data that shares rows with a known source, whatever its ids, labels and slices, unless chance explains that (`datasets/narrow.rs`);
//! - data with the ids of a known source and values that agree there, so that a column more, rounded or rescaled values,
//!   or ids written another way open no new budget.
//!
//! Doubt is for the budget. Where only the ids agree, as in tables numbered from 1, the data is a source of its own, and
//! the answer names the known one. Data that belongs to several sources is refused: its owner divides it. That is also
//! how to deal with sources that overlap by design, such as departments that see the same people.
//!
//! The owner can give a dataset's new records a source of their own; see [`crate::privacy::generations`].
//!
//! `datasets/copies.rs` compares, and says what each source keeps for that. While any of it cannot be read, no data is
//! added: it could be that source's.

pub use fieldmark_api::datasets::{Dataset, Declaration};
use std::collections::BTreeMap;

use fieldmark_api::approvals::ApprovedData;
use fieldmark_fl::budget::{CellSketch, RecordSketch};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::text;
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Reply};
use crate::kernel::table::Table;
use crate::privacy::budgets::{self, SourceBudget};
use crate::privacy::generations::Renewal;
use crate::privacy::{own_sums, populations, sharing};

mod copies;
mod narrow;
mod placement;

pub use copies::{SHARED_MIN, overlapping_source, overlapping_sources, source_with_any_row};
pub(crate) use copies::{is_sketch, unreadable};
pub use narrow::{NarrowSketch, NarrowSketcher};
pub use placement::Addition;
use placement::Placement;

/// A dataset as it was when this node joined a task with it. What its source is charged for is read from this version of it
/// alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pinned {
    pub name: String,
    /// Its data source, which is charged.
    pub source: String,
    /// Its version; empty in notes of old, which do not say it.
    pub version: String,
    /// A hash that covers its reading options too, if a charge relies on which of its records are held out.
    pub split: Option<ContentHash>,
    /// The dataset as it was charged, which later versions do not replace.
    pub charged: Option<Sealed>,
    /// The label map of the join.
    pub label_map: BTreeMap<String, String>,
}

/// One version of a dataset, which the code that decides about reports can keep and compare, but not read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(Box<Dataset>);

impl Sealed {
    /// The registered version of a dataset.
    pub(crate) fn current(store: &dyn Read, name: &str) -> Result<Option<Self>, StoreError> {
        Ok(dataset(store, name)?.map(Box::new).map(Self))
    }

    /// The version that a task was joined with, as [`pinned`] finds it.
    pub(crate) fn pinned(store: &dyn Read, joined: &Pinned) -> Checked<Self> {
        Ok(pinned(store, joined)?.map(Box::new).map(Self))
    }

    /// Its declared facts.
    #[must_use]
    pub fn declaration(&self) -> Declaration {
        self.0.declaration()
    }

    /// All of it, for the shell that reads its records.
    #[must_use]
    pub fn unsealed(self) -> Dataset {
        *self.0
    }

    /// Whether it is the data that an approver has accepted, if it is read with this label map.
    pub(crate) fn is_approved(&self, label_map: &BTreeMap<String, String>, approved: &ApprovedData) -> bool {
        ApprovedData::from(Dataset::clone(&self.0).with_label_map(label_map)) == *approved
    }
}

impl Pinned {
    fn is(&self, dataset: &Dataset) -> bool {
        let is_same = (&self.source, &self.version) == (&dataset.source, &dataset.version);
        (self.version.is_empty() || is_same)
            && self
                .split
                .is_none_or(|key| key == split_key(&dataset.declaration()))
    }
}

/// A hash of everything about a dataset that decides which of its records a campaign holds out.
pub(crate) fn split_key(data: &Declaration) -> ContentHash {
    // Another bound keeps other rows, among which equal ones can change sides.
    let bound = data.stated_max.map(|most| format!(" {most}")).unwrap_or_default();
    // A table's split reads each row's class.
    let map = Some(&data.label_map).filter(|map| !map.is_empty());
    let map = map
        .map(|map| format!(" {}", serde_json::json!(map)))
        .unwrap_or_default();
    ContentHash::of(format!("{} {} {}{bound}{map}", data.name, data.version, data.reading).as_bytes())
}

pub(super) const DATASETS: Table<Dataset> = Table::new(Column::Datasets, b"");

/// The datasets, by name.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn datasets(store: &dyn Read) -> Result<Vec<Dataset>, StoreError> {
    store
        .scan_all(Column::Datasets, &[])?
        .into_iter()
        .filter(|(key, _)| key.first().is_some_and(|first| first.is_ascii_graphic()))
        .map(|(key, value)| DATASETS.decode(&key, &value))
        .collect()
}

/// The dataset with this name.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn dataset(store: &dyn Read, name: &str) -> Result<Option<Dataset>, StoreError> {
    Ok(datasets(store)?.into_iter().find(|d| d.name == name))
}

/// The declared facts of the dataset with this name.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn declared(store: &dyn Read, name: &str) -> Result<Option<Declaration>, StoreError> {
    Ok(dataset(store, name)?.as_ref().map(Dataset::declaration))
}

/// Those of all datasets, by name.
pub(crate) fn declarations(store: &dyn Read) -> Result<Vec<Declaration>, StoreError> {
    Ok(datasets(store)?.iter().map(Dataset::declaration).collect())
}

/// The dataset that a task was joined with. Until the charge, it is refused if it is gone or has another version or source.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn pinned(store: &dyn Read, joined: &Pinned) -> Checked<Dataset> {
    if let Some(charged) = &joined.charged {
        return Ok(Ok(Dataset::clone(&charged.0)));
    }
    let name = &joined.name;
    let found = dataset(store, name)?.map(|found| found.with_label_map(&joined.label_map));
    Ok(match found {
        Some(found) if joined.is(&found) => Ok(found),
        Some(_) => Err(CommandError::new(
            "conflict",
            format!("dataset '{name}' has changed since this node joined the task with it"),
        )),
        None => Err(CommandError::new(
            "not-found",
            format!("dataset '{name}', which this node joined the task with, is no longer registered"),
        )),
    })
}

/// The datasets of sources that only earlier programs saw. Data whose rows read otherwise today is not found in those until
/// their files are looked at again: adding them as they are does that.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn seen_by_earlier_programs(store: &dyn Read) -> Result<Vec<Dataset>, StoreError> {
    let sources = copies::without_cells(store)?;
    let mut datasets = datasets(store)?;
    datasets.retain(|dataset| sources.contains(&dataset.source));
    Ok(datasets)
}

/// Takes note of a dataset. A new version of a known source goes on with its budget.
pub(crate) fn add(
    ctx: &mut Context<'_>,
    dataset: &Dataset,
    sketch: &DatasetSketch,
    budget: &SourceBudget,
) -> CommandResult {
    add_version(ctx, dataset, sketch, budget, Renewal::default())
}

/// The same, unless the owner asks for a new generation.
pub(super) fn add_version(
    ctx: &mut Context<'_>,
    dataset: &Dataset,
    sketch: &DatasetSketch,
    budget: &SourceBudget,
    renewal: Renewal,
) -> CommandResult {
    or_refuse!(text::name("the dataset name", &dataset.name).map_err(invalid));
    or_refuse!(text::name("the data source name", &dataset.source).map_err(invalid));
    let known = datasets(&ctx.view)?;
    let addition = Addition {
        dataset,
        sketch,
        budget: *budget,
        renewal,
    };
    let Placement {
        source,
        filter,
        known_source,
        left,
        generation,
        mut warnings,
    } = or_refuse!(addition.place(&ctx.view, &known)?);
    let mut batch = Batch::new();
    if let Some(left) = &left {
        budgets::delete_filter(&mut batch, left);
        copies::forget(&mut batch, left);
        sharing::transfer(&ctx.view, &mut batch, left, &source)?;
    }
    if !known_source {
        budgets::put_filter(&mut batch, &source, &filter);
    }
    if let Some(generation) = generation {
        if let Some(previous) = generation.earlier.last().filter(|_| !known_source) {
            sharing::inherit(&ctx.view, &mut batch, previous, &source)?;
        }
        generation.save(&mut batch, dataset);
    }
    copies::remember(&ctx.view, &mut batch, &source, sketch)?;
    copies::remember_persons(&ctx.view, &mut batch, &source, sketch)?;
    let stored_warnings = copies::stored_warnings(&known, dataset, &source, &warnings);
    if renewal.opens && known_source && dataset.persons.is_none() {
        warnings.push(format!(
            "this version is already registered, so it keeps the budget of source '{source}'"
        ));
    }
    if let Some(before) = known.iter().find(|known| known.name == dataset.name)
        && before.path != dataset.path
    {
        let (name, from, to) = (&dataset.name, &before.path, &dataset.path);
        warnings.push(format!(
            "dataset '{name}' was read from {from} and is now read from {to}"
        ));
    }
    let others = known.iter().filter(|known| known.name != dataset.name);
    warnings.extend(others.filter_map(|other| reordered(other, dataset)).next());
    let dataset = Dataset {
        source,
        warnings: stored_warnings,
        ..dataset.clone()
    };
    DATASETS.put(&mut batch, dataset.name.as_bytes(), &dataset);
    ctx.persist(batch);
    Ok(Ok(Reply::DatasetAdded {
        known_source,
        warnings,
    }))
}

/// The source of a dataset, and the one that it leaves, which nothing else needs.
fn owner(
    store: &dyn Read,
    known: &[Dataset],
    dataset: &Dataset,
    sketch: &DatasetSketch,
) -> Checked<(copies::Owner, Option<String>)> {
    if dataset.persons.is_some() {
        let source = dataset.source.clone();
        if !populations::is_population(store, &source)? || !populations::pending(store, &source)?.is_empty() {
            return refuse(
                "conflict",
                format!("population '{source}' is not ready; add the data again"),
            );
        }
        let mut warnings = or_refuse!(budgets::closed(copies::few_shared(store, &source, sketch, &[]))?);
        warnings.extend(or_refuse!(budgets::closed(copies::of_persons(
            store,
            (&dataset.name, &source),
            sketch
        ))?));
        return Ok(Ok((copies::Owner { source, warnings }, None)));
    }
    let SourceAssignment { source, left } = or_refuse!(assign(store, known, dataset)?);
    let owner = copies::owner(store, &source, sketch, left.as_deref());
    let mut owner = or_refuse!(budgets::closed(owner)?.flatten());
    for source in left.iter().chain([&owner.source]) {
        or_refuse!(populations::takes_records(store, source)?);
    }
    owner
        .warnings
        .extend(or_refuse!(populations::covers(store, &dataset.declaration())?));
    Ok(Ok((owner, left)))
}

/// Stores a dataset with another source, to which the caller has copied its charges.
pub(crate) fn set_source(ctx: &mut Context<'_>, dataset: &Dataset) {
    ctx.write(|writes| DATASETS.put(writes, dataset.name.as_bytes(), dataset));
}

/// Removes a dataset's registration, and nothing of its source.
pub(crate) fn remove(ctx: &mut Context<'_>, name: &str) -> CommandResult {
    let Some(removed) = dataset(&ctx.view, name)? else {
        return refuse("not-found", format!("dataset '{name}' not found"));
    };
    ctx.write(|writes| {
        DATASETS.delete(writes, name.as_bytes());
        populations::remember(writes, &removed);
    });
    own_sums::erase(ctx, |origin| origin.dataset.as_deref() == Some(name))?;
    let what = format!(
        "removed dataset '{name}'; the spending of '{}' remains",
        removed.source
    );
    ctx.audit(Entry::new(Action::Budget, what).dataset(name, &removed.version));
    Ok(Ok(Reply::of(removed)))
}

/// What to know where two datasets have the same columns in another order.
fn reordered(known: &Dataset, added: &Dataset) -> Option<String> {
    let sorted = |dataset: &Dataset| {
        let mut columns = dataset.columns.clone();
        columns.sort_unstable();
        columns
    };
    let differ = known.columns.len() == added.columns.len() && known.columns != added.columns;
    (differ && sorted(known) == sorted(added)).then(|| {
        format!(
            "it has the same columns as dataset '{}' in a different order: a model without column names reads columns by \
             position, so its predictions can be valid for only one of the two datasets",
            known.name
        )
    })
}

/// The data source that a dataset belongs to by its name and content hash.
struct SourceAssignment {
    source: String,
    /// The source that it leaves, which nothing else needs.
    left: Option<String>,
}

fn assign(store: &dyn Read, known: &[Dataset], dataset: &Dataset) -> Checked<SourceAssignment> {
    let before = known.iter().find(|known| known.name == dataset.name);
    let mut assigned = SourceAssignment {
        source: dataset.source.clone(),
        left: None,
    };
    if let Some(before) = before.filter(|before| before.source != dataset.source) {
        if dataset.source == dataset.name {
            // No source was stated: the dataset stays where it is.
            assigned.source.clone_from(&before.source);
        } else if is_unused(store, known, before)? {
            assigned.left = Some(before.source.clone());
        } else {
            let (name, source) = (&before.name, before.source.clone());
            let message = format!("dataset '{name}' belongs to source '{source}', whose budget is in use");
            return refuse_with("conflict", message, Remedy::KeepSource { source });
        }
    }
    // The same content under another source would be a second budget for the same records.
    let same = known
        .iter()
        .rfind(|known| known.version == dataset.version && assigned.left.as_ref() != Some(&known.source));
    if let Some(same) = same {
        assigned.source.clone_from(&same.source);
    }
    Ok(Ok(assigned))
}

/// Whether nothing was ever charged to a dataset's source, and no other dataset is drawn from it.
fn is_unused(store: &dyn Read, known: &[Dataset], dataset: &Dataset) -> Result<bool, StoreError> {
    let others = known.iter().filter(|known| known.name != dataset.name);
    let is_alone = others.into_iter().all(|known| known.source != dataset.source);
    let filter = budgets::closed(budgets::filter(store, &dataset.source))?;
    let is_checked = super::label_checks::exists(store, &dataset.source)?;
    Ok(is_alone && !is_checked && matches!(filter, Ok(Some(filter)) if filter.charges().next().is_none()))
}

/// What is kept of a dataset's records, as hashes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DatasetSketch {
    /// Of every view, as it is.
    pub records: RecordSketch,
    /// Of ids and values, by which records are found whose rows were changed.
    pub cells: CellSketch,
    /// Of how often its rows occur, if it is a table with so few possible rows that unrelated ones share some.
    pub narrow: Option<Box<NarrowSketch>>,
    /// Of the keyed hashes of its persons.
    pub persons: RecordSketch,
    /// Of which person has which identifier and row.
    pub identities: super::identities::Identities,
    /// Whether its ids are row numbers, which unrelated tables share.
    pub has_row_numbers: bool,
}

#[cfg(test)]
mod tests;
