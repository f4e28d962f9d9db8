//! How often a default series' confidence interval contains a regressor's true error. A node signs the task; the windows are simulated
//! with its integer vectors, noise and reader. Runs where the data lies beside the project (`../shared/data`).

use anyhow::{Context as _, Result};
use fieldmark_fl::interval::Release;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::omissions::Omissions;
use fieldmark_fl::registry::Observation;
use fieldmark_fl::registry::released::Reader;
use fieldmark_fl::rehearsal::Noise;
use fieldmark_fl::schema::{Details, RecordOutcome, Schema, ViewOutcome};
use fieldmark_node_core::aggregation::params::{noises, schema_params};
use fieldmark_protocol::task::Task;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::power::check_each;

const RUNS: u32 = 500;
const COMPANIES: usize = 3;
const COMPANY_ROWS: usize = 1_000;

/// Means over the first windows of one task.
#[derive(Debug, Default)]
struct Figures {
    /// The interval contains the true error, and is not called a bound.
    covered: f64,
    /// It is called a bound, which holds and is within a tenth of the true error.
    bounded: f64,
    width: f64,
}

fn outcome(task: &Task, [target, predicted]: [f64; 2]) -> Option<RecordOutcome> {
    let view = ViewOutcome::of_residual(predicted, target, task.statistics.extra.target_range?.ends())?;
    let observation = Observation::Value { target, predicted };
    Some(RecordOutcome::detailed(Details {
        views: vec![vec![Some(ViewOutcome { observation, ..view })]],
        ..Details::default()
    }))
}

fn study(task: &Task, rows: &[[f64; 2]], truth: f64) -> Result<Figures> {
    let schema = Schema::new(&schema_params(task))?;
    let noise = Noise {
        sigma_squared: task.privacy.sigma_squared,
        count: noises(task),
    };
    let (sampler, mut random) = (noise.sampler()?, ChaCha8Rng::seed_from_u64(7));
    let outcomes: Option<Vec<_>> = rows.iter().map(|row| outcome(task, *row)).collect();
    let outcomes = outcomes.context("the task has no range")?;
    let mut figures = Figures::default();
    for _ in 0..RUNS {
        let mut total = vec![0_i128; schema.len()];
        for _ in 0..COMPANIES {
            let drawn =
                (0..COMPANY_ROWS).filter_map(|_| outcomes.get(random.next_u32() as usize % outcomes.len()));
            let report = schema.release(&schema.measure(&Vec::from_iter(drawn.cloned()))?);
            total
                .iter_mut()
                .zip(report)
                .for_each(|(total, value)| *total += value);
        }
        let release = Release::with_noise(&schema, &sampler.perturb(&total, &mut random), noise.variance())?;
        let score = Reader::of(&release).context("no metric")?.score(0, None, Z95);
        let interval = score.full().context("no score")?;
        let [low, high] = [interval.low, interval.high].map(|end| end.to_f64());
        let clipped = Omissions::of(&release, &[0]).and_then(|found| found.clipped(0));
        let is_bound = clipped.is_some_and(|share| share.is_significant);
        figures.covered += f64::from(!is_bound && (low..=high).contains(&truth)) / f64::from(RUNS);
        figures.bounded += f64::from(is_bound && (0.9 * truth..=truth).contains(&low)) / f64::from(RUNS);
        figures.width += (high - low) / f64::from(RUNS);
    }
    Ok(figures)
}

#[test]
#[ignore = "slow: trains two models, and simulates 1,000 windows of 3,000 records"]
#[allow(clippy::print_stderr, reason = "the docs quote these figures")]
fn a_regressor_s_interval_contains_its_true_error() -> Result<()> {
    check_each(
        "regressors",
        &[("bikes", 2), ("housing", 2)],
        |name, task, rows| {
            let pair = |row: &Value| Some([row.get("label")?.as_f64()?, row.get("prediction")?.as_f64()?]);
            let rows: Vec<_> = rows
                .iter()
                .map(pair)
                .collect::<Option<_>>()
                .context("a row has no label")?;
            let errors = rows.iter().map(|[label, prediction]| (label - prediction).abs());
            let truth = errors.sum::<f64>() / rows.len() as f64;
            let figures = study(task, &rows, truth)?;
            eprintln!("{name}: true MAE {truth:.1}; {figures:.3?}");
            let width_max = if name == "bikes" { 12.2 } else { 14_200.0 };
            Ok(figures.covered + figures.bounded >= 0.9 && figures.width <= width_max)
        },
    )
}
