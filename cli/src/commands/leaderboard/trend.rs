//! The windows of a challenge as text: a row per model and slice, a column per window.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_api::boards::{Cell, Change, Direction, Disclosures, Fixed, ModelTrend, PairDifference, Trend};
use fieldmark_api::per_person::later_windows;

use crate::text;

/// Newest windows that a terminal has room for.
const SHOWN_MAX: usize = 6;

/// The trend with its release id after each name that occurs twice.
fn distinguished(found: &Trend) -> Trend {
    let mut shown = found.clone();
    for model in &mut shown.models {
        let namesakes = found.models.iter().filter(|other| other.name == model.name);
        if namesakes.count() > 1 {
            model.name = format!("{} ({})", model.name, model.release.short());
        }
    }
    shown
}

/// How to see the other windows of a series; nothing if none has a result.
pub(super) fn other_windows(disclosures: &Disclosures) -> Option<String> {
    if let Some(latest) = &disclosures.latest {
        return Some(format!(
            "this is one window of a series; show the latest result with --latest or `fieldmark leaderboard {}`, or all windows with --trend",
            text::plain(&latest.name)
        ));
    }
    let mut others = disclosures.other_challenges.iter();
    let has_results = others.any(|other| other.in_series && other.phase == "released");
    has_results.then(|| "earlier windows of this series also have results; show them with --trend".to_owned())
}

/// Each model against the best over all windows; nothing before two windows have compared them.
fn differences_text(trend: &Trend) -> Option<String> {
    let row = |([best, other], pair): ([&str; 2], &PairDifference)| {
        let (verdict, windows) = (pair.verdict(trend.ranking.as_ref()), text::optional(pair.windows));
        vec![
            format!("{other} minus {best}"),
            pair.behind().join(" "),
            verdict.to_owned(),
            windows,
        ]
    };
    let rows = Vec::from_iter(trend.against_best().map(row));
    (!rows.is_empty()).then(|| text::table(&["pooled", "difference [95% CI]", "verdict", "windows"], &rows))
}

/// The newest windows and the pooled score, with a row for each model and, if wanted, for each of its slices.
fn table(trend: &Trend, with_slices: bool) -> String {
    let first = trend.windows.len().saturating_sub(SHOWN_MAX);
    let is_pooled = trend.models.iter().any(|model| model.pooled.is_some());
    let header: Vec<&str> = std::iter::once("model")
        .chain(
            trend
                .windows
                .iter()
                .skip(first)
                .map(|window| window.name.as_str()),
        )
        .chain(is_pooled.then_some("pooled"))
        .collect();
    let rows_max = if with_slices { usize::MAX } else { 1 };
    let of_model = |model| rows(model, first..trend.windows.len()).into_iter().take(rows_max);
    text::table(&header, &Vec::from_iter(trend.models.iter().flat_map(of_model)))
}

/// The field scores and the labels of their warnings, to follow the latest leaderboard.
pub(super) fn brief(trend: &Trend) -> String {
    let warnings = trend.windows.iter().flat_map(|window| &window.warnings);
    let labels = BTreeSet::from_iter(warnings.map(|warning| warning.label.clone()));
    let labels =
        (!labels.is_empty()).then(|| format!("; warnings: {}", text::joined(&Vec::from_iter(labels))));
    format!(
        "{}\n▲▼ significant change, ≠ other data{} (see --trend)",
        table(&distinguished(trend), false),
        text::optional(labels)
    )
}

/// The table, what is certain, and where contributors differ.
pub(in crate::commands) fn trend_text(trend: &Trend) -> String {
    let trend = &distinguished(trend);
    let windows = &trend.windows;
    let is_pooled = trend.models.iter().any(|model| model.pooled.is_some());
    let mut lines = vec![table(trend, true), String::new()];
    lines.extend(differences_text(trend).map(|table| table + "\n"));
    if let Some(metric) = &trend.ranking {
        lines.push(format!("metric: {}", text::plain(&metric.label)));
    }
    if is_pooled || !trend.differences.is_empty() {
        lines.push("the pooled interval assumes that each window has different records".to_owned());
    }
    lines.extend(later_windows(trend.per_person.as_ref(), false));
    lines.extend(
        trend
            .warnings()
            .iter()
            .map(|warning| format!("Warning: {}", text::plain(warning))),
    );
    let changes = || trend.models.iter().flat_map(|model| &model.changes);
    if windows.iter().filter(|window| window.phase == "released").count() < 2 {
        lines.push("a trend needs at least two windows with a result".to_owned());
    } else if trend.models.iter().any(ModelTrend::has_uncompared) {
        lines.push("windows with different metrics or error caps are not compared".to_owned());
    } else if windows.iter().all(|window| window.label_bias.is_none())
        && changes().all(|change| change.observed() == Direction::Unclear)
    {
        lines.push("no significant change between consecutive windows".to_owned());
    }
    let name = |at: usize| {
        windows
            .get(at)
            .map_or_else(String::new, |window| text::plain(&window.name))
    };
    let certain = |model: &ModelTrend, change: &Change| {
        let did = match change.observed() {
            Direction::Rose => "rose",
            Direction::Fell => "fell",
            Direction::Unclear => return None,
        };
        Some(format!(
            "{} {did} by {} [{:+}, {:+}] from {} to {}{}",
            text::plain(&model.name),
            Fixed(change.difference.0.saturating_abs()),
            change.lo,
            change.hi,
            name(change.from),
            name(change.to),
            change.contributors.map(|it| it.caveat()).unwrap_or_default()
        ))
    };
    for model in &trend.models {
        lines.extend(model.changes.iter().filter_map(|change| certain(model, change)));
    }
    // The same for all models.
    let others = changes().filter_map(|change| Some(((change.from, change.to), change.contributors?)));
    let others: BTreeMap<_, _> = others.collect();
    for ((from, to), others) in others {
        lines.push(format!("≠ from {} to {}: {others}", name(from), name(to)));
    }
    lines.join("\n")
}

/// A model's field scores, and below them those of its slices where it has several.
fn rows(model: &ModelTrend, windows: Range<usize>) -> Vec<Vec<String>> {
    let row = |name: String, cell: &dyn Fn(usize) -> String| {
        std::iter::once(name).chain(windows.clone().map(cell)).collect()
    };
    let mut field: Vec<String> = row(model.name.clone(), &|window| cell(model, window));
    field.extend(model.pooled.iter().map(|pooled| score(pooled, "")));
    let mut rows = vec![field];
    let slices: BTreeSet<&String> = model
        .points
        .iter()
        .flat_map(|point| point.slices.keys())
        .collect();
    if slices.len() > 1 {
        let of = |slice: &String, window| {
            let point = model.points.iter().find(|point| point.window == window)?;
            Some(super::table::number(point.slices.get(slice)?.score))
        };
        rows.extend(slices.into_iter().map(|slice| {
            row(format!("  {slice}"), &|window| {
                of(slice, window).unwrap_or_default()
            })
        }));
    }
    rows
}

/// A model's score in a window with its interval and the sign of a certain change or of other contributors; empty where
/// it was not entered or nothing is released.
fn cell(model: &ModelTrend, window: usize) -> String {
    let Some(point) = model.points.iter().find(|point| point.window == window) else {
        return String::new();
    };
    let change = model.changes.iter().find(|change| change.to == window);
    let sign = match change.map(|change| change.direction) {
        Some(Direction::Rose) => " ▲",
        Some(Direction::Fell) => " ▼",
        _ if change.is_some_and(|change| change.contributors.is_some()) => " ≠",
        _ => "",
    };
    score(&point.field, sign)
}

fn score(cell: &Cell, sign: &str) -> String {
    cell.estimate()
        .map_or_else(|| "hidden".to_owned(), |score| format!("{score}{sign}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_row_has_a_cell_for_each_window_and_words_for_what_is_certain() {
        let id = "1".repeat(64);
        let field = |score: Option<f64>| {
            json!({
                "score": score, "lo": score.map(|s| s - 0.01), "hi": score.map(|s| s + 0.01), "noise_lo": null,
                "noise_hi": null, "conservative": false, "bound": false,
            })
        };
        let point = |window: usize, score| json!({ "window": window, "field": field(score), "rank": [1, 1] });
        let window = |name: &str| {
            json!({
                "challenge": id, "name": name, "opens_at_ms": 0, "closes_at_ms": 0, "phase": "released", "trusted": true,
                "contributors": 3, "records": null,
            })
        };
        let fall = json!({
            "from": 0, "to": 1, "difference": -0.1, "lo": -0.12, "hi": -0.08, "direction": "fell",
        });
        let others = json!({
            "from": 0, "to": 1, "difference": -0.1, "lo": -0.12, "hi": -0.08, "direction": "unclear",
            "contributors": { "reports": [12, 11], "records": { "value": -2013.0, "lo": -2100.0, "hi": -1900.0 } },
        });
        let sliced = |window| {
            let mut point = point(window, Some(0.7));
            point["slices"] = json!({ "clean": field(Some(0.75)), "low-light": field(Some(0.65)) });
            point
        };
        let trend = json!({
            "challenge": id,
            "windows": [window("w0"), window("w1")],
            "models": [
                { "release": id, "name": "a@1", "points": [point(0, Some(0.9)), point(1, Some(0.8))], "changes": [fall],
                  "pooled": field(Some(0.85)) },
                { "release": id, "name": "b@1", "points": [point(1, None)], "changes": [], "pooled": null },
                { "release": id, "name": "c@1", "points": [sliced(0), sliced(1)], "changes": [others], "pooled": null },
            ],
        });
        let text = trend_text(&serde_json::from_value(trend).unwrap());
        assert!(
            text.contains("0.800 [0.790, 0.810] ▼") && text.contains("hidden"),
            "{text}"
        );
        assert!(
            text.contains("a@1 fell by 0.100 [-0.120, -0.080] from w0 to w1"),
            "{text}"
        );
        let told = "≠ from w0 to w1: 12 → 11 companies, about 2,000 fewer records";
        assert!(
            text.contains(told) && text.contains("0.700 [0.690, 0.710] ≠"),
            "{text}"
        );
        assert!(
            text.to_lowercase().contains("pooled") && text.contains("0.850 [0.840, 0.860]"),
            "{text}"
        );
        let drop = "c@1 fell by 0.100 [-0.120, -0.080] from w0 to w1; the data also changed (12 → 11";
        assert!(text.contains(drop), "{text}");
        assert!(text.contains("  low-light  0.650"), "{text}");
    }
}
