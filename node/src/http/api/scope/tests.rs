//! Gives each scoped token to every route of every listener, and compares what it opens with its scope.

use axum::Router;
use fieldmark_serving::ServerOptions;

use super::*;
use crate::http::console::tests::{OWN_ORIGIN, send, session, start, table};
use crate::http::{api, hub, intake, pages};
use crate::services::handle::NodeHandle;

const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];

/// The name, router and paths of everything that takes a bearer token.
fn listeners(node: &NodeHandle) -> [(&'static str, Router, Vec<String>); 5] {
    let mut paths = Vec::from_iter(api::routes().into_openapi().paths.paths.into_keys());
    assert!(paths.len() > 50);
    paths.extend(["/unknown", "/served/", "/served/../budgets"].map(str::to_owned));
    let paths = paths.iter().map(|path| format!("/api/v1{path}"));
    let paths = paths.chain(table().into_iter().map(|(_, path)| format!("/console/{path}")));
    // A router cannot list its routes.
    let routes_in = |source: &str| {
        let paths = source
            .split(".route(\"")
            .skip(1)
            .map(|rest| rest.split('"').next().unwrap().to_owned());
        Vec::from_iter(paths.filter(|path| path != "/healthz"))
    };
    let options = hub::HubOptions::new("127.0.0.1:0".parse().unwrap(), None).unwrap();
    let downloads = [
        "/",
        "/api/models/a/m",
        "/a/m/resolve/main/x",
        "/v2/a/m/manifests/latest",
        "/v2/a/m/blobs/x",
    ];
    [
        ("", api::router(node.clone()), paths.collect()),
        (
            "",
            intake::router(node.clone(), &ServerOptions::default()),
            routes_in(include_str!("../../intake.rs")),
        ),
        (
            "pages",
            pages(node.clone()),
            routes_in(include_str!("../../../http.rs")),
        ),
        (
            "hub",
            hub::router(node.clone(), &options),
            downloads.map(str::to_owned).into(),
        ),
        ("metrics", api::router(node.clone()), vec!["/metrics".to_owned()]),
    ]
}

/// What a token opens: single routes, or the name of a listener that only reads.
async fn opened(listeners: &[(&str, Router, Vec<String>)], token: &str) -> String {
    let (bearer, mut opened) = (format!("Bearer {token}"), std::collections::BTreeSet::new());
    for (name, router, paths) in listeners {
        for (path, method) in paths.iter().flat_map(|path| METHODS.map(|method| (path, method))) {
            let response = send(
                router,
                method,
                &path.replace(['{', '}'], ""),
                &[("authorization", &bearer), OWN_ORIGIN],
                "",
            )
            .await;
            if !matches!(response.status().as_u16(), 401 | 403 | 405) {
                opened.insert(if name.is_empty() {
                    format!("{method} {path}")
                } else {
                    (*name).to_owned()
                });
            }
        }
    }
    let router = &listeners[0].1;
    if let Some((base, cookie)) = session(router, token, "").await {
        let headers = [("cookie", cookie.as_str()), OWN_ORIGIN];
        assert_eq!(
            send(router, "GET", "/api/v1/budgets", &headers, "")
                .await
                .status(),
            401
        );
        for (method, path) in table() {
            if send(router, method, &format!("{base}{path}"), &headers, "")
                .await
                .status()
                != 403
            {
                opened.insert(if method == "GET" {
                    "console".to_owned()
                } else {
                    path
                });
            }
        }
    }
    Vec::from_iter(opened).join(", ")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_token_is_denied_on_every_route_outside_its_scope() {
    let (_folder, node) = start();
    let (listeners, of) = (listeners(&node), |scope: Scope| scope.token(node.home.token()));
    let tokens = [
        (
            of(Scope::LABELLING),
            "GET /api/v1/served, GET /api/v1/served/{id}/explanation, POST /api/v1/feedback",
        ),
        (of(Scope::LOGGING), "POST /v1/feedback, POST /v1/predictions"),
        (of(Scope::FORWARDING), "POST /v1/predictions, POST /v1/spool"),
        (of(Scope::PAGES), "pages"),
        (hub::default_token(&node.home).unwrap(), "hub"),
        (of(Scope::METRICS), "metrics"),
        (of(Scope::READ_ONLY), "console"),
        (
            of(Scope::CONSOLE),
            "access/0/deny, access/0/grant, access/0/revoke, consents/0/withdraw, console, invitations/0/decline, \
             invitations/0/join, invitations/0/license, requests/0/withdraw",
        ),
        (
            node.home.add_approver("dpo").unwrap().unwrap(),
            "GET /api/v1/approvals, GET /api/v1/approvals/{id}, POST /api/v1/approvals/{id}/decision, consents/0/withdraw, console, \
             invitations/0/decline, requests/0/approve, requests/0/decline, requests/0/withdraw",
        ),
        (of(Scope::APPROVAL), ""),
        (Scope::LABELLING.token("the token of another node"), ""),
        (Scope::CONSOLE.token("the token of another node"), ""),
        (String::new(), ""),
    ];
    for (token, expected) in tokens {
        assert_eq!(opened(&listeners, &token).await, expected);
    }
    assert_eq!(session(&listeners[0].1, node.home.token(), "").await, None);
}
