//! The search route.

use axum::extract::State;
use fieldmark_api::releases::{Releases, Search};

use super::extract::{Json, Query};
use super::failure::Failure;
use crate::handle::NodeHandle;

/// Searches releases and their model cards.
#[utoipa::path(get, path = "/releases", params(Search), responses((status = OK, body = Releases), Failure))]
pub(super) async fn list(
    State(handle): State<NodeHandle>,
    Query(search): Query<Search>,
) -> Result<Json<Releases>, Failure> {
    run(&handle, search).await.map(Json)
}

/// Runs a search on a blocking thread.
pub(super) async fn run(handle: &NodeHandle, search: Search) -> Result<Releases, Failure> {
    let node = handle.clone();
    super::read(handle, move |store| node.search(store, &search)).await
}
