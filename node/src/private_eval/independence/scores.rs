//! From the bytes of a `--scores` file to the report, for every importer. The added record is left out of the dataset, so its rows
//! must leave the report exactly as it was, unless the file is refused.

use std::path::{Path, PathBuf};

use fieldmark_imports::Options;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DatasetFile, open};
use fieldmark_pipeline::Request;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{ScoreKind, SuppliedScore, Task};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::formats::{TABLES, archive, inserted, lines, save, variants, write};
use crate::http::testing;
use crate::private_eval::supplied;
use crate::private_eval::trusted::Trusted;

/// A task for the model `m`, with scores from 4 (worst) to 0, and a dataset of the records `a` and `b`.
struct Fixture {
    folder: TempDir,
    task: Task,
    file: DatasetFile,
    dataset: Dataset,
}

impl Fixture {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data.csv");
        save(&path, b"id,label,x\na,0,1\nb,1,2\n");
        let file = open(&path).unwrap();
        let mut task = Task::example().with_statistics(&[RecordId::new([1; 32])], &["clean"], 100);
        let statistics = &mut task.statistics;
        (statistics.paired, statistics.calibration, statistics.extra.score) =
            (false, false, ScoreKind::Supplied);
        statistics.extra.supplied = Some(SuppliedScore {
            worst_micro: 4_000_000,
            best_micro: 0,
            description: "error".to_owned(),
        });
        Self {
            dataset: testing::note(&file),
            folder,
            task,
            file,
        }
    }

    fn report(&self, path: &Path, metric: Option<&str>) -> anyhow::Result<Vec<u64>> {
        let job = Trusted {
            splits: &[],
            only: None,
            id: RecordId::new([0; 32]),
            task: &self.task,
            titles: &["external:m".to_owned()],
            dataset: &self.dataset,
            home: "".as_ref(),
            request: &Request::default(),
        };
        let options = Options {
            metric: metric.map(str::to_owned),
            ..Options::default()
        };
        let (sums, _) = supplied::sums(
            &job,
            (&[path.to_owned()], &options),
            self.file.again().unwrap(),
            &[0; 32],
        )?;
        Ok(sums.finish()?.0)
    }

    /// Checks that the `usual` rows give `a` the score 1 and `b` the score 0, with and without each `unusual` one.
    fn check<T: Clone + std::fmt::Debug>(
        &self,
        usual: &[T],
        unusual: &[T],
        metric: Option<&str>,
        file: impl Fn(&[T]) -> PathBuf,
    ) {
        let plain = |rows: &[&str]| {
            self.report(&write(self.folder.path(), "t.tsv", "id|score", rows), None)
                .unwrap()
        };
        let expected = plain(&["a|1", "b|0"]);
        assert!(expected != plain(&["a|0", "b|0"]) && expected != plain(&["b|0"]));
        let path = file(usual);
        assert_eq!(
            self.report(&path, metric).unwrap(),
            expected,
            "{path:?}: {usual:?}"
        );
        let mut accepted = 0;
        for rows in unusual.chunks(1).flat_map(|row| inserted(usual, row)) {
            if let Ok(found) = self.report(&file(&rows), metric) {
                assert_eq!(found, expected, "{path:?}: {rows:?}");
                accepted += 1;
            }
        }
        assert!(
            accepted >= unusual.len() / 2,
            "{path:?}: only {accepted} files were accepted"
        );
    }
}

/// The first of the `rows` is the added record, which is varied.
fn check_table(formats: &[&str], header: &str, rows: &[&str]) {
    let (fixture, unusual) = (Fixture::new(), variants(header, rows[0]));
    let unusual: Vec<&str> = unusual.iter().map(String::as_str).collect();
    for format in formats {
        fixture.check(&rows[1..], &unusual, None, |rows| {
            write(fixture.folder.path(), format, header, rows)
        });
    }
}

#[test]
fn a_row_changes_no_other_score_in_any_table_format() {
    check_table(
        &TABLES,
        "id|label|prediction",
        &["r|7.5|9", "a|6.25|7.25", "b|9.5|9.5"],
    );
    check_table(&TABLES, "id|score", &["r|1", "a|1,000", "b|0"]);
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_row_changes_no_other_score_in_any_table_layout() {
    for (header, rows) in [
        ("id|m|other", &["r|1|1", "a|1|", "b|0|"][..]),
        ("id|f1|accuracy", &["r|1|1", "a|3|1", "b|3|0"]),
        ("id|model|score", &["r|m|1", "a|m|1", "a|n|3", "b|M|0"]),
        ("id|metric|value", &["r|f1|1", "a|f1|1", "b|f1|0"]),
        ("id|temperature|score", &["r|0|1", "a|0|2", "a|0|0", "b|0|0"]),
    ] {
        check_table(&["semicolon.csv", "t.jsonl"], header, rows);
    }
    let header = "id|model|prediction|score|latency|error|target|metric|slice|repetition";
    let rows = [
        "r|m|x|1|1|-|x|f1|clean|1",
        "a|m|x|1|1|-|x|f1|clean|1",
        "b|m|x|0|1|-|y|f1|clean|1",
    ];
    check_table(&["comma.csv", "t.parquet", "t.jsonl"], header, &rows);
}

/// A value with one part at any depth removed, replaced or added.
fn mutations(value: &Value) -> Vec<Value> {
    let Value::Object(fields) = value else {
        return vec![
            json!(null),
            json!(3),
            json!("m"),
            json!("accuracy"),
            json!({ "accuracy": 1 }),
        ];
    };
    let with = |name: &str, value: Option<Value>| {
        let mut fields = fields.clone();
        match value {
            Some(value) => fields.insert(name.to_owned(), value),
            None => fields.remove(name),
        };
        Value::Object(fields)
    };
    let mut all = Vec::new();
    for (name, value) in fields {
        all.push(with(name, None));
        all.extend(mutations(value).into_iter().map(|value| with(name, Some(value))));
    }
    for name in ["accuracy", "record_id", "model", "m", "filter", "eval", "testIdx"] {
        all.extend([json!(3), json!({ "value": 3 })].map(|value| with(name, Some(value))));
    }
    all
}

/// Checks the file of a tool, with and without `--metric`. `record` gives the entries for a position, an id and a score.
fn check_tool(
    name: &str,
    metric: &str,
    record: impl Fn(u8, &str, u8) -> Vec<Value>,
    bytes: impl Fn(&[Value]) -> Vec<u8>,
) {
    let fixture = Fixture::new();
    let usual = [record(0, "a", 1), record(1, "b", 0)].concat();
    let unusual: Vec<Value> = record(2, "r", 1).iter().flat_map(mutations).collect();
    for metric in [None, Some(metric)] {
        fixture.check(&usual, &unusual, metric, |rows| {
            let path = fixture.folder.path().join(name);
            save(&path, &bytes(rows));
            path
        });
    }
}

#[test]
fn a_record_changes_no_other_score_in_json_tables() {
    let record = |at, id: &str, score| {
        vec![json!({ "id": id, "doc_id": at, "model": "x", "metric": "f1", "value": score })]
    };
    check_tool("t.jsonl", "f1", record, lines);
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_record_changes_no_other_score_from_lm_eval() {
    let record = |at, id: &str, score| {
        let line = |filter, score: u8| json!({ "doc_id": at, "doc": { "id": id }, "filter": filter, "f1": score, "rouge": 3 });
        vec![line("strict", score), line("loose", 2)]
    };
    check_tool("t.jsonl", "f1,strict", record, lines);
    check_tool("t.json", "f1", record, |rows| json!(rows).to_string().into());
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_record_changes_no_other_score_from_inspect() {
    let record = |_, id: &str, score| {
        let epoch = |epoch, score: u8| json!({ "id": id, "epoch": epoch, "scores": { "f1": { "value": score }, "rouge": { "value": 3 } } });
        vec![epoch(1, score), epoch(2, 0)]
    };
    let eval = json!({ "model": "m", "config": { "epochs_reducer": ["max"] } });
    check_tool("t.json", "f1", record, |rows| {
        json!({ "eval": eval, "samples": rows }).to_string().into()
    });
    check_tool("t.eval", "f1", record, |rows| {
        archive(&[
            ("header.json", json!({ "eval": eval }).to_string()),
            ("summaries.json", json!(rows).to_string()),
        ])
    });
}

#[test]
fn a_record_changes_no_other_score_from_every_eval_ever() {
    let record = |_, id: &str, score| {
        let line = |metric, score: u8| {
            json!({ "evaluation_id": "e", "model_id": "x", "evaluation_name": "t", "sample_id": id,
                "evaluation_result_id": metric, "input": {}, "evaluation": { "score": score } })
        };
        vec![line("f1", score), line("rouge", 3)]
    };
    check_tool("t.jsonl", "f1", record, lines);
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_record_changes_no_other_score_from_promptfoo() {
    let record = |at, id: &str, score| {
        vec![
            json!({ "testIdx": at, "promptIdx": 0, "provider": { "id": "x" }, "prompt": { "label": "p" },
            "vars": { "id": id }, "success": score == 1, "score": score, "namedScores": {} }),
        ]
    };
    check_tool("t.jsonl", "score", record, lines);
    let whole = |rows: &[Value]| json!({ "results": rows }).to_string().into();
    check_tool("t.json", "score", record, whole);
    let legacy = |_, id: &str, score| {
        vec![json!({ "provider": { "id": "m" }, "vars": { "id": id }, "success": score == 1 })]
    };
    check_tool("t.json", "pass", legacy, whole);
}
