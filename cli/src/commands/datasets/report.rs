//! What a check found, as text for people.

use std::collections::BTreeMap;

use fieldmark_node::private_eval::conformance::Findings;
use fieldmark_node_data::Report;
use fieldmark_results::{ColumnProfile, Profile};

use crate::text;

/// Columns that are listed; the others are in the JSON.
const COLUMNS_MAX: usize = 20;

/// Summary, profile, warnings and errors.
pub(super) fn whole(report: &Report, errors: &[String]) -> String {
    let summary = &report.summary;
    let slices = summary.slices.iter().zip(&summary.slice_records);
    let slices: Vec<String> = slices.map(|(name, count)| format!("{name} ({count})")).collect();
    let head = text::fields(&[
        ("records", summary.records.to_string()),
        ("rows", summary.rows.to_string()),
        (
            "features",
            views(summary.kind.name(), summary.image, summary.features),
        ),
        ("label type", summary.target.name().to_owned()),
        ("slices", slices.join(", ")),
        ("version", summary.version.clone()),
    ]);
    let mut out = format!("{head}\n\n{}", profile(&report.profile));
    for error in errors {
        out.push_str(&format!("\nerror: {}", text::plain(error)));
    }
    out
}

/// The comparison with the task called `name`.
pub(super) fn mismatches(name: &str, found: &Findings) -> String {
    let lines: String = found
        .lines()
        .iter()
        .map(|line| format!("\n{}", text::plain(line)))
        .collect();
    format!(
        "\n\nCompared with '{name}': {}, {}{lines}",
        text::plural(found.errors.len(), "error"),
        text::plural(found.warnings.len(), "warning")
    )
}

/// What a model gets of each row: `2`, `text`, or `pictures of 16 × 24`.
pub(super) fn views(kind: &str, image: Option<[usize; 3]>, features: u64) -> String {
    match (kind, image) {
        ("pictures", Some([width, height, _])) => format!("images of {width} × {height}"),
        ("pictures", None) => "images of varying size".to_owned(),
        ("texts", _) => "text".to_owned(),
        ("queries" | "audio", _) => kind.to_owned(),
        _ => features.to_string(),
    }
}

/// How it is read, labels, columns, notes and warnings.
pub(super) fn profile(profile: &Profile) -> String {
    let counts = |counts: &BTreeMap<String, u64>| {
        let shown = counts
            .iter()
            .take(COLUMNS_MAX)
            .map(|(key, n)| format!("{} ({n})", text::plain(key)));
        shown.collect::<Vec<_>>().join(", ")
    };
    let identical = Some(profile.identical).filter(|copies| *copies > 0);
    let head = text::fields(&[
        ("read as", profile.read.clone()),
        ("labels", counts(&profile.labels)),
        ("groups", counts(&profile.groups)),
        (
            "duplicates",
            identical.map(|copies| copies.to_string()).unwrap_or_default(),
        ),
    ]);
    let mut rows = Vec::new();
    for (kind, columns) in [("feature", &profile.features), ("attribute", &profile.attributes)] {
        rows.extend(columns.iter().take(COLUMNS_MAX).map(|column| row(column, kind)));
        if columns.len() > COLUMNS_MAX {
            let more = format!("and {} more", columns.len() - COLUMNS_MAX);
            rows.push(vec![more, format!("{kind}s")]);
        }
    }
    let table = if rows.is_empty() {
        String::new()
    } else {
        text::table(&["column", "role", "missing", "min", "max", "mean"], &rows)
    };
    let told = |what: &str, lines: &[String]| {
        lines
            .iter()
            .map(|line| format!("\n{what}: {}", text::plain(line)))
            .collect::<String>()
    };
    format!(
        "{head}\n\n{table}\n{}{}",
        told("note", &profile.notes),
        told("warning", &profile.warnings)
    )
}

fn row(column: &ColumnProfile, kind: &str) -> Vec<String> {
    let spread = column.spread;
    vec![
        column.name.clone(),
        kind.to_owned(),
        column.missing.to_string(),
        text::fraction(spread.map(|spread| spread.min)),
        text::fraction(spread.map(|spread| spread.max)),
        text::fraction(spread.map(|spread| spread.mean)),
    ]
}
