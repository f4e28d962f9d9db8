//! Sessions, origins, methods and escaping in the console. `api/scope/tests.rs` gives every token to every route.

use axum::body::{Body, to_bytes};
use fieldmark_api::audit::AuditEvent;
use fieldmark_api::invites::{Invitation, SeriesTerms};
use fieldmark_api::joins::{JoinRequest, JoinSource, JoinStage};
use fieldmark_api::series::JoinKind;
use fieldmark_protocol::SecretKey;

use super::*;
use crate::home::{Home, InitOptions};
use crate::http::api::{self, scope::Scope};
use crate::http::extract::Json;
use crate::http::testing;

pub(crate) const OWN_ORIGIN: (&str, &str) = ("origin", "http://127.0.0.1:4000");
const MARKUP: &str = "<img src=x> action=\"/console";

/// A node of a private network, whose name is markup.
pub(crate) fn start() -> (tempfile::TempDir, NodeHandle) {
    let folder = tempfile::tempdir().unwrap();
    let options = InitOptions {
        private: true,
        network: Some("pilot".into()),
        ..InitOptions::default()
    };
    let mut home = Home::create(&folder.path().join("home"), options).unwrap();
    home.config.name = MARKUP.to_owned();
    (folder, testing::start(&Arc::new(home)))
}

/// The method and path of every route.
pub(crate) fn table() -> Vec<(&'static str, String)> {
    let routes = PAGES
        .iter()
        .map(|route| ("GET", route.0))
        .chain(ACTIONS.iter().map(|route| ("POST", route.0)));
    routes
        .map(|(method, path)| (method, path.replace("{id}", "0")))
        .collect()
}

pub(crate) async fn send(
    router: &Router,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    form: &str,
) -> Response {
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers.iter().chain(&[
        ("host", "127.0.0.1:4000"),
        ("content-type", "application/x-www-form-urlencoded"),
    ]) {
        request = request.header(*name, *value);
    }
    tower::ServiceExt::oneshot(router.clone(), request.body(Body::from(form.to_owned())).unwrap())
        .await
        .unwrap()
}

/// Where signing in leads, and the cookie.
pub(crate) async fn session(router: &Router, token: &str, next: &str) -> Option<(String, String)> {
    let response = send(
        router,
        "POST",
        "/console/sign-in",
        &[OWN_ORIGIN],
        &format!("token={token}&next={next}"),
    )
    .await;
    let header = |name: &str| {
        Some(
            response
                .headers()
                .get(name)?
                .to_str()
                .ok()?
                .split(';')
                .next()?
                .to_owned(),
        )
    };
    header("location").zip(header("set-cookie"))
}

/// The join that a form states for an invitation of this kind.
async fn submitted(kind: JoinKind, query: &str, stage: JoinStage) -> JoinRequest {
    let record = "0".repeat(64).parse().unwrap();
    let invitation = Invitation {
        series: record,
        record,
        name: "live".to_owned(),
        operator: Participant {
            identity: SecretKey::from_seed(&[1; 32]).public(),
            name: None,
        },
        committee: Vec::new(),
        terms: SeriesTerms {
            kind,
            epsilon: 1.0,
            delta: 1e-6,
            unit: "person".to_owned(),
            closes_at_ms: 0,
        },
    };
    let request = Request::builder().uri(format!("/?{query}")).body(Body::empty());
    invitations::request(&invitation, &Fields::of(request.unwrap()).await.unwrap(), stage)
}

#[tokio::test]
async fn a_form_leaves_the_population_only_by_an_explicit_choice() {
    for (query, expected) in [
        ("mode=isolated", (None, false)),
        ("population=", (None, false)),
        ("population=staff", (Some("staff"), false)),
        ("population=%28none%29", (None, true)),
    ] {
        let join = submitted(JoinKind::Feedback, query, JoinStage::Join).await;
        let JoinSource::Traffic(traffic) = join.source else {
            panic!("{query} does not choose the served requests")
        };
        assert_eq!((traffic.population.as_deref(), traffic.no_population), expected);
    }
}

#[tokio::test]
async fn a_form_chooses_trusted_mode_only_where_the_page_offers_it() {
    for (kind, dataset, expected) in [
        (JoinKind::Challenge, "apac", Mode::Isolated),
        (JoinKind::Feedback, "apac", Mode::Isolated),
        (JoinKind::Feedback, "", Mode::Trusted),
        (JoinKind::Campaign, "apac", Mode::Trusted),
    ] {
        let join = submitted(kind, &format!("dataset={dataset}&mode=trusted"), JoinStage::Join).await;
        assert_eq!(join.mode, Some(expected), "{kind:?} {dataset}");
        let has_dataset = matches!(&join.source, JoinSource::Dataset(name) if name == dataset);
        assert_eq!(has_dataset, !dataset.is_empty());
    }
}

#[tokio::test]
async fn only_the_submitted_checkbox_accepts_an_open_series() {
    for (query, expected) in [("dataset=", false), ("open=false", false), ("open=true", true)] {
        for stage in [JoinStage::DryRun, JoinStage::Join] {
            let options = submitted(JoinKind::Feedback, query, stage).await.options;
            assert_eq!(options.open, expected, "{query}");
            assert_eq!(options.dry_run, stage == JoinStage::DryRun);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_selects_a_notice_but_cannot_word_one() {
    let (_folder, node) = start();
    let (router, token) = (api::router(node.clone()), Scope::CONSOLE.token(node.home.token()));
    let (base, cookie) = session(&router, &token, "").await.unwrap();
    let get = async |query: &str| {
        let path = format!("{base}consents?{query}");
        send(&router, "GET", &path, &[("cookie", &cookie)], "").await
    };
    for (notice, expected) in [
        (Notice::Changed, "The choice or the terms changed"),
        (Notice::Open, "Nothing was joined."),
        (Notice::Withdrawn, "Withdrawn. Reports that were not sent"),
    ] {
        let page = text(get(notice.query()).await).await;
        assert!(page.contains(&format!("role=\"status\">{expected}")), "{page}");
    }
    assert!(!text(get("").await).await.contains("id=\"notice\""));
    assert_eq!(get("notice=approved").await.status(), 400);
}

async fn text(response: Response) -> String {
    String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_changes_by_get_or_from_another_origin() {
    let (_folder, node) = start();
    let (router, token) = (api::router(node.clone()), Scope::CONSOLE.token(node.home.token()));
    let (base, cookie) = session(&router, &token, "").await.unwrap();
    let cookie = ("cookie", cookie.as_str());
    for route in ACTIONS.iter().map(|route| route.0).chain(["sign-in", "sign-out"]) {
        let path = format!("{base}{}", route.replace("{id}", "0"));
        for method in ["GET", "HEAD", "PUT", "DELETE"] {
            let status = send(&router, method, &path, &[cookie, OWN_ORIGIN], "")
                .await
                .status();
            assert_eq!(
                status,
                if route.starts_with("sign") { 404 } else { 405 },
                "{method} {route}"
            );
        }
        let origins =
            ["http://127.0.0.1:4001", "https://127.0.0.1:4000", "null"].map(|origin| ("origin", origin));
        for header in origins.into_iter().chain([("accept", "*/*")]) {
            let response = send(&router, "POST", &path, &[cookie, header], "").await;
            assert!(
                text(response).await.contains("only from its own pages"),
                "{route} {header:?}"
            );
        }
    }
    assert_eq!(
        send(&router, "GET", &base, &[cookie, ("host", "rebound.example")], "")
            .await
            .status(),
        403
    );
    assert_eq!(send(&router, "GET", &base, &[cookie], "").await.status(), 200);

    assert!(ConsoleOptions::new("0.0.0.0:1".parse().unwrap(), None).is_none());
    let (remote, form) = (routes(true).with_state(node), format!("token={token}"));
    assert_eq!(session(&remote, &token, "").await, None);
    let response = send(
        &remote,
        "POST",
        "/console/sign-in",
        &[("host", "node.example"), ("origin", "https://node.example")],
        &form,
    )
    .await;
    let [base, cookie] = ["location", "set-cookie"].map(|name| response.headers()[name].to_str().unwrap());
    assert!(cookie.ends_with(&format!(
        "; Path={}; Max-Age=43200; HttpOnly; SameSite=Strict; Secure",
        base.trim_end_matches('/')
    )));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_needs_its_path_its_cookie_and_a_current_token() {
    let (_folder, node) = start();
    let (router, token) = (
        api::router(node.clone()),
        node.home.add_approver("dpo").unwrap().unwrap(),
    );
    let status = async |path: &str, cookie: &str| {
        send(&router, "GET", path, &[("cookie", cookie)], "")
            .await
            .status()
    };
    let (page, cookie) = session(&router, &token, "audit?before=3").await.unwrap();
    assert_eq!(sessions::split(&page).1, "audit?before=3");
    for next in [
        "//other.example",
        "../../label",
        "requests/0/approve",
        "audit?%0A",
    ] {
        assert_eq!(
            sessions::split(&session(&router, &token, next).await.unwrap().0).1,
            ""
        );
    }
    let (other, other_cookie) = session(&router, &token, "").await.unwrap();
    assert_eq!(status(&page, &format!("{other_cookie}; {cookie}")).await, 200);
    assert_eq!(status(&page, &other_cookie).await, 401);
    assert_eq!(status("/console/audit", &cookie).await, 401);
    send(
        &router,
        "POST",
        &format!("{other}sign-out"),
        &[("cookie", &other_cookie), OWN_ORIGIN],
        "",
    )
    .await;
    assert_eq!(status(&other, &other_cookie).await, 401);

    let reader = Scope::READ_ONLY.token(node.home.token());
    let (oldest, oldest_cookie) = session(&router, &reader, "").await.unwrap();
    for _ in 0..32 {
        session(&router, &reader, "").await.unwrap();
    }
    assert_eq!(status(&oldest, &oldest_cookie).await, 401);
    assert_eq!(status(&page, &cookie).await, 200);
    node.home.remove_approver("dpo").unwrap();
    assert_eq!(status(&page, &cookie).await, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_escapes_text_and_is_neither_cached_nor_framed() {
    let (_folder, node) = start();
    let (router, token) = (
        api::router(node.clone()),
        Scope::READ_ONLY.token(node.home.token()),
    );
    let event = AuditEvent::DataTransfer {
        command: MARKUP.into(),
        hosts: vec![MARKUP.into()],
        dataset: None,
    };
    api::audit::event(node, Json(event)).await.unwrap();
    let (base, cookie) = session(&router, &token, "").await.unwrap();
    for (route, _) in PAGES {
        let response = send(
            &router,
            "GET",
            &format!("{base}{}", route.replace("{id}", "0")),
            &[("cookie", &cookie)],
            "",
        )
        .await;
        assert_eq!(response.status().is_success(), !route.contains("{id}"), "{route}");
        assert_eq!(response.headers()[CACHE_CONTROL], "private, no-store");
        assert_eq!(response.headers()[REFERRER_POLICY], "same-origin");
        let policy = response.headers()["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none'") && policy.ends_with("frame-ancestors 'none'"));
        let page = text(response).await;
        assert!(
            page.contains("&lt;img src=x&gt; action=&quot;/console<")
                && !page.contains("<img")
                && !page.contains(&token),
            "{route}"
        );
    }
}
