//! Talks to the running node's private API.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::audit::USER_HEADER;
use fieldmark_api::failure::FailureAnswer;
use fieldmark_api::node::{NodeVersion, Status};
use fieldmark_node::home::{self, Endpoint, HomeError};
use fieldmark_node::http::api::body_bytes_max;
pub(crate) use fieldmark_pages::query_value as encoded;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{HeaderValue, Request, Response, StatusCode};
use ureq::middleware::MiddlewareNext;
use ureq::{Agent, Body, RequestBuilder, SendBody};

use crate::answer::Answer;
use crate::args::Global;
use crate::failure::{Exit, Failure, classify};

/// The version of this command, which its node must have too.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Most bytes of an answer.
const ANSWER_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Longest time to connect: the node is on this machine.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// How long a node may take to open its data folder.
const START_MAX: Duration = Duration::from_secs(60);
/// Head start of a node that was started with the command, as in `fieldmark node run & fieldmark search`.
pub(crate) const HEAD_START: Duration = Duration::from_millis(300);
/// The same for the start that follows `join` with a single-use invite.
const FIRST_HEAD_START: Duration = Duration::from_secs(5);
/// Longest time for which a command waits for what its node may be hearing of.
const NEWS_MAX: Duration = Duration::from_secs(10);
/// Time between two looks at what is not there yet.
const LOOK: Duration = Duration::from_millis(50);

/// A connection to the node of one data folder.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    agent: Agent,
    endpoint: Endpoint,
    data: PathBuf,
    /// Set once the node has reported [`VERSION`].
    checked: Arc<OnceLock<()>>,
}

/// The data folder of this call.
pub(crate) fn data_dir(global: &Global) -> anyhow::Result<PathBuf> {
    if let Some(data) = &global.home {
        return Ok(data.clone());
    }
    let var = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let base = var("XDG_DATA_HOME").or_else(|| var("HOME").map(|home| home.join(".local/share")));
    let base = base.ok_or_else(|| {
        Failure::usage("neither --home nor HOME is set; specify a data directory with --home")
    })?;
    Ok(base.join("fieldmark"))
}

/// Who runs this command, for the audit log: `ada`, or `ada as fieldmark` under sudo.
pub(crate) fn local_user() -> &'static str {
    static USER: LazyLock<String> = LazyLock::new(|| {
        let user = fieldmark_ledger_rocks::user_name(rustix::process::geteuid().as_raw());
        match std::env::var("SUDO_USER") {
            Ok(caller) if !caller.is_empty() && caller != user => format!("{caller} as {user}"),
            _ => user,
        }
    });
    &USER
}

fn name_user(
    mut request: Request<SendBody<'_>>,
    next: MiddlewareNext<'_>,
) -> Result<Response<Body>, ureq::Error> {
    if let Ok(user) = HeaderValue::from_str(&encoded(local_user())) {
        request.headers_mut().insert(USER_HEADER, user);
    }
    next.handle(request)
}

impl Client {
    /// The node of the call's data folder; one that is starting is waited for.
    pub(crate) fn connect(global: &Global) -> anyhow::Result<Self> {
        let invites = home::ReceivedInvite::all(&data_dir(global)?);
        let has_joined = invites.first().is_some_and(|one| one.redemption.is_none());
        Self::connect_within(global, if has_joined { FIRST_HEAD_START } else { HEAD_START })
    }

    /// As [`Client::connect`], for a node that locks its data directory within `head_start`.
    pub(crate) fn connect_within(global: &Global, head_start: Duration) -> anyhow::Result<Self> {
        let data = data_dir(global)?;
        let began = Instant::now();
        loop {
            let waited = began.elapsed();
            match Endpoint::find(&data) {
                Err(HomeError::NotRunning { .. })
                    if waited < head_start || (waited < START_MAX && home::is_occupied(&data)) =>
                {
                    std::thread::sleep(LOOK);
                }
                found => return Ok(Self::new(found?, &data)),
            }
        }
    }

    pub(crate) fn new(endpoint: Endpoint, data: &Path) -> Self {
        let config = fieldmark_http::client::config()
            .timeout_connect(Some(CONNECT_MAX))
            .middleware(name_user)
            .build();
        Self {
            agent: Agent::new_with_config(config),
            endpoint,
            data: data.to_owned(),
            checked: Arc::default(),
        }
    }

    /// A client whose requests fail after `limit`, for a caller that has an alternative to the node.
    pub(crate) fn with_timeout(endpoint: Endpoint, data: &Path, limit: Duration) -> Self {
        let config = fieldmark_http::client::config()
            .timeout_global(Some(limit))
            .middleware(name_user);
        Self {
            agent: Agent::new_with_config(config.build()),
            endpoint,
            data: data.to_owned(),
            checked: Arc::default(),
        }
    }

    /// As [`Client::post`], but never repeated.
    pub(crate) fn post_once<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        Ok(serde_json::from_slice(&self.post_bytes(path, body)?)?)
    }

    /// Posts a binary body once.
    pub(crate) fn upload<T: DeserializeOwned>(&self, path: &str, body: &[u8]) -> anyhow::Result<T> {
        let request = self.authorised(self.agent.post(self.url(path)))?;
        let response = request.content_type("application/octet-stream").send(body);
        Ok(serde_json::from_str(&self.answer(response)?)?)
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<Answer<T>> {
        Answer::parse(&self.get_text(path)?)
    }

    /// As [`Client::get`], but asks until the answer lacks nothing that the node may be hearing of just now.
    pub(crate) fn get_patiently<T: DeserializeOwned>(
        &self,
        path: &str,
        is_lacking: impl Fn(&T) -> bool,
    ) -> anyhow::Result<Answer<T>> {
        self.patiently(
            || self.get(path),
            |answer| answer.as_ref().is_ok_and(|answer| is_lacking(answer)),
        )
    }

    pub(crate) fn get_text(&self, path: &str) -> anyhow::Result<String> {
        utf8(self.patiently(|| self.get_bytes(path), is_unknown)?)
    }

    pub(crate) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<Answer<T>> {
        Answer::parse(&self.post_text(path, body)?)
    }

    /// As [`Client::post`], but asks until the answer lacks nothing that the node may be hearing of just now.
    pub(crate) fn post_patiently<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        is_lacking: impl Fn(&T) -> bool,
    ) -> anyhow::Result<Answer<T>> {
        self.patiently(
            || self.post(path, body),
            |answer| answer.as_ref().is_ok_and(|answer| is_lacking(answer)),
        )
    }

    pub(crate) fn post_text(&self, path: &str, body: &impl Serialize) -> anyhow::Result<String> {
        utf8(self.patiently(|| self.post_bytes(path, body), is_unknown)?)
    }

    /// Asks again as long as something is lacking that the node may be hearing of just now.
    fn patiently<T>(
        &self,
        ask: impl Fn() -> anyhow::Result<T>,
        is_lacking: impl Fn(&anyhow::Result<T>) -> bool,
    ) -> anyhow::Result<T> {
        let end = Instant::now() + NEWS_MAX;
        loop {
            let answer = ask();
            if !is_lacking(&answer) || Instant::now() >= end || !self.is_catching_up() {
                return answer;
            }
            std::thread::sleep(LOOK);
        }
    }

    fn is_catching_up(&self) -> bool {
        let text = self.get_bytes("status").and_then(utf8);
        let status = text.and_then(|text| Answer::parse(&text));
        status.is_ok_and(|status: Answer<Status>| status.catching_up)
    }

    pub(crate) fn delete<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<Answer<T>> {
        let request = self.authorised(self.agent.delete(self.url(path)))?;
        Answer::parse(&self.answer(request.call())?)
    }

    pub(crate) fn get_bytes(&self, path: &str) -> anyhow::Result<Vec<u8>> {
        let request = self.authorised(self.agent.get(self.url(path)))?;
        self.answer_bytes(request.call())
    }

    pub(crate) fn post_bytes(&self, path: &str, body: &impl Serialize) -> anyhow::Result<Vec<u8>> {
        self.answer_bytes(self.send(path, body)?)
    }

    /// Posts JSON. A body above the route's limit is refused here, because the node would only close the connection.
    fn send(&self, path: &str, body: &impl Serialize) -> anyhow::Result<Result<Response<Body>, ureq::Error>> {
        let (json, limit) = (serde_json::to_vec(body)?, body_bytes_max(path));
        if json.len() > limit {
            return Err(too_large(&json, limit).into());
        }
        let request = self.authorised(self.agent.post(self.url(path)))?;
        Ok(request.content_type("application/json").send(&json))
    }

    /// Follows the node's events until it ends or `take` returns false. Later releases have others than [`Event`] knows.
    ///
    /// [`Event`]: fieldmark_api::node::Event
    pub(crate) fn events(&self, take: impl FnMut(Value) -> anyhow::Result<bool>) -> anyhow::Result<()> {
        let request = self.authorised(self.agent.get(self.url("events")))?;
        self.follow(request.call(), take)
    }

    /// The same for the events that answer a request.
    pub(crate) fn post_events(
        &self,
        path: &str,
        body: &impl Serialize,
        take: impl FnMut(Value) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        self.follow(self.send(path, body)?, take)
    }

    fn follow(
        &self,
        result: Result<Response<Body>, ureq::Error>,
        mut take: impl FnMut(Value) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let response = result.map_err(|error| self.unreachable(&error))?;
        if response.status() != StatusCode::OK {
            return self.answer(Ok(response)).map(drop);
        }
        for line in BufReader::new(response.into_body().into_reader()).lines() {
            // The node ended: so do its events.
            let Ok(line) = line else { return Ok(()) };
            if let Some(data) = line.strip_prefix("data:")
                && !take(serde_json::from_str(data).context("the node's event is not JSON")?)?
            {
                return Ok(());
            }
        }
        Ok(())
    }

    /// The data directory of its node.
    pub(crate) fn home(&self) -> &Path {
        &self.data
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/api/v1/{path}", self.endpoint.address)
    }

    /// Adds the token to a request, which may be sent only to a node of this version: another one could ignore a field, such as
    /// `access`, and do the opposite of what was asked.
    fn authorised<B>(&self, request: RequestBuilder<B>) -> anyhow::Result<RequestBuilder<B>> {
        let bearer = format!("Bearer {}", self.endpoint.token);
        if self.checked.get().is_none() {
            let probe = self.agent.get(self.url("version"));
            let answer = self.answer(probe.header("Authorization", &bearer).call());
            if is_unknown(&answer) {
                return Err(self.other_version("0.6.0 or earlier"));
            }
            let NodeVersion { version } = Answer::<NodeVersion>::parse(&answer?)?.into_read();
            if version != VERSION {
                return Err(self.other_version(&version));
            }
            self.checked.get_or_init(|| ());
        }
        Ok(request.header("Authorization", bearer))
    }

    fn other_version(&self, version: &str) -> anyhow::Error {
        let data = self.data.display().to_string();
        let message = format!(
            "the node for {data} runs version {version}, but this command is version {VERSION}; if the command is older, upgrade it, \
             and otherwise stop the node (Ctrl-C, SIGTERM or its service manager) and start it again with `fieldmark node run --home {}`",
            fieldmark_results::shell_quoted(&data)
        );
        Failure::new("node-version", message).into()
    }

    fn answer(&self, result: Result<Response<Body>, ureq::Error>) -> anyhow::Result<String> {
        utf8(self.answer_bytes(result)?)
    }

    fn answer_bytes(&self, result: Result<Response<Body>, ureq::Error>) -> anyhow::Result<Vec<u8>> {
        let mut response = result.map_err(|error| self.unreachable(&error))?;
        let status = response.status();
        let body = response
            .body_mut()
            .with_config()
            .limit(ANSWER_BYTES_MAX)
            .read_to_vec();
        let bytes = body.context("the node's response was truncated")?;
        if status.is_success() {
            Ok(bytes)
        } else {
            Err(refused(status, &String::from_utf8_lossy(&bytes)).into())
        }
    }

    fn unreachable(&self, error: &ureq::Error) -> anyhow::Error {
        let (address, data) = (self.endpoint.address, self.data.display());
        let message = format!(
            "the node for {data} is not responding at {address}: {error}; start it with `fieldmark node run --home {}`",
            fieldmark_results::shell_quoted(&data.to_string())
        );
        Failure::new("no-node", message).into()
    }
}

/// The refusal of a request, with the innermost field that makes up most of it.
fn too_large(json: &[u8], limit: usize) -> Failure {
    let request = serde_json::from_slice(json).unwrap_or(Value::Null);
    let (mut value, mut path) = (&request, Vec::new());
    let is_most = |(_, inner): &(&String, &Value)| 2 * inner.to_string().len() > json.len();
    while let Some((name, inner)) = value.as_object().and_then(|fields| fields.iter().find(is_most)) {
        value = inner;
        path.push(name.as_str());
    }
    let part = match path.as_slice() {
        [.., "mapping", "labels"] | [.., "label_map"] => "the label map".to_owned(),
        [.., field] => format!("'{}'", crate::text::plain(field)),
        [] => "it".to_owned(),
    };
    Failure::usage(format!(
        "the request has {} bytes, but a node accepts at most {limit}; make {part} smaller",
        json.len()
    ))
}

fn utf8(bytes: Vec<u8>) -> anyhow::Result<String> {
    String::from_utf8(bytes).context("the node's response is not valid UTF-8")
}

/// Whether the node answered that it does not know what was named.
fn is_unknown<T>(answer: &anyhow::Result<T>) -> bool {
    answer
        .as_ref()
        .is_err_and(|error| classify(error).0 == Exit::NotFound)
}

/// What the node said, as this program's failure.
fn refused(status: StatusCode, text: &str) -> Failure {
    match serde_json::from_str::<FailureAnswer>(text) {
        Ok(FailureAnswer { error, mistakes }) => Failure {
            mistakes,
            ..error.into()
        },
        Err(_) => Failure::new("failed", format!("the node returned {status}")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::TcpListener;
    use std::sync::mpsc;

    use super::*;

    /// A client of a node that gives this response to every request, and the requests that the node has received.
    fn mock(status: u16, body: String) -> (Client, mpsc::Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Endpoint {
            address: listener.local_addr().unwrap(),
            token: "secret".to_owned(),
        };
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let mut head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                sender.send(head.remove(0).replace(" HTTP/1.1", "")).unwrap();
                let length = body.len();
                let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nConnection: close");
                write!(stream, "{head}\r\n\r\n{body}").unwrap();
            }
        });
        (Client::new(endpoint, Path::new("/d")), requests)
    }

    #[test]
    fn a_node_of_another_version_is_sent_nothing() {
        let unknown = r#"{"error": {"code": "not-found", "message": "API endpoint not found"}}"#;
        for (status, body, version) in [
            (404, unknown, "0.6.0 or earlier"),
            (200, r#"{"version": "99.0.0"}"#, "99.0.0"),
        ] {
            let (client, requests) = mock(status, body.to_owned());
            let error = client.post_text("releases", &()).unwrap_err();
            assert_eq!(classify(&error), (Exit::Failed, "node-version"));
            let both = format!("runs version {version}, but this command is version {VERSION}");
            assert!(error.to_string().contains(&both), "{error}");
            assert_eq!(Vec::from_iter(requests.try_iter()), ["GET /api/v1/version"]);
        }
    }

    #[test]
    fn a_request_above_the_limit_is_not_sent_and_its_largest_field_is_named() {
        let (client, requests) = mock(200, "{}".to_owned());
        let map = Value::from_iter((0..100_000).map(|code| (format!("article{code}"), "yes")));
        let body = serde_json::json!({ "name": "rows", "mapping": { "labels": map } });
        let error = client.post_bytes("datasets", &body).unwrap_err().to_string();
        assert!(
            error.contains("at most 1048576; make the label map smaller"),
            "{error}"
        );
        assert!(requests.try_recv().is_err());
    }

    #[test]
    fn the_version_is_checked_once() {
        let (client, requests) = mock(200, format!(r#"{{"version": "{VERSION}"}}"#));
        client.get_text("budgets").unwrap();
        client.get_text("status").unwrap();
        assert_eq!(
            Vec::from_iter(requests.try_iter()),
            ["GET /api/v1/version", "GET /api/v1/budgets", "GET /api/v1/status"]
        );
    }

    #[test]
    fn references_survive_a_path() {
        assert_eq!(encoded("acme/digits@1.0"), "acme%2Fdigits%401.0");
    }

    #[test]
    fn a_refusal_keeps_its_code_and_message() {
        let text = r#"{"error": {"code": "budget", "message": "spent"}}"#;
        let failure = refused(StatusCode::UNPROCESSABLE_ENTITY, text);
        assert_eq!((failure.exit, failure.message.as_str()), (Exit::Budget, "spent"));
        assert!(refused(StatusCode::BAD_GATEWAY, "<html>").message.contains("502"));
    }

    #[test]
    fn a_dead_node_exits_with_its_own_code() {
        let endpoint = Endpoint {
            address: "127.0.0.1:1".parse().unwrap(),
            token: String::new(),
        };
        let client = Client::new(endpoint, Path::new("/d"));
        let error = client.get::<Status>("status").unwrap_err();
        assert_eq!(classify(&error).0, Exit::NoNode);
        assert!(
            error.to_string().contains("fieldmark node run --home /d"),
            "{error}"
        );
    }
}
