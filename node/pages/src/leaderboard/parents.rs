//! Releases beside those that they were made from, such as a compressed model beside its original. Nothing where no parent is on
//! the board.

use fieldmark_api::campaigns::Outcome;
use fieldmark_node_core::views::board::{Board, ModelRow};
use maud::{Html, html};

use super::Setting;
use crate::layout::Region;
use crate::text;

pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    if board.models.iter().all(|row| row.against_parent.is_none()) {
        return html! {};
    }
    Region::new("parents", "Comparison with parent release").around(html! {
        div.scroll role="region" aria-labelledby="parents" tabindex="0" {
            table.slices.verdicts {
                caption.hidden { "Field score of each release minus that of its parent" }
                thead {
                    tr {
                        th.name scope="col" { "Model" }
                        th scope="col" { "Parent" }
                        th scope="col" { "Difference" }
                        th scope="col" { "Verdict" }
                    }
                }
                tbody { @for row in &board.models { (line(board, row, setting)) } }
            }
        }
        p.note { "Both were evaluated on the same records. Intervals have simultaneous 95% confidence across all pairs." }
    })
}

fn line(board: &Board, row: &ModelRow, setting: &Setting<'_>) -> Html {
    let Some(against) = &row.against_parent else {
        return html! {};
    };
    let found = &against.difference;
    let [value, lo, hi] = [found.value, found.lo, found.hi].map(|end| text::change(end.to_f64()));
    html! {
        tr {
            th.name scope="row" { (setting.model(row)) }
            td.cell { (against.name) }
            td.cell { strong { (value) } span.interval { "[" (lo) ", " (hi) "]" } }
            td.cell { (Outcome::of(found, board.ranking.as_ref()).label()) }
        }
    }
}
