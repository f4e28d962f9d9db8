//! Next month's export on one node: which records get a new budget, and on whose word.

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs};
use serde_json::Value;

use crate::modes::at;

#[test]
fn only_new_records_get_a_new_budget_and_only_on_request() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let user = Participant::init(
        &Programs::beside_this_test()?,
        folder.path(),
        "acme",
        &["contributor"],
    )?;
    let _node = Node::started(&user, folder.path(), &NodeOptions::default())?.0;
    // Writes a cumulative export, and returns the command that registers it.
    let export = |name: &str, rows: usize, options: &str| {
        let (path, has_ids) = (folder.path().join(format!("{name}.csv")), name == "rentals");
        let row = |row: usize| match has_ids {
            true => format!("{},{row}.25,{}.5,c{}\n", row + 5_000, row * 37 % 211, row % 2),
            false => format!("{}.125,{}.75,c{}\n", row * 89 % 223, row * 53 % 227, row % 2),
        };
        let header = if has_ids { "instant,a,b,label" } else { "a,b,label" };
        fs::write(
            &path,
            format!("{header}\n{}", String::from_iter((1..=rows).map(row))),
        )?;
        anyhow::Ok(format!("data add {} --name {name} {options}", path.display()))
    };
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
    needs_statement(&export("tills", 150, "--new-budget")?)?;
    let stated = ask(&export("tills", 150, "--new-budget --distinct-records")?)?;
    ensure!(
        at(&stated, "/warnings")?
            .to_string()
            .contains("rows of an earlier version"),
        "{stated}"
    );
    has(stated, "tills.2", 150)?;
    export("tills", 160, "")?;
    needs_statement("data refresh tills")?;
    has(ask("data refresh tills --distinct-records")?, "tills.2", 160)
}
