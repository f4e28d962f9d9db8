//! `/v1`: language models in the words of the OpenAI protocol.
//!
//! A request goes through the queue, limits and statistics of its model, and then to `llama-server` as it came but for its `person`,
//! so that it has whatever the installed version has. Only `model` and `stream` are read here, and the prompt for an observer or a
//! recorder. A request for a model that is not loaded here goes to the upstream server, if there is one. Reranking, and the embeddings
//! of other runtimes, continue in `tasks.rs`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use fieldmark_supervisor::{Endpoint, Listener};
use futures::future::{self, BoxFuture};
use futures::{FutureExt as _, StreamExt as _, stream};
use http_body_util::BodyExt as _;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tracing::field::Empty;

use super::answer::Pieces;
use super::body::{Reader, check_type};
use super::completion::Completion;
use super::destination::{Destination, destination, names};
use super::{Target, off_thread, tasks, traceparent, upstream};
use crate::memory::Reservation;
use crate::options::Shared;
use crate::request::shown;
use crate::upstream::routes::{Api, Route, deployment};
use crate::{Failure, Kind, Lease, Model, Parameter, Recorder, Tag, Task, Tensor, Upstream, persons};

/// Events that wait for a client that reads slowly; then the model waits.
const EVENTS_MAX: usize = 256;

/// What is read of a request.
#[derive(Deserialize)]
struct Asked {
    model: Option<String>,
    stream: Option<bool>,
    background: Option<Value>,
    n: Option<Value>,
    slice: Option<Value>,
    person: Option<Value>,
    dimensions: Option<IgnoredAny>,
    prompt_name: Option<IgnoredAny>,
    input_type: Option<IgnoredAny>,
}

/// The same for an observer or a recorder.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Question {
    messages: Vec<Value>,
    input: Value,
    prompt: Value,
}

/// One request, until its response has been sent or abandoned. Its span ends with it.
pub(super) struct Exchange {
    route: Route,
    pub(super) span: tracing::Span,
    arrived: Instant,
    pub(super) tag: Option<Tag>,
    upstream: Option<Arc<Upstream>>,
    status: Option<StatusCode>,
}

impl Exchange {
    fn broke(&mut self) {
        self.status = Some(StatusCode::BAD_GATEWAY);
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.span.record("status", self.status.map(u16::from));
        if let Some((upstream, status)) = self.upstream.as_ref().zip(self.status) {
            upstream.count(self.route, status, self.arrived.elapsed());
        }
    }
}

/// A failure as clients of this protocol read it.
#[derive(Debug)]
pub struct Refused(Failure);

/// `GET /v1/models`
pub(super) async fn models(State(shared): State<Shared>) -> Result<Response, Refused> {
    let served = Task::V1.map(|task| names(&shared.repository, Some(task)));
    let models: Vec<Value> = BTreeSet::from_iter(served.concat())
        .iter()
        .map(|name| described(name))
        .collect();
    Ok(match &shared.options.upstream {
        Some(server) => upstream::models(&shared, server, models).await?,
        None => Json(json!({ "object": "list", "data": models })).into_response(),
    })
}

/// `GET /v1/models/{model}`
pub(super) async fn model(State(shared): State<Shared>, target: Target) -> Result<Json<Value>, Refused> {
    Ok(Json(match destination(&shared, Some(&target.model), None)? {
        Destination::Local(_) => described(&target.model),
        Destination::Upstream(server) => upstream::model(&shared, server, &target.model).await?,
    }))
}

/// Completions and embeddings, and every path that has no other handler: it may be one of the upstream server.
pub(super) async fn infer(State(shared): State<Shared>, request: Request) -> Response {
    let (path, has_upstream) = (request.uri().path(), shared.options.upstream.is_some());
    match Route::find(request.method(), path) {
        Some(route) if has_upstream || matches!(route.api, Api::Common(_) | Api::Rerank) => {
            traced(shared, route, request).await
        }
        _ if has_upstream => refusal_at(
            path,
            Failure::not_found(
                "path not found; only inference routes are passed to the upstream server (see docs/guides/serving.md)",
            ),
        ),
        _ => refusal_at(path, Failure::not_found("path not found; see /v2/openapi.json")),
    }
}

/// A failure in the words of the protocol that a path belongs to.
pub(crate) fn refusal_at(path: &str, failure: Failure) -> Response {
    match path.starts_with("/v1/") || path.starts_with("/openai/") {
        true => Refused(failure).into_response(),
        false => failure.into_response(),
    }
}

/// The response, with the id of the request if it has one.
pub(super) async fn traced(shared: Shared, route: Route, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let mut exchange = Exchange {
        span: tracing::info_span!(
            "infer",
            route = route.pattern,
            model = Empty,
            version = Empty,
            request_id = Empty,
            traceparent = traceparent(&head.headers),
            status = Empty
        ),
        route,
        arrived: Instant::now(),
        tag: None,
        upstream: None,
        status: None,
    };
    let answered = match (route.api, &shared.options.upstream) {
        (Api::Bodiless(_), Some(server)) => {
            exchange.upstream = Some(Arc::clone(server));
            Box::pin(upstream::pass(
                server,
                (&head, Bytes::new()),
                None,
                shared.memory.reserve(),
            ))
            .await
        }
        (Api::Upload(task), _) => Box::pin(tasks::uploaded(&shared, task, &head, body, &mut exchange)).await,
        _ => Box::pin(answer(&shared, &head, body, &mut exchange)).await,
    };
    let mut response = answered.unwrap_or_else(|failure| refusal_at(head.uri.path(), failure));
    if let Some(tag) = &exchange.tag {
        exchange.span.record("request_id", tag.id.as_str());
        tag.write_to(response.headers_mut());
    }
    exchange.status = Some(response.status());
    response.map(|body| {
        Body::new(body.map_err(move |error| {
            exchange.broke();
            error
        }))
    })
}

async fn answer(
    shared: &Shared,
    head: &Parts,
    body: Body,
    exchange: &mut Exchange,
) -> Result<Response, Failure> {
    let route = exchange.route;
    // Ollama ignores the content type, and its documentation sends none with curl.
    if !route.pattern.starts_with("/api/") {
        check_type(&head.headers, &["application/json"])?;
    }
    let mut reader = Reader::new(shared, &head.headers, body)?;
    let body = reader.rest().await?;
    let json = body.clone();
    let asked = off_thread(json.len(), move || serde_json::from_slice::<Asked>(&json)).await?;
    let asked = asked.map_err(|error| Failure::invalid(format_args!("invalid request: {error}")))?;
    let name = deployment(head.uri.path())
        .or(asked.model.as_deref())
        .unwrap_or_default();
    exchange.span.record("model", shown(name));
    let task = match route.api {
        Api::Common(Endpoint::Embeddings) => Some(Task::Embedding),
        Api::Rerank => Some(Task::Reranking),
        _ => None,
    };
    let destination = destination(shared, Some(name), task)?;
    if task == Some(Task::Embedding) && matches!(destination, Destination::Local(_)) {
        let json = body.clone();
        off_thread(json.len(), move || refuse_tokens(&json)).await??;
    }
    if let (Destination::Local(lease), Some(task)) = (&destination, task)
        && asked.needs_pipeline(lease.model(), task)
    {
        let upload = tasks::Upload::json(shared, body, reader.lend()).await?;
        return Box::pin(tasks::respond(
            shared,
            (lease.model(), task),
            &head.headers,
            upload,
            exchange,
        ))
        .await;
    }
    let body = match asked.person {
        Some(_) => off_thread(body.len(), move || persons::without_field(&body)).await??,
        None => body,
    };
    // The result of a background Response is fetched later, so it would be stored as a failure.
    if route.is_recorded() && asked.background != Some(Value::Bool(true)) {
        exchange.tag = asked.tag(shared, &head.headers)?;
    }
    match (destination, route.api) {
        (Destination::Local(lease), Api::Common(endpoint)) => {
            let (model, servable) = (lease.model(), lease.model().servable());
            exchange.span.record("version", servable.version.as_str());
            let recorder = servable.recorder.clone().filter(|_| model.is_language_model());
            let input = servable.inputs.first().map_or("text", |spec| spec.name.as_str());
            let completion = sampled(exchange, recorder, input, (&asked, &body)).await?;
            let is_stream = endpoint != Endpoint::Embeddings && asked.stream == Some(true);
            local(lease, (endpoint, body), is_stream, completion, reader.lend()).await
        }
        (Destination::Local(lease), _) => Err(Failure::not_found(format!(
            "model '{}' runs on this server, which has no {}; use /v1/chat/completions",
            lease.model().servable().name,
            route.pattern
        ))),
        (Destination::Upstream(server), _) => {
            exchange.upstream = Some(Arc::clone(server));
            let recorder = server.recorder(name).await?;
            let completion = sampled(exchange, recorder, "text", (&asked, &body)).await?;
            server.admit(name).await?;
            upstream::pass(server, (head, body), completion, reader.lend()).await
        }
    }
}

/// Refuses token arrays. Clients make them with OpenAI's tokenizer, so `llama-server` would silently embed other words.
fn refuse_tokens(body: &[u8]) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Embeddings<'a> {
        #[serde(borrow)]
        input: &'a RawValue,
    }
    let input = serde_json::from_slice::<Embeddings<'_>>(body).map_or("", |request| request.input.get());
    let first = input
        .bytes()
        .find(|byte| *byte != b'[' && !byte.is_ascii_whitespace());
    if input.starts_with('[') && first.is_some_and(|byte| byte.is_ascii_digit()) {
        return Err(Failure::invalid(
            "token arrays are not supported, because each model has its own tokenizer; send strings. With LangChain's \
             OpenAIEmbeddings, set check_embedding_ctx_length=False",
        ));
    }
    Ok(())
}

impl Model {
    /// Runs a chat completion that is not streamed on a language model, and returns the JSON response. Its observer gets `inputs`.
    ///
    /// # Errors
    /// [`Failure`] of any kind.
    pub async fn chat(&self, inputs: Vec<Tensor>, body: Bytes) -> Result<Bytes, Failure> {
        let (answer, mut pieces) = mpsc::channel(EVENTS_MAX);
        Box::pin(self.tell(
            inputs,
            Listener::Client {
                endpoint: Endpoint::Chat,
                body,
                answer,
            },
        ))
        .await?;
        Ok(pieces.try_recv().unwrap_or_default())
    }
}

impl Asked {
    /// `llama-server` computes embeddings itself, but would ignore these options.
    fn needs_pipeline(&self, model: &Model, task: Task) -> bool {
        let has_options = self.dimensions.or(self.prompt_name).or(self.input_type).is_some();
        has_options || task != Task::Embedding || !model.is_language_model()
    }

    fn tag(&self, shared: &Shared, headers: &HeaderMap) -> Result<Option<Tag>, Failure> {
        // An array or an object is no more a name than `true` is.
        let parameter = |value: &Value| Parameter::deserialize(value).unwrap_or(Parameter::Bool(true));
        let named = [&self.slice, &self.person].map(|value| value.as_ref().map(parameter));
        shared.tag("", named, headers)
    }
}

/// Samples a request, whose prompts become the tensor `input`, before the model receives it.
async fn sampled(
    exchange: &Exchange,
    recorder: Option<Arc<dyn Recorder>>,
    input: &str,
    (asked, body): (&Asked, &Bytes),
) -> Result<Option<Completion>, Failure> {
    let Some(tag) = &exchange.tag else {
        return Ok(None);
    };
    let (json, input, own) = (body.clone(), input.to_owned(), tag.clone());
    let sample = move || {
        let (recorder, prompts) = (recorder?, prompts(&json));
        let rows = prompts.len();
        let prompts = Tensor::texts(input, [i64::try_from(rows).unwrap_or(i64::MAX)], prompts);
        Some((
            recorder.record_chat(&own, prompts, &String::from_utf8_lossy(&json)),
            rows,
        ))
    };
    let (respond, rows) = off_thread(body.len(), sample).await?.unwrap_or_default();
    let choices = asked.n.as_ref().and_then(|n| usize::try_from(n.as_u64()?).ok());
    // A Response keeps its id, by which the client continues the conversation.
    let id = (exchange.route.api != Api::Responses).then_some(tag.id.as_str());
    Ok(Some(Completion::new(id, respond, rows, choices.unwrap_or(1))))
}

/// The response of a model that is loaded here.
async fn local(
    lease: Lease,
    (endpoint, body): (Endpoint, Bytes),
    is_stream: bool,
    completion: Option<Completion>,
    mut held: Reservation,
) -> Result<Response, Failure> {
    let servable = lease.model().servable();
    let question = servable.observer.as_ref().map(|_| prompts(&body).join("\n"));
    let input =
        |spec: &crate::TensorSpec| Tensor::texts(&spec.name, [1], [question.as_deref().unwrap_or_default()]);
    let inputs = servable.inputs.iter().map(input).collect();
    let (answer, mut pieces) = mpsc::channel(EVENTS_MAX);
    let listener = Listener::Client {
        endpoint,
        body,
        answer,
    };
    if is_stream {
        let work = async move {
            let _held = held;
            lease.model().tell(inputs, listener).await.map(drop)
        };
        return streamed(work.boxed(), pieces, completion).await;
    }
    // An answer that is no stream is one piece, for which there is room.
    lease.model().tell(inputs, listener).await?;
    let mut whole = pieces.try_recv().unwrap_or_default();
    if let Some(completion) = completion {
        whole = off_thread(whole.len(), move || completion.whole(&whole)).await?;
    }
    held.set(whole.len())?;
    Ok((
        [(CONTENT_TYPE, "application/json")],
        Body::new(Pieces::new([whole], held)),
    )
        .into_response())
}

/// Events as they come. What fails before the first is told by the status, and later by a last event.
async fn streamed(
    work: BoxFuture<'static, Result<(), Failure>>,
    mut pieces: mpsc::Receiver<Bytes>,
    mut completion: Option<Completion>,
) -> Result<Response, Failure> {
    // In a task, so that its time is over also for a client that stops reading. Dropping the handle ends it.
    let (task, outcome) = work.remote_handle();
    tokio::spawn(task);
    let Some(first) = pieces.recv().await else {
        outcome.await?;
        return Err(Failure::new(
            Kind::Internal,
            "the model's server returned an empty response",
        ));
    };
    let last = |outcome: Result<(), Failure>| {
        let event = outcome
            .err()
            .map(|failure| format!("data: {}\n\n", said(&failure)));
        future::ready(event.map(Bytes::from))
    };
    let events = stream::iter([first])
        .chain(stream::poll_fn(move |context| pieces.poll_recv(context)))
        .map(move |events| match &mut completion {
            Some(completion) => completion.events(&events),
            None => events,
        })
        .chain(outcome.into_stream().filter_map(last));
    let headers = [
        (CONTENT_TYPE.as_str(), "text/event-stream"),
        (CACHE_CONTROL.as_str(), "no-cache"),
        // For nginx in front of this server, which would collect events.
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(events.map(Ok::<_, Infallible>))).into_response())
}

fn described(name: &str) -> Value {
    json!({ "id": name, "object": "model", "created": 0, "owned_by": crate::SERVER_NAME })
}

/// The text of the user's last message, or the prompt, or the prompts of a batch.
fn prompts(body: &[u8]) -> Vec<String> {
    let Question {
        messages,
        input,
        prompt,
    } = serde_json::from_slice(body).unwrap_or_default();
    let is_users = |message: &&Value| message.get("role").is_some_and(|role| role == "user");
    let last = messages
        .iter()
        .chain(input.as_array().into_iter().flatten())
        .rfind(is_users)
        .and_then(|message| message.get("content"));
    match last.unwrap_or(if input.is_string() { &input } else { &prompt }) {
        Value::String(text) => vec![text.clone()],
        Value::Array(parts) => {
            let texts = parts
                .iter()
                .filter_map(|part| part.get("text").unwrap_or(part).as_str());
            match last.is_none() && parts.first().is_some_and(Value::is_string) {
                true => texts.map(str::to_owned).collect(),
                false => vec![texts.collect::<Vec<_>>().join("\n")],
            }
        }
        _ => vec![String::new()],
    }
}

fn said(failure: &Failure) -> Value {
    let kind = match failure.kind.status().is_client_error() {
        true => "invalid_request_error",
        false => "server_error",
    };
    json!({ "error": { "message": failure.message, "type": kind, "param": null, "code": failure.kind.word() } })
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let body = Body::from(said(&self.0).to_string());
        self.0.into_response().map(|_| body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_is_what_the_user_said_last() {
        let asked = |body: Value| prompts(body.to_string().as_bytes());
        let parts = json!([{ "type": "text", "text": "this" }, { "type": "image_url" }, { "text": "too" }]);
        let messages = [
            ("user", json!("first")),
            ("user", parts),
            ("assistant", json!("no")),
        ];
        let messages = messages.map(|(role, content)| json!({ "role": role, "content": content }));
        assert_eq!(asked(json!({ "messages": messages })), ["this\ntoo"]);
        assert_eq!(asked(json!({ "prompt": "Once" })), ["Once"]);
        assert_eq!(asked(json!({ "prompt": ["a", "b"] })), ["a", "b"]);
        assert_eq!(asked(json!({ "messages": 7 })), [""]);
    }
}
