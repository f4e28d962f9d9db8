//! Tables under a data contract, read as the node does: through a snapshot.

use fieldmark_protocol::task::{ColumnKind, Contract, ContractColumn};

use crate::{DataError, DatasetFile, Decimal, ReadOptions, SliceRule, Source, View, open_with};

fn under(columns: &[(&str, ColumnKind)]) -> ReadOptions {
    let columns = columns.iter().map(|(name, kind)| ContractColumn {
        name: (*name).to_owned(),
        kind: *kind,
        ..ContractColumn::default()
    });
    ReadOptions::default().under(&Contract {
        columns: columns.collect(),
        ..Contract::default()
    })
}

fn payments() -> ReadOptions {
    under(&[("amount", ColumnKind::Number), ("zip", ColumnKind::Category)])
}

fn read(name: &str, content: &str, options: &ReadOptions) -> Result<DatasetFile, DataError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, content).unwrap();
    open_with(&path, options)?.write_snapshot(&dir.path().join("snapshot"))
}

fn records(file: &DatasetFile) -> Vec<Source> {
    Vec::from_iter(file.again().unwrap().records().unwrap().map(Result::unwrap))
}

fn views(file: &DatasetFile) -> Vec<View> {
    Vec::from_iter(
        records(file)
            .iter()
            .flat_map(|source| source.views.values().cloned()),
    )
}

#[test]
fn no_row_changes_how_the_others_are_read() {
    let csv = [
        "9,x,1,abc,a long sentence,1.5",
        "seven,x,1,1,13/01/2026,+",
        "0,x,\"1,5\",1,2,1",
        "0,x,many,1,2,1",
        "0,x,,,,1",
        "0,x,1",
        "0,,1,1,1,1",
    ];
    let json = [
        r#"{"zip": 1, "label": 1, "text": "a", "amount": 1, "record_id": "x", "group": "g"}"#,
        r#"{"id": "x", "Amount": 1, "slice": "other", "target": 1}"#,
        r#"{"id": "x", "amount": [1], "target": 1}"#,
        r#"{"id": "x", "amount": "#,
        "7",
    ];
    let object = r#"{"id": "a", "amount": 1.234, "zip": "01067", "target": 1.0}"#;
    for (name, header, own, others) in [
        (
            "a.csv",
            "index,id,amount,zip,note,label\n",
            "1,a,1.234,01067,,1.0",
            &csv[..],
        ),
        ("a.jsonl", "", object, &json[..]),
    ] {
        let alone = read(name, &format!("{header}{own}\n"), &payments()).unwrap();
        assert_eq!(views(&alone), [View::Numbers(vec![1.234])]);
        assert_eq!(records(&alone)[0].attributes["zip"], "01067");
        for other in others {
            for content in [
                format!("{header}{other}\n{own}\n"),
                format!("{header}{own}\n{other}\n"),
            ] {
                let file = read(name, &content, &payments()).unwrap();
                let mut found = records(&file);
                found.retain(|source| source.record_id != "x");
                assert_eq!(found, records(&alone), "{content}");
                assert_eq!(file.reading(), alone.reading(), "{content}");
            }
        }
    }
}

#[test]
fn invalid_rows_are_counted_by_cause_without_their_values_in_every_version() {
    let content = "id,amount,zip,label\na,1,1,x\nb,secret,1,x\nc,2,1,x\nd,secret,1,x\ne,1\nf,yes,1,x\n";
    let first = read("a.csv", content, &payments()).unwrap();
    let next = read(
        "a.csv",
        content,
        &ReadOptions::default().following(first.reading()),
    )
    .unwrap();
    for file in [first, next] {
        assert_eq!(file.summary().records, 3);
        let [width, number] = file.dropped() else {
            panic!("{:?}", file.dropped())
        };
        assert!(width.starts_with("dropped 1 of 6 rows (first: line 6): a row must have 4 values"));
        assert!(
            number.starts_with("dropped 2 of 6 rows (first: line 3): column 'amount' must have a number")
        );
        assert!(!number.contains("secret") && file.profile().warnings.contains(number));
    }
}

#[test]
fn exports_are_read_correctly_or_the_cause_is_named() {
    let content = "id;amount;zip;day;label\na;1,5;1;20.12.2026;x\nb;1.234,5;1;2026-01-01;x\nc;1.234;1;;x\nd;4;1;01/02/2026;x\n";
    let mut options = payments();
    let mixed = format!("{content}e;2.5;1;;x\n");
    let error = read("a.csv", &mixed, &options).unwrap_err().to_string();
    assert!(error.contains("line 4, column 'amount'") && error.contains("--decimal"));

    options.decimal = Some(Decimal::Comma);
    options.slices.push(SliceRule {
        slice: "late".into(),
        condition: "day >= '2026-06-01'".into(),
    });
    let file = read("a.csv", content, &options).unwrap();
    assert_eq!(file.summary().slice_records, [3, 1]);
    assert!(file.dropped()[0].contains("column 'day' must have a date"));

    let file = read(
        "a.csv",
        "id,review,label\na,10,x\n",
        &under(&[("text", ColumnKind::Text)]),
    )
    .unwrap();
    assert_eq!(views(&file), [View::Text("10".into())]);
}

#[test]
fn what_is_not_the_error_of_one_row_refuses_the_file() {
    for (rows, cause) in [
        ("a;1.250;1;x\nb;3;1;x\n", "--decimal"),
        ("a;1,250;1;x\nb;3.5;1;x\nc;1,5;1;x\nd;2,5;1;x\n", "--decimal"),
        ("a;1;1;x\nb;2 kg;1;x\nc;3 kg;1;x\n", "most rows"),
        ("a;1;1;x\na;2;1;x\n", "duplicate"),
        ("a;1;1;x\nb;2;\"1;x\nc;3;1;x\n", "unclosed quote"),
    ] {
        let error = read("a.csv", &format!("id;amount;zip;label\n{rows}"), &payments()).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn two_stray_quotes_refuse_the_file_instead_of_merging_its_rows() {
    let texts = under(&[("note", ColumnKind::Text)]);
    let count = |rows: &str, options: &ReadOptions| {
        let content = format!("id,amount,zip,note,label\nv,1,1,ok,x\nw,1,1,ok,x\n{rows}");
        read("a.csv", &content, options).map(|file| file.summary().records)
    };
    let same_column = "a,1,1,\"tall,x\nb,2,1,ok,x\nc,3,1,6 ft 2\",x\n";
    let other_column = "a,1,\"1,ok,x\nb,2,1,ok,x\nc,3,1,6 ft 2\",x\n";
    for (rows, options) in [
        (same_column, &payments()),
        (other_column, &payments()),
        (other_column, &texts),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let error = count(&rows.replace('\n', end), options).unwrap_err().to_string();
            assert!(
                error.contains("line 4") && error.contains("another row"),
                "{error}"
            );
        }
    }
    assert_eq!(
        count("a,1,1,\"first line\nsecond, and last\",x\n", &payments()).unwrap(),
        3
    );
    assert_eq!(
        count("a,1,1,\"list:\none, two, three, four, five\",x\n", &texts).unwrap(),
        3
    );
}

#[test]
fn either_decimal_separator_is_read_with_either_delimiter() {
    let mut options = payments();
    options.slices.push(SliceRule {
        slice: "low".into(),
        condition: "fee < 2".into(),
    });
    for content in [
        "id;amount;zip;fee;label\na;1.250;1;1.250;x\nb;2.5;1;2.5;x\n",
        "id;amount;zip;fee;label\na;1,250;1;1,250;x\nb;2,5;1;2,5;x\n",
        "id,amount,zip,fee,label\na,\"1,250\",1,\"1,250\",x\nb,\"2,5\",1,\"2,5\",x\n",
    ] {
        let file = read("a.csv", content, &payments()).unwrap();
        assert_eq!(
            views(&file),
            [1.25, 2.5].map(|number| View::Numbers(vec![number]))
        );
        let file = read("a.csv", content, &options).unwrap();
        assert_eq!(file.summary().slice_records, [2, 1], "{content}");
    }
}

#[test]
fn an_incomplete_table_needs_a_fill_value() {
    let count = |missing: usize, fill: Option<f64>| {
        let rows = (0..200).map(|at| format!("{at},{},1,x\n", if at < missing { "" } else { "1" }));
        let content = format!("id,amount,zip,label\n{}", String::from_iter(rows));
        read("a.csv", &content, &ReadOptions { fill, ..payments() }).map(|file| file.summary().records)
    };
    assert_eq!(count(2, None).unwrap(), 198);
    assert!(count(3, None).unwrap_err().to_string().contains("--fill nan"));
    assert_eq!(count(3, Some(f64::NAN)).unwrap(), 200);
}

#[test]
fn thousands_are_read_if_all_other_numbers_confirm_them() {
    for (rows, expected) in [
        ("a;1.250;1;x\nb;2,5;1;x\n", [1_250.0, 2.5]),
        ("a;1,250;1;x\nb;2.5;1;x\n", [1_250.0, 2.5]),
        ("a;1,250;1;x\nb;1,234,567;1;x\n", [1_250.0, 1_234_567.0]),
        ("a;1 250;1;x\nb;1'234.5;1;x\n", [1_250.0, 1_234.5]),
    ] {
        let file = read("a.csv", &format!("id;amount;zip;label\n{rows}"), &payments()).unwrap();
        assert_eq!(views(&file), expected.map(|number| View::Numbers(vec![number])));
        // The next version does not depend on these rows.
        let next = payments().following(file.reading());
        read("a.csv", "id;amount;zip;label\na;1.250;1;x\n", &next).unwrap_err();
    }
}

#[test]
fn a_numeric_column_outside_the_contract_is_not_called_non_numeric() {
    let file = read("a.csv", "id,amount,zip,fee,label\na,1,k,2.5,x\n", &payments()).unwrap();
    let notes = &file.profile().notes;
    for (start, end) in [
        ("columns that are not numeric features", ": 'zip'"),
        ("columns that are not in the data contract", ": 'fee'"),
    ] {
        let is_meant = |note: &String| note.starts_with(start) && note.ends_with(end);
        assert!(notes.iter().any(is_meant), "{notes:?}");
    }
}

#[test]
fn rows_that_differ_in_any_column_but_the_id_are_not_duplicates() {
    let table = "id,amount,zip,fee,label\na,1,k,2.5,x\nb,1,m,2.5,x\nc,1,k,3.5,x\nd,1,k,2.5,x\n";
    for options in [payments(), ReadOptions::default()] {
        assert_eq!(read("a.csv", table, &options).unwrap().profile().identical, 1);
    }
}
