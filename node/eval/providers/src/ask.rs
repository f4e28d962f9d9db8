//! One request, repeated without what the server refuses.
//!
//! What is learned from refusals applies to one model on one server, never to the server's other models.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use fieldmark_prompts::{Question, Reply};

use crate::client::Response;
use crate::listing::Served;
use crate::refusal::{self, Refusal};
use crate::reply;
use crate::request::Refused;
use crate::server::{Engine, KEY_HINT};

/// llama.cpp's error when concurrent requests have filled the context that they share.
const SHARED_CONTEXT_FULL: &str = "Context size has been exceeded";

/// What earlier requests have shown about a model.
#[derive(Debug, Clone, Default)]
pub(crate) struct Learned {
    pub(crate) refused: Refused,
    /// The `num_ctx` that Ollama needs.
    pub(crate) context: Option<u32>,
}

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
    /// Concurrent requests filled the context that they share; fewer at a time may fit.
    #[error("{0}")]
    Crowded(String),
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
        match self.server.engine {
            // A recorded request is in the form of OpenAI's API.
            Engine::Ollama if question.recorded.is_empty() => self.ask_ollama(question, longest),
            _ => self.ask_openai(question, longest),
        }
    }

    fn ask_openai(&self, question: &Question, longest: Duration) -> Result<Reply, AskError> {
        let path = format!("{}chat/completions", self.server.prefix);
        let mut refused = self.learned().refused;
        // vLLM refuses a limit that exceeds the context. Without a limit, servers generate until the context is full.
        let strict_context = self.model.context.filter(|_| self.server.engine == Engine::Vllm);
        let limit = question.parameters.max_tokens;
        let mut limit = limit.filter(|limit| strict_context.is_none_or(|context| *limit < context));
        // Each repetition removes a field from the body.
        loop {
            let body = self.openai_body(question, limit, &refused);
            let (response, seconds) = self.post(&path, &question.recorded.over(&body), longest)?;
            match refusal::read(&response, &body) {
                Some(Refusal::Parameter(name)) => refused.extend([name]),
                Some(Refusal::Length) if limit.is_some() && !self.is_llama_cpp() => limit = None,
                _ => {
                    let reply = self.reply(&response, seconds, limit)?;
                    self.learn(|learned| learned.refused.extend(refused));
                    return Ok(reply);
                }
            }
        }
    }

    /// The response to a request, and the seconds that it took.
    pub(crate) fn post(
        &self,
        path: &str,
        body: &str,
        longest: Duration,
    ) -> Result<(Response, f64), AskError> {
        let begun = Instant::now();
        let response = self.server.client.post(path, body, longest);
        let response = response.map_err(|error| broken(&error, longest))?;
        Ok((response, begun.elapsed().as_secs_f64()))
    }

    /// Reads the response to a request for at most `limit` tokens.
    pub(crate) fn reply(
        &self,
        response: &Response,
        seconds: f64,
        limit: Option<u32>,
    ) -> Result<Reply, AskError> {
        self.check_status(response)?;
        let reply = reply::read(&response.text, &self.model, limit)?;
        Ok(Reply { seconds, ..reply })
    }

    pub(crate) fn check_status(&self, response: &Response) -> Result<(), AskError> {
        if (200..300).contains(&response.status) {
            return Ok(());
        }
        let reason = response.reason();
        Err(match response.status {
            _ if self.is_llama_cpp() && reason.contains(SHARED_CONTEXT_FULL) => AskError::Crowded(reason),
            408 | 425 | 429 | 503 => AskError::Busy {
                wait: response.wait,
                reason,
            },
            500.. => AskError::Failed(reason),
            400 | 413 | 422 => AskError::Refused(reason),
            401 => AskError::Useless(format!("{reason}; {KEY_HINT}")),
            _ => AskError::Useless(reason),
        })
    }

    /// llama.cpp accepts any token limit, and its concurrent requests may share one context.
    fn is_llama_cpp(&self) -> bool {
        matches!(self.server.engine, Engine::LlamaCpp | Engine::Own)
    }

    pub(crate) fn learned(&self) -> Learned {
        let models = self.server.learned.lock().unwrap_or_else(PoisonError::into_inner);
        models.get(&self.model.name).cloned().unwrap_or_default()
    }

    pub(crate) fn learn(&self, update: impl FnOnce(&mut Learned)) {
        let mut models = self.server.learned.lock().unwrap_or_else(PoisonError::into_inner);
        update(models.entry(self.model.name.clone()).or_default());
    }
}

/// A request that got no answer.
pub(crate) fn broken(error: &ureq::Error, longest: Duration) -> AskError {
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
