//! What `serve` and `bench` put behind the protocol: package folders, and releases of the data folder, as they
//! are found when they are loaded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_node::drift::{DriftWatch, Features};
use fieldmark_package::{Package, RunnerBuilder, Source as Files};
use fieldmark_prediction::Signature;
use fieldmark_serving::{Catalog, Failure as Refused, Kind, Offered, PoolOptions, Servable, TensorSpec};
use fieldmark_tensors::{Datatype, element_count};
use serde_json::{Value, json};

use super::releases;
use crate::args::Global;
use crate::failure::Failure;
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
    /// What the user means. A bare name is always a release, even beside a folder of that name; a path where there is
    /// nothing is refused, and a release that was withdrawn is said to be.
    pub(crate) fn of(global: &Global, named: &str, out: &Output) -> anyhow::Result<Self> {
        if is_path(named) {
            return Ok(Self::Folder(super::absolute(Path::new(named))?));
        }
        releases::tell_withdrawn(global, named, out);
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
    pub(crate) builder: RunnerBuilder,
    pub(crate) pool: PoolOptions,
}

impl Servables {
    /// What a source is now, watched for drift if it came with a reference.
    pub(crate) async fn servable(&self, source: &Source) -> anyhow::Result<Servable> {
        let (global, source) = (self.global.clone(), source.clone());
        let read = tokio::task::spawn_blocking(move || -> anyhow::Result<_> {
            let folder = source.folder(&global)?;
            let package = Package::read(&folder)?;
            let release = releases::hashed(&package)?;
            Ok((folder, package, release))
        });
        let (folder, package, release) = read.await??;
        // Zeros were tried when it was packed; what its author calls a sample must work now.
        let sample = match package.has_sample() {
            true => package.sample()?,
            false => Vec::new(),
        };
        let features = Features::of(&Signature::new(&release, Some(package.manifest())));
        let watch = package
            .reference()?
            .map(|reference| DriftWatch::new(reference, &features));
        let spec = self.builder.prepare(&release, Files::Folder(&folder)).await?;
        let limits = spec.limits.as_ref().unwrap_or(&self.builder.config.limits);
        let request_timeout = limits.request_timeout;
        Ok(Servable {
            options: PoolOptions {
                warm_up: sample,
                request_timeout,
                ..self.pool.clone()
            },
            observer: watch.map(|watch| Arc::new(watch) as _),
            ..self.builder.answered_by(spec, &release)
        })
    }
}

/// The models that a server was started with, by name.
#[derive(Debug, Clone)]
pub(crate) struct Models {
    servables: Servables,
    sources: BTreeMap<String, Vec<Source>>,
}

impl Models {
    /// Finds every model that the user named, and reads what it is called.
    pub(crate) fn find(named: &[String], servables: Servables, out: &Output) -> anyhow::Result<Self> {
        let mut sources: BTreeMap<String, Vec<Source>> = BTreeMap::new();
        let mut titles = Vec::new();
        for named in named {
            let source = Source::of(&servables.global, named, out)?;
            let package = Package::read(&source.folder(&servables.global)?)?;
            let title = package.title();
            if titles.contains(&title) {
                let message = format!("{title} is listed twice; each model needs a unique name and version");
                return Err(Failure::usage(message).into());
            }
            let name = title.split('@').next().unwrap_or_default().to_owned();
            titles.push(title);
            sources.entry(name).or_default().push(source);
        }
        Ok(Self { servables, sources })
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
    let url = format!("{base}/v2/models/{}", servable.name);
    let inputs: Option<Vec<Value>> = servable.inputs.iter().map(example).collect();
    match inputs {
        Some(inputs) => {
            let body = json!({ "inputs": inputs });
            format!("curl -H 'Content-Type: application/json' -d '{body}' {url}/infer")
        }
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
