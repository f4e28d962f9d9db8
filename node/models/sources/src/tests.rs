//! Imports from a mock hub (`tests/python/mock_hub.py`) and from an Ollama store. No model is run.

use std::cell::RefCell;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use fieldmark_package::inspect::gguf::example::Example;
use fieldmark_package::starter::{self, Start, Started};
use fieldmark_package::{Package, PackageError};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::*;

const MOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/python/mock_hub.py");
const CHAT: &str = "hf:acme/chat";
const WEIGHTS: &str = "chat-Q4_K_M.gguf";
const CARD: &str = "---\nlicense: apache-2.0\n---\n# Chat\n\nChats.\n";
const TOKEN: (&str, &str) = ("HF_TOKEN", "hf_test");
const OFFLINE: (&str, &str) = ("HF_HUB_OFFLINE", "1");

/// A mock hub with one repository, and an empty cache.
struct Fixture {
    dir: TempDir,
    hub: Child,
    url: String,
    notes: RefCell<Vec<String>>,
}

impl Progress for Fixture {
    fn start(&self, _: &str, _: u64, _: u64) {}
    fn advance(&self, _: u64) {}
    fn finish(&self) {}
    fn note(&self, text: &str) {
        self.notes.borrow_mut().push(text.to_owned());
    }
}

fn gguf() -> Vec<u8> {
    Example::model("llama").tensor("output.weight", 5000).bytes()
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn start(start: &Start) -> Result<Started, PackageError> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(Box::pin(starter::start(start, None)))
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut python = Command::new("python3");
        python.arg(MOCK).arg(dir.path().join("hub"));
        let mut hub = python
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let url = BufReader::new(hub.stdout.take().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();
        let fixture = Self {
            dir,
            hub,
            url,
            notes: RefCell::default(),
        };
        fixture.upload(WEIGHTS, gguf());
        fixture.upload("README.md", CARD);
        for other in ["chat-Q8_0.gguf", "pytorch_model.bin", "LICENSE"] {
            fixture.upload(other, other);
        }
        fixture
    }

    fn path(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    fn upload(&self, name: &str, content: impl AsRef<[u8]>) {
        self.write(&format!("hub/acme/chat/{name}"), content);
    }

    fn configure(&self, options: &Value) {
        self.upload(".hub.json", options.to_string());
    }

    fn blob(&self) -> PathBuf {
        self.path("hf/hub/models--acme--chat/blobs").join(sha256(&gguf()))
    }

    fn locate(&self, name: &str, variables: &[(&str, &str)]) -> Result<Model, Error> {
        let (hf, ollama) = (self.path("hf"), self.path("ollama"));
        let usual = [
            ("HF_ENDPOINT", self.url.as_str()),
            ("HF_HOME", hf.to_str().unwrap()),
            ("HF_HUB_ETAG_TIMEOUT", "120"),
            ("HF_HUB_DOWNLOAD_TIMEOUT", "120"),
            ("OLLAMA_MODELS", ollama.to_str().unwrap()),
        ];
        let lookup = |name: &str| variables.iter().chain(&usual).find(|(key, _)| *key == name);
        let settings = Settings::from_variables(|name| lookup(name).map(|(_, value)| (*value).to_owned()));
        locate(&name.parse()?, &settings, self)
    }

    fn import_with(&self, name: &str, variables: &[(&str, &str)], options: Start) -> Result<Package, Error> {
        let into = tempfile::tempdir_in(self.dir.path()).unwrap().keep().join("chat");
        let options = Start {
            into: Some(into.clone()),
            ..options
        };
        let started = self
            .locate(name, variables)
            .and_then(|model| model.import(&options, &start, self));
        assert_eq!(into.exists(), started.is_ok(), "{started:?}");
        started.map(|_| Package::read(&into).unwrap())
    }

    fn import(&self, name: &str, variables: &[(&str, &str)]) -> Result<Package, Error> {
        self.import_with(name, variables, Start::default())
    }

    fn fails(&self, name: &str, variables: &[(&str, &str)], code: &str, expected: &str) {
        let error = self.import(name, variables).unwrap_err();
        assert!(
            error.code() == code && error.to_string().contains(expected),
            "{error:?}"
        );
    }

    /// The files, with their ranges, that were sent since the last call.
    fn downloads(&self) -> Vec<String> {
        let log = fs::read_to_string(self.path("hub/requests.log")).unwrap_or_default();
        self.write("hub/requests.log", "");
        let sent = log
            .lines()
            .filter(|line| line.starts_with("GET 20") && line.contains("/resolve/"));
        sent.map(|line| line.rsplit('/').next().unwrap().trim().to_owned())
            .collect()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        drop(self.hub.kill());
        drop(self.hub.wait());
    }
}

#[test]
fn only_needed_files_are_downloaded_once_into_the_shared_cache() {
    let hub = Fixture::new();
    let package = hub.import(CHAT, &[TOKEN]).unwrap();
    assert_eq!(hub.downloads(), ["LICENSE", "README.md", WEIGHTS]);
    let files = [
        "LICENSE",
        "README.md",
        WEIGHTS,
        "fieldmark-origin.json",
        "fieldmark.toml",
        "sample.json",
    ];
    assert_eq!(package.files(), files);
    assert_eq!(fs::read_dir(package.folder()).unwrap().count(), files.len());
    assert_eq!(
        fs::read_to_string(package.folder().join("README.md")).unwrap(),
        CARD
    );
    assert_eq!(package.origin().unwrap().restriction(), None);

    let origin = package.hash().unwrap().origin.unwrap();
    assert_eq!((origin.source.as_str(), origin.modified), (CHAT, false));
    let cache = hub.path("hf/hub/models--acme--chat");
    assert_eq!(
        fs::read_to_string(cache.join("refs/main")).unwrap(),
        origin.commit
    );
    let link = fs::read_link(cache.join("snapshots").join(&origin.commit).join(WEIGHTS));
    assert_eq!(link.unwrap(), Path::new("../../blobs").join(sha256(&gguf())));

    // Editing the package leaves the cache intact.
    fs::write(package.folder().join("LICENSE"), "edited").unwrap();
    for revision in ["main", "refs/pr/1", &origin.commit] {
        hub.import(&format!("{CHAT}@{revision}"), &[]).unwrap();
    }
    assert_eq!(hub.downloads(), [""; 0]);
    hub.upload("README.md", CARD.replace("Chats", "Talks"));
    assert_ne!(
        hub.import(CHAT, &[]).unwrap().origin().unwrap().commit,
        origin.commit
    );
    assert_eq!(hub.downloads(), ["README.md"]);
}

#[test]
fn downloads_resume_within_a_run_and_across_runs() {
    let hub = Fixture::new();
    hub.configure(&json!({ "cut": 4000, "stop": 8000 }));
    hub.fails(CHAT, &[], "network", "stopped after 8000 of");
    assert!(hub.downloads().contains(&format!("{WEIGHTS} bytes=4000-")) && !hub.blob().exists());
    hub.configure(&json!({}));
    hub.import(CHAT, &[]).unwrap();
    assert_eq!(hub.downloads(), [format!("{WEIGHTS} bytes=8000-")]);
}

#[test]
fn a_partial_file_that_cannot_be_resumed_is_downloaded_again() {
    let hub = Fixture::new();
    hub.import(CHAT, &[]).unwrap();
    for (partial, no_ranges) in [
        (gguf()[..100].to_vec(), true),
        (vec![7; 100], false),
        (vec![7; 99_999], false),
    ] {
        fs::remove_file(hub.blob()).unwrap();
        fs::write(hub.blob().with_added_extension("incomplete"), partial).unwrap();
        hub.configure(&json!({ "no_ranges": no_ranges }));
        hub.import(CHAT, &[]).unwrap();
        assert_eq!(fs::read(hub.blob()).unwrap(), gguf());
    }
}

#[test]
fn files_with_the_wrong_hash_are_never_used() {
    let hub = Fixture::new();
    for corrupt in ["README.md", WEIGHTS] {
        hub.configure(&json!({ "corrupt": corrupt }));
        hub.fails(
            CHAT,
            &[],
            "refused",
            &format!("{corrupt} does not match its hash"),
        );
    }
    assert!(!hub.blob().exists());
    hub.configure(&json!({}));
    hub.import(CHAT, &[]).unwrap();
    fs::write(hub.blob(), "damaged").unwrap();
    hub.fails(CHAT, &[OFFLINE], "refused", "does not match its hash");
    hub.import(CHAT, &[]).unwrap();
    assert_eq!(fs::read(hub.blob()).unwrap(), gguf());
}

#[test]
fn the_cache_is_used_offline_and_when_the_hub_is_unreachable() {
    let mut hub = Fixture::new();
    hub.fails(CHAT, &[OFFLINE], "not-found", "HF_HUB_OFFLINE");
    assert!(!hub.path("hub/requests.log").exists());
    let online = hub.import(CHAT, &[]).unwrap().hash().unwrap();
    let offline = hub.import(CHAT, &[OFFLINE]).unwrap();
    assert_eq!(offline.hash().unwrap().origin, online.origin);
    assert!(
        offline
            .origin()
            .unwrap()
            .restriction()
            .unwrap()
            .contains("offline")
    );

    // A server that closes every connection stands for an unreachable hub.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    hub.url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    hub.import(CHAT, &[]).unwrap();
    assert!(hub.notes.borrow().concat().contains("using the cached copy"));
    hub.fails("hf:acme/other", &[], "network", "cannot reach 127.0.0.1");
}

#[test]
fn gated_and_private_repositories_need_a_token_and_are_restricted() {
    let hub = Fixture::new();
    hub.write("hub/acme/old/.hub.json", r#"{"moved": "acme/chat"}"#);
    for (options, code, restriction) in [
        (json!({ "gated": "auto" }), "refused", "is gated"),
        (json!({ "private": true }), "not-found", "private"),
    ] {
        hub.configure(&options);
        hub.fails(CHAT, &[], code, "set HF_TOKEN");
        hub.fails(CHAT, &[("HF_TOKEN", "hf_other")], code, "check that your token");
        // The mock fails if the token is dropped at a redirect within the hub, or is sent to the host of the weights.
        let package = hub.import("hf:acme/old", &[TOKEN]).unwrap();
        assert!(
            package
                .origin()
                .unwrap()
                .restriction()
                .unwrap()
                .contains(restriction)
        );
    }
}

#[test]
fn the_licence_at_the_source_decides_about_confirmation() {
    let hub = Fixture::new();
    hub.upload("README.md", CARD.replace("apache-2.0", "cc-by-nc-4.0"));
    let options = Start {
        license: Some("mit".to_owned()),
        ..Start::default()
    };
    let package = hub.import_with(CHAT, &[], options).unwrap();
    let release = package.hash().unwrap();
    assert_eq!(
        (release.license.as_str(), release.summary.as_str()),
        ("mit", "Chats.")
    );
    assert!(
        package
            .origin()
            .unwrap()
            .restriction()
            .unwrap()
            .contains("cc-by-nc-4.0")
    );

    hub.upload("README.md", "No header.");
    assert_eq!(
        hub.import(CHAT, &[]).unwrap().origin().unwrap().license,
        "unstated"
    );
    hub.upload(
        WEIGHTS,
        Example::model("llama").text("general.license", "mit").bytes(),
    );
    assert_eq!(hub.import(CHAT, &[]).unwrap().origin().unwrap().license, "mit");
}

#[test]
fn a_card_without_a_task_gets_the_task_of_the_hub() {
    let hub = Fixture::new();
    let imported = |task: &str| {
        hub.configure(&json!({ "task": task }));
        fs::read_to_string(hub.import(CHAT, &[]).unwrap().folder().join("README.md")).unwrap()
    };
    let stated = CARD.replacen("---\n", "---\npipeline_tag: translation\n", 1);
    assert_eq!(imported("translation"), stated);
    for invalid in ["Two Words", "translation\nlibrary_name: other"] {
        assert_eq!(imported(invalid), CARD);
    }
    hub.upload("README.md", &stated);
    assert_eq!(imported("text-generation"), stated);
}

#[test]
fn errors_name_the_model_and_leave_no_package() {
    let hub = Fixture::new();
    hub.fails(
        "hf:acme/missing",
        &[],
        "not-found",
        "hf:acme/missing was not found",
    );
    hub.fails(
        "hf:acme/chat@v9",
        &[],
        "not-found",
        "no branch, tag or commit 'v9'",
    );
    hub.fails(
        "hf:acme/chat:Q2_K",
        &[],
        "not-found",
        "chat-Q4_K_M.gguf, chat-Q8_0.gguf",
    );
    hub.fails(
        "hf:acme/chat:Q8_0",
        &[],
        "refused",
        "hf:acme/chat/chat-Q8_0.gguf: ",
    );
    hub.fails(CHAT, &[("HF_ENDPOINT", "hub")], "usage", "HF_ENDPOINT");
    hub.write(
        "hub/acme/big/config.json",
        r#"{"architectures": ["LlavaForConditionalGeneration"]}"#,
    );
    hub.write("hub/acme/big/model.safetensors", "weights");
    hub.downloads();
    hub.fails("hf:acme/big", &[], "refused", "not supported");
    assert_eq!(hub.downloads(), ["config.json"]);
}

#[test]
fn an_unsupported_architecture_is_refused_before_its_weights_unless_it_has_modules() {
    let hub = Fixture::new();
    hub.write(
        "hub/acme/base/config.json",
        r#"{"architectures": ["BertForMultipleChoice"]}"#,
    );
    hub.write("hub/acme/base/model.safetensors", "weights");
    hub.fails(
        "hf:acme/base",
        &[],
        "refused",
        "'BertForMultipleChoice' is not supported",
    );
    assert_eq!(hub.downloads(), ["config.json"]);
    hub.write("hub/acme/base/modules.json", "[]");
    hub.locate("hf:acme/base", &[]).unwrap().fetch(&hub).unwrap();
    assert!(hub.downloads().contains(&"model.safetensors".to_owned()));
}

#[test]
fn an_adapter_is_downloaded_for_the_command_that_merges_it() {
    let hub = Fixture::new();
    hub.write(
        "hub/acme/tuned/adapter_config.json",
        r#"{"task_type": "CAUSAL_LM"}"#,
    );
    hub.write("hub/acme/tuned/adapter_model.safetensors", "weights");
    hub.fails("hf:acme/tuned", &[], "refused", "peft.AutoPeftModelForCausalLM");
    assert_eq!(
        hub.downloads(),
        ["adapter_config.json", "adapter_model.safetensors"]
    );
}

#[test]
fn a_missing_model_is_named_with_its_revision() {
    Fixture::new().fails(
        "hf:acme/missing@v9",
        &[],
        "not-found",
        "hf:acme/missing@v9 was not found",
    );
}

#[test]
fn an_interrupted_import_is_replaced_but_no_file_of_the_user() {
    let hub = Fixture::new();
    let model = hub.locate(CHAT, &[]).unwrap();
    let options = Start {
        into: Some(hub.path("out")),
        ..Start::default()
    };
    for leftover in [
        ".fieldmark-import/chat-q4-k-m/README.md",
        "README.md",
        "notes.txt",
    ] {
        hub.write(&format!("out/{leftover}"), "text");
    }
    let error = model.import(&options, &start, &hub).unwrap_err();
    assert!(
        error.to_string().contains("not empty") && hub.downloads().is_empty(),
        "{error}"
    );
    fs::remove_file(hub.path("out/notes.txt")).unwrap();
    model.import(&options, &start, &hub).unwrap();
}

#[test]
fn a_cached_package_is_created_once_for_each_commit() {
    let hub = Fixture::new();
    let cached = |starter: Starter<'_>| {
        hub.locate(CHAT, &[])
            .unwrap()
            .cached(&hub.path("packages"), starter, &hub)
            .unwrap()
    };
    let first = cached(&start);
    assert_eq!(cached(&|_| panic!("imported again")), first);
    hub.upload("README.md", CARD.replace("Chats", "Talks"));
    assert_ne!(cached(&start), first);
}

#[test]
fn a_model_is_taken_from_the_ollama_store() {
    let store = Fixture::new();
    let layer = |kind: &str, content: &[u8]| {
        store.write(&format!("ollama/blobs/sha256-{}", sha256(content)), content);
        json!({ "mediaType": format!("application/vnd.ollama.image.{kind}"), "digest": format!("sha256:{}", sha256(content)) })
    };
    let layers = [
        layer("model", &gguf()),
        layer("license", b"Acme Research Licence\n"),
        layer("template", b"{{ . }}"),
    ];
    let manifest = json!({ "schemaVersion": 2, "layers": layers }).to_string();
    store.write("ollama/manifests/registry.ollama.ai/library/chat/1B", &manifest);
    store.write(
        "ollama/manifests/registry.ollama.ai/library/chat/cloud",
        r#"{"layers": null}"#,
    );

    let package = store.import("ollama:chat:1b", &[]).unwrap();
    let release = package.hash().unwrap();
    assert_eq!(
        (release.entry.as_str(), release.license.as_str()),
        ("chat-1b.gguf", "Acme Research Licence")
    );
    let origin = release.origin.unwrap();
    assert_eq!(
        (origin.source.as_str(), origin.modified),
        ("ollama:chat:1b", false)
    );
    assert_eq!(origin.commit, sha256(manifest.as_bytes()));
    assert!(package.origin().unwrap().restriction().is_some() && package.folder().join("LICENSE").exists());

    store.fails(
        "ollama:chat",
        &[],
        "not-found",
        "ollama:chat:latest was not found",
    );
    store.fails("ollama:chat:cloud", &[], "refused", "cloud models");
    store.write(&format!("ollama/blobs/sha256-{}", sha256(&gguf())), "damaged");
    store.fails("ollama:chat:1b", &[], "refused", "does not match its hash");
}

#[test]
fn a_rate_limit_is_waited_for_up_to_ten_minutes() {
    let hub = Fixture::new();
    hub.configure(&json!({"rate_limit": "\"api\";r=0;t=5, \"day\";r=0;t=900"}));
    hub.fails(
        CHAT,
        &[],
        "network",
        "in 901 s, but Fieldmark waits at most 600 s",
    );
    hub.configure(&json!({"rate_limit": "\"day\";r=7;t=900, \"api\"; r=0; t=0, t=x"}));
    hub.import(CHAT, &[]).unwrap();
    assert!(hub.notes.borrow()[0].contains("429 Too Many Requests; waiting 1 s"));
}

#[test]
fn a_file_from_a_fieldmark_hub_may_be_named_by_its_blake3_hash() {
    let name = blake3::hash(b"weights").to_hex();
    for (content, expected) in [(b"weights", Some(sha256(b"weights"))), (b"damaged", None)] {
        let mut verifier = verify::Verifier::new(&name, 7);
        verifier.update(content);
        assert_eq!(verifier.finish().map(|hash| hash.to_string()), expected);
    }
}
