//! What the converter of Every Eval Ever 0.3.0 made of lm-eval's samples.

use std::path::PathBuf;

use super::*;

fn fixture(file: &str) -> PathBuf {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/every_eval");
    PathBuf::from(folder).join(file)
}

#[test]
fn a_line_for_each_metric_is_not_a_repetition() {
    let read = read(&fixture("careful_samples.jsonl"), None).unwrap();
    let [run] = read.runs.as_slice() else {
        panic!("{:?}", read.runs)
    };
    assert_eq!(
        (run.model.as_str(), run.task.as_str(), run.metric.as_str()),
        ("org/careful", "small_choice", "acc")
    );
    assert_eq!(run.answers.len(), 4);
    assert_eq!(
        run.answers[0].text.as_deref(),
        Some("Question: Which season follows winter?\nAnswer:")
    );
    assert!(read.notes[0].contains("`acc_norm`"), "{:?}", read.notes);
}

#[test]
fn filters_are_metrics_of_one_task() {
    let read = read(
        &fixture("written_samples.jsonl"),
        Some("exact_match:flexible-extract"),
    )
    .unwrap();
    assert_eq!(
        (read.runs[0].task.as_str(), read.runs[0].answers.len()),
        ("small_written", 4)
    );
}
