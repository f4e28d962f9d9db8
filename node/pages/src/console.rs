//! The private console of a node: its frame, the sign-in form, and the parts that its pages share.
//!
//! Pages link to `/console/…`, and [`Frame::render`] moves these links into the visitor's session. All changes are plain forms.

mod company;
mod consent;
mod decisions;
mod operator;
mod vendor;

use fieldmark_api::campaigns::Participant;
use fieldmark_api::series::JoinKind;
use maud::{Html, ToHtml, html};
use serde::Deserialize;

use crate::layout::{self, Document, PageHost};
use crate::{identity, site};
pub use company::{CampaignScores, Inbox, audit, budgets, consents, inbox, production, scores};
pub use decisions::{InvitationPage, invitation, request};
pub use operator::{SeriesProgress, leaderboard, participants, series};
pub use vendor::{access, results};

pub(crate) const STYLE: &str = include_str!("console/style.css");
/// Signs in with the token in a URL's fragment, opens the print dialog, and marks a preview as outdated. Everything else works
/// without it.
const SCRIPT: &str = include_str!("console/script.js");

/// The groups of the navigation, with the path and title of each page.
const NAVIGATION: [(&str, &[(&str, &str)]); 3] = [
    (
        "Company",
        &[
            ("", "Requests"),
            ("consents", "Consents"),
            ("scores", "Your scores"),
            ("budgets", "Budgets"),
            ("production", "Production"),
            ("audit", "Audit log"),
        ],
    ),
    (
        "Vendor",
        &[("access", "Model access"), ("results", "Field results")],
    ),
    ("Operator", &[("participants", "Participants")]),
];

/// Who is signed in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Visitor {
    /// The holder of the console token.
    Owner,
    /// The holder of the read-only token.
    Reader,
    /// The approver of this name.
    Approver(String),
}

/// What a route or a button requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Declining an invitation, and withdrawing a request or a consent.
    Withdraw,
    /// Approving or declining a request.
    Approve,
    /// Joining, accepting licences, and deciding on access to models.
    Manage,
}

impl Visitor {
    /// Whether this visitor has the permission.
    #[must_use]
    pub fn may(&self, permission: Permission) -> bool {
        match permission {
            Permission::Withdraw => *self != Self::Reader,
            Permission::Approve => matches!(self, Self::Approver(_)),
            Permission::Manage => *self == Self::Owner,
        }
    }

    /// The name, if this is an approver.
    #[must_use]
    pub fn approver(&self) -> Option<String> {
        match self {
            Self::Approver(name) => Some(name.clone()),
            _ => None,
        }
    }
}

/// The outcome of an action, which the next page shows. It travels in the URL, so it is never free text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Notice {
    /// The submitted choice did not have the terms that were shown.
    Changed,
    /// The series is open to anyone, and the owner did not accept that.
    Open,
    /// A request or a consent was withdrawn.
    Withdrawn,
}

impl Notice {
    /// The query parameter that shows it.
    #[must_use]
    pub const fn query(self) -> &'static str {
        match self {
            Self::Changed => "notice=changed",
            Self::Open => "notice=open",
            Self::Withdrawn => "notice=withdrawn",
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::Changed => {
                "The choice or the terms changed, so nothing was joined. These are the terms of the current choice."
            }
            Self::Open => "Nothing was joined. To join, first accept that anyone may report.",
            Self::Withdrawn => "Withdrawn. Reports that were not sent are stopped.",
        }
    }
}

/// A page without its frame.
#[derive(Debug)]
pub struct Page {
    /// Its path in the navigation.
    section: &'static str,
    title: String,
    /// The sentence below the title; `None` if the body has its own header.
    lead: Option<Html>,
    notice: Option<Notice>,
    body: Html,
}

impl Page {
    fn new(section: &'static str, title: &str, lead: impl ToHtml, body: Html) -> Self {
        Self {
            section,
            title: title.to_owned(),
            lead: Some(lead.to_html()),
            notice: None,
            body,
        }
    }

    /// The same page with a notice below its title.
    #[must_use]
    pub fn with_notice(self, notice: Option<Notice>) -> Self {
        Self { notice, ..self }
    }
}

/// What surrounds every page of a session.
#[derive(Debug)]
pub struct Frame {
    /// The node's identity.
    pub node: Participant,
    /// Who is signed in.
    pub visitor: Visitor,
    /// The path that replaces `/console` in links and forms.
    pub base: String,
}

impl Frame {
    /// The whole document. Links to public pages that the console lacks become plain text.
    #[must_use]
    pub fn render(&self, page: &Page) -> String {
        let body = html! {
            a.skip href="#main" { "Skip to content" }
            header.sidebar {
                div.node { a.brand href="/console/" { (layout::mark()) "Fieldmark" } p { (party(&self.node)) } }
                nav aria-label="Console" {
                    @for (group, pages) in NAVIGATION {
                        p { (group) }
                        @for (path, title) in pages {
                            a href={ "/console/" (path) } aria-current=[(*path == page.section).then_some("page")] { (title) }
                        }
                    }
                }
                form.visitor method="post" action="/console/sign-out" {
                    span { @match &self.visitor {
                        Visitor::Owner => "Owner",
                        Visitor::Reader => "Read-only",
                        Visitor::Approver(name) => { "Approver " strong { (name) } }
                    } }
                    button #sign-out { "Sign out" }
                }
            }
            main #main {
                @if let Some(lead) = &page.lead { header.title { h1 { bdi { (page.title) } } p { (lead) } } }
                @if let Some(notice) = page.notice { p.banner.screen #notice role="status" { (notice.text()) } }
                (page.body)
            }
        };
        let page =
            document(&page.title, &body).replace("action=\"/console", &format!("action=\"{}", self.base));
        site::replace_links(&page, |path| {
            let is_leaderboard = path
                .strip_prefix("/challenges/")
                .is_some_and(|id| !id.contains('/'));
            let path = path.strip_prefix("/console").or(is_leaderboard.then_some(path))?;
            Some(format!("{}{path}", self.base))
        })
    }
}

/// The sign-in form, which leads to the page `next`. It says nothing about the node.
#[must_use]
pub fn sign_in(next: &str, error: Option<&str>) -> String {
    let body = html! {
        main.sign-in #main {
            span.brand { (layout::mark()) "Fieldmark" }
            form.panel method="post" action="/console/sign-in" {
                h1 { "Sign in to the console" }
                @if let Some(error) = error { p.banner.bad role="alert" { (error) } }
                input type="hidden" name="next" value=(next);
                label { "Token" input #token type="password" name="token" autocomplete="current-password" required autofocus; }
                button.primary #sign-in { "Sign in" }
            }
            p.note {
                "Approvers get their token from the node's administrator. On the node's machine, "
                code.nobreak { "fieldmark console" } " signs you in as its owner."
            }
        }
    };
    document("Sign in", &body)
}

/// Why a page cannot be shown, or a change was not made.
#[must_use]
pub fn failure(title: &str, message: &str) -> Page {
    let body = html! { p.banner.bad.sentence role="alert" { (message) } p { a href="/console/" { "Back to the requests" } } };
    Page::new("failure", title, "", body)
}

/// The console's `Content-Security-Policy`: nothing loads, forms go only to the console, and no page can frame it.
#[must_use]
pub fn content_security_policy() -> String {
    let [shared, own, script] = [layout::STYLE, STYLE, SCRIPT].map(layout::csp_hash);
    format!(
        "default-src 'none'; style-src 'sha256-{shared}' 'sha256-{own}'; script-src 'sha256-{script}'; img-src data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    )
}

fn document(title: &str, body: &Html) -> String {
    Document::fixed(
        title,
        PageHost::Console,
        html! { (body) script { (Html::from_already_escaped_const(SCRIPT)) } },
    )
    .into_string()
}

/// A name with its fingerprint.
fn party(party: &Participant) -> Html {
    identity::link(&party.identity, party.name.as_deref())
}

/// A state, in the colour of its meaning.
fn badge(state: &str) -> Html {
    let class = match state {
        "approved" | "granted" | "redeemed" | "reported" | "trusted" | "counted" | "uploaded"
        | "finished" => "good",
        "waiting for approval" | "requested" | "not reported" | "not trusted" | "skipped" | "stopped" => {
            "warn"
        }
        "failed" | "declined" | "denied" | "aborted" | "removed" => "bad",
        "open" | "gathering" | "training" => "live",
        _ => "",
    };
    html! { span class={ "badge " (class) } { (state) } }
}

/// What a kind of series is called.
fn kind_name(kind: JoinKind) -> &'static str {
    match kind {
        JoinKind::Feedback => "Feedback series",
        JoinKind::Campaign => "Campaign",
        JoinKind::Challenge => "Challenge",
    }
}

/// A table whose rows become cards on a narrow screen, or the text `empty`.
fn table<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [Html; N]>, empty: &str) -> Html {
    let rows = Vec::from_iter(rows);
    html! {
        @if !rows.is_empty() {
            table.rows {
                thead { tr { @for title in header { th scope="col" { (title) } } } }
                tbody { @for row in &rows { tr { @for (title, cell) in header.iter().zip(row) { td data-label=(title) { div { (cell) } } } } } }
            }
        } @else if !empty.is_empty() { p.empty { (empty) } }
    }
}

/// Key figures, each with its label.
fn figures(all: &[(&str, Html)]) -> Html {
    html! { dl.stats { @for (label, value) in all { div { dt { (label) } dd { (value) } } } } }
}
