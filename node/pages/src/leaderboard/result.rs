//! The result in one sentence. Who leads is said only as far as the rank sets carry it.

use fieldmark_node_core::views::board::{Board, ModelRow};
use maud::{Markup, html};

use crate::text;

/// The headline and what qualifies it.
pub(super) fn section(board: &Board) -> Markup {
    html! {
        section.result aria-label="Result" {
            @match board.first() {
                Some(first) => {
                    p.headline { (lead(board, first)) }
                    @if let Some(margin) = board.margin() { p { (margin) } }
                },
                None if board.label_bias().is_some() => p.headline { "No scores can be estimated from these labels." },
                None => p.headline {
                    "No scores can be estimated: there are too few records relative to the privacy noise."
                },
            }
        }
        @for doubt in board.doubts() { p.banner.warn.typed { span aria-hidden="true" { "⚠ " } (doubt) } }
    }
}

fn lead(board: &Board, first: &ModelRow) -> Markup {
    let within = if board.per_site { " within sites" } else { "" };
    let words = match board.models.len() {
        1 => format!("has a field score{within} of"),
        _ => format!("has the {}{within}:", board.superlative()),
    };
    html! {
        strong { (first.name) } " " (words) " "
        @match (first.field.score, first.field.lo, first.field.hi) {
            (Some(score), Some(lo), Some(hi)) => span.score {
                (score) " " span.interval { (text::interval(lo, hi)) }
            },
            _ => span.score { (text::cell(&first.field)) },
        }
    }
}
