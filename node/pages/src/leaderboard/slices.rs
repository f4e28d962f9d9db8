//! The table of slices: a score and a small interval per model and slice, tinted where scores are low.

use fieldmark_fl::interval::CELL_RECORDS_MIN;
use fieldmark_node_core::views::board::{Board, Cell, Estimate, Fixed, ModelRow};
use maud::{Html, html};

use super::field::interval;
use super::scale::{self, Scale};
use super::{Setting, description};
use crate::layout::Region;
use crate::text;

/// Shades between the highest and the lowest score of a table.
const SHADES: [f64; 5] = [0.17, 0.34, 0.51, 0.68, 0.85];

/// Scores closer together than this are not shaded: it would dress up noise.
const SHADED_RANGE_MIN: f64 = 0.02;

/// What all cells of the table share.
struct Table<'a> {
    board: &'a Board,
    scale: Scale,
    /// Lowest and highest score.
    range: (f64, f64),
}

/// The table with its words. Without slices, only its calibration gaps remain.
pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    let table = Table {
        board,
        scale: Scale::over(cells(board).flat_map(scale::values)),
        range: range_of(board),
    };
    let calibrated = board.models.iter().any(|row| row.calibration_gap.is_some());
    if !board.has_slices() {
        return if calibrated {
            table.gaps(setting)
        } else {
            html! {}
        };
    }
    Region::new("slices", "Slices").around(html! {
        p.note {
            "Score per slice; stronger shading means a worse score. ▼ marks each model's worst slice. Each cell has its own \
            95% confidence interval. The worst-slice interval is wider, because it covers the worst of all slices. \
            Intervals marked c (conservative) or e (clipped to the range) may have more than 95% coverage."
            @if board.label_bias().is_none() && cells(board).any(|cell| cell.hidden.is_some()) {
                " Cells that may have fewer than " (CELL_RECORDS_MIN) " records are too unreliable to show, and never \
                count as the worst slice."
            }
        }
        div.scroll role="region" aria-labelledby="slices" tabindex="0" {
            table.slices {
                thead { tr {
                    th.name scope="col" { "Model" }
                    th.worst scope="col" { "Worst slice" }
                    @for slice in &board.slices { (slice_head(board, slice)) }
                    @if calibrated { th.gap scope="col" { "Calibration gap" span.key { " mean confidence − score" } } }
                } }
                tbody { @for row in &board.models { (table.line(setting, row, calibrated)) } }
            }
        }
        (descriptions(board, setting))
    })
}

fn slice_head(board: &Board, slice: &str) -> Html {
    html! { th scope="col" { (slice) @if slice == board.clean_slice && board.has_baseline() { span.key { " lab" } } } }
}

fn cells(board: &Board) -> impl Iterator<Item = &Cell> {
    board.models.iter().flat_map(|row| row.slices.values())
}

fn range_of(board: &Board) -> (f64, f64) {
    let scores = cells(board).filter_map(|cell| cell.score).map(Fixed::to_f64);
    scores.fold((f64::INFINITY, f64::NEG_INFINITY), |(lo, hi), score| {
        (score.min(lo), score.max(hi))
    })
}

impl Table<'_> {
    fn line(&self, setting: &Setting<'_>, row: &ModelRow, calibrated: bool) -> Html {
        html! {
            tr {
                th.name scope="row" { (setting.model(row)) }
                td.worst { (self.worst(row)) }
                @for slice in &self.board.slices {
                    (self.cell(row.slices.get(slice), row.worst_slice.as_ref() == Some(slice)))
                }
                @if calibrated { td.gap { (self.gap(row.calibration_gap.as_ref())) } }
            }
        }
    }

    fn gaps(&self, setting: &Setting<'_>) -> Html {
        Region::new("calibration", "Calibration").around(html! {
            div.scroll role="region" aria-labelledby="calibration" tabindex="0" {
                table.slices {
                    thead { tr {
                        th.name scope="col" { "Model" }
                        th.gap scope="col" { "Calibration gap" span.key { " mean confidence − score" } }
                    } }
                    tbody { @for row in &self.board.models {
                        tr { th.name scope="row" { (setting.model(row)) } td.gap { (self.gap(row.calibration_gap.as_ref())) } }
                    } }
                }
            }
        })
    }

    fn worst(&self, row: &ModelRow) -> Html {
        html! {
            @match row.worst_slice.as_ref().zip(row.worst_score) {
                Some((slice, worst)) => {
                    strong { (worst.value) }
                    span.interval { (slice) }
                    div.interval { (text::interval(worst.lo, worst.hi)) }
                },
                None => span.none { "not estimable" },
            }
        }
    }

    fn cell(&self, cell: Option<&Cell>, worst: bool) -> Html {
        let Some((cell, score)) = cell.and_then(|cell| Some((cell, cell.score?))) else {
            let why = cell
                .and_then(|cell| cell.hidden.as_deref())
                .unwrap_or("not estimable");
            return html! { td.cell.unknown { span.none { "hidden" span.hidden { ": " } } span.interval { (why) } } };
        };
        html! {
            td class={ "cell shade-" (self.shade(score.to_f64())) } {
                div.value {
                    strong { (score) }
                    @if worst { span.mark { span aria-hidden="true" { "▼" } span.hidden { " worst slice" } } }
                    @if cell.conservative { abbr.mark title="conservative interval" { "c" } }
                    @if cell.bound { abbr.mark title="interval clipped to the range" { "e" } }
                }
                svg.intervals.small width="100%" height="12" aria-hidden="true" {
                    line.track x1="0%" x2="100%" y1="6" y2="6" {}
                    (interval(&self.scale, cell, 6, 6))
                }
                @if let (Some(lo), Some(hi)) = (cell.lo, cell.hi) { div.interval { (text::interval(lo, hi)) } }
            }
        }
    }

    /// 0 for the best scores to the number of shades for the worst.
    fn shade(&self, score: f64) -> usize {
        let (lo, hi) = self.range;
        if hi - lo < SHADED_RANGE_MIN {
            return 0;
        }
        let best = if self.board.is_lower_better() { lo } else { hi };
        let depth = (best - score).abs() / (hi - lo);
        SHADES.iter().filter(|shade| depth > **shade).count()
    }

    fn gap(&self, gap: Option<&Estimate>) -> Html {
        // The column is shown only if another model has a gap, so there are enough records.
        let Some(gap) = gap else {
            return html! { span.none { "no probabilities" } };
        };
        let (lo, hi) = (gap.lo.to_f64(), gap.hi.to_f64());
        let words = if lo > 0.0 {
            "over-confident"
        } else if hi < 0.0 {
            "under-confident"
        } else {
            "no significant gap"
        };
        html! {
            strong { (text::change(gap.value.to_f64())) }
            div.interval { "[" (text::change(lo)) ", " (text::change(hi)) "]" }
            div.interval { (words) }
        }
    }
}

fn descriptions(board: &Board, setting: &Setting<'_>) -> Html {
    let described = board
        .slices
        .iter()
        .any(|slice| !description(setting, slice).is_empty());
    html! {
        @if described {
            details {
                summary { "Slice descriptions" }
                dl.slices-list {
                    @for slice in &board.slices { div { dt { (slice) } dd { (description(setting, slice)) } } }
                }
            }
        }
    }
}
