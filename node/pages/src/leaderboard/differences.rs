//! Each model against the best one, and the differences over all windows.

use fieldmark_api::boards::{PairDifference, RankingMetric};
use fieldmark_node_core::views::board::{Board, Trend};
use maud::{Html, html};

use super::Setting;
use crate::layout::Region;

/// Nothing if no two models can be compared.
pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    let Some(best) = board.first().filter(|_| board.against_best().next().is_some()) else {
        return html! {};
    };
    Region::new("differences", "Difference from the best model").around(html! {
        div.scroll role="region" aria-labelledby="differences" tabindex="0" {
            table.slices.verdicts {
                thead { tr { th.name scope="col" { "Model" } th scope="col" { "Minus " (best.name) } th scope="col" { "Verdict" } } }
                tbody {
                    @for (row, pair) in board.against_best() {
                        tr { th.name scope="row" { (setting.model(row)) } (cells(pair, board.ranking.as_ref())) }
                    }
                }
            }
        }
        @if let Some(undecided) = board.undecided() { p { (undecided) } }
        p.note { "All models were evaluated on the same records. Intervals have simultaneous 95% confidence across all pairs." }
    })
}

/// Nothing before two windows have compared the same models.
pub(super) fn pooled(trend: &Trend) -> Html {
    html! {
        @if !trend.differences.is_empty() {
            div.scroll role="region" aria-label="Differences over all windows" tabindex="0" {
                table.slices.verdicts {
                    thead { tr {
                        th.name scope="col" { "Over all windows" }
                        @for title in ["Difference", "Verdict", "Windows"] { th scope="col" { (title) } }
                    } }
                    tbody {
                        @for ([best, other], pair) in trend.against_best() {
                            tr {
                                th.name scope="row" { (other) " minus " (best) }
                                (cells(pair, trend.ranking.as_ref()))
                                td.cell { (pair.windows.unwrap_or(1)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn cells(pair: &PairDifference, metric: Option<&RankingMetric>) -> Html {
    let [value, interval] = pair.behind();
    html! {
        td.cell { strong { (value) } span.interval { (interval) } }
        td.cell { (pair.verdict(metric)) }
    }
}
