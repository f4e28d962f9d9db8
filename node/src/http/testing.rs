//! What the routes do, for tests of other modules.

use std::path::Path;

use axum::extract::State;
use fieldmark_api::releases::Publish;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::DatasetFile;
use fieldmark_protocol::RecordId;

use super::extract::Json;
use crate::handle::NodeHandle;

/// Publishes a package directory.
pub(crate) async fn publish(node: &NodeHandle, package: &Path) -> RecordId {
    let body = Json(Publish {
        package: package.to_owned(),
        confirm_redistribution: false,
    });
    let published = Box::pin(super::models::exchange::publish(State(node.clone()), body)).await;
    published.unwrap().0.release
}

/// The note that `data add` keeps on a dataset.
pub(crate) fn note(file: &DatasetFile) -> Dataset {
    super::datasets::note(file, "d".into(), "d".into()).unwrap()
}
