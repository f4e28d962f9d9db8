//! `hf:` and `ollama:` names: `import` creates a package from them, and other commands use one in the user's cache.

use std::cell::RefCell;
use std::path::PathBuf;

use fieldmark_package::PackageError;
use fieldmark_package::starter::{self, Start, Started};
use fieldmark_sources::{Error, Model, Progress, Settings};
use fieldmark_supervisor::SupervisorConfig;
use indicatif::ProgressBar;

use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Shows one progress bar at a time.
struct Bars<'a> {
    out: &'a Output,
    current: RefCell<ProgressBar>,
}

impl<'a> Bars<'a> {
    fn new(out: &'a Output) -> Self {
        Self {
            out,
            current: RefCell::new(ProgressBar::hidden()),
        }
    }

    fn show(&self, bar: ProgressBar) {
        self.current.replace(bar).finish_and_clear();
    }

    fn locate(&self, name: &str) -> Result<Model, Error> {
        let reference = name.parse()?;
        self.show(self.out.spinner(&format!("looking up {}", text::plain(name))));
        fieldmark_sources::locate(&reference, &Settings::from_env(), self)
    }

    /// Runs the import on a thread of its own, because the caller may be inside an asynchronous runtime.
    fn inspect(&self, start: &Start, config: Option<&SupervisorConfig>) -> Result<Started, PackageError> {
        self.show(self.out.spinner("inspecting the model"));
        let mut start = start.clone();
        if let Some(converter) = &mut start.converter {
            converter.progress = super::packages::progress(self.current.borrow().clone());
        }
        let run = || super::block_on(Box::pin(starter::start(&start, config)));
        let started = std::thread::scope(|scope| scope.spawn(run).join());
        self.finish();
        started
            .ok()
            .and_then(Result::ok)
            .ok_or(PackageError::Interrupted)?
    }
}

impl Progress for Bars<'_> {
    fn start(&self, what: &str, size: u64, done: u64) {
        self.finish();
        let bar = self.out.bytes_bar(size, &text::plain(what)).with_position(done);
        // Bytes of an earlier run do not count towards the speed.
        bar.tick();
        bar.reset_eta();
        self.show(bar);
    }

    fn advance(&self, bytes: u64) {
        self.current.borrow().inc(bytes);
    }

    fn finish(&self) {
        self.show(ProgressBar::hidden());
    }

    fn note(&self, note: &str) {
        self.current
            .borrow()
            .suspend(|| self.out.note(&text::plain(note)));
    }
}

impl Drop for Bars<'_> {
    fn drop(&mut self) {
        self.finish();
    }
}

fn failure(error: &Error) -> Failure {
    Failure::new(error.code(), error.to_string())
}

/// Looks up the current version of a named model.
pub(super) fn locate(name: &str, out: &Output) -> anyhow::Result<Model> {
    Ok(Bars::new(out).locate(name).map_err(|error| failure(&error))?)
}

/// Creates a package from a named model.
pub(super) fn import(
    model: &Model,
    start: &Start,
    config: Option<&SupervisorConfig>,
    out: &Output,
) -> anyhow::Result<Started> {
    let bars = Bars::new(out);
    let started = model.import(start, &|start| bars.inspect(start, config), &bars);
    Ok(started.map_err(|error| failure(&error))?)
}

/// The cached package of a named model, which is downloaded and imported on first use.
pub(super) fn package(
    global: &Global,
    runner: &RunnerArgs,
    name: &str,
    out: &Output,
) -> anyhow::Result<PathBuf> {
    cached_package(global, runner, name, false, out)
}

/// The same, optionally exported to ONNX as by `publish`.
pub(super) fn cached_package(
    global: &Global,
    runner: &RunnerArgs,
    name: &str,
    exports_onnx: bool,
    out: &Output,
) -> anyhow::Result<PathBuf> {
    let config = super::packages::import_config(global, runner)?;
    let (bars, mut cache) = (Bars::new(out), super::user_cache()?.join("imported"));
    cache.extend(exports_onnx.then_some("onnx"));
    let converter = exports_onnx
        .then(|| super::packages::builder(global, runner, ProgressBar::hidden()))
        .transpose()?;
    let inspect = |start: &Start| {
        let python = Some(runner.python.clone());
        bars.inspect(
            &Start {
                python,
                exports_onnx,
                converter: converter.clone(),
                ..start.clone()
            },
            Some(&config),
        )
    };
    let package = bars
        .locate(name)
        .and_then(|model| model.cached(&cache, &inspect, &bars));
    let package = package.map_err(|error| failure(&error))?;
    super::policy::check_package(global, &package)?;
    Ok(package)
}
