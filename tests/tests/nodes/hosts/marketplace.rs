//! Restricted models on three hosts, of which the customer's is behind a router: access for feedback, and for a challenge.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Host, Hosts, Participant, Programs, Running, or_skip, until};
use serde_json::Value;

use super::challenge::{challenge, dataset};
use super::{FOUND_MAX, invite, model, newcomer, pull_and_ask};
use crate::modes::{at, mentions};

/// The period of the feedback series, and the length of its windows.
const PERIOD_SECONDS: u64 = 6;

/// The vendor aggregates and contributes too, which completes the committee and the minimum batch.
struct Market<'h> {
    hosts: &'h [Host; 3],
    vendor: Participant,
    partner: Participant,
    acme: Participant,
}

fn ask(one: &Participant, line: &str) -> Result<Value> {
    one.ask(&Vec::from_iter(line.split_whitespace()))
}

/// Repeats a command while it fails, because a record has not arrived yet.
fn eventually(one: &Participant, line: &str) -> Result<Value> {
    let mut last = None;
    let waited = until(line, FOUND_MAX, || {
        Ok(ask(one, line).map_err(|error| last = Some(error)).ok())
    });
    waited.with_context(|| format!("{last:?}"))
}

fn refused(one: &Participant, line: &str, phrases: &[&str]) -> Result<()> {
    let output = one.run(&Vec::from_iter(line.split_whitespace()))?;
    mentions(&output, phrases)?;
    ensure!(output.success().is_err(), "`{line}` succeeded");
    Ok(())
}

/// Waits until the only grant of a model has this state, and its last decision this basis.
fn wait_for(one: &Participant, model: &str, (state, basis): (&str, &str)) -> Result<Value> {
    let mut row = Value::Null;
    let waited = until(
        &format!("{model} to be {state} at {}", one.name),
        FOUND_MAX,
        || {
            row = at(&ask(one, &format!("access list {model}"))?, "/access/0")?.clone();
            let last = at(&row, "/decisions")?.as_array().and_then(|all| all.last());
            let fits =
                at(&row, "/standing/state")? == state && last.is_some_and(|last| last["basis"] == basis);
            Ok(fits.then_some(()))
        },
    );
    waited.with_context(|| row.to_string())?;
    Ok(row)
}

impl Market<'_> {
    /// Publishes a version with a file of its own, and waits until the customer knows it.
    fn publish(&self, name: &str, version: &str, access: &str) -> Result<()> {
        let package = model(self.hosts[0].folder(), name)?;
        let manifest = package.join("fieldmark.toml");
        fs::write(
            &manifest,
            fs::read_to_string(&manifest)?.replace("1.0.0", version),
        )?;
        fs::write(package.join("weights.bin"), format!("{name} {version}"))?;
        self.vendor
            .ask(&["publish", &package.to_string_lossy(), "--access", access])?;
        eventually(&self.acme, &format!("show {name}@{version}")).map(drop)
    }

    /// Writes the file of a challenge, and returns the command that creates it.
    fn draft(&self, host: &Host, change: impl Fn(String) -> String) -> Result<String> {
        let file = host.folder().join("challenge.toml");
        fs::write(
            &file,
            change(challenge(
                [&self.vendor, &self.partner],
                [&self.vendor, &self.acme],
            )),
        )?;
        Ok(format!("challenge create {}", file.display()))
    }

    fn find_request_and_pull(&self) -> Result<()> {
        let acme = &self.acme;
        self.publish("sides", "1.0.0", "feedback")?;
        let found = eventually(acme, "search sides --access feedback")?;
        ensure!(at(&found, "/releases/0/name")? == "sides", "{found}");
        refused(acme, "pull sides", &["restricted", "--accept-license"])?;
        ask(acme, "access request sides --accept-license --wait 60")?;
        wait_for(acme, "sides", ("granted", "first-feedback"))?;
        pull_and_ask(&self.hosts[2], acme, "sides")
    }

    fn renew_through_feedback(&self) -> Result<()> {
        let (vendor, acme) = (&self.vendor, &self.acme);
        // The first grant has 30 days, because there was no series.
        ask(vendor, "access grant sides acme --days 0.00001")?;
        self.publish("sides", "1.1.0", "feedback")?;
        self.publish("sides", "1.2.0", "feedback")?;
        wait_for(acme, "sides", ("ended", "manual"))?;
        refused(acme, "pull sides@1.1.0", &["grant has ended"])?;

        let create = self.draft(&self.hosts[0], |text| {
            let window = format!("window_seconds = {PERIOD_SECONDS}\nopens_in_seconds = 4");
            let series = format!(
                "[feedback]\nperiod_seconds = {PERIOD_SECONDS}\nwindows = 50\nrate = 1.0\nlabel_delay = 1\n"
            );
            text.replace("window_seconds = 60", &window)
                .replace("\"clean\"", "\"field\"")
                + &series
        })?;
        eventually(vendor, &create)?;
        for company in [vendor, acme] {
            ask(company, &format!("trust add {}", self.partner.identity))?;
            eventually(
                company,
                "feedback join sides-in-use --budget 8 --trust-models --force",
            )?;
        }
        wait_for(acme, "sides", ("granted", "renewal"))?;
        eventually(acme, "pull sides@1.1.0")?;
        for company in [vendor, acme] {
            ask(company, "feedback leave sides-in-use")?;
        }
        Ok(())
    }

    fn contribute_to_a_challenge(&self) -> Result<()> {
        let Self {
            vendor,
            partner,
            acme,
            hosts,
        } = self;
        self.publish("edges", "1.0.0", "request")?;
        eventually(partner, "show edges")?;
        let create = self.draft(&hosts[1], |text| text.replace("sides", "edges"))?;
        let agree = format!("endorse {} --as operator.edges", partner.identity);
        refused(partner, &create, &["has not agreed", &agree])?;
        ask(vendor, &agree)?;
        eventually(partner, &create)?;
        for (host, company) in [(&hosts[0], vendor), (&hosts[2], acme)] {
            dataset(host, company)?;
            eventually(company, "challenge show edges-in-use")?;
        }
        let join = "challenge join edges-in-use --dataset sides --trust-models";
        let request = "access request edges --challenge edges-in-use --accept-license";
        eventually(vendor, join)?;
        refused(acme, join, &[request])?;
        let granted = ask(acme, &format!("{request} --wait 60"))?;
        let shown = ask(acme, "challenge show edges-in-use")?;
        ensure!(
            at(&granted, "/standing/until_ms")? == at(&shown, "/closes_at_ms")?,
            "{granted} {shown}"
        );
        ask(acme, join)?;
        let board = ask(acme, "leaderboard edges-in-use --wait 40")?;
        ensure!(at(&board, "/contributors")? == 2, "{board}");
        Ok(())
    }
}

#[test]
#[ignore = "slow: several hosts"]
fn a_model_is_found_granted_pulled_renewed_through_feedback_and_refused_afterwards() -> Result<()> {
    let programs = Programs::beside_this_test()?;
    let Some(mut hosts) = or_skip(Hosts::on_the_internet(&programs, 3)) else {
        return Ok(());
    };
    hosts.take_home(&programs, 2)?;
    let hosts = hosts.first()?;
    let [office, other, home] = hosts;
    let vendor = office.init("vendor", &["aggregator", "provider", "company"])?;
    let _vendor_node = Running::start(&vendor)?;
    let line = invite(&vendor, &[])?;
    let (partner, _partner_node) = newcomer(other, "partner", &["aggregator"], &line)?;
    let (acme, _acme_node) = newcomer(home, "acme", &["company"], &line)?;
    let market = Market {
        hosts,
        vendor,
        partner,
        acme,
    };

    market.find_request_and_pull()?;
    market.renew_through_feedback()?;
    // The renewal runs out meanwhile.
    market.contribute_to_a_challenge()?;
    for party in [&market.vendor, &market.acme] {
        wait_for(party, "sides", ("ended", "renewal"))?;
    }
    refused(&market.acme, "pull sides@1.2.0", &["grant has ended"])
}
