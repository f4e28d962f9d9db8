//! Nodes of released versions meet a head campaign. Runs where their wheels lie beside the project (`../shared/released`).

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::{COMPANIES, Consortium, OPERATOR, Programs};

use super::{CAMPAIGN, CLASSES, create_for_patterns, csv, finished, images, newcomer, train_on_rents};
use crate::hosts::released::{FIFTH, RELEASED_RULES, SEVENTH, unpacked, wheel};
use crate::modes::{at, mentions};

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
    let refused = old.run(&join)?;
    ensure!(refused.code.is_some_and(|code| code != 0), "{refused:?}");
    mentions(&refused, &["update-fieldmark-to-join-this-campaign"])?;
    let budget = old.ask(&["budget"])?;
    ensure!(at(&budget, "/budgets/0/charges")? == 0, "{budget}");
    node.stop()
}
