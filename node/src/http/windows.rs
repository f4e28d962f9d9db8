//! Recurring feedback windows: taking part, and what entered each.

use axum::extract::State;
use fieldmark_api::feedback::{EnrolRelease, EnrolledRelease, Enrolment, FilledWindow, Windows};
use fieldmark_node_core::contributor;
use fieldmark_node_core::feedback;
use fieldmark_node_core::io::{Command, SourceBudget};
use fieldmark_node_core::served;
use fieldmark_protocol::machine::{Read, StoreError};

use super::challenges;
use super::extract::{Json, Path};
use super::failure::Failure;
use crate::handle::NodeHandle;

/// Enrols this node to report a model's production use in the recurring windows of a challenge.
#[utoipa::path(
    post, path = "/challenges/{reference}/enrol", responses((status = OK, body = EnrolledRelease), Failure)
)]
pub(super) async fn enrol(
    State(handle): State<NodeHandle>,
    Path(reference): Path<String>,
    Json(EnrolRelease { epsilon, delta }): Json<EnrolRelease>,
) -> Result<Json<EnrolledRelease>, Failure> {
    handle.refresh_trust().await?;
    let task = super::read(&handle, move |store| {
        Ok(challenges::find(store, &reference)?.task.id)
    })
    .await?;
    let budget = SourceBudget {
        epsilon,
        delta,
        order: None,
    };
    let command = Command::Enrol { task, budget };
    handle.command(command).await?;
    Ok(Json(EnrolledRelease { enrolled: task }))
}

/// Lists the series that this node reports to, and what it contributed to each window.
#[utoipa::path(get, path = "/windows", responses((status = OK, body = Windows), Failure))]
pub(super) async fn list(State(handle): State<NodeHandle>) -> Result<Json<Windows>, Failure> {
    super::read(&handle, |store| {
        let series = feedback::enrolments(store)?;
        let mut filled = Vec::new();
        for contribution in contributor::contributions(store)? {
            let of = |enrolment: &&Enrolment| enrolment.dataset == contribution.dataset;
            if let Some(enrolment) = series.iter().find(of) {
                filled.push(window(store, &contribution, enrolment)?);
            }
        }
        Ok(Json(Windows {
            series,
            windows: filled,
        }))
    })
    .await
}

fn window(
    store: &dyn Read,
    contribution: &contributor::Contribution,
    enrolment: &Enrolment,
) -> Result<FilledWindow, StoreError> {
    let members = feedback::members(store, contribution.batch())?.unwrap_or_default();
    let mut labelled = 0;
    for id in &members {
        let kept = served::prediction(store, id)?;
        labelled += usize::from(kept.is_some_and(|kept| kept.reported_truth().is_some()));
    }
    Ok(FilledWindow {
        series: enrolment.name.clone(),
        task: contribution.task,
        window: contribution.window,
        records: members.len(),
        labelled,
        state: contribution.name().to_owned(),
    })
}
