//! Scoped tokens of the private API. A scope is a name and the routes that its token may call; every other route is denied.
//!
//! A scoped token is a one-way function of the node's API token, so it needs no storage and changes when that token does.

use axum::http::Method;

/// What a token may do.
#[derive(Debug, Clone, Copy)]
pub struct Scope {
    pub(crate) name: &'static str,
    /// Methods and paths below `/api/v1`, as in the OpenAPI document.
    routes: &'static [(&'static str, &'static str)],
}

impl Scope {
    /// The labelling page: lists unlabelled predictions with their inputs, explains them, and records labels.
    pub const LABELLING: Self = Self {
        name: "labelling",
        routes: &[
            ("GET", "/served"),
            ("GET", "/served/{id}/explanation"),
            ("POST", "/feedback"),
        ],
    };

    pub(crate) const ALL: [Self; 1] = [Self::LABELLING];

    /// The token of this scope on the node that has `api_token`.
    #[must_use]
    pub fn token(self, api_token: &str) -> String {
        let key = blake3::derive_key("fieldmark scoped API token 1", api_token.as_bytes());
        blake3::keyed_hash(&key, self.name.as_bytes())
            .to_hex()
            .to_string()
    }

    pub(crate) fn allows(self, method: &Method, path: &str) -> bool {
        let Some(path) = path.strip_prefix("/api/v1") else {
            return false;
        };
        self.routes.iter().any(|(allowed, route)| {
            let mut segments = route.split('/').zip(path.split('/'));
            method.as_str() == *allowed
                && route.split('/').count() == path.split('/').count()
                && segments.all(|(expected, found)| expected == found || expected.starts_with('{'))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::body::Body;
    use axum::http::{Request, StatusCode};
    use tower::ServiceExt as _;

    use super::*;
    use crate::home::{Home, InitOptions};
    use crate::http::api::{router, routes};
    use crate::http::testing;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_labelling_token_is_denied_on_every_other_route() {
        let folder = tempfile::tempdir().unwrap();
        let home = Arc::new(Home::create(&folder.path().join("home"), InitOptions::default()).unwrap());
        let router = router(testing::start(&home));
        let status = async |token: &str, method: &str, route: &str| {
            let request = Request::builder()
                .method(method)
                .uri(format!("/api/v1{}", route.replace(['{', '}'], "")))
                .header("host", "127.0.0.1")
                .header("authorization", format!("Bearer {token}"));
            router
                .clone()
                .oneshot(request.body(Body::empty()).unwrap())
                .await
                .unwrap()
                .status()
        };
        let mut paths: Vec<String> = routes().into_openapi().paths.paths.into_keys().collect();
        assert!(paths.len() > 50);
        paths.extend(["/unknown", "/served/", "/served/../budgets"].map(str::to_owned));
        let (token, mut allowed) = (Scope::LABELLING.token(home.token()), Vec::new());
        for path in &paths {
            for method in ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"] {
                let found = status(&token, method, path).await;
                if found != StatusCode::FORBIDDEN {
                    assert_eq!(found, status(home.token(), method, path).await);
                    allowed.push(format!("{method} {path}"));
                }
            }
        }
        allowed.sort();
        assert_eq!(
            allowed,
            ["GET /served", "GET /served/{id}/explanation", "POST /feedback"]
        );
        assert_eq!(status(&token, "GET", "/served?limit=5").await, StatusCode::OK);
        let foreign = Scope::LABELLING.token("the token of another node");
        assert_eq!(status(&foreign, "GET", "/served").await, StatusCode::UNAUTHORIZED);
    }
}
