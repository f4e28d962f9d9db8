//! An invitation in the console: its consent form for the chosen data, joining, and declining.

use fieldmark_api::access::RequestAccess;
use fieldmark_api::approvals::{ApprovalDecision, ApprovalState, ApprovalTerms, ConsentForm};
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::challenges::Mode;
use fieldmark_api::clauses::Chosen;
use fieldmark_api::invites::Invitation;
use fieldmark_api::joins::{JoinOptions, JoinRequest, JoinSource, JoinStage, TrafficSource};
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::populations;
use fieldmark_pages::console::{self as pages, InvitationPage, Notice, Page, Permission};
use fieldmark_pages::query_value;
use fieldmark_results::Remedy;

use super::{Fields, Visit};
use crate::home::{now_ms, read_policy};
use crate::http::api::approvals::filing::{self, Outcome};
use crate::http::api::joining::JoinPlan;
use crate::http::extract::{Json, Path, Query};
use crate::http::{api, read, read_with};
use crate::private_eval::label_check;
use crate::services::failure::Failure;

pub(super) async fn show(visit: &Visit) -> Result<Page, Failure> {
    let invitation = find(visit).await?;
    let has_data = invitation.terms.kind == JoinKind::Feedback || !visit.fields.dataset.is_empty();
    // A full preview reads the records, and quotes those that do not fit.
    let drafted = match has_data && visit.frame.visitor.may(Permission::Manage) {
        true => Box::pin(draft(visit, &invitation)).await.map(Some),
        false => Ok(None),
    };
    let (refusal, terms, form) = match drafted {
        Ok(Some((terms, form))) => (
            form.preview.refused.clone().map(|refusal| refusal.message),
            Some(terms),
            form,
        ),
        other => (
            other.err().map(|failure| failure.message),
            None,
            Box::pin(without_data(visit, &invitation)).await?,
        ),
    };
    let mut licenses = Vec::new();
    for model in form.preview.models.iter().filter(|model| model.author.is_some()) {
        let release = || Path(model.release.to_string());
        let Json(access) = api::access::terms(visit.node(), release()).await?;
        if !access.standing.allows_fetch() {
            let Json(license) =
                api::marketplace::license(visit.node(), release(), Query(Default::default())).await?;
            let name = license
                .file
                .is_none()
                .then(|| format!("Licence: {}. The vendor supplied no text.", access.license));
            licenses.push((access, license.text.or(name)));
        }
    }
    let datasets = api::datasets::list(visit.node()).await?.0.datasets;
    let populations = read(&visit.handle, |store| Ok(populations::names(store)?)).await?;
    let page = InvitationPage {
        datasets: datasets
            .into_iter()
            .filter(|data| !data.path.is_empty())
            .map(|data| data.name)
            .collect(),
        dataset: visit.fields.dataset.clone(),
        populations: Vec::from_iter(populations),
        population: visit.fields.population.clone(),
        accepts_open: visit.fields.open,
        needs_approval: read_policy(visit.handle.home.path()).requires_approval(),
        declined: visit.handle.home.declined(&invitation.series),
        invitation,
        form,
        terms,
        refusal,
        licenses,
    };
    Ok(pages::invitation(&page, &visit.frame).with_notice(visit.fields.notice))
}

/// The terms and the form for the chosen data. Only submitting the form checks the labels.
async fn draft(visit: &Visit, invitation: &Invitation) -> Result<(ApprovalTerms, ConsentForm), Failure> {
    let plan = Box::pin(plan(visit, invitation, JoinStage::DryRun)).await?;
    Box::pin(plan.draft(&visit.handle)).await
}

/// Joins, or requests approval, if the submitted choice has the terms that were shown. Otherwise it leads to that choice's preview.
pub(super) async fn join(visit: &Visit) -> Result<String, Failure> {
    let invitation = find(visit).await?;
    let plan = match Box::pin(confirmed_plan(visit, &invitation)).await {
        Ok(Some(plan)) => plan,
        Err(failure) if failure.remedy.as_deref() == Some(&Remedy::AcceptOpen) => {
            return Ok(preview_path(visit, Notice::Open));
        }
        // The preview repeats the checks, and shows a refusal.
        Ok(None) | Err(_) => return Ok(preview_path(visit, Notice::Changed)),
    };
    let outcome = Box::pin(plan.carry_out(&visit.handle)).await;
    Ok(match outcome.map_err(with_label_advice)? {
        Outcome::Done(_) => "consents".to_owned(),
        Outcome::Pending(pending) => format!("requests/{}#decision", pending.approval.id),
    })
}

/// Adds the label maps to a refusal of the labels.
fn with_label_advice(mut failure: Failure) -> Failure {
    if let Some(Remedy::MapLabels { maps, unchanged }) = failure.remedy.as_deref() {
        let advice = label_check::advice(maps, unchanged.as_ref());
        failure.message = format!("{}. Join on the command line instead; {advice}", failure.message);
    }
    failure
}

/// The plan of the submitted choice, if it is not refused and has the submitted digest.
async fn confirmed_plan(visit: &Visit, invitation: &Invitation) -> Result<Option<JoinPlan>, Failure> {
    let plan = Box::pin(plan(visit, invitation, JoinStage::Join)).await?;
    let (terms, form) = Box::pin(plan.draft(&visit.handle)).await?;
    let is_confirmed = form.preview.refused.is_none() && terms.digest() == visit.fields.digest;
    Ok(is_confirmed.then_some(plan))
}

/// The invitation's page for the submitted choice.
fn preview_path(visit: &Visit, notice: Notice) -> String {
    let fields = &visit.fields;
    format!(
        "invitations/{}?dataset={}&population={}&mode={}&open={}&{}",
        visit.id,
        query_value(&fields.dataset),
        query_value(&fields.population),
        fields.mode.name(),
        fields.open,
        notice.query()
    )
}

pub(super) async fn decline(visit: &Visit) -> Result<String, Failure> {
    let Invitation { series, name, .. } = find(visit).await?;
    api::audit::event(
        visit.node(),
        Json(AuditEvent::InvitationDeclined { series, name }),
    )
    .await?;
    let decision = ApprovalDecision {
        state: ApprovalState::Declined,
        approver: visit.frame.visitor.approver(),
        at_ms: now_ms(),
        reason: String::new(),
    };
    read_with(&visit.handle, move |node, _| {
        Ok(node.home.decline(&series, &decision)?)
    })
    .await?;
    Ok(String::new())
}

pub(super) async fn accept_license(visit: &Visit) -> Result<String, Failure> {
    let invitation = find(visit).await?;
    let request = RequestAccess {
        challenge: (invitation.terms.kind != JoinKind::Campaign).then(|| invitation.record.to_string()),
        model: visit.fields.model.clone(),
        accept_license: true,
        ..RequestAccess::default()
    };
    api::access::request(visit.node(), Json(request)).await?;
    Ok(format!("invitations/{}", visit.id))
}

async fn find(visit: &Visit) -> Result<Invitation, Failure> {
    let Json(all) = api::invites::invitations(visit.node()).await?;
    let found = all
        .invitations
        .into_iter()
        .find(|one| one.series.to_string() == visit.id);
    found.ok_or_else(|| {
        Failure::not_found("this invitation is not open: this node has joined, or its window has closed")
    })
}

/// The plan of the submitted choice. A campaign's limit is its planned ε, which can depend on the dataset's declared size.
async fn plan(visit: &Visit, invitation: &Invitation, stage: JoinStage) -> Result<JoinPlan, Failure> {
    let Visit { handle, fields, .. } = visit;
    let mut chosen = request(invitation, fields, stage);
    if chosen.kind == JoinKind::Campaign {
        let unlimited = request(invitation, fields, JoinStage::Terms);
        let unlimited = Box::pin(JoinPlan::build(handle, unlimited)).await?;
        let epsilon = Box::pin(unlimited.shown(handle)).await?.preview.reveals.epsilon;
        chosen.limit = Some((epsilon * 100.0).ceil() / 100.0);
    }
    Box::pin(JoinPlan::build(handle, chosen)).await
}

/// The form as far as it depends on no data.
async fn without_data(visit: &Visit, invitation: &Invitation) -> Result<ConsentForm, Failure> {
    let handle = &visit.handle;
    let unchosen = JoinRequest {
        source: JoinSource::Unchosen,
        ..request(invitation, &visit.fields, JoinStage::Terms)
    };
    let plan = Box::pin(JoinPlan::build(handle, unchosen)).await?;
    let mut preview = Box::pin(plan.shown(handle)).await?.preview;
    preview.refused = None;
    preview.per_person = invitation.terms.unit == "person";
    let chosen = Chosen::unchosen(invitation.terms.kind);
    filing::form(handle, &plan.offer, Dataset::default(), preview, &chosen).await
}

/// The join that a form states. It ignores the fields that the page does not show for this kind and source.
pub(super) fn request(invitation: &Invitation, fields: &Fields, stage: JoinStage) -> JoinRequest {
    let kind = invitation.terms.kind;
    let is_traffic = kind == JoinKind::Feedback && fields.dataset.is_empty();
    let has_mode = is_traffic || kind == JoinKind::Campaign;
    JoinRequest {
        source: match is_traffic {
            true => JoinSource::Traffic(traffic(&fields.population)),
            false => JoinSource::Dataset(fields.dataset.clone()),
        },
        mode: Some(if has_mode { fields.mode } else { Mode::Isolated }),
        options: JoinOptions {
            open: fields.open,
            dry_run: stage != JoinStage::Join,
            ..JoinOptions::default()
        },
        stage,
        ..JoinRequest::new(kind, invitation.record.to_string())
    }
}

fn traffic(population: &str) -> TrafficSource {
    let no_population = population == InvitationPage::NO_POPULATION;
    TrafficSource {
        population: (!no_population && !population.is_empty()).then(|| population.to_owned()),
        no_population,
        ..TrafficSource::default()
    }
}
