//! A base head that was fitted on registered records is published only with `--allow-private-data`.

use std::fs;

use anyhow::Result;
use fieldmark_tests::{Consortium, OPERATOR};

use super::{LIMIT, PROJECT};
use crate::modes::refused;

#[test]
#[ignore = "slow: starts many processes"]
fn a_base_fitted_on_a_copy_of_records_that_are_registered_later_needs_consent() -> Result<()> {
    let network = Consortium::start()?;
    let fixture = format!("{PROJECT}/tests/fixtures/compress/rents");
    let rows = fs::read_to_string(format!("{fixture}/data.csv"))?;
    let sample: Vec<&str> = rows.lines().take(61).collect();
    fs::write(network.path("sample.csv"), sample.join("\r\n"))?;
    let (committee, eligible) = network.identities()?;
    let plan = |name: &str| {
        format!(
            "campaign plan {fixture}/model.onnx --dataset sample.csv --target value --companies 2 --records 100 --epsilon 8 \
             --committee {} --eligible {} --out {name}.toml",
            committee.join(","),
            eligible.join(",")
        )
    };
    network.ask(OPERATOR, &plan("rents"))?;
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
