//! What the HTTP listeners of a private network return with and without their tokens.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use fieldmark_protocol::release::Release;
use tower::ServiceExt as _;

use super::*;
use crate::home::InitOptions;
use crate::http::{api, hub, pages, testing};

/// A node, and the ID of its one release.
async fn start(private: bool) -> (tempfile::TempDir, NodeHandle, String) {
    let folder = tempfile::tempdir().unwrap();
    let options = InitOptions {
        private,
        network: Some("pilot".into()),
        ..InitOptions::default()
    };
    let node = testing::start(&Arc::new(
        Home::create(&folder.path().join("home"), options).unwrap(),
    ));
    let id = testing::sign_release(&node, Release::example().with_name("m", "1.0.0")).await;
    (folder, node, id.to_string())
}

async fn send(router: &Router, method: &str, path: &str, authorization: &str) -> Response {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("host", "127.0.0.1");
    if !authorization.is_empty() {
        request = request.header(AUTHORIZATION, authorization);
    }
    router
        .clone()
        .oneshot(request.body(Body::empty()).unwrap())
        .await
        .unwrap()
}

async fn text(response: Response) -> String {
    String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap()
}

fn hub_of(node: &NodeHandle) -> Router {
    let options = hub::HubOptions::new("127.0.0.1:0".parse().unwrap(), None);
    hub::router(node.clone(), &options.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_needs_the_token_and_is_then_served_as_on_a_public_network() {
    let ((_a, node, id), (_b, public, public_id)) = (start(true).await, start(false).await);
    let (token, router, public) = (Scope::PAGES.token(node.home.token()), pages(node), pages(public));
    let basic = |password: &str| format!("Basic {}", BASE64_STANDARD.encode(format!("ada:{password}")));
    // A router cannot list its routes.
    let routes = include_str!("../../http.rs").split(".route(\"").skip(1);
    let mut routes = Vec::from_iter(routes.map(|rest| rest.split('"').next().unwrap()));
    assert!(routes.len() >= 24);
    routes.extend(["/metrics", "/unknown", "/healthz/", "/healthz/../status"]);
    for route in routes {
        let path = |id| route.replace("{id}", id).replace(['{', '}'], "");
        for method in ["GET", "HEAD", "POST"] {
            for wrong in ["", "Basic ?", "Bearer ", &basic(""), &basic(&token[1..])] {
                let response = send(&router, method, &path(&id), wrong).await;
                assert_eq!(response.status(), 401, "{method} {route}");
                assert_eq!(response.headers()[WWW_AUTHENTICATE], "Basic realm=\"Fieldmark\"");
                assert!(method == "HEAD" || text(response).await.contains("fieldmark node token pages"));
            }
            let expected = send(&public, method, &path(&public_id), "").await.status();
            assert_ne!(expected, 401);
            for right in [basic(&token), format!("Bearer {token}")] {
                let response = send(&router, method, &path(&id), &right).await;
                assert_eq!(response.status(), expected, "{method} {route}");
                assert_eq!(response.headers()[CACHE_CONTROL], "private, no-store");
            }
        }
    }
    for (probe, status) in [("/healthz", 200), ("/readyz", 503)] {
        let response = send(&router, "GET", probe, "").await;
        assert_eq!(response.status(), status);
        assert_eq!(text(response).await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_token_opens_only_its_own_listener() {
    let (_folder, node, id) = start(true).await;
    let (api, pages, hub) = (api::router(node.clone()), pages(node.clone()), hub_of(&node));
    let (owner, author) = (node.home.token(), node.home.identity.public().fingerprint());
    let hub_token = hub::default_token(&node.home).unwrap();
    let listeners = [
        (&pages, format!("/models/{id}"), Scope::PAGES.token(owner), 401),
        (&hub, format!("/api/models/{author}/m"), hub_token.clone(), 403),
        (&api, "/metrics".to_owned(), Scope::METRICS.token(owner), 401),
        (&api, "/api/v1/served".to_owned(), owner.to_owned(), 401),
    ];
    for (router, path, own, refusal) in &listeners {
        assert_eq!(send(router, "GET", path, "").await.status(), *refusal, "{path}");
        for (_, _, token, _) in &listeners {
            let status = send(router, "GET", path, &format!("Bearer {token}"))
                .await
                .status();
            assert_eq!(status, if token == own { 200 } else { *refusal }, "{path}");
        }
    }
    for route in [
        "/",
        "/v2/A/m/manifests/latest",
        "/v2/A/m/blobs/x",
        "/A/m/resolve/main/x",
    ] {
        let response = send(&hub, "GET", &route.replace('A', &author), "").await;
        assert_eq!(response.status(), 403);
        assert!(text(response).await.contains("fieldmark node token hub"));
    }
    // Ollama's form of the token gets as far as the release, which is not one that it can load.
    let response = send(
        &hub,
        "GET",
        &format!("/v2/{hub_token}-{author}/m/manifests/latest"),
        "",
    )
    .await;
    assert_eq!(response.headers()[CACHE_CONTROL], "private, no-store");
    assert!(text(response).await.to_lowercase().contains("gguf"));
    assert!(hub::HubOptions::new("0.0.0.0:1".parse().unwrap(), Some(hub_token)).is_ok());
}
