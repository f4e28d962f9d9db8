//! `explain` on real models in an empty home: beside what `shap` and scikit-learn say (`fixtures/explain/make.py`), and for
//! texts, pictures and a language model's server, whose reasons are known.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Browser, Digits, Programs};
use serde_json::Value;
use tempfile::TempDir;

use crate::server::{Faulty, says};

/// Standard errors by which two estimates may differ. Seeds are fixed, so this is no matter of luck.
const ERRORS: f64 = 4.0;
/// What single precision and rounding in the fixture may add.
const ROUNDING: f64 = 1e-4;

/// A folder where a user without a node works; `fixtures` and `demo` lead to those of the project.
struct Desk(TempDir);

impl Desk {
    fn new() -> Result<Self> {
        let (desk, here) = (Self(tempfile::tempdir()?), Path::new(env!("CARGO_MANIFEST_DIR")));
        std::os::unix::fs::symlink(here.join("fixtures"), desk.path("fixtures"))?;
        std::os::unix::fs::symlink(here.join("../demo/assets"), desk.path("demo"))?;
        Ok(desk)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut command = Programs::beside_this_test()?.fieldmark();
        command
            .current_dir(self.0.path())
            .env("FIELDMARK_DATA", self.path("none"));
        command.env("XDG_CACHE_HOME", self.path("cache"));
        command.env_remove("CLICOLOR_FORCE").env_remove("NO_COLOR");
        command.arg("explain").args(line.split(' '));
        Ok(command)
    }

    fn text(&self, line: &str) -> Result<String> {
        let output = self.command(line)?.output()?;
        ensure!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(&format!("{line} --json"))?)?)
    }

    fn refused(&self, line: &str, words: &str) -> Result<()> {
        let output = self.command(line)?.output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && said.contains(words), "{line}: {said}");
        Ok(())
    }

    fn expected(&self, model: &str) -> Result<Value> {
        let all: Value = serde_json::from_slice(&fs::read(self.path("fixtures/explain/expected.json"))?)?;
        all.get(model).cloned().context("the fixture has the model")
    }
}

fn number(value: &Value, pointer: &str) -> f64 {
    value.pointer(pointer).and_then(Value::as_f64).unwrap_or(f64::NAN)
}

fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn list<'v>(value: &'v Value, pointer: &str) -> &'v [Value] {
    value
        .pointer(pointer)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// That an estimate with its error agrees with the library's pair, and that the errors are too small to excuse just anything.
fn agrees((value, error): (f64, f64), expected: Option<&Value>, error_max: f64) -> Result<()> {
    let expected = expected.context("the library has the column")?;
    let both = error.hypot(number(expected, "/1"));
    let is_near = (value - number(expected, "/0")).abs() <= ERRORS * both + ROUNDING;
    ensure!(is_near && both < error_max, "{value} ± {error} beside {expected}");
    Ok(())
}

fn adds_up(record: &Value) -> Result<()> {
    let sum: f64 = list(record, "/parts")
        .iter()
        .map(|part| number(part, "/added"))
        .sum();
    let whole = number(record, "/value") - number(record, "/baseline");
    ensure!((sum - whole).abs() < 1e-9, "{sum} is not {whole}");
    Ok(())
}

fn strongest(record: &Value) -> &str {
    let parts = list(record, "/parts").iter();
    let part = parts.max_by(|a, b| number(a, "/added").total_cmp(&number(b, "/added")));
    part.map_or("", |part| text(part, "/name"))
}

#[test]
fn shapley_values_are_those_of_shap() -> Result<()> {
    let desk = Desk::new()?;
    for (model, class, error_max) in [("loans", " --class 1", 0.005), ("rents", "", 0.03)] {
        let files = format!("./fixtures/explain/{model}.onnx --dataset fixtures/explain/{model}.csv");
        let found = desk.json(&format!("{files} --record r0 --record r1 --record r2{class}"))?;
        let expected = desk.expected(model)?;
        assert_eq!(list(&found, "/records").len(), 3);
        for record in list(&found, "/records") {
            let expected = &expected["records"][text(record, "/record")];
            for end in ["/value", "/baseline"] {
                assert!(
                    (number(record, end) - number(expected, end)).abs() < ROUNDING,
                    "{record}"
                );
            }
            assert_eq!(list(record, "/parts").len(), 6);
            for part in list(record, "/parts") {
                let estimate = (number(part, "/added"), number(part, "/error"));
                agrees(estimate, expected["added"].get(text(part, "/name")), error_max)?;
            }
            adds_up(record)?;
        }
    }
    Ok(())
}

#[test]
fn importances_are_those_of_scikit_learn_and_correlated_columns_are_named() -> Result<()> {
    let desk = Desk::new()?;
    for (model, error_max) in [("loans", 0.005), ("rents", 0.03)] {
        let files = format!("./fixtures/explain/{model}.onnx --dataset fixtures/explain/{model}.csv");
        let (found, expected) = (
            desk.json(&format!("{files} --repeats 100"))?,
            desk.expected(model)?,
        );
        assert!((number(&found, "/overview/score") - number(&expected, "/score")).abs() < ROUNDING);
        let columns = list(&found, "/overview/shuffled/columns").iter();
        let (alone, together): (Vec<&Value>, Vec<&Value>) =
            columns.partition(|of| list(of, "/columns").len() == 1);
        assert_eq!((alone.len(), together.len()), (6, 1), "{found}");
        for column in alone {
            let estimate = (number(column, "/fall"), number(column, "/error"));
            agrees(
                estimate,
                expected["falls"].get(text(column, "/columns/0")),
                error_max,
            )?;
        }
        assert_eq!(
            found["correlated"][0]["columns"],
            serde_json::json!(["income", "spending"])
        );
        assert!(
            number(together[0], "/lo") > number(&expected, "/falls/income/0"),
            "{found}"
        );
    }
    Ok(())
}

#[test]
fn a_seed_repeats_and_mistakes_are_told() -> Result<()> {
    let desk = Desk::new()?;
    let staff = "./fixtures/frameworks/pipeline/model.onnx --dataset fixtures/frameworks/pipeline/data.csv";
    let with = |seed: u8| desk.text(&format!("{staff} --record p000 --max-evals 60 --seed {seed}"));
    let first = with(1)?;
    assert!(
        first.contains("city = Köln") && first.contains('█') && !first.contains('\u{1b}'),
        "{first}"
    );
    assert!(first == with(1)? && first != with(2)?);
    desk.refused(
        &format!("{staff} --record nobody"),
        "has no record 'nobody'; example ids: 'p000'",
    )?;
    desk.refused(
        &format!("{staff} --record p000 --max-evals 5"),
        "allow at least 11 with --max-evals",
    )?;
    desk.refused(&format!("{staff} --class maybe"), "has no class 'maybe'")?;
    desk.refused(
        &format!("{staff} --image 8x8"),
        "are not greyscale or colour images of 8 × 8 pixels",
    )?;
    fs::write(desk.path("why.html"), "mine")?;
    desk.refused(&format!("{staff} --html why.html"), "will not be overwritten")
}

/// The model adds up a text's words: `good` speaks for one class and `bad` for the other. It does not know `not`.
#[test]
#[ignore = "slow: a browser"]
fn words_are_marked_and_the_one_behind_the_mistakes_is_found() -> Result<()> {
    let desk = Desk::new()?;
    let config: Value =
        serde_json::from_slice(&fs::read(desk.path("fixtures/exports/sentiment/config.json"))?)?;
    let (bad, good) = (text(&config, "/id2label/0"), text(&config, "/id2label/1"));
    let row = |at: usize| match at % 5 {
        0 => format!("t{at},dish {at} is not good <script>alert(1)</script>\u{1b}[31m,{bad}\n"),
        1 | 2 => format!("t{at},dish {at} is good,{good}\n"),
        _ => format!("t{at},dish {at} is bad,{bad}\n"),
    };
    fs::write(
        desk.path("reviews.csv"),
        format!("id,text,label\n{}", (0..60).map(row).collect::<String>()),
    )?;
    let reviews = "./fixtures/exports/sentiment --dataset reviews.csv --max-evals 300";
    let found = desk.json(&format!("{reviews} --html why.html"))?;
    let suspects: Vec<&str> = list(&found, "/overview/suspects/found")
        .iter()
        .map(|of| text(of, "/what"))
        .collect();
    assert!(
        suspects.contains(&"the word “not”") && !suspects.contains(&"the word “bad”"),
        "{found}"
    );
    let wrong = &found["records"][0];
    assert_eq!(
        (&wrong["is_right"], strongest(wrong)),
        (&false.into(), "good"),
        "{wrong}"
    );
    adds_up(wrong)?;

    let coloured = desk
        .command(&format!("{reviews} --record t0"))?
        .env("CLICOLOR_FORCE", "1")
        .output()?;
    let coloured = String::from_utf8(coloured.stdout)?;
    assert!(
        coloured.contains("m[good +") && !coloured.contains("\u{1b}[31m"),
        "{coloured}"
    );

    let programs = Programs::beside_this_test()?;
    if let Some(mut browser) = Browser::launch(&programs)? {
        let mut page = browser.open(&format!("file://{}", desk.path("why.html").display()))?;
        page.resize(390, 900)?;
        assert_eq!((page.count("article")?, page.count("script")?), (6, 0));
        assert!(page.text(".words")?.contains("<script>alert(1)</script>"));
        assert!(page.text(".private")?.contains("contains raw records"));
        assert_eq!(page.text(".words .for-4")?, "good");
        let colour =
            page.eval("getComputedStyle(document.querySelector('.words .for-4')).backgroundColor")?;
        assert_ne!(colour, "rgba(0, 0, 0, 0)", "the page's policy lets its style in");
        assert!(page.overflow()? <= 0, "the page is wider than a telephone");
    }
    Ok(())
}

#[test]
fn pictures_get_a_map_and_the_answer_of_their_framework() -> Result<()> {
    let desk = Desk::new()?;
    let photos = "./fixtures/frameworks/resnet --dataset fixtures/frameworks/resnet/data";
    let found = desk.json(&format!("{photos} --examples 2 --max-evals 200"))?;
    let expected: Value = serde_json::from_slice(&fs::read(
        desk.path("fixtures/frameworks/resnet/probabilities.json"),
    )?)?;
    assert_eq!(
        (number(&found, "/overview/score"), list(&found, "/records").len()),
        (1.0, 2)
    );
    for record in list(&found, "/records") {
        let scores = expected
            .get(text(record, "/record"))
            .context("the framework has the record")?;
        let highest = list(scores, "")
            .iter()
            .filter_map(Value::as_f64)
            .fold(0.0, f64::max);
        assert!(
            (number(record, "/value") - highest).abs() < 1e-3,
            "it is resized and cropped once: {record}"
        );
        assert_eq!(
            (number(record, "/map/across"), list(record, "/parts").len()),
            (3.0, 9)
        );
        assert!(number(record, "/questions") <= 200.0);
        adds_up(record)?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_record_needs_no_label() -> Result<()> {
    let desk = Desk::new()?;
    let labelled = "fixtures/frameworks/pipeline/data.csv";
    let without_label = |row: &str| {
        let cells = row.split(',').enumerate().filter(|(at, _)| *at != 3);
        cells.map(|(_, cell)| cell).collect::<Vec<_>>().join(",") + "\n"
    };
    let rows = fs::read_to_string(desk.path(labelled))?;
    fs::write(
        desk.path("new.csv"),
        rows.lines().map(without_label).collect::<String>(),
    )?;
    fs::create_dir(desk.path("new"))?;
    let photos = "fixtures/frameworks/resnet/data";
    fs::copy(desk.path(photos).join("dog/02.jpg"), desk.path("new/02.jpg"))?;
    for (model, with, without) in [
        ("pipeline/model.onnx", (labelled, "p001"), ("new.csv", "p001")),
        ("resnet", (photos, "dog/02.jpg"), ("new", "02.jpg")),
    ] {
        let line = |data: &str| format!("./fixtures/frameworks/{model} --dataset {data} --max-evals 100");
        let of = |(data, id): (&str, &str)| desk.json(&format!("{} --record {id}", line(data)));
        let (expected, found) = (&of(with)?["records"][0], &of(without)?["records"][0]);
        assert!(
            expected["is_right"].is_boolean() && found["is_right"].is_null(),
            "{found}"
        );
        assert_eq!(
            (text(found, "/record"), &found["value"]),
            (without.1, &expected["value"])
        );
        adds_up(found)?;
        desk.refused(&line(without.0), "has no labels, which error analysis needs")?;
    }
    let alone = desk.json("./fixtures/frameworks/resnet --dataset new/02.jpg --max-evals 100")?;
    assert_eq!(text(&alone, "/records/0/record"), "02.jpg");
    fs::write(desk.path("torn.jpg"), "text")?;
    desk.refused(
        "./fixtures/frameworks/resnet --dataset torn.jpg",
        "error: torn.jpg: not a PNG",
    )
}

#[test]
fn rows_of_pixels_are_drawn_as_pictures() -> Result<()> {
    let desk = Desk::new()?;
    let digits = Digits::read(&desk.path("demo/digits.csv.gz"))?.deal(1000..1797, 1, 40, 1)?;
    digits
        .first()
        .context("one hand is dealt")?
        .write(&desk.path("digits.csv"))?;
    let digits = "./demo/cnn --dataset digits.csv --examples 1 --repeats 2 --max-evals 3000";
    let found = desk.json(&format!("{digits} --html why.html"))?;
    assert_eq!(number(&found, "/overview/shuffled/map/across"), 8.0);
    let record = &found["records"][0];
    assert_eq!(
        (number(record, "/map/down"), list(record, "/parts").len()),
        (8.0, 64)
    );
    // The corner is black in every picture.
    assert_eq!(
        (number(record, "/parts/0/added"), number(record, "/parts/0/error")),
        (0.0, 0.0)
    );
    adds_up(record)?;
    assert!(fs::read_to_string(desk.path("why.html"))?.contains("data:image/png;base64,"));
    let id = text(record, "/record");
    let one = format!("./demo/cnn --dataset digits.csv --record {id} --max-evals 3000");
    let drawn = desk.text(&one)?;
    assert!(drawn.matches('▲').count() > 1 && drawn.contains('▓'), "{drawn}");
    assert!(desk.text(&format!("{one} --image no"))?.contains("other columns"));
    Ok(())
}

#[test]
fn a_server_is_asked_with_prompts_and_nothing_twice() -> Result<()> {
    let desk = Desk::new()?;
    let row = |at: usize| match at % 3 {
        0 => format!("{at},please send my money back for order {at},refund\n"),
        1 => format!("{at},the money on invoice {at} is wrong,billing\n"),
        _ => format!("{at},where do I find invoice {at} again,billing\n"),
    };
    fs::write(
        desk.path("tickets.csv"),
        format!("id,text,label\n{}", (0..45).map(row).collect::<String>()),
    )?;
    let server = Faulty::start(|question, _| {
        says(if question.to_string().contains("money") {
            "refund"
        } else {
            "billing"
        })
    });
    let tickets = format!("smol --dataset tickets.csv --endpoint {}", server.url());
    let found = desk.json(&format!("{tickets} --record 1 --max-evals 60"))?;
    let record = &found["records"][0];
    assert_eq!(
        (text(record, "/answer"), text(record, "/truth"), strongest(record)),
        ("refund", "billing", "money")
    );
    assert_eq!(
        (number(record, "/parts/1/added"), number(record, "/baseline")),
        (1.0, 0.0)
    );
    let asked = server.asked().len();
    assert!(
        asked <= 60 && asked as f64 == number(record, "/questions"),
        "{asked}"
    );
    assert_eq!(desk.json(&format!("{tickets} --record 1 --max-evals 60"))?, found);
    assert_eq!(
        server.asked().len(),
        2 * asked,
        "the server states no digest, so nothing is reused"
    );

    let all = desk.json(&tickets)?;
    let suspects: Vec<&str> = list(&all, "/overview/suspects/found")
        .iter()
        .map(|of| text(of, "/what"))
        .collect();
    assert!(
        number(&all, "/overview/wrong") == 15.0 && suspects.contains(&"the word “wrong”"),
        "{all}"
    );
    Ok(())
}
