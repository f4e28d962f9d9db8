//! An embedding model with its prompts and its similarity function.

use fieldmark_protocol::manifest::{Role, Similarity};
use fieldmark_tensors::Tensor;
use ndarray::Array2;
use serde_json::json;

use super::{finite_numbers, texts};
use crate::outputs::{broken, found};
use crate::{RecordError, RequestRules, Signature};

/// Smaller numbers count as zero. Their products could be subnormal, which would make the search for some queries slow.
const TINY: f64 = 1e-15;

/// Which prompt a text gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Query,
    Document,
}

/// Turns texts into requests, and outputs into vectors whose dot product is their similarity.
#[derive(Debug, Clone)]
pub struct Embedder {
    input: String,
    pub(super) output: String,
    rules: RequestRules,
}

impl Embedder {
    /// `None` unless the model returns one vector for each of any number of texts.
    #[must_use]
    pub fn new(signature: &Signature) -> Option<Self> {
        let [input] = signature.inputs.as_slice() else {
            return None;
        };
        let output = (signature.outputs.iter())
            .find(|output| output.role == Some(Role::Embedding) && output.shape.len() == 2)?;
        (input.datatype == "BYTES" && input.shape == [-1]).then(|| Self {
            input: input.name.clone(),
            output: output.name.clone(),
            rules: signature.requests.clone(),
        })
    }

    /// The name of the output that holds the vectors.
    #[must_use]
    pub fn output(&self) -> &str {
        &self.output
    }

    /// The request for some texts.
    pub fn inputs<'t>(&self, all: impl IntoIterator<Item = (Side, &'t str)>) -> Vec<Tensor> {
        let (prompts, plain): (Vec<_>, Vec<_>) = all
            .into_iter()
            .map(|(side, text)| (self.prompt(side), text))
            .unzip();
        // The runtime applies prompts itself if it can, because some models leave them out of their pooling.
        if let Some(parameters) = self.rules.parameters(&json!({ "prompt": prompts })) {
            return vec![texts(&self.input, &plain), parameters];
        }
        let prompted = prompts
            .iter()
            .zip(plain)
            .map(|(prompt, text)| [prompt.unwrap_or_default(), text].concat());
        vec![texts(&self.input, &Vec::from_iter(prompted))]
    }

    /// The prompts and the similarity function, in words.
    #[must_use]
    pub fn describe(&self) -> String {
        let [query, document] = [Side::Query, Side::Document].map(|side| {
            match self.rules.prefix.clone() + self.prompt(side).unwrap_or_default() {
                prompt if prompt.is_empty() => "none".to_owned(),
                prompt => format!("{prompt:?}"),
            }
        });
        let similarity = match self.rules.retrieval.similarity {
            Similarity::Cosine => "cosine similarity",
            Similarity::Dot => "dot product",
        };
        format!("query prompt: {query}; document prompt: {document}; {similarity}")
    }

    fn prompt(&self, side: Side) -> Option<&str> {
        match side {
            Side::Query => self.rules.retrieval.query_prompt.as_deref(),
            Side::Document => self.rules.retrieval.document_prompt.as_deref(),
        }
    }

    /// At least one row, of at least one number.
    #[expect(clippy::cast_possible_truncation, reason = "embeddings have single precision")]
    pub(super) fn vectors(&self, outputs: &[Tensor]) -> Result<Array2<f32>, RecordError> {
        let misshapen = || broken(&self.output, "expected one vector for each text");
        let sizes = found(outputs, &self.output)?
            .shape
            .iter()
            .map(|size| usize::try_from(*size).unwrap_or(0));
        let [rows @ (1..), width @ (1..)] = *Vec::from_iter(sizes).as_slice() else {
            return Err(misshapen());
        };
        let mut vectors = Vec::new();
        for vector in finite_numbers(outputs, &self.output)?.chunks(width) {
            let norm = match self.rules.retrieval.similarity {
                Similarity::Cosine => vector
                    .iter()
                    .map(|number| number * number)
                    .sum::<f64>()
                    .sqrt()
                    .max(1e-12),
                Similarity::Dot => 1.0,
            };
            let flushed = |number: f64| if number.abs() < TINY { 0.0 } else { number as f32 };
            vectors.extend(vector.iter().map(|number| flushed(number / norm)));
        }
        Array2::from_shape_vec((rows, width), vectors).map_err(|_| misshapen())
    }
}
