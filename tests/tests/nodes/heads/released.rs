//! Nodes of released versions meet a head campaign. Runs where their wheels lie beside the project (`../shared/released`).

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Programs};

use super::{CAMPAIGN, CLASSES, PROJECT, create_for_patterns, csv, finished, images, train_on_rents};
use crate::hosts::released::{FIFTH, RELEASED_RULES, SEVENTH, unpacked, wheel};

#[test]
#[ignore = "slow: released versions"]
fn the_fifth_release_finishes_a_campaign_as_operator_and_as_contributor() -> Result<()> {
    finished_together(FIFTH)
}

#[test]
#[ignore = "slow: released versions"]
fn the_seventh_release_finishes_a_campaign_as_operator_and_as_contributor() -> Result<()> {
    finished_together(SEVENTH)
}

fn finished_together(release: &str) -> Result<()> {
    let Some(wheel) = wheel(release)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let (old, new) = (unpacked(&wheel, folder.path())?, Programs::beside_this_test()?);
    // A round needs both companies, one of each version.
    for (released, keys) in [
        ([OPERATOR, COMPANIES[0]], &[][..]),
        (["two", COMPANIES[1]], &[RELEASED_RULES]),
    ] {
        let programs_of = |name: &str| Programs::clone(if released.contains(&name) { &old } else { &new });
        let network = Consortium::mixed(programs_of, &COMPANIES)?;
        // The released version plans, so that the file has no key that it lacks.
        train_on_rents(&network, released[0], keys)?;
        finished(&network, COMPANIES[0])?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: released versions"]
fn the_seventh_release_refuses_a_default_campaign() -> Result<()> {
    let Some(wheel) = wheel(SEVENTH)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let (old, new) = (unpacked(&wheel, folder.path())?, Programs::beside_this_test()?);
    let [updated, outdated] = COMPANIES;
    let programs_of = |name: &str| Programs::clone(if name == outdated { &old } else { &new });
    let network = Consortium::mixed(programs_of, &COMPANIES)?;
    create_for_patterns(&network, &[])?;
    // A log is taken in order: who has this release has received the campaign.
    let later = Path::new(PROJECT).join("tests/fixtures/compress/rents/model.onnx");
    network.publish("later", &later)?;
    let show = format!("campaign show {CAMPAIGN}");
    network.ask(updated, &show)?;

    fs::write(network.path("own.csv"), csv(&images(outdated, CLASSES), true)?)?;
    network.ask(outdated, "data add own.csv --name own --epsilon 16 --delta 1e-6")?;
    // It cannot decode the campaign, and so does not find it.
    let join = format!("campaign join {CAMPAIGN} --dataset own --epsilon-max 12");
    for line in [show, join] {
        let refused = network.run(outdated, &line)?;
        ensure!(refused.code == Some(3), "{refused:?}");
    }
    ensure!(network.charges(outdated)? == 0);
    Ok(())
}
