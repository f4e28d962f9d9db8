//! The metrics against the packages that define them; `tests/metrics/make.py` writes their values.

use serde::Deserialize;

use super::chrf::chrf;
use super::rouge::{rouge_l, rouge_n};
use super::squad::{exact_match, token_f1};

#[derive(Deserialize)]
struct Scores {
    answer: String,
    references: Vec<String>,
    exact_match: f64,
    f1: f64,
    rouge_1: f64,
    rouge_2: f64,
    rouge_l: f64,
    chrf: f64,
}

#[test]
fn metrics_equal_those_of_squad_rouge_score_and_sacrebleu() {
    let rows: Vec<Scores> = serde_json::from_str(include_str!("../../tests/metrics/values.json")).unwrap();
    assert!(rows.len() >= 15);
    for row in rows {
        let ours = |metric: &dyn Fn(&str, &str) -> f64| {
            row.references
                .iter()
                .map(|reference| metric(&row.answer, reference))
                .fold(0.0, f64::max)
        };
        for (name, found, expected) in [
            ("exact match", ours(&exact_match), row.exact_match),
            ("F1", ours(&token_f1), row.f1),
            (
                "ROUGE-1",
                ours(&|answer, reference| rouge_n(answer, reference, 1)),
                row.rouge_1,
            ),
            (
                "ROUGE-2",
                ours(&|answer, reference| rouge_n(answer, reference, 2)),
                row.rouge_2,
            ),
            ("ROUGE-L", ours(&rouge_l), row.rouge_l),
            ("chrF", ours(&chrf), row.chrf),
        ] {
            assert!(
                (found - expected).abs() < 1e-9,
                "{name} of {:?}: {found}, not {expected}",
                row.answer
            );
        }
    }
}
