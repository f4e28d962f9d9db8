//! The socket of one `llama-server`, and HTTP over it.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use rustix::fs::{FileType, Mode, OFlags};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::FailureCode;

/// The socket's name in its folder.
const SOCKET: &str = "llama.sock";
/// Longest answer that is no stream, and longest event of one.
pub(super) const ANSWER_BYTES_MAX: usize = 256 << 20;
/// Longest message of the server that is repeated, in characters.
const MESSAGE_MAX: usize = 600;
/// Pause between two looks at a server that starts: a twentieth of the time so far, within these.
const LOOK_MIN: Duration = Duration::from_millis(2);
const LOOK_MAX: Duration = Duration::from_millis(100);
/// How long the server may take to notice that a request was cancelled; it checks once a second.
const CANCEL_WITHIN: Duration = Duration::from_secs(5);

/// Why a request was not answered.
#[derive(Debug)]
pub(crate) enum Trouble {
    /// The server said no, and serves on.
    Refused(FailureCode, String),
    /// The connection broke.
    Broken,
    /// What it said is no answer.
    Nonsense(String),
    /// It took too long.
    TimedOut,
}

/// A server that has loaded its model.
#[derive(Debug)]
pub(crate) struct Server {
    /// The socket itself, not its name: whatever the server does to its folder leads nowhere else.
    socket: OwnedFd,
    /// When it last sent output of the model. It tokenizes and applies templates even if the model hangs.
    heard: Mutex<Instant>,
}

/// An answer that arrives. Dropping it closes the connection, upon which the server stops working on it.
#[derive(Debug)]
pub(super) struct Reply<'a> {
    server: &'a Server,
    body: Incoming,
    status: StatusCode,
    pub(super) is_stream: bool,
    _connection: Connection,
}

#[derive(Debug)]
struct Connection {
    task: JoinHandle<()>,
    /// The request's tokens of the context, with a duplicate of the socket.
    reserved: Option<(OwnedSemaphorePermit, OwnedFd)>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
        if let (Some((tokens, socket)), Ok(runtime)) = (self.reserved.take(), Handle::try_current()) {
            runtime.spawn(async move {
                drop(timeout(CANCEL_WITHIN, hang_up(socket)).await);
                drop(tokens);
            });
        }
    }
}

/// Returns when the server has closed its end, by which time it has finished or cancelled the request.
async fn hang_up(socket: OwnedFd) -> std::io::Result<u64> {
    let mut socket = UnixStream::from_std(socket.into())?;
    socket.shutdown().await?;
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
}

impl Server {
    /// Waits, without an end of its own, until a server listens in `folder` and has loaded its model.
    pub(crate) async fn loaded(folder: &Path) -> Self {
        let started = Instant::now();
        let pause = || sleep((started.elapsed() / 20).clamp(LOOK_MIN, LOOK_MAX));
        let server = loop {
            match Self::open(&folder.join(SOCKET)) {
                Some(server) => break server,
                None => pause().await,
            }
        };
        loop {
            let health = server.send(Method::GET, "/health", Bytes::new(), None).await;
            if health.is_ok_and(|reply| reply.status.is_success()) {
                return server;
            }
            pause().await;
        }
    }

    fn open(path: &Path) -> Option<Self> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let socket = rustix::fs::open(path, flags, Mode::empty()).ok()?;
        let kind = FileType::from_raw_mode(rustix::fs::fstat(&socket).ok()?.st_mode);
        let heard = Mutex::new(Instant::now());
        (kind == FileType::Socket).then_some(Self { socket, heard })
    }

    /// When it last sent output of the model, to anybody.
    pub(crate) fn heard(&self) -> Instant {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Posts JSON, and returns an answer that is no refusal.
    pub(super) async fn post(&self, path: &str, body: Bytes) -> Result<Reply<'_>, Trouble> {
        self.post_reserved(path, body, None).await
    }

    /// The same, and releases `tokens` once the server has stopped working on the request.
    pub(super) async fn post_reserved(
        &self,
        path: &str,
        body: Bytes,
        tokens: Option<OwnedSemaphorePermit>,
    ) -> Result<Reply<'_>, Trouble> {
        let mut reply = self.send(Method::POST, path, body, tokens).await?;
        if reply.status.is_success() {
            return Ok(reply);
        }
        let said = serde_json::from_slice(&reply.whole().await?).unwrap_or_default();
        Err(refusal(reply.status.as_u16(), &said))
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        tokens: Option<OwnedSemaphorePermit>,
    ) -> Result<Reply<'_>, Trouble> {
        let socket = UnixStream::connect(format!("/proc/self/fd/{}", self.socket.as_raw_fd())).await;
        let socket = socket.map_err(|_| Trouble::Broken)?;
        let reserved =
            tokens.map(|tokens| socket.as_fd().try_clone_to_owned().map(|socket| (tokens, socket)));
        let reserved = reserved.transpose().map_err(|_| Trouble::Broken)?;
        let opened = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await;
        let (mut sender, connection) = opened.map_err(|_| Trouble::Broken)?;
        // What goes wrong with it is told to whoever waits for the answer.
        let task = tokio::spawn(async { drop(connection.await) });
        let connection = Connection { task, reserved };
        let request = Request::builder().method(method).uri(path);
        let request = request
            .header(HOST, "localhost")
            .header(CONTENT_TYPE, "application/json");
        let request = request.body(Full::new(body)).map_err(|_| Trouble::Broken)?;
        let response = sender.send_request(request).await.map_err(|_| Trouble::Broken)?;
        let kind = response.headers().get(CONTENT_TYPE);
        Ok(Reply {
            server: self,
            is_stream: kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")),
            status: response.status(),
            body: response.into_body(),
            _connection: connection,
        })
    }
}

impl Reply<'_> {
    /// Records that the model is making progress.
    pub(super) fn note_heard(&self) {
        *self.server.heard.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// The next bytes; nothing at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Trouble> {
        while let Some(frame) = self.body.frame().await {
            if let Ok(bytes) = frame.map_err(|_| Trouble::Broken)?.into_data() {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    /// All that is left.
    pub(super) async fn whole(&mut self) -> Result<Bytes, Trouble> {
        let mut whole = BytesMut::new();
        while let Some(bytes) = self.next().await? {
            if whole.len() + bytes.len() > ANSWER_BYTES_MAX {
                return Err(too_long());
            }
            whole.extend_from_slice(&bytes);
        }
        Ok(whole.freeze())
    }
}

pub(super) fn too_long() -> Trouble {
    let message = format!(
        "its reply is larger than {} MiB; send smaller requests",
        ANSWER_BYTES_MAX >> 20
    );
    Trouble::Refused(FailureCode::Output, message)
}

/// What `{"error": {"message": …}}` says, as one plain line.
pub(super) fn refusal(status: u16, said: &serde_json::Value) -> Trouble {
    let message = said
        .pointer("/error/message")
        .and_then(|message| message.as_str());
    let message = message
        .unwrap_or("it rejected the request without an error message")
        .chars();
    let message = message.map(|c| if c.is_control() { ' ' } else { c });
    // 501: something that this model cannot do.
    let code = match status {
        400..=499 | 501 => FailureCode::Input,
        _ => FailureCode::Model,
    };
    Trouble::Refused(code, message.take(MESSAGE_MAX).collect())
}
