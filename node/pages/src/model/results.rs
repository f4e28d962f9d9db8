//! A release's field results on each trusted leaderboard, by condition and over time.

use fieldmark_api::boards::{Direction, Fixed};
use fieldmark_api::marketplace::{ConditionScore, FieldResult, HistoryPoint, ModelOverview};
use maud::{Html, html};

use crate::evidence;
use crate::layout::{Region, by_host};
use crate::leaderboard::Scale;
use crate::text;

/// Height of the plot over time, and the margins above and below its grid, in pixels.
const HEIGHT: f64 = 190.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 30.0;
/// Number of windows that are drawn, counted from the newest.
const WINDOWS_MAX: usize = 48;

pub(super) fn section(overview: &ModelOverview) -> Html {
    // The page already leads with this result's findings.
    let leading = overview
        .leading_findings()
        .map(|(result, _)| result.evidence.leaderboard.id);
    Region::new("field", "Field results").around(html! {
        p.note {
            @if let Some(board) = &overview.unscored {
                a href={ "/challenges/" (board.id) } { bdi { (board.name) } }
                @if let Some(refusal) = &board.refusal { " has no score for this release. " (refusal) }
                @else { " has a result without a score for this release, because it has too few records or biased labels." }
            }
            @else if overview.results.is_empty() {
                "No " (by_host("committee that this node trusts", "trusted committee")) " has released a result for this release."
            }
            @else {
                "Whiskers are 95% confidence intervals, and a thick bar is the interval for privacy noise alone. Scores are \
                comparable only within a leaderboard."
            }
        }
        @for result in &overview.results {
            @let is_stated = result.is_verdict() && overview.verdict().is_some();
            (leaderboard(result, !is_stated && leading != Some(result.evidence.leaderboard.id)))
        }
        @for earlier in &overview.earlier_results {
            h3.step { "Earlier version " a href={ "/models/" (earlier.release) } { bdi { (earlier.name) } } }
            (leaderboard(&earlier.result, false))
            @if let Some(weaknesses) = &earlier.result.weaknesses {
                (crate::findings::list(weaknesses, &earlier.name, &earlier.result.evidence.leaderboard))
            }
        }
        (evidence::untrusted(&overview.untrusted))
        @if !overview.open_challenges.is_empty() {
            h3.step { "Open challenges" }
            (evidence::open_challenges(&overview.open_challenges))
        }
    })
}

pub(crate) fn leaderboard(result: &FieldResult, with_findings: bool) -> Html {
    let board = &result.evidence.leaderboard;
    let label = html! { strong { "Field score" } p.meta { "Rank " (result.evidence.rank_text()) } };
    let mut rows = vec![(label, evidence::cell(&result.evidence.score))];
    // The score of a single slice is the field score.
    if result.conditions.len() > 1 {
        let row = |one: &ConditionScore| (condition(one, result), one.score.clone());
        rows.extend(result.conditions.iter().map(row));
    }
    let first = result.history.len().saturating_sub(WINDOWS_MAX);
    let points = result.history.get(first..).unwrap_or_default();
    html! {
        div.board {
            h3 { a href={ "/challenges/" (board.id) } { (board.name) } }
            @if !result.scenario.is_empty() { p.summary { (result.scenario) } }
            (evidence::about(board))
            @if let Some(origin) = &result.evidence.origin { p.meta { (origin) } }
            @if with_findings || !result.is_verdict() { (crate::findings::statements(result.comparison.clone())) }
            @if let Some(weaknesses) = result.weaknesses.as_ref().filter(|_| with_findings) {
                (crate::findings::list(weaknesses, "This release", board))
            }
            (evidence::plot(&rows))
            @if points.len() > 1 { h4 { "Field score over time" } (history(points)) (windows(points)) }
        }
    }
}

fn condition(condition: &ConditionScore, result: &FieldResult) -> Html {
    let worst = result.evidence.worst_slice.as_ref();
    html! {
        bdi { (condition.slice) }
        @if condition.is_clean && !result.evidence.leaderboard.in_production { " " span.badge { "lab baseline" } }
        @if worst.is_some_and(|worst| worst.name == condition.slice) { " " span.badge.warn { "worst slice" } }
        @if !condition.description.is_empty() { p.meta { bdi { (condition.description) } } }
    }
}

fn history(points: &[HistoryPoint]) -> Html {
    let scale = Scale::over(points.iter().flat_map(|point| [point.score.lo, point.score.hi]));
    let last = points.len().saturating_sub(1).max(1);
    let x = |at: usize| format!("{:.2}%", 18.0 + 72.0 * at as f64 / last as f64);
    let y = |score: Fixed| {
        format!(
            "{:.1}",
            HEIGHT - BOTTOM - scale.place(score) * (HEIGHT - TOP - BOTTOM)
        )
    };
    html! {
        div.history {
            svg width="100%" height=(HEIGHT) role="img" aria-label="Field score by window. The table below has the values." {
                @for tick in scale.ticks() {
                    line.grid x1="40" x2="100%" y1=(y(tick)) y2=(y(tick)) {}
                    text x="0" y=(y(tick)) dy="4" { (scale.label(tick)) }
                }
                @for (at, (older, newer)) in points.iter().zip(points.iter().skip(1)).enumerate() {
                    line.drop x1=(x(at)) y1=(y(older.score.value)) x2=(x(at + 1)) y2=(y(newer.score.value)) {}
                }
                @for (at, point) in points.iter().enumerate() {
                    line.full x1=(x(at)) x2=(x(at)) y1=(y(point.score.lo)) y2=(y(point.score.hi)) {}
                    circle.dot cx=(x(at)) cy=(y(point.score.value)) r="4.5" {}
                    @if at == 0 || at == last {
                        text x=(x(at)) y=(HEIGHT - 8.0) text-anchor="middle" { (text::utc(point.opens_at_ms).0) }
                    }
                }
            }
        }
    }
}

fn windows(points: &[HistoryPoint]) -> Html {
    let cells: Vec<_> = points.iter().map(|point| evidence::cell(&point.score)).collect();
    html! {
        details {
            summary { "Values of " (points.len()) " windows" }
            div.scroll role="region" aria-label="Field score by window" tabindex="0" {
                table.plain.unbroken {
                    thead { tr {
                        @for title in ["Window", "Opened", "Field score", "Rank", "Companies", "Change"] { th scope="col" { (title) } }
                    } }
                    tbody {
                        @for (point, cell) in points.iter().zip(&cells) {
                            tr {
                                th scope="row" { a href={ "/challenges/" (point.challenge) } { (point.name) } }
                                td { (text::day(point.opens_at_ms)) }
                                td {
                                    (text::cell(cell))
                                    @for warning in &point.warnings { " " abbr.badge.warn title=(warning) { (warning.label) } }
                                }
                                td { (text::ranks(point.rank_set)) } td { (point.contributors) }
                                td { (change(point.change)) @if let Some(it) = point.turnover { (it.caveat()) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn change(change: Option<Direction>) -> &'static str {
    match change {
        Some(Direction::Rose) => "▲ significant increase",
        Some(Direction::Fell) => "▼ significant decrease",
        Some(Direction::Unclear) => "no significant change",
        None => "–",
    }
}
