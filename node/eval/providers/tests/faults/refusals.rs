//! A refused parameter is left out for one model, reported, and part of the cache key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fieldmark_providers::{Server, that_have};
use serde_json::{Value, json};

use crate::command::{BRIEF, DIGEST, Home, Log, assert_note, limited, sent};
use crate::server::{Answer, Faulty, full, says};

fn responds() -> Answer {
    full(
        200,
        &json!({ "choices": [{ "finish_reason": "stop", "message": { "content": "yes" } }] }),
    )
}

fn refuses_temperature() -> Answer {
    full(
        400,
        &json!({ "error": { "message": "Only 1 is valid.", "param": "temperature", "code": "unsupported_value" } }),
    )
}

#[test]
fn a_refusal_applies_to_one_model_and_is_reported() {
    let pages = &[("/v1/models", r#"{"data":[{"id":"picky"},{"id":"plain"}]}"#)];
    let server = Faulty::with_pages(pages, |request, _| {
        match request["model"] == "picky" && request.get("temperature").is_some() {
            true => refuses_temperature(),
            false => responds(),
        }
    });
    let servers = [Server::at(&server.url(), None, &[]).unwrap()];
    let (home, mut log) = (Home::new(), Log::default());
    let session = home.session(false, &log);
    let [picky, plain] = ["picky", "plain"].map(|name| {
        let served = that_have(name, &servers).unwrap().served;
        session
            .responses(name, &served, &limited(2, 64), BRIEF, &mut log)
            .unwrap()
            .notes(name)
    });
    assert!(
        picky[0].starts_with("picky refused temperature;") && plain.is_empty(),
        "{picky:?} {plain:?}"
    );
    assert_eq!(sent(&server, "/temperature"), json!([0.0, null, null, 0.0, 0.0]));
    assert_eq!(
        sent(&server, "/seed"),
        json!([null, 1, 1, null, null]),
        "only samples need a seed"
    );
}

#[test]
fn refused_parameters_are_part_of_the_cache_key() {
    let is_picky = Arc::new(AtomicBool::new(true));
    let refuses = Arc::clone(&is_picky);
    let server = Faulty::with_pages(&[DIGEST], move |request, _| match request.get("temperature") {
        Some(_) if refuses.load(Ordering::Relaxed) => refuses_temperature(),
        _ => responds(),
    });
    let home = Home::new();
    home.run(&server, &limited(4, 64));
    let again = home.run(&server, &limited(4, 64));
    assert_eq!(
        again.reused(),
        3,
        "one request shows that the refusal still applies"
    );
    assert_note(&again, "refused temperature");
    is_picky.store(false, Ordering::Relaxed);
    assert!(home.run(&server, &limited(4, 64)).notes("smol").is_empty());
}

#[test]
fn refusals_are_understood_in_the_forms_of_other_services() {
    let pydantic = json!([{ "type": "extra_forbidden", "input": "stop at temperature 0", "loc": ["body", "seed"], "msg": "Extra inputs are not permitted" }]);
    let forms: [(u16, Value); 6] = [
        (
            400,
            json!([{ "error": { "code": 400, "message": "Invalid JSON payload received. Unknown name \"seed\": Cannot find field." } }]),
        ),
        (422, json!({ "detail": pydantic })),
        (
            422,
            json!({ "object": "error", "message": { "detail": pydantic } }),
        ),
        (
            400,
            json!({ "error": { "message": "Unrecognized request argument supplied: seed", "param": null } }),
        ),
        (
            400,
            json!({ "error": { "message": "gemini does not support parameters: {'seed': 1}" } }),
        ),
        (
            400,
            json!({ "message": "`seed` is not supported with this model" }),
        ),
    ];
    for (status, form) in forms {
        let server = Faulty::start(move |request, _| match request.get("seed") {
            Some(_) => full(status, &form),
            None => says("yes"),
        });
        let mut questions = limited(1, 64);
        questions[0].parameters.temperature = 0.5;
        assert_note(&Home::new().run(&server, &questions), "smol refused seed;");
        assert_eq!(sent(&server, "/temperature"), json!([0.5, 0.5]));
    }
}

#[test]
fn an_error_that_only_mentions_a_parameter_changes_no_other_request() {
    let server = Faulty::start(|request, _| match request["messages"][0]["content"] == "0" {
        true => full(
            400,
            &json!({ "error": "questions about temperature are not allowed" }),
        ),
        false => says("yes"),
    });
    let responses = Home::new().run(&server, &limited(2, 64));
    assert_eq!(server.asked().last().unwrap()["temperature"], 0.0);
    assert_eq!(responses.notes("smol").len(), 1);
    assert_note(&responses, "1 requests to smol failed");
}

#[test]
fn refused_stop_sequences_are_applied_to_the_response() {
    let server = Faulty::start(|request, _| match request.get("stop") {
        Some(_) => full(
            400,
            &json!({ "error": { "param": "stop", "code": "unsupported_parameter" } }),
        ),
        None => says("yes\nno"),
    });
    let mut questions = limited(1, 64);
    questions[0].parameters.stop = vec!["\n".to_owned()];
    assert_eq!(
        Home::new()
            .run(&server, &questions)
            .replies
            .remove(0)
            .unwrap()
            .text,
        "yes"
    );
}

#[test]
fn the_key_error_names_the_variable_that_is_read() {
    let error = fieldmark_providers::ServerError::Key {
        url: String::new(),
        reason: String::new(),
    }
    .to_string();
    assert!(
        error.contains("FIELDMARK_ENDPOINT_KEY") && !error.contains("OPENAI"),
        "{error}"
    );
}
