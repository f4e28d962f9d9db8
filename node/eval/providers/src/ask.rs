//! One question, in the words of each engine.
//!
//! Engines and models bring settings of their own that change short answers, above all a penalty for repeating what the question
//! names. Each engine has another word for switching it off; Ollama's OpenAI API has none, so that its own API is used.

use std::time::{Duration, Instant};

use fieldmark_prompts::{Question, Reply};
use serde_json::{Map, Value, json};

use crate::client::Response;
use crate::listing::Served;
use crate::reply;
use crate::server::{Engine, Server};

/// Most of the likeliest tokens that servers tell.
const LIKELY_MAX: u32 = 20;
/// Seeds are numbers below it on every engine.
const SEED_END: u64 = 1 << 31;

/// A question without an answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// The server has too much to do, or is not there at the moment.
    #[error("{reason}")]
    Busy {
        /// How long it wants to be left alone.
        wait: Option<Duration>,
        reason: String,
    },
    /// Something broke on the way; asking again may help.
    #[error("{0}")]
    Failed(String),
    /// The server does not answer this question, such as one that is too long.
    #[error("{0}")]
    Refused(String),
    /// The server will answer no question.
    #[error("{0}")]
    Useless(String),
}

impl Served {
    /// Asks one question and waits at most `longest` for all of the answer.
    ///
    /// # Errors
    /// [`AskError`]
    pub fn ask(&self, question: &Question, longest: Duration) -> Result<Reply, AskError> {
        let (path, body) = if self.server.engine == Engine::Ollama {
            ("api/chat".to_owned(), self.ollama(question))
        } else {
            let path = format!("{}chat/completions", self.server.prefix);
            (path, self.openai(question))
        };
        let mut body = self.server.accepted(body);
        let begun = Instant::now();
        let response = loop {
            let response = self.server.client.post(&path, &body, longest);
            let response = response.map_err(|error| broken(&error, longest))?;
            match refused(&response, &body) {
                Some(name) => body = self.server.refuses(name, body),
                None => break response,
            }
        };
        if !(200..300).contains(&response.status) {
            let reason = response.reason();
            return Err(match response.status {
                408 | 425 | 429 | 503 => AskError::Busy {
                    wait: response.wait,
                    reason,
                },
                500.. => AskError::Failed(reason),
                400 | 413 | 422 => AskError::Refused(reason),
                _ => AskError::Useless(reason),
            });
        }
        let reply = reply::read(&response.text, &self.model.name)?;
        let seconds = begun.elapsed().as_secs_f64();
        Ok(Reply { seconds, ..reply })
    }

    fn ollama(&self, question: &Question) -> Value {
        let parameters = &question.parameters;
        let mut options = settings(question);
        options.insert("repeat_penalty".to_owned(), json!(1));
        if let Some(most) = parameters.max_tokens {
            options.insert("num_predict".to_owned(), json!(most));
        }
        let mut body = json!({
            "model": self.model.name, "messages": question.messages, "stream": false, "options": options,
            // Else it drops the start of what is too long, and answers the rest.
            "truncate": false, "shift": false,
        });
        if let Some(schema) = &question.schema {
            set(&mut body, "format", schema.clone());
        }
        if question.wants_likely {
            set(&mut body, "logprobs", json!(true));
            set(&mut body, "top_logprobs", json!(LIKELY_MAX));
        }
        body
    }

    fn openai(&self, question: &Question) -> Value {
        let mut body = Value::Object(settings(question));
        set(&mut body, "model", json!(self.model.name));
        set(&mut body, "messages", json!(question.messages));
        set(&mut body, "stream", json!(false));
        match self.server.engine {
            Engine::LlamaCpp | Engine::Own | Engine::LmStudio => set(&mut body, "repeat_penalty", json!(1)),
            Engine::Vllm => set(&mut body, "repetition_penalty", json!(1)),
            // Others may refuse what OpenAI's API does not have.
            Engine::Ollama | Engine::Other => {}
        }
        if let Some(most) = question.parameters.max_tokens {
            set(&mut body, "max_tokens", json!(most));
        }
        if let Some(schema) = &question.schema {
            let schema = json!({ "name": "answer", "strict": true, "schema": schema });
            set(
                &mut body,
                "response_format",
                json!({ "type": "json_schema", "json_schema": schema }),
            );
        }
        if question.wants_likely {
            set(&mut body, "logprobs", json!(true));
            set(&mut body, "top_logprobs", json!(LIKELY_MAX));
        }
        body
    }
}

/// The parameter that a server names as the one it does not take: models that reason know no temperature, and count tokens in another.
fn refused(response: &Response, body: &Value) -> Option<String> {
    let told = (response.status == 400).then(|| serde_json::from_str::<Value>(&response.text).ok())??;
    let name = told.pointer("/error/param")?.as_str()?;
    let is_setting = !["model", "messages"].contains(&name) && body.get(name).is_some();
    let is_unsupported = told.pointer("/error/code")?.as_str()?.starts_with("unsupported");
    (is_setting && is_unsupported).then(|| name.to_owned())
}

impl Server {
    /// A question without the parameters that the server refused before.
    fn accepted(&self, mut body: Value) -> Value {
        let refused = self
            .refused
            .lock()
            .map(|refused| refused.clone())
            .unwrap_or_default();
        refused.iter().for_each(|name| leave_out(&mut body, name));
        body
    }

    /// Keeps in mind that a parameter is refused, and leaves it out.
    fn refuses(&self, name: String, mut body: Value) -> Value {
        leave_out(&mut body, &name);
        if let Ok(mut refused) = self.refused.lock() {
            refused.insert(name);
        }
        body
    }
}

/// Takes a parameter out of a question; the limit of tokens has a newer name.
fn leave_out(body: &mut Value, name: &str) {
    let value = body.as_object_mut().and_then(|body| body.remove(name));
    if let (Some(value), "max_tokens") = (value, name) {
        set(body, "max_completion_tokens", value);
    }
}

/// What all engines call the same.
fn settings(question: &Question) -> Map<String, Value> {
    let parameters = &question.parameters;
    let seed = parameters.seed.wrapping_add(u64::from(question.repetition)) % SEED_END;
    let mut settings = Map::new();
    settings.insert("temperature".to_owned(), json!(parameters.temperature));
    settings.insert("seed".to_owned(), json!(seed));
    if let Some(top_p) = parameters.top_p {
        settings.insert("top_p".to_owned(), json!(top_p));
    }
    if !parameters.stop.is_empty() {
        settings.insert("stop".to_owned(), json!(parameters.stop));
    }
    settings
}

fn set(body: &mut Value, name: &str, value: Value) {
    if let Value::Object(fields) = body {
        fields.insert(name.to_owned(), value);
    }
}

/// A request that got no answer.
fn broken(error: &ureq::Error, longest: Duration) -> AskError {
    use std::io::ErrorKind::{ConnectionRefused, NotFound};
    match error {
        ureq::Error::Timeout(ureq::Timeout::Global) => {
            AskError::Failed(format!("no response within {} seconds", longest.as_secs()))
        }
        ureq::Error::Io(error) if !matches!(error.kind(), ConnectionRefused | NotFound) => {
            AskError::Failed(format!("incomplete response ({error})"))
        }
        ureq::Error::Protocol(error) => AskError::Failed(format!("incomplete response ({error})")),
        // Nobody is there; a server that restarts comes back.
        _ => AskError::Busy {
            wait: None,
            reason: format!("no response ({error})"),
        },
    }
}
