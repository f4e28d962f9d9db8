//! The search routes.

use fieldmark_api::releases::{DataOutline, Matches, Releases, Search};

use super::extract::{Json, JsonResult, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Searches releases and their model cards.
#[utoipa::path(get, path = "/releases", params(Search), responses((status = OK, body = Releases), Failure))]
pub(crate) async fn list(handle: NodeHandle, Query(search): Query<Search>) -> JsonResult<Releases> {
    super::read_with(&handle, move |node, store| node.search(store, &search).map(Json)).await
}

/// Finds the models that take a dataset, among the results of a search. Nothing is sent to peers.
#[utoipa::path(post, path = "/matches", params(Search), responses((status = OK, body = Matches), Failure))]
pub(crate) async fn matches(
    handle: NodeHandle,
    Query(search): Query<Search>,
    Json(data): Json<DataOutline>,
) -> JsonResult<Matches> {
    super::read_with(&handle, move |node, store| {
        node.matches(store, &search, &data).map(Json)
    })
    .await
}

/// Searches for the catalogue, which has one row for each model.
pub(crate) async fn run(handle: &NodeHandle, search: Search) -> Result<Releases, Failure> {
    super::read_with(handle, move |node, store| node.search_models(store, &search)).await
}
