//! Whose records a dataset holds.
//!
//! Each source keeps two sketches of all that was ever added to it, under keys that no dataset can have: rows as they are
//! at `0x01 ‖ name of the source` ([`RecordSketch`]), ids with their values at `0x02 ‖ name` ([`CellSketch`]). Sources of
//! earlier programs have only the first; the second comes when data is added to them again.

use std::collections::BTreeMap;

use fieldmark_fl::budget::{CellSketch, DecodeError, Likeness, RecordSketch};
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_results::Remedy;

use crate::kernel::context::{Checked, refuse, refuse_with};
use crate::kernel::output::CommandError;
use crate::privacy::datasets::narrow::{self, Evidence};
use crate::privacy::datasets::{Dataset, DatasetSketch};
use crate::privacy::generations::Generation;
use crate::privacy::identities::PERSONS;
use crate::privacy::populations;

/// Share of the smaller of two sources from which on they count as one: shared records would lose the sum
/// of both budgets. Below it, two sources may have a record in common by chance, such as an empty one.
pub const SHARED_MIN: f64 = 0.05;
/// Share of a dataset's rows from which on a source has all of it.
const WHOLE_MIN: f64 = 1.0 - SHARED_MIN;
/// Share from which on no statement excuses the rows of an earlier generation, if the shell has compared their values. Fewer can match
/// by chance, because a table is sketched by its numbers alone.
const EXCUSED_MAX: f64 = 0.5;
/// Most sources that a warning names.
const NAMED_MAX: usize = 3;

const ROWS: u8 = 1;
const CELLS: u8 = 2;

/// The source that a dataset's records belong to.
pub(super) struct Owner {
    pub(super) source: String,
    /// What its owner should know.
    pub(super) warnings: Vec<String>,
}

/// What a dataset and a source have in common.
struct Common {
    source: String,
    /// Share of rows that are the same.
    rows: f64,
    /// How many of the compared rows that is.
    shared: usize,
    /// Whether the source has all rows of the dataset.
    is_whole: bool,
    cells: Likeness,
    evidence: Evidence,
}

impl Common {
    fn has_rows(&self) -> bool {
        self.rows >= SHARED_MIN && self.evidence != Evidence::Chance
    }

    /// Narrow tables that are contained in each other may still be unrelated. Data that is added to its own source is not refused
    /// for that, or a dataset could be refreshed one month and not the next.
    fn is_doubtful(&self) -> bool {
        self.evidence == Evidence::Doubtful
    }

    fn is_same(&self) -> bool {
        self.has_rows() || self.cells.same
    }

    fn words(&self) -> String {
        if self.has_rows() {
            format!("{:.0}% with '{}'", self.rows * 100.0, self.source)
        } else {
            format!("matching ids and values with '{}'", self.source)
        }
    }
}

/// Whose records these are, where `asked` is the source that the dataset should belong to and `left` is one that ends.
pub(super) fn owner(
    store: &dyn Read,
    asked: &str,
    sketch: &DatasetSketch,
    left: Option<&str>,
) -> Checked<Owner> {
    let all = compared(store, sketch, left)?;
    let is_known = store.get(Column::Budgets, asked.as_bytes())?.is_some();
    let owner = |source: &str, warnings| {
        let source = source.to_owned();
        Ok(Ok(Owner { source, warnings }))
    };
    let sharing: Vec<&Common> = all
        .iter()
        .filter(|other| other.source != asked && other.is_same() && !(is_known && other.is_doubtful()))
        .collect();
    // Where one source has all of it, nothing new is shared, whatever else is like it.
    let mut rows = sharing.iter().filter(|other| other.has_rows());
    let whole = match (rows.next(), rows.next()) {
        (None, _) if is_known => all.iter().find(|one| one.source == asked && one.is_whole),
        (Some(one), None) if !is_known && one.is_whole => Some(*one),
        _ => None,
    };
    if let Some(whole) = whole {
        let others = sharing.iter().filter(|other| other.source != whole.source);
        return owner(&whole.source, others.map(|other| twice(whole, other)).collect());
    }
    match sharing.as_slice() {
        [] => {
            let mut warnings = few_shared(store, asked, sketch, &[])?;
            warnings.retain(|_| left.is_none());
            warnings.splice(
                0..0,
                only_ids(asked, &all).filter(|_| !is_known && !sketch.has_row_numbers),
            );
            owner(asked, warnings)
        }
        [one] if !is_known => {
            let warning = (!one.has_rows()).then(|| by_values(&one.source));
            owner(&one.source, warning.into_iter().collect())
        }
        several => Ok(Err(shared(asked, is_known, several))),
    }
}

/// Why a version may share rows with its earlier generations.
#[derive(Clone, Copy)]
pub(super) struct Excuses {
    /// It is registered already.
    pub(super) is_unchanged: bool,
    /// Its owner states that they are other records.
    pub(super) is_distinct: bool,
}

/// Refuses data for a later generation that shares records with another source, and returns the warnings.
pub(super) fn apart(
    store: &dyn Read,
    generation: &Generation,
    sketch: &DatasetSketch,
    excuses: Excuses,
) -> Checked<Vec<String>> {
    let own = generation.source.as_str();
    let earlier = &generation.earlier;
    let all = compared(store, sketch, Some(own))?;
    let (old, mut others): (Vec<&Common>, Vec<&Common>) =
        all.iter().partition(|one| earlier.contains(&one.source));
    others.retain(|other| other.is_same() && !other.is_doubtful());
    if !others.is_empty() {
        return Ok(Err(shared(own, true, &others)));
    }
    // Doubt is no excuse here: a renumbered export of a narrow table gives no better evidence.
    for same in old.iter().filter(|one| one.is_same() && !excuses.is_unchanged) {
        if !excuses.is_distinct {
            return refuse_with("refused", resembling(generation, same), Remedy::StateDistinct);
        }
        let excused_max = generation.rows.as_ref().map_or(SHARED_MIN, |_| EXCUSED_MAX);
        if sketch.narrow.is_none() && same.rows >= excused_max {
            let message = format!(
                "{:.0}% of the data equals an earlier version (source '{}'), and cannot be left out; add only the new records",
                same.rows * 100.0,
                same.source
            );
            return refuse("refused", message);
        }
    }
    let mut warnings = few_shared(store, own, sketch, earlier)?;
    let matching = old
        .iter()
        .filter(|one| excuses.is_distinct && (one.shared > 0 || one.is_same()));
    warnings.extend(matching.map(|one| {
        format!(
            "at least {} of its rows equal rows of an earlier version (source '{}'). If they are the same records, their privacy \
             loss is the sum of both budgets; until a report is sent, you can withdraw it",
            one.shared.max(1),
            one.source
        )
    }));
    Ok(Ok(warnings))
}

/// A source that shares records with the sketched data, by the criterion that makes datasets share a budget.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn overlapping_source(store: &dyn Read, sketch: &DatasetSketch) -> Result<Option<String>, StoreError> {
    Ok(compared(store, sketch, None)?
        .into_iter()
        .find(Common::is_same)
        .map(|common| common.source))
}

/// All sources that share records with the sketched data, by the same criterion.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn overlapping_sources(store: &dyn Read, sketch: &DatasetSketch) -> Result<Vec<String>, StoreError> {
    let all = compared(store, sketch, None)?.into_iter();
    Ok(all.filter(Common::is_same).map(|common| common.source).collect())
}

/// Warnings about the other sources that have some rows of the data, but keep their own budget: the rows are few, or a series
/// is charged to it. Its `earlier` generations are not among them.
pub(super) fn few_shared(
    store: &dyn Read,
    own: &str,
    sketch: &DatasetSketch,
    earlier: &[String],
) -> Result<Vec<String>, StoreError> {
    let mut warnings = Vec::new();
    for other in compared(store, sketch, None)? {
        let is_own = other.source == own
            || earlier.contains(&other.source)
            || populations::joined(store, &other.source)?.as_deref() == Some(own);
        let is_apart = match other.is_same() {
            true => !populations::is_population(store, &other.source)?,
            false => other.shared > 0,
        };
        if is_apart && !is_own && (other.is_same() || warnings.len() < NAMED_MAX) {
            let chance = match other.evidence {
                Evidence::Chance => {
                    "in the numeric columns, which have so few values that unrelated tables match as often"
                }
                _ => "for tables, in the numeric columns, where a few can match by chance",
            };
            warnings.push(format!(
                "at least {} of its rows equal rows of source '{}' ({chance}). If they are about the same persons, their privacy \
                 loss is the sum of both budgets; add both datasets to one source, or to one population with a person column",
                other.shared.max(1), other.source
            ));
        }
    }
    Ok(warnings)
}

/// Warnings about persons who seem to get a second budget: in another population, or under other identifiers in their own.
pub(super) fn of_persons(
    store: &dyn Read,
    (name, own): (&str, &str),
    sketch: &DatasetSketch,
) -> Result<Vec<String>, StoreError> {
    let findings = sketch.identities.findings(store, own)?;
    let is_explained = findings.iter().any(|finding| finding.is_refused);
    let mut warnings = Vec::from_iter(findings.into_iter().map(|finding| finding.message));
    for (key, value) in store.scan_all(Column::Meta, PERSONS)? {
        let population = String::from_utf8_lossy(key.strip_prefix(PERSONS).unwrap_or_default());
        let overlap = RecordSketch::decode(&value)
            .unwrap_or_default()
            .overlap(&sketch.persons);
        if population != own && overlap.shared > 0 && !populations::is_unused(store, &population, name)? {
            warnings.push(format!(
                "at least {} of its persons have identifiers that are also in population '{population}'. If they are the same persons, \
                 their privacy loss is the sum of both budgets; add the data to that population instead",
                overlap.shared
            ));
        }
        let has_rows = |common: &Common| common.source == own && common.is_same();
        if population == own
            && !is_explained
            && overlap.shared == 0
            && overlap.compared > 0
            && compared(store, sketch, None)?.iter().any(has_rows)
        {
            warnings.push(format!(
                "population '{own}' already has some of its rows, but none of its persons. If the same persons have other identifiers \
                 here, they get a second budget and the guarantee does not hold; use the same identifiers in all data"
            ));
        }
    }
    Ok(warnings)
}

/// The warnings for a dataset's consent form: the shell's, the `new` ones, and those of the same content in the same source, which
/// adding it again must not clear.
pub(super) fn stored_warnings(
    known: &[Dataset],
    dataset: &Dataset,
    source: &str,
    new: &[String],
) -> Vec<String> {
    let same = known
        .iter()
        .filter(|known| known.version == dataset.version && known.source == source);
    let earlier = same.flat_map(|known| &known.warnings);
    let mut all = Vec::from_iter(earlier.chain(new).chain(&dataset.warnings).cloned());
    all.sort_unstable();
    all.dedup();
    all
}

/// Adds the persons of a dataset to the sketch of their population.
pub(super) fn remember_persons(
    store: &dyn Read,
    writes: &mut Batch,
    population: &str,
    sketch: &DatasetSketch,
) -> Result<(), StoreError> {
    if !sketch.persons.is_empty() {
        let key = [PERSONS, population.as_bytes()].concat();
        let mut all =
            RecordSketch::decode(&store.get(Column::Meta, &key)?.unwrap_or_default()).unwrap_or_default();
        all.merge(&sketch.persons);
        writes.put(Column::Meta, key, all.encode());
    }
    sketch.identities.remember(store, writes, population)
}

/// A source that shares any row with the sketched data, as far as the sketches show.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn source_with_any_row(store: &dyn Read, sketch: &DatasetSketch) -> Result<Option<String>, StoreError> {
    let mut all = compared(store, sketch, None)?.into_iter();
    Ok(all
        .find(|common| common.rows > 0.0 || common.is_same())
        .map(|common| common.source))
}

fn shared(asked: &str, is_known: bool, with: &[&Common]) -> CommandError {
    let list: Vec<String> = with.iter().map(|other| other.words()).collect();
    let own = if is_known {
        format!(" and would be added to '{asked}'")
    } else {
        String::new()
    };
    let message = format!(
        "the data shares records with other sources ({}){own}: its records would be counted in more than one budget; add it \
         under the source that it overlaps with, and remove the records of the other sources",
        list.join(", ")
    );
    CommandError::new("conflict", message)
}

fn resembling(generation: &Generation, same: &Common) -> String {
    let source = &same.source;
    match generation.id_column {
        Some(_) => format!(
            "the records with new ids match those of an earlier version (source '{source}'), so their ids may have changed; export \
             the same ids as before"
        ),
        None => format!(
            "some rows resemble those of an earlier version (source '{source}'), but are not equal to them; export the same values \
             as before"
        ),
    }
}

fn twice(whole: &Common, other: &Common) -> String {
    format!(
        "sources '{}' and '{}' appear to contain the same records, whose privacy loss is the sum of both budgets; use only \
         one of them from now on",
        whole.source, other.source
    )
}

fn by_values(source: &str) -> String {
    format!(
        "its records have ids that are already known, and their values match source '{source}', so it is treated as data \
         about the same people or entities; if they are different, give them distinct ids and add the data under another name"
    )
}

/// What to say where only the ids are known.
fn only_ids(asked: &str, all: &[Common]) -> Option<String> {
    let named: Vec<&str> = all
        .iter()
        .filter(|other| other.source != asked && other.cells.ids > 0.0)
        .map(|other| other.source.as_str())
        .collect();
    let first = named.first()?;
    let more = named.len().saturating_sub(NAMED_MAX);
    let mut list: Vec<String> = named
        .iter()
        .take(NAMED_MAX)
        .map(|name| format!("'{name}'"))
        .collect();
    if more > 0 {
        list.push(format!("{more} more"));
    }
    Some(format!(
        "its ids also occur in {} {}, but most values differ: if these are the same people or entities, add the data again \
         with its source set to '{first}', so that they share one budget; otherwise ignore this warning",
        if named.len() == 1 { "source" } else { "sources" },
        list.join(", ")
    ))
}

/// What each source has in common with a dataset.
fn compared(store: &dyn Read, sketch: &DatasetSketch, left: Option<&str>) -> Result<Vec<Common>, StoreError> {
    let mut found: BTreeMap<String, Common> = BTreeMap::new();
    let mut each = |key: &[u8], set: &dyn Fn(&mut Common)| {
        let source = source_of(key);
        if left != Some(source.as_str()) {
            set(found.entry(source.clone()).or_insert(Common {
                source,
                rows: 0.0,
                shared: 0,
                is_whole: false,
                cells: Likeness::default(),
                evidence: Evidence::Shared,
            }));
        }
    };
    for (key, value) in store.scan_all(Column::Datasets, &[ROWS])? {
        let known = read(&key, RecordSketch::decode(&value))?;
        let overlap = known.overlap(&sketch.records);
        let evidence = match overlap.share() >= SHARED_MIN {
            true => narrow::evidence(store, (&source_of(&key), &known), sketch)?,
            false => Evidence::Shared,
        };
        each(&key, &|common| {
            (common.rows, common.shared) = (overlap.share(), overlap.shared);
            common.evidence = evidence;
            common.is_whole =
                evidence != Evidence::Chance && known.holds(&sketch.records).share() >= WHOLE_MIN;
        });
    }
    for (key, value) in store.scan_all(Column::Datasets, &[CELLS])? {
        let likeness = read(&key, CellSketch::decode(&value))?.likeness(&sketch.cells);
        each(&key, &|common| {
            common.cells = likeness;
            if likeness.same {
                common.evidence = Evidence::Shared;
            }
        });
    }
    Ok(found.into_values().collect())
}

/// Adds a dataset's records to what its source keeps.
pub(super) fn remember(
    store: &dyn Read,
    batch: &mut Batch,
    source: &str,
    sketch: &DatasetSketch,
) -> Result<(), StoreError> {
    if !sketch.records.is_empty() {
        let key = key(ROWS, source);
        let known = store.get(Column::Datasets, &key)?;
        let known = known.map(|bytes| read(&key, RecordSketch::decode(&bytes)));
        let before = known.transpose()?.unwrap_or_default();
        let mut whole = before.clone();
        whole.merge(&sketch.records);
        narrow::remember(store, batch, (source, &before, &whole), sketch)?;
        batch.put(Column::Datasets, key, whole.encode());
    }
    if !sketch.cells.is_empty() {
        let key = key(CELLS, source);
        let known = store.get(Column::Datasets, &key)?;
        let known = known.map(|bytes| read(&key, CellSketch::decode(&bytes)));
        let mut whole = known.transpose()?.unwrap_or_default();
        whole.merge(&sketch.cells);
        batch.put(Column::Datasets, key, whole.encode());
    }
    Ok(())
}

/// Names of the sources that were only seen by earlier programs.
pub(super) fn without_cells(store: &dyn Read) -> Result<Vec<String>, StoreError> {
    let mut sources = Vec::new();
    for (key, _) in store.scan_all(Column::Datasets, &[ROWS])? {
        let source = source_of(&key);
        if store.get(Column::Datasets, &self::key(CELLS, &source))?.is_none() {
            sources.push(source);
        }
    }
    Ok(sources)
}

/// Drops what a source kept.
pub(super) fn forget(batch: &mut Batch, source: &str) {
    batch.delete(Column::Datasets, key(ROWS, source));
    batch.delete(Column::Datasets, key(CELLS, source));
    narrow::forget(batch, source);
}

/// Whether a value that cannot be read is a sketch.
pub(crate) fn is_sketch(damage: &Damage) -> bool {
    damage.column == Column::Datasets && matches!(damage.key.first(), Some(&(ROWS | CELLS)))
}

/// Sketches that cannot be read, and what that means.
pub(crate) fn unreadable(store: &dyn Read) -> Result<Vec<(Damage, String)>, StoreError> {
    let mut found = Vec::new();
    let mut note = |key: &[u8], result: Result<(), StoreError>| {
        if let Err(StoreError::Damaged(damage)) = result {
            let source = source_of(key);
            let meaning = format!(
                "overlap with source '{source}' can no longer be checked, so no dataset can be added; restore the data \
                 directory from a backup"
            );
            found.push((damage, meaning));
        }
    };
    for (key, value) in store.scan_all(Column::Datasets, &[ROWS])? {
        note(&key, read(&key, RecordSketch::decode(&value)).map(drop));
    }
    for (key, value) in store.scan_all(Column::Datasets, &[CELLS])? {
        note(&key, read(&key, CellSketch::decode(&value)).map(drop));
    }
    Ok(found)
}

fn key(kind: u8, source: &str) -> Vec<u8> {
    [&[kind], source.as_bytes()].concat()
}

fn source_of(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned()
}

fn read<T>(key: &[u8], decoded: Result<T, DecodeError>) -> Result<T, StoreError> {
    decoded.map_err(|error| match error {
        DecodeError::FutureVersion { .. } => StoreError::newer(Column::Datasets, key, error),
        error => StoreError::damaged(Column::Datasets, key, error),
    })
}
