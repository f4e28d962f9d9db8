//! `node run --hub`: a read-only model hub for `huggingface_hub`, `llama-server -hf` and `ollama pull`.
//!
//! Metadata comes from Release records, so it needs no download. The first request for bytes that are not stored starts the
//! download of their release from peers, and the response streams while it runs ([`files`]). This module has no HTTP client:
//! a name that the catalogue does not have is an error, and is never forwarded to another hub.

mod files;
mod huggingface;
mod names;
mod ollama;
mod templates;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, USER_AGENT, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use fieldmark_http::guard::{Denial, Guard};
use fieldmark_protocol::text;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::api::scope::Scope;
use crate::home::Home;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// `llama-server` sends only tokens that look like Hugging Face's.
const TOKEN_PREFIX: &str = "hf_";
/// Letters and digits after the prefix. The maximum leaves room for an author in the 80 characters of an Ollama namespace.
const TOKEN_CHARS: std::ops::RangeInclusive<usize> = 34..=64;
/// Longest error message or warning, in characters.
const MESSAGE_CHARS_MAX: usize = 2000;
/// Characters that are escaped in a path segment.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The hub's address and token. An address other than loopback always has a token.
#[derive(Clone)]
pub struct HubOptions {
    address: SocketAddr,
    token: Option<String>,
}

/// Why a hub cannot be started with these options.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HubError {
    /// Other machines could start downloads without a token.
    #[error(
        "--hub {0} is reachable from other machines; set a token with --hub-token or FIELDMARK_HUB_TOKEN, or use a \
         loopback address"
    )]
    NoToken(SocketAddr),
    /// A client would not send the token.
    #[error(
        "the hub token must be `hf_` followed by 34 to 64 letters or digits, because llama-server ignores other tokens"
    )]
    TokenFormat,
}

impl HubOptions {
    /// Validates the options.
    ///
    /// # Errors
    /// [`HubError`] for a missing or malformed token.
    pub fn new(address: SocketAddr, token: Option<String>) -> Result<Self, HubError> {
        let is_valid = |secret: &str| {
            TOKEN_CHARS.contains(&secret.len()) && secret.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        match &token {
            None if !address.ip().is_loopback() => Err(HubError::NoToken(address)),
            Some(token) if !token.strip_prefix(TOKEN_PREFIX).is_some_and(is_valid) => {
                Err(HubError::TokenFormat)
            }
            _ => Ok(Self { address, token }),
        }
    }

    /// The listen address.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl fmt::Debug for HubOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HubOptions")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

/// What the requests to one hub share.
struct Hub {
    node: NodeHandle,
    guard: Guard,
    downloads: files::Downloads,
}

/// The token that the hub of a private network requires unless its owner sets another; `None` on a public network.
#[must_use]
pub fn default_token(home: &Home) -> Option<String> {
    // 160 bits, which leave room for a fingerprint in an Ollama namespace.
    let token = || format!("{TOKEN_PREFIX}{:.40}", Scope::HUB.token(home.token()));
    home.config.is_private().then(token)
}

/// The hub's routes.
pub fn router(node: NodeHandle, options: &HubOptions) -> Router {
    let token = options.token.clone().or_else(|| default_token(&node.home));
    // A token already stops DNS rebinding, and lets the hub be reached under any host name.
    let guard = Guard::new(token.as_deref(), token.is_none()).allowing_tls_proxy();
    let hub = Hub {
        node,
        guard,
        downloads: files::Downloads::default(),
    };
    // Names have one or two segments and file paths any number, which a table of routes cannot express.
    Router::new().fallback(respond).with_state(Arc::new(hub))
}

async fn respond(State(hub): State<Arc<Hub>>, request: Request) -> Response {
    let (mut request, _) = request.into_parts();
    let segments = request.uri.path().trim_matches('/').split('/');
    let segments: Vec<String> = segments
        .map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned())
        .collect();
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let mut response = match *segments.as_slice() {
        ["v2", namespace, name, kind @ ("manifests" | "blobs"), reference] => {
            let repo = names::Repo::new(Some(take_token(namespace, &mut request)), name);
            let result = match admit(&hub, &request) {
                Ok(()) if kind == "manifests" => ollama::manifest(&hub, &request, repo, reference).await,
                Ok(()) => ollama::blob(&hub, &request, repo, reference).await,
                Err(failure) => Err(failure),
            };
            result.unwrap_or_else(|failure| ollama::error(&request, &failure))
        }
        _ => {
            let result = match admit(&hub, &request) {
                Ok(()) => huggingface::respond(&hub, &request, &segments).await,
                Err(failure) => Err(failure),
            };
            result.unwrap_or_else(|failure| huggingface::error(&failure))
        }
    };
    // Anyone can publish a file, so a browser must not render one.
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    if hub.node.home.config.is_private() {
        headers.insert(CACHE_CONTROL, super::readers::NO_STORE);
    }
    response
}

/// Ollama cannot send a token, so its users write `TOKEN-AUTHOR`. Moves that token into the headers and returns the author.
fn take_token<'n>(namespace: &'n str, request: &mut Parts) -> &'n str {
    let is_token = |token: &str| {
        token.starts_with(TOKEN_PREFIX) && token.len() >= TOKEN_PREFIX.len() + TOKEN_CHARS.start()
    };
    match namespace.split_once('-') {
        Some((token, author)) if is_token(token) => {
            let bearer = header_value(&format!("Bearer {token}"));
            request.headers.insert(AUTHORIZATION, bearer);
            author
        }
        _ => namespace,
    }
}

/// Rejects web pages, clients without the token, and every method that would write.
fn admit(hub: &Hub, request: &Parts) -> Result<(), Failure> {
    let forbidden = |code, message| Failure::new(StatusCode::FORBIDDEN, code, message);
    // An image or a link on a web page sends no Origin, and would be enough to start a download.
    let site = request.headers.get("sec-fetch-site");
    let checked = match site.is_some_and(|site| site != "none" && site != "same-origin") {
        true => Err(Denial::Origin),
        false => hub.guard.check(&request.uri, &request.headers, false),
    };
    checked.map_err(|denial| match denial {
        Denial::Host(_) => forbidden(
            "host",
            "the Host header does not refer to this machine; use 127.0.0.1 or localhost, or start the hub with a token",
        ),
        Denial::Origin => forbidden("origin", "requests from web pages are not allowed"),
        Denial::Token if hub.node.home.config.is_private() => forbidden(
            "unauthorized",
            "the hub's token is missing or wrong; `fieldmark node token hub` prints it on the node's machine, unless the node \
             runs with --hub-token. Set HF_TOKEN to it, or with Ollama use HOST:PORT/TOKEN-AUTHOR/NAME",
        ),
        Denial::Token => forbidden(
            "unauthorized",
            "the hub's token is missing or wrong; set HF_TOKEN to it, or with Ollama use HOST:PORT/TOKEN-AUTHOR/NAME",
        ),
    })?;
    if request.method != Method::GET && request.method != Method::HEAD {
        let message = "this hub is read-only; models are added with `fieldmark publish`";
        return Err(Failure::new(StatusCode::METHOD_NOT_ALLOWED, "read-only", message));
    }
    Ok(())
}

/// The version in a `User-Agent` of the form `PRODUCT/VERSION`, if the client is that product.
fn client_version<'r>(request: &'r Parts, product: &str) -> Option<&'r str> {
    let agent = request.headers.get(USER_AGENT)?.to_str().ok()?;
    agent.strip_prefix(product)?.strip_prefix('/')
}

/// A failure's message with the command that requests access, because hub clients cannot word a remedy.
fn advised(failure: &Failure) -> String {
    let message = &failure.message;
    match failure.remedy.as_deref() {
        Some(fieldmark_results::Remedy::RequestAccess { model }) => {
            format!("{message}; request access with `fieldmark access request {model} --accept-license`")
        }
        _ => message.clone(),
    }
}

/// A message as one bounded line. It may quote authors, and clients print it to a terminal.
fn one_line(message: &str) -> String {
    let plain = |c| if text::is_obeyed(c) { ' ' } else { c };
    message.chars().take(MESSAGE_CHARS_MAX).map(plain).collect()
}

/// Text as a header value, with `?` for what is not ASCII.
fn header_value(text: &str) -> HeaderValue {
    let ascii = one_line(text).replace(|c: char| !c.is_ascii(), "?");
    HeaderValue::try_from(ascii).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// An absolute URL path made of these segments.
fn url_path<'s>(segments: impl IntoIterator<Item = &'s str>) -> String {
    let escaped = |segment| format!("/{}", utf8_percent_encode(segment, ESCAPED));
    segments.into_iter().map(escaped).collect()
}
