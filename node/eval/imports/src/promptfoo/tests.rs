//! What promptfoo 0.121.20 wrote for two providers and three tests, asked twice.

use std::path::PathBuf;

use super::*;

fn fixture(file: &str) -> PathBuf {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/promptfoo");
    PathBuf::from(folder).join(file)
}

fn scores(run: &Run) -> Vec<(&str, f32)> {
    let mut scores: Vec<(&str, f32)> = run
        .answers
        .iter()
        .map(|found| (&*found.id, found.answer.score))
        .collect();
    scores.sort_by_key(|(id, _)| *id);
    scores
}

#[test]
fn repeated_tests_are_answers_to_one_record_and_errors_are_wrong() {
    let read = read(&fixture("results.json"), Format::Promptfoo, None).unwrap();
    let [careful, hasty] = read.runs.as_slice() else {
        panic!("{:?}", read.runs)
    };
    assert_eq!(
        (careful.model.as_str(), hasty.model.as_str()),
        ("careful", "hasty")
    );
    assert_eq!(
        scores(careful),
        [
            ("0", 1.0),
            ("0", 1.0),
            ("2", 1.0),
            ("2", 1.0),
            ("4", 1.0),
            ("4", 1.0)
        ]
    );
    assert_eq!(
        scores(hasty),
        [
            ("0", 1.0),
            ("0", 1.0),
            ("2", 0.0),
            ("2", 0.0),
            ("4", 0.0),
            ("4", 0.0)
        ]
    );
    assert_eq!((careful.failed, hasty.failed), (0, 2));
    let first = &careful.answers[0];
    assert_eq!(first.truth.as_deref(), Some("spring"));
    assert_eq!(
        first.text.as_deref(),
        Some("question: Which season follows winter?\nknown: spring")
    );
    assert_eq!(first.answer.text.as_deref(), Some("It is spring"));
    assert_eq!(first.answer.tokens_in, Some(11));
}

#[test]
fn named_scores_are_metrics_of_the_tests_that_have_them() {
    let brief = read(&fixture("results.json"), Format::Promptfoo, Some("brief")).unwrap();
    assert_eq!(scores(&brief.runs[0]), [("0", 1.0), ("0", 1.0)]);
}

#[test]
fn one_result_a_line_is_read_too() {
    let read = read(&fixture("results.jsonl"), Format::PromptfooLines, None).unwrap();
    assert_eq!(read.runs.len(), 2);
}
