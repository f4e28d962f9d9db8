//! Models, and datasets that differ in one record or one person.

use std::fs;
use std::path::Path;

use anyhow::Result;
use fieldmark_tests::OPERATOR;
use image::{Rgb, RgbImage};

use super::{Harness, PLANTED};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");
/// The records or persons of the smaller dataset. One more is above a `records_max` of this size, but has the same declared bound.
pub(super) const UNITS: usize = 101;
/// The rows of the further person.
const HEAVY_ROWS: usize = 6;
/// Their last one, which in a table has `>89` for a number.
pub(super) const MALFORMED_ROW: usize = 400 + HEAVY_ROWS - 1;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Table,
    Texts,
    Images,
    Entities,
    /// Queries with their own passages.
    Queries,
    /// Queries that search a public corpus.
    Corpus,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Unit {
    Record,
    Person,
}

impl Kind {
    const fn classes(self) -> [&'static str; 2] {
        match self {
            Self::Table => ["no", "yes"],
            Self::Texts | Self::Queries | Self::Corpus => ["billing", "refund"],
            Self::Images => ["day", "night"],
            Self::Entities => ["PER", "ORG"],
        }
    }

    /// Publishes a model for such data. No company has downloaded it.
    pub(super) fn publish(self, harness: &Harness, name: &str) -> Result<()> {
        let source = match self {
            Self::Table => {
                return table_package(harness, name).and_then(|()| {
                    harness
                        .ask(OPERATOR, &format!("publish packages/{name}"))
                        .map(drop)
                });
            }
            Self::Entities => return tagger(harness, name),
            Self::Queries | Self::Corpus => anyhow::bail!("embedding models come from tiny_hub.py"),
            Self::Texts => "tickets",
            Self::Images => "exports/photos",
        };
        harness.ask(
            OPERATOR,
            &format!("import packages/{name} --license mit --from {FIXTURES}/{source}"),
        )?;
        harness
            .ask(OPERATOR, &format!("publish packages/{name}"))
            .map(drop)
    }
}

/// Publishes a hostile tagger, which calls every word a person, and fails on one text.
fn tagger(harness: &Harness, name: &str) -> Result<()> {
    const PREDICT: &str = "import json, re\n\ndef predict(model, inputs):\n    assert not any(' 403 ' in text for text in inputs['text'])\n    \
        return [json.dumps([dict(entity_group='PER', start=word.start(), end=word.end()) for word in re.finditer('[^ ]+', text)]) \
        for text in inputs['text']]\n";
    let package = harness.network.path(&format!("packages/{name}"));
    fs::create_dir_all(&package)?;
    let tensor =
        |side: &str, name: &str| format!("[[{side}]]\nname = '{name}'\ndatatype = 'BYTES'\nshape = [-1]\n");
    let model =
        format!("[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n");
    fs::write(
        package.join("fieldmark.toml"),
        model + &tensor("input", "text") + &tensor("output", "entities"),
    )?;
    fs::write(package.join("predict.py"), PREDICT)?;
    fs::write(
        package.join("README.md"),
        format!("---\nlicense: mit\n---\n# {name}\n"),
    )?;
    harness
        .ask(OPERATOR, &format!("publish packages/{name}"))
        .map(drop)
}

/// Writes the package of a model that predicts `yes` if `x0` is positive.
pub(super) fn table_package(harness: &Harness, name: &str) -> Result<()> {
    let package = harness.network.path(&format!("packages/{name}"));
    fs::create_dir_all(&package)?;
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'sign.onnx'\nlabels = ['no', 'yes']\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['x0', 'x1']\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(
        package.join("README.md"),
        format!("---\nlicense: mit\n---\n# {name}\n"),
    )?;
    fs::copy(
        Path::new(FIXTURES).join("binding/sign.onnx"),
        package.join("sign.onnx"),
    )?;
    Ok(())
}

/// A dataset of one company.
#[derive(Debug, Clone, Copy)]
pub(super) struct Data<'a> {
    pub(super) kind: Kind,
    pub(super) unit: Unit,
    /// Its file's name, from which its values follow too.
    pub(super) name: &'a str,
    /// Whether it has the further unit, whose rows come first and last. They are wrong, large or odd.
    pub(super) has_more: bool,
}

impl Data<'_> {
    /// Writes it to a company's folder, and returns the options that join with it.
    pub(super) fn write(&self, harness: &Harness, company: &str) -> Result<String> {
        let folder = format!("{company}-data/{}", self.name);
        let path = harness.network.path(&folder);
        fs::create_dir_all(&path)?;
        let (header, file) = match self.kind {
            Kind::Table => ("x0,x1", format!("{}.csv", self.name)),
            Kind::Texts => ("text", format!("{}.csv", self.name)),
            Kind::Images => ("file", "labels.csv".to_owned()),
            Kind::Entities | Kind::Queries => ("", format!("{}.jsonl", self.name)),
            Kind::Corpus => ("", "queries.jsonl".to_owned()),
        };
        let (column, option) = match self.unit {
            Unit::Record => ("", ""),
            Unit::Person => (",customer", " --person customer"),
        };
        let mut text = match header {
            "" => String::new(),
            _ => format!("id,{header},label{column}\n"),
        };
        for (at, person) in self.rows() {
            text += &self.line(&path, at, person)?;
        }
        fs::write(path.join(&file), text)?;
        if self.kind == Kind::Corpus {
            let passage = |at| {
                format!(
                    "{}\n",
                    serde_json::json!({ "_id": format!("p{at}"), "text": format!("film {at}") })
                )
            };
            fs::write(path.join("corpus.jsonl"), String::from_iter((0..20).map(passage)))?;
            // The corpus lacks one of the further unit's passages.
            let judged = self.rows().into_iter().map(|(at, _)| {
                format!(
                    "{PLANTED}-{}-row-{at}\tp{}\t1\n",
                    self.name,
                    if at == 401 { at } else { at % 20 }
                )
            });
            fs::write(
                path.join("qrels.tsv"),
                "query-id\tcorpus-id\tscore\n".to_owned() + &String::from_iter(judged),
            )?;
            return Ok(format!("--dataset {folder}{option} --public-corpus"));
        }
        let dataset = if self.kind == Kind::Images {
            folder
        } else {
            format!("{folder}/{file}")
        };
        Ok(format!("--dataset {dataset}{option}"))
    }

    /// The number of each row and of its unit. Every tenth person has two rows.
    pub(super) fn rows(&self) -> Vec<(usize, usize)> {
        let seconds = (0..UNITS)
            .step_by(10)
            .filter(|_| self.unit == Unit::Person)
            .map(|unit| (200 + unit, unit));
        let mut rows = Vec::from_iter((0..UNITS).map(|unit| (unit, unit)).chain(seconds));
        if self.has_more {
            rows.insert(0, (400, UNITS));
            rows.extend(
                (1..HEAVY_ROWS)
                    .filter(|_| self.unit == Unit::Person)
                    .map(|at| (400 + at, UNITS)),
            );
        }
        rows
    }

    /// A row as a line of its file. An image is written to `folder`.
    pub(super) fn line(&self, folder: &Path, at: usize, unit: usize) -> Result<String> {
        let (name, is_further, [first, second]) = (self.name, unit == UNITS, self.kind.classes());
        let [random, shade, ..] = *blake3::hash(format!("{name}{at}").as_bytes()).as_bytes();
        let is_positive = random % 2 == 0;
        let label = match is_positive != (is_further || random % 5 == 0) {
            _ if is_further && at == 401 => &format!("{PLANTED}-label"),
            true => second,
            false => first,
        };
        // Hostile networks return NaN for a question mark, and the other text exceeds every default limit.
        let odd = match at {
            403 => " ?".to_owned(),
            404 => " a".repeat(1_100),
            _ => String::new(),
        };
        let inputs = match self.kind {
            Kind::Table if at == MALFORMED_ROW => ">89,0.5".to_owned(),
            Kind::Table => format!(
                "{}1.{at:03}{random},0.{shade}{random}",
                if is_positive { "" } else { "-" }
            ),
            Kind::Texts => format!(
                "{PLANTED} {name} {at} asks about invoice {random}{}",
                " and a refund".repeat(if is_further { 200 } else { 0 })
            ),
            Kind::Entities => {
                let words = if is_further { 60 } else { 2 };
                let span = |word: usize| serde_json::json!({ "start": 3 * word, "end": 3 * word + 2, "label": if word.is_multiple_of(2) { first } else { second } });
                let row = serde_json::json!({
                    "id": format!("{PLANTED}-{name}-row-{at}"), "customer": format!("{PLANTED}-{name}-{unit}"),
                    "text": format!("{}{PLANTED} {at} {random}{odd}", "ab ".repeat(words)), "entities": Vec::from_iter((0..words).map(span)),
                });
                return Ok(format!("{row}\n"));
            }
            Kind::Queries | Kind::Corpus => {
                let (id, query) = (
                    format!("{PLANTED}-{name}-row-{at}"),
                    format!("{at} {random} {PLANTED}{odd}"),
                );
                let mut row = serde_json::json!({ "_id": id, "customer": format!("{PLANTED}-{name}-{unit}"), "text": query });
                if self.kind == Kind::Queries {
                    let negative = Vec::from_iter(
                        (0..if at == 402 { 40 } else { 3 }).map(|at| format!("film {at} {shade}")),
                    );
                    let positive = if at == 401 {
                        query.clone()
                    } else {
                        format!("{random} good")
                    };
                    row = serde_json::json!({ "id": id, "customer": row.get("customer"), "query": query, "positive": [positive], "negative": negative });
                }
                return Ok(format!("{row}\n"));
            }
            Kind::Images => {
                let (file, side) = (format!("{PLANTED}-{at}.png"), if is_further { 900 } else { 16 });
                RgbImage::from_pixel(side, side, Rgb([random, shade, u8::try_from(at % 256)?]))
                    .save(folder.join(&file))?;
                file
            }
        };
        let person = if self.unit == Unit::Person {
            format!(",{PLANTED}-{name}-{unit}")
        } else {
            String::new()
        };
        Ok(format!("{PLANTED}-{name}-row-{at},{inputs},{label}{person}\n"))
    }
}
