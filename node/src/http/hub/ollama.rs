//! The part of the Docker registry API that `ollama pull` uses: `/v2/AUTHOR/NAME/manifests/TAG` and `…/blobs/sha256:HEX`.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, LOCATION, RANGE};
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::registry::inventory;
use fieldmark_package::inspect::gguf;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{RecordId, Runtime};
use serde_json::{Value, json};

use super::files::{self, Client, File};
use super::names::Repo;
use super::{Hub, client_version, header_value, one_line, templates};
use crate::services::failure::Failure;

const MANIFEST_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG_TYPE: &str = "application/vnd.docker.container.image.v1+json";
/// Ollama reads everything else from the weights.
const CONFIG: &str = r#"{"model_format":"gguf"}"#;
/// The first version of Ollama that applies the chat template in a GGUF file.
const NATIVE_TEMPLATES: (u32, u32) = (0, 30);

/// The model file of a GGUF release, for a client that runs nothing else.
pub(super) fn weights(hub: &Arc<Hub>, view: &Arc<ReleaseView>, client: &str) -> Result<File, Failure> {
    let release = &view.release;
    if release.has_head() {
        return Err(Failure::refused(format!(
            "{} has a head, and {client} would run only its backbone; run it with `fieldmark serve`",
            view.label()
        )));
    }
    let weights = File::find(hub, view, &release.entry).filter(|_| release.runtime == Runtime::Gguf);
    weights.ok_or_else(|| {
        Failure::refused(format!(
            "{} has the runtime '{}', and {client} runs only GGUF models; run it with `fieldmark serve`",
            view.label(),
            release.runtime
        ))
    })
}

/// Ollama shows the error of this request only, so the response waits until the download has begun.
pub(super) async fn manifest(
    hub: &Arc<Hub>,
    request: &Parts,
    repo: Repo,
    tag: &str,
) -> Result<Response, Failure> {
    let view = repo
        .resolve(&hub.node, Some(tag).filter(|tag| *tag != "latest"))
        .await?;
    let weights = weights(hub, &view, "Ollama")?;
    if gguf::parts(&view.release.entry).len() > 1 {
        return Err(Failure::refused(format!(
            "{} is split into several GGUF files, which Ollama cannot pull; run it with llama-server or `fieldmark serve`",
            view.label()
        )));
    }
    let stored =
        |kind: &str, file: &File| layer(&layer_type(kind), &file.artifact.sha256, file.artifact.size);
    let generated = |media_type: &str, text: &str| layer(media_type, &files::sha256(text), text.len() as u64);
    weights.check_available().await?;
    let mut layers = vec![stored("model", &weights)];
    for adapter in files::adapters(hub, &view).await? {
        adapter.check_available().await?;
        layers.push(stored("adapter", &adapter));
    }
    if !has_native_templates(request)
        && let Some(format) = templates::detect(&weights).await?
    {
        layers.push(generated(&layer_type("template"), format.template));
        layers.push(generated(&layer_type("params"), format.params));
    }
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": generated(CONFIG_TYPE, CONFIG),
        "layers": layers,
    });
    Ok(([(CONTENT_TYPE, MANIFEST_TYPE)], manifest.to_string()).into_response())
}

fn layer_type(kind: &str) -> String {
    format!("application/vnd.ollama.image.{kind}")
}

fn layer(media_type: &str, digest: &ContentHash, size: u64) -> Value {
    json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": size})
}

fn has_native_templates(request: &Parts) -> bool {
    let version = client_version(request, "ollama").unwrap_or_default();
    let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    numbers.next().zip(numbers.next()) >= Some(NATIVE_TEMPLATES)
}

pub(super) async fn blob(
    hub: &Arc<Hub>,
    request: &Parts,
    repo: Repo,
    digest: &str,
) -> Result<Response, Failure> {
    let unknown = || {
        Failure::not_found(format!(
            "{repo} has no blob {digest} on this node; pull the model again"
        ))
    };
    let digest = digest.strip_prefix("sha256:").and_then(|hex| hex.parse().ok());
    let digest: ContentHash = digest.ok_or_else(unknown)?;
    let formats = templates::FORMATS.iter();
    let mut texts = formats
        .flat_map(|format| [format.template, format.params])
        .chain([CONFIG]);
    let (mut response, query) = match texts.find(|text| files::sha256(text) == digest) {
        Some(text) => (files::respond_with(request, text), String::new()),
        None => {
            let query = request
                .uri
                .query()
                .and_then(|query| query.strip_prefix("release="));
            let found = locate(hub, &repo, digest, query.and_then(|id| id.parse().ok())).await?;
            let (release, file) = found.ok_or_else(unknown)?;
            (
                file.respond(request, Client::Ollama).await?,
                format!("?release={release}"),
            )
        }
    };
    // Ollama requires this header, and sends its range requests there.
    let location = header_value(&format!("{}{query}", request.uri.path()));
    response.headers_mut().insert(LOCATION, location);
    Ok(response)
}

/// A request for a blob has no tag. Its release is the `pinned` one, or one whose download the manifest request started.
async fn locate(
    hub: &Arc<Hub>,
    repo: &Repo,
    digest: ContentHash,
    pinned: Option<RecordId>,
) -> Result<Option<(RecordId, File)>, Failure> {
    let (repo, policy) = (repo.clone(), hub.node.home.policy_gate());
    let found = crate::http::read(&hub.node, move |store| {
        let ids = match pinned {
            Some(id) => vec![id],
            None => inventory::complete(store)?
                .into_iter()
                .chain(inventory::unfinished(store)?)
                .collect(),
        };
        for id in ids {
            if let Some(view) = catalogue::release(store, &id)?.filter(|view| repo.contains(view))
                && let Some(file) = view.release.artifacts.iter().find(|file| file.sha256 == digest)
            {
                policy.check(&view)?;
                return Ok(Some((file.path.clone(), Arc::new(view))));
            }
        }
        Ok(None)
    });
    let file = |(path, view): (String, Arc<ReleaseView>)| Some((view.id, File::find(hub, &view, &path)?));
    Ok(found.await?.and_then(file))
}

/// A failure in the form that Ollama shows. It prints the body of every error except 401 and 404.
pub(super) fn error(request: &Parts, failure: &Failure) -> Response {
    let status = match failure.status {
        StatusCode::NOT_FOUND => StatusCode::BAD_REQUEST,
        status => status,
    };
    // It would write the body of a failed range request into the model's file.
    match request.headers.contains_key(RANGE) {
        true => status.into_response(),
        false => (status, one_line(&super::advised(failure))).into_response(),
    }
}
