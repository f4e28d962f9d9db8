//! `--training`: a feedback series finds where a churn model fails, and a campaign trains its next version and compares both.
//!
//! The digits are too few for this: a campaign would hold out about 22 eights, and a sum by class has noise of 6.6 records. The
//! companies join the campaign in trusted mode, because isolated mode waits for the worst-case time of every record.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::customers::{self, CUSTOMERS};
use super::folder::Folder;
use super::participants::{COMMITTEE, COMPANIES, RESEARCHERS};
use super::run::Run;
use super::say;
use crate::node::is;
use crate::{Participant, People, together};

const MODEL: &str = "churn";
const PARENT: &str = "churn@1.0.0";
const VERSION: &str = "churn@1.1.0";
const SERIES: &str = "churn-in-use";
const CAMPAIGN: &str = "churn-improved";
/// The finding on fibre customers. The model does not know that category, so the series cannot name it.
pub(super) const CONDITION: &str = "rows with another value of 'service'";
/// ε of the window. The finding has a margin of over 20σ, and the campaign's selection of 8σ. The new version gains about 45 points
/// on 670 held-out fibre customers, with a standard error below 4.
const EPSILON: &str = "4";
/// ε of the window and the campaign together.
const BUDGET: &str = "8";
const ROUNDS_PER_LINE: u64 = 4;

/// Runs the loop on the running nodes. Returns the finding and its verdict in the new version, as `fieldmark show` prints them.
pub(super) fn run(run: &mut Run<'_>, people: &People, seed: u64) -> Result<String> {
    let [.., (name, _)] = &RESEARCHERS;
    let author = people.named(name)?;
    let what = format!(
        "{name} publishes a churn model that never saw a fibre customer (fieldmark publish, feedback create)"
    );
    run.phase("feedback", &what, |run| create_series(run, people, author))?;
    let what = format!("each company scores it on {CUSTOMERS} synthetic customers (fieldmark feedback join)");
    let finding = run.phase("report", &what, |run| {
        join_series(run, people, seed)?;
        finding(run, author)
    })?;
    say(format_args!("\n{finding}\n"));
    let what =
        "the companies join a campaign for its next version (fieldmark campaign create --improve, join)";
    run.phase("campaign", what, |run| start_campaign(run, people, author))?;
    let what = "sums of gradients are released with noise; every node computes the same correction";
    let started = Instant::now();
    let rounds = run.phase("rounds", what, |run| follow(run, author))?;
    let figures = serde_json::json!({ "rounds": rounds, "seconds": started.elapsed().as_secs_f64() });
    Folder::write(&run.folder.training_json(), &format!("{figures}\n"))?;
    let what = "the last round compared both versions on held-out customers (fieldmark show)";
    let verdicts = run.phase("compare", what, |run| verdicts(run, author))?;
    say(format_args!("\n{verdicts}\n"));
    let what = "a non-participant recomputes the release (fieldmark campaign verify)";
    run.phase("verify", what, |run| verify(run, people, rounds))?;
    let brief = verdicts
        .lines()
        .filter(|line| line.starts_with(VERSION) || line.contains(CONDITION));
    Ok(format!("{finding}\n{}", Vec::from_iter(brief).join("\n")))
}

/// Fails unless a result of `fieldmark show --json` has a significant gain under [`CONDITION`].
pub(super) fn check_gain(result: &Value) -> Result<()> {
    let conditions = result.pointer("/verdicts/conditions").and_then(Value::as_array);
    let verdict = conditions.and_then(|all| all.iter().find(|one| is(one, "condition", CONDITION)));
    let verdict = verdict.with_context(|| format!("no verdict on {CONDITION} in {result}"))?;
    ensure!(
        number(verdict, "/change/lo")? > 0.0,
        "{VERSION} is not significantly better than {PARENT}: {verdict}"
    );
    Ok(())
}

fn create_series(run: &Run<'_>, people: &People, author: &Participant) -> Result<()> {
    author.ask(&["publish", &run.folder.assets().join(MODEL).to_string_lossy()])?;
    let eligible = people.identities(&COMPANIES.map(|company| company.name))?;
    let options = [
        ("--committee", people.identities(&COMMITTEE)?.join(",")),
        ("--eligible", eligible.join(",")),
        ("--reports-expected", COMPANIES.len().to_string()),
        ("--records-max", CUSTOMERS.to_string()),
        ("--epsilon", EPSILON.to_owned()),
    ];
    let mut words = vec!["feedback", "create", MODEL];
    words.extend(options.iter().flat_map(|(flag, value)| [*flag, value.as_str()]));
    author.ask(&words).map(drop)
}

fn customers_file(run: &Run<'_>, company: &str) -> String {
    let file = run.folder.private().join(format!("{company}-customers.csv"));
    file.display().to_string()
}

fn join_series(run: &Run<'_>, people: &People, seed: u64) -> Result<()> {
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        let file = customers_file(run, company.name);
        Folder::write(file.as_ref(), &customers::csv(seed, company.name))?;
        run.ask_until_found(one, &["challenge", "show", SERIES])?;
        let join = ["feedback", "join", SERIES, "--dataset", &file];
        one.ask(&[&join[..], &["--budget", BUDGET, "--yes"]].concat())
    })
    .map(drop)
}

/// Waits for the first result of a release.
fn result(run: &Run<'_>, author: &Participant, release: &str) -> Result<Value> {
    run.until(&format!("a result of {release}"), || {
        let shown = run.ask_until_found(author, &["show", release])?;
        Ok(shown.pointer("/results/0").cloned())
    })
}

fn finding(run: &Run<'_>, author: &Participant) -> Result<String> {
    result(run, author, PARENT)?;
    let shown = author.printed(&["show", PARENT])?;
    let line = shown.lines().find(|line| line.contains(CONDITION));
    line.map(str::to_owned)
        .with_context(|| format!("no finding on {CONDITION} in:\n{shown}"))
}

fn start_campaign(run: &Run<'_>, people: &People, author: &Participant) -> Result<()> {
    author.ask(&["campaign", "create", "--improve", MODEL])?;
    together(&COMPANIES, |company| {
        let one = people.named(company.name)?;
        let file = customers_file(run, company.name);
        run.ask_until_found(one, &["campaign", "show", CAMPAIGN])?;
        one.ask(&["campaign", "join", CAMPAIGN, "--dataset", &file, "--trust-models"])
    })
    .map(drop)
}

/// Prints the progress until the last round is released, and returns the number of rounds.
fn follow(run: &Run<'_>, author: &Participant) -> Result<u64> {
    let show = || author.ask(&["campaign", "show", CAMPAIGN]);
    let rounds = count(&show()?, "rounds")?;
    let mut released = 0;
    while released < rounds {
        let awaited = rounds.min(released + ROUNDS_PER_LINE);
        let shown = run.until(&format!("round {awaited} to be released"), || {
            let shown = show()?;
            Ok((count(&shown, "released")? >= awaited).then_some(shown))
        })?;
        released = count(&shown, "released")?;
        let epsilon = number(&shown, "/epsilon_released")?;
        run.tell(&format!("round {released} of {rounds}, ε {epsilon:.2} so far"));
    }
    Ok(rounds)
}

fn verdicts(run: &Run<'_>, author: &Participant) -> Result<String> {
    check_gain(&result(run, author, VERSION)?)?;
    let shown = author.printed(&["show", VERSION])?;
    let verdicts = shown.lines().take_while(|line| !line.starts_with("Measured on "));
    Ok(Vec::from_iter(verdicts).join("\n"))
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

fn count(value: &Value, name: &str) -> Result<u64> {
    let count = value.get(name).and_then(Value::as_u64);
    count.with_context(|| format!("no '{name}' in {value}"))
}

fn number(value: &Value, pointer: &str) -> Result<f64> {
    let number = value.pointer(pointer).and_then(Value::as_f64);
    number.with_context(|| format!("no number at {pointer} in {value}"))
}
