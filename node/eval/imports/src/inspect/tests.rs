//! What Inspect 0.3.298 wrote for its mock model, without the samples' messages.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use serde_json::json;
use zip::write::SimpleFileOptions;

use super::*;
use crate::testing::{self, assert_noted, summary};

fn fixture(file: &str) -> PathBuf {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/inspect");
    PathBuf::from(folder).join(file)
}

#[test]
fn epochs_are_answers_to_one_record() {
    let read = read(&fixture("careful.eval"), None).unwrap();
    let run = &read.runs[0];
    assert_eq!(
        (run.model.as_str(), run.task.as_str(), run.metric.as_str()),
        ("mockllm/careful", "small_questions", "includes")
    );
    let scores: Vec<(&str, f32)> = run
        .answers
        .iter()
        .map(|found| (&*found.id, found.answer.score))
        .collect();
    assert_eq!(
        scores[..5],
        [("1", 1.0), ("2", 1.0), ("3", 1.0), ("4", 0.0), ("1", 1.0)]
    );
    let first = &run.answers[0];
    assert_eq!(first.text.as_deref(), Some("Which season follows winter?"));
    assert_eq!(first.truth.as_deref(), Some("spring"));
    assert_eq!(
        (first.answer.tokens_in, first.answer.tokens_out),
        (Some(12), Some(4))
    );
    assert!(first.answer.seconds.is_some());
}

#[test]
fn parts_of_a_score_are_metrics() {
    let tone = read(&fixture("careful.eval"), Some("tone")).unwrap();
    assert_eq!(tone.runs[0].answers[3].answer.score, 1.0);
    let unknown = read(&fixture("careful.eval"), Some("bleu"))
        .unwrap_err()
        .to_string();
    assert!(
        unknown.ends_with("Available metrics: `includes`, `tone`, `length`"),
        "{unknown}"
    );
}

/// A log whose run was stopped has its parts in a journal.
#[test]
fn unfinished_logs_give_what_they_have_and_say_so() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.eval");
    let mut file = zip::ZipWriter::new(fs::File::create(&path).unwrap());
    for (name, text) in [
        ("_journal/start.json", r#"{"eval": {"task": "t", "model": "m"}}"#),
        (
            "_journal/summaries/10.json",
            r#"[{"id": "c", "scores": {}, "error": "TimeoutError()"},
                {"id": "d", "scores": {}, "error": "CancelledError('stopped')"}]"#,
        ),
        (
            "_journal/summaries/2.json",
            r#"[{"id": "a", "target": ["x", "y"], "scores": {"s": {"value": "P"}}},
                {"id": "b", "scores": {"s": {"value": NaN}}}]"#,
        ),
    ] {
        file.start_file(name, SimpleFileOptions::default()).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }
    file.finish().unwrap();
    assert!(is_log(&path));
    let read = read(&path, None).unwrap();
    let ids: Vec<&str> = read.runs[0].answers.iter().map(|found| &*found.id).collect();
    assert_eq!(ids, ["a"]);
    assert!(read.notes[1].starts_with("3 of 4 samples"), "{:?}", read.notes);
    assert_eq!(read.runs[0].answers[0].answer.score, 0.5);
    assert_eq!(read.runs[0].answers[0].truth.as_deref(), Some("x or y"));
    assert!(read.notes[0].contains("`started`"), "{:?}", read.notes);
}

#[test]
fn logs_as_json_are_read_too() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.json");
    let log = r#"{"version": 2, "status": "success", "eval": {"task": "t", "model": "m"},
        "samples": [{"id": 1, "input": [{"role": "user", "content": "Who?"}], "target": "I",
                     "scores": {"match": {"value": true, "answer": "I"}}, "error": null}]}"#;
    fs::write(&path, log).unwrap();
    let read = read_json(&path, None).unwrap();
    let found = &read.runs[0].answers[0];
    assert_eq!((found.text.as_deref(), found.answer.score), (Some("Who?"), 1.0));
}

/// A log of two samples with three epochs each. `extra` adds or replaces fields.
fn log(reducers: &[&str], values: [[&str; 3]; 2], extra: &Value) -> String {
    let sample = |at: usize| {
        let (id, epoch) = (at % 2, at / 2);
        json!({"id": id, "epoch": epoch + 1, "scores": {"s": {"value": values[id][epoch]}}})
    };
    let mut log = json!({
        "status": "success", "samples": (0..6).map(sample).collect::<Vec<_>>(),
        "eval": {"task": "t", "model": "m", "config": {"epochs_reducer": reducers}},
    });
    log.as_object_mut()
        .unwrap()
        .extend(extra.as_object().unwrap().clone());
    format!("{log:#}").replace("\"NaN\"", "NaN")
}

const VALUES: [[&str; 3]; 2] = [["I", "C", "I"], ["P", "C", "C"]];

#[test]
fn epochs_are_reduced_as_the_log_says() {
    for (reducer, percent) in [
        ("mean", 58),
        ("max", 100),
        ("median", 50),
        ("mode", 50),
        ("at_least_2", 50),
        ("pass_at_1", 50),
        ("pass_at_2", 83),
        ("pass_at_3", 100),
        ("pass_k_2", 17),
    ] {
        let read = testing::read(&[("a.json", &log(&[reducer], VALUES, &json!({})))], "").unwrap();
        assert_eq!(summary(&read), format!("m {percent} of 2"), "{reducer}");
        assert_eq!(
            read.sample.notes.iter().any(|note| note.contains(reducer)),
            reducer != "mean"
        );
    }
    assert_eq!(reducer::Reducer::Mode.apply(&[0.5, 1.0, 0.0]), Some(0.5));
    let (best, mean) = (
        log(&["max", "mode"], VALUES, &json!({})),
        log(&[], VALUES, &json!({})),
    );
    let files = [("a.json", &*best), ("b.json", &*mean)];
    assert!(testing::read(&files, "").unwrap_err().contains("`s,max`"));
    assert_eq!(
        summary(&testing::read(&files, "--metric s,mode").unwrap()),
        "m (a) 50, m (b) 50 of 2"
    );
}

#[test]
fn custom_reducers_need_the_reductions_of_the_log() {
    let error = testing::read(&[("a.json", &log(&["last"], VALUES, &json!({})))], "").unwrap_err();
    assert!(
        error.contains("`last`") && error.contains("--metric s,mean"),
        "{error}"
    );
    let samples = json!([{"sample_id": 0, "value": "I"}, {"sample_id": 1, "value": 0.5}]);
    let stored = json!({"reductions": [{"scorer": "s", "reducer": "last", "samples": samples}]});
    let read = testing::read(&[("a.json", &log(&["last"], VALUES, &stored))], "").unwrap();
    assert_eq!(summary(&read), "m 25 of 2");
}

#[test]
fn unscored_samples_are_left_out() {
    let read = testing::read(
        &[("a.json", &log(&[], [["NaN"; 3], ["C", "NaN", "C"]], &json!({})))],
        "",
    )
    .unwrap();
    assert_eq!(summary(&read), "m 100 of 1");
    assert_noted(&read, "4 of 6 samples of m failed or were left unscored");
}

#[test]
fn totals_that_differ_are_reported() {
    let read = |samples: u32, accuracy: f64| {
        let scores = json!([{"name": "s", "scorer": "s", "metrics": {"accuracy": {"value": accuracy}}}]);
        let results = json!({"results": {"total_samples": samples, "scores": scores}});
        testing::read(&[("a.json", &log(&[], VALUES, &results))], "").unwrap()
    };
    assert_eq!(read(6, 7.0 / 12.0).sample.notes, [""; 0]);
    assert_noted(&read(79, 0.35), "contains 6 results, but the run reports 79");
    assert_noted(
        &read(79, 0.35),
        "reports `s` as 0.3500, but the per-record scores in a.json average 0.5833",
    );
}
