//! One simulated campaign: the plan, the rounds with their real reports and exact noise, and every company's refit.

use std::time::Instant;

use anyhow::{Context as _, Result};
use fieldmark_fl::head::plan::{Plan, Scenario, plan, rehearse, split_unevenly};
use fieldmark_fl::head::{Comparison, Example, Linear, Objective, Projection, refit, score};

use crate::corpus::Corpus;

const EPSILON: f64 = 4.0;
const COMPANIES: u32 = 5;
/// Rows that the author plans with, and that no company holds.
const PUBLIC_ROWS: usize = 500;
/// Concentration of the Dirichlet distribution of the label mixes.
const CONCENTRATION: f64 = 0.5;

/// What the author has besides the class names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Public {
    Labelled,
    Unlabelled,
    Nothing,
}

/// Accuracies in percent: of the base, one company alone, the joint head and the refitted head.
pub(crate) type Accuracies = [f64; 4];

pub(crate) struct Outcome {
    pub(crate) plan: Plan,
    pub(crate) plan_seconds: f64,
    /// Of each company, on its own held-out records.
    pub(crate) own: Vec<Accuracies>,
    /// Of each company, on the held-out records of all companies.
    pub(crate) all: Vec<Accuracies>,
    /// The joint head on the latter, if one company is hostile.
    pub(crate) hostile: f64,
    /// Of each company, on the test split; empty without one.
    pub(crate) test: Vec<Accuracies>,
}

/// Every company trains on four fifths of `records`. All its other rows are held out, so that small campaigns are scored as
/// precisely as large ones.
pub(crate) fn simulate(corpus: &Corpus, public: Public, records: u32, seed: u64) -> Result<Outcome> {
    let scenario = Scenario {
        companies: COMPANIES,
        records,
        aggregators: 3,
        delta: 1e-6,
        plans_by_size: false,
        objective: Objective::Classes,
        outputs: corpus.names.len(),
        dimension: None,
        scoring: None,
        seed,
    };
    let mut rows = shuffled(corpus.train.clone(), seed);
    let private = rows.split_off(PUBLIC_ROWS.min(rows.len()));
    match public {
        Public::Labelled => {}
        Public::Unlabelled => rows.iter_mut().for_each(|row| row.label = None),
        Public::Nothing => rows.clear(),
    }
    let started = Instant::now();
    let plans = plan(&scenario, &rows, &corpus.names, &[EPSILON], &mut |_| {})?;
    let plan_seconds = started.elapsed().as_secs_f64();
    let plan = plans.into_iter().next().context("no plan")?;

    let (projection, base) = (&plan.head.projection, &plan.head.linear);
    let (mut training, mut held_out) = (Vec::new(), Vec::new());
    for mut company in split_unevenly(project(projection, &private), COMPANIES, CONCENTRATION, seed) {
        held_out.push(company.split_off(company.len().min(usize::try_from(records)?) * 4 / 5));
        training.push(company);
    }
    let train = |hostile| rehearse(&scenario, EPSILON, &plan.settings, base, &training, hostile);
    let (joint, everyone) = (train(0)?, held_out.concat());
    let heads: Vec<Comparison> = training
        .iter()
        .map(|own| refit(Objective::Classes, base, &joint, own))
        .collect();
    let own = heads.iter().zip(&held_out);
    let test = project(projection, &corpus.test);
    let tested = heads.iter().filter(|_| !test.is_empty());
    Ok(Outcome {
        own: own.map(|(heads, own)| accuracies(heads, own)).collect(),
        all: heads.iter().map(|heads| accuracies(heads, &everyone)).collect(),
        hostile: percent(&train(1)?, &everyone),
        test: tested.map(|heads| accuracies(heads, &test)).collect(),
        plan_seconds,
        plan,
    })
}

fn shuffled(examples: Vec<Example>, seed: u64) -> Vec<Example> {
    let mut numbered: Vec<(usize, Example)> = examples.into_iter().enumerate().collect();
    numbered.sort_by_cached_key(|(at, _)| *blake3::hash(format!("{seed} {at}").as_bytes()).as_bytes());
    numbered.into_iter().map(|(_, example)| example).collect()
}

fn project(projection: &Projection, examples: &[Example]) -> Vec<Example> {
    let features = |example: &Example| Example {
        views: example
            .views
            .iter()
            .map(|view| projection.features(view))
            .collect(),
        label: example.label,
    };
    examples.iter().map(features).collect()
}

fn accuracies(heads: &Comparison, examples: &[Example]) -> Accuracies {
    [&heads.base, &heads.alone, &heads.joint, &heads.refitted].map(|head| percent(head, examples))
}

fn percent(head: &Linear, examples: &[Example]) -> f64 {
    100.0 * score(Objective::Classes, head, examples)
}
