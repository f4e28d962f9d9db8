//! `--for ort`: the file answers as the original does, and the README says how inputs are made.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::answer;
use serde_json::Value;

use super::{Author, COMMAND_MAX, TOLERANCE, named};

/// Has ONNX Runtime load `model.ort` and compare its outputs with those in the `model.json` beside it, which are Fieldmark's.
const SCRIPT: &str = "
    import { readFileSync as read } from 'node:fs';
    const [engine, runtime] = process.argv.slice(1);
    const files = { runtime: read(runtime), model: read('app/model.ort') };
    console.log(JSON.stringify(await (await import(engine)).load(JSON.parse(read('app/model.json')), files)));";

#[test]
#[ignore = "slow: a browser"]
fn the_mobile_format_answers_as_the_original() -> Result<()> {
    let Some(author) = Author::with_npm()? else {
        return Ok(());
    };
    author.import(
        "frameworks/resnet",
        &["model.onnx", "config.json", "preprocessor_config.json"],
    )?;
    author.ask(&["model", "export", "./model", "--for", "ort", "app"])?;
    ensure!(fs::read(author.path("app/model.ort"))?.get(4..8) == Some(b"ORTM".as_slice()));
    let operators = fs::read_to_string(author.path("app/required_operators.config"))?;
    ensure!(operators.contains("Conv"), "{operators}");
    let readme = fs::read_to_string(author.path("app/README.md"))?;
    for expected in [
        "onnxruntime-android:1.",
        "onnxruntime-objc",
        "Resize the shorter side",
        "− [0.485, 0.456, 0.406]",
    ] {
        ensure!(readme.contains(expected), "no '{expected}' in {readme}");
    }

    author.ask(&["model", "export", "./model", "--for", "web", "site", "--no-test"])?;
    fs::write(author.path("package.json"), r#"{ "type": "module" }"#)?;
    let mut node = author.programs.leashed("node".as_ref());
    node.current_dir(author.folder.path())
        .args(["--input-type=module", "--eval", SCRIPT]);
    node.arg(named(&author.path("site"), "page-", "")?.join("engine.js"));
    node.arg(named(&author.path("site"), "runtime-", ".wasm")?);
    let tried: Value = answer(&author.programs, node, COMMAND_MAX)?.success()?.json()?;
    ensure!(
        tried["difference"].as_f64().context("no difference")? < TOLERANCE,
        "{tried}"
    );
    Ok(())
}
