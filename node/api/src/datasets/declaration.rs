//! What may decide whether a report leaves, when, and at which cost: a dataset's schema, its declared size and its owner's choices.
//!
//! All of it may become known. It has no count of records, rows or persons, and no label or group that occurs in the data.

use std::collections::BTreeMap;

use super::Dataset;

/// Up to here, the default bound on rows grows fourfold. Larger ones are multiples of it, and at most four lie within a doubling, because
/// a join waits for as long as the bound could take.
const ROWS_STEP_MIN: u64 = 1 << 16;

/// The declared facts of a [`Dataset`]. Fields of the same name mean the same.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Declaration {
    pub name: String,
    pub source: String,
    /// Only compared with that of a join, a charge or an approval.
    pub version: String,
    pub kind: String,
    pub target: String,
    pub features: u64,
    pub columns: Vec<String>,
    pub attributes: Option<Vec<String>>,
    pub slices: Vec<String>,
    /// The slices in which not every record has a view.
    pub partial_slices: Vec<String>,
    pub reading: String,
    pub label_map: BTreeMap<String, String>,
    /// False for requests that the node has served.
    pub has_file: bool,
    /// Only its extension decides anything.
    pub path: String,
    pub has_snapshot: bool,
    pub has_persons: bool,
    pub no_population: bool,
    pub stated_max: Option<u64>,
    /// The upper bound on its persons or, without persons, on its records.
    pub units_max: u64,
    /// The upper bound on its rows. Unless one is stated, it is so coarse that few datasets are near a boundary.
    pub rows_max: u64,
    pub compared_rows_max: Option<u64>,
}

impl Declaration {
    /// Whether a task with this `records_max` takes a sample of its persons or records.
    #[must_use]
    pub fn exceeds(&self, records_max: u32) -> bool {
        self.units_max > u64::from(records_max)
    }

    /// Whether its reports read only some of its records.
    #[must_use]
    pub fn is_drawn_from(&self, records_max: u32) -> bool {
        self.has_persons || self.exceeds(records_max)
    }

    /// The same as a join with this label map reads it.
    #[must_use]
    pub fn with_label_map(mut self, map: &BTreeMap<String, String>) -> Self {
        self.label_map.clone_from(map);
        self
    }
}

impl Dataset {
    /// All that a decision about a report may know of it.
    #[must_use]
    pub fn declaration(&self) -> Declaration {
        let counted = self.slices.iter().zip(&self.slice_records);
        let partial = counted.filter(|(_, records)| **records < self.records);
        let records_max = self.stated_max.or(self.default_max).unwrap_or(self.records);
        let rows_max = self.persons.map(|persons| persons.rows_max).or(self.stated_max);
        Declaration {
            name: self.name.clone(),
            source: self.source.clone(),
            version: self.version.clone(),
            kind: self.kind.clone(),
            target: self.target.clone(),
            features: self.features,
            columns: self.columns.clone(),
            attributes: self.attributes.clone(),
            slices: self.slices.clone(),
            partial_slices: partial.map(|(slice, _)| slice.clone()).collect(),
            reading: self.reading.clone(),
            label_map: self.label_map.clone(),
            has_file: !self.path.is_empty(),
            path: self.path.clone(),
            has_snapshot: self.snapshot.is_some(),
            has_persons: self.persons.is_some(),
            no_population: self.no_population,
            stated_max: self.stated_max,
            units_max: self.persons.map_or(records_max, |persons| persons.persons_max),
            rows_max: rows_max.unwrap_or_else(|| self.rounded_rows()),
            compared_rows_max: self.compared_rows_max,
        }
    }

    fn rounded_rows(&self) -> u64 {
        let least: u64 = match self.kind.as_str() {
            "pictures" | "audio" => 1 << 10,
            _ => 1 << 14,
        };
        let mut steps = std::iter::successors(Some(least), |rows| rows.checked_mul(4));
        if self.rows <= ROWS_STEP_MIN {
            return steps.find(|rows| *rows >= self.rows).unwrap_or(ROWS_STEP_MIN);
        }
        let step = ROWS_STEP_MIN.max(1 << (self.rows.ilog2() - 2));
        self.rows.div_ceil(step).saturating_mul(step)
    }
}

/// The bound that is declared for so many records or persons, unless their owner states one: their number, rounded up to two
/// significant digits. An operator can then not aim `records_max` at a company's exact count, and a round one samples nobody below it.
#[must_use]
pub fn default_bound(count: u64) -> u64 {
    let step = 10_u64.pow(count.checked_ilog10().unwrap_or(0).saturating_sub(1));
    count.div_ceil(step).saturating_mul(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_bound_has_two_significant_digits() {
        let counts = [0, 99, 101, 240, 1_000, 1_001, 1_099, 48_201, u64::MAX];
        let expected = [0, 99, 110, 240, 1_000, 1_100, 1_100, 49_000, u64::MAX];
        assert_eq!(counts.map(default_bound), expected);
    }

    #[test]
    fn default_bounds_on_rows_lie_far_apart_and_waste_little_of_a_large_table() {
        let bound = |kind: &str, rows| {
            let data = Dataset {
                kind: kind.to_owned(),
                rows,
                ..Dataset::default()
            };
            data.declaration().rows_max
        };
        let rows = [0, 16_385, 65_536, 65_537, 300_000, 1_000_000, 1_048_577, u64::MAX];
        let expected = [
            16_384,
            65_536,
            65_536,
            131_072,
            327_680,
            1_048_576,
            1_310_720,
            u64::MAX,
        ];
        assert_eq!(rows.map(|rows| bound("table", rows)), expected);
        assert_eq!(
            [50, 1_025, 20_000].map(|rows| bound("pictures", rows)),
            [1_024, 4_096, 65_536]
        );
        let mut last = ROWS_STEP_MIN;
        while last < 50_000_000 {
            let next = bound("table", last + 1);
            assert_eq!(bound("table", next), next);
            let step = next - last;
            assert!(
                step >= ROWS_STEP_MIN.max(last / 8) && step <= ROWS_STEP_MIN.max(last / 4),
                "{last}"
            );
            last = next;
        }
    }

    #[test]
    fn a_further_record_with_a_new_label_changes_no_declaration() {
        let declared = |records, labels: &[&str]| {
            let data = Dataset {
                records,
                rows: records,
                default_max: Some(default_bound(records)),
                slices: vec!["clean".to_owned()],
                slice_records: vec![records],
                labels: labels.iter().map(|label| (*label).to_owned()).collect(),
                ..Dataset::default()
            };
            data.declaration()
        };
        assert_eq!(declared(1_234, &["a"]), declared(1_235, &["a", "b"]));
    }
}
