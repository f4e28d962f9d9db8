//! The console: the node's private pages, rendered from the API's handlers.
//!
//! Every request passes the same steps: host and origin, its session, and the permission of its route. Pages are reached only by
//! GET, and changes only by POST.

mod actions;
mod invitations;
mod sessions;
#[cfg(test)]
pub(super) mod tests;
mod views;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, FromRequest as _, Request};
use axum::http::header::{CACHE_CONTROL, ORIGIN, REFERRER_POLICY, SET_COOKIE, X_FRAME_OPTIONS};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use axum::routing::{any, get};
use axum::{Form, Router};
use fieldmark_api::approvals::ApprovalAction;
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::Mode;
use fieldmark_http::guard::{Denial, Guard};
use fieldmark_pages::console::{self as pages, Frame, Notice, Page, Permission};
use fieldmark_serving::{Face, ServerOptions, Stop, Tls};
use serde::Deserialize;
use tokio::net::TcpListener;

use super::api::access;
use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, USER};

/// The largest form, and the longest wait for it.
const FORM_BYTES_MAX: usize = 16 * 1024;
const FORM_WAIT_MAX: Duration = Duration::from_secs(10);

type Handler<T> = for<'a> fn(&'a Visit) -> Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>;

/// The pages, which every visitor may read.
const PAGES: &[(&str, Handler<Page>)] = &[
    ("", |visit| Box::pin(views::inbox(visit))),
    ("requests/{id}", |visit| Box::pin(views::request(visit))),
    ("invitations/{id}", |visit| Box::pin(invitations::show(visit))),
    ("consents", |visit| Box::pin(views::consents(visit))),
    ("budgets", |visit| Box::pin(views::budgets(visit))),
    ("production", |visit| Box::pin(views::production(visit))),
    ("audit", |visit| Box::pin(views::audit(visit))),
    ("access", |visit| Box::pin(views::access(visit))),
    ("scores", |visit| Box::pin(views::scores(visit))),
    ("results", |visit| Box::pin(views::results(visit))),
    ("participants", |visit| Box::pin(views::participants(visit))),
    ("participants/{id}", |visit| Box::pin(views::series(visit))),
    ("challenges/{id}", |visit| Box::pin(views::leaderboard(visit))),
];

/// The changes. Each returns the page that shows its result.
#[rustfmt::skip]
const ACTIONS: &[(&str, Permission, Handler<String>)] = &[
    ("requests/{id}/approve", Permission::Approve, |visit| Box::pin(actions::decide(visit, ApprovalAction::Approve))),
    ("requests/{id}/decline", Permission::Approve, |visit| Box::pin(actions::decide(visit, ApprovalAction::Decline))),
    ("requests/{id}/withdraw", Permission::Withdraw, |visit| Box::pin(actions::decide(visit, ApprovalAction::Withdraw))),
    ("consents/{id}/withdraw", Permission::Withdraw, |visit| Box::pin(actions::leave(visit))),
    ("invitations/{id}/decline", Permission::Withdraw, |visit| Box::pin(invitations::decline(visit))),
    ("invitations/{id}/join", Permission::Manage, |visit| Box::pin(invitations::join(visit))),
    ("invitations/{id}/license", Permission::Manage, |visit| Box::pin(invitations::accept_license(visit))),
    ("access/{id}/grant", Permission::Manage, |visit| Box::pin(actions::access(visit, access::grant))),
    ("access/{id}/deny", Permission::Manage, |visit| Box::pin(actions::access(visit, access::deny))),
    ("access/{id}/revoke", Permission::Manage, |visit| Box::pin(actions::access(visit, access::revoke))),
];

/// A listener that serves only the console.
#[derive(Debug, Clone)]
pub struct ConsoleOptions {
    address: SocketAddr,
    tls: Option<Arc<Tls>>,
}

impl ConsoleOptions {
    /// `None` if other machines could reach it without TLS.
    #[must_use]
    pub fn new(address: SocketAddr, tls: Option<Arc<Tls>>) -> Option<Self> {
        (tls.is_some() || address.ip().is_loopback()).then_some(Self { address, tls })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// On all interfaces, the URL has this machine's host name.
    pub(crate) fn url(&self, bound: SocketAddr) -> String {
        let name = std::fs::read_to_string("/proc/sys/kernel/hostname")
            .ok()
            .filter(|_| bound.ip().is_unspecified());
        let host = name.map_or_else(
            || bound.to_string(),
            |name| format!("{}:{}", name.trim(), bound.port()),
        );
        format!(
            "{}://{host}/console",
            if self.tls.is_some() { "https" } else { "http" }
        )
    }
}

/// An authenticated request.
struct Visit {
    handle: NodeHandle,
    frame: Frame,
    /// The `{id}` of its route.
    id: String,
    fields: Fields,
}

impl Visit {
    fn node(&self) -> NodeHandle {
        self.handle.clone()
    }
}

/// The fields of all forms and queries.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    token: String,
    next: String,
    digest: String,
    reason: String,
    dataset: String,
    population: String,
    mode: Mode,
    open: bool,
    notice: Option<Notice>,
    model: String,
    days: Option<f64>,
    for_challenge: Option<String>,
    before: Option<u64>,
}

impl Fields {
    async fn of(request: Request) -> Result<Self, Failure> {
        match tokio::time::timeout(FORM_WAIT_MAX, Form::from_request(request, &())).await {
            Ok(Ok(Form(fields))) => Ok(fields),
            Ok(Err(rejection)) => Err(Failure::new(rejection.status(), "invalid", rejection.body_text())),
            Err(_) => Err(Failure::invalid("the form did not arrive in time")),
        }
    }
}

/// Serves the console's own listener until the task is ended.
pub(crate) async fn serve(
    listener: TcpListener,
    node: NodeHandle,
    ConsoleOptions { tls, .. }: ConsoleOptions,
) {
    let router = routes(tls.is_some())
        .route("/", get(async || Redirect::to("/console")))
        .with_state(node);
    let options = ServerOptions {
        tls,
        connections_max: super::CONNECTIONS_MAX,
        ..ServerOptions::default()
    };
    fieldmark_serving::serve(
        listener,
        Face { router, http2: false },
        &options,
        Stop::default(),
        Duration::ZERO,
    )
    .await;
}

/// Everything below `/console`. Without TLS, `Host` must name this machine.
pub(super) fn routes(is_tls: bool) -> Router<NodeHandle> {
    let handler = any(move |handle: NodeHandle, request: Request| async move {
        secured(respond(handle, request, is_tls).await)
    });
    Router::new()
        .route("/console", handler.clone())
        .route("/console/", handler.clone())
        .route("/console/{*path}", handler)
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
}

async fn respond(handle: NodeHandle, request: Request, is_tls: bool) -> Response {
    if let Some(why) = foreign(&request, is_tls) {
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let (uri, is_post) = (request.uri().clone(), request.method() == Method::POST);
    let (key, path) = sessions::split(uri.path());
    if is_post && path == "sign-in" {
        return sign_in(&handle, request, is_tls).await;
    }
    let Some(visitor) = sessions::visitor(&handle, key, request.headers()) else {
        let next = uri
            .query()
            .map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
        return match is_post {
            true => sign_in_form(
                path.rsplit_once('/').unwrap_or_default().0,
                Some("Your session has ended, so nothing was changed."),
            ),
            false => sign_in_form(&next, None),
        };
    };
    if is_post && path == "sign-out" {
        return (
            [(SET_COOKIE, sessions::end(&handle, key))],
            Redirect::to("/console"),
        )
            .into_response();
    }
    let node = Participant {
        identity: handle.home.identity.public(),
        name: Some(handle.home.config.name.clone()),
    };
    let frame = Frame {
        node,
        visitor,
        base: sessions::base(key),
    };
    let id = path.split('/').nth(1).unwrap_or_default().to_owned();
    let mut visit = Visit {
        handle,
        frame,
        id,
        fields: Fields::default(),
    };
    dispatch(&mut visit, path, request)
        .await
        .unwrap_or_else(|failure| {
            let title = if is_post {
                "The action failed"
            } else {
                "This page cannot be shown"
            };
            (
                failure.status,
                Html(visit.frame.render(&pages::failure(title, &failure.message))),
            )
                .into_response()
        })
}

/// Why a request is not from the console itself. Browsers send `Origin` with every form.
fn foreign(request: &Request, is_tls: bool) -> Option<&'static str> {
    let guard = if is_tls {
        Guard::new(None, false).allowing_tls_proxy()
    } else {
        Guard::new(None, true)
    };
    let origin = request.headers().get(ORIGIN);
    let has_origin = origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https:") == is_tls);
    match guard.check(request.uri(), request.headers(), false) {
        Ok(()) if has_origin || request.method().is_safe() => None,
        Err(Denial::Host(_)) => Some("without TLS, the console is only at 127.0.0.1 or localhost\n"),
        _ => Some("the console accepts requests only from its own pages\n"),
    }
}

async fn dispatch(visit: &mut Visit, path: &str, request: Request) -> Result<Response, Failure> {
    let (page, action) = (
        PAGES.iter().find(|route| fits(route.0, path)),
        ACTIONS.iter().find(|route| fits(route.0, path)),
    );
    match (request.method().clone(), page, action) {
        (Method::GET | Method::HEAD, Some((_, page)), _) => {
            visit.fields = Fields::of(request).await?;
            Ok(Html(visit.frame.render(&page(visit).await?)).into_response())
        }
        (Method::POST, _, Some((_, permission, action))) => {
            if !visit.frame.visitor.may(*permission) {
                return Err(Failure::new(
                    StatusCode::FORBIDDEN,
                    "forbidden",
                    "your token does not allow this action",
                ));
            }
            visit.fields = Fields::of(request).await?;
            let user = visit
                .frame
                .visitor
                .approver()
                .unwrap_or_else(|| "owner (console)".to_owned());
            let next = USER.scope(user, action(visit)).await?;
            Ok(Redirect::to(&format!("{}/{next}", visit.frame.base)).into_response())
        }
        (_, None, None) => Err(Failure::not_found("the console has no such page")),
        (method, ..) => Err(Failure::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "invalid",
            format!("this address does not support {method}"),
        )),
    }
}

/// Whether a path is that of a route. IDs are hexadecimal.
fn fits(route: &str, path: &str) -> bool {
    route.split_once("{id}").map_or(route == path, |(before, after)| {
        let id = path
            .strip_prefix(before)
            .and_then(|rest| rest.strip_suffix(after));
        id.is_some_and(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
    })
}

async fn sign_in(handle: &NodeHandle, request: Request, is_tls: bool) -> Response {
    let Fields { token, mut next, .. } = Fields::of(request).await.unwrap_or_default();
    let is_page = PAGES
        .iter()
        .any(|route| fits(route.0, next.split('?').next().unwrap_or_default()));
    if !is_page || !next.bytes().all(|byte| byte.is_ascii_graphic()) {
        next.clear();
    }
    match sessions::start(handle, token.trim(), is_tls) {
        Ok((base, cookie)) => {
            ([(SET_COOKIE, cookie)], Redirect::to(&format!("{base}/{next}"))).into_response()
        }
        Err(error) => sign_in_form(&next, Some(error)),
    }
}

fn sign_in_form(next: &str, error: Option<&str>) -> Response {
    (StatusCode::UNAUTHORIZED, Html(pages::sign_in(next, error))).into_response()
}

fn secured(response: Response) -> Response {
    let mut response = super::pages::secured(response, &pages::content_security_policy());
    let (headers, same_origin) = (response.headers_mut(), HeaderValue::from_static("same-origin"));
    headers.insert(CACHE_CONTROL, super::readers::NO_STORE);
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(REFERRER_POLICY, same_origin.clone());
    headers.insert("cross-origin-opener-policy", same_origin.clone());
    headers.insert("cross-origin-resource-policy", same_origin);
    response
}
