//! The token limit of each attempt at a question, and when a response is final.
//!
//! Limits rise from what a brief response needs over [`LONG_TOKENS`] to the question's own, so that a model that never ends its responses
//! is noticed before it has cost much. They never fall, and never exceed what the context leaves.

use fieldmark_prompts::{Question, Reply, Unread, final_answer};

use crate::kept::Entry;

/// The limit of the second attempt: enough for a response that explains itself.
pub(crate) const LONG_TOKENS: u32 = 1_024;
/// Stands for no limit.
pub(crate) const UNLIMITED: u32 = u32::MAX;

/// What the limits for one model depend on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Tokens that a complete response without reasoning is expected to need.
    pub(crate) brief: u32,
    /// Tokens of prompt and response together, where known.
    pub(crate) context: Option<u32>,
    /// Whether the model has been seen to reason.
    pub(crate) reasons: bool,
}

impl Limits {
    /// The limit of the next request, given the [`best`] response so far. `None` if that is final.
    pub(crate) fn next(self, question: &Question, omitted: &[String], best: Option<&Entry>) -> Option<u32> {
        // Repeating only the long samples would favour short ones.
        let is_sampled =
            question.parameters.temperature > 0.0 || omitted.iter().any(|name| name == "temperature");
        let skips_ahead = self.reasons || is_sampled;
        let Some(best) = best else {
            let first = if skips_ahead { UNLIMITED } else { self.brief.max(1) };
            return Some(first.min(upper_bound(question)));
        };
        let left = self.context.zip(best.reply.tokens_in);
        let left = left.map_or(UNLIMITED, |(context, prompt)| {
            context.saturating_sub(tokens(prompt))
        });
        let most = upper_bound(question).min(left);
        if !best.reply.is_cut || room(best) >= most {
            return None;
        }
        let is_last = skips_ahead || best.limit >= LONG_TOKENS || shows_reasoning(&best.reply);
        Some(if is_last {
            most
        } else {
            most.min(LONG_TOKENS.max(self.brief))
        })
    }
}

/// Of the responses without the same parameters: the latest complete one within the question's limit, or else the truncated one that had
/// the most room.
pub(crate) fn best<'a>(question: &Question, omitted: &[String], entries: &'a [Entry]) -> Option<&'a Entry> {
    let most = upper_bound(question);
    let fits = |entry: &Entry| {
        entry.limit <= most || entry.reply.tokens_out.is_some_and(|count| tokens(count) <= most)
    };
    entries
        .iter()
        .filter(|entry| entry.omitted == omitted && (entry.reply.is_cut || fits(entry)))
        .max_by_key(|entry| {
            if entry.reply.is_cut {
                (false, room(entry))
            } else {
                (true, 0)
            }
        })
}

/// Decides whether a response that has just arrived is truncated, as far as its score is concerned.
pub(crate) fn settle(reply: &mut Reply, question: &Question, limit: u32, omitted: &[String]) {
    // Some servers report a normal end at the limit. More room shows whether it was one.
    reply.is_cut |= reply.tokens_out == Some(limit.into()) && limit < upper_bound(question);
    // The server refused or ignored the stop sequences.
    if reply.is_cut || omitted.iter().any(|name| name == "stop") {
        let stops = question.parameters.stop.iter().filter(|stop| !stop.is_empty());
        if let Some(end) = stops.filter_map(|stop| reply.text.find(stop)).min() {
            reply.text.truncate(end);
            reply.is_cut = false;
        }
    }
    // Only the first token is scored.
    if question.wants_likely && !reply.likely.is_empty() && !shows_reasoning(reply) {
        reply.is_cut = false;
    }
}

/// Whether a response has separate reasoning, or ends inside it.
pub(crate) fn shows_reasoning(reply: &Reply) -> bool {
    // Unfinished because of its text, not merely because it is truncated.
    let text = Reply {
        text: reply.text.clone(),
        ..Reply::default()
    };
    let is_hidden = reply.is_cut && reply.text.is_empty();
    reply.reasoning.is_some() || is_hidden || final_answer(&text) == Err(Unread::Unfinished)
}

/// The question's own limit.
pub(crate) fn upper_bound(question: &Question) -> u32 {
    question.parameters.max_tokens.unwrap_or(UNLIMITED)
}

/// The room that a truncated response had. In an earlier run the server may have had a smaller context, so only the tokens that it
/// generated count.
fn room(entry: &Entry) -> u32 {
    match entry.is_new {
        true => entry.limit,
        false => entry.reply.tokens_out.map_or(0, tokens).min(entry.limit),
    }
}

fn tokens(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
