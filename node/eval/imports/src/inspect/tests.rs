//! What Inspect 0.3.298 wrote for its mock model, without the samples' messages.

use std::io::Write as _;
use std::path::PathBuf;

use zip::write::SimpleFileOptions;

use super::*;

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
    assert_eq!((ids, read.runs[0].failed), (vec!["a", "b", "c"], 2));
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
