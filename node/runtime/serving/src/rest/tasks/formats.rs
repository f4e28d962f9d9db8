//! The requests and responses of OpenAI's embeddings and transcriptions, of reranking as in Cohere, Jina and vLLM, and of Hugging
//! Face's Inference API.

use std::num::NonZeroUsize;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::request::shown;
use crate::{Failure, Fields, InferResponse, Kind, Predicted, Records, Task};

/// Most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2048;

/// The form of a response.
pub(super) enum Format {
    Embeddings {
        is_base64: bool,
    },
    /// `documents` is empty unless they are returned.
    Ranking {
        top_n: usize,
        documents: Vec<String>,
    },
    Batch,
    Single,
    PlainText,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Texts {
    One(String),
    Many(Vec<String>),
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Document {
    Plain(String),
    Object { text: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pair {
    text: String,
    text_pair: String,
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Inputs {
    Texts(Texts),
    Pairs(Vec<Pair>),
    Pair(Pair),
    Similarity {
        source_sentence: String,
        sentences: Vec<String>,
    },
}

/// Moves the members of `parameters` to the top level, where Hugging Face's client puts them for some tasks.
pub(super) fn flatten(fields: &mut Fields) -> Result<(), Failure> {
    let parameters: Option<Map<String, Value>> = fields.take("parameters", "an object")?;
    for (name, value) in parameters.unwrap_or_default() {
        if fields.0.insert(name.clone(), value).is_some() {
            return Err(Failure::invalid(format_args!(
                "'{}' is given twice",
                shown(&name)
            )));
        }
    }
    // The model is chosen already. The others concern the accounts and caches of hosted services.
    fields
        .0
        .retain(|name, _| !["model", "user", "options"].contains(&name.as_str()));
    Ok(())
}

/// Takes the records and the form of the response out of a request.
pub(super) fn read(
    task: Task,
    fields: &mut Fields,
    file: Option<Bytes>,
) -> Result<(Records, Format), Failure> {
    fields.choose("stream", &["false"])?;
    Ok(match (task, file) {
        (Task::Embedding, _) => {
            let texts = match fields.require("input", "a string or a list of strings")? {
                Texts::One(text) => vec![text],
                Texts::Many(texts) => bounded("input", texts)?,
            };
            let is_base64 = fields.choose("encoding_format", &["float", "base64"])? == "base64";
            (Records::Texts(texts), Format::Embeddings { is_base64 })
        }
        (Task::Reranking, _) => {
            let documents: Vec<Document> =
                fields.require("documents", "a list of strings, or of objects with only 'text'")?;
            let text = |(Document::Plain(text) | Document::Object { text }): Document| text;
            let passages = bounded("documents", documents.into_iter().map(text).collect())?;
            // As in vLLM, 0 means all.
            let top_n = fields
                .take("top_n", "a whole number of at least 0")?
                .and_then(NonZeroUsize::new)
                .map_or(usize::MAX, usize::from);
            let documents = match fields.take("return_documents", "true or false")? {
                Some(false) => Vec::new(),
                _ => passages.clone(),
            };
            (
                Records::Query(fields.require("query", "a string")?, passages),
                Format::Ranking { top_n, documents },
            )
        }
        (Task::Transcription, None) => {
            return Err(Failure::invalid(
                "'file' is missing; it must be a WAV, FLAC or MP3 file",
            ));
        }
        (Task::Transcription, Some(file)) => {
            fields.choose("temperature", &["0", "0.0"])?;
            match fields.choose("response_format", &["json", "text"])? {
                "text" => (Records::File(file), Format::PlainText),
                _ => (Records::File(file), Format::Single),
            }
        }
        (Task::Inference, Some(file)) => (Records::File(file), Format::Single),
        (Task::Rows, _) => return Err(Failure::invalid("send rows to /invocations")),
        (Task::Inference, None) => {
            fields.choose("encoding_format", &["float"])?;
            let expected = "a string, an object with 'text' and 'text_pair', a list of either, or an object with 'source_sentence' and 'sentences'";
            let pairs = |pairs: Vec<Pair>| {
                Records::Pairs(
                    pairs
                        .into_iter()
                        .map(|pair| [pair.text, pair.text_pair])
                        .collect(),
                )
            };
            match fields.require("inputs", expected)? {
                Inputs::Texts(Texts::One(text)) => (Records::TextOrFile(text), Format::Single),
                Inputs::Texts(Texts::Many(texts)) => {
                    (Records::Texts(bounded("inputs", texts)?), Format::Batch)
                }
                Inputs::Pair(pair) => (pairs(vec![pair]), Format::Single),
                Inputs::Pairs(all) => (pairs(bounded("inputs", all)?), Format::Batch),
                Inputs::Similarity {
                    source_sentence,
                    sentences,
                } => (
                    Records::Query(source_sentence, bounded("sentences", sentences)?),
                    Format::Batch,
                ),
            }
        }
    })
}

fn bounded<T>(name: &str, items: Vec<T>) -> Result<Vec<T>, Failure> {
    match items.len() {
        1..=TEXTS_MAX => Ok(items),
        count => Err(Failure::invalid(format_args!(
            "'{name}' has {count} items; send 1 to {TEXTS_MAX} per request"
        ))),
    }
}

impl Format {
    /// The content type and the body.
    pub(super) fn write(
        self,
        predictions: Vec<Predicted>,
        response: &InferResponse,
    ) -> Result<(&'static str, String), Failure> {
        let model = json!(response.model);
        // Runners do not report tokens, but typed clients require the field.
        let usage = json!({ "prompt_tokens": 0, "total_tokens": 0 });
        let body = match (self, predictions.as_slice()) {
            (Self::PlainText, [Predicted::Transcript { text }]) => {
                return Ok(("text/plain; charset=utf-8", format!("{text}\n")));
            }
            (Self::Embeddings { is_base64 }, all) => {
                // In a `Value`, each number would take eight times the memory and twice the digits.
                let item = |(index, prediction): (usize, &Predicted)| {
                    let embedding = match prediction {
                        Predicted::Vector(vector) if is_base64 => to_json(&BASE64_STANDARD.encode(
                            Vec::from_iter(vector.iter().flat_map(|number| number.to_le_bytes())),
                        )),
                        other => to_json(other),
                    }?;
                    Ok(format!(
                        r#"{{"object":"embedding","index":{index},"embedding":{embedding}}}"#
                    ))
                };
                let data = all
                    .iter()
                    .enumerate()
                    .map(item)
                    .collect::<Result<Vec<_>, Failure>>()?
                    .join(",");
                format!(r#"{{"object":"list","model":{model},"usage":{usage},"data":[{data}]}}"#)
            }
            (Self::Ranking { top_n, documents }, all) => {
                let mut ranked = Vec::from_iter(scores(all).into_iter().enumerate());
                ranked.sort_by(|one, other| other.1.total_cmp(&one.1));
                let results = Vec::from_iter(ranked.into_iter().take(top_n).map(|(index, score)| {
                    match documents.get(index) {
                        Some(text) => {
                            json!({ "index": index, "relevance_score": score, "document": { "text": text } })
                        }
                        None => json!({ "index": index, "relevance_score": score }),
                    }
                }));
                json!({ "id": response.id, "model": model, "usage": usage, "results": results }).to_string()
            }
            (Self::Single, [one]) if !matches!(one, Predicted::Labels(_)) => to_json(one)?,
            _ => to_json(&predictions)?,
        };
        Ok(("application/json", body))
    }
}

/// The relevance of each passage, in the order of the request.
pub(super) fn scores(predictions: &[Predicted]) -> Vec<f64> {
    let score = |prediction: &Predicted| match prediction {
        Predicted::Score(score) => Some(*score),
        _ => None,
    };
    predictions.iter().filter_map(score).collect()
}

fn to_json(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| Failure::new(Kind::Internal, error.to_string()))
}
