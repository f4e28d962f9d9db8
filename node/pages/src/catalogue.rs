//! The catalogue: the search form, and the releases that match with their field evidence.

use fieldmark_api::boards::Estimate;
use fieldmark_api::campaigns::{WORSE_LABEL, worse_warning};
use fieldmark_api::releases::{ReleaseRow, Releases, Search, Sort};
use fieldmark_protocol::release::Access;
use maud::{Html, html};

use crate::layout::{Document, PageHost, Section};
use crate::view::{CataloguePage, Site};
use crate::{evidence, identity, text};

mod form;

pub(crate) use form::address;

/// Leaderboards that are shown for one result.
const EVIDENCE_MAX: usize = 2;
/// Tags that are shown for one result.
const TAGS_MAX: usize = 6;
/// The length at which a release's summary was cut from its card.
const SUMMARY_CHARS_MAX: usize = 240;

/// One page of search results. Without a search, it is the front page.
#[must_use]
pub fn catalogue(site: Site, page: &CataloguePage) -> Html {
    let body = html! {
        @if let Some(front) = &page.front {
            (crate::joining::introduction(front))
            h2.catalogue #models { "Models" }
        } @else { h1 { "Models" } }
        (form::form(&page.search))
        @match &page.results {
            Ok(found) => (results(&page.search, &found.for_display())),
            Err(message) => p.banner.bad.typed role="alert" { strong { "Invalid search: " } (message) },
        }
    };
    let title = page.front.as_ref().map_or("Models", |front| &front.network.name);
    Document::fixed(title, PageHost::Site(site, Section::Models), body)
}

fn results(search: &Search, found: &Releases) -> Html {
    let last = search.offset.saturating_add(found.releases.len());
    html! {
        @if found.releases.is_empty() { (empty(search, found)) } @else {
            p.meta role="status" {
                (text::plural(found.total as u64, "result"))
                @if found.total > found.releases.len() { ", showing " (search.offset.saturating_add(1)) "–" (last) }
                @if search.sort == Sort::Field { ". Scores are comparable only within a leaderboard." }
            }
        }
        @if !found.notes.is_empty() { aside.notices.typed { ul { @for note in &found.notes { li { (note) } } } } }
        @if found.groups.is_empty() { (entries(&found.releases, true)) } @else { (groups(found)) }
        @if !found.releases.is_empty() { (paging(search, found)) }
        (evidence::untrusted(&found.untrusted))
        @if let Some(note) = found.unvetted_note() {
            p.note {
                (note) " "
                a href=(address(&Search { include_unvetted: true, ..search.clone() })) { "Include unvetted leaderboards" } "."
            }
        }
    }
}

fn groups(found: &Releases) -> Html {
    let mut rest = found.releases.as_slice();
    let groups = found.groups.iter().map(|group| {
        let rows;
        (rows, rest) = rest.split_at(group.count.min(rest.len()));
        let first = rows.first().and_then(|row| row.evidence.first());
        (first.filter(|_| group.leaderboard.is_some()), rows)
    });
    html! {
        @for (first, rows) in groups {
            section.group {
                @if let Some(board) = first.map(|evidence| &evidence.leaderboard) {
                    h2 { "Leaderboard " a href={ "/challenges/" (board.id) } { (board.name) } }
                    (evidence::about(board))
                } @else { h2 { "No field score" } }
                ul.entries {
                    @for row in rows {
                        li.release {
                            div { h3 { (title(row)) } (description(row, true)) }
                            @if let Some(result) = first.and(row.evidence.first()) { (evidence::summary(result, true)) }
                        }
                    }
                }
            }
        }
    }
}

/// A list of releases with their field evidence.
pub(crate) fn entries(rows: &[ReleaseRow], shows_publisher: bool) -> Html {
    html! {
        @if !rows.is_empty() {
            ul.entries {
                @for row in rows {
                    li.release {
                        div { h2 { (title(row)) } (description(row, shows_publisher)) }
                        div {
                            @for result in row.evidence.iter().take(EVIDENCE_MAX) { (evidence::summary(result, false)) }
                            @if row.evidence.is_empty() { p.evidence.absent { "No field score" } }
                            @if row.evidence.len() > EVIDENCE_MAX {
                                p.meta { a href={ "/models/" (row.id) "#field" } { "All " (row.evidence.len()) " leaderboards" } }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn title(row: &ReleaseRow) -> Html {
    html! {
        a href={ "/models/" (row.id) } { (row.name) wbr; span.version { "@" (row.version) } }
        " " (access_badge(row.access))
        @if row.withdrawn { " " (withdrawn_badge()) }
        (worse_badge(row.worse_than_parent))
    }
}

/// Never shows `held_bytes` or `whole`: holding a restricted release reveals a grant.
fn description(row: &ReleaseRow, shows_publisher: bool) -> Html {
    html! {
        @if shows_publisher { p.meta { (publisher(row)) } }
        (summary(row))
        p.meta {
            @if !row.task.is_empty() { (task_link(&row.task)) " · " }
            (license(row)) " · " (row.runtime) " · " span.nobreak { (text::bytes(row.size_bytes)) } " · "
            (text::day(row.published_at_ms))
            @if let Some(origin) = &row.origin { " · " (origin.relation()) " " (origin.source) }
        }
        (tags(row.tags.get(..TAGS_MAX).unwrap_or(&row.tags)))
    }
}

/// The first paragraph of the card as plain text.
pub(crate) fn summary(row: &ReleaseRow) -> Html {
    let text = fieldmark_card::plain_text(&row.summary);
    let is_cut = row.summary.chars().count() == SUMMARY_CHARS_MAX && !text.ends_with(['.', '…']);
    html! { @if !text.is_empty() { p.summary { (text) @if is_cut { "…" } } } }
}

fn publisher(row: &ReleaseRow) -> Html {
    match &row.publisher {
        Some(publisher) => identity::byline(publisher),
        None => identity::link(&row.author, row.author_name.as_deref()),
    }
}

pub(crate) fn license(row: &ReleaseRow) -> Html {
    html! { @if ["", fieldmark_protocol::card::UNSTATED].contains(&row.license.as_str()) { "no licence stated" } @else { bdi { (row.license) } } }
}

pub(crate) fn task_link(task: &str) -> Html {
    html! { a href={ "/tasks/" (text::query_value(task)) } { bdi { (task) } } }
}

/// Marks a restricted release.
pub(crate) fn access_badge(access: Access) -> Html {
    html! { @if access != Access::Public { span.badge.warn { (access_label(access)) } } }
}

pub(crate) fn access_label(access: Access) -> &'static str {
    match access {
        Access::Public => "public",
        Access::Request => "access on request",
        Access::Feedback => "access for feedback",
    }
}

pub(crate) fn withdrawn_badge() -> Html {
    html! { span.badge.bad { span aria-hidden="true" { "✕" } " withdrawn" } }
}

/// Marks a campaign's result that is significantly worse than its parent; empty for other releases.
pub(crate) fn worse_badge(difference: Option<Estimate>) -> Html {
    html! {
        @if let Some(difference) = difference {
            " "
            span.badge.bad title=(worse_warning("This release", difference)) {
                span aria-hidden="true" { "▼" } " " (WORSE_LABEL)
            }
        }
    }
}

/// Tags as links into the catalogue.
pub(crate) fn tags(tags: &[String]) -> Html {
    html! {
        @if !tags.is_empty() {
            ul.tags aria-label="Tags" {
                @for tag in tags { li { a href={ "/?tag=" (text::query_value(tag)) } { bdi { (tag) } } } }
            }
        }
    }
}

fn empty(search: &Search, found: &Releases) -> Html {
    let conditions = form::conditions(search);
    html! {
        div.empty role="status" {
            @if found.total > 0 {
                p {
                    "This page is past the last of " (text::plural(found.total as u64, "result")) ". "
                    a href=(at_offset(search, 0)) { "Go to the first page" } "."
                }
            } @else if conditions.is_empty() {
                p { "Nothing published yet." }
            } @else {
                p { strong { "No release matches." } " Search again without:" }
                ul.tags { @for (label, without) in &conditions { li { a href=(without) { bdi { (label) } } } } }
            }
            @if found.total == 0 && found.peers == 0 {
                p { "This node has no connected peers, so it may not know all releases." }
            }
        }
    }
}

fn paging(search: &Search, found: &Releases) -> Html {
    let size = search.limit.unwrap_or(CataloguePage::RESULTS_DEFAULT);
    let next = search.offset.saturating_add(found.releases.len());
    html! {
        @if search.offset > 0 || found.more {
            nav.paging aria-label="Result pages" {
                @if search.offset > 0 { a rel="prev" href=(at_offset(search, search.offset.saturating_sub(size))) { "← Previous" } }
                @if found.more { a rel="next" href=(at_offset(search, next)) { "Next →" } }
            }
        }
    }
}

fn at_offset(search: &Search, offset: usize) -> String {
    address(&Search {
        offset,
        ..search.clone()
    })
}
