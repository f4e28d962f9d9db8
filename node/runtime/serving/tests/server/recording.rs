//! What a server with feedback records over REST, gRPC and the OpenAI routes, and how it takes labels.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::response::Response;
use fieldmark_results::traffic::{Feedback, FeedbackOutcome};
use fieldmark_serving::grpc::proto::grpc_inference_service_client::GrpcInferenceServiceClient;
use fieldmark_serving::grpc::{self, proto};
use fieldmark_serving::{
    Backend, Doing, Failure, FeedbackStore, Instance, PoolOptions, Recorder, RecordingCounts, Refusal,
    Remedy, Repository, Respond, RespondChat, Servable, ServerOptions, Stop, Tag, Tensor, TensorSpec, rest,
};
use fieldmark_supervisor::{Listener, RunnerStatus};
use fieldmark_tensors::Arena;
use futures::StreamExt as _;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::opened;

/// A recorder and a store that log what happens.
#[derive(Debug, Default)]
pub(crate) struct Log {
    events: Mutex<Vec<String>>,
    ids: AtomicU64,
    is_stopped: AtomicBool,
}

impl Log {
    pub(crate) fn add(&self, event: String) {
        self.events.lock().unwrap().push(event);
    }

    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.events.lock().unwrap())
    }
}

fn texts(tensors: &[Tensor]) -> String {
    let texts = tensors.iter().flat_map(Tensor::text_elements);
    texts
        .map(|text| String::from_utf8_lossy(text))
        .collect::<Vec<_>>()
        .join("|")
}

impl Recorder for Log {
    fn record_chat(self: Arc<Self>, tag: &Tag, prompts: Tensor, _: &str) -> Option<RespondChat> {
        let respond = self.record(tag, &[prompts])?;
        Some(Box::new(|messages| {
            let texts = messages
                .iter()
                .filter_map(|message| message.pointer("/content/0")?.as_str());
            respond(&[Tensor::texts("text", [1], texts)]);
        }))
    }

    fn record(self: Arc<Self>, tag: &Tag, inputs: &[Tensor]) -> Option<Respond> {
        self.add(format!(
            "sample {} {} {}",
            tag.id,
            tag.slice.as_deref().unwrap_or("-"),
            texts(inputs)
        ));
        let persons = [0, 1].map(|row| tag.persons.of(row));
        if persons != [None; 2] {
            self.add(format!(
                "persons {}",
                persons.map(|person| person.unwrap_or("-")).join("|")
            ));
        }
        Some(Box::new(move |outputs| {
            self.add(format!("response {}", texts(outputs)))
        }))
    }
}

impl FeedbackStore for Log {
    fn new_id(&self) -> String {
        format!("new-{}", self.ids.fetch_add(1, Relaxed))
    }

    fn store(&self, items: Vec<Feedback>) -> Result<FeedbackOutcome, Failure> {
        items
            .iter()
            .for_each(|item| self.add(format!("feedback {}", item.id)));
        let (count, none) = (items.len() as u64, FeedbackOutcome::default());
        Ok(match self.is_stopped.load(Relaxed) {
            true => FeedbackOutcome {
                queued: count,
                ..none
            },
            false => FeedbackOutcome {
                accepted: count,
                ..none
            },
        })
    }

    fn log(&self, _: &[u8]) -> Result<Value, Failure> {
        Ok(Value::Null)
    }

    fn counts(&self) -> RecordingCounts {
        RecordingCounts {
            samples: 3,
            dropped: 2,
            spool_bytes: 1,
            forwarding: None,
        }
    }
}

/// A completion whose text is "Hello", whole or as events.
pub(crate) fn completion(is_stream: bool) -> Vec<String> {
    let event = |text| {
        format!(
            "data: {}\n\n",
            json!({ "id": "theirs", "choices": [{ "delta": { "content": text } }] })
        )
    };
    match is_stream {
        true => vec![event("Hel"), event("lo"), "data: [DONE]\n\n".to_owned()],
        false => {
            vec![json!({ "id": "theirs", "choices": [{ "message": { "content": "Hello" } }] }).to_string()]
        }
    }
}

/// A language model that repeats its input, and fails on "fail".
#[derive(Debug, Clone)]
struct Parrot(Arc<Log>);

impl Backend for Parrot {
    fn start(&self, _: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        Box::pin(async { Ok(Box::new(self.clone()) as Box<dyn Instance>) })
    }
}

impl Instance for Parrot {
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        self.0.add("run".to_owned());
        let (failure, remedy) = (
            Failure::new(fieldmark_serving::Kind::Model, "failed"),
            Remedy::Nothing,
        );
        let is_good = texts(&inputs) != "fail";
        Box::pin(async move { is_good.then_some(inputs).ok_or(Refusal { failure, remedy }) })
    }

    fn slots(&self) -> Option<usize> {
        Some(1)
    }

    fn tell(&self, inputs: Vec<Tensor>, listener: Listener) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        Box::pin(async move {
            self.0.add("run".to_owned());
            if let Listener::Client { body, answer, .. } = listener {
                for part in completion(String::from_utf8_lossy(&body).contains("stream")) {
                    answer.send(part.into()).await.unwrap();
                }
            }
            Ok(inputs)
        })
    }

    fn status(&self) -> RunnerStatus {
        RunnerStatus::default()
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(async {})
    }
}

/// A repository with the model `parrot`, which has been warmed up.
pub(crate) async fn parrot(log: &Arc<Log>) -> Repository {
    let spec = TensorSpec {
        name: "text".into(),
        datatype: "BYTES".into(),
        shape: vec![-1],
    };
    let servable = Servable {
        name: "parrot".into(),
        version: "1".into(),
        platform: "gguf".into(),
        inputs: vec![spec.clone()],
        outputs: vec![spec],
        labels: Vec::new(),
        backend: Arc::new(Parrot(Arc::clone(log))),
        options: PoolOptions {
            warm_up: vec![Tensor::texts("text", [1], ["warm"])],
            ..PoolOptions::default()
        },
        observer: None,
        pipeline: None,
        recorder: Some(Arc::clone(log) as _),
    };
    let repository = Repository::new(None);
    repository.load(servable).await.unwrap();
    assert_eq!(log.take(), ["run"], "the warm-up is not recorded");
    repository
}

async fn recording() -> (Arc<Log>, Repository, ServerOptions) {
    let log = Arc::new(Log::default());
    let options = ServerOptions {
        feedback: Some(Arc::clone(&log) as _),
        ..ServerOptions::default()
    };
    (Arc::clone(&log), parrot(&log).await, options)
}

/// A POST, or a GET if the body is null. A string is sent as it is.
pub(crate) async fn send(router: &Router, path: &str, headers: &[(&str, &str)], body: Value) -> Response {
    let method = if body.is_null() { "GET" } else { "POST" };
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", "localhost");
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    router
        .clone()
        .oneshot(request.body(Body::from(body)).unwrap())
        .await
        .unwrap()
}

pub(crate) async fn text(response: Response) -> String {
    String::from_utf8(to_bytes(response.into_body(), 1 << 20).await.unwrap().into()).unwrap()
}

const INFER: &str = "/v2/models/parrot/infer";

fn infer(id: &str, parameters: &Value, texts: &[&str]) -> Value {
    let input = json!({ "name": "text", "datatype": "BYTES", "shape": [texts.len()], "data": texts });
    json!({ "id": id, "parameters": parameters, "inputs": [input] })
}

#[tokio::test]
async fn a_request_is_sampled_before_the_model_runs_and_returns_its_id() {
    let (log, repository, options) = recording().await;
    let router = rest::face(&repository, &options).router;
    let both = [("x-request-id", "header"), ("x-fieldmark-slice", "zürich")];
    for (own, parameters, headers, id, slice) in [
        ("own", json!({ "slice": "bern" }), &both[..], "own", "bern"),
        ("", json!({}), &both, "header", "zürich"),
        ("", json!({ "slice": 7 }), &[], "new-0", "7"),
    ] {
        let response = send(&router, INFER, headers, infer(own, &parameters, &["a", "b"])).await;
        let (status, headers, body) = opened(response).await;
        assert!(
            status == 200 && headers["x-request-id"] == id && body["id"] == id,
            "{body}"
        );
        assert_eq!(
            log.take(),
            [&format!("sample {id} {slice} a|b"), "run", "response a|b"]
        );
    }
    let failed = send(&router, INFER, &[], infer("", &json!({}), &["fail"])).await;
    assert!(failed.status() == 422 && failed.headers()["x-request-id"] == "new-1");
    assert_eq!(log.take(), ["sample new-1 - fail", "run"]);
    let large = send(&router, INFER, &[], infer("", &json!({}), &["a"; 1_000])).await;
    assert!(large.status() == 200 && log.take().len() == 3);
}

/// A request of two rows with a column of persons.
fn with_persons(datatype: &str, persons: &Value) -> Value {
    let mut body = infer("id", &json!({ "person": "ada" }), &["a", "b"]);
    let shape = [persons.as_array().unwrap().len()];
    let column = json!({ "name": "fieldmark_person", "datatype": datatype, "shape": shape, "data": persons });
    body.get_mut("inputs")
        .and_then(Value::as_array_mut)
        .unwrap()
        .insert(0, column);
    body
}

#[tokio::test]
async fn a_column_a_parameter_or_a_header_names_persons_whom_no_model_sees() {
    let (log, repository, options) = recording().await;
    let router = rest::face(&repository, &options).router;
    let plain = rest::face(&repository, &ServerOptions::default()).router;
    let header = [("x-fieldmark-person", "bob")];
    for (body, persons) in [
        (infer("id", &json!({}), &["a", "b"]), "bob|bob"),
        (infer("id", &json!({ "person": 17 }), &["a", "b"]), "17|17"),
        (with_persons("BYTES", &json!([null, "eve"])), "-|eve"),
        (with_persons("INT16", &json!([-2, 300])), "-2|300"),
        (
            with_persons("UINT64", &json!([u64::MAX, 1])),
            "18446744073709551615|1",
        ),
    ] {
        assert_eq!(send(&router, INFER, &header, body.clone()).await.status(), 200);
        assert_eq!(
            log.take(),
            [
                "sample id - a|b",
                &format!("persons {persons}"),
                "run",
                "response a|b"
            ]
        );
        assert_eq!(send(&plain, INFER, &header, body).await.status(), 200);
        assert_eq!(log.take(), ["run"]);
    }
}

#[tokio::test]
async fn a_wrong_column_of_persons_is_refused_without_quoting_it() {
    let (log, repository, options) = recording().await;
    let router = rest::face(&repository, &options).router;
    for (body, fix) in [
        (with_persons("BYTES", &json!(["4711"])), "send shape [2]"),
        (
            with_persons("BYTES", &json!(["4711\n", "b"])),
            "control characters",
        ),
        (
            with_persons("FP32", &json!([4711, 2])),
            "BYTES or an integer type",
        ),
        (
            with_persons("INT64", &json!(["c-4711", "b"])),
            "BYTES for strings",
        ),
        (with_persons("BYTES", &json!([4711, 2])), "check the datatypes"),
    ] {
        let response = send(&router, INFER, &[], body).await;
        assert_eq!(response.status(), 400);
        let message = text(response).await;
        assert!(message.contains(fix) && !message.contains("4711"), "{message}");
    }
    assert!(log.take().is_empty());
}

#[tokio::test]
async fn invalid_requests_are_not_recorded_and_ids_matter_only_with_feedback() {
    let (log, repository, options) = recording().await;
    let (router, plain) = (
        rest::face(&repository, &options).router,
        rest::face(&repository, &ServerOptions::default()).router,
    );
    let long = "x".repeat(257);
    for (id, parameters, headers) in [
        (long.as_str(), json!({}), &[][..]),
        ("a\nb", json!({}), &[]),
        ("", json!({ "slice": long }), &[]),
        ("", json!({ "slice": true }), &[]),
        ("", json!({}), &[("x-request-id", long.as_str())]),
        ("", json!({}), &[("x-fieldmark-slice", "a\tb")]),
    ] {
        let body = infer(id, &parameters, &["a"]);
        assert_eq!(send(&router, INFER, headers, body.clone()).await.status(), 400);
        let served = send(&plain, INFER, headers, body).await;
        assert!(served.status() == 200 && !served.headers().contains_key("x-request-id"));
        assert_eq!(log.take(), ["run"]);
    }
    assert_eq!(
        send(&router, INFER, &[], json!({ "inputs": [] })).await.status(),
        400
    );
    assert!(log.take().is_empty());
    let (status, _, body) = opened(send(&plain, "/v1/feedback", &[], json!({})).await).await;
    assert!(status == 404 && body["error"]["message"].as_str().unwrap().contains("--feedback"));
    assert!(
        !text(send(&plain, "/metrics", &[], Value::Null).await)
            .await
            .contains("feedback")
    );
    let metrics = text(send(&router, "/metrics", &[], Value::Null).await).await;
    for line in ["samples_total 3", "dropped_total 2", "spool_bytes 1"] {
        assert!(
            metrics.contains(&format!("\nfieldmark_feedback_{line}\n")),
            "{metrics}"
        );
    }
}

#[tokio::test]
async fn grpc_calls_and_each_message_of_a_stream_are_recorded() {
    fn with_metadata<T>(message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request
            .metadata_mut()
            .insert("x-request-id", "call".parse().unwrap());
        request
            .metadata_mut()
            .insert("x-fieldmark-slice", "bern".parse().unwrap());
        request
    }
    let (log, repository, options) = recording().await;
    let router = grpc::face(&repository, &options, &Stop::default()).router;
    let mut client = GrpcInferenceServiceClient::with_origin(router, "http://localhost".parse().unwrap());
    let message = |text: &str| proto::ModelInferRequest {
        model_name: "parrot".into(),
        inputs: vec![proto::model_infer_request::InferInputTensor {
            name: "text".into(),
            datatype: "BYTES".into(),
            shape: vec![1],
            ..Default::default()
        }],
        raw_input_contents: vec![[&[4, 0, 0, 0], text.as_bytes()].concat().into()],
        ..Default::default()
    };
    let response = client.model_infer(with_metadata(message("good"))).await.unwrap();
    assert!(response.metadata().get("x-request-id").unwrap() == "call" && response.get_ref().id == "call");
    assert_eq!(log.take(), ["sample call bern good", "run", "response good"]);
    let messages = futures::stream::iter([message("good"), message("fail")]);
    let responses = client
        .model_stream_infer(with_metadata(messages))
        .await
        .unwrap()
        .into_inner();
    let ids: Vec<String> = responses
        .map(|one| one.unwrap().infer_response.unwrap().id)
        .collect()
        .await;
    assert_eq!(ids, ["new-0", "new-1"]);
    assert_eq!(
        log.take(),
        [
            "sample new-0 bern good",
            "run",
            "response good",
            "sample new-1 bern fail",
            "run"
        ]
    );
}

#[tokio::test]
async fn token_arrays_reach_no_model_and_the_error_names_the_langchain_setting() {
    let (log, repository, options) = recording().await;
    let router = rest::face(&repository, &options).router;
    for tokens in ["[9906, 1917]", "[ [9906], [1917] ]"] {
        let body = json!(format!(r#"{{"input": {tokens}}}"#));
        let response = send(&router, "/v1/embeddings", &[], body).await;
        assert_eq!(response.status(), 400);
        assert!(text(response).await.contains("check_embedding_ctx_length=False"));
    }
    send(&router, "/v1/embeddings", &[], json!({ "input": ["9906"] })).await;
    assert_eq!(log.take(), ["run"]);
}

#[tokio::test]
async fn a_completion_has_the_request_id_and_its_text_is_recorded() {
    let (log, repository, options) = recording().await;
    let (router, plain) = (
        rest::face(&repository, &options).router,
        rest::face(&repository, &ServerOptions::default()).router,
    );
    let chat = json!({ "messages": [{ "role": "user", "content": "Hi" }], "slice": "bern" });
    let stream = json!({ "prompt": "Hi", "slice": "bern", "stream": true });
    for (path, body, is_stream) in [
        ("/v1/chat/completions", chat, false),
        ("/v1/completions", stream, true),
    ] {
        let response = send(&router, path, &[("x-request-id", "mine")], body.clone()).await;
        assert_eq!(response.headers()["x-request-id"], "mine");
        assert_eq!(
            text(response).await,
            completion(is_stream).concat().replace("theirs", "mine")
        );
        assert_eq!(log.take(), ["sample mine bern Hi", "run", "response Hello"]);
        assert_eq!(
            text(send(&plain, path, &[], body).await).await,
            completion(is_stream).concat()
        );
        assert_eq!(log.take(), ["run"]);
    }
    send(&router, "/v1/embeddings", &[], json!({ "input": "Hi" })).await;
    assert_eq!(log.take(), ["run"]);
}

#[tokio::test]
async fn labels_are_stored_queued_or_rejected() {
    let (log, repository, options) = recording().await;
    let router = rest::face(&repository, &options).router;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let post = async |body: Value| opened(send(&router, "/v1/feedback", &form, body).await).await;
    let (status, _, outcome) = post(json!({ "id": "ticket-4711", "label": "refund" })).await;
    assert!(status == 200 && outcome["accepted"] == 1, "{outcome}");
    for invalid in [
        json!({ "id": "a" }),
        json!({ "id": "a", "rating": 4 }),
        json!("id=a"),
        json!("[{}"),
        json!("[] []"),
        json!(vec![0; 100_001]),
    ] {
        let (status, _, body) = post(invalid).await;
        assert!(
            status == 400 && body["error"]["type"] == "invalid_request_error",
            "{body}"
        );
    }
    assert_eq!(post(json!([])).await.0, 200);
    log.is_stopped.store(true, Relaxed);
    let (status, _, outcome) = post(json!([{ "id": 5, "rating": 1 }, { "id": "b", "lable": "x" }, 7])).await;
    assert!(
        status == 202 && outcome["queued"] == 1 && outcome["rejected"] == 2,
        "{outcome}"
    );
    assert!(outcome["rejected_ids"]["b"].is_string() && outcome["rejected_ids"]["[2]"].is_string());
    assert_eq!(log.take(), ["feedback ticket-4711", "feedback 5"]);
}

#[tokio::test]
async fn labels_need_the_token_and_no_foreign_origin() {
    let (log, repository, options) = recording().await;
    let open = rest::face(&repository, &options).router;
    let guarded = rest::face(
        &repository,
        &ServerOptions {
            token: Some("secret".into()),
            ..options
        },
    )
    .router;
    for (router, header, expected) in [
        (&open, ("origin", "https://other.example"), 403),
        (&open, ("origin", "null"), 403),
        (&guarded, ("authorization", "Bearer other"), 401),
        (&guarded, ("authorization", "Bearer secret"), 200),
    ] {
        let headers = [header, ("content-type", "text/plain")];
        let response = send(
            router,
            "/v1/feedback",
            &headers,
            json!({ "id": "a", "label": "b" }),
        )
        .await;
        assert_eq!(response.status(), expected);
    }
    assert_eq!(log.take(), ["feedback a"]);
}
