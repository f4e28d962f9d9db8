//! What lm-eval 0.4.13 wrote for its dummy model.

use std::path::PathBuf;

use super::*;
use crate::testing::{self, assert_noted, summary};

fn fixture(file: &str) -> PathBuf {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/lm_eval");
    PathBuf::from(folder).join(file)
}

const CHOICE: &str = "org__careful/samples_small_choice_2026-12-24T17-08-53.712065.jsonl";
const WRITTEN: &str = "org__careful/samples_small_written_2026-12-24T17-08-53.712065.jsonl";

#[test]
fn a_choice_among_texts_is_the_likeliest_text() {
    let read = read(&fixture(CHOICE), None, true).unwrap();
    let run = &read.runs[0];
    assert_eq!(
        (run.model.as_str(), run.task.as_str(), run.metric.as_str()),
        ("org/careful", "small_choice", "acc")
    );
    assert_eq!(
        read.notes,
        ["Models are compared by `acc`. Use `--metric` to select another metric: `acc_norm`."]
    );
    for found in &run.answers {
        let is_truth = found.answer.read == found.truth;
        assert_eq!(found.answer.score, f32::from(u8::from(is_truth)));
    }
    let first = &run.answers[0];
    assert_eq!((&*first.id, first.truth.as_deref()), ("0", Some("spring")));
    assert_eq!(
        first.text.as_deref(),
        Some("Question: Which season follows winter?\nAnswer:")
    );
}

#[test]
fn filters_are_not_repetitions() {
    let first = read(&fixture(WRITTEN), None, false).unwrap();
    assert_eq!(first.runs[0].answers.len(), 4);
    assert_eq!(first.runs[0].answers[0].answer.text.as_deref(), Some("lol"));
    assert_eq!(
        first.notes,
        [
            "Responses are parsed with the filter `strict-match`. Use `--metric exact_match,flexible-extract` to select another."
        ]
    );
    let other = read(&fixture(WRITTEN), Some("exact_match,flexible-extract"), false).unwrap();
    assert_eq!(other.runs[0].answers.len(), 4);
    let unknown = read(&fixture(WRITTEN), Some("exact_match,none"), false).unwrap_err();
    assert!(
        unknown
            .to_string()
            .ends_with("Available metrics: `exact_match,strict-match`, `exact_match,flexible-extract`"),
        "{unknown}"
    );
}

#[test]
fn a_file_is_named_after_its_model_wherever_that_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let name = "samples_arc_easy_2026-12-24T10-00-00.5.jsonl";
    let of = |path: &Path| {
        model(
            path,
            &FileName::of(path),
            &Results::beside(path, &FileName::of(path)),
        )
    };
    let path = folder.path().join("org__model").join(name);
    assert_eq!(FileName::of(&path).task, "arc_easy");
    assert_eq!(of(&path), "org/model");
    std::fs::create_dir(path.parent().unwrap()).unwrap();
    let results = path.with_file_name("results_2026-12-24T10-00-00.5.json");
    std::fs::write(results, r#"{"results": {}, "model_name": "gpt2"}"#).unwrap();
    assert_eq!(of(&path), "gpt2");
    assert_eq!(of(&path.with_file_name("llama.jsonl")), "llama");
}

#[test]
fn broken_lines_are_named_and_a_half_last_one_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.jsonl");
    let line = r#"{"doc_id": 1, "acc": NaN, "arguments": [["Who?", " I"]]}"#;
    std::fs::write(&path, format!("{line}\n{{\"doc_id\": 2, \"ac")).unwrap();
    let torn = read(&path, None, true).unwrap();
    assert_eq!((torn.runs[0].answers.len(), torn.runs[0].failed), (1, 1));
    assert!(torn.notes[0].contains("truncated"), "{:?}", torn.notes);
    std::fs::write(&path, format!("{line}\n{{\"doc_id\": 2,}}\n{line}\n")).unwrap();
    let broken = read(&path, None, true).unwrap_err().to_string();
    assert!(
        broken.starts_with("line 2 of ") && broken.contains("is not in the format of lm-eval"),
        "{broken}"
    );
}

const SAMPLES: &str = "samples_t_2024-05-01T10-00-00.jsonl";
const RESULTS: &str = "results_2024-05-01T10-00-00.json";

#[test]
fn unnamed_filters_are_not_averaged() {
    let lines = [(0, 0), (1, 1), (0, 1), (1, 1)]
        .map(|(id, score)| format!(r#"{{"doc_id": {id}, "doc": {{}}, "em": {score}}}"#));
    for (name, text) in [
        ("m.jsonl", lines.join("\n")),
        ("m.json", format!("[\n{}\n]", lines.join(",\n"))),
    ] {
        let first = testing::read(&[(name, &text)], "").unwrap();
        assert_eq!(summary(&first), "m 50 of 2");
        assert_noted(&first, "`--metric em,2`");
        assert_eq!(
            summary(&testing::read(&[(name, &text)], "--metric em,2").unwrap()),
            "m 100 of 2"
        );
    }
    let results =
        r#"{"model_name": "m", "configs": {"t": {"filter_list": [{"name": "strict"}, {"name": "loose"}]}}}"#;
    let named = testing::read(
        &[(SAMPLES, &lines.join("\n")), (RESULTS, results)],
        "--metric em,loose",
    );
    assert_eq!(summary(&named.unwrap()), "m 100 of 2");
}

#[test]
fn the_results_beside_the_samples_are_checked() {
    let read = |results| {
        testing::read(
            &[
                (SAMPLES, r#"{"doc_id": 0, "filter": "none", "bias": 1}"#),
                (RESULTS, results),
            ],
            "",
        )
    };
    let equal = read(r#"{"results": {"t": {"bias,none": 1}}, "n-samples": {"t": {"effective": 1}}}"#);
    assert_eq!(equal.unwrap().sample.notes, [""; 0]);
    let other =
        read(r#"{"results": {"t": {"bias,none": 0.5, "x": NaN}}, "n-samples": {"t": {"effective": 8}}}"#)
            .unwrap();
    assert_noted(&other, "contains 1 results, but the run reports 8");
    assert_noted(&other, "reports `bias` as 0.5000");
    let error = read(r#"{"higher_is_better": {"t": {"bias": false}}}"#).unwrap_err();
    assert!(error.contains("lower-is-better"), "{error}");
}
