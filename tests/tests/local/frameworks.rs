//! Models of other frameworks answer here as they do there, for every record, from their export to their score. The models
//! and the answers of their frameworks are in `tests/fixtures/frameworks`, with the script that made them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde::Deserialize;
use serde_json::Value;

/// How far probabilities may be from the framework's.
const TOLERANCE: f64 = 1e-4;
/// How far prepared pixels may be from those of their processor: a step of the 255 that a pixel has, by which Pillow and
/// torchvision differ.
const STEP: f64 = 0.02;
/// What `import` writes where nothing says what the classes are called.
const NO_LABELS: &str = "# labels = [\"no\", \"yes\"]";

fn fixtures(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fixtures/frameworks")
        .join(name)
}

/// A company that published a model as `import` describes it, and added its data.
struct Company {
    participant: Participant,
    _node: Node,
    folder: tempfile::TempDir,
}

impl Company {
    fn with(name: &str, data: &str, options: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let programs = Programs::beside_this_test()?;
        let participant = Participant::init(&programs, &folder.path().join("nodes"), "solo", &["company"])?;
        let (node, _) = Node::started(&participant, folder.path(), &NodeOptions::default())?;
        let (from, package) = (fixtures(name), folder.path().join(name));
        let exported = if from.join("config.json").is_file() {
            from.clone()
        } else {
            from.join("model.onnx")
        };
        // What is beside the model in the fixture is its data, and no part of the package.
        let download = folder.path().join("download");
        fs::create_dir(&download)?;
        for file in fs::read_dir(&from)? {
            let file = file?.path();
            let is_data = ["data.csv", "probabilities.json"]
                .iter()
                .any(|name| file.ends_with(name));
            if file.is_file() && !is_data {
                fs::copy(
                    &file,
                    download.join(file.file_name().context("a file has a name")?),
                )?;
            }
        }
        let exported = download.join(exported.strip_prefix(&from)?);
        participant.ask(&[
            "import",
            "--from",
            &exported.to_string_lossy(),
            &package.to_string_lossy(),
        ])?;
        let manifest = package.join("fieldmark.toml");
        let text = fs::read_to_string(&manifest)?;
        if name == "keras" {
            ensure!(text.contains(NO_LABELS), "{text}");
            fs::write(
                &manifest,
                text.replace(NO_LABELS, "labels = [\"0\", \"1\", \"2\"]"),
            )?;
        }
        participant.ask(&["publish", &package.to_string_lossy()])?;
        let data = from.join(data);
        let add = ["data", "add", &data.to_string_lossy(), "--name", name];
        participant.ask(&[&add, options].concat())?;
        Ok(Self {
            participant,
            _node: node,
            folder,
        })
    }

    /// The part of the records on which the model answers as its framework does.
    fn score(&self, name: &str) -> Result<f64> {
        let scores = self.participant.ask(&["evaluate", name, "--dataset", name])?;
        let score = scores.pointer("/models/0/score").and_then(Value::as_f64);
        score.with_context(|| format!("no score in {scores}"))
    }

    /// What the model says of a file.
    fn predictions(&self, name: &str, input: &Path) -> Result<Vec<Value>> {
        let answer = self
            .participant
            .ask(&["infer", name, "--input", &input.to_string_lossy()])?;
        let predictions = answer.get("predictions").and_then(Value::as_array);
        Ok(predictions
            .with_context(|| format!("no predictions in {answer}"))?
            .clone())
    }
}

/// The highest probability that the framework gives each record.
fn expected(name: &str) -> Result<BTreeMap<String, f64>> {
    let text = fs::read_to_string(fixtures(name).join("probabilities.json"))?;
    let all: BTreeMap<String, Vec<f64>> = serde_json::from_str(&text)?;
    let most = |row: Vec<f64>| row.into_iter().fold(0.0, f64::max);
    Ok(all.into_iter().map(|(record, row)| (record, most(row))).collect())
}

fn compare(record: &str, prediction: &Value, expected: f64) -> Result<()> {
    let found = prediction.get("probability").and_then(Value::as_f64);
    let found = found.with_context(|| format!("{record}: no probability in {prediction}"))?;
    ensure!(
        (found - expected).abs() < TOLERANCE,
        "{record}: {found}, its framework says {expected}"
    );
    Ok(())
}

fn rows_are_answered_as_by(name: &str, options: &[&str]) -> Result<()> {
    let company = Company::with(name, "data.csv", options)?;
    assert_eq!(company.score(name)?, 1.0, "{name}");
    let expected = expected(name)?;
    let predictions = company.predictions(name, &fixtures(name).join("data.csv"))?;
    assert_eq!(predictions.len(), expected.len());
    let mut pairs = expected.iter().zip(&predictions);
    pairs.try_for_each(|((record, expected), found)| compare(record, found, *expected))
}

fn pictures_are_answered_as_by(name: &str) -> Result<()> {
    let company = Company::with(name, "data", &[])?;
    assert_eq!(company.score(name)?, 1.0, "{name}");
    for (record, expected) in expected(name)? {
        let found = company.predictions(name, &fixtures(name).join("data").join(&record))?;
        let found = found.first().context("a picture has an answer")?;
        compare(&record, found, expected)?;
    }
    Ok(())
}

#[test]
fn a_pipeline_with_categories_gets_its_columns_by_name() -> Result<()> {
    rows_are_answered_as_by("pipeline", &["--slice", "rhine=city = 'Köln'"])
}

#[test]
fn boosted_trees_answer_as_lightgbm_does() -> Result<()> {
    rows_are_answered_as_by("boosted", &[])
}

#[test]
fn a_regression_keeps_its_double_precision() -> Result<()> {
    let company = Company::with("regression", "data.csv", &["--target", "value"])?;
    assert!((company.score("regression")? - 1.0).abs() < 1e-9, "R²");
    let data = fixtures("regression").join("data.csv");
    let predictions = company.predictions("regression", &data)?;
    let text = fs::read_to_string(&data)?;
    for (line, found) in text.lines().skip(1).zip(&predictions) {
        let expected: f64 = line.split(',').nth(1).context("a row has a label")?.parse()?;
        let found = found.get("value").and_then(Value::as_f64).context("a number")?;
        ensure!((found - expected).abs() < 1e-6, "{line}: {found}");
    }
    assert_eq!(predictions.len(), text.lines().count() - 1);
    Ok(())
}

#[test]
fn texts_become_the_tokens_that_their_model_learnt() -> Result<()> {
    let company = Company::with("texts", "data.csv", &[])?;
    assert_eq!(company.score("texts")?, 1.0);
    let lines = company.folder.path().join("lines.txt");
    let table = fs::read_to_string(fixtures("texts").join("data.csv"))?;
    let text = |line: &str| {
        line.splitn(3, ',')
            .nth(2)
            .map(|text| text.trim_matches('"').to_owned())
    };
    let texts: Vec<String> = table.lines().skip(1).filter_map(text).collect();
    fs::write(&lines, texts.join("\n"))?;
    let found = company.predictions("texts", &lines)?;
    let expected = expected("texts")?;
    assert_eq!(found.len(), expected.len());
    let mut pairs = expected.iter().zip(&found);
    pairs.try_for_each(|((record, expected), found)| compare(record, found, *expected))
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_resnet_sees_pictures_as_its_own_preprocessing_makes_them() -> Result<()> {
    pictures_are_answered_as_by("resnet")
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_keras_network_gets_channels_last_and_pixels_up_to_255() -> Result<()> {
    pictures_are_answered_as_by("keras")
}

/// What a processor of pictures writes beside a model, and some of the pixels that it makes of `photo.png`; none if `import`
/// has to say that it cannot prepare them so.
#[derive(Deserialize)]
struct Prepared {
    files: BTreeMap<String, Value>,
    pixels: Vec<f64>,
}

fn is_prepared_alike(participant: &Participant, fixtures: &Path, prepared: &Prepared) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [download, package] = ["download", "package"].map(|name| folder.path().join(name));
    fs::create_dir(&download)?;
    fs::copy(fixtures.join("model.onnx"), download.join("model.onnx"))?;
    for (name, content) in &prepared.files {
        fs::write(download.join(name), content.to_string())?;
    }
    let [download, package] = [download, package].map(|path| path.to_string_lossy().into_owned());
    let started = participant.ask(&["import", "--from", &download, &package])?;
    let open = started
        .get("to_fill_in")
        .context("what is open is told")?
        .to_string();
    let is_named = prepared.files.keys().any(|name| open.contains(name));
    ensure!(is_named == prepared.pixels.is_empty(), "{open}");
    if is_named {
        return Ok(());
    }
    let photo = fixtures.join("photo.png");
    let answer = participant.ask(&["run", &package, "--input", &photo.to_string_lossy()])?;
    let found: Vec<f64> = serde_json::from_value(
        answer
            .pointer("/outputs/0/data")
            .context("there is an output")?
            .clone(),
    )?;
    let near = |(found, right): (&f64, &f64)| (found - right).abs() < STEP;
    let alike = found.len() == prepared.pixels.len() && found.iter().zip(&prepared.pixels).all(near);
    ensure!(alike, "{found:?}\nand not {:?}", prepared.pixels);
    Ok(())
}

#[test]
#[ignore = "slow: many runs or records"]
fn pictures_are_prepared_as_by_the_processor_of_their_model() -> Result<()> {
    let home = tempfile::tempdir()?;
    let participant = Participant::init(&Programs::beside_this_test()?, home.path(), "solo", &[])?;
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/processors");
    let all = fs::read_to_string(fixtures.join("answers.json"))?;
    let all: BTreeMap<String, Prepared> = serde_json::from_str(&all)?;
    all.iter().try_for_each(|(name, prepared)| {
        is_prepared_alike(&participant, &fixtures, prepared).context(name.clone())
    })
}
