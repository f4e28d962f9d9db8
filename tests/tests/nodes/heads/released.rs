//! A node of release 0.2.0 meets a head campaign. Runs where its wheel lies beside the project (`../shared/released`).

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Programs};

use super::{CAMPAIGN, CLASSES, create_for_patterns, csv, finished, images, newcomer, train_on_rents};
use crate::hosts::released::{FOURTH, THIRD, unpacked, wheel};
use crate::modes::mentions;

#[test]
#[ignore = "slow: released versions"]
fn the_fourth_release_finishes_a_campaign_as_operator_and_as_contributor() -> Result<()> {
    let Some(wheel) = wheel(FOURTH)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let (old, new) = (unpacked(&wheel, folder.path())?, Programs::beside_this_test()?);
    // A round needs both companies, one of each version.
    for released in [[OPERATOR, COMPANIES[0]], ["two", COMPANIES[1]]] {
        let programs_of = |name: &str| Programs::clone(if released.contains(&name) { &old } else { &new });
        let network = Consortium::mixed(programs_of, &COMPANIES)?;
        // The released version plans, because it cannot read a head with a radius.
        train_on_rents(&network, released[0])?;
        finished(&network, COMPANIES[0])?;
    }
    Ok(())
}

#[test]
#[ignore = "slow: released versions"]
fn a_released_node_refuses_a_head_campaign_and_a_model_with_a_head() -> Result<()> {
    let Some(wheel) = wheel(THIRD)? else {
        return Ok(());
    };
    let network = Consortium::start()?;
    create_for_patterns(&network, &[])?;
    let (old, node) = newcomer(&network, &unpacked(&wheel, &network.path("wheel"))?)?;
    let shown = old.run(&["campaign", "show", CAMPAIGN])?.success()?;
    mentions(&shown, &["needs a newer version of Fieldmark"])?;

    let file = network.path("own.csv");
    fs::write(&file, csv(&images("newcomer", CLASSES), true)?)?;
    let add = ["dataset", "add", &file.to_string_lossy(), "--name", "own"];
    old.ask(&[&add[..], &["--epsilon", "16", "--delta", "1e-6"]].concat())?;
    let join = [
        "campaign",
        "join",
        CAMPAIGN,
        "--dataset",
        "own",
        "--epsilon-max",
        "12",
    ];
    let refusals = [
        (&join[..], "update-fieldmark-to-join-this-campaign"),
        // It must not run the backbone without its head.
        (&["run", CAMPAIGN][..], "unknown field `head`"),
    ];
    for (words, phrase) in refusals {
        let refused = old.run(words)?;
        ensure!(refused.code.is_some_and(|code| code != 0), "{refused:?}");
        mentions(&refused, &[phrase])?;
    }
    node.stop()
}
