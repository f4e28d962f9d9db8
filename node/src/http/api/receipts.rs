//! What a contributor can show for its report: the leader's receipt and the proof that it was counted.

use fieldmark_api::challenges::ShownReceipt;
use fieldmark_node_core::series::contributor;

use super::challenges::find;
use super::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Returns proof that this node's report was received and counted.
#[utoipa::path(
    get, path = "/challenges/{reference}/receipt", responses((status = OK, body = ShownReceipt), Failure)
)]
pub(crate) async fn receipt(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<ShownReceipt> {
    super::read(&handle, move |store| {
        let found = find(store, &reference)?;
        let own = contributor::contributions(store)?;
        let own = own.into_iter().find(|own| own.task == found.task.id);
        let detail = own.as_ref().map(contributor::Contribution::explained);
        let Some((proof, own)) = contributor::proof(store, &found.task.task, &found.batch)?.zip(own) else {
            let why = detail.filter(|detail| !detail.is_empty());
            let why = why.map_or_else(String::new, |detail| format!(": {detail}"));
            let message = format!("this node has no report for '{reference}'{why}");
            return Err(Failure::not_found(message));
        };
        Ok(Json(ShownReceipt {
            state: own.name().to_owned(),
            detail: own.explained(),
            proof,
        }))
    })
    .await
}
