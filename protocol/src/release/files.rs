//! Which files of a release are needed to run it.

use super::{Artifact, Release};
use crate::runtime::{Runtime, TRANSFORMERS_ENTRY};

/// The graph of a model that was exported to ONNX. An import of its package does not look there, and finds the original again.
pub const EXPORTED_ENTRY: &str = "exported/model.onnx";

/// Some files of a release. The later includes the earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Files {
    /// All but the original weights of a model that was exported to ONNX.
    ToRun,
    All,
}

impl Release {
    /// Whether `import` exported it to ONNX, so that it also has the files that transformers loads.
    #[must_use]
    pub fn is_exported(&self) -> bool {
        let has_config = self.artifacts.iter().any(|file| file.path == TRANSFORMERS_ENTRY);
        self.runtime == Runtime::Onnx && self.entry == EXPORTED_ENTRY && has_config
    }

    /// These of its artifacts.
    pub fn files(&self, files: Files) -> impl Iterator<Item = &Artifact> {
        let skips_originals = files == Files::ToRun && self.is_exported();
        let is_original = |path: &str| path.ends_with(".safetensors") && path != crate::manifest::HEAD_FILE;
        self.artifacts
            .iter()
            .filter(move |file| !(skips_originals && is_original(&file.path)))
    }

    /// [`Files::All`] if that is the same as these.
    #[must_use]
    pub fn widest(&self, files: Files) -> Files {
        match self.files(files).count() == self.artifacts.len() {
            true => Files::All,
            false => files,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exported_model_runs_without_its_original_weights() {
        let paths = [
            EXPORTED_ENTRY,
            "config.json",
            crate::manifest::HEAD_FILE,
            "model.safetensors",
        ];
        let mut release = Release::example();
        let file = release.artifacts[0].clone();
        let named = |path: &str| Artifact {
            path: path.to_owned(),
            ..file.clone()
        };
        (release.artifacts, release.runtime) = (paths.map(named).into(), Runtime::Onnx);
        assert_eq!(release.widest(Files::ToRun), Files::All);
        EXPORTED_ENTRY.clone_into(&mut release.entry);
        assert_eq!(release.widest(Files::ToRun), Files::ToRun);
        assert!(release.files(Files::ToRun).map(|file| &file.path).eq(&paths[..3]));
        assert_eq!(release.files(Files::All).count(), 4);
    }
}
