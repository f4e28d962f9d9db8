//! The listener on which other machines send predictions and labels (`node run --feedback`). It has no route that reads them.
//!
//! Whatever is acknowledged is durable, and sending it again changes nothing.

mod token;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use fieldmark_http::metrics::Exposition;
use fieldmark_node_core::io::CommandError;
use fieldmark_results::traffic::{FeedbackOutcome, Recorded, ServedModel};
use fieldmark_serving::rest::{Refused, Uploads};
use fieldmark_serving::{Face, Failure, Kind, ServerOptions, Stop, Tls};
use fieldmark_spool::{Content, Keys};
use fieldmark_tensors::packed;
use tokio::net::TcpListener;

use super::api::scope::Scope;
use crate::home::now_ms;
use crate::services::handle::NodeHandle;
use crate::services::traffic::{self, log};
pub use token::ReplicaToken;

/// The largest upload. A forwarded batch has 4 MiB and one more row.
const BODY_BYTES_MAX: usize = log::json::BYTES_MAX;
/// Memory for the bodies of all uploads.
const BODIES_BYTES_MAX: usize = 8 * BODY_BYTES_MAX;
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Where the node listens.
#[derive(Debug, Clone)]
pub struct IntakeOptions {
    pub address: SocketAddr,
    pub tls: Option<Arc<Tls>>,
}

impl IntakeOptions {
    pub(crate) fn url(&self, bound: SocketAddr) -> String {
        format!("{}://{bound}", if self.tls.is_some() { "https" } else { "http" })
    }
}

/// Uploads since the node started.
#[derive(Default)]
struct Counts {
    stored: AtomicU64,
    refused: AtomicU64,
    unauthorized: AtomicU64,
}

/// Reads and checks a batch that a replica forwarded.
///
/// # Errors
/// The row that is invalid, and why.
pub fn decode_batch(body: &[u8], keys: &Keys, now_ms: u64) -> Result<Content, String> {
    let content = Content::decode(body)?;
    content.check(keys, now_ms)?;
    for (sample, row) in content.recorded.samples.iter().zip(1..) {
        if !sample.input.is_empty() {
            let input = packed::decode(Bytes::copy_from_slice(&sample.input));
            input.map_err(|error| format!("row {row}: invalid input: {error}"))?;
        }
    }
    Ok(content)
}

/// Serves until the task is ended.
pub(crate) async fn serve(listener: TcpListener, node: NodeHandle, tls: Option<Arc<Tls>>) {
    let options = ServerOptions {
        tls,
        body_bytes_max: BODY_BYTES_MAX,
        bodies_bytes_max: BODIES_BYTES_MAX,
        connections_max: super::CONNECTIONS_MAX,
        ..ServerOptions::default()
    };
    let router = router(node, &options);
    let face = Face { router, http2: false };
    fieldmark_serving::serve(listener, face, &options, Stop::default(), Duration::ZERO).await;
}

pub(super) fn router(node: NodeHandle, options: &ServerOptions) -> Router {
    Router::new()
        .route("/v1/predictions", post(predictions))
        .route("/v1/feedback", post(feedback))
        .route("/v1/spool", post(spool))
        .layer(Extension(Uploads::new(options)))
        .layer(middleware::from_fn_with_state(node.clone(), authorize))
        .route("/healthz", get(async || "ok\n"))
        .with_state(node)
}

/// Adds the number of uploads by outcome.
pub(super) fn add_metrics(out: &mut Exposition, node: &NodeHandle) {
    let (name, counts) = ("fieldmark_node_uploads_total", node.state::<Arc<Counts>>());
    out.family(
        name,
        "counter",
        "Uploads of predictions and labels from other machines",
    );
    for (outcome, count) in [
        ("stored", &counts.stored),
        ("refused", &counts.refused),
        ("unauthorized", &counts.unauthorized),
    ] {
        out.sample(name, &[("outcome", outcome)], count.load(Relaxed));
    }
}

/// Admits only scoped tokens, so that there is no reason to copy the API token to another machine.
async fn authorize(State(node): State<NodeHandle>, request: Request, next: Next) -> Response {
    let counts = node.state::<Arc<Counts>>();
    let failure = match Scope::presented(node.home.token(), &request, false) {
        Some(scope) if scope.allows(request.method(), request.uri().path()) => {
            let response = next.run(request).await;
            let count = if response.status().is_success() {
                &counts.stored
            } else {
                &counts.refused
            };
            count.fetch_add(1, Relaxed);
            return response;
        }
        Some(scope) => Failure::new(
            Kind::Forbidden,
            format!("this token can only call {}", scope.routes()),
        ),
        None => Failure::new(
            Kind::Unauthorized,
            "the token is missing, wrong or revoked; `fieldmark feedback token` prints it on the node's machine",
        ),
    };
    counts.unauthorized.fetch_add(1, Relaxed);
    Refused::from(failure).into_response()
}

/// `POST /v1/predictions`
async fn predictions(
    State(node): State<NodeHandle>,
    Extension(uploads): Extension<Uploads>,
    request: Request,
) -> Result<Json<log::LogOutcome>, Refused> {
    let (body, _permit) = uploads
        .receive(request, |body| Ok(Bytes::copy_from_slice(body)))
        .await?;
    Ok(Json(log::json::store(&node, body).await.map_err(failure)?))
}

/// `POST /v1/feedback`
async fn feedback(
    State(node): State<NodeHandle>,
    Extension(uploads): Extension<Uploads>,
    request: Request,
) -> Result<Json<FeedbackOutcome>, Refused> {
    let store = |items, permit| async move {
        let _permit = permit;
        traffic::give(&node, items).await.map_err(failure)
    };
    Ok(Json(uploads.feedback(request, store).await?))
}

/// `POST /v1/spool`
async fn spool(
    State(node): State<NodeHandle>,
    Extension(uploads): Extension<Uploads>,
    request: Request,
) -> Result<Json<FeedbackOutcome>, Refused> {
    let checker = node.clone();
    let read = move |body: &[u8]| {
        let keys = Keys::new(&checker.home.dataset_secret);
        let mut content = decode_batch(body, &keys, now_ms()).map_err(Failure::invalid)?;
        // Only the owner can replace or describe a log.
        content.recorded.replaces = false;
        content.recorded.sources.clear();
        identify_models(&mut content.recorded, |model| {
            let release = checker.runners.recordable(model.id).ok();
            release.is_some_and(|release| release.model() == model)
        });
        Ok(content)
    };
    let (content, _permit) = uploads.receive(request, read).await?;
    let (_, labels) = traffic::ingest(&node, content).await.map_err(failure)?;
    Ok(Json(labels))
}

/// A model keeps its id only if the node has that release, with the same description. Any other gets the hash of its description,
/// so that no upload can change the name or the classes of stored predictions.
fn identify_models(recorded: &mut Recorded, is_release: impl Fn(&ServedModel) -> bool) {
    let mut ids = std::collections::BTreeMap::new();
    for model in &mut recorded.models {
        let ServedModel {
            id,
            name,
            version,
            labels,
            manifest,
            output,
            kind,
            variant_of,
            positive,
        } = model.clone();
        let described = match kind {
            Some(kind) => ServedModel::structured(&name, &version, &kind, manifest, variant_of),
            None => ServedModel::described(&name, &version, labels, output, manifest),
        };
        if described.id != id && !is_release(model) {
            ids.insert(id, described.id);
            *model = ServedModel {
                positive,
                ..described
            };
        }
    }
    for sample in &mut recorded.samples {
        sample.model = ids.get(&sample.model).copied().unwrap_or(sample.model);
    }
}

/// The status of an error in storing an upload: 503 if another attempt may succeed, and otherwise 400.
#[must_use]
pub fn failure(error: CommandError) -> Failure {
    match error.code {
        "stopping" | "storage" | "internal" => Failure::unavailable(error.message, RETRY_AFTER),
        _ => Failure::invalid(error.message),
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_results::traffic::ServedOutput;

    use super::*;
    use crate::services::traffic::{Recordable, Request};

    fn recorded(keys: &Keys) -> Content {
        let (model, mut content) = (Recordable::upstream("chat"), Content::default());
        let request = Request {
            id: "r1",
            slice: None,
            at_ms: 5,
            rate_ppm: 1_000_000,
        };
        content.recorded.samples = model.samples(keys, request, &[]);
        content.recorded.models.push(model.model().clone());
        content
    }

    #[test]
    fn a_batch_needs_this_nodes_keys_and_valid_inputs() {
        let keys = Keys::new(&[1; 32]);
        let mut content = recorded(&keys);
        assert_eq!(decode_batch(&content.encode(), &keys, 5).unwrap(), content);
        let foreign = decode_batch(&content.encode(), &Keys::new(&[2; 32]), 5);
        assert!(foreign.unwrap_err().starts_with("row 1: its hashes"));
        content.recorded.samples[0].input = b"junk".to_vec();
        assert!(
            decode_batch(&content.encode(), &keys, 5)
                .unwrap_err()
                .starts_with("row 1: invalid input")
        );
    }

    #[test]
    fn an_upload_cannot_redescribe_a_model() {
        let mut recorded = recorded(&Keys::new(&[1; 32])).recorded;
        recorded.models[0].labels = vec!["other".to_owned()];
        let claimed = recorded.clone();
        identify_models(&mut recorded, |_| true);
        assert_eq!(recorded, claimed);
        identify_models(&mut recorded, |_| false);
        let own = ServedModel::described("chat", "", vec!["other".to_owned()], ServedOutput::Text, None);
        assert_eq!([recorded.models[0].id, recorded.samples[0].model], [own.id; 2]);
    }
}
