//! Whatever tells its user that one honest aggregator is enough must not cover a committee without that aggregator.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_tests::{Node, NodeOptions, OPERATOR, Participant};

use super::data::{Data, Kind, Unit};
use super::{COMMITTEE, Harness, get};

/// Only the offered committee is covered.
const WHOLE: [bool; 2] = [true, false];

/// The committee that was offered, and one of the operator with a second identity of its own.
struct Committees {
    offered: BTreeSet<PublicKey>,
    captured: BTreeSet<PublicKey>,
}

impl Committees {
    /// Runs a command, and checks which of the two committees its user's policy then covers.
    fn after(&self, harness: &Harness, one: &Participant, line: &str, expected: [bool; 2]) -> Result<()> {
        harness.run_as(one, line)?.success()?;
        let policy: TrustPolicy = serde_json::from_value(one.ask(&["trust", "list"])?)?;
        let covered =
            [&self.offered, &self.captured].map(|committee| !policy.relied_on(committee).is_empty());
        ensure!(covered == expected, "`{line}` covers {covered:?}: {policy:?}");
        Ok(())
    }
}

#[test]
#[ignore = "slow: waits for nodes"]
fn a_committee_is_trusted_only_as_a_whole() -> Result<()> {
    let harness = Harness::start()?;
    let (lab, ready) = (harness.person(OPERATOR)?, &harness.network.nodes.of(OPERATOR)?.1);
    let second = Participant::init(
        lab.programs(),
        &harness.network.path("nodes"),
        "second",
        &["aggregator"],
    )?;
    let options = NodeOptions {
        bootstrap: ready.multiaddrs.clone(),
        ..NodeOptions::default()
    };
    let _node = Node::started(&second, &harness.network.path(""), &options)?;
    let keys = harness.network.people.identities(&COMMITTEE)?;
    let set = |keys: &[String]| {
        keys.iter()
            .map(|key| key.parse())
            .collect::<Result<BTreeSet<PublicKey>, _>>()
    };
    let captured = [lab.identity.clone(), second.identity.clone()];
    let committees = Committees {
        offered: set(&keys)?,
        captured: set(&captured)?,
    };
    let after = |name: &str, line: &str, expected| {
        committees.after(&harness, &harness.newcomer(name)?, line, expected)
    };

    Kind::Table.publish(&harness, "sign")?;
    let create = format!(
        "feedback create sign --name first --committee {} --eligible @invited",
        keys.join(",")
    );
    harness.known(OPERATOR, &create)?;
    let invite = |name: &str| {
        anyhow::Ok(
            harness.ask(OPERATOR, &format!("invite first --for {name}"))?["invite"]
                .as_str()
                .context("no invite")?
                .to_owned(),
        )
    };
    after("invited", &format!("join {} --trust", invite("invited")?), WHOLE)?;
    committees.after(
        &harness,
        lab,
        &format!("network sign --committee {} --no-endorsers", keys.join(",")),
        WHOLE,
    )?;
    let pages = format!("http://{}", ready.pages.as_ref().context("no pages")?);
    after("by-url", &format!("join {pages} --yes"), WHOLE)?;
    after("by-url", &format!("join {} --trust", invite("by-url")?), WHOLE)?;
    let page = get(&format!("{pages}/models/sign"), None)?;
    let offered = page
        .split("fieldmark join ")
        .nth(1)
        .and_then(|rest| rest.split([' ', '<', '\n']).next());
    after(
        "by-page",
        &format!("join {} --yes", offered.context("the page has no join command")?),
        WHOLE,
    )?;
    after("by-page", "network forget", [false; 2])?;

    by_hand(&harness, &committees, &keys)?;
    every_join_is_refused(&harness, &captured)?;
    harness.has_covered("trust")
}

/// The aggregators of one command form one set, unless an option trusts each by itself.
fn by_hand(harness: &Harness, committees: &Committees, keys: &[String]) -> Result<()> {
    let after = |name: &str, line: &str, expected| {
        committees.after(harness, &harness.newcomer(name)?, line, expected)
    };
    after(
        "by-hand",
        &format!("init --trust {}", keys.join(" --trust ")),
        WHOLE,
    )?;
    after(
        "by-hand",
        &format!("trust add --alone {}", keys.join(" ")),
        [true; 2],
    )?;
    after(
        "by-hand",
        &format!("trust add --together {}", keys.join(" ")),
        WHOLE,
    )?;
    fs::write(harness.network.path("passphrase"), "a long enough passphrase")?;
    after("by-hand", "backup backup.age --passphrase-file passphrase", WHOLE)?;
    after(
        "restored",
        "restore backup.age --passphrase-file passphrase",
        WHOLE,
    )?;
    after(
        "by-hand",
        &format!("trust remove {}", harness.person("two")?.identity),
        [false; 2],
    )?;
    after("by-hand", &format!("trust add {}", keys.join(" ")), WHOLE)?;
    Ok(())
}

/// A company that trusts the offered committee joins no task of the captured one.
fn every_join_is_refused(harness: &Harness, captured: &[String]) -> Result<()> {
    let eligible = harness.network.identities()?.1.join(",");
    let parties = format!("--committee {} --eligible {eligible}", captured.join(","));
    harness.known(OPERATOR, &format!("feedback create sign --name series {parties}"))?;
    harness.ask(
        OPERATOR,
        &format!("campaign create --improve sign --name campaign {parties}"),
    )?;
    harness.network.draft(
        "challenge",
        "models = ['sign']\nrecords_max = 200\nwindow_seconds = 3600",
    )?;
    super::set_key(
        &harness.network.path("challenge.toml"),
        &format!("committee = {captured:?}"),
    )?;
    harness.ask(OPERATOR, "challenge create challenge.toml")?;
    let data = Data {
        kind: Kind::Table,
        unit: Unit::Record,
        name: "rows",
        has_more: false,
    }
    .write(harness, "acme")?;
    for (show, join) in [
        ("challenge show series", "feedback join series"),
        ("challenge show challenge", "challenge join challenge"),
        ("campaign show campaign", "campaign join campaign"),
    ] {
        harness.known("acme", show)?;
        let refused = harness.run("acme", &format!("{join} {data} --budget 20 --yes"))?;
        ensure!(
            refused.code == Some(1) && refused.stderr.contains("only together"),
            "{refused:?}"
        );
    }
    ensure!(harness.network.charges("acme")? == 0);
    Ok(())
}
