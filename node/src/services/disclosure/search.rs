//! Searches a dataset for the rows of a [`Probe`], in two passes and with memory that depends only on the probe.
//!
//! Unrelated tables share ordinary rows, so a match counts only if it is rare and too informative to be chance. The first pass counts
//! how often the probe's values occur, and compares rows on the columns whose names agree. The second ignores names, and compares each
//! record with the rows whose rarest values it has.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use fieldmark_node_data::{DataError, DatasetFile, alike};

use super::PERSONS_MIN;
use super::earlier::Earlier;
use super::probe::{CategoryKind, Probe};
use super::records::{Record, Records};

/// A match is accepted if chance would produce it about once in 2 to the power of this many searches.
const MARGIN_BITS: f64 = 10.0;
/// The number of values by which a row is looked up without its column names.
const ANCHORS: usize = 3;
/// The fewest categories of a column that are taken for identifiers.
pub(super) const IDENTIFIERS_MIN: usize = 3;
/// The same if they cover most records, as all categories of a tiny dataset do.
const COVERING_MIN: usize = 20;

/// Whether `file` and its `earlier` records have any distinctive row of `probe`, or more of its ordinary rows than chance explains.
pub(super) fn finds(
    probe: &Probe,
    file: &DatasetFile,
    earlier: &[Earlier],
    secret: &[u8; 32],
) -> Result<bool, DataError> {
    let records = Records::new(file, earlier, secret)?;
    let mut search = Search::new(probe, &records, secret);
    records.each(|record| search.count(record))?;
    search.has_common_rows = search
        .named
        .keys()
        .any(|key| search.occurrences(*key).persons >= PERSONS_MIN);
    Ok(search.finds_identifiers() || search.finds_by_name() || search.finds_by_value(&records)?)
}

/// How often a value or a row occurs in the dataset.
#[derive(Clone, Copy, Default)]
struct Occurrences {
    records: usize,
    /// An upper bound, which is exact for one person. A record without a person counts as one.
    persons: usize,
    last_person: Option<u64>,
    /// See [`super::probe::Cell::bits`].
    bits: f64,
}

impl Occurrences {
    fn add(&mut self, record: &Record<'_>) {
        self.records += 1;
        self.persons += usize::from(Some(record.person) != self.last_person);
        self.last_person = Some(record.person);
    }

    fn is_rare(&self) -> bool {
        (1..PERSONS_MIN).contains(&self.persons)
    }
}

struct Search<'a> {
    probe: &'a Probe,
    secret: &'a [u8; 32],
    /// The probe's number for each column that both have.
    shared: BTreeMap<&'a str, usize>,
    /// The probe's distinct rows on those columns: the keys of their values, by the key of the row.
    named: BTreeMap<u64, Vec<u64>>,
    /// By the key of a value, of a value in a column, or of a row.
    counts: HashMap<u64, Occurrences>,
    records: usize,
    /// Whether many persons share a row of the probe. Its columns may then be too correlated to add up their information.
    has_common_rows: bool,
}

impl<'a> Search<'a> {
    fn new(probe: &'a Probe, records: &'a Records<'_>, secret: &'a [u8; 32]) -> Self {
        let mut shared = BTreeMap::new();
        for name in records.names().filter(|name| !name.is_empty()) {
            let similar = || {
                probe
                    .columns
                    .iter()
                    .find(|(other, _)| !other.is_empty() && alike(other, name))
            };
            if let Some((_, column)) = probe.columns.get_key_value(name).or_else(similar) {
                shared.insert(name.as_str(), *column);
            }
        }
        let columns: BTreeSet<usize> = shared.values().copied().collect();
        let mut named = BTreeMap::new();
        let mut counts = HashMap::new();
        for row in &probe.rows {
            let cells = row.iter().filter(|(column, _)| columns.contains(column));
            let keys = Vec::from_iter(cells.map(|(column, value)| key_in(*column, *value)));
            let all = row.iter().map(|(_, value)| *value).chain(keys.iter().copied());
            counts.extend(
                all.chain([row_key(&keys)])
                    .map(|key| (key, Occurrences::default())),
            );
            if !keys.is_empty() {
                named.insert(row_key(&keys), keys);
            }
        }
        Self {
            probe,
            secret,
            shared,
            named,
            counts,
            records: 0,
            has_common_rows: false,
        }
    }

    fn count(&mut self, record: &Record<'_>) {
        self.records += 1;
        let mut keys = Vec::new();
        let mut seen = BTreeSet::new();
        for (name, cell) in &record.row {
            let value = cell.keyed_hash(self.secret);
            let in_column = self.shared.get(*name).map(|column| key_in(*column, value));
            keys.extend(in_column);
            for key in in_column.into_iter().chain([value]) {
                if let Some(count) = self.counts.get_mut(&key).filter(|_| seen.insert(key)) {
                    if count.records == 0 {
                        count.bits = cell.bits();
                    }
                    count.add(record);
                }
            }
        }
        if let Some(count) = self.counts.get_mut(&row_key(&keys)) {
            count.add(record);
        }
    }

    fn occurrences(&self, key: u64) -> Occurrences {
        self.counts.get(&key).copied().unwrap_or_default()
    }

    /// Whether chance does not explain that a record has these values. Common values count only in a complete match.
    fn is_distinctive(&self, keys: &[u64], is_complete: bool) -> bool {
        let records = self.records as f64;
        let bits = keys.iter().map(|key| {
            let count = self.occurrences(*key);
            let surprise = (records / count.records.max(1) as f64).log2();
            if count.is_rare() {
                surprise.max(count.bits)
            } else if is_complete && !self.has_common_rows {
                surprise
            } else {
                0.0
            }
        });
        bits.sum::<f64>() >= (records * self.probe.values() as f64).log2() + MARGIN_BITS
    }

    fn finds_identifiers(&self) -> bool {
        let mut columns = self.probe.categorical.iter();
        columns.any(|(column, kind)| self.are_identifiers(*column, *kind))
    }

    /// Whether the categories of a column are all rare, or nearly all belong to one person each. Texts are also found in a column of
    /// another name. Numbers are not, and count less, because ages and amounts are rare too.
    fn are_identifiers(&self, column: usize, kind: CategoryKind) -> bool {
        let is_shared = self.shared.values().any(|own| *own == column);
        let key = |value: u64| if is_shared { key_in(column, value) } else { value };
        let cells = self.probe.rows.iter().flatten().filter(|(own, _)| *own == column);
        let counts = cells.map(|(_, value)| self.occurrences(key(*value)));
        let found = Vec::from_iter(counts.filter(|count| count.records > 0));
        let unique = found.iter().filter(|count| count.persons == 1).count();
        let are_unique = unique >= COVERING_MIN && 10 * unique >= 9 * found.len();
        if !is_shared {
            return are_unique && kind == CategoryKind::Texts;
        }
        let covered: usize = found.iter().map(|count| count.records).sum();
        let are_enough = found.len() >= IDENTIFIERS_MIN && 2 * covered < self.records
            || found.len() >= COVERING_MIN && kind == CategoryKind::Texts;
        are_enough && found.iter().all(Occurrences::is_rare) || are_unique && kind != CategoryKind::Decimals
    }

    fn finds_by_name(&self) -> bool {
        // Whatever its probability, a row occurs exactly once in an independent sample with a probability of at most about 1/e.
        // The margin is four standard deviations. A single column may be a counter.
        let is_unique =
            |(key, keys): &(&u64, &Vec<u64>)| keys.len() > 1 && self.occurrences(**key).persons == 1;
        let unique = self.named.iter().filter(is_unique).count() as f64;
        let rows = self.named.len() as f64;
        unique > rows / std::f64::consts::E + 1.95 * rows.sqrt()
            || self
                .named
                .iter()
                .any(|(key, keys)| self.occurrences(*key).is_rare() && self.is_distinctive(keys, true))
    }

    fn finds_by_value(&self, records: &Records<'_>) -> Result<bool, DataError> {
        let distinct = self
            .probe
            .rows
            .iter()
            .map(|row| BTreeSet::from_iter(row.iter().map(|(_, value)| *value)));
        let rows: BTreeSet<BTreeSet<u64>> = distinct.collect();
        let mut anchored: BTreeMap<u64, Vec<(usize, &BTreeSet<u64>)>> = BTreeMap::new();
        for (at, row) in rows.iter().enumerate() {
            for anchor in self.anchors(row) {
                anchored.entry(anchor).or_default().push((at, row));
            }
        }
        if anchored.is_empty() {
            return Ok(false);
        }
        let mut matches: BTreeMap<usize, Occurrences> = BTreeMap::new();
        records.each(|record| {
            let values: BTreeSet<u64> = record
                .row
                .iter()
                .map(|(_, cell)| cell.keyed_hash(self.secret))
                .collect();
            let candidates = values.iter().filter_map(|value| anchored.get(value)).flatten();
            for (at, row) in BTreeMap::from_iter(candidates.copied()) {
                let equal = Vec::from_iter(row.intersection(&values).copied());
                let compared = row.len().min(values.len());
                let differing = compared - equal.len();
                // Two rare values may be one coincidence, as an amount and its logarithm are.
                let rare = equal
                    .iter()
                    .filter(|value| self.occurrences(**value).is_rare())
                    .count();
                if differing <= (compared / 3).min(rare.saturating_sub(1)).max(1)
                    && self.is_distinctive(&equal, differing == 0)
                {
                    matches.entry(at).or_default().add(record);
                }
            }
        })?;
        Ok(matches.values().any(Occurrences::is_rare))
    }

    /// The rarest values of a row that could match. Frequent ones are left out, which keeps the comparisons linear in the records.
    fn anchors(&self, row: &BTreeSet<u64>) -> Vec<u64> {
        let mut values = Vec::from_iter(
            row.iter()
                .copied()
                .filter(|value| self.occurrences(*value).records > 0),
        );
        if values.is_empty() || !self.is_distinctive(&values, true) {
            return Vec::new();
        }
        values.retain(|value| {
            self.occurrences(*value).persons < PERSONS_MIN + self.records / self.probe.rows.len()
        });
        values.sort_by_key(|value| self.occurrences(*value).records);
        values.truncate(ANCHORS);
        values
    }
}

/// The key of a value in a column. It is never stored.
fn key_in(column: usize, value: u64) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((column, value))
}

/// The key of a row, in any order of its values. It differs from that of its only value.
fn row_key(keys: &[u64]) -> u64 {
    keys.iter().fold(1_u64, |sum, key| sum.wrapping_add(*key))
}
