//! The time that is planned for checking and reading a dataset. It follows from the declaration and the build, never from a record.

use std::time::Duration;

use fieldmark_fl::table::Setup;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DataKind, LABELS_MAX, TargetKind};
use tokio::time::Instant;

use super::sample;

/// How much longer this build may take for a row than a release.
pub(crate) const SLOWDOWN: u32 = if fieldmark_prediction::IS_OPTIMISED { 1 } else { 5 };

/// Nanoseconds that are planned in a release.
mod nanos {
    /// For reading a row of a snapshot, and for each of its numbers and strings.
    pub(super) const ROW: u64 = 1_500;
    pub(super) const NUMBER: u64 = 100;
    pub(super) const STRING: u64 = 400;
    /// For each row of a dataset that is sampled: hashing, sorting, admitting and drawing its person.
    pub(super) const PERSON: u64 = 15_000;
    /// For starting to read a table campaign's cells.
    pub(super) const START: u64 = 100_000_000;
    /// For splitting and storing one of its rows, for finding each value's cell, and for each cell that a value is compared with.
    pub(super) const SPLIT: u64 = 2_500;
    pub(super) const VALUE: u64 = 450;
    pub(super) const CELL: u64 = 3;
    /// For comparing a distinct label with a class.
    pub(super) const CLASS: u64 = 3_000;
}

/// Reading one row once; `None` unless the dataset is the snapshot of a table.
pub(crate) fn row(data: &Dataset) -> Option<Duration> {
    row_nanos(data).map(planned)
}

/// Finding, admitting and drawing the persons of such a dataset, and passing over the other rows.
pub(crate) fn drawing(data: &Dataset) -> Option<Duration> {
    let row = 3 * row_nanos(data)? + nanos::PERSON;
    Some(planned(row.saturating_mul(data.rows_max())))
}

/// Drawing its rows for a table campaign, and reading the cells of at most `records`.
pub(crate) fn table_cells(setup: &Setup, data: &Dataset, records: u64) -> Option<Duration> {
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
    Some(match sample::is_needed(data, setup.records_max) {
        true => cells + drawing(data)?,
        false => cells,
    })
}

/// Verifying a snapshot's checksums, or the metadata of a dataset's files.
pub(crate) fn check(data: &Dataset) -> Duration {
    let row = match DataKind::named(&data.kind) {
        Some(DataKind::Pictures | DataKind::Audio) => 50_000,
        _ => row_nanos(data).map_or(2_000, |row| row / 10),
    };
    Duration::from_millis(20) + Duration::from_nanos(data.rows_max().saturating_mul(row))
}

/// Registering a new version of about the same size.
pub(crate) fn refresh(data: &Dataset) -> Duration {
    check(data) * 40
}

/// Waits until `planned` has passed since `started` or, if that is too late, the next multiple by a power of two.
pub(crate) async fn pad(started: Instant, mut planned: Duration) {
    while planned < started.elapsed() {
        planned *= 2;
    }
    tokio::time::sleep(planned.saturating_sub(started.elapsed())).await;
}

fn row_nanos(data: &Dataset) -> Option<u64> {
    let is_plain = DataKind::named(&data.kind) == Some(DataKind::Table)
        && matches!(
            TargetKind::parse(&data.target),
            Some(TargetKind::Class | TargetKind::Value)
        );
    let strings = data.attributes.as_ref()?.len() as u64;
    (is_plain && data.snapshot.is_some())
        .then(|| nanos::ROW + data.features * nanos::NUMBER + strings * nanos::STRING)
}

fn planned(nanoseconds: u64) -> Duration {
    Duration::from_nanos(nanoseconds) * SLOWDOWN
}
