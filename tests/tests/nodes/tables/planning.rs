//! `campaign plan` and `campaign create` for a table: the inferred contract, the verdict, and the base.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{Consortium, OPERATOR};
use serde_json::json;

use super::{LIMIT, number};
use crate::modes::{at, refused};

/// Fraud is more frequent from the age of 70 on, and `ratio` has a heavy tail.
fn sample() -> Result<String> {
    let mut table = "age,ratio,customer_id,fee,unused,channel,day,note,outcome,id\n".to_owned();
    for row in 0..600_u32 {
        let (age, ratio) = (18 + row % 70, 95.0 / f64::from(1 + row * 257 % 600));
        let channel = ["web", "shop", "NA"].get(row as usize % 3).unwrap_or(&"");
        let outcome = if (age >= 70) != (row % 11 == 0) {
            "fraud"
        } else {
            "legit"
        };
        let (customer, day) = (row * 7, row % 9 + 1);
        writeln!(
            table,
            "{age},{ratio},{customer},5,,{channel},2026-01-0{day},call {row},{outcome},r{row}"
        )?;
    }
    Ok(table)
}

fn planned_on_an_untidy_sample(network: &Consortium) -> Result<()> {
    // Nine persons are too few for a forecast, and `LEGIT` is not a third class.
    let few = sample()?
        .replacen("legit", "LEGIT", 9)
        .replace("\n18,", "\n<18,")
        .replace("\n19,", "\n<18,");
    // A category with many rows, but one person.
    let rare = (0..9).map(|row| {
        format!(
            "newborn,1.{row},{},5,,web,2026-01-01,visit {row},legit,n{row}\n",
            9_000 + row
        )
    });
    fs::write(network.path("few.csv"), few + &Vec::from_iter(rare).concat())?;
    let few = network.ask(
        OPERATOR,
        "campaign plan --dataset few.csv --label outcome --person day --companies 2 --records 50",
    )?;
    for expected in [
        "each of the 9 persons",
        "no forecast",
        "'age' omits 1 of its categories",
        "because of '<18'",
        "may show no score",
    ] {
        ensure!(few.to_string().contains(expected), "{expected}: {few}");
    }
    ensure!(!at(&few, "/columns")?.to_string().contains("newborn"), "{few}");
    ensure!(at(&few, "/metric")? == "auroc", "{few}");
    Ok(())
}

fn planned(network: &Consortium) -> Result<()> {
    let plan = "campaign plan --dataset sample.csv --label outcome --epsilon 4";
    let committee = network.identities()?.0.join(",");
    let small = network.ask(
        OPERATOR,
        &format!("{plan} --companies 200 --records 12 --committee {committee} --open --out risk.toml"),
    )?;
    for (pointer, expected) in [
        (
            "/columns/0",
            json!({ "name": "age", "type": "integer", "description": "", "min": 10.0, "max": 90.0 }),
        ),
        // The four largest ratios, up to 95, do not show.
        ("/columns/1/max", json!(19.0)),
        ("/columns/1/edges/0", json!(0.163)),
        ("/columns/2/categories", json!(["shop", "web"])),
        (
            "/left_out/0",
            json!({ "name": "customer_id", "reason": "identifier" }),
        ),
        ("/left_out/1", json!({ "name": "fee", "reason": "constant" })),
        ("/left_out/2", json!({ "name": "unused", "reason": "empty" })),
        ("/left_out/3", json!({ "name": "day", "reason": "date" })),
        ("/left_out/4/name", json!("note")),
        ("/metric", json!("auroc")),
        ("/positive", json!("fraud")),
        ("/plans/0/forecast/verdict", json!("worthwhile")),
    ] {
        ensure!(*at(&small, pointer)? == expected, "{pointer}: {small}");
    }
    let noisy = network.ask(
        OPERATOR,
        &format!("{plan},0.02 --contract risk.toml --companies 2 --records 400"),
    )?;
    ensure!(
        at(&noisy, "/plans/0/forecast/verdict")? == "little-gain",
        "{noisy}"
    );
    let statistics = network.ask(
        OPERATOR,
        "campaign plan --statistics --contract risk.toml --companies 5 --records 900",
    )?;
    ensure!(
        at(&statistics, "/columns")? == at(&small, "/columns")? && at(&statistics, "/rounds")? == 1,
        "{statistics}"
    );
    ensure!(
        (12.0..20.0).contains(&number(&statistics, "/plans/0/noise/column")?),
        "{statistics}"
    );
    refused(
        network,
        OPERATOR,
        "campaign plan --dataset sample.csv --label age --companies 5 --records 900",
        &["--target value"],
    )
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_planned_table_campaign_can_be_created_again_and_guards_a_private_sample() -> Result<()> {
    let network = Consortium::start()?;
    fs::write(network.path("sample.csv"), sample()?)?;
    planned(&network)?;
    planned_on_an_untidy_sample(&network)?;
    let (file, operator) = (network.path("risk.toml"), network.people.named(OPERATOR)?);
    let create = |expected: &str| {
        let words = [
            "campaign",
            "create",
            &file.to_string_lossy(),
            "--allow-private-data",
        ];
        let created = operator.ask_until_found(&words, LIMIT, || Ok(()))?;
        ensure!(created.to_string().contains(expected), "{created}");
        let id = at(&created, "/id")?.as_str().unwrap_or_default();
        operator.ask(&["campaign", "stop", id, "--reason", "test"])
    };
    create("risk@1.0.0")?;
    fs::write(
        network.path("renamed.toml"),
        fs::read_to_string(&file)?.replace("risk", "other"),
    )?;
    network.ask(
        OPERATOR,
        "data add sample.csv --name payments --label outcome --fill nan",
    )?;
    refused(
        &network,
        OPERATOR,
        "campaign create renamed.toml",
        &["source 'persons'", "--allow-private-data"],
    )?;
    create("risk@1.0.0")?;
    fs::write(
        &file,
        fs::read_to_string(&file)?.replace("max = 90.0", "max = 120.0"),
    )?;
    refused(
        &network,
        OPERATOR,
        "campaign create risk.toml",
        &["source 'persons'"],
    )?;
    create("risk@2.0.0").map(drop)
}
