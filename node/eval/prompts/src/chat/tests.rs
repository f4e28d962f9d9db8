//! What counts as context, what a replay sends, and how responses are read.

use super::*;

fn stored(body: &Value) -> Chat {
    Chat::new(&body.to_string(), true, None)
}

#[test]
fn anything_beyond_one_user_text_is_context() {
    let user = json!({ "role": "user", "content": "Hi" });
    for (body, has_context) in [
        (
            json!({ "messages": [user], "tools": [], "response_format": null, "temperature": 1 }),
            false,
        ),
        (
            json!({ "input": [user], "text": { "format": { "type": "text" } } }),
            false,
        ),
        (json!({ "prompt": ["a", "b"] }), false),
        (json!({ "messages": [user, user] }), true),
        (json!({ "messages": [user], "tools": [{}] }), true),
        (json!({ "messages": [user], "guided_choice": ["a"] }), true),
        (
            json!({ "messages": [{ "role": "user", "content": [{ "type": "image_url" }] }] }),
            true,
        ),
        (json!({ "input": "Hi", "instructions": "Be brief." }), true),
        (json!({ "messages": 7 }), true),
    ] {
        assert_eq!(stored(&body).has_context, has_context, "{body}");
    }
}

#[test]
fn the_stored_form_is_stable() {
    let chat = Chat::new(r#"{"messages":[]}"#, true, Some("a".into()));
    assert_eq!(
        chat.to_json(),
        r#"{"field":"a","has_context":true,"request":"{\"messages\":[]}"}"#
    );
    assert_eq!(Chat::from_json(chat.to_json().as_bytes()), chat);
    assert!(Chat::from_json(b"{").has_context && !Chat::from_json(b"{}").has_context);
}

#[test]
fn a_response_is_replayed_as_a_chat_completion_with_its_schema_in_order() {
    let body = r#"{"model":"m","stream":true,"user":"u","instructions":"Sort.","max_output_tokens":9,
        "tools":[{"type":"function","name":"f"}],"text":{"format":{"type":"json_schema","schema":{"why":1,"answer":2}}},
        "input":[{"role":"user","content":[{"type":"input_text","text":"Hi"}]},
        {"type":"function_call","call_id":"c","name":"f","arguments":"{}"},{"type":"function_call_output","call_id":"c","output":"ok"}]}"#;
    let sent = Chat::new(body, true, None)
        .replayed()
        .unwrap()
        .over(&json!({ "model": "rival" }));
    assert!(sent.contains(r#"{"why":1,"answer":2}"#), "{sent}");
    let call = json!({ "id": "c", "type": "function", "function": { "name": "f", "arguments": "{}" } });
    let expected = json!({
        "model": "rival", "max_tokens": 9, "tools": [{ "type": "function", "function": { "name": "f" } }],
        "response_format": { "type": "json_schema", "json_schema": { "schema": { "why": 1, "answer": 2 } } },
        "messages": [
            { "role": "system", "content": "Sort." },
            { "role": "user", "content": [{ "type": "text", "text": "Hi" }] },
            { "role": "assistant", "content": null, "tool_calls": [call] },
            { "role": "tool", "tool_call_id": "c", "content": "ok" },
        ],
    });
    assert_eq!(serde_json::from_str::<Value>(&sent).unwrap(), expected);
}

#[test]
fn a_request_that_relies_on_its_server_is_not_replayed() {
    for body in [
        json!({ "input": "Hi", "previous_response_id": "r" }),
        json!({ "input": "Hi", "tools": [{ "type": "web_search" }] }),
        json!({ "input": [{ "type": "item_reference", "id": "i" }] }),
    ] {
        assert!(
            stored(&body).has_context && stored(&body).replayed().is_none(),
            "{body}"
        );
    }
}

#[test]
fn every_form_of_a_response_gives_its_prediction() {
    let function = json!({ "type": "function_call", "name": "route", "arguments": "{\"to\": \"refund\"}" });
    let parts =
        json!([{ "type": "reasoning", "text": "no" }, { "type": "output_text", "text": "ref" }, "und"]);
    for (message, field) in [
        (json!({ "content": "<think>no</think> refund" }), None),
        (json!({ "content": parts }), None),
        (
            json!({ "output": [{ "type": "reasoning" }, { "type": "message", "content": parts }] }),
            None,
        ),
        (
            json!({ "content": "```json\n{\"a\": [\"refund\"]}\n```" }),
            Some("a.0"),
        ),
        (
            json!({ "content": "Wait.", "tool_calls": [{ "function": function }] }),
            Some("arguments.to"),
        ),
        (json!({ "output": [function] }), Some("arguments.to")),
    ] {
        let chat = Chat {
            field: field.map(str::to_owned),
            ..Chat::default()
        };
        assert_eq!(
            chat.answer(&message_text(&message).unwrap()),
            "refund",
            "{message}"
        );
    }
}
