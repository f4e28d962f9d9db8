//! Issues: the list on a model's page, and an issue's own page with its comments.

use fieldmark_card::markdown;
use fieldmark_protocol::issue::Environment;
use maud::{Markup, html};

use crate::identity::Identities;
use crate::layout::{Document, PageHost, Region, Section};
use crate::text;
use crate::view::{CommentEntry, Hidden, IssueEntry, IssueList, IssuePage, Site};

/// The issues of a model as a section of its page.
pub(crate) fn section(list: &IssueList, identities: &Identities) -> Markup {
    let (open, closed): (Vec<_>, Vec<_>) = list.issues.iter().partition(|issue| issue.open);
    let rows =
        |issues: &[&IssueEntry]| html! { ul.issues { @for issue in issues { (row(issue, identities)) } } };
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

fn row(issue: &IssueEntry, identities: &Identities) -> Markup {
    html! {
        li {
            (badge(issue.open)) " "
            a href={ "/issues/" (issue.id) } { bdi { (issue.title) } }
            p.meta {
                (text::day(issue.created_at_ms)) " · on " (issue.version)
                @if let Some(slice) = &issue.slice { " · slice " (slice) }
                " · by " (identities.author(&issue.author))
            }
        }
    }
}

fn badge(open: bool) -> Markup {
    html! { @if open { span.badge.live { "open" } } @else { span.badge.good { "closed" } } }
}

/// What a flood was cut down by.
fn hidden(hidden: &[Hidden], what: &str, identities: &Identities) -> Markup {
    html! {
        @for one in hidden {
            p.note.collapsed {
                (text::plural(u64::try_from(one.count).unwrap_or(u64::MAX), what)) " more by "
                (identities.author(&one.author)) " collapsed: only the newest from each identity are shown."
            }
        }
    }
}

/// The page of one issue.
#[must_use]
pub fn issue(site: Site, page: &IssuePage, identities: &Identities) -> Markup {
    let issue = &page.issue;
    let body = html! {
        p.eyebrow {
            "Issue on " a href={ "/models/" (page.release) } { (text::reference(&page.reference)) } " " (badge(issue.open))
        }
        h1 { bdi { (issue.title) } }
        p.meta {
            "Reported by " (identities.author(&issue.author)) " · opened " (text::time(issue.created_at_ms))
            @if let Some(change) = &page.change {
                " · " @if issue.open { "reopened by " } @else { "closed by " }
                (identities.author(&change.by)) " on " (text::time(change.at_ms))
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
        live: Some(&format!("/models/{}/live", page.release)),
        body,
    }
    .render()
}

fn facts(page: &IssuePage) -> Markup {
    let told = |environment: &Environment| {
        environment
            .values()
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name, value.to_owned()))
            .collect::<Vec<_>>()
    };
    html! {
        dl.facts {
            div { dt { "Release" } dd { (text::reference(&page.reference)) } }
            @if let Some(slice) = &page.issue.slice { div { dt { "Slice" } dd { (slice) } } }
            @if let Some(environment) = &page.environment {
                @for (name, value) in told(environment) { div { dt { (name) } dd { (value) } } }
            }
            div.wide { dt { "Issue record" } dd { code.hash { (page.issue.id) } } }
        }
    }
}

fn comments(page: &IssuePage, identities: &Identities) -> Markup {
    Region::new("comments", "Comments").around(html! {
        @if page.comments.is_empty() { p.note { "No comments." } }
        ol.comments { @for comment in &page.comments { (entry(comment, identities)) } }
        (hidden(&page.hidden, "comment", identities))
    })
}

fn entry(comment: &CommentEntry, identities: &Identities) -> Markup {
    html! {
        li {
            p.meta {
                (text::time(comment.created_at_ms)) " · " (identities.author(&comment.author))
                @if let Some(opens) = comment.opens {
                    " · " @if opens { "reopened this" } @else { "closed this" }
                }
            }
            @if !comment.body.is_empty() { (markdown(&comment.body)) }
        }
    }
}
