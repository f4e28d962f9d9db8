//! The first command: models' files as they were exported beside a table as it was saved, in an empty home.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::Programs;
use serde_json::Value;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fixtures/frameworks")
        .join(name)
}

/// The rows of a fixture's table without their ids.
fn rows(name: &str) -> Result<Vec<String>> {
    let text = fs::read_to_string(fixture(name).join("data.csv"))?;
    let rows = text
        .lines()
        .map(|row| row.split_once(',').map(|(_, rest)| rest.to_owned()));
    rows.collect::<Option<_>>().context("every row has an id")
}

/// What `evaluate` says where there is neither a data folder nor a node.
fn evaluate(home: &Path, words: &[&str]) -> Result<Value> {
    let done = Programs::beside_this_test()?
        .fieldmark()
        .env("FIELDMARK_DATA", home.join("none"))
        .env("HOME", home)
        .env("XDG_CACHE_HOME", home.join("cache"))
        .args(["--json", "evaluate"])
        .args(words)
        .output()?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    ensure!(!home.join("none").exists(), "a data folder was made");
    Ok(serde_json::from_slice(&done.stdout)?)
}

#[test]
fn a_file_is_scored_without_ids_a_node_or_a_column_called_label() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (model, data) = (
        fixture("pipeline").join("model.onnx"),
        folder.path().join("staff.csv"),
    );
    fs::write(
        &data,
        rows("pipeline")?.join("\n").replacen("label", "outcome", 1),
    )?;
    let (model, data) = (model.to_string_lossy(), data.to_string_lossy());
    let found = evaluate(folder.path(), &[&model, &model, "--dataset", &data])?;
    assert_eq!(found["label"], "outcome");
    let overall = &found["models"][0]["overall"];
    assert_eq!(
        (&overall["value"], &overall["metric"]),
        (&1.0.into(), &"accuracy".into()),
        "{found}"
    );
    // The same model twice never disagrees, which leaves a width all the same.
    let pair = &found["comparisons"][0];
    let (low, high) = (pair["lo"].as_f64(), pair["hi"].as_f64());
    assert!(
        low < Some(-0.001) && high > Some(0.001) && pair["records_needed"].is_null(),
        "{pair}"
    );
    assert_eq!(found["models"][1]["ranks"], serde_json::json!([1, 2]));
    Ok(())
}

#[test]
fn a_person_with_many_rows_widens_the_interval_and_counts_once() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (model, data) = (
        fixture("pipeline").join("model.onnx"),
        folder.path().join("staff.csv"),
    );
    // The model predicts every label of the fixture. Person 0 has every third row, each with the wrong label; 20 others have 4 rows.
    let mut lines = Vec::new();
    for (at, row) in rows("pipeline")?.into_iter().enumerate() {
        lines.push(match at {
            0 => format!("employee,{row}"),
            _ if at % 3 != 0 => format!("{},{row}", 1 + at % 20),
            _ if row.contains("leaves") => format!("0,{}", row.replace("leaves", "stays")),
            _ => format!("0,{}", row.replace("stays", "leaves")),
        });
    }
    fs::write(&data, lines.join("\n"))?;
    let (model, data) = (model.to_string_lossy(), data.to_string_lossy());
    let found = evaluate(
        folder.path(),
        &[&model, "--dataset", &data, "--person", "employee"],
    )?;
    assert_eq!(
        (&found["records"], &found["persons"]),
        (&120.into(), &21.into()),
        "{found}"
    );
    // There are 120² / (40² + 20 · 4²) = 7.5 effective persons, and Student's quantile for 6.5 degrees of freedom is 2.402.
    // The variance is (1/3)² + 20 (1/87)² + 3 (2/9) / 7.5² = 0.1256, so Wilson's interval is that of (2/9) / 0.1256 = 1.769 rows.
    for (score, field, expected) in [
        ("overall", "value", 2.0 / 3.0),
        ("overall", "lo", 0.1074),
        ("per_person", "value", 20.0 / 21.0),
    ] {
        let value = found["models"][0][score][field].as_f64().context("a number")?;
        assert!((value - expected).abs() < 1e-3, "{score}.{field}: {found}");
    }
    Ok(())
}

#[test]
fn a_model_of_texts_reads_the_texts_whatever_stands_beside_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("reviews.csv");
    let rated = rows("texts")?.into_iter().enumerate().map(|(at, row)| match at {
        0 => "rating,label,review".to_owned(),
        at => format!("{},{row}", at % 5 + 1),
    });
    fs::write(&data, rated.collect::<Vec<_>>().join("\n"))?;
    let model = fixture("texts");
    let found = evaluate(
        folder.path(),
        &[&model.to_string_lossy(), "--dataset", &data.to_string_lossy()],
    )?;
    assert_eq!(found["models"][0]["overall"]["value"], 1.0, "{found}");
    Ok(())
}

#[test]
fn numbers_are_expected_where_models_predict_numbers() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("times.csv");
    fs::write(&data, rows("regression")?.join("\n"))?;
    let model = fixture("regression").join("model.onnx");
    let found = evaluate(
        folder.path(),
        &[&model.to_string_lossy(), "--dataset", &data.to_string_lossy()],
    )?;
    let overall = &found["models"][0]["overall"];
    assert_eq!(overall["metric"], "r2", "{found}");
    assert!(overall["value"].as_f64() > Some(0.999_999), "{found}");
    Ok(())
}

/// A download of a model that adds up a text's words, with another `config.json`: good is (-2, 2), bad is (2, -2).
fn of_words(folder: &Path, config: &str) -> Result<String> {
    let download = folder.join("words");
    fs::create_dir(&download)?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/exports/sentiment");
    for file in ["model.onnx", "tokenizer.json"] {
        fs::copy(source.join(file), download.join(file))?;
    }
    fs::write(download.join("config.json"), config)?;
    Ok(download.to_string_lossy().into_owned())
}

#[test]
fn a_model_that_compares_two_texts_reads_both() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let model = of_words(
        folder.path(),
        r#"{"architectures": ["BertForSequenceClassification"], "id2label": {"0": "contradiction", "1": "entailment"}}"#,
    )?;
    let data = folder.path().join("pairs.csv");
    fs::write(
        &data,
        "premise,hypothesis,label\nbad,good good,entailment\ngood,bad bad,contradiction\ngood,soup,entailment\n",
    )?;
    let found = evaluate(folder.path(), &[&model, "--dataset", &data.to_string_lossy()])?;
    assert_eq!(found["models"][0]["overall"]["value"], 1.0, "{found}");
    Ok(())
}

#[test]
fn several_labels_may_hold_at_once_or_none() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let model = of_words(
        folder.path(),
        r#"{"problem_type": "multi_label_classification", "id2label": {"0": "sad", "1": "happy"}}"#,
    )?;
    let data = folder.path().join("moods.csv");
    fs::write(
        &data,
        "text,happy,sad\na good evening with friends,1,0\na bad evening without any,0,1\nan evening like all the others,1,1\n\
         a good and good evening,0,0\n",
    )?;
    let found = evaluate(folder.path(), &[&model, "--dataset", &data.to_string_lossy()])?;
    assert_eq!(found["models"][0]["overall"]["value"], 0.75, "{found}");
    assert_eq!(
        found["classes"],
        serde_json::json!({ "happy": 1, "none": 1, "sad": 1, "sad, happy": 1 })
    );
    Ok(())
}

#[test]
fn options_that_do_not_apply_are_named_and_change_no_score() -> Result<()> {
    let home = tempfile::tempdir()?;
    let done = Programs::beside_this_test()?
        .fieldmark()
        .env("FIELDMARK_DATA", home.path().join("none"))
        .env("XDG_CACHE_HOME", home.path())
        .current_dir(fixture("pipeline"))
        .args("--json evaluate ./model.onnx --dataset data.csv --threads 1".split(' '))
        .args("--sheet one --size 8x8 --context 512 --repeat 2".split(' '))
        .output()?;
    let warnings = String::from_utf8(done.stderr)?;
    assert!(
        done.status.success() && warnings.lines().count() == 4,
        "{warnings}"
    );
    for option in ["--sheet", "--size", "--context", "--repeat"] {
        assert!(
            warnings.contains(&format!(r#"{{"warning":"{option} has no effect"#)),
            "{warnings}"
        );
    }
    let found: Value = serde_json::from_slice(&done.stdout)?;
    assert_eq!(found["models"][0]["overall"]["value"], 1.0);
    Ok(())
}

#[test]
fn a_piped_table_may_have_junk_unlabelled_rows_and_unknown_categories() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().join("export");
    let table = "sample_id,city,age,label,income,ticket\n1,Köln,66,leaves,52674.89,7\n2,Kiel,75,leaves,52610.24,PC 8\n\
                 3,KIEL,75,stays,52610.24,\n4,Kiel,30,,1000,9\n";
    let piped = |table: &str| -> Result<std::process::Output> {
        fs::write(&data, table)?;
        Ok(Programs::beside_this_test()?
            .fieldmark()
            .env("FIELDMARK_DATA", folder.path().join("none"))
            .env("XDG_CACHE_HOME", folder.path().join("cache"))
            .args(["--json", "evaluate", "--dataset", "-"])
            .arg(fixture("pipeline").join("model.onnx"))
            .stdin(fs::File::open(&data)?)
            .output()?)
    };
    // This model's encoder fails on an unknown category.
    let error = String::from_utf8(piped(table)?.stderr)?;
    assert!(error.contains("'city' for 1 of 3 records: 'KIEL' (1)"), "{error}");
    let done = piped(&table.replace("KIEL", "Kiel"))?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let found: Value = serde_json::from_slice(&done.stdout)?;
    assert_eq!(
        (&found["dataset"], &found["records"]),
        (&"stdin".into(), &3.into())
    );
    assert!(
        found["notes"].to_string().contains("left out 1 of 4 rows"),
        "{found}"
    );
    Ok(())
}
