//! The next window of a challenge: everything as before, with late models and without those that left.

use fieldmark_api::challenges::{NextWindow, RegisteredWindow};
use fieldmark_node_core::io::SeriesCommand;
use fieldmark_node_core::series::scheduler;

use super::challenges::{self, now_ms};
use super::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Registers the next window of a challenge or feedback series, with the requested changes and the accepted submissions.
#[utoipa::path(
    post, path = "/challenges/{reference}/next", responses((status = OK, body = RegisteredWindow), Failure)
)]
pub(crate) async fn next(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(ask): Json<NextWindow>,
) -> JsonResult<RegisteredWindow> {
    let operator = handle.home.identity.public();
    let public_rows = ask.public_rows.clone();
    let next = super::read(&handle, move |store| {
        scheduler::next_window(store, &reference, &operator, &ask, now_ms()).map_err(Failure::from)
    })
    .await?;
    let (mut task, challenge) = (next.task, next.challenge);
    crate::private_eval::check_outputs(&handle, &task).map_err(|error| {
        Failure::invalid(format!(
            "{}; leave it out of the window, or refuse its submission",
            error.message
        ))
    })?;
    Box::pin(crate::private_eval::place_edges(
        &handle,
        &mut task,
        public_rows,
        false,
    ))
    .await?;
    let command = SeriesCommand::CreateChallenge {
        task: task.clone(),
        challenge: challenge.clone(),
    };
    let id = super::models::sign(&handle, command).await?;
    let found = super::read(&handle, move |store| challenges::find(store, &id.to_string())).await?;
    Ok(Json(RegisteredWindow {
        challenge: id,
        task: found.task.id,
        previous: challenge.previous.ok_or_else(super::models::unexpected)?,
        name: challenge.name,
        window: task.window,
        opens_at_ms: task.opens_at_ms,
        closes_at_ms: task.closes_at_ms,
        models: task.statistics.models(),
        left: next.left,
        submitted: next.submitted,
        waiting: next.waiting,
    }))
}
