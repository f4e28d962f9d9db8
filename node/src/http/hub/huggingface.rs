//! The part of the Hugging Face Hub's API that `huggingface_hub`, transformers and `llama-server -hf` download with.
//!
//! | path | response |
//! | --- | --- |
//! | `/api/models/REPO[/revision/REV]` | the commit, task, tags and file names |
//! | `/api/models/REPO/refs` | the commit of `main` |
//! | `/api/models/REPO/tree/REV[/DIRECTORY]` | the files, with sizes and digests |
//! | `/REPO/resolve/REV/PATH` | a file |
//!
//! A commit is the first 40 hex digits of a release id.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::release::Artifact;
use serde_json::{Value, json};

use super::files::{self, Client, File};
use super::names::{NO_REVISION, Repo};
use super::{Hub, client_version, header_value, one_line, url_path};
use crate::services::failure::Failure;

const COMMIT_DIGITS: usize = 40;
/// The length of a Git LFS pointer, without the digits of the size.
const POINTER_BYTES: usize = 125;
/// The revision that means the newest release.
const MAIN: &str = "main";
/// Failure code for a file that a release does not have.
const NO_ENTRY: &str = "entry-not-found";
/// Failure code for a path that is not part of this API.
const NO_ROUTE: &str = "unsupported";
/// Failure code for a release whose head the clients would ignore.
const HAS_HEAD: &str = "has-head";

enum Route {
    Info,
    Refs,
    Tree(String),
    File(String),
}

fn route<'s>(segments: &[&'s str]) -> Option<(Repo, &'s str, Route)> {
    let api = |rest: &[&'s str]| match *rest {
        [] => Some((MAIN, Route::Info)),
        ["refs"] => Some((MAIN, Route::Refs)),
        ["revision", revision] => Some((revision, Route::Info)),
        ["tree", revision, ref directory @ ..] => Some((revision, Route::Tree(directory.join("/")))),
        _ => None,
    };
    let file = |rest: &[&'s str]| match *rest {
        ["resolve", revision, ref path @ ..] => Some((revision, Route::File(path.join("/")))),
        _ => None,
    };
    let (segments, parse): (_, &dyn Fn(&[&'s str]) -> _) = match segments {
        ["api", "models", rest @ ..] => (rest, &api),
        _ => (segments, &file),
    };
    if let [author, name, rest @ ..] = segments
        && let Some((revision, route)) = parse(rest)
    {
        return Some((Repo::new(Some(author), name), revision, route));
    }
    let (name, rest) = segments.split_first()?;
    parse(rest).map(|(revision, route)| (Repo::new(None, name), revision, route))
}

pub(super) async fn respond(hub: &Arc<Hub>, request: &Parts, segments: &[&str]) -> Result<Response, Failure> {
    let (repo, revision, route) = route(segments).ok_or_else(|| {
        let message = "this is a Fieldmark hub, which only serves the files of Fieldmark models; unset HF_ENDPOINT to \
                       reach the Hugging Face Hub";
        Failure::new(StatusCode::NOT_FOUND, NO_ROUTE, message)
    })?;
    let version = Some(revision).filter(|revision| *revision != MAIN);
    let view = repo.resolve(&hub.node, version).await.map_err(with_hub_advice)?;
    if view.release.has_head() {
        let message = format!(
            "{} has a head, and this client would run only its backbone; run it with `fieldmark serve` or Fieldmark's \
             Python module, or get its files with `fieldmark pull {} --out DIR`",
            view.label(),
            view.id.short()
        );
        return Err(Failure::new(StatusCode::FORBIDDEN, HAS_HEAD, message));
    }
    let commit: String = view.id.to_string().chars().take(COMMIT_DIGITS).collect();
    let no_entry = |path: &str| {
        let message = format!("{} has no file or directory '{path}'", view.label());
        error(&Failure::new(StatusCode::NOT_FOUND, NO_ENTRY, message))
    };
    let mut response = match route {
        Route::Info => Json(info(&repo, &view, &commit)).into_response(),
        Route::Refs => {
            if client_version(request, "llama-cpp").is_some() {
                check_for_llama(hub, &view).await?;
            }
            let main = json!({"name": MAIN, "ref": "refs/heads/main", "targetCommit": commit});
            Json(json!({"branches": [main], "tags": [], "converts": [], "pullRequests": []})).into_response()
        }
        Route::Tree(directory) => match tree(&view, &commit, &directory, request) {
            entries if entries.is_empty() => no_entry(&directory),
            entries => Json(entries).into_response(),
        },
        Route::File(path) => match File::find(hub, &view, &path) {
            None => no_entry(&path),
            Some(file) if revision == commit => file.respond(request, Client::HuggingFace).await?,
            // Clients resume at the final URL, so a release that is published meanwhile cannot get into their file.
            Some(_) => {
                let start = repo
                    .author
                    .as_deref()
                    .into_iter()
                    .chain([&*repo.name, "resolve", &commit]);
                let location = header_value(&url_path(start.chain(path.split('/'))));
                (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, location)]).into_response()
            }
        },
    };
    // Also on a 404, which lets clients cache that a file is absent.
    response
        .headers_mut()
        .insert("x-repo-commit", header_value(&commit));
    if let Some(withdrawn) = &view.withdrawn {
        warn(
            &mut response,
            &format!("{} was withdrawn: {}", view.label(), withdrawn.reason),
        );
    }
    if let Some(warning) = Box::pin(worse(hub, view)).await? {
        warn(&mut response, &warning);
    }
    Ok(response)
}

/// The warning about a campaign's result that is significantly worse than its parent.
async fn worse(hub: &Hub, view: Arc<ReleaseView>) -> Result<Option<String>, Failure> {
    if view.release.trained.is_none() {
        return Ok(None);
    }
    crate::http::read(&hub.node, move |store| {
        let difference = fieldmark_node_core::series::campaigns::worse_than_parent(store, &view)?;
        Ok(difference.map(|difference| fieldmark_api::campaigns::worse_warning(&view.label(), difference)))
    })
    .await
}

/// An unknown name is often that of a model on the Hugging Face Hub.
fn with_hub_advice(mut failure: Failure) -> Failure {
    if failure.code == "not-found" {
        failure
            .message
            .push_str("; to download from huggingface.co, unset HF_ENDPOINT");
    }
    failure
}

/// `llama-server` prints the error of this first request, but only the status of a failed download.
async fn check_for_llama(hub: &Arc<Hub>, view: &Arc<ReleaseView>) -> Result<(), Failure> {
    let weights = super::ollama::weights(hub, view, "llama-server")?;
    if !files::adapters(hub, view).await?.is_empty() {
        return Err(Failure::refused(format!(
            "{} has LoRA adapters, which `llama-server -hf` would not apply; run it with `fieldmark serve` or Ollama",
            view.label()
        )));
    }
    weights.check_available().await
}

fn is_recursive(request: &Parts) -> bool {
    let mut pairs = request.uri.query().unwrap_or_default().split('&');
    pairs.any(|pair| pair.eq_ignore_ascii_case("recursive=true") || pair == "recursive=1")
}

/// Every file is listed as an LFS file, because clients check others by their Git blob ID, which a release does not state.
fn lfs(file: &Artifact, hash_key: &str) -> Value {
    let pointer_bytes = POINTER_BYTES + file.size.to_string().len();
    json!({hash_key: file.sha256.to_string(), "size": file.size, "pointerSize": pointer_bytes})
}

fn info(repo: &Repo, view: &ReleaseView, commit: &str) -> Value {
    let release = &view.release;
    let sibling =
        |file: &Artifact| json!({"rfilename": file.path, "size": file.size, "lfs": lfs(file, "sha256")});
    json!({
        "id": repo.to_string(),
        "modelId": repo.to_string(),
        "author": view.author_name,
        "sha": commit,
        "private": false,
        "gated": false,
        "disabled": false,
        "pipeline_tag": Some(&release.task).filter(|task| !task.is_empty()),
        // transformers infers a pipeline's task only for its own library.
        "library_name": if release.runtime == Runtime::Gguf { "gguf" } else { "transformers" },
        "tags": release.tags,
        "siblings": release.artifacts.iter().map(sibling).collect::<Vec<_>>(),
    })
}

/// The entries in or below a directory. The release's entry is first, because `llama-server` defaults to the first GGUF file.
fn tree(view: &ReleaseView, commit: &str, directory: &str, request: &Parts) -> Vec<Value> {
    let recursive = is_recursive(request);
    // llama.cpp may cache a file under its SHA-256 without checking it, and that digest is only the author's claim.
    let lists_sha256 = client_version(request, "llama-cpp").is_none();
    let prefix = match directory.trim_matches('/') {
        "" => String::new(),
        directory => format!("{directory}/"),
    };
    let is_listed = |path: &&str| {
        let rest = path.strip_prefix(&prefix);
        rest.is_some_and(|rest| recursive || !rest.contains('/'))
    };
    let mut artifacts: Vec<&Artifact> = view.release.artifacts.iter().collect();
    artifacts.sort_by_key(|file| file.path != view.release.entry);
    let directories: BTreeSet<&str> = artifacts
        .iter()
        .flat_map(|file| {
            file.path
                .match_indices('/')
                .filter_map(|(end, _)| file.path.get(..end))
        })
        .filter(is_listed)
        .collect();
    let files = artifacts.iter().filter(|file| is_listed(&file.path.as_str()));
    let files = files.map(|file| {
        let mut entry =
            json!({"type": "file", "path": file.path, "size": file.size, "oid": file.blake3.to_string()});
        if lists_sha256 && let Some(fields) = entry.as_object_mut() {
            fields.insert("lfs".to_owned(), lfs(file, "oid"));
        }
        entry
    });
    let directory = |path| json!({"type": "directory", "path": path, "size": 0, "oid": commit});
    files.chain(directories.into_iter().map(directory)).collect()
}

/// A failure in the form that the clients show: `llama-server` prints the body's `error`, and `huggingface_hub` a header.
pub(super) fn error(failure: &Failure) -> Response {
    let (status, code) = match failure.code {
        "not-found" => (failure.status, Some("RepoNotFound")),
        NO_REVISION => (failure.status, Some("RevisionNotFound")),
        NO_ENTRY => (failure.status, Some("EntryNotFound")),
        // For any other code, transformers reports that it could not connect.
        "ambiguous"
        | "unauthorized"
        | "host"
        | HAS_HEAD
        | fieldmark_node_core::registry::blobs::NO_ACCESS => (StatusCode::FORBIDDEN, Some("GatedRepo")),
        _ => (failure.status, None),
    };
    let message = one_line(&super::advised(failure));
    let mut response = (status, Json(json!({"error": message}))).into_response();
    let headers = response.headers_mut();
    headers.insert("x-error-message", header_value(&message));
    if let Some(code) = code {
        headers.insert("x-error-code", header_value(code));
    }
    // transformers replaces most messages with its own, or falls back to its cache. Absent files and routes are only probes.
    if !matches!(failure.code, NO_ENTRY | NO_ROUTE) {
        warn(&mut response, &message);
    }
    response
}

/// `huggingface_hub` logs this header, once for each topic.
fn warn(response: &mut Response, message: &str) {
    let topic = files::sha256(message).short();
    let warning = header_value(&format!("{topic}; Fieldmark hub: {message}"));
    response.headers_mut().append("x-hf-warning", warning);
}
