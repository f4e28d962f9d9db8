//! Access to a model server: its middleware around [`fieldmark_http::guard`], with CORS and health probes.
//!
//! A server with a token accepts any `Host`, because a rebound page cannot know the token. Pages of the origins that the
//! owner names may use `/v1`. Health probes are always answered: they reveal nothing worth protecting.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_REQUEST_HEADERS, ORIGIN, VARY,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use fieldmark_http::guard::{self, Denial};

use crate::recording::REQUEST_ID;
use crate::rest::openai::refusal_at;
use crate::{Failure, Kind, ServerOptions};

/// Longest part of a `Host` that is repeated.
const HOST_SHOWN_MAX: usize = 80;

/// What requests are checked against.
#[derive(Clone)]
pub(crate) struct Guard {
    checks: guard::Guard,
    /// The same for the client token.
    client: Option<guard::Guard>,
    /// Other origins, whose pages may use `/v1`.
    origins: Arc<[String]>,
    /// Whether failures are said as gRPC does.
    grpc: bool,
}

impl Guard {
    pub(crate) fn new(options: &ServerOptions, grpc: bool) -> Self {
        let checks = |token: Option<&str>| {
            guard::Guard::new(token, options.local_only && token.is_none()).allowing_tls_proxy()
        };
        let client_token = options.client_token.as_deref();
        Self {
            checks: checks(options.token.as_deref().or(client_token)),
            client: client_token.map(|token| checks(Some(token))),
            origins: options.origins.clone().into(),
            grpc,
        }
    }

    /// The origin of a request, if it is another one and its pages may ask this.
    fn welcomed(&self, uri: &Uri, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = headers.get(ORIGIN).filter(|_| uri.path().starts_with("/v1/"))?;
        self.origins
            .iter()
            .any(|known| origin == known)
            .then(|| origin.clone())
    }

    fn admits(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(), Failure> {
        if is_probe(method, uri.path()) {
            return Ok(());
        }
        let any_origin = self.welcomed(uri, headers).is_some();
        if self
            .client
            .as_ref()
            .is_some_and(|client| client.check(uri, headers, any_origin).is_ok())
        {
            let message =
                "the client token cannot load, unload or inspect models; that needs the server's --token";
            return match is_for_owner(uri.path()) {
                true => Err(Failure::new(Kind::Forbidden, message)),
                false => Ok(()),
            };
        }
        self.checks.check(uri, headers, any_origin).map_err(|denial| match denial {
            Denial::Host(host) => {
                let shown: String = host.chars().take(HOST_SHOWN_MAX).collect();
                let message = format!(
                    "the Host header '{shown}' does not refer to this machine; use 127.0.0.1 or localhost. Behind a proxy, \
                     configure the proxy to send the backend's host name, or start the server with --token, which accepts any Host"
                );
                Failure::new(Kind::Forbidden, message)
            }
            Denial::Origin => Failure::new(
                Kind::Forbidden,
                "cross-origin request rejected; use --allow-origin to let a chat page access /v1",
            ),
            Denial::Token => Failure::new(
                Kind::Unauthorized,
                "missing or invalid token; send 'Authorization: Bearer TOKEN' with this server's token",
            ),
        })
    }
}

/// Middleware that lets a request through or answers it.
pub(crate) async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let origin = guard.welcomed(request.uri(), request.headers());
    let mut response = match guard.admits(request.method(), request.uri(), request.headers()) {
        // A browser asks without the token whether it may send one.
        _ if origin.is_some() && request.method() == Method::OPTIONS => preflight(request.headers()),
        Ok(()) => next.run(request).await,
        Err(failure) if guard.grpc => tonic::Status::from(failure).into_http::<axum::body::Body>(),
        Err(failure) => refusal_at(request.uri().path(), failure),
    };
    if let Some(origin) = origin {
        response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        response.headers_mut().insert(VARY, ORIGIN.into());
        if response.headers().contains_key(REQUEST_ID) {
            response
                .headers_mut()
                .insert(ACCESS_CONTROL_EXPOSE_HEADERS, REQUEST_ID.into());
        }
    }
    response
}

fn preflight(asked: &HeaderMap) -> Response {
    let mut response = (
        StatusCode::NO_CONTENT,
        [(ACCESS_CONTROL_ALLOW_METHODS, "GET, POST")],
    )
        .into_response();
    if let Some(headers) = asked.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        response
            .headers_mut()
            .insert(ACCESS_CONTROL_ALLOW_HEADERS, headers.clone());
    }
    response
}

/// Whether a path changes what is served, or shows what the models were asked. Routers match the same undecoded text.
fn is_for_owner(path: &str) -> bool {
    let prefixes = [
        "/fieldmark/",
        "/v2/repository/models/",
        "/inference.GRPCInferenceService/RepositoryModel",
    ];
    path == "/" || prefixes.iter().any(|prefix| path.starts_with(prefix))
}

/// Whether all that is asked is if the server, or a model, can be asked.
fn is_probe(method: &Method, path: &str) -> bool {
    if let Some(asked) = path.strip_prefix("/inference.GRPCInferenceService/") {
        return ["ServerLive", "ServerReady", "ModelReady"].contains(&asked);
    }
    let parts: Vec<&str> = path.split('/').skip(1).collect();
    let is_open = matches!(
        parts.as_slice(),
        ["ping" | "health"]
            | ["v2", "health", "live" | "ready"]
            | ["v2", "models", _, "ready"]
            | ["v2", "models", _, "versions", _, "ready"]
    );
    is_open && [Method::GET, Method::HEAD].contains(method)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(
        options: &ServerOptions,
        path: &str,
        headers: &[(&'static str, &'static str)],
    ) -> Option<Kind> {
        let headers = headers.iter().map(|(name, value)| {
            let name = axum::http::HeaderName::from_static(name);
            (name, HeaderValue::from_static(value))
        });
        let uri = path.parse().unwrap();
        let admitted = Guard::new(options, false).admits(&Method::GET, &uri, &headers.collect());
        admitted.err().map(|failure| failure.kind)
    }

    #[test]
    fn rebound_names_and_pages_of_others_are_refused() {
        let options = ServerOptions::default();
        let of = |headers: &[_]| refused(&options, "/v2", headers);
        assert_eq!(of(&[("host", "localhost:8000")]), None);
        assert_eq!(
            of(&[("host", "[::1]:8000"), ("origin", "http://[::1]:8000")]),
            None
        );
        for host in [
            "evil.example",
            "10.0.0.1:8000",
            "127.0.0.1.evil.example",
            "localhost.evil",
        ] {
            assert_eq!(of(&[("host", host)]), Some(Kind::Forbidden), "{host}");
        }
        for origin in ["https://evil.example", "http://localhost:9", "null"] {
            let headers = [("host", "localhost:8000"), ("origin", origin)];
            assert_eq!(of(&headers), Some(Kind::Forbidden), "{origin}");
        }
        assert_eq!(of(&[]), Some(Kind::Forbidden));
        let options = ServerOptions {
            local_only: false,
            ..options
        };
        assert_eq!(refused(&options, "/v2", &[("host", "models.example")]), None);
    }

    #[test]
    fn the_token_opens_and_nothing_else_does() {
        let options = ServerOptions {
            token: Some("secret".into()),
            ..ServerOptions::default()
        };
        let host = ("host", "localhost");
        assert_eq!(
            refused(&options, "/v2", &[host, ("authorization", "Bearer secret")]),
            None
        );
        assert_eq!(
            refused(&options, "/v1/messages", &[host, ("x-api-key", "secret")]),
            None
        );
        assert_eq!(
            refused(&options, "/v2", &[host, ("api-key", "wrong")]),
            Some(Kind::Unauthorized)
        );
        for wrong in ["", "Bearer ", "Bearer secre", "secret", "Basic secret"] {
            let answer = refused(&options, "/v2", &[host, ("authorization", wrong)]);
            assert_eq!(answer, Some(Kind::Unauthorized), "{wrong}");
        }
        assert_eq!(refused(&options, "/metrics", &[host]), Some(Kind::Unauthorized));
        let public = [("host", "models.example"), ("authorization", "Bearer secret")];
        assert_eq!(refused(&options, "/v2", &public), None);
        assert_eq!(refused(&options, "/v2", &public[..1]), Some(Kind::Unauthorized));
    }

    #[test]
    fn the_client_token_runs_models_and_cannot_unload_them() {
        for token in [None, Some("owner".to_owned())] {
            let as_owner = token.is_none().then_some(Kind::Unauthorized);
            let options = ServerOptions {
                token,
                client_token: Some("client".into()),
                ..ServerOptions::default()
            };
            let of = |path, bearer| {
                refused(
                    &options,
                    path,
                    &[("host", "localhost"), ("authorization", bearer)],
                )
            };
            for (path, as_client) in [
                ("/v2/models/m/infer", None),
                ("/v1/feedback", None),
                ("/inference.GRPCInferenceService/ModelInfer", None),
                ("/", Some(Kind::Forbidden)),
                ("/fieldmark/ps", Some(Kind::Forbidden)),
                ("/v2/repository/models/m/unload", Some(Kind::Forbidden)),
                (
                    "/inference.GRPCInferenceService/RepositoryModelLoad",
                    Some(Kind::Forbidden),
                ),
            ] {
                assert_eq!(of(path, "Bearer client"), as_client, "{path}");
                assert_eq!(of(path, "Bearer owner"), as_owner, "{path}");
                assert_eq!(of(path, ""), Some(Kind::Unauthorized), "{path}");
            }
        }
    }

    #[test]
    fn probes_are_answered_under_any_name_and_nothing_beside_them() {
        let open = ServerOptions::default();
        let guarded = ServerOptions {
            token: Some("secret".into()),
            ..ServerOptions::default()
        };
        let host = [("host", "10.244.0.5:8000")];
        for options in [&open, &guarded] {
            for path in [
                "/v2/health/live",
                "/v2/health/ready",
                "/ping",
                "/health",
                "/v2/models/digits/ready",
                "/v2/models/digits/versions/1/ready",
                "/inference.GRPCInferenceService/ServerReady",
            ] {
                assert_eq!(refused(options, path, &host), None, "{path}");
            }
            for path in [
                "/v2",
                "/v2/models/ready",
                "/v2/models/digits",
                "/v2/health/live/x",
                "/metrics",
            ] {
                assert!(refused(options, path, &host).is_some(), "{path}");
            }
        }
        let uri = "/v2/health/live".parse().unwrap();
        let posted = Guard::new(&open, false).admits(&Method::POST, &uri, &HeaderMap::new());
        assert_eq!(posted.unwrap_err().kind, Kind::Forbidden);
        let foreign = [(
            axum::http::header::HOST,
            HeaderValue::from_static("models.example"),
        )]
        .into_iter()
        .collect();
        let refused = Guard::new(&open, false).admits(&Method::GET, &"/v2".parse().unwrap(), &foreign);
        let message = refused.unwrap_err().message;
        for part in ["'models.example'", "proxy", "--token"] {
            assert!(message.contains(part), "{message}");
        }
    }
}
