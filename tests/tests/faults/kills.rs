//! Power failures while people work: nodes are killed at random points and come back, and what was promised is kept.
//!
//! What this guards: a receipt, a budget charge or a committed share that was only in memory; a node that does not resume
//! what its store says was under way; peers that do not find a node again.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use fieldmark_tests::{Digits, MODELS, People, Programs, Random, packages, together, user_cache};

mod campaign;
mod challenge;
mod language;
mod victim;

const LEADER: &str = "northgate";
const HELPERS: [&str; 2] = ["oakbridge", "pinecrest"];
const RESEARCHERS: [&str; 3] = ["ada", "bruno", "chiara"];
const COMPANIES: [&str; 5] = ["atlas", "boreal", "cobalt", "dockside", "ember"];
/// Images of each company: so many that a report counted twice, or not at all, stands out of the noise.
const IMAGES: usize = 120;
/// Names this variable to repeat a run's choices.
const SEED: &str = "FIELDMARK_SEED";
/// Everything has to be over by then, kills and restarts included.
const LIMIT: Duration = Duration::from_secs(240);

/// The seed of this run's choices, and what draws them.
fn draw(purpose: &str) -> Result<(u64, Random)> {
    let seed = match std::env::var(SEED) {
        Ok(seed) => seed.parse().with_context(|| format!("{SEED} is no number"))?,
        Err(_) => u64::from(SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos()),
    };
    println!("{SEED}={seed}");
    Ok((seed, Random::new(seed, purpose)))
}

fn everyone(folder: &Path) -> Result<People> {
    let aggregator: &[&str] = &["aggregator", "provider"];
    let cast: Vec<(&str, &[&str])> = [(LEADER, aggregator)]
        .into_iter()
        .chain(HELPERS.map(|name| (name, aggregator)))
        .chain(RESEARCHERS.map(|name| (name, &["provider"] as &[&str])))
        .chain(COMPANIES.map(|name| (name, &["company", "provider"] as &[&str])))
        .collect();
    let people = People::init(&Programs::beside_this_test()?, &folder.join("nodes"), &cast)?;
    people.trust(&[LEADER, HELPERS[0], HELPERS[1]])?;
    Ok(people)
}

fn publish(people: &People) -> Result<()> {
    let cache = user_cache()?;
    let data = cache.join("data/digits.csv.gz");
    let packages = packages(people.named(LEADER)?.programs(), &cache, &data, "0..560")?;
    let releases: Vec<_> = RESEARCHERS.into_iter().zip(MODELS).collect();
    together(&releases, |(name, model)| {
        people
            .named(name)?
            .ask(&["publish", &packages.of(model).to_string_lossy()])
    })?;
    Ok(())
}

/// Gives each company images of its own, seen as these severities say, and a budget for them.
fn add_datasets(people: &People, folder: &Path, seed: u64, severities: &str, epsilon: &str) -> Result<()> {
    let digits = Digits::read(&user_cache()?.join("data/digits.csv.gz"))?;
    let hands = digits.deal(560..1760, COMPANIES.len(), IMAGES, seed)?;
    let dealt: Vec<_> = COMPANIES.into_iter().zip(hands).collect();
    together(&dealt, |(name, hand)| {
        let file = |kind: &str| folder.join(format!("{name}.{kind}.csv"));
        let (clean, field) = (file("clean"), file("field"));
        hand.write(&clean)?;
        let (clean, field) = (clean.to_string_lossy(), field.to_string_lossy());
        let one = people.named(name)?;
        let views = ["data", "views", &clean, "--out", &field, "--clean", "--max", "16"];
        one.ask(&[&views[..], &["--severity-of", severities]].concat())?;
        let add = ["data", "add", &field, "--name", "digits"];
        one.ask(&[&add[..], &["--budget", epsilon, "--delta", "1e-6"]].concat())
    })?;
    Ok(())
}
