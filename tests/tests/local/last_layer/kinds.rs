//! Campaigns on MiniLM and bert-base-NER, with the product's trainers and selection on cached features of real domains.

mod entities;
mod search;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::gradient::{self, Shape};
use fieldmark_fl::head::{self, plan};
use fieldmark_fl::holdout::metric::{self, Paired};
use fieldmark_fl::privacy::{Delta, Epsilon, rho_limit};
use fieldmark_protocol::task::held_out_max;
use fieldmark_tests::{Programs, prepared, python3, skip, user_cache};

use super::{AGGREGATORS, Random};

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/data");
const DOMAINS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/domains.py");
const EPSILON: f64 = 4.0;
const RUNS: usize = 20;
/// Of those, so many must reach a gain.
const RUNS_MIN: usize = 18;
/// Campaigns without a shift, of which at most 6% may publish a version.
const NULL_RUNS: usize = 50;

/// The directory of the features that a command of `domains.py` writes. They are computed once; `None` skips the test.
fn features(command: &str) -> Result<Option<PathBuf>> {
    if !Path::new(DATA).exists() {
        skip("../shared/data not found");
        return Ok(None);
    }
    let Some(packages) = prepared("FIELDMARK_TRANSFORMERS") else {
        return Ok(None);
    };
    let folder = user_cache()?.join("domain-features-2").join(command);
    fs::create_dir_all(&folder)?;
    let lock = fs::File::create(folder.join("lock"))?;
    lock.lock()?;
    if !folder.join("done").exists() {
        let mut python = python3(&Programs::beside_this_test()?.with_env("PYTHONPATH", packages))?;
        let output = python.args([DOMAINS, DATA, command]).arg(&folder).output()?;
        ensure!(output.status.success(), "{output:?}");
        fs::write(folder.join("done"), "")?;
    }
    Ok(Some(folder))
}

fn floats(folder: &Path, name: &str) -> Result<Vec<f32>> {
    Ok(fs::read(folder.join(name))?
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(f32::from_le_bytes)
        .collect())
}

/// The positions of random records for each company, and of those that did not train.
struct Division {
    training: Vec<Vec<usize>>,
    held_out: Vec<Vec<usize>>,
    unseen: Vec<usize>,
    records: u32,
}

impl Division {
    fn new(all: usize, (companies, records): (usize, u32), random: &mut Random) -> Self {
        let mut drawn = Vec::from_iter((0..all).map(|at| (random.uniform(), random.uniform() < 0.2, at)));
        drawn.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (own, others) = drawn.split_at(companies * records as usize);
        let [training, held_out] = [false, true].map(|side| {
            let of_company = |rows: &[(f64, bool, usize)]| {
                Vec::from_iter(rows.iter().filter(|row| row.1 == side).map(|row| row.2))
            };
            Vec::from_iter(own.chunks(records as usize).map(of_company))
        });
        let unseen = others.iter().map(|row| row.2).chain(held_out.concat()).collect();
        Self {
            training,
            held_out,
            unseen,
            records,
        }
    }

    fn scenario(&self, outputs: usize, dimension: usize) -> Result<plan::Scenario> {
        Ok(plan::Scenario {
            companies: self.training.len().try_into()?,
            dimension: Some(dimension),
            ..super::scenario(outputs, self.records)
        })
    }

    /// The shape and the variance of each round.
    fn rounds(&self, settings: &plan::Settings, length: u32) -> Result<Vec<(Shape, u64)>> {
        let steps = gradient::steps_for(length);
        let shape = |bound| {
            Shape::new(length, gradient::norm_max(bound, self.records, steps), steps).context("no shape")
        };
        let sigmas = head::noise(
            limit()?,
            shape(1.0)?.l2_sensitivity_squared(),
            settings.rounds,
            settings.sums_share,
        )?;
        settings
            .bounds
            .iter()
            .zip(sigmas)
            .map(|(bound, sigma_squared)| Ok((shape(*bound)?, sigma_squared)))
            .collect()
    }

    /// Whether the selection keeps the candidate.
    fn selects(
        &self,
        steps: u32,
        paired: impl Fn(usize) -> Option<Paired>,
        random: &mut Random,
    ) -> Result<bool> {
        let shape = Shape::new(
            metric::LENGTH,
            gradient::norm_max(1.0, held_out_max(2 * self.records), steps),
            steps,
        )
        .context("no shape")?;
        let report = |own: &Vec<usize>| {
            metric::report(shape, own.iter().map(|at| Vec::from_iter(paired(*at))).collect())
        };
        let sigma_squared = head::noise(limit()?, shape.l2_sensitivity_squared(), 1, 1.0)?[0];
        let sum = random.release(&Vec::from_iter(self.held_out.iter().map(report)), sigma_squared);
        Ok(metric::read(&sum, steps, deviation(sigma_squared, steps))
            .kept()
            .is_some())
    }
}

fn limit() -> Result<fieldmark_fl::privacy::Rho> {
    Ok(rho_limit(Epsilon::new(EPSILON)?, Delta::new(1e-6)?).for_reports(true))
}

fn deviation(sigma_squared: u64, steps: u32) -> f64 {
    (sigma_squared as f64 * f64::from(AGGREGATORS)).sqrt() / f64::from(steps)
}

/// The scores of one campaign, in points, on the records that did not train.
struct Run {
    parent: f64,
    joint: f64,
    has_version: bool,
    /// The mean over the companies' refits of the result.
    refitted: Option<f64>,
    /// The first company's refit of the parent.
    alone: Option<f64>,
}

impl Run {
    fn gain(&self) -> f64 {
        f64::from(self.has_version) * (self.joint - self.parent)
    }
}

/// Prints the mean scores, and returns the number of versions.
fn summarise(case: &str, runs: &[Run]) -> usize {
    let mean = |score: fn(&Run) -> Option<f64>| {
        let scores = Vec::from_iter(runs.iter().filter_map(score));
        match scores.len() {
            0 => "not run".to_owned(),
            count => format!("{:.1}", scores.iter().sum::<f64>() / count as f64),
        }
    };
    let versions = runs.iter().filter(|run| run.has_version).count();
    println!(
        "{case}: parent {}, joint {}, refitted {}, one company alone {}; {versions} versions in {} campaigns",
        mean(|run| Some(run.parent)),
        mean(|run| Some(run.joint)),
        mean(|run| run.refitted),
        mean(|run| run.alone),
        runs.len(),
    );
    versions
}

/// Prints in how many runs a gain is at least `least`, and returns a description unless those are enough.
fn missed(what: &str, runs: &[Run], gain: fn(&Run) -> f64, least: f64) -> Option<String> {
    let count = runs.iter().filter(|run| gain(run) >= least).count();
    let line = format!(
        "{what} ≥ {least} in {count} of {}: {:.1?}",
        runs.len(),
        Vec::from_iter(runs.iter().map(gain))
    );
    println!("  {line}");
    (count < RUNS_MIN).then_some(line)
}
