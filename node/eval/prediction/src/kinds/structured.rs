//! The interface of the kinds whose targets and predictions have structure.
//!
//! Both travel as text, so that datasets, recorded traffic and result files need not know the kind. Only the kind's module parses them.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use fieldmark_fl::registry::{Kind, KindInfo, Observation};
use fieldmark_node_data::{DataKind, View};
use fieldmark_protocol::manifest::{Input, Output, Role, TEXT_PAIR};
use fieldmark_protocol::release::Threshold;
use fieldmark_results::{Breakdown, RecordDisplay};
use fieldmark_scorers::Target;
use fieldmark_tensors::Tensor;
use serde_json::Value;

use super::{Embedding, Index, ModelKind, are_close};
use crate::outputs::{broken, found, listed};
use crate::{Prediction, RecordError, Signature, Unfit};

/// Most bytes of one prediction.
const PREDICTION_BYTES_MAX: usize = 1 << 20;

/// One model of a structured kind. No method keeps state, so a record's result depends on no other record.
pub trait Structured: Debug + Send + Sync {
    /// Its entry in the registry, which lists its metrics.
    fn kind(&self) -> Kind;

    /// What the views of its records are.
    fn data(&self) -> DataKind;

    /// Most records of a request, if [`Self::inputs`] makes the whole request. Otherwise the manifest describes the inputs.
    fn rows_max(&self) -> Option<usize> {
        None
    }

    /// The tensors that it adds to a request.
    ///
    /// # Errors
    /// A view is empty or of another kind.
    fn inputs(&self, _views: &[&View]) -> Result<Vec<Tensor>, RecordError> {
        Ok(Vec::new())
    }

    /// One prediction for each record of a request.
    ///
    /// # Errors
    /// [`RecordError::Answer`] for outputs of another shape or size.
    fn read(&self, outputs: &[Tensor]) -> Result<Vec<String>, RecordError> {
        let name = self.output();
        let text = |text: &bytes::Bytes| match text.len() {
            ..=PREDICTION_BYTES_MAX => Ok(String::from_utf8_lossy(text).into_owned()),
            _ => Err(broken(name, "a prediction exceeds the limit of 1 MiB")),
        };
        found(outputs, name)?.text_elements().iter().map(text).collect()
    }

    /// What training reads in place of predictions: one list for each record, of at most `numbers_max`.
    ///
    /// # Errors
    /// As [`Self::read`], or this kind cannot be trained.
    fn features(&self, _outputs: &[Tensor], _numbers_max: usize) -> Result<Vec<Vec<f64>>, RecordError> {
        Err(broken(self.output(), "this kind of model has no features"))
    }

    /// The only output that [`Self::read`] reads.
    fn output(&self) -> &str {
        self.kind()
            .structured()
            .and_then(|info| info.output)
            .unwrap_or_default()
    }

    /// The name of [`Measured::score`] in results.
    fn score_name(&self) -> &'static str;

    /// A prediction beside its target. A failure counts as an empty prediction.
    ///
    /// # Errors
    /// Either is not what this kind expects.
    fn measure(&self, target: &str, prediction: Option<&str>) -> serde_json::Result<Measured>;

    /// A target without annotations, against which every valid prediction can be measured.
    fn empty_target(&self) -> &'static str {
        "[]"
    }

    /// Whether a label refers to nothing outside the request that it is for.
    fn fits(&self, _view: &View, _target: &str) -> bool {
        true
    }

    /// Whether two predictions for one record differ by no more than rounding.
    fn is_same(&self, one: &str, other: &str) -> bool {
        one == other || matches!((one.parse(), other.parse()), (Ok(one), Ok(other)) if is_close(&one, &other))
    }

    /// The choices on which its scores depend, as sentences for the user.
    fn notes(&self) -> Vec<String>;

    /// A generated record of the largest size, on which isolated mode times the model and the scoring.
    fn trial(&self, limits: &RecordLimits<'_>) -> TrialRecord;

    /// Request parameters for that record, if a model would otherwise be faster on it than on a real one.
    fn trial_parameters(&self, _limits: &RecordLimits<'_>) -> Option<Value> {
        None
    }

    /// A prediction as people look at it.
    fn display(&self, view: &View, target: &str, prediction: &str) -> Option<RecordDisplay>;

    /// An empty accumulator of its local metrics, if it has any.
    fn accumulator(&self) -> Option<Box<dyn Accumulator>> {
        None
    }
}

/// Computes metrics over a whole dataset, so it has no place in private tasks.
pub trait Accumulator: Debug + Send {
    /// Adds a record that [`Structured::measure`] accepts.
    fn add(&mut self, target: &str, prediction: &str);

    /// The metrics of the records so far.
    fn finish(&mut self) -> Breakdown;
}

/// The result of one record.
#[derive(Debug, Clone, PartialEq)]
pub struct Measured {
    /// From 0 to 1, where 1 is a perfect prediction.
    pub score: f64,
    /// What it adds to the kind's metrics.
    pub observation: Observation,
    /// For entities: the found and the missed annotations of each type.
    pub entities: BTreeMap<String, [u32; 2]>,
}

/// What a user or a task chooses. A setting that the kind does not use is refused.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// The types of entities or objects that count; empty for all.
    pub types: Vec<String>,
    /// The name of a normaliser of transcripts.
    pub normaliser: Option<String>,
    /// The spoken language, for models that would otherwise detect it.
    pub language: Option<String>,
    /// The confidence from which a prediction counts.
    pub threshold: Option<Threshold>,
    /// This model's embeddings of a corpus, which it then searches instead of each record's passages.
    pub corpus: Option<Arc<Index>>,
}

impl Settings {
    /// The name of a setting that is still present.
    pub(crate) fn unused(&self) -> Option<&'static str> {
        let Self {
            types,
            normaliser,
            language,
            threshold,
            corpus,
        } = self;
        let present = [
            ("types", !types.is_empty()),
            ("normaliser", normaliser.is_some()),
            ("language", language.is_some()),
            ("threshold", threshold.is_some()),
            ("corpus", corpus.is_some()),
        ];
        present
            .into_iter()
            .find_map(|(name, is_present)| is_present.then_some(name))
    }
}

/// The size of the largest record of a private task.
#[derive(Debug, Clone, Copy)]
pub struct RecordLimits<'t> {
    /// A generated text of the largest size.
    pub text: &'t str,
    /// Passages of one query.
    pub passages: usize,
    /// The length of a recording.
    pub seconds: usize,
}

/// A generated record. Targets and predictions that are no longer than its own take about as long to score, or less.
#[derive(Debug, Clone)]
pub struct TrialRecord {
    /// `None` for an image, which the caller generates in the task's size.
    pub view: Option<View>,
    pub target: String,
    pub prediction: String,
}

impl PartialEq for dyn Structured {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::addr_eq(self, other)
    }
}

impl ModelKind for Arc<dyn Structured> {
    fn kind(&self) -> Option<Kind> {
        Some((**self).kind())
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        Ok(self.read(outputs)?.into_iter().map(Prediction::Text).collect())
    }

    fn score_name(&self) -> &'static str {
        (**self).score_name()
    }

    fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        let measured = target
            .text()
            .and_then(|target| self.measure(target, prediction.text().as_deref()).ok());
        measured.map_or(f64::NAN, |measured| measured.score)
    }

    fn observe(
        &self,
        prediction: Option<&Prediction>,
        target: Target<'_>,
        _: &[String],
        _: Option<u16>,
    ) -> Observation {
        let measure = |prediction: Option<&str>| self.measure(target.text()?, prediction).ok();
        let measured = measure(prediction.and_then(Prediction::text).as_deref()).or_else(|| measure(None));
        measured.map_or(Observation::Unlabelled, |measured| measured.observation)
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        one.text()
            .zip(other.text())
            .is_some_and(|(one, other)| (**self).is_same(&one, &other))
    }
}

/// A structured model that is read for training.
#[derive(Debug, Clone)]
pub struct Features {
    pub(crate) model: Arc<dyn Structured>,
    pub(crate) numbers_max: usize,
}

impl PartialEq for Features {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.model, &other.model)
    }
}

impl ModelKind for Features {
    fn kind(&self) -> Option<Kind> {
        None
    }

    fn decode(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Prediction>, RecordError> {
        let features = self.model.features(outputs, self.numbers_max)?;
        Ok(features.into_iter().map(Prediction::Vector).collect())
    }

    fn score_name(&self) -> &'static str {
        self.model.score_name()
    }

    fn score(&self, _: Target<'_>, _: &Prediction) -> f64 {
        f64::NAN
    }

    fn is_same(&self, one: &Prediction, other: &Prediction) -> bool {
        Embedding(String::new()).is_same(one, other)
    }
}

impl Signature {
    /// Stands for any model of a structured kind, to score predictions that were made earlier. Without a named output it is a reranker.
    #[must_use]
    pub fn stand_in(info: &KindInfo) -> Self {
        let input = |name: &str| Input {
            name: name.to_owned(),
            datatype: "BYTES".to_owned(),
            shape: vec![-1],
            columns: Vec::new(),
            categories: Default::default(),
            picture: None,
        };
        let (name, datatype, role) = info.output.map_or(("score", "FP32", Role::Value), |name| {
            (name, "BYTES", Role::Unscored)
        });
        Self {
            title: info.name.to_owned(),
            inputs: vec![input("text"), input(TEXT_PAIR)],
            strings: Default::default(),
            outputs: vec![Output {
                name: name.to_owned(),
                datatype: datatype.to_owned(),
                shape: vec![-1],
                role: Some(role),
            }],
            labels: Vec::new(),
            is_language: false,
            rules: Default::default(),
            requests: Default::default(),
        }
    }
}

/// Refuses a model that lacks the output of this kind.
pub(super) fn require(kind: Kind, signature: &Signature) -> Result<(), Unfit> {
    (signature.structured_kind() == Some(kind))
        .then_some(())
        .ok_or_else(|| unfit(kind, signature))
}

pub(super) fn unfit(kind: Kind, signature: &Signature) -> Unfit {
    let (metric, needs) = kind.structured().map_or(("the metric", "another model"), |info| {
        (info.metric.title, info.needs)
    });
    Unfit::Answer(format!(
        "{metric} needs {needs}, but the model's outputs are {}",
        listed(&signature.outputs)
    ))
}

fn is_close(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_close(a, b))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.keys().eq(other.keys()) && one.values().zip(other.values()).all(|(a, b)| is_close(a, b))
        }
        _ if one.is_f64() => are_close(one.as_f64().as_slice(), other.as_f64().as_slice(), 1.0),
        _ => one == other,
    }
}
