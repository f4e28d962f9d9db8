//! Whether the rows that two narrow tables have in common are equal by chance.
//!
//! A table with a few coarse columns has few possible rows, so unrelated tables share many. Such an overlap is judged by how often
//! each row occurs in both tables, and by their order ("Recognising copies" in `docs/explanation/privacy-budgets.md`). Whatever is not
//! known to be chance remains an overlap.
//!
//! A source's [`History`] is in `Column::Meta` at `narrow/ ‖ name of the source`, little-endian: `version u8 = 1 ‖ BLAKE3 of the
//! source's row sketch ‖ sections`, each `length u32 ‖ bytes`. The sections are the sketch of runs, the sketch of uncounted rows, and
//! one list of `hash u64 ‖ count u32` for each table. A history that is missing, damaged or outdated explains no overlap.

use std::collections::{BTreeMap, VecDeque};

use fieldmark_fl::budget::RecordSketch;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

use super::{DatasetSketch, SHARED_MIN};

/// Most distinct rows of a table that are counted: those with the least hashes, so that two tables count the same ones.
const COUNTED_MAX: usize = 1 << 14;
/// Most tables of a source that are kept apart. The counts of older ones are added up.
const TABLES_MAX: usize = 16;
/// Most columns of a narrow table.
const COLUMNS_MAX: usize = 64;
/// A table is narrow if a record would have at least so many equal ones, were its columns independent.
const TWINS_MIN: f64 = 0.002;
/// A run is so many consecutive rows, where equal neighbours count as one row with their number.
const RUN_ROWS: usize = 16;
/// Share of the runs from which on two tables have a common part.
const SHARED_RUNS_MIN: f64 = 0.01;
/// The square of the normal quantile of one in a thousand.
const Z_SQUARED_MIN: f64 = 9.55;

const PREFIX: &[u8] = b"narrow/";
const VERSION: u8 = 1;

/// How often the rows of a narrow table occur, and in which order, as keyed hashes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NarrowSketch {
    counts: Counts,
    runs: RecordSketch,
}

/// Takes the rows of a table in their order, in bounded memory.
#[derive(Debug)]
pub struct NarrowSketcher {
    key: [u8; 32],
    /// The count and the values of each row that is counted, by its hash.
    rows: BTreeMap<u64, (u32, Vec<u32>)>,
    records: u64,
    is_wide: bool,
    /// The hash and the number of each of the last distinct rows.
    run: VecDeque<(u64, u32)>,
    runs: RecordSketch,
}

impl NarrowSketcher {
    /// Sketches can be compared if they have the same `secret`.
    #[must_use]
    pub fn new(secret: &[u8; 32]) -> Self {
        Self {
            key: blake3::derive_key("fieldmark/v1/narrow-sketch", secret),
            rows: BTreeMap::new(),
            records: 0,
            is_wide: false,
            run: VecDeque::new(),
            runs: RecordSketch::default(),
        }
    }

    /// Adds the features of the next record.
    pub fn insert(&mut self, features: &[f64]) {
        self.is_wide |= features.len() > COLUMNS_MAX;
        if self.is_wide {
            return;
        }
        #[expect(clippy::cast_possible_truncation, reason = "a copy may have single precision")]
        let values = Vec::from_iter(features.iter().map(|number| (*number as f32).to_bits()));
        let bytes = Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));
        let hash = blake3::keyed_hash(&self.key, &bytes);
        let hash = u64::from_le_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default());
        self.records += 1;
        self.follow(hash);
        let (count, _) = self.rows.entry(hash).or_insert((0, values));
        *count = count.saturating_add(1);
        if self.rows.len() > COUNTED_MAX {
            self.rows.pop_last();
        }
    }

    /// `None` unless the table is narrow.
    #[must_use]
    pub fn finish(self) -> Option<Box<NarrowSketch>> {
        if self.is_wide || self.twins()? < TWINS_MIN {
            return None;
        }
        let counts = self.rows.into_iter().map(|(hash, (count, _))| (hash, count));
        Some(Box::new(NarrowSketch {
            counts: Counts(counts.collect()),
            runs: self.runs,
        }))
    }

    /// Whether equal rows are too likely to be left out as old. `draw` chooses the threshold between half and twice that of
    /// [`Self::finish`], so that one record rarely decides. Constant columns do not hide that a table has a single one.
    #[must_use]
    pub fn is_narrow(&self, draw: u32) -> bool {
        let Some((_, (_, first))) = self.rows.first_key_value().filter(|_| !self.is_wide) else {
            return false;
        };
        let varies = |at: &usize| {
            self.rows
                .values()
                .any(|(_, values)| values.get(*at) != first.get(*at))
        };
        let twins_min = TWINS_MIN / 2.0 * libm::pow(4.0, f64::from(draw) / f64::from(u32::MAX));
        (0..first.len()).filter(varies).count() <= 1 || self.twins().is_some_and(|twins| twins >= twins_min)
    }

    fn follow(&mut self, hash: u64) {
        if let Some((_, count)) = self.run.back_mut().filter(|(last, _)| *last == hash) {
            *count = count.saturating_add(1);
            return;
        }
        if self.run.len() == RUN_ROWS {
            self.runs.insert(&encoded(self.run.iter().copied()));
            self.run.pop_front();
        }
        self.run.push_back((hash, 1));
    }

    /// How many equal records a record would have if the columns were independent. Each distinct row counts once, so that duplicated
    /// records do not make a wide table look narrow. A single column has no equal values then, and always counts as narrow.
    fn twins(&self) -> Option<f64> {
        let (_, (_, first)) = self.rows.first_key_value()?;
        let distinct = self.rows.len() as f64;
        let equal = |column: usize| {
            let mut values = Vec::from_iter(self.rows.values().map(|(_, values)| values.get(column)));
            values.sort_unstable();
            let pairs = values
                .chunk_by(|a, b| a == b)
                .map(|same| same.len() * (same.len() - 1));
            pairs.sum::<usize>() as f64 / (distinct * (distinct - 1.0)).max(1.0)
        };
        let rate: f64 = match first.len() {
            0 => 0.0,
            1 => 1.0,
            width => (0..width).map(equal).product(),
        };
        Some(rate * self.records as f64)
    }
}

/// What the rows that a table has in common with a source show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    /// Unrelated tables would have as many in common.
    Chance,
    /// One could be almost a subset of the other, as is often true of a much smaller unrelated table too.
    Doubtful,
    /// They have records in common, or nothing explains why their rows are equal.
    Shared,
}

/// Judges the overlap of a dataset with a source, whose sketch of rows is `known`.
pub(super) fn evidence(
    store: &dyn Read,
    (source, known): (&str, &RecordSketch),
    sketch: &DatasetSketch,
) -> Result<Evidence, StoreError> {
    let Some(table) = &sketch.narrow else {
        return Ok(Evidence::Shared);
    };
    let Some(history) = History::read(store, source, known)? else {
        return Ok(Evidence::Shared);
    };
    if history.uncounted.overlap(&sketch.records).share() >= SHARED_MIN
        || history.runs.overlap(&table.runs).share() >= SHARED_RUNS_MIN
    {
        return Ok(Evidence::Shared);
    }
    let tries = history.tables.len();
    let each = history.tables.iter().enumerate().map(|(at, own)| {
        let evidence = own.evidence(&table.counts, tries);
        // Merged versions may overlap, so their counts are not those of a sample.
        match at == 0 && tries == TABLES_MAX {
            true => evidence.min(Evidence::Doubtful),
            false => evidence,
        }
    });
    // A subset may span several versions.
    let mut all = Counts::default();
    history.tables.iter().for_each(|own| all.add(own));
    let spanning = is_contained(&all.paired(&table.counts)).then_some(Evidence::Doubtful);
    Ok(each.chain(spanning).max().unwrap_or(Evidence::Shared))
}

/// Adds a dataset to the history of its source, whose sketch of rows changes from `before` to `after`.
pub(super) fn remember(
    store: &dyn Read,
    batch: &mut Batch,
    (source, before, after): (&str, &RecordSketch, &RecordSketch),
    sketch: &DatasetSketch,
) -> Result<(), StoreError> {
    let known = History::read(store, source, before)?;
    if known.is_none() && sketch.narrow.is_none() {
        return Ok(());
    }
    let mut history = known.unwrap_or_else(|| History {
        runs: RecordSketch::default(),
        uncounted: before.clone(),
        tables: Vec::new(),
    });
    match &sketch.narrow {
        Some(table) => history.add(table),
        None => history.uncounted.merge(&sketch.records),
    }
    batch.put(Column::Meta, key(source), history.encode(after));
    Ok(())
}

/// Drops the history of a source.
pub(super) fn forget(batch: &mut Batch, source: &str) {
    batch.delete(Column::Meta, key(source));
}

/// The number of records with each row, by its hash.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Counts(BTreeMap<u64, u32>);

impl Counts {
    fn add(&mut self, other: &Self) {
        for (hash, count) in &other.0 {
            let own = self.0.entry(*hash).or_default();
            *own = own.saturating_add(*count);
        }
        while self.0.len() > COUNTED_MAX {
            self.0.pop_last();
        }
    }

    /// The counts in both tables of each row that either has, as far as both have counted it.
    fn paired(&self, other: &Self) -> Vec<(u32, u32)> {
        let bound = |counts: &Self| match counts.0.last_key_value() {
            Some((last, _)) if counts.0.len() >= COUNTED_MAX => *last,
            _ => u64::MAX,
        };
        let bound = bound(self).min(bound(other));
        let ours = self.0.range(..=bound);
        let ours = ours.map(|(hash, count)| (*count, other.0.get(hash).copied().unwrap_or(0)));
        let theirs = other
            .0
            .range(..=bound)
            .filter(|(hash, _)| !self.0.contains_key(hash));
        ours.chain(theirs.map(|(_, count)| (0, *count))).collect()
    }

    /// `tries` is the number of tables that `other` is compared with.
    fn evidence(&self, other: &Self, tries: usize) -> Evidence {
        let pairs = self.paired(other);
        let across = pairs.iter().filter(|(a, b)| *a > 0 && *b > 0).count() as u64;
        let repeats = |(a, b): &(u32, u32)| u64::from(a.saturating_sub(1)) + u64::from(b.saturating_sub(1));
        // Chance repeats rows within the tables at least as often as across them.
        let is_unexplained = across > 2 * pairs.iter().map(repeats).sum::<u64>();
        let z_min = (Z_SQUARED_MIN + 2.0 * libm::log(tries as f64)).sqrt();
        if is_unexplained || pairs.iter().all(|(a, b)| a == b) || similarity(&pairs) >= z_min {
            Evidence::Shared
        } else if is_contained(&pairs) {
            Evidence::Doubtful
        } else {
            Evidence::Chance
        }
    }
}

/// Whether nearly all records of the smaller table could be records of the other.
fn is_contained(pairs: &[(u32, u32)]) -> bool {
    let sum = |of: fn(u32, u32) -> u32| pairs.iter().map(|(a, b)| f64::from(of(*a, *b))).sum::<f64>();
    sum(u32::min) >= (1.0 - SHARED_MIN) * sum(|a, _| a).min(sum(|_, b| b))
}

/// By how many standard deviations the counts of two tables are more alike than those of two independent samples of one population:
/// the lower tail of Pearson's χ². Its moments are those for fixed margins, which also hold where most counts are 0 or 1.
fn similarity(pairs: &[(u32, u32)]) -> f64 {
    let sizes = || {
        pairs
            .iter()
            .map(|(a, b)| (f64::from(*a), f64::from(*a) + f64::from(*b)))
    };
    let (rows, records) = (pairs.len() as f64, sizes().map(|(_, both)| both).sum::<f64>());
    let share = sizes().map(|(first, _)| first).sum::<f64>() / records;
    let spread = share * (1.0 - share);
    let term = |(first, both): (f64, f64)| (first - both * share).powi(2) / (both * spread);
    let inverses: f64 = sizes().map(|(_, both)| 1.0 / both).sum();
    let mean = (rows - 1.0) * records / (records - 1.0);
    let variance = 2.0 * (rows - inverses) + (1.0 / spread - 4.0) * (inverses - rows * rows / records);
    // Without a row in one table, this is NaN, which exceeds no threshold.
    (mean - sizes().map(term).sum::<f64>()) / variance.max(1.0).sqrt()
}

/// What a source keeps of its narrow tables.
struct History {
    runs: RecordSketch,
    /// The rows of its other data, and of all that earlier releases added.
    uncounted: RecordSketch,
    /// Oldest first. Versions overlap to an unknown extent, so each is tested by itself.
    tables: Vec<Counts>,
}

impl History {
    fn read(store: &dyn Read, source: &str, rows: &RecordSketch) -> Result<Option<Self>, StoreError> {
        let bytes = store.get(Column::Meta, &key(source))?;
        Ok(bytes.and_then(|bytes| Self::decode(&bytes, rows)))
    }

    fn add(&mut self, table: &NarrowSketch) {
        self.runs.merge(&table.runs);
        self.tables.retain(|own| *own != table.counts);
        self.tables.push(table.counts.clone());
        if self.tables.len() > TABLES_MAX {
            let oldest = self.tables.remove(0);
            if let Some(next) = self.tables.first_mut() {
                next.add(&oldest);
            }
        }
    }

    fn encode(&self, rows: &RecordSketch) -> Vec<u8> {
        let table = |counts: &Counts| encoded(counts.0.iter().map(|(hash, count)| (*hash, *count)));
        let sketches = [self.runs.encode(), self.uncounted.encode()];
        let mut bytes = header(rows);
        for section in sketches.into_iter().chain(self.tables.iter().map(table)) {
            bytes.extend(u32::try_from(section.len()).unwrap_or(u32::MAX).to_le_bytes());
            bytes.extend(section);
        }
        bytes
    }

    fn decode(bytes: &[u8], rows: &RecordSketch) -> Option<Self> {
        let (mut rest, mut sections) = (bytes.strip_prefix(header(rows).as_slice())?, Vec::new());
        while !rest.is_empty() {
            let (length, after) = rest.split_first_chunk()?;
            let (section, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            sections.push(section);
            rest = after;
        }
        let ([runs, uncounted], tables) = sections.split_first_chunk::<2>()?;
        let entry = |entry: &[u8]| {
            let (hash, count) = entry.split_first_chunk()?;
            Some((
                u64::from_le_bytes(*hash),
                u32::from_le_bytes(count.try_into().ok()?),
            ))
        };
        let table = |bytes: &&[u8]| bytes.chunks(12).map(entry).collect::<Option<_>>().map(Counts);
        Some(Self {
            runs: RecordSketch::decode(runs).ok()?,
            uncounted: RecordSketch::decode(uncounted).ok()?,
            tables: tables.iter().map(table).collect::<Option<_>>()?,
        })
    }
}

/// The hash reveals rows that an earlier release added after a rollback, which the history lacks.
fn header(rows: &RecordSketch) -> Vec<u8> {
    [&[VERSION][..], blake3::hash(&rows.encode()).as_bytes()].concat()
}

fn encoded(counts: impl Iterator<Item = (u64, u32)>) -> Vec<u8> {
    let entry = |(hash, count): (u64, u32)| hash.to_le_bytes().into_iter().chain(count.to_le_bytes());
    counts.flat_map(entry).collect()
}

fn key(source: &str) -> Vec<u8> {
    [PREFIX, source.as_bytes()].concat()
}
