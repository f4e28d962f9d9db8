//! Hugging Face models with safetensors, from a directory to private tasks. The models are tiny and random.
//!
//! What this guards: outputs that differ from transformers' own pipelines; a private task that needs trust in the author,
//! fails in a fork, or differs from `evaluate`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{
    COMPANIES, Consortium, Programs, prepared, tiny_models, transformers_script, until, with_transformers,
};
use serde_json::{Value, json};

use crate::modes::relay::joined;
use crate::modes::{at, evaluated};

const IMAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/web/pictures");
const RECORDS: usize = 6;
const SCORED_MAX: Duration = Duration::from_secs(600);

#[test]
#[ignore = "slow: downloads Python packages"]
fn every_task_gives_the_outputs_of_its_pipeline() -> Result<()> {
    let programs = with_transformers(&Programs::beside_this_test()?);
    programs.map_or(Ok(()), |programs| {
        transformers_script(&programs, "compare/hub.py", &["--tiny"])?;
        transformers_script(&programs, "transformers/adapter.py", &[])
    })
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn the_oldest_supported_version_runs_every_task_and_merges_an_adapter() -> Result<()> {
    let [Some(oldest), Some(others)] =
        ["FIELDMARK_OLDEST_TRANSFORMERS", "FIELDMARK_TRANSFORMERS"].map(prepared)
    else {
        return Ok(());
    };
    let programs =
        Programs::beside_this_test()?.with_env("PYTHONPATH", std::env::join_paths([oldest, others])?);
    transformers_script(&programs, "transformers/adapter.py", &[])?;
    transformers_script(
        &programs,
        "compare/hub.py",
        &["--tiny", "pairs", "timm", "detection", "speech"],
    )?;
    transformers_script(&programs, "transformers/lora.py", &[])
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn an_export_reads_texts_as_its_original_or_is_refused() -> Result<()> {
    let programs = with_transformers(&Programs::beside_this_test()?);
    programs.map_or(Ok(()), |programs| {
        transformers_script(&programs, "transformers/export.py", &[])
    })
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn common_architectures_get_a_checked_graph() -> Result<()> {
    let programs = with_transformers(&Programs::beside_this_test()?);
    programs.map_or(Ok(()), |programs| {
        transformers_script(&programs, "transformers/architectures.py", &[])
    })
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_pulled_text_classifier_is_scored_in_both_modes_without_trust_in_its_author() -> Result<()> {
    scored_privately("text", "text_bytes_max = 256", |path| {
        let mut table = String::from("id,text,label\n");
        for number in 0..RECORDS {
            let (word, label) = if number % 3 == 0 {
                ("bad", "negative")
            } else {
                ("good", "positive")
            };
            writeln!(
                table,
                "r{number},the film {number} was {word} and not a bore,{label}"
            )?;
        }
        fs::write(path.join("reviews.csv"), table)?;
        Ok("reviews.csv")
    })
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn a_pulled_image_classifier_gets_private_images_of_any_size() -> Result<()> {
    scored_privately("image", "", write_photos)
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn exported_models_are_checked_graphs_with_the_scores_of_their_originals() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let network = Consortium::with_programs(&programs, &COMPANIES)?;
    let [company, _] = COMPANIES;
    tiny_models(&programs, &network.path("hub"), &["text", "image", "sentences"])?;
    let kept = network
        .ask(company, "import --from hub/sentences kept")?
        .to_string();
    ensure!(
        kept.contains("not exported to ONNX: it has its own prompts")
            && kept.contains("process for each record"),
        "{kept}"
    );

    // The labels are the original's predictions, so that any other prediction lowers the score.
    write_reviews(&network, |number| number % 2 == 0)?;
    let correct = evaluated(&network, company, "./hub/text", "reviews.csv")?;
    write_reviews(&network, |number| {
        correct.get(&format!("\"r{number}\"")) == Some(&(number % 2 == 0))
    })?;
    let results = scored_as_graph(&network, "text", "reviews.csv")?;
    ensure!(results.values().all(|is_correct| *is_correct), "{results:?}");

    let photos = write_photos(&network.path(""))?;
    ensure!(
        scored_as_graph(&network, "image", photos)? == evaluated(&network, company, "./hub/image", photos)?
    );
    // The input of the runtime `transformers`.
    fs::write(
        network.path("raw.json"),
        r#"{"image": [[[[255, 0, 0], [0, 9, 200]]]]}"#,
    )?;
    network
        .ask(company, "run ./packages/image --input raw.json")
        .map(drop)
}

/// Publishes a model with default options, and compares its isolated score with the results of `evaluate`, which it returns.
fn scored_as_graph(network: &Consortium, model: &str, dataset: &str) -> Result<BTreeMap<String, bool>> {
    let [first, _] = COMPANIES;
    network.publish(model, &network.path("hub").join(model))?;
    let results = evaluated(network, first, model, dataset)?;
    let records = results.len();
    network.create(
        model,
        &format!("models = ['{model}']\nrecords_max = {records}\nwindow_seconds = 900"),
    )?;
    let join = format!("challenge join {model} --dataset {dataset}");
    let preview = network.ask(first, &format!("{join} --dry-run"))?;
    ensure!(at(&preview, "/run_time/models/0/stateless")? == true, "{preview}");
    for company in COMPANIES {
        network.ask(company, &join)?;
    }
    for company in COMPANIES {
        let shown = until("the isolated reports", SCORED_MAX, || {
            let shown = network.ask(company, &format!("challenge show {model}"))?;
            let is_over = at(&shown, "/phase")? != "open" || at(&shown, "/contribution/state")? == "failed";
            Ok(is_over.then_some(shown))
        })?;
        ensure!(
            at(&shown, "/contribution/counts/models/0/failed")? == 0,
            "{shown}"
        );
    }
    // The noise would hide the score of fewer records.
    if records <= RECORDS {
        return Ok(results);
    }
    let board = network.board(model)?;
    let number = |key: &str| {
        at(&board, &format!("/models/0/{key}"))?
            .as_f64()
            .context("not a number")
    };
    let local = results.values().filter(|is_correct| **is_correct).count() as f64 / records as f64;
    let score = number("score")?;
    // About six standard deviations of the noise.
    let noise = 3.0 * (number("noise_hi")? - score).max(score - number("noise_lo")?);
    ensure!((score - local).abs() <= noise, "evaluate has {local}: {board}");
    Ok(results)
}

/// Texts of several size classes, for which the model predicts both labels.
fn write_reviews(network: &Consortium, is_positive: impl Fn(usize) -> bool) -> Result<()> {
    let mut table = String::from("id,text,label\n");
    for number in 0..400 {
        let label = if is_positive(number) {
            "positive"
        } else {
            "negative"
        };
        writeln!(table, "r{number},{number}{},{label}", " bad".repeat(number % 17))?;
    }
    Ok(fs::write(network.path("reviews.csv"), table)?)
}

fn write_photos(path: &Path) -> Result<&'static str> {
    let images = [
        "grey.jpg",
        "lossy.webp",
        "palette.png",
        "pixel.png",
        "plain.bmp",
        "strip.png",
    ];
    for (image, label) in images.iter().zip(["cat", "dog"].iter().cycle()) {
        let class = path.join("photos").join(label);
        fs::create_dir_all(&class)?;
        fs::copy(Path::new(IMAGES).join(image), class.join(image))?;
    }
    Ok("photos")
}

/// Publishes a model of `tiny_hub.py`, and has one company score it in each mode on the dataset that `write` creates.
fn scored_privately(model: &str, keys: &str, write: fn(&Path) -> Result<&'static str>) -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let (network, [isolated, trusted]) = (Consortium::with_programs(&programs, &COMPANIES)?, COMPANIES);
    let hub = network.path("hub");
    tiny_models(&programs, &hub, &[model])?;
    network.ask(
        trusted,
        &format!("import --from hub/{model} packages/tiny --license apache-2.0 --no-onnx"),
    )?;
    network.publish_package("tiny")?;
    let keys = format!("models = ['tiny']\nrecords_max = {RECORDS}\nwindow_seconds = 900\n{keys}");
    network.create("reviews", &keys)?;

    let dataset = write(&network.path(""))?;
    let join = format!("challenge join reviews --dataset {dataset}");
    let (sums, _) = joined(&network, trusted, &format!("{join} --trust-models"))?;
    let results = evaluated(&network, trusted, "tiny", dataset)?;
    let correct = results.values().filter(|is_correct| **is_correct).count();
    ensure!(
        correct > 0 && sums.values.starts_with(&[RECORDS as u64, correct as u64]),
        "evaluate has {results:?}, the report {sums:?}"
    );
    network.ask(isolated, &join)?;
    let counts =
        json!({ "records": RECORDS, "truncated": 0, "models": [{ "model": "tiny@1.0.0", "failed": 0 }] });
    for (company, mode) in [(isolated, "isolated"), (trusted, "trusted")] {
        let own = until("the records to be scored", SCORED_MAX, || {
            let own = at(&network.ask(company, "challenge show reviews")?, "/contribution")?.clone();
            let is_scored = own.get("counts").is_some_and(Value::is_object);
            Ok((is_scored || at(&own, "/state")? == "failed").then_some(own))
        })?;
        ensure!(
            at(&own, "/mode")? == mode && at(&own, "/counts")? == &counts,
            "{own}"
        );
    }
    let board = network.board("reviews").context("no leaderboard")?;
    ensure!(at(&board, "/contributors")? == 2, "{board}");
    Ok(())
}
