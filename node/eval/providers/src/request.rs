//! The body of a request, for each engine.
//!
//! Engines and models have defaults that change short responses, above all penalties for repeating tokens of the prompt. They are
//! switched off wherever the engine has a parameter for it. Ollama's OpenAI API lacks some, so its native API is used.

use std::collections::BTreeSet;

use fieldmark_prompts::Question;
use serde_json::{Map, Value, json};

use crate::listing::Served;
use crate::server::Engine;

/// Most log-probabilities per token that servers return.
const LIKELY_MAX: u32 = 20;
/// Seeds are below this on every engine.
const SEED_END: u64 = 1 << 31;

/// Names of parameters that a model refuses.
pub(crate) type Refused = BTreeSet<&'static str>;

impl Served {
    /// A request to Ollama's `/api/chat`. Without `context`, the server's own setting applies.
    pub(crate) fn ollama_body(&self, question: &Question, context: Option<u32>) -> Value {
        let mut options = sampling(question);
        options.extend(no_penalties("repeat_penalty"));
        options.extend(
            question
                .parameters
                .max_tokens
                .map(|most| field("num_predict", most)),
        );
        options.extend(context.map(|context| field("num_ctx", context)));
        let mut body = self.conversation(question);
        // By default Ollama drops the start of a prompt that is too long, and responds to the rest.
        body.extend([
            field("truncate", false),
            field("shift", false),
            field("options", options),
        ]);
        body.extend(question.schema.clone().map(|schema| field("format", schema)));
        body.into()
    }

    /// A request to `/chat/completions` for at most `limit` tokens, without the `refused` parameters.
    pub(crate) fn openai_body(&self, question: &Question, limit: Option<u32>, refused: &Refused) -> Value {
        let mut body = self.openai_fields(question, limit, refused);
        body.retain(|name, _| !refused.contains(name.as_str()));
        body.into()
    }

    /// The parameters of a question that are not sent, because this model refused them.
    pub(crate) fn omitted(&self, question: &Question) -> Vec<&'static str> {
        let refused = self.learned().refused;
        if refused.is_empty() {
            return Vec::new();
        }
        let wanted = self.openai_fields(question, question.parameters.max_tokens, &refused);
        refused
            .into_iter()
            .filter(|name| wanted.contains_key(*name))
            .collect()
    }

    fn openai_fields(
        &self,
        question: &Question,
        limit: Option<u32>,
        refused: &Refused,
    ) -> Map<String, Value> {
        let mut body = self.conversation(question);
        body.extend(sampling(question));
        match self.server.engine {
            // A recorded request gets the penalties that it got in production.
            engine if engine != Engine::Other && !question.recorded.is_empty() => {}
            Engine::LlamaCpp | Engine::Own | Engine::LmStudio | Engine::Ollama => {
                body.extend(no_penalties("repeat_penalty"));
            }
            Engine::Vllm | Engine::OwnTransformers => body.extend(no_penalties("repetition_penalty")),
            // Several services refuse a seed, and greedy decoding does not need one.
            Engine::Other if question.parameters.temperature <= 0.0 && !refused.contains("temperature") => {
                body.remove("seed");
            }
            Engine::Other => {}
        }
        let name = match refused.contains("max_tokens") {
            true => "max_completion_tokens",
            false => "max_tokens",
        };
        body.extend(limit.map(|most| field(name, most)));
        if let Some(schema) = &question.schema {
            let schema = json!({ "name": "answer", "strict": true, "schema": schema });
            let format = json!({ "type": "json_schema", "json_schema": schema });
            body.extend([field("response_format", format)]);
        }
        body
    }

    /// The top-level fields that both APIs share.
    fn conversation(&self, question: &Question) -> Map<String, Value> {
        let mut body = Map::from_iter([
            field("model", self.model.name.as_str()),
            field("messages", json!(question.messages)),
            field("stream", false),
        ]);
        if question.wants_likely {
            body.extend([field("logprobs", true), field("top_logprobs", LIKELY_MAX)]);
        }
        body
    }
}

/// The sampling parameters that have the same name on all engines.
fn sampling(question: &Question) -> Map<String, Value> {
    let parameters = &question.parameters;
    let seed = parameters.seed.wrapping_add(u64::from(question.repetition)) % SEED_END;
    let mut fields = Map::from_iter([field("temperature", parameters.temperature), field("seed", seed)]);
    fields.extend(parameters.top_p.map(|top_p| field("top_p", top_p)));
    if !parameters.stop.is_empty() {
        fields.extend([field("stop", parameters.stop.clone())]);
    }
    fields
}

/// `repetition` is the engine's name for its repetition penalty.
fn no_penalties(repetition: &str) -> [(String, Value); 3] {
    [
        field(repetition, 1),
        field("presence_penalty", 0),
        field("frequency_penalty", 0),
    ]
}

fn field(name: &str, value: impl Into<Value>) -> (String, Value) {
    (name.to_owned(), value.into())
}
