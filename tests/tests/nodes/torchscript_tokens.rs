//! TorchScript models that take tokens: imported with their tokenizer, run, scored in isolated mode, and trained.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Participant, Programs, until};
use serde_json::{Value, json};

use crate::modes::at;

/// Copies a module of `fixtures/tokens` into a new directory, beside its tokenizer and configuration.
fn download(folder: &Path, name: &str) -> Result<PathBuf> {
    let (fixtures, download) = (
        Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures"),
        folder.join(name),
    );
    fs::create_dir(&download)?;
    for file in ["config.json", "tokenizer.json", "tokenizer_config.json"] {
        fs::copy(fixtures.join("exports/sentiment").join(file), download.join(file))?;
    }
    fs::copy(
        fixtures.join(format!("tokens/{name}.pt")),
        download.join("model.pt"),
    )?;
    Ok(download.join("model.pt"))
}

/// Imports a module and runs it on texts; returns the manifest and the outputs.
fn imported_and_run(name: &str, texts: &[String]) -> Result<(String, Value)> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "ada",
        &["provider"],
    )?;
    let (package, input) = (folder.path().join("package"), folder.path().join("input.json"));
    let (from, into) = (download(folder.path(), name)?, package.to_string_lossy());
    user.ask(&[
        "import",
        "--from",
        &from.to_string_lossy(),
        &into,
        "--license",
        "mit",
    ])?;
    user.ask(&["check", &into])?;
    fs::write(&input, json!({ "text": texts }).to_string())?;
    let result = user.ask(&["run", &into, "--input", &input.to_string_lossy()])?;
    let manifest = fs::read_to_string(package.join("fieldmark.toml"))?;
    Ok((manifest, at(&result, "/outputs/0/data")?.clone()))
}

#[test]
#[ignore = "slow: starts many processes"]
fn texts_of_any_length_are_tokenized_truncated_and_run_in_batches() -> Result<()> {
    // More than one batch at the 64 tokens of `tokenizer_config.json`.
    let texts: Vec<String> = (1..=100)
        .map(|count| format!("soup{}", " Good".repeat(count)))
        .collect();
    let (manifest, outputs) = imported_and_run("free", &texts)?;
    let logits = |count: i32| [0.25 - 2.0 * f64::from(count), 2.0 * f64::from(count)];
    let expected: Vec<f64> = (1..=100).flat_map(|count| logits(count.min(63))).collect();
    assert_eq!(outputs, json!(expected));
    assert!(
        manifest.contains("NEGATIVE") && !manifest.contains("pad_to_max"),
        "{manifest}"
    );
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_module_with_a_fixed_length_gets_that_length() -> Result<()> {
    let (manifest, outputs) = imported_and_run("fixed", &["bad".to_owned(), "good ".repeat(9)])?;
    assert!(
        manifest.contains("length_max = 6\npad_to_max = true"),
        "{manifest}"
    );
    assert_eq!(outputs, json!([2.0, -2.0, -12.0, 12.0]));
    Ok(())
}

#[test]
fn a_module_whose_outputs_depend_on_padding_gets_one_text_at_a_time() -> Result<()> {
    let (manifest, outputs) = imported_and_run("unmasked", &["bad soup".to_owned()])?;
    assert!(manifest.contains("shape = [1]"), "{manifest}");
    assert_eq!(outputs, json!([2.25, -2.0]));
    Ok(())
}

#[test]
#[ignore = "slow: waits for nodes"]
fn private_texts_are_tokenized_in_forks_and_for_gradients() -> Result<()> {
    let network = Consortium::start()?;
    network.publish("mood", &download(&network.path(""), "free")?)?;
    let row = |at: usize| match at % 2 {
        0 => format!("r{at},evening number {at} was good in the end,POSITIVE\n"),
        _ => format!("r{at},evening number {at} was bad in the end,NEGATIVE\n"),
    };
    for (file, count) in [("talk.csv", 40), ("lab.csv", 150)] {
        let rows: String = (0..count).map(row).collect();
        fs::write(network.path(file), format!("id,text,label\n{rows}"))?;
    }
    let local = network.ask(OPERATOR, "evaluate packages/mood --dataset talk.csv")?;
    assert_eq!(at(&local, "/models/0/overall/value")?, 1.0, "{local}");

    network.create(
        "moods",
        "models = ['mood']\nrecords_max = 40\nwindow_seconds = 900",
    )?;
    let [company, _] = COMPANIES;
    let joined = network.ask(company, "challenge join moods --dataset talk.csv")?;
    assert_eq!(at(&joined, "/contribution/mode")?, "isolated", "{joined}");
    let own = until("the records to be scored", Duration::from_secs(120), || {
        let own = at(&network.ask(company, "challenge show moods")?, "/contribution")?.clone();
        Ok((own["counts"].is_object() || own["state"] == "failed").then_some(own))
    })?;
    let models = json!([{ "model": "mood@1.0.0", "failed": 0 }]);
    assert_eq!(
        own["counts"],
        json!({ "records": 40, "truncated": 0, "models": models }),
        "{own}"
    );

    let plan = "campaign plan packages/mood --dataset lab.csv --train head --companies 3 --records 10";
    network.ask(OPERATOR, plan).map(drop)
}
