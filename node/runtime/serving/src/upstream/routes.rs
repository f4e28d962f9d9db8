//! The routes and headers that pass between clients and an upstream server. Everything else is withheld, so that a client cannot
//! pull, create or delete models, or reach files and settings, with this server's API key.

use axum::http::{HeaderMap, Method};
use fieldmark_supervisor::Endpoint;

use crate::Task;

/// What a route does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    /// An endpoint that models on this server have too.
    Common(Endpoint),
    Responses,
    Rerank,
    /// A route that takes files, and is never passed on.
    Upload(Task),
    /// Other requests with a JSON body that names a model.
    Unrecorded,
    /// Requests without a body, with this method.
    Bodiless(&'static str),
}

/// A path in which `*` stands for one segment, and what it does.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Route {
    pub(crate) pattern: &'static str,
    pub(crate) api: Api,
}

/// Azure has the routes below `/v1` also below `/openai/v1`.
const ROUTES: &[(&str, Api)] = &[
    ("/v1/chat/completions", Api::Common(Endpoint::Chat)),
    ("/v1/completions", Api::Common(Endpoint::Completions)),
    ("/v1/embeddings", Api::Common(Endpoint::Embeddings)),
    ("/v1/responses", Api::Responses),
    ("/v1/responses/input_tokens", Api::Unrecorded),
    ("/v1/responses/*", Api::Bodiless("GET")),
    ("/v1/responses/*/cancel", Api::Bodiless("POST")),
    ("/v1/models", Api::Bodiless("GET")),
    ("/v1/messages", Api::Unrecorded),
    ("/v1/messages/count_tokens", Api::Unrecorded),
    ("/v1/moderations", Api::Unrecorded),
    ("/v1/rerank", Api::Rerank),
    ("/v2/rerank", Api::Rerank),
    ("/v1/score", Api::Unrecorded),
    ("/v1/audio/speech", Api::Unrecorded),
    ("/v1/images/generations", Api::Unrecorded),
    ("/api/chat", Api::Unrecorded),
    ("/api/generate", Api::Unrecorded),
    ("/api/embed", Api::Unrecorded),
    ("/api/embeddings", Api::Unrecorded),
    ("/api/show", Api::Unrecorded),
    ("/api/tags", Api::Bodiless("GET")),
    ("/api/version", Api::Bodiless("GET")),
    (
        "/openai/deployments/*/chat/completions",
        Api::Common(Endpoint::Chat),
    ),
    (
        "/openai/deployments/*/completions",
        Api::Common(Endpoint::Completions),
    ),
    (
        "/openai/deployments/*/embeddings",
        Api::Common(Endpoint::Embeddings),
    ),
    ("/openai/responses", Api::Responses),
];

/// Tracing and API versions. `baggage` is withheld, because it often names the user.
pub(crate) const REQUEST_HEADERS: &[&str] = &[
    "traceparent",
    "tracestate",
    "b3",
    "x-b3-*",
    "x-request-id",
    "x-client-request-id",
    "x-ms-client-request-id",
    "anthropic-version",
    "anthropic-beta",
    "openai-beta",
];
/// What describes the body, tracing and rate limits. `Location` and cookies are withheld.
pub(crate) const RESPONSE_HEADERS: &[&str] = &[
    "content-type",
    "content-encoding",
    "cache-control",
    "retry-after*",
    "x-should-retry",
    "ratelimit*",
    "x-ratelimit-*",
    "anthropic-ratelimit-*",
    "x-request-id",
    "request-id",
    "apim-request-id",
    "traceparent",
    "traceresponse",
    "openai-processing-ms",
];

impl Route {
    pub(crate) fn find(method: &Method, path: &str) -> Option<Self> {
        let path = path
            .strip_prefix("/openai")
            .filter(|rest| rest.starts_with("/v1/"))
            .unwrap_or(path);
        // No server can take such a segment for several, or for the parent directory.
        let is_name = |segment: &str| {
            segment.starts_with(|first: char| first.is_ascii_alphanumeric())
                && segment
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_.:=".contains(c))
        };
        let fits = |route: &Self| {
            let expected = if let Api::Bodiless(method) = route.api {
                method
            } else {
                "POST"
            };
            let (ours, theirs) = (route.pattern.split('/'), path.split('/'));
            method == expected
                && ours.clone().count() == theirs.clone().count()
                && ours.zip(theirs).all(|(ours, theirs)| {
                    if ours == "*" {
                        is_name(theirs)
                    } else {
                        ours == theirs
                    }
                })
        };
        Self::all().find(fits)
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        ROUTES.iter().map(|&(pattern, api)| Self { pattern, api })
    }

    pub(crate) fn is_recorded(self) -> bool {
        matches!(
            self.api,
            Api::Common(Endpoint::Chat | Endpoint::Completions) | Api::Responses
        )
    }
}

/// The model that one of Azure's paths names.
pub(crate) fn deployment(path: &str) -> Option<&str> {
    path.strip_prefix("/openai/deployments/")?.split('/').next()
}

/// The headers with these names, in which a final `*` stands for any ending.
pub(crate) fn passed(headers: &HeaderMap, names: &[&str]) -> HeaderMap {
    let is_named = |name: &str| {
        names.iter().any(|known| {
            known
                .strip_suffix('*')
                .map_or(name == *known, |start| name.starts_with(start))
        })
    };
    let kept = headers.iter().filter(|(name, _)| is_named(name.as_str()));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}
