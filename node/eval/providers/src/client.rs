//! Requests to one server over HTTP: its key, time limits, and connections that stay open.

use std::fmt;
use std::time::{Duration, SystemTime};

use fieldmark_http::client;
use fieldmark_http::proxy::{self, Login};
use serde_json::Value;
use ureq::Agent;
use ureq::http::HeaderMap;

use crate::address::Address;
use crate::resolver::Remembering;

/// Longest time until a connection stands.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Longest time for what a server says of itself.
const LOOK_MAX: Duration = Duration::from_secs(5);
/// Servers close connections that nobody uses, after 5 seconds at the earliest.
const IDLE_MAX: Duration = Duration::from_secs(3);
const CONNECTIONS_MAX: usize = 1_024;
/// Most bytes of an answer.
const BYTES_MAX: u64 = 64 << 20;

/// A server, as requests see it.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) url: String,
    /// Sent as a bearer token, and told nobody else.
    key: Option<String>,
    agent: Agent,
}

/// What came back.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// How long the server wants to be left alone.
    pub(crate) wait: Option<Duration>,
    pub(crate) text: String,
}

impl Response {
    /// Its JSON, if the server is content.
    pub(crate) fn json(&self) -> Option<Value> {
        let is_good = (200..300).contains(&self.status);
        is_good.then(|| serde_json::from_str(&self.text).ok())?
    }

    /// What the server says, in one short line.
    pub(crate) fn reason(&self) -> String {
        let value: Value = serde_json::from_str(&self.text).unwrap_or_default();
        let said = [
            "/error/message",
            "/error",
            "/message",
            "/detail",
            "/0/error/message",
        ]
        .iter()
        .find_map(|path| value.pointer(path)?.as_str());
        let said = match said {
            Some(said) => said,
            None if self.text.trim_start().starts_with('<') => "a web page",
            None => &self.text,
        };
        let words: Vec<&str> = said.split_whitespace().collect();
        let line: String = words.join(" ").chars().take(300).collect();
        format!("the server returned {}: {line}", self.status)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

impl Client {
    pub(crate) fn new(address: &Address, key: Option<String>) -> Self {
        let is_secure = address.url.starts_with("https:");
        // A proxy could read what is not encrypted.
        let proxy = (is_secure && !address.is_here).then(proxy::from_env).flatten();
        let mut config = client::config()
            .proxy(proxy)
            .timeout_connect(Some(CONNECT_MAX))
            .max_idle_connections(CONNECTIONS_MAX)
            .max_idle_connections_per_host(CONNECTIONS_MAX)
            .max_idle_age(IDLE_MAX);
        if is_secure {
            config = config.tls_config(client::tls(client::roots(&[])));
        }
        Self {
            url: address.url.clone(),
            key: key.filter(|key| !key.is_empty()),
            agent: Agent::with_parts(
                config.build(),
                Login::shared().connector(),
                Remembering::default(),
            ),
        }
    }

    /// Asks the server about itself.
    pub(crate) fn get(&self, path: &str) -> Result<Response, ureq::Error> {
        let mut request = self.agent.get(format!("{}/{path}", self.url));
        if let Some(key) = &self.key {
            request = request.header("Authorization", format!("Bearer {key}"));
        }
        let request = request.config().timeout_global(Some(LOOK_MAX)).build();
        self.read(request.call()?)
    }

    /// Posts JSON and waits at most `longest` for all of the answer.
    pub(crate) fn post(&self, path: &str, body: &str, longest: Duration) -> Result<Response, ureq::Error> {
        let mut request = self.agent.post(format!("{}/{path}", self.url));
        if let Some(key) = &self.key {
            request = request.header("Authorization", format!("Bearer {key}"));
        }
        let request = request.config().timeout_global(Some(longest)).build();
        self.read(request.content_type("application/json").send(body)?)
    }

    fn read(&self, mut response: ureq::http::Response<ureq::Body>) -> Result<Response, ureq::Error> {
        let wait = wait(response.headers(), SystemTime::now());
        let body = response.body_mut().with_config().limit(BYTES_MAX);
        let bytes = body.read_to_vec()?;
        let mut text = String::from_utf8_lossy(&bytes).into_owned();
        // Some servers name the key that they refuse.
        if let Some(key) = &self.key
            && !response.status().is_success()
        {
            text = text.replace(key.as_str(), "(API key)");
        }
        Ok(Response {
            status: response.status().as_u16(),
            wait,
            text,
        })
    }
}

/// `Retry-After`, in seconds or as a date.
fn wait(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get("retry-after")?.to_str().ok()?.trim();
    if let Ok(seconds) = value.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let until = httpdate::parse_http_date(value).ok()?;
    Some(until.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_says_how_long_to_wait_in_seconds_or_as_a_date() {
        let now = httpdate::parse_http_date("Thu, 24 Dec 2026 17:00:00 GMT").unwrap();
        let told = |value: &str| {
            let headers = [("retry-after".parse().unwrap(), value.parse().unwrap())];
            wait(&headers.into_iter().collect(), now)
        };
        assert_eq!(told("7"), Some(Duration::from_secs(7)));
        assert_eq!(told("0.5"), Some(Duration::from_millis(500)));
        assert_eq!(
            told("Thu, 24 Dec 2026 17:01:00 GMT"),
            Some(Duration::from_secs(60))
        );
        assert_eq!(told("Thu, 24 Dec 2026 16:00:00 GMT"), Some(Duration::ZERO));
        assert_eq!([told("soon"), told("-1"), told("1e300")], [None; 3]);
    }

    #[test]
    fn a_reason_is_one_line_whatever_the_server_sends() {
        let reason = |text: &str| {
            let text = text.to_owned();
            let (status, wait) = (500, None);
            Response { status, wait, text }.reason()
        };
        assert_eq!(
            reason(r#"{"error":{"message":"too\nlong"}}"#),
            "the server returned 500: too long"
        );
        assert_eq!(
            reason(r#"{"error":"no such model"}"#),
            "the server returned 500: no such model"
        );
        assert_eq!(
            reason("<!DOCTYPE html><p>Oh"),
            "the server returned 500: a web page"
        );
        assert_eq!(reason(""), "the server returned 500: ");
    }
}
