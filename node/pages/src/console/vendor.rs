//! A vendor's pages: access to its restricted models, and their field results.

use fieldmark_api::access::{AccessRow, GRANT_DAYS, GRANT_DAYS_MAX, Standing};
use fieldmark_api::marketplace::ModelOverview;
use maud::{Html, ToHtml as _, html};

use super::{Page, Permission, Visitor, badge, table};
use crate::{Identities, evidence, model, text};

/// The requests and grants for this node's models.
#[must_use]
pub fn access(all: &[AccessRow], identities: &Identities, visitor: &Visitor) -> Page {
    let can_decide = visitor.may(Permission::Manage);
    let customer = |row: &AccessRow| identities.byline(row.customer, row.customer_name.as_deref());
    let decided = all.iter().filter(|row| !row.decisions.is_empty()).map(|row| {
        let (state, until_ms) = match row.standing {
            Standing::Granted { until_ms } => ("granted", Some(until_ms)),
            Standing::LicenseNotAccepted { until_ms } => ("licence not accepted", Some(until_ms)),
            Standing::Requested => ("requested", None),
            Standing::Denied => ("denied", None),
            _ => ("ended", None),
        };
        [
            row.model.to_html(),
            html! { (customer(row)) @if row.agreed_until_ms.is_some() { small { "May use it in challenges, whose companies then get access" } } },
            html! { (badge(state)) @if let Some(at_ms) = until_ms { small { "until " (text::time(at_ms)) } } },
            html! { @if can_decide && until_ms.is_some() {
                details.confirm { summary { "Revoke…" } (form(row, "revoke", &html! { button.danger { "Revoke access" } })) }
            } },
        ]
    });
    let body = html! {
        section #pending {
            h2 { "Waiting for a decision" }
            @for row in all.iter().filter(|row| row.pending) { (pending(row, &customer(row), can_decide)) }
            @if !all.iter().any(|row| row.pending) { p.empty { "Nobody is waiting for access." } }
        }
        section #decided { h2 { "Decided" } (table(["Model", "Customer", "Access", "Action"], decided, "No access has been granted or denied.")) }
    };
    let lead = "Who may download your restricted models. Names are not verified, so compare fingerprints. Revoking does not remove downloaded files.";
    Page::new("access", "Model access", lead, body)
}

fn pending(row: &AccessRow, customer: &Html, can_decide: bool) -> Html {
    let grant = html! {
        @if let Some(name) = &row.for_challenge { input type="hidden" name="for_challenge" value=(name); }
        label { "Days" input type="number" name="days" value=(GRANT_DAYS) min="1" max=(GRANT_DAYS_MAX) required; }
        button.primary.grant { "Grant access" }
    };
    let deny = html! { label { "Reason (sent to them)" input type="text" name="reason" maxlength="250"; } button.danger.deny { "Deny" } };
    html! {
        div.panel {
            header { h3 { (row.model) } @if let Some(request) = row.requests.last() { span.meta { (text::time(request.at_ms)) } } }
            p { "Requested by " (customer) }
            @for request in row.requests.iter().filter(|request| !request.message.is_empty()) { blockquote.about { (request.message) } }
            @if let Some(agreement) = row.agreement() { p.banner { (agreement) } }
            @if can_decide { div.alternatives { (form(row, "grant", &grant)) (form(row, "deny", &deny)) } }
        }
    }
}

fn form(row: &AccessRow, action: &str, fields: &Html) -> Html {
    html! {
        form.actions method="post" action={ "/console/access/" (row.customer) "/" (action) } {
            input type="hidden" name="model" value=(row.model);
            (fields)
        }
    }
}

/// The field results of some of this node's releases, out of `model_count` models.
#[must_use]
pub fn results(releases: &[ModelOverview], model_count: usize) -> Page {
    let body = html! {
        @for overview in releases {
            @let row = &overview.release.row;
            section.panel {
                header { h2 { (row.name) span.version { "@" (row.version) } } span.meta { "Published " (text::day(row.published_at_ms)) } }
                @if overview.results.is_empty() { p.note { "No committee that this node trusts has released a score for this version." } }
                @for result in &overview.results { (model::results::leaderboard(result, true)) }
                (evidence::untrusted(&overview.untrusted))
                @if !overview.open_challenges.is_empty() { h3.step { "Being measured" } (evidence::open_challenges(&overview.open_challenges)) }
                @if overview.versions.len() > 1 {
                    ul.tags aria-label="Versions" { @for other in &overview.versions { li { a href={ "/console/results?model=" (other.id) } { (other.version) } } } }
                }
            }
        }
        @if releases.is_empty() { p.empty { "This node has published no models." } }
        @else if releases.len() < model_count { p.note { "Showing " (releases.len()) " of " (model_count) " models." } }
    };
    Page::new(
        "results",
        "Field results",
        "How your models perform on companies' data, with 95% confidence intervals.",
        body,
    )
}
