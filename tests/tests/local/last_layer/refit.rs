//! Refits of last layers, with and without a campaign, on the same cached features.

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::gradient::{self, Shape};
use fieldmark_fl::head::anchored::layer::{self, Origin};
use fieldmark_fl::head::anchored::{self, Refitted, Truth};
use fieldmark_fl::head::last_layer::{self, LayerTraining, Row, Setup};
use fieldmark_fl::head::{self, Label, Linear, plan};
use fieldmark_fl::privacy::{Delta, Epsilon, rho_limit};
use fieldmark_fl::training::Recipe;

use super::{AGGREGATORS, DIRECTIONS, Random, Shift, accuracy, features, scenario};

const EPSILON: f64 = 4.0;
const RUNS: usize = 20;

fn shuffled<'a>(shift: &'a Shift, random: &mut Random) -> Vec<Row<'a>> {
    let mut rows = Vec::from_iter(shift.rows().map(|row| (random.uniform(), row)));
    rows.sort_by(|one, other| one.0.total_cmp(&other.0));
    rows.into_iter().map(|(_, row)| row).collect()
}

/// The layer of a campaign among these companies, before its selection. Each holds out a fifth of its rows.
fn joint(shift: &Shift, companies: &[&[Row<'_>]], random: &mut Random) -> Result<Linear> {
    let (classes, records) = (shift.parent.outputs(), u32::try_from(companies[0].len())?);
    let terms = plan::Scenario {
        companies: companies.len().try_into()?,
        ..scenario(classes, records)
    };
    let settings = plan::improving_last_layer(&terms, EPSILON);
    let length = last_layer::length(classes, DIRECTIONS);
    let steps = gradient::steps_for(length);
    let shape =
        |bound| Shape::new(length, gradient::norm_max(bound, records, steps), steps).context("no shape");
    let limit = rho_limit(Epsilon::new(EPSILON)?, Delta::new(1e-6)?).for_reports(true);
    let sigmas = head::noise(
        limit,
        shape(1.0)?.l2_sensitivity_squared(),
        settings.rounds,
        settings.sums_share,
    )?;
    let setup = Setup {
        has_words: false,
        classes,
        directions: DIRECTIONS,
        public_rows: 0,
        steps,
        noise: (sigmas[0] as f64 * f64::from(AGGREGATORS)).sqrt() / f64::from(steps),
    };
    let recipe = Recipe {
        clip: settings.clip,
        learning_rate: settings.learning_rate,
        records: u32::try_from(companies.len())? * records * 4 / 5,
        rounds: settings.rounds,
        steps,
    };
    let mut released = Vec::new();
    for (sigma_squared, bound) in sigmas.into_iter().zip(&settings.bounds) {
        let training = LayerTraining::new((setup, recipe), &shift.basis, &shift.parent, &released)?;
        let shape = shape(*bound)?;
        let reports = companies
            .iter()
            .map(|rows| training.report(shape, rows[rows.len() / 5..].iter().map(|row| vec![*row])));
        let reports = Vec::from_iter(reports);
        released.push(random.release(&reports, sigma_squared));
    }
    Ok(LayerTraining::new((setup, recipe), &shift.basis, &shift.parent, &released)?.result(1.0))
}

fn class(row: &Row<'_>) -> usize {
    match row.label {
        Some(Label::Class(class)) => class,
        _ => 0,
    }
}

fn refit(own: &Linear, origin: Origin<'_>, rows: &[Row<'_>]) -> Result<Refitted<Linear>> {
    let truths = Vec::from_iter(rows.iter().map(|row| Truth::Classes(vec![class(row)])));
    let rows = rows
        .iter()
        .zip(&truths)
        .zip(0..)
        .map(|((row, truth), unit)| anchored::Row {
            features: row.input,
            truth,
            unit,
        });
    layer::refit(own, origin, &Vec::from_iter(rows)).context("no refit")
}

/// The accuracies of the joint layer, and the companies' means alone and after refitting, on rows that none of them has.
fn run(shift: &Shift, count: usize, records: usize, random: &mut Random) -> Result<[f64; 3]> {
    let rows = shuffled(shift, random);
    let (own, unseen) = rows.split_at(count * records);
    let companies = Vec::from_iter(own.chunks(records));
    let version = joint(shift, &companies, random)?;
    let (mut alone, mut refitted) = (0.0, 0.0);
    for rows in companies {
        // As in the campaign, and in the comparison that `refit` prints.
        let rows = &rows[rows.len() / 5..];
        alone += accuracy(&refit(&shift.parent, Origin::Network, rows)?.model, unseen);
        refitted += accuracy(
            &refit(&version, Origin::Campaign(&shift.parent), rows)?.model,
            unseen,
        );
    }
    Ok([
        accuracy(&version, unseen),
        alone / count as f64,
        refitted / count as f64,
    ])
}

#[test]
#[ignore = "slow: downloads two models, and runs them on 10,000 records"]
fn refitting_a_version_gains_over_training_alone_and_over_the_version() -> Result<()> {
    const JOINT: usize = 0;
    const ALONE: usize = 1;
    let Some(folder) = features()? else { return Ok(()) };
    let mut missed = Vec::new();
    for (case, count, records, baseline, least) in [
        ("finance", 10, 200, ALONE, 0.8),
        ("finance", 3, 1_000, ALONE, -0.5),
        ("office", 10, 150, JOINT, 1.4),
    ] {
        let (shift, mut random) = (Shift::read(&folder, case)?, Random(0));
        let runs = (0..RUNS).map(|_| run(&shift, count, records, &mut random));
        let runs = runs.collect::<Result<Vec<_>>>()?;
        let means = [0, 1, 2].map(|at| runs.iter().map(|run| run[at]).sum::<f64>() / RUNS as f64);
        let good = runs.iter().filter(|run| run[2] - run[baseline] >= least).count();
        println!(
            "{case}, {count} × {records}: joint, alone and refitted {means:.1?}; {good} of {RUNS} gain {least} points"
        );
        missed.extend((good < 18).then_some((case, count)));
    }
    ensure!(missed.is_empty(), "{missed:?}");
    Ok(())
}

#[test]
#[ignore = "slow: downloads two models, and runs them on 10,000 records"]
fn without_a_shift_the_recommended_layer_is_no_worse_than_its_parent() -> Result<()> {
    let Some(folder) = features()? else { return Ok(()) };
    let (shift, mut random) = (Shift::read(&folder, "sst")?, Random(0));
    let loss = |layer: &Linear, rows: &[Row<'_>]| -> f64 {
        let of_row = |row: &Row<'_>| {
            let logits = Vec::from_iter(layer.apply(row.input).into_iter().map(f64::from));
            logits.iter().map(|logit| logit.exp()).sum::<f64>().ln() - logits[class(row)]
        };
        rows.iter().map(of_row).sum()
    };
    let (mut parent, mut recommended) = (0.0, 0.0);
    for _ in 0..RUNS {
        let rows = shuffled(&shift, &mut random);
        let (own, unseen) = rows.split_at(250);
        let refitted = refit(&shift.parent, Origin::Network, own)?;
        parent += loss(&shift.parent, unseen);
        recommended += loss(
            if refitted.is_better() {
                &refitted.model
            } else {
                &shift.parent
            },
            unseen,
        );
    }
    ensure!(recommended <= 1.01 * parent, "{recommended} {parent}");
    Ok(())
}
