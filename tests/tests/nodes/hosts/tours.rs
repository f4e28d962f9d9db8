//! The tours of the tutorials, typed word for word into the shells of three hosts.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use fieldmark_tests::{Host, Hosts, MockHub, Programs, or_skip, tiny_models, with_transformers};
use serde_json::Value;

use super::shell::{Shell, bash};

/// The tutorial with the three tours; each continues the one before.
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/tutorials/tour.md");
/// The folder that is made once, and that every machine then has.
const TOUR: &str = "tour";
/// The hub model that the vendor publishes. A mock hub serves a tiny random one under its name.
const HUB_MODEL: &str = "distilbert/distilbert-base-uncased-finetuned-sst-2-english";

/// Where something is typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum At {
    Vendor,
    Company,
    Operator,
}

/// What stands between two fences of the tours, with the machine it is for.
fn blocks(tours: &str) -> Vec<(At, String)> {
    let (mut at, mut open, mut found) = (None, None, Vec::new());
    for line in tours.lines() {
        if line.starts_with("```") {
            match (open.take(), at) {
                (None, _) => open = Some(String::new()),
                (Some(block), Some(at)) => found.push((at, block)),
                _ => {}
            }
        } else if let Some(block) = &mut open {
            block.push_str(line);
            block.push('\n');
        } else if line.starts_with("## ") {
            at = match line {
                "## Three machines" | "## Ten minutes as a vendor" => Some(At::Vendor),
                "## Ten minutes as a company" => Some(At::Company),
                "## Ten minutes as an operator" => Some(At::Operator),
                _ => None,
            };
        } else if line.starts_with("On the company's machine") {
            at = Some(At::Company);
        } else if line.starts_with("On the operator's machine") {
            at = Some(At::Operator);
        }
    }
    found
}

/// Opens a shell in an empty home.
fn open(host: &Host, programs: &Programs, variables: &[(&str, OsString)]) -> Result<Shell> {
    let home = host.folder().join("home");
    fs::create_dir_all(&home)?;
    Shell::start(
        bash(host.programs(), programs).envs(variables.iter().cloned()),
        &home,
    )
}

/// The last invite that somebody's screen shows.
fn last_invite(said: &str) -> Option<String> {
    let word = said
        .split_whitespace()
        .rfind(|word| word.starts_with("fieldmark://join/"))?;
    Some(word.to_owned())
}

/// Adds [`HUB_MODEL`] to the hub, and returns the environment in which a shell can import and run it. Without transformers it
/// returns `None`, and that step of the tour is skipped.
fn prepare_hub(hub: &MockHub, programs: &Programs) -> Result<Option<Vec<(&'static str, OsString)>>> {
    let Some(programs) = with_transformers(programs) else {
        return Ok(None);
    };
    let owner = hub.repository("distilbert");
    tiny_models(&programs, &owner, &["text"])?;
    fs::rename(owner.join("text"), hub.repository(HUB_MODEL))?;
    let mut variables = hub.variables();
    variables.extend(std::env::var_os("FIELDMARK_TRANSFORMERS").map(|packages| ("PYTHONPATH", packages)));
    Ok(Some(variables))
}

#[test]
#[ignore = "slow: several hosts"]
fn every_line_of_the_tours_works_as_it_stands() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(hosts) = or_skip(Hosts::new(&programs, 3)) else {
        return Ok(());
    };
    let [vendor, company, operator] = hosts.first()?;
    let hub = MockHub::start(vendor.programs(), vendor.folder())?;
    let hub_variables = prepare_hub(&hub, &programs)?;
    let mut shells = [
        open(vendor, &programs, hub_variables.as_deref().unwrap_or_default())?,
        open(company, &programs, &[])?,
        open(operator, &programs, &[])?,
    ];
    let [first, others @ ..] = &shells;
    for other in others {
        symlink(first.home.join(TOUR), other.home.join(TOUR))?;
    }
    let tours = fs::read_to_string(PAGE)?;
    let (mut invite, mut typed) = (None, 0);
    for (at, block) in blocks(&tours) {
        if block.contains(HUB_MODEL) && hub_variables.is_none() {
            continue;
        }
        let [vendor, company, operator] = &mut shells;
        let shell = match at {
            At::Vendor => vendor,
            At::Company => company,
            At::Operator => operator,
        };
        let is_asked = block
            .lines()
            .any(|line| line.starts_with("fieldmark join") && !line.contains("$("));
        let said = shell.type_in(&block, invite.as_deref().filter(|_| is_asked))?;
        invite = last_invite(&said).or(invite);
        typed += block.lines().count();
    }
    ensure!(typed > 60, "only {typed} lines were found in the tutorials");

    let [_, company, operator] = &mut shells;
    if hub_variables.is_some() {
        let shown = company.type_in("fieldmark show sst2\n", None)?;
        ensure!(
            shown.contains(&format!("derived from  hf:{HUB_MODEL}")),
            "{shown}"
        );
    }
    operator.type_in(
        "fieldmark leaderboard digits-on-tills --json > board.json\n",
        None,
    )?;
    let board: Value = serde_json::from_slice(&fs::read(operator.home.join("board.json"))?)?;
    ensure!(board.get("contributors") == Some(&Value::from(2)), "{board}");
    ensure!(
        fs::read_to_string(operator.home.join("board.html"))?.contains("digits-cnn"),
        "board.html has no row of the model"
    );
    Ok(())
}
