//! The scan of a valid table that has only ids, labels and numbers. One row is reused, and each distinct label is checked once.
//!
//! It reports no errors: it gives up at the first, and the general scan then finds and explains them all.

use std::path::Path;

use rustc_hash::FxHashMap;

use super::{BATCH_BYTES, SLICES_MAX, Scan, Scanned};
use crate::limits::{LABELS_MAX, ROWS_MAX};
use crate::options::ReadOptions;
use crate::row::{Buffers, CLEAN, Row, id_hash};
use crate::rows::{Rows as _, TableRows};
use crate::sort::Sorter;
use crate::source::Target;
use crate::spool::Recorder;
use crate::table::Cell;
use crate::value::is_gap;

/// What [`super::scan`] returns if it keeps the rows; `None` unless every row is valid.
pub(crate) fn scan_numeric(path: &Path, rows: &mut TableRows, options: &ReadOptions) -> Option<Scanned> {
    let mut scan = Scan::new(path, rows, options);
    scan.recorder = Recorder::new(path, options);
    if path.metadata().is_ok_and(|file| file.len() > BATCH_BYTES as u64) {
        rows.read_ahead();
    }
    let mut ids = Sorter::new(options.sort_bytes() / 2);
    take_rows(&mut scan, rows, &mut ids)?;
    (scan.starts == scan.rows && scan.rows <= ROWS_MAX).then_some(())?;
    if !scan.is_rising {
        let mut last = None;
        for id in ids.finish().ok()?.iter().ok()? {
            let id = id.ok()?;
            (last.replace(id) != Some(id)).then_some(())?;
        }
    }
    // Every row is a record, so there is nothing to sort.
    scan.is_rising = true;
    scan.slices.number(CLEAN, SLICES_MAX)?;
    scan.grouped.records = scan.rows;
    scan.grouped.slices = vec![scan.rows];
    rows.labelled = scan.rows;
    scan.finish(rows, options).ok()
}

fn take_rows(scan: &mut Scan, rows: &mut TableRows, ids: &mut Sorter<16>) -> Option<()> {
    let unsettled = rows.survey.as_ref()?.unsettled(rows.columns.parsed_with_point());
    let mut codes = FxHashMap::<String, u16>::default();
    let mut last: Option<Row> = None;
    for number in 0.. {
        let Some(location) = rows.table.advance().transpose().ok()? else {
            break;
        };
        let known = label_text(rows).and_then(|text| codes.get(text).copied());
        let code = if let Some((code, row)) = known.zip(last.as_mut()) {
            row.location = location;
            if let Target::Class(label) = &mut row.target {
                label.clone_from(scan.labels.names.get(usize::from(code))?);
            }
            rows.columns.refill(row, &*rows.table, &mut rows.missing)?;
            code
        } else if rows.skips(location, number == 0) {
            continue;
        } else {
            let buffers = last
                .take()
                .map(|row| Buffers::new(row.record_id, row.target, Some(row.view)));
            let row = rows.columns.row(
                location,
                &*rows.table,
                &mut rows.missing,
                buffers.unwrap_or_default(),
            );
            let class = last.insert(row.ok()?).target.class();
            let code = class.map_or(Some(0), |class| scan.labels.number(class, LABELS_MAX))?;
            // If a word such as `NA` is mapped to a class, the other cells decide whether its row is skipped.
            let text = label_text(rows)
                .filter(|text| class.is_some() && !is_gap(text.trim()) && codes.len() < LABELS_MAX);
            codes.extend(text.map(|text| (text.to_owned(), code)));
            code
        };
        let row = last.as_ref()?;
        rows.survey
            .as_mut()?
            .take_record(number, &*rows.table, location, &unsettled);
        *scan.grouped.labels.get_mut(usize::from(code))? += 1;
        ids.push(id_hash(&row.record_id)).ok()?;
        scan.follow(&row.record_id);
        scan.profiler.take(row);
        scan.recorder.take_if(|recorder| recorder.push(row).is_none());
        scan.rows += 1;
    }
    rows.survey.as_mut()?.is_finished = true;
    Some(())
}

fn label_text(rows: &TableRows) -> Option<&str> {
    match rows.table.cell(rows.columns.roles.label) {
        Cell::Text(text) => Some(text),
        _ => None,
    }
}
