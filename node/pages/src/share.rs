//! A released leaderboard for use elsewhere: an SVG badge, a Markdown table, and records in the Every Eval Ever format.
//!
//! Each carries the leaderboard's warnings, so that a score cannot travel without them.

use std::collections::BTreeMap;

use fieldmark_api::boards::{Board, Cell, Fixed, ModelRow};
use fieldmark_api::per_person;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::text::is_obeyed;
use serde_json::{Value, json};

use crate::feed::{escaped, uuid};
use crate::site::file_name;
use crate::text;

/// A badge with the rank set and the field score of `model`, or with the best model.
#[must_use]
pub fn badge(board: &Board, model: Option<&ModelRow>) -> String {
    let rank = |row: &ModelRow| format!("rank {} of {}", text::ranks(row.rank), board.models.len());
    let metric = board
        .ranking
        .as_ref()
        .map_or_else(String::new, |metric| format!("{} ", metric.label));
    let mut parts = match model.or(board.first()) {
        Some(row) if row.field.score.is_some() => vec![
            row.name.clone(),
            format!("{metric}{}", text::cell(&row.field)),
            rank(row),
        ],
        _ => vec!["no score".to_owned()],
    };
    let warnings = board.conclusion().warnings;
    let colour = if warnings.is_empty() { "#0d6b54" } else { "#8a4b00" };
    parts.extend(warnings.into_iter().map(|warning| warning.label));
    let (label, message) = (visible(&board.name), visible(&parts.join(" · ")));
    // The font is not known, so the text is fitted to an estimated width.
    let [left, right] = [&label, &message].map(|text| text.chars().count() * 13 / 2 + 12);
    let (label, message, width) = (escaped(&label), escaped(&message), left + right);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"20\" role=\"img\" aria-label=\"{label}: {message}\">\
         <title>{label}: {message}</title><clipPath id=\"r\"><rect width=\"{width}\" height=\"20\" rx=\"3\"/></clipPath>\
         <g clip-path=\"url(#r)\"><rect width=\"{left}\" height=\"20\" fill=\"#3b4742\"/>\
         <rect x=\"{left}\" width=\"{right}\" height=\"20\" fill=\"{colour}\"/></g>\
         <g fill=\"#fff\" font-family=\"Verdana,DejaVu Sans,sans-serif\" font-size=\"11\">\
         <text x=\"6\" y=\"14\" textLength=\"{}\">{label}</text><text x=\"{}\" y=\"14\" textLength=\"{}\">{message}</text></g></svg>\n",
        left - 12,
        left + 6,
        right - 12,
    )
}

/// Text on one line, without characters that change how its surroundings are displayed.
pub(crate) fn visible(text: &str) -> String {
    text.replace(|c: char| c.is_control() || is_obeyed(c), " ")
}

/// Text that Markdown and HTML leave as it is.
fn literal(text: &str) -> String {
    let mut out = String::new();
    for c in visible(text).chars() {
        if "\\`*_[]<>|&~$#!".contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

/// The field scores as a Markdown table, with what a reader needs to judge and find them.
#[must_use]
pub fn markdown_table(board: &Board) -> String {
    let mut lines = vec![format!("**{}**", literal(&board.name)), String::new()];
    let conclusion = board.conclusion();
    for warning in &conclusion.warnings {
        lines.extend([
            format!("> **Warning:** {}", literal(&warning.message)),
            String::new(),
        ]);
    }
    lines.push(format!(
        "| Rank | Model | Vendor | Field score ({}) | 95% CI |\n| --- | --- | --- | ---: | --- |",
        literal(board.metric_label())
    ));
    for row in &board.models {
        let withdrawn = row.withdrawn.then_some("withdrawn");
        let marks = row.origin.as_deref().into_iter().chain(withdrawn);
        let name = marks.fold(row.name.clone(), |name, mark| format!("{name} ({mark})"));
        let [rank, score, interval] = match row.field.estimate() {
            Some(found) => [
                text::ranks(row.rank),
                found.value.to_string(),
                text::interval(found.lo, found.hi),
            ],
            None => ["–", "not estimable", "–"].map(str::to_owned),
        };
        let (name, author) = (literal(&name), literal(&author(board, row).unwrap_or_default()));
        lines.push(format!("| {rank} | {name} | {author} | {score} | {interval} |"));
    }
    let mut notes = [conclusion.headlines, conclusion.statements].concat();
    notes.extend(
        board
            .per_site
            .then(|| "Scores are means within sites.".to_owned()),
    );
    notes.extend(weights(board).map(|weights| format!("Slice weights: {weights}.")));
    notes.push(format!(
        "Measured with Fieldmark on the private data of {} (ε = {} per {}; {}). Operator: {}. Released {}. Challenge {}.",
        text::plural(board.contributors, "company"),
        board.epsilon,
        per_person::unit(board.per_person.is_some()),
        per_person::intervals(board.per_person.is_some()),
        operator(board),
        text::utc(board.publication.released_at_ms.unwrap_or_default()).0,
        board.challenge.short(),
    ));
    lines.extend([String::new(), literal(&notes.join(" ")), String::new()]);
    lines.join("\n")
}

fn author(board: &Board, row: &ModelRow) -> Option<String> {
    let (identity, mut authors) = (row.author?, board.publication.authors.iter());
    let known = authors.find(|author| author.identity == identity);
    Some(known.map_or_else(|| identity.fingerprint(), ToString::to_string))
}

pub(crate) fn operator(board: &Board) -> String {
    let operator = board.publication.operator.as_ref();
    operator.map_or_else(|| "unknown".to_owned(), ToString::to_string)
}

pub(crate) fn weights(board: &Board) -> Option<String> {
    let weights = board.weights.as_ref()?.iter();
    let weights: Vec<String> = weights
        .map(|(slice, weight)| format!("{slice} {weight}"))
        .collect();
    Some(weights.join(", "))
}

/// A model's result as an aggregate record of Every Eval Ever 0.3.0, with its path in that project's datastore. Nothing if the
/// model has no field score.
#[must_use]
pub fn every_eval_ever(board: &Board, row: &ModelRow) -> Option<(String, Value)> {
    let mut results = vec![result(board, None, &row.field)?];
    if board.slices.len() > 1 {
        let slice = |slice: &String| result(board, Some(slice), row.slices.get(slice)?);
        results.extend(board.slices.iter().filter_map(slice));
    }
    let operator_key = board
        .publication
        .operator
        .as_ref()
        .map(|operator| operator.identity);
    let is_own = row.author.is_some() && row.author == operator_key;
    let developer = row
        .author
        .map_or_else(|| "external".to_owned(), |key| file_name(&key.fingerprint()));
    let (benchmark, model) = (file_name(&board.name), file_name(&row.name));
    let seconds = (board.publication.released_at_ms.unwrap_or_default() / 1000).to_string();
    let mut details = BTreeMap::from([
        ("challenge", board.challenge.to_string()),
        ("checkpoint", board.checkpoint.to_string()),
        ("contributors", board.contributors.to_string()),
        ("eligibility", board.eligibility.clone()),
        ("epsilon", board.epsilon.to_string()),
        ("delta", board.delta.to_string()),
        ("rank_set", format!("{}-{}", row.rank[0], row.rank[1])),
    ]);
    let warnings = Vec::from_iter(board.conclusion().warnings.iter().map(ToString::to_string));
    let optional = [
        ("warnings", (!warnings.is_empty()).then(|| warnings.join(" "))),
        (
            "privacy_unit",
            board.per_person.map(|_| per_person::unit(true).to_owned()),
        ),
        ("per_site", board.per_site.then(|| "true".to_owned())),
        ("slice_weights", weights(board)),
        ("origin", row.origin.clone()),
    ];
    for (key, value) in optional {
        details.extend(value.map(|value| (key, value)));
    }
    let record = json!({
        "schema_version": "0.3.0",
        "evaluation_id": format!("{benchmark}/{developer}_{model}/{seconds}"),
        "evaluation_timestamp": seconds,
        "retrieved_timestamp": seconds,
        "source_metadata": {
            "source_name": board.name,
            "source_type": "evaluation_run",
            "source_organization_name": operator(board),
            "evaluator_relationship": if is_own { "first_party" } else { "third_party" },
            "additional_details": details,
        },
        "eval_library": { "name": "fieldmark", "version": env!("CARGO_PKG_VERSION") },
        "model_info": {
            "name": row.name,
            "id": format!("{developer}/{model}"),
            "developer": author(board, row).unwrap_or_else(|| "unknown".to_owned()),
            "additional_details": {
                "deployment_type": if row.origin.is_none() { "self_deployed" } else { "unknown" },
                "model_availability": "unknown",
                "release": row.release.to_string(),
            },
        },
        "evaluation_results": results,
    });
    // The same result always gets the same file name. The datastore requires the form of a version 4 UUID.
    let id = ContentHash::of(format!("{}{}", board.challenge, row.release).as_bytes());
    Some((
        format!("data/{benchmark}/{developer}/{model}/{}.json", uuid(&id, '4')),
        record,
    ))
}

/// The field score, or the score on one slice.
fn result(board: &Board, slice: Option<&str>, cell: &Cell) -> Option<Value> {
    let estimate = cell.estimate()?;
    let unit = [0, Fixed::ONE].map(|end| Some(Fixed(end)));
    let [min, max] = board
        .ranking
        .as_ref()
        .map_or(unit, |metric| [metric.min, metric.max]);
    let (name, scope) = match slice {
        Some(slice) => (format!("{}/{slice}", board.name), "on one slice"),
        None => (board.name.clone(), "as the mean over slices"),
    };
    let mut result = json!({
        "evaluation_name": name,
        "source_data": { "dataset_name": board.name, "source_type": "other" },
        "metric_config": {
            "evaluation_description": format!("{} {scope}, with differential privacy noise", board.metric_label()),
            "metric_name": board.metric_label(),
            "metric_id": format!("fieldmark.{}", board.metric),
            "lower_is_better": board.is_lower_better(),
        },
        "score_details": {
            "score": estimate.value,
            "uncertainty": {
                "confidence_interval": {
                    "lower": estimate.lo,
                    "upper": estimate.hi,
                    "confidence_level": 0.95,
                    "method": "sampling error and privacy noise",
                },
            },
        },
    });
    // The format's continuous scores need both bounds.
    if let Some((min, max)) = min.zip(max) {
        let scale = [
            ("score_type", json!("continuous")),
            ("min_score", json!(min)),
            ("max_score", json!(max)),
        ];
        result
            .get_mut("metric_config")?
            .as_object_mut()?
            .extend(scale.map(|(key, value)| (key.to_owned(), value)));
    }
    Some(result)
}
