//! The dataset that `challenge join --dataset` names: a registered one, or a file, which is registered as the task needs it.

use std::path::{Path, PathBuf};

use fieldmark_api::datasets::{AddDataset, AddedDataset, Dataset, Datasets};
use fieldmark_node_core::budgets::EPSILON_DEFAULT;
use fieldmark_node_core::contributor;
use fieldmark_pipeline::SignedPrompt;
use fieldmark_protocol::task::Task;

use crate::args::challenges::Join;
use crate::client::Client;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text;

/// What `--dataset` names.
pub(super) enum Named {
    Registered(Box<Dataset>),
    /// A file that is not registered, with the name that it would get.
    File(PathBuf, String),
    /// Neither; the node says so.
    Unknown,
}

/// Finds the dataset by its name, or else by its file.
pub(super) fn find(client: &Client, args: &Join, out: &Output) -> anyhow::Result<Named> {
    let known = client.get::<Datasets>("datasets")?.into_read().datasets;
    let path = Path::new(&args.dataset).canonicalize().ok();
    let by_name = known.iter().find(|dataset| dataset.name == args.dataset);
    let by_path: Vec<&Dataset> = known
        .iter()
        .filter(|dataset| path.as_deref() == Some(dataset.path.as_ref()))
        .collect();
    let registered = match (by_name, by_path.as_slice()) {
        (Some(dataset), _) | (None, &[dataset]) => Some(dataset),
        (None, []) => None,
        (None, several) => {
            let names: Vec<&str> = several.iter().map(|dataset| dataset.name.as_str()).collect();
            let message = format!(
                "{} is registered as {}; pass one of these names",
                args.dataset,
                names.join(" and ")
            );
            return Err(Failure::usage(message).into());
        }
    };
    if let Some(dataset) = registered {
        if args.budget.is_some() {
            let name = &dataset.name;
            out.note(&format!(
                "--budget has no effect: dataset '{name}' is registered, and its budget is fixed"
            ));
        }
        return Ok(Named::Registered(Box::new(dataset.clone())));
    }
    let Some(path) = path else {
        if args.dataset.starts_with(fieldmark_node::traffic::dataset::PREFIX) {
            let message = "recorded traffic is a dataset for `evaluate` only; to report it, join a series with `fieldmark feedback join`";
            return Err(Failure::usage(message).into());
        }
        return Ok(Named::Unknown);
    };
    let stem = path
        .file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let stem = stem.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let stem: String = stem.trim_matches('-').chars().take(48).collect();
    let stem = if stem.is_empty() { "data".to_owned() } else { stem };
    // Another file under a taken name would replace that dataset, and share its budget.
    let names = (1..).map(|number| {
        if number == 1 {
            stem.clone()
        } else {
            format!("{stem}-{number}")
        }
    });
    let is_free = |name: &String| {
        known
            .iter()
            .all(|dataset| ![&dataset.name, &dataset.source].contains(&name))
    };
    let name = names
        .take(known.len() * 2 + 1)
        .find(is_free)
        .unwrap_or(stem.clone());
    Ok(Named::File(path, name))
}

/// Registers a file, with the label column and type that the task needs.
pub(super) fn register(
    client: &Client,
    (path, name): (PathBuf, String),
    (task, args): (&Task, &Join),
    out: &Output,
) -> anyhow::Result<Dataset> {
    let (needed, budget) = (task.privacy.epsilon(), args.budget.unwrap_or(EPSILON_DEFAULT));
    // A budget is fixed once its source exists.
    if budget < needed {
        let message = format!(
            "the challenge costs ε = {needed}, more than the budget of ε = {budget} that {} would get; choose one with --budget",
            args.dataset
        );
        return Err(Failure::new(Exit::Budget, "budget", message).into());
    }
    let extra = &task.statistics.extra;
    let prompt = extra.prompt.as_ref().map(SignedPrompt::parse).transpose()?;
    let label = prompt.as_ref().and_then(SignedPrompt::answer_column);
    let target = match &prompt {
        _ if extra.supplied.is_some() => "none",
        Some(_) if label.is_none() => "none",
        Some(prompt) if prompt.labels().is_empty() => "text",
        _ => contributor::target(extra),
    };
    let add = |target: &str, label: Option<&str>| {
        let reading = [("target", Some(target)), ("label", label)].into_iter();
        let reading = reading.filter_map(|(key, value)| Some((key.to_owned(), value?.into())));
        let body = AddDataset {
            path: path.clone(),
            name: name.clone(),
            source: None,
            epsilon: args.budget,
            delta: None,
            order: None,
            reading: reading.collect(),
        };
        client.post::<AddedDataset>("datasets", &body)
    };
    let spinner = out.spinner(&format!("reading {}", args.dataset));
    let added = match add(target, label) {
        // Scores need nothing but the ids.
        Err(_) if !args.scores.is_empty() && target != "none" => add("none", None),
        added => added,
    };
    let added = added?.into_read();
    spinner.finish_and_clear();
    out.note(&format!(
        "registered {} as dataset '{}', with {} records; its source '{}' has a privacy budget of ε = {}",
        args.dataset, added.dataset.name, added.dataset.records, added.dataset.source, added.epsilon
    ));
    if added.known_source {
        out.note("it shares records with that source, so both use one budget; `fieldmark budget` shows what remains");
    }
    for warning in &added.warnings {
        out.note(&format!("warning: {}", text::plain(warning)));
    }
    Ok(added.dataset)
}
