//! The data directory, the running node and the terminal, as the evaluation pipeline sees them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use fieldmark_api::datasets::Datasets;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_api::series::Consents;
use fieldmark_ledger::catalogue;
use fieldmark_node::datasets::{fingerprint, registered, trained};
use fieldmark_node::home::{Endpoint, Home};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::consent;
use fieldmark_package::{Original, Package, RunnerBuilder};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Context, Host, Registered, TrainingSplit};
use fieldmark_prediction::Signature;
use fieldmark_protocol::release::{Files, Release};
use fieldmark_protocol::{RecordId, Runtime};
use indicatif::ProgressBar;
use signal_hook::consts::SIGINT;

use super::{fit, packages, pull, releases, sources, user_cache};
use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::args::scopes::Fact;
use crate::client::{Client, data_dir, encoded};
use crate::failure::{Exit, classify};
use crate::output::Output;
use crate::text;

#[derive(Debug)]
struct Command {
    global: Global,
    runner: RunnerArgs,
    out: Output,
    interrupted: std::cell::OnceCell<Arc<AtomicBool>>,
    /// The package of each `hf:` name, so that a command uses one commit throughout.
    imported: RefCell<BTreeMap<String, PathBuf>>,
    exports_onnx: bool,
    /// What it downloads of a release.
    files: Files,
}

/// The host of one command.
pub(super) fn new(global: &Global, runner: &RunnerArgs, out: &Output) -> Context {
    exporting(global, runner, false, out)
}

/// The same for a command that may write a package to publish, for which `hf:` models are exported to ONNX.
pub(super) fn exporting(global: &Global, runner: &RunnerArgs, exports_onnx: bool, out: &Output) -> Context {
    Rc::new(Command {
        exports_onnx,
        ..Command::new(global, runner, out)
    })
}

/// The same for a join, which downloads only the format that it runs.
pub(super) fn joining(global: &Global, runner: &RunnerArgs, out: &Output) -> Context {
    Rc::new(Command {
        files: Files::ToRun,
        ..Command::new(global, runner, out)
    })
}

impl Command {
    fn new(global: &Global, runner: &RunnerArgs, out: &Output) -> Self {
        Self {
            global: global.clone(),
            runner: runner.clone(),
            out: out.clone(),
            interrupted: std::cell::OnceCell::new(),
            imported: RefCell::default(),
            exports_onnx: false,
            files: Files::All,
        }
    }

    fn home(&self) -> Option<Home> {
        Home::open(&data_dir(&self.global).ok()?).ok()
    }

    /// What a running node says of a release; it also knows those whose files are not here yet.
    fn detail(&self, name: &str) -> Option<ReleaseDetail> {
        let data = data_dir(&self.global).ok()?;
        let client = Client::new(Endpoint::find(&data).ok()?, &data);
        Some(
            client
                .get::<ReleaseDetail>(&format!("releases/{}", encoded(name)))
                .ok()?
                .into_read(),
        )
    }
}

impl Host for Command {
    fn note(&self, text: &str) {
        self.out.note(text);
    }

    fn observe(&self, facts: &[(Fact, bool)]) {
        self.out.observe(facts);
    }

    fn spinner(&self, what: &str) -> ProgressBar {
        self.out.spinner(what)
    }

    fn bar(&self, length: u64, what: &str) -> ProgressBar {
        self.out.bar(length, what)
    }

    fn records_bar(&self, what: &str) -> ProgressBar {
        self.out.records_bar(&text::plain(what))
    }

    fn placed(&self, model: &str, choices: Vec<Option<String>>) {
        fit::tell_choices(model, choices.iter(), &self.out);
    }

    fn interrupted(&self) -> anyhow::Result<Arc<AtomicBool>> {
        let is_first = self.interrupted.get().is_none();
        let flag = self.interrupted.get_or_init(Arc::default);
        if is_first {
            // The second Ctrl-C ends the command at once.
            signal_hook::flag::register_conditional_shutdown(
                SIGINT,
                Exit::Interrupted.code().into(),
                Arc::clone(flag),
            )?;
            signal_hook::flag::register(SIGINT, Arc::clone(flag))?;
        }
        Ok(Arc::clone(flag))
    }

    fn cache(&self) -> anyhow::Result<PathBuf> {
        user_cache()
    }

    fn runners(&self, spinner: &ProgressBar) -> anyhow::Result<RunnerBuilder> {
        packages::builder(&self.global, &self.runner, spinner.clone())
    }

    fn hub_package(&self, name: &str) -> anyhow::Result<Option<PathBuf>> {
        if fieldmark_sources::is_hub(name) && !self.imported.borrow().contains_key(name) {
            let package =
                sources::cached_package(&self.global, &self.runner, name, self.exports_onnx, &self.out)?;
            self.imported.borrow_mut().insert(name.to_owned(), package);
        }
        Ok(self.imported.borrow().get(name).cloned())
    }

    fn is_release(&self, name: &str) -> bool {
        releases::is_known(&self.global, name)
    }

    fn generates_text(&self, name: &str) -> bool {
        let Some(release) = self.detail(name) else {
            let package = releases::laid_out(&self.global, name)
                .ok()
                .and_then(|folder| Package::read(&folder).ok());
            return package.is_some_and(|package| Signature::of(package.manifest()).writes());
        };
        let are_texts = release.outputs.iter().all(|output| output.datatype == "BYTES");
        let names = release.outputs.iter().map(|output| &output.name);
        Runtime::from(release.row.runtime.as_str()).is_language(names)
            && release.labels.is_empty()
            && are_texts
    }

    fn release(&self, name: &str) -> anyhow::Result<(RecordId, PathBuf)> {
        match Client::connect(&self.global)
            .and_then(|client| pull::files_here(&client, name, self.files, &self.out))
        {
            Ok(release) => releases::held_files(&self.global, &release.row.id.to_string(), self.files),
            Err(error) if classify(&error).0 == Exit::NoNode => {
                releases::tell_withdrawn(&self.global, name, &self.out);
                releases::held(&self.global, name)
            }
            Err(error) => Err(error),
        }
    }

    fn hashed(&self, package: &Package) -> anyhow::Result<Release> {
        Ok(releases::hashed(package)?)
    }

    fn published(&self, model: &Original) -> Option<RecordId> {
        releases::published(&self.global, model)
    }

    fn dataset(&self, name: &str) -> anyhow::Result<Option<Registered>> {
        // No dataset has such a name, so there is no need to wait for a node.
        if name.starts_with('/') || name.contains(':') {
            return Ok(None);
        }
        let known = Client::connect(&self.global).ok().and_then(|client| {
            let datasets = client.get::<Datasets>("datasets").ok()?.into_read().datasets;
            let consents = client.get::<Consents>("consents").ok();
            Some((
                datasets,
                consents.map(|all| all.into_read().consents).unwrap_or_default(),
            ))
        });
        let (dataset, consents) = match (known, self.home()) {
            (Some((known, consents)), _) => {
                (known.into_iter().find(|dataset| dataset.name == name), consents)
            }
            (None, Some(home)) => {
                let store = home.read_ledger()?;
                (datasets::dataset(&store, name)?, consent::list(&store)?)
            }
            (None, None) => (None, Vec::new()),
        };
        let Some(dataset) = dataset else {
            return Ok(None);
        };
        let home = data_dir(&self.global)?;
        let mut found = registered(&home, &dataset)?;
        found.sample = fingerprint::describe(&home, &dataset);
        let joins = consents.into_iter().filter(|row| row.dataset == name);
        found.join_maps = joins.map(|row| row.label_map).collect();
        Ok(Some(found))
    }

    fn training_split(
        &self,
        id: Option<RecordId>,
        release: &Release,
    ) -> anyhow::Result<Option<Arc<dyn TrainingSplit>>> {
        let Some(home) = release.parent.and_then(|_| self.home()) else {
            return Ok(None);
        };
        let store = match home.read_ledger() {
            // A directory can be evaluated without a ledger.
            Err(_) if id.is_none() => return Ok(None),
            store => store?,
        };
        // It may be a copy of a release.
        let reference = format!("{}@{}", release.name, release.version);
        let Some(id) = id.or_else(|| catalogue::resolve(&store, &reference).ok()) else {
            return Ok(None);
        };
        Ok(trained::split(home.path(), home.dataset_secret, &store, &id)?)
    }

    fn secret(&self) -> [u8; 32] {
        self.home().map_or([0; 32], |home| home.dataset_secret)
    }
}

/// What published models take and return. Downloads them, unless they are large.
pub(super) fn signatures(global: &Global, names: &[String], out: &Output) -> anyhow::Result<Vec<Signature>> {
    super::challenges::run_time::fetch(&Client::connect(global)?, names, out)?;
    let spinner = out.spinner("reading the models");
    let models = Models::find(&joining(global, &RunnerArgs::default(), out), names, &spinner);
    spinner.finish_and_clear();
    Ok(models?.signatures().into_iter().cloned().collect())
}
