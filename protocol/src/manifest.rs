//! `fieldmark.toml`: how a package folder describes itself before it is a release.

use serde::Deserialize;

use crate::archive::ReleaseMark;
use crate::card::{Card, CardError};
use crate::release::{
    Artifact, ClassScores, Decision, LANGUAGE_BYTES_MAX, LANGUAGES_MAX, Release, ReleaseError, Threshold,
};
use crate::{RecordId, Runtime};

mod head;
mod language;
mod mlflow;
mod retrieval;
mod tensors;

pub use head::{HEAD_FILE, HeadSection, LAST_LAYER, LAYER_BYTES_MAX};
pub use language::{ANSWER_TOKENS, Language};
pub use mlflow::{Mlflow, Returned};
pub use retrieval::{Retrieval, Similarity};
pub use tensors::{
    Colour, DescriptionError, Filter, Input, Output, Picture, Resize, Role, Rounding, SIDE_MAX, TEXT_PAIR,
    Tokenizer,
};

/// Name of the manifest inside a package folder.
pub const MANIFEST_FILE: &str = "fieldmark.toml";
/// Name of the model card inside a package folder.
pub const CARD_FILE: &str = "README.md";
/// Most bytes of a manifest.
pub const MANIFEST_BYTES_MAX: usize = 256 * 1024;

/// A `fieldmark.toml` that cannot be used.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// Larger than [`MANIFEST_BYTES_MAX`].
    #[error("{MANIFEST_FILE} has {0} bytes, the limit is {MANIFEST_BYTES_MAX}")]
    TooLong(usize),
    /// Not TOML of this shape; the text names line and key.
    #[error("{MANIFEST_FILE} cannot be read: {0}")]
    Syntax(String),
    /// The values do not make a release.
    #[error(transparent)]
    Release(#[from] ReleaseError),
    /// The model card cannot be used.
    #[error(transparent)]
    Card(#[from] CardError),
    /// A description of inputs that contradicts itself.
    #[error("{MANIFEST_FILE}: {0}")]
    Description(#[from] DescriptionError),
    /// A version of Python that is none, or one where no Python runs.
    #[error("python = \"{found}\" {problem}")]
    Python {
        /// What the manifest says.
        found: String,
        /// What is wrong and what to do.
        problem: &'static str,
    },
}

/// The parsed manifest.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The model's name, file and labels.
    pub model: Model,
    /// One section for each input tensor.
    #[serde(rename = "input")]
    pub inputs: Vec<Input>,
    /// One section for each output tensor.
    #[serde(rename = "output")]
    pub outputs: Vec<Output>,
    /// Tokenisation of text inputs.
    pub tokenizer: Option<Tokenizer>,
    /// Settings of a language model.
    pub language: Option<Language>,
    /// How an embedding model is used for search.
    #[serde(default)]
    pub retrieval: Retrieval,
    /// What MLflow's server returned for a model that was imported from it.
    #[serde(default)]
    pub mlflow: Mlflow,
    /// A linear model on an output vector of the model that the runtime loads.
    pub head: Option<HeadSection>,
    /// A sample input, for `check` and for public latency figures.
    pub sample: Option<Sample>,
    /// Reference distributions of inputs and predictions, for drift detection.
    pub drift: Option<Drift>,
}

/// `[model]` of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Model {
    /// The model's name.
    pub name: String,
    /// The release's version.
    pub version: String,
    /// `onnx`, `torchscript`, `python`, `gguf` or `transformers`.
    pub runtime: Runtime,
    /// Path of the file the runtime loads.
    pub artifact: String,
    /// For runtime `python`: the version of the interpreter, as `3.11` or `3.11.7`; none: any.
    pub python: Option<String>,
    /// Class names, in the order of the outputs' last dimension.
    #[serde(default)]
    pub labels: Vec<String>,
    /// The label that precision, recall and AUROC describe, unless a command names another.
    pub positive: Option<String>,
    /// The probability from which `positive` is predicted.
    pub threshold: Option<Threshold>,
    /// Release record that this one descends from, in hex; boards and subscriptions compare the two.
    pub parent: Option<RecordId>,
    /// Whether the model was refitted on private records, without differential privacy.
    #[serde(default)]
    pub refitted: bool,
    /// The published release that it was refitted from, in hex. Unlike `parent`, it stays the same in every derived package.
    pub refitted_from: Option<RecordId>,
    /// Reference distribution of predictions, as weights: one per label, or one per equal bin of a regression's target range.
    /// Leaderboards measure drift against it.
    #[serde(default)]
    pub reference: Vec<u32>,
}

/// `[sample]` of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sample {
    /// JSON file with one value per input: `{"image": [[0.0, …]]}`.
    pub file: String,
}

/// How many of its author's records a reference file counts, as weights.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counted {
    /// By answer, in the order of the labels; they stand in for a manifest's `reference` where it has none.
    pub answers: Vec<u32>,
    /// By bin of their inputs' outlyingness.
    pub inputs: Vec<u32>,
}

/// `[drift]` of a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drift {
    /// JSON file with the reference distributions, made by `fieldmark reference`.
    pub file: String,
}

impl Manifest {
    /// Parses `fieldmark.toml`.
    ///
    /// # Errors
    /// [`ManifestError`] with the line.
    pub fn parse(text: &str) -> Result<Self, ManifestError> {
        if text.len() > MANIFEST_BYTES_MAX {
            return Err(ManifestError::TooLong(text.len()));
        }
        let syntax = |e: toml::de::Error| ManifestError::Syntax(e.to_string().trim_end().to_owned());
        let manifest: Self = toml::from_str(text).map_err(syntax)?;
        manifest.model.check_python()?;
        manifest.inputs.iter().try_for_each(Input::check)?;
        manifest.check_tokenizer()?;
        manifest.check_decision()?;
        manifest.check_head()?;
        manifest.check_language()?;
        Ok(manifest)
    }

    /// The release that this manifest, the card, the hashed files and what its reference file counts make.
    ///
    /// # Errors
    /// [`ManifestError`] naming the field.
    pub fn release(
        &self,
        card: &str,
        mut artifacts: Vec<Artifact>,
        counted: Counted,
    ) -> Result<Release, ManifestError> {
        let card = Card::parse(card)?;
        artifacts.sort_by(|a, b| a.path.cmp(&b.path));
        let languages = card.languages.into_iter();
        let languages = languages.filter(|code| code.len() <= LANGUAGE_BYTES_MAX);
        let mut release = Release {
            name: self.model.name.clone(),
            version: self.model.version.clone(),
            runtime: self.model.runtime.clone(),
            artifacts,
            entry: self.model.artifact.clone(),
            inputs: self.inputs.iter().map(Input::spec).collect(),
            outputs: self.outputs.iter().map(Output::spec).collect(),
            labels: self.model.labels.clone(),
            license: card.license,
            tags: card.tags,
            task: card.task,
            summary: card.summary,
            parent: self.model.parent,
            reference: match self.model.reference.as_slice() {
                [] => counted.answers,
                declared => declared.to_vec(),
            },
            input_reference: counted.inputs,
            described: self.is_described(),
            trained: None,
            mark: ReleaseMark::new(
                self.tokenizer.is_some() && self.inputs.len() > 1,
                self.outputs
                    .iter()
                    .any(|output| output.role.is_some_and(Role::is_independent)),
            ),
            decision: self.decision(),
            origin: None,
            restriction: None,
            languages: languages.take(LANGUAGES_MAX).collect(),
        };
        // Languages only help searches, and the card has them too.
        if matches!(release.check(), Err(ReleaseError::TooLong { .. })) {
            release.languages.clear();
        }
        release.check()?;
        self.check_adapters(&release)?;
        self.check_head_file(&release)?;
        Ok(release)
    }

    /// Whether it says how records become inputs or what outputs are, which released programs do not know.
    #[must_use]
    pub fn is_described(&self) -> bool {
        let roles = self.outputs.iter().any(|output| output.role.is_some());
        self.tokenizer.is_some() || self.is_language() || roles || self.inputs.iter().any(Input::is_described)
    }

    /// Whether it lists the categories of a column.
    #[must_use]
    pub fn has_categories(&self) -> bool {
        self.inputs.iter().any(|input| !input.categories.is_empty())
    }

    /// A manifest's text with one placeholder for the categories of each column, and without comments. `None` if it is not TOML.
    #[must_use]
    pub fn without_categories(text: &str) -> Option<String> {
        let mut manifest: toml::Table = toml::from_str(text).ok()?;
        for input in manifest.get_mut("input")?.as_array_mut()? {
            let columns = input.get_mut("categories").and_then(toml::Value::as_table_mut);
            for (_, listed) in columns.into_iter().flat_map(toml::Table::iter_mut) {
                *listed = vec!["(restricted)"].into();
            }
        }
        toml::to_string(&manifest).ok()
    }

    /// The positive class, the threshold and the kind of scores.
    #[must_use]
    pub fn decision(&self) -> Decision {
        let scores = if self.has_role(&[Role::Probabilities, Role::Logits]) {
            ClassScores::Unstated
        } else if self.has_role(&[Role::DecisionValues]) {
            ClassScores::DecisionValues
        } else if self.has_role(&[Role::Class, Role::Index]) && self.has_role(&[Role::Unscored]) {
            ClassScores::Unusable
        } else {
            ClassScores::Unstated
        };
        Decision {
            positive: self.model.positive.clone(),
            threshold: self.model.threshold,
            scores,
        }
    }

    fn has_role(&self, roles: &[Role]) -> bool {
        self.outputs
            .iter()
            .any(|output| output.role.is_some_and(|role| roles.contains(&role)))
    }

    fn check_decision(&self) -> Result<(), ReleaseError> {
        if self.model.threshold.is_some() && !self.has_role(&[Role::Probabilities, Role::Logits]) {
            return Err(ReleaseError::Decision(
                "a threshold is a probability, so it needs an [[output]] with role = \"probabilities\" or \"logits\"",
            ));
        }
        self.decision().check(&self.model.labels)
    }

    fn check_tokenizer(&self) -> Result<(), DescriptionError> {
        if let Some(tokenizer) = self.tokenizer.as_ref().filter(|tokenizer| tokenizer.pad_to_max)
            && (tokenizer.length_max.is_none() || self.model.runtime != Runtime::TorchScript)
        {
            return Err(DescriptionError {
                of: "[tokenizer]".to_owned(),
                problem: "pad_to_max needs length_max, and applies only to TorchScript models".to_owned(),
            });
        }
        let is_text = |input: &Input| input.datatype == "BYTES" && matches!(input.shape[..], [-1 | 1]);
        let takes_texts = matches!(self.inputs.len(), 1 | 2) && self.inputs.iter().all(is_text);
        if self.tokenizer.is_none() || takes_texts {
            return Ok(());
        }
        Err(DescriptionError {
            of: "[tokenizer]".to_owned(),
            problem: "a model with a tokenizer must have one [[input]] for its texts: BYTES of shape [-1], or [1] if it takes one \
                      text at a time. A model that compares two texts must have two"
                .to_owned(),
        })
    }
}

impl Model {
    fn check_python(&self) -> Result<(), ManifestError> {
        let Some(found) = &self.python else {
            return Ok(());
        };
        let wrong = |problem| {
            Err(ManifestError::Python {
                found: found.chars().take(40).collect(),
                problem,
            })
        };
        if self.runtime != Runtime::Python {
            return wrong("applies only to the 'python' runtime; remove it");
        }
        let parts: Vec<&str> = found.split('.').collect();
        let number = |part: &&str| (1..=3).contains(&part.len()) && part.bytes().all(|b| b.is_ascii_digit());
        if !(2..=3).contains(&parts.len()) || !parts.iter().all(number) || parts.first() != Some(&"3") {
            return wrong("is not a valid Python 3 version; use a form such as \"3.11\" or \"3.11.7\"");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ContentHash;

    const TEXT: &str = r#"
[model]
name = "digits"
version = "1.0.0"
runtime = "torchscript"
artifact = "model.pt"
[[input]]
name = "image"
datatype = "FP32"
shape = [-1, 64]
[[output]]
name = "logits"
datatype = "FP32"
shape = [-1, 10]
"#;

    fn artifact(path: &str) -> Artifact {
        let hash = ContentHash::of(path.as_bytes());
        Artifact {
            path: path.into(),
            blake3: hash,
            sha256: hash,
            size: 3,
        }
    }

    #[test]
    fn a_manifest_and_a_card_make_a_release() {
        let card = "---\nlicense: mit\ntags: [digits]\npipeline_tag: image-classification\n---\n# Digits\n\nReads digits.\n";
        let counted = Counted {
            answers: vec![1; 2],
            inputs: vec![2, 1],
        };
        let release = Manifest::parse(TEXT)
            .unwrap()
            .release(
                card,
                vec![artifact("model.pt"), artifact("README.md")],
                counted.clone(),
            )
            .unwrap();
        assert_eq!(release.license, "mit");
        assert_eq!(release.summary, "Reads digits.");
        assert_eq!(
            (release.reference, release.input_reference),
            (vec![1, 1], vec![2, 1])
        );
        assert_eq!(release.artifacts[0].path, "README.md");
    }

    #[test]
    fn a_release_carries_its_threshold() {
        let release = |keys: &str, role: &str| {
            let text = TEXT.replace("[model]", &format!("[model]\nlabels = ['no', 'yes']\n{keys}"));
            let manifest = Manifest::parse(&format!("{text}role = '{role}'"))?;
            manifest.release(
                "---\nlicense: mit\n---\n",
                vec![artifact("model.pt")],
                Counted::default(),
            )
        };
        let both = "positive = 'yes'\nthreshold = 0.2";
        for (keys, role) in [(both, "logits"), ("", "decision-values")] {
            let release = release(keys, role).unwrap();
            assert_eq!(Release::decode(&release.encode()).unwrap(), release);
        }
        for (keys, role, expected) in [
            (both, "decision-values", "a threshold is a probability"),
            ("threshold = 0.2", "logits", "needs a positive class"),
            ("threshold = nan", "logits", "between 0 and 1"),
            ("positive = 'maybe'", "logits", "not one of the model's labels"),
        ] {
            let error = release(keys, role).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_declared_reference_stands_before_a_counted_one() {
        let counted = |answers: &[u32]| Counted {
            answers: answers.to_vec(),
            inputs: Vec::new(),
        };
        let card = "---\nlicense: mit\n---\n";
        let manifest = Manifest::parse(&TEXT.replace("[model]", "[model]\nreference = [7, 3]")).unwrap();
        let release = manifest.release(card, vec![artifact("model.pt")], counted(&[1, 1, 1]));
        assert_eq!(release.unwrap().reference, [7, 3]);
        let mut labelled = Manifest::parse(TEXT).unwrap();
        labelled.model.labels = vec!["a".into(), "b".into()];
        let of = |answers: &[u32]| labelled.release(card, vec![artifact("model.pt")], counted(answers));
        assert_eq!(of(&[1, 4]).unwrap().reference, [1, 4]);
        assert!(matches!(
            of(&[1, 4, 2]),
            Err(ManifestError::Release(ReleaseError::Count { .. }))
        ));
    }

    #[test]
    fn only_torchscript_pads_to_a_stated_length() {
        let parse = |runtime: &str, keys: &str| {
            Manifest::parse(&format!(
                "[model]\nname = 'a'\nversion = '1.0.0'\nruntime = '{runtime}'\nartifact = 'm'\n\
                 [tokenizer]\nfile = 't'\n{keys}\n[[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
                 [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
            ))
        };
        assert!(parse("torchscript", "pad_to_max = true\nlength_max = 8").is_ok());
        assert!(parse("torchscript", "pad_to_max = true").is_err());
        assert!(parse("onnx", "pad_to_max = true\nlength_max = 8").is_err());
    }

    #[test]
    fn a_parent_is_a_record_id_in_hex() {
        let with = |parent: &str| TEXT.replace("[model]", &format!("[model]\nparent = \"{parent}\""));
        let parsed = Manifest::parse(&with(&"ab".repeat(32))).unwrap();
        assert_eq!(parsed.model.parent, Some(RecordId::new([0xab; 32])));
        assert!(Manifest::parse(&with("digits@1.0.0")).is_err());
    }

    #[test]
    fn a_python_version_is_checked() {
        let with = |runtime: &str, python: &str| {
            let model = format!("runtime = \"{runtime}\"\npython = \"{python}\"");
            Manifest::parse(&TEXT.replace("runtime = \"torchscript\"", &model))
        };
        assert_eq!(
            with("python", "3.11").unwrap().model.python.as_deref(),
            Some("3.11")
        );
        for (runtime, python) in [
            ("onnx", "3.11"),
            ("python", "2.7"),
            ("python", ">=3.11"),
            ("python", "3"),
        ] {
            assert!(
                matches!(with(runtime, python), Err(ManifestError::Python { .. })),
                "{runtime} {python}"
            );
        }
    }

    #[test]
    fn a_misspelt_key_is_named_with_its_line() {
        let text = TEXT.replace("runtime =", "runtine =");
        let error = Manifest::parse(&text).unwrap_err().to_string();
        assert!(error.contains("runtine") && error.contains("line 5"), "{error}");
    }

    #[test]
    fn a_missing_artifact_is_named() {
        let error = Manifest::parse(TEXT).unwrap().release(
            "---\nlicense: mit\n---\n",
            vec![artifact("a.pt")],
            Counted::default(),
        );
        assert_eq!(
            error,
            Err(ManifestError::Release(ReleaseError::Entry("model.pt".into())))
        );
    }
}
