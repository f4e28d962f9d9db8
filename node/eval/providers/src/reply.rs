//! What the answers of all engines have in common.
//!
//! Ollama answers with one message, all others with a list of choices. Reasoning has three names.

use fieldmark_prompts::{Reply, chat};
use serde_json::Value;

use crate::ask::AskError;
use crate::listing::{Listed, short};

/// Finish reasons for a response that ran out of room.
const TRUNCATED: [&str; 5] = [
    "length",
    "max_tokens",
    "max_output_tokens",
    "model_length",
    "model_context_window_exceeded",
];
/// Finish reasons for a response that the server broke off.
const ABORTED: [&str; 3] = ["abort", "error", "insufficient_system_resource"];

/// Reads the response of `model` to a request for at most `limit` tokens.
pub(crate) fn read(body: &str, model: &Listed, limit: Option<u32>) -> Result<Reply, AskError> {
    let failed = |reason: &str| AskError::Failed(reason.to_owned());
    let answer: Value = serde_json::from_str(body).map_err(|_| {
        failed(if body.trim_start().starts_with('<') {
            "the server returned a web page"
        } else {
            "incomplete response"
        })
    })?;
    check_model(answer.get("model").and_then(Value::as_str), model)?;
    let choice = answer.pointer("/choices/0").unwrap_or(&answer);
    let Some(message) = choice.get("message").filter(|message| message.is_object()) else {
        // LM Studio tells errors with the status of a success.
        let told = ["/error/message", "/error"]
            .iter()
            .find_map(|path| answer.pointer(path)?.as_str());
        return Err(failed(told.unwrap_or("the response has no message")));
    };
    let reasoning = ["thinking", "reasoning_content", "reasoning"]
        .iter()
        .find_map(|name| message.get(name)?.as_str())
        .filter(|reasoning| !reasoning.is_empty());
    let ended = ["done_reason", "finish_reason"]
        .iter()
        .find_map(|name| choice.get(name)?.as_str());
    let text = chat::message_text(message);
    if text.is_none() && reasoning.is_none() && ended.is_none() {
        return Err(failed("the response has no text"));
    }
    let count = |paths: [&str; 2]| paths.iter().find_map(|path| answer.pointer(path)?.as_u64());
    let tokens_out = count(["/eval_count", "/usage/completion_tokens"]);
    let is_cut = match ended.map(str::to_lowercase).as_deref() {
        Some(reason) if ABORTED.contains(&reason) => {
            return Err(failed(&format!("the server broke off the response ({reason})")));
        }
        Some("content_filter") => {
            return Err(AskError::Refused(
                "the server's content filter stopped the response".to_owned(),
            ));
        }
        Some(reason) if !reason.is_empty() => TRUNCATED.contains(&reason),
        // Ollama returns `done: false` when it ends a response that repeats one token.
        _ if answer.get("done") == Some(&Value::Bool(false)) => true,
        _ => tokens_out
            .zip(limit)
            .is_some_and(|(tokens, limit)| tokens >= limit.into()),
    };
    Ok(Reply {
        arrived: 0.0,
        text: text.unwrap_or_default(),
        reasoning: reasoning.map(str::to_owned),
        is_cut,
        seconds: 0.0,
        tokens_in: count(["/prompt_eval_count", "/usage/prompt_tokens"]),
        tokens_out,
        // The first token of reasoning says nothing about the answer.
        likely: if reasoning.is_none() {
            likely(choice)
        } else {
            Vec::new()
        },
    })
}

/// The likeliest first tokens, where the server tells them.
fn likely(choice: &Value) -> Vec<(String, f64)> {
    let first = ["/logprobs/content/0", "/logprobs/0"]
        .iter()
        .find_map(|path| choice.pointer(path));
    let told = first.and_then(|first| first.get("top_logprobs")?.as_array());
    let pair = |token: &Value| {
        Some((
            token.get("token")?.as_str()?.to_owned(),
            token.get("logprob")?.as_f64()?,
        ))
    };
    told.into_iter().flatten().filter_map(pair).collect()
}

/// Whether the model that answers is the one asked for. Services answer with the date of a model.
fn is_same(other: &str, asked: &str) -> bool {
    let (other, asked) = (short(other).to_lowercase(), short(asked).to_lowercase());
    other.strip_prefix(&asked).is_some_and(|rest| {
        let mut rest = rest.chars();
        match rest.next() {
            None => true,
            Some(sign) => sign == '-' && rest.all(|c| c.is_ascii_digit() || c == '-'),
        }
    })
}

/// Refuses a response that names another model.
pub(crate) fn check_model(named: Option<&str>, model: &Listed) -> Result<(), AskError> {
    let is_other =
        |other: &&str| !is_same(other, &model.name) && !model.aliases.iter().any(|alias| alias == other);
    named.filter(is_other).map_or(Ok(()), |other| {
        Err(AskError::Useless(format!(
            "the response came from '{other}' instead of '{}'",
            model.name
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLLAMA: &str = r#"{"model":"smol","message":{"role":"assistant","content":"Yes","thinking":"Hm"},"done":true,
        "done_reason":"length","prompt_eval_count":14,"eval_count":2}"#;
    const LLAMA: &str = r#"{"choices":[{"finish_reason":"stop","message":{"role":"assistant","content":"Yes"},"logprobs":{"content":[
        {"token":"Yes","logprob":-0.5,"top_logprobs":[{"token":"Yes","logprob":-0.5},{"token":"No","logprob":-2.5}]}]}}],
        "model":"/models/smol.gguf","usage":{"completion_tokens":2,"prompt_tokens":35}}"#;

    fn read(body: &str, name: &str) -> Result<Reply, AskError> {
        let model = Listed {
            name: name.to_owned(),
            ..Listed::default()
        };
        super::read(body, &model, Some(8))
    }

    #[test]
    fn every_way_of_ending_early_is_recognized() {
        let is_cut = |reason: Value, tokens: u32| {
            let choice = serde_json::json!({ "finish_reason": reason, "message": { "content": "Yes" } });
            let body = serde_json::json!({ "choices": [choice], "usage": { "completion_tokens": tokens } });
            read(&body.to_string(), "smol").ok().map(|reply| reply.is_cut)
        };
        for reason in ["length", "MAX_TOKENS", "model_length"] {
            assert_eq!(is_cut(reason.into(), 2), Some(true), "{reason}");
        }
        for reason in ["abort", "content_filter"] {
            assert_eq!(is_cut(reason.into(), 2), None, "{reason}");
        }
        assert_eq!(is_cut("eos_token".into(), 2), Some(false));
        assert_eq!(
            [is_cut(Value::Null, 7), is_cut(Value::Null, 8)],
            [Some(false), Some(true)]
        );
        assert!(
            read(r#"{"message":{"content":"a a a"},"done":false}"#, "smol")
                .unwrap()
                .is_cut
        );
    }

    #[test]
    fn every_engines_answer_is_read() {
        let ollama = read(OLLAMA, "smol:latest").unwrap();
        assert_eq!(
            (ollama.text.as_str(), ollama.reasoning.as_deref()),
            ("Yes", Some("Hm"))
        );
        assert_eq!(
            (ollama.is_cut, ollama.tokens_in, ollama.tokens_out),
            (true, Some(14), Some(2))
        );
        let llama = read(LLAMA, "smol").unwrap();
        assert_eq!(
            (llama.text.as_str(), llama.is_cut, llama.tokens_in),
            ("Yes", false, Some(35))
        );
        assert_eq!(llama.likely, [("Yes".to_owned(), -0.5), ("No".to_owned(), -2.5)]);
    }

    #[test]
    fn reasoning_without_an_answer_is_an_answer_without_text() {
        let cut = r#"{"choices":[{"finish_reason":"length","message":{"content":null,"reasoning_content":"First, "}}]}"#;
        let cut = read(cut, "smol").unwrap();
        assert_eq!(
            (cut.text.as_str(), cut.reasoning.as_deref(), cut.is_cut),
            ("", Some("First, "), true)
        );
    }

    #[test]
    fn what_is_no_answer_says_why() {
        let reason = |body: &str| read(body, "smol").unwrap_err().to_string();
        assert_eq!(reason(LLAMA.get(..90).unwrap()), "incomplete response");
        assert_eq!(reason("<html>"), "the server returned a web page");
        assert_eq!(reason(r#"{"choices":[]}"#), "the response has no message");
        assert_eq!(
            reason(r#"{"choices":[{"message":{"content":null}}]}"#),
            "the response has no text"
        );
        assert_eq!(reason(r#"{"error":"no model is loaded"}"#), "no model is loaded");
        assert_eq!(
            reason(r#"{"model":"tiny"}"#),
            "the response came from 'tiny' instead of 'smol'"
        );
    }

    #[test]
    fn a_model_may_answer_under_its_longer_name() {
        assert!(is_same("gpt-4o-2024-08-06", "openai/gpt-4o") && is_same("smol", "smol:latest"));
        assert!(!is_same("gpt-4o-mini", "gpt-4o") && !is_same("qwen3:8b", "qwen3:14b"));
    }
}
