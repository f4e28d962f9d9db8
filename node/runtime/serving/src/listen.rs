//! A socket with a bound on connections, on the time for a request's head, and a graceful end; `axum::serve` has neither bound.
//!
//! REST and gRPC have a port each: HTTP/1.1 and HTTP/2 can be told apart only by waiting for bytes, which a slow client never
//! sends.

use std::convert::Infallible;
use std::future::Future;
use std::io::{self, Cursor};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_io_timeout::TimeoutStream;
use tower::ServiceExt as _;

use crate::connections::{Connection, Connections};
use crate::{ServerOptions, idle};

/// Most bytes read at once from an HTTP/1.1 connection; a head must fit. Small enough for the allocator to keep for the
/// next read, and for the processor's cache.
const BUFFER_BYTES: usize = 64 * 1024;
/// Most bytes of the header fields of a request over HTTP/2.
const HEADER_LIST_BYTES_MAX: u32 = 64 * 1024;
/// What an HTTP/2 client sends first.
const PREFACE_BYTES: usize = 24;
/// Pause between two looks for it.
const PREFACE_PAUSE: Duration = Duration::from_millis(10);
/// Most header fields of a request.
const HEADERS_MAX: usize = 128;
/// Most streams of one HTTP/2 connection at a time.
const STREAMS_MAX: u32 = 256;
/// Bytes that may be on their way to this server on one HTTP/2 stream, and twice that on a connection.
const WINDOW_BYTES: u32 = 4 << 20;
/// How often a silent HTTP/2 client is asked whether it is still there, and how long it may take to say so.
const PING_EVERY: Duration = Duration::from_secs(30);
/// Pause after a connection could not be accepted: too many files are open, for one.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Tells servers to stop. Clones tell the same servers.
#[derive(Debug, Clone)]
pub struct Stop(Arc<watch::Sender<bool>>);

impl Default for Stop {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(false)))
    }
}

impl Stop {
    /// Stops every server that was started with this: no new connection is taken, requests that were begun
    /// are answered.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }

    pub(crate) async fn wait(&self) {
        let mut told = self.0.subscribe();
        // The sender is in `self`, so it is not gone.
        let _ = told.wait_for(|stop| *stop).await;
    }
}

/// A router and how it is spoken to.
#[derive(Debug, Clone)]
pub struct Face {
    pub router: Router,
    /// Over HTTP/2 alone, as gRPC needs it; otherwise over HTTP/1.1 alone.
    pub http2: bool,
}

/// Serves a face (see [`crate::rest::face`] and [`crate::grpc::face`]) until told to stop; returns once every
/// request that was begun is answered, or the time for that is over.
pub fn serve(
    listener: TcpListener,
    face: Face,
    options: &ServerOptions,
    stop: Stop,
    drain: Duration,
) -> BoxFuture<'_, ()> {
    // An unboxed future would be compiled in each caller's crate, with all of hyper's server.
    Box::pin(accept_connections(listener, face, options, stop, drain))
}

async fn accept_connections(
    listener: TcpListener,
    face: Face,
    options: &ServerOptions,
    stop: Stop,
    drain: Duration,
) {
    let connections = Connections::new(options.connections_max);
    let mut tasks = JoinSet::new();
    loop {
        // Nobody has to leave before somebody comes.
        let accepted = async {
            let (stream, _) = listener.accept().await?;
            io::Result::Ok((stream, connections.open().await))
        };
        let accepted = tokio::select! {
            accepted = accepted => accepted,
            () = stop.wait() => break,
        };
        match accepted {
            Ok((stream, opened)) => {
                let (face, stop, options) = (face.clone(), stop.clone(), options.clone());
                tasks.spawn(async move { converse(stream, face, &options, &stop, opened).await });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                // The limit on open files may be lower than that on connections.
                connections.evict();
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
        while tasks.try_join_next().is_some() {}
    }
    drop(listener);
    let ended = async { while tasks.join_next().await.is_some() {} };
    if tokio::time::timeout(drain, ended).await.is_err() {
        tracing::warn!(
            left = tasks.len(),
            "connections were still open at the drain timeout"
        );
        tasks.shutdown().await;
    }
}

/// Answers what comes over one connection, until it ends.
async fn converse(stream: TcpStream, face: Face, options: &ServerOptions, stop: &Stop, opened: Connection) {
    // Answers are written whole; waiting for more would only delay them.
    let _ = stream.set_nodelay(true);
    let Face { router, http2 } = face;
    let head = options.head_timeout;
    let established = tokio::select! {
        biased;
        established = tokio::time::timeout(head, establish(stream, http2, options)) => established,
        () = stop.wait() => return,
        () = opened.asked_to_leave() => return,
    };
    let stream = match established.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(stream) => stream,
        Err(error) => return tracing::debug!(%error, "a connection ended before its first request"),
    };
    let (stream, head_timer) = idle::watch(stream, options);
    let opened = Arc::new(opened);
    let worked_on = Arc::clone(&opened);
    let service = service_fn(move |request: Request<Incoming>| {
        let router = router.clone();
        Arc::clone(&worked_on).busy(request.map(Body::new), move |request| answer(router, request))
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(head_timer)
        .header_read_timeout(head)
        .max_buf_size(BUFFER_BYTES)
        .max_headers(HEADERS_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES_MAX)
        .keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(PING_EVERY);
    let builder = if http2 {
        builder.http2_only()
    } else {
        builder.http1_only()
    };
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let ended = loop {
        tokio::select! {
            ended = connection.as_mut() => break ended,
            () = stop.wait() => {
                connection.as_mut().graceful_shutdown();
                break connection.as_mut().await;
            }
            () = opened.asked_to_leave() => {
                if opened.is_expendable() {
                    return;
                }
                // What was begun is answered, unless it stalls later; an idle connection ends at once.
                connection.as_mut().graceful_shutdown();
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(error = %error, "a connection ended early");
    }
}

/// A connection, with or without TLS.
trait Transport: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Transport for T {}

/// Waits for the TLS handshake and the HTTP/2 preface, where they apply. The preface is left to be read.
async fn establish(
    stream: TcpStream,
    http2: bool,
    options: &ServerOptions,
) -> io::Result<Pin<Box<dyn Transport>>> {
    // A client that does not read on would keep its answer in memory.
    let mut stream = Box::pin(TimeoutStream::new(stream));
    stream
        .as_mut()
        .set_write_timeout_pinned(Some(options.body_timeout));
    let mut preface = [0; PREFACE_BYTES];
    match &options.tls {
        Some(tls) if http2 => {
            let (mut read, write) = tokio::io::split(tls.acceptor("h2").accept(stream).await?);
            read.read_exact(&mut preface).await?;
            Ok(Box::pin(tokio::io::join(Cursor::new(preface).chain(read), write)))
        }
        Some(tls) => Ok(Box::pin(tls.acceptor("http/1.1").accept(stream).await?)),
        None if http2 => loop {
            match TimeoutStream::get_ref(&stream).peek(&mut preface).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                PREFACE_BYTES => return Ok(stream),
                _ => tokio::time::sleep(PREFACE_PAUSE).await,
            }
        },
        None => Ok(stream),
    }
}

fn answer(
    router: Router,
    request: Request<Body>,
) -> impl Future<Output = Result<axum::response::Response, Infallible>> {
    router.oneshot(request)
}
