//! The result in one sentence. Who leads is said only as far as the rank sets carry it.

use fieldmark_node_core::views::board::{Board, ModelRow};
use maud::{Html, html};

use crate::text;

/// The statements of the conclusion, with the best score emphasised.
pub(super) fn section(board: &Board) -> Html {
    html! {
        section.result aria-label="Result" {
            @if let Some((headline, others)) = board.conclusion().statements.split_first() {
                p.headline { @if let Some(first) = board.first() { (lead(board, first)) } @else { (headline) } }
                @for statement in others { p { (statement) } }
            }
        }
    }
}

fn lead(board: &Board, first: &ModelRow) -> Html {
    let within = if board.per_site { " within sites" } else { "" };
    let words = match board.models.len() {
        1 => format!("has a {}{within} of", board.score_noun()),
        _ => format!("has the {}{within}:", board.superlative()),
    };
    html! {
        strong { (first.name) } " " (words) " "
        @match (board.bound_text(first), first.field.score, first.field.lo, first.field.hi) {
            (Some(bound), ..) => span.score { (bound) },
            (None, Some(score), Some(lo), Some(hi)) => span.score {
                (score) " " span.interval { (text::interval(lo, hi)) }
            },
            _ => span.score { (text::cell(&first.field)) },
        }
        (board.score_scope().unwrap_or_default())
    }
}
