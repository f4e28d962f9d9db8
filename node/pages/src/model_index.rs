//! A model's result as the `model-index` metadata of a Hugging Face model card, which the Hub shows as evaluation results.
//!
//! The format is that of `modelcard.md` in `huggingface/hub-docs`. The Hub's other format, `.eval_results/`, accepts only results on
//! datasets that are registered there as benchmarks, which private data cannot be. `model-index` has no fields for intervals or
//! warnings, so they are also part of the names that the Hub displays.

use fieldmark_api::boards::{Board, Estimate, ModelRow};
use fieldmark_api::per_person;

use crate::share::{operator, visible, weights};
use crate::site::file_name;
use crate::text;

/// The YAML for a model of this task, such as `image-classification`. Nothing if the model has no field score.
#[must_use]
pub fn model_index(board: &Board, row: &ModelRow, task: &str, proof_url: &str) -> Option<String> {
    let field = row.field.estimate()?;
    let task = if task.is_empty() { "other" } else { task };
    let source = format!("Fieldmark proof, operator {}", operator(board));
    let mut lines = vec![
        "model-index:".to_owned(),
        format!("- name: {}", quoted(&row.name)),
        "  results:".to_owned(),
        "  - task:".to_owned(),
        format!("      type: {}", quoted(&file_name(task))),
        "    dataset:".to_owned(),
        format!(
            "      type: {}",
            quoted(&format!("fieldmark-{}", board.challenge.short()))
        ),
        format!("      name: {}", quoted(&dataset_name(board, row))),
        format!("      revision: {}", quoted(&board.checkpoint.to_string())),
        "      args:".to_owned(),
        format!("        challenge: {}", quoted(&board.challenge.to_string())),
        format!("        release: {}", quoted(&row.release.to_string())),
        format!("        contributors: {}", board.contributors),
        format!("        epsilon: {}", board.epsilon),
        format!("        delta: {}", board.delta),
        "    source:".to_owned(),
        format!("      name: {}", quoted(&source)),
        format!("      url: {}", quoted(proof_url)),
        "    metrics:".to_owned(),
    ];
    lines.extend(metric(board, None, field));
    for slice in board.slices.iter().filter(|_| board.slices.len() > 1) {
        if let Some(score) = row.slices.get(slice).and_then(|cell| cell.estimate()) {
            lines.extend(metric(board, Some(slice), score));
        }
    }
    Some(lines.join("\n") + "\n")
}

/// What was measured, with everything that qualifies the scores.
fn dataset_name(board: &Board, row: &ModelRow) -> String {
    let mut sentences = vec![format!(
        "{}: private data of {}, ε = {} per {}.",
        board.name,
        text::plural(board.contributors, "company"),
        board.epsilon,
        per_person::unit(board.per_person.is_some())
    )];
    sentences.extend(
        board
            .per_site
            .then(|| "Scores are means within sites.".to_owned()),
    );
    sentences.extend(weights(board).map(|weights| format!("Slice weights: {weights}.")));
    sentences.extend(row.origin.as_ref().map(|origin| format!("Scores: {origin}.")));
    sentences.extend(row.withdrawn.then(|| "The release was withdrawn.".to_owned()));
    let warnings = board.conclusion().warnings;
    sentences.extend(warnings.iter().map(|warning| format!("Warning: {warning}")));
    sentences.join(" ")
}

/// The entry of the field score, or of the score on one slice.
fn metric(board: &Board, slice: Option<&str>, score: Estimate) -> Vec<String> {
    let scope = slice.map(|slice| format!(" on {slice}")).unwrap_or_default();
    let name = format!(
        "{}{scope} (95% CI {} to {})",
        board.metric_label(),
        score.lo,
        score.hi
    );
    let mut lines = vec![
        format!("    - type: {}", quoted(&board.metric)),
        format!("      name: {}", quoted(&name)),
    ];
    lines.extend(slice.map(|slice| format!("      config: {}", quoted(slice))));
    lines.extend([
        format!("      value: {}", score.value.to_f64()),
        "      args:".to_owned(),
        format!("        ci_lower: {}", score.lo.to_f64()),
        format!("        ci_upper: {}", score.hi.to_f64()),
    ]);
    lines
}

/// A double-quoted YAML scalar on one line. It is a JSON string without the characters that YAML forbids or reads as line breaks.
fn quoted(text: &str) -> String {
    let unusable = ['\u{2028}', '\u{2029}', '\u{feff}', '\u{fffe}', '\u{ffff}'];
    serde_json::Value::from(visible(text).replace(unusable, " ")).to_string()
}
