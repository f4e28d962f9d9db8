//! `--training`: after the board, the CNN gets better on images that its author never sees.
//!
//! The companies' cameras got worse: their images lose contrast and light. A campaign over all five trains the model's head in
//! some rounds, and what comes of it is compared with what it began from on images that no campaign trains on.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::folder::Folder;
use super::participants::{COMPANIES, IMAGES, RESEARCHERS};
use super::run::Run;
use super::say;
use super::scoreboard::Scoreboard;
use crate::{Participant, People, together};

/// Name of the campaign.
const CAMPAIGN: &str = "digits-under-bad-light";
/// Name of each company's dataset with what its cameras see now.
const DATASET: &str = "worse";
/// What they see beside clean images.
const SEVERITIES: &str = "contrast=4,low-light=5,sensor-noise=3";
const SLICES: [&str; 4] = ["clean", "contrast", "low-light", "sensor-noise"];
const ROUNDS: u64 = 20;
/// ε that a company allows all rounds and the comparison together.
const EPSILON_MAX: &str = "6";

/// Plays the campaign on the nodes that are there, and checks what came of it.
pub(super) fn run(run: &mut Run<'_>, people: &People, committee: &[&str], source: &str) -> Result<()> {
    let [.., (author, model)] = &RESEARCHERS;
    let (author, base) = (people.named(author)?, format!("digits-{model}@1.0.0"));
    run.phase(
        "worse",
        "the cameras lose contrast and brightness (fieldmark data views, add)",
        |run| add_datasets(run, people, source),
    )?;
    let what = format!(
        "{} starts a campaign to improve {base} (fieldmark campaign create)",
        author.name
    );
    run.phase("campaign", &what, |run| {
        let path = run.folder.private().join("campaign.toml");
        Folder::write(&path, &file(people, committee, &base)?)?;
        author
            .ask(&["campaign", "create", &path.to_string_lossy()])
            .map(drop)
    })?;
    run.phase(
        "enlist",
        "the companies join, within a privacy budget (fieldmark campaign join)",
        |run| join(run, people),
    )?;
    let what = "gradients are clipped, summed and released with noise; every node computes the next weights";
    let started = Instant::now();
    run.phase("rounds", what, |run| follow(run, author))?;
    let figures = serde_json::json!({ "rounds": ROUNDS, "seconds": started.elapsed().as_secs_f64() });
    Folder::write(&run.folder.training_json(), &format!("{figures}\n"))?;
    let what = "the result is compared with its base model on held-out images (fieldmark leaderboard)";
    let board = run.phase("compare", what, |run| compare(run, people, author))?;
    say(format_args!("\n{board}"));
    run.phase(
        "verify",
        "a non-participant recomputes the release (fieldmark campaign verify)",
        |run| verify(run, people),
    )?;
    board.check(COMPANIES.len(), 2)?;
    board.apart()
}

fn add_datasets(run: &Run<'_>, people: &People, source: &str) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        let file = |kind: &str| {
            let name = format!("{}.{kind}.csv", company.name);
            run.folder.private().join(name).to_string_lossy().into_owned()
        };
        let (clean, views) = (file("clean"), file("worse"));
        let made = [
            "dataset", "views", &clean, "--out", &views, "--clean", "--max", "16",
        ];
        one.ask(&[&made[..], &["--severity-of", SEVERITIES]].concat())?;
        one.ask(&["dataset", "add", &views, "--name", DATASET, "--source", source])
    })
    .map(drop)
}

fn file(people: &People, committee: &[&str], base: &str) -> Result<String> {
    let committee = people.identities(committee)?;
    Ok(format!(
        "name = \"{CAMPAIGN}\"\nabout = \"Digits on tills whose cameras lose contrast and light\"\nmodel = \"{base}\"\ntrain = \
         \"head\"\nversion = \"1.1.0\"\nslices = {SLICES:?}\ncommittee = {committee:?}\nepsilon = 4.0\ndelta = 1e-6\nrounds = \
         {ROUNDS}\nclip = 1.0\nlearning_rate = 0.5\ncompanies = {}\nrecords = {IMAGES}\nround_seconds = 60\n",
        COMPANIES.len()
    ))
}

fn join(run: &Run<'_>, people: &People) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        run.ask_until_found(one, &["campaign", "show", CAMPAIGN])?;
        let words = [
            "campaign",
            "join",
            CAMPAIGN,
            "--dataset",
            DATASET,
            "--epsilon-max",
            EPSILON_MAX,
        ];
        one.ask(&words)
    })
    .map(drop)
}

/// Follows the rounds until the last is released. Each third of them has its own time.
fn follow(run: &Run<'_>, author: &Participant) -> Result<()> {
    for third in 1..=3 {
        let shown = run.until("more rounds to be released", || {
            let campaign = author.ask(&["campaign", "show", CAMPAIGN])?;
            let released = campaign.get("released").and_then(Value::as_u64).unwrap_or(0);
            Ok((released >= third * ROUNDS / 3).then_some(campaign))
        })?;
        let released = shown.get("released").and_then(Value::as_u64).unwrap_or(0);
        let epsilon = shown.get("epsilon_released").and_then(Value::as_f64);
        let epsilon = epsilon.unwrap_or(f64::NAN);
        run.tell(&format!("{released} of {ROUNDS} rounds, ε {epsilon:.2} so far"));
    }
    Ok(())
}

fn compare(run: &Run<'_>, people: &People, author: &Participant) -> Result<Scoreboard> {
    let challenge = run.until("the result to be compared", || author.comparison(CAMPAIGN))?;
    Scoreboard::parse(&run.board(people, &challenge)?)
}

fn verify(run: &Run<'_>, people: &People) -> Result<()> {
    let [(stranger, _), ..] = &RESEARCHERS;
    let verified = people.named(stranger)?.ask(&["campaign", "verify", CAMPAIGN])?;
    let hash = |name: &str| verified.get(name).and_then(Value::as_str);
    let (computed, published) = hash("computed").zip(hash("published")).context("no hashes")?;
    ensure!(
        computed == published,
        "computed {computed}, but the published hash is {published}"
    );
    run.tell(&format!("{stranger} reproduces the same bytes: {computed}"));
    let added_up = verified.get("rounds") == Some(&ROUNDS.into());
    ensure!(added_up, "not all rounds were aggregated: {verified}");
    Ok(())
}
