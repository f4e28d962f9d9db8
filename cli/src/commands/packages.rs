//! `import` and `check`: package folders, without a node.

use std::path::Path;

use fieldmark_node::home::{Home, HomeError};
use fieldmark_package::starter::{self, Start, Started};
use fieldmark_package::{self as package, Allowances, Packed, Progress, RunnerBuilder};
use fieldmark_sources::Model;
use fieldmark_supervisor::SupervisorConfig;
use indicatif::ProgressBar;
use serde_json::json;

use crate::args::Global;
use crate::args::models::{Check, Import, RunnerArgs};
use crate::args::scopes::Fact;
use crate::client::data_dir;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Most characters of a line of progress.
const PROGRESS_CHARACTERS: usize = 100;

/// Where packages are made ready to run: beside a node's data, so that a node finds the same environments.
pub(crate) fn builder(
    global: &Global,
    args: &RunnerArgs,
    spinner: ProgressBar,
) -> anyhow::Result<RunnerBuilder> {
    let config = super::isolation::supervisor(global, args.isolation)?;
    let mut builder = RunnerBuilder::new(super::cache(global)?, config);
    builder.shared_home = super::user_cache().ok();
    builder.python.clone_from(&args.python);
    builder.allowed = allowed(global)?;
    builder.asked = args.allowance();
    builder.progress = progress(spinner);
    Ok(builder)
}

/// Shows each step as the spinner's message.
pub(super) fn progress(spinner: ProgressBar) -> Progress {
    Progress::new(move |line| {
        spinner.set_message(line.chars().take(PROGRESS_CHARACTERS).collect::<String>());
    })
}

/// What the owner of the data folder says that releases may use; nothing where there is none.
fn allowed(global: &Global) -> anyhow::Result<Allowances> {
    match Home::config_of(&data_dir(global)?) {
        Ok(config) => Ok(config.limits),
        Err(HomeError::Missing { .. }) => Ok(Allowances::new()),
        Err(error) => Err(error.into()),
    }
}

/// The configuration of the runner with which an import tries a model.
pub(super) fn import_config(global: &Global, args: &RunnerArgs) -> anyhow::Result<SupervisorConfig> {
    let builder = builder(global, args, ProgressBar::hidden())?;
    let mut config = builder.config;
    builder.asked.apply(&mut config.limits);
    Ok(config)
}

/// `import`
pub(crate) fn import(global: &Global, args: &Import, out: &Output) -> anyhow::Result<()> {
    let named = locate(&args.from, out)?;
    print_started(&create(global, args, named.as_ref(), false, out)?, out)
}

/// The model that an `hf:` or `ollama:` name stands for; `None` for a path.
pub(super) fn locate(from: &Path, out: &Output) -> anyhow::Result<Option<Model>> {
    let Some(name) = from.to_str() else {
        return Ok(None);
    };
    if fieldmark_sources::is_source(name) {
        return super::sources::locate(name, out).map(Some);
    }
    match package::origin::hub_hint(name).filter(|_| !from.exists()) {
        Some(hint) => Err(Failure::not_found(format!("{name}: no such file or directory{hint}")).into()),
        None => Ok(None),
    }
}

/// Creates the package of a model: the one that [`locate`] found, or else the one at the path `args.from`.
pub(super) fn create(
    global: &Global,
    args: &Import,
    named: Option<&Model>,
    is_unreviewed: bool,
    out: &Output,
) -> anyhow::Result<Started> {
    let local = named.is_none().then_some(&args.from);
    // A link keeps its name: the cache of a hub calls files by their hashes.
    for path in local.into_iter().chain(&args.columns_of).chain(&args.lora) {
        super::absolute(path)?;
    }
    let config = (!args.no_run)
        .then(|| import_config(global, &args.runner))
        .transpose()?;
    let mut start = Start {
        from: args.from.clone(),
        into: args.dir.clone(),
        columns_of: args.columns_of.clone(),
        dtypes: Default::default(),
        license: args.license.clone(),
        adapters: args.lora.clone(),
        labels: args.labels.clone(),
        positive: args.positive.clone(),
        threshold: args.threshold,
        instruction: args.instruction.clone(),
        python: Some(args.runner.python.clone()),
        text_pair: args.text_pair,
        query_prompt: args.query_prompt.clone(),
        document_prompt: args.document_prompt.clone(),
        converter: (!args.no_run)
            .then(|| builder(global, &args.runner, ProgressBar::hidden()))
            .transpose()?,
        exports_onnx: !args.no_onnx,
        is_unreviewed,
    };
    let started = if let Some(model) = named {
        super::sources::import(model, &start, config.as_ref(), out)?
    } else {
        let spinner = out.spinner("inspecting the model");
        if let Some(converter) = &mut start.converter {
            converter.progress = progress(spinner.clone());
        }
        let started = super::block_on(Box::pin(starter::start(&start, config.as_ref())))??;
        spinner.finish_and_clear();
        started
    };
    // A manifest that has yet to be filled in cannot be read.
    if let Ok(package) = package::Package::read(&started.folder) {
        out.observe(&Fact::of_model(package.manifest()));
        let model = &package.manifest().model;
        let is_checkpoint = model.runtime == fieldmark_protocol::Runtime::Transformers
            || model.artifact == package::transformers::EXPORTED_ENTRY;
        out.observe(&[(Fact::Table, !is_checkpoint), (Fact::Python, is_checkpoint)]);
    }
    Ok(started)
}

/// What an import wrote and found, and what is left to review.
pub(super) fn describe(started: &Started) -> String {
    let (folder, written) = (started.folder.display(), started.written.join(", "));
    let indented = |line: &String| format!("  {}", text::plain(line));
    let mut lines = vec![format!("created {folder}: {written}")];
    lines.extend(started.facts.iter().chain(&started.notes).map(indented));
    if !started.open.is_empty() {
        lines.push("Fill in or review:".to_owned());
        lines.extend(started.open.iter().map(indented));
    }
    lines.join("\n")
}

fn print_started(started: &Started, out: &Output) -> anyhow::Result<()> {
    let folder = started.folder.display().to_string();
    let value = json!({
        "folder": folder,
        "written": started.written,
        "to_fill_in": started.open,
        "facts": started.facts,
        "notes": started.notes,
    });
    out.result(&value, || {
        let next = format!("fieldmark check {}", super::invite::quoted(&folder));
        format!("{}\nNext: {next}", describe(started))
    })
}

/// `check`
pub(crate) fn check(global: &Global, args: &Check, out: &Output) -> anyhow::Result<()> {
    let folder = super::absolute(&args.dir)?;
    let spinner = out.spinner("checking, hashing and running the package");
    let builder = builder(global, &args.runner, spinner.clone())?;
    let packed = super::block_on(Box::pin(package::pack(&folder, &builder)))??;
    spinner.finish_and_clear();
    out.observe(&Fact::of_model(package::Package::read(&folder)?.manifest()));
    let release = &packed.release;
    let artifact = |a: &fieldmark_protocol::release::Artifact| json!({ "path": a.path, "size": a.size, "blake3": a.blake3, "sha256": a.sha256 });
    let value = json!({
        "name": release.name,
        "version": release.version,
        "license": release.license,
        "tags": release.tags,
        "size_bytes": release.size(),
        "artifacts": release.artifacts.iter().map(artifact).collect::<Vec<_>>(),
        "trial": packed.trial,
        "warnings": packed.advice,
    });
    out.result(&value, || packed_text(&packed))?;
    warn(&packed.advice, out);
    Ok(())
}

/// Shows advice, a line each.
pub(crate) fn warn(advice: &[String], out: &Output) {
    for line in advice {
        out.note(&format!("warning: {}", text::plain(line)));
    }
}

fn packed_text(packed: &Packed) -> String {
    let (release, trial) = (&packed.release, &packed.trial);
    let row = |a: &fieldmark_protocol::release::Artifact| {
        vec![a.path.clone(), text::bytes(a.size), a.blake3.to_string()]
    };
    let rows: Vec<Vec<String>> = release.artifacts.iter().map(row).collect();
    let summary = text::fields(&[
        (
            "package",
            format!(
                "{}@{} (licence: {})",
                release.name, release.version, release.license
            ),
        ),
        ("outputs", trial.outputs.join("; ")),
        ("loaded in", format!("{} ms", trial.load_ms)),
        ("ran in", format!("{} ms", trial.infer_ms)),
        ("sandbox", trial.layers.join(", ")),
    ]);
    format!("{}\n\n{summary}", text::table(&["file", "size", "BLAKE3"], &rows))
}
