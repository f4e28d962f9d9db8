//! Every check of data with every command that reads it, and label maps from a join to its report.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_pipeline::binding::Check;
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR};
use serde_json::{Value, json};

use crate::modes::{at, mentions};

const MODEL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/binding/sign.onnx");
/// Enough for the label check to refuse surely, although each file leaves the next one less headroom.
const ROWS: usize = 1_000;
const CAMPAIGN: &str = "name = 'census'\nkind = 'statistics'\nepsilon = 1.0\ndelta = 1e-6\ncompanies = 2\nrecords = 3000\n\
    class = [{ name = 'cat' }, { name = 'dog' }]\n\
    column = [{ name = 'x0', type = 'number', min = -2, max = 2 }, { name = 'x1', type = 'number', min = -2, max = 2 }]";

/// A command, and the facts from which its checks follow.
#[derive(Clone, Copy)]
struct Command {
    line: &'static str,
    /// Whether it has classes, of a model or of a data contract.
    has_classes: bool,
    models: usize,
    may_run: bool,
    /// Whether its labels are those of logged requests, which have their predictions.
    is_log: bool,
    /// Whether it reads more than the labels.
    has_columns: bool,
}

const TASK: Command = Command {
    line: "",
    has_classes: true,
    models: 0,
    may_run: false,
    is_log: false,
    has_columns: true,
};

const fn task(line: &'static str, models: usize, may_run: bool) -> Command {
    Command {
        line,
        models,
        may_run,
        ..TASK
    }
}

/// Each dry run precedes its join, and the first join registers the file.
const COMMANDS: [Command; 14] = [
    task("evaluate pets wild --dataset FILE.csv", 2, true),
    Command {
        line: "data check FILE.csv",
        has_classes: false,
        ..TASK
    },
    task("data check FILE.csv --for both", 2, false),
    task("challenge join both --dataset FILE.csv --dry-run", 2, true),
    task("challenge join both --dataset FILE.csv", 2, true),
    task(
        "feedback join pets-in-use --dataset FILE.csv --force --dry-run",
        1,
        true,
    ),
    task("feedback join pets-in-use --dataset FILE.csv --force", 1, true),
    task(
        "campaign join census --dataset FILE.csv --budget 2 --dry-run",
        0,
        false,
    ),
    task("campaign join census --dataset FILE.csv --budget 2", 0, false),
    task("data add FILE.csv --name FILE-for --for both", 2, false),
    Command {
        line: "data add FILE.csv --name FILE-alone",
        has_classes: false,
        ..TASK
    },
    Command {
        is_log: true,
        has_columns: false,
        ..task("feedback import FILE.csv --id id --label label --force", 1, false)
    },
    Command {
        is_log: true,
        has_columns: false,
        ..task("feedback show own", 1, true)
    },
    Command {
        is_log: true,
        ..task(
            "feedback log log-FILE FILE-log.csv --id id --time time --prediction guess --label label --classes cat,dog",
            1,
            false,
        )
    },
];

/// A file on which a check fires, what it then prints, and whether it applies to a command.
struct Case {
    file: &'static str,
    phrase: &'static str,
    applies: fn(&Command) -> bool,
}

/// A new check does not compile without its arm.
fn case(check: Check) -> Case {
    let case = |file, phrase, applies| Case {
        file,
        phrase,
        applies,
    };
    let with_classes: fn(&Command) -> bool = |command| command.has_classes;
    let with_columns: fn(&Command) -> bool = |command| command.has_columns;
    let with_both: fn(&Command) -> bool = |command| command.has_classes && !command.is_log;
    match check {
        Check::MissingValues => case("gaps", "--fill", |command| !command.is_log),
        Check::NoMatchingLabel => case("letters", "a class of", with_classes),
        Check::LabelsByPosition => case("codes", "by position (", |_| false),
        Check::DoubtfulLabelMatch => case("puppies", "may be coded differently", with_both),
        Check::LabelsWithoutClass => case("mixed", "'owl'), which is not a class of", with_classes),
        Check::MissingClass => case("mixed", "pets@1.0.0 has no class for 'fox'", |command| {
            command.models > 1
        }),
        Check::UnknownMappedClass => case("mapped", "the label map names 'dgo'", with_both),
        Check::RepeatedIdentifier => case("mixed", "--person order_id", with_columns),
        Check::UnappliedWeights => case("weighted", "--weight none", with_columns),
        Check::BelowChance => case("mixed", "scores significantly below chance", |command| {
            command.may_run
        }),
    }
}

/// The time and the prediction of a logged row.
fn logged(at: usize) -> String {
    let guess = if at.is_multiple_of(2) { "cat" } else { "dog" };
    format!("2026-12-01T12:00:00Z,{guess}")
}

/// Writes so many rows of a file, on which `x0` is positive in every other row, and the same rows as a log. Returns their options.
pub(crate) fn write(network: &Consortium, file: &str, rows: usize) -> Result<&'static str> {
    let labels = match file {
        "letters" => ["A", "B"].repeat(5),
        "codes" => ["0", "1"].repeat(5),
        "inverted" => ["dog", "cat"].repeat(5),
        "puppies" => ["cat", "puppy"].repeat(5),
        "mixed" => [["dog", "cat"].repeat(4), vec!["fox", "owl"]].concat(),
        _ => ["cat", "dog"].repeat(5),
    };
    let mut text = format!(
        "id,label,x0,x1{}\n",
        match file {
            "mixed" => ",order_id",
            "weighted" => ",sample_weight",
            _ => "",
        }
    );
    for (at, label) in labels.iter().cycle().take(rows).enumerate() {
        let sign = if at % 2 == 0 { "-" } else { "" };
        let second = if file == "gaps" && at % 3 == 0 {
            String::new()
        } else {
            format!("0.{at}")
        };
        let more = match file {
            "mixed" => format!(",c{}", at / 10),
            "weighted" => format!(",{}", 1 + at % 3),
            _ => String::new(),
        };
        text += &format!("r{at},{label},{sign}1.{at:03},{second}{more}\n");
    }
    let log = text
        .lines()
        .enumerate()
        .map(|(at, line)| match at.checked_sub(1) {
            Some(at) => format!("{file}-{line},{}\n", logged(at)),
            None => format!("{line},time,guess\n"),
        });
    fs::write(network.path(&format!("{file}-log.csv")), String::from_iter(log))?;
    fs::write(network.path(&format!("{file}.csv")), text)?;
    Ok(if file == "mapped" {
        " --label-map dog=dog|dgo"
    } else {
        ""
    })
}

/// Publishes the model under a name, with these classes.
pub(crate) fn publish(network: &Consortium, name: &str, classes: &str) -> Result<()> {
    let package = network.path(&format!("packages/{name}"));
    fs::create_dir_all(&package)?;
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'sign.onnx'\n\
         [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\ncolumns = ['x0', 'x1']\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
    );
    fs::write(package.join("fieldmark.toml"), manifest)?;
    fs::write(package.join("README.md"), "---\nlicense: mit\n---\n# Sign\n")?;
    fs::copy(Path::new(MODEL), package.join("sign.onnx"))?;
    let preview = format!("publish packages/{name} --dry-run");
    mentions(
        &network.run(OPERATOR, &preview)?,
        &["no labels are declared", "--labels"],
    )?;
    network.ask(OPERATOR, &format!("{preview} --labels {classes}"))?;
    network.publish_package(name)
}

/// A challenge on two models, a series on one and a campaign on none, and a company's log of a model with the same classes.
fn create_tasks(network: &Consortium, company: &str) -> Result<()> {
    publish(network, "pets", "cat,dog")?;
    publish(network, "wild", "cat,fox")?;
    network.create(
        "both",
        "models = ['pets', 'wild']\nrecords_max = 1000\nwindow_seconds = 3600",
    )?;
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(OPERATOR, &format!("feedback create pets {parties}"))?;
    fs::write(
        network.path("census.toml"),
        format!("{CAMPAIGN}\ncommittee = {committee:?}\neligible = {eligible:?}\n"),
    )?;
    network.ask(OPERATOR, "campaign create census.toml")?;
    let node = network.people.named(company)?;
    for words in [
        ["campaign", "show", "census"],
        ["challenge", "show", "pets-in-use"],
    ] {
        node.ask_until_found(&words, Duration::from_secs(60), || Ok(()))?;
    }
    let rows = (0..ROWS).map(|at| format!("r{at},{}\n", logged(at)));
    fs::write(
        network.path("log.csv"),
        format!("id,time,guess\n{}", String::from_iter(rows)),
    )?;
    network.ask(
        company,
        "feedback log own log.csv --id id --time time --prediction guess --classes cat,dog",
    )?;
    // A join then ends with its request for approval, so that the next file can join too.
    Ok(fs::write(node.data.join("policy.toml"), "approval = 'required'")?)
}

/// Whether the label check refuses a command. A dry run only warns.
fn is_refused_for_labels(command: &Command, file: &str) -> bool {
    let joins = command.line.contains(" join ") && !command.line.contains("--dry-run");
    joins && (["letters", "codes"].contains(&file) || file == "mixed" && command.may_run)
}

#[test]
#[ignore = "slow: runs 14 commands on 7 files, and pads each test against chance"]
fn every_check_of_data_applies_to_every_command() -> Result<()> {
    let (network, [acme, _]) = (Consortium::start()?, COMPANIES);
    create_tasks(&network, acme)?;
    let cases = Vec::from_iter(Check::ALL.iter().map(|check| (check, case(*check))));
    let mut wrong = Vec::new();
    for file in std::collections::BTreeSet::from_iter(cases.iter().map(|(_, case)| case.file)) {
        let (options, mut dry_run) = (write(&network, file, ROWS)?, None);
        for command in &COMMANDS {
            let options = if command.line.contains("FILE") {
                options
            } else {
                ""
            };
            let line = command.line.replace("FILE", file) + options;
            let output = network.run(acme, &line)?;
            let text = format!("{}{}", output.stdout, output.stderr);
            let has_wrong_labels = is_refused_for_labels(command, file);
            // A refused join prints only its error.
            let is_printed = |check: &Check| {
                !has_wrong_labels || [Check::NoMatchingLabel, Check::BelowChance].contains(check)
            };
            for (check, case) in cases
                .iter()
                .filter(|(check, case)| case.file == file && is_printed(check))
            {
                if text.contains(case.phrase) != (case.applies)(command) {
                    wrong.push(format!("{check:?} in `{line}`: {text:.3000}"));
                }
            }
            let printed = output.json().unwrap_or_default();
            let is_refused = text.contains("{\"error\"") || !printed["refused"].is_null();
            let has_wrong_options = ["gaps", "mapped", "weighted"].contains(&file);
            if line.contains(" join ") && is_refused != (has_wrong_options || has_wrong_labels) {
                wrong.push(format!("refused is {is_refused} for `{line}`: {text:.3000}"));
            }
            let messages = printed
                .pointer("/binding/warnings")
                .and_then(Value::as_array)
                .cloned();
            let predicted = std::mem::replace(&mut dry_run, messages.filter(|_| line.contains("--dry-run")));
            for warning in predicted
                .iter()
                .filter(|_| !is_refused)
                .flatten()
                .filter(|warning| !warning["code"].to_string().contains("chance"))
            {
                if !text.contains(warning["message"].as_str().unwrap_or_default()) {
                    wrong.push(format!("`{line}` lacks {warning} of its dry run"));
                }
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    Ok(())
}

#[test]
#[ignore = "slow: waits for two isolated reports"]
fn one_dataset_joins_two_models_with_a_map_for_each() -> Result<()> {
    let (network, [acme, _]) = (Consortium::start()?, COMPANIES);
    write(&network, "letters", 400)?;
    fs::write(network.path("wild.json"), r#"{"A": ["fox", "cat"], "B": null}"#)?;
    for (model, classes, map, records) in [
        ("pets", "cat,dog", "A=cat,B=dog", 400),
        ("wild", "cat,fox", "wild.json", 200),
    ] {
        publish(&network, model, classes)?;
        let name = format!("on-{model}");
        network.create(
            &name,
            &format!("models = ['{model}']\nrecords_max = 400\nwindow_seconds = 3600"),
        )?;
        for company in COMPANIES {
            network.ask(
                company,
                &format!("challenge join {name} --dataset letters.csv --label-map {map}"),
            )?;
        }
        // The second model never predicts the first class of `A`.
        for options in [format!(" --label-map {map}"), String::new()] {
            let local = network.ask(acme, &format!("evaluate {model} --dataset letters{options}"))?;
            assert_eq!(
                (at(&local, "/records")?, at(&local, "/models/0/score")?),
                (&json!(records), &json!(1.0))
            );
        }
        let board = network.board(&name)?;
        ensure!(at(&board, "/models/0/score")?.as_f64() > Some(0.8), "{board}");
    }
    let datasets = network.ask(acme, "data list")?;
    assert_eq!(datasets["datasets"].as_array().map(Vec::len), Some(1));
    assert_eq!(at(&datasets, "/datasets/0/labels")?, &json!(["A", "B"]));
    assert_eq!(
        at(&network.ask(acme, "consents")?, "/consents/1/label_map")?,
        &json!({ "A": "fox|cat", "B": "" })
    );
    Ok(())
}
