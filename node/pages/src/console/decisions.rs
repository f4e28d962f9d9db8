//! The pages of a request and of an invitation: the consent form, who decided on it, and the forms for deciding.

use fieldmark_api::access::{RequestTerms, Standing};
use fieldmark_api::approvals::{
    ApprovalDecision, ApprovalRequest, ApprovalState, ApprovalTerms, ConsentForm,
};
use fieldmark_api::challenges::Mode;
use fieldmark_api::invites::Invitation;
use fieldmark_api::series::JoinKind;
use maud::{Html, html};

use super::{Frame, Page, Permission, badge, consent, kind_name, party};
use crate::text;

/// An invitation, previewed with the chosen data.
#[derive(Debug)]
pub struct InvitationPage {
    /// The invitation.
    pub invitation: Invitation,
    /// Its preview.
    pub form: ConsentForm,
    /// The terms of joining; absent until the data is chosen.
    pub terms: Option<ApprovalTerms>,
    /// Why the node would not join.
    pub refusal: Option<String>,
    /// Names of the registered datasets.
    pub datasets: Vec<String>,
    /// The chosen one. In a feedback series, an empty name chooses the served requests.
    pub dataset: String,
    /// Names of the node's populations.
    pub populations: Vec<String>,
    /// The one chosen for a feedback series, [`Self::NO_POPULATION`], or empty for the default.
    pub population: String,
    /// Whether the owner has accepted that anyone may report.
    pub accepts_open: bool,
    /// The restricted models that this node may not download yet, each with its licence text.
    pub licenses: Vec<(RequestTerms, Option<String>)>,
    /// Whether joining only files a request.
    pub needs_approval: bool,
    /// Who declined it, and when.
    pub declined: Option<ApprovalDecision>,
}

impl InvitationPage {
    /// The choice to count every request separately. It is not a valid name.
    pub const NO_POPULATION: &str = "(none)";
}

/// A request for approval.
#[must_use]
pub fn request(request: &ApprovalRequest, frame: &Frame) -> Page {
    let is_waiting = request.state == ApprovalState::Waiting;
    let can_approve = is_waiting && frame.visitor.may(Permission::Approve);
    let can_withdraw = request.can_withdraw && frame.visitor.may(Permission::Withdraw);
    let path = format!("/console/requests/{}", request.id);
    let body = html! {
        @if request.state == ApprovalState::Failed { p.banner.bad role="alert" { "The request was approved, but joining failed: " (request.detail) } }
        @else if !is_waiting { p.meta { "This form shows trust and budgets as they were when approval was requested." } }
        (consent::form(&request.form, request.terms.kind, Some(&request.terms)))
        section.panel #decision {
            header { h2 { "Decision" } (badge(request.state.name())) }
            ol.timeline {
                // The same terms can be requested again after a decision.
                @for one in request.decisions.iter().filter(|one| one.at_ms < request.requested_at_ms) { li.none { "Earlier request: " (decision(one)) } }
                li {
                    @if request.decisions.iter().any(|one| one.at_ms < request.requested_at_ms) { strong { "Requested again" } } @else { "Requested" }
                    @if let Some(user) = &request.requested_by { " by " bdi { (user) } } " on " (text::time(request.requested_at_ms))
                }
                @for one in request.decisions.iter().filter(|one| one.at_ms >= request.requested_at_ms) { li { (decision(one)) } }
                @if let Some(at_ms) = request.expires_at_ms.filter(|_| is_waiting) { li.none { "Expires on " (text::time(at_ms)) } }
            }
            @if !request.detail.is_empty() { p.sentence { (request.detail) } }
            p.meta { "An approval covers exactly these terms, and any change needs a new one. Their digest is " code.hash { (request.digest) } }
            @if can_approve || can_withdraw {
                form method="post" action={ (path) "/withdraw" } {
                    input type="hidden" name="digest" value=(request.digest);
                    // In a one-line field, Enter would approve.
                    label { "Reason (optional; it stays on this node)" textarea #reason name="reason" rows="2" maxlength="500" {} }
                    div.actions {
                        @if can_approve {
                            button.primary #approve value="approve" formaction={ (path) "/approve" } { "Approve these terms" }
                            button.danger #decline formaction={ (path) "/decline" } { "Decline" }
                        } @else {
                            details.confirm {
                                summary { "Withdraw…" }
                                button.danger #withdraw { @if is_waiting { "Withdraw the request" } @else { "Withdraw consent" } }
                            }
                        }
                    }
                }
            }
            @if is_waiting && !can_approve { p.note.screen { "Only an approver can approve. Send them this page's address; it asks for their token." } }
        }
    };
    page(
        frame,
        &request.form,
        request.terms.kind,
        request.state.name(),
        &body,
    )
}

/// An invitation.
#[must_use]
pub fn invitation(shown: &InvitationPage, frame: &Frame) -> Page {
    let (invitation, can_manage) = (&shown.invitation, frame.visitor.may(Permission::Manage));
    let path = format!("/console/invitations/{}", invitation.series);
    let state = if shown.declined.is_some() {
        "declined"
    } else {
        "open"
    };
    let terms = shown
        .terms
        .as_ref()
        .filter(|_| can_manage && shown.refusal.is_none());
    let body = html! {
        @if can_manage { (choice(shown, &path)) }
        @if let Some(refusal) = &shown.refusal { p.banner.bad role="alert" { strong { "This node cannot join: " } (refusal) } }
        @for (model, license) in &shown.licenses {
            section.panel {
                header { h2 { (model.label) " is a restricted model" } @if model.standing == Standing::Requested { (badge("requested")) } }
                @if let Some(license) = license {
                    pre.license tabindex="0" { (license) }
                    @if can_manage && model.standing != Standing::Requested {
                        form.actions method="post" action={ (path) "/license" } {
                            button name="model" value=(model.release) { "Accept the licence and request access" }
                        }
                    }
                } @else { p { "Its licence could not be fetched. Reload this page when the vendor's node is online." } }
            }
        }
        (consent::form(&shown.form, invitation.terms.kind, shown.terms.as_ref()))
        section.panel #decision {
            header { h2 { "Decision" } (badge(state)) }
            ol.timeline {
                @if let Some(declined) = &shown.declined { li { (decision(declined)) } }
                li.none { "Closes on " (text::time(invitation.terms.closes_at_ms)) }
            }
            p.meta {
                @if can_manage && shown.terms.is_none() && shown.refusal.is_none() { "To join, first choose a dataset above. " }
                "Only the node's owner can join or request approval. Declining sends nothing, and the owner can still join later."
            }
            @if terms.is_some() { p.banner.screen #stale role="status" hidden { "Preview again to see the terms of this choice." } }
            div.actions.screen {
                // The button submits the visible choice, and the server compares that choice's terms with the digest.
                @if let Some(terms) = terms {
                    button.primary #join form="choice" formmethod="post" formaction={ (path) "/join" } name="digest" value=(terms.digest()) {
                        @if shown.needs_approval { "Request approval" } @else { "Join on these terms" }
                    }
                }
                @if shown.declined.is_none() && frame.visitor.may(Permission::Withdraw) {
                    form method="post" action={ (path) "/decline" } { button.danger #decline { "Decline" } }
                }
            }
        }
    };
    page(frame, &shown.form, invitation.terms.kind, state, &body)
}

/// The one form for previewing and joining. A challenge is scored in trusted mode by the command line only, and a dataset in a
/// feedback series always in isolated mode.
fn choice(shown: &InvitationPage, path: &str) -> Html {
    let (kind, preview) = (shown.invitation.terms.kind, &shown.form.preview);
    let is_traffic = kind == JoinKind::Feedback && shown.dataset.is_empty();
    html! {
        @if kind != JoinKind::Feedback && shown.datasets.is_empty() {
            p.banner.screen { "No dataset is registered. Add one with " code { "fieldmark data add FILE --name NAME" } " to complete this form." }
        } @else {
            // Without `autocomplete`, a browser may restore another choice than the previewed one.
            form.panel.actions #choice method="get" action=(path) autocomplete="off" {
                label { "Data" select #dataset name="dataset" {
                    @if kind == JoinKind::Feedback { option value="" { "Requests that this node serves" } }
                    @for name in &shown.datasets { option value=(name) selected[*name == shown.dataset] { (name) } }
                } }
                @if is_traffic && !shown.populations.is_empty() {
                    label { "Population" select #population name="population" {
                        option value="" { "Default" }
                        @for name in &shown.populations { option value=(name) selected[*name == shown.population] { (name) } }
                        option value=(InvitationPage::NO_POPULATION) selected[shown.population == InvitationPage::NO_POPULATION] {
                            "None: protect requests, not persons"
                        }
                    } }
                }
                @if (is_traffic || kind == JoinKind::Campaign) && !preview.models.is_empty() {
                    label { "Mode" select #mode name="mode" {
                        @for mode in [Mode::Isolated, Mode::Trusted] { option selected[mode == preview.mode] { (mode.name()) } }
                    } }
                }
                button.primary[shown.terms.is_none()] #preview formnovalidate { "Preview" }
                p.meta { "A preview sends no data and costs no budget." }
                @if kind != JoinKind::Challenge && preview.eligibility == "open" {
                    label.check {
                        input #open type="checkbox" name="open" value="true" required checked[shown.accepts_open];
                        "I accept that anyone may report, so one party could send all other reports and read our totals."
                    }
                }
            }
        }
    }
}

fn decision(decision: &ApprovalDecision) -> Html {
    let verb = match decision.state {
        ApprovalState::Approved => "Approved",
        ApprovalState::Declined => "Declined",
        ApprovalState::Withdrawn => "Withdrawn",
        _ => "Replaced",
    };
    html! {
        strong { (verb) " by " (decision.approver.as_deref().unwrap_or("the node's owner")) } " on " (text::time(decision.at_ms))
        @if !decision.reason.is_empty() { small { bdi { (decision.reason) } } }
    }
}

fn page(frame: &Frame, form: &ConsentForm, kind: JoinKind, state: &str, body: &Html) -> Page {
    let lead = html! {
        span { (badge(state)) " " (kind_name(kind)) " on the data of " (party(&frame.node)) }
        span.tools.screen { a href="#decision" { "Go to the decision" } button #print type="button" hidden { "Print" } }
    };
    let body = html! { (body) p.signature { span { "Name" } span { "Date" } span { "Signature" } } };
    Page::new("", &format!("Consent form: {}", form.preview.name), lead, body)
}
