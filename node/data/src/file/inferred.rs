//! Options that a table needs but nobody stated: rows as records, numeric labels, and missing values that stay missing.
//!
//! They are stored like stated ones, so every later reading of this version is the same, also by an older release.

use std::path::Path;

use super::{Decoding, ImageLimits, Scanned, examine_decoding};
use crate::error::DataError;
use crate::limits::LABELS_MAX;
use crate::scan::TOO_MANY_LABELS;
use crate::{ReadOptions, TargetKind, alike, column_names};

/// Up to this many distinct numbers are classes.
const NUMERIC_CLASSES_MAX: usize = 50;

type Outcome = Result<(Scanned, ReadOptions), DataError>;

/// Reads a file, and again for each option that turns out to be needed.
pub(super) fn examine(path: &Path, stated: &ReadOptions, decoding: Decoding<&ImageLimits>) -> Outcome {
    let mut options = stated.clone();
    // That corruption writes the fill value, which must not depend on other rows.
    let writes_fill = options
        .corruptions
        .iter()
        .any(|rule| rule.operator == "missing-values");
    options.keeps_missing &= options.fill.is_none() && options.contract.is_none() && !writes_fill;
    // It is taken back if no number is missing. Free-form rows may lack numbers without it.
    let tries_fill = options.keeps_missing && !options.target.is_free_form();
    options.fill = options.fill.or(tries_fill.then_some(f64::NAN));
    let mut outcome = examine_decoding(path, &options, decoding);
    let mut notes = Vec::new();
    let lacks_ids = matches!(
        outcome,
        Err(DataError::Missing {
            name: "record_id",
            what: "column",
            ..
        })
    );
    if options.infers_roles && lacks_ids && needs_no_ids(path, &options) {
        options.by_row = true;
        notes.push("no id column found, so each row is one record; select one with --id, or use --person if a person has several rows");
        outcome = examine_decoding(path, &options, decoding);
    }
    let is_open =
        options.target == TargetKind::Class && options.labels.is_empty() && options.contract.is_none();
    if options.infers_roles && is_open && may_be_values(&outcome) {
        let numeric = ReadOptions {
            target: TargetKind::Value,
            ..options.clone()
        };
        let tried = examine_decoding(path, &numeric, decoding);
        if tried
            .as_ref()
            .is_ok_and(|(scanned, _)| scanned.errors.iter().all(DataError::is_missing_number))
        {
            notes.push("the labels are read as numbers, for regression; if they are classes, list them with --labels");
            options = numeric;
            outcome = tried;
        }
    }
    let (mut scanned, mut found) = outcome?;
    if tries_fill {
        let incomplete = scanned
            .profile
            .features
            .iter()
            .filter(|column| column.missing > 0);
        let incomplete = Vec::from_iter(incomplete.map(|column| column.name.clone()));
        let is_used = options.used.number_filter();
        if !found.target.is_free_form() && incomplete.iter().map(String::as_str).any(is_used) {
            notes.push(
                "missing numbers are passed to the models that accept them; use --fill NUMBER to replace them",
            );
            found
                .layout
                .iter_mut()
                .for_each(|layout| layout.incomplete.clone_from(&incomplete));
        } else {
            found.fill = None;
        }
    }
    scanned.profile.notes.extend(notes.into_iter().map(str::to_owned));
    found.keeps_missing = false;
    found.infers_roles = false;
    Ok((scanned, found))
}

/// Ids join the views of a record, key its corruptions and match its scores. A dataset that had them must keep them.
pub(super) fn needs_no_ids(path: &Path, options: &ReadOptions) -> bool {
    let by_row = ReadOptions {
        by_row: true,
        ..options.clone()
    };
    options.corruptions.is_empty()
        && options.layout.is_none()
        && matches!(options.target, TargetKind::Class | TargetKind::Value)
        && !column_names(path, &by_row)
            .iter()
            .any(|name| alike(name, "slice"))
}

/// Whether there are too many labels for classes, or many numbers that rarely repeat and are not indices of classes.
fn may_be_values(outcome: &Outcome) -> bool {
    let is_too_many = |error: &DataError| {
        matches!(
            error,
            DataError::TooMany {
                what: TOO_MANY_LABELS,
                ..
            }
        )
    };
    outcome.as_ref().map_or_else(is_too_many, |(scanned, _)| {
        let labels = &scanned.summary.labels;
        let is_index = |label: &String| label.parse::<usize>().is_ok_and(|index| index <= LABELS_MAX);
        scanned.errors.iter().any(is_too_many)
            || labels.len() > NUMERIC_CLASSES_MAX
                && labels.len() as u64 * 3 > scanned.summary.records
                && labels.iter().all(|label| label.parse::<f64>().is_ok())
                && !labels.iter().all(is_index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DatasetFile, open_with};

    fn open(text: &str, options: ReadOptions) -> Result<DatasetFile, DataError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.csv");
        std::fs::write(&path, text).unwrap();
        let file = open_with(&path, &options.inferring())?;
        let stored = ReadOptions::of_note(&serde_json::to_string(file.reading()).unwrap()).unwrap();
        assert_eq!(open_with(&path, &stored).unwrap().summary(), file.summary());
        Ok(file)
    }

    fn table(rows: usize, label: fn(usize) -> String) -> String {
        let rows = String::from_iter((2..rows).map(|row| format!("{},2,,{}\n", row % 7, label(row))));
        format!("a,b,empty,label\n1, ,,{}\n1, ,,{}\n{rows}", label(0), label(1))
    }

    #[test]
    fn a_table_of_prices_with_missing_values_and_no_ids_needs_no_option() {
        for rows in [100, 1100] {
            let text = table(rows, |row| format!("{}.0", row * 500));
            let file = open(&text, ReadOptions::default()).unwrap();
            assert_eq!(file.summary().records, rows as u64);
            assert_eq!(file.summary().target, TargetKind::Value);
            assert_eq!(file.summary().columns, ["a", "b"]);
            assert_eq!(file.reading().incomplete_columns(), ["b"]);
            let next = file.reading().clone().following(file.reading());
            let next = open(&text.replace("1, ,", ",1,"), next).unwrap();
            assert_eq!(next.reading().incomplete_columns(), ["a"]);
        }
    }

    #[test]
    fn classes_stated_fills_and_records_with_several_views_are_left_alone() {
        let stated = ReadOptions {
            fill: Some(f64::NAN),
            ..ReadOptions::default()
        };
        let file = open(&table(100, |row| row.to_string()), stated).unwrap();
        assert_eq!(file.summary().target, TargetKind::Class);
        assert!(file.reading().incomplete_columns().is_empty());
        let error = |text: &str| open(text, ReadOptions::default()).unwrap_err().to_string();
        assert!(error(&table(1100, |row| format!("c{row}"))).contains("distinct labels"));
        assert!(error("a,slice,label\n1,clean,x\n2,blur,x\n").contains("--id"));
    }
}
