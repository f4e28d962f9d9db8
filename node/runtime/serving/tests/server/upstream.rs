//! Passing requests through to a mock of OpenAI's API on loopback.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use fieldmark_serving::{
    Face, Failure, Kind, Recorder, Repository, ServerOptions, Stop, Upstream, UpstreamPolicy, rest, serve,
};
use futures::StreamExt as _;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc};

use crate::opened;
use crate::recording::{Log, completion, parrot, send, text};

const CHAT: &str = "/v1/chat/completions";

#[derive(Debug, Default)]
struct Policy {
    log: Arc<Log>,
    connections: AtomicUsize,
    is_foreign: AtomicBool,
}

impl UpstreamPolicy for Policy {
    fn check_connection(&self) -> Result<(), Failure> {
        self.connections.fetch_add(1, Relaxed);
        match self.is_foreign.load(Relaxed) {
            true => Err(Failure::new(Kind::Upstream, "the port belongs to another user")),
            false => Ok(()),
        }
    }

    fn admit(&self, model: &str) -> Result<Option<Arc<dyn Recorder>>, Failure> {
        match model {
            "cloud" => Err(Failure::new(Kind::Forbidden, "it runs elsewhere")),
            _ => Ok(Some(Arc::clone(&self.log) as _)),
        }
    }
}

/// The sending end of a response that the test writes. It is closed when the mock's connection is.
type Manual = mpsc::Sender<String>;

/// Responds as the model's name says.
async fn mock(uri: Uri, body: &str, manual: mpsc::UnboundedSender<Manual>) -> Response {
    let asked: Value = serde_json::from_str(body).unwrap_or_default();
    let events = [("content-type", "text/event-stream")];
    match asked.get("model").and_then(Value::as_str).unwrap_or(uri.path()) {
        "/v1/models" => json!({ "data": [{ "id": "qwen:latest" }, { "id": "parrot" }] })
            .to_string()
            .into_response(),
        "busy" => (
            StatusCode::TOO_MANY_REQUESTS,
            [
                ("retry-after", "7"),
                ("x-ratelimit-remaining-tokens", "0"),
                ("set-cookie", "a=b"),
            ],
            "slow down, sk-key",
        )
            .into_response(),
        "moved" => (StatusCode::TEMPORARY_REDIRECT, [("location", "/v1/models")]).into_response(),
        "stream" => (events, completion(true).concat()).into_response(),
        "manual" => {
            let (sender, mut parts) = mpsc::channel(4);
            manual.send(sender).unwrap();
            let first = futures::stream::iter(parts.recv().await);
            let parts = first.chain(futures::stream::poll_fn(move |context| parts.poll_recv(context)));
            (events, Body::from_stream(parts.map(Ok::<_, Infallible>))).into_response()
        }
        _ => completion(false).concat().into_response(),
    }
}

struct Setup {
    options: ServerOptions,
    policy: Arc<Policy>,
    /// The path and `Authorization` of each request that reached the mock.
    received: Arc<Log>,
    manual: Mutex<mpsc::UnboundedReceiver<Manual>>,
    mock: tokio::task::JoinHandle<()>,
}

impl Setup {
    async fn new(key: Option<&str>, timeout: Duration) -> Self {
        let (received, (sender, manual)) = (Arc::new(Log::default()), mpsc::unbounded_channel());
        let log = Arc::clone(&received);
        let router = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: String| {
            let bearer = headers
                .get("authorization")
                .map_or("-", |value| value.to_str().unwrap());
            log.add(format!("{uri} {bearer}"));
            if format!("{headers:?} {body}").contains("customer-") {
                log.add("an identifier".to_owned());
            }
            for name in ["traceparent", "api-key", "x-api-key", "cookie"] {
                headers
                    .get(name)
                    .into_iter()
                    .for_each(|value| log.add(format!("{name} {}", value.to_str().unwrap())));
            }
            let sender = sender.clone();
            async move { mock(uri, &body, sender).await }
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}/v1", listener.local_addr().unwrap());
        let mock = tokio::spawn(async move {
            let (face, options) = (Face { router, http2: false }, ServerOptions::default());
            serve(listener, face, &options, Stop::default(), Duration::ZERO).await;
        });
        let policy = Arc::new(Policy::default());
        let upstream = Upstream::new(&base, key.map(str::to_owned), timeout, Arc::clone(&policy) as _);
        let options = ServerOptions {
            upstream: Some(Arc::new(upstream.unwrap())),
            feedback: Some(Arc::clone(&policy.log) as _),
            ..ServerOptions::default()
        };
        Self {
            options,
            policy,
            received,
            manual: Mutex::new(manual),
            mock,
        }
    }

    async fn plain() -> Self {
        Self::new(None, Duration::from_secs(600)).await
    }

    fn router(&self) -> Router {
        rest::face(&Repository::new(None), &self.options).router
    }

    /// Starts a request to the model `manual`.
    async fn manual(&self) -> (tokio::task::JoinHandle<Response>, Manual) {
        let router = self.router();
        let client = tokio::spawn(async move { send(&router, CHAT, &[], chat("manual")).await });
        (client, self.manual.lock().await.recv().await.unwrap())
    }
}

fn chat(model: &str) -> Value {
    json!({ "model": model, "messages": [{ "role": "user", "content": "Hi" }] })
}

#[tokio::test]
async fn both_rerank_paths_of_cohere_are_passed_on_unchanged() {
    let setup = Setup::plain().await;
    for path in ["/v1/rerank", "/v2/rerank"] {
        let response = send(&setup.router(), path, &[], json!({ "model": "qwen" })).await;
        assert_eq!(response.status(), 200);
        assert_eq!(setup.received.take().pop().unwrap(), format!("{path} -"));
    }
}

#[tokio::test]
async fn completions_are_recorded_and_connections_reused() {
    let mut setup = Setup::plain().await;
    for (model, is_stream) in [("qwen", false), ("stream", true)].repeat(10) {
        let response = send(&setup.router(), CHAT, &[("x-request-id", "mine")], chat(model)).await;
        assert_eq!(response.headers()["x-request-id"], "mine");
        assert_eq!(
            text(response).await,
            completion(is_stream).concat().replace("theirs", "mine")
        );
        assert_eq!(setup.policy.log.take(), ["sample mine - Hi", "response Hello"]);
    }
    assert!(setup.policy.connections.load(Relaxed) < 20);
    let embedded = send(&setup.router(), "/v1/embeddings", &[], json!({ "model": "qwen" })).await;
    assert_eq!(text(embedded).await, completion(false).concat());
    assert_eq!(setup.received.take().pop().unwrap(), "/v1/embeddings -");
    setup.options.feedback = None;
    let unchanged = send(&setup.router(), "/v1/completions", &[], chat("stream")).await;
    assert_eq!(text(unchanged).await, completion(true).concat());
    assert!(setup.policy.log.take().is_empty());
}

#[tokio::test]
async fn a_person_is_recorded_and_never_forwarded() {
    let mut setup = Setup::plain().await;
    let (headers, mut named) = (
        [("x-request-id", "mine"), ("x-fieldmark-person", "customer-1")],
        chat("qwen"),
    );
    named["person"] = "customer-2".into();
    for (body, persons) in [
        (chat("qwen"), "persons customer-1|customer-1"),
        (named.clone(), "persons customer-2|customer-2"),
    ] {
        assert_eq!(send(&setup.router(), CHAT, &headers, body).await.status(), 200);
        assert_eq!(
            setup.policy.log.take(),
            ["sample mine - Hi", persons, "response Hello"]
        );
    }
    setup.options.feedback = None;
    for path in [CHAT, "/v1/embeddings"] {
        assert_eq!(
            send(&setup.router(), path, &headers, named.clone())
                .await
                .status(),
            200
        );
    }
    assert_eq!(
        setup.received.take(),
        [CHAT, CHAT, CHAT, "/v1/embeddings"].map(|path| format!("{path} -"))
    );
}

#[tokio::test]
async fn errors_keep_their_status_and_redirects_are_not_followed() {
    let setup = Setup::new(Some("sk-key"), Duration::from_secs(600)).await;
    let busy = send(&setup.router(), CHAT, &[], chat("busy")).await;
    assert!(busy.status() == 429 && busy.headers()["retry-after"] == "7");
    assert_eq!(text(busy).await, "slow down, (API key)");
    let moved = send(&setup.router(), CHAT, &[], chat("moved")).await;
    assert!(moved.status() == 307 && !moved.headers().contains_key("location"));
    assert_eq!(setup.received.take(), ["/v1/chat/completions Bearer sk-key"; 2]);
    assert_eq!(
        setup.policy.log.take(),
        ["sample new-0 - Hi", "sample new-1 - Hi"]
    );
}

#[tokio::test]
async fn nothing_is_sent_that_the_guard_the_limits_or_the_policy_refuse() {
    let mut setup = Setup::plain().await;
    (setup.options.token, setup.options.body_bytes_max) = (Some("secret".into()), 1_000);
    let (router, token) = (setup.router(), [("authorization", "Bearer secret")]);
    assert_eq!(send(&router, CHAT, &[], chat("qwen")).await.status(), 401);
    for (model, status) in [("cloud", 403), (&"x".repeat(300), 400), (&"x".repeat(2_000), 413)] {
        assert_eq!(send(&router, CHAT, &token, chat(model)).await.status(), status);
    }
    assert_eq!(send(&router, "/api/pull", &token, json!({})).await.status(), 404);
    setup.policy.is_foreign.store(true, Relaxed);
    let (status, _, body) = opened(send(&router, CHAT, &token, chat("qwen")).await).await;
    assert!(
        status == 502 && body["error"]["message"] == "the port belongs to another user",
        "{body}"
    );
    assert!(setup.received.take().is_empty());
    setup.policy.is_foreign.store(false, Relaxed);
    assert_eq!(send(&router, CHAT, &token, chat("qwen")).await.status(), 200);
    assert_eq!(
        setup.received.take(),
        ["/v1/chat/completions -"],
        "the token is not forwarded"
    );
}

#[tokio::test]
async fn events_are_not_buffered_and_a_client_that_leaves_cancels_the_request() {
    let setup = Setup::plain().await;
    let (client, upstream) = setup.manual().await;
    client.abort();
    upstream.closed().await;

    let (client, upstream) = setup.manual().await;
    upstream.send(completion(true).remove(0)).await.unwrap();
    let mut events = client.await.unwrap().into_body().into_data_stream();
    assert_eq!(
        events.next().await.unwrap().unwrap(),
        completion(true)[0].replace("theirs", "new-1")
    );
    drop(events);
    upstream.closed().await;
    assert_eq!(
        setup.policy.log.take(),
        ["sample new-0 - Hi", "sample new-1 - Hi"]
    );
}

#[tokio::test]
async fn an_upstream_that_hangs_or_dies_is_an_error() {
    let hanging = Setup::new(None, Duration::from_millis(50)).await;
    assert_eq!(
        send(&hanging.router(), CHAT, &[], chat("manual")).await.status(),
        504
    );

    let setup = Setup::plain().await;
    let (waiting, _silent) = setup.manual().await;
    let (streaming, upstream) = setup.manual().await;
    upstream.send(completion(true).remove(0)).await.unwrap();
    let events = streaming.await.unwrap().into_body();
    setup.mock.abort();
    assert_eq!(waiting.await.unwrap().status(), 502);
    assert!(axum::body::to_bytes(events, 1 << 20).await.is_err());
    assert!(
        setup
            .policy
            .log
            .take()
            .iter()
            .all(|event| event.starts_with("sample"))
    );
}

#[tokio::test]
async fn local_models_come_first() {
    let setup = Setup::plain().await;
    let router = rest::face(&parrot(&setup.policy.log).await, &setup.options).router;
    assert_eq!(send(&router, CHAT, &[], chat("parrot")).await.status(), 200);
    assert!(setup.received.take().is_empty());
    let (_, _, list) = opened(send(&router, "/v1/models", &[], Value::Null).await).await;
    assert_eq!(list["data"][0]["owned_by"], "fieldmark");
    assert_eq!(
        list["data"].as_array().unwrap()[1..],
        [json!({ "id": "qwen:latest" })]
    );
    assert_eq!(
        send(&router, "/v1/models/qwen", &[], Value::Null).await.status(),
        200
    );
    assert_eq!(
        send(&router, "/v1/models/other", &[], Value::Null).await.status(),
        404
    );
    assert_eq!(setup.received.take(), ["/v1/models -"; 3]);
}

#[tokio::test]
async fn inference_routes_are_passed_with_tracing_and_rate_limit_headers() {
    let setup = Setup::new(Some("sk-key"), Duration::from_secs(600)).await;
    let headers = [
        ("traceparent", "t"),
        ("cookie", "c"),
        ("api-key", "theirs"),
        ("x-api-key", "theirs"),
    ];
    for (path, key, samples) in [
        ("/v1/responses", None, 1),
        ("/v1/messages", Some("x-api-key sk-key"), 0),
        ("/api/chat", None, 0),
        (
            "/openai/deployments/gpt-4.1/chat/completions?api-version=2024-10-21",
            Some("api-key sk-key"),
            1,
        ),
        ("/openai/v1/responses", Some("api-key sk-key"), 1),
    ] {
        let response = send(&setup.router(), path, &headers, chat("busy")).await;
        assert_eq!(response.headers()["x-ratelimit-remaining-tokens"], "0");
        assert!(!response.headers().contains_key("set-cookie"));
        let first = format!("{path} Bearer sk-key");
        assert_eq!(
            setup.received.take(),
            Vec::from_iter([first.as_str(), "traceparent t"].into_iter().chain(key))
        );
        assert_eq!(setup.policy.log.take().len(), samples, "{path}");
    }
    let metrics = text(send(&setup.router(), "/metrics", &[], Value::Null).await).await;
    assert!(
        metrics.contains("_seconds_count{route=\"/v1/responses\",status=\"429\"} 2\n"),
        "{metrics}"
    );
}

#[tokio::test]
async fn administrative_routes_are_not_passed() {
    let setup = Setup::plain().await;
    for path in [
        "/api/create",
        "/api/delete",
        "/v1/files",
        "/v1/load_lora_adapter",
        "/openai/v1/files",
        "/v1/responses/..",
        "/v1/responses/a%2Fb",
    ] {
        for body in [Value::Null, chat("qwen")] {
            assert_eq!(
                send(&setup.router(), path, &[], body).await.status(),
                404,
                "{path}"
            );
        }
    }
    assert_eq!(
        send(&setup.router(), "/api/chat", &[], chat("cloud"))
            .await
            .status(),
        403
    );
    assert!(setup.received.take().is_empty());
}

#[tokio::test]
async fn readiness_follows_the_upstream() {
    let setup = Setup::plain().await;
    let status = async |path| send(&setup.router(), path, &[], Value::Null).await.status();
    setup.policy.is_foreign.store(true, Relaxed);
    assert!(status("/v2/health/ready").await == 503 && status("/v2/health/live").await == 200);
    setup.policy.is_foreign.store(false, Relaxed);
    // The result of a probe holds for a second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(status("/v2/health/ready").await, 200);
}
