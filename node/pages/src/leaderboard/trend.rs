//! Scores over the windows of a challenge: one small drawing per model on a common scale, and below it one per slice.

use fieldmark_api::per_person::later_windows;
use fieldmark_node_core::views::board::{Board, Cell, Change, Direction, ModelTrend, Trend};
use maud::{Html, html};

use super::Setting;
use super::scale::{self, Scale};
use crate::layout::{PageHost, Region, trust_policy};
use crate::text;

/// Height of a drawing, in pixels, and what is left free above and below.
const HEIGHT: f64 = 128.0;
const MARGIN: f64 = 10.0;
/// Most windows drawn: the newest.
const DRAWN_MAX: usize = 48;

/// What all drawings of field scores share, or all of slices.
#[derive(Clone, Copy)]
struct Chart<'a> {
    trend: &'a Trend,
    scale: Scale,
    first: usize,
}

/// A score over the windows.
struct Course<'a> {
    /// What it is of.
    name: String,
    /// The windows that have it.
    cells: Vec<(usize, &'a Cell)>,
    /// What is known of its changes.
    changes: &'a [Change],
}

/// The section; nothing where fewer than two windows are known.
pub(super) fn section(board: &Board, trend: &Trend, setting: &Setting<'_>) -> Html {
    let points = || trend.models.iter().flat_map(|model| &model.points);
    if trend.windows.len() < 2 {
        return html! {};
    }
    let chart = Chart {
        trend,
        scale: Scale::over(points().flat_map(|point| scale::values(&point.field))),
        first: trend.windows.len().saturating_sub(DRAWN_MAX),
    };
    let slices = || points().flat_map(|point| point.slices.values());
    let by_slice = Chart {
        scale: Scale::over(slices().flat_map(scale::values)),
        ..chart
    };
    Region::new("trend", "Trend over windows").around(html! {
        p.note {
            "Field score per window, with 95% confidence intervals. ▲ and ▼ mark significant changes between consecutive \
            windows (simultaneous 95% confidence across all models, even if windows share records). ≠ marks a window whose \
            contributors differ from the previous window's, which may explain a change."
            @if let Some(metric) = &trend.ranking { " The score is " (metric.label) "." }
        }
        // The top of the page has the warnings of this window.
        @let own = board.conclusion().warnings;
        @if trend.windows.iter().flat_map(|window| &window.warnings).any(|warning| !own.contains(warning)) {
            (super::banners(trend.warnings()))
        }
        @if trend.windows.iter().any(|window| window.label_bias.is_some()) {
            p.note { "A window has no point if its labels are not a random sample and would bias its score." }
        }
        @if let Some(persons) = later_windows(trend.per_person.as_ref(), board.in_use.is_some()) { p.note { (persons) } }
        @if points().next().is_none() { p.empty { "No window has been released yet." } }
        @else {
            div.trend { @for model in &trend.models { (chart.row(model, &by_slice, setting)) } }
            (super::differences::pooled(trend))
            @if !trend.differences.is_empty() || trend.models.iter().any(|model| model.pooled.is_some()) {
                p { "Intervals over several windows assume that each window has different records." }
            }
        }
        (windows(board, trend, setting))
    })
}

impl Chart<'_> {
    fn row(&self, model: &ModelTrend, by_slice: &Chart<'_>, setting: &Setting<'_>) -> Html {
        let fields = model.points.iter().map(|point| (point.window, &point.field));
        let course = Course {
            name: model.name.clone(),
            cells: fields.collect(),
            changes: &model.changes,
        };
        html! {
            div.trend-row {
                div.name {
                    @if !setting.has_page(&model.name) { (text::reference(&model.name)) }
                    @else { a href={ "/models/" (model.release) } { (text::reference(&model.name)) } }
                    @if let Some(last) = model.points.last() {
                        span.interval { "latest " (text::cell(&last.field)) }
                    }
                    @if let Some(pooled) = &model.pooled {
                        @let name = if self.trend.ranking.is_some() { "pooled windows " } else { "mean over windows " };
                        span.interval { (name) (text::cell(pooled)) }
                    }
                }
                (self.drawing(&course, "trend-plot"))
                div.said { (said(self.trend, model)) }
                (by_slice.slices(model))
            }
        }
    }

    /// A drawing for each slice of the model's newest point, unless it has just one.
    fn slices(&self, model: &ModelTrend) -> Html {
        let newest = model.points.last().map(|point| &point.slices);
        let course = |(slice, last)| {
            let cells = model.points.iter();
            let course = Course {
                name: format!("{}, {slice}", model.name),
                cells: cells
                    .filter_map(|point| Some((point.window, point.slices.get(slice)?)))
                    .collect(),
                changes: &[],
            };
            html! {
                div.trend-slice {
                    div { (slice) span.interval { "latest " (text::cell(last)) } }
                    (self.drawing(&course, "trend-plot by-slice"))
                }
            }
        };
        html! {
            @if let Some(slices) = newest.filter(|slices| slices.len() > 1) {
                details {
                    summary { "By slice" }
                    p.note { "Each point has its own 95% confidence interval. Changes are not tested for significance." }
                    @for slice in slices { (course(slice)) }
                }
            }
        }
    }

    fn drawing(&self, course: &Course<'_>, class: &str) -> Html {
        let cells: Vec<(usize, &Cell)> = course
            .cells
            .iter()
            .copied()
            .filter(|(window, _)| *window >= self.first)
            .collect();
        let words = cells
            .iter()
            .map(|(window, cell)| format!("{}: {}", self.name(*window), text::cell(cell)));
        let words = words.collect::<Vec<_>>().join("; ");
        html! {
            svg class=(class) width="100%" height=(HEIGHT) role="img" aria-label={ (course.name) ": " (words) } {
                @let ticks = self.scale.ticks();
                @for (at, tick) in ticks.iter().enumerate() {
                    @let y = self.y(self.scale.place(*tick));
                    line.grid x1="0%" x2="100%" y1=(y) y2=(y) {}
                    // The ends are enough: more would touch each other.
                    @if at == 0 || at + 1 == ticks.len() { text x="0%" y=(y) dy="-2" { (self.scale.label(*tick)) } }
                }
                @for pair in cells.windows(2) {
                    @if let [from, to] = pair { (self.step(*from, *to)) }
                }
                @for (window, cell) in &cells {
                    (self.mark(*window, cell, course.changes.iter().find(|change| change.to == *window)))
                }
            }
        }
    }

    fn step(&self, (from, older): (usize, &Cell), (to, newer): (usize, &Cell)) -> Html {
        html! {
            @if let (Some(one), Some(other)) = (older.score, newer.score) {
                line.drop x1=(self.x(from)) y1=(self.y(self.scale.place(one)))
                    x2=(self.x(to)) y2=(self.y(self.scale.place(other))) {}
            }
        }
    }

    fn mark(&self, window: usize, cell: &Cell, change: Option<&Change>) -> Html {
        let (x, at) = (self.x(window), |score| self.y(self.scale.place(score)));
        let others = change.and_then(|change| change.contributors);
        html! {
            @if let (Some(lo), Some(hi)) = (cell.lo, cell.hi) {
                line.full .conservative[cell.conservative] x1=(x) x2=(x) y1=(at(lo)) y2=(at(hi)) {}
            }
            @if let (Some(lo), Some(hi)) = (cell.noise_lo, cell.noise_hi) {
                line.noise-bar x1=(x) x2=(x) y1=(at(lo)) y2=(at(hi)) {}
            }
            @if let Some(score) = cell.score {
                circle.dot cx=(x) cy=(at(score)) r="3" {
                    title { (self.name(window)) ": " (text::cell(cell)) @if let Some(others) = others { "; " (others) } }
                }
                @if let Some(sign) = change.and_then(sign) { text.sign x=(x) y=(at(score)) dx="8" dy="4" { (sign) } }
            }
        }
    }

    fn name(&self, window: usize) -> &str {
        self.trend.windows.get(window).map_or("", |window| &window.name)
    }

    /// Place of a window: from 10% to 95% of the width, in a hundredth of a percent.
    fn x(&self, window: usize) -> String {
        let count = self.trend.windows.len().saturating_sub(self.first).max(2);
        let at = (window.saturating_sub(self.first)) as f64 / (count - 1) as f64;
        format!("{:.2}%", 10.0 + 85.0 * at)
    }

    fn y(&self, place: f64) -> String {
        format!("{:.1}", HEIGHT - MARGIN - place * (HEIGHT - 2.0 * MARGIN))
    }
}

fn sign(change: &Change) -> Option<&'static str> {
    match change.direction {
        Direction::Rose => Some("▲"),
        Direction::Fell => Some("▼"),
        Direction::Unclear => change.contributors.map(|_| "≠"),
    }
}

/// What became certain last, and how the newest window's contributors differ, in words.
fn said(trend: &Trend, model: &ModelTrend) -> Html {
    let name = |at: usize| trend.windows.get(at).map_or("", |window| window.name.as_str());
    let certain = model
        .changes
        .iter()
        .rev()
        .find(|change| change.observed() != Direction::Unclear);
    let newest = model.changes.last();
    let others = newest.and_then(|change| Some((change.contributors?, change.to)));
    html! {
        @if let Some(change) = certain {
            strong { @if change.observed() == Direction::Rose { "▲ rose " } @else { "▼ fell " } }
            (text::change(change.difference.to_f64()))
            span.interval {
                "[" (text::change(change.lo.to_f64())) ", " (text::change(change.hi.to_f64())) "] in " (name(change.to))
                @if let Some(others) = change.contributors { (others.caveat()) }
            }
        } @else if model.has_uncompared() { span.none { "not all windows are comparable" } }
        @else if newest.is_none() { span.none { "one window" } }
        @else if others.is_none() { span.none { "no significant change" } }
        @if let Some((others, window)) = others { span.interval { "≠ " (others) " in " (name(window)) } }
    }
}

fn windows(board: &Board, trend: &Trend, setting: &Setting<'_>) -> Html {
    html! {
        details {
            summary { (text::plural(trend.windows.len() as u64, "window")) }
            ul {
                @for window in &trend.windows {
                    li {
                        @if setting.host == PageHost::File || window.challenge == board.challenge { (window.name) }
                        @else { a href={ "/challenges/" (window.challenge) } { (window.name) } }
                        " · opened " (text::day(window.opens_at_ms)) " · " (window.phase)
                        @if window.contributors > 0 { " · " (text::plural(window.contributors, "report")) }
                        @if !window.trusted { " · not accepted by " (trust_policy()) }
                    }
                }
            }
        }
    }
}
