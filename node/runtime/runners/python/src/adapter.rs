//! `--transformers TASK`: the files, variables and code with which the interpreter runs a Transformers release.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use fieldmark_sandbox::isolation::Grant;

use crate::{bootstrap, grants};

/// Settings that the libraries read when they are imported.
const VARIABLES: [(&str, &str); 8] = [
    ("HF_HUB_OFFLINE", "1"),
    ("HF_HUB_DISABLE_PROGRESS_BARS", "1"),
    // By default, transformers downloads and loads kernels from the hub if the package `kernels` is installed.
    ("USE_HUB_KERNELS", "0"),
    // Thread pools do not survive the forks of isolated mode.
    ("HF_DEACTIVATE_ASYNC_LOAD", "1"),
    ("TOKENIZERS_PARALLELISM", "false"),
    // A generation config can request torch.compile, which runs a compiler.
    ("TORCH_COMPILE_DISABLE", "1"),
    // PyTorch lets cuDNN use TF32, with which scores would depend on the device.
    ("NVIDIA_TF32_OVERRIDE", "0"),
    // There is no /etc/passwd to look it up in.
    ("USER", "fieldmark"),
];
/// Directories that must exist, although nothing is written to them.
const DIRECTORIES: [&str; 2] = ["HOME", "TORCHINDUCTOR_CACHE_DIR"];

/// The adapter's arguments.
#[derive(Debug, Args)]
pub(crate) struct Adapter {
    /// Run the package with the Transformers adapter for this task, instead of its entry.
    #[arg(long, value_name = "TASK", requires = "package")]
    pub(crate) transformers: Option<String>,
    /// Directory with installed packages, for `sys.path`. A conversion script may also have these.
    #[arg(long, requires = "package")]
    pub(crate) import_path: Vec<PathBuf>,
    /// Directory with shared libraries of those packages.
    #[arg(long, requires = "package")]
    library_path: Vec<PathBuf>,
}

impl Adapter {
    /// The installed packages, at their own paths, unless they are inside a directory that is already `granted`.
    pub(crate) fn grants(&self, granted: &[Grant]) -> Vec<Grant> {
        let paths = self.import_path.iter().chain(&self.library_path);
        let is_new = |path: &&PathBuf| !granted.iter().any(|grant| path.starts_with(&grant.inside));
        grants::existing(paths.filter(is_new).cloned().collect())
    }

    /// Further environment variables of the interpreter.
    pub(crate) fn variables(&self, package: &Path) -> BTreeMap<String, String> {
        if self.transformers.is_none() {
            return BTreeMap::new();
        }
        let fixed = VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let directories = DIRECTORIES.map(|name| (name.to_owned(), package.display().to_string()));
        fixed.into_iter().chain(directories).collect()
    }

    /// The code that the interpreter starts with.
    pub(crate) fn code(&self) -> &'static [&'static str] {
        match self.transformers {
            Some(_) => bootstrap::TRANSFORMERS,
            None => bootstrap::SERVE,
        }
    }
}
