//! Requests to a language model: texts that come alone, and those of clients.
//!
//! A chat template is a program of the release's author, which can read the clock. So it is run once, on a placeholder, and every
//! text is put between the same two strings: the template never sees a record.

use std::time::Duration;

use bytes::Bytes;
use fieldmark_tensors::Tensor;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::admission::{Admission, count_tokens};
use super::events::Reading;
use super::generation::Generation;
use super::server::{Server, Trouble};
use super::{Answers, Endpoint, LanguageRelease, Listener};
use crate::FailureCode;
use crate::status::SharedStatus;

/// Stands for the text in the template.
pub(super) const PLACEHOLDER: &str = "fieldmark7f3a9c1e";

/// Tokens of free text that a model is timed on. It is scored by exact match, so a correct response is short.
pub(crate) const TIMED_TOKENS: u32 = 64;

/// What stands before a text and after it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prompt {
    before: String,
    after: String,
}

impl Prompt {
    /// Has the model's template write a conversation of one question, to be answered without reasoning first.
    pub(crate) async fn of(server: &Server, answers: &Answers) -> Result<Self, Trouble> {
        let Answers::Text {
            instruction, labels, ..
        } = answers
        else {
            return Ok(Self::default());
        };
        let told = Some(system_prompt(instruction, labels)).filter(|told| !told.is_empty());
        let told = told.map(|told| json!({ "role": "system", "content": told }));
        let messages: Vec<Value> = (told.into_iter())
            .chain([json!({ "role": "user", "content": PLACEHOLDER })])
            .collect();
        let body = json!({ "messages": messages, "chat_template_kwargs": { "enable_thinking": false } });
        let written = server
            .post("/apply-template", body.to_string().into())
            .await?
            .whole()
            .await?;
        let written: Value = serde_json::from_slice(&written).unwrap_or_default();
        let written = written.get("prompt").and_then(Value::as_str).unwrap_or_default();
        let (before, after) = written.split_once(PLACEHOLDER).ok_or_else(|| {
            let message = "its chat template omits the user message".to_owned();
            Trouble::Refused(FailureCode::Artifact, message)
        })?;
        Ok(Self {
            before: before.to_owned(),
            after: after.to_owned(),
        })
    }
}

/// A server, and what is needed to ask it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asking<'a> {
    pub(crate) server: &'a Server,
    /// None where requests share no context: for a private record, and for an embedding model.
    pub(crate) admission: Option<&'a Admission>,
    pub(crate) prompt: &'a Prompt,
    pub(crate) release: &'a LanguageRelease,
    /// The name of the one output.
    pub(crate) output: &'a str,
    /// Longest time for one text, or one request of a client.
    pub(crate) time_max: Duration,
    pub(crate) status: &'a SharedStatus,
    /// Whether it is being timed, so that free text must not end early.
    pub(crate) is_timed: bool,
}

#[derive(Debug, Deserialize)]
struct Vectors {
    data: [Vector; 1],
}

#[derive(Debug, Deserialize)]
struct Vector {
    embedding: Vec<f32>,
}

impl Asking<'_> {
    /// The output for the texts of `inputs`; for a client the text that it got, if any.
    pub(crate) async fn ask(
        self,
        inputs: &[Tensor],
        listener: Option<Listener>,
    ) -> Result<Vec<Tensor>, Trouble> {
        let pieces = match listener {
            Some(Listener::Client {
                endpoint,
                body,
                answer,
            }) => {
                return self.in_time(self.pass_on(endpoint, body, answer)).await;
            }
            Some(Listener::Text(pieces)) => Some(pieces),
            None => None,
        };
        let texts = texts(inputs)?;
        let (rows, at_once) = (
            count(texts.len()),
            usize::try_from(self.release.slots).unwrap_or(1),
        );
        // In turn for a listener, whose pieces would mix.
        let at_once = if pieces.is_some() { 1 } else { at_once.max(1) };
        let texts = stream::iter(texts);
        let Answers::Text {
            labels, tokens_max, ..
        } = &self.release.answers
        else {
            let vectors = texts.map(|text| self.in_time(self.embed(text))).buffered(at_once);
            let vectors: Vec<Vec<f32>> = vectors.try_collect().await?;
            let shape = [rows, count(vectors.first().map_or(0, Vec::len))];
            let tensor = Tensor::fp32(self.output, shape, &vectors.concat());
            return match tensor.check() {
                Ok(()) => Ok(vec![tensor]),
                Err(_) => Err(Trouble::Nonsense("its embeddings differ in length".to_owned())),
            };
        };
        let is_forced = self.is_timed && labels.is_empty();
        let tokens = if is_forced {
            TIMED_TOKENS.min(*tokens_max)
        } else {
            *tokens_max
        };
        // A label has at most one token per byte, and one that ends it.
        let longest = labels.iter().map(|label| label.len() + 1).max();
        let tokens = longest
            .and_then(|longest| u32::try_from(longest).ok())
            .map_or(tokens, |longest| longest.min(tokens));
        let settings = json!({
            "ignore_eos": is_forced, "grammar": grammar(labels), "stream": true,
            // The same text gets the same answer, whatever was asked before.
            "temperature": 0, "seed": 0, "cache_prompt": false,
        });
        let write = |text| self.in_time(self.write(text, tokens, settings.clone(), pieces.as_ref()));
        let answers: Vec<String> = texts.map(write).buffered(at_once).try_collect().await?;
        Ok(vec![Tensor::texts(self.output, [rows], answers)])
    }

    async fn in_time<T>(self, work: impl Future<Output = Result<T, Trouble>>) -> Result<T, Trouble> {
        timeout(self.time_max, work)
            .await
            .unwrap_or(Err(Trouble::TimedOut))
    }

    async fn write(
        self,
        text: String,
        mut limit: u32,
        mut settings: Value,
        pieces: Option<&mpsc::Sender<String>>,
    ) -> Result<String, Trouble> {
        let Prompt { before, after } = self.prompt;
        let prompt = Value::from(format!("{before}{text}{after}"));
        let mut reservation = None;
        if let Some(admission) = self.admission {
            let demand = admission.demand(vec![count_tokens(self.server, &prompt).await?], 1)?;
            limit = limit.min(demand.room);
            reservation = Some((admission, demand.tokens(limit)));
        }
        if let Some(settings) = settings.as_object_mut() {
            settings.extend([
                ("prompt".to_owned(), prompt),
                ("n_predict".to_owned(), limit.into()),
            ]);
        }
        let (path, body) = ("/completion", settings.to_string().into());
        let reply = match reservation {
            Some((admission, tokens)) => admission.post(self.server, path, body, tokens).await?,
            None => self.server.post(path, body).await?,
        };
        let (mut reading, mut sent) = (Reading::new(reply, self.status), 0);
        while reading.next().await?.is_some() {
            let Some(pieces) = pieces else { continue };
            // White space is held back until something follows it.
            let piece = reading.text.trim().get(sent..).unwrap_or_default();
            sent += piece.len();
            if !piece.is_empty() && pieces.send(piece.to_owned()).await.is_err() {
                return Err(disconnected());
            }
        }
        Ok(reading.text.trim().to_owned())
    }

    async fn embed(self, text: String) -> Result<Vec<f32>, Trouble> {
        let body = json!({ "input": text }).to_string().into();
        let reply = self.server.post(Endpoint::Embeddings.path(), body).await?;
        let answer = Reading::new(reply, self.status).next().await?;
        let Vectors { data: [vector] } = serde_json::from_slice(&answer.unwrap_or_default())
            .map_err(|_| Trouble::Nonsense("it returned no embedding for a text".to_owned()))?;
        Ok(vector.embedding)
    }

    async fn pass_on(
        self,
        endpoint: Endpoint,
        body: Bytes,
        answer: mpsc::Sender<Bytes>,
    ) -> Result<Vec<Tensor>, Trouble> {
        let refused = |message: &str| Trouble::Refused(FailureCode::Input, message.to_owned());
        if endpoint == Endpoint::Embeddings {
            // A model that generates text computes embeddings in the same context. A token has at least one byte.
            let tokens = u32::try_from(body.len()).unwrap_or(u32::MAX);
            let reply = match self.admission {
                Some(admission) => admission.post(self.server, endpoint.path(), body, tokens).await?,
                None => self.server.post(endpoint.path(), body).await?,
            };
            let whole = Reading::new(reply, self.status).next().await?;
            answer
                .send(whole.unwrap_or_default())
                .await
                .map_err(|_| disconnected())?;
            return Ok(Vec::new());
        }
        let generation = Generation {
            server: self.server,
            admission: self
                .admission
                .ok_or_else(|| refused("it does not generate text; use /v1/embeddings"))?,
            status: self.status,
            endpoint,
            body,
            client: answer,
        };
        let text = Box::pin(generation.run()).await?;
        Ok(vec![Tensor::texts(self.output, [1], [text.trim()])])
    }
}

/// The system message for plain texts; empty for none.
pub(crate) fn system_prompt(instruction: &str, labels: &[String]) -> String {
    let choice = format!(
        "Answer with one of these labels and nothing else: {}",
        labels.join(", ")
    );
    let parts = [instruction.trim(), if labels.is_empty() { "" } else { &choice }];
    parts.join("\n\n").trim().to_owned()
}

pub(super) fn disconnected() -> Trouble {
    Trouble::Refused(FailureCode::Input, "the client disconnected".to_owned())
}

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn texts(inputs: &[Tensor]) -> Result<Vec<String>, Trouble> {
    let texts = inputs.iter().flat_map(Tensor::text_elements);
    let text = |(bytes, number): (&Bytes, usize)| {
        String::from_utf8(bytes.to_vec())
            .map_err(|_| Trouble::Refused(FailureCode::Input, format!("text {number} is not valid UTF-8")))
    };
    texts.zip(1..).map(text).collect()
}

/// What lets a model write one of these labels and nothing else, in llama.cpp's GBNF; empty for none.
fn grammar(labels: &[String]) -> String {
    let quoted = |label: &String| {
        let escaped = label.chars().map(|c| match c {
            c if c.is_ascii_alphanumeric() || c == ' ' => c.to_string(),
            c => format!("\\U{:08X}", u32::from(c)),
        });
        format!("\"{}\"", escaped.collect::<String>())
    };
    match labels {
        [] => String::new(),
        _ => format!(
            "root ::= {}",
            labels.iter().map(quoted).collect::<Vec<_>>().join(" | ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_stay_text_in_a_grammar() {
        let labels = ["no refund", "\"|ä"].map(String::from);
        let expected = r#"root ::= "no refund" | "\U00000022\U0000007C\U000000E4""#;
        assert_eq!((grammar(&labels).as_str(), grammar(&[]).as_str()), (expected, ""));
    }
}
