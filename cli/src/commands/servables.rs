//! What `serve` and `bench` put behind the protocol: package folders, and releases of the data folder, as they
//! are found when they are loaded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use fieldmark_node::inference::drift::{DriftWatch, Features, InputBins};
use fieldmark_node::services::traffic::Recordable;
use fieldmark_node_core::kernel::company_policy::Subject;
use fieldmark_package::{Package, RunnerBuilder, Source as Location};
use fieldmark_pipeline::ServedPipeline;
use fieldmark_prediction::{Signature, Takes};
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Files;
use fieldmark_serving::{Catalog, Failure as Refused, Kind, Offered, PoolOptions, Servable, TensorSpec};
use fieldmark_tensors::{Datatype, element_count};
use serde_json::{Value, json};

use super::releases;
use super::serve::Recording;
use crate::args::Global;
use crate::args::models::RunnerArgs;
use crate::args::scopes::Fact;
use crate::client::Client;
use crate::failure::{Exit, Failure, classify};
use crate::output::{Output, causes};
pub(crate) use fieldmark_pipeline::is_path;

/// Most elements of an example's inputs.
const EXAMPLE_MAX: usize = 16;

/// Where a model is.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    /// A package folder.
    Folder(PathBuf),
    /// A release, by what the user wrote.
    Release(String),
}

impl Source {
    /// What the user means. A bare name is a release, even beside a folder of that name, unless `refit` wrote that; a path where there is
    /// nothing is refused, a running node downloads a missing release, and one that was withdrawn is said to be.
    pub(crate) fn of(
        global: &Global,
        runner: &RunnerArgs,
        named: &str,
        out: &Output,
    ) -> anyhow::Result<Self> {
        if fieldmark_sources::is_source(named) {
            return Ok(Self::Folder(super::sources::package(global, runner, named, out)?));
        }
        if is_path(named) {
            return Ok(Self::Folder(super::absolute(Path::new(named))?));
        }
        match Client::connect(global)
            .and_then(|client| super::pull::downloaded(&client, named, Files::All, out))
        {
            Err(error) if classify(&error).0 != Exit::NoNode => return Err(error),
            _ => releases::tell_withdrawn(global, named, out),
        }
        Ok(Self::Release(named.to_owned()))
    }

    /// The folder with its files, made if need be. Reads disks.
    pub(super) fn folder(&self, global: &Global) -> anyhow::Result<PathBuf> {
        match self {
            Self::Folder(folder) => Ok(folder.clone()),
            Self::Release(reference) => releases::laid_out(global, reference),
        }
    }
}

/// How models are made ready to be served.
#[derive(Debug, Clone)]
pub(crate) struct Servables {
    pub(crate) global: Global,
    pub(crate) runner: RunnerArgs,
    pub(crate) builder: RunnerBuilder,
    pub(crate) pool: PoolOptions,
    /// Where requests are recorded, if they are.
    pub(crate) recording: Option<Arc<Recording>>,
}

impl Servables {
    /// What a source is now, watched for drift if it came with a reference.
    pub(crate) async fn servable(&self, source: &Source) -> anyhow::Result<Servable> {
        let (global, source) = (self.global.clone(), source.clone());
        let read = tokio::task::spawn_blocking(move || -> anyhow::Result<_> {
            let (id, folder) = match source {
                Source::Folder(folder) => (None, folder),
                Source::Release(reference) => {
                    releases::held(&global, &reference).map(|(id, folder)| (Some(id), folder))?
                }
            };
            let package = Package::read(&folder)?;
            let release = releases::hashed(&package)?;
            if id.is_none() {
                super::policy::current(&global).allows(&Subject::package(&release))?;
            }
            let is_restricted = id.map(|id| releases::is_restricted(&global, &id)).transpose()?;
            Ok((id, folder, package, release, is_restricted == Some(true)))
        });
        let (id, folder, package, release, is_restricted) = read.await??;
        // Zeros were tried when it was packed; what its author calls a sample must work now.
        let sample = match package.has_sample() {
            true => package.sample()?,
            false => Vec::new(),
        };
        let mut signature = Signature::new(&release, Some(package.manifest()));
        let artifact = folder.join(&package.manifest().model.artifact);
        signature.rules.inferred = fieldmark_pipeline::inferred_roles(package.manifest(), &artifact);
        let (features, reference) = (Features::of(&signature), package.reference()?);
        let mut recorder = None;
        if let Some(recording) = &self.recording {
            let path = folder.join(MANIFEST_FILE);
            let manifest = tokio::fs::read_to_string(&path).await;
            let manifest = manifest.with_context(|| format!("{}: cannot read the file", path.display()))?;
            let manifest = package.with_mark(manifest)?;
            let bins = reference
                .as_ref()
                .and_then(|reference| InputBins::new(reference, &features));
            let recordable = Recordable::new(id, &signature, Some(manifest), bins);
            recorder = Some(recording.recorder(recordable, signature.answers_in_words()));
        }
        let takes_strings =
            matches!(&*signature.inputs, [input] if input.datatype == "BYTES" && input.shape.len() == 2);
        if takes_strings || matches!(signature.takes(), Takes::Columns(_) | Takes::Numbers) {
            signature = fieldmark_pipeline::signature(&release, &package);
        }
        let pipeline = ServedPipeline::new(signature);
        let pipeline = if is_restricted {
            pipeline.without_categories()
        } else {
            pipeline
        };
        let watch = reference.map(|reference| DriftWatch::new(reference, &features));
        let spec = self.builder.prepare(&release, Location::Folder(&folder)).await?;
        let limits = spec.limits.as_ref().unwrap_or(&self.builder.config.limits);
        let request_timeout = limits.request_timeout;
        Ok(Servable {
            options: PoolOptions {
                warm_up: sample,
                request_timeout,
                ..self.pool.clone()
            },
            observer: watch.map(|watch| Arc::new(watch) as _),
            recorder,
            pipeline: Some(Arc::new(pipeline)),
            ..self.builder.answered_by(spec, &release)
        })
    }
}

/// The models that a server was started with, by name.
#[derive(Debug, Clone)]
pub(crate) struct Models {
    servables: Servables,
    sources: BTreeMap<String, Vec<Source>>,
    /// The names of those that are refitted, and so named after their parents.
    refitted: Vec<String>,
}

impl Models {
    /// Finds every model that the user named, and reads what it is called.
    pub(crate) fn find(named: &[String], servables: Servables, out: &Output) -> anyhow::Result<Self> {
        let mut sources: BTreeMap<String, Vec<Source>> = BTreeMap::new();
        let (mut titles, mut refitted) = (Vec::new(), Vec::new());
        for named in named {
            let source = Source::of(&servables.global, &servables.runner, named, out)?;
            let package = Package::read(&source.folder(&servables.global)?)?;
            out.observe(&Fact::of_model(package.manifest()));
            let title = package.title();
            if titles.contains(&title) {
                let message = format!("{title} is listed twice; each model needs a unique name and version");
                return Err(Failure::usage(message).into());
            }
            let name = title.split('@').next().unwrap_or_default().to_owned();
            titles.push(title);
            refitted.extend(package.refitted_notice().map(|_| name.clone()));
            sources.entry(name).or_default().push(source);
        }
        Ok(Self {
            servables,
            sources,
            refitted,
        })
    }

    /// Has a running node keep the releases that it has only cached.
    pub(crate) fn keep(&self, out: &Output) -> anyhow::Result<()> {
        for source in self.sources.values().flatten() {
            if let Source::Release(reference) = source
                && let Err(error) = Client::connect(&self.servables.global)
                    .and_then(|client| super::pull::keep(&client, reference, out))
                && classify(&error).0 != Exit::NoNode
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// The names of the models whose requests a series can take: releases, and refitted models.
    pub(crate) fn reportable(&self) -> impl Iterator<Item = &str> {
        let is_release = |source: &Source| matches!(source, Source::Release(_));
        let reportable = self
            .sources
            .iter()
            .filter(move |(name, sources)| sources.iter().any(is_release) || self.refitted.contains(*name));
        reportable.map(|(name, _)| name.as_str())
    }
}

impl Catalog for Models {
    fn offer<'a>(&'a self, model: &'a str) -> Offered<'a> {
        Box::pin(async move {
            let shown: String = model.chars().filter(|c| !c.is_control()).take(80).collect();
            let sources = self.sources.get(model).ok_or_else(|| {
                Refused::not_found(format!("this server was not started with a model '{shown}'"))
            })?;
            let mut found = Vec::new();
            for source in sources {
                let servable = Box::pin(self.servables.servable(source)).await;
                found.push(servable.map_err(|error| Refused::new(Kind::Model, causes(&error)))?);
            }
            if let Some(other) = found.iter().find(|servable| servable.name != model) {
                let message = format!(
                    "the package for '{shown}' was renamed to '{}'; restart the server",
                    other.name
                );
                return Err(Refused::new(Kind::Model, message));
            }
            Ok(found)
        })
    }

    fn names(&self) -> Vec<String> {
        self.sources.keys().cloned().collect()
    }
}

/// A line for a shell that asks the model.
pub(crate) fn curl(base: &str, servable: &Servable) -> String {
    let pipeline = servable.pipeline.as_ref();
    if let Some((route, body)) = pipeline.and_then(|pipeline| pipeline.example(&servable.name)) {
        return fieldmark_pipeline::curl(&format!("{base}{route}"), &body);
    }
    let url = format!("{base}/v2/models/{}", servable.name);
    let inputs: Option<Vec<Value>> = servable.inputs.iter().map(example).collect();
    match inputs {
        Some(inputs) => fieldmark_pipeline::curl(&format!("{url}/infer"), &json!({ "inputs": inputs })),
        // Too much for a line; the answer says what it takes.
        None => format!("curl {url}"),
    }
}

/// Zeros or empty texts for an input, if they are few.
fn example(spec: &TensorSpec) -> Option<Value> {
    let shape: Vec<i64> = spec.shape.iter().map(|size| (*size).max(1)).collect();
    let count = element_count(&shape).ok().filter(|count| *count <= EXAMPLE_MAX)?;
    let element = match Datatype::parse(&spec.datatype)? {
        Datatype::Bytes => json!(""),
        Datatype::Bool => json!(false),
        _ => json!(0),
    };
    let data = vec![element; count];
    Some(json!({ "name": spec.name, "datatype": spec.datatype, "shape": shape, "data": data }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_as_a_path_is_no_release() {
        for release in ["digits", "acme/digits@1.0.0"] {
            assert!(!is_path(release), "{release}");
        }
        for path in [
            ".",
            "./no-such-folder",
            "..",
            "../digits",
            "/digits",
            "acme/",
            "a/b/c",
        ] {
            assert!(is_path(path), "{path}");
        }
    }
}
