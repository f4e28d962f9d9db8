//! Why a model answered as it did about a prediction that this node served. Nothing is kept of it.

use fieldmark_explain::Explanation;
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{RecordId, ServedId};
use serde_json::Value;
use tokio::sync::{Semaphore, oneshot};

use super::extract::{Json, JsonResult, Path};
use crate::inference::explain::Served;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Most other inputs that an explanation compares with: the newest.
const OTHERS_MAX: usize = 200;
/// One explanation at a time, so that they never crowd out what is served.
static TURN: Semaphore = Semaphore::const_new(1);

/// Explains a served prediction: the contribution of each input column, word or image region.
///
/// The model runs on perturbed copies of the input. These are not served predictions and do not count towards feedback or drift.
/// Closing the connection cancels the explanation.
#[utoipa::path(get, path = "/served/{id}/explanation", params(("id" = ServedId, Path)), responses((status = OK, body = Explanation), Failure))]
pub(crate) async fn show(handle: NodeHandle, Path(id): Path<ServedId>) -> JsonResult<Explanation> {
    let turn = TURN.acquire().await;
    let (release, input, others) = super::read(&handle, move |store| inputs(store, &id)).await?;
    let served = Served {
        id: id.to_string(),
        release: handle.runners.release(release)?,
        signature: handle.runners.signature(release)?,
        input,
        others,
    };
    let model = handle.runners.model(release).await?;
    // The receiver is dropped with this request.
    let (wanted, _waiting) = oneshot::channel::<()>();
    super::blocking(move || {
        let _turn = turn;
        Ok(Json(served.explained(&model, &|| !wanted.is_closed())?))
    })
    .await
}

/// The release of a prediction, its input, and those of others.
fn inputs(store: &dyn Read, id: &ServedId) -> Result<(RecordId, Value, Vec<Value>), Failure> {
    let missing = || {
        Failure::not_found(format!(
            "served prediction {id} not found on this node; it may have been pruned"
        ))
    };
    let kept = served::prediction(store, id)?.ok_or_else(missing)?;
    let (release, input) = (kept.release, super::served_input::shown_input(store, &kept)?);
    let gone = || {
        Failure::not_found(format!(
            "the input of prediction {id} was pruned, or was too large to store"
        ))
    };
    let newest =
        |other: &Prediction| Ok((other.release == release).then_some(std::cmp::Reverse(other.at_ms)));
    let mut others = Vec::new();
    for other in view::first(store, OTHERS_MAX, newest)? {
        others.extend(super::served_input::shown_input(store, &other)?);
    }
    Ok((release, input.ok_or_else(gone)?, others))
}
