//! Streamed tokens per second through `serve --upstream --feedback`, beside the upstream server asked directly.
//!
//! The upstream is a mock that uses almost no CPU and generates at the steady pace of a small model on a GPU.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use fieldmark_tests::together;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::{Interval, interval};

use super::{CONNECTIONS, Company, ROUNDS, median};
use crate::{Options, Row};

const MODEL: &str = "steady";
/// Tokens of a response, and the time for each.
const TOKENS: usize = 100;
const PACE: Duration = Duration::from_millis(4);
/// Requests of each client in a run.
const REQUESTS: usize = 3;

/// Gives each completion its own id.
static COMPLETIONS: AtomicU64 = AtomicU64::new(0);

pub(crate) fn rows(_: &Options) -> Result<Vec<Row>> {
    let direct = start_mock()?;
    let company = Company::start(&[], &["--upstream", &direct])?;
    let through = format!("http://{}", company.server.http);
    let round = |_| Ok([tokens_per_second(&through)?, tokens_per_second(&direct)?]);
    let [through, directly] = median((0..ROUNDS).map(round).collect::<Result<_>>()?)?;
    let rows = vec![
        Row::new(
            "feedback/upstream",
            through,
            "tokens/s",
            directly,
            "the upstream asked directly",
        )
        .with_goal(0.95),
        company.dropped("feedback/upstream-dropped")?,
    ];
    company.stop().map(|()| rows)
}

fn tokens_per_second(url: &str) -> Result<f64> {
    let started = Instant::now();
    together(&Vec::from_iter(0..CONNECTIONS), |client| {
        let agent = ureq::agent();
        for number in 0..REQUESTS {
            let message = json!({ "role": "user", "content": format!("Tell story {client}.{number}.") });
            let body = json!({ "model": MODEL, "messages": [message], "stream": true });
            let request = agent.post(format!("{url}/v1/chat/completions"));
            let response = request.content_type("application/json").send(body.to_string())?;
            let events = response.into_body().read_to_string()?;
            ensure!(
                events.matches(" word").count() == TOKENS,
                "not {TOKENS} tokens: {events}"
            );
        }
        Ok(())
    })?;
    Ok((CONNECTIONS * REQUESTS * TOKENS) as f64 / started.elapsed().as_secs_f64())
}

/// Starts the mock in a thread that lasts as long as the process, and returns its URL.
fn start_mock() -> Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let url = format!("http://{}", listener.local_addr()?);
    thread::spawn(move || runtime.block_on(accept(listener)));
    Ok(url)
}

async fn accept(listener: TcpListener) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let server = hyper::server::conn::http1::Builder::new();
        tokio::spawn(server.serve_connection(TokioIo::new(stream), service_fn(respond)));
    }
}

async fn respond(request: Request<Incoming>) -> hyper::Result<Response<Either<Full<Bytes>, Events>>> {
    let (head, body) = request.into_parts();
    body.collect().await?;
    let json = |status, value: serde_json::Value| {
        (
            status,
            "application/json",
            Either::Left(Full::from(value.to_string())),
        )
    };
    let (status, kind, body) = match head.uri.path() {
        "/v1/chat/completions" => {
            let events = Events {
                id: COMPLETIONS.fetch_add(1, Ordering::Relaxed),
                ticks: interval(PACE),
                sent: 0,
            };
            (StatusCode::OK, "text/event-stream", Either::Right(events))
        }
        "/v1/models" => json(StatusCode::OK, json!({ "data": [{ "id": MODEL }] })),
        _ => json(StatusCode::NOT_FOUND, json!({})),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    Ok(response)
}

/// One event for each token, and then the end.
struct Events {
    id: u64,
    ticks: Interval,
    sent: usize,
}

impl Body for Events {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.sent > TOKENS {
            return Poll::Ready(None);
        }
        ready!(self.ticks.poll_tick(context));
        let (choice, end) = match self.sent {
            TOKENS => (r#""delta":{},"finish_reason":"stop""#, "data: [DONE]\n\n"),
            _ => (r#""delta":{"content":" word"},"finish_reason":null"#, ""),
        };
        self.sent += 1;
        let id = self.id;
        let chunk = format!(
            r#"{{"id":"chatcmpl-{id}","object":"chat.completion.chunk","model":"{MODEL}","choices":[{{"index":0,{choice}}}]}}"#
        );
        Poll::Ready(Some(Ok(Frame::data(format!("data: {chunk}\n\n{end}").into()))))
    }
}
