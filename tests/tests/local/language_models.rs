//! Ollama and llama.cpp are found by what they answer, and asked.

use std::sync::atomic::AtomicBool;

use anyhow::{Context as _, Result};
use fieldmark_prompts::{Message, Parameters, Question, Role};
use fieldmark_providers::{Effort, Engine, Server, ask_all, that_have};
use fieldmark_tests::{LanguageServer, SMOL_Q4, TINY_Q4};
use serde_json::json;

fn question(text: &str) -> Question {
    Question {
        messages: vec![Message {
            role: Role::User,
            content: text.to_owned(),
        }],
        parameters: Parameters {
            max_tokens: Some(24),
            ..Parameters::default()
        },
        schema: None,
        wants_likely: false,
        repetition: 0,
        recorded: Default::default(),
    }
}

/// An answer, one as JSON, one with its likeliest tokens, and a question that is too long for the model.
fn assert_answers(server: &LanguageServer, engine: Engine, model: &str) -> Result<()> {
    let server = Server::at(&server.address(), None, &[])?;
    assert_eq!(server.engine, engine);
    assert!(server.version.is_some());
    let served = that_have(model, &[server])?.served;
    let questions = [
        question("What is the capital of France?"),
        Question {
            schema: Some(
                json!({ "type": "object", "properties": { "label": { "enum": ["yes", "no"] } }, "required": ["label"] }),
            ),
            ..question("Is water wet? Answer in JSON.")
        },
        Question {
            wants_likely: true,
            ..question("Is water wet? Answer yes or no.")
        },
        question(&"word ".repeat(9_000)),
    ];
    let mut replies = vec![None; questions.len()];
    let take = |at: usize, reply| {
        if let Some(place) = replies.get_mut(at) {
            *place = Some(reply);
        }
    };
    ask_all(
        &served,
        questions,
        &Effort::default(),
        &AtomicBool::new(false),
        take,
    )?;
    let mut replies = replies.into_iter().flatten();
    let mut next = || replies.next().context("a question was lost");
    let capital = next()??;
    assert!(
        capital.text.contains("Paris") && capital.tokens_out.is_some(),
        "{capital:?}"
    );
    let json = next()??;
    assert!(
        json.text.trim_start().starts_with('{') && json.text.contains("\"label\""),
        "{json:?}"
    );
    let likely = next()??;
    assert_eq!(likely.likely.len(), 20, "{likely:?}");
    let refused = next()?.map_err(|refused| refused.reason);
    assert!(
        refused.as_ref().is_err_and(|reason| reason.contains("context")),
        "{refused:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn ollama_answers_as_it_is_asked() -> Result<()> {
    match LanguageServer::ollama()? {
        Some(server) => assert_answers(&server, Engine::Ollama, SMOL_Q4),
        None => Ok(()),
    }
}

#[test]
#[ignore = "slow: real language models"]
fn llama_cpp_answers_as_it_is_asked() -> Result<()> {
    match LanguageServer::llama(TINY_Q4)? {
        Some(server) => assert_answers(&server, Engine::LlamaCpp, TINY_Q4),
        None => Ok(()),
    }
}
