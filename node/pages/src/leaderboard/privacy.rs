//! What protects the contributors, and what does not: said on every board.

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::per_person;
use fieldmark_node_core::views::board::{Board, sampled_epsilon};
use maud::{Html, html};

use crate::layout::Region;
use crate::text;

/// The privacy statement.
pub(super) fn section(board: &Board) -> Html {
    Region::new("privacy", "Privacy").around(html! {
        div.columns {
            div {
                h3 { span.sign aria-hidden="true" { "✓ " } "Protected" }
                p { (promise(board)) }
                @if let Some(persons) = per_person::later_windows(board.per_person.as_ref(), board.in_use.is_some()) { p { (persons) } }
                p {
                    "Each report is split into " (board.committee.len()) " encrypted shares. No reader and no single \
                    aggregator can decrypt a contributor's report."
                    @if board.per_site { " It is published only with the committee's full noise." }
                }
            }
            div {
                h3 { span.sign aria-hidden="true" { "✕ " } "Not protected" }
                ul {
                    @if board.per_site {
                        li {
                            strong { "Each company's totals." } " Every report is published by itself, with noise, in random order \
                            and without its name. The aggregators know whose it is, and its number of records may tell others."
                        }
                        li { "Who contributed and when." }
                    } @else { li { "Who contributed and when. Values are hidden, but identities are public." } }
                    li { "The number of reports." }
                    li {
                        "A company's dataset as a whole. The guarantee covers one " (super::unit(board))
                        @if board.per_person.is_some() { " and weakens for groups of persons." }
                        @else { " and weakens for groups of records, such as those of one person." }
                        @if !board.per_site {
                            " The other companies together can subtract their reports \
                            from a result and learn one company's totals, up to the noise."
                        }
                    }
                    li { "Latency, energy and memory, which are measured on public inputs." }
                }
            }
            div {
                h3 { span.sign aria-hidden="true" { "! " } "Trust assumptions" }
                ul {
                    li { strong { "Privacy requires one honest aggregator" } " out of " (board.committee.len()) "." }
                    li {
                        strong { "Correctness requires all " (board.committee.len()) " to be honest." }
                        " A single dishonest aggregator can change a score without being detected."
                    }
                    li { (eligibility(board)) }
                    li { "The " (per_person::intervals(board.per_person.is_some())) "." }
                }
            }
        }
    })
}

fn promise(board: &Board) -> Html {
    html! {
        @if board.per_person.is_some() {
            "Differential privacy holds per person, with all their records, across all models and slices. Adding or removing a \
            person changes the probability of any result of this window"
        } @else {
            "Differential privacy protects each " (super::unit(board)) " and everything derived from it: all its views, across all \
            models and slices. Adding or removing it changes the probability of any published result"
        }
        " by at most a factor of e"
        sup { "ε" } ", plus δ: "
        strong.nobreak { "ε = " (board.epsilon) } ", " strong.nobreak { "δ = " (text::power(board.delta)) } "."
        @if let Some(epsilon) = sampled_epsilon(board.epsilon, board.delta).filter(|_| board.in_use.is_none()) {
            " A company that has more data than the task takes reports a sample, for which the bound is "
            strong.nobreak { "ε = " (format_epsilon(epsilon)) } "."
        }
    }
}

fn eligibility(board: &Board) -> Html {
    let least = text::plural(board.min_batch.into(), "report");
    html! {
        @if board.eligibility == "open" {
            strong { "Anyone may contribute" } ", so the minimum batch size of " (least) " gives no protection: all but \
            one could come from a single party. Privacy relies on the noise alone."
        } @else {
            @if board.eligibility == "invited" { "Only invited" } @else { "Only listed" }
            " identities may contribute. No results are released with fewer than " (least) "."
        }
    }
}
