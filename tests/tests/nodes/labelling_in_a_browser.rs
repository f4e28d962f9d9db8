//! The labelling page in a real browser: served predictions get their truth by a click.
//!
//! What this guards: a token that reaches a server's log; a page whose own script its policy keeps out; a
//! truth that is told and not kept, or that counts although its order was chosen by the model's certainty; an
//! explanation that is asked for unbidden, or whose questions count as served.
//!
//! Where Chromium is not installed this says so and ends: see `fieldmark_tests::Browser`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Browser, Digits, Nodes, Page, Participant, People, Programs, packages, user_cache};
use serde_json::Value;

const COMPANY: &str = "atlas";
const MODEL: &str = "digits-logistic";

#[test]
#[ignore = "slow: a browser"]
fn a_person_labels_what_was_served() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let folder = tempfile::tempdir()?;
    let people = People::init(&programs, &folder.path().join("data"), &[(COMPANY, &["company"])])?;
    let nodes = Nodes::start(&people, folder.path())?;
    let atlas = people.named(COMPANY)?;
    let package = publish(atlas, folder.path())?;

    let sample = package.join("sample.json");
    let serve = || atlas.ask(&["infer", MODEL, "--input", &sample.to_string_lossy()]);
    let first = serve()?;
    serve()?;
    serve()?;
    let id = first["request_ids"][0]
        .as_str()
        .context("an answer names its prediction")?;
    atlas.ask(&["feedback", "label", id, "3"])?;
    ensure!(labelled(atlas)? == (1, 3), "one of three has its truth");

    if let Some(mut browser) = Browser::launch(&programs)? {
        let url = atlas.ask(&["label"])?["url"]
            .as_str()
            .context("label prints an address")?
            .to_owned();
        let mut page = browser.open(&url)?;
        page.resize(390, 900)?;
        page.wait_for("#labels button[data-label='7']")?;
        ensure!(
            !page.address()?.contains("token"),
            "the token leaves the address bar"
        );
        let over = page.overflow()?;
        ensure!(over <= 0, "the page is {over} px wider than a telephone");
        let shown = page.eval("document.getElementById('picture').hidden")?;
        ensure!(shown == Value::Bool(false), "an image is drawn");
        explanation_is_shown_on_demand(&mut page, atlas)?;
        page.click("#labels button[data-label='7']")?;
        page.wait_until("the second truth is kept", |_| Ok(labelled(atlas)? == (2, 3)))?;
        // The third in the other order: kept for its owner, and never reported.
        page.click("#order-uncertain")?;
        page.wait_for_text("#why", "never reported")?;
        page.click("#labels button[data-label='7']")?;
        page.wait_for_text("#message", "No predictions to label")?;
        ensure!(labelled(atlas)? == (2, 3), "a label of that order does not count");
    }
    nodes.stop()
}

#[test]
#[ignore = "slow: a browser"]
fn words_and_columns_are_explained_as_one_prediction_follows_the_other() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(mut browser) = Browser::launch(&programs)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let people = People::init(&programs, &folder.path().join("data"), &[(COMPANY, &["company"])])?;
    let nodes = Nodes::start(&people, folder.path())?;
    let atlas = people.named(COMPANY)?;
    let fixture = |name: &str| format!("{}/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
    let here = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    atlas.ask(&[
        "import",
        &here("sentiment"),
        "--from",
        &fixture("exports/sentiment"),
    ])?;
    let (model, columns) = (fixture("explain/loans.onnx"), fixture("explain/loans.csv"));
    atlas.ask(&[
        "import",
        &here("loans"),
        "--from",
        &model,
        "--columns-of",
        &columns,
    ])?;
    for name in ["sentiment", "loans"] {
        atlas.ask(&["publish", &here(name)])?;
    }
    atlas.ask(&["infer", "sentiment", "a <b>good</b> soup"])?;
    let rows: Vec<[i32; 6]> = (0..8).map(|at| [at - 4, at - 3, 1, at % 3, 0, 0]).collect();
    fs::write(here("rows.json"), serde_json::json!({ "X": rows }).to_string())?;
    atlas.ask(&["infer", "loans", "--input", &here("rows.json")])?;

    let address = atlas.ask(&["label"])?;
    let mut page = browser.open(
        address
            .get("url")
            .and_then(Value::as_str)
            .context("label prints an address")?,
    )?;
    page.wait_for("#labels button[data-label='POSITIVE']")?;
    page.click("#because summary")?;
    page.wait_for_text("#explanation .words .for-4", "good")?;
    ensure!(
        page.text("#explanation .words")? == "a <b>good</b> soup",
        "a text stays a text"
    );
    page.click("#labels button[data-label='POSITIVE']")?;
    page.wait_for_text("#explanation", "for the mean of 7 background records")?;
    ensure!(
        page.text("#explanation .amounts")?.contains("age = 1"),
        "columns have their names"
    );
    ensure!(page.texts("#columns th")?.contains(&"age".to_owned()));
    ensure!(page.texts("#columns td")?.len() == 6);
    nodes.stop()
}

/// Publishes the model with a reference, so that drift is watched.
fn publish(author: &Participant, folder: &Path) -> Result<PathBuf> {
    let cache = user_cache()?;
    let digits = cache.join("data/digits.csv.gz");
    let made = packages(author.programs(), &cache, &digits, "0..560")?;
    let (package, data) = (folder.join("logistic"), folder.join("author.csv"));
    fs::create_dir(&package)?;
    for file in fs::read_dir(made.of("logistic"))? {
        let file = file?;
        fs::copy(file.path(), package.join(file.file_name()))?;
    }
    for hand in Digits::read(&digits)?.deal(0..560, 1, 560, 7)? {
        hand.write(&data)?;
    }
    let named = package.to_string_lossy();
    // The test needs one of 14 features to survive the noise, which fails with probability below 1e-9.
    author.ask(&["reference", &named, "--from", &data.to_string_lossy()])?;
    author.ask(&["publish", &named])?;
    Ok(package)
}

fn explanation_is_shown_on_demand(page: &mut Page<'_>, company: &Participant) -> Result<()> {
    let asked = "performance.getEntriesByType('resource').filter((entry) => entry.name.endsWith('/explanation')).length";
    ensure!(page.eval(asked)? == 0, "nothing is explained while it is folded");
    let seen = || -> Result<[Option<Value>; 2]> {
        let (feedback, status) = (company.ask(&["feedback", "show"])?, company.ask(&["status"])?);
        Ok([
            feedback.get("tallies").cloned(),
            status.pointer("/drift/0/features/0/records").cloned(),
        ])
    };
    let before = seen()?;
    ensure!(before.iter().all(Option::is_some), "{before:?}");
    page.click("#because summary")?;
    page.wait_for("#explanation .region.for-4")?;
    ensure!(
        page.count("#explanation .region")? == 64,
        "each pixel has its value"
    );
    let answer = page.text("#answer")?;
    page.wait_for_text("#explanation", &format!("the probability of “{answer}”"))?;
    ensure!(page.overflow()? <= 0, "the explanation is wider than a telephone");
    ensure!(seen()? == before, "its questions are neither served nor drift");
    Ok(())
}

/// Labelled and counted predictions.
fn labelled(company: &Participant) -> Result<(u64, u64)> {
    let shown = company.ask(&["feedback", "show"])?;
    let number = |name: &str| {
        let found = shown
            .pointer(&format!("/tallies/0/{name}"))
            .and_then(Value::as_u64);
        found.with_context(|| format!("no {name} in {shown}"))
    };
    Ok((number("labelled")?, number("counted")?))
}
