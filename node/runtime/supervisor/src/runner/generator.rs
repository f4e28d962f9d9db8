//! Text generators of the runtime `transformers`, which accept the same requests as a GGUF model's server, one at a time.
//!
//! The adapter (`bootstrap/generation.py`) returns one token per exchange. A response is therefore streamed over ordinary frames,
//! and ends when its caller stops fetching it. A private record is a single exchange with a fork.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use fieldmark_tensors::{PARAMETERS, Tensor};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Runner, to_the_end, unless_killed};
use crate::language::asking::{TIMED_TOKENS, system_prompt};
use crate::{Endpoint, FailureCode, InferError, Listener};
use fieldmark_protocol::manifest::{ANSWER_TOKENS, Language};
use fieldmark_protocol::runtime::GENERATED_OUTPUT;

/// How a text generator is run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Generator {
    name: String,
    system: String,
    labels: Vec<String>,
    context: u32,
    tokens_max: u32,
    /// Replaces `tokens_max` for private records, each of which is allowed the time of the longest response.
    #[serde(skip)]
    private_tokens_max: u32,
    /// Tokens that are added to the sample while the model is timed for private records.
    pub trial_tokens: u32,
}

/// What the adapter returns after each token.
#[derive(Deserialize)]
struct Step {
    /// For the listener; may be empty.
    data: String,
    prompt_tokens: u32,
    /// The whole response, in the last step.
    text: Option<String>,
}

impl Generator {
    /// The keys of `generation_config.json` that apply. Others select beam search, caches or other decoding code.
    pub const CONFIG_KEYS: &str = "bos_token_id eos_token_id pad_token_id decoder_start_token_id forced_bos_token_id do_sample \
        temperature top_k top_p min_p typical_p repetition_penalty no_repeat_ngram_size encoder_no_repeat_ngram_size min_length \
        min_new_tokens bad_words_ids suppress_tokens begin_suppress_tokens stop_strings";

    /// The generator `name`, whose prompt and response together have at most `context` tokens.
    #[must_use]
    pub fn new(name: String, language: &Language, labels: &[String], context: u32) -> Self {
        Self {
            name,
            system: system_prompt(&language.instruction, labels),
            labels: labels.to_vec(),
            context,
            tokens_max: language.answer_tokens_max.unwrap_or(ANSWER_TOKENS),
            private_tokens_max: language.answer_tokens_max.unwrap_or(TIMED_TOKENS),
            trial_tokens: 0,
        }
    }

    /// Prepares it for private records, and makes the samples the requests on which it is timed.
    pub(super) fn make_private(&mut self, sample: &mut Vec<Tensor>, smaller: &mut [(u32, Vec<Tensor>)]) {
        self.tokens_max = self.private_tokens_max;
        sample.push(self.order("trial"));
        for (class, sample) in smaller {
            let shorter = Self {
                trial_tokens: self.trial_tokens.min(*class),
                ..self.clone()
            };
            sample.push(shorter.order("trial"));
        }
    }

    /// The input that tells the adapter what to do with the texts.
    pub(super) fn order(&self, action: &str) -> Tensor {
        let keys = Vec::from_iter(Self::CONFIG_KEYS.split(' '));
        parameters(&json!({ "action": action, "settings": self, "config_keys": keys }))
    }
}

impl Runner {
    /// The responses to the texts of `inputs`, or to the request of a client.
    pub(super) async fn generate(
        &self,
        generator: &Generator,
        inputs: &[Tensor],
        listener: Option<Listener>,
    ) -> Result<Vec<Tensor>, InferError> {
        let refused = |message| Err(self.rejected(FailureCode::Input, message));
        if inputs.iter().any(|input| input.name == PARAMETERS) {
            return refused("a plain text takes no parameters; use /v1/chat/completions or /v1/completions");
        }
        let (action, texts): (_, Vec<Bytes>) = match &listener {
            Some(Listener::Client { endpoint, body, .. }) => match endpoint {
                Endpoint::Chat => ("chat", vec![body.clone()]),
                Endpoint::Completions => ("completion", vec![body.clone()]),
                Endpoint::Embeddings => return refused("it computes no embeddings; use an embedding model"),
            },
            _ => (
                "text",
                inputs.iter().flat_map(Tensor::text_elements).cloned().collect(),
            ),
        };
        let mut responses = Vec::with_capacity(texts.len());
        for text in texts {
            let Ok(text) = std::str::from_utf8(&text) else {
                return refused("a text is not valid UTF-8");
            };
            let request = vec![Tensor::texts("text", [1], [text]), generator.order(action)];
            responses.push(self.fetch(request, listener.as_ref()).await?);
        }
        let rows = i64::try_from(responses.len()).unwrap_or(i64::MAX);
        Ok(vec![Tensor::texts(GENERATED_OUTPUT, [rows], responses)])
    }

    /// Starts one response, and holds the worker until its last token.
    async fn fetch(&self, request: Vec<Tensor>, listener: Option<&Listener>) -> Result<String, InferError> {
        let (mut worker, mut first) = (self.turn().await, Some(request));
        let (started, after) = (Instant::now(), self.status().limits.request_timeout);
        let next = || {
            vec![
                Tensor::texts("text", [1], [""]),
                parameters(&json!({ "action": "next" })),
            ]
        };
        while started.elapsed() < after {
            let (is_first, inputs) = (first.is_some(), first.take().unwrap_or_else(next));
            let alive = Arc::clone(&self.alive);
            let result;
            (result, worker) =
                to_the_end(async move { (unless_killed(&alive, worker.infer(inputs)).await, worker) }).await;
            let outputs = result.ok_or_else(|| self.stopped())??.outputs;
            let step = outputs
                .first()
                .and_then(|output| serde_json::from_slice(output.text_elements().first()?).ok());
            let step: Step =
                step.ok_or_else(|| self.rejected(FailureCode::Output, "it sent a malformed token"))?;
            self.shared_status.update(|status| {
                status.tokens_written += 1;
                match is_first {
                    true => status.tokens_read += u64::from(step.prompt_tokens),
                    // The worker counts every exchange as a request.
                    false => status.requests -= 1,
                }
            });
            let is_delivered = match listener.filter(|_| !step.data.is_empty()) {
                Some(Listener::Text(pieces)) => pieces.send(step.data).await.is_ok(),
                Some(Listener::Client { answer, .. }) => answer.send(step.data.into()).await.is_ok(),
                None => true,
            };
            if !is_delivered {
                return Err(self.rejected(FailureCode::Input, "the client disconnected"));
            }
            if let Some(text) = step.text {
                return Ok(text);
            }
        }
        let name = self.status().name;
        Err(InferError::TooSlow { name, after })
    }

    fn rejected(&self, code: FailureCode, message: &str) -> InferError {
        let (name, message) = (self.status().name, message.to_owned());
        InferError::Rejected { name, code, message }
    }
}

fn parameters(order: &Value) -> Tensor {
    Tensor::texts(PARAMETERS, [1], [order.to_string()])
}
