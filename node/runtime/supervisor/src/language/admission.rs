//! Admission by tokens. All slots of a server share one context, and when it overflows the server fails every running request.
//!
//! So a request first reserves its prompt and the tokens that it may generate, and the server is given that limit. Reservations
//! are granted in order of arrival, so a large one does not starve, and last until the server has stopped working on the request.

use std::sync::Arc;

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::LanguageRelease;
use super::server::{Reply, Server, Trouble};
use crate::FailureCode;

/// The server's message when its context overflows.
const OVERFLOW: &str = "Context size has been exceeded";
/// The shortest completion request.
const SHORTEST: &[u8] = br#"{"prompt":".","n_predict":0}"#;

/// The context of one server.
#[derive(Debug)]
pub(crate) struct Admission {
    /// One permit per token.
    free: Arc<Semaphore>,
    context: u32,
    slots: u32,
}

/// The size of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Demand {
    /// Tokens of the prompts that can be in the context together.
    pub(super) prompt: u32,
    /// Responses that can be generated together; at least 1.
    pub(super) sequences: u32,
    /// Tokens that each response can have before the context is full; at least 1.
    pub(super) room: u32,
    /// Responses to each prompt; at least 1.
    pub(super) choices: u32,
}

#[derive(Deserialize)]
struct Tokenized {
    tokens: Vec<IgnoredAny>,
}

impl Demand {
    /// The reservation for responses of at most `limit` tokens.
    pub(super) fn tokens(self, limit: u32) -> u32 {
        self.prompt + self.sequences * limit.clamp(1, self.room)
    }
}

impl Admission {
    pub(crate) fn new(release: &LanguageRelease) -> Self {
        Self::of(release.context, release.slots)
    }

    fn of(context: u32, slots: u32) -> Self {
        Self {
            free: Arc::new(Semaphore::new(context as usize)),
            context,
            slots: slots.max(1),
        }
    }

    /// The size of a request for `choices` responses to each of some prompts, given by their tokens. Fails if it can never fit.
    pub(super) fn demand(&self, mut prompts: Vec<u32>, choices: u32) -> Result<Demand, Trouble> {
        // The choices of a prompt share its tokens. The server defers prompts for which it has no slots.
        let choices = choices.clamp(1, self.slots);
        prompts.sort_unstable_by(|a, b| b.cmp(a));
        prompts.truncate(self.slots as usize);
        let count = u32::try_from(prompts.len().max(1)).unwrap_or(u32::MAX);
        let sequences = count.saturating_mul(choices).min(self.slots);
        let prompt = prompts.into_iter().fold(0, u32::saturating_add);
        let room = self.context.saturating_sub(prompt) / sequences;
        if room == 0 {
            let fix = match count {
                1 => "shorten it",
                _ => "send fewer prompts per request",
            };
            let message = format!(
                "the request ({prompt} tokens) exceeds the available context size ({} tokens, including the response); {fix}, \
                 or increase --context or context in config.toml",
                self.context
            );
            return Err(Trouble::Refused(FailureCode::Input, message));
        }
        Ok(Demand {
            prompt,
            sequences,
            room,
            choices,
        })
    }

    /// The first limit of a response of unknown length: what is left of one slot's share, and at least half of a share.
    pub(super) fn first_limit(&self, demand: Demand) -> u32 {
        let share = self.context / self.slots;
        let left = share.saturating_sub(demand.prompt);
        left.max(share / 2).clamp(1, demand.room)
    }

    /// Waits until `tokens` are free, and posts the request.
    pub(super) async fn post<'a>(
        &self,
        server: &'a Server,
        path: &str,
        body: Bytes,
        tokens: u32,
    ) -> Result<Reply<'a>, Trouble> {
        let reserved = self.reserve(tokens).await?;
        match server.post_reserved(path, body.clone(), Some(reserved)).await {
            // A slot keeps its previous prompt until it starts on the next one, which no reservation covers.
            Err(Trouble::Refused(_, why)) if why.starts_with(OVERFLOW) => {
                self.post_alone(server, path, body).await
            }
            outcome => outcome,
        }
    }

    /// Waits until the whole context is free, empties the slots, and posts the request.
    ///
    /// A request for several choices needs this. Its additional slots keep their previous prompts until its own has been
    /// processed. If the server then has to split a batch, it copies an incomplete prompt to them and fails every running request.
    pub(super) async fn post_alone<'a>(
        &self,
        server: &'a Server,
        path: &str,
        body: Bytes,
    ) -> Result<Reply<'a>, Trouble> {
        let reserved = self.reserve(self.context).await?;
        // Starting any completion moves the prompts of idle slots to the server's cache. An embedding model rejects it.
        match server.post("/completion", Bytes::from_static(SHORTEST)).await {
            Ok(mut reply) => drop(reply.whole().await?),
            Err(Trouble::Refused(..)) => {}
            Err(trouble) => return Err(trouble),
        }
        server.post_reserved(path, body, Some(reserved)).await
    }

    async fn reserve(&self, tokens: u32) -> Result<OwnedSemaphorePermit, Trouble> {
        let reserved = Arc::clone(&self.free).acquire_many_owned(tokens.min(self.context));
        reserved.await.map_err(|_| Trouble::Broken)
    }
}

/// The tokens of a prompt: a text, or an array of texts and token ids. The server rejects anything else by itself.
pub(super) async fn count_tokens(server: &Server, prompt: &Value) -> Result<u32, Trouble> {
    let prompt = prompt.get("prompt_string").unwrap_or(prompt);
    if !prompt.is_string() && !prompt.is_array() {
        return Ok(0);
    }
    let body = json!({ "content": prompt, "add_special": true, "parse_special": true });
    let mut reply = server.post("/tokenize", body.to_string().into()).await?;
    let Tokenized { tokens } = serde_json::from_slice(&reply.whole().await?)
        .map_err(|_| Trouble::Nonsense("its server did not tokenize the prompt".to_owned()))?;
    Ok(u32::try_from(tokens.len()).unwrap_or(u32::MAX))
}

/// The tokens of each prompt of a `prompt` or `input` field. An array with a token id in it is one prompt.
pub(super) async fn count_each(server: &Server, field: &Value) -> Result<Vec<u32>, Trouble> {
    let prompts = match field {
        Value::Array(prompts) if !prompts.iter().any(Value::is_number) => prompts.as_slice(),
        prompt => std::slice::from_ref(prompt),
    };
    let mut counts = Vec::with_capacity(prompts.len());
    for prompt in prompts {
        counts.push(count_tokens(server, prompt).await?);
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_covers_the_prompts_and_responses_and_never_exceeds_the_context() {
        let admission = Admission::of(8192, 8);
        let tokens = |prompts: &[u32], choices, limit| {
            let demand = admission.demand(prompts.to_vec(), choices);
            demand.unwrap().tokens(limit)
        };
        assert_eq!(tokens(&[1320], 1, 16), 1336);
        assert_eq!(tokens(&[1320], 3, 16), 1368);
        assert_eq!(tokens(&[1320], 1, u32::MAX), 8192);
        assert_eq!(tokens(&[8191], 1, 0), 8192);
        assert_eq!(tokens(&[100; 50], u32::MAX, 10), 880);
    }

    #[test]
    fn short_requests_of_unknown_length_fill_all_slots() {
        let admission = Admission::of(8192, 8);
        for (prompt, reserved) in [(20, 1024), (512, 1024), (1320, 1832), (8000, 8192)] {
            let demand = admission.demand(vec![prompt], 1).unwrap();
            assert_eq!(demand.tokens(admission.first_limit(demand)), reserved);
        }
    }

    #[test]
    fn a_request_that_can_never_fit_is_invalid() {
        for prompts in [vec![8192], vec![5000, 5000], vec![u32::MAX; 2]] {
            let refused = Admission::of(8192, 8).demand(prompts, 1).unwrap_err();
            assert!(
                matches!(refused, Trouble::Refused(FailureCode::Input, why) if why.contains("--context"))
            );
        }
    }
}
