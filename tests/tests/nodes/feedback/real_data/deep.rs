//! Hub classifiers from `publish` to a better version that transformers or timm loads, in isolated mode and with the defaults.

use anyhow::{Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR, python3};

use super::improving::{Terminals, result_of};
use super::{DATA, at, number, participants, start_with, text};

const SHIFTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/shifts.py");

fn shifts(network: &Consortium, arguments: &[&str]) -> Result<String> {
    let output = python3(network.people.named(OPERATOR)?.programs())?
        .args([SHIFTS, &format!("{DATA}/shifts")])
        .args(arguments)
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Takes a model through the loop, and checks the new version's accuracy on the rows that no company has.
#[allow(clippy::print_stderr, reason = "the docs quote this output")]
fn improves(source: &str, model: &str, case: &str, least: f64) -> Result<()> {
    let Some(network) = start_with("FIELDMARK_TRANSFORMERS")? else {
        return Ok(());
    };
    shifts(&network, &["companies", case])?;
    let mut terminals = Terminals::new(&network);
    terminals.enter(OPERATOR, &format!("publish hf:{source}"))?;
    let created = terminals.enter(
        OPERATOR,
        &format!("feedback create {model} {}", participants(&network)?),
    )?;
    let series = format!("{}-in-use", model.replace('.', "-"));
    terminals.join_as_printed(&created, ["challenge", "show", &series], "")?;
    result_of(&network, model)?;
    let shown = terminals.enter(OPERATOR, &format!("show {model}"))?;
    eprintln!("{shown}");
    ensure!(
        shown.contains("fails on") && shown.contains("is over-confident"),
        "{shown}"
    );
    ensure!(case != "office" || shown.contains("wrongly predicts"), "{shown}");

    let verdict = terminals.improve(model, "")?;
    // The company that verified the result has all files.
    let held = network.ask("globex", "list")?;
    let parent = at(&held, "/releases/0")?;
    ensure!(
        at(parent, "/runnable")? == true
            && number(parent, "/held_bytes")? < 0.6 * number(parent, "/size_bytes")?,
        "the joins downloaded both formats: {held}"
    );
    ensure!(text(&verdict, "/metrics/1/outcome")? == "better", "{verdict}");
    terminals.enter(OPERATOR, &format!("pull {model} --out better"))?;
    terminals.check_counts(2)?;
    let accuracy: f64 = shifts(&network, &["score", case, "better"])?.trim().parse()?;
    let verdict = terminals.enter(OPERATOR, &format!("show {model}"))?;
    eprintln!("{verdict}\nThe accuracy on other rows is {accuracy}.");
    ensure!(accuracy >= least, "the new version's accuracy is {accuracy}");

    let own = if case == "office" {
        "acme-images"
    } else {
        "acme.csv"
    };
    let refit = network.ask("acme", &format!("refit {model} --dataset {own} --out own"))?;
    let loss = |name: &str| number(&refit, &format!("/scores/{name}/value"));
    ensure!(
        loss("version")? < loss("parent")? && loss("refitted")? < loss("parent")?,
        "{refit}"
    );
    let accuracy: f64 = shifts(&network, &["score", case, "own"])?.trim().parse()?;
    ensure!(accuracy >= least, "the refitted model's accuracy is {accuracy}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads DistilBERT, and runs it on 8,000 texts"]
fn distilbert_is_improved_on_financial_tweets() -> Result<()> {
    let model = "distilbert-base-uncased-finetuned-sst-2-english";
    improves(&format!("distilbert/{model}"), model, "finance", 0.81)
}

#[test]
#[ignore = "slow: downloads ResNet-18, and runs it on 5,000 images"]
fn resnet_is_improved_on_office_photos() -> Result<()> {
    improves("timm/resnet18.a1_in1k", "resnet18.a1-in1k", "office", 0.87)
}
