//! The expected values are written out by hand; base64 was encoded with Python's `base64.b64encode`.

use std::fs;
use std::io::Write as _;

use serde_json::json;

use super::*;
use crate::{SliceRule, TableFile};

const OUTPUT: &str = "captureData.endpointOutput.data";

/// The rows of a log, as `row/rows cell|cell`, or their errors. The first column is the id.
fn logged(path: &Path, columns: &[&str]) -> Result<Vec<String>, String> {
    let options = ReadOptions {
        id: Some(columns[0].to_owned()),
        paths: PathOptions::new(
            RowKind::Predictions,
            columns.iter().map(|name| (*name).to_owned()).collect(),
        ),
        ..ReadOptions::default()
    };
    let mut table = TableFile::new(path, &options)
        .stream()
        .map_err(|error| error.to_string())?;
    let columns = Vec::from_iter(columns.iter().map(|name| table.column(name).unwrap()));
    let mut rows = Vec::new();
    while let Some(row) = table.advance() {
        let BatchRow { row: at, rows: count } = table.batch_row();
        rows.push(match row {
            Ok(_) => format!(
                "{at}/{count} {}",
                Vec::from_iter(columns.iter().map(|at| table.text(*at))).join("|")
            ),
            Err(error) => error.to_string(),
        });
    }
    Ok(rows)
}

fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let mut file = fs::File::create(path).unwrap();
        if crate::content::is_compressed(name.as_ref()) {
            let mut encoder = flate2::write::GzEncoder::new(file, flate2::Compression::fast());
            encoder.write_all(content.as_bytes()).unwrap();
            encoder.finish().unwrap();
        } else {
            file.write_all(content.as_bytes()).unwrap();
        }
    }
    folder
}

fn lines(records: &[Value]) -> String {
    Vec::from_iter(records.iter().map(ToString::to_string)).join("\n")
}

/// The rows or the errors of a log in JSON Lines, joined by semicolons.
fn read(records: &[Value], columns: &[&str]) -> String {
    let folder = directory(&[("log.jsonl", &lines(records))]);
    logged(&folder.path().join("log.jsonl"), columns).map_or_else(|why| why, |rows| rows.join("; "))
}

fn capture(input: &str, output: &str, encoding: &str) -> Value {
    let request = json!({"observedContentType": "text/csv", "data": input, "encoding": "CSV"});
    let response = json!({"observedContentType": "text/csv", "data": output, "encoding": encoding});
    json!({"id": "a", "captureData": {"endpointInput": request, "endpointOutput": response}})
}

#[test]
fn paths_lead_through_strings_base64_csv_and_tensors() {
    for (value, path, expected) in [
        (json!({"a": {"b": [1, 0.5]}}), "v.a.b[1]", "0/1 a|0.5"),
        (json!({"a.b": true}), "v[\"a.b\"]", "0/1 a|true"),
        (json!("{\"a\": \"{\\\"b\\\": 7}\"}"), "v.a.b", "0/1 a|7"),
        (json!("eyJzY29yZSI6IDAuMjV9"), "v.score", "0/1 a|0.25"),
        (json!({"data": "dGVzdA=="}), "v.data", "0/1 a|dGVzdA=="),
        (
            json!({"data": "dGVzdA==", "encoding": "BASE64"}),
            "v.data",
            "0/1 a|test",
        ),
        (json!("MC4yNSwwLjc1"), "v.base64()[1]", "0/1 a|0.75"),
        (json!("1,\"x, \"\"y\"\"\""), "v[1]", "0/1 a|x, \"y\""),
        (
            json!({"data": "0,25\n", "encoding": "CSV"}),
            "v.data",
            "0/1 a|[0,25]",
        ),
        (
            json!({"data": "{\"p\":1}\n{\"p\":0}\n", "encoding": "JSON"}),
            "v.data.p",
            "0/2 a|1; 1/2 a|0",
        ),
        (
            json!([{"p": 1}, {}, {"p": 3}]),
            "v[*].p",
            "0/3 a|1; 1/3 a|; 2/3 a|3",
        ),
        (
            json!({"shape": [2], "data": [0.25, 0.75]}),
            "v.data",
            "0/2 a|0.25; 1/2 a|0.75",
        ),
        (
            json!({"shape": [1, 2], "data": [0.25, 0.75]}),
            "v.data",
            "0/1 a|[0.25,0.75]",
        ),
        (
            json!({"shape": [2, 2], "data": [[1, 2], [3, 4]]}),
            "v.data[*][1]",
            "0/2 a|2; 1/2 a|4",
        ),
    ] {
        assert_eq!(
            read(&[json!({"id": "a", "v": value})], &["id", path]),
            expected,
            "{path}"
        );
    }
    let both = json!({"id": "a", "v": {"p": 1}, "v.p": 2});
    assert_eq!(read(&[both], &["id", "v.p"]), "0/1 a|2");
}

#[test]
fn each_record_states_its_own_encoding() {
    let records = [
        capture("1,2", "MC4yNQ==", "BASE64"),
        capture("1,2\n3,4", "0.5\n0.75\n", "CSV"),
    ];
    assert_eq!(
        read(&records, &["id", OUTPUT, "captureData.endpointInput.data[1]"]),
        "0/1 a|0.25|2; 0/2 a|0.5|2; 1/2 a|0.75|4"
    );
}

#[test]
fn a_batch_is_never_one_rows_probabilities() {
    let one_line = [capture("1,2\n3,4", "0.25,0.75", "CSV")];
    assert!(read(&one_line, &["id", OUTPUT]).contains("data[*][*]'"));
    assert_eq!(
        read(&one_line, &["id", &format!("{OUTPUT}[*][*]")]),
        "0/2 a|0.25; 1/2 a|0.75"
    );
    assert_eq!(
        read(&[capture("1,2", "0.25,0.75", "CSV")], &["id", OUTPUT]),
        "0/1 a|[0.25,0.75]"
    );
    let request = json!({"instances": [[1], [2]]}).to_string();
    let response =
        json!({"predictions": [0.25, 0.75], "scores": [0.25, 0.75], "ids": ["x", "y", "z"]}).to_string();
    let record = [json!({"id": "a", "request": request, "response": response})];
    for (columns, expected) in [
        (["id", "response.predictions"], "is a batch; add [*]"),
        (["id", "response.predictions[0]"], "is only one of them"),
        (["id", "response.scores"], "read them with 'response.scores[*]'"),
        (
            ["response.ids[*]", "response.scores[*]"],
            "must have the same length",
        ),
        (
            ["request.instances[*][0]", "response.scores[*]"],
            "0/1 1|0.25; 0/1 2|0.75",
        ),
    ] {
        let found = read(&record, &columns);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn wrong_paths_and_exceeded_limits_are_explained() {
    let deep = "[".repeat(65) + &"]".repeat(65);
    for (value, path, expected) in [
        (
            json!({"a": {"x": 1, "y": 2}}),
            "v.a.b",
            "in line 1, 'v.a' has no key 'b' (available: x, y)",
        ),
        (json!([1]), "v[1]", "'v' has 1 elements"),
        (json!([1]), "v[x]", "neither a column nor a valid path"),
        (json!("{\"a\": "), "v.a", "'v' is truncated JSON"),
        (
            json!({"data": "?", "encoding": "BASE64"}),
            "v.data",
            "is not valid base64",
        ),
        (
            json!({"shape": [3], "data": [1, 2]}),
            "v.data",
            "does not match the shape",
        ),
        (json!(deep), "v[0]", "nested more than 64 levels"),
        (json!("1\n".repeat(65_536)), "v[0]", "more than 65535 rows"),
        (json!(vec![0; 65_536]), "v[*]", "more than 65535 rows"),
        (
            json!({"data": "1".repeat((16 << 20) + 1), "encoding": "CSV"}),
            "v.data",
            "exceeds 16 MiB",
        ),
        (json!({}), &format!("v{}", ".a".repeat(33)), "more than 32 steps"),
    ] {
        let found = read(&[json!({"id": "a", "v": value})], &["id", path]);
        assert!(found.contains(expected), "{found:.300}");
    }
}

#[test]
fn requests_without_predictions_are_skipped() {
    let event = |kind: &str, data: Value| json!({"id": "a", "type": format!("org.kubeflow.serving.inference.{kind}"), "data": data});
    let events = [
        event("request", json!({"instances": [[1]]})),
        event("response", json!({"predictions": [1]})),
    ];
    assert_eq!(read(&events, &["id", "data.predictions[*]"]), "0/1 a|1");
    assert!(read(&events, &["id", "data.instances[*][0]"]).contains("(available: predictions)"));
    let table = "id,status_code,response\na,429,Too many requests\nb,200,\"{\"\"predictions\"\": [1, 0]}\"\n";
    let folder = directory(&[("t.csv", table)]);
    let rows = logged(&folder.path().join("t.csv"), &["id", "response.predictions[*]"]);
    assert_eq!(rows.unwrap(), ["0/2 b|1", "1/2 b|0"]);
}

#[test]
fn directories_may_have_json_parts_and_empty_parts() {
    let folder = directory(&[
        ("json/end/point/2026/12/20/23/f3.jsonl", ""),
        ("json/end/point/2026/12/20/23/_SUCCESS", ""),
        (
            "json/end/point/2026/12/20/23/0a.jsonl.gz",
            "{\"id\": \"a\", \"v\": {\"p\": 1}}\n",
        ),
        (
            "json/end/point/2026/12/21/00/b.json",
            "{\"v\": {\"p\": 2}, \"id\": \"b\", \"new\": 1}",
        ),
        ("json/end/point/2026/12/21/00/c.json", "[{\"id\": \"c\"}]"),
        ("csv/part-0.csv", ""),
        ("csv/part-1.csv", "id,p\n"),
        ("csv/part-2.csv.gz", "id,p\na,1\n"),
        ("csv/part-3.csv", "\n"),
        ("csv/part-4.csv", "id,p\nb,2\n"),
        ("csv/part-4.csv.gz", "id,p\nb,2\n"),
    ]);
    let rows = logged(&folder.path().join("json"), &["id", "v.p"]);
    assert_eq!(rows.unwrap(), ["0/1 a|1", "0/1 b|2", "0/1 c|"]);
    assert_eq!(
        logged(&folder.path().join("csv"), &["id", "p"]).unwrap(),
        ["0/1 a|1", "0/1 b|2"]
    );
}

#[test]
fn a_dataset_takes_its_label_features_and_slices_from_paths() {
    let records = lines(&[
        json!({"id": "a", "meta": {"age": 30}, "rows": [{"x": 1.5, "y": "cat"}, {"x": 2.5, "y": "dog"}]}),
        json!({"id": "b", "meta": {"age": 50}, "rows": [{"x": 3.5, "y": "dog"}]}),
    ]);
    let folder = directory(&[("d.jsonl", &records)]);
    let mut options = ReadOptions {
        label: Some("rows[*].y".into()),
        slices: vec![SliceRule {
            slice: "old".into(),
            condition: "`meta.age` > 40".into(),
        }],
        ..ReadOptions::default()
    };
    options.mapping.columns.insert("rows[*].x".into(), "x".into());
    let file = crate::open_with(folder.path().join("d.jsonl"), &options).unwrap();
    assert_eq!(file.summary().columns, ["x"]);
    let shown =
        |record: crate::Source| format!("{} {} {}", record.record_id, record.target, record.views.len());
    let found = Vec::from_iter(file.records().unwrap().map(|record| shown(record.unwrap())));
    assert_eq!(found, ["a#0 cat 1", "a#1 dog 1", "b dog 2"]);
    crate::snapshot::tests::check_copy(&folder.path().join("d.jsonl"), &options);
}

#[test]
fn a_loaded_table_keeps_the_lists_at_the_end_of_a_path() {
    let record = json!({"question": "q", "answers": {"text": ["a", "b"]}}).to_string();
    let folder = directory(&[("d.jsonl", &record)]);
    let options = ReadOptions {
        label: Some("answers.text".into()),
        ..ReadOptions::default()
    };
    let table = TableFile::new(&folder.path().join("d.jsonl"), &options)
        .load()
        .unwrap();
    assert_eq!(table.names, ["question", "answers.text"]);
    assert_eq!(table.rows, [[json!("q"), json!(["a", "b"])]]);
    let options = ReadOptions {
        target: crate::TargetKind::Text,
        by_row: true,
        ..options
    };
    let snapshot = crate::snapshot::tests::check_copy(&folder.path().join("d.jsonl"), &options);
    let stored = snapshot.load().unwrap();
    let at = position(&stored.names, "answers.text").unwrap();
    assert_eq!(stored.rows[0][at], json!(["a", "b"]));
}
