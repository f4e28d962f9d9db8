//! A trend as a table: one row per window, model and column.

use fieldmark_node_core::views::board::{Cell, Direction, ModelTrend, Point, Trend, TrendWindow};
use fieldmark_tables::{Table, TableError, Values};

use super::{cell_columns, messages, metric_columns, named};

/// One score with what it belongs to.
struct Line<'a> {
    window: &'a TrendWindow,
    model: &'a ModelTrend,
    /// Beside a field score alone.
    point: Option<&'a Point>,
    column: String,
    cell: &'a Cell,
}

/// Field scores and slices of all windows, with the names that the columns of a board's table have: `challenge, window,
/// opens_at_ms, contributors, model, release, column, score, lo, hi, noise_lo, noise_hi, conservative, bound, hidden, rank_best,
/// rank_worst, direction`. Ranks and the direction of the change from the window before stand beside field scores only.
/// A `warning` column follows if the leaderboard of any window has a warning.
///
/// # Errors
/// None in practice; see [`Table::new`].
pub fn trend_table(trend: &Trend) -> Result<Table, TableError> {
    let lines = lines(trend);
    let text = |of: fn(&Line<'_>) -> String| Values::text(lines.iter().map(of));
    let whole = |of: fn(&Line<'_>) -> Option<u64>| {
        let value = |line| of(line).and_then(|value| i64::try_from(value).ok());
        Values::Whole(lines.iter().map(value).collect())
    };
    let mut columns = vec![
        ("challenge", text(|line| line.window.challenge.to_string())),
        ("window", text(|line| line.window.name.clone())),
        ("opens_at_ms", whole(|line| Some(line.window.opens_at_ms))),
        ("contributors", whole(|line| Some(line.window.contributors))),
        ("model", text(|line| line.model.name.clone())),
        ("release", text(|line| line.model.release.to_string())),
        ("column", text(|line| line.column.clone())),
    ];
    columns.extend(cell_columns(lines.iter().map(|line| line.cell)));
    columns.extend([
        ("rank_best", whole(|line| Some(ranked(line)?.rank[0].into()))),
        ("rank_worst", whole(|line| Some(ranked(line)?.rank[1].into()))),
        ("direction", text(direction)),
    ]);
    columns.extend(metric_columns(trend.ranking.as_ref(), lines.len()));
    if trend.windows.iter().any(|window| !window.warnings.is_empty()) {
        columns.push(("warning", text(|line| messages(&line.window.warnings))));
    }
    named(columns)
}

/// The point of a field score that is shown.
fn ranked<'a>(line: &Line<'a>) -> Option<&'a Point> {
    line.point.filter(|point| point.field.score.is_some())
}

fn direction(line: &Line<'_>) -> String {
    let change = line.point.and_then(|point| {
        let mut changes = line.model.changes.iter();
        changes.find(|change| change.to == point.window)
    });
    let name = match change.map(|change| change.direction) {
        None => "",
        Some(Direction::Rose) => "rose",
        Some(Direction::Fell) => "fell",
        Some(Direction::Unclear) => "unclear",
    };
    name.to_owned()
}

fn lines(trend: &Trend) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    for (at, window) in trend.windows.iter().enumerate() {
        for model in &trend.models {
            for point in model.points.iter().filter(|point| point.window == at) {
                let line = |column, cell, point| Line {
                    window,
                    model,
                    point,
                    column,
                    cell,
                };
                lines.push(line("field".to_owned(), &point.field, Some(point)));
                let slices = point.slices.iter();
                lines.extend(slices.map(|(slice, cell)| line(format!("slice:{slice}"), cell, None)));
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_trend_has_a_row_for_each_window_model_and_column() {
        let id = "1".repeat(64);
        let cell = |score: f64| {
            json!({
                "score": score, "lo": 0.5, "hi": 0.9, "noise_lo": 0.5, "noise_hi": 0.9, "conservative": false, "bound": false,
            })
        };
        let point = |window, score| {
            let slices = json!({ "clean": cell(0.8), "low-light": cell(0.6) });
            json!({ "window": window, "field": cell(score), "slices": slices, "rank": [1, 2] })
        };
        let window = |name| {
            json!({
                "challenge": id, "name": name, "opens_at_ms": 7, "closes_at_ms": 9, "phase": "released", "trusted": true,
                "contributors": 3, "records": null,
            })
        };
        let fall = json!({
            "from": 0, "to": 1, "difference": -0.1, "lo": -0.12, "hi": -0.08, "direction": "fell",
        });
        let trend = json!({
            "challenge": id,
            "windows": [window("w0"), window("w1")],
            "models": [{
                "release": id, "name": "a@1", "points": [point(0, 0.7), point(1, 0.65)], "changes": [fall], "pooled": null,
            }],
        });
        let csv = trend_table(&serde_json::from_value(trend).unwrap())
            .unwrap()
            .csv();
        let rows: Vec<&str> = csv.lines().collect();
        assert_eq!(rows.len(), 1 + 2 * 3, "{csv}");
        assert!(
            rows[0]
                .starts_with("challenge,window,opens_at_ms,contributors,model,release,column,score,lo,hi,")
        );
        assert!(
            rows[4].contains(",field,0.65,") && rows[4].ends_with(",1,2,fell"),
            "{csv}"
        );
        assert!(rows[6].contains(",slice:low-light,0.6,"), "{csv}");
    }
}
