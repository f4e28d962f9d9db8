//! Requests to the hub. The token is sent only to the endpoint itself, never to the host of a redirect.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use fieldmark_http::proxy::{self, Login};
use fieldmark_package::origin::Access;
use fieldmark_protocol::release::check_path;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Response, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::{Agent, Body};

use super::{Entry, Revision};
use crate::verify::is_hash;
use crate::{Error, HubReference, Progress, Settings};

const REDIRECTS_MAX: usize = 10;
/// Attempts at a request that the hub answers with 429 or a server error.
const ATTEMPTS: u32 = 3;
/// Longest wait before another attempt, in seconds. The hub counts requests in windows of five minutes.
const WAIT_SECONDS_MAX: u64 = 600;
const JSON_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Maximum number of pages in a listing. The hub returns 1,000 files per page.
const PAGES_MAX: usize = 100;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Characters that are escaped in a segment of a URL's path.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A connection to one repository.
#[derive(Debug)]
pub(super) struct Client {
    agent: Agent,
    settings: Settings,
    endpoint: Uri,
    pub(super) reference: HubReference,
}

#[derive(Deserialize)]
struct ModelInfo {
    sha: String,
    /// `false`, `"auto"` or `"manual"`.
    #[serde(default)]
    gated: Value,
    private: Option<bool>,
    pipeline_tag: Option<String>,
    #[serde(default, rename = "cardData")]
    card_data: Value,
}

#[derive(Deserialize)]
struct TreeEntry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    #[serde(default)]
    size: u64,
    #[serde(default)]
    oid: String,
    lfs: Option<Lfs>,
}

#[derive(Deserialize)]
struct Lfs {
    oid: String,
    size: u64,
}

impl Client {
    pub(super) fn new(settings: &Settings, reference: &HubReference) -> Result<Self, Error> {
        let invalid =
            || Error::Usage("HF_ENDPOINT must be a URL that starts with https:// or http://".to_owned());
        let endpoint = parse(&settings.endpoint).ok_or_else(invalid)?;
        let host = endpoint.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let config = fieldmark_http::client::config()
            .proxy(proxy::from_env().filter(|_| !is_local))
            .tls_config(fieldmark_http::client::tls(fieldmark_http::client::roots(&[])))
            .timeout_resolve(Some(CONNECT_TIMEOUT))
            .timeout_connect(Some(CONNECT_TIMEOUT));
        Ok(Self {
            agent: Agent::with_parts(
                config.build(),
                Login::shared().connector(),
                DefaultResolver::default(),
            ),
            settings: settings.clone(),
            endpoint,
            reference: reference.clone(),
        })
    }

    /// Resolves the revision to a commit, and lists its files.
    pub(super) fn revision(&self, progress: &dyn Progress) -> Result<Revision, Error> {
        let api = format!(
            "{}/api/models/{}",
            self.settings.endpoint, self.reference.repository
        );
        let revision = utf8_percent_encode(&self.reference.revision, SEGMENT);
        let (info, _) = self.json::<ModelInfo>(&format!("{api}/revision/{revision}"), progress)?;
        if !is_hash(&info.sha) {
            return Err(self.unexpected("the commit is not a hash"));
        }
        let mut entries = Vec::new();
        let mut next = Some(format!("{api}/tree/{}?recursive=true", info.sha));
        for _ in 0..PAGES_MAX {
            let Some(url) = next else { break };
            let (page, following) = self.json::<Vec<TreeEntry>>(&url, progress)?;
            entries.extend(page.into_iter().filter_map(TreeEntry::file));
            next = following;
        }
        if next.is_some() {
            return Err(self.unexpected(&format!("the list of files has more than {PAGES_MAX} pages")));
        }
        let access = match (info.private, info.gated) {
            (Some(true), _) => Access::Private,
            (_, Value::Null | Value::Bool(false)) => Access::Public,
            _ => Access::Gated,
        };
        let license = info.card_data.get("license").and_then(Value::as_str);
        Ok(Revision {
            commit: info.sha,
            access,
            license: license.filter(|license| *license != "other").map(str::to_owned),
            task: info.pipeline_tag,
            entries,
        })
    }

    /// Requests a file from `offset` on. The server may ignore the offset.
    pub(super) fn file(
        &self,
        commit: &str,
        path: &str,
        offset: u64,
        progress: &dyn Progress,
    ) -> Result<Response<Body>, Error> {
        let segments = path
            .split('/')
            .map(|segment| utf8_percent_encode(segment, SEGMENT).to_string());
        let path = segments.collect::<Vec<_>>().join("/");
        let url = format!(
            "{}/{}/resolve/{commit}/{path}",
            self.settings.endpoint, self.reference.repository
        );
        self.get(&url, offset, self.settings.read_timeout, progress)
    }

    /// A JSON response, and the URL of its next page.
    fn json<T: DeserializeOwned>(
        &self,
        url: &str,
        progress: &dyn Progress,
    ) -> Result<(T, Option<String>), Error> {
        let response = self.get(url, 0, self.settings.metadata_timeout, progress)?;
        let next = header(&response, "link").and_then(|links| {
            let link = links.split(',').find(|link| link.contains("rel=\"next\""))?;
            let target = link.split_once('<')?.1.split_once('>')?.0;
            Some(join(&parse(url)?, target)?.to_string())
        });
        let body = response
            .into_body()
            .into_with_config()
            .limit(JSON_BYTES_MAX)
            .read_to_vec();
        let body = body.map_err(|error| self.unreachable(&self.endpoint, &error))?;
        let parsed = serde_json::from_slice(&body).map_err(|error| self.unexpected(&error.to_string()))?;
        Ok((parsed, next))
    }

    fn get(
        &self,
        url: &str,
        offset: u64,
        timeout: Duration,
        progress: &dyn Progress,
    ) -> Result<Response<Body>, Error> {
        let mut uri = parse(url).ok_or_else(|| self.unexpected("invalid URL"))?;
        let (mut redirects, mut attempt) = (0, 1);
        loop {
            if self.endpoint.scheme_str() == Some("https") && uri.scheme_str() != Some("https") {
                return Err(self.unexpected("a redirect from HTTPS to HTTP"));
            }
            let response = self.send(&uri, offset, timeout)?;
            match response.status().as_u16() {
                200 | 206 => return Ok(response),
                301..=303 | 307 | 308 => {
                    let target = header(&response, "location").and_then(|target| join(&uri, target));
                    let target = target.filter(|_| redirects < REDIRECTS_MAX);
                    uri = target.ok_or_else(|| self.unexpected("an invalid or endless redirect"))?;
                    redirects += 1;
                }
                429 | 500..=599 if attempt < ATTEMPTS => {
                    let seconds = self.announce_wait(&uri, &response, progress)?;
                    std::thread::sleep(Duration::from_secs(seconds.unwrap_or(attempt.into())));
                    attempt += 1;
                }
                _ => return Err(self.failure(&uri, &response)),
            }
        }
    }

    /// Reports and returns the seconds that a response asks to wait, if it does. A wait above the limit is an error.
    fn announce_wait(
        &self,
        uri: &Uri,
        response: &Response<Body>,
        progress: &dyn Progress,
    ) -> Result<Option<u64>, Error> {
        // The hub sends `RateLimit` with every response, including server errors.
        let limits = header(response, "ratelimit").filter(|_| response.status() == 429);
        let retry_after = header(response, "retry-after").and_then(|seconds| seconds.parse().ok());
        let Some(seconds) = limits.and_then(reset_seconds).max(retry_after) else {
            return Ok(None);
        };
        let failure = self.failure(uri, response);
        if seconds > WAIT_SECONDS_MAX {
            return Err(Error::Network(format!(
                "{failure} and accepts requests again in {seconds} s, but Fieldmark waits at most {WAIT_SECONDS_MAX} s"
            )));
        }
        progress.note(&format!("{failure}; waiting {seconds} s, as it requests"));
        Ok(Some(seconds))
    }

    fn send(&self, uri: &Uri, offset: u64, timeout: Duration) -> Result<Response<Body>, Error> {
        let request = self
            .agent
            .get(uri)
            .config()
            .timeout_per_read(Some(timeout))
            .build();
        let mut request = request.header("accept-encoding", "identity");
        let is_endpoint =
            uri.scheme() == self.endpoint.scheme() && uri.authority() == self.endpoint.authority();
        if let Some(token) = self.settings.token.as_ref().filter(|_| is_endpoint) {
            if !token.0.bytes().all(|byte| byte.is_ascii_graphic()) {
                let message =
                    "the Hugging Face token contains invalid characters; check HF_TOKEN or the token file";
                return Err(Error::Usage(message.to_owned()));
            }
            request = request.header("authorization", format!("Bearer {}", token.0));
        }
        if offset > 0 {
            request = request.header("range", format!("bytes={offset}-"));
        }
        request.call().map_err(|error| self.unreachable(uri, &error))
    }

    fn failure(&self, uri: &Uri, response: &Response<Body>) -> Error {
        let (reference, host, status) = (&self.reference, host(uri), response.status());
        let detail =
            header(response, "x-error-message").map(|message| message.chars().take(400).collect::<String>());
        let detail = detail.map(|message| format!(" ({message})")).unwrap_or_default();
        let token = match self.settings.token {
            Some(_) => "check that your token (HF_TOKEN, or the stored login) is valid and can read it",
            None => "set HF_TOKEN to a token that can read it",
        };
        // Mirrors and proxies do not report whether the repository or the revision is missing.
        let (named, parts) = match reference.revision.as_str() {
            "main" => (reference.to_string(), "the name"),
            revision => (format!("{reference}@{revision}"), "the name and the revision"),
        };
        match (header(response, "x-error-code"), status.as_u16()) {
            (Some("GatedRepo"), _) => Error::Refused(format!(
                "{reference} is gated{detail}; request access on its page at {host}, and {token}"
            )),
            (Some("RevisionNotFound"), _) => Error::NotFound(format!(
                "{reference} has no branch, tag or commit '{}'{detail}",
                reference.revision
            )),
            (Some("EntryNotFound"), _) => {
                Error::NotFound(format!("{reference}: a listed file is missing at {host}{detail}"))
            }
            // The hub answers 401 for a missing repository, so that private ones cannot be discovered.
            (_, 401 | 404) => Error::NotFound(format!(
                "{named} was not found at {host}{detail}; check {parts}, or if the repository is private, {token}"
            )),
            (_, 403) => Error::Refused(format!(
                "{named}: {host} denied access{detail}; check {parts}, or if the repository is private or gated, {token}"
            )),
            (_, 429 | 500..=599) => {
                Error::Network(format!("{reference}: {host} responded with {status}{detail}"))
            }
            _ => Error::Refused(format!("{reference}: {host} responded with {status}{detail}")),
        }
    }

    fn unreachable(&self, uri: &Uri, error: &ureq::Error) -> Error {
        Error::Network(format!("{}: cannot reach {}: {error}", self.reference, host(uri)))
    }

    pub(super) fn unexpected(&self, detail: &str) -> Error {
        Error::Refused(format!(
            "{}: unexpected response from {} ({detail}); check HF_ENDPOINT and your proxy settings",
            self.reference,
            host(&self.endpoint)
        ))
    }
}

impl TreeEntry {
    /// The entry, if it is a file whose path stays inside the snapshot.
    fn file(self) -> Option<Entry> {
        let (hash, size) = self.lfs.map_or((self.oid, self.size), |lfs| (lfs.oid, lfs.size));
        (self.kind == "file" && check_path(&self.path).is_ok()).then(|| Entry {
            path: self.path,
            size,
            // The hub masks the hashes of a gated repository for users without access. No file matches this placeholder.
            hash: if is_hash(&hash) { hash } else { "*".to_owned() },
        })
    }
}

pub(super) fn header<'a>(response: &'a Response<Body>, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The seconds until the limit with the fewest remaining requests resets, from a header such as `"api";r=0;t=25, "day";r=9;t=800`.
fn reset_seconds(limits: &str) -> Option<u64> {
    let parsed = limits.split(',').filter_map(|limit| {
        let value = |key: &str| {
            limit
                .split(';')
                .find_map(|part| part.trim().strip_prefix(key)?.parse::<u64>().ok())
        };
        Some((Reverse(value("r=").unwrap_or(0)), value("t=")?))
    });
    // The time may have been rounded down.
    parsed.max().map(|(_, seconds)| seconds.saturating_add(1))
}

/// The host and port of a URL. Messages omit the rest, which may contain credentials or a signature.
fn host(uri: &Uri) -> String {
    let port = uri.port_u16().map(|port| format!(":{port}"));
    format!("{}{}", uri.host().unwrap_or_default(), port.unwrap_or_default())
}

fn parse(url: &str) -> Option<Uri> {
    let uri: Uri = url.parse().ok()?;
    (matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some()).then_some(uri)
}

/// Resolves the target of a redirect or link.
fn join(base: &Uri, target: &str) -> Option<Uri> {
    let (scheme, authority) = (base.scheme_str()?, base.authority()?);
    let is_absolute = target
        .split(['/', '?'])
        .next()
        .is_some_and(|first| first.contains(':'));
    parse(&match target {
        _ if is_absolute => target.to_owned(),
        _ if target.starts_with("//") => format!("{scheme}:{target}"),
        _ if target.starts_with('/') => format!("{scheme}://{authority}{target}"),
        _ => format!(
            "{scheme}://{authority}{}/{target}",
            base.path().rsplit_once('/')?.0
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_are_resolved_against_their_request() {
        let base = parse("https://hub.example/a/b?c").unwrap();
        for (target, expected) in [
            ("https://cdn.example/x?y=z", Some("https://cdn.example/x?y=z")),
            ("//cdn.example/x", Some("https://cdn.example/x")),
            ("/x?y=a:b", Some("https://hub.example/x?y=a:b")),
            ("x", Some("https://hub.example/a/x")),
            ("ftp://cdn.example/x", None),
        ] {
            assert_eq!(
                join(&base, target).map(|uri| uri.to_string()).as_deref(),
                expected
            );
        }
    }
}
