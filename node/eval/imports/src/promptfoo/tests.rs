//! What promptfoo 0.121.20 wrote for two providers and three tests, asked twice.

use std::path::PathBuf;

use serde_json::json;

use super::*;
use crate::testing::{self, assert_noted, summary};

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

fn result(column: usize, test: usize, prompt: &str, case: &Value, success: bool) -> Value {
    json!({"promptIdx": column, "testIdx": test, "provider": {"id": "m", "label": ""}, "vars": case["vars"],
           "prompt": {"raw": prompt, "label": prompt}, "testCase": case, "success": success})
}

fn read_results(results: &Value) -> fieldmark_eval::Samples {
    testing::read(&[("a.json", &json!({"results": results}).to_string())], "").unwrap()
}

#[test]
fn every_column_is_a_model_with_its_own_name() {
    let case = json!({"vars": {"q": 1}});
    let names = |prompts: [&str; 2]| {
        let results = [0, 1].map(|column| result(column, 0, prompts[column], &case, column == 0));
        summary(&read_results(&json!({"results": results})))
    };
    let start = "You are a helpful assistant of an online shop.";
    assert_eq!(
        names([&format!("{start} Be brief."), &format!("{start} Think first.")]),
        "m with “…Be brief.” 100, m with “…Think first.” 0 of 1"
    );
    assert_eq!(names(["A", "B"]), "m with “A” 100, m with “B” 0 of 1");
    assert_eq!(names(["A", "A"]), "m (column 1) 100, m (column 2) 0 of 1");
}

#[test]
fn every_test_is_a_record() {
    let objects = [1, 2, 3, 4].map(|at| json!({"vars": {"user": {"age": at}}}));
    let described = [1, 2, 3, 4].map(|at| json!({"vars": {"q": at % 2}, "description": at}));
    let copied = [1, 1, 1, 2].map(|at| json!({"vars": {"q": at}}));
    let identical = [0; 4].map(|_| json!({"vars": {}}));
    for cases in [objects, described, copied, identical] {
        let results = [0, 1, 2, 3].map(|test| result(0, test, "A", &cases[test], test < 3));
        assert_eq!(
            summary(&read_results(&json!({"results": results}))),
            "m 75 of 4",
            "{cases:?}"
        );
    }
}

#[test]
fn totals_that_differ_are_reported() {
    let file = |passed: u32| {
        read_results(&json!({
            "results": [result(0, 0, "A", &json!({}), true)],
            "prompts": [{"metrics": {"testPassCount": 1, "testFailCount": passed - 1}}],
            "stats": {"successes": 1, "failures": 0, "errors": passed - 1},
        }))
    };
    assert_eq!(file(1).sample.notes.len(), 1, "only the choice of metric");
    assert_noted(&file(4), "contains 1 results, but the run reports 4");
    assert_noted(&file(4), "reports `pass` as 0.2500");
}

#[test]
fn versions_1_and_2_are_read() {
    let old =
        |prompt, q, success| json!({"prompt": {"display": prompt}, "vars": {"q": q}, "success": success});
    let results = [
        old("A", 1, true),
        old("B", 2, true),
        old("B", 1, false),
        old("A", 2, true),
    ];
    let table = json!({"head": {"prompts": ["A", "B"]}, "body": [{"outputs": ["x", "y"]}]});
    let first = json!({"version": 1, "results": results, "table": table});
    let read = testing::read(&[("a.json", &first.to_string())], "").unwrap();
    assert_eq!(summary(&read), "“A” 100, “B” 50 of 2");
    let column = |provider| json!({"display": "A", "provider": provider});
    let row =
        |q, pass| json!({"vars": [q], "outputs": [{"pass": true, "text": "x"}, {"pass": pass, "text": "y"}]});
    let head = json!({"prompts": [column("a"), column("b")], "vars": ["q"]});
    let table = json!({"head": head, "body": [row("One?", true), row("Two?", false)]});
    let read = read_results(&json!({"version": 2, "results": results, "table": table}));
    assert_eq!(
        (&*summary(&read), read.records[1].text.as_deref()),
        ("a 100, b 50 of 2", Some("Two?"))
    );
}
