//! Chats through `serve --upstream`: `feedback show` and `evaluate` agree, no context is lost silently, and requests have spans.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, CommandOutput, Consortium, Node, NodeOptions, Participant, Programs, Server, TINY, answer,
    gguf,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    LIMIT, Series, count, ensure_before, ensure_contains, first_opening, number, post, serve, sleep_until,
    wait_until_counted, wait_until_stored, window,
};
use crate::modes::{at, mentions};

const CHAT: &str = "/v1/chat/completions";
const SYSTEM: &str = "Name the team.";

/// The pieces of a response in the form that the prompt names. It is correct only with the system prompt, or to a `bare` prompt.
fn pieces(request: &str) -> Vec<Value> {
    let call = |function: Value| json!({ "tool_calls": [{ "index": 0, "function": function }] });
    let (has, is_stream) = (
        |word: &str| request.contains(word),
        request.contains(r#""stream":true"#),
    );
    let content = match () {
        () if !has(SYSTEM) && !has("bare") => json!("How can I help?"),
        () if has("loop") && !has("tool_call_id") => {
            return vec![call(json!({ "name": "find", "arguments": "{}" }))];
        }
        () if has("route") && is_stream => {
            return vec![
                call(json!({ "name": "to", "arguments": "{\"team\":" })),
                call(json!({ "arguments": "\"refund\"}" })),
            ];
        }
        () if has("route") => {
            return vec![call(json!({ "name": "to", "arguments": r#"{"team":"refund"}"# }))];
        }
        () if has("parts") => {
            json!([{ "type": "reasoning", "text": "billing?" }, { "type": "text", "text": "refund" }])
        }
        () if has("field") => json!(r#"{"arguments": {"team": "refund"}}"#),
        () => json!(format!("<think>{}</think>refund", "billing? ".repeat(10_000))),
    };
    vec![json!({ "content": content })]
}

/// Responds to one request, as a model server or as a collector of spans.
fn respond(mut stream: &TcpStream, spans: &Sender<Value>) -> Result<()> {
    let (mut reader, mut head, mut request) = (BufReader::new(stream), String::new(), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let head = head.to_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let is_stream = request.contains(r#""stream":true"#);
    let (key, kind) = if is_stream {
        ("delta", "text/event-stream")
    } else {
        ("message", "application/json")
    };
    let response = json!({ "id": "resp_1", "status": "completed", "output": [{ "type": "message", "content": [{ "text": "refund" }] }] });
    let values = match head.split(' ').nth(1).unwrap_or_default() {
        "/v1/models" => vec![json!({ "data": [{ "id": "bot" }] })],
        "/v1/responses" if is_stream => vec![
            json!({ "response": { "status": "in_progress", "output": [] } }),
            json!({ "response": response }),
        ],
        "/v1/responses" => vec![response],
        CHAT => Vec::from_iter(
            pieces(&request)
                .iter()
                .map(|piece| json!({ "choices": [{ key: piece }] })),
        ),
        "/v1/traces" => spans
            .send(serde_json::from_str(&request)?)
            .map(|()| vec![json!({})])?,
        _ => vec![json!({})],
    };
    let body = String::from_iter(values.iter().map(|value| {
        if is_stream {
            format!("data: {value}\n\n")
        } else {
            value.to_string()
        }
    }));
    let length = body.len();
    Ok(write!(
        stream,
        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: {kind}\r\ncontent-length: {length}\r\n\r\n{body}"
    )?)
}

/// The URL of a new server, and the spans that it receives.
fn mock() -> Result<(String, Receiver<Value>)> {
    let (listener, (sender, spans)) = (TcpListener::bind("127.0.0.1:0")?, channel());
    let url = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || respond(&stream, &sender));
        }
    });
    Ok((url, spans))
}

struct Application {
    server: Server,
    _node: Node,
    user: Participant,
    url: String,
    spans: Receiver<Value>,
    folder: TempDir,
}

impl Application {
    fn start(options: &[&str]) -> Result<Self> {
        let ((url, spans), folder) = (mock()?, tempfile::tempdir()?);
        let user = Participant::init(
            &Programs::beside_this_test()?,
            folder.path(),
            "solo",
            &["company"],
        )?;
        let options = [&["--upstream", &url, "--otlp", &url], options].concat();
        Ok(Self {
            _node: Node::started(&user, folder.path(), &NodeOptions::default())?.0,
            server: serve(&user, &folder.path().join("server"), &[], &options)?,
            user,
            url,
            spans,
            folder,
        })
    }

    fn send(&self, path: &str, id: &str, body: &Value) -> Result<Value> {
        let parent = (
            "traceparent",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        );
        let (status, response) = post(&self.server.http, path, &[("x-request-id", id), parent], body)?;
        ensure!(status < 300, "{status} {response}");
        Ok(response)
    }

    fn chat(&self, id: &str, messages: &[(&str, &str)], is_stream: bool) -> Result<Value> {
        let messages = Value::from_iter(
            messages
                .iter()
                .map(|(role, text)| json!({ "role": role, "content": text })),
        );
        self.send(
            CHAT,
            id,
            &json!({ "model": "bot", "messages": messages, "stream": is_stream }),
        )
    }

    fn label(&self, id: &str, label: &str) -> Result<Value> {
        self.send("/v1/feedback", id, &json!({ "id": id, "label": label }))
    }

    fn evaluate(&self) -> Result<CommandOutput> {
        let mut command = self.user.command(&[
            "evaluate",
            "bot",
            "--dataset",
            "feedback:bot",
            "--endpoint",
            &self.url,
        ]);
        command.env("XDG_CACHE_HOME", self.folder.path().join("cache"));
        answer(self.user.programs(), command, LIMIT)
    }
}

#[test]
fn recorded_and_replayed_chats_have_the_same_accuracy() -> Result<()> {
    let app = Application::start(&["--feedback-context", "--feedback-field", "arguments.team"])?;
    for is_stream in [false, true] {
        for form in ["think", "parts", "field", "route", "loop", "wrong"] {
            let id = format!("{form}-{is_stream}");
            app.chat(&id, &[("system", SYSTEM), ("user", form)], is_stream)?;
            if form == "loop" {
                app.chat(
                    &id,
                    &[("system", SYSTEM), ("user", form), ("tool", "tool_call_id")],
                    is_stream,
                )?;
            }
            app.label(&id, if form == "wrong" { "billing" } else { "refund" })?;
        }
        // This id recurs with another input.
        let body = json!({ "model": "bot", "instructions": SYSTEM, "input": is_stream.to_string(), "stream": is_stream });
        let response = app.send("/v1/responses", "again", &body)?;
        ensure!(is_stream || at(&response, "/id")? == "resp_1", "{response}");
        app.label("again", "refund")?;
    }
    wait_until_stored(&app.user, 14)?;
    let (shown, replayed) = (
        app.user.ask(&["feedback", "show", "bot"])?,
        app.evaluate()?.success()?.json()?,
    );
    for (result, pointer) in [
        (&shown, "/models/0/accuracy/value"),
        (&replayed, "/models/0/overall/value"),
    ] {
        ensure!((number(result, pointer)? - 12.0 / 14.0).abs() < 1e-6, "{result}");
    }
    ensure!(
        count(&replayed, "/records")? == 14 && !replayed.to_string().contains("distinct ids"),
        "{replayed}"
    );
    Ok(())
}

#[test]
fn marks_and_chats_without_their_context_are_not_replayed() -> Result<()> {
    let app = Application::start(&[])?;
    app.chat("marked", &[("user", "bare")], false)?;
    wait_until_stored(&app.user, 1)?;
    app.user.ask(&["feedback", "label", "marked", "--correct"])?;
    mentions(&app.evaluate()?, &["cannot be compared on marks"])?;
    app.chat("instructed", &[("system", SYSTEM), ("user", "Hi")], false)?;
    app.label("instructed", "refund")?;
    mentions(
        &app.evaluate()?,
        &["has no records", "system prompt", "--feedback-context"],
    )?;
    app.chat("bare", &[("user", "bare")], false)?;
    app.label("bare", "refund")?;
    let output = app.evaluate()?.success()?;
    mentions(&output, &["1 of 2 labelled requests were skipped", "biased"])?;
    assert_eq!(number(&output.json()?, "/models/0/overall/value")?, 1.0);
    Ok(())
}

#[test]
fn a_chat_has_a_span_that_continues_its_trace_without_its_text() -> Result<()> {
    let app = Application::start(&[])?;
    app.chat("ticket-1", &[("user", "confidential")], true)?;
    app.server.stop()?;
    let export = app.spans.recv_timeout(LIMIT).context("no span was exported")?;
    let span = at(&export, "/resourceSpans/0/scopeSpans/0/spans/0")?;
    assert_eq!(span["traceId"], "0af7651916cd43dd8448eb211c80319c");
    assert_eq!(span["parentSpanId"], "b7ad6b7169203331");
    let text = export.to_string();
    for value in ["fieldmark", CHAT, "bot", "ticket-1", "200"] {
        ensure!(
            text.contains(&format!("\"stringValue\":\"{value}\"")),
            "{value}: {text}"
        );
    }
    ensure!(!text.contains("confidential"), "{text}");
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_series_replays_stored_requests_and_counts_the_others_as_unlabelled() -> Result<()> {
    const CHATS: usize = 60;
    const SERIES: Series<'static> = Series {
        name: "writer-in-use",
        models: &["writer"],
        records_max: CHATS,
        opens_in_seconds: 30,
        feedback: "label_delay = 1",
        ..Series::DEFAULT
    };
    let Some(weights) = gguf(TINY) else { return Ok(()) };
    let (network, (url, _), [acme, globex]) = (Consortium::start()?, mock()?, COMPANIES);
    network.publish("writer", &weights)?;
    let proxy = |name, options: &[&str]| {
        serve(
            network.people.named(name)?,
            &network.path(name),
            &[],
            &[&["--upstream", &url], options].concat(),
        )
    };
    let proxies = [
        (acme, proxy(acme, &["--feedback-context"])?, CHATS),
        (globex, proxy(globex, &[])?, 2),
    ];
    SERIES.create(&network)?;
    let mut joined = Value::Null;
    for (company, proxy, chats) in &proxies {
        joined = network.ask(company, &SERIES.join("--model bot --trust-models --force"))?;
        let mut labels = Vec::new();
        for number in 0..*chats {
            // The model repeats one sentence without end, so it is correct only under the request's own token limit.
            let (id, (tokens, label)) = (
                format!("chat-{number}"),
                [(2, "The capital"), (3, "The capital of")][number % 2],
            );
            let body =
                json!({ "model": "bot", "instructions": SYSTEM, "input": "Hi", "max_output_tokens": tokens });
            post(&proxy.http, "/v1/responses", &[("x-request-id", &id)], &body)?;
            labels.push(json!({ "id": id, "label": label }));
        }
        post(&proxy.http, "/v1/feedback", &[], &json!(labels))?;
    }
    let opening = first_opening(&joined)?;
    ensure_before(opening - std::time::Duration::from_secs(1), "the traffic")?;
    sleep_until(opening);
    wait_until_counted(network.people.named(acme)?, 0, CHATS)?;
    let other = window(network.people.named(globex)?, 0)?.unwrap_or_default();
    ensure!(other["records"] == 2 && other["labelled"] == 0, "{other}");
    ensure_contains(at(&network.board(SERIES.name)?, "/models/0/slices/field")?, 1.0)?;
    let compared = network.ask(acme, "evaluate writer --dataset feedback:bot")?;
    ensure!(number(&compared, "/models/0/overall/value")? == 1.0, "{compared}");
    Ok(())
}
