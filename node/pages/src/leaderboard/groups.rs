//! Replicate groups: what every model would score without one of them, so that a reader sees whether one part
//! of the contributors makes the result. Nothing where the task has none.

use fieldmark_node_core::views::board::{Board, Groups, ModelRow, WithoutGroups};
use maud::{Html, html};

use super::Setting;
use crate::layout::Region;
use crate::text;

pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    let Some(groups) = &board.replicate_groups else {
        return html! {};
    };
    Region::new("groups", "Leave-one-group-out analysis").around(html! {
        p.statement { (statement(board)) }
        div.scroll role="region" aria-labelledby="groups" tabindex="0" {
            table.slices {
                caption.hidden { "Field score and rank set of each model with one replicate group left out" }
                thead {
                    tr {
                        th.name scope="col" { "Model" }
                        th scope="col" { "All groups" }
                        @for group in 1..=groups.groups { th scope="col" { "Without group " (group) } }
                        th scope="col" { "Range" }
                    }
                }
                tbody { @for row in &board.models { (line(row, setting)) } }
            }
        }
        p.note { (drawn(groups)) }
    })
}

fn statement(board: &Board) -> &'static str {
    let mut without = board.models.iter().filter_map(|row| row.without_groups.as_ref());
    if without.any(|without| without.rank_changes) {
        "Some rank sets change when one group of companies is left out."
    } else {
        "No rank set changes when one group of companies is left out."
    }
}

fn line(row: &ModelRow, setting: &Setting<'_>) -> Html {
    let Some(without) = &row.without_groups else {
        return html! {};
    };
    html! {
        tr {
            th.name scope="row" { (setting.model(row)) }
            td.cell { (score(row.field.score.map(|score| score.to_string()), row.rank, false)) }
            @for left in &without.without {
                td.cell { (score(left.score.map(|score| score.to_string()), left.rank, left.rank != row.rank)) }
            }
            td.cell { (range(without)) }
        }
    }
}

/// A field score over the ranks that go with it.
fn score(score: Option<String>, rank: [u16; 2], changed: bool) -> Html {
    html! {
        @match score {
            Some(score) => strong { (score) },
            None => span.none { "not estimable" },
        }
        span.interval {
            "rank " (text::ranks(rank))
            @if changed { " " span.mark { "≠" span.hidden { " differs from the rank with all groups" } } }
        }
    }
}

fn range(without: &WithoutGroups) -> Html {
    html! {
        @match without.field {
            Some(range) => (text::interval(range.lowest, range.highest)),
            None => span.none { "not estimable" },
        }
    }
}

/// How the groups came about, and what they cost.
fn drawn(groups: &Groups) -> String {
    let reports: Vec<String> = groups.reports.iter().map(u64::to_string).collect();
    let names: Vec<&str> = reports.iter().map(String::as_str).collect();
    format!(
        "After joining closed, the reports were split at random into {} groups of {}, using nonces that all aggregators \
        had committed to. Every aggregator adds its full noise to each group, so the leaderboard has {} times the noise \
        variance. Leaving out a group reduces the number of records and widens the confidence intervals.",
        groups.groups,
        text::list(&names),
        groups.groups,
    )
}
