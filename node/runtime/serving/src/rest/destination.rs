//! Which model a client of `/v1` or `/models` means. Where a task is `None`, the route needs a language model.

use std::sync::Arc;

use crate::options::Shared;
use crate::request::shown;
use crate::{Failure, Kind, Lease, Repository, Task, Upstream};

/// Where a request goes.
pub(super) enum Destination<'a> {
    Local(Lease),
    Upstream(&'a Arc<Upstream>),
}

/// A model that this server was started with hides the upstream's model of the same name, also while it is not loaded.
pub(super) fn destination<'a>(
    shared: &'a Shared,
    named: Option<&str>,
    task: Option<Task>,
) -> Result<Destination<'a>, Failure> {
    let repository = &shared.repository;
    // Embeddings that name no model come from the language model, if there is one.
    let task = task
        .filter(|task| *task != Task::Embedding || named != Some("") || names(repository, None).is_empty());
    let is_local = || match named.and_then(|named| named.split('@').next()) {
        None | Some("") => !names(repository, task).is_empty(),
        Some(name) => repository.index().iter().any(|listed| listed.name == name),
    };
    match &shared.options.upstream {
        Some(server) if !is_local() => Ok(Destination::Upstream(server)),
        _ => lease(repository, named, task).map(Destination::Local),
    }
}

/// The model that a client means: `NAME`, `NAME@VERSION`, or the only one if it names none.
pub(super) fn lease(
    repository: &Repository,
    named: Option<&str>,
    task: Option<Task>,
) -> Result<Lease, Failure> {
    let named = match named.filter(|named| !named.is_empty()) {
        Some(named) => named.to_owned(),
        None => match <[String; 1]>::try_from(names(repository, task)) {
            Ok([only]) => only,
            Err(all) if all.is_empty() => return Err(Failure::not_found(known(repository, task))),
            Err(_) => {
                return Err(Failure::invalid(format_args!(
                    "specify a model in \"model\"; {}",
                    known(repository, task)
                )));
            }
        },
    };
    let (name, version) = named.split_once('@').unwrap_or((&named, ""));
    repository
        .lease(name, Some(version))
        .map_err(|failure| match failure.kind {
            Kind::NotFound => {
                let shown = shown(&named);
                Failure::not_found(format!(
                    "model '{shown}' is not loaded; {}",
                    known(repository, task)
                ))
            }
            _ => failure,
        })
}

/// The loaded models that fit a task. Language models compute embeddings too.
pub(super) fn names(repository: &Repository, task: Option<Task>) -> Vec<String> {
    let mut names: Vec<String> = repository.index().into_iter().map(|listed| listed.name).collect();
    names.dedup();
    let fits = |lease: Lease| {
        let pipeline = lease.model().servable().pipeline.as_ref();
        pipeline
            .zip(task)
            .is_some_and(|(pipeline, task)| pipeline.serves(task))
            || matches!(task, None | Some(Task::Embedding)) && lease.model().is_language_model()
    };
    names.retain(|name| repository.lease(name, None).is_ok_and(fits));
    names
}

fn known(repository: &Repository, task: Option<Task>) -> String {
    match (names(repository, task).as_slice(), task) {
        ([], None) => "this server has no language model".to_owned(),
        ([], Some(_)) => "this server has no model for this route".to_owned(),
        (names, None) => format!("available language models: {}", names.join(", ")),
        (names, Some(_)) => format!("available models for this route: {}", names.join(", ")),
    }
}
