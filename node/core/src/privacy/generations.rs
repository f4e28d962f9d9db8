//! Generations: the successive data sources of one dataset, each with a budget for the records that no earlier one had.
//!
//! Only the owner opens a generation, and the earlier ones are then closed. The shell leaves their records out of the snapshot: by
//! their ids, or else by their values (`generations/rows.rs`). If neither shows that records are new, each new version needs the
//! owner's statement.
//! `docs/explanation/privacy-budgets.md` has the argument, and `datasets/placement.rs` the checks that need a dataset's sketch.
//!
//! Layout in `Column::Meta`: `persons/g/` ‖ source → [`Generation`]. The generations of each entry are in pages like those of a population,
//! under `#` ‖ the first source, which no population can be named. An unreadable page leaves its records out.

use std::collections::BTreeSet;
use std::ops::Range;

use fieldmark_fl::budget::Filter;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::datasets::{self, Dataset};
use super::persons;
use crate::kernel::context::{Checked, CommandResult, Context, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;
use crate::kernel::table::Table;

mod rows;

pub use rows::{ComparedRows, Relative, may_leave_out, relatives};

const GENERATIONS: Table<Generation> = Table::new(Column::Meta, b"persons/g/");

/// Most bytes of the first source's name that later ones repeat, which leaves room for their number.
const STEM_BYTES_MAX: usize = 56;

/// One source of a dataset. Sources that version 0.5.0 or earlier created have no such row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    pub source: String,
    pub dataset: String,
    /// The sources of the earlier generations, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<String>,
    /// The column by which records are recognised. After the first generation, it never changes once it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_column: Option<String>,
    /// Absent if its data has no values that can be compared, in a first generation without [`relatives`], and in one that version
    /// 0.6.0 opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<ComparedRows>,
    /// Whether every record that this or an earlier generation has paid for is recorded, or in the first generation's snapshot.
    has_all_ids: bool,
    /// A hash of the version and reading options that were last registered.
    content: ContentHash,
}

/// What a registration says about its records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Renewal {
    /// The owner asks for a new generation.
    pub opens: bool,
    /// The owner states that no record which is kept was in an earlier generation.
    pub is_distinct: bool,
    /// The shell could not read the records of the closing generation from its snapshot.
    pub lacks_old_ids: bool,
    /// Whether the table is narrow, if the shell has measured that. It counts only for columns that were not compared before.
    pub is_narrow: Option<bool>,
    /// The version has no ids, and [is not cumulative](ComparedRows::is_partial).
    pub is_partial: bool,
}

/// The generation after the first that a version of a dataset enters.
#[derive(Debug, Clone)]
pub struct Entered {
    pub generation: Generation,
    /// Whether the version opens it.
    pub opens: bool,
}

impl Generation {
    fn first(dataset: &Dataset, source: &str) -> Self {
        Self {
            source: source.to_owned(),
            dataset: dataset.name.clone(),
            earlier: Vec::new(),
            id_column: id_column(dataset),
            rows: None,
            has_all_ids: true,
            content: content(dataset),
        }
    }

    /// Its number, from 1.
    #[must_use]
    pub fn number(&self) -> u32 {
        u32::try_from(self.earlier.len() + 1).unwrap_or(u32::MAX)
    }

    /// The source of the first generation, under which the entries of all are recorded.
    #[must_use]
    pub fn first_source(&self) -> &str {
        self.earlier.first().unwrap_or(&self.source)
    }

    /// Its source, and those of the earlier generations.
    pub(super) fn sources(&self) -> impl Iterator<Item = &String> {
        self.earlier.iter().chain([&self.source])
    }

    /// Whether this is the version that was last registered, read in the same way.
    pub(super) fn has(&self, dataset: &Dataset) -> bool {
        self.content == content(dataset)
    }

    /// Stores it, with the version that is now registered.
    pub(super) fn save(mut self, writes: &mut Batch, dataset: &Dataset) {
        self.content = content(dataset);
        if let Some(rows) = &mut self.rows {
            rows.largest = rows.largest.max(dataset.rows);
        }
        GENERATIONS.put(writes, self.source.as_bytes(), &self);
    }

    /// Prepares for the next generation, after the version `closing`, unless the dataset was removed.
    fn close(&mut self, closing: Option<&Dataset>, renewal: Renewal) {
        if let Some(closing) = closing {
            let since = self.number().saturating_add(u32::from(renewal.lacks_old_ids));
            self.adopt_columns(closing, since, renewal.is_narrow);
        }
        if let Some(rows) = &mut self.rows {
            rows.previous = std::mem::take(&mut rows.largest).max(closing.map_or(0, |data| data.rows));
        }
        self.has_all_ids &= !renewal.lacks_old_ids && self.is_filtered();
    }

    /// Takes the id column and the columns of a version. Records that were recognised in another way are unknown from then on.
    fn follow(&mut self, dataset: &Dataset, opens: bool, renewal: Renewal) {
        let column = id_column(dataset);
        let has_ids = column.is_some();
        let since = self.number().saturating_add(u32::from(!opens));
        let has_new_columns = self.rows.is_some() && self.adopt_columns(dataset, since, renewal.is_narrow);
        self.rows.take_if(|rows| has_ids && !rows.fits(dataset));
        self.has_all_ids &= self.id_column == column && (has_ids || !has_new_columns);
        self.id_column = column;
    }

    fn is_later(&self) -> bool {
        !self.earlier.is_empty()
    }

    /// Refuses records that neither their ids, their values nor the owner's statement show to be new.
    pub(super) fn shows_new(&self, renewal: Renewal) -> Checked<()> {
        let reason = match (&self.id_column, &self.rows) {
            _ if renewal.is_distinct => return Ok(Ok(())),
            (Some(_), _) if !self.has_all_ids => "had versions whose ids were not recorded",
            (None, None) => "has no id column, or no snapshot",
            (None, _) if !self.compares_rows() => {
                "has no id column, and so few possible rows that equal ones can be other records"
            }
            (None, _) if !self.has_all_ids => {
                "has no id column, and had other columns or rows that were not recorded"
            }
            (None, _) if renewal.is_partial => {
                "has no id column, and this export lacks many of its previous rows or has changed their values"
            }
            _ => return Ok(Ok(())),
        };
        let message = format!(
            "dataset '{}' {reason}, so the node cannot tell which records are new, and an old one would get a second budget",
            self.dataset
        );
        refuse_with("refused", message, Remedy::StateDistinct)
    }
}

/// The id column of a dataset with a snapshot and without persons. Row numbers are not ids.
#[must_use]
pub fn id_column(dataset: &Dataset) -> Option<String> {
    let column = dataset.schema.iter().find(|column| column.role == "id")?;
    (dataset.snapshot.is_some() && dataset.persons.is_none()).then(|| column.name.clone())
}

/// For each entry, whether one of some generations had it, of the dataset with this first source. Sorted entries are fastest.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn had(
    store: &dyn Read,
    first_source: &str,
    entries: &[PersonId],
    numbers: &Range<u32>,
) -> Result<Vec<bool>, StoreError> {
    let are_new = persons::visit(store, &pages(first_source), entries, None, |_, history| {
        history
            .admissions()
            .all(|own| !numbers.contains(&own))
            .then_some(numbers.end)
    })?;
    Ok(are_new.into_iter().map(|is_new| !is_new).collect())
}

/// The generation for which the snapshot of a dataset with these reading options was filtered, if it was.
#[must_use]
pub fn filtered_for(reading: &str) -> Option<u64> {
    let options: serde_json::Value = serde_json::from_str(reading).ok()?;
    options.get("generation")?.as_u64()
}

/// Whether a source is a generation after the first. An unreadable one is not.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_later(store: &dyn Read, source: &str) -> Result<bool, StoreError> {
    Ok(readable(store, source)?.is_some_and(|found| found.is_later()))
}

/// The generation that a new version of a dataset would open; `None` for an unknown dataset, and for one with persons.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged. The inner error is for a shared source or a missing statement.
pub fn next(store: &dyn Read, name: &str, renewal: Renewal) -> Checked<Option<Generation>> {
    let known = datasets::datasets(store)?;
    let closing = known.iter().find(|data| data.name == name);
    let has_persons = closing.is_some_and(|data| data.persons.is_some());
    let Some(mut generation) = or_refuse!(current(store, name)?).filter(|_| !has_persons) else {
        return Ok(Ok(None));
    };
    let shares = |other: &&Dataset| other.name != name && other.source == generation.source;
    if let Some(other) = known.iter().find(shares) {
        let message = format!(
            "dataset '{name}' shares source '{}' with '{}', so its new records cannot get their own budget",
            other.source, other.name
        );
        return refuse("refused", message);
    }
    generation.close(closing, renewal);
    or_refuse!(generation.shows_new(renewal)?);
    let source = free_source(store, &generation)?;
    let previous = std::mem::replace(&mut generation.source, source);
    generation.earlier.push(previous);
    Ok(Ok(Some(generation)))
}

/// The generation that a version enters; `None` if that is the first, or the version has persons. The version that is already
/// registered opens none, so a command can be repeated.
///
/// # Errors
/// As [`next`]. The inner error is also for a version without the id column of the earlier ones.
pub fn entered(store: &dyn Read, dataset: &Dataset, renewal: Renewal) -> Checked<Option<Entered>> {
    if dataset.persons.is_some() {
        return Ok(Ok(None));
    }
    let name = &dataset.name;
    let opened = match renewal.opens && !is_registered(store, dataset)? {
        true => or_refuse!(next(store, name, renewal)?),
        false => None,
    };
    let opens = opened.is_some();
    let latest = or_refuse!(current(store, name)?).filter(Generation::is_later);
    let Some(mut generation) = opened.or(latest) else {
        return Ok(Ok(None));
    };
    if let Some(known) = &generation.id_column
        && id_column(dataset).as_ref() != Some(known)
    {
        let message = format!("dataset '{name}' recognises its earlier records by the ids in its snapshot");
        let column = known.clone();
        return refuse_with("refused", message, Remedy::KeepIdColumn { column });
    }
    generation.follow(dataset, opens, renewal);
    Ok(Ok(Some(Entered { generation, opens })))
}

/// Whether the dataset is registered with this version.
pub(super) fn is_registered(store: &dyn Read, dataset: &Dataset) -> Result<bool, StoreError> {
    Ok(datasets::dataset(store, &dataset.name)?.is_some_and(|before| before.version == dataset.version))
}

/// The row of a first generation once `dataset` is added to it; `known` is its filter unless it is new. Its ids are only in its
/// snapshot, so they are lost if a version that has paid for a report is replaced.
pub(super) fn first(
    store: &dyn Read,
    dataset: &Dataset,
    source: &str,
    known: Option<&Filter>,
    renewal: Renewal,
) -> Result<Option<Generation>, StoreError> {
    let mut new = Generation::first(dataset, source);
    let Some(filter) = known else {
        let apart = BTreeSet::from_iter(
            relatives(store, dataset, source)?
                .into_iter()
                .map(|other| other.first_source),
        );
        if !apart.is_empty() {
            new.adopt_columns(dataset, 1, renewal.is_narrow);
        }
        if let Some(rows) = &mut new.rows {
            rows.apart = Vec::from_iter(apart);
        }
        return Ok(Some(new));
    };
    let before = datasets::dataset(store, &dataset.name)?;
    let is_unused = filter.charges().next().is_none() && !super::label_checks::exists(store, source)?;
    Ok(readable(store, source)?.map(|old| {
        let is_unchanged = old.has(dataset) && before.is_none_or(|before| old.has(&before));
        let keeps_ids = old.dataset == dataset.name && (is_unchanged || is_unused);
        Generation {
            has_all_ids: old.has_all_ids && keeps_ids,
            rows: old.rows,
            ..new
        }
    }))
}

/// Refuses other data in a source of a dataset with several generations, where nothing would filter it.
pub(crate) fn takes_other_data(store: &dyn Read, source: &str) -> Checked<()> {
    let mut all = or_refuse!(all(store)?).into_iter();
    let Some(owner) = all.find(|one| one.is_later() && one.sources().any(|own| own == source)) else {
        return Ok(Ok(()));
    };
    let message = format!(
        "this data belongs to source '{source}' of dataset '{}', whose versions have separate budgets; it can be added only under \
         that name",
        owner.dataset
    );
    refuse("refused", message)
}

/// The sources of all generations of the dataset `name`, and of any dataset that has or had one of `sources`. A dataset that was
/// never renewed adds none.
pub(crate) fn related(store: &dyn Read, name: &str, sources: &[String]) -> Checked<Vec<String>> {
    let mut all = or_refuse!(all(store)?);
    all.retain(|one| {
        one.is_later() && (one.dataset == name || one.sources().any(|own| sources.contains(own)))
    });
    Ok(Ok(all.iter().flat_map(Generation::sources).cloned().collect()))
}

/// The sources that have none of a registered dataset's records. With persons there are none, because a person can be in several.
pub(crate) fn earlier_sources(store: &dyn Read, name: &str) -> Result<Vec<String>, StoreError> {
    let Some(data) = datasets::declared(store, name)?.filter(|data| !data.has_persons) else {
        return Ok(Vec::new());
    };
    Ok(readable(store, &data.source)?
        .map(|own| own.earlier)
        .unwrap_or_default())
}

/// Records that a generation has these entries.
pub(super) fn remember_ids(
    ctx: &mut Context<'_>,
    first_source: &str,
    number: u32,
    mut ids: Vec<PersonId>,
) -> CommandResult {
    let mut writes = Batch::new();
    ids.sort_unstable();
    persons::visit(
        &ctx.view,
        &pages(first_source),
        &ids,
        Some(&mut writes),
        |_, _| Some(number),
    )?;
    ctx.persist(writes);
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Notes that a source pays for a lost report, whose ids are unknown.
pub(crate) fn lose_ids(store: &dyn Read, writes: &mut Batch, source: &str) -> Result<(), StoreError> {
    if let Some(mut generation) = readable(store, source)? {
        generation.has_all_ids = false;
        GENERATIONS.put(writes, source.as_bytes(), &generation);
    }
    Ok(())
}

/// The generation that a dataset is in. A later one outlasts the dataset's removal.
fn current(store: &dyn Read, name: &str) -> Checked<Option<Generation>> {
    let mut own = or_refuse!(all(store)?);
    own.retain(|one| one.dataset == name);
    let latest = own
        .iter()
        .filter(|one| one.is_later())
        .max_by_key(|one| one.number());
    let Some(before) = datasets::dataset(store, name)? else {
        return Ok(Ok(latest.cloned()));
    };
    let mut generation = latest
        .cloned()
        .unwrap_or_else(|| Generation::first(&before, &before.source));
    // After a rollback, an older release may have replaced the version without recording its ids.
    let is_intact = |one: &Generation| one.source == generation.source && one.has_all_ids && one.has(&before);
    let has_all_ids = own.iter().any(is_intact);
    generation.has_all_ids = has_all_ids;
    if !generation.is_later() {
        generation.rows = readable(store, &generation.source)?.and_then(|stored| stored.rows);
    }
    Ok(Ok(Some(generation)))
}

fn all(store: &dyn Read) -> Checked<Vec<Generation>> {
    match GENERATIONS.all(store) {
        Err(StoreError::Damaged(damage)) => {
            let message =
                format!("{damage}; it is unknown which records have had a budget, so restore a backup");
            refuse("budget", message)
        }
        found => found.map(Ok),
    }
}

fn readable(store: &dyn Read, source: &str) -> Result<Option<Generation>, StoreError> {
    match GENERATIONS.get(store, source.as_bytes()) {
        Err(StoreError::Damaged(_)) => Ok(None),
        found => found,
    }
}

/// The first name without a budget for the generation after this one.
fn free_source(store: &dyn Read, previous: &Generation) -> Result<String, StoreError> {
    let stem = String::from_iter(previous.first_source().chars().take(STEM_BYTES_MAX));
    let mut number = u64::from(previous.number());
    loop {
        number += 1;
        let source = format!("{stem}.{number}");
        if store.get(Column::Budgets, source.as_bytes())?.is_none() {
            return Ok(source);
        }
    }
}

fn content(dataset: &Dataset) -> ContentHash {
    ContentHash::of(format!("{} {}", dataset.version, dataset.reading).as_bytes())
}

fn pages(first_source: &str) -> String {
    format!("#{first_source}")
}
