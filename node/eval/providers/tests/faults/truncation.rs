//! A truncated response is requested again with more room, or else reported as truncated.

use fieldmark_prompts::final_answer;
use serde_json::json;

use crate::command::{ENDLESS, Home, Log, assert_note, generated, limited, model, sent, truncated};
use crate::server::{Faulty, full, says};

fn of_length(length: u64) -> Faulty {
    Faulty::start(move |request, _| generated(request, length, ENDLESS))
}

#[test]
fn reasoning_without_an_opening_tag_is_not_taken_for_the_answer() {
    for (length, limits) in [
        (30, json!([40])),
        (60, json!([40, 1_024])),
        (3_000, json!([40, 1_024, 8_192])),
    ] {
        let server = of_length(length);
        let responses = Home::new().run(&server, &limited(1, 8_192));
        assert_eq!(final_answer(responses.replies[0].as_ref().unwrap()), Ok("refund"));
        assert_eq!((truncated(&responses), responses.notes("smol")), (0, Vec::new()));
        assert_eq!(sent(&server, "/max_tokens"), limits);
    }
}

#[test]
fn limits_only_rise_and_end_at_the_questions_own() {
    for (brief, most, limits) in [
        (2_048, Some(8_192), json!([2_048, 8_192])),
        (1_024, Some(8_192), json!([1_024, 8_192])),
        (256, Some(500), json!([256, 500])),
        (40, Some(3), json!([3])),
        (40, None, json!([40, 1_024, null])),
    ] {
        let server = Faulty::start(|request, _| generated(request, ENDLESS, 20_000));
        let (home, mut log, mut questions) = (Home::new(), Log::default(), limited(1, 0));
        questions[0].parameters.max_tokens = most;
        let responses =
            home.session(false, &log)
                .responses("smol", &model(&server, "smol"), &questions, brief, &mut log);
        assert_eq!(
            (truncated(&responses.unwrap()), sent(&server, "/max_tokens")),
            (1, limits)
        );
    }
}

#[test]
fn a_model_that_never_ends_is_reported_early_and_stays_truncated() {
    let (server, mut log) = (of_length(ENDLESS), Log::default());
    let responses = Home::new()
        .watched(&model(&server, "smol"), &limited(20, 8_192), &mut log)
        .unwrap();
    assert_eq!((truncated(&responses), log.warnings.len()), (20, 1));
    let (ended, warning) = &log.warnings[0];
    assert!(
        *ended <= 20 && warning.contains("up to 20 responses may each run to 8192 tokens"),
        "{ended}: {warning}"
    );
    assert_eq!(log.rounds.iter().sum::<usize>(), server.asked().len());
    assert_note(
        &responses,
        "20 of 20 responses from smol were truncated at max_tokens = 8192; raise max_tokens",
    );
}

#[test]
fn reasoning_and_sampling_get_all_the_room_at_once() {
    let server = Faulty::start(|request, _| match request["max_tokens"] == 40 {
        true => full(
            200,
            &json!({ "choices": [{ "finish_reason": "length", "message": { "content": "<think>Hm" } }] }),
        ),
        false => says("refund"),
    });
    assert_eq!(truncated(&Home::new().run(&server, &limited(3, 8_192))), 0);
    assert_eq!(sent(&server, "/max_tokens"), json!([40, 8_192, 8_192, 8_192]));
    let (server, mut questions) = (of_length(60), limited(1, 8_192));
    questions[0].parameters.temperature = 0.7;
    Home::new().run(&server, &questions);
    assert_eq!(sent(&server, "/max_tokens"), json!([8_192]));
}

#[test]
fn a_normal_end_exactly_at_a_provisional_limit_is_checked() {
    let server = Faulty::start(|request, _| {
        generated(request, request["max_tokens"].as_u64().unwrap().min(60), ENDLESS)
    });
    let responses = Home::new().run(&server, &limited(1, 8_192));
    assert_eq!(responses.replies[0].as_ref().unwrap().tokens_out, Some(60));
}

#[test]
fn a_stop_sequence_completes_a_response_even_if_the_server_ignores_it() {
    let (server, mut questions) = (of_length(ENDLESS), limited(1, 8_192));
    questions[0].parameters.stop = vec!["wait".to_owned(), "\n".to_owned()];
    let reply = Home::new().run(&server, &questions).replies.remove(0).unwrap();
    assert_eq!(
        (reply.text.as_str(), reply.is_cut, server.asked().len()),
        ("billing", false, 1)
    );
}

#[test]
fn log_probabilities_need_only_the_first_token() {
    let logprobs = json!({ "content": [{ "top_logprobs": [{ "token": "yes", "logprob": -0.1 }] }] });
    let choice =
        json!({ "finish_reason": "length", "message": { "content": "yes and" }, "logprobs": logprobs });
    let server = Faulty::start(move |_, _| full(200, &json!({ "choices": [choice] })));
    let mut questions = limited(1, 8_192);
    questions[0].wants_likely = true;
    assert_eq!(
        (
            truncated(&Home::new().run(&server, &questions)),
            server.asked().len()
        ),
        (0, 1)
    );
}

#[test]
fn a_failed_repetition_leaves_the_response_truncated() {
    let server = Faulty::start(|request, _| match request["max_tokens"] == 40 {
        true => generated(request, 60, ENDLESS),
        false => full(400, &json!({ "error": "over budget" })),
    });
    let responses = Home::new().run(&server, &limited(12, 8_192));
    assert_eq!(truncated(&responses), 12);
    assert_note(&responses, "the request with more room failed");
    assert_note(&responses, "over budget");
}
