//! The dataset that `challenge join --dataset` names: a registered one, or a file, which is registered as the task needs it.

use std::path::{Path, PathBuf};

use fieldmark_api::datasets::{AddDataset, AddedDataset, Dataset, Datasets};
use fieldmark_node_core::privacy::budgets::EPSILON_DEFAULT;
use fieldmark_node_data::{ReadOptions, TargetKind};
use fieldmark_protocol::task::Task;

use crate::args::challenges::Join;
use crate::args::scopes::Fact;
use crate::client::Client;
use crate::commands::contract;
use crate::commands::datasets::reading::fields;
use crate::failure::Failure;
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
        out.observe(&[(Fact::Registered, true)]);
        check_mapping(dataset, args)?;
        return Ok(Named::Registered(Box::new(dataset.clone())));
    }
    let Some(path) = path else {
        if args
            .dataset
            .starts_with(fieldmark_node::services::traffic::dataset::PREFIX)
        {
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
    let names = std::iter::once(stem.clone()).chain((2..).map(|number| format!("{stem}-{number}")));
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

/// Refuses a mapping that differs from the one that a dataset was registered with, which other tasks may be using.
fn check_mapping(dataset: &Dataset, args: &Join) -> anyhow::Result<()> {
    let stated = args.mapping.parse()?;
    if stated.is_empty() || stated == ReadOptions::of_note(&dataset.reading)?.mapping {
        return Ok(());
    }
    let message = format!(
        "dataset '{}' is registered with another mapping; to change it, add the file again under that name with `fieldmark data add` \
         and these --label-map and --column options. Its privacy budget stays the same",
        dataset.name
    );
    Err(Failure::usage(message).into())
}

/// Reads a file that is not registered with the options that the task needs.
pub(super) fn read_for<T>(
    path: &Path,
    (task, args): (&Task, &Join),
    read: impl Fn(&ReadOptions) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let stated = ReadOptions {
        mapping: args.mapping.parse()?,
        ..ReadOptions::default()
    };
    let options = contract::reading(task, path, stated.clone())?;
    let needs_labels = task.statistics.extra.contract.is_some() || args.scores.is_empty();
    // Scores need nothing but the ids. Labels are kept only if all rows have one, so that both readings have the same records.
    let is_labelled =
        || fieldmark_node_data::open_with(path, &options).is_ok_and(|file| file.unlabelled().is_none());
    if needs_labels || options.target == TargetKind::None || is_labelled() {
        return read(&options);
    }
    read(&ReadOptions {
        target: TargetKind::None,
        ..stated
    })
}

/// Registers a file, with the label column and type that the task needs.
pub(super) fn register(
    client: &Client,
    (path, name): (PathBuf, String),
    (task, args): (&Task, &Join),
    out: &Output,
) -> anyhow::Result<Dataset> {
    if task.statistics.extra.per_person {
        let message = format!(
            "the challenge requires one contribution per person; register {} with `fieldmark data add FILE --name NAME --person COLUMN`",
            args.dataset
        );
        return Err(Failure::new("refused", message).into());
    }
    let (needed, budget) = (task.privacy.epsilon(), args.budget.unwrap_or(EPSILON_DEFAULT));
    // A budget is fixed once its source exists.
    if budget < needed {
        let message = format!(
            "the challenge costs ε = {needed}, more than the budget of ε = {budget} that {} would get; choose one with --budget",
            args.dataset
        );
        return Err(Failure::new("budget", message).into());
    }
    let add = |options: &ReadOptions| {
        let body = AddDataset {
            path: path.clone(),
            name: name.clone(),
            epsilon: args.budget,
            reading: fields(options)?,
            ..AddDataset::default()
        };
        client.post::<AddedDataset>("datasets", &body)
    };
    let spinner = out.spinner(&format!("reading {}", args.dataset));
    let added = read_for(&path, (task, args), add)?.into_read();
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
