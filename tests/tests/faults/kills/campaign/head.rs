//! Every role is killed in every step of a head campaign: the class sums, a gradient round and the comparison.

use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_tests::{Digits, Nodes, People, set_keys, until};
use serde_json::Value;

use super::{AUTHOR, CAMPAIGN, STRANGER, check_charges, create_and_join, released, show, verify};
use crate::kills::victim::{Victim, kill_all_once};
use crate::kills::{COMPANIES, HELPERS, IMAGES, LEADER, LIMIT, add_datasets, draw, everyone};

const ASSETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../demo/assets");
const ROUNDS: u64 = 2;
const SEVERITIES: &str = "contrast=2";

#[test]
#[ignore = "slow: kills nodes at every step"]
fn every_role_is_killed_in_every_step_of_a_head_campaign() -> Result<()> {
    let (seed, mut random) = draw("head campaign")?;
    let folder = tempfile::tempdir()?;
    let people = everyone(folder.path())?;
    let mut nodes = Nodes::start(&people, folder.path())?;
    add_datasets(&people, folder.path(), seed, SEVERITIES, "16")?;
    let file = folder.path().join("campaign.toml");
    plan(&people, &file)?;
    let (isolated, trusted) = COMPANIES.split_at(2);
    create_and_join(&people, &file, trusted)?;

    // No step ends without all these roles, so the campaign cannot run ahead while one of them is down.
    let stranger = people.named(STRANGER)?;
    for step in 0..=ROUNDS {
        until("the next step to open", LIMIT, || {
            let campaign = show(stranger)?;
            let opened = campaign
                .get("steps")
                .and_then(Value::as_array)
                .map_or(0, Vec::len);
            Ok((released(&campaign) >= step && opened as u64 > step).then_some(()))
        })?;
        let [helper, isolated, trusted] = [&HELPERS[..], isolated, trusted].map(|names| random.choose(names));
        let roles = [LEADER, helper, AUTHOR, isolated, trusted];
        let mut victims = roles.map(|name| Victim::new(&mut random, name, step, 1_000));
        kill_all_once(&people, &mut nodes, &mut victims, |_, _, _| Ok(true))?;
    }

    let comparison = until("the result to be compared", LIMIT, || {
        stranger.comparison(CAMPAIGN)
    })?;
    people.board(&comparison, LIMIT, || Ok(()))?;
    check_charges(&people)?;
    verify(stranger)?;
    // The base scores at chance, and so would a head that was trained on empty reports. The random split and the noise hide
    // the gain of 0.85 with probability below 1e-9.
    let campaign = show(stranger)?;
    ensure!(
        campaign.pointer("/verdict/outcome") == Some(&"better".into()),
        "{campaign}"
    );
    nodes.stop()
}

/// Plans a head on the demo's CNN from unlabelled images.
fn plan(people: &People, file: &Path) -> Result<()> {
    let (assets, public) = (Path::new(ASSETS), file.with_file_name("public.csv"));
    for images in Digits::read(&assets.join("digits.csv.gz"))?.deal(0..560, 1, 100, 1)? {
        images.write_unlabelled(&public)?;
    }
    let committee = people.identities(&[LEADER, HELPERS[0], HELPERS[1]])?.join(",");
    let eligible = people.identities(&COMPANIES)?.join(",");
    let line = format!(
        "campaign plan --name {CAMPAIGN} --classes 0,1,2,3,4,5,6,7,8,9 --range 0..16 --severity-of {SEVERITIES} --dimension 16 \
         --epsilon 4 --companies {} --records {IMAGES} --committee {committee} --eligible {eligible}",
        COMPANIES.len()
    );
    let paths = [assets.join("cnn"), public, file.to_owned()].map(|path| path.display().to_string());
    let [model, public, out] = paths.each_ref().map(String::as_str);
    let words: Vec<&str> = line
        .split(' ')
        .chain([model, "--dataset", public, "--out", out])
        .collect();
    people.named(AUTHOR)?.ask(&words)?;
    set_keys(
        file,
        &[
            &format!("rounds = {ROUNDS}"),
            "sums_share = 0.6",
            "bounds = [0.3, 0.1]",
            "first_round_seconds = 60",
            "round_seconds = 20",
            "comparison_epsilon = 6.0",
        ],
    )
}
