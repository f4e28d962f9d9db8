//! Turns a join into a request for approval. A join that skipped this would be refused by the core.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fieldmark_api::approvals::{ApprovalRequest, ApprovalState, ApprovalTerms, ConsentForm, PendingJoin};
use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::{JoinChallenge, JoinPreview, Mode, PreviewWith, ScoredSums};
use fieldmark_api::contract::DataContract;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::io::{Dataset, SeriesCommand};
use fieldmark_node_core::kernel::names;
use fieldmark_node_core::privacy::exposure;
use fieldmark_node_core::series::approval::Application;
use fieldmark_node_core::series::campaigns::Enrolment;
use fieldmark_node_core::series::consent::DatasetJoin;
use fieldmark_node_core::series::feedback::offers::Statement;
use fieldmark_node_core::series::feedback::stand_in;
use fieldmark_node_data::ReadOptions;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::task::Task;
use serde::Serialize;

use crate::home::read_policy;
use crate::http::api::challenges::Found;
use crate::http::api::models::unexpected;
use crate::http::api::preview;
use crate::http::extract::{Json, Path, Query};
use crate::private_eval::{self, conformance::Findings};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// The response to a join.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    Done(T),
    Pending(Box<PendingJoin>),
}

impl<T: Serialize> IntoResponse for Outcome<T> {
    fn into_response(self) -> Response {
        match self {
            Self::Done(joined) => Json(joined).into_response(),
            Self::Pending(pending) => (StatusCode::ACCEPTED, Json(pending)).into_response(),
        }
    }
}

/// `None` if the join may go ahead.
type Filed = Result<Option<Box<PendingJoin>>, Failure>;

/// The terms of a join with their consent form, before anything is filed.
pub(crate) type Draft = (ApprovalTerms, ConsentForm);

fn is_required(handle: &NodeHandle) -> bool {
    read_policy(handle.home.path()).requires_approval()
}

/// For a challenge. `is_new` is false if this window already has a report.
pub(crate) async fn challenge(
    handle: &NodeHandle,
    found: &Found,
    join: &JoinChallenge,
    is_new: bool,
) -> Filed {
    let is_needed = is_required(handle) && (is_new || join.epsilon_max.is_some());
    if join.remote.is_some() && join.scored.is_none() && (!is_needed || join.epsilon_max.is_some()) {
        return Err(Failure::invalid(
            "`remote` without `scored` only requests approval for one window, which does not apply here",
        ));
    }
    if !is_needed {
        return Ok(None);
    }
    let (terms, mut form) = draft_challenge(handle, found, join).await?;
    form.preview.refused = None;
    file(handle, terms, form, join.scored.clone()).await
}

pub(crate) async fn draft_challenge(
    handle: &NodeHandle,
    found: &Found,
    join: &JoinChallenge,
) -> Result<Draft, Failure> {
    let remote = join.remote.as_ref();
    let own_level = join
        .scored
        .as_ref()
        .map(|scored| scored.isolation)
        .or(remote.map(|remote| remote.isolation));
    let with = PreviewWith {
        dataset: join.dataset.clone(),
        mode: own_level.map_or(Mode::Isolated, |_| Mode::Trusted),
    };
    let data = private_eval::find(handle, &join.dataset)?;
    let Json(mut shown) =
        preview::preview(handle.clone(), Path(found.challenge.id.to_string()), Query(with)).await?;
    shown.isolation = own_level.unwrap_or(shown.isolation);
    shown.vendor_trust = join.scored.as_ref().is_some_and(|scored| scored.vendor_trust);
    if let Some(limit) = join.epsilon_max {
        exposure::allow_up_to(&mut shown, limit);
    }
    let terms = ApprovalTerms {
        send_data_to: remote.map(|remote| remote.hosts.clone()).unwrap_or_default(),
        ..terms("challenge", &shown, &data, join.epsilon_max)
    };
    let scope = match join.epsilon_max {
        None => "One report, to this window only.".to_owned(),
        Some(limit) => format!(
            "One report to this window and to each later one on the same terms, up to ε = {limit} in total. The ε shown is for one \
             window. Later windows may evaluate other models, without a new approval."
        ),
    };
    let about = (
        found.task.author,
        found.challenge.challenge.scenario.clone(),
        scope,
    );
    let form = form(handle, (found.task.task.clone(), data), shown, about).await?;
    Ok((terms, form))
}

/// For a feedback series whose dry run has passed.
pub(crate) async fn feedback(
    handle: &NodeHandle,
    (view, enrolment): (&TaskView, &fieldmark_api::feedback::Enrolment),
    (shown, warnings): (&JoinPreview, &[String]),
    price: Price,
) -> Filed {
    if !is_required(handle) {
        return Ok(None);
    }
    let (terms, form) = draft_feedback(handle, (view, enrolment), (shown, warnings), price).await?;
    file(handle, terms, form, None).await
}

pub(crate) async fn draft_feedback(
    handle: &NodeHandle,
    (view, enrolment): (&TaskView, &fieldmark_api::feedback::Enrolment),
    (shown, warnings): (&JoinPreview, &[String]),
    price: Price,
) -> Result<Draft, Failure> {
    let mut data = stand_in(
        view,
        &enrolment.dataset,
        price.per_person.then(|| price.source.clone()),
    );
    data.no_population = enrolment.no_population;
    data.source.clone_from(&price.source);
    let unit = if price.per_person {
        "each window that a person enters"
    } else {
        "all windows, because a request enters only one"
    };
    let mut scope = format!(
        "One report on served requests to each remaining window of the series. The ε shown is for {unit}."
    );
    if view.task.recurrence.is_some_and(|series| series.follows_releases) {
        scope += " Later windows may evaluate newer releases of these models, without a new approval.";
    }
    let shown = JoinPreview {
        costs: Some(price),
        warnings: warnings.to_vec(),
        ..shown.clone()
    };
    let terms = ApprovalTerms {
        follows: true,
        traffic: enrolment.traffic.clone(),
        ..terms("feedback", &shown, &data, None)
    };
    let about = (view.author, statement(handle, &shown)?.scenario(), scope);
    let form = form(handle, (view.task.clone(), data), shown, about).await?;
    Ok((terms, form))
}

/// For a dataset in a feedback series whose dry run has passed.
pub(crate) async fn dataset(
    handle: &NodeHandle,
    (view, data): (&TaskView, Dataset),
    shown: &JoinPreview,
    join: &DatasetJoin,
) -> Filed {
    if !is_required(handle) {
        return Ok(None);
    }
    let terms = ApprovalTerms {
        new_records: join.has_new_records,
        ..terms("feedback", shown, &data, Some(join.epsilon_max))
    };
    let scope = format!(
        "One report on the dataset to a window of the series, and one more whenever it measures newer releases of these models, without \
         a new approval. The ε shown is for one report; all together cost up to ε = {}.",
        join.epsilon_max
    );
    let about = (view.author, statement(handle, shown)?.scenario(), scope);
    let form = form(handle, (view.task.clone(), data), shown.clone(), about).await?;
    file(handle, terms, form, None).await
}

/// The purpose and the contact of a feedback series, in its operator's words.
pub(crate) fn statement(handle: &NodeHandle, shown: &JoinPreview) -> Result<Statement, Failure> {
    let found = tasks::challenge(&handle.store, &shown.challenge)?;
    Ok(found
        .map(|view| Statement::of(&view.challenge.scenario))
        .unwrap_or_default())
}

/// For a campaign whose dry run has passed.
pub(crate) async fn campaign(handle: &NodeHandle, view: &CampaignView, wish: &Enrolment) -> Filed {
    if !is_required(handle) {
        return Ok(None);
    }
    let (terms, form) = draft_campaign(handle, view, wish).await?;
    file(handle, terms, form, None).await
}

pub(crate) async fn draft_campaign(
    handle: &NodeHandle,
    view: &CampaignView,
    wish: &Enrolment,
) -> Result<Draft, Failure> {
    let mode = if view.campaign.kind().is_table() {
        Mode::Isolated
    } else {
        wish.mode
    };
    let with = PreviewWith {
        dataset: wish.dataset.clone(),
        mode,
    };
    let data = private_eval::find(handle, &wish.dataset)?;
    let Json(mut shown) = preview::campaign(handle.clone(), Path(view.id.to_string()), Query(with)).await?;
    shown.vendor_trust = wish.vendor_trust;
    exposure::allow_up_to(&mut shown, wish.epsilon_max);
    let terms = terms("campaign", &shown, &data, Some(wish.epsilon_max));
    let outcome = campaign_outcome(handle, &view.campaign)?;
    let scope = format!(
        "{outcome} One report goes to each step of the campaign. The ε shown is for all steps; repeated rounds cost more, up to ε = {} in total.",
        wish.epsilon_max
    );
    let about = (view.author, view.campaign.about.clone(), scope);
    let form = form(handle, (view.campaign.round.clone(), data), shown, about).await?;
    Ok((terms, form))
}

/// What a campaign publishes, as sentences.
pub(crate) fn campaign_outcome(handle: &NodeHandle, campaign: &Campaign) -> Result<String, Failure> {
    let Some(base) = campaign.base() else {
        return Ok("The campaign publishes joint statistics of the columns, and trains no model.".to_owned());
    };
    let license = fieldmark_ledger::catalogue::release(&handle.store, &base)?
        .filter(|base| !base.release.license.is_empty())
        .map(|base| format!(" under the licence “{}”", base.release.license))
        .unwrap_or_default();
    let statistics = match campaign.kind().is_table() {
        true => " Joint statistics of the columns are published too.",
        false => "",
    };
    Ok(format!(
        "The campaign trains a model on the companies' data, and publishes it on this network{license}.{statistics}"
    ))
}

fn terms(kind: &str, shown: &JoinPreview, data: &Dataset, epsilon_max: Option<f64>) -> ApprovalTerms {
    ApprovalTerms {
        kind: kind.to_owned(),
        record: shown.task,
        follows: epsilon_max.is_some(),
        data: data.clone().into(),
        mode: shown.mode,
        isolation: shown.isolation,
        epsilon_max,
        source_budget: shown
            .costs
            .as_ref()
            .map(|price| [price.epsilon_limit, price.delta]),
        period: shown.costs.as_ref().and_then(|price| price.period),
        traffic: Vec::new(),
        send_data_to: Vec::new(),
        per_site: shown.per_site.is_some(),
        new_records: false,
    }
}

/// The node compares the data with the contract itself, so that a client cannot misstate the result.
pub(crate) async fn form(
    handle: &NodeHandle,
    (task, data): (Task, Dataset),
    mut preview: JoinPreview,
    (operator, scenario, scope): (PublicKey, String, String),
) -> Result<ConsentForm, Failure> {
    let home = handle.home.path().to_owned();
    let trust = handle.trust()?;
    crate::http::read(handle, move |store| {
        let (is_checked, mut found) = (!data.path.is_empty(), Findings::default());
        if is_checked {
            found = Findings::of((&task, preview.mode), &[], &data);
            found.hides_values = true;
            // No record may decide whether the node joins.
            if found.check_values(&task, &[], (&home, &data)).is_err() {
                found
                    .warnings
                    .push("the values were not checked, because the file could not be read".to_owned());
            }
        }
        let lines = found.lines();
        preview.warnings.retain(|warning| !lines.contains(warning));
        Ok(ConsentForm {
            preview,
            operator,
            operator_name: names::shown(store, &trust, &operator)?,
            scenario,
            scope,
            person_column: ReadOptions::of_note(&data.reading).unwrap_or_default().person,
            contract: DataContract::of(&task),
            is_checked,
            mismatches: [found.errors, found.warnings].concat(),
            mappings: found.notes,
        })
    })
    .await
}

async fn file(
    handle: &NodeHandle,
    terms: ApprovalTerms,
    form: ConsentForm,
    scored: Option<ScoredSums>,
) -> Filed {
    let lacks_sums = !terms.follows && terms.mode == Mode::Trusted && scored.is_none();
    let command = SeriesCommand::RequestApproval(Box::new(Application { terms, form, scored }));
    let approval = handle
        .command(command)
        .await?
        .value::<ApprovalRequest>()
        .ok_or_else(unexpected)?;
    if approval.state != ApprovalState::Waiting && !lacks_sums {
        return Ok(None);
    }
    let ready = lock(&handle.ready).clone().ok_or_else(unexpected)?;
    handle.home.keep_api_port(ready.api.port());
    Ok(Some(Box::new(PendingJoin {
        joined: false,
        approval_url: ready.approval_url(&approval.id),
        approval,
    })))
}
