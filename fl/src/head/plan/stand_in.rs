//! Generated records that stand in for the companies' when the author has too few rows.
//!
//! Repeating the rows would make training alone look as good as the campaign, and a smaller campaign would overstate its gain.
//! A generated record is instead its class mean, shrunk for sampling error, plus a random combination of the rows' residuals.
//! For regression there is one class, and the target is the base head's prediction plus one of its residuals. The residuals
//! are scaled so that a head trained on as many generated records as there are rows has the error that cross-validation
//! measures on the rows. That fixes one point of the learning curve; the rest is extrapolation.

use std::collections::BTreeMap;

use super::ROWS_MIN;
use super::split::pick;
use crate::head::fit::Learner;
use crate::head::kernel::{add_scaled, dot, normalise, scale};
use crate::head::model::{BIAS_INPUT, Model, Row, Target};
use crate::head::{Scoring, finite};
use crate::synthetic::Draws;

/// Most rows that the calibration trains on, and the number of generated records that it scores.
const CALIBRATION_ROWS: usize = 2_000;
/// The fraction of a record's variance that comes from residuals of its own class, and how many residuals are combined.
const OWN_VARIANCE: f64 = 0.3;
const OWN_RESIDUALS: u32 = 2;
const POOLED_RESIDUALS: u32 = 4;

#[derive(Default)]
struct Class {
    mean: Vec<f32>,
    residuals: Vec<Vec<f32>>,
}

pub(super) struct StandIn<'a> {
    rows: &'a [Row],
    base: &'a Model,
    classes: BTreeMap<usize, Class>,
    pooled: Vec<Vec<f32>>,
    /// The factor of the residuals.
    spread: f64,
    /// That of the projection.
    radius: Option<f32>,
}

fn class_of(row: &Row) -> usize {
    match row.target {
        Target::Class(class) => class,
        Target::Value(_) => 0,
    }
}

impl<'a> StandIn<'a> {
    /// `rows` are in random order, one per record, and `base` was trained on them. `None` if they are too few to show
    /// how records vary.
    pub(super) fn new(rows: &'a [Row], base: &'a Model, radius: Option<f32>) -> Option<Self> {
        let mut classes = BTreeMap::<usize, Class>::new();
        for row in rows {
            let (_, features) = row.input.split_last()?;
            let class = classes.entry(class_of(row)).or_default();
            class.residuals.push(features.to_vec());
        }
        for class in classes.values_mut() {
            class.centre(base.width - 1);
        }
        let repeated = classes.values().filter(|class| class.residuals.len() > 1);
        let pooled: Vec<Vec<f32>> = repeated.flat_map(|class| class.residuals.clone()).collect();
        if rows.len() < ROWS_MIN || pooled.is_empty() {
            return None;
        }
        let variance =
            pooled.iter().map(|residual| dot(residual, residual)).sum::<f32>() / pooled.len() as f32;
        for class in classes.values_mut() {
            // The mean of n rows is too long by variance/n, in squares.
            let excess = variance / class.residuals.len() as f32 / dot(&class.mean, &class.mean).max(1e-9);
            scale(&mut class.mean, (1.0 - excess).clamp(0.1, 1.0).sqrt());
        }
        Some(Self {
            rows,
            base,
            classes,
            pooled,
            spread: 1.0,
            radius,
        })
    }

    /// Finds by bisection the spread at which `learner` has the measured error.
    pub(super) fn calibrate(&mut self, learner: &Learner, (scoring, measured): (&Scoring, f64), seed: u64) {
        let sample = self.rows.get(..CALIBRATION_ROWS).unwrap_or(self.rows);
        let (mut low, mut high) = (0.4_f64, 4.0_f64);
        for _ in 0..7 {
            self.spread = (low * high).sqrt();
            let mut draws = Draws::seeded(seed);
            let model = learner.fit(&self.generate(sample.len() * 4 / 5, &mut draws));
            let error = model.shortfall(scoring, &self.generate(CALIBRATION_ROWS, &mut draws));
            if error.is_some_and(|error| error < measured) {
                low = self.spread;
            } else {
                high = self.spread;
            }
        }
        self.spread = (low * high).sqrt();
    }

    pub(super) fn generate(&self, count: usize, draws: &mut Draws) -> Vec<Row> {
        (0..count)
            .filter_map(|record| self.record(record, draws))
            .collect()
    }

    fn record(&self, record: usize, draws: &mut Draws) -> Option<Row> {
        let row = pick(self.rows, draws)?;
        let class = self.classes.get(&class_of(row))?;
        let spread = match row.target {
            Target::Class(_) => self.spread,
            Target::Value(_) => 1.0,
        };
        let own = if class.residuals.len() > 1 {
            &class.residuals
        } else {
            &self.pooled
        };
        let mut input = class.mean.clone();
        scale(&mut input, finite(1.0 / spread));
        for (residuals, count, variance) in [
            (own, OWN_RESIDUALS, OWN_VARIANCE),
            (&self.pooled, POOLED_RESIDUALS, 1.0 - OWN_VARIANCE),
        ] {
            let deviation = (variance / f64::from(count)).sqrt();
            for _ in 0..count {
                let factor = finite(deviation * draws.normal());
                add_scaled(&mut input, factor, pick(residuals, draws)?.as_slice());
            }
        }
        if self
            .radius
            .is_none_or(|radius| dot(&input, &input) > radius * radius)
        {
            normalise(&mut input);
            scale(&mut input, self.radius.unwrap_or(1.0));
        }
        input.push(BIAS_INPUT);
        let target = match row.target {
            Target::Class(_) => row.target,
            Target::Value(value) => {
                let residual = value - dot(&self.base.parameters, &row.input);
                let value = dot(&self.base.parameters, &input) + finite(self.spread) * residual;
                Target::Value(value.clamp(-1.0, 1.0))
            }
        };
        Some(Row {
            input,
            target,
            weight: 1.0,
            record,
        })
    }
}

impl Class {
    /// Turns the class's features into their mean and residuals of unbiased variance.
    fn centre(&mut self, dimension: usize) {
        let count = self.residuals.len() as f32;
        self.mean = vec![0.0; dimension];
        for features in &self.residuals {
            add_scaled(&mut self.mean, 1.0 / count, features);
        }
        for residual in &mut self.residuals {
            add_scaled(residual, -1.0, &self.mean);
            scale(residual, (count / (count - 1.0).max(1.0)).sqrt());
        }
    }
}
