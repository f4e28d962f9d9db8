//! `model export`: the page in Chromium at a phone's size, without its server, against `fieldmark run`; and what is refused.
//!
//! `onnxruntime-web` comes through npm into the user's cache, as for every user.

mod mobile;
mod pictures;
mod texts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    Browser, CommandOutput, FileServer, Node, NodeOptions, Page, Participant, Programs, answer,
};
use serde_json::Value;

/// How far the page's probabilities may be from Fieldmark's.
const TOLERANCE: f64 = 1e-4;
/// The first export fetches libraries or tools.
const COMMAND_MAX: Duration = Duration::from_secs(900);
/// Where pages lie on their server.
const SITE: &str = "www/models/one";

fn fixture(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(path)
}

fn demo(name: &str) -> PathBuf {
    fixture("../../demo/assets").join(name)
}

/// Somebody with a folder, and no node.
struct Author {
    programs: Programs,
    folder: tempfile::TempDir,
}

impl Author {
    fn new() -> Result<Self> {
        Ok(Self {
            programs: Programs::beside_this_test()?,
            folder: tempfile::tempdir()?,
        })
    }

    /// With a browser; `None`, said on standard error, without Chromium or npm.
    fn with_browser() -> Result<Option<(Self, Browser)>> {
        let Some(author) = Self::with_npm()? else {
            return Ok(None);
        };
        Ok(Browser::launch(&author.programs)?.map(|browser| (author, browser)))
    }

    fn with_npm() -> Result<Option<Self>> {
        if Command::new("npm").arg("--version").output().is_ok() {
            return Self::new().map(Some);
        }
        fieldmark_tests::skip("npm is not installed");
        Ok(None)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = self.programs.fieldmark();
        command
            .current_dir(self.folder.path())
            .args(words)
            .args(["--json", "--home", "data"]);
        command
    }

    fn run(&self, words: &[&str]) -> Result<CommandOutput> {
        answer(&self.programs, self.command(words), COMMAND_MAX)
    }

    fn ask(&self, words: &[&str]) -> Result<Value> {
        self.run(words)?.success()?.json()
    }

    /// Makes `./model` of some files of a fixture.
    fn import(&self, name: &str, files: &[&str]) -> Result<()> {
        fs::create_dir(self.path("download"))?;
        for file in files {
            fs::copy(fixture(name).join(file), self.path("download").join(file))?;
        }
        let from = if files.len() == 1 {
            "download/model.onnx"
        } else {
            "download"
        };
        self.ask(&["import", "--from", from, "model", "--license", "mit"])
            .map(drop)
    }

    /// Makes `./model` a copy of a package.
    fn copy(&self, package: &Path) -> Result<()> {
        fs::create_dir(self.path("model"))?;
        for file in fs::read_dir(package)? {
            let file = file?;
            fs::copy(file.path(), self.path("model").join(file.file_name()))?;
        }
        Ok(())
    }

    fn edit(&self, file: &str, old: &str, new: &str) -> Result<()> {
        let text = fs::read_to_string(self.path(file))?;
        ensure!(text.contains(old), "no '{old}' in {text}");
        Ok(fs::write(self.path(file), text.replace(old, new))?)
    }

    /// Without the trial in Node.js, where a browser follows.
    fn export(&self, model: &str) -> Result<Value> {
        self.ask(&["model", "export", model, "--for", "web", SITE, "--no-test"])
    }

    /// What `fieldmark run` says of the first record of a file, or of the sample.
    fn expected(&self, input: Option<&Path>) -> Result<Value> {
        let input = input.map(|input| format!("--input={}", input.display()));
        let words: Vec<&str> = ["run", "./model"].into_iter().chain(input.as_deref()).collect();
        let answer = self.ask(&words)?;
        answer
            .pointer("/predictions/0")
            .cloned()
            .with_context(|| answer.to_string())
    }

    /// Opens the exported page on a phone, for the first time.
    fn visit<'b>(&self, browser: &'b mut Browser) -> Result<(Page<'b>, FileServer)> {
        let server = FileServer::start(&self.path("www"))?;
        let mut page = browser.open("about:blank")?;
        page.resize(390, 844)?;
        page.goto(&format!("{}/models/one/", server.origin()))?;
        ready(&mut page)?;
        Ok((page, server))
    }

    /// The page after that visit, loaded again when its server is gone.
    fn offline<'b>(&self, browser: &'b mut Browser) -> Result<Page<'b>> {
        let (mut page, server) = self.visit(browser)?;
        let asked = server.asked();
        ensure!(
            asked.iter().all(|line| line.starts_with("GET /models/one/")),
            "{asked:?}"
        );
        drop(server);
        page.reload()?;
        ready(&mut page)?;
        Ok(page)
    }
}

/// Waits until the model is loaded, checked and kept, and nothing came from elsewhere.
fn ready(page: &mut Page<'_>) -> Result<()> {
    page.wait_within("body:not([data-state=loading])", COMMAND_MAX / 5)?;
    ensure!(
        page.count("[data-state=ready]")? == 1,
        "{}",
        page.text("#status")?
    );
    let notes = page.text("#notes")?;
    ensure!(
        page.count("#notes .caveat")? == 0 && notes.contains("works offline"),
        "{notes}"
    );
    let foreign = "performance.getEntriesByType('resource').filter(one => !one.name.startsWith(location.origin)).length";
    ensure!(page.eval(foreign)? == 0 && page.overflow()? == 0);
    Ok(())
}

/// Does something that asks, and returns the answer as it is shown.
fn answered(page: &mut Page<'_>, act: impl FnOnce(&mut Page<'_>) -> Result<()>) -> Result<String> {
    page.eval("document.getElementById('answer').replaceChildren()")?;
    act(page)?;
    page.wait_for("#answer p")?;
    page.text("#answer p")
}

fn press(page: &mut Page<'_>) -> Result<()> {
    page.click("#ask")
}

/// That the page's answer has the class and the probability of a prediction.
fn same(page: &mut Page<'_>, expected: &Value, act: impl FnOnce(&mut Page<'_>) -> Result<()>) -> Result<()> {
    let label = answered(page, act)?;
    ensure!(
        expected["label"] == label,
        "the page says {label}, Fieldmark {expected}"
    );
    let found: f64 = page
        .attribute("#answer data", "value")?
        .context("no probability")?
        .parse()?;
    let apart = found - expected["probability"].as_f64().context("no probability")?;
    ensure!(
        apart.abs() < TOLERANCE,
        "the page says {found}, Fieldmark {expected}"
    );
    ensure!(page.overflow()? == 0);
    Ok(())
}

fn enter(page: &mut Page<'_>, name: &str, text: &str) -> Result<()> {
    let field = format!("[name='{name}']");
    page.eval(&format!("document.querySelector(\"{field}\").value = ''"))?;
    page.type_text(&field, text)
}

#[test]
#[ignore = "slow: a browser"]
fn a_release_answers_its_sample_and_a_drawing_without_a_network() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    author.copy(&demo("cnn"))?;
    author.edit(
        "model/README.md",
        "## Limits",
        "<img src=x onerror=alert(1)>\n\n<script>alert(2)</script>\n\n## Limits",
    )?;
    fs::write(author.path("model/NOTICE"), "Made by <Acme>")?;
    let owner = Participant::init(&author.programs, author.folder.path(), "data", &["provider"])?;
    let (node, _) = Node::started(&owner, author.folder.path(), &NodeOptions::default())?;
    author.ask(&["publish", "./model"])?;
    let exported = author.ask(&["model", "export", "digits-cnn", "--for", "web", SITE])?;
    drop(node);
    ensure!(
        exported["trial"]["difference"]
            .as_f64()
            .is_some_and(|found| found < TOLERANCE),
        "{exported}"
    );
    let mut page = author.offline(&mut browser)?;
    same(&mut page, &author.expected(None)?, press)?;

    page.click(".clear")?;
    ensure!(
        answered(&mut page, |page| page
            .drag(".pad", &[(0.5, 0.05), (0.5, 0.5), (0.5, 0.95)]))?
            == "1"
    );
    page.click("#inputs summary")?;
    enter(&mut page, "image", "1, 2, 3")?;
    ensure!(answered(&mut page, press)? == "image: expected 64 values, found 3.");

    let all = page
        .eval("document.querySelector('footer').textContent")?
        .to_string();
    for expected in [
        "Trained on clean",
        "[image not loaded]",
        "<script>alert(2)",
        "apache-2.0",
        "Made by <Acme>",
        "Microsoft Corporation",
    ] {
        ensure!(all.contains(expected), "no '{expected}' in {all}");
    }
    ensure!(page.count("footer img")? == 0);
    page.goto(&format!("file://{}/index.html", author.path(SITE).display()))?;
    page.wait_for_text("#status", "opened as a file")
}

#[test]
#[ignore = "slow: a browser"]
fn a_form_answers_as_run_does_and_sends_nothing() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    author.import("frameworks/pipeline", &["model.onnx"])?;
    author.export("./model")?;
    let mut page = author.offline(&mut browser)?;
    same(&mut page, &author.expected(None)?, press)?;
    for (name, text) in [("city", "Köln"), ("age", "66"), ("income", "52674.89")] {
        enter(&mut page, name, text)?;
    }
    same(
        &mut page,
        &author.expected(Some(&fixture("frameworks/pipeline/data.csv")))?,
        press,
    )?;

    let (mut page, server) = author.visit(&mut browser)?;
    let other = FileServer::start(author.folder.path())?;
    let tries = format!(
        "Promise.allSettled([fetch('sent'), fetch('{0}/sent'), import('{0}/sent'), \
         Object.assign(new Image(), {{ src: '{0}/sent' }}).decode()])",
        other.origin()
    );
    page.eval(&tries)?;
    answered(&mut page, press)?;
    let (own, others) = (server.asked(), other.asked());
    ensure!(
        others.is_empty() && !own.iter().any(|line| line.contains("sent") || line.contains('?')),
        "{own:?} {others:?}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: a browser"]
fn numbers_categories_and_labels_that_hold_together_are_as_run_has_them() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    let manifest = |model: &str, input: &str, output: &str| {
        let text = format!(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'model.onnx'\n{model}\n[[input]]\n{input}\n[[output]]\n{output}"
        );
        fs::write(author.path("model/fieldmark.toml"), text)
    };
    author.copy(&demo("logistic"))?;
    let labels =
        "labels = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j']\n[sample]\nfile = 'sample.json'";
    let logits = "name = 'logits'\ndatatype = 'FP32'\nshape = [-1, 10]\nrole = 'independent-logits'";
    manifest(
        labels,
        "name = 'image'\ndatatype = 'FP32'\nshape = [-1, 64]",
        logits,
    )?;
    author.export("./model")?;
    let expected = author.expected(None)?;
    let all = expected["labels"].as_array().context("no labels")?.iter();
    let held = all.filter(|one| one["probability"].as_f64() >= Some(0.5));
    let held: Vec<&str> = held.filter_map(|one| one["label"].as_str()).collect();
    let (mut page, _server) = author.visit(&mut browser)?;
    ensure!(
        answered(&mut page, press)? == held.join(", ") && held.len() > 1,
        "{held:?}"
    );

    fs::copy(fixture("exports/rent.onnx"), author.path("model/model.onnx"))?;
    let rooms = "name = 'rooms'\ndatatype = 'FP64'\nshape = [-1, 2]\ncolumns = ['area', 'town']\ncategories = { town = ['Kiel', 'Bonn', 'Ulm'] }";
    manifest("", rooms, "name = 'variable'\ndatatype = 'FP64'\nshape = [-1, 1]")?;
    author.export("./model")?;
    fs::write(author.path("flat.csv"), "area,town\n-3.25,Ulm\n")?;
    let expected = author.expected(Some(&author.path("flat.csv")))?["value"]
        .as_f64()
        .context("no value")?;
    let (mut page, _server) = author.visit(&mut browser)?;
    enter(&mut page, "area", "-3.25")?;
    page.eval("document.querySelector('[name=town]').focus()")?;
    page.press("ArrowDown")?;
    page.press("ArrowDown")?;
    let found: f64 = answered(&mut page, press)?.parse()?;
    ensure!(
        (found / expected - 1.0).abs() < TOLERANCE,
        "{found}, Fieldmark {expected}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: a browser"]
fn a_new_export_is_seen_at_the_next_visit_and_a_wrong_one_is_not_used() -> Result<()> {
    let Some((author, mut browser)) = Author::with_browser()? else {
        return Ok(());
    };
    author.export(&demo("logistic").to_string_lossy())?;
    let (mut page, server) = author.visit(&mut browser)?;
    let models = "caches.keys().then(([name]) => caches.open(name)).then(cache => cache.keys()) \
                  .then(all => all.filter(one => /onnx$|app.js$/.test(one.url)).length)";
    author.export(&demo("mlp").to_string_lossy())?;
    drop(server.asked());
    // A server that is slow leaves the earlier page in use, so it may take more than one visit.
    page.wait_until("the new export", |page| {
        page.reload()?;
        Ok(page.text("h1")?.contains("digits-mlp"))
    })?;
    ready(&mut page)?;
    let asked = server.asked();
    ensure!(
        !asked.iter().any(|line| line.ends_with(".wasm")) && page.eval(models)? == 2,
        "{asked:?}"
    );
    drop(server);
    page.reload()?;
    ready(&mut page)?;
    ensure!(page.text("h1")?.contains("digits-mlp"));

    // Weights that changed on the way to the server.
    let model = named(&author.path(SITE), "model-", ".onnx")?;
    let mut bytes = fs::read(&model)?;
    let middle = bytes.len() / 2;
    bytes[middle..middle + 1000].fill(0x42);
    fs::write(&model, bytes)?;
    let refused = author
        .visit(&mut browser)
        .err()
        .context("the page took other weights")?;
    ensure!(refused.to_string().contains("is corrupt"), "{refused}");

    let noise = fixture("private/noise.onnx");
    let said = author
        .run(&["model", "export", &noise.to_string_lossy(), "--for", "web", SITE])?
        .stderr;
    ensure!(
        said.contains("differs from Fieldmark's") && model.is_file(),
        "{said}"
    );
    Ok(())
}

/// The entry of a folder whose name begins and ends so.
fn named(folder: &Path, start: &str, end: &str) -> Result<PathBuf> {
    let names = fs::read_dir(folder)?
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut names = names.filter(|name| name.starts_with(start) && name.ends_with(end));
    Ok(folder.join(names.next().with_context(|| format!("no {start}…{end}"))?))
}

#[test]
fn what_cannot_be_exported_is_refused_with_the_way_that_there_is() -> Result<()> {
    let author = Author::new()?;
    let refusal = |model: &Path, dir: &str| -> Result<String> {
        let mut command = author.command(&["model", "export", &model.to_string_lossy(), "--for", "web", dir]);
        command
            .env("XDG_CACHE_HOME", author.path("cache"))
            .env("PATH", "")
            .env_remove("FIELDMARK_NPM_PACKAGES");
        let ended = answer(&author.programs, command, COMMAND_MAX)?;
        ensure!(
            ended.code != Some(0) && !author.path("site").exists(),
            "{}",
            ended.stdout
        );
        Ok(ended.stderr)
    };
    author.copy(&demo("logistic"))?;
    for (model, dir, expected) in [
        (fixture("reference/pipeline"), "site", "skl2onnx"),
        (demo("logistic"), "model", "the directory contains README.md"),
        (demo("logistic"), "site", "cannot download onnxruntime-web@"),
    ] {
        let said = refusal(&model, dir)?;
        ensure!(said.contains(expected), "{said}");
    }
    fs::copy(
        fixture("exports/photos/onnx/model.onnx"),
        author.path("model/model.onnx"),
    )?;
    let said = refusal(&author.path("model"), "site")?;
    ensure!(
        said.contains("model.onnx_data") && said.contains("fieldmark import"),
        "{said}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: a browser"]
fn the_printed_command_previews_the_page() -> Result<()> {
    let Some(author) = Author::with_npm()? else {
        return Ok(());
    };
    author.copy(&fixture("reference/dynamic"))?;
    let mut export = author.programs.fieldmark();
    export.current_dir(&author.folder).args(["--home", "data"]);
    export.args([
        "model",
        "export",
        "./model",
        "--for",
        "web",
        "my site",
        "--no-test",
    ]);
    let printed = answer(&author.programs, export, COMMAND_MAX)?.success()?.stdout;
    let line = printed.lines().find(|line| line.contains("http.server"));
    // A free port instead of 8000.
    let line = format!("exec {} 0 > log", line.context("no command was printed")?);
    let mut shell = author.programs.leashed(Path::new("/bin/sh"));
    shell.args(["-c", &line]).current_dir(&author.folder);
    let mut server = shell.env("PYTHONUNBUFFERED", "1").spawn()?;
    let page = fieldmark_tests::until("the server to start", Duration::from_secs(60), || {
        let log = fs::read_to_string(author.path("log")).unwrap_or_default();
        let url = log.split(['(', ')']).nth(1).filter(|_| log.ends_with('\n'));
        let get = |url| {
            Ok(ureq::get(url)
                .config()
                .proxy(None)
                .build()
                .call()?
                .body_mut()
                .read_to_string()?)
        };
        url.map(get).transpose()
    });
    server.kill()?;
    server.wait()?;
    assert_eq!(page?, fs::read_to_string(author.path("my site/index.html"))?);
    Ok(())
}
