//! The time that is planned for checking and reading a dataset. It follows from the declaration and the build, never from a record.

use std::path::Path;
use std::time::Duration;

use fieldmark_fl::registry::STRUCTURED;
use fieldmark_fl::table::Setup;
use fieldmark_node_core::io::Declaration;
use fieldmark_node_core::privacy::generations;
use fieldmark_node_data::{DataKind, LABELS_MAX, TargetKind, extension, is_json};
use tokio::time::Instant;

/// How much longer this build may take for a row than a release.
pub(crate) const SLOWDOWN: u32 = if fieldmark_prediction::IS_OPTIMISED { 1 } else { 5 };

/// The same for a join, whose readers are optimised in every build.
const JOIN_SLOWDOWN: u32 = if fieldmark_prediction::IS_OPTIMISED { 1 } else { 2 };
/// How many times as long a join takes if it parses the file too, and if that is a table in JSON.
const REGISTERING_PASSES: u64 = 4;
const JSON_PASSES: u64 = 8;
/// So many rows get the whole allowance, which then also covers a short delay. Further rows of a quick kind get less.
const FIRST_ROWS: u64 = 1 << 16;
/// The passes for those of a CSV or Parquet file without persons. One of them is the whole check of a registered row.
const QUICK_PASSES: u64 = 3;

/// A table with more columns is planned for at least so many cells, and for so many rows of each person.
const WIDE_COLUMNS: u64 = 64;
const WIDE_CELLS: u64 = 1 << 20;
const PERSON_ROWS: u64 = 4;

/// Nanoseconds that are planned in a release.
mod nanos {
    /// For reading a row of a snapshot, and for each of its numbers and strings.
    pub(super) const ROW: u64 = 1_500;
    pub(super) const NUMBER: u64 = 100;
    pub(super) const STRING: u64 = 400;
    /// For each row of a dataset that is sampled: hashing, sorting, admitting and drawing its person.
    pub(super) const PERSON: u64 = 15_000;
    /// The same and passing over the row, and each of its cells, if nobody is admitted and few are drawn.
    pub(super) const CHECKED_ROW: u64 = 7_000;
    pub(super) const CHECKED_CELL: u64 = 400;
    /// For starting to read a table campaign's cells.
    pub(super) const START: u64 = 100_000_000;
    /// For splitting and storing one of its rows, for finding each value's cell, and for each cell that a value is compared with.
    pub(super) const SPLIT: u64 = 2_500;
    pub(super) const VALUE: u64 = 450;
    pub(super) const CELL: u64 = 3;
    /// For comparing a distinct label with a class.
    pub(super) const CLASS: u64 = 3_000;
    /// For the requests of a join, and for comparing a registered row, cell, text or file with its task.
    pub(super) const JOIN: u64 = 100_000_000;
    pub(super) const JOINED_ROW: u64 = 12_000;
    pub(super) const JOINED_CELL: u64 = 700;
    pub(super) const JOINED_TEXT: u64 = 40_000;
    pub(super) const JOINED_FILE: u64 = 500_000;
}

/// Reading one row once; `None` unless the dataset is the snapshot of a table.
pub(crate) fn row(data: &Declaration) -> Option<Duration> {
    row_nanos(data).map(planned)
}

/// Finding, admitting and drawing the persons of such a dataset, and passing over the other rows.
pub(crate) fn drawing(data: &Declaration) -> Option<Duration> {
    let row = 3 * row_nanos(data)? + nanos::PERSON;
    Some(planned(row.saturating_mul(data.rows_max)))
}

/// The same for a label check, which admits nobody and draws few.
pub(crate) fn drawing_for_check(data: &Declaration) -> Option<Duration> {
    let first = 3 * row_nanos(data)? + nanos::PERSON;
    let further = nanos::CHECKED_ROW + columns(data) * nanos::CHECKED_CELL;
    Some(planned(for_rows(data.rows_max, first, further.min(first))))
}

/// Comparing each distinct label of any dataset with so many classes.
pub(crate) fn matching_labels(data: &Declaration, classes: u64) -> Duration {
    planned(data.rows_max.min(LABELS_MAX as u64) * classes * nanos::CLASS)
}

/// Nanoseconds for so many rows, at those for each of the [`FIRST_ROWS`] and for each further one.
fn for_rows(rows: u64, first: u64, further: u64) -> u64 {
    let further = further.saturating_mul(rows.saturating_sub(FIRST_ROWS));
    first.saturating_mul(rows.min(FIRST_ROWS)).saturating_add(further)
}

/// Drawing its rows for a table campaign, and reading the cells of at most `records`.
pub(crate) fn table_cells(setup: &Setup, data: &Declaration, records: u64) -> Option<Duration> {
    let columns = setup.layout.columns().iter();
    let values: u64 = columns
        .map(|column| nanos::VALUE + column.len() as u64 * nanos::CELL)
        .sum();
    let record = row_nanos(data)? * data.slices.len().max(1) as u64 + nanos::SPLIT + values;
    let labels = records.min(LABELS_MAX as u64) * setup.layout.classes().len() as u64 * nanos::CLASS;
    let cells = planned(
        record
            .saturating_mul(records)
            .saturating_add(labels + nanos::START),
    );
    Some(match data.is_drawn_from(setup.records_max) {
        true => cells + drawing(data)?,
        false => cells,
    })
}

/// Verifying a snapshot's checksums, or the metadata of a dataset's files.
pub(crate) fn check(data: &Declaration) -> Duration {
    let row = match DataKind::named(&data.kind) {
        Some(DataKind::Pictures | DataKind::Audio) => 50_000,
        _ => row_nanos(data).map_or(2_000, |row| row / 10),
    };
    Duration::from_millis(20) + Duration::from_nanos(data.rows_max.saturating_mul(row))
}

/// Whether only reading a dataset can verify it. Annotations can name files outside its path, but a directory of queries names none.
pub(crate) fn is_read_again(data: &Declaration) -> bool {
    let is_closed = DataKind::named(&data.kind) == Some(DataKind::Queries) && Path::new(&data.path).is_dir();
    !data.has_snapshot && !is_closed && STRUCTURED.iter().any(|info| info.name == data.target)
}

/// The [`check`] before a step, with that reading.
pub(crate) fn verifying(data: &Declaration) -> Duration {
    check(data) + joining(data, false) * u32::from(is_read_again(data))
}

/// All that a join reads between the last event that others can see and its consent. Images and recordings are decoded before the first.
#[must_use]
pub fn joining(data: &Declaration, registers: bool) -> Duration {
    let columns = columns(data);
    let kind = DataKind::named(&data.kind);
    let row = match kind {
        Some(DataKind::Table) => nanos::JOINED_ROW + columns.saturating_mul(nanos::JOINED_CELL),
        Some(DataKind::Pictures | DataKind::Audio) => nanos::JOINED_FILE,
        _ => nanos::JOINED_TEXT,
    };
    let is_quick = row_nanos(data).is_some() && !data.has_persons;
    let path = Path::new(&data.path);
    let (first, further) = match extension(path).as_str() {
        _ if data.has_snapshot && !registers => (1, 1),
        "csv" | "parquet" if is_quick => (REGISTERING_PASSES, QUICK_PASSES),
        _ if is_json(path) && kind == Some(DataKind::Table) => (JSON_PASSES, JSON_PASSES),
        _ => (REGISTERING_PASSES, REGISTERING_PASSES),
    };
    // The units of a filtered snapshot say nothing about the size of its file.
    let is_filtered = data.compared_rows_max.is_some() || generations::filtered_for(&data.reading).is_some();
    let rows = match registers && is_filtered {
        true => data.rows_max,
        false => joined_rows(data, columns),
    };
    let rows = for_rows(rows, row * first, row * further);
    let reading = Duration::from_nanos(rows.saturating_add(nanos::JOIN * first));
    reading * JOIN_SLOWDOWN + filtering(data) * u32::from(registers)
}

/// The rows that a join plans for. The default bound would take minutes for a small table with thousands of columns, so such a table gets
/// a lower one, in equally coarse steps.
fn joined_rows(data: &Declaration, columns: u64) -> u64 {
    if columns <= WIDE_COLUMNS
        || data.stated_max.is_some()
        || DataKind::named(&data.kind) != Some(DataKind::Table)
    {
        return data.rows_max;
    }
    let each = data.slices.len().max(1) as u64 * if data.has_persons { PERSON_ROWS } else { 1 };
    let mut steps = std::iter::successors(Some((WIDE_CELLS / columns).max(1)), |rows| rows.checked_mul(4));
    let rows = steps.find(|rows| *rows >= data.units_max.saturating_mul(each));
    rows.unwrap_or(u64::MAX).min(data.rows_max)
}

/// Registering a new version of about the same size.
#[must_use]
pub fn refresh(data: &Declaration) -> Duration {
    let parsing = joining(data, true).saturating_sub(joining(data, false) + filtering(data));
    (check(data) * 40).max(parsing) + filtering(data) + comparing(data)
}

/// Finding the records that a new version lacks, and keeping their hashes.
fn comparing(data: &Declaration) -> Duration {
    let row = row_nanos(data).unwrap_or(nanos::PERSON) * u64::from(data.has_snapshot);
    Duration::from_nanos(data.rows_max.saturating_mul(3 * row))
}

/// Looking up and recording the ids and values of a filtered snapshot's file. Version 0.6.0 declared no rows for that.
fn filtering(data: &Declaration) -> Duration {
    let Some(compared) = data.compared_rows_max else {
        let rows = generations::filtered_for(&data.reading).map_or(0, |_| data.rows_max);
        return Duration::from_nanos(rows.saturating_mul(3 * nanos::PERSON)) * JOIN_SLOWDOWN;
    };
    let values = match DataKind::named(&data.kind) {
        Some(DataKind::Table) => columns(data).saturating_mul(nanos::JOINED_CELL),
        _ => nanos::JOINED_TEXT,
    };
    Duration::from_nanos(compared.saturating_mul(4 * nanos::PERSON + values)) * JOIN_SLOWDOWN
}

fn columns(data: &Declaration) -> u64 {
    data.features + data.attributes.as_ref().map_or(0, Vec::len) as u64
}

/// What is left of a `planned` time or, if that has passed, of its next multiple by a power of two.
#[must_use]
pub fn remaining(elapsed: Duration, mut planned: Duration) -> Duration {
    while planned < elapsed {
        planned = planned.saturating_mul(2);
    }
    planned.saturating_sub(elapsed)
}

/// Waits for the [`remaining`] time of work that began at `started`.
pub(crate) async fn pad(started: Instant, planned: Duration) {
    tokio::time::sleep(remaining(started.elapsed(), planned)).await;
}

fn row_nanos(data: &Declaration) -> Option<u64> {
    let is_plain = DataKind::named(&data.kind) == Some(DataKind::Table)
        && matches!(
            TargetKind::parse(&data.target),
            Some(TargetKind::Class | TargetKind::Value)
        );
    let strings = data.attributes.as_ref()?.len() as u64;
    (is_plain && data.has_snapshot)
        .then(|| nanos::ROW + data.features * nanos::NUMBER + strings * nanos::STRING)
}

fn planned(nanoseconds: u64) -> Duration {
    Duration::from_nanos(nanoseconds) * SLOWDOWN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_plans_by_the_format_and_for_persons() {
        let seconds = |path: &str, rows, has_persons, registers| {
            let data = fieldmark_node_core::io::Dataset {
                kind: DataKind::Table.name().to_owned(),
                target: "class".to_owned(),
                path: path.to_owned(),
                features: 15,
                attributes: Some(Vec::new()),
                rows,
                ..Default::default()
            };
            let data = Declaration {
                has_snapshot: true,
                has_persons,
                ..data.declaration()
            };
            (joining(&data, registers) / JOIN_SLOWDOWN).as_secs()
        };
        let files = ["a.csv", "A.CSV.gz", "a.parquet", "a.csv.d/b.jsonl.gz"];
        assert_eq!(
            files.map(|path| seconds(path, 1_000_000, false, true)),
            [72, 72, 72, 189]
        );
        assert_eq!(files.map(|path| seconds(path, 1_000_000, false, false)), [23; 4]);
        assert_eq!(
            [true, false].map(|registers| seconds("a.csv", 1_000_000, true, registers)),
            [94, 23]
        );
        assert_eq!(
            [true, false].map(|has_persons| seconds("a.csv", 60_000, has_persons, true)),
            [6, 6]
        );
    }

    #[test]
    fn a_refresh_plans_by_the_format_and_a_filter_for_every_row() {
        let data = |path: &str, features| Declaration {
            kind: DataKind::Table.name().to_owned(),
            target: "class".to_owned(),
            path: path.to_owned(),
            features,
            attributes: Some(Vec::new()),
            has_snapshot: true,
            units_max: 150_000,
            rows_max: 196_608,
            ..Declaration::default()
        };
        assert!(refresh(&data("a.jsonl", 15)) > 2 * refresh(&data("a.csv", 15)));
        let filtered = Declaration {
            compared_rows_max: Some(196_608),
            units_max: 1_000,
            ..data("a.csv", 100)
        };
        assert!(filtering(&filtered) >= Duration::from_micros(130) * 196_608 * JOIN_SLOWDOWN);
        let reading = |data| joining(data, true).saturating_sub(filtering(data));
        assert!(reading(&filtered) >= reading(&data("a.csv", 100)));
    }

    #[test]
    fn annotated_files_that_are_read_before_a_step_are_planned_for() {
        for (kind, target) in [(DataKind::Audio, "speech"), (DataKind::Pictures, "detection")] {
            let data = Declaration {
                kind: kind.name().to_owned(),
                target: target.to_owned(),
                rows_max: 1_000,
                ..Declaration::default()
            };
            assert!(verifying(&data) >= Duration::from_secs(2), "{target}");
        }
    }

    #[test]
    fn a_small_wide_table_is_planned_for_fewer_rows_in_coarse_steps() {
        let rows = |columns, units_max| {
            let data = Declaration {
                kind: DataKind::Table.name().to_owned(),
                units_max,
                rows_max: 16_384,
                ..Declaration::default()
            };
            joined_rows(&data, columns)
        };
        assert_eq!([rows(20, 40), rows(25_600, 40)], [16_384, 40]);
        assert_eq!(
            [1, 1_300, 1_400, 6_000].map(|units| rows(784, units)),
            [1_337, 1_337, 5_348, 16_384]
        );
    }
}
