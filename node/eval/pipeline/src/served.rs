//! The preprocessing and decoding of `evaluate`, for the routes of a server that take texts, images, audio and rows.

mod response;
mod table;
mod unknown;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZeroUsize;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use fieldmark_fl::registry::STRUCTURED;
use fieldmark_images::PictureError;
use fieldmark_node_data::{AudioError, DataKind, Query, View, decode_audio_within};
use fieldmark_prediction::{
    DatasetSchema, Decoder, Embedder, Embedding, Prediction, Preparation, Record, Settings, Side, Signature,
    preprocess_images,
};
use fieldmark_protocol::manifest::{Role, TEXT_PAIR};
use fieldmark_serving::{
    Failure, Fields, Kind, MODEL_PARAMETERS, Pipeline, Predicted, Prepared, Records, Table, Task,
};
use fieldmark_tensors::{PARAMETERS, Tensor};
use serde_json::{Map, Value, json};
use table::ServedTable;

/// The most that one second of audio takes when it is decoded.
const SECOND_BYTES: usize = 48_000 * size_of::<f32>();
/// Labels that are returned for an image by default, as at Hugging Face.
const IMAGE_LABELS: usize = 5;

/// The [`Pipeline`] of a model of any runtime.
#[derive(Debug)]
pub struct ServedPipeline {
    signature: Signature,
    decoder: Decoder,
    /// What it takes; `None` for tables and other tensors.
    data: Option<DataKind>,
    /// Present if it can score passages for a query.
    ranker: Option<Decoder>,
    embedder: Option<Embedder>,
    table: Option<Arc<ServedTable>>,
}

/// How one request wants its predictions.
#[derive(Default)]
struct Postprocessing {
    /// How many labels or dimensions.
    kept: Option<usize>,
    normalises: bool,
    applies_sigmoid: bool,
    /// Whether the client reads scores without a role as logits.
    applies_softmax: bool,
    /// The output that is returned as the scores of the classes, because it has no role.
    raw_scores: Option<String>,
}

impl ServedPipeline {
    /// Finds what the model can serve.
    #[must_use]
    pub fn new(signature: Signature) -> Self {
        let of_kind = |kind| Decoder::of_kind(kind, &signature, Settings::default()).ok();
        let ranks = |decoder: &Decoder| {
            decoder
                .structured()
                .is_some_and(|model| model.data() == DataKind::Queries)
        };
        let ranker = STRUCTURED
            .iter()
            .filter_map(|info| of_kind(info.kind))
            .find(ranks);
        let decoder = signature
            .structured_kind()
            .and_then(of_kind)
            .unwrap_or_else(|| Decoder::of(&signature).without_assumed_role(&signature));
        // A table's numbers would also accept pixels, but nothing says how to scale them.
        let is_image = signature
            .inputs
            .iter()
            .all(|input| input.picture.is_some() || input.shape.len() > 2);
        let fits = |kind: &DataKind| {
            (is_image || *kind != DataKind::Pictures)
                && Preparation::for_decoder(&signature, &schema(*kind), &decoder).is_ok()
        };
        let data = [DataKind::Texts, DataKind::Pictures, DataKind::Audio]
            .into_iter()
            .find(fits);
        Self {
            embedder: Embedder::new(&signature),
            table: ServedTable::new(&signature, true).map(Arc::new),
            signature,
            decoder,
            data,
            ranker,
        }
    }

    /// Keeps the categories out of the metadata, for a restricted release.
    #[must_use]
    pub fn without_categories(self) -> Self {
        let table = ServedTable::new(&self.signature, false).map(Arc::new);
        Self { table, ..self }
    }

    fn takes_pairs(&self) -> bool {
        matches!(self.signature.inputs.as_slice(), [_, second] if second.name == TEXT_PAIR)
    }

    fn views(&self, records: &Records, bytes_max: usize) -> Result<Vec<View>, Failure> {
        let (takes_texts, takes_pairs) = (self.data == Some(DataKind::Texts), self.takes_pairs());
        let expected = match records {
            Records::Query(text, passages) if self.ranker.is_some() => {
                if takes_pairs && text.len().saturating_mul(passages.len()) > bytes_max {
                    return Err(too_large("the query, repeated for each document,", bytes_max));
                }
                return Ok(vec![View::Query(Query {
                    text: text.clone(),
                    passages: passages.clone(),
                })]);
            }
            Records::Pairs(pairs) if takes_pairs => {
                return Ok(pairs.iter().map(|[text, _]| View::Text(text.clone())).collect());
            }
            _ if takes_pairs => r#"pairs of texts; send {"inputs": {"text": "…", "text_pair": "…"}}"#,
            Records::Texts(texts) if takes_texts => {
                return Ok(texts.iter().cloned().map(View::Text).collect());
            }
            Records::TextOrFile(text) if takes_texts => return Ok(vec![View::Text(text.clone())]),
            _ if takes_texts => r#"texts; send {"inputs": "…"}, or a list of strings"#,
            Records::File(bytes) => return Ok(vec![self.decode(bytes, bytes_max)?]),
            Records::TextOrFile(text) => {
                match BASE64_STANDARD.decode(text.rsplit(";base64,").next().unwrap_or(text)) {
                    Ok(bytes) => return Ok(vec![self.decode(&bytes, bytes_max)?]),
                    Err(_) => "a file, but 'inputs' is not base64; URLs and paths are not opened",
                }
            }
            _ => "one file; send its bytes as the body, or in base64 as 'inputs'",
        };
        Err(Failure::invalid(format_args!(
            "{} takes {expected}",
            self.signature.title
        )))
    }

    fn decode(&self, file: &[u8], bytes_max: usize) -> Result<View, Failure> {
        if self.data == Some(DataKind::Audio) {
            let seconds = u32::try_from(bytes_max.div_ceil(SECOND_BYTES)).unwrap_or(u32::MAX);
            return decode_audio_within(file, seconds)
                .map(View::Audio)
                .map_err(|error| match error {
                    AudioError::TooLong { .. } => Failure::new(
                        Kind::TooLarge,
                        format!("{error} (the server's --body-max sets this limit)"),
                    ),
                    _ => Failure::invalid(error),
                });
        }
        match fieldmark_images::decode(file) {
            Ok(decoded) if decoded.picture.bytes.len() > bytes_max => {
                Err(too_large("the decoded image", bytes_max))
            }
            Ok(decoded) => Ok(View::Picture(decoded.picture)),
            Err(error @ PictureError::TooLarge { .. }) => {
                Err(Failure::new(Kind::TooLarge, error.to_string()))
            }
            Err(error) => Err(Failure::invalid(error)),
        }
    }

    fn postprocessing(
        &self,
        decoder: &Decoder,
        data: DataKind,
        fields: &mut Fields,
    ) -> Result<Postprocessing, Failure> {
        let count = |fields: &mut Fields, name| {
            fields
                .take::<NonZeroUsize>(name, "a whole number of at least 1")
                .map(|count| count.map(usize::from))
        };
        let is_logit = self.takes_pairs()
            && self
                .signature
                .outputs
                .iter()
                .all(|output| output.name.contains("logit"));
        let mut wanted = Postprocessing::default();
        let unstated = decoder.class_scores().filter(|(_, role)| role.is_none());
        let functions: &[&str] = match decoder {
            Decoder::Vector(Embedding(name)) => {
                // One vector for each token would be flattened into something that looks like an embedding.
                let mut outputs = self
                    .signature
                    .outputs
                    .iter()
                    .filter(|output| output.name == *name && output.role != Some(Role::Unscored));
                if !outputs.any(|output| output.shape.iter().skip(2).all(|size| *size == 1)) {
                    return Err(Failure::invalid(format_args!(
                        "output '{name}' is not one vector for each record; use /v2/models/NAME/infer"
                    )));
                }
                fields.choose("truncate", &["true"])?;
                wanted.normalises = fields.take("normalize", "true or false")? == Some(true);
                wanted.kept = count(fields, "dimensions")?;
                return Ok(wanted);
            }
            _ if data == DataKind::Queries => {
                wanted.applies_sigmoid =
                    fields.take("raw_scores", "true or false")? != Some(true) && is_logit;
                return Ok(wanted);
            }
            Decoder::Structured(_) | Decoder::Features(_) | Decoder::Text | Decoder::Word(_) => {
                return Ok(wanted);
            }
            Decoder::Class(_) if unstated.is_some() => &["none", "softmax"],
            Decoder::Class(_) => &["softmax"],
            Decoder::Labels(_) => &["sigmoid"],
            Decoder::Value(_) if is_logit => &["sigmoid", "none"],
            Decoder::Value(_) => &["none", "sigmoid"],
        };
        let function = fields.choose("function_to_apply", functions)?;
        wanted.applies_sigmoid = function == "sigmoid";
        wanted.applies_softmax = function == "softmax" && unstated.is_some();
        wanted.raw_scores = unstated
            .filter(|_| function == "none")
            .map(|(name, _)| name.to_owned());
        wanted.kept = count(fields, "top_k")?.or((data == DataKind::Pictures).then_some(IMAGE_LABELS));
        Ok(wanted)
    }
}

impl Pipeline for ServedPipeline {
    fn serves(&self, task: Task) -> bool {
        match task {
            Task::Embedding => {
                self.data == Some(DataKind::Texts)
                    && !self.takes_pairs()
                    && matches!(self.decoder, Decoder::Vector(_))
            }
            Task::Reranking => self.ranker.is_some(),
            Task::Transcription => self.data == Some(DataKind::Audio),
            Task::Inference => self.data.is_some(),
            Task::Rows => self.table.as_ref().is_some_and(|table| table.is_named()),
        }
    }

    fn table(&self) -> Option<Arc<dyn Table>> {
        self.table.clone().map(|table| table as _)
    }

    fn example(&self, name: &str) -> Option<(String, Value)> {
        if let Some(table) = self.table.as_ref().filter(|table| table.is_named()) {
            return Some((format!("/v2/models/{name}/invocations"), table.example()));
        }
        let is_classifier = matches!(self.decoder, Decoder::Class(_) | Decoder::Labels(_));
        (is_classifier && self.data == Some(DataKind::Texts) && !self.takes_pairs()).then(|| {
            (
                format!("/models/{name}"),
                json!({ "inputs": ["This is an example."] }),
            )
        })
    }

    fn prepare(&self, records: &Records, fields: &mut Fields, bytes_max: usize) -> Result<Prepared, Failure> {
        let views = self.views(records, bytes_max)?;
        let (decoder, data, expected) = match (records, &self.ranker) {
            (Records::Query(_, passages), Some(ranker)) => {
                (ranker.clone(), DataKind::Queries, passages.len())
            }
            _ => (
                self.decoder.clone(),
                self.data.unwrap_or(DataKind::Texts),
                views.len(),
            ),
        };
        let words = match records {
            Records::Pairs(pairs) => pairs
                .iter()
                .map(|[_, text]| [(TEXT_PAIR.to_owned(), text.clone())].into())
                .collect(),
            _ => vec![BTreeMap::new(); views.len()],
        };
        let records = Vec::from_iter(
            views
                .iter()
                .zip(&words)
                .map(|(view, words)| Record { view, words }),
        );
        let preparation =
            Preparation::for_decoder(&self.signature, &schema(data), &decoder).map_err(Failure::invalid)?;
        // Padding would be recorded as traffic.
        if let Some(rows) = preparation.batch_size().filter(|rows| *rows != records.len()) {
            return Err(Failure::invalid(format_args!(
                "{} has a fixed batch size of {rows}; send that many records per request",
                self.signature.title
            )));
        }
        let mut inputs = preparation.tensors(&records).map_err(Failure::invalid)?;
        // A kind's own parameters are for scoring, except for the prompts of a query and its passages.
        inputs.retain(|input| {
            input.name != PARAMETERS || data == DataKind::Queries || !self.signature.requests.takes_parameters
        });
        let (wanted, rows) = (self.postprocessing(&decoder, data, fields)?, records.len());
        let read = move |outputs: &[Tensor]| {
            let mut all = Vec::new();
            let raw = wanted
                .raw_scores
                .clone()
                .map(|name| Decoder::Vector(Embedding(name)));
            for prediction in raw
                .as_ref()
                .unwrap_or(&decoder)
                .decode(outputs, rows)
                .map_err(unusable)?
            {
                all.extend(wanted.apply(&decoder, data, prediction)?);
            }
            match all.len() {
                found if found == expected => Ok(all),
                found => Err(unusable(format_args!(
                    "expected {expected} predictions, found {found}"
                ))),
            }
        };
        Ok((inputs, Box::new(read)))
    }

    fn preprocess(&self, inputs: Vec<Tensor>) -> Vec<Tensor> {
        preprocess_images(&self.signature.inputs, &inputs).unwrap_or(inputs)
    }

    fn parameter(&self) -> Option<&'static str> {
        let decoder = match self.embedder {
            Some(_) => self.ranker.as_ref()?,
            None => self
                .signature
                .requests
                .takes_parameters
                .then_some(&self.decoder)?,
        };
        Some(decoder.structured()?.kind().structured()?.parameter)
    }

    fn configure(&self, mut inputs: Vec<Tensor>, fields: &mut Fields) -> Result<Vec<Tensor>, Failure> {
        let is_adapted = self.signature.requests.takes_parameters && !self.signature.is_language;
        let is_given = |name: &&str| fields.0.get(*name).is_some_and(|value| !value.is_null());
        // The adapter knows all of a model's prompts by name; the manifest has only these two.
        let name = ["input_type"]
            .into_iter()
            .chain((!is_adapted).then_some("prompt_name"))
            .find(is_given);
        if let (Some(embedder), Some(name), [texts]) = (&self.embedder, name, inputs.as_slice()) {
            let side = match fields.choose(
                name,
                &["query", "document", "passage", "search_query", "search_document"],
            )? {
                "query" | "search_query" => Side::Query,
                _ => Side::Document,
            };
            let texts = Vec::from_iter(
                texts
                    .text_elements()
                    .iter()
                    .map(|text| String::from_utf8_lossy(text)),
            );
            return Ok(embedder.inputs(texts.iter().map(|text| (side, &**text))));
        }
        let given = MODEL_PARAMETERS
            .iter()
            .filter(|_| is_adapted)
            .filter_map(|name| fields.0.remove_entry(*name));
        let given = Map::from_iter(given.filter(|(_, value)| !value.is_null()));
        if !given.is_empty() {
            inputs.extend(self.signature.requests.parameters(&given.into()));
        }
        Ok(inputs)
    }
}

impl Postprocessing {
    /// One item, or for a query one for each passage.
    fn apply(
        &self,
        decoder: &Decoder,
        data: DataKind,
        prediction: Prediction,
    ) -> Result<Vec<Predicted>, Failure> {
        if prediction.is_invalid() || prediction.numbers().iter().any(|number| !number.is_finite()) {
            return Err(unusable("it contains NaN or infinity"));
        }
        let scaled = |score: f64| {
            if self.applies_sigmoid {
                1.0 / (1.0 + (-score).exp())
            } else {
                score
            }
        };
        let labels = match (prediction, decoder) {
            (Prediction::Vector(scores), Decoder::Class(classifier)) => {
                self.labels(&classifier.classes, scores)
            }
            (Prediction::Vector(vector), _) => return Ok(vec![Predicted::Vector(self.vector(&vector)?)]),
            (Prediction::Text(text), _) if data == DataKind::Audio => {
                return Ok(vec![Predicted::Transcript { text }]);
            }
            (Prediction::Text(text), Decoder::Text) => {
                return Ok(vec![Predicted::Json(json!([{ "generated_text": text }]))]);
            }
            (Prediction::Text(text), Decoder::Structured(_)) => {
                let items: Vec<Value> = serde_json::from_str(&text).map_err(unusable)?;
                return Ok(match data {
                    DataKind::Queries => items
                        .iter()
                        .filter_map(|item| item.get("score")?.as_f64())
                        .map(scaled)
                        .map(Predicted::Score)
                        .collect(),
                    _ => vec![Predicted::Json(items.into())],
                });
            }
            (Prediction::Class(classes, scores), _)
                if decoder.has_probabilities() || self.applies_softmax =>
            {
                self.labels(
                    &classes,
                    scores.probabilities().into_iter().flatten().map(f64::from),
                )
            }
            (Prediction::Labels(labels, probabilities, _), _) => self.labels(&labels, probabilities),
            (Prediction::Value(value), _) => json!([{ "label": "LABEL_0", "score": scaled(value) }]),
            (class, _) => json!([{ "label": class.text(), "score": null }]),
        };
        Ok(vec![match data {
            DataKind::Texts => Predicted::Labels(serde_json::value::to_raw_value(&labels).map_err(unusable)?),
            _ => Predicted::Json(labels),
        }])
    }

    fn labels(&self, names: &[String], probabilities: impl IntoIterator<Item = f64>) -> Value {
        let mut labels = Vec::from_iter(names.iter().zip(probabilities));
        labels.sort_by(|one, other| other.1.total_cmp(&one.1));
        labels.truncate(self.kept.unwrap_or(usize::MAX));
        labels
            .iter()
            .map(|(label, score)| json!({ "label": label, "score": score }))
            .collect()
    }

    /// As at OpenAI, a unit vector is still one after it is shortened.
    #[expect(clippy::cast_possible_truncation, reason = "embeddings have single precision")]
    fn vector(&self, whole: &[f64]) -> Result<Vec<f32>, Failure> {
        let kept = whole.get(..self.kept.unwrap_or(whole.len()));
        let kept = kept.ok_or_else(|| {
            Failure::invalid(format_args!(
                "'dimensions' must be at most {} for this model",
                whole.len()
            ))
        })?;
        let norm = |vector: &[f64]| vector.iter().map(|number| number * number).sum::<f64>().sqrt();
        let normalises = self.normalises || kept.len() < whole.len() && (norm(whole) - 1.0).abs() < 1e-3;
        let divisor = if normalises { norm(kept).max(1e-12) } else { 1.0 };
        Ok(kept.iter().map(|number| (number / divisor) as f32).collect())
    }
}

/// A line for a shell that sends a JSON body.
#[must_use]
pub fn curl(url: &str, body: &Value) -> String {
    let quoted = fieldmark_results::inert_json(&body.to_string()).replace('\'', r"'\''");
    format!("curl -H 'Content-Type: application/json' -d '{quoted}' {url}")
}

fn schema(kind: DataKind) -> DatasetSchema {
    DatasetSchema {
        kind,
        columns: Vec::new(),
        words: vec![TEXT_PAIR.to_owned()],
        prose: None,
        pair: Some(["text", TEXT_PAIR].map(str::to_owned)),
        image: None,
        range: None,
    }
}

fn too_large(what: &str, bytes_max: usize) -> Failure {
    Failure::new(
        Kind::TooLarge,
        format!("{what} exceeds {bytes_max} bytes; send less, or raise the server's --body-max"),
    )
}

fn unusable(cause: impl Display) -> Failure {
    Failure::new(Kind::Model, format!("the model's output is unusable: {cause}"))
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn a_client_may_ask_for_softmax_over_scores_without_a_role() {
        let manifest = Manifest::parse(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'm.onnx'\nlabels = ['no', 'yes']\n\
             [[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
             [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]",
        );
        let manifest = manifest.unwrap();
        let served = ServedPipeline::new(Signature {
            strings: Default::default(),
            title: "m@1".into(),
            inputs: manifest.inputs,
            outputs: manifest.outputs,
            labels: manifest.model.labels,
            is_language: false,
            requests: Default::default(),
            rules: Default::default(),
        });
        let mut fields = Fields(Map::from_iter([(
            "function_to_apply".to_owned(),
            json!("softmax"),
        )]));
        let (decoder, data) = (&served.decoder, DataKind::Texts);
        let wanted = served.postprocessing(decoder, data, &mut fields).unwrap();
        let mut predictions = decoder
            .decode(&[Tensor::fp32("y", [1, 2], &[3.0, 3.0])], 1)
            .unwrap();
        let answer = wanted.apply(decoder, data, predictions.remove(0)).unwrap();
        let [Predicted::Labels(labels)] = answer.as_slice() else {
            panic!("no labels");
        };
        let labels: Value = serde_json::from_str(labels.get()).unwrap();
        assert_eq!([&labels[0]["score"], &labels[1]["score"]], [0.5, 0.5]);
    }

    #[test]
    fn a_curl_command_has_no_character_that_a_terminal_obeys() {
        let command = curl("http://server", &serde_json::json!(["a\u{9b}31m'"]));
        assert!(command.contains(r#"-d '["a\u009b31m'\''"]'"#), "{command}");
    }
}
