//! Access to the private API: its middleware around [`Guard`], and its error responses.

use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use fieldmark_http::guard::Denial;
pub use fieldmark_http::guard::Guard;

use super::scope::Scope;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Middleware that admits the node's API token to every route, and a scoped token only to the routes of its scope.
pub(crate) async fn authorize(handle: NodeHandle, request: Request, next: Next) -> Response {
    let token = handle.home.token();
    let scope = Scope::presented(token, &request, true).or_else(|| {
        Guard::new(None, true)
            .check(request.uri(), request.headers(), false)
            .ok()?;
        approver(&handle, request.headers()).map(|_| Scope::APPROVAL)
    });
    match scope {
        None => check(State(Guard::new(Some(token), true)), request, next).await,
        Some(scope) if scope.allows(request.method(), request.uri().path()) => next.run(request).await,
        Some(Scope { name, .. }) => {
            let message = format!(
                "this token is limited to {name}; other requests need api-token from the data directory"
            );
            Failure::new(StatusCode::FORBIDDEN, "forbidden", message).into_response()
        }
    }
}

/// The approver whose token a request carries.
pub(super) fn approver(handle: &NodeHandle, headers: &HeaderMap) -> Option<String> {
    let token = headers
        .get(AUTHORIZATION)?
        .to_str()
        .ok()?
        .strip_prefix("Bearer ")?;
    handle.home.approver(token)
}

/// Middleware that passes a request on or rejects it.
pub async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    match guard.check(request.uri(), request.headers(), false) {
        Ok(()) => next.run(request).await,
        Err(Denial::Host(_)) => {
            let message = "the Host header does not refer to this machine; use 127.0.0.1 or localhost";
            Failure::new(StatusCode::BAD_REQUEST, "host", message).into_response()
        }
        Err(Denial::Origin) => {
            let message = "cross-origin requests are not allowed";
            Failure::new(StatusCode::BAD_REQUEST, "origin", message).into_response()
        }
        Err(Denial::Token) => {
            let message = "the token is missing or wrong; send 'Authorization: Bearer' with the content \
                           of api-token in the data directory";
            let failure = Failure::new(StatusCode::UNAUTHORIZED, "unauthorized", message);
            ([(WWW_AUTHENTICATE, "Bearer")], failure).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use axum::{Router, middleware};
    use tower::ServiceExt as _;

    use super::*;

    const TOKEN: &str = "0123456789abcdef";

    async fn status(headers: &[(&str, &str)]) -> StatusCode {
        let router =
            Router::new()
                .route("/", get(|| async { "secret" }))
                .layer(middleware::from_fn_with_state(
                    Guard::new(Some(TOKEN), true),
                    check,
                ));
        let mut request = Request::builder().uri("/");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        router
            .oneshot(request.body(Body::empty()).unwrap())
            .await
            .unwrap()
            .status()
    }

    #[tokio::test]
    async fn the_token_opens_and_nothing_else_does() {
        let host = ("host", "127.0.0.1:4601");
        let bearer = format!("Bearer {TOKEN}");
        assert_eq!(status(&[host, ("authorization", &bearer)]).await, StatusCode::OK);
        for wrong in [
            "",
            "Bearer ",
            "Bearer 0123456789abcdee",
            TOKEN,
            "Basic 0123456789abcdef",
        ] {
            let answer = status(&[host, ("authorization", wrong)]).await;
            assert_eq!(answer, StatusCode::UNAUTHORIZED, "{wrong}");
        }
        assert_eq!(status(&[host]).await, StatusCode::UNAUTHORIZED);
    }

    #[tokio::test]
    async fn a_rebound_name_is_refused_even_with_the_token() {
        let bearer = format!("Bearer {TOKEN}");
        for host in [
            "evil.example",
            "evil.example:4601",
            "127.0.0.1.evil.example",
            "10.0.0.1:4601",
            "localhost.evil",
        ] {
            let answer = status(&[("host", host), ("authorization", &bearer)]).await;
            assert_eq!(answer, StatusCode::BAD_REQUEST, "{host}");
        }
        for host in ["localhost:1", "LOCALHOST", "[::1]:4601", "127.0.0.1"] {
            assert_eq!(
                status(&[("host", host), ("authorization", &bearer)]).await,
                StatusCode::OK,
                "{host}"
            );
        }
    }

    #[tokio::test]
    async fn a_web_page_of_another_origin_is_refused() {
        let bearer = format!("Bearer {TOKEN}");
        let with = async |origin: &str| {
            let host = ("host", "127.0.0.1:4601");
            status(&[host, ("authorization", &bearer), ("origin", origin)]).await
        };
        assert_eq!(with("http://127.0.0.1:4601").await, StatusCode::OK);
        for origin in [
            "https://evil.example",
            "http://127.0.0.1:9999",
            "https://127.0.0.1:4601",
            "null",
        ] {
            assert_eq!(with(origin).await, StatusCode::BAD_REQUEST, "{origin}");
        }
    }
}
