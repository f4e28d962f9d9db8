//! Tables as databases and data lakes export them.

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;
use crate::{UsedColumns, as_written, detect_extension};

const TABLE: &str = "id,z,a,site,label\n1,0.5,7,Kiel,x\n2,1.5,8,Bad Ems,y\n3,2.5,9,,x\n";
const LINES: &str = r#"{"id": 1, "z": 0.5, "a": 7, "site": "Kiel", "label": "x"}
{"id": 2, "z": 1.5, "a": 8, "site": "Bad Ems", "label": "y"}
{"id": 3, "z": 2.5, "a": 9, "label": "x"}"#;

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn sources(file: DatasetFile) -> Vec<Source> {
    file.records().unwrap().map(Result::unwrap).collect()
}

/// Reads bytes in the format that is detected for them.
fn read(bytes: &[u8], options: &ReadOptions) -> Result<Vec<Source>, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t").with_extension(detect_extension(bytes));
    std::fs::write(&path, bytes).unwrap();
    crate::open_with(&path, options)
        .map(sources)
        .map_err(|error| error.to_string())
}

#[test]
fn json_and_compressed_files_have_the_records_of_the_csv_file() {
    let read = |bytes: &[u8]| read(bytes, &ReadOptions::default());
    let expected = read(TABLE.as_bytes()).unwrap();
    let (head, tail) = TABLE.split_at(30);
    let array = format!("[{}]", LINES.replace('\n', ","));
    for bytes in [
        gzip(TABLE),
        [gzip(head), gzip(tail)].concat(),
        LINES.into(),
        gzip(LINES),
        array.into(),
    ] {
        assert_eq!(read(&bytes).unwrap(), expected);
    }
    let whole = gzip(TABLE);
    for length in 2..whole.len() {
        assert!(read(&whole[..length]).is_err(), "cut off after {length} bytes");
    }
    let sparse = br#"[{"id": 1, "z": 1, "label": "x"}, {"id": 2, "a": 1, "label": "x"}]"#;
    assert!(read(sparse).unwrap_err().contains("ambiguous"));
    let reordered = format!("{{\"id\": 4, \"a\": 1, \"z\": 2, \"label\": \"x\"}}\n{LINES}");
    assert!(
        read(reordered.as_bytes())
            .unwrap_err()
            .contains("different orders")
    );
    assert!(
        read(b" id | label\n----+------\n 1 | x\n")
            .unwrap_err()
            .contains("--csv")
    );
}

#[test]
fn partition_values_are_columns_and_part_of_the_version() {
    let dir = tempfile::tempdir().unwrap();
    for (folder, row) in [
        ("label=x/site=Kiel", "1,0.5,7"),
        ("label=y/site=Bad%20Ems", "2,1.5,8"),
        ("label=x/site=__HIVE_DEFAULT_PARTITION__", "3,2.5,9"),
        ("_temporary", "4,0,0"),
    ] {
        let folder = dir.path().join(folder);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::write(folder.join("part-0.csv"), format!("id,z,a\n{row}\n")).unwrap();
        std::fs::write(folder.join("_SUCCESS"), "").unwrap();
    }
    std::fs::write(dir.path().join("_SUCCESS"), "").unwrap();
    let open = || crate::open(dir.path()).unwrap();
    let (version, mut found) = (open().summary().version.clone(), sources(open()));
    found.sort_by_key(|source| source.record_id.clone());
    assert_eq!(found, read(TABLE.as_bytes(), &ReadOptions::default()).unwrap());
    std::fs::rename(dir.path().join("label=y"), dir.path().join("label=z")).unwrap();
    assert_ne!(open().summary().version, version);
}

#[test]
fn sql_null_is_an_empty_cell() {
    let table = "id,a,group,site,label\n1,1,f,Kiel,x\n2,@,@,Kiel,y\n3,3,m,Ems,@\n";
    let options = ReadOptions {
        fill: Some(7.0),
        ..ReadOptions::default()
    };
    let [empty, null] = ["", r"\N"].map(|cell| read(table.replace('@', cell).as_bytes(), &options).unwrap());
    assert_eq!((null.len(), &null), (2, &empty));
    assert!(read(b"id,a,label\n\\N,1,x\n2,2,y\n", &options).is_err());
}

#[test]
fn a_label_with_decimal_zeros_is_the_whole_number_whatever_else_the_column_has() {
    for (cells, stated, expected) in [
        ("1 1.0 unknown", "", "1 unknown"),
        ("-1 -1.0 1.00", "", "-1 1"),
        ("1 1.0 1.5", "", "1 1.5"),
        ("1 1.0 0", "0.0 1.0", "0.0 1.0"),
        ("1 1.0 0.0", "0 1", "0 1"),
    ] {
        let rows = cells
            .split(' ')
            .enumerate()
            .map(|(id, label)| format!("{id},1,{label}\n"));
        let (_dir, path) = csv(&format!("id,a,label\n{}", String::from_iter(rows)));
        let options = options(|o| o.labels = stated.split_whitespace().map(str::to_owned).collect());
        let file = crate::open_with(&path, &options).unwrap();
        assert_eq!(file.summary().labels.join(" "), expected, "{cells}");
    }
}

#[test]
fn an_empty_column_is_numeric_where_a_model_declares_a_number() {
    let lines = r#"{"id": 1, "a": 1, "empty": "NA", "b": 2, "label": "x"}"#;
    for (name, text) in [("t.csv", "id,a,empty,b,label\n1,1,,2,x\n"), ("t.jsonl", lines)] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        for (numbers, width, expected) in [
            (None, Some(3), "a empty b"),
            (Some("Empty"), None, "a empty b"),
            (None, Some(2), "a b"),
            (Some("a"), None, "a b"),
            (None, None, "a b"),
        ] {
            let options = options(|o| {
                o.keeps_missing = true;
                o.used.numbers = numbers.map(|name| vec![name.to_owned()]);
                o.used.width = width;
            });
            let file = crate::open_with(&path, &options).unwrap();
            assert_eq!(file.summary().columns.join(" "), expected, "{name}");
            assert_eq!(
                file.reading().incomplete_columns().len(),
                file.summary().columns.len() - 2
            );
        }
    }
}

#[test]
fn unlabelled_rows_are_left_out_and_counted() {
    let (_dir, path) = csv("id,a,label\n1,1,\n2,2,1.0\n3,,NA\n4,4,0.0\n");
    let file = crate::open(&path).unwrap();
    assert_eq!(file.summary().labels, ["0", "1"]);
    let note = file.unlabelled().unwrap();
    assert!(
        note.contains("2 of 4 rows") && note.contains("if 'NA' is a class"),
        "{note}"
    );
    // Row 3 lacks its feature.
    let unlabelled = file
        .again()
        .unwrap()
        .unlabelled_records(&[0; 32])
        .unwrap()
        .unwrap();
    assert_eq!(
        Vec::from_iter(unlabelled.map(|source| source.unwrap().record_id)),
        ["1"]
    );
    assert_eq!(sources(file).len(), 2);
}

#[test]
fn junk_is_an_error_only_where_a_model_may_need_a_number() {
    let table = |junk: usize| {
        let row = |at: usize| format!("{at},x,0.5,{}{at}\n", if at < junk { "PC " } else { "" });
        format!("id,label,a,ticket\n{}", (0..40).map(row).collect::<String>()).into_bytes()
    };
    let needing = |column: &str| options(|o| o.used.numbers = Some(vec![column.to_owned()]));
    for junk in [1, 5] {
        assert_eq!(read(&table(junk), &needing("A")).unwrap().len(), 40);
        assert!(
            read(&table(junk), &needing("ticket"))
                .unwrap_err()
                .contains("line 2, column 'ticket'")
        );
    }
    assert!(
        read(&table(4), &ReadOptions::default())
            .unwrap_err()
            .contains("--attributes")
    );
    assert_eq!(
        read(&table(5), &ReadOptions::default()).unwrap()[0].attributes["ticket"],
        "PC 0"
    );
}

#[test]
fn parsed_cells_keep_their_spelling_on_request() {
    let (_dir, path) =
        csv("id,slice,label,code,day\n1,clean,x,01067,20.12.2026\n1,other,x,250.00,20.12.2026\n");
    let strings = vec!["code".to_owned(), "day".to_owned()];
    let used = UsedColumns {
        strings: strings.clone(),
        ..UsedColumns::default()
    };
    for used in [used, UsedColumns::default()] {
        let file = crate::open_with(
            &path,
            &options(|o| (o.used, o.ignores_copies) = (used.clone(), true)),
        );
        let attributes = sources(file.unwrap().with_spellings(&strings))
            .remove(0)
            .attributes;
        let cells = [
            ("code", "1067"),
            ("code", "250"),
            ("code", "3"),
            ("day", "2026-12-20"),
        ];
        let written = cells.map(|(column, parsed)| as_written(&attributes, column, parsed));
        assert_eq!(written, ["01067", "250.00", "3", "20.12.2026"]);
    }
}

#[test]
fn every_reader_knows_the_same_id_columns() {
    for name in crate::ID_NAMES {
        let (_dir, path) = csv(&format!("{name},a,target\n7,0.5,0\n8,1.5,1\n"));
        assert_eq!(crate::open(&path).unwrap().summary().columns, ["a"]);
        let reading = options(|_| {});
        let table = crate::TableFile::new(&path, &reading);
        assert_eq!(table.features(9).unwrap().len(), 1);
        assert_eq!(
            table.request(&UsedColumns::default(), Some(1)).unwrap().columns,
            ["a"]
        );
    }
    let repeated = read(b"doc_id,a,label\nd,1,x\nd,2,y\n", &options(|o| o.by_row = true));
    assert_eq!(repeated.unwrap().len(), 2);
    let joined = options(|o| (o.by_row, o.keeps_named_id) = (true, true));
    let error = read(b"doc_id,a,label\nd,1,x\nd,2,y\n", &joined).unwrap_err();
    assert!(error.to_string().contains("record 'd' is a duplicate"), "{error}");
}

#[test]
fn reading_ahead_and_reusing_memory_change_nothing() {
    let row = |at: u32| format!("{at},{},{at}.5,\"a\nb\"\n", ["long", "x"][at as usize % 2]);
    let text = format!("id,label,a,note\n{}", (0..20_000).map(row).collect::<String>());
    let (_dir, path) = csv(&text);
    let file = crate::open_with(&path, &options(|o| o.ignores_copies = true)).unwrap();
    assert_eq!(
        file.summary().version,
        blake3::hash(text.as_bytes()).to_hex().as_str()
    );
    let (expected, mut records) = (sources(file.again().unwrap()), file.records().unwrap());
    assert_eq!(expected.len(), 20_000);
    let mut chunk = Vec::new();
    for expected in expected {
        assert_eq!(records.read_into(&mut chunk, 0).unwrap(), Some(&expected));
    }
    let error = refused(&format!("{text}x,x,1,\"open")).to_string();
    assert!(
        error.contains("line 40002") && error.contains("unclosed quote"),
        "{error}"
    );
}
