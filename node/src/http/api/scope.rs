//! Scoped tokens of a node's listeners. A scope is a name and the only routes that its token may call.
//!
//! A scoped token is a one-way function of the node's API token, so it needs no storage and changes when that token does.

use axum::extract::Request;
use axum::http::Method;
use fieldmark_http::guard::Guard;

/// What a token may do.
#[derive(Debug, Clone, Copy)]
pub struct Scope {
    pub name: &'static str,
    /// Methods and paths, with parameters as in the OpenAPI document.
    routes: &'static [(&'static str, &'static str)],
}

impl Scope {
    /// The labelling page: lists unlabelled predictions with their inputs, explains them, and records labels.
    pub const LABELLING: Self = Self {
        name: "labelling",
        routes: &[
            ("GET", "/api/v1/served"),
            ("GET", "/api/v1/served/{id}/explanation"),
            ("POST", "/api/v1/feedback"),
        ],
    };

    /// An application on another machine: writes predictions, labels and ratings.
    pub const LOGGING: Self = Self {
        name: "logging",
        routes: &[("POST", "/v1/predictions"), ("POST", "/v1/feedback")],
    };

    /// A replica: uploads its spool, and passes logged predictions on.
    pub const FORWARDING: Self = Self {
        name: "forwarding",
        routes: &[("POST", "/v1/predictions"), ("POST", "/v1/spool")],
    };

    /// An approver. Each has a random token ([`crate::home::Home::approver`]), so the node's API token yields none.
    pub const APPROVAL: Self = Self {
        name: "approval",
        routes: &[
            ("GET", "/api/v1/approvals"),
            ("GET", "/api/v1/approvals/{id}"),
            ("POST", "/api/v1/approvals/{id}/decision"),
        ],
    };

    /// The node's owner in the console.
    pub const CONSOLE: Self = Self::reader("console");
    /// A visitor of the console who changes nothing.
    pub const READ_ONLY: Self = Self::reader("read-only");

    /// A reader of a private network's pages.
    pub const PAGES: Self = Self::reader("pages");
    /// A client of a private network's hub.
    pub(crate) const HUB: Self = Self::reader("hub");
    /// A scraper of `/metrics` on the API's port, on a private network.
    pub const METRICS: Self = Self::reader("metrics");

    /// The scopes that the API and the feedback listener recognise.
    const ALL: [Self; 3] = [Self::LABELLING, Self::LOGGING, Self::FORWARDING];

    /// A scope whose token opens one router, and is unknown everywhere else.
    const fn reader(name: &'static str) -> Self {
        Self { name, routes: &[] }
    }

    /// The token of this scope on the node that has `api_token`.
    #[must_use]
    pub fn token(self, api_token: &str) -> String {
        let key = blake3::derive_key("fieldmark scoped API token 1", api_token.as_bytes());
        blake3::keyed_hash(&key, self.name.as_bytes())
            .to_hex()
            .to_string()
    }

    /// The scope whose token a request carries, if the request passes the other checks of a [`Guard`].
    pub(crate) fn presented(api_token: &str, request: &Request, loopback_only: bool) -> Option<Self> {
        Self::ALL.into_iter().find(|scope| {
            let guard = Guard::new(Some(&scope.token(api_token)), loopback_only);
            guard.check(request.uri(), request.headers(), false).is_ok()
        })
    }

    /// Its routes, for a message.
    pub(crate) fn routes(self) -> String {
        Vec::from_iter(
            self.routes
                .iter()
                .map(|(method, path)| format!("{method} {path}")),
        )
        .join(", ")
    }

    pub(crate) fn allows(self, method: &Method, path: &str) -> bool {
        self.routes.iter().any(|(allowed, route)| {
            let mut segments = route.split('/').zip(path.split('/'));
            method.as_str() == *allowed
                && route.split('/').count() == path.split('/').count()
                && segments.all(|(expected, found)| expected == found || expected.starts_with('{'))
        })
    }
}

#[cfg(test)]
mod tests;
