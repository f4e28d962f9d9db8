//! Next month's export: which records get a new budget, and on whose word.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use fieldmark_tests::{Consortium, Node, NodeOptions, OPERATOR, Participant, Programs, two_class_package};
use serde_json::Value;

use crate::modes::at;

const COMPANIES: [&str; 2] = ["acme", "globex"];

/// Writes a cumulative export, and returns the command that registers it.
fn cumulative(folder: &Path, name: &str, rows: usize, options: &str) -> Result<String> {
    let path = folder.join(format!("{name}.csv"));
    let row = |row: usize| match name {
        "rentals" => format!("{},{row}.25,{}.5,c{}\n", row + 5_000, row * 37 % 211, row % 2),
        "tills" => format!("{}.125,{}.75,c{}\n", row * 89 % 223, row * 53 % 227, row % 2),
        _ => format!(
            "{}.375,{}.625,d{}\n",
            row * row * 7 % 11,
            row * row * row % 13,
            row * row % 17 % 2
        ),
    };
    let header = match name {
        "rentals" => "instant,a,b,label",
        "tills" => "a,b,label",
        _ => "c,d,label",
    };
    fs::write(
        &path,
        format!("{header}\n{}", String::from_iter((1..=rows).map(row))),
    )?;
    Ok(format!("data add {} --name {name} {options}", path.display()))
}

#[test]
fn only_new_records_get_a_new_budget_and_only_on_request() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "acme",
        &["company"],
    )?;
    let _node = Node::started(&user, folder.path(), &NodeOptions::default())?.0;
    let export = |name: &str, rows: usize, options: &str| cumulative(folder.path(), name, rows, options);
    let ask = |line: &str| user.ask(&Vec::from_iter(line.split_whitespace()));
    let has = |added: Value, source: &str, records: u64| {
        let is_expected =
            at(&added, "/dataset/source")? == source && at(&added, "/dataset/records")? == records;
        ensure!(is_expected && at(&added, "/epsilon")? == 6.0, "{added}");
        anyhow::Ok(())
    };
    let needs_statement = |line: &str| {
        let output = user.run(&Vec::from_iter(line.split_whitespace()))?;
        ensure!(
            output.code != Some(0) && output.stderr.contains("--distinct-records"),
            "{output:?}"
        );
        anyhow::Ok(())
    };

    has(
        ask(&export("rentals", 100, "--id instant --budget 6")?)?,
        "rentals",
        100,
    )?;
    // This is the refresh that `feedback join --new-records` makes.
    export("rentals", 120, "")?;
    has(ask("data refresh rentals")?, "rentals", 120)?;
    has(ask(&export("rentals", 200, "--new-budget")?)?, "rentals.2", 80)?;
    export("rentals", 210, "")?;
    has(ask("data refresh rentals")?, "rentals.2", 90)?;

    has(ask(&export("tills", 100, "--budget 6")?)?, "tills", 100)?;
    has(ask(&export("tills", 150, "--new-budget")?)?, "tills.2", 50)?;
    export("tills", 160, "")?;
    has(ask("data refresh tills")?, "tills.2", 60)?;

    has(ask(&export("narrow", 100, "--budget 6")?)?, "narrow", 100)?;
    needs_statement(&export("narrow", 150, "--new-budget")?)?;
    let stated = ask(&export("narrow", 150, "--new-budget --distinct-records")?)?;
    ensure!(
        at(&stated, "/warnings")?
            .to_string()
            .contains("rows of an earlier version"),
        "{stated}"
    );
    has(stated, "narrow.2", 150)?;
    export("narrow", 160, "")?;
    needs_statement("data refresh narrow")?;
    has(ask("data refresh narrow --distinct-records")?, "narrow.2", 160)
}

/// The model is always right in the first month, and always wrong in the second, so the score tells which rows were read.
#[test]
#[ignore = "slow: four nodes"]
fn an_early_window_scores_only_the_new_records_of_a_cumulative_export() -> Result<()> {
    let network = Consortium::with_companies(&COMPANIES)?;
    let package = two_class_package(&network.path(""), "sides")?;
    network.ask(OPERATOR, &format!("publish {}", package.display()))?;
    let (committee, eligible) = network.identities()?;
    let parties = format!(
        "--committee {} --eligible {}",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(
        OPERATOR,
        &format!("feedback create sides {parties} --epsilon 8 --records-max 200 --no-conditions"),
    )?;
    let score = |window: &str, rows: usize, options: &str| {
        for (at, company) in COMPANIES.into_iter().enumerate() {
            let row = |row: usize| {
                let (x, label) = ([7, -7][row % 2], ["left", "right"][(row + row / 200) % 2]);
                format!("r{row},{x}.{at}{row:03}1,0.{row:03}7{at},{label}\n")
            };
            let path = network.path(&format!("{company}.csv"));
            fs::write(
                &path,
                format!("id,a,b,label\n{}", String::from_iter((0..rows).map(row))),
            )?;
            let own = network.people.named(company)?;
            own.ask_until_found(&["challenge", "show", window], Duration::from_secs(60), || Ok(()))?;
            network.ask(
                company,
                &format!(
                    "feedback join sides-in-use --dataset {} {options}",
                    path.display()
                ),
            )?;
        }
        let board = network.ask(OPERATOR, &format!("leaderboard {window} --wait 200"))?;
        anyhow::Ok(at(&board, "/models/0/score")?.as_f64().unwrap_or(f64::NAN))
    };

    let first = score("sides-in-use", 200, "--budget 13 --id id")?;
    network.ask(OPERATOR, "feedback next sides-in-use --now")?;
    let second = score("sides-in-use-e1", 400, "--new-budget")?;
    ensure!(first > 0.9 && second < 0.1, "{first} and {second}");
    let again = network.run(
        "acme",
        "feedback join sides-in-use --dataset acme --new-budget --dry-run",
    )?;
    ensure!(format!("{again:?}").contains("has already reported"), "{again:?}");
    Ok(())
}
