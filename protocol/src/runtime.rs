//! Runtimes: the table of what loads releases, and of what follows from it.
//!
//! A new runtime is a variant, a row of [`TABLE`], and the code that runs it, which the compiler asks for: code that differs
//! between runtimes matches on [`Runtime`], everything else reads [`Facts`]. Nothing compares names.

use std::fmt;

use serde::Deserialize;

/// What loads a release.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub enum Runtime {
    TorchScript,
    Onnx,
    Python,
    Gguf,
    Transformers,
    /// A name that this version does not know. Nothing is taken for granted of such releases, and none is run.
    Unknown(String),
}

/// What follows from a runtime.
#[derive(Debug)]
pub struct Facts {
    pub runtime: Runtime,
    /// Its name in manifests and records.
    pub name: &'static str,
    /// Its name in sentences.
    pub title: &'static str,
    /// Whether a release is a program of its author's, rather than weights and a graph of known operators. Nobody can tell
    /// before a program runs what it keeps in mind.
    pub is_code: bool,
    /// Whether its answers may count in private tasks. That takes a fresh copy of the model for each record, without a way
    /// out. Contributors have to trust the authors of code all the same.
    pub is_private: bool,
    pub artifact: Artifact,
    /// The program that loads releases, installed beside `fieldmark`.
    pub runner: &'static str,
    /// The library that computes, as issues name it; empty where they name none.
    pub library: &'static str,
    /// Whether the runner can answer with gradients, which campaigns train by.
    pub has_gradients: bool,
}

/// What the artifact of a package is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Artifact {
    /// One file, usually with this ending, whose bytes are sent to the runner.
    File(&'static str),
    /// A file of this name that uses others of the package: the runner sees the whole folder.
    Folder(&'static str),
    /// Files with this ending that a program of the user's maps into its memory where they lie: they are too large to be sent
    /// or copied.
    Weights(&'static str),
}

/// What a package in Python starts with.
pub const PYTHON_ENTRY: &str = "predict.py";
/// The entry of a package for Transformers.
pub const TRANSFORMERS_ENTRY: &str = "config.json";
/// The output of a Transformers model that generates text.
pub const GENERATED_OUTPUT: &str = "answer";

static TABLE: [Facts; 5] = [
    Facts {
        runtime: Runtime::TorchScript,
        name: "torchscript",
        title: "TorchScript",
        is_code: false,
        is_private: true,
        artifact: Artifact::File("pt"),
        runner: "fieldmark-runner",
        library: "libtorch 2.11.0",
        has_gradients: true,
    },
    Facts {
        runtime: Runtime::Onnx,
        name: "onnx",
        title: "ONNX",
        is_code: false,
        is_private: true,
        artifact: Artifact::File("onnx"),
        runner: "fieldmark-runner-onnx",
        library: "",
        has_gradients: false,
    },
    Facts {
        runtime: Runtime::Gguf,
        name: "gguf",
        title: "GGUF",
        is_code: false,
        is_private: true,
        artifact: Artifact::Weights("gguf"),
        runner: "fieldmark-runner-gguf",
        library: "",
        has_gradients: false,
    },
    Facts {
        runtime: Runtime::Transformers,
        name: "transformers",
        title: "Transformers",
        is_code: false,
        is_private: true,
        artifact: Artifact::Folder(TRANSFORMERS_ENTRY),
        runner: "fieldmark-runner-python",
        library: "",
        has_gradients: false,
    },
    Facts {
        runtime: Runtime::Python,
        name: "python",
        title: "Python",
        is_code: true,
        is_private: true,
        artifact: Artifact::Folder(PYTHON_ENTRY),
        runner: "fieldmark-runner-python",
        library: "",
        has_gradients: false,
    },
];

impl Runtime {
    /// The table.
    #[must_use]
    pub fn known() -> &'static [Facts] {
        &TABLE
    }

    /// Its row of the table; nothing for a name that this version does not know.
    #[must_use]
    pub fn facts(&self) -> Option<&'static Facts> {
        TABLE.iter().find(|facts| facts.runtime == *self)
    }

    /// Its name in manifests and records.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Unknown(name) => name,
            known => known.facts().map_or("", |facts| facts.name),
        }
    }

    /// Its name in sentences.
    #[must_use]
    pub fn title(&self) -> &str {
        self.facts().map_or(self.name(), |facts| facts.title)
    }

    /// Whether a model with outputs of these names is a language model: any in GGUF, or a text generator in safetensors.
    #[must_use]
    pub fn is_language<'a>(&self, outputs: impl IntoIterator<Item = &'a String>) -> bool {
        *self == Self::Gguf || *self == Self::Transformers && outputs.into_iter().eq([GENERATED_OUTPUT])
    }

    /// [`Facts::is_code`]; true of what is not known.
    #[must_use]
    pub fn is_code(&self) -> bool {
        self.facts().is_none_or(|facts| facts.is_code)
    }

    /// [`Facts::is_private`]; false of what is not known.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.facts().is_some_and(|facts| facts.is_private)
    }

    /// [`Facts::has_gradients`]; false of what is not known.
    #[must_use]
    pub fn has_gradients(&self) -> bool {
        self.facts().is_some_and(|facts| facts.has_gradients)
    }
}

/// Nothing is known of it.
impl Default for Runtime {
    fn default() -> Self {
        Self::Unknown(String::new())
    }
}

impl From<&str> for Runtime {
    fn from(name: &str) -> Self {
        let known = TABLE.iter().find(|facts| facts.name == name);
        known.map_or_else(|| Self::Unknown(name.to_owned()), |facts| facts.runtime.clone())
    }
}

impl From<String> for Runtime {
    fn from(name: String) -> Self {
        name.as_str().into()
    }
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_rows_and_back() {
        for facts in Runtime::known() {
            assert_eq!(Runtime::from(facts.name), facts.runtime);
            assert_eq!(facts.runtime.to_string(), facts.name);
        }
    }

    #[test]
    fn nothing_is_taken_for_granted_of_a_runtime_of_a_later_version() {
        let later = Runtime::from("mlx");
        assert_eq!(later.name(), "mlx");
        assert!(later.is_code() && !later.is_private() && !later.has_gradients());
    }
}
