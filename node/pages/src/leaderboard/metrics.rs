//! Metrics beyond scores: one table of what holds for all slices together, the rest folded away.

use fieldmark_node_core::views::board::{Board, MetricCell, ModelRow};
use maud::{Html, html};

use super::Setting;

/// Distances from a release's references.
const DRIFT: [&str; 6] = ["psi", "ks", "js", "input-psi", "input-ks", "input-js"];

/// A column: a metric, and the slice or class it is of.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Column {
    metric: String,
    label: String,
    slice: Option<String>,
}

impl Column {
    fn of(cell: &MetricCell) -> Self {
        Self {
            metric: cell.metric.clone(),
            label: cell.title(),
            slice: cell.slice.clone(),
        }
    }

    fn is_of_drift(&self) -> bool {
        DRIFT.contains(&self.metric.as_str())
    }
}

/// The section; nothing where a board has scores alone.
pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    let (overall, parts) = (columns(board, true), columns(board, false));
    let drift = overall.iter().any(Column::is_of_drift);
    html! {
        @if !overall.is_empty() {
            section aria-labelledby="metrics" {
                h2 #metrics { "Additional metrics" }
                p.note {
                    "Computed from the same noisy sums as the scores. Each 95% confidence interval covers sampling error and \
                    privacy noise. “c” marks a conservative interval, which assumes the worst case for an unmeasured quantity. \
                    See the metrics guide for formulas and costs."
                }
                @if drift {
                    p.note {
                        "Drift measures how far the distribution of predictions, or of input outlier scores, is from the release's \
                        reference; 0 means no drift. A PSI below 0.1 is usually considered small, and above 0.25 large. High input \
                        drift is expected on slices that represent degraded conditions."
                    }
                }
                (table(board, setting, &overall, "metrics"))
                @if !parts.is_empty() {
                    details {
                        summary #metric-parts { "By class and slice" }
                        (table(board, setting, &parts, "metric-parts"))
                    }
                }
            }
        }
    }
}

/// The curves of all models, for each slice that has any.
pub(super) fn curves(board: &Board) -> Html {
    let of_slice = |slice: Option<&String>| {
        let own = board.models.iter().filter_map(|row| {
            let found = row.curves.iter().find(|one| one.slice.as_ref() == slice)?;
            Some((row.name.as_str(), &found.curves))
        });
        let models: Vec<_> = own.collect();
        html! {
            @if !models.is_empty() {
                @if let Some(slice) = slice.filter(|_| board.slices.len() > 1) { h3 { (slice) } }
                (crate::curves::curves(&models))
            }
        }
    };
    html! {
        @if board.models.iter().any(|row| !row.curves.is_empty()) {
            section aria-labelledby="curves" {
                h2 #curves { "Curves" }
                p.note { "Drawn from noisy counts of binned scores, without confidence bands." }
                @for slice in board.slices.iter().map(Some).chain([None]) { (of_slice(slice)) }
            }
        }
    }
}

/// The columns that any model has, in the order in which they first come: the overall ones or those by class and slice.
fn columns(board: &Board, overall: bool) -> Vec<Column> {
    let mut columns: Vec<Column> = Vec::new();
    let cells = board.models.iter().flat_map(|row| &row.metrics);
    for cell in cells.filter(|cell| cell.applies_to(board) && cell.is_overall(&board.clean_slice) == overall)
    {
        let column = Column::of(cell);
        if !columns.contains(&column) {
            columns.push(column);
        }
    }
    columns
}

fn table(board: &Board, setting: &Setting<'_>, columns: &[Column], label: &str) -> Html {
    html! {
        div.scroll role="region" aria-labelledby=(label) tabindex="0" {
            table.slices {
                thead { tr {
                    th.name scope="col" { "Model" }
                    @for column in columns { th scope="col" { (head(column)) } }
                } }
                tbody { @for row in &board.models { (line(setting, row, columns)) } }
            }
        }
    }
}

fn head(column: &Column) -> Html {
    html! {
        (column.label)
        @if let Some(slice) = &column.slice { span.key { " " (slice) } }
    }
}

fn line(setting: &Setting<'_>, row: &ModelRow, columns: &[Column]) -> Html {
    let cell = |column: &Column| row.metrics.iter().find(|cell| Column::of(cell) == *column);
    html! {
        tr {
            th.name scope="row" { (setting.model(row)) }
            @for column in columns { (value(cell(column))) }
        }
    }
}

fn value(cell: Option<&MetricCell>) -> Html {
    let Some(cell) = cell else {
        return html! { td.cell.unknown { span.none { "–" } } };
    };
    let Some(value) = cell.value else {
        let reason = cell.reason.as_deref().unwrap_or("not estimable");
        return html! { td.cell.unknown { span.none title=(reason) { "not estimable" } } };
    };
    html! {
        td.cell {
            div.value {
                strong { (number(value.to_f64())) }
                @if cell.conservative { abbr.mark title="conservative interval" { "c" } }
            }
            @if let (Some(lo), Some(hi)) = (cell.lo, cell.hi) {
                div.interval { "[" (number(lo.to_f64())) ", " (number(hi.to_f64())) "]" }
            }
            @if let Some(error) = cell.binning_error { div.interval { "binning error ±" (error) } }
        }
    }
}

/// Three significant digits or so, with a real minus sign; ends that no number bounds are said so.
fn number(value: f64) -> String {
    let size = value.abs();
    let digits = match size {
        size if size > 1e12 => {
            return if value > 0.0 {
                "∞".into()
            } else {
                "−∞".into()
            };
        }
        size if size >= 100.0 => 0,
        size if size >= 10.0 => 1,
        size if size >= 1.0 => 2,
        _ => 3,
    };
    let text = format!("{size:.digits$}");
    if value < 0.0 && text.chars().any(|c| c != '0' && c != '.') {
        format!("−{text}")
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::number;

    #[test]
    fn numbers_have_about_three_digits() {
        let found: Vec<String> = [0.1234, -0.5, 3.456, 45.67, 1234.5, -0.000_01, 1e18]
            .map(number)
            .to_vec();
        assert_eq!(found, ["0.123", "−0.500", "3.46", "45.7", "1234", "0.000", "∞"]);
    }
}
