//! What a reader needs to judge the numbers and to recompute them.

use fieldmark_fl::rehearsal::Expected;
use fieldmark_node_core::views::board::{Board, Cell, Fixed};
use maud::{Html, html};

use super::Setting;
use crate::layout::{PageHost, Region, trust_policy};
use crate::text;

/// What the expected widths leave out, if scores are means within sites.
const SITES_NOTE: &str = "The expected widths cover only sampling error and noise. A mean within sites has a wider interval, the more \
                          so the fewer sites there are and the more they differ.";

/// The precision of the scores, observed or expected.
pub(super) fn uncertainty(board: &Board) -> Html {
    match board.phase.as_str() {
        "released" => precision(board),
        _ => plan(board),
    }
}

/// The files and hashes with which to recompute the leaderboard.
pub(super) fn reproduce(board: &Board, setting: &Setting<'_>) -> Html {
    Region::new("check", "Reproduce this leaderboard").around(html! {
        p {
            "The leaderboard is computed deterministically from signed records and " (trust_policy()) ". Any node with the \
            same records and policy prints identical output:"
        }
        pre tabindex="0" { code { "fieldmark leaderboard " (board.challenge.short()) " --json" } }
        @if setting.host.is_node() {
            p {
                "Download as " (download(board, "board.json", "JSON")) ", " (download(board, "board.csv", "CSV")) " or "
                (download(board, "board.parquet", "Parquet")) "; "
                (download(board, "provenance.json", "provenance of each cell")) "."
            }
        } @else if setting.host != PageHost::File {
            p { "Download as " (download(board, "board.json", "JSON")) " or " (download(board, "board.csv", "CSV")) "." }
            @if board.phase == "released" {
                p { a href={ "/challenges/" (board.challenge) "/table.md" } { "Markdown table" } " for model cards." }
            }
        }
        dl.facts {
            div.wide { dt { "Checkpoint" } dd { code.hash { (board.checkpoint) } } }
            div.wide { dt { "Trust policy" } dd { code.hash { (board.trust_policy) } } }
            div.wide { dt { "Signed terms" } dd { code.hash { (board.challenge) } } }
            div.wide { dt { "Task record" } dd { code.hash { (board.task) } } }
        }
        @if !board.inputs.is_empty() {
            details {
                summary { "Signed input records (" (board.inputs.len()) ")" }
                ul.inputs { @for id in &board.inputs { li { code.hash { (id) } } } }
            }
        }
    })
}

/// A link to the board in another format, under the same weights.
fn download(board: &Board, file: &str, name: &str) -> Html {
    let weights: Vec<String> = board
        .weights
        .iter()
        .flatten()
        .map(|(slice, share)| format!("{}:{}", text::query_value(slice), share.to_f64()))
        .collect();
    let query = if weights.is_empty() {
        String::new()
    } else {
        format!("?w={}", weights.join(","))
    };
    html! { a href={ "/challenges/" (board.challenge) "/" (file) (query) } { (name) } }
}

fn precision(board: &Board) -> Html {
    let fields: Vec<f64> = board
        .models
        .iter()
        .filter_map(|row| half_width(&row.field))
        .collect();
    let slices: Vec<f64> = board
        .models
        .iter()
        .flat_map(|row| row.slices.values())
        .filter_map(half_width)
        .collect();
    Region::new("precision", "Uncertainty").around(html! {
        div.scroll.fit role="region" aria-labelledby="precision" tabindex="0" {
            table.plain {
                caption {
                    "Half-widths of the 95% confidence intervals: expected for "
                    (text::plural(board.expected.records, "record")) ", and observed"
                }
                thead { tr {
                    th scope="col" { "Score" } th.number scope="col" { "Expected" } th.number scope="col" { "Observed" }
                } }
                tbody {
                    (width_row("Field score", &expected(board, board.expected.field), &fields))
                    (width_row("Slice score", &expected(board, board.expected.slice), &slices))
                }
            }
        }
        @if board.per_site { p { (SITES_NOTE) } }
        @if let Some(influence) = board.influence {
            p {
                @if board.per_site { "Leaving out any one site changes a field score by at most " }
                @else { "The validity proofs limit the effect of one dishonest company on a field score to " }
                strong { (influence) } @if board.ranking.is_some() { " (" (board.metric_label()) ")" } "."
            }
        }
    })
}

/// The same before anything is measured.
fn plan(board: &Board) -> Html {
    Region::new("precision", "Expected uncertainty").around(html! {
        p {
            "With " (text::plural(board.expected.records, "record")) ", expect 95% confidence intervals of about "
            strong { (expected(board, board.expected.field)) } " for a field score and "
            strong { (expected(board, board.expected.slice)) } " for a slice score."
            @if board.ranking.is_some() { " That assumes typical models and, for classes, 10% positives." }
            @if board.per_site { " " (SITES_NOTE) }
        }
    })
}

fn expected(board: &Board, half_width: Fixed) -> String {
    match board.ranking.is_some() && Expected::is_hidden(half_width.to_f64()) {
        true => "±∞ (too few records)".to_owned(),
        false => format!("±{half_width}"),
    }
}

fn half_width(cell: &Cell) -> Option<f64> {
    Some((cell.hi?.to_f64() - cell.lo?.to_f64()) / 2.0)
}

fn width_row(label: &str, expected: &str, obtained: &[f64]) -> Html {
    let (least, most) = obtained
        .iter()
        .fold((f64::INFINITY, 0.0), |(lo, hi), w| (w.min(lo), w.max(hi)));
    html! {
        tr {
            th scope="row" { (label) }
            td.number { (expected) }
            td.number {
                @if obtained.is_empty() { span.none { "not estimable" } }
                @else if format!("{least:.3}") == format!("{most:.3}") { "±" (format!("{least:.3}")) }
                @else { "±" (format!("{least:.3}")) " to ±" (format!("{most:.3}")) }
            }
        }
    }
}
