//! On a private network, the pages and the metrics need a scoped token, on loopback too.
//!
//! Browsers and feed readers send it as the password of HTTP Basic authentication. That keeps it out of URLs, and unlike a
//! cookie it is not sent to other ports of the same host.

#[cfg(test)]
mod tests;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use fieldmark_http::guard::Guard;

use super::api::scope::Scope;
use crate::home::Home;
use crate::services::handle::NodeHandle;

/// Keeps a response out of the caches of proxies and browsers.
pub(super) const NO_STORE: HeaderValue = HeaderValue::from_static("private, no-store");

/// On a private network, requires the token of `scope` for every request to `router`, whether or not it has such a route.
pub(super) fn restrict(router: Router<NodeHandle>, home: &Home, scope: Scope) -> Router<NodeHandle> {
    if !home.config.is_private() {
        return router;
    }
    let guard = Guard::new(Some(&scope.token(home.token())), false);
    router.layer(middleware::from_fn_with_state((guard, scope), authorize))
}

async fn authorize(
    State((guard, scope)): State<(Guard, Scope)>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(bearer) = request.headers().get(AUTHORIZATION).and_then(basic_as_bearer) {
        request.headers_mut().insert(AUTHORIZATION, bearer);
    }
    // Any origin may send a request, because none changes anything and no other origin can read the response.
    let mut response = if guard.check(request.uri(), request.headers(), true).is_ok() {
        next.run(request).await
    } else if matches!(request.uri().path(), "/healthz" | "/readyz") {
        next.run(request).await.status().into_response()
    } else {
        let command = match scope.name == Scope::METRICS.name {
            true => "`fieldmark node token metrics`",
            false => "`fieldmark node token pages`",
        };
        let message = format!(
            "the token is missing, wrong or revoked; {command} prints it on the node's machine. \
             Enter it as the password, with any user name, or send 'Authorization: Bearer TOKEN'\n"
        );
        let challenge = [(WWW_AUTHENTICATE, "Basic realm=\"Fieldmark\"")];
        (StatusCode::UNAUTHORIZED, challenge, message).into_response()
    };
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, NO_STORE);
    headers.insert(
        "cross-origin-resource-policy",
        HeaderValue::from_static("same-origin"),
    );
    response
}

/// The password of Basic credentials (RFC 7617) as a bearer token.
fn basic_as_bearer(authorization: &HeaderValue) -> Option<HeaderValue> {
    let encoded = authorization.as_bytes().strip_prefix(b"Basic ")?;
    let credentials = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
    let (_, password) = credentials.split_once(':')?;
    HeaderValue::try_from(format!("Bearer {}", password.trim())).ok()
}
