//! How often a default series finds a real weak segment. A node converts each model and signs its task; the windows are simulated
//! with that task's levels, integer vectors, noise and reader. Runs where the data lies beside the project (`../shared/data`).

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::findings::{ConditionScore, ConditionScores, of_release};
use fieldmark_fl::interval::Release;
use fieldmark_fl::rehearsal::{Noise, NoiseSampler};
use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use fieldmark_node_core::aggregation::params::{noises, schema_params};
use fieldmark_protocol::task::{Conditions, Extra, Feature, LevelSet, Task};
use fieldmark_tests::{Consortium, OPERATOR, Programs, prepared, python3, skip};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::text;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/data");
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/six_cases.py");
/// Each model with its ε.
pub(super) const CASES: [(&str, u32); 6] = [
    ("churn", 2),
    ("churn-no-fibre", 2),
    ("housing", 4),
    ("housing-south", 2),
    ("adult", 2),
    ("adult-under-30", 2),
];
/// The same for the tables that no threshold was chosen on.
pub(super) const HELD_OUT: [(&str, u32); 4] = [
    ("heart", 2),
    ("heart-cleveland", 2),
    ("bank", 2),
    ("bank-weighted", 2),
];
/// The largest fraction of windows with shuffled losses that may have a finding.
const SPURIOUS_MAX: f64 = 0.06;
const RUNS: u32 = 300;
const COMPANIES: usize = 3;
const COMPANY_ROWS: usize = 1_000;
/// A real finding has at least this fraction of the best level's excess loss, on all rows.
const REAL_MIN: f64 = 0.05;
/// A drop is planted in a level only if so many rows have it, and so many do not.
const PLANTED_ROWS_MIN: usize = 50;

/// A family's index, and one of its levels.
type Level = (usize, usize);

struct Row {
    levels: Vec<LevelSet>,
    view: ViewOutcome,
    /// The 0/1 loss, or the absolute error without any cap.
    loss: f64,
}

impl Row {
    fn read(row: &Value, extra: &Extra) -> Option<Self> {
        let (label, prediction) = (row.get("label")?, row.get("prediction")?);
        let levels = extra.conditions.levels(|family| {
            if family.is_class() {
                return Some(Feature::Class(label.as_str()?.to_owned()));
            }
            Some(match row.get(family.column()?)? {
                Value::Number(number) => Feature::Number(number.as_f64()?),
                Value::String(category) => Feature::Category(category.trim().to_owned()),
                _ => Feature::Absent,
            })
        });
        let (view, loss) = match extra.target_range {
            Some(range) => {
                let (label, prediction) = (label.as_f64()?, prediction.as_f64()?);
                (
                    ViewOutcome::of_residual(prediction, label, range.ends())?,
                    (prediction - label).abs(),
                )
            }
            None => (
                ViewOutcome::of_score(f64::from(label == prediction)),
                f64::from(label != prediction),
            ),
        };
        Some(Self { levels, view, loss })
    }

    fn has(&self, (family, level): Level) -> bool {
        self.levels
            .get(family)
            .is_some_and(|own| own.iter().any(|own| own == level))
    }
}

fn covers(finding: &ConditionScore, (family, level): Level) -> bool {
    usize::from(finding.family) == family
        && (usize::from(finding.level)..=usize::from(finding.last())).contains(&level)
}

fn pick<'a, T>(items: &'a [T], random: &mut ChaCha8Rng) -> Option<&'a T> {
    items.get(random.next_u32() as usize % items.len().max(1))
}

fn chance(probability: f64, random: &mut ChaCha8Rng) -> bool {
    f64::from(random.next_u32()) < probability * f64::from(u32::MAX)
}

struct Simulation {
    schema: Schema,
    noise: Noise,
    sampler: NoiseSampler,
    random: ChaCha8Rng,
}

impl Simulation {
    fn new(task: &Task) -> Result<Self> {
        let noise = Noise {
            sigma_squared: task.privacy.sigma_squared,
            count: noises(task),
        };
        Ok(Self {
            schema: Schema::new(&schema_params(task))?,
            noise,
            sampler: noise.sampler()?,
            random: ChaCha8Rng::seed_from_u64(101),
        })
    }

    /// One window. `draw` returns the row whose levels a record has, and the record's outcome.
    fn window<'a>(
        &mut self,
        draw: impl Fn(&mut ChaCha8Rng) -> Option<(&'a Row, ViewOutcome)>,
    ) -> Result<ConditionScores> {
        let mut total = vec![0_i128; self.schema.len()];
        for _ in 0..COMPANIES {
            let mut outcomes = Vec::new();
            for _ in 0..COMPANY_ROWS {
                let (row, view) = draw(&mut self.random).context("no rows")?;
                outcomes.push(RecordOutcome::detailed(Details {
                    views: vec![vec![Some(view)]],
                    conditions: row.levels.clone(),
                    ..Details::default()
                }));
            }
            let report = self.schema.release(&self.schema.measure(&outcomes)?);
            total
                .iter_mut()
                .zip(report)
                .for_each(|(total, value)| *total += value);
        }
        let noisy = self.sampler.perturb(&total, &mut self.random);
        of_release(
            &Release::with_noise(&self.schema, &noisy, self.noise.variance())?,
            0,
        )
        .context("no scores")
    }

    /// Whether a window finds that a level with a tenth of the records has lost this fraction of its score.
    fn finds_drop(&mut self, rows: &[Row], level: Level, fraction: f64) -> Result<bool> {
        let (inside, outside): (Vec<&Row>, Vec<&Row>) = rows.iter().partition(|row| row.has(level));
        let wrong = ViewOutcome {
            error: 1.0,
            ..ViewOutcome::default()
        };
        let scores = self.window(|random| {
            let is_inside = chance(0.1, random);
            let view = if is_inside && chance(fraction, random) {
                wrong
            } else {
                pick(rows, random)?.view
            };
            let part = if is_inside { &inside } else { &outside };
            Some((*pick(part, random)?, view))
        })?;
        Ok(scores.findings.iter().any(|finding| covers(finding, level)))
    }
}

/// For each level of a column, its loss beyond the overall rate.
fn excesses(conditions: &Conditions, rows: &[Row]) -> BTreeMap<Level, f64> {
    let mean = rows.iter().map(|row| row.loss).sum::<f64>() / rows.len() as f64;
    let mut excesses = BTreeMap::new();
    for row in rows {
        for (at, (family, levels)) in conditions.families.iter().zip(&row.levels).enumerate() {
            for level in levels.iter().filter(|_| !family.is_class()) {
                *excesses.entry((at, level)).or_insert(0.0) += row.loss - mean;
            }
        }
    }
    excesses
}

/// Means over the windows of one case.
struct Figures {
    /// A real finding comes first.
    real: f64,
    /// The first finding's excess loss, as a fraction of the best level's.
    held: f64,
    /// Shuffled losses have a finding.
    spurious: f64,
    /// The stated drop is found.
    detected: f64,
}

/// Measures and prints the figures of one case.
#[allow(clippy::print_stderr, reason = "the docs quote these figures")]
fn study(name: &str, task: &Task, rows: &[Row]) -> Result<Figures> {
    let (conditions, mut simulation) = (&task.statistics.extra.conditions, Simulation::new(task)?);
    let excesses = excesses(conditions, rows);
    let best = excesses.values().copied().fold(0.0, f64::max);
    let plantable = Vec::from_iter(excesses.keys().copied().filter(|level| {
        let inside = rows.iter().filter(|row| row.has(*level)).count();
        inside.min(rows.len() - inside) >= PLANTED_ROWS_MIN
    }));
    let [
        mut real,
        mut held,
        mut directed,
        mut spurious,
        mut stated,
        mut drops,
        mut detected,
    ] = [0.0_f64; 7];
    let mut firsts: BTreeMap<String, u32> = BTreeMap::new();
    for _ in 0..RUNS {
        let scores = simulation.window(|random| pick(rows, random).map(|row| (row, row.view)))?;
        if let Some(first) = scores.findings.first() {
            let own = excesses.iter().filter(|(level, _)| covers(first, **level));
            let fraction = own.map(|(_, excess)| *excess).sum::<f64>() / best;
            real += f64::from(fraction >= REAL_MIN);
            // A run of ranges gets no credit for exceeding the best single level.
            held += fraction.min(1.0);
            directed += f64::from(first.direction.is_some());
            let condition = conditions.run_name(first.family, first.level, first.last());
            *firsts
                .entry(condition.context("a finding has no name")?)
                .or_default() += 1;
        }
        let shuffled = simulation.window(|random| Some((pick(rows, random)?, pick(rows, random)?.view)))?;
        spurious += f64::from(!shuffled.findings.is_empty());
        if let Some(drop) = shuffled.detectable_drop {
            let level = *pick(&plantable, &mut simulation.random).context("no level")?;
            stated += 1.0;
            drops += drop.to_f64();
            detected +=
                f64::from(simulation.finds_drop(rows, level, drop.to_f64() / shuffled.overall.to_f64())?);
        }
    }
    let [drop, detected] = [drops, detected].map(|sum| sum / stated);
    let [real, held, directed, spurious, stated] =
        [real, held, directed, spurious, stated].map(|sum| sum / f64::from(RUNS));
    eprintln!(
        "{name}: real {real:.3}, excess {held:.3}, with a direction {directed:.3}, shuffled {spurious:.3}, \
         a drop of {drop:.2} stated in {stated:.3} and found in {detected:.3}; first: {firsts:?}"
    );
    Ok(Figures {
        real,
        held,
        spurious,
        detected,
    })
}

#[test]
#[ignore = "slow: trains six models, and simulates 5,400 windows of 3,000 records"]
fn six_ordinary_models_have_a_real_finding_first() -> Result<()> {
    check("six", &CASES, |own| {
        own.real >= 0.9 && own.held >= 0.75 && own.spurious <= SPURIOUS_MAX && own.detected >= 0.75
    })
}

#[test]
#[ignore = "slow: trains four models, and simulates 3,600 windows of 3,000 records"]
fn held_out_tables_rarely_have_a_false_finding() -> Result<()> {
    check("held-out", &HELD_OUT, |own| own.spurious <= SPURIOUS_MAX)
}

/// Studies the models that the script writes for this group.
fn check(group: &str, cases: &[(&str, u32)], meets_goals: fn(&Figures) -> bool) -> Result<()> {
    check_each(group, cases, |name, task, rows| {
        let rows: Option<Vec<Row>> = rows
            .iter()
            .map(|row| Row::read(row, &task.statistics.extra))
            .collect();
        let rows = rows.context("a row has no label or prediction")?;
        Ok(meets_goals(&study(name, task, &rows)?))
    })
}

/// The findings of so many simulated windows.
pub(super) fn findings_of(task: &Task, rows: &[Value], windows: u32) -> Result<Vec<Vec<ConditionScore>>> {
    let rows: Option<Vec<Row>> = rows
        .iter()
        .map(|row| Row::read(row, &task.statistics.extra))
        .collect();
    let (rows, mut simulation) = (rows.context("a row lacks a column")?, Simulation::new(task)?);
    let window = |_| {
        Ok(simulation
            .window(|random| pick(&rows, random).map(|row| (row, row.view)))?
            .findings)
    };
    (0..windows).map(window).collect()
}

/// Passes each model's name, its series' task and its rows to `meets_goals`.
pub(super) fn check_each(
    group: &str,
    cases: &[(&str, u32)],
    meets_goals: impl Fn(&str, &Task, &[Value]) -> Result<bool>,
) -> Result<()> {
    if !Path::new(DATA).exists() {
        skip("../shared/data not found");
        return Ok(());
    }
    let Some(packages) = prepared("FIELDMARK_MODULE") else {
        return Ok(());
    };
    let network = Consortium::with_programs(
        &Programs::beside_this_test()?.with_env("PYTHONPATH", packages),
        &[],
    )?;
    let mut python = python3(network.people.named(OPERATOR)?.programs())?;
    let output = python
        .args([SCRIPT, DATA, group])
        .current_dir(network.path(""))
        .output()?;
    ensure!(output.status.success(), "{output:?}");

    let committee = network.identities()?.0.join(",");
    let mut missed = Vec::new();
    for (name, epsilon) in cases {
        network.ask(OPERATOR, &format!("publish {name}.joblib --license mit"))?;
        network.ask(
            OPERATOR,
            &format!("feedback create {name} --committee {committee} --open --epsilon {epsilon}"),
        )?;
        let shown = network.ask(OPERATOR, &format!("challenge show {name}-in-use"))?;
        let task = Task::decode(&hex::decode(text(&shown, "/task_payload")?)?)?;
        let file = format!("{name}.json");
        let rows: Vec<Value> = serde_json::from_slice(&std::fs::read(network.path(&file))?)?;
        if !meets_goals(name, &task, &rows)? {
            missed.push(name);
        }
    }
    ensure!(missed.is_empty(), "the goals are missed for {missed:?}");
    Ok(())
}
