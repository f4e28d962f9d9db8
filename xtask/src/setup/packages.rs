//! Python packages that tests and benches drive: public clients of the Open Inference Protocol, and what people evaluate
//! models with.
//!
//! What is installed is written in a `requirements.txt` with the hash of every file, so the folder is named after that
//! list and never changes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{Download, install, pip};
use crate::cache::Cache;
use crate::workspace::Workspace;

/// A list of packages.
#[derive(Debug)]
pub(crate) struct Packages {
    /// Tells the programs that use them where they are.
    pub(crate) variable: &'static str,
    title: &'static str,
    requirements: &'static str,
    /// Of the folder's name.
    prefix: &'static str,
}

/// Clients that a test drives a server with.
pub(crate) const CLIENTS: Packages = Packages {
    variable: "FIELDMARK_CLIENTS",
    title: "Python clients for tests (60 MB)",
    requirements: "tests/clients/requirements.txt",
    prefix: "clients",
};

/// What checks the Python module and runs its examples.
pub(crate) const MODULE: Packages = Packages {
    variable: "FIELDMARK_MODULE",
    title: "Python packages for the module's checks (150 MB)",
    requirements: "tests/python/requirements.txt",
    prefix: "module",
};

/// What pandas needs for Parquet. [`MODULE`] lacks it, as a user's environment may.
pub(crate) const ARROW: Packages = Packages {
    variable: "FIELDMARK_ARROW",
    title: "pyarrow (150 MB)",
    requirements: "tests/python/arrow.txt",
    prefix: "arrow",
};

/// MLflow, which goes after [`MODULE`] on the path.
pub(crate) const MLFLOW: Packages = Packages {
    variable: "FIELDMARK_MLFLOW",
    title: "MLflow for tests (20 MB)",
    requirements: "tests/mlflow/requirements.txt",
    prefix: "mlflow",
};

/// What `docs/examples/verify.py` imports.
pub(crate) const VERIFIER: Packages = Packages {
    variable: "FIELDMARK_VERIFIER",
    title: "Python packages for the example verifier (6 MB)",
    requirements: "tests/verifier/requirements.txt",
    prefix: "verifier",
};

/// What runs Transformers models, and the libraries that they are compared with.
pub(crate) const TRANSFORMERS: Packages = Packages {
    variable: "FIELDMARK_TRANSFORMERS",
    title: "PyTorch and transformers for tests (2.6 GB)",
    requirements: "tests/transformers/requirements.txt",
    prefix: "transformers",
};

/// The oldest supported transformers, which goes before [`TRANSFORMERS`] on the path, and PEFT.
pub(crate) const OLDEST_TRANSFORMERS: Packages = Packages {
    variable: "FIELDMARK_OLDEST_TRANSFORMERS",
    title: "the oldest supported transformers for tests (16 MB)",
    requirements: "tests/transformers/oldest.txt",
    prefix: "oldest-transformers",
};

/// ONNX Runtime for CUDA 13, whose NVIDIA libraries are those of [`TRANSFORMERS`].
pub(crate) const ONNX_RUNTIME_GPU: Packages = Packages {
    variable: "FIELDMARK_ONNX_RUNTIME_GPU",
    title: "onnxruntime-gpu for the stub-driver test (350 MB on disk)",
    requirements: "tests/gpu/requirements.txt",
    prefix: "onnxruntime-gpu",
};

/// ONNX Runtime and what reads data for it, beside which `evaluate` is measured.
pub(crate) const EVALUATION: Packages = Packages {
    variable: "FIELDMARK_EVALUATION",
    title: "Python packages for a bench (350 MB)",
    requirements: "tests/benches/evaluate/requirements.txt",
    prefix: "evaluation",
};

/// The compiler of LightGBM models beside which the tree kernel is measured.
pub(crate) const LLEAVES: Packages = Packages {
    variable: "FIELDMARK_LLEAVES",
    title: "lleaves for a bench (130 MB)",
    requirements: "tests/benches/trees/requirements.txt",
    prefix: "lleaves",
};

struct Installed {
    title: &'static str,
    requirements: PathBuf,
    path: String,
}

impl Packages {
    /// The folder with the packages; installs them when they are not there.
    ///
    /// # Errors
    /// When the list cannot be read or pip fails.
    pub(crate) fn ensure(&self, workspace: &Workspace) -> Result<PathBuf> {
        let requirements = workspace.root().join(self.requirements);
        let list =
            fs::read(&requirements).with_context(|| format!("cannot read {}", requirements.display()))?;
        let hash = blake3::hash(&list).to_hex();
        let installed = Installed {
            title: self.title,
            requirements,
            path: format!("{}-{}", self.prefix, hash.get(..16).unwrap_or_default()),
        };
        let cache = Cache::locate()?;
        if !installed.ready(&cache) {
            install(&cache, &cache.lock()?, &installed)?;
        }
        Ok(cache.root().join(installed.path()))
    }
}

impl Download for Installed {
    fn title(&self) -> String {
        self.title.to_owned()
    }

    fn path(&self) -> &str {
        &self.path
    }

    fn ready(&self, cache: &Cache) -> bool {
        cache.root().join(&self.path).is_dir()
    }

    fn make(&self, made: &Path) -> Result<()> {
        let scratch = made.parent().unwrap_or(made);
        pip::install_locked(&self.requirements, made, scratch)
    }
}
