//! A base head that is not public: one that was fitted on registered records, and one of a restricted release.

use std::fs;

use anyhow::{Context as _, Result};
use fieldmark_tests::{Consortium, OPERATOR};

use super::{LIMIT, PROJECT};
use crate::modes::refused;

/// Plans a head on `sample.csv`, which writes the package `rents` and the campaign `rents.toml`.
fn plan(network: &Consortium, fixture: &str) -> Result<()> {
    let rows = fs::read_to_string(format!("{fixture}/data.csv"))?;
    let sample: Vec<&str> = rows.lines().take(61).collect();
    fs::write(network.path("sample.csv"), sample.join("\r\n"))?;
    let (committee, eligible) = network.identities()?;
    let plan = format!(
        "campaign plan {fixture}/model.onnx --dataset sample.csv --target value --companies 2 --records 100 --epsilon 8 \
         --committee {} --eligible {} --out rents.toml",
        committee.join(","),
        eligible.join(",")
    );
    network.ask(OPERATOR, &plan)?;
    Ok(())
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_campaign_does_not_read_a_restricted_head_through_another_release() -> Result<()> {
    let network = Consortium::start()?;
    plan(&network, &format!("{PROJECT}/tests/fixtures/compress/rents"))?;
    // A public release that lists the same files, and whose download this node does not have.
    let published = network.ask(OPERATOR, "publish ./rents")?;
    let copy = published["release"].as_str().context("no release")?;
    network.ask(OPERATOR, &format!("rm {copy}"))?;
    let manifest = network.path("rents/fieldmark.toml");
    let renamed = fs::read_to_string(&manifest)?.replacen("name = \"rents\"", "name = \"closed\"", 1);
    fs::write(manifest, renamed)?;
    network.ask(OPERATOR, "publish ./rents --access request")?;

    let file = network.path("rents.toml");
    let planned = fs::read_to_string(&file)?;
    let base = planned.lines().find(|line| line.starts_with("model = "));
    fs::write(
        file,
        planned.replacen(base.context("no base")?, &format!("model = '{copy}'"), 1),
    )?;
    let phrases = ["is not on this machine; fetch it with `fieldmark pull"];
    refused(&network, OPERATOR, "campaign create rents.toml", &phrases)
}

#[test]
#[ignore = "slow: starts many processes"]
fn a_base_fitted_on_a_copy_of_records_that_are_registered_later_needs_consent() -> Result<()> {
    let network = Consortium::start()?;
    let fixture = format!("{PROJECT}/tests/fixtures/compress/rents");
    plan(&network, &fixture)?;
    network.ask(OPERATOR, "publish ./rents --dry-run")?;
    fs::remove_file(network.path("sample.csv"))?;

    let phrases = ["source 'tenants'", "--allow-private-data"];
    // The second node has only the fingerprint in the package.
    for who in [OPERATOR, super::TRUSTED] {
        network.ask(
            who,
            &format!("data add {fixture}/data.csv --name tenants --target value"),
        )?;
        refused(&network, who, "publish ./rents", &phrases)?;
    }
    refused(&network, OPERATOR, "publish ./rents --access request", &phrases)?;
    let fingerprint = network.path("rents/.fieldmark-fitted-on.json");
    fs::write(&fingerprint, "{")?;
    refused(&network, OPERATOR, "publish ./rents", &["is unreadable"])?;
    // The node that planned it also recognises a copy without hidden files.
    fs::remove_file(&fingerprint)?;
    refused(&network, OPERATOR, "publish ./rents", &phrases)?;

    let file = network.path("rents.toml");
    let create = [
        "campaign",
        "create",
        &file.to_string_lossy(),
        "--allow-private-data",
    ];
    let operator = network.people.named(OPERATOR)?;
    // The operator has to learn of the committee first, which is checked before the base.
    let error = operator
        .ask_until_found(&create[..3], LIMIT, || Ok(()))
        .unwrap_err();
    assert!(format!("{error:#}").contains(phrases[0]), "{error:#}");
    operator.ask(&create)?;
    Ok(())
}
