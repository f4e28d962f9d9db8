//! `--training`: after the leaderboard, the companies train a new head on the CNN's last hidden layer.
//!
//! Their cameras lose contrast and light. The CNN's author has such images but no labels, so the base head scores at chance, and
//! the result beats it by far more than any noise. The companies join in trusted mode, because isolated mode waits for the
//! worst-case time of every record.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::assets;
use super::folder::Folder;
use super::participants::{COMMITTEE, COMPANIES, IMAGES, RESEARCHERS, TRAINING};
use super::run::Run;
use super::say;
use super::scoreboard::Scoreboard;
use crate::{Digits, LABELS, Participant, People, together};

/// Name of the campaign and of its base model.
const CAMPAIGN: &str = "digits-under-bad-light";
/// Name of each company's dataset with the degraded images.
const DATASET: &str = "worse";
/// The views of an image beside the clean one.
const SEVERITIES: &str = "contrast=3,low-light=3,sensor-noise=2";
/// The author's images, from which the projection is computed.
const PUBLIC_IMAGES: usize = 200;
/// ε of all rounds.
const EPSILON: &str = "4";
/// ε that a company allows for all rounds and the comparison together.
const EPSILON_MAX: &str = "6";

/// Runs the campaign on the running nodes, and checks its result.
pub(super) fn run(run: &mut Run<'_>, people: &People, source: &str) -> Result<()> {
    let [.., (author, model)] = &RESEARCHERS;
    let (author, file) = (people.named(author)?, run.folder.campaign().join("campaign.toml"));
    run.phase(
        "worse",
        "the cameras lose contrast and brightness (fieldmark data views, add)",
        |run| add_datasets(run, people, source),
    )?;
    let what = format!(
        "{} adds an untrained head to digits-{model}, using {PUBLIC_IMAGES} unlabelled images (fieldmark campaign plan)",
        author.name
    );
    let rounds = run.phase("prepare", &what, |run| plan(run, people, &file))?;
    run.phase(
        "campaign",
        "the base model is published and the campaign is signed (fieldmark campaign create)",
        |_| author.ask(&["campaign", "create", &file.to_string_lossy()]),
    )?;
    run.phase(
        "enlist",
        "the companies compute their features once, and join within a privacy budget (fieldmark campaign join)",
        |run| join(run, people),
    )?;
    let what = "sums of features and gradients are released with noise; every node computes the same head";
    let started = Instant::now();
    run.phase("rounds", what, |run| follow(run, author, rounds))?;
    let figures = serde_json::json!({ "rounds": rounds, "seconds": started.elapsed().as_secs_f64() });
    Folder::write(&run.folder.training_json(), &format!("{figures}\n"))?;
    let what = "the result is compared with its base model on held-out images (fieldmark leaderboard)";
    let board = run.phase("compare", what, |run| compare(run, people, author))?;
    say(format_args!("\n{board}"));
    board.check(COMPANIES.len(), 2)?;
    run.phase(
        "verify",
        "a non-participant recomputes the release (fieldmark campaign verify)",
        |run| verify(run, people, rounds),
    )?;
    run.phase(
        "refit",
        "a company adapts the result to its own images, at no privacy cost (fieldmark campaign refit)",
        |run| refit(run, people),
    )
}

fn add_datasets(run: &Run<'_>, people: &People, source: &str) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        let views = run.views(one, "worse", SEVERITIES)?;
        one.ask(&["dataset", "add", &views, "--name", DATASET, "--source", source])
    })
    .map(drop)
}

/// Writes the campaign's file and its base package, and returns the number of rounds.
fn plan(run: &Run<'_>, people: &People, file: &Path) -> Result<u64> {
    let [.., (author, model)] = &RESEARCHERS;
    let (folder, assets) = (run.folder.campaign(), run.folder.assets());
    fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let (public, backbone) = (folder.join("public.csv"), assets.join(model));
    for images in Digits::read(&assets.join(assets::IMAGES))?.deal(TRAINING, 1, PUBLIC_IMAGES, 1)? {
        images.write_unlabelled(&public)?;
    }
    let classes: Vec<String> = (0..LABELS).map(|class| class.to_string()).collect();
    let eligible = people.identities(&COMPANIES.map(|company| company.name))?;
    let options = [
        ("--dataset", public.display().to_string()),
        ("--range", "0..16".to_owned()),
        ("--severity-of", SEVERITIES.to_owned()),
        ("--classes", classes.join(",")),
        ("--companies", COMPANIES.len().to_string()),
        ("--records", IMAGES.to_string()),
        ("--epsilon", EPSILON.to_owned()),
        ("--name", CAMPAIGN.to_owned()),
        ("--committee", people.identities(&COMMITTEE)?.join(",")),
        ("--eligible", eligible.join(",")),
        ("--out", file.display().to_string()),
    ];
    let backbone = backbone.to_string_lossy();
    let mut words = vec!["campaign", "plan", &backbone];
    words.extend(options.iter().flat_map(|(flag, value)| [*flag, value.as_str()]));
    let plan = people.named(author)?.ask(&words)?;
    let count = |name: &str| {
        let count = plan.get(name).and_then(Value::as_u64);
        count.with_context(|| format!("no '{name}' in the plan: {plan}"))
    };
    let (dimension, parameters, rounds) = (count("dimension")?, count("parameters")?, count("rounds")?);
    run.tell(&format!(
        "ε {EPSILON}; features: {dimension}, parameters: {parameters}, rounds: {rounds}"
    ));
    Ok(rounds)
}

fn join(run: &Run<'_>, people: &People) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        run.ask_until_found(one, &["campaign", "show", CAMPAIGN])?;
        let join = ["campaign", "join", CAMPAIGN, "--dataset", DATASET];
        one.ask(&[&join[..], &["--budget", EPSILON_MAX, "--trust-models"]].concat())
    })
    .map(drop)
}

/// Prints the released rounds until the last.
fn follow(run: &Run<'_>, author: &Participant, rounds: u64) -> Result<()> {
    let mut before = 0;
    run.until("all rounds to be released", || {
        let shown = author.ask(&["campaign", "show", CAMPAIGN])?;
        let released = shown.get("released").and_then(Value::as_u64).unwrap_or(0);
        if released > before {
            let epsilon = number(&shown, "/epsilon_released")?;
            run.tell(&format!("round {released} of {rounds}, ε {epsilon:.2} so far"));
            before = released;
        }
        Ok((released >= rounds).then_some(()))
    })
}

fn compare(run: &Run<'_>, people: &People, author: &Participant) -> Result<Scoreboard> {
    let challenge = run.until("the result to be compared", || author.comparison(CAMPAIGN))?;
    let board = Scoreboard::parse(&run.board(people, &challenge)?)?;
    let shown = author.ask(&["campaign", "show", CAMPAIGN])?;
    let verdict = shown.get("verdict").unwrap_or(&Value::Null);
    ensure!(
        verdict.get("outcome").and_then(Value::as_str) == Some("better"),
        "the result is not significantly better than its base model: {verdict}"
    );
    Ok(board)
}

fn verify(run: &Run<'_>, people: &People, rounds: u64) -> Result<()> {
    let [(stranger, _), ..] = &RESEARCHERS;
    let verified = people.named(stranger)?.ask(&["campaign", "verify", CAMPAIGN])?;
    let hash = |name: &str| verified.get(name).and_then(Value::as_str);
    let (computed, published) = hash("computed").zip(hash("published")).context("no hashes")?;
    ensure!(
        computed == published,
        "computed {computed}, but the published hash is {published}"
    );
    run.tell(&format!("{stranger} reproduces the same bytes: {computed}"));
    let added_up = verified.get("rounds") == Some(&rounds.into());
    ensure!(added_up, "not all rounds were aggregated: {verified}");
    Ok(())
}

fn refit(run: &Run<'_>, people: &People) -> Result<()> {
    let [company, ..] = &COMPANIES;
    let out = run.folder.private().join(format!("{}-refitted", company.name));
    let words = ["campaign", "refit", CAMPAIGN, "--dataset", DATASET];
    let refitted = people
        .named(company.name)?
        .ask(&[&words[..], &["--out", &out.to_string_lossy()]].concat())?;
    run.tell(&format!(
        "accuracy on the {} held-out images of {}, with 95% confidence intervals:",
        number(&refitted, "/held_out")?,
        company.name
    ));
    for head in ["base", "alone", "joint", "refitted"] {
        let score = |part: &str| number(&refitted, &format!("/scores/{head}/{part}"));
        let (value, low, high) = (score("value")?, score("low")?, score("high")?);
        run.tell(&format!("{head:<9} {value:.3} [{low:.3}, {high:.3}]"));
    }
    Ok(())
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let number = value.pointer(pointer).and_then(Value::as_f64);
    number.with_context(|| format!("no number at {pointer} in {value}"))
}
