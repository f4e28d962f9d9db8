//! The layout of notices about a model, a leaderboard or a campaign.

use fieldmark_api::notices::{Level, Notice};
use maud::{Html, html};

use crate::layout::PageHost;

/// A banner for each alert.
pub(crate) fn alerts(notices: &[Notice], host: PageHost) -> Html {
    html! {
        @for notice in notices.iter().filter(|notice| notice.level() == Level::Alert) {
            @let link = notice.challenge();
            p.banner.bad[link.is_none()].typed {
                bdi { (notice.to_string()) }
                @if let Some(challenge) = link.filter(|_| host != PageHost::File) {
                    " " a href={ "/challenges/" (challenge) } { "Show it" }
                }
            }
        }
    }
}

/// The other notices, in a section that can be folded away.
pub(crate) fn notes(notices: &[Notice], is_open: bool) -> Html {
    let notes = Vec::from_iter(notices.iter().filter(|notice| notice.level() == Level::Note));
    html! {
        @if !notes.is_empty() {
            details.fold open[is_open] {
                summary { "Notices (" (notes.len()) ")" }
                aside.notices.typed aria-label="Notices" { ul { @for note in notes { li { (note.to_string()) } } } }
            }
        }
    }
}
