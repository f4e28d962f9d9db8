//! Requests that share the context of a real `llama-server`. `cargo xtask test` prepares it and the model, which repeats one
//! sentence without end; without them these tests are skipped.

use std::process::Stdio;
use std::time::Duration;

use fieldmark_tensors::Tensor;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use super::admission::Admission;
use super::asking::{Asking, Prompt};
use super::server::{Server, Trouble};
use super::{Answers, Endpoint, LanguageRelease, Listener, LlamaServer};
use crate::status::SharedStatus;
use crate::{FailureCode, Limits, RunnerStatus};

const CONTEXT: u32 = 512;
const SLOTS: u32 = 8;
const SENTENCE: [&str; 7] = [" The", " capital", " of", " France", " is", " Paris", "."];

struct Fixture {
    server: Server,
    admission: Admission,
    release: LanguageRelease,
    status: SharedStatus,
    _process: Child,
}

impl Fixture {
    async fn start() -> Option<Self> {
        let models = fieldmark_skip::prepared("FIELDMARK_LANGUAGE_MODELS")?;
        let (folder, program) = (
            tempfile::tempdir().unwrap(),
            models.join("llama/bin/llama-server"),
        );
        let mut command = Command::new(&program);
        command.arg("--model").arg(models.join("tiny.gguf"));
        command.arg("--host").arg(folder.path().join("llama.sock"));
        command.args(format!("-c {CONTEXT} -np {SLOTS} -kvu -t 1 --jinja --offline").split(' '));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.kill_on_drop(true).spawn().unwrap();
        let release = LanguageRelease {
            server: LlamaServer { program },
            weights: Vec::new(),
            adapters: Vec::new(),
            answers: Answers::Text {
                instruction: String::new(),
                labels: Vec::new(),
                tokens_max: 7,
            },
            context: CONTEXT,
            slots: SLOTS,
            private_limits: Limits::default(),
        };
        let server = tokio::time::timeout(Duration::from_secs(120), Server::loaded(folder.path()));
        Some(Self {
            server: server.await.unwrap(),
            admission: Admission::new(&release),
            release,
            status: SharedStatus::new(RunnerStatus::default()),
            _process: process,
        })
    }

    async fn ask(&self, inputs: &[Tensor], listener: Option<Listener>) -> Result<Vec<Tensor>, Trouble> {
        let asking = Asking {
            server: &self.server,
            admission: Some(&self.admission),
            prompt: &Prompt::default(),
            release: &self.release,
            output: "response",
            time_max: Duration::from_secs(600),
            status: &self.status,
            is_timed: false,
        };
        Box::pin(asking.ask(inputs, listener)).await
    }

    async fn send(&self, body: &Value, answer: mpsc::Sender<bytes::Bytes>) -> Result<(), Trouble> {
        let listener = Listener::Client {
            endpoint: body
                .get("prompt")
                .map_or(Endpoint::Chat, |_| Endpoint::Completions),
            body: body.to_string().into(),
            answer,
        };
        self.ask(&[], Some(listener)).await.map(drop)
    }

    /// The response, or the events of its stream.
    async fn request(&self, body: &Value) -> Result<Vec<Value>, Trouble> {
        let (answer, mut pieces) = mpsc::channel(4096);
        self.send(body, answer).await?;
        let pieces = std::iter::from_fn(|| pieces.try_recv().ok());
        let parse = |piece: &[u8]| serde_json::from_slice(piece.strip_prefix(b"data:").unwrap_or(piece));
        Ok(pieces.map(|piece| parse(&piece).unwrap_or_default()).collect())
    }
}

fn chat(words: usize, mut more: Value) -> Value {
    more["messages"] = json!([{ "role": "user", "content": " word".repeat(words) }]);
    more["temperature"] = 0.into();
    more
}

fn strings<'a>(events: &'a [Value], path: &'a str) -> impl Iterator<Item = &'a str> {
    events
        .iter()
        .filter_map(move |event| event.pointer(path)?.as_str())
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn requests_that_together_exceed_the_context_wait_and_one_that_never_fits_is_invalid() {
    let Some(fixture) = Fixture::start().await else {
        return;
    };
    let requests = [
        chat(150, json!({ "max_tokens": 7 })),
        chat(151, json!({ "max_completion_tokens": 7, "stream": true })),
        chat(152, json!({ "max_tokens": 7, "n": 3 })),
        chat(153, json!({ "stop": "Paris" })),
        chat(154, json!({ "stop": "Paris", "stream": true })),
        chat(155, json!({ "stop": "Paris", "max_tokens": 100_000 })),
        json!({ "prompt": [" word".repeat(200), " word".repeat(201)], "max_tokens": 7, "temperature": 0 }),
        json!({ "prompt": vec![100; 300], "max_tokens": 7, "temperature": 0 }),
    ];
    let texts = [Tensor::texts("text", [4], vec![" word".repeat(200); 4])];
    let responses = join_all(requests.iter().map(|body| fixture.request(body)));
    let (responses, plain) = tokio::join!(responses, fixture.ask(&texts, None));
    for response in responses {
        assert!(json!(response.unwrap()).to_string().contains("France"));
    }
    assert_eq!(plain.unwrap()[0].shape, [4]);
    let refused = fixture.request(&chat(600, json!({}))).await.unwrap_err();
    assert!(matches!(refused, Trouble::Refused(FailureCode::Input, why) if why.contains("512 tokens")));
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn several_choices_fit_although_every_slot_holds_an_earlier_prompt() {
    let Some(fixture) = Fixture::start().await else {
        return;
    };
    let prompts: Vec<_> = (0..SLOTS).map(|slot| vec![100 + slot; 52]).collect();
    let earlier = json!({ "prompt": prompts, "max_tokens": 7, "ignore_eos": true });
    fixture.request(&earlier).await.unwrap();
    let body = chat(150, json!({ "max_tokens": 7, "n": SLOTS, "stream": true }));
    let events = fixture.request(&body).await.unwrap();
    assert_eq!(
        strings(&events, "/choices/0/finish_reason").collect::<Vec<_>>(),
        ["length"; SLOTS as usize]
    );
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn concurrent_responses_without_a_limit_may_each_fill_the_context() {
    let Some(fixture) = Fixture::start().await else {
        return;
    };
    let stream = json!({ "stream": true, "stream_options": { "include_usage": true } });
    let requests = [
        (chat(1, json!({})), "/choices/0/message/content"),
        (chat(2, stream.clone()), "/choices/0/delta/content"),
        (chat(3, stream), "/choices/0/delta/content"),
        (
            json!({ "prompt": " word", "stream": true, "temperature": 0 }),
            "/choices/0/text",
        ),
    ];
    let responses = join_all(requests.iter().map(|(body, _)| fixture.request(body))).await;
    for (events, (body, path)) in responses.into_iter().zip(&requests) {
        let events = events.unwrap();
        let usage = events.iter().find_map(|event| event.get("usage")).unwrap();
        // This tokenizer spells the sentence in bytes, so a stream's text fills the context sooner than its tokens would.
        let least = body.get("stream").map_or(CONTEXT, |_| CONTEXT / 2);
        let total = usage["total_tokens"].as_u64().unwrap();
        assert!((least.into()..=CONTEXT.into()).contains(&total), "{usage}");
        assert!(usage["prompt_tokens"].as_u64() < Some(30), "{usage}");
        let text: String = strings(&events, path).collect();
        assert!(text.starts_with(&SENTENCE.concat()) && text.len() > 300, "{text}");
        assert_eq!(
            strings(&events, "/choices/0/finish_reason").collect::<Vec<_>>(),
            ["length"]
        );
        assert!(strings(&events, "/id").all(|id| events[0]["id"] == id));
    }
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn streams_without_a_limit_run_concurrently_and_release_their_tokens_when_cancelled() {
    let Some(fixture) = Fixture::start().await else {
        return;
    };
    let body = chat(1, json!({ "stream": true }));
    // No client reads beyond its first event, so no stream can end before all have started.
    let (senders, mut receivers): (Vec<_>, Vec<_>) = (0..SLOTS).map(|_| mpsc::channel(1)).unzip();
    tokio::select! {
        ended = join_all(senders.into_iter().map(|answer| fixture.send(&body, answer))) => panic!("{ended:?}"),
        first = join_all(receivers.iter_mut().map(mpsc::Receiver::recv)) => assert!(first.iter().all(Option::is_some)),
    }
    fixture.request(&chat(480, json!({}))).await.unwrap();
}
