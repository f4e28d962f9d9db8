//! Campaigns on the last layers of DistilBERT and ResNet-18, with the product's trainer and selection on cached features of real shifts.

mod kinds;
mod refit;

use std::f64::consts::TAU;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::cast::{to_u64, to_usize};
use fieldmark_fl::gradient::{self, Shape};
use fieldmark_fl::head::last_layer::{self, Basis, LayerTraining, Row, Setup};
use fieldmark_fl::head::{self, Label, Linear, Objective, plan};
use fieldmark_fl::holdout::{self, Selection};
use fieldmark_fl::privacy::{Delta, Epsilon, rho_limit};
use fieldmark_fl::splitmix::mixed;
use fieldmark_fl::training::Recipe;
use fieldmark_tests::{Programs, prepared, python3, skip, user_cache};

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/data/shifts");
const SHIFTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/shifts.py");
const DIRECTIONS: usize = 256;
const AGGREGATORS: u8 = 2;

/// A model's last layer, and a dataset's features.
struct Shift {
    parent: Linear,
    basis: Arc<Basis>,
    records: Vec<(Vec<f32>, usize)>,
}

/// The result of one campaign.
struct Run {
    /// The accuracy of the parent and of the best candidate, on the rows that did not train.
    accuracies: [f64; 2],
    /// The best candidate.
    layer: Linear,
    has_version: bool,
    claims_accuracy: bool,
    /// Whether the selection shows a significantly better loss and accuracy, under either rule.
    is_better: bool,
    /// The published layer under the rule of 0.6.0, and under today's, from the same released sums.
    versions: [Option<Linear>; 2],
}

/// The step of the random numbers.
struct Random(u64);

impl Random {
    fn uniform(&mut self) -> f64 {
        self.0 += 1;
        (mixed(self.0) >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// The sum of reports, with the noise of all aggregators.
    fn release(&mut self, reports: &[Vec<i64>], sigma_squared: u64) -> Vec<i128> {
        let deviation = (sigma_squared as f64 * f64::from(AGGREGATORS)).sqrt();
        let noisy = |at: usize| {
            let noise =
                deviation * (-2.0 * (1.0 - self.uniform()).ln()).sqrt() * (TAU * self.uniform()).cos();
            let sign = if noise < 0.0 { -1 } else { 1 };
            reports.iter().map(|report| i128::from(report[at])).sum::<i128>()
                + sign * i128::from(to_u64(noise.abs()))
        };
        (0..reports[0].len()).map(noisy).collect()
    }
}

impl Shift {
    fn read(folder: &Path, case: &str) -> Result<Self> {
        let read = |name: &str| -> Result<Vec<f32>> {
            let bytes = fs::read(folder.join(format!("{case}.{name}")))?;
            Ok(bytes
                .as_chunks::<4>()
                .0
                .iter()
                .copied()
                .map(f32::from_le_bytes)
                .collect())
        };
        let parent = Linear::new(read("weights")?, read("bias")?)?;
        let width = parent.dimension();
        let vectors = |name| read(name).map(|all| Vec::from_iter(all.chunks(width).map(<[f32]>::to_vec)));
        let labels = read("labels")?.into_iter().map(|label| to_usize(label.into()));
        Ok(Self {
            basis: Arc::new(Basis::of_probes(&vectors("probes")?, width, DIRECTIONS)?),
            records: vectors("features")?.into_iter().zip(labels).collect(),
            parent,
        })
    }

    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.records.iter().map(|(input, class)| Row {
            input,
            label: Some(Label::Class(*class)),
        })
    }

    /// A random sample with so many records of each class.
    fn resampled(&self, counts: [usize; 2], random: &mut Random) -> Self {
        let mut drawn = Vec::from_iter(self.records.iter().map(|record| (random.uniform(), record)));
        drawn.sort_by(|one, other| one.0.total_cmp(&other.0));
        let mut records = Vec::new();
        for (class, count) in counts.into_iter().enumerate() {
            let own = drawn.iter().map(|pair| pair.1).filter(|record| record.1 == class);
            records.extend(own.take(count).cloned());
        }
        Self {
            parent: self.parent.clone(),
            basis: Arc::clone(&self.basis),
            records,
        }
    }

    /// A campaign with the defaults, among three companies with so many random records each.
    fn campaign(&self, records: u32, epsilon: f64, random: &mut Random) -> Result<Run> {
        let drawn = |row| (random.uniform(), random.uniform() < 0.2, row);
        let mut rows = Vec::from_iter(self.rows().map(drawn));
        rows.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (own, others) = rows.split_at(3 * records as usize);
        let side = |is_held_out: bool| {
            let companies = own.chunks(records as usize);
            companies.map(move |all| {
                all.iter()
                    .filter(move |row| row.1 == is_held_out)
                    .map(|row| row.2)
            })
        };
        let classes = self.parent.outputs();
        let settings = plan::improving_last_layer(&scenario(classes, records), epsilon);
        let length = last_layer::length(classes, DIRECTIONS);
        let steps = gradient::steps_for(length);
        let shape = |length, bound| {
            Shape::new(length, gradient::norm_max(bound, records, steps), steps).context("no shape")
        };
        let limit = rho_limit(Epsilon::new(epsilon)?, Delta::new(1e-6)?).for_reports(true);
        let noise = |shape: Shape, rounds| {
            head::noise(limit, shape.l2_sensitivity_squared(), rounds, settings.sums_share)
        };
        let deviation =
            |sigma_squared: u64| (sigma_squared as f64 * f64::from(AGGREGATORS)).sqrt() / f64::from(steps);
        let sigmas = noise(shape(length, 1.0)?, settings.rounds)?;
        let setup = Setup {
            has_words: false,
            classes,
            directions: DIRECTIONS,
            public_rows: self.basis.public_rows().len(),
            steps,
            noise: deviation(sigmas[0]),
        };
        let recipe = Recipe {
            clip: settings.clip,
            learning_rate: settings.learning_rate,
            records: 3 * records * 4 / 5,
            rounds: settings.rounds,
            steps,
        };
        let mut released = Vec::new();
        for (sigma_squared, bound) in sigmas.into_iter().zip(&settings.bounds) {
            let training = LayerTraining::new((setup, recipe), &self.basis, &self.parent, &released)?;
            let shape = shape(length, *bound)?;
            let reports =
                Vec::from_iter(side(false).map(|rows| training.report(shape, rows.map(|row| vec![row]))));
            released.push(random.release(&reports, sigma_squared));
        }
        let training = LayerTraining::new((setup, recipe), &self.basis, &self.parent, &released)?;
        let (selector, shape) = (
            training.selector(),
            shape(holdout::current_length(classes, 0), 1.0)?,
        );
        let outcomes = |row| Vec::from_iter(training.outcome(row));
        let reports = Vec::from_iter(side(true).map(|rows| selector.report(shape, rows.map(outcomes))));
        let sigma_squared = noise(shape, 1)?[0];
        let sum = random.release(&reports, sigma_squared);
        let selections = [false, true].map(|accepts_accuracy_gain| {
            let mut reader = selector.clone();
            reader.accepts_accuracy_gain = accepts_accuracy_gain;
            reader.read(&sum, steps, deviation(sigma_squared))
        });
        let others = Vec::from_iter(others.iter().map(|row| row.2).chain(side(true).flatten()));
        Ok(self.run(&training, &selections, &others))
    }

    /// The result of a campaign with these verdicts under the rule of 0.6.0 and today's. `others` did not train.
    fn run(&self, training: &LayerTraining<'_>, selections: &[Selection; 2], others: &[Row<'_>]) -> Run {
        let is_more_accurate = |own: &Selection| own.headline.is_some_and(|all| all.change.low > 0.0);
        let has_lower_loss = |own: &Selection| own.loss_change.is_some_and(|change| change.high < 0.0);
        let version = |own: &Selection| own.kept().map(|fraction| training.result(fraction));
        let [_, selection] = selections;
        let has_version = selection.kept().is_some();
        let layer = training.result(selection.fraction);
        Run {
            accuracies: [&self.parent, &layer].map(|layer| accuracy(layer, others)),
            layer,
            has_version,
            claims_accuracy: has_version && is_more_accurate(selection),
            is_better: selections
                .iter()
                .any(|own| has_lower_loss(own) && is_more_accurate(own)),
            versions: selections.each_ref().map(version),
        }
    }
}

const fn scenario(outputs: usize, records: u32) -> plan::Scenario {
    plan::Scenario {
        companies: 3,
        records,
        aggregators: AGGREGATORS,
        delta: 1e-6,
        plans_by_size: true,
        objective: Objective::Classes,
        outputs,
        dimension: None,
        seed: 0,
        scoring: None,
    }
}

fn accuracy(layer: &Linear, rows: &[Row<'_>]) -> f64 {
    let is_correct = |row: &&Row<'_>| {
        let logits = Vec::from_iter(layer.apply(row.input).into_iter().map(f64::from));
        holdout::predicted(&logits, None).map(Label::Class) == row.label
    };
    100.0 * rows.iter().filter(is_correct).count() as f64 / rows.len() as f64
}

/// The directory of the features, which are computed once; `None` skips the test.
fn features() -> Result<Option<PathBuf>> {
    if !Path::new(DATA).exists() {
        skip("../shared/data not found");
        return Ok(None);
    }
    let Some(packages) = prepared("FIELDMARK_TRANSFORMERS") else {
        return Ok(None);
    };
    let folder = user_cache()?.join("shift-features-2");
    if !folder.join("alone.json").exists() {
        fs::create_dir_all(&folder)?;
        let mut python = python3(&Programs::beside_this_test()?.with_env("PYTHONPATH", packages))?;
        let output = python.args([SHIFTS, DATA, "features"]).arg(&folder).output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    Ok(Some(folder))
}

/// Prints the results of so many campaigns, which replay the case `public` if there is one.
fn campaigns(
    folder: &Path,
    (case, records): (&str, u32),
    epsilon: f64,
    count: usize,
    public: Option<&str>,
) -> Result<Vec<Run>> {
    let (mut shift, mut random) = (Shift::read(folder, case)?, Random(0));
    if let Some(public) = public {
        shift.basis = Arc::new(
            Basis::clone(&shift.basis).with_public_rows(&shift.parent, Shift::read(folder, public)?.rows()),
        );
    }
    let runs = (0..count).map(|_| shift.campaign(records, epsilon, &mut random));
    let runs = runs.collect::<Result<Vec<_>>>()?;
    let alone: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("alone.json"))?)?;
    let mean = |at: usize| runs.iter().map(|run| run.accuracies[at]).sum::<f64>() / count as f64;
    println!(
        "{case}, 3 × {records}, ε = {epsilon}: {:.1}% → {:.1}%, one company alone {:.1}%; {} versions and {} claims of better accuracy in {count}: {:.1?}",
        mean(0),
        mean(1),
        100.0 * alone[case].as_f64().unwrap_or_default(),
        runs.iter().filter(|run| run.has_version).count(),
        runs.iter().filter(|run| run.claims_accuracy).count(),
        Vec::from_iter(runs.iter().map(|run| run.accuracies[1])),
    );
    Ok(runs)
}

#[test]
#[ignore = "slow: downloads two models, and runs them on 10,000 records"]
fn a_last_layer_learns_real_shifts_and_claims_none_that_is_not_there() -> Result<()> {
    let Some(folder) = features()? else { return Ok(()) };
    let mut missed = Vec::new();
    let sst = Shift::read(&folder, "sst")?;
    for (case, epsilon, public, least, on_sst) in [
        (("finance", 1_000), 4.0, None, 81.5, Some(82.0)),
        (("finance", 1_000), 4.0, Some("sst_reference"), 81.5, Some(88.0)),
        (("finance", 1_000), 2.0, None, 80.0, None),
        (("office", 700), 4.0, None, 88.0, None),
    ] {
        let runs = campaigns(&folder, case, epsilon, 20, public)?;
        let original = |run: &Run| accuracy(&run.layer, &Vec::from_iter(sst.rows()));
        if on_sst.is_some() {
            println!(
                "  on SST-2, replaying {public:?}: {:.1?}",
                Vec::from_iter(runs.iter().map(original))
            );
        }
        let is_good = |run: &&Run| {
            run.has_version && run.accuracies[1] >= least && on_sst.is_none_or(|least| original(run) >= least)
        };
        let good = runs.iter().filter(is_good).count();
        println!("  {good} of 20 meet all requirements");
        missed.extend((good < 18).then(|| format!("{case:?} at ε = {epsilon}, replaying {public:?}")));
    }
    let runs = campaigns(&folder, ("products", 600), 4.0, 20, None)?;
    let good = runs
        .iter()
        .filter(|run| run.accuracies[1] - run.accuracies[0] >= 2.5)
        .count();
    println!("products: {good} of 20 gain 2.5 points");
    missed.extend((good < 18).then(|| "products".to_owned()));
    let runs = campaigns(&folder, ("sst", 250), 4.0, 50, None)?;
    let claims = runs.iter().filter(|run| run.claims_accuracy);
    missed.extend((claims.count() > 3).then(|| "no shift".to_owned()));
    ensure!(missed.is_empty(), "{missed:?}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads two models, and runs them on 10,000 records"]
fn a_campaign_that_helps_gives_a_version_and_a_rare_class_stays_guarded() -> Result<()> {
    const CAMPAIGNS: usize = 100;
    let Some(folder) = features()? else { return Ok(()) };
    let (finance, mut random) = (Shift::read(&folder, "finance")?, Random(0));
    let mut missed = Vec::new();
    for percent in [70, 30, 3, 97] {
        let counts = [15 * (100 - percent), 15 * percent];
        let runs = (0..CAMPAIGNS).map(|_| {
            let sample = finance.resampled(counts, &mut random);
            sample.campaign(500, 4.0, &mut random)
        });
        let runs = runs.collect::<Result<Vec<_>>>()?;
        let label = Some(Label::Class(usize::from(percent < 50)));
        let minority = Vec::from_iter(finance.rows().filter(|row| row.label == label));
        let least_recall = accuracy(&finance.parent, &minority) - 5.0;
        let better = runs.iter().filter(|run| run.is_better).count();
        let published = [0, 1].map(|rule| {
            let versions = runs
                .iter()
                .filter(|run| run.is_better && run.versions[rule].is_some());
            versions.count()
        });
        let losing = [0, 1].map(|rule| {
            let versions = runs.iter().filter_map(|run| run.versions[rule].as_ref());
            versions
                .filter(|layer| accuracy(layer, &minority) < least_recall)
                .count()
        });
        println!(
            "finance, 3 × 500, {percent}% positives: {better} of {CAMPAIGNS} have a significantly better loss and accuracy"
        );
        for (rule, name) in ["old", "new"].into_iter().enumerate() {
            println!(
                "  {name} rule: {} of those publish; {} versions in all lose over 5 points of the minority's recall",
                published[rule], losing[rule]
            );
        }
        let is_met = match percent {
            30 | 70 => better >= 5 && 10 * published[1] >= 9 * better,
            _ => losing[1] <= losing[0],
        };
        missed.extend((!is_met).then_some(percent));
    }
    ensure!(missed.is_empty(), "missed with {missed:?}% positives");
    Ok(())
}
