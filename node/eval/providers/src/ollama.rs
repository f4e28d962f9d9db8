//! Requests to Ollama, the one engine whose context a request can enlarge.
//!
//! Its default is as small as 4,096 tokens. Another `num_ctx` reloads the model and needs more memory, so it is sent only after a prompt
//! or a response did not fit, and from then on with every request to that model. It never shrinks, and never exceeds the model's own
//! context length.

use std::time::Duration;

use fieldmark_prompts::{Question, Reply, Role};
use serde_json::Value;

use crate::ask::AskError;
use crate::listing::Served;
use crate::refusal::{self, Refusal};
use crate::server::text;

/// The smallest default context of any version, and the step in which the context grows.
const CONTEXT_STEP: u32 = 2_048;
/// Largest context for a model that does not state its context length.
const CONTEXT_MAX: u32 = 32_768;
/// Room that is made for a response without a token limit.
const UNLIMITED_TOKENS: u32 = 8_192;
/// Allowance for the chat template.
const TEMPLATE_TOKENS: u32 = 512;
/// Earlier versions ignore `truncate` and `shift`, and cut long prompts without an error.
const REPORTS_OVERFLOW_SINCE: [u32; 3] = [0, 12, 6];

impl Served {
    pub(crate) fn ask_ollama(&self, question: &Question, longest: Duration) -> Result<Reply, AskError> {
        let room = question.parameters.max_tokens.unwrap_or(UNLIMITED_TOKENS);
        let most = self.model.context.unwrap_or(CONTEXT_MAX);
        let bytes: usize = question
            .messages
            .iter()
            .map(|message| message.content.len())
            .sum();
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let mut context = self.learned().context;
        if self.cuts_prompts() {
            // A token has at least one byte.
            let needed = bytes.saturating_add(TEMPLATE_TOKENS).saturating_add(room);
            context = context.max((needed > CONTEXT_STEP.min(most)).then(|| rounded(needed).min(most)));
        }
        let mut smaller = None;
        loop {
            let body = self.ollama_body(question, context);
            let (response, seconds) = self.post("api/chat", &body.to_string(), longest)?;
            let result = self.reply(&response, seconds, question.parameters.max_tokens);
            let (prompt, used) = match (&result, smaller) {
                (Ok(reply), _) => {
                    self.check_prompt(question, reply, bytes, context)?;
                    self.learn(|learned| learned.context = learned.context.max(context));
                    let tokens = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
                    let prompt = reply.tokens_in.map_or(bytes / 3, tokens);
                    match reply.tokens_out.map(tokens) {
                        Some(output) if reply.is_cut && output < room => {
                            (prompt, prompt.saturating_add(output))
                        }
                        _ => return result,
                    }
                }
                _ if refusal::read(&response, &body) == Some(Refusal::Length) => (bytes / 3, CONTEXT_STEP),
                // The larger context does not fit into memory.
                (Err(AskError::Failed(_)), Some(smaller)) => return smaller,
                (Err(_), _) => return result,
            };
            let current = context.or_else(|| self.loaded_context()).unwrap_or(used);
            let larger = rounded(prompt.saturating_add(room).max(current.saturating_mul(2))).min(most);
            if larger <= current {
                return result;
            }
            (context, smaller) = (Some(larger), Some(result));
        }
    }

    /// Whether this version cuts long prompts without an error.
    fn cuts_prompts(&self) -> bool {
        let version = self.server.version.as_deref().unwrap_or_default();
        let numbers: Vec<u32> = version
            .split(['.', '-'])
            .map_while(|number| number.parse().ok())
            .collect();
        numbers.as_slice() < REPORTS_OVERFLOW_SINCE.as_slice()
    }

    /// Rejects the response of an old version if the prompt may have been cut. Such versions drop earlier turns, which leaves no trace,
    /// and cut the last turn to the context.
    fn check_prompt(
        &self,
        question: &Question,
        reply: &Reply,
        bytes: u32,
        context: Option<u32>,
    ) -> Result<(), AskError> {
        let Some(context) =
            context.filter(|context| bytes.saturating_add(TEMPLATE_TOKENS) > *context && self.cuts_prompts())
        else {
            return Ok(());
        };
        let turns = question
            .messages
            .iter()
            .filter(|message| message.role != Role::System);
        if turns.count() > 1 || reply.tokens_in.is_none_or(|tokens| tokens >= u64::from(context)) {
            return Err(AskError::Refused(format!(
                "the prompt may exceed the context of {context} tokens, and this version of Ollama cuts it without an error; \
                 upgrade to Ollama 0.12.6 or later"
            )));
        }
        Ok(())
    }

    /// The context with which the model is loaded.
    fn loaded_context(&self) -> Option<u32> {
        let running = self.server.look("api/ps")?;
        let is_this = |model: &&Value| text(model, "/name").as_ref() == Some(&self.model.name);
        let model = running.get("models")?.as_array()?.iter().find(is_this)?;
        u32::try_from(model.get("context_length")?.as_u64()?).ok()
    }
}

fn rounded(tokens: u32) -> u32 {
    tokens.checked_next_multiple_of(CONTEXT_STEP).unwrap_or(u32::MAX)
}
