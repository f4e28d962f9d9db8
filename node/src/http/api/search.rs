//! The search route.

use fieldmark_api::releases::{Releases, Search};

use super::extract::{Json, JsonResult, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Searches releases and their model cards.
#[utoipa::path(get, path = "/releases", params(Search), responses((status = OK, body = Releases), Failure))]
pub(crate) async fn list(handle: NodeHandle, Query(search): Query<Search>) -> JsonResult<Releases> {
    run(&handle, search).await.map(Json)
}

/// Runs a search on a blocking thread.
pub(crate) async fn run(handle: &NodeHandle, search: Search) -> Result<Releases, Failure> {
    super::read_with(handle, move |node, store| node.search(store, &search)).await
}
