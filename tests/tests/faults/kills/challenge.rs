//! The leader, a helper, a company and a researcher are killed in the middle of a challenge, and the board is the one that
//! was promised.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use fieldmark_tests::{MODELS, Nodes, People, Spec, audited, together, until};
use serde_json::{Value, json};

use super::victim::{Victim, kill_all_once};
use super::{COMPANIES, HELPERS, IMAGES, LEADER, LIMIT, RESEARCHERS, add_datasets, draw, everyone, publish};

const CHALLENGE: &str = "digits-under-fire";
/// Half-widths of a 95% interval (5.9σ). Noise takes one of the four checked values further with probability below 1e-7, and a
/// missing or repeated report moves the count twice as far.
const SLACK: f64 = 3.0;

/// A point of the flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Point {
    /// The companies have joined.
    Joined,
    /// The committee has this many reports.
    Reports(u64),
    /// Somebody's contribution has come to this state.
    Contribution(&'static str),
}

/// Whether a point of the flow has come, as far as those that run tell.
fn reached(point: &Point, nodes: &Nodes, victim: &str) -> Result<bool> {
    let is = |event: &Value, name: &str, value: &str| event.get(name).and_then(Value::as_str) == Some(value);
    let told = |name: &str, fits: &dyn Fn(&Value) -> bool| -> Result<bool> {
        // Whoever is down just now tells nothing.
        let Ok((node, _)) = nodes.of(name) else {
            return Ok(false);
        };
        Ok(node.events()?.iter().any(fits))
    };
    match *point {
        Point::Joined => Ok(true),
        // The helpers know the number in the end, should the leader be down when it is reached.
        Point::Reports(least) => [LEADER].iter().chain(&HELPERS).try_fold(false, |before, name| {
            let reports = |event: &Value| event.get("reports").and_then(Value::as_u64);
            Ok(before
                || told(name, &|event| {
                    is(event, "event", "batch") && reports(event) >= Some(least)
                })?)
        }),
        Point::Contribution(state) => told(victim, &|event| {
            is(event, "event", "contribution") && is(event, "state", state)
        }),
    }
}

#[test]
#[ignore = "slow: kills nodes at every step"]
fn killed_nodes_resume_and_the_board_is_right() -> Result<()> {
    let (seed, mut random) = draw("kills")?;
    let folder = tempfile::tempdir()?;
    let people = everyone(folder.path())?;
    let mut nodes = Nodes::start(&people, folder.path())?;

    publish(&people)?;
    // What `publish` acknowledged is there after a power failure at any moment.
    let researcher = random.choose(&RESEARCHERS);
    let mut victims = [Victim::new(&mut random, researcher, Point::Joined, 300)];
    kill_all_once(&people, &mut nodes, &mut victims, reached)?;
    add_datasets(
        &people,
        folder.path(),
        seed,
        "low-light=2,blur=2,occlusion=2,sensor-noise=2",
        "4",
    )?;
    open_and_join(&people, folder.path())?;

    let reports: Vec<Point> = (0..=5).map(Point::Reports).collect();
    let states = ["joined", "charged", "outbox", "uploaded"].map(Point::Contribution);
    let helper = random.choose(&HELPERS);
    let company = random.choose(&COMPANIES);
    let mut victim = |name, points: &[Point], delay_ms| {
        let point = random.choose(points);
        // With the last report everything goes fast.
        let delay_ms = if point == Point::Reports(5) { 120 } else { delay_ms };
        Victim::new(&mut random, name, point, delay_ms)
    };
    let mut victims = [
        victim(LEADER, &reports, 500),
        victim(helper, &reports, 1_000),
        victim(company, &states, 200),
    ];
    kill_all_once(&people, &mut nodes, &mut victims, reached)?;
    check_board(&people)?;
    check_budgets(&people)?;
    check_audit_logs(&people)?;
    nodes.stop()
}

fn open_and_join(people: &People, folder: &Path) -> Result<()> {
    let spec = Spec {
        name: CHALLENGE.to_owned(),
        models: MODELS.map(|model| format!("digits-{model}@1.0.0")).to_vec(),
        committee: people.identities(&[LEADER, HELPERS[0], HELPERS[1]])?,
        eligible: people.identities(&COMPANIES)?,
        epsilon: 2.0,
        records_max: 130,
        // The fifth report closes it. On a slow machine a report's time doubles twice, and a kill must not make it miss the window.
        window_seconds: 200,
        // Four of the five reports are enough for two groups.
        min_batch: 2,
        reports_expected: 5,
        replicate_groups: 2,
    };
    let path = folder.join("challenge.toml");
    std::fs::write(&path, spec.to_toml())?;
    let (operator, path) = (people.named(LEADER)?, path.to_string_lossy());
    operator.ask_until_found(&["challenge", "create", &path], LIMIT, || Ok(()))?;
    together(&COMPANIES, |name| {
        let one = people.named(name)?;
        one.ask_until_found(&["challenge", "show", CHALLENGE], LIMIT, || Ok(()))?;
        one.ask(&["challenge", "join", CHALLENGE, "--dataset", "digits"])
    })?;
    Ok(())
}

fn check_board(people: &People) -> Result<()> {
    let board: Value = serde_json::from_str(&people.board(CHALLENGE, LIMIT, || Ok(()))?)?;
    ensure!(board.get("contributors") == Some(&5.into()), "{board}");
    let models = board
        .get("models")
        .and_then(Value::as_array)
        .context("no models")?;
    let mut names: Vec<&str> = models
        .iter()
        .filter_map(|model| model.get("name")?.as_str())
        .collect();
    names.sort_unstable();
    ensure!(
        names == ["digits-cnn@1.0.0", "digits-logistic@1.0.0", "digits-mlp@1.0.0"],
        "{names:?}"
    );

    check_groups(people, &board)?;
    let number = |value: &Value, name: &str| value.get(name).and_then(Value::as_f64);
    let records = board.get("records").context("no records")?;
    let bounds = number(records, "value")
        .zip(number(records, "lo"))
        .context("no estimate")?;
    let (estimate, half) = (bounds.0, bounds.0 - bounds.1);
    let all = (COMPANIES.len() * IMAGES) as f64;
    ensure!((estimate - all).abs() <= SLACK * half, "{records} of {all}");
    for model in models {
        let name = model.get("name").and_then(Value::as_str).context("no name")?;
        let pooled = pooled_score(people, name)?;
        let bounds = number(model, "score")
            .zip(number(model, "noise_lo"))
            .context("no score")?;
        let (score, half) = (bounds.0, bounds.0 - bounds.1);
        ensure!(
            (score - pooled).abs() <= SLACK * half,
            "{name} scores {pooled} in the clear: {model}"
        );
    }
    Ok(())
}

/// The reports are in two groups of nearly equal size, each company can prove in which of them its own is, and
/// leaving a group out leaves the other's score.
fn check_groups(people: &People, board: &Value) -> Result<()> {
    let sizes = board.pointer("/replicate_groups/reports");
    ensure!(sizes == Some(&json!([3, 2])), "{board}");
    let groups = together(&COMPANIES, |name| {
        let company = people.named(name)?;
        // The board is there at once; the proof comes with an answer of the committee.
        until(&format!("the proof of {name}'s report"), LIMIT, || {
            let receipt = company.ask(&["challenge", "receipt", CHALLENGE])?;
            Ok(receipt.pointer("/inclusion/group").and_then(Value::as_u64))
        })
    })?;
    let of = |group: u64| groups.iter().filter(|of| **of == group).count();
    ensure!((of(1), of(2)) == (3, 2), "{groups:?}");
    for model in board
        .get("models")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let without = model.get("without_groups").context("no groups")?;
        let number = |pointer| without.pointer(pointer).and_then(Value::as_f64);
        let scores = number("/without/0/score").zip(number("/without/1/score"));
        let (first, second) = scores.with_context(|| model.to_string())?;
        let range = number("/lowest").zip(number("/highest"));
        ensure!(range == Some((first.min(second), first.max(second))), "{model}");
    }
    Ok(())
}

/// Score of a model on all companies' data together, without noise: they all have as many images.
fn pooled_score(people: &People, model: &str) -> Result<f64> {
    let scores = together(&COMPANIES, |name| {
        let answer = people
            .named(name)?
            .ask(&["evaluate", model, "--dataset", "digits"])?;
        let score = answer.pointer("/models/0/score").and_then(Value::as_f64);
        score.with_context(|| format!("{name}: {answer}"))
    })?;
    Ok(scores.iter().sum::<f64>() / scores.len() as f64)
}

/// Every company paid once, the one that was killed like the others.
fn check_budgets(people: &People) -> Result<()> {
    let spent = COMPANIES.map(|name| -> Result<f64> {
        let answer = people.named(name)?.ask(&["budget"])?;
        let budget = answer
            .pointer("/budgets/0")
            .with_context(|| format!("{name} has none: {answer}"))?;
        ensure!(budget.get("charges") == Some(&1.into()), "{name}: {answer}");
        budget
            .get("epsilon_spent")
            .and_then(Value::as_f64)
            .with_context(|| format!("{name}: {answer}"))
    });
    let spent = spent.into_iter().collect::<Result<Vec<f64>>>()?;
    let alike = spent.iter().all(|one| *one > 1.0 && Some(one) == spent.first());
    ensure!(alike, "not everybody paid the same: {spent:?}");
    Ok(())
}

/// Every chain verifies, and has one entry for each thing that left the node.
fn check_audit_logs(people: &People) -> Result<()> {
    let committee = people.identities(&[LEADER, HELPERS[0], HELPERS[1]])?;
    together(people.all(), |one| {
        let name = one.name.as_str();
        let action = match name {
            _ if COMPANIES.contains(&name) => "report",
            _ if RESEARCHERS.contains(&name) => "release",
            _ => "aggregate-share",
        };
        let entries = audited(one, action)?;
        let [entry] = entries.as_slice() else {
            bail!("{name}: {entries:?}");
        };
        if action == "report" {
            let receipt = one.ask(&["challenge", "receipt", CHALLENGE])?;
            let id = entry["id"].as_str().context("no id")?;
            ensure!(receipt.to_string().contains(id), "{entry} is not about {receipt}");
            ensure!(
                entry["to"] == json!(committee) && entry["dataset"] == "digits",
                "{entry}"
            );
            ensure!(
                entry["mode"] == "isolated" && entry["user"].is_string(),
                "{entry}"
            );
        }
        Ok(())
    })?;
    Ok(())
}
