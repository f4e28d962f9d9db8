//! Who added the shares up, and whom of them the reader trusts.

use fieldmark_node_core::views::board::{Board, Seat};
use maud::{Html, html};

use crate::identity::{self, Identities};
use crate::layout::{Region, trust_policy};

/// The committee, leader first.
pub(super) fn section(board: &Board, identities: &Identities) -> Html {
    let trusted = board.committee.iter().filter(|seat| seat.trusted).count();
    Region::new("committee", "Committee").around(html! {
        p.note {
            (trusted) " of " (board.committee.len()) " aggregators are in " (trust_policy()) ". \
             A leaderboard is accepted only if the policy includes all of them."
        }
        ul.committee { @for (at, seat) in board.committee.iter().enumerate() { (member(at, seat, identities)) } }
    })
}

fn member(at: usize, seat: &Seat, identities: &Identities) -> Html {
    html! {
        li {
            div.who {
                @match (identities.get(&seat.identity), &seat.name) {
                    (Some(publisher), _) => (identity::byline(publisher)),
                    (None, Some(name)) => bdi { (name) },
                    (None, None) => span.none { "no published name" },
                }
                @if at == 0 { " " span.badge { "leader" } }
            }
            div.marks {
                @if seat.trusted { span.badge.good { span aria-hidden="true" { "✓" } " trusted" } }
                @else { span.badge.warn { span aria-hidden="true" { "✕" } " not trusted" } }
                @if seat.silent { " " span.badge.bad { span aria-hidden="true" { "…" } " unresponsive: share missing" } }
                @else if !seat.faults.is_empty() { " " span.badge.bad { span aria-hidden="true" { "✕" } " protocol violation" } }
                @if seat.key_invalid { " " span.badge.bad { span aria-hidden="true" { "✕" } " key no longer valid" } }
            }
            @if !seat.faults.is_empty() { ul.faults { @for fault in &seat.faults { li { (fault) } } } }
            code.hash { (seat.identity) }
        }
    }
}
