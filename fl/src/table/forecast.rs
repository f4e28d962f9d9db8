//! What a campaign and a site alone would score, by cross-validation on a public sample. No setting is tuned on it.
//!
//! A sample is usually smaller than the data that it stands for. With more rows, the scores on training rows and on unseen rows
//! approach each other at about the same rate, so the forecast moves from the unseen score towards their midpoint.

use std::f64::consts::TAU;

use super::local::{alone, fit_constant, run};
use super::{Layout, Model, Rows, Scenario, Setup, TableError};
use crate::cast::{to_u32, to_usize};
use crate::head::Label;
use crate::synthetic::Draws;

const FOLDS: usize = 5;
/// The fewest and the most labelled rows that are used.
const SAMPLE: (usize, usize) = (50, 10_000);
/// The number of simulated sites. In a campaign, each stands for an equal number of companies.
const SITES: u32 = 4;
/// At a skewed site, a class is up to e to this power more or less frequent. The odds of two classes change about fourfold.
const SKEW: f64 = 1.0;
/// The fraction of a company's records that train in a campaign.
const TRAINING: f64 = 0.8;
const RESAMPLES: u32 = 100;
/// The fraction of the gap to the training score that unlimited rows would close. A half is too optimistic for a rare class.
const GAP_CLOSED: f64 = 0.4;
/// Standard errors on each side of a range.
const ERRORS: f64 = 2.5;

/// A metric of predictions and their labels.
type Metric<'a> = &'a dyn Fn(&[(Vec<f32>, Label)]) -> f64;

/// The expected scores over the records of all companies.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Forecast {
    /// The best constant prediction.
    pub constant: f64,
    /// An additive model of one company's records, without noise.
    pub alone: Range,
    /// The campaign's result.
    pub joint: Range,
}

/// The forecast of one score. Its ends may lie outside the range of the metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Range {
    /// If all sites have the same label mix.
    pub even: f64,
    /// If their label mixes differ.
    pub skewed: f64,
    /// The lower of the two, minus 2.5 standard errors.
    pub low: f64,
    /// The higher, plus 2.5 standard errors.
    pub high: f64,
}

impl Range {
    /// From a function of the skew to a score and its standard error.
    fn of(estimate: impl Fn(f64) -> (f64, f64)) -> Self {
        let ((even, even_error), (skewed, skewed_error)) = (estimate(0.0), estimate(SKEW));
        Self {
            even,
            skewed,
            low: (even - ERRORS * even_error).min(skewed - ERRORS * skewed_error),
            high: (even + ERRORS * even_error).max(skewed + ERRORS * skewed_error),
        }
    }
}

/// The forecast of each scenario. They may differ only in ε. The metric gets outputs of [`Model::predict`].
///
/// # Errors
/// The sample has too few labelled rows or too few outside its largest class, or a scenario is invalid.
pub fn forecast(
    layout: &Layout,
    sample: &Rows,
    scenarios: &[Scenario],
    metric: Metric<'_>,
) -> Result<Vec<Forecast>, TableError> {
    let sample = Sample::new(layout, sample, metric)?;
    let records = scenarios
        .first()
        .map_or(0.0, |scenario| f64::from(scenario.records));
    let (constant, alone) = (sample.constant(), Range::of(|skew| sample.alone(records, skew)));
    let forecast = |scenario: &Scenario| {
        let all = records * f64::from(scenario.companies);
        let setup = Setup {
            records_max: to_u32(all / f64::from(SITES)).max(1),
            ..scenario.setup(layout, scenario.rounds())?
        };
        let joint = Range::of(|skew| sample.joint(&setup, TRAINING * all, skew));
        Ok(Forecast {
            constant,
            alone,
            joint,
        })
    };
    scenarios.iter().map(forecast).collect()
}

#[derive(Clone, Copy)]
struct Row<'a> {
    cells: &'a [u16],
    label: Label,
    fold: usize,
    /// Its class, or the rank of its value, as a fraction of a turn.
    phase: f64,
}

impl Row<'_> {
    /// How likely a site is to have it, relative to the other sites.
    fn affinity(&self, site: u32, skew: f64) -> f64 {
        libm::exp(skew * libm::cos(TAU * (self.phase + (f64::from(site) + 0.5) / f64::from(SITES))))
    }
}

struct Sample<'a> {
    layout: &'a Layout,
    rows: Vec<Row<'a>>,
    metric: Metric<'a>,
}

impl<'a> Sample<'a> {
    /// Divides the labelled rows into stratified folds. Equal rows and the rows of a person are not kept together.
    fn new(layout: &'a Layout, all: &'a Rows, metric: Metric<'a>) -> Result<Self, TableError> {
        let mut draws = Draws::seeded(0);
        let labelled = all
            .iter()
            .filter_map(|(cells, label)| Some((draws.uniform(), cells, label?)));
        let mut labelled = Vec::from_iter(labelled);
        labelled.sort_by(|one, other| one.0.total_cmp(&other.0));
        labelled.truncate(SAMPLE.1);
        labelled.sort_by_key(|(_, _, label)| layout.label_cell(Some(*label)));
        let (count, largest) = (
            labelled.len(),
            labelled
                .chunk_by(|one, other| one.2 == other.2)
                .map(<[_]>::len)
                .max(),
        );
        let others = count - largest.unwrap_or(0);
        if count < SAMPLE.0 || others < 2 * FOLDS {
            return Err(TableError::new(format!(
                "a forecast needs {} labelled rows, {} of them without the most frequent label, but the sample has {count} and {others}",
                SAMPLE.0,
                2 * FOLDS
            )));
        }
        let row = |(at, (_, cells, label))| Row {
            cells,
            label,
            fold: at % FOLDS,
            phase: match label {
                Label::Class(class) => class as f64 / layout.classes().len() as f64,
                Label::Value(_) => at as f64 / count as f64 / 2.0,
            },
        };
        Ok(Self {
            layout,
            rows: labelled.into_iter().enumerate().map(row).collect(),
            metric,
        })
    }

    fn constant(&self) -> f64 {
        let model = fit_constant(self.layout, &self.training(&self.rows, FOLDS));
        (self.metric)(&self.predictions(&self.rows, |_| Some(&model)))
    }

    /// The mean over sites with so many records.
    fn alone(&self, records: f64, skew: f64) -> (f64, f64) {
        let of_site = |site: u32| {
            let mut draws = Draws::seeded(u64::from(site) + 1);
            let most = self
                .rows
                .iter()
                .map(|row| row.affinity(site, skew))
                .fold(0.0, f64::max);
            let own = self
                .rows
                .iter()
                .filter(|row| draws.uniform() * most < row.affinity(site, skew));
            self.estimate(
                &alone(self.layout),
                vec![own.copied().collect()],
                records,
                &mut draws,
            )
        };
        let (scores, errors): (Vec<f64>, Vec<f64>) = (0..SITES).map(of_site).unzip();
        (moments(scores).0, moments(errors).0)
    }

    fn joint(&self, setup: &Setup, records: f64, skew: f64) -> (f64, f64) {
        let (mut sites, mut draws) = (vec![Vec::new(); SITES as usize], Draws::seeded(1));
        for row in &self.rows {
            // The first of exponential waiting times picks a site in proportion to its rate.
            let waits = (0..SITES).map(|site| -libm::log(1.0 - draws.uniform()) / row.affinity(site, skew));
            if let Some((_, site)) = waits
                .zip(&mut sites)
                .min_by(|one, other| one.0.total_cmp(&other.0))
            {
                site.push(*row);
            }
        }
        self.estimate(setup, sites, records, &mut draws)
    }

    /// The score and its standard error, for training on so many records like those of the sites. The error has three parts: the
    /// choice of the sample, the differences between runs, and the extrapolation.
    fn estimate(
        &self,
        setup: &Setup,
        mut sites: Vec<Vec<Row<'a>>>,
        records: f64,
        draws: &mut Draws,
    ) -> (f64, f64) {
        let available = sites.iter().map(Vec::len).sum::<usize>() * (FOLDS - 1) / FOLDS;
        let weight = records / available.max(1) as f64;
        sites
            .iter_mut()
            .for_each(|site| site.retain(|_| draws.uniform() < weight));
        // The rows are sorted by label, so no site may lose its last ones to `records_max`.
        let largest = sites.iter().map(Vec::len).max().unwrap_or(0);
        let setup = Setup {
            records_max: setup.records_max.max(to_u32(largest as f64)),
            ..setup.clone()
        };
        let weight = weight.max(1.0);
        let train = |fold: usize| {
            let sites = Vec::from_iter(sites.iter().map(|site| self.training(site, fold)));
            run(&setup, (&sites, weight), None, fold as u64)
        };
        let (models, used) = (Vec::from_iter((0..FOLDS).map(train)), sites.concat());
        let shifted =
            |rows, shift: usize| self.predictions(rows, |row| models.get((row.fold + shift) % FOLDS));
        let gap = (self.metric)(&shifted(&used, 1)) - (self.metric)(&shifted(&used, 0));
        let gain = if gap.is_finite() {
            GAP_CLOSED * gap * (1.0 - 1.0 / weight)
        } else {
            0.0
        };
        let unseen = shifted(&self.rows, 0);
        let mut any = || {
            unseen
                .get(to_usize(draws.uniform() * unseen.len() as f64))
                .cloned()
        };
        let resampled =
            (0..RESAMPLES).map(|_| (self.metric)(&Vec::from_iter(unseen.iter().filter_map(|_| any()))));
        let runs = models
            .iter()
            .map(|model| (self.metric)(&self.predictions(&self.rows, |_| Some(model))));
        let variance = moments(resampled).1 + moments(runs).1 + (gain / 4.0).powi(2);
        ((self.metric)(&unseen) + gain, variance.sqrt())
    }

    /// The rows outside a fold.
    fn training(&self, rows: &[Row<'_>], fold: usize) -> Rows {
        let mut training = Rows::new(self.layout);
        for row in rows.iter().filter(|row| row.fold != fold) {
            training.push(row.cells, Some(row.label), false);
        }
        training
    }

    fn predictions<'m>(
        &self,
        rows: &[Row<'_>],
        model: impl Fn(&Row<'_>) -> Option<&'m Model>,
    ) -> Vec<(Vec<f32>, Label)> {
        let predict = |row: &Row<'_>| Some((model(row)?.predict(self.layout, row.cells), row.label));
        rows.iter().filter_map(predict).collect()
    }
}

/// The mean and the variance of those values that are finite.
fn moments(values: impl IntoIterator<Item = f64>) -> (f64, f64) {
    let values = Vec::from_iter(values.into_iter().filter(|value| value.is_finite()));
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let squares: f64 = values.iter().map(|value| (value - mean).powi(2)).sum();
    (mean, squares / (values.len().max(2) - 1) as f64)
}
