//! Labelled texts as the backbone's vectors, computed by `fieldmark run`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fieldmark_api::runs::Inferred;
use fieldmark_fl::head::{Example, Label};
use serde::Deserialize;
use serde_json::json;

/// Texts per command, which must answer within the time limit of one request.
const TEXTS_MAX: usize = 192;

/// A package that outputs one vector per text.
pub(crate) struct Backbone {
    /// The `fieldmark` binary.
    pub(crate) program: PathBuf,
    pub(crate) package: PathBuf,
}

pub(crate) struct Corpus {
    pub(crate) train: Vec<Example>,
    /// Empty without a test split.
    pub(crate) test: Vec<Example>,
    /// The vector of each class name.
    pub(crate) names: Vec<Vec<f32>>,
}

#[derive(Deserialize)]
struct Row {
    text: String,
    category: String,
}

impl Corpus {
    pub(crate) fn read(backbone: &Backbone, train: &Path, test: Option<&Path>) -> Result<Self> {
        let (train, test) = (rows(train)?, test.map(rows).transpose()?.unwrap_or_default());
        let classes: BTreeSet<&str> = train.iter().map(|row| row.category.as_str()).collect();
        let examples = |rows: &[Row]| -> Result<Vec<Example>> {
            let texts: Vec<String> = rows.iter().map(|row| row.text.clone()).collect();
            let example = |(row, vector): (&Row, Vec<f32>)| -> Result<Example> {
                let class = classes.iter().position(|class| *class == row.category);
                let class =
                    class.with_context(|| format!("no training row has the class '{}'", row.category))?;
                Ok(Example {
                    views: vec![vector],
                    label: Some(Label::Class(class)),
                })
            };
            rows.iter().zip(backbone.vectors(&texts)?).map(example).collect()
        };
        let names: Vec<String> = classes.iter().map(|name| name.replace(['_', '-'], " ")).collect();
        Ok(Self {
            test: examples(&test)?,
            train: examples(&train)?,
            names: backbone.vectors(&names)?,
        })
    }
}

fn rows(path: &Path) -> Result<Vec<Row>> {
    let read = || -> csv::Result<Vec<Row>> { csv::Reader::from_path(path)?.deserialize().collect() };
    read().with_context(|| format!("cannot read {}", path.display()))
}

impl Backbone {
    /// Runs texts of similar length together, since each is padded to the longest of its request.
    fn vectors(&self, texts: &[String]) -> Result<Vec<Vec<f32>>> {
        let mut sorted: Vec<(usize, &String)> = texts.iter().enumerate().collect();
        sorted.sort_by_key(|(_, text)| text.len());
        let (rows, texts): (Vec<usize>, Vec<&String>) = sorted.into_iter().unzip();
        let by_row: BTreeMap<usize, Vec<f32>> = rows.into_iter().zip(self.run(&texts)?).collect();
        Ok(by_row.into_values().collect())
    }

    fn run(&self, texts: &[&String]) -> Result<Vec<Vec<f32>>> {
        let scratch = tempfile::tempdir()?;
        let (input, mut vectors) = (scratch.path().join("texts.json"), Vec::new());
        for texts in texts.chunks(TEXTS_MAX) {
            fs::write(&input, json!({ "text": texts }).to_string())?;
            let mut command = Command::new(&self.program);
            command.arg("run").arg(&self.package).arg("--input").arg(&input);
            command
                .arg("--json")
                .env("FIELDMARK_DATA", scratch.path().join("data"));
            let done = command.output()?;
            ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
            let inferred: Inferred = serde_json::from_slice(&done.stdout)?;
            let mut outputs = inferred.outputs.into_iter();
            let output = outputs.find(|output| output.shape.len() == 2);
            let values = output
                .context("the model does not output one vector per text")?
                .data;
            let values: Vec<f32> = serde_json::from_value(values.into())?;
            vectors.extend(values.chunks(values.len() / texts.len()).map(<[f32]>::to_vec));
        }
        Ok(vectors)
    }
}
