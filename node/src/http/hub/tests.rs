//! Tests of the hub's routes on a node without a network. `tests/tests/nodes/hosts/hub.rs` runs the real clients.

use axum::body::{Body, to_bytes};
use axum::http::HeaderMap;
use fieldmark_node_core::io::RegistryCommand;
use fieldmark_package::inspect::gguf::example::Example;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::{Artifact, Release};
use fieldmark_protocol::{RecordId, Runtime};
use fieldmark_store::BlobHash;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tower::ServiceExt as _;

use super::*;
use crate::home::{Home, InitOptions};

const TOKEN: &str = "hf_0123456789abcdefghijklmnopqrstuvwxyz";
const QUOTA_BYTES: u64 = 1 << 20;

struct Fixture {
    node: NodeHandle,
    router: Router,
    /// Stands for `AUTHOR` in paths.
    author: String,
    _folder: tempfile::TempDir,
}

struct Reply {
    status: u16,
    headers: HeaderMap,
    /// `None` if the stream broke.
    body: Option<Vec<u8>>,
}

impl Reply {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(self.body.as_ref().unwrap()).into_owned()
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.text()).unwrap()
    }
}

fn artifact(path: &str, bytes: &[u8]) -> Artifact {
    Artifact {
        path: path.to_owned(),
        blake3: ContentHash::new(BlobHash::of(bytes).0),
        sha256: ContentHash::new(Sha256::digest(bytes).into()),
        size: bytes.len() as u64,
    }
}

fn commit(id: RecordId) -> String {
    id.to_string()[..40].to_owned()
}

impl Fixture {
    fn start(token: Option<&str>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut home = Home::create(&folder.path().join("home"), InitOptions::default()).unwrap();
        home.config.blob_bytes_max = QUOTA_BYTES;
        let home = Arc::new(home);
        let node = crate::http::testing::start(&home);
        let options = HubOptions::new("127.0.0.1:0".parse().unwrap(), token.map(str::to_owned));
        Self {
            router: router(node.clone(), &options.unwrap()),
            author: home.identity.public().short(),
            node,
            _folder: folder,
        }
    }

    /// Signs a release of the model `m`, whose first file is its entry.
    async fn sign(&self, version: &str, mut artifacts: Vec<Artifact>, parent: Option<RecordId>) -> RecordId {
        let entry = artifacts[0].path.clone();
        artifacts.sort_by(|a, b| a.path.cmp(&b.path));
        let release = Release {
            runtime: if entry.ends_with(".gguf") {
                Runtime::Gguf
            } else {
                Runtime::Onnx
            },
            artifacts,
            entry,
            parent,
            ..Release::example().with_name("m", version)
        };
        crate::http::testing::sign_release(&self.node, release).await
    }

    async fn publish(&self, version: &str, files: &[(&str, &[u8])]) -> RecordId {
        for (_, bytes) in files {
            self.node.blobs.import_bytes(bytes).unwrap();
        }
        let artifacts = files.iter().map(|(path, bytes)| artifact(path, bytes));
        self.sign(version, artifacts.collect(), None).await
    }

    async fn send(&self, method: &str, path: &str, headers: &[(&'static str, &str)]) -> Reply {
        let request = Request::builder()
            .method(method)
            .uri(path.replace("AUTHOR", &self.author));
        let mut request = request.body(Body::empty()).unwrap();
        for (name, value) in [("host", "127.0.0.1:8090")].iter().chain(headers) {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let (parts, body) = self.router.clone().oneshot(request).await.unwrap().into_parts();
        Reply {
            status: parts.status.as_u16(),
            headers: parts.headers,
            body: to_bytes(body, usize::MAX).await.ok().map(Vec::from),
        }
    }

    async fn get(&self, path: &str) -> Reply {
        self.send("GET", path, &[]).await
    }
}

#[test]
fn an_address_other_than_loopback_needs_a_token_that_every_client_sends() {
    let options = |address: &str, token: Option<&str>| {
        HubOptions::new(address.parse().unwrap(), token.map(str::to_owned))
    };
    assert!(options("127.0.0.1:1", None).is_ok() && options("[::1]:1", None).is_ok());
    assert!(matches!(options("0.0.0.0:1", None), Err(HubError::NoToken(_))));
    assert!(!format!("{:?}", options("0.0.0.0:1", Some(TOKEN)).unwrap()).contains(TOKEN));
    for token in ["", "hf_short", &TOKEN[3..], &format!("{TOKEN}-")] {
        assert_eq!(
            options("0.0.0.0:1", Some(token)).unwrap_err(),
            HubError::TokenFormat
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_a_head_is_refused_with_the_way_to_run_it() {
    let hub = Fixture::start(None);
    let mut release = Release::example().with_name("m", "1.0.0");
    release
        .artifacts
        .push(artifact(fieldmark_protocol::manifest::HEAD_FILE, b"head"));
    release.artifacts.sort_by(|a, b| a.path.cmp(&b.path));
    crate::http::testing::sign_release(&hub.node, release).await;
    for path in ["/api/models/AUTHOR/m", "/AUTHOR/m/resolve/main/config.json"] {
        let reply = hub.get(path).await;
        assert_eq!((reply.status, reply.header("x-error-code")), (403, "GatedRepo"));
        assert!(
            reply
                .header("x-hf-warning")
                .contains("only its backbone; run it with `fieldmark serve`")
        );
    }
}

#[test]
fn ranges_are_clamped_and_malformed_ones_ignored() {
    for (header, expected) in [
        ("bytes=0-0", Some(0..1)),
        ("bytes=4-", Some(4..10)),
        ("bytes=4-18446744073709551615", Some(4..10)),
        ("bytes=-3", Some(7..10)),
        ("bytes=-30", Some(0..10)),
        ("bytes=12-", Some(10..10)),
        ("bytes=-0", Some(10..10)),
        ("bytes=5-4", None),
        ("bytes=0-1,4-5", None),
        ("bytes=-", None),
        ("lines=0-1", None),
    ] {
        assert_eq!(files::parse_range(header, 10), expected, "{header}");
    }
}

#[tokio::test]
async fn web_pages_and_writes_are_rejected() {
    let hub = Fixture::start(None);
    hub.publish("1", &[("m.gguf", b"GGUF")]).await;
    for path in ["/api/models/AUTHOR/m", "/v2/AUTHOR/m/manifests/latest"] {
        // Users who are logged in to Hugging Face send their own token.
        assert_eq!(
            hub.send("GET", path, &[("authorization", "Bearer hf_x")])
                .await
                .status,
            200
        );
        for header in [
            ("host", "rebound.example:8090"),
            ("origin", "https://page.example"),
            ("sec-fetch-site", "cross-site"),
        ] {
            assert_eq!(hub.send("GET", path, &[header]).await.status, 403, "{header:?}");
        }
        assert_eq!(hub.send("PUT", path, &[]).await.status, 405);
    }
}

#[tokio::test]
async fn the_company_policy_applies_to_every_route() {
    let hub = Fixture::start(None);
    let id = hub.publish("1", &[("m.gguf", b"GGUF")]).await;
    let policy = hub.node.home.path().join("policy.toml");
    for path in [
        "/api/models/AUTHOR/m".to_owned(),
        format!("/AUTHOR/m/resolve/{}/m.gguf", commit(id)),
        "/v2/AUTHOR/m/manifests/1".to_owned(),
        format!("/v2/AUTHOR/m/blobs/sha256:{}", artifact("", b"GGUF").sha256),
    ] {
        std::fs::write(&policy, "runtimes = ['gguf']").unwrap();
        assert!(hub.get(&path).await.status < 400, "{path}");
        std::fs::write(&policy, "runtimes = ['onnx']").unwrap();
        let refused = hub.get(&path).await;
        assert_eq!(refused.status, 403, "{path}");
        assert!(refused.text().contains("`runtimes`"), "{}", refused.text());
    }
}

#[tokio::test]
async fn the_token_is_required_on_every_route() {
    let hub = Fixture::start(Some(TOKEN));
    let id = hub.publish("1", &[("m.gguf", b"GGUF")]).await;
    let blob = format!("m/blobs/sha256:{}", artifact("", b"GGUF").sha256);
    let bearer = format!("Bearer {TOKEN}");
    for path in [
        "/api/models/AUTHOR/m".to_owned(),
        format!("/AUTHOR/m/resolve/{}/m.gguf", commit(id)),
        "/v2/AUTHOR/m/manifests/1".to_owned(),
        format!("/v2/AUTHOR/{blob}"),
    ] {
        assert_eq!(hub.get(&path).await.status, 403, "{path}");
        let headers = [("authorization", &*bearer), ("host", "models.example")];
        assert_eq!(hub.send("GET", &path, &headers).await.status, 200, "{path}");
    }
    let named = hub.get(&format!("/v2/{TOKEN}-AUTHOR/{blob}")).await;
    assert_eq!(hub.get(named.header("location")).await.text(), "GGUF");
    assert_eq!(hub.get(&format!("/v2/{TOKEN}x-AUTHOR/{blob}")).await.status, 403);
}

#[tokio::test]
async fn names_and_revisions_resolve_as_in_pull() {
    let hub = Fixture::start(None);
    let first = hub.publish("1.0", &[("m.onnx", b"one")]).await;
    // Releases are ordered by their time in milliseconds.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    let second = hub.publish("2.0", &[("m.onnx", b"two")]).await;
    let variant = hub
        .sign("2.0+int8", vec![artifact("m.onnx", b"2")], Some(second))
        .await;
    for (path, id) in [
        ("AUTHOR/m".to_owned(), second),
        ("m/revision/main".to_owned(), second),
        ("AUTHOR/m/revision/1.0".to_owned(), first),
        ("AUTHOR/m/revision/2.0%2Bint8".to_owned(), variant),
        ("AUTHOR/m/revision/2.0_int8".to_owned(), variant),
        (format!("AUTHOR/m/revision/{}", commit(first)), first),
        (format!("AUTHOR/{}", first.short()), first),
    ] {
        assert_eq!(
            hub.get(&format!("/api/models/{path}")).await.json()["sha"],
            commit(id),
            "{path}"
        );
    }
    for (path, code) in [
        ("AUTHOR/other".to_owned(), "RepoNotFound"),
        ("AUTHOR/m@1.0".to_owned(), "RepoNotFound"),
        (format!("bob/m/revision/{}", commit(first)), "RepoNotFound"),
        (format!("AUTHOR/other/revision/{}", commit(first)), "RepoNotFound"),
        ("AUTHOR/m/revision/3.0".to_owned(), "RevisionNotFound"),
        ("AUTHOR/m/tree/main/absent".to_owned(), "EntryNotFound"),
    ] {
        let reply = hub.get(&format!("/api/models/{path}")).await;
        assert_eq!(
            (reply.status, reply.header("x-error-code")),
            (404, code),
            "{path}"
        );
        assert_eq!(reply.json()["error"], reply.header("x-error-message"));
    }
    let reason = "wrong\nlabels é".to_owned();
    hub.node
        .clear_and_publish(RegistryCommand::Withdraw {
            release: second,
            reason,
        })
        .await
        .unwrap();
    assert_eq!(hub.get("/api/models/AUTHOR/m").await.json()["sha"], commit(first));
    let pinned = hub.get("/api/models/AUTHOR/m/revision/2.0").await;
    assert!(
        pinned
            .header("x-hf-warning")
            .ends_with("m@2.0 was withdrawn: wrong labels ?")
    );
}

#[tokio::test]
async fn suggestions_are_names_and_versions_that_clients_accept() {
    let hub = Fixture::start(None);
    let id = hub.publish("1.0", &[("m.onnx", b"one")]).await;
    for path in ["bob/m", "AUTHOR/mm"] {
        let text = hub.get(&format!("/api/models/{path}")).await.text();
        assert!(
            text.contains("only Fieldmark releases") && text.contains("unset HF_ENDPOINT"),
            "{text}"
        );
        let (_, rest) = text.split_once("did you mean '").unwrap();
        let (name, _) = rest.split_once('\'').unwrap();
        assert!(name.ends_with("/m"), "{text}");
        assert_eq!(
            hub.get(&format!("/api/models/{name}")).await.json()["sha"],
            commit(id)
        );
    }
    let text = hub.get("/v2/AUTHOR/m/manifests/9.0").await.text();
    assert!(text.ends_with("revision or tag: 1.0"), "{text}");
}

#[tokio::test]
async fn files_are_listed_and_served_by_range_at_a_pinned_url() {
    let hub = Fixture::start(None);
    let files: [(&str, &[u8]); 3] = [
        ("m.onnx", b"weights"),
        ("a b/c.json", b"0123456789"),
        ("empty", b""),
    ];
    let id = commit(hub.publish("1", &files).await);
    for (tree, expected) in [
        (
            "main?recursive=True",
            &["m.onnx", "a b/c.json", "empty", "a b"][..],
        ),
        ("main?recursive=false", &["m.onnx", "empty", "a b"]),
        ("1/a%20b", &["a b/c.json"]),
    ] {
        let listed = hub.get(&format!("/api/models/AUTHOR/m/tree/{tree}")).await.json();
        let paths: Vec<&Value> = listed
            .as_array()
            .unwrap()
            .iter()
            .map(|entry| &entry["path"])
            .collect();
        assert_eq!(paths, expected, "{tree}");
    }
    let tree = "/api/models/AUTHOR/m/tree/main";
    let sha256 = artifact("", b"weights").sha256.to_string();
    assert_eq!(hub.get(tree).await.json()[0]["lfs"]["oid"], sha256);
    let unchecked = hub.send("GET", tree, &[("user-agent", "llama-cpp/b9222")]).await;
    assert!(!unchecked.text().contains(&sha256));
    let redirect = hub.get("/AUTHOR/m/resolve/main/a%20b/c.json").await;
    let url = redirect.header("location");
    assert_eq!(
        (redirect.status, url),
        (307, &*format!("/{}/m/resolve/{id}/a%20b/c.json", hub.author))
    );
    let head = hub.send("HEAD", url, &[]).await;
    assert_eq!(
        (head.header("content-length"), head.header("x-repo-commit")),
        ("10", &*id)
    );
    assert_eq!(
        head.header("etag"),
        format!("\"{}\"", artifact("", files[1].1).blake3)
    );
    let part = hub.send("GET", url, &[("range", "bytes=2-4")]).await;
    assert_eq!(
        (part.status, part.header("content-range"), &*part.text()),
        (206, "bytes 2-4/10", "234")
    );
    let beyond = hub.send("GET", url, &[("range", "bytes=10-")]).await;
    assert_eq!(
        (beyond.status, beyond.header("content-range")),
        (416, "bytes */10")
    );
    assert_eq!(
        hub.get(&format!("/AUTHOR/m/resolve/{id}/empty")).await.status,
        200
    );
    let absent = hub.get("/AUTHOR/m/resolve/main/..%2Fidentity.key").await;
    assert_eq!(
        (absent.header("x-error-code"), absent.header("x-repo-commit")),
        ("EntryNotFound", &*id)
    );
}

#[tokio::test]
async fn other_routes_say_which_server_this_is() {
    let hub = Fixture::start(None);
    for unsupported in [
        "/",
        "/api/whoami-v2",
        "/api/datasets/a/b",
        "/datasets/a/b/resolve/main/c",
    ] {
        let reply = hub.get(unsupported).await;
        assert!(
            reply.status == 404 && reply.text().contains("Fieldmark hub"),
            "{unsupported}"
        );
    }
}

#[tokio::test]
async fn a_request_waits_for_its_download_within_the_quota() {
    let hub = Fixture::start(None);
    let small = hub.sign("1", vec![artifact("m.onnx", b"late")], None).await;
    let url = format!("/AUTHOR/m/resolve/{}/m.onnx", commit(small));
    assert_eq!(hub.send("HEAD", &url, &[]).await.header("content-length"), "4");
    let unfinished = || fieldmark_node_core::registry::inventory::unfinished(&hub.node.store).unwrap();
    assert!(unfinished().is_empty());
    let arrive = async {
        while !unfinished().contains(&small) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        hub.node.blobs.import_bytes(b"late").unwrap();
    };
    assert_eq!(tokio::join!(hub.get(&url), arrive).0.text(), "late");

    let large = Artifact {
        size: QUOTA_BYTES + 1,
        ..artifact("m.gguf", b"large")
    };
    let large = commit(hub.sign("2", vec![large], None).await);
    for path in [
        &format!("/AUTHOR/m/resolve/{large}/m.gguf"),
        "/v2/AUTHOR/m/manifests/2",
    ] {
        let reply = hub.get(path).await;
        assert!(
            reply.status == 507 && reply.text().contains("quota"),
            "{}",
            reply.text()
        );
    }
}

#[tokio::test]
async fn damaged_bytes_are_not_sent() {
    let hub = Fixture::start(None);
    let mut weights = vec![7; 200_000];
    let id = commit(hub.publish("1", &[("m.onnx", &weights)]).await);
    let path = hub.node.blobs.path_of(&BlobHash::of(&weights)).unwrap();
    weights[150_000] = 8;
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, weights).unwrap();
    let url = format!("/AUTHOR/m/resolve/{id}/m.onnx");
    assert!(hub.get(&url).await.body.is_none());
    let resumed = hub.send("GET", &url, &[("range", "bytes=150000-")]).await;
    assert!(resumed.status == 500 && resumed.text().contains("damaged"));
}

#[tokio::test]
async fn ollama_gets_weights_adapters_and_a_template_if_it_needs_one() {
    let hub = Fixture::start(None);
    let model = Example::model("llama").text("tokenizer.chat_template", "{{ '<|im_start|>' + role }}");
    let manifest = "[model]\nname = 'm'\nversion = '1'\nruntime = 'gguf'\nartifact = 'm.gguf'\n\
                    [[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
                    [[output]]\nname = 'answer'\ndatatype = 'BYTES'\nshape = [-1]\n[language]\nadapters = ['a.gguf']\n";
    let files: [(&str, &[u8]); 4] = [
        ("m.gguf", &model.bytes()),
        ("a.gguf", b"adapter"),
        ("unused.gguf", b"unused"),
        ("fieldmark.toml", manifest.as_bytes()),
    ];
    hub.publish("1", &files).await;
    for (agent, expected) in [
        (
            "ollama/0.24.0 (amd64 linux)",
            &["model", "adapter", "template", "params"][..],
        ),
        ("ollama/0.30.1 (amd64 linux)", &["model", "adapter"]),
    ] {
        let manifest = hub
            .send("GET", "/v2/AUTHOR/m/manifests/latest", &[("user-agent", agent)])
            .await
            .json();
        let layers = manifest["layers"].as_array().unwrap();
        let kind = |layer: &Value| {
            layer["mediaType"]
                .as_str()
                .unwrap()
                .rsplit('.')
                .next()
                .unwrap()
                .to_owned()
        };
        assert_eq!(layers.iter().map(kind).collect::<Vec<_>>(), expected);
        for layer in layers.iter().chain([&manifest["config"]]) {
            let digest = layer["digest"].as_str().unwrap();
            let located = hub.get(&format!("/v2/AUTHOR/m/blobs/{digest}")).await;
            let blob = hub
                .send("GET", located.header("location"), &[("range", "bytes=0-")])
                .await;
            let received = artifact("", &blob.body.unwrap());
            assert_eq!(format!("sha256:{}", received.sha256), digest);
            assert_eq!(layer["size"], received.size);
        }
    }
    let refs = hub
        .send(
            "GET",
            "/api/models/AUTHOR/m/refs",
            &[("user-agent", "llama-cpp/b1")],
        )
        .await;
    assert!(refs.text().contains("LoRA adapters"), "{}", refs.text());
}

#[tokio::test]
async fn ollama_is_shown_why_a_release_cannot_be_pulled() {
    let hub = Fixture::start(None);
    hub.publish("onnx", &[("m.onnx", b"graph")]).await;
    hub.publish(
        "split",
        &[("m-00001-of-00002.gguf", b"1"), ("m-00002-of-00002.gguf", b"2")],
    )
    .await;
    hub.node.blobs.import_bytes(b"forged").unwrap();
    let forged = Artifact {
        sha256: artifact("", b"popular").sha256,
        ..artifact("m.gguf", b"forged")
    };
    let blob = format!("/v2/AUTHOR/m/blobs/sha256:{}", forged.sha256);
    hub.sign("forged", vec![forged], None).await;
    assert!(hub.get(&blob).await.body.is_none());
    for (tag, reason) in [
        ("onnx", "only GGUF"),
        ("split", "several GGUF files"),
        ("forged", "SHA-256"),
        ("absent", "not found"),
    ] {
        let reply = hub.get(&format!("/v2/AUTHOR/m/manifests/{tag}")).await;
        assert!(
            reply.status >= 400 && ![401, 404].contains(&reply.status),
            "{tag}"
        );
        assert!(reply.text().contains(reason), "{}", reply.text());
    }
    let ranged = hub
        .send("GET", "/v2/AUTHOR/m/blobs/sha256:00", &[("range", "bytes=0-9")])
        .await;
    assert_eq!((ranged.status, &*ranged.text()), (400, ""));
}
