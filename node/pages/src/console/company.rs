//! A company's lists: requests and invitations, consents, budgets, production results and the audit log.

use fieldmark_api::approvals::{ApprovalRequest, ApprovalState};
use fieldmark_api::audit::{AuditEntry, AuditPage};
use fieldmark_api::budgets::{BudgetView, Budgets, format_epsilon};
use fieldmark_api::challenges::{OwnContribution, OwnScore, OwnScores};
use fieldmark_api::consents::ConsentRow;
use fieldmark_api::health::HealthProblem;
use fieldmark_api::invites::Invitation;
use fieldmark_api::persons::Period;
use fieldmark_api::series::JoinKind;
use fieldmark_api::traffic::TrafficReport;
use fieldmark_protocol::{PublicKey, RecordId};
use maud::{Html, ToHtml as _, html};

use super::{Page, Permission, Visitor, badge, consent, figures, kind_name, party, table};
use crate::{identity, text, traffic};

/// What the first page shows.
#[derive(Debug)]
pub struct Inbox {
    /// The node's health problems.
    pub health: Vec<HealthProblem>,
    /// Requests for approval, in every state.
    pub requests: Vec<ApprovalRequest>,
    /// Invitations without a decision or a waiting request.
    pub invitations: Vec<Invitation>,
    /// Invitations that were declined.
    pub declined: Vec<Invitation>,
    /// The Challenge records of windows that have not opened yet, each with its opening time in Unix milliseconds.
    pub upcoming: Vec<(RecordId, u64)>,
    /// Number of consents in force.
    pub consents: usize,
    /// Number of pending requests for this node's models.
    pub access_requests: usize,
}

/// The first page: everything that waits for a decision.
#[must_use]
pub fn inbox(inbox: &Inbox) -> Page {
    let (waiting, earlier): (Vec<_>, Vec<_>) = inbox
        .requests
        .iter()
        .partition(|request| request.state == ApprovalState::Waiting);
    let counts = [
        ("Waiting for approval", "#waiting", waiting.len()),
        ("Invitations", "#invitations", inbox.invitations.len()),
        ("Consents", "/console/consents", inbox.consents),
        ("Model access requests", "/console/access", inbox.access_requests),
    ];
    let body = html! {
        (figures(&counts.map(|(label, path, count)| (label, html! { a href=(path) aria-label={ (label) ": " (count) } { (count) } }))))
        @if !inbox.health.is_empty() { section #health { h2 { "Node health" } (problems(&inbox.health)) } }
        section #waiting { h2 { "Waiting for approval" } (requests(&waiting)) }
        section #invitations { h2 { "Invitations" } (invitations(&inbox.invitations, &inbox.upcoming)) }
        @if !earlier.is_empty() { section #earlier { h2 { "Earlier requests" } (requests(&earlier)) } }
        @if !inbox.declined.is_empty() { section #declined { h2 { "Declined invitations" } (invitations(&inbox.declined, &inbox.upcoming)) } }
    };
    Page::new(
        "",
        "Requests",
        "Open a request or an invitation to read its consent form.",
        body,
    )
}

fn problems(all: &[HealthProblem]) -> Html {
    let rows = all.iter().map(|one| {
        let remedy = html! {
            @for (part, is_code) in one.remedy.split('`').zip([false, true].into_iter().cycle()) {
                @if is_code { code { (part) } } @else { (part) }
            }
        };
        [one.condition.to_html(), one.detail.to_html(), remedy]
    });
    table(["Condition", "Problem", "Remedy"], rows, "")
}

fn requests(all: &[&ApprovalRequest]) -> Html {
    let rows = all.iter().map(|request| {
        let (form, preview) = (&request.form, &request.form.preview);
        let at_ms = request.decisions.last().map_or(request.requested_at_ms, |last| last.at_ms);
        [
            html! { a href={ "/console/requests/" (request.id) } { (preview.name) } small { (kind_name(request.terms.kind)) } },
            identity::link(&form.operator, form.operator_name.as_deref()),
            request.terms.data.name.to_html(),
            html! { "ε = " (format_epsilon(preview.reveals.epsilon)) small { "per " (consent::unit(preview)) } },
            html! { (badge(request.state.name())) small { (text::time(at_ms)) } },
        ]
    });
    table(
        ["Name", "Operator", "Data", "Privacy cost", "Status"],
        rows,
        "No request is waiting for an approver.",
    )
}

fn invitations(all: &[Invitation], upcoming: &[(RecordId, u64)]) -> Html {
    let rows = all.iter().map(|one| [
        html! {
            a href={ "/console/invitations/" (one.series) } { (one.name) } small { (kind_name(one.terms.kind)) }
            @if let Some((_, at_ms)) = upcoming.iter().find(|(record, _)| *record == one.record) { small { "Opens on " (text::time(*at_ms)) } }
        },
        party(&one.operator),
        html! { "ε = " (format_epsilon(one.terms.epsilon)) small { "per " (one.terms.unit) } },
        text::time(one.terms.closes_at_ms),
    ]);
    table(
        ["Name", "Operator", "Privacy cost", "Closes"],
        rows,
        "There are no open invitations.",
    )
}

/// The consents in force, each with the status of its latest report.
#[must_use]
pub fn consents(all: &[(ConsentRow, Option<OwnContribution>)], visitor: &Visitor) -> Page {
    let rows = all.iter().map(|(consent, report)| [
        html! {
            a href=[(consent.kind == JoinKind::Challenge && !consent.follows).then(|| format!("/challenges/{}", consent.series))] { (consent.name) }
            small { (kind_name(consent.kind)) @if consent.follows && consent.blocked.is_none() { ", ongoing" } }
            @if consent.blocked.is_some() { (badge("stopped")) }
        },
        html! { (consent.dataset) small { (consent.mode.name()) " mode" } },
        html! {
            span.nobreak { "ε = " (format_epsilon(consent.epsilon_spent)) @if let Some(budget) = consent.budget { " of " (format_epsilon(budget)) } }
            small { (text::plural(consent.windows_joined, "report")) }
        },
        html! {
            @if let Some(report) = report { (badge(if report.state == "outbox" { "waiting to send" } else { report.state.as_str() })) small { (report.detail) } } @else { "None yet" }
            @if let Some(site) = report.as_ref().and_then(|report| report.site.as_ref()) {
                small { "Your row on the leaderboard: " strong { (site.name) } ". The leaderboard does not name you." }
                @if let Some(warning) = site.warning() { small role="alert" { strong { "Warning: " } (warning) } }
            }
            @if let Some(window) = consent.skipped.last() { small { "Skipped " (window.name) ": " (window.reason) } }
            @if let Some(reason) = &consent.blocked { small { (reason) } }
        },
        html! {
            @let is_sent = report.as_ref().is_some_and(|report| matches!(report.state.as_str(), "uploaded" | "counted"));
            @if visitor.may(Permission::Withdraw) && (consent.follows || !is_sent) {
                details.confirm {
                    summary { "Withdraw…" }
                    form method="post" action={ "/console/consents/" (consent.series) "/withdraw" } { button.danger { "Withdraw consent" } }
                }
            }
        },
    ]);
    let body = table(
        ["Name", "Data", "Spent", "Latest report", "Action"],
        rows,
        "This node reports to nothing.",
    );
    let lead = "What this node has agreed to report to. Withdrawing stops every unsent report; one that was sent cannot be recalled.";
    Page::new("consents", "Consents", lead, body)
}

/// This node's exact scores of a campaign's candidate.
#[derive(Debug)]
pub struct CampaignScores {
    /// Name of the campaign.
    pub name: String,
    /// How the candidate compares with its parent.
    pub summary: String,
}

/// This node's latest scores in each series, beside those of the other contributors, and its scores in campaigns.
#[must_use]
pub fn scores(all: &[OwnScores], campaigns: &[CampaignScores]) -> Page {
    let cells = |row: &OwnScore| row.cells().map(|cell| html! { bdi { (cell) } });
    let body = html! {
        @for window in all {
            h2 { a href={ "/challenges/" (window.challenge) } { bdi { (window.name) } } }
            @for warning in &window.warnings { p.banner.warn { bdi { (warning) } } }
            p { (window.summary()) }
            @let highlights = window.highlights();
            (table(OwnScores::HEADER, highlights.iter().copied().map(cells), ""))
            @if highlights.len() < window.scores.len() {
                details { summary { "All scores" } (table(OwnScores::HEADER, window.scores.iter().map(cells), "")) }
            }
        }
        @for campaign in campaigns { h2 { bdi { (campaign.name) } } p { bdi { (campaign.summary) } } }
        @if all.is_empty() && campaigns.is_empty() { p.empty { "Scores appear here once a result includes a report of this node." } }
    };
    let lead = "Your exact scores beside those of the other contributors, with 95% confidence intervals. They stay on this node and cost no privacy budget.";
    Page::new("scores", "Your scores", lead, body)
}

/// The privacy budgets.
#[must_use]
pub fn budgets(all: &Budgets) -> Page {
    let body = html! {
        @if all.needs_reconciling {
            p.banner role="alert" { "This node was restored, and sends no reports until you run " code { "fieldmark budget reconcile" } "." }
        }
        @for one in all.organisation.iter().chain(&all.budgets) { (budget(one)) }
        @if all.budgets.is_empty() { p.empty { "No data is registered, so nothing has been spent." } }
    };
    let lead = "A budget limits what all reports together can reveal about one person or record. Costs in ε do not add up linearly, \
        so the percentage shows how much is used.";
    Page::new("budgets", "Privacy budgets", lead, body)
}

fn budget(budget: &BudgetView) -> Html {
    let persons = budget.population.as_ref();
    html! {
        section.panel {
            header {
                h2 { @if budget.source.is_empty() { "Whole organisation" } @else { (budget.source) } }
                span {
                    strong { (text::percent(budget.part_used)) } " used, " (text::percent((1.0 - budget.part_used).max(0.0))) " left"
                    @if persons.is_some() { " for the person who has spent most" }
                }
            }
            progress value=(budget.part_used) aria-label="Fraction of the budget that is used" {}
            dl.facts {
                div { dt { "Spent" } dd { "ε = " (format_epsilon(budget.epsilon_composed)) " in " (text::plural(budget.charges as u64, "charge")) } }
                div {
                    dt { "Limit" @if persons.is_some() { " for each person" } }
                    dd { "ε = " (budget.epsilon_limit) (Period::suffix(persons.and_then(|persons| persons.period))) ", δ = " (text::power(budget.delta)) }
                }
                @if !budget.datasets.is_empty() { div { dt { "Datasets" } dd { (budget.datasets.join(", ")) } } }
                @if let Some(persons) = persons {
                    div { dt { "Persons charged" } dd { (text::count(persons.persons)) } }
                    div { dt { "Median person" } dd { "ε = " (format_epsilon(persons.epsilon_median)) } }
                    @if persons.epsilon_latest > 0.0 {
                        div { dt { "Cannot afford another task" } dd { (text::plural(persons.exhausted, "person")) ", at ε = " (format_epsilon(persons.epsilon_latest)) } }
                    }
                    @if persons.above_limit > 0 { div { dt { "Persons above the limit" } dd { (text::count(persons.above_limit)) } } }
                }
                @if let Some(population) = &budget.joined { div { dt { "Now charged to" } dd { (population) } } }
            }
        }
    }
}

/// The active alerts, and the report on production traffic.
#[must_use]
pub fn production(report: &TrafficReport) -> Page {
    let alerts = report.models.iter().flat_map(|model| &model.alerts).map(|alert| {
        [
            alert.model.to_html(),
            html! { span.badge.bad { (alert.signal.name()) } },
            alert.message.to_html(),
            text::time(alert.raised_at_ms),
        ]
    });
    let body = html! {
        section #alerts { h2 { "Alerts" } (table(["Model", "Signal", "Change", "Raised"], alerts, "No alert is active.")) }
        section { h2 { "Results" } (traffic::sections(report)) }
        p.note { "For another metric or positive class, run " code { "fieldmark feedback show" } " with " code { "--metric" } " or " code { "--positive" } "." }
    };
    Page::new(
        "production",
        "Production",
        "Exact results on your own traffic, without privacy noise. No other node sees them.",
        body,
    )
}

/// A page of the audit log, newest first. `older` and `newer` are the positions before which the adjacent pages end.
#[must_use]
pub fn audit(page: &AuditPage, older: Option<u64>, newer: Option<u64>) -> Page {
    let body = html! {
        @if let Some(broken) = &page.chain.broken {
            p.banner.bad role="alert" { "The hash chain is broken at entry " (broken.seq) ": " (broken.detail) }
        } @else {
            p.note { "The hash chain of these entries is intact. " code { "fieldmark audit --verify" } " checks the whole log." }
        }
        (table(["Time", "Action", "Event", "By"], page.entries.iter().rev().map(audit_row), "There are no entries here."))
        nav.paging aria-label="Pages of the log" {
            @if let Some(before) = newer { a rel="prev" href={ "/console/audit?before=" (before) } { "Newer" } }
            @if let Some(before) = older { a rel="next" href={ "/console/audit?before=" (before) } { "Older" } }
        }
    };
    Page::new(
        "audit",
        "Audit log",
        "What left this node, who decided it, and every change to trust, policy and budgets.",
        body,
    )
}

fn audit_row(entry: &AuditEntry) -> [Html; 4] {
    let parties = entry.to.iter().map(|to| {
        to.parse::<PublicKey>()
            .map_or_else(|_| to.clone(), |key| key.fingerprint())
    });
    let details = [
        entry.dataset.as_ref().map(|name| format!("dataset {name}")),
        entry
            .epsilon
            .map(|epsilon| format!("ε = {}", format_epsilon(epsilon))),
        entry.mode.map(|mode| format!("{} mode", mode.name())),
        entry.isolation.map(|level| format!("isolation {level}")),
        (!entry.to.is_empty()).then(|| Vec::from_iter(parties).join(", ")),
    ];
    [
        html! { (text::time(entry.at_ms)) small { "Entry " (entry.seq) } },
        badge(&entry.action),
        html! { (entry.what) small { (Vec::from_iter(details.into_iter().flatten()).join(" · ")) } },
        entry.user.as_ref().unwrap_or(&entry.cause).to_html(),
    ]
}
