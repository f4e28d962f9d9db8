//! Bradley–Terry strengths: who wins against whom, on one scale.

use fieldmark_node_core::views::board::{Board, Strength, Strengths};
use maud::{Html, html};

use super::Setting;
use crate::layout::Region;
use crate::text;

/// The table; nothing where a task carries no win counts.
pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    let Some(all) = &board.strengths else {
        return html! {};
    };
    Region::new("strengths", "Pairwise strength").around(html! {
        p.note {
            "Bradley–Terry strengths, which sum to zero. The difference between two strengths is the log-odds of winning: \
            1.1 means three wins per loss. Each strength has its own 95% confidence interval, covering sampling error and \
            privacy noise. Rank sets have simultaneous 95% confidence."
            @if all.conservative { " Pairs were compared on the same records, so worst-case dependence is assumed." }
        }
        @match &all.reason {
            Some(reason) => p.empty { "Hidden: " (reason) "." },
            None => (table(board, all, setting)),
        }
    })
}

fn table(board: &Board, all: &Strengths, setting: &Setting<'_>) -> Html {
    let mut rows: Vec<_> = board
        .models
        .iter()
        .filter_map(|row| Some((row, row.strength?)))
        .collect();
    rows.sort_by_key(|(_, strength)| std::cmp::Reverse(strength.value));
    html! {
        div.scroll.fit role="region" aria-labelledby="strengths" tabindex="0" {
            table.plain.strengths {
                thead { tr {
                    th scope="col" { "Rank" } th scope="col" { "Model" }
                    th.number scope="col" { "Strength" } th.number scope="col" { "95% CI" }
                } }
                tbody {
                    @for (row, strength) in rows {
                        tr {
                            td { (text::ranks(strength.rank)) }
                            th scope="row" { (setting.model(row)) }
                            td.number { strong { (text::change(strength.value.to_f64())) } }
                            td.number { (interval(&strength)) }
                        }
                    }
                }
            }
        }
        @if !all.separable { p { "No significant difference in strength." } }
    }
}

fn interval(strength: &Strength) -> Html {
    html! {
        "[" (text::change(strength.lo.to_f64())) ", " (text::change(strength.hi.to_f64())) "]"
        @if strength.separated {
            " " abbr.badge title="The model has no clear wins or no clear losses, so one bound depends on the prior." { "prior" }
        }
    }
}
