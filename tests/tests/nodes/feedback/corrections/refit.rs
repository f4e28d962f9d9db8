//! Refits of a table model, with and without a campaign among ten small companies.

use anyhow::{Context as _, Result};
use fieldmark_fl::head::Label;
use fieldmark_fl::head::anchored::{self, Truth, table};
use fieldmark_fl::table::Layout;
use fieldmark_protocol::task::Task;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::{Row, Simulation, check_each, layout_of};

const COMPANIES: u32 = 10;
const COMPANY_ROWS: u32 = 200;
/// The first rows of a company, which neither the campaign nor the refit trains on.
const HELD_OUT: usize = COMPANY_ROWS as usize / 5;
const RUNS: usize = 20;
const GAIN_MIN: f64 = 0.003;

struct Customer {
    row: Row,
    /// Numbers as they are, and categories as codes.
    cells: Vec<f32>,
    truth: Truth,
}

impl Customer {
    fn read(values: &Value, layout: &Layout) -> Option<Self> {
        let row = Row::read(values, layout)?;
        let cells = layout.columns().iter().zip(&row.cells).map(|(column, code)| {
            serde_json::from_value(values[&column.name].clone()).unwrap_or(f32::from(*code))
        });
        Some(Self {
            cells: cells.collect(),
            truth: Truth::Classes(vec![usize::from(row.label == Label::Class(1))]),
            row,
        })
    }
}

/// The companies' mean log-loss on the remaining customers, after each has refitted the model that gives these probabilities.
fn refitted_loss(
    customers: &[Customer],
    is_category: &[bool],
    probabilities: impl Fn(&Row) -> Vec<f32>,
) -> Option<f64> {
    let features = |own: &Customer| [own.cells.clone(), table::offsets(&probabilities(&own.row))].concat();
    let features = Vec::from_iter(customers.iter().map(features));
    let row = |at: usize| anchored::Row {
        features: &features[at],
        truth: &customers[at].truth,
        unit: at as u64,
    };
    let rows = Vec::from_iter((0..customers.len()).map(row));
    let (own, unseen) = rows.split_at((COMPANIES * COMPANY_ROWS) as usize);
    let mut loss = 0.0;
    for rows in own.chunks(COMPANY_ROWS as usize) {
        let model = table::refit(is_category, &rows[HELD_OUT..])?.model;
        for row in unseen {
            let score = f64::from(model.scores(row.features)?[0]);
            let is_positive = *row.truth == Truth::Classes(vec![1]);
            loss += (if is_positive { -score } else { score }).exp().ln_1p();
        }
    }
    Some(loss / unseen.len() as f64 / f64::from(COMPANIES))
}

fn gains(_name: &str, task: &Task, rows: &[Value]) -> Result<bool> {
    let (_, layout) = layout_of(task, rows)?;
    let is_category = Vec::from_iter(layout.columns().iter().map(|own| !rows[0][&own.name].is_number()));
    let customers: Option<Vec<_>> = rows.iter().map(|row| Customer::read(row, &layout)).collect();
    let mut customers = customers.context("a row lacks a column")?;
    let simulation = Simulation::new(&layout, 4.0, [COMPANIES, COMPANY_ROWS])?;
    let (mut random, mut runs) = (ChaCha8Rng::seed_from_u64(0), Vec::new());
    for _ in 0..RUNS {
        customers.sort_by_cached_key(|_| random.next_u64());
        let own = customers.iter().take((COMPANIES * COMPANY_ROWS) as usize);
        let own = Vec::from_iter(own.map(|customer| &customer.row));
        let campaign = simulation.campaign(&own, &[], &mut random, |at, _| at < HELD_OUT);
        let correction = campaign.context("no selection")?.0.correction(1.0);
        let version = |row: &Row| correction.predict(&layout, &row.cells, &layout.offsets(&row.outputs));
        let alone = refitted_loss(&customers, &is_category, |row| row.outputs.clone());
        let refitted = refitted_loss(&customers, &is_category, version);
        runs.push(alone.zip(refitted).context("no refit")?);
    }
    let gains = runs
        .iter()
        .filter(|(alone, refitted)| alone - refitted >= GAIN_MIN);
    let good = gains.count();
    println!("log-loss alone and refitted: {runs:.3?}; {good} of {RUNS} gain {GAIN_MIN}");
    Ok(good >= 18)
}

#[test]
#[ignore = "slow: trains six models, and simulates 20 campaigns of 2,000 records"]
fn refitting_a_corrected_table_model_gains_over_refitting_alone() -> Result<()> {
    check_each("six", &[("churn-no-fibre", 2)], gains)
}
