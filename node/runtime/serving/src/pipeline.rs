//! Serving texts, images and audio instead of tensors. Preprocessing and decoding belong to evaluation, which sits above this crate
//! and supplies them as a [`Pipeline`].

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use fieldmark_tensors::Tensor;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::request::shown;
use crate::{Failure, Table};

/// The request parameters that change a model's outputs, on every route.
pub const MODEL_PARAMETERS: [&str; 4] = ["aggregation_strategy", "language", "prompt_name", "threshold"];

/// One model's preprocessing and decoding. Its methods may block.
pub trait Pipeline: fmt::Debug + Send + Sync {
    /// Whether the model fits the route of this task.
    fn serves(&self, task: Task) -> bool;

    /// One request to the model, of about `bytes_max` at most. It takes the `fields` that its decoding uses.
    ///
    /// # Errors
    /// The records are malformed, too large, or not what the model takes.
    fn prepare(&self, records: &Records, fields: &mut Fields, bytes_max: usize) -> Result<Prepared, Failure>;

    /// Inputs in which raw RGB pixels are preprocessed, if the model declares them that way. Others are returned unchanged.
    fn preprocess(&self, inputs: Vec<Tensor>) -> Vec<Tensor>;

    /// The one of the [`MODEL_PARAMETERS`] that applies to the model.
    fn parameter(&self) -> Option<&'static str>;

    /// Valid inputs with those [`MODEL_PARAMETERS`] applied that the model supports, which it takes from `fields`.
    ///
    /// # Errors
    /// A value is invalid.
    fn configure(&self, inputs: Vec<Tensor>, fields: &mut Fields) -> Result<Vec<Tensor>, Failure>;

    /// Present if the model takes rows: named columns, one vector or one text.
    fn table(&self) -> Option<Arc<dyn Table>>;

    /// The route and the JSON body of a request to the model of this `name`, if it takes columns or texts.
    fn example(&self, name: &str) -> Option<(String, Value)>;
}

/// What a route does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    Embedding,
    Reranking,
    Transcription,
    /// The model's own task, as in Hugging Face's Inference API.
    Inference,
    /// Predictions for rows with named columns, as at MLflow.
    Rows,
}

impl Task {
    /// Those with a route below `/v1`.
    pub const V1: [Self; 3] = [Self::Embedding, Self::Reranking, Self::Transcription];
}

/// What a client sent. No list is empty.
#[derive(Debug)]
pub enum Records {
    Texts(Vec<String>),
    Pairs(Vec<[String; 2]>),
    /// A query, and the passages to score for it.
    Query(String, Vec<String>),
    /// An image or a recording.
    File(Bytes),
    /// One text, or a file in base64 if the model takes no texts.
    TextOrFile(String),
}

/// The prediction for one record or passage.
#[derive(Debug, serde::Serialize)]
#[serde(untagged)]
pub enum Predicted {
    Vector(Vec<f32>),
    /// The relevance of a passage.
    Score(f64),
    /// The labels of a text with their scores, which Hugging Face returns as a batch even for one text. They are JSON already,
    /// because a `Value` takes ten times the memory.
    Labels(Box<RawValue>),
    Transcript {
        text: String,
    },
    /// Anything else, in the form of Hugging Face's Inference API.
    Json(Value),
}

/// The inputs of a model, and the function that reads its outputs.
pub type Prepared = (
    Vec<Tensor>,
    Box<dyn FnOnce(&[Tensor]) -> Result<Vec<Predicted>, Failure> + Send>,
);

/// The fields of a request that nothing has used yet. `null` counts as absent.
#[derive(Debug, Default)]
pub struct Fields(pub Map<String, Value>);

impl Fields {
    /// Removes a field and returns its value.
    ///
    /// # Errors
    /// It is not what is `expected`. The message does not quote it.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str, expected: &str) -> Result<Option<T>, Failure> {
        let value = self.0.remove(name).unwrap_or_default();
        serde_json::from_value(value)
            .map_err(|_| Failure::invalid(format_args!("'{name}' must be {expected}")))
    }

    pub(crate) fn require<T: DeserializeOwned>(&mut self, name: &str, expected: &str) -> Result<T, Failure> {
        let missing = || Failure::invalid(format_args!("'{name}' is missing; it must be {expected}"));
        self.take(name, expected)?.ok_or_else(missing)
    }

    /// Removes a field that has one of the supported `values`, and returns that value. The default is the first.
    ///
    /// # Errors
    /// It has another value.
    pub fn choose<'v>(&mut self, name: &str, values: &[&'v str]) -> Result<&'v str, Failure> {
        let found = match self.0.remove(name).unwrap_or_default() {
            Value::Null => values.first(),
            Value::String(text) => values.iter().find(|value| text.eq_ignore_ascii_case(value)),
            other => values
                .iter()
                .find(|value| value.parse::<Value>().is_ok_and(|value| value == other)),
        };
        let message = || {
            format!(
                "this value of '{name}' is not supported; use {}, or omit it",
                values.join(" or ")
            )
        };
        found.copied().ok_or_else(|| Failure::invalid(message()))
    }

    /// Checks that every field was used.
    ///
    /// # Errors
    /// Names one that was not.
    pub fn finish(self, model: &str) -> Result<(), Failure> {
        match self.0.iter().find(|(_, value)| !value.is_null()) {
            Some((name, _)) => Err(Failure::invalid(format_args!(
                "'{}' does not apply to this request for model '{model}'; remove it",
                shown(name)
            ))),
            None => Ok(()),
        }
    }
}
