//! The windows of a challenge in every format, as their readers trust committees.

use axum::response::Response;
use fieldmark_ledger::tasks;
use fieldmark_node_core::views::board::{self, Trend};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::trust::TrustPolicy;

use super::boards::{csv_file, json_file, parquet_file};
use super::extract::{Json, Path};
use crate::http::export;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// A file of a trend, under this node's trust policy or under that of the request.
macro_rules! trend_file {
    ($name:ident, $path:literal, $body:ty, $kind:literal, $about:literal, $render:expr) => {
        pub(crate) mod $name {
            use super::*;

            #[utoipa::path(
                get, path = $path, summary = $about, responses((status = OK, body = $body, content_type = $kind), Failure)
            )]
            pub(crate) async fn own(
                handle: NodeHandle,
                Path(reference): Path<String>,
            ) -> Result<Response, Failure> {
                let trust = handle.trust()?;
                respond(handle, reference, trust, $render).await
            }

            #[utoipa::path(
                post, path = $path, summary = $about, responses((status = OK, body = $body, content_type = $kind), Failure)
            )]
            pub(crate) async fn under(
                handle: NodeHandle,
                Path(reference): Path<String>,
                Json(trust): Json<TrustPolicy>,
            ) -> Result<Response, Failure> {
                respond(handle, reference, trust, $render).await
            }
        }
    };
}

trend_file!(
    json,
    "/challenges/{reference}/trend",
    Trend,
    "application/json",
    "The results of a challenge across its windows, with increases and decreases",
    json_file
);
trend_file!(
    csv,
    "/challenges/{reference}/trend.csv",
    String,
    "text/csv",
    "The trend as CSV, one row per window, model and column",
    |trend| csv_file(export::trend_table(trend))
);
trend_file!(
    parquet,
    "/challenges/{reference}/trend.parquet",
    Vec<u8>,
    "application/vnd.apache.parquet",
    "The trend as Parquet, one row per window, model and column",
    |trend| parquet_file(export::trend_table(trend), "trend.parquet")
);

async fn respond(
    handle: NodeHandle,
    reference: String,
    trust: TrustPolicy,
    render: fn(&Trend) -> Result<Response, Failure>,
) -> Result<Response, Failure> {
    super::read_with(&handle, move |node, store| {
        let id = tasks::resolve_challenge(store, &reference)?;
        render(&trend_of(node, store, &id, &trust)?)
    })
    .await
}

/// The windows of a challenge, folded into what this node knew of them.
pub(crate) fn trend_of(
    handle: &NodeHandle,
    store: &dyn Read,
    challenge: &RecordId,
    trust: &TrustPolicy,
) -> Result<Trend, Failure> {
    let mut cache = lock(&handle.trends);
    Ok(board::trend(store, challenge, trust, &mut cache)?)
}
