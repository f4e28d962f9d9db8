//! From the bytes of a dataset to the records that models get: an added row changes no other record, or the file is refused.

use std::path::Path;

use fieldmark_node_data::{DataError, ReadOptions, Source, Target, TargetKind, open_with, whole_number};

use super::formats::{TABLES, inserted, save, variants, write};

/// The id of the added record.
const ADDED: &str = "99";

/// All records but the added one, as `data add` and a task read them.
fn others(path: &Path, target: TargetKind) -> Result<Vec<Source>, DataError> {
    let added = open_with(
        path,
        &ReadOptions {
            target,
            ..ReadOptions::default()
        },
    )?;
    let mut records: Vec<Source> = open_with(path, added.reading())?
        .with_spellings(&added.summary().columns)
        .records()?
        .collect::<Result<_, _>>()?;
    records.retain(|record| record.record_id != ADDED);
    for record in &mut records {
        // As `Question::read` does.
        if let Some(label) = record
            .target
            .class()
            .and_then(whole_number)
            .filter(|_| target == TargetKind::Class)
        {
            record.target = Target::Class(label.to_owned());
        }
    }
    Ok(records)
}

/// The first of the `rows` is the added record, which is varied.
fn check(formats: &[&str], target: TargetKind, header: &str, rows: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let (added, usual) = rows.split_first().unwrap();
    for format in formats {
        let read = |rows: &[&str]| others(&write(folder.path(), format, header, rows), target);
        let without = read(usual).unwrap();
        assert_eq!(without.len(), usual.len(), "{format}");
        let (variants, mut accepted) = (variants(header, added), 0);
        for rows in variants.iter().flat_map(|row| inserted(usual, &[row.as_str()])) {
            if let Ok(with) = read(&rows) {
                assert_eq!(with, without, "{format}: {rows:?}");
                accepted += 1;
            }
        }
        assert!(
            accepted >= variants.len() / 2,
            "{format}: only {accepted} files were accepted"
        );
    }
}

/// The formats of datasets with classes or numbers as labels.
fn labelled_formats() -> Vec<&'static str> {
    TABLES
        .into_iter()
        .chain(["shards", "t.npz", "partitions", "comma.csv.gz", "t.jsonl.gz"])
        .collect()
}

#[test]
fn a_row_changes_no_other_in_a_table_of_classes() {
    let rows = ["99|1|2|Kiel", "1|1.0|0.5|Kiel", "2|0.0|1.25|Bonn", "3|1.0|7|Ulm"];
    check(
        &labelled_formats(),
        TargetKind::Class,
        "id|label|dose|site",
        &rows,
    );
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_row_changes_no_other_in_a_regression() {
    let header = "id|label|dose";
    check(
        &labelled_formats(),
        TargetKind::Value,
        header,
        &["99|1|2", "1|2.5|0.5", "2|14|1.25", "3|3|7"],
    );
    check(
        &["semicolon.csv"],
        TargetKind::Value,
        header,
        &["99|1|2", "1|2,5|1.234", "2|14|1,25"],
    );
    // With a decimal comma, these would be thousands.
    check(
        &["comma.csv", "t.parquet"],
        TargetKind::Value,
        header,
        &["99|1|2", "1|2.500|1.234", "2|14.125|3"],
    );
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_row_changes_no_other_in_a_table_of_free_text() {
    let rows = ["99|Who?|Ada", "1|Why?|So", "2|How many?|4", "3|Where?|NA"];
    check(&TABLES, TargetKind::Text, "id|text|label", &rows);
    // The first record resembles a row of units, and the last a row of totals.
    let rows = ["good|99|1", "|first|", "poor|2|3", "good|3|4", "average|4|5"];
    check(&["comma.csv", "t.xlsx"], TargetKind::None, "text|id|stars", &rows);
}

#[test]
fn a_stray_quote_does_not_swallow_the_next_records() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.csv");
    save(
        &path,
        b"id,label,text\n99,a,\"so good\n1,b,poor\n2,a,\"fine\"\n3,a,good\n",
    );
    let error = others(&path, TargetKind::Class).unwrap_err().to_string();
    assert!(
        error.contains("line 2") && error.contains("unclosed quote"),
        "{error}"
    );
}

#[test]
fn a_row_changes_no_other_in_a_partly_labelled_table_or_a_mixed_column() {
    let folder = tempfile::tempdir().unwrap();
    let read = |rows: &[&str]| {
        others(
            &write(folder.path(), "comma.csv", "id|label|dose|code", rows),
            TargetKind::Class,
        )
    };
    let mut compared = 0;
    for (label, strings) in ["", "NA", "-"]
        .into_iter()
        .flat_map(|label| (0..7).map(move |strings| (label, strings)))
    {
        let row = |at: usize| {
            format!(
                "{at}|{}|0.5|{}{at}",
                if at == 19 { label } else { "a" },
                if at < strings { "V" } else { "0" }
            )
        };
        let rows: Vec<String> = (0..20).map(row).collect();
        let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
        for added in ["99|+|1|7", "99|a|1|V7", "99||1|V7"] {
            if let (Ok(with), Ok(without)) = (read(&[&[added], rows.as_slice()].concat()), read(&rows)) {
                assert_eq!(
                    with, without,
                    "{added} with {strings} strings and the label '{label}'"
                );
                compared += 1;
            }
        }
    }
    assert_eq!(compared, 16);
}
