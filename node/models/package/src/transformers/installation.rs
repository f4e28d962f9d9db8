//! The user's installation of torch and transformers, which all Transformers releases share.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use fieldmark_supervisor::{Adapter, PythonRelease, RunnerSpec};
use serde::Deserialize;

use crate::python::Interpreter;
use crate::{PackageError, files};

/// The oldest supported version of transformers. Later ones of the same major version are accepted. 5.0 cannot read the
/// detection models that they save.
const VERSION_MIN: (u32, u32) = (5, 1);

/// An interpreter that has the packages.
#[derive(Debug, Clone)]
pub struct Installation {
    pub(crate) interpreter: Interpreter,
    pub(crate) layout: Layout,
}

/// What `installation.py` prints.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Layout {
    pub(crate) import_paths: Vec<PathBuf>,
    pub(crate) library_paths: Vec<PathBuf>,
    packages: BTreeMap<String, PathBuf>,
    version: String,
}

impl Installation {
    /// Finds the packages of the interpreter `python`. For the default, `python3`, the environment in which Fieldmark itself
    /// is installed comes first: pipx and `uv tool` do not put it on the `PATH`.
    ///
    /// # Errors
    /// [`PackageError::Transformers`] if a package is missing or has an unsupported version.
    pub fn find(python: &Path) -> Result<Self, PackageError> {
        Self::first(python, Layout::check)
    }

    /// As [`Self::find`], but only torch is required, to convert `.pt2` files.
    pub(crate) fn with_torch(python: &Path) -> Result<Self, PackageError> {
        Self::first(python, |layout| match layout.has("torch") {
            true => Ok(()),
            false => Err("PyTorch is not installed".to_owned()),
        })
    }

    /// As [`Self::find`], for the first environment whose packages are `suitable`.
    pub(crate) fn such_that(python: &Path, suitable: impl Fn(&Layout) -> bool) -> Option<Self> {
        Self::first(python, |layout| {
            suitable(layout).then_some(()).ok_or_else(String::new)
        })
        .ok()
    }

    fn first(python: &Path, check: impl Fn(&Layout) -> Result<(), String>) -> Result<Self, PackageError> {
        let own = std::env::current_exe()
            .ok()
            .and_then(|program| own_python(&program));
        let own = own.filter(|own| python == Path::new("python3") && own.is_file());
        own.and_then(|own| Self::of(&own, &check).ok())
            .map_or_else(|| Self::of(python, &check), Ok)
    }

    fn of(python: &Path, check: impl Fn(&Layout) -> Result<(), String>) -> Result<Self, PackageError> {
        let interpreter = Interpreter::find(python)?;
        let failed = |problem: String| PackageError::Transformers {
            python: python.to_owned(),
            problem,
        };
        let mut command = Command::new(python);
        // `-c` puts the current directory on the path, and that may be a downloaded model.
        let script = concat!(
            "import sys; sys.path[:] = [entry for entry in sys.path if entry]\n",
            include_str!("installation.py")
        );
        command.args(["-c", script]).stdin(Stdio::null());
        command
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .env_remove("PYTHONPYCACHEPREFIX");
        let output = command.output().map_err(|error| failed(error.to_string()))?;
        let mut lines = output.stdout.split(|byte| *byte == b'\n');
        let layout: Option<Layout> = lines.find_map(|line| serde_json::from_slice(line).ok());
        let layout = layout.ok_or_else(|| {
            let stderr = String::from_utf8_lossy(&output.stderr);
            failed(format!(
                "cannot list its packages ({})",
                stderr.lines().last().unwrap_or_default()
            ))
        })?;
        check(&layout).map_err(failed)?;
        Ok(Self { interpreter, layout })
    }

    /// The installed version of transformers.
    #[must_use]
    pub fn version(&self) -> &str {
        &self.layout.version
    }

    /// A runner that imports these packages and starts PyTorch on its device, without a model. `package` is any directory that it
    /// may read.
    #[must_use]
    pub fn device_check(self, name: &str, package: &Path) -> RunnerSpec {
        let adapter = Adapter {
            task: "device-check",
            import_paths: self.layout.import_paths,
            library_paths: self.layout.library_paths,
        };
        let release = PythonRelease {
            package: package.to_owned(),
            entry: String::new(),
            environment: None,
            interpreter: self.interpreter.executable,
        };
        RunnerSpec::transformers(name, release, adapter)
    }

    /// Whether transformers is known to have no model class of this name.
    pub(crate) fn lacks(&self, architecture: &str) -> bool {
        let table = self
            .layout
            .packages
            .get("transformers")
            .map(|package| package.join("models/auto/modeling_auto.py"));
        table
            .and_then(|path| files::read_text(&path).ok())
            .is_some_and(|table| !table.contains(&format!("\"{architecture}\"")))
    }

    /// The class names that transformers gives a timm model with 1000 classes and no names of its own.
    pub(crate) fn imagenet_labels(&self) -> Option<Vec<String>> {
        let info = self.layout.packages.get("timm")?.join("data/_info");
        let read = |file: &str| files::read_text(&info.join(file)).ok();
        let (synsets, lemmas) = (
            read("imagenet_synsets.txt")?,
            read("imagenet_synset_to_lemma.txt")?,
        );
        let lemmas: BTreeMap<&str, &str> = lemmas.lines().filter_map(|line| line.split_once('\t')).collect();
        let names = synsets
            .lines()
            .map(|synset| lemmas.get(synset).map(|name| (*name).to_owned()));
        names.collect()
    }
}

impl Layout {
    /// Whether one of the packages that `installation.py` looks for is installed.
    pub(crate) fn has(&self, package: &str) -> bool {
        self.packages.contains_key(package)
    }

    /// The import paths that untrusted code may read. A project directory with an editable installation is not among them.
    pub(crate) fn package_paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.import_paths.iter().filter(|path| {
            let needed = ["torch", "onnxscript", "onnxruntime"].map(|name| self.packages.get(name));
            let has_package = needed
                .iter()
                .flatten()
                .any(|package| package.parent() == Some(path.as_path()));
            has_package || path.ends_with("site-packages") || path.ends_with("dist-packages")
        })
    }

    fn check(&self) -> Result<(), String> {
        let mut required = ["transformers", "torch"].into_iter();
        if let Some(missing) = required.find(|name| !self.has(name)) {
            return Err(format!(
                "Transformers models need the package {missing}, which is not installed"
            ));
        }
        let ((major, minor), mut numbers) = (VERSION_MIN, self.version.split('.').map(str::parse::<u32>));
        if numbers.next() == Some(Ok(major)) && numbers.next().and_then(Result::ok) >= Some(minor) {
            return Ok(());
        }
        Err(format!(
            "transformers {} is installed, but Fieldmark needs {major}.{minor} or a later {major}.x",
            self.version
        ))
    }
}

/// `PREFIX/bin/python3.N`, for a binary in `PREFIX/lib/python3.N/site-packages/fieldmark/bin`.
pub(super) fn own_python(program: &Path) -> Option<PathBuf> {
    let wheel = program
        .parent()
        .filter(|bin| bin.ends_with("site-packages/fieldmark/bin"))?;
    let versioned = wheel.ancestors().nth(3)?;
    Some(
        versioned
            .ancestors()
            .nth(2)?
            .join("bin")
            .join(versioned.file_name()?),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conversion_cannot_read_a_project_on_the_import_path() {
        let layout = Layout {
            import_paths: ["/project", "/target", "/venv/site-packages"]
                .map(PathBuf::from)
                .into(),
            library_paths: Vec::new(),
            packages: [("torch".to_owned(), PathBuf::from("/target/torch"))].into(),
            version: String::new(),
        };
        let readable: Vec<_> = layout.package_paths().collect();
        assert_eq!(readable, ["/target", "/venv/site-packages"].map(Path::new));
    }
}
