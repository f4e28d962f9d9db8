//! How often an improvement campaign proposes a version, how good it is, and which findings it calls fixed. A node converts each model and signs its series; the
//! campaigns are simulated with that task's levels, and the product's reports, noise and reader. Runs where the data lies beside
//! the project (`../shared/data`).

mod refit;

use anyhow::{Context as _, Result};
use fieldmark_fl::findings::Remainder;
use fieldmark_fl::gradient::{Shape, norm_max};
use fieldmark_fl::head::Label;
use fieldmark_fl::holdout::{self, Selection};
use fieldmark_fl::improvement::{LEARNING_RATE, ROUNDS};
use fieldmark_fl::rehearsal::{Noise, NoiseSampler};
use fieldmark_fl::table::{Correction, Layout, RECORD_BOUND, Rows, Scenario, Setup, TableTraining};
use fieldmark_protocol::campaign::TESTED_FINDINGS_MAX;
use fieldmark_protocol::task::{ColumnLevels, ConditionFamily, Task};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
use serde_json::Value;

use super::power::{CASES, HELD_OUT, check_each, findings_of};

/// More kinds of model, each with the ε of its series. No constant was tuned on `contract` or on the heart table.
const FURTHER: [(&str, u32); 4] = [
    ("adult-weighted", 2),
    ("contract", 2),
    ("heart-pain", 2),
    ("heart-rate", 2),
];
const RUNS: u32 = 200;
const COMPANIES: u32 = 3;
const COMPANY_ROWS: u32 = 1_000;
const AGGREGATORS: u8 = 2;
const DELTA: f64 = 1e-6;
/// The most rows that score a version.
const SCORED_ROWS_MAX: usize = 10_000;

/// A finding's column, and its first and last level.
type Levels = [u16; 3];
/// The customers with a service that the README's model does not know.
const FIBRE: &str = "rows with another value of 'service'";

struct Row {
    cells: Vec<u16>,
    label: Label,
    /// The parent's probabilities, or its value.
    outputs: Vec<f32>,
}

impl Row {
    fn read(row: &Value, layout: &Layout) -> Option<Self> {
        let cells = layout.columns().iter().map(|column| {
            Some(match row.get(&column.name)? {
                Value::Number(number) => column.of_number(number.to_string().parse().ok()?),
                other => column.of_category(other.as_str().unwrap_or_default().trim()),
            })
        });
        Some(Self {
            cells: cells.collect::<Option<_>>()?,
            label: match row.get("label")? {
                Value::String(name) => Label::Class(layout.classes().iter().position(|class| class == name)?),
                value => Label::Value(value.as_f64()?),
            },
            outputs: serde_json::from_value(row.get("outputs")?.clone()).ok()?,
        })
    }
}

/// A model's scores. AUROC and recall are those of the second class.
#[derive(Clone, Copy)]
struct Scores {
    /// Log-loss or RMSE.
    loss: f64,
    auroc: f64,
    recall: f64,
}

impl Scores {
    fn new(layout: &Layout, correction: &Correction, rows: &[Row], class_weights: &[f64]) -> Option<Self> {
        let (mut loss, mut total, mut positives, mut negatives) = (0.0, 0.0, Vec::new(), Vec::new());
        for row in rows.iter().take(SCORED_ROWS_MAX) {
            let predicted = correction.predict(layout, &row.cells, &layout.offsets(&row.outputs));
            match row.label {
                Label::Value(value) => {
                    loss += (f64::from(*predicted.first()?) - value).powi(2);
                    total += 1.0;
                }
                Label::Class(class) => {
                    let weight = class_weights.get(class).unwrap_or(&1.0);
                    loss -= weight * f64::from(*predicted.get(class)?).ln();
                    total += weight;
                    let side = if class == 1 {
                        &mut positives
                    } else {
                        &mut negatives
                    };
                    side.push(*predicted.get(1)?);
                }
            }
        }
        negatives.sort_by(f32::total_cmp);
        let below = |own: &f32| {
            negatives.partition_point(|other| other < own) + negatives.partition_point(|other| other <= own)
        };
        Some(Self {
            loss: layout
                .target_range()
                .map_or(loss / total, |_| (loss / total).sqrt()),
            auroc: positives.iter().map(below).sum::<usize>() as f64
                / (2 * positives.len() * negatives.len()) as f64,
            recall: positives.iter().filter(|own| **own > 0.5).count() as f64 / positives.len() as f64,
        })
    }
}

/// The shape and the noise of one kind of round.
struct Round {
    shape: Shape,
    noise: NoiseSampler,
}

impl Round {
    fn release(&self, reports: impl Iterator<Item = Vec<i64>>, random: &mut ChaCha8Rng) -> Vec<i128> {
        let mut total = vec![0; self.shape.len()];
        for report in reports {
            total
                .iter_mut()
                .zip(report)
                .for_each(|(total, value)| *total += i128::from(value));
        }
        self.noise.perturb(&total, random)
    }
}

struct Simulation {
    company_rows: u32,
    setup: Setup,
    histograms: Round,
    gradients: Round,
    selection: Round,
    /// The selection's noise, in clip norms.
    noise: f64,
}

impl Simulation {
    fn new(layout: &Layout, epsilon: f64, [companies, company_rows]: [u32; 2]) -> Result<Self> {
        let scenario = Scenario {
            companies,
            records: company_rows,
            aggregators: AGGREGATORS.into(),
            epsilon,
            delta: DELTA,
        };
        let setup = Setup {
            learning_rate: LEARNING_RATE,
            ..scenario.setup(layout, ROUNDS)?
        };
        let (steps, [first, later]) = (setup.steps, setup.noise);
        let shape = |length, bound| {
            Shape::new(length, norm_max(bound, company_rows, steps), steps).context("no shape")
        };
        let round = |shape, noise: f64| -> Result<Round> {
            let sigma_squared = fieldmark_fl::cast::to_u64((noise * f64::from(steps)).powi(2));
            Ok(Round {
                shape,
                noise: Noise {
                    sigma_squared,
                    count: 1,
                }
                .sampler()?,
            })
        };
        let last = shape(
            holdout::current_length(layout.classes().len(), TESTED_FINDINGS_MAX),
            0.3,
        )?;
        let variance =
            Noise::calibrated(last.l2_sensitivity_squared(), epsilon, DELTA, AGGREGATORS)?.variance();
        let noise = (variance as f64).sqrt() / f64::from(steps);
        Ok(Self {
            company_rows,
            histograms: round(shape(layout.length(ROUNDS)?, 1.0)?, first)?,
            gradients: round(shape(layout.length(ROUNDS)?, RECORD_BOUND)?, later)?,
            selection: round(last, noise)?,
            noise,
            setup,
        })
    }

    fn campaign(
        &self,
        rows: &[&Row],
        findings: &[Levels],
        random: &mut ChaCha8Rng,
        mut is_held_out: impl FnMut(usize, &mut ChaCha8Rng) -> bool,
    ) -> Option<(TableTraining, Selection)> {
        let setup = Setup {
            layout: self.setup.layout.clone().testing(findings.to_vec()),
            ..self.setup.clone()
        };
        let layout = &setup.layout;
        let sites = Vec::from_iter(rows.chunks(self.company_rows as usize).map(|rows| {
            let (mut trained, mut held_out) = (Rows::new(layout), Rows::new(layout));
            for (at, row) in rows.iter().enumerate() {
                let side = if is_held_out(at, random) {
                    &mut held_out
                } else {
                    &mut trained
                };
                side.push(&row.cells, Some(row.label), false);
                side.set_parent(layout, side.len() - 1, &row.outputs);
            }
            [trained, held_out]
        }));
        let mut training = TableTraining::new(&setup, &[]);
        for number in 0..self.setup.rounds {
            let round = if number == 0 {
                &self.histograms
            } else {
                &self.gradients
            };
            let sum = round.release(
                sites.iter().map(|[rows, _]| training.report(round.shape, rows)),
                random,
            );
            training.step(&sum);
        }
        let reports = sites
            .iter()
            .map(|[_, rows]| training.selection_report(self.selection.shape, rows));
        let sum = self.selection.release(reports, random);
        let selection = training.selector()?.read(&sum, self.setup.steps, self.noise);
        Some((training, selection))
    }
}

/// The companies' rows, and others that score the result. A small table is a population that is sampled with replacement.
fn draw<'a>(rows: &'a mut [Row], random: &mut ChaCha8Rng) -> (Vec<&'a Row>, &'a [Row]) {
    let (count, all) = ((COMPANIES * COMPANY_ROWS) as usize, rows.len());
    for at in 0..count.min(all) {
        rows.swap(at, at + random.next_u32() as usize % (all - at));
    }
    let rows = &*rows;
    match rows.split_at_checked(count) {
        Some((own, others)) => (own.iter().collect(), others),
        None => (
            (0..count)
                .filter_map(|_| rows.get(random.next_u32() as usize % all))
                .collect(),
            rows,
        ),
    }
}

/// The losses of the rows that meet a finding, and of the others.
fn losses(
    layout: &Layout,
    correction: &Correction,
    rows: &[Row],
    [column, first, last]: Levels,
) -> [Vec<f64>; 2] {
    let mut sides = [Vec::new(), Vec::new()];
    for row in rows.iter().take(SCORED_ROWS_MAX) {
        let outputs = correction.predict(layout, &row.cells, &layout.offsets(&row.outputs));
        let outputs = Vec::from_iter(outputs.into_iter().map(f64::from));
        let cell = row.cells.get(usize::from(column));
        let is_other = !cell.is_some_and(|cell| (first..=last).contains(cell));
        sides[usize::from(is_other)].push(match row.label {
            Label::Value(value) => outputs.first().map_or(0.0, |own| (own - value).abs()),
            Label::Class(class) => f64::from(holdout::predicted(&outputs, None) != Some(class)),
        });
    }
    sides
}

/// Whether the first losses are higher than the second, by Welch's test at 2.5%.
fn is_significantly_worse(sides: &[Vec<f64>; 2]) -> bool {
    let [[own, own_variance], [rest, rest_variance]] = sides.each_ref().map(|losses| {
        let count = losses.len() as f64;
        let mean = losses.iter().sum::<f64>() / count;
        [
            mean,
            losses.iter().map(|loss| (loss - mean).powi(2)).sum::<f64>() / (count * count),
        ]
    });
    own - rest > 1.96 * (own_variance + rest_variance).sqrt()
}

/// What the campaigns said about the findings that they tested.
#[derive(Default)]
struct Verdicts {
    /// How often the fibre finding was called improved or fixed.
    fibre_improved: u32,
    /// The findings that did not truly improve, and how many of them were called improved or fixed.
    unimproved: [u32; 2],
    /// The findings of published versions that remain significant on other rows, and how many of them were called fixed.
    remaining: [u32; 2],
    /// The same for those that do not.
    gone: [u32; 2],
}

impl Verdicts {
    fn add(
        &mut self,
        layout: &Layout,
        (training, selection): (&TableTraining, &Selection),
        tested: &[(Levels, String)],
        others: &[Row],
    ) {
        let corrections = [0.0, selection.fraction].map(|fraction| training.correction(fraction));
        let count = |[all, called]: &mut [u32; 2], is_called: bool| {
            *all += 1;
            *called += u32::from(is_called);
        };
        for ((levels, name), figures) in tested.iter().zip(&selection.findings) {
            let is_better = |own: &holdout::Compared| {
                let range = layout.target_range();
                range.map_or(own.change.low > 0.0, |_| own.change.high < 0.0)
            };
            let gained = selection.kept().and(*figures).filter(is_better);
            let remainder = gained.map(|own| selection.remainder(&own));
            let is_improved = remainder.is_some_and(|own| own != Remainder::Significant);
            self.fibre_improved += u32::from(is_improved && name == FIBRE);
            let [before, after] = corrections
                .each_ref()
                .map(|own| losses(layout, own, others, *levels));
            if after[0].iter().sum::<f64>() >= before[0].iter().sum() {
                count(&mut self.unimproved, is_improved);
            }
            if selection.kept().is_some() {
                let kind = if is_significantly_worse(&after) {
                    &mut self.remaining
                } else {
                    &mut self.gone
                };
                count(kind, remainder == Some(Remainder::Gone));
            }
        }
    }

    /// Prints them, and returns whether they meet the goals.
    #[allow(clippy::print_stderr, reason = "the docs quote these figures")]
    fn meet_goals(&self, name: &str, epsilon: u32) -> bool {
        let Self {
            unimproved,
            remaining,
            gone,
            ..
        } = self;
        let fibre = f64::from(self.fibre_improved) / f64::from(RUNS);
        eprintln!(
            "{name}, ε = {epsilon}: [findings, called so] without a true gain and improved {unimproved:?}, remaining and fixed \
             {remaining:?}, gone and fixed {gone:?}; fibre {fibre:.3}"
        );
        // A few such findings give no rate.
        let is_rare = |[all, called]: &[u32; 2]| 20 * called <= *all.max(&(RUNS / 2));
        is_rare(unimproved) && is_rare(remaining) && ((name, epsilon) != ("readme", 4) || fibre >= 0.9)
    }
}

/// Prints the figures of one case, and returns whether they meet the goals. Each run has the findings of a window of its own.
#[allow(clippy::print_stderr, reason = "the docs quote these figures")]
fn study(
    name: &str,
    layout: &Layout,
    rows: &mut [Row],
    findings: &[Vec<(Levels, String)>],
    epsilon: u32,
) -> Result<bool> {
    let (simulation, mut random) = (
        Simulation::new(layout, epsilon.into(), [COMPANIES, COMPANY_ROWS])?,
        ChaCha8Rng::seed_from_u64(102),
    );
    // A model with balanced class weights is judged by the loss that it was trained on.
    let is_balanced = name.ends_with("weighted");
    let weight = |class| 1.0 / rows.iter().filter(|row| row.label == Label::Class(class)).count() as f64;
    let weights = Vec::from_iter((0..2).filter(|_| is_balanced).map(weight));
    let (mut versions, mut verdicts) = (Vec::new(), Verdicts::default());
    for tested in findings {
        let (own, others) = draw(rows, &mut random);
        let levels = Vec::from_iter(tested.iter().map(|(levels, _)| *levels));
        let (training, selection) = simulation
            .campaign(&own, &levels, &mut random, |_, random| {
                random.next_u32().is_multiple_of(5)
            })
            .context("no selection")?;
        verdicts.add(layout, (&training, &selection), tested, others);
        let scores = |fraction| {
            Scores::new(layout, &training.correction(fraction), others, &weights).context("no scores")
        };
        if let Some(fraction) = selection.kept() {
            versions.push([scores(0.0)?, scores(fraction)?]);
        }
    }
    let rate =
        |test: fn(&&[Scores; 2]) -> bool| versions.iter().filter(test).count() as f64 / f64::from(RUNS);
    let means = |score: fn(&Scores) -> f64| {
        let add =
            |[before, after]: [f64; 2], [old, new]: &[Scores; 2]| [before + score(old), after + score(new)];
        versions
            .iter()
            .fold([0.0; 2], add)
            .map(|sum| sum / versions.len() as f64)
    };
    let (proposed, worse) = (rate(|_| true), rate(|[old, new]| new.loss > old.loss));
    let loses_recall = rate(|[old, new]| new.recall < old.recall - 0.05);
    let (reached, goal) = match (name, epsilon) {
        ("churn-no-fibre", 4) => (rate(|[_, new]| new.auroc >= 0.81), 0.9),
        ("adult-under-30", 4) => (rate(|[_, new]| new.loss <= 0.345), 0.5),
        _ => (proposed, 0.0),
    };
    eprintln!(
        "{name}, ε = {epsilon}: proposed {proposed:.3}, at the goal {reached:.3}, worse {worse:.3}, with less recall {loses_recall:.3}; \
         loss {:.3?}, AUROC {:.3?}, recall {:.3?}",
        means(|scores| scores.loss),
        means(|scores| scores.auroc),
        means(|scores| scores.recall),
    );
    Ok(verdicts.meet_goals(name, epsilon)
        && reached >= goal
        && worse <= 0.05
        && (!is_balanced || loses_recall <= 0.05))
}

/// The columns that a series has levels for, and the layout of a campaign on them.
fn layout_of(task: &Task, rows: &[Value]) -> Result<(Vec<ColumnLevels>, Layout)> {
    let extra = &task.statistics.extra;
    let columns = Vec::from_iter(
        extra
            .conditions
            .families
            .iter()
            .filter_map(|family| match family {
                ConditionFamily::Column(levels) => Some(levels.clone()),
                _ => None,
            }),
    );
    // scikit-learn sorts its classes.
    let mut classes = Vec::from_iter(
        rows.iter()
            .filter_map(|row| Some(row.get("label")?.as_str()?.to_owned())),
    );
    classes.sort();
    classes.dedup();
    let layout = Layout::of_levels(&columns, &classes, extra.target_range.map(|range| range.ends()))?
        .unbounded(extra.counts_omissions());
    Ok((columns, layout))
}

fn meets_goals(name: &str, task: &Task, rows: &[Value]) -> Result<bool> {
    let (extra, (columns, layout)) = (&task.statistics.extra, layout_of(task, rows)?);
    let tested = |finding: &fieldmark_fl::findings::ConditionScore| {
        let family = extra.conditions.families.get(usize::from(finding.family))?;
        let column = columns
            .iter()
            .position(|own| family.column() == Some(own.name.as_str()))?;
        let levels = [u16::try_from(column).ok()?, finding.level, finding.last()];
        Some((
            levels,
            family.run_name(finding.level.into(), finding.last().into())?,
        ))
    };
    let leading = |all: &Vec<_>| Vec::from_iter(all.iter().filter_map(tested).take(TESTED_FINDINGS_MAX));
    let findings = Vec::from_iter(findings_of(task, rows, RUNS)?.iter().map(leading));
    let rows: Option<Vec<Row>> = rows.iter().map(|row| Row::read(row, &layout)).collect();
    let mut rows = rows.context("a row lacks a column")?;
    Ok(study(name, &layout, &mut rows, &findings, 2)? & study(name, &layout, &mut rows, &findings, 4)?)
}

#[test]
#[ignore = "slow: trains 14 models, and simulates 5,600 campaigns of 3,000 records"]
fn corrections_help_where_the_field_differs_and_do_no_harm() -> Result<()> {
    check_each("six", &CASES, meets_goals)?;
    check_each("held-out", &HELD_OUT, meets_goals)?;
    check_each("further", &FURTHER, meets_goals)
}

#[test]
#[ignore = "slow: simulates 400 campaigns of 3,000 records"]
fn the_fibre_finding_of_the_readme_is_improved_in_nine_of_ten_campaigns() -> Result<()> {
    check_each("readme", &[("readme", 2)], meets_goals)
}
