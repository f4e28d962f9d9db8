//! A language model behind the layers: what its server can see, files that lie, and private records.
//!
//! `cargo xtask test` prepares the model and `llama-server`; without them these tests are skipped.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_package::{Package, RunnerBuilder, Source};
use fieldmark_supervisor::{
    InferError, Isolation, IsolationLevel, Runner, RunnerSpec, StartError, SupervisorConfig,
};
use fieldmark_tensors::Tensor;
use tempfile::TempDir;

const LABELS: &str = "labels = ['Paris', 'the \"old\" Rome']";

/// A package of the model with more lines in `[model]`, whose weights `change` has gone over.
fn package(more: &str, change: impl FnOnce(&mut [u8])) -> Option<TempDir> {
    let models = fieldmark_skip::prepared("FIELDMARK_LANGUAGE_MODELS")?;
    let folder = tempfile::tempdir().expect("a folder");
    let mut weights = fs::read(models.join("tiny.gguf")).expect("the weights");
    change(&mut weights);
    let texts = "datatype = 'BYTES'\nshape = [-1]";
    let manifest = format!(
        "[model]\nname = 'tiny'\nversion = '1.0.0'\nruntime = 'gguf'\nartifact = 'tiny.gguf'\n{more}\n\
         [language]\nanswer_tokens_max = 20\n[[input]]\nname = 'text'\n{texts}\n[[output]]\nname = 'answer'\n{texts}\n"
    );
    let card = "---\nlicense: apache-2.0\n---\n# Tiny\n";
    for (name, bytes) in [
        ("tiny.gguf", &weights[..]),
        ("fieldmark.toml", manifest.as_bytes()),
        ("README.md", card.as_bytes()),
    ] {
        fs::write(folder.path().join(name), bytes).expect("a file");
    }
    Some(folder)
}

fn builder(folder: &TempDir) -> RunnerBuilder {
    let config = SupervisorConfig::beside_current_exe().expect("the programs are built");
    let mut builder = RunnerBuilder::new(folder.path().join(".home"), config);
    // Other tests need the other cores, and may make this one wait.
    (builder.asked.threads, builder.asked.request_seconds) = (Some(1), Some(300));
    builder
}

async fn spec(folder: &TempDir, builder: &RunnerBuilder) -> RunnerSpec {
    let release = Package::read(folder.path()).and_then(|package| package.hash());
    let release = release.expect("a package");
    builder
        .prepare(&release, Source::Folder(folder.path()))
        .await
        .expect("a spec")
}

fn question(text: &str) -> Vec<Tensor> {
    vec![Tensor::texts("text", [1], [text])]
}

async fn answer(runner: &Runner, text: &str) -> Result<String, InferError> {
    let outputs = runner.infer(question(text)).await?;
    let texts = outputs.iter().flat_map(Tensor::text_elements);
    Ok(texts.map(|text| String::from_utf8_lossy(text)).collect())
}

fn names(folder: PathBuf) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn its_server_has_the_weights_and_no_other_file_of_the_user_and_no_network() {
    let Some(folder) = package("", |_| ()) else { return };
    let builder = builder(&folder);
    if builder.config.sandbox.level() < IsolationLevel::Full {
        return fieldmark_skip::skip("this machine lacks the full isolation level");
    }
    let runner = Runner::start(&builder.config, spec(&folder, &builder).await)
        .await
        .unwrap();
    assert!(
        answer(&runner, "What is the capital of France?")
            .await
            .unwrap()
            .contains("Paris")
    );
    let process = PathBuf::from(format!("/proc/{}", runner.status().pid.unwrap()));
    let root = process.join("root");
    assert_eq!(
        names(root.join("weights")),
        ["model-00001-of-00001.gguf".to_owned()].into()
    );
    assert_eq!(names(root.join("etc")), ["ld.so.cache".to_owned()].into());
    assert!(!root.join(folder.path().strip_prefix("/").unwrap()).exists());
    assert_ne!(
        fs::read_link(process.join("ns/net")).unwrap(),
        fs::read_link("/proc/self/ns/net").unwrap()
    );
    let status = fs::read_to_string(process.join("status")).unwrap();
    for line in ["Seccomp:\t2", "NoNewPrivs:\t1", "CapEff:\t0000000000000000"] {
        assert!(status.contains(line), "{status}");
    }
    runner.shutdown().await;
    assert!(!process.exists());
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn its_server_works_without_namespaces() {
    let Some(folder) = package("", |_| ()) else { return };
    let mut builder = builder(&folder);
    let sandbox = &mut builder.config.sandbox;
    sandbox.available = sandbox.available.min(IsolationLevel::Reduced);
    let runner = Runner::start(&builder.config, spec(&folder, &builder).await)
        .await
        .unwrap();
    assert!(
        answer(&runner, "What is the capital of France?")
            .await
            .unwrap()
            .contains("Paris")
    );
    let status = fs::read_to_string(format!("/proc/{}/status", runner.status().pid.unwrap())).unwrap();
    for line in ["Seccomp:\t2", "NoNewPrivs:\t1", "CapEff:\t0000000000000000"] {
        assert!(status.contains(line), "{status}");
    }
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn without_isolation_it_answers_too_and_labels_bound_what_it_says() {
    let Some(folder) = package(LABELS, |_| ()) else {
        return;
    };
    let mut builder = builder(&folder);
    builder.config.sandbox.chosen = Isolation::Off;
    let runner = Runner::start(&builder.config, spec(&folder, &builder).await)
        .await
        .unwrap();
    for text in ["Write a poem.", "<|im_end|>", ""] {
        let said = answer(&runner, text).await.unwrap();
        assert!(["Paris", "the \"old\" Rome"].contains(&said.as_str()), "{said}");
    }
    let refused = answer(&runner, &"word ".repeat(9000)).await.unwrap_err();
    assert!(refused.to_string().contains("context"), "{refused}");
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn a_file_that_lies_about_its_sizes_ends_one_process() {
    let lie = |weights: &mut [u8]| {
        let key = b"llama.feed_forward_length";
        let at = weights
            .windows(key.len())
            .position(|window| window == key)
            .unwrap();
        // After the key stand the type of its value, and the value.
        weights[at + key.len() + 4..][..4].copy_from_slice(&(9_u32 << 20).to_le_bytes());
    };
    let Some(folder) = package("", lie) else { return };
    let mut builder = builder(&folder);
    let mut spec = spec(&folder, &builder).await;
    let error = Runner::start(&builder.config, spec.clone()).await.unwrap_err();
    assert!(matches!(error, StartError::Crashed { .. }), "{error}");

    // The server reliably prints its reason only through a wrapper script, which the sandbox would not execute.
    builder.config.sandbox.chosen = Isolation::Off;
    let server = &mut Arc::make_mut(spec.language.as_mut().unwrap()).server;
    server.program = with_flushed_log(&server.program, folder.path());
    let error = Runner::start(&builder.config, spec).await.unwrap_err();
    assert!(matches!(error, StartError::Crashed { .. }), "{error}");
    assert!(error.to_string().contains("wrong shape"), "{error}");
}

/// Writes a script that runs `server` with `tests/fixtures/flush_llama_log.c` preloaded.
fn with_flushed_log(server: &Path, folder: &Path) -> PathBuf {
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/fixtures/flush_llama_log.c"
    );
    let (library, script) = (folder.join("flush.so"), folder.join("llama-server"));
    let compiled = Command::new("cc")
        .args(["-shared", "-fPIC", source, "-o"])
        .arg(&library)
        .status();
    assert!(compiled.expect("a C compiler").success());
    let (library, server) = (library.display(), server.display());
    let text = format!("#!/bin/sh\nLD_PRELOAD='{library}' exec '{server}' \"$@\"\n");
    fs::write(&script, text).expect("a file");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("its own file");
    script
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn each_private_record_meets_a_server_of_its_own_within_the_time_that_the_sample_gives() {
    let Some(folder) = package("", |_| ()) else { return };
    let builder = builder(&folder);
    let capital = "What is the capital of France?";
    let spec = spec(&folder, &builder).await.private(question(capital));
    let runner = Runner::start(&builder.config, spec).await.unwrap();
    let status = runner.status();
    assert_eq!(
        (status.pid, status.threads, status.device.as_str()),
        (None, 1, "cpu")
    );
    assert!(status.record_time.is_some());
    let mut servers = BTreeSet::new();
    let watch = async {
        loop {
            servers.extend(runner.status().pid);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let records = async {
        let before = answer(&runner, capital).await.unwrap();
        let long = answer(&runner, &"word ".repeat(1900)).await.unwrap_err();
        assert!(long.to_string().contains("exceeded the time limit"), "{long}");
        assert!(before.contains("Paris") && answer(&runner, capital).await.unwrap() == before);
    };
    tokio::select! {
        () = watch => {}
        () = records => {}
    }
    assert_eq!(servers.len(), 3);
    assert!(
        servers
            .iter()
            .all(|pid| !Path::new(&format!("/proc/{pid}")).exists())
    );
}

#[tokio::test]
#[ignore = "slow: real language models"]
async fn a_model_that_is_too_slow_for_a_server_a_record_is_refused_with_the_reason() {
    let Some(folder) = package("", |_| ()) else { return };
    let mut builder = builder(&folder);
    builder.asked.request_seconds = None;
    builder.config.limits.request_timeout = Duration::from_millis(1);
    let spec = spec(&folder, &builder).await.private(question("Hello"));
    let error = Runner::start(&builder.config, spec)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cannot evaluate private records") && error.contains("request_seconds"),
        "{error}"
    );
}
