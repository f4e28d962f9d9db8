//! An invitation in the console: its consent form for the chosen data, joining, and declining.

use axum::http::StatusCode;
use fieldmark_api::access::RequestAccess;
use fieldmark_api::approvals::{ApprovalDecision, ApprovalState, ApprovalTerms, ConsentForm};
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::campaigns::JoinCampaign;
use fieldmark_api::challenges::{JoinChallenge, JoinPreview, PreviewWith};
use fieldmark_api::feedback::EnrolRelease;
use fieldmark_api::invites::Invitation;
use fieldmark_node_core::io::{Command, Dataset};
use fieldmark_node_core::privacy::populations;
use fieldmark_node_core::series::campaigns::{Enrolment, Request};
use fieldmark_node_core::series::feedback::offers::Statement;
use fieldmark_pages::console::{self as pages, InvitationPage, Page, Permission};

use super::{Fields, Visit};
use crate::home::{now_ms, read_policy};
use crate::http::api::approvals::filing::{self, Draft, Outcome};
use crate::http::extract::{Json, Path, Query};
use crate::http::{api, read, read_with};
use crate::private_eval::{self, chance};
use crate::services::failure::Failure;

pub(super) async fn show(visit: &Visit) -> Result<Page, Failure> {
    let invitation = find(visit).await?;
    let has_data = invitation.terms.kind == "feedback" || !visit.fields.dataset.is_empty();
    // A full preview reads the records, and quotes those that do not fit.
    let drafted = match has_data && visit.frame.visitor.may(Permission::Manage) {
        true => Box::pin(draft(visit, &invitation)).await.map(Some),
        false => Ok(None),
    };
    let (refusal, terms, mut form) = match drafted {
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
    if let Some(terms) = terms.as_ref().filter(|_| refusal.is_none()) {
        Box::pin(add_scores(visit, terms, &mut form)).await?;
    }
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

/// Warns of models that score below chance on the chosen dataset. Only showing the form runs them, so they cannot delay a join.
async fn add_scores(visit: &Visit, terms: &ApprovalTerms, form: &mut ConsentForm) -> Result<(), Failure> {
    let is_campaign = terms.kind == "campaign";
    if !form.is_checked || form.preview.models.is_empty() || is_campaign && form.contract.is_none() {
        return Ok(());
    }
    let (record, challenge) = (terms.record, form.preview.challenge);
    let task = read(&visit.handle, move |store| match is_campaign {
        true => Ok(api::campaigns::find(store, &record.to_string())?.campaign.round),
        false => Ok(api::challenges::held(store, challenge)?.task.task),
    })
    .await?;
    if chance::applies(&task) {
        let data = private_eval::find(&visit.handle, &terms.data.name)?;
        let found = Box::pin(chance::on_node(&visit.handle, task, data)).await;
        form.mismatches.extend(found.warnings);
        form.mappings.extend(found.notes);
    }
    Ok(())
}

/// Joins, or requests approval, if the terms are still those that were shown.
pub(super) async fn join(visit: &Visit) -> Result<String, Failure> {
    let invitation = find(visit).await?;
    let (terms, _) = Box::pin(draft(visit, &invitation)).await?;
    if terms.digest() != visit.fields.digest {
        let message = "the terms or the dataset changed after the form was shown; open the invitation again";
        return Err(Failure::new(StatusCode::CONFLICT, "conflict", message));
    }
    let (node, record, mode) = (visit.node(), Path(invitation.record.to_string()), terms.mode);
    Ok(match terms.kind.as_str() {
        "campaign" => {
            let join = JoinCampaign {
                dataset: terms.data.name,
                epsilon_max: terms.epsilon_max.unwrap_or_default(),
                mode,
                vendor_trust: false,
                dry_run: false,
            };
            result_page(Box::pin(api::campaigns::join(node, record, Json(join))).await?)
        }
        "feedback" => {
            let join = feedback_options(&visit.fields);
            result_page(Box::pin(api::windows::enrol(node, record, Json(join))).await?)
        }
        _ => result_page(Box::pin(api::joining::join(node, record, Json(one_window(visit)))).await?),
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
        challenge: (invitation.terms.kind != "campaign").then(|| invitation.record.to_string()),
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

/// What joining with the chosen dataset and mode would mean.
async fn draft(visit: &Visit, invitation: &Invitation) -> Result<Draft, Failure> {
    let (handle, id, mode) = (&visit.handle, invitation.record.to_string(), visit.fields.mode);
    handle.refresh_trust().await?;
    match invitation.terms.kind.as_str() {
        "feedback" => Box::pin(api::windows::draft(handle, id, feedback_options(&visit.fields))).await,
        "campaign" => {
            let view = read(handle, move |store| api::campaigns::find(store, &id)).await?;
            let dataset = visit.fields.dataset.clone();
            let epsilon = campaign_preview(visit, dataset.clone()).await?.reveals.epsilon;
            let wish = Enrolment {
                campaign: view.id,
                dataset,
                epsilon_max: (epsilon * 100.0).ceil() / 100.0,
                mode,
                vendor_trust: false,
            };
            handle
                .command(Command::Campaign(Request::Check(wish.clone())))
                .await?;
            Box::pin(filing::draft_campaign(handle, &view, &wish)).await
        }
        _ => {
            let found = read(handle, move |store| api::challenges::find_to_join(store, &id)).await?;
            Box::pin(filing::draft_challenge(handle, &found, &one_window(visit))).await
        }
    }
}

/// The form as far as it depends on no data.
async fn without_data(visit: &Visit, invitation: &Invitation) -> Result<ConsentForm, Failure> {
    let (handle, id, mode) = (&visit.handle, invitation.record.to_string(), visit.fields.mode);
    let (mut preview, task, purpose, scope) = if invitation.terms.kind == "campaign" {
        let campaign = read(handle, move |store| api::campaigns::find(store, &id))
            .await?
            .campaign;
        let outcome = filing::campaign_outcome(handle, &campaign)?;
        (
            campaign_preview(visit, String::new()).await?,
            campaign.round,
            campaign.about,
            format!("{outcome} The ε shown is for all steps of the campaign."),
        )
    } else {
        read_with(handle, move |node, store| {
            let found = api::challenges::find_to_join(store, &id)?;
            let preview = api::preview::terms(node, found.task.id, &found.task.task, mode)?;
            Ok((
                preview,
                found.task.task,
                Statement::of(&found.challenge.challenge.scenario).scenario(),
                "The ε shown is for one window.".to_owned(),
            ))
        })
        .await?
    };
    preview.per_person = invitation.terms.unit == "person";
    let about = (invitation.operator.identity, purpose, scope);
    filing::form(handle, (task, Dataset::default()), preview, about).await
}

async fn campaign_preview(visit: &Visit, dataset: String) -> Result<JoinPreview, Failure> {
    let with = PreviewWith {
        dataset,
        mode: visit.fields.mode,
    };
    Ok(Box::pin(api::preview::campaign(
        visit.node(),
        Path(visit.id.clone()),
        Query(with),
    ))
    .await?
    .0)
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

fn one_window(visit: &Visit) -> JoinChallenge {
    JoinChallenge {
        dataset: visit.fields.dataset.clone(),
        scored: None,
        epsilon_max: None,
        remote: None,
    }
}

fn result_page<T>(outcome: Outcome<T>) -> String {
    match outcome {
        Outcome::Done(_) => "consents".to_owned(),
        Outcome::Pending(pending) => format!("requests/{}#decision", pending.approval.id),
    }
}
