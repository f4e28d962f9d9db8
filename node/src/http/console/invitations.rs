//! An invitation in the console: its consent form for the chosen data, joining, and declining.

use std::sync::Arc;

use axum::http::StatusCode;
use fieldmark_api::access::RequestAccess;
use fieldmark_api::approvals::{ApprovalDecision, ApprovalState, ApprovalTerms, ConsentForm};
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::campaigns::JoinCampaign;
use fieldmark_api::challenges::{JoinChallenge, JoinStep};
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_api::invites::Invitation;
use fieldmark_api::series::JoinKind;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::populations;
use fieldmark_pages::console::{self as pages, InvitationPage, Page, Permission};

use super::{Fields, Visit};
use crate::home::{now_ms, read_policy};
use crate::http::api::approvals::filing::{self, Outcome};
use crate::http::api::joining::{JoinPlan, Offer};
use crate::http::extract::{Json, Path, Query};
use crate::http::{api, read, read_with};
use crate::private_eval::{self, chance};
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
        needs_approval: read_policy(visit.handle.home.path()).requires_approval(),
        declined: visit.handle.home.declined(&invitation.series),
        invitation,
        form,
        terms,
        refusal,
        licenses,
    };
    Ok(pages::invitation(&page, &visit.frame))
}

/// The terms and the form for the chosen data, with the models that score below chance on it. Only showing the form runs them, so
/// they cannot delay a join.
async fn draft(visit: &Visit, invitation: &Invitation) -> Result<(ApprovalTerms, ConsentForm), Failure> {
    let plan = Box::pin(plan(visit, invitation)).await?;
    let (terms, mut form) = Box::pin(plan.draft(&visit.handle)).await?;
    let task = plan.offer.task();
    let has_scores = !form.preview.models.is_empty();
    if form.preview.refused.is_none() && form.is_checked && has_scores && chance::applies(task) {
        let data = private_eval::find(&visit.handle, &terms.data.name)?.with_label_map(plan.label_map());
        let found = Box::pin(chance::on_node(&visit.handle, task.clone(), data)).await;
        form.mismatches.extend(found.warnings);
        form.mappings.extend(found.notes);
    }
    Ok((terms, form))
}

/// Joins, or requests approval, if the terms are still those that were shown.
pub(super) async fn join(visit: &Visit) -> Result<String, Failure> {
    let invitation = find(visit).await?;
    let mut plan = Box::pin(plan(visit, &invitation)).await?;
    let (terms, _) = Box::pin(plan.draft(&visit.handle)).await?;
    if terms.digest() != visit.fields.digest {
        let message = "the terms or the dataset changed after the form was shown; open the invitation again";
        return Err(Failure::new(StatusCode::CONFLICT, "conflict", message));
    }
    Ok(match Box::pin(plan.carry_out(&visit.handle)).await? {
        Outcome::Done(_) => "consents".to_owned(),
        Outcome::Pending(pending) => format!("requests/{}#decision", pending.approval.id),
    })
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

/// A preview that reads no record.
const TERMS: JoinStep = JoinStep {
    terms_only: true,
    read_ms: None,
    registered: false,
};

/// The plan of joining with the chosen dataset and mode.
async fn plan(visit: &Visit, invitation: &Invitation) -> Result<JoinPlan, Failure> {
    let Visit { handle, fields, .. } = visit;
    let offer = Offer::to_join(handle, invitation.terms.kind, &invitation.record.to_string()).await?;
    let (dataset, step) = (fields.dataset.clone(), JoinStep::default());
    api::preview::check_operator(handle, &offer, step).await?;
    match offer.kind {
        JoinKind::Challenge => {
            let request = JoinChallenge {
                dataset,
                scored: None,
                epsilon_max: None,
                remote: None,
                label_map: Default::default(),
            };
            JoinPlan::challenge(handle, offer, request, step).await
        }
        JoinKind::Feedback => JoinPlan::feedback(handle, offer, &feedback_options(fields), step).await,
        JoinKind::Campaign => {
            let shown = api::preview::for_join(
                handle,
                &offer,
                (&dataset, &Default::default()),
                fields.mode,
                TERMS,
            )
            .await?;
            let request = JoinCampaign {
                dataset,
                epsilon_max: (shown.reveals.epsilon * 100.0).ceil() / 100.0,
                mode: fields.mode,
                vendor_trust: false,
                dry_run: false,
                label_map: Default::default(),
            };
            JoinPlan::campaign(handle, offer, request, step).await
        }
    }
}

/// The form as far as it depends on no data.
async fn without_data(visit: &Visit, invitation: &Invitation) -> Result<ConsentForm, Failure> {
    let (handle, id, mode) = (&visit.handle, invitation.record.to_string(), visit.fields.mode);
    let (offer, mut preview, scope) = match invitation.terms.kind {
        JoinKind::Campaign => {
            let offer = Offer::find(handle, JoinKind::Campaign, id).await?;
            let preview =
                api::preview::for_join(handle, &offer, ("", &Default::default()), mode, TERMS).await?;
            (offer, preview, "The ε shown is for all steps of the campaign.")
        }
        kind => {
            read_with(handle, move |node, store| {
                let offer = Offer::read(store, kind, &id)?;
                api::preview::fetch_proof(node, offer.id())?;
                let preview = api::preview::terms(node, offer.id(), offer.task(), mode)?;
                Ok((Arc::new(offer), preview, "The ε shown is for one window."))
            })
            .await?
        }
    };
    preview.per_person = invitation.terms.unit == "person";
    filing::form(handle, &offer, Dataset::default(), preview, scope).await
}

pub(super) fn feedback_options(fields: &Fields) -> EnrolRelease {
    let no_population = fields.population == InvitationPage::NO_POPULATION;
    EnrolRelease {
        mode: Some(fields.mode),
        population: (!no_population && !fields.population.is_empty()).then(|| fields.population.clone()),
        no_population,
        ..EnrolRelease::default()
    }
}
