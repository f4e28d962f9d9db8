//! A node of release 0.2.0 meets a head campaign. Runs where its wheel lies beside the project (`../shared/released`).

use std::fs;

use anyhow::{Result, ensure};
use fieldmark_tests::Consortium;

use super::{CAMPAIGN, CLASSES, create_for_patterns, csv, images, newcomer};
use crate::hosts::released::{THIRD, unpacked, wheel};
use crate::modes::mentions;

#[test]
#[ignore = "slow: released versions"]
fn a_released_node_refuses_a_head_campaign_and_a_model_with_a_head() -> Result<()> {
    let Some(wheel) = wheel(THIRD)? else {
        return Ok(());
    };
    let network = Consortium::start()?;
    create_for_patterns(&network)?;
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
