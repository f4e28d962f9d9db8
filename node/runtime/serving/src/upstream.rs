//! The connection to a server of OpenAI's API that this server passes requests to.
//!
//! Only the [`routes`] for inference are passed. Redirects are not followed and no proxy is used. Dropping a request or the body of
//! its response closes the connection, which stops the generation.

pub(crate) mod routes;

use std::collections::BTreeMap;
use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use std::{fmt, io};

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use axum::http::request::{Builder, Parts};
use axum::http::{HeaderValue, Request, Response, StatusCode, Uri};
use bytes::Bytes;
use fieldmark_http::metrics::Exposition;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::options::Shared;
use crate::{Durations, Failure, Kind, Recorder};
use routes::{Api, Route};

/// The longest wait for a readiness probe.
const PROBE_MAX: Duration = Duration::from_secs(3);
/// How long its result holds. Anyone may ask for readiness, and must not be able to flood the upstream.
const PROBED_FOR: Duration = Duration::from_secs(1);
/// The longest time to open a connection.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Servers close unused connections, after 5 seconds at the earliest.
const IDLE_MAX: Duration = Duration::from_secs(3);
/// How long [`UpstreamPolicy::admit`] holds for a model.
const ADMITTED_FOR: Duration = Duration::from_secs(60);
/// The same if its requests are not recorded: the upstream may be about to load it.
const UNRECORDED_FOR: Duration = Duration::from_secs(1);
/// The most models that are remembered.
const ADMITTED_MAX: usize = 1_024;
/// The longest name of a model, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// Decides what may be sent to an upstream server. Its methods may block.
pub trait UpstreamPolicy: fmt::Debug + Send + Sync + 'static {
    /// Checks a connection that has just been opened, before anything is sent: another process may have taken the port.
    ///
    /// # Errors
    /// Why it must not be used.
    fn check_connection(&self) -> Result<(), Failure>;

    /// Checks a model, whose name is empty if the client gave none, and returns its recorder if its requests are recorded.
    ///
    /// # Errors
    /// Why no request may be sent to it.
    fn admit(&self, model: &str) -> Result<Option<Arc<dyn Recorder>>, Failure>;

    /// The recorder of a model that is known without contacting the upstream, so that an outage does not change what is sampled. It
    /// must not block.
    fn known(&self, _model: &str) -> Option<Arc<dyn Recorder>> {
        None
    }
}

/// Until when a model is admitted, and its recorder.
type Admission = (Instant, Option<Arc<dyn Recorder>>);

/// A server that receives the OpenAI requests for all models that are not loaded here.
pub struct Upstream {
    base: String,
    key: Option<String>,
    authorization: Option<HeaderValue>,
    timeout: Duration,
    client: Client<Connector, Full<Bytes>>,
    policy: Arc<dyn UpstreamPolicy>,
    admitted: Mutex<BTreeMap<String, Admission>>,
    /// When it was last probed, and whether it was ready.
    probed: tokio::sync::Mutex<Option<(Instant, bool)>>,
    /// By route pattern and status.
    durations: Mutex<BTreeMap<(&'static str, StatusCode), Durations>>,
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upstream")
            .field("base", &self.base)
            .finish_non_exhaustive()
    }
}

impl Upstream {
    /// The server at a base URL such as `http://127.0.0.1:11434/v1`. `key` is its bearer token. `timeout` limits the wait for a
    /// response, and for each further part of it.
    ///
    /// # Errors
    /// If the URL or the key is invalid.
    pub fn new(
        base: &str,
        key: Option<String>,
        timeout: Duration,
        policy: Arc<dyn UpstreamPolicy>,
    ) -> Result<Self, Failure> {
        let invalid = || Failure::invalid(format_args!("'{base}' is not a valid server URL"));
        let uri: Uri = base.parse().map_err(|_| invalid())?;
        let (tls, port) = match uri.scheme_str() {
            Some("http") => (None, 80),
            Some("https") => {
                let config = fieldmark_http::client::rustls_config().map_err(Failure::invalid)?;
                (Some(TlsConnector::from(Arc::new(config))), 443)
            }
            _ => return Err(invalid()),
        };
        let connector = Connector {
            host: uri
                .host()
                .ok_or_else(invalid)?
                .trim_matches(['[', ']'])
                .to_owned(),
            port: uri.port_u16().unwrap_or(port),
            tls,
            policy: Arc::clone(&policy),
        };
        let key = key.filter(|key| !key.is_empty());
        let bearer = |key: &String| HeaderValue::try_from(format!("Bearer {key}"));
        let authorization = key.as_ref().map(bearer).transpose();
        Ok(Self {
            base: base.trim_end_matches('/').to_owned(),
            authorization: authorization
                .map_err(|_| Failure::invalid("the API key contains control characters"))?,
            key,
            timeout,
            client: Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_MAX)
                .build(connector),
            policy,
            admitted: Mutex::default(),
            probed: tokio::sync::Mutex::default(),
            durations: Mutex::default(),
        })
    }

    /// The longest wait for a response.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The routes with a body that are passed and recorded, or else those that are only passed.
    #[must_use]
    pub fn routes(are_recorded: bool) -> Vec<&'static str> {
        let is_wanted =
            |route: &Route| route.is_recorded() == are_recorded && !matches!(route.api, Api::Bodiless(_));
        Route::all()
            .filter(is_wanted)
            .map(|route| route.pattern)
            .collect()
    }

    /// Whether it lists its models. One that is only limiting the rate is ready.
    async fn is_ready(self: Arc<Self>) -> bool {
        let mut probed = self.probed.lock().await;
        if let Some((_, is_ready)) = probed.filter(|(at, _)| at.elapsed() < PROBED_FOR) {
            return is_ready;
        }
        let status = timeout(PROBE_MAX, self.models())
            .await
            .ok()
            .and_then(|listed| Some(listed.ok()?.status()));
        let is_ready =
            status.is_some_and(|status| status.is_success() || status == StatusCode::TOO_MANY_REQUESTS);
        if !is_ready && probed.is_none_or(|(_, was_ready)| was_ready) {
            tracing::warn!(
                url = self.base,
                status = status.map(u16::from),
                "the upstream server is not ready"
            );
        }
        *probed = Some((Instant::now(), is_ready));
        is_ready
    }

    pub(crate) fn count(&self, route: Route, status: StatusCode, latency: Duration) {
        let mut durations = self.durations.lock().unwrap_or_else(PoisonError::into_inner);
        durations.entry((route.pattern, status)).or_default().add(latency);
    }

    pub(crate) fn metrics(&self, is_ready: bool) -> String {
        let (mut out, name) = (
            Exposition::default(),
            "fieldmark_upstream_request_duration_seconds",
        );
        out.single(
            "fieldmark_upstream_ready",
            "gauge",
            "Whether the upstream server is ready",
            is_ready.into(),
        );
        out.family(
            name,
            "histogram",
            "Latency of requests for the upstream server, to the end of the response",
        );
        for ((route, status), durations) in &*self.durations.lock().unwrap_or_else(PoisonError::into_inner) {
            durations.expose(&mut out, name, &[("route", route), ("status", status.as_str())]);
        }
        out.into()
    }

    /// The recorder of a model, also if the upstream is down. A request may be sent only after [`Self::admit`].
    pub(crate) async fn recorder(&self, model: &str) -> Result<Option<Arc<dyn Recorder>>, Failure> {
        match self.policy.known(model) {
            None => {
                (self.admit(model).await).or_else(|failure| self.policy.known(model).map(Some).ok_or(failure))
            }
            known => Ok(known),
        }
    }

    /// [`UpstreamPolicy::admit`], remembered for a while.
    pub(crate) async fn admit(&self, model: &str) -> Result<Option<Arc<dyn Recorder>>, Failure> {
        if model.len() > NAME_BYTES_MAX || model.contains(char::is_control) {
            return Err(Failure::invalid(format_args!(
                "\"model\" must have at most {NAME_BYTES_MAX} bytes, without control characters"
            )));
        }
        if let Some((_, recorder)) = self
            .admitted()
            .get(model)
            .filter(|(until, _)| Instant::now() < *until)
        {
            return Ok(recorder.clone());
        }
        let (policy, name) = (Arc::clone(&self.policy), model.to_owned());
        let recorder = blocking(move || policy.admit(&name)).await?;
        let valid_for = if recorder.is_some() {
            ADMITTED_FOR
        } else {
            UNRECORDED_FOR
        };
        let mut admitted = self.admitted();
        if admitted.len() >= ADMITTED_MAX {
            admitted.clear();
        }
        admitted.insert(model.to_owned(), (Instant::now() + valid_for, recorder.clone()));
        Ok(recorder)
    }

    fn admitted(&self) -> MutexGuard<'_, BTreeMap<String, Admission>> {
        self.admitted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gets its list of models.
    pub(crate) async fn models(&self) -> Result<Response<Incoming>, Failure> {
        self.send(Request::get(format!("{}/models", self.base)), Bytes::new())
            .await
    }

    /// Sends a client's request, for which a [`Route`] was found.
    pub(crate) async fn forward(&self, head: &Parts, body: Bytes) -> Result<Response<Incoming>, Failure> {
        let target = head.uri.path_and_query().map_or("", |target| target.as_str());
        let root = self.base.strip_suffix("/v1").unwrap_or(&self.base);
        let (url, key_header) = match target.strip_prefix("/v1") {
            Some(rest) => (
                format!("{}{rest}", self.base),
                rest.starts_with("/messages").then_some("x-api-key"),
            ),
            None if target.starts_with("/openai/") => {
                (format!("{}{target}", azure_root(root)), Some("api-key"))
            }
            None => (format!("{root}{target}"), None),
        };
        let mut request = Request::builder().method(&head.method).uri(url);
        for (name, value) in &routes::passed(&head.headers, routes::REQUEST_HEADERS) {
            request = request.header(name, value);
        }
        if let Some((name, key)) = key_header.zip(self.key.as_ref()) {
            request = request.header(name, key);
        }
        self.send(request, body).await
    }

    async fn send(&self, request: Builder, body: Bytes) -> Result<Response<Incoming>, Failure> {
        let mut request = request.header(USER_AGENT, concat!("fieldmark/", env!("CARGO_PKG_VERSION")));
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(body));
        let response = self.client.request(request.map_err(|error| failed(&error))?);
        let response = timeout(self.timeout, response)
            .await
            .map_err(|_| self.timed_out())?;
        response.map_err(|error| failed(&error))
    }

    /// The next part of a response; `None` at its end.
    pub(crate) async fn next(&self, body: &mut Incoming) -> Result<Option<Bytes>, Failure> {
        let frame = timeout(self.timeout, body.frame())
            .await
            .map_err(|_| self.timed_out())?;
        // What is not data is the trailer, which comes last.
        Ok(frame
            .transpose()
            .map_err(|error| failed(&error))?
            .and_then(|frame| frame.into_data().ok()))
    }

    /// An error response without the API key, which some servers quote when they reject it.
    pub(crate) fn redacted(&self, body: Bytes) -> Bytes {
        let text = String::from_utf8_lossy(&body);
        match self.key.as_deref().filter(|key| text.contains(key)) {
            Some(key) => text.replace(key, "(API key)").into(),
            None => body,
        }
    }

    fn timed_out(&self) -> Failure {
        let seconds = self.timeout.as_secs_f32();
        let message = format!(
            "the upstream server sent nothing for {seconds} s; request fewer tokens, or increase --timeout"
        );
        Failure::new(Kind::TimedOut, message)
    }
}

impl Shared {
    /// Whether the upstream server is ready, if there is one.
    pub(crate) async fn is_upstream_ready(&self) -> bool {
        match self.options.upstream.clone() {
            // In a task, so that the result is remembered also if the caller gives up.
            Some(upstream) => tokio::spawn(upstream.is_ready()).await.unwrap_or(false),
            None => true,
        }
    }
}

/// A URL without a final path segment `openai`, with which Azure's paths start. A host of that name stays.
fn azure_root(url: &str) -> &str {
    url.strip_suffix("/openai")
        .filter(|root| !root.ends_with('/'))
        .unwrap_or(url)
}

/// The innermost cause of an error, as this server's failure.
fn failed(mut error: &(dyn Error + 'static)) -> Failure {
    while let Some(source) = error.source() {
        error = source;
    }
    error.downcast_ref::<Failure>().cloned().unwrap_or_else(|| {
        let message = format!("the upstream server is not responding ({error}); check that it is running");
        Failure::new(Kind::Upstream, message)
    })
}

/// Runs work that may block on a thread for it.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    crate::rest::off_thread(usize::MAX, work).await?
}

/// A connection, with or without TLS.
trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

impl Connection for Box<dyn Transport> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// Opens connections to the one upstream server.
#[derive(Clone)]
struct Connector {
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
    policy: Arc<dyn UpstreamPolicy>,
}

impl Connector {
    async fn open(&self) -> io::Result<Box<dyn Transport>> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        Ok(Box::new(Box::pin(tls.connect(name, stream)).await?))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Transport>>;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Failure>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let opened = timeout(CONNECT_MAX, connector.open()).await;
            let transport = opened
                .map_err(|error| failed(&error))?
                .map_err(|error| failed(&error))?;
            blocking(move || connector.policy.check_connection()).await?;
            Ok(TokioIo::new(transport))
        })
    }
}
