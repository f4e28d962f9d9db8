//! The responses of one model, and what the user must know about how they came about.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_prompts::{Question, Reply};

use crate::kept::Entry;
use crate::listing::Served;
use crate::server::Engine;

/// The result of [`Session::responses`](crate::Session::responses).
#[derive(Debug, Clone)]
pub struct Responses {
    /// In the order of the questions: the response, or why its request failed. [`Reply::is_cut`] is true exactly for the responses that
    /// stayed truncated, which must not be scored.
    pub replies: Vec<Result<Reply, String>>,
    engine: Engine,
    has_digest: bool,
    servers: usize,
    context: Option<u32>,
    /// The `num_ctx` that Ollama was given.
    enlarged_context: Option<u32>,
    reused: usize,
    omitted: BTreeSet<String>,
    truncated: BTreeMap<Cause, usize>,
    /// Why the first repetition of a truncated response failed.
    retry_error: Option<String>,
    cache_error: Option<String>,
    per_second: Option<f64>,
}

/// Why a response stayed truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// It reached the question's `max_tokens`.
    Limit(u32),
    /// A replayed request has a limit of its own.
    Recorded,
    /// The server ended it earlier.
    Server,
    /// The server does not count tokens, so it may be either.
    Unknown,
    /// The request with more room failed.
    Retry,
}

impl Responses {
    /// What to report with the score of the model `name`: reuse, refused parameters, truncated responses and failed requests.
    #[must_use]
    pub fn notes(&self, name: &str) -> Vec<String> {
        let mut notes = Vec::from_iter(self.reuse(name));
        if self.servers > 1 && !self.has_digest {
            notes.push(format!(
                "requests to {name} were distributed among {} servers that report no digest of the weights; the score is valid only if \
                 all have the same weights",
                self.servers
            ));
        }
        if !self.omitted.is_empty() {
            let names = Vec::from_iter(self.omitted.iter().map(String::as_str)).join(", ");
            let effect = match self.omitted.contains("temperature") {
                true => ", so its responses may differ between runs",
                false => "",
            };
            notes.push(format!(
                "{name} refused {names}; the server's defaults were used instead{effect}"
            ));
        }
        notes.extend(self.enlarged_context.map(|context| {
            format!(
                "{name} was run with a context of {context} tokens (num_ctx) to fit its prompts and responses"
            )
        }));
        let all = self.replies.len();
        notes.extend(self.truncated.iter().map(|(cause, count)| {
            format!(
                "{count} of {all} responses from {name} were truncated {}",
                self.explain(*cause)
            )
        }));
        let mut failed = self.replies.iter().filter_map(|reply| reply.as_ref().err());
        notes.extend(failed.next().map(|first| {
            format!(
                "{} requests to {name} failed and count as incorrect ({first})",
                failed.count() + 1
            )
        }));
        notes.extend(
            self.cache_error
                .iter()
                .map(|error| format!("cannot write to the response cache: {error}")),
        );
        notes
    }

    /// Responses per second while any request was in flight, also across resumed runs.
    #[must_use]
    pub fn per_second(&self) -> Option<f64> {
        self.per_second
    }

    /// How many of the responses come from earlier commands.
    #[must_use]
    pub fn reused(&self) -> usize {
        self.reused
    }

    pub(crate) fn new(first: &Served, served: &[Served], cache_error: Option<String>) -> Self {
        Self {
            replies: Vec::new(),
            engine: first.server.engine,
            has_digest: first.model.digest.is_some(),
            servers: served.len(),
            context: served.iter().filter_map(|served| served.model.context).min(),
            enlarged_context: served.iter().filter_map(|served| served.learned().context).max(),
            reused: 0,
            omitted: BTreeSet::new(),
            truncated: BTreeMap::new(),
            retry_error: None,
            cache_error,
            per_second: None,
        }
    }

    /// Adds the outcome of the next question: its best response, and why its last request failed.
    pub(crate) fn push(&mut self, question: &Question, best: Option<&Entry>, failure: Option<&str>) {
        let Some(Entry {
            reply,
            omitted,
            is_new,
            ..
        }) = best
        else {
            self.replies
                .push(Err(failure.unwrap_or("no response").to_owned()));
            return;
        };
        self.reused += usize::from(!is_new);
        self.omitted.extend(omitted.iter().cloned());
        if reply.is_cut {
            let cause = match (failure, reply.tokens_out, question.parameters.max_tokens) {
                (Some(failure), ..) => {
                    self.retry_error.get_or_insert_with(|| failure.to_owned());
                    Cause::Retry
                }
                (None, _, Some(_)) if !question.recorded.is_empty() => Cause::Recorded,
                (None, Some(tokens), Some(most)) if tokens >= most.into() => Cause::Limit(most),
                (None, None, Some(_)) => Cause::Unknown,
                _ => Cause::Server,
            };
            *self.truncated.entry(cause).or_default() += 1;
        }
        self.replies.push(Ok(reply.clone()));
    }

    /// Sets the throughput from the distinct responses.
    pub(crate) fn measure<'a>(&mut self, replies: impl Iterator<Item = &'a Reply>) {
        self.per_second = per_second(
            replies
                .map(|reply| (reply.arrived - reply.seconds, reply.arrived))
                .collect(),
        );
    }

    fn reuse(&self, name: &str) -> Option<String> {
        let origin = match self.has_digest {
            true => "the response cache (same weights and engine); use --no-cache to request them again",
            false => {
                "the response cache of an interrupted run; the server reports no digest of the weights, so use --no-cache if the \
                 model has changed since"
            }
        };
        let (reused, all) = (self.reused, self.replies.len());
        (reused > 0).then(|| format!("{reused} of {all} responses from {name} were reused from {origin}"))
    }

    /// Continues "were truncated", with the fix.
    fn explain(&self, cause: Cause) -> String {
        const STOP: &str = "or set stop sequences in the task file if the model does not end its responses";
        let enlarge = match self.engine {
            Engine::Ollama => {
                "shorten the prompt or use a model with a longer context (num_ctx is raised as far as the model and memory allow)"
            }
            Engine::LlamaCpp => "restart llama-server with a larger --ctx-size",
            Engine::Vllm => "restart vLLM with a larger --max-model-len",
            Engine::LmStudio => "load the model with a larger context length",
            Engine::Own | Engine::OwnTransformers => "raise --context",
            Engine::Other => "raise the server's context length or output limit",
        };
        match cause {
            Cause::Limit(most) => format!(
                "at max_tokens = {most}; raise max_tokens in a task file (--save-task writes one), {STOP}"
            ),
            Cause::Recorded => {
                "under the token limit of their recorded request, and are scored as they are".to_owned()
            }
            Cause::Server => {
                let size = self
                    .context
                    .map(|tokens| format!(" (at most {tokens} tokens)"))
                    .unwrap_or_default();
                format!("by the server, usually because the context{size} is full; {enlarge}, {STOP}")
            }
            Cause::Unknown => format!(
                "at the task's token limit or by the server; raise max_tokens in a task file, or {enlarge}, {STOP}"
            ),
            Cause::Retry => format!(
                "and the request with more room failed ({})",
                self.retry_error.as_deref().unwrap_or_default()
            ),
        }
    }
}

/// The number of spans per second that any of them covers.
fn per_second(mut spans: Vec<(f64, f64)>) -> Option<f64> {
    spans.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
    let (mut busy, mut until) = (0.0, f64::NEG_INFINITY);
    for (begun, ended) in &spans {
        busy += (ended - begun.max(until)).max(0.0);
        until = until.max(*ended);
    }
    (busy > 0.0).then(|| spans.len() as f64 / busy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_counts_only_the_time_in_which_requests_were_in_flight() {
        // Two at a time for four seconds, and a day later one for a second.
        let spans = vec![
            (98.0, 100.0),
            (98.0, 100.0),
            (100.0, 102.0),
            (100.0, 101.5),
            (86_499.0, 86_500.0),
        ];
        assert_eq!(per_second(spans), Some(1.0));
        assert_eq!(per_second(Vec::new()), None);
    }
}
