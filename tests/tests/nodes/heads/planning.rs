//! `campaign plan` without a node: forecasts, the size limit, and backbones of the runtime `transformers`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{CommandOutput, Programs, answer, tiny_models, with_transformers};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{PROJECT, classes, number};
use crate::modes::{at, mentions};

/// Importing PyTorch takes long on a busy machine.
const COMMAND_MAX: Duration = Duration::from_secs(300);

/// The mean absolute error of predicting the mean rent.
const CONSTANT_ERROR: f64 = 1.67;

/// An author's working directory, with a link `fixtures`.
struct Author {
    programs: Programs,
    folder: TempDir,
}

impl Author {
    fn new(programs: Programs) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        symlink(
            format!("{PROJECT}/tests/fixtures"),
            folder.path().join("fixtures"),
        )?;
        Ok(Self { programs, folder })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn run(&self, line: &str) -> Result<CommandOutput> {
        let mut command = self.programs.fieldmark();
        command.args(line.split_whitespace()).arg("--json");
        command.env("FIELDMARK_DATA", self.path("data"));
        command.env("XDG_CACHE_HOME", self.path("cache"));
        command.current_dir(&self.folder);
        answer(&self.programs, command, COMMAND_MAX)
    }

    fn ask(&self, line: &str) -> Result<Value> {
        self.run(line)?.success()?.json()
    }
}

#[test]
fn labelled_rows_give_a_forecast_for_each_epsilon() -> Result<()> {
    let author = Author::new(Programs::beside_this_test()?)?;
    let data = "--dataset fixtures/compress/rents/data.csv --target value";
    let plan = author.ask(&format!(
        "campaign plan fixtures/compress/rents/model.onnx {data} --companies 3 --records 200 --epsilon 8,2 --out rents.toml"
    ))?;
    ensure!(at(&plan, "/metric")? == "mean_absolute_error", "{plan}");
    ensure!(
        at(&plan, "/to_fill_in")? == &json!(["committee", "eligible"]),
        "{plan}"
    );
    for (index, epsilon) in [2.0, 8.0].into_iter().enumerate() {
        let row = at(&plan, &format!("/plans/{index}"))?;
        ensure!(at(row, "/epsilon")? == epsilon, "{plan}");
        let error = |name: &str| number(row, &format!("/forecast/{name}"));
        for name in ["own/base", "own/alone", "own/refitted", "all/joint"] {
            ensure!((0.0..CONSTANT_ERROR).contains(&error(name)?), "{name}: {row}");
        }
        ensure!(error("hostile")? >= error("all/joint")?, "{row}");
    }
    let predicted = author.ask("run ./rents")?;
    ensure!(at(&predicted, "/outputs/0/name")? == "value", "{predicted}");
    Ok(())
}

#[test]
fn a_rare_class_is_forecast_and_compared_by_auroc() -> Result<()> {
    let author = Author::new(Programs::beside_this_test()?)?;
    let table = fs::read_to_string(author.path("fixtures/compress/rents/data.csv"))?;
    let relabel = |(row, (features, _)): (usize, (&str, &str))| match row {
        0 => format!("{features},label\n"),
        _ if row.is_multiple_of(30) => format!("{features},fraud\n"),
        _ => format!("{features},genuine\n"),
    };
    let rows = table.lines().filter_map(|line| line.rsplit_once(','));
    fs::write(
        author.path("rare.csv"),
        rows.enumerate().map(relabel).collect::<String>(),
    )?;
    let line = "campaign plan fixtures/compress/rents/model.onnx --dataset rare.csv --companies 3 --records 200 --epsilon 4";
    let plan = author.ask(&format!("{line} --out rare.toml"))?;
    let file = fs::read_to_string(author.path("rare.toml"))?;
    ensure!(
        file.contains("metric = \"auroc\"\npositive = \"fraud\""),
        "{file}"
    );
    // The labels are unrelated to the features.
    let end = |end: &str| number(&plan, &format!("/plans/0/forecast/{end}/joint"));
    ensure!(
        at(&plan, "/metric")? == "auroc" && (end("low")?..end("high")?).contains(&0.5),
        "{plan}"
    );
    let stated = author.ask(&format!("{line} --metric accuracy"))?;
    ensure!(at(&stated, "/metric")? == "accuracy", "{stated}");
    Ok(())
}

#[test]
fn a_head_that_is_too_large_is_refused_before_its_model_is_looked_up() -> Result<()> {
    let author = Author::new(Programs::beside_this_test()?)?;
    let refused = author.run(&format!(
        "campaign plan ./missing --classes {} --dimension 200 --companies 5 --records 2000 --out large.toml",
        classes(77)
    ))?;
    ensure!(
        refused.code == Some(1) && !author.path("large.toml").exists(),
        "{refused:?}"
    );
    mentions(&refused, &["15477 parameters", "a dimension of at most 128"])
}

#[test]
#[ignore = "slow: downloads Python packages"]
fn heads_are_planned_on_a_text_embedding_and_on_an_image_classifiers_hidden_layer() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let author = Author::new(programs)?;
    tiny_models(&author.programs, &author.path("hub"), &["sentences", "image"])?;
    let size = "--companies 5 --records 2000 --epsilon 4";

    author.ask("import --from hub/sentences sentences")?;
    let line =
        format!("campaign plan ./sentences --classes good_film,bad_film,berlin {size} --out topics.toml");
    let plan = author.ask(&line)?;
    ensure!(
        at(&plan, "/rows")? == 0 && at(&plan, "/dimension")? == 6,
        "{plan}"
    );
    // The head is zero-shot, so a class name is predicted as its class.
    fs::write(
        author.path("texts.json"),
        json!({ "text": ["bad film"] }).to_string(),
    )?;
    let predicted = author.ask("run ./topics --input texts.json")?;
    ensure!(
        at(&predicted, "/predictions/0/label")? == "bad_film",
        "{predicted}"
    );

    let images = "--dataset fixtures/frameworks/resnet/data";
    for (name, option) in [("image", " --no-onnx"), ("graph", "")] {
        author.ask(&format!("import --from hub/image {name}{option}"))?;
        let plan = author.ask(&format!("campaign plan ./{name} {images} {size} --dimension 16"))?;
        // The hidden layer has 16 values, and the classifier's own output only 3.
        ensure!(at(&plan, "/dimension")? == 16, "{plan}");
        ensure!(at(&plan, "/classes")? == &json!(["cat", "dog", "fox"]), "{plan}");
    }
    Ok(())
}
