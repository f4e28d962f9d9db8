//! Converts saved scikit-learn, XGBoost and LightGBM models to ONNX, with the converter of the Python module, and likewise the
//! programs of `torch.export` (`.pt2`).
//!
//! Two scripts run in the sandbox: the first reads the library versions from the file, and the second loads it in an environment
//! with those versions. A pickle runs arbitrary code, so the result is as untrusted as any other ONNX file. It is cached as
//! `HOME/conversions/HASH/model.onnx`, where the hash covers the file, the stated columns and the converter.
//!
//! PyTorch is too large to install for a conversion, so a program is loaded with the user's installation.

pub(crate) mod encoder;
mod environment;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use fieldmark_protocol::Runtime;
use fieldmark_protocol::runtime::PYTHON_ENTRY;
use serde::Serialize;
use serde_json::json;

use crate::inspect::foreign;
use crate::job::{Job, JobError, option};
use crate::python::Interpreter;
use crate::transformers::{Installation, Layout};
use crate::{PackageError, RunnerBuilder, files, folder};

const COMPARISON: (&str, &str) = ("comparison.py", include_str!("saved/comparison.py"));
/// The texts on which every text model is compared with its original.
const TEXTS: (&str, &str) = ("texts.py", include_str!("../../../../python/fieldmark/texts.py"));
const SCRIPTS: [(&str, &str); 18] = [
    COMPARISON,
    TEXTS,
    ("versions.py", include_str!("saved/versions.py")),
    ("convert.py", include_str!("saved/convert.py")),
    ("pyfunc.py", include_str!("saved/pyfunc.py")),
    ("exported.py", include_str!("saved/exported.py")),
    (
        "estimators.py",
        include_str!("../../../../python/fieldmark/estimators.py"),
    ),
    (
        "graphs.py",
        include_str!("../../../../python/fieldmark/graphs.py"),
    ),
    (
        "parity.py",
        include_str!("../../../../python/fieldmark/parity.py"),
    ),
    (
        "preprocessing.py",
        include_str!("../../../../python/fieldmark/preprocessing.py"),
    ),
    (
        "multilabel.py",
        include_str!("../../../../python/fieldmark/multilabel.py"),
    ),
    (
        "targets.py",
        include_str!("../../../../python/fieldmark/targets.py"),
    ),
    (
        "dtypes.py",
        include_str!("../../../../python/fieldmark/dtypes.py"),
    ),
    (
        "predictors.py",
        include_str!("../../../../python/fieldmark/predictors.py"),
    ),
    (
        "numeric.py",
        include_str!("../../../../python/fieldmark/numeric.py"),
    ),
    ("trees.py", include_str!("../../../../python/fieldmark/trees.py")),
    (
        "patterns.py",
        include_str!("../../../../python/fieldmark/patterns.py"),
    ),
    (
        "vectorizers.py",
        include_str!("../../../../python/fieldmark/vectorizers.py"),
    ),
];
const RESULT_FILE: &str = "model.onnx";
/// Most conversions in the cache. The least recently used ones are removed.
const CACHED_MAX: usize = 64;
/// The MLflow flavors that are converted, and the key under which each names its file.
const FLAVORS: [(&str, &str); 3] = [
    ("sklearn", "pickled_model"),
    ("xgboost", "data"),
    ("lightgbm", "data"),
];
/// The file that MLflow writes into the `model_data` directory of its `pytorch` flavor.
const MLFLOW_PROGRAM: &str = "model.pt2";

/// How a model was saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SavedFormat {
    Pickle,
    Skops,
    XgBoost,
    LightGbm,
    /// An archive of `torch.export.save`.
    Program,
}

/// A model that can be converted.
#[derive(Debug)]
pub(crate) struct SavedModel {
    file: PathBuf,
    format: SavedFormat,
    /// The text of MLflow's `MLmodel`, or empty.
    pub(crate) mlmodel: String,
    /// LightGBM's files do not record their version, but MLflow does.
    lightgbm_version: Option<String>,
    /// What decides the result of MLflow's Python function, for `pyfunc.py`; null for a bare file.
    pyfunc: serde_json::Value,
}

impl SavedModel {
    /// Recognises a model file or an MLflow directory, without loading it.
    pub(crate) fn find(path: &Path) -> Option<Self> {
        if !path.is_dir() {
            return Some(Self {
                format: foreign::saved_format(path)?,
                file: path.to_owned(),
                mlmodel: String::new(),
                lightgbm_version: None,
                pyfunc: serde_json::Value::Null,
            });
        }
        let inside =
            |name: &str| Some(path.join(name)).filter(|file| file.is_file() && files::belongs(path, file));
        if inside(PYTHON_ENTRY).is_some() {
            return None;
        }
        let mlmodel = files::read_text(&inside("MLmodel")?).ok()?;
        let parsed: serde_norway::Value = serde_norway::from_str(&mlmodel).ok()?;
        let setting = |flavor: &str, key: &str| parsed.get("flavors")?.get(flavor)?.get(key)?.as_str();
        let program = || inside(&format!("{}/{MLFLOW_PROGRAM}", setting("pytorch", "model_data")?));
        let file = FLAVORS
            .iter()
            .find_map(|(flavor, key)| inside(setting(flavor, key)?))
            .or_else(program)?;
        let flavor = FLAVORS
            .iter()
            .find(|(flavor, key)| setting(flavor, key).is_some());
        let schema = |key: &str| parsed.get("signature")?.get(key)?.as_str();
        let pyfunc = flavor.map(|(flavor, _)| {
            json!({
                "flavor": flavor,
                "model_class": setting(flavor, "model_class"),
                "predict_fn": setting("python_function", "predict_fn"),
                "outputs": schema("outputs"),
                "params": schema("params"),
            })
        });
        Some(Self {
            pyfunc: pyfunc.unwrap_or_default(),
            format: foreign::saved_format(&file)?,
            lightgbm_version: setting("lightgbm", "lgb_version").map(str::to_owned),
            file,
            mlmodel,
        })
    }

    /// Whether it is a program of `torch.export`, which takes tensors and records neither columns nor classes.
    pub(crate) fn is_program(&self) -> bool {
        self.format == SavedFormat::Program
    }

    /// Returns the converted file. `columns` has the names and categories for a model that does not record them, and `dtypes`
    /// the types of those that are known.
    pub(crate) async fn convert(
        &self,
        columns: &[(&String, &Vec<String>)],
        dtypes: &BTreeMap<&str, &str>,
        builder: &RunnerBuilder,
    ) -> Result<PathBuf, PackageError> {
        files::refuse_pointer(&self.file)?;
        let lightgbm = self.lightgbm_version.as_deref().unwrap_or(environment::LIGHTGBM);
        let order =
            json!({ "format": self.format, "columns": columns, "dtypes": dtypes, "lightgbm": lightgbm, "pyfunc": self.pyfunc })
                .to_string();
        let (cache, key) = (builder.home.join("conversions"), self.key(&order)?);
        let entry = cache.join(&key);
        let result = entry.join(RESULT_FILE);
        if result.is_file() {
            // The time only orders evictions.
            drop(File::open(&entry).and_then(|entry| entry.set_modified(SystemTime::now())));
            return Ok(result);
        }
        let job = Box::pin(self.run(&order, builder)).await?;
        if self.key(&order)? != key {
            return Err(PackageError::Changed {
                path: self.file.clone(),
            });
        }
        evict(&cache);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&entry);
        created.map_err(PackageError::write(&entry))?;
        match job.take(RESULT_FILE, &result) {
            // Another process may have converted the same file meanwhile.
            Err(error) if !result.is_file() => Err(self.failed(error)),
            _ => Ok(result),
        }
    }

    fn key(&self, order: &str) -> Result<String, PackageError> {
        let mut hasher = blake3::Hasher::new();
        for text in SCRIPTS.iter().map(|(_, source)| *source).chain([order]) {
            hasher.update(blake3::hash(text.as_bytes()).as_bytes());
        }
        let read = File::open(&self.file).and_then(|file| hasher.update_reader(file).map(drop));
        read.map_err(PackageError::io(&self.file))?;
        Ok(hasher.finalize().to_hex().to_string())
    }

    async fn run<'b>(&self, order: &str, builder: &'b RunnerBuilder) -> Result<Job<'b>, PackageError> {
        let failed = |error| self.failed(error);
        let interpreter = Interpreter::find(&builder.python)?;
        if interpreter.fits(Some("3.9")).is_ok() {
            return Err(self.refused("it needs Python 3.10 or later; specify an interpreter with --python"));
        }
        let mut job = Job::new(builder).map_err(|error| match &error {
            JobError::Io { source, .. } => self.refused(&format!(
                "{error} ({source}); the converter works in the data directory, or without one under XDG_CACHE_HOME, which must be writable"
            )),
            _ => failed(error),
        })?;
        job.give(&self.file, "model").map_err(failed)?;
        for (name, text) in SCRIPTS {
            job.write(name, text.as_bytes()).map_err(failed)?;
        }
        job.write("order.json", order.as_bytes()).map_err(failed)?;
        script(&job, "versions.py", &interpreter, &job.given(), [])
            .await
            .map_err(failed)?;
        match self.is_program() {
            true => self.convert_program(&job).await?,
            false => self.convert_estimator(&job, &interpreter).await?,
        }
        Ok(job)
    }

    async fn convert_program(&self, job: &Job<'_>) -> Result<(), PackageError> {
        let builder = job.builder;
        let found = Installation::with_torch(&builder.python).map_err(|error| match error {
            PackageError::Transformers { problem, python } => self.refused(&format!(
                "{}: {problem}; install the package torch, select another interpreter with --python, or save the model with \
                 torch.onnx.export",
                python.display()
            )),
            other => other,
        })?;
        let Installation { interpreter, layout } = found;
        let exporter = match layout.has("onnxscript") && layout.has("onnxruntime") {
            true => Ok(job.given()),
            false => Box::pin(environment::exporter(&interpreter, builder)).await,
        };
        let exporter = exporter.map_err(|error| {
            self.refused(&format!(
                "cannot install PyTorch's ONNX exporter: {error}. Install onnxscript and onnxruntime next to PyTorch instead"
            ))
        })?;
        let packages = package_options(&layout);
        builder
            .progress
            .say(&format!("converting {}", self.file.display()));
        let converted = script(job, "convert.py", &interpreter, &exporter, packages).await;
        converted.map_err(|error| self.failed(error))
    }

    async fn convert_estimator(&self, job: &Job<'_>, interpreter: &Interpreter) -> Result<(), PackageError> {
        let builder = job.builder;
        let failed = |error| self.failed(error);
        let listed = job.given().join("versions.json");
        job.take("versions.json", &listed).map_err(failed)?;
        let versions = environment::Versions::parse(&files::read_text(&listed)?);
        let versions = versions.ok_or_else(|| self.refused("the file records invalid library versions"))?;
        let convert = async |interpreter: &Interpreter, environment: &Path, packages: Vec<OsString>| {
            builder
                .progress
                .say(&format!("converting {}", self.file.display()));
            script(job, "convert.py", interpreter, environment, packages).await
        };
        let current = Installation::such_that(&builder.python, |own| {
            versions.can_convert_with(&own.import_paths)
        });
        let mut first_error = None;
        if let Some(own) = current {
            // The converter's own environment decides whether the model or the user's packages are the cause of a failure.
            match convert(&own.interpreter, &job.given(), package_options(&own.layout)).await {
                Err(error) if !names_option(&error) => first_error = Some(error),
                converted => return converted.map_err(|error| self.not_converted(error)),
            }
        }
        let installed = Box::pin(versions.environment(interpreter, builder)).await;
        let installed = installed.map_err(|error| {
            let reason = match first_error {
                Some(JobError::Tool { cause, .. }) => format!("it failed with the installed packages ({cause})"),
                Some(first) => format!("it failed with the installed packages ({first})"),
                None => "the installed packages do not suffice".to_owned(),
            };
            self.refused(&format!(
                "cannot install its libraries ({versions}) for Python {}: {error}. The converter needs its own environment, because \
                 {reason}. If a version has no wheel for this Python, select another with --python. If pip cannot reach an index, \
                 download these requirements elsewhere (see docs/reference/conversion.md): {}",
                interpreter.version,
                versions.quoted_requirements()
            ))
        })?;
        let converted = convert(interpreter, &installed, Vec::new()).await;
        converted.map_err(|error| self.not_converted(error))
    }

    fn not_converted(&self, error: JobError) -> PackageError {
        match error {
            JobError::Tool { ref cause, .. } if !names_option(&error) => self.refused(&format!(
                "{cause}; to run the model without converting it, use the Python runtime (see docs/reference/models.md)"
            )),
            error => self.failed(error),
        }
    }

    fn failed(&self, error: JobError) -> PackageError {
        match error {
            JobError::Io { path, source } => PackageError::Write { path, source },
            JobError::Tool { cause, .. } => self.refused(&cause),
            JobError::Missing { .. } => self.refused(&error.to_string()),
        }
    }

    fn refused(&self, cause: &str) -> PackageError {
        PackageError::File {
            path: self.file.clone(),
            detail: format!("cannot convert the model to ONNX: {cause}"),
        }
    }
}

/// Whether the converter's message names the option that fixes it.
fn names_option(error: &JobError) -> bool {
    matches!(error, JobError::Tool { cause, .. } if cause.contains(" with --"))
}

/// The runner's options that let it import the packages of an installation.
fn package_options(layout: &Layout) -> Vec<OsString> {
    let imports = layout.package_paths().map(|path| option("import-path", path));
    let libraries = layout
        .library_paths
        .iter()
        .map(|path| option("library-path", path));
    imports.chain(libraries).collect()
}

async fn script(
    job: &Job<'_>,
    name: &str,
    interpreter: &Interpreter,
    environment: &Path,
    further: impl IntoIterator<Item = OsString>,
) -> Result<(), JobError> {
    let mut arguments = vec![
        option("entry", Path::new(name)),
        option("interpreter", &interpreter.executable),
        option("environment", environment),
    ];
    arguments.extend(further);
    Box::pin(job.run("the converter", &Runtime::Python, &arguments)).await
}

/// Makes room for one more conversion. An entry that cannot be removed is tried again next time.
fn evict(cache: &Path) {
    let mut entries: Vec<_> = fs::read_dir(cache).into_iter().flatten().flatten().collect();
    entries.sort_by_cached_key(|entry| entry.metadata().and_then(|found| found.modified()).ok());
    for entry in entries.iter().rev().skip(CACHED_MAX - 1) {
        drop(folder::remove(&entry.path()));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_mlflow_directory_names_a_file_inside_itself() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("run");
        fs::create_dir(&run).unwrap();
        let find = |file: &str| {
            fs::write(run.join(file), "tree\nversion=v4\n").unwrap();
            let mlmodel = format!("flavors:\n  lightgbm:\n    data: {file}\n    lgb_version: 4.1.0\n");
            fs::write(run.join("MLmodel"), mlmodel).unwrap();
            SavedModel::find(&run).map(|found| (found.format, found.lightgbm_version))
        };
        assert_eq!(
            find("model.lgb"),
            Some((SavedFormat::LightGbm, Some("4.1.0".to_owned())))
        );
        assert_eq!(find("../model.lgb"), None);
    }

    #[test]
    fn an_mlflow_directory_of_pytorch_is_converted_only_with_a_program() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("data")).unwrap();
        fs::write(
            dir.path().join("MLmodel"),
            "flavors:\n  pytorch:\n    model_data: data\n",
        )
        .unwrap();
        fs::write(dir.path().join("data/model.pth"), b"\x80\x02").unwrap();
        assert!(SavedModel::find(dir.path()).is_none());
        fs::write(dir.path().join("data/model.pt2"), "PK").unwrap();
        assert!(SavedModel::find(dir.path()).unwrap().is_program());
    }

    #[test]
    fn the_least_recently_used_conversion_is_evicted() {
        let cache = tempfile::tempdir().unwrap();
        for second in 0..CACHED_MAX as u64 {
            let entry = cache.path().join(second.to_string());
            fs::create_dir(&entry).unwrap();
            let used = SystemTime::UNIX_EPOCH + Duration::from_secs(second);
            File::open(entry).unwrap().set_modified(used).unwrap();
        }
        evict(cache.path());
        assert!(!cache.path().join("0").exists() && cache.path().join("1").exists());
    }
}
