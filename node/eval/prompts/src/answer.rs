//! What of a reply is the answer: the text without the reasoning that some servers leave inside it.

use serde::{Deserialize, Serialize};

use crate::Reply;

/// How models mark where their reasoning starts and ends.
const REASONING: [(&str, &str); 6] = [
    ("<think>", "</think>"),
    ("<thinking>", "</thinking>"),
    ("<reasoning>", "</reasoning>"),
    ("[THINK]", "[/THINK]"),
    ("◁think▷", "◁/think▷"),
    ("<|channel|>analysis", "<|channel|>final<|message|>"),
];

/// Why an answer has no score of its own. It counts as wrong, and is counted apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Unread {
    /// No text at all.
    Empty,
    /// Reasoning that did not end, mostly because of a limit of tokens.
    Unfinished,
    /// None of the labels or choices.
    NamesNone,
    /// More than one label or choice.
    NamesSeveral,
    /// No JSON.
    NoJson,
    /// Nothing that the task's pattern finds.
    NoMatch,
    /// The server gave no log-probabilities, or none of a label.
    NoLikelihood,
    /// Several labels start with the likeliest token.
    SharedToken,
}

impl std::fmt::Display for Unread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Empty => "empty",
            Self::Unfinished => "unfinished reasoning",
            Self::NamesNone => "no label found",
            Self::NamesSeveral => "several labels found",
            Self::NoJson => "no JSON",
            Self::NoMatch => "no match for the pattern",
            Self::NoLikelihood => "no log-probabilities for the labels",
            Self::SharedToken => "several labels start with the most likely token",
        })
    }
}

/// The text after the last reasoning.
///
/// # Errors
/// Nothing is left of the reply.
pub fn final_answer(reply: &Reply) -> Result<&str, Unread> {
    let (answer, is_unfinished) = without_reasoning(&reply.text);
    match (answer.is_empty(), is_unfinished || reply.is_cut) {
        (false, _) => Ok(answer),
        (true, true) => Err(Unread::Unfinished),
        (true, false) => Err(Unread::Empty),
    }
}

/// The trimmed text after the last reasoning, and whether further reasoning starts there and does not end.
pub(crate) fn without_reasoning(text: &str) -> (&str, bool) {
    let after = REASONING
        .iter()
        .filter_map(|(_, end)| text.rfind(end).map(|at| at + end.len()));
    let text = text.get(after.max().unwrap_or(0)..).unwrap_or_default();
    let unended = REASONING.iter().filter_map(|(start, _)| text.find(start)).min();
    let answer = text.get(..unended.unwrap_or(text.len())).unwrap_or_default();
    (answer.trim(), unended.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(text: &str) -> Result<String, Unread> {
        let reply = Reply {
            text: text.to_owned(),
            ..Reply::default()
        };
        final_answer(&reply).map(str::to_owned)
    }

    #[test]
    fn reasoning_is_no_part_of_the_answer() {
        assert_eq!(
            answer("<think>billing?</think>\n\nrefund").as_deref(),
            Ok("refund")
        );
        assert_eq!(answer("billing, so</think> refund\n").as_deref(), Ok("refund"));
        assert_eq!(answer("<think>it may be billing"), Err(Unread::Unfinished));
        assert_eq!(answer("refund <think>or billing").as_deref(), Ok("refund"));
        assert_eq!(
            answer("<|channel|>analysis<|message|>billing?<|end|><|start|>assistant<|channel|>final<|message|>refund")
                .as_deref(),
            Ok("refund")
        );
        assert_eq!(answer(" \n"), Err(Unread::Empty));
    }
}
