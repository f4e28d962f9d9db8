//! Models as frameworks export them, beside the tables of their fixtures.

use std::fs;
use std::path::{Path, PathBuf};

use fieldmark_fl::schema::{RecordOutcome, ViewOutcome};

use super::*;

fn fixture(name: &str) -> PathBuf {
    let frameworks = "../tests/fixtures/frameworks";
    Path::new(env!("CARGO_MANIFEST_DIR")).join(frameworks).join(name)
}

/// A challenge with these slices, the first one clean, and more in its file.
fn challenge(slices: &[&str], more: &str) -> ChallengeSpec {
    let clean = slices[0];
    let slices = slices
        .iter()
        .map(|slice| format!("[[slice]]\nname = \"{slice}\"\n"));
    let text = format!(
        "name = \"wards\"\nclean_slice = \"{clean}\"\nmodels = [\"theirs\"]\ncommittee = [\"x\", \"y\", \"z\"]\nepsilon = 2.0\n\
         delta = 1e-6\nrecords_max = 50\nwindow_seconds = 60\nmin_batch = 5\n{more}\n{}",
        slices.collect::<String>()
    );
    toml::from_str(&text).unwrap()
}

/// What a model answers to a file, in an empty home.
fn asked(model: &Path, data: &Path, column: Option<&str>, spec: &ChallengeSpec) -> anyhow::Result<Answers> {
    let home = tempfile::tempdir()?;
    let global = Global {
        home: Some(home.path().join("none")),
        json: false,
        progress: false,
        quiet: true,
    };
    let models = [model.to_string_lossy().into_owned()];
    answers(
        &global,
        &models,
        &data.to_string_lossy(),
        column,
        spec,
        &Output::new(false, true),
    )
}

/// What the only model made of each record in one slice.
fn views(answers: &Answers, slice: usize) -> Vec<ViewOutcome> {
    let view = |outcome: &RecordOutcome| outcome.details.as_ref().unwrap().views[0][slice].unwrap();
    answers.outcomes.iter().map(view).collect()
}

#[test]
fn every_record_is_answered_once_with_the_value_that_divides_it() {
    let (model, data) = (fixture("pipeline/model.onnx"), fixture("pipeline/data.csv"));
    let found = asked(&model, &data, Some("City"), &challenge(&["ward"], "")).unwrap();
    let rows = fs::read_to_string(&data).unwrap();
    let cities: Vec<&str> = rows
        .lines()
        .skip(1)
        .map(|row| row.split(',').nth(1).unwrap())
        .collect();
    assert_eq!(found.column.clone().unwrap(), cities);
    // The model was trained on these.
    assert_eq!(found.outcomes.len(), cities.len());
    assert!(
        views(&found, 0)
            .iter()
            .all(|view| view.correct && view.confidence > 0.5)
    );
}

#[test]
fn a_column_of_numbers_that_divides_is_not_given_to_the_model() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("lab.csv");
    let rows = fs::read_to_string(fixture("boosted/data.csv")).unwrap();
    let with_ward = rows.lines().enumerate().map(|(at, row)| match at {
        0 => format!("{row},ward\n"),
        at => format!("{row},{}\n", at % 3),
    });
    fs::write(&data, with_ward.collect::<String>()).unwrap();
    let (model, spec) = (fixture("boosted/model.onnx"), challenge(&["clean"], ""));
    let found = asked(&model, &data, Some("ward"), &spec).unwrap();
    assert_eq!(found.column.unwrap()[..4], ["1", "2", "0", "1"]);
    let by_label = asked(&model, &fixture("boosted/data.csv"), Some("label"), &spec).unwrap();
    assert_eq!(by_label.column.unwrap()[..2], ["1", "0"]);
    let plain = asked(&model, &fixture("boosted/data.csv"), None, &spec).unwrap();
    assert_eq!((found.outcomes, None), (plain.outcomes, plain.column));
    let unknown = asked(&model, &data, Some("wing"), &spec).unwrap_err().to_string();
    assert!(
        unknown.contains("no column 'wing'") && unknown.contains("ward"),
        "{unknown}"
    );
}

#[test]
fn numbers_are_measured_within_the_range_of_the_challenge() {
    let spec = challenge(
        &["clean"],
        "target_range = [0.0, 100.0]\nstatistics = [\"regression\"]",
    );
    let found = asked(
        &fixture("regression/model.onnx"),
        &fixture("regression/data.csv"),
        None,
        &spec,
    )
    .unwrap();
    assert_eq!(found.outcomes.len(), 40);
    assert!(
        views(&found, 0)
            .iter()
            .all(|view| view.error.abs() < 1e-3 && view.place > 0.0)
    );
}

#[test]
fn a_slice_that_texts_lack_is_made_by_the_corruption_of_its_name() {
    let spec = challenge(&["clean", "dropped-words"], "statistics = [\"log-loss\"]");
    let (model, data) = (fixture("texts"), fixture("texts/data.csv"));
    let found = asked(&model, &data, None, &spec).unwrap();
    let certain = |slice| views(&found, slice).iter().map(|view| view.log_loss).sum::<f64>();
    assert!(views(&found, 0).iter().all(|view| view.correct));
    assert!(certain(1) > certain(0), "{} {}", certain(1), certain(0));
    assert_eq!(found, asked(&model, &data, None, &spec).unwrap());
}

#[test]
fn a_slice_that_cannot_be_made_is_named_with_the_fix() {
    let refused = |slice| {
        let (model, data) = (fixture("boosted/model.onnx"), fixture("boosted/data.csv"));
        asked(&model, &data, None, &challenge(&["clean", slice], ""))
            .unwrap_err()
            .to_string()
    };
    let night = refused("night");
    assert!(
        night.contains("no slice 'night'") && night.contains("--slice night=CONDITION"),
        "{night}"
    );
    let blur = refused("blur");
    assert!(
        blur.contains("no slice 'blur'") && blur.contains("--severity-of blur=3"),
        "{blur}"
    );
}

#[test]
fn labels_that_no_contributor_could_have_are_refused() {
    let spec = challenge(
        &["clean"],
        "classes = [\"stays\", \"goes\"]\nstatistics = [\"confusion\"]",
    );
    let refused = asked(
        &fixture("pipeline/model.onnx"),
        &fixture("pipeline/data.csv"),
        None,
        &spec,
    );
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("the task's classes are"), "{refused}");
}
