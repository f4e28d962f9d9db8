//! Issues: the list on a model's page, and an issue's own page with its comments.

use fieldmark_api::issues::{CollapsedRow, CommentRow, IssueDetail, IssueRow};
use fieldmark_card::markdown;
use fieldmark_protocol::issue::Environment;
use maud::{Html, html};

use crate::identity::Identities;
use crate::layout::{Document, PageHost, Region, Section};
use crate::text;
use crate::view::{IssueList, Site};

/// The issues of a model as a section of its page.
pub(crate) fn section(list: &IssueList, identities: &Identities) -> Html {
    let (open, closed): (Vec<_>, Vec<_>) = list.issues.iter().partition(|issue| issue.open);
    let rows =
        |issues: &[&IssueRow]| html! { ul.issues { @for issue in issues { (row(issue, identities)) } } };
    Region::new("issues", "Issues").around(html! {
        @if list.issues.is_empty() { p.note { "No issues have been reported for this model." } }
        @else {
            p.meta { (open.len()) " open, " (closed.len()) " closed" }
            @if !open.is_empty() { (rows(&open)) }
            @if !closed.is_empty() { details { summary { "Closed issues" } (rows(&closed)) } }
        }
        (hidden(&list.hidden, "issue", identities))
        p.note { "Report one with " code.typed { "fieldmark issue open " (list.reference) " --title … --body …" } "." }
    })
}

fn row(issue: &IssueRow, identities: &Identities) -> Html {
    html! {
        li {
            (badge(issue.open)) " "
            a href={ "/issues/" (issue.id) } { bdi { (issue.title) } }
            p.meta {
                (text::day(issue.created_at_ms)) " · on " (issue.version)
                @if let Some(slice) = &issue.slice { " · slice " (slice) }
                " · by " (identities.byline(issue.author, issue.author_name.as_deref()))
            }
        }
    }
}

fn badge(open: bool) -> Html {
    html! { @if open { span.badge.live { "open" } } @else { span.badge.good { "closed" } } }
}

/// What a flood was cut down by.
fn hidden(hidden: &[CollapsedRow], what: &str, identities: &Identities) -> Html {
    html! {
        @for one in hidden {
            p.note.collapsed {
                (text::plural(u64::try_from(one.count).unwrap_or(u64::MAX), what)) " more by "
                (identities.byline(one.author, one.author_name.as_deref())) " collapsed: only the newest from each identity are shown."
            }
        }
    }
}

/// The page of one issue.
#[must_use]
pub fn issue(site: Site, page: &IssueDetail, identities: &Identities) -> Html {
    let issue = &page.row;
    let body = html! {
        p.eyebrow {
            "Issue on " a href={ "/models/" (issue.release) } { (release(&page.row)) } " " (badge(issue.open))
        }
        h1 { bdi { (issue.title) } }
        p.meta {
            "Reported by " (identities.byline(issue.author, issue.author_name.as_deref())) " · opened " (text::time(issue.created_at_ms))
            @if let Some(change) = &issue.changed {
                " · " @if issue.open { "reopened by " } @else { "closed by " }
                (identities.byline(change.by, change.by_name.as_deref())) " on " (text::time(change.at_ms))
            }
        }
        @if !page.body.is_empty() { (markdown(&page.body)) }
        (facts(page))
        (comments(page, identities))
    };
    Document {
        title: &issue.title,
        host: PageHost::Site(site, Section::Models),
        refreshes: false,
        live: Some(&format!("/models/{}/live", issue.release)),
        body,
    }
    .render()
}

fn release(issue: &IssueRow) -> Html {
    text::reference(&format!("{}@{}", issue.model, issue.version))
}

fn facts(page: &IssueDetail) -> Html {
    let value = |name: &str| page.environment.as_ref()?.get(&name.replace(' ', "_"));
    let names = Environment::default().values().map(|(name, _)| name);
    html! {
        dl.facts {
            div { dt { "Release" } dd { (release(&page.row)) } }
            @if let Some(slice) = &page.row.slice { div { dt { "Slice" } dd { (slice) } } }
            @for name in names {
                @if let Some(value) = value(name) { div { dt { (name) } dd { (value) } } }
            }
            div.wide { dt { "Issue record" } dd { code.hash { (page.row.id) } } }
        }
    }
}

fn comments(page: &IssueDetail, identities: &Identities) -> Html {
    Region::new("comments", "Comments").around(html! {
        @if page.comments.is_empty() { p.note { "No comments." } }
        ol.comments { @for comment in &page.comments { (entry(comment, identities)) } }
        (hidden(&page.collapsed, "comment", identities))
    })
}

fn entry(comment: &CommentRow, identities: &Identities) -> Html {
    html! {
        li {
            p.meta {
                (text::time(comment.created_at_ms)) " · " (identities.byline(comment.author, comment.author_name.as_deref()))
                @if let Some(action) = &comment.action { " · " (action) " this" }
            }
            @if !comment.body.is_empty() { (markdown(&comment.body)) }
        }
    }
}
