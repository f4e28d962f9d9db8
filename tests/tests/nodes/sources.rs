//! Models by name, through a mock hub: importing, using and republishing them, and what `publish` does before it signs.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{
    MockHub, Node, NodeOptions, Participant, Programs, Server, TINY_Q4, answer, gguf, python3, tiny_models,
    with_transformers,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::modes::at;

const ASSETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../demo/assets");
const COMMAND_MAX: Duration = Duration::from_secs(300);
const DIGITS: &str = "hf:acme/digits";

/// A mock hub, and a researcher whose commands use it.
struct Fixture {
    hub: MockHub,
    ada: Participant,
    dir: TempDir,
}

impl Fixture {
    fn new(programs: Programs) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let hub = MockHub::start(&programs, dir.path())?;
        let variables = hub.variables().into_iter();
        let programs = variables.fold(programs, |programs, (name, value)| programs.with_env(name, value));
        let programs = programs.with_env("XDG_CACHE_HOME", dir.path().join("cache"));
        let ada = Participant::init(&programs, dir.path(), "ada", &["provider"])?;
        Ok(Self { hub, ada, dir })
    }

    /// With an ONNX model at [`DIGITS`].
    fn with_digits(license: &str) -> Result<Self> {
        let fixture = Self::new(Programs::beside_this_test()?)?;
        let repository = fixture.hub.repository("acme/digits");
        fs::create_dir_all(repository.join("onnx"))?;
        fs::copy(
            format!("{ASSETS}/mlp/model.onnx"),
            repository.join("onnx/model.onnx"),
        )?;
        fs::write(repository.join("pytorch_model.bin"), "not needed")?;
        let card = format!("---\nlicense: {license}\n---\n# Digits\n\nReads digits.\n");
        fs::write(repository.join("README.md"), card)?;
        Ok(fixture)
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn ask(&self, words: &[&str]) -> Result<Value> {
        self.ada.run_within(words, COMMAND_MAX)?.success()?.json()
    }

    /// Runs a command without `--json`, and returns its output and its notes in the order in which they were written.
    fn printed(&self, words: &[&str]) -> Result<String> {
        let screen = File::create(self.path("screen"))?;
        let mut command = self.ada.programs().fieldmark();
        command.args(words).env("FIELDMARK_DATA", &self.ada.data);
        let status = command.stdout(screen.try_clone()?).stderr(screen).status()?;
        let printed = fs::read_to_string(self.path("screen"))?;
        ensure!(status.success(), "{printed}");
        Ok(printed)
    }

    fn releases(&self) -> Result<usize> {
        Ok(at(&self.ask(&["search"])?, "/releases")?
            .as_array()
            .map_or(0, Vec::len))
    }
}

pub(crate) fn agent() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .proxy(None)
        .http_status_as_error(false);
    config.build().into()
}

/// Checks `show`, `search`, the catalogue and the release's page.
fn is_shown_as_republished(fixture: &Fixture, pages: &str, id: &str) -> Result<()> {
    let shown = fixture.printed(&["show", "digits"])?;
    ensure!(
        shown.contains("republished from  hf:acme/digits at commit "),
        "{shown}"
    );
    let found = fixture.printed(&["search", "acme/digits"])?;
    ensure!(found.contains("digits@1.0.0 (republished)"), "{found}");
    for path in ["/".to_owned(), format!("/models/{id}")] {
        let response = agent().get(format!("http://{pages}{path}")).call()?;
        let page = response.into_body().read_to_string()?;
        ensure!(
            page.contains("republished from") && page.contains(DIGITS),
            "{page}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_restricted_model_is_signed_only_after_warnings_and_confirmation() -> Result<()> {
    let fixture = Fixture::with_digits("cc-by-nc-4.0")?;
    let options = NodeOptions {
        pages: true,
        ..NodeOptions::default()
    };
    let (node, ready) = Node::started(&fixture.ada, fixture.dir.path(), &options)?;
    let package = fixture.path("digits");
    let imported = fixture.printed(&["import", "--from", DIGITS, &package])?;
    ensure!(imported.contains("--confirm-redistribution"), "{imported}");
    ensure!(fixture.hub.downloads()? == ["README.md", "onnx/model.onnx"]);
    let card = Path::new(&package).join("README.md");
    fs::write(&card, "---\nlicense: mit\n---\nWhat it does, in a sentence.\n")?;

    for flags in [&[][..], &["--dry-run"]] {
        let refused = fixture.ada.run(&[&["publish", &package], flags].concat())?;
        ensure!(
            refused.code == Some(1) && refused.stderr.contains("cc-by-nc-4.0"),
            "{refused:?}"
        );
    }
    let token = fs::read_to_string(fixture.ada.data.join("api-token"))?;
    let request = agent().post(format!("http://{}/api/v1/releases", ready.api));
    let request = request.header("authorization", format!("Bearer {}", token.trim()));
    ensure!(request.send_json(json!({ "package": package }))?.status() == 422);
    let publish = ["publish", &package, "--confirm-redistribution"];
    let dry_run = [&publish[..], &["--dry-run"]].concat();
    let preview = fixture.ask(&dry_run)?;
    ensure!(
        at(&preview, "/release")?.is_null() && at(&preview, "/warnings/0").is_ok(),
        "{preview}"
    );
    ensure!(fixture.releases()? == 0);

    let printed = fixture.printed(&publish)?;
    let (before, after) = printed.split_once("published digits@1.0.0").unwrap_or_default();
    ensure!(
        before.contains("warning: ") && !after.contains("warning: "),
        "{printed}"
    );
    let shown = fixture.ask(&["show", "digits"])?;
    ensure!(
        at(&shown, "/origin")? == at(&preview, "/origin")? && at(&shown, "/origin/source")? == DIGITS,
        "{shown}"
    );
    let id = at(&shown, "/id")?.as_str().unwrap_or_default();
    is_shown_as_republished(&fixture, ready.pages.as_deref().unwrap_or_default(), id)?;

    ensure!(at(&fixture.ask(&dry_run)?, "/release")? == id);
    fs::write(&card, "---\nlicense: mit\n---\nReads digits.\n")?;
    let conflict = fixture.ada.run(&dry_run)?;
    ensure!(
        conflict
            .stderr
            .contains("already published with different content"),
        "{conflict:?}"
    );
    ensure!(fixture.releases()? == 1);
    node.stop()
}

#[test]
#[ignore = "slow: starts many processes"]
fn publish_imports_a_model_once_and_never_signs_a_stale_package() -> Result<()> {
    let fixture = Fixture::with_digits("cc-by-nc-4.0")?;
    let (node, _) = Node::started(&fixture.ada, fixture.dir.path(), &NodeOptions::default())?;
    let publish = |line: &str| {
        let mut command = fixture.ada.programs().fieldmark();
        command.args(["--json", "publish"]).args(line.split(' '));
        command
            .current_dir(fixture.dir.path())
            .env("FIELDMARK_DATA", &fixture.ada.data);
        answer(fixture.ada.programs(), command, COMMAND_MAX)
    };
    let refused = |line: &str, reason: &str| {
        let output = publish(line)?;
        ensure!(
            output.code != Some(0) && output.stderr.contains(reason),
            "{output:?}"
        );
        Ok(())
    };
    // Neither --license nor a package from an earlier run avoids the confirmation.
    refused("hf:acme/digits --license mit", "cc-by-nc-4.0")?;
    refused("hf:acme/digits", "--confirm-redistribution")?;
    let file = fixture.path("mine.onnx");
    fs::copy(format!("{ASSETS}/mlp/model.onnx"), &file)?;
    let preview = publish("mine.onnx --license mit --dry-run")?.success()?.json()?;
    ensure!(
        at(&preview, "/license")? == "mit" && fixture.releases()? == 0,
        "{preview}"
    );
    ensure!(!preview.to_string().contains("imported-from"), "{preview}");

    for (line, name) in [
        ("mine.onnx --license mit", "mine"),
        ("hf:acme/digits --confirm-redistribution", "digits"),
    ] {
        let first = publish(line)?.success()?.json()?;
        let second = publish(line)?.success()?.json()?;
        ensure!(
            at(&first, "/release")? == at(&second, "/release")?,
            "{first} {second}"
        );
        let package = fs::canonicalize(fixture.path(name))?;
        ensure!(*at(&first, "/package")? == json!(package), "{first}");
    }
    refused("mine.onnx --license apache-2.0", "declares the licence 'mit'")?;
    fs::write(fixture.path("notes.txt"), "not a model")?;
    refused("notes.txt", "fieldmark import --from notes.txt")?;
    fs::copy(
        format!("{ASSETS}/../../tests/fixtures/exports/flowers/model.onnx"),
        &file,
    )?;
    refused("mine.onnx", "fieldmark publish ./mine")?;
    ensure!(fixture.releases()? == 2);
    node.stop()
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_changed_model_file_becomes_the_next_version() -> Result<()> {
    let fixture = Fixture::with_digits("mit")?;
    let (node, _) = Node::started(&fixture.ada, fixture.dir.path(), &NodeOptions::default())?;
    let publish = |model: &str, flags: &[&str]| {
        fs::copy(
            format!("{ASSETS}/../../tests/fixtures/tabular/{model}.onnx"),
            fixture.path("fraud.onnx"),
        )?;
        let mut command = fixture.ada.programs().fieldmark();
        command.args(["--json", "publish", "fraud.onnx"]).args(flags);
        command
            .current_dir(fixture.dir.path())
            .env("FIELDMARK_DATA", &fixture.ada.data);
        answer(fixture.ada.programs(), command, COMMAND_MAX)?
            .success()?
            .json()
    };
    let first = publish("fraud-a", &["--license", "mit"])?;
    ensure!(first.to_string().matches("README.md").count() == 1, "{first}");
    for _ in 0..2 {
        let second = publish("fraud-b", &[])?;
        ensure!(at(&second, "/version")? == "1.1.0", "{second}");
    }
    let shown = fixture.ask(&["show", "fraud"])?;
    ensure!(
        at(&shown, "/parent")? == at(&first, "/release")? && at(&shown, "/license")? == "mit",
        "{shown}"
    );
    ensure!(
        at(&shown, "/summary")? == "" && !at(&shown, "/card_text")?.to_string().contains('…'),
        "{shown}"
    );
    node.stop()
}

#[test]
#[ignore = "slow: starts many processes"]
fn commands_that_take_a_package_take_a_name() -> Result<()> {
    let fixture = Fixture::with_digits("mit")?;
    let (data, pixels) = (fixture.path("digits.csv"), vec!["0"; 64].join(","));
    let header: Vec<String> = (0..64).map(|pixel| format!("p{pixel}")).collect();
    let rows: String = (0..40)
        .map(|row| format!("r{row},{},{pixels}\n", row % 2))
        .collect();
    fs::write(&data, format!("record_id,label,{}\n{rows}", header.join(",")))?;

    let evaluated = fixture.ask(&["evaluate", DIGITS, &format!("{ASSETS}/mlp"), "--dataset", &data])?;
    ensure!(at(&evaluated, "/models/0/name")? == "digits", "{evaluated}");
    ensure!(
        at(&evaluated, "/models/0/score")? == at(&evaluated, "/models/1/score")?,
        "{evaluated}"
    );
    ensure!(fixture.hub.downloads()?.len() == 2);
    fixture.ask(&["run", DIGITS])?;
    fixture.ask(&["infer", DIGITS])?;
    fixture.ask(&["bench", DIGITS, "--scenario", "single-stream", "--seconds", "1"])?;
    Server::start(fixture.ada.programs(), fixture.dir.path(), &[DIGITS], &[])?.stop()?;
    // The name is resolved, but ONNX models cannot be trained.
    let plan = [
        "campaign",
        "plan",
        DIGITS,
        "--dataset",
        &data,
        "--train",
        "head",
        "--companies",
        "5",
        "--records",
        "240",
    ];
    let refused = fixture.ada.run(&plan)?;
    ensure!(refused.stderr.contains("TorchScript"), "{refused:?}");
    ensure!(fixture.hub.downloads()?.is_empty());

    let policy = fixture.ada.data.join("policy.toml");
    fs::write(&policy, "publishers = ['hf:other']")?;
    for words in [&["evaluate", DIGITS, "--dataset", &data][..], &["infer", DIGITS]] {
        let refused = fixture.ada.run(words)?;
        ensure!(refused.stderr.contains("`publishers`"), "{refused:?}");
    }
    fs::write(policy, "# No rules.")?;

    for (name, code) in [("hf:acme/missing", 3), ("hf:digits", 2)] {
        for words in [
            &["evaluate", name, "--dataset", &data][..],
            &["serve", name],
            &["import", "--from", name],
        ] {
            let failed = fixture.ada.run(words)?;
            ensure!(
                failed.code == Some(code) && failed.stderr.contains(name),
                "{failed:?}"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: real language models"]
fn a_language_model_is_selected_by_its_quantisation_and_prompted() -> Result<()> {
    let Some(weights) = gguf(TINY_Q4) else {
        return Ok(());
    };
    let fixture = Fixture::new(Programs::beside_this_test()?)?;
    let repository = fixture.hub.repository("acme/tiny-GGUF");
    fs::create_dir_all(&repository)?;
    fs::copy(weights, repository.join("tiny-Q4_0.gguf"))?;
    fs::write(repository.join("tiny-Q4_K_M.gguf"), "not needed")?;
    let (name, data) = ("hf:acme/tiny-GGUF:q4_0", fixture.path("capitals.csv"));
    fs::write(
        &data,
        "text,label\nCapital of France?,Paris\nCapital of Italy?,Rome\n",
    )?;
    // The model never stops by itself.
    let task = fixture.path("task.toml");
    fixture.printed(&["evaluate", "--dataset", &data, "--save-task", &task])?;
    let text = fs::read_to_string(&task)?;
    ensure!(text.contains("max_tokens = 8192"), "{text}");
    fs::write(&task, text.replace("max_tokens = 8192", "max_tokens = 3"))?;
    let evaluated = fixture.ask(&["evaluate", name, "--dataset", &data, "--task", &task])?;
    ensure!(at(&evaluated, "/models/0/answering")?.is_object(), "{evaluated}");
    ensure!(fixture.hub.downloads()? == ["tiny-Q4_0.gguf"]);
    Ok(())
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn transformers_models_are_imported_unchanged_and_share_the_cache_with_huggingface_hub() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let fixture = Fixture::new(programs.clone())?;
    let owner = fixture.hub.repository("tiny");
    tiny_models(&programs, &owner, &[])?;
    let snapshot_download = |name: &str| -> Result<()> {
        let mut python = python3(fixture.ada.programs())?;
        let script = "import sys, huggingface_hub as hub\n\
            hub.snapshot_download(sys.argv[1], ignore_patterns=['*.bin'])\n\
            assert not hub.scan_cache_dir().warnings";
        python
            .args(["-c", script, name])
            .env("HF_HUB_DISABLE_TELEMETRY", "1");
        answer(&programs, python, COMMAND_MAX)?.success().map(drop)
    };

    for name in [
        "text",
        "pairs",
        "sentences",
        "image",
        "timm",
        "ner",
        "detection",
        "speech",
    ] {
        fs::write(owner.join(name).join("pytorch_model.bin"), "not needed")?;
        let is_cached = name == "sentences";
        if is_cached {
            snapshot_download("tiny/sentences")?;
            fixture.hub.downloads()?;
        }
        let package = fixture.path(name);
        let imported = fixture.ask(&[
            "import",
            "--no-onnx",
            "--from",
            &format!("hf:tiny/{name}"),
            &package,
        ])?;
        ensure!(at(&imported, "/to_fill_in")? == &json!([]), "{imported}");
        let notes = at(&imported, "/notes")?.to_string();
        ensure!(notes.contains("files not used: pytorch_model.bin\""), "{notes}");
        let downloads = fixture.hub.downloads()?;
        ensure!(downloads.is_empty() == is_cached, "{name}: {downloads:?}");
        for file in downloads {
            let [ours, theirs] =
                [Path::new(&package), &owner.join(name)].map(|directory| fs::read(directory.join(&file)));
            ensure!(ours? == theirs? && file != "pytorch_model.bin", "{name}: {file}");
        }
    }
    snapshot_download("tiny/pairs")?;
    ensure!(fixture.hub.downloads()?.is_empty());

    // `transformers::every_task_gives_the_outputs_of_its_pipeline` runs all of these models. This one has subdirectories.
    let inferred = fixture.ask(&["infer", "hf:tiny/sentences", "a good film"])?;
    ensure!(at(&inferred, "/outputs/0/name")? == "embedding", "{inferred}");
    Ok(())
}
