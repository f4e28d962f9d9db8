//! What a model takes and returns, as its release and manifest say.

use std::collections::BTreeMap;

use fieldmark_fl::registry::{Kind, STRUCTURED};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{Input, Manifest, Mlflow, Output, Retrieval, Role};
use fieldmark_protocol::release::{Decision, Release, TensorSpec};
use fieldmark_protocol::task::Extra;
use fieldmark_tensors::{PARAMETERS, Tensor};

use crate::outputs::width;
use crate::{StringInputs, Unfit};

/// What a model takes and returns.
#[derive(Debug, Clone, PartialEq)]
pub struct Signature {
    /// `name@version`, for messages.
    pub title: String,
    /// What it takes.
    pub inputs: Vec<Input>,
    /// How it gets strings. Setting this requires its files; see `fieldmark_pipeline::signature`.
    pub strings: StringInputs,
    /// What it returns.
    pub outputs: Vec<Output>,
    /// Its classes, in the order of its scores; empty where none are stated.
    pub labels: Vec<String>,
    /// Whether it is a language model, which answers each text with a text or a vector.
    pub is_language: bool,
    /// How its scores are read.
    pub rules: OutputRules,
    /// What its requests have besides records.
    pub requests: RequestRules,
}

/// What a model's requests have besides records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RequestRules {
    /// Whether its runtime accepts the optional input [`PARAMETERS`].
    pub takes_parameters: bool,
    /// What its runner puts before every text.
    pub prefix: String,
    pub retrieval: Retrieval,
}

impl RequestRules {
    fn new(runtime: &Runtime, manifest: Option<&Manifest>) -> Self {
        Self {
            takes_parameters: *runtime == Runtime::Transformers,
            prefix: manifest
                .and_then(|manifest| Some(manifest.tokenizer.as_ref()?.prefix.clone()))
                .unwrap_or_default(),
            retrieval: manifest
                .map(|manifest| manifest.retrieval.clone())
                .unwrap_or_default(),
        }
    }

    /// A JSON object as the input [`PARAMETERS`]; `None` if the runtime takes none.
    #[must_use]
    pub fn parameters(&self, object: &serde_json::Value) -> Option<Tensor> {
        self.takes_parameters
            .then(|| Tensor::texts(PARAMETERS, [1], [object.to_string()]))
    }
}

/// How the scores of a classifier are read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutputRules {
    /// The positive class and threshold of its release.
    pub decision: Decision,
    /// What its graph shows outputs without a declared role to be. Setting this requires its files; see
    /// `fieldmark_pipeline::signature`.
    pub inferred: BTreeMap<String, Role>,
    /// What MLflow's server returned for it.
    pub mlflow: Mlflow,
}

impl Signature {
    /// Of a release. What its manifest says beyond the record counts where it is of the same tensors.
    #[must_use]
    pub fn new(release: &Release, manifest: Option<&Manifest>) -> Self {
        let input = |spec: &TensorSpec| {
            let described =
                manifest.and_then(|manifest| manifest.inputs.iter().find(|input| input.spec() == *spec));
            described.cloned().unwrap_or_else(|| Input {
                name: spec.name.clone(),
                datatype: spec.datatype.clone(),
                shape: spec.shape.clone(),
                columns: Vec::new(),
                categories: Default::default(),
                picture: None,
            })
        };
        let output = |spec: &TensorSpec| {
            let described =
                manifest.and_then(|manifest| manifest.outputs.iter().find(|output| output.spec() == *spec));
            Output {
                name: spec.name.clone(),
                datatype: spec.datatype.clone(),
                shape: spec.shape.clone(),
                role: described
                    .and_then(|output| output.role)
                    .or_else(|| named(&spec.name)),
            }
        };
        Self {
            title: format!("{}@{}", release.name, release.version),
            inputs: release.inputs.iter().map(input).collect(),
            strings: StringInputs::default(),
            outputs: release.outputs.iter().map(output).collect(),
            requests: RequestRules::new(&release.runtime, manifest),
            labels: release.labels.clone(),
            is_language: release.is_language() && !release.has_head(),
            rules: OutputRules {
                decision: release.decision.clone(),
                mlflow: manifest
                    .map(|manifest| manifest.mlflow.clone())
                    .unwrap_or_default(),
                inferred: BTreeMap::new(),
            },
        }
    }

    /// Whether it takes any number of records together.
    #[must_use]
    pub fn is_by_record(&self) -> bool {
        let mut shapes = (self.inputs.iter().map(|input| &input.shape))
            .chain(self.outputs.iter().map(|output| &output.shape));
        shapes.all(|shape| shape.first() == Some(&-1))
    }

    /// Whether it is a language model that answers with texts: its labels, or without those any.
    #[must_use]
    pub fn answers_in_words(&self) -> bool {
        self.is_language && matches!(self.outputs.as_slice(), [output] if output.datatype == "BYTES")
    }

    /// Whether it is a language model that answers with free text.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.answers_in_words() && self.labels.is_empty()
    }

    /// The structured kind that the name of an output marks it as. Retrieval has no such output: the data selects it.
    #[must_use]
    pub fn structured_kind(&self) -> Option<Kind> {
        let has = |name| {
            self.outputs
                .iter()
                .any(|output| output.name == name && output.datatype == "BYTES")
        };
        STRUCTURED
            .iter()
            .find(|info| info.output.is_some_and(has))
            .map(|info| info.kind)
    }

    /// Whether it has no output that a scorer can read.
    #[must_use]
    pub fn is_unscored(&self) -> bool {
        let is_unscored = |output: &Output| output.role == Some(Role::Unscored);
        !self.outputs.is_empty() && self.outputs.iter().all(is_unscored)
    }

    /// Rejects a model that cannot be scored on classes or numbers.
    ///
    /// # Errors
    /// [`Unfit::Answer`] if [`Self::is_unscored`], or as [`Self::check_single_target`].
    pub fn check_scored(&self) -> Result<(), Unfit> {
        self.check_single_target()?;
        match self.outputs.first().filter(|_| self.is_unscored()) {
            Some(output) => Err(Unfit::Answer(
                match self.structured_kind().and_then(Kind::structured) {
                    Some(info) => format!(
                        "the model is scored by {}, which needs {}; see docs/guides/model-kinds.md",
                        info.metric.title, info.needs
                    ),
                    None => output.unscored(),
                },
            )),
            None => Ok(()),
        }
    }

    /// Rejects a multi-output regressor.
    ///
    /// # Errors
    /// [`Unfit::Answer`] if every output has several predicted values for a record.
    pub fn check_single_target(&self) -> Result<(), Unfit> {
        let targets =
            |output: &Output| width(output).filter(|count| *count > 1 && output.role == Some(Role::Value));
        let counts: Option<Vec<usize>> = self.outputs.iter().map(targets).collect();
        match (self.outputs.first(), counts.as_deref()) {
            (Some(output), Some([count, ..])) => Err(Unfit::Answer(format!(
                "output '{}' has {count} predicted values per record, and a multi-output regressor cannot be scored; export one \
                 model for each target or, if these are class scores, set labels in [model] and role = \"logits\" in [[output]]",
                output.name
            ))),
            _ => Ok(()),
        }
    }

    /// The columns of tables that it takes by name.
    #[must_use]
    pub fn columns(&self) -> Vec<String> {
        let inputs = self.inputs.iter();
        inputs.flat_map(|input| input.columns.clone()).collect()
    }

    /// This signature in a task. If it takes one vector of unnamed numbers, these are the contract's columns in their order, so
    /// that the order of a contributor's file does not matter.
    #[must_use]
    pub fn under(&self, extra: &Extra) -> Self {
        let mut signature = self.clone();
        if let (Some(contract), [input]) = (&extra.contract, signature.inputs.as_mut_slice())
            && input.columns.is_empty()
            && input.picture.is_none()
            && input.datatype != "BYTES"
            && input.shape.len() <= 2
        {
            let numeric = contract.columns.iter().filter(|column| column.kind.is_numeric());
            input.columns = numeric.map(|column| column.name.clone()).collect();
        }
        signature
    }

    /// Of a manifest alone.
    #[must_use]
    pub fn of(manifest: &Manifest) -> Self {
        let output = |output: &Output| Output {
            role: output.role.or_else(|| named(&output.name)),
            ..output.clone()
        };
        Self {
            title: format!("{}@{}", manifest.model.name, manifest.model.version),
            inputs: manifest.inputs.clone(),
            strings: StringInputs::default(),
            outputs: manifest.outputs.iter().map(output).collect(),
            requests: RequestRules::new(&manifest.model.runtime, Some(manifest)),
            labels: manifest.model.labels.clone(),
            is_language: manifest.is_language() && manifest.head.is_none(),
            rules: OutputRules {
                decision: manifest.decision(),
                mlflow: manifest.mlflow.clone(),
                inferred: BTreeMap::new(),
            },
        }
    }
}

/// What an output's name says of it.
fn named(name: &str) -> Option<Role> {
    let name = name.to_lowercase();
    let says = |words: &[&str]| words.iter().any(|word| name.contains(word));
    if says(&["logit"]) {
        Some(Role::Logits)
    } else if says(&["probab", "softmax"]) {
        Some(Role::Probabilities)
    } else if says(&["embedding", "hidden_state"]) {
        Some(Role::Embedding)
    } else {
        None
    }
}
