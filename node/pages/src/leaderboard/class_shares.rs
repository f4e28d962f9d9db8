//! Each class's joint share beside the range that the data contract expects, on leaderboards and campaigns.

use fieldmark_api::boards::ClassShare;
use maud::{Html, html};

use crate::layout::Region;
use crate::text;

/// Nothing if the contract states no shares. `of` names the labelled records that were counted.
pub(crate) fn section(shares: &[ClassShare], of: &str) -> Html {
    if shares.is_empty() {
        return html! {};
    }
    Region::new("class-shares", "Class shares").around(html! {
        p.note { "Fractions of the labelled " (of) " of all companies. The 95% confidence intervals cover the privacy noise." }
        div.scroll.fit role="region" aria-labelledby="class-shares" tabindex="0" {
            table.plain.narrow {
                thead { tr { @for title in ["Class", "Share", "Expected"] { th scope="col" { (title) } } } }
                tbody { @for share in shares { (row(share)) } }
            }
        }
    })
}

fn row(share: &ClassShare) -> Html {
    let [lo, hi] = [share.share.lo, share.share.hi].map(|end| text::percent(end.to_f64()));
    html! {
        tr {
            th scope="row" { bdi { (share.class) } }
            td { strong { (share.share_text()) } " " span.interval { "[" (lo) ", " (hi) "]" } }
            td {
                @match share.expected_text() {
                    Some(range) => (range),
                    None => span.none { "not stated" },
                }
                @if share.outside { " " span.badge.warn { span aria-hidden="true" { "⚠ " } "outside" } }
            }
        }
    }
}
