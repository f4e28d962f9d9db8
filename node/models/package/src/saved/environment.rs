//! The environment of a conversion: the converter's packages, in the versions that the model was saved with.
//!
//! These versions are not known in advance, so there are no hashes. A model can choose versions, but never a package's name.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf, absolute};

use crate::python::{Environments, Interpreter};
use crate::{PackageError, RunnerBuilder};

/// Reads the files of all earlier versions.
pub(super) const LIGHTGBM: &str = "4.7.0";
/// Every environment has these, so that different models can share it. Unless the model needs another version, each is at most
/// the one that the converter was tested with.
const PACKAGES: [(&str, &str); 12] = [
    ("cloudpickle", "3.1.3"),
    ("joblib", "1.6.0"),
    ("lightgbm", LIGHTGBM),
    ("numpy", "2.4.6"),
    ("onnx", "1.24.0"),
    ("pandas", "3.1.2"),
    ("protobuf", "7.37.1"),
    ("scikit-learn", "1.9.1"),
    ("scipy", "1.17.1"),
    ("skl2onnx", "1.20.0"),
    ("skops", "0.16.0"),
    ("xgboost-cpu", "3.2.0"),
];
/// What any conversion imports, as the starts of installed directories. The converter extends skl2onnx, so that has the tested version.
const REQUIRED: [&str; 5] = [
    "onnx-",
    "onnxruntime",
    "pandas-",
    "scikit_learn-",
    "skl2onnx-1.20.",
];
/// Installed only for a model that needs them.
const OPTIONAL: [&str; 3] = ["imbalanced-learn", "pyarrow", "xgboost"];
/// The runner's version, or the nearest that has a wheel for the interpreter.
const ONNX_RUNTIME: &str =
    "onnxruntime<=1.32.0 ; python_version < '3.15'\nonnxruntime ; python_version >= '3.15'\n";
/// What `torch.onnx` needs besides PyTorch, at most in the versions that the converter was tested with.
const EXPORTER: &str = "onnx<=1.24.0\nonnx-ir<=1.2.0\nonnxscript<=0.7.2\n";
const VERSION_BYTES_MAX: usize = 32;

/// The environment that converts programs of `torch.export`, which is built if there is none. It does not contain PyTorch.
pub(super) async fn exporter(
    interpreter: &Interpreter,
    builder: &RunnerBuilder,
) -> Result<PathBuf, PackageError> {
    let requirements = format!("{EXPORTER}{ONNX_RUNTIME}");
    let own = environments(&builder.home)?;
    let folder = match own.join(Environments::id_of(&requirements, interpreter)).is_dir() {
        true => own,
        false => shared_environments(builder, "")?,
    };
    Environments::in_folder(folder)
        .without_hashes()
        .install(&requirements, interpreter, &builder.config, &builder.progress)
        .await
}

fn environments(home: &Path) -> Result<PathBuf, PackageError> {
    absolute(home.join("environments")).map_err(PackageError::io(home))
}

/// Where a `family` of converters is installed: once for the user, or in the data directory if that is not possible.
fn shared_environments(builder: &RunnerBuilder, family: &str) -> Result<PathBuf, PackageError> {
    let is_writable =
        |folder: &PathBuf| std::fs::create_dir_all(folder).is_ok() && tempfile::tempfile_in(folder).is_ok();
    let within = |home: &Path| environments(home).map(|folder| folder.join(family));
    let shared = builder.shared_home.as_deref().map(within).transpose()?;
    shared
        .filter(is_writable)
        .map_or_else(|| within(&builder.home), Ok)
}

/// The packages that a model needs, with their versions. An empty version means any.
#[derive(Debug)]
pub(super) struct Versions(BTreeMap<String, String>);

impl Versions {
    /// Validates the output of `versions.py`.
    pub(super) fn parse(json: &str) -> Option<Self> {
        let versions: BTreeMap<String, String> = serde_json::from_str(json).ok()?;
        let are_valid = versions.iter().all(|(name, version)| {
            (OPTIONAL.contains(&name.as_str()) || PACKAGES.iter().any(|(known, _)| known == name))
                && version.len() <= VERSION_BYTES_MAX
                && version.split('.').all(|part| {
                    let digits = part.replace("post", "").replace("dev", "").replace("rc", "");
                    digits.bytes().all(|byte| byte.is_ascii_digit())
                })
        });
        are_valid.then_some(Self(versions))
    }

    /// An environment that has these versions, which is built if there is none.
    pub(super) async fn environment(
        &self,
        interpreter: &Interpreter,
        builder: &RunnerBuilder,
    ) -> Result<PathBuf, PackageError> {
        let family = Environments::id_of(&Self(BTreeMap::new()).requirements(), interpreter);
        let family = format!("converter-{family:.16}");
        let homes = [Some(&builder.home), builder.shared_home.as_ref()];
        for home in homes.into_iter().flatten() {
            let folder = environments(home)?.join(&family);
            let built = names(&folder).into_iter().filter(|name| !name.starts_with('.'));
            if let Some(found) = built
                .map(|name| folder.join(name))
                .find(|path| self.are_in(&names(path)))
            {
                return Ok(found);
            }
        }
        let folder = shared_environments(builder, &family)?;
        let environments = Environments::in_folder(folder).without_hashes();
        environments
            .install(
                &self.requirements(),
                interpreter,
                &builder.config,
                &builder.progress,
            )
            .await
    }

    /// The requirements as shell arguments, for downloading their wheels on another machine.
    pub(super) fn quoted_requirements(&self) -> String {
        let packages = self.requirements().trim_end().replace('\n', "\" \"");
        format!("\"{packages}\"")
    }

    /// Whether the user's packages in these directories can convert the model. The result is compared with the original either way.
    pub(super) fn can_convert_with(&self, import_paths: &[PathBuf]) -> bool {
        let installed = Vec::from_iter(import_paths.iter().flat_map(|path| names(path)));
        self.are_in(&installed)
            && REQUIRED
                .iter()
                .all(|start| installed.iter().any(|entry| entry.starts_with(start)))
    }

    /// `installed` has the names in a directory of packages.
    fn are_in(&self, installed: &[String]) -> bool {
        self.0.iter().all(|(name, version)| {
            let ending = if version.is_empty() { "" } else { ".dist-info" };
            let names = [name, name.trim_end_matches("-cpu")];
            let starts = names.map(|name| format!("{}-{version}{ending}", name.replace('-', "_")));
            installed
                .iter()
                .any(|entry| starts.iter().any(|start| entry.starts_with(start)))
        })
    }

    fn requirements(&self) -> String {
        let is_needed =
            |name: &str| self.0.contains_key(name) || self.0.contains_key(name.trim_end_matches("-cpu"));
        let others = PACKAGES.iter().filter(|(name, _)| !is_needed(name));
        let others = others.map(|(name, version)| format!("{name}<={version}"));
        let lines: Vec<String> = self.pins().chain(others).collect();
        format!("{}\n{ONNX_RUNTIME}", lines.join("\n"))
    }

    fn pins(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(name, version)| match version.is_empty() {
            true => name.clone(),
            false => format!("{name}=={version}"),
        })
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pins().collect::<Vec<_>>().join(", "))
    }
}

/// The sorted names in a directory.
fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_chooses_versions_but_not_packages() {
        let versions = Versions::parse(r#"{"scikit-learn": "1.4.1.post1", "xgboost": "1.7.6"}"#).unwrap();
        let text = versions.requirements();
        assert!(
            text.starts_with("scikit-learn==1.4.1.post1\nxgboost==1.7.6\n"),
            "{text}"
        );
        assert!(
            !text.contains("scikit-learn<") && !text.contains("xgboost-cpu"),
            "{text}"
        );
        let quoted = versions.quoted_requirements();
        assert!(quoted.starts_with(r#""scikit-learn==1.4.1.post1" "xgboost==1.7.6" "#));
        assert!(quoted.ends_with(r#" "onnxruntime ; python_version >= '3.15'""#));
        for json in [
            r#"{"other": "1"}"#,
            r#"{"numpy": "1\nother"}"#,
            r#"{"numpy": "1.whl"}"#,
        ] {
            assert!(Versions::parse(json).is_none(), "{json}");
        }
    }

    #[test]
    fn an_environment_is_shared_only_if_it_has_the_exact_versions() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("scikit_learn-1.5.10.dist-info")).unwrap();
        let fits = |json| Versions::parse(json).unwrap().are_in(&names(dir.path()));
        assert!(fits(r#"{"scikit-learn": "1.5.10"}"#) && fits(r#"{"scikit-learn": ""}"#));
        assert!(!fits(r#"{"scikit-learn": "1.5.1"}"#) && !fits(r#"{"pyarrow": ""}"#));
    }
}
