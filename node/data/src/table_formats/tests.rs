//! Directories as table formats and Spark jobs leave them. Parts are CSV files here, which only their reader notices.

use serde_json::{Value, json};

use super::*;
use crate::{ReadOptions, TableFile};

const ROW: &str = "id,label\n1,x\n";

fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    directory
}

fn commit(root: &Path, version: u64, actions: &[Value]) {
    let log = root.join(delta::LOG);
    let lines = Vec::from_iter(actions.iter().map(Value::to_string));
    fs::create_dir_all(&log).unwrap();
    fs::write(log.join(format!("{version:020}.json")), lines.join("\n")).unwrap();
}

fn created(root: &Path) {
    let protocol = json!({"protocol": {"minReaderVersion": 3, "readerFeatures": ["deletionVectors"]}});
    let metadata = json!({"metaData": {"configuration": {}}});
    commit(root, 0, &[json!({"commitInfo": {}}), protocol, metadata]);
}

fn rows(path: &Path) -> Result<Value, String> {
    let table = TableFile::new(path, &ReadOptions::default()).load();
    table
        .map(|table| json!(table.rows))
        .map_err(|error| error.to_string())
}

#[test]
fn a_delta_table_has_the_rows_of_its_latest_version() {
    let table = directory(&[
        ("site=Bad%20Ems/old.csv", "id,label\n1,wrong\n"),
        ("site=Bad%20Ems/new.csv", ROW),
        ("site=Bad%20Ems/uncommitted.csv", "id,label\n3,x\n"),
        ("site=__HIVE_DEFAULT_PARTITION__/a.csv", "id,label\n2,y\n"),
    ]);
    let root = table.path();
    let add = |path: &str, site: Value| json!({"add": {"path": path, "partitionValues": {"site": site}, "deletionVector": null}});
    let (old, new) = ("site=Bad%2520Ems/old.csv", "site=Bad%2520Ems/new.csv");
    created(root);
    commit(
        root,
        1,
        &[
            add(old, json!("Bad Ems")),
            add("site=__HIVE_DEFAULT_PARTITION__/a.csv", Value::Null),
        ],
    );
    commit(
        root,
        2,
        &[add(new, json!("Bad Ems")), json!({"remove": {"path": old}})],
    );
    assert_eq!(rows(root), Ok(json!([["1", "x", "Bad Ems"], ["2", "y", null]])));
    assert_eq!(rows(&root.join("site=Bad%20Ems")), Ok(json!([["1", "x"]])));
    let removed = root.join(format!("site=Bad%20Ems/part-{:036}.parquet", 0));
    assert!(
        check_file(&removed)
            .unwrap_err()
            .to_string()
            .contains("does not include")
    );
}

#[test]
fn a_column_that_was_added_to_a_delta_table_is_missing_in_older_files() {
    let table = directory(&[
        ("a.csv", ROW),
        ("b.csv", "Sites\nid,site,label\n2,Bern,y\n"),
        ("c.csv", "Label,_change_type,id\nz,,3\n"),
    ]);
    let schema = |names: &[&str]| {
        let fields = Vec::from_iter(names.iter().map(|name| json!({"name": name, "type": "string"})));
        json!({"metaData": {"schemaString": json!({"type": "struct", "fields": fields}).to_string()}})
    };
    let add = |path: &str| json!({"add": {"path": path}});
    let root = table.path();
    created(root);
    commit(root, 1, &[schema(&["id", "label"]), add("a.csv"), add("c.csv")]);
    commit(root, 2, &[add("b.csv")]);
    let undeclared = TableFile::new(root, &ReadOptions::default()).load().unwrap();
    assert_eq!(
        json!(undeclared.rows),
        json!([["1", "x"], ["2", "y"], ["3", "z"]])
    );
    assert!(
        undeclared
            .notes
            .concat()
            .contains("not in the table's schema: site")
    );
    commit(root, 2, &[schema(&["id", "site", "label"]), add("b.csv")]);
    assert_eq!(
        rows(root),
        Ok(json!([["1", null, "x"], ["2", "Bern", "y"], ["3", null, "z"]]))
    );
    let notes = TableFile::new(root, &ReadOptions::default())
        .load()
        .unwrap()
        .notes;
    assert!(notes.concat().contains("skipped the title"), "{notes:?}");
}

#[test]
fn a_numeric_partition_is_a_feature_at_its_place_in_the_schema() {
    let table = directory(&[
        ("dose=1.5/site=7/a.csv", "id,a,b,label\n1,10,20,x\n"),
        ("dose=-2/site=8/a.csv", "id,a,b,label\n2,30,40,y\n"),
    ]);
    let root = table.path();
    let columns = [
        "id long",
        "site string",
        "a double",
        "dose decimal(3,1)",
        "b double",
        "label string",
    ];
    let field = |column: &str| {
        column
            .split_once(' ')
            .map(|(name, kind)| json!({"name": name, "type": kind}))
    };
    let schema = json!({"metaData": {"schemaString": json!({"fields": columns.map(field)}).to_string()}});
    let add = |dose: &str, site: &str| {
        let path = format!("dose={dose}/site={site}/a.csv");
        json!({"add": {"path": path, "partitionValues": {"dose": dose, "site": site}}})
    };
    created(root);
    commit(root, 1, &[schema, add("1.5", "7"), add("-2", "8")]);
    let features = |options: &ReadOptions| {
        let records = crate::open_with(root, options).unwrap().records().unwrap();
        json!(Vec::from_iter(records.map(|record| {
            record
                .unwrap()
                .views
                .get("clean")
                .unwrap()
                .numbers()
                .unwrap()
                .to_vec()
        })))
    };
    let mut stored = crate::open(root).unwrap().reading().clone();
    for options in [
        &ReadOptions::default(),
        &stored,
        &ReadOptions::default().following(&stored),
    ] {
        assert_eq!(features(options), json!([[30.0, -2.0, 40.0], [10.0, 1.5, 20.0]]));
    }
    for (width, expected) in [(2, json!([30.0, 40.0])), (3, json!([30.0, -2.0, 40.0]))] {
        let mut by_position = ReadOptions::default();
        by_position.used.width = Some(width);
        assert_eq!(features(&by_position).get(0), Some(&expected));
    }
    // As earlier releases registered it.
    let layout = stored.layout.as_mut().unwrap();
    layout.partitions.clear();
    layout.kinds.insert("dose".to_owned(), crate::layout::Kind::Words);
    for options in [&stored, &ReadOptions::default().following(&stored)] {
        assert_eq!(features(options), json!([[30.0, 40.0], [10.0, 20.0]]));
    }
}

#[test]
fn a_cleaned_up_log_starts_at_its_newest_complete_checkpoint() {
    // Written by the `deltalake` package; see `checkpoint.py` beside it.
    let checkpoint = include_bytes!("../../tests/delta/checkpoint.parquet");
    let v2 = r#"{"sidecar": {"path": "s3://bucket/t/_delta_log/_sidecars/a%20b.parquet"}}"#;
    for (endings, is_complete) in [
        (&["parquet"][..], true),
        (&["80a083e8-7026-4e79-81be-64bd76c43a11.json"], true),
        (
            &["0000000001.0000000002.parquet", "0000000002.0000000002.parquet"],
            true,
        ),
        (&["0000000001.0000000002.parquet"], false),
    ] {
        let table = directory(&[
            ("site=a/kept.csv", ROW),
            ("site=a/removed.csv", ROW),
            ("site=a/later.csv", ROW),
            ("site=__HIVE_DEFAULT_PARTITION__/kept.csv", "id,label\n2,y\n"),
        ]);
        let root = table.path();
        let log = root.join(delta::LOG);
        fs::create_dir_all(log.join("_sidecars")).unwrap();
        fs::write(log.join("_sidecars/a b.parquet"), checkpoint).unwrap();
        for ending in endings {
            let content = if ending.ends_with("json") {
                v2.as_bytes()
            } else {
                checkpoint.as_slice()
            };
            fs::write(log.join(format!("{:020}.checkpoint.{ending}", 1)), content).unwrap();
        }
        commit(root, 2, &[json!({"remove": {"path": "site=a/later.csv"}})]);
        if is_complete {
            assert_eq!(rows(root), Ok(json!([["2", "y", null], ["1", "x", "a"]])));
            commit(root, 4, &[]);
        }
        assert!(rows(root).unwrap_err().contains("no complete checkpoint"));
    }
}

#[test]
fn what_a_delta_log_says_and_is_not_applied_is_refused() {
    let (add, remove) = (
        json!({"add": {"path": "a.csv"}}),
        json!({"remove": {"path": "a.csv"}}),
    );
    for (version, actions, expected) in [
        (3, vec![add.clone()], "lacks the commit of version 2"),
        (
            2,
            vec![
                json!({"add": {"path": "a.csv", "deletionVector": {}}}),
                remove.clone(),
            ],
            "deletion vectors",
        ),
        (
            2,
            vec![json!({"metaData": {"configuration": {"delta.columnMapping.mode": "name"}}})],
            "column mapping",
        ),
        (
            2,
            vec![json!({"protocol": {"minReaderVersion": 3, "readerFeatures": ["new"]}})],
            "'new'",
        ),
        (
            2,
            vec![json!({"protocol": {"minReaderVersion": 4}})],
            "reader version 4",
        ),
        (2, vec![json!({"add": {"path": "s3://bucket/a.csv"}})], "outside"),
        (2, vec![json!({"add": {"path": "%2E%2E/a.csv"}})], "outside"),
        (
            2,
            vec![json!({"add": {"path": "a.csv", "partitionValues": {"k": "v"}}})],
            "partition values",
        ),
        (2, vec![json!({"add": 7})], "invalid commit"),
        (2, vec![remove], "no rows"),
    ] {
        let table = directory(&[("a.csv", ROW)]);
        created(table.path());
        commit(table.path(), 1, std::slice::from_ref(&add));
        commit(table.path(), version, &actions);
        let error = rows(table.path()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn other_formats_and_unfinished_output_are_refused_by_name() {
    for (part, marker, passed, expected) in [
        ("data/k=1/a.csv", "metadata/00001-a.metadata.json", "", "Iceberg"),
        (
            "data/k=1/a.csv",
            "metadata/v1.metadata.json",
            "data/k=1",
            "Iceberg",
        ),
        ("2026/01/a.csv", ".hoodie/hoodie.properties", "2026/01", "Hudi"),
        ("a.csv", "_spark_metadata/0", "", "Spark stream"),
        (
            "base_0000001/a.csv",
            "delete_delta_0000002_0000002_0000/a.csv",
            "",
            "Hive ACID",
        ),
        ("k=1/a.csv", "_temporary/0/a.csv", "", "has not finished"),
        ("k=1/a.csv", "k=1/_started_7", "", "has not finished"),
        ("k=1/a.csv", "k=1/_delta_log/0", "", "Delta Lake"),
        ("a.csv", "_committed_7", "", "has replaced"),
    ] {
        let table = directory(&[(part, ROW), (marker, r#"{"added": [], "removed": ["a.csv"]}"#)]);
        let error = rows(&table.path().join(passed)).unwrap_err();
        assert!(error.contains(expected), "{marker}: {error}");
    }
    let finished = directory(&[("a.csv", ROW), ("_SUCCESS", ""), ("_temporary/0/a.csv", ROW)]);
    assert_eq!(rows(finished.path()), Ok(json!([["1", "x"]])));
}
