//! The contexts, defaults and model lists of Ollama, vLLM, llama.cpp and hosted services.

use std::sync::atomic::AtomicBool;

use fieldmark_prompts::Question;
use fieldmark_providers::{Effort, ask_all};
use serde_json::{Value, json};

use crate::command::{ENDLESS, Home, Log, assert_note, generated, limited, model, sent, truncated};
use crate::server::{Answer, Faulty, full, says};

const VLLM: (&str, &str) = (
    "/v1/models",
    r#"{"data":[{"id":"first","owned_by":"vllm","root":"org/base","max_model_len":4096},
        {"id":"smol","owned_by":"vllm","root":"org/base","max_model_len":4096},
        {"id":"adapter","owned_by":"vllm","root":"org/base","parent":"first"}]}"#,
);
const LLAMA: (&str, &str) = (
    "/props",
    r#"{"build_info":"b1","default_generation_settings":{"n_ctx":2048}}"#,
);

/// Ollama with a default context of 4,096 tokens, a model that supports 32,768, and memory for `memory`. A token has four bytes, and each
/// response has `length` tokens.
fn ollama(version: &'static str, length: u64, memory: u64) -> Faulty {
    let pages = vec![
        ("/api/version", &*json!({ "version": version }).to_string().leak()),
        (
            "/api/tags",
            r#"{"models":[{"name":"smol:latest","digest":"abc"}]}"#,
        ),
        (
            "/api/show",
            r#"{"model_info":{"general.architecture":"llama","llama.context_length":32768}}"#,
        ),
        (
            "/api/ps",
            r#"{"models":[{"name":"smol:latest","context_length":4096}]}"#,
        ),
    ];
    Faulty::with_pages(pages.leak(), move |request, _| {
        let context = request["options"]["num_ctx"].as_u64().unwrap_or(4_096);
        let prompt = request["messages"][0]["content"].as_str().unwrap().len() as u64 / 4 + 20;
        if context > memory {
            return full(500, &json!({ "error": "model requires more system memory" }));
        }
        if prompt > context && request["truncate"] == false && version != "0.11.4" {
            return full(
                400,
                &json!({ "error": "the input length exceeds the context length" }),
            );
        }
        let prompt = prompt.min(context);
        let room = request["options"]["num_predict"]
            .as_u64()
            .unwrap()
            .min(context - prompt);
        let reason = if length > room { "length" } else { "stop" };
        let (message, count) = (json!({ "content": "yes" }), length.min(room));
        full(
            200,
            &json!({ "message": message, "done_reason": reason, "prompt_eval_count": prompt, "eval_count": count }),
        )
    })
}

fn with_prompt(tokens: usize) -> Vec<Question> {
    let mut questions = limited(2, 8_192);
    questions[0].messages[0].content = "word".repeat(tokens);
    questions
}

fn vllm(request: &Value, length: u64) -> Answer {
    match request["max_tokens"].as_u64() {
        Some(limit) if limit + 100 > 4_096 => {
            let message = format!(
                "This model's maximum context length is 4096 tokens. However, you requested {limit} output tokens"
            );
            full(
                400,
                &json!({ "error": { "message": message, "param": "input_tokens" } }),
            )
        }
        _ => generated(request, length, 3_996),
    }
}

#[test]
fn penalties_are_switched_off() {
    let servers = [
        (ollama("0.24.0", 1, ENDLESS), "/options", "repeat_penalty"),
        (
            Faulty::with_pages(&[LLAMA], |_, _| says("yes")),
            "",
            "repeat_penalty",
        ),
        (
            Faulty::with_pages(&[VLLM], |_, _| says("yes")),
            "",
            "repetition_penalty",
        ),
    ];
    for (server, place, repetition) in servers {
        Home::new().run(&server, &limited(1, 64));
        let values = [repetition, "presence_penalty", "frequency_penalty"]
            .map(|name| sent(&server, &format!("{place}/{name}")));
        assert_eq!(values, [json!([1]), json!([0]), json!([0])]);
    }
}

#[test]
fn ollamas_context_grows_only_when_a_response_needs_it() {
    let server = ollama("0.24.0", 3_000, ENDLESS);
    assert!(
        Home::new()
            .run(&server, &limited(1, 8_192))
            .notes("smol")
            .is_empty()
    );
    assert_eq!(sent(&server, "/options/num_ctx"), json!([null, null, null]));
    let server = ollama("0.24.0", 6_000, ENDLESS);
    let responses = Home::new().run(&server, &limited(2, 8_192));
    assert_eq!(truncated(&responses), 0);
    assert_eq!(
        sent(&server, "/options/num_ctx"),
        json!([null, null, null, null, 10_240, 10_240, 10_240])
    );
    assert_note(&responses, "a context of 10240 tokens");
}

#[test]
fn ollama_never_cuts_a_prompt() {
    for version in ["0.24.0", "0.11.4"] {
        let server = ollama(version, 1, ENDLESS);
        let responses = Home::new().run(&server, &with_prompt(9_000));
        assert_eq!(
            responses.replies[0].as_ref().unwrap().tokens_in,
            Some(9_020),
            "{version}"
        );
        let responses = Home::new().run(&server, &with_prompt(40_000));
        assert!(
            responses.replies[0]
                .as_ref()
                .is_err_and(|reason| reason.contains("context"))
                && responses.replies[1].is_ok()
        );
        assert_eq!(
            server.asked().last().unwrap()["options"].get("num_ctx"),
            None,
            "a prompt that cannot fit costs the others nothing"
        );
    }
}

#[test]
fn a_context_that_does_not_fit_into_memory_leaves_the_response_truncated() {
    let responses = Home::new().run(&ollama("0.24.0", 6_000, 4_096), &limited(2, 8_192));
    assert_eq!(truncated(&responses), 2);
    assert_note(&responses, "truncated by the server");
}

#[test]
fn vllm_gets_no_limit_beyond_its_context() {
    let server = Faulty::with_pages(&[VLLM], |request, _| vllm(request, ENDLESS));
    let responses = Home::new().run(&server, &limited(1, 8_192));
    assert_eq!(sent(&server, "/max_tokens"), json!([40, 1_024, 3_996]));
    assert_note(
        &responses,
        "(at most 4096 tokens) is full; restart vLLM with a larger --max-model-len",
    );
    for (most, limits) in [(8_192, json!([null])), (4_000, json!([4_000, null]))] {
        let server = Faulty::with_pages(&[VLLM], |request, _| vllm(request, 3_000));
        let mut questions = limited(1, most);
        questions[0].parameters.temperature = 0.7;
        assert_eq!(truncated(&Home::new().run(&server, &questions)), 0);
        assert_eq!(sent(&server, "/max_tokens"), limits);
    }
}

#[test]
fn a_limit_beyond_an_unlisted_context_is_left_to_the_server() {
    let server = Faulty::start(|request, _| vllm(request, 3_000));
    assert_eq!(truncated(&Home::new().run(&server, &limited(1, 8_192))), 0);
}

#[test]
fn vllm_may_respond_under_the_first_name_of_a_model_but_not_for_an_adapter() {
    let body = json!({ "model": "first", "choices": [{ "message": { "content": "yes" } }] });
    let server = Faulty::with_pages(&[VLLM], move |_, _| full(200, &body));
    let run = |name| Home::new().watched(&model(&server, name), &limited(1, 64), &mut Log::default());
    assert!(run("smol").unwrap().replies[0].is_ok());
    assert!(
        run("adapter")
            .unwrap_err()
            .to_string()
            .contains("'first' instead of 'adapter'")
    );
}

#[test]
fn the_note_for_llama_cpp_names_its_context() {
    let server = Faulty::with_pages(&[LLAMA], |request, _| generated(request, ENDLESS, 1_948));
    assert_note(
        &Home::new().run(&server, &limited(1, 8_192)),
        "(at most 2048 tokens) is full; restart llama-server",
    );
}

#[test]
fn requests_that_overfill_a_shared_context_are_repeated_until_one_runs_alone() {
    let server = Faulty::with_pages(&[LLAMA], |_, _| {
        full(
            500,
            &json!({ "error": { "message": "Context size has been exceeded." } }),
        )
    });
    let effort = Effort {
        at_once: Some(256),
        ..Effort::default()
    };
    let mut failures = 0;
    let take = |_, result: Result<_, _>| failures += usize::from(result.is_err());
    ask_all(
        &model(&server, "smol"),
        limited(1, 64),
        &effort,
        &AtomicBool::new(false),
        take,
    )
    .unwrap();
    assert_eq!((failures, server.asked().len()), (1, 9));
}

#[test]
fn a_bare_array_is_a_list_of_models() {
    let server = Faulty::with_pages(&[("/v1/models", r#"[{"id":"smol"}]"#)], |_, _| says("yes"));
    assert!(Home::new().run(&server, &limited(1, 64)).replies[0].is_ok());
}
