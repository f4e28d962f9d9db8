//! Reads one slice of a paired task. The contrasts correct the noisy tables, and their products give the sampling variance of a
//! difference. `docs/explanation/comparisons.md` has the formulas and their limits.

use std::collections::BTreeMap;

use libm::sqrt;

use super::Formula;
use super::contrasts::{PairedSum, Stratum, product_weight};
use super::curve::{Area, ROC};
use super::layout::{Layout, Shape};
use super::uncertainty::{DENOMINATOR_DEVIATIONS, Reading, gradient};
use crate::interval::Release;
use crate::rank::Spread;
use crate::schema::EntryKind;

/// A sum that is this many standard deviations above zero is not just noise.
const CLEAR_DEVIATIONS: f64 = 3.0;
/// From this mean squared norm of the contrasts, as a fraction of the radius, so many are near the radius that some overflow.
const CROWDED: f64 = 0.2;

/// What was released about one stratum, in records.
struct Sums {
    stratum: Stratum,
    /// The scores of the cells, minus their mean.
    scores: Vec<f64>,
    /// The squared norm of `scores`.
    norm: f64,
    /// The most rows that one unit has in it.
    rows: f64,
    /// The variance of the noise in a cell, before the correction.
    cell_variance: f64,
    /// The variance of the noise in a contrast.
    contrast_variance: f64,
    products: BTreeMap<(usize, usize), f64>,
    /// The variance of the noise in a product on the diagonal.
    product_variance: f64,
    /// An upper estimate of the length that clipping removed.
    overflow: f64,
}

impl Sums {
    fn cells<'t>(&self, table: &'t [f64]) -> &'t [f64] {
        table.get(self.stratum.cells.clone()).unwrap_or_default()
    }

    /// Divides by the squared norm of the scores; 0 if they are all equal.
    fn per_norm(&self, value: f64) -> f64 {
        if self.norm > 1e-9 { value / self.norm } else { 0.0 }
    }

    /// Least squares: the mean of values by cell, and their slope by the score.
    fn line(&self, table: &[f64]) -> [f64; 2] {
        let cells = self.cells(table);
        let slope = self.per_norm(dot(cells, &self.scores));
        [cells.iter().sum::<f64>() / cells.len() as f64, slope]
    }

    /// The squared norm of a line over the cells.
    fn squares(&self, [mean, slope]: [f64; 2]) -> f64 {
        mean * mean * self.scores.len() as f64 + slope * slope * self.norm
    }

    /// The sum over records of the squared difference of two models' scores.
    fn squared_differences(&self, first: usize, second: usize) -> f64 {
        let of = |row, column| self.products.get(&(row, column)).copied().unwrap_or(0.0);
        of(first, first) + of(second, second) - 2.0 * of(first, second)
    }
}

fn dot(one: &[f64], other: &[f64]) -> f64 {
    one.iter().zip(other).map(|(a, b)| a * b).sum()
}

/// The corrected tables of all models on one slice.
pub(super) struct Corrected {
    layout: Layout,
    tables: Vec<Vec<f64>>,
    /// The standard deviation of the noise in a cell, before the correction.
    deviation: f64,
    /// The factor by which it is larger in the cells of a person's negative rows.
    negatives_factor: f64,
    strata: Vec<Sums>,
}

/// One model's metric as a linear function of its table.
pub(super) struct Linearised {
    model: usize,
    value: f64,
    gradient: Vec<f64>,
    /// The gradient's line in each stratum.
    lines: Vec<[f64; 2]>,
    /// The variance of the noise in what the lines leave of the gradient.
    rest: f64,
    binning: Binning,
}

/// Empirical allowances for the error of an area between knots; zero for other metrics.
#[derive(Clone, Copy, Default)]
struct Binning {
    /// Half the distance between the values of the best and the worst order within the cells.
    range: f64,
    /// The error that models do not share. It covers any order once all scores lie between two knots.
    allowance: f64,
    /// The fraction by which a value, and so a difference, may be too small.
    shrinkage: f64,
    /// The fraction by which the linear approximation may understate the variance of the noise.
    curvature: f64,
}

impl Binning {
    fn of(area: &Area, table: &[f64], rows_min: f64) -> Option<Self> {
        let range = |area: &Area| {
            area.bounds(table, 0.0)
                .map(|(low, high)| (high - low).max(0.0) / 2.0)
        };
        let (range, sharing) = (range(area)?, range(&ROC)?);
        let allowance = range * range * f64::max(2.0, 32.0 * range);
        if !area.is_top_heavy {
            return Some(Self {
                range,
                allowance,
                ..Self::default()
            });
        }
        // A record is in two cells, so `range` misses orders between them. That matters once most records share their cells.
        let positives: f64 = table.iter().skip(table.len() / 2).sum();
        Some(Self {
            range,
            allowance: allowance.max(libm::pow(4.0 * sharing, 3.0).min(1.0)),
            shrinkage: range + rows_min / positives,
            curvature: 4.0 * rows_min / positives,
        })
    }
}

impl Corrected {
    /// From each model's noisy table, whose cells have noise of this standard deviation.
    pub(super) fn new(
        release: &Release,
        mut layout: Layout,
        slice: u16,
        mut tables: Vec<Vec<f64>>,
        (deviation, negatives_factor): (f64, f64),
    ) -> Self {
        let (models, radii) = (tables.len(), layout.radii(tables.len()));
        layout.rows_min = (CLEAR_DEVIATIONS * deviation * negatives_factor.max(1.0)).max(1e-9);
        let mut strata = Vec::new();
        for (index, stratum) in (0..).zip(layout.strata()) {
            let read = |part| -> (Vec<f64>, f64) {
                let of = |cell| {
                    release.fraction(EntryKind::Paired {
                        part,
                        slice,
                        stratum: index,
                        cell,
                    })
                };
                (
                    Vec::from_iter((0..).map_while(of).map(|sum| sum.value)),
                    of(0).map_or(0.0, |sum| sum.variance),
                )
            };
            let [
                (contrasts, contrast_variance),
                (products, product_variance),
                (overflow, overflow_variance),
            ] = [PairedSum::Contrasts, PairedSum::Products, PairedSum::Overflow].map(read);
            let mut scores = Vec::from_iter(stratum.cells.clone().map(|cell| layout.cell_score(cell)));
            let mean = scores.iter().sum::<f64>() / scores.len() as f64;
            scores.iter_mut().for_each(|score| *score -= mean);
            let (rows, factor) = match layout.person_rows() {
                Some([negatives, _]) if index == 0 => (f64::from(negatives), negatives_factor),
                Some([_, positives]) => (f64::from(positives), 1.0),
                None => (1.0, 1.0),
            };
            let radius = rows * radii.kept;
            let square = radius * radius;
            let places = (0..models).flat_map(|row| (row..models).map(move |column| (row, column)));
            let mut sums = Sums {
                stratum,
                norm: dot(&scores, &scores),
                scores,
                rows,
                cell_variance: (factor * deviation) * (factor * deviation),
                contrast_variance: square * contrast_variance,
                products: places
                    .zip(products)
                    .map(|((row, column), sum)| ((row, column), square * sum / product_weight(row, column)))
                    .collect(),
                product_variance: square * square * product_variance,
                overflow: 0.0,
            };
            let records = correct(
                &sums,
                &Vec::from_iter(contrasts.iter().map(|sum| radius * sum)),
                &mut tables,
            );
            let (overflow, doubt) = (overflow.iter().sum::<f64>(), sqrt(overflow_variance));
            let length: f64 = (0..models)
                .filter_map(|model| sums.products.get(&(model, model)))
                .sum();
            if overflow > CLEAR_DEVIATIONS * doubt || length > CROWDED * square * records / rows {
                sums.overflow = rows * overflow.max(0.0) * (radii.longest - radii.kept);
            }
            strata.push(sums);
        }
        Self {
            layout,
            tables,
            deviation,
            negatives_factor,
            strata,
        }
    }

    pub(super) fn table(&self, model: usize) -> Option<&[f64]> {
        self.tables.get(model).map(Vec::as_slice)
    }

    fn models(&self) -> f64 {
        self.tables.len() as f64
    }

    /// The standard deviation of the noise in a cell, on average over the models.
    pub(super) fn shared_deviation(&self) -> f64 {
        self.deviation / sqrt(self.models())
    }

    /// Whether the metric's denominators exceed `least` even with the further noise in a person's negative rows.
    fn withstands_negatives(&self, table: &[f64], least: f64) -> bool {
        let (mut lowered, cells) = (table.to_vec(), table.len() / 2);
        let summed = if self.layout.shape == Shape::Histogram {
            cells
        } else {
            1
        };
        let further = least * (self.negatives_factor - 1.0) / sqrt(summed as f64);
        lowered.iter_mut().take(cells).for_each(|count| *count -= further);
        self.negatives_factor <= 1.0 || self.layout.value(&lowered, least).is_some()
    }

    /// `None` if the metric divides by a count that is lost in noise.
    pub(super) fn linearised(&self, model: usize) -> Option<Linearised> {
        let (table, rows_min) = (self.table(model)?, self.layout.rows_min);
        let least = DENOMINATOR_DEVIATIONS * self.shared_deviation();
        let value = self.layout.value(table, least)?;
        self.withstands_negatives(table, least).then_some(())?;
        let (gradient, binning) = match self.layout.metric.formula {
            Formula::Curve(area) => (
                area.gradient(table, rows_min),
                Binning::of(area, table, rows_min)?,
            ),
            _ => (
                gradient(&self.layout, table, |_| (self.shared_deviation() / 4.0).max(1e-3))?,
                Binning::default(),
            ),
        };
        let lines = Vec::from_iter(self.strata.iter().map(|sums| sums.line(&gradient)));
        let variance = self.deviation * self.deviation;
        let by_stratum = self.strata.iter().zip(&lines).map(|(sums, line)| {
            let own = sums.cells(&gradient);
            (sums.cell_variance - variance) * dot(own, own) - sums.cell_variance * sums.squares(*line)
        });
        let rest = (variance * dot(&gradient, &gradient) + by_stratum.sum::<f64>()).max(0.0);
        Some(Linearised {
            model,
            value,
            gradient,
            lines,
            rest,
            binning,
        })
    }

    /// The variance of the noise in a line's product with one model's table.
    fn line_variance(&self, sums: &Sums, line @ [_, slope]: [f64; 2]) -> f64 {
        sums.cell_variance / self.models() * sums.squares(line)
            + sums.contrast_variance * slope * slope * (1.0 - 1.0 / self.models())
    }

    /// One model's own value and interval.
    pub(super) fn reading(&self, own: &Linearised, z: f64) -> Option<Reading> {
        let by_stratum = || self.strata.iter().zip(&own.lines);
        let of_lines: f64 = by_stratum()
            .map(|(sums, line)| self.line_variance(sums, *line))
            .sum();
        let variance = own.rest + of_lines;
        // The noise in each cell that would move the value as far.
        let equivalent = sqrt(variance / dot(&own.gradient, &own.gradient).max(f64::MIN_POSITIVE));
        let equivalent = equivalent.max(self.shared_deviation());
        // A denominator that barely passes may have passed by chance.
        let table = self.table(own.model)?;
        let is_clear =
            self.withstands_negatives(table, 1.5 * DENOMINATOR_DEVIATIONS * self.shared_deviation());
        let z = if is_clear { z } else { 1.4 * z };
        let reading = Reading::with_noise(&self.layout, table, [self.shared_deviation(), equivalent], z)?;
        let Binning {
            range,
            allowance,
            shrinkage,
            ..
        } = own.binning;
        let clipped: f64 = by_stratum()
            .map(|(sums, [_, slope])| slope.abs() * sums.overflow)
            .sum();
        Some(Reading {
            bias: range / 4.0
                + allowance
                + shrinkage * own.value.abs() / 2.0
                + core::f64::consts::SQRT_2 * clipped,
            sampling: reading.sampling.map(|distance| distance * self.dependence(own)),
            ..reading
        })
    }

    /// The largest factor by which dependence between a person's rows can raise the sampling error of a model's own value.
    fn dependence(&self, own: &Linearised) -> f64 {
        if self.layout.person_rows().is_none() {
            return 1.0;
        }
        let (mut independent, mut dependent) = (0.0, 0.0);
        for sums in &self.strata {
            let counts = sums.cells(self.table(own.model).unwrap_or_default());
            let cells = counts.iter().zip(sums.cells(&own.gradient));
            let variance: f64 = cells.map(|(count, slope)| count.max(1.0) * slope * slope).sum();
            (independent, dependent) = (independent + variance, dependent + sqrt(sums.rows * variance));
        }
        (dependent / sqrt(independent)).max(1.0)
    }

    /// Whether the metric is nearly linear within the noise. A root or a quotient of a mean near zero is not.
    fn is_linear(&self, own: &Linearised) -> bool {
        let is_clear = |sums: &Sums| {
            let scores = Vec::from_iter(
                sums.stratum
                    .cells
                    .clone()
                    .map(|cell| self.layout.cell_score(cell)),
            );
            let line = [scores.iter().sum::<f64>() / scores.len() as f64, 1.0];
            let sum = dot(sums.cells(self.table(own.model).unwrap_or_default()), &scores);
            sum > CLEAR_DEVIATIONS * sqrt(self.line_variance(sums, line))
        };
        !matches!(self.layout.shape, Shape::Means(_)) || self.strata.iter().all(is_clear)
    }

    /// The first model's value minus that of a later one. `None` if the linear approximation may fail.
    pub(super) fn difference(&self, one: &Linearised, other: &Linearised, z: f64) -> Option<(f64, Spread)> {
        if !(self.is_linear(one) && self.is_linear(other)) {
            return None;
        }
        let (models, has_persons) = (self.models(), self.layout.person_rows().is_some());
        let mut noise = one.rest + other.rest;
        let (mut by_table, mut doubt, mut clipped) = (vec![0.0; self.layout.tables() + 1], 0.0, 0.0);
        for (index, (sums, (&[mean, a], &[other_mean, b]))) in self
            .strata
            .iter()
            .zip(one.lines.iter().zip(&other.lines))
            .enumerate()
        {
            noise += sums.cell_variance * sums.squares([mean - other_mean, a - b]) / models;
            noise += sums.contrast_variance * (a * a + b * b - (a - b) * (a - b) / models);
            let (slope, residual) = self.common_slope(sums, [one, other]);
            let squares = sums.squared_differences(one.model, other.model).max(0.0);
            let (linear, residual) = (slope * slope * squares, sums.rows * residual);
            let variance = match self.layout.shape {
                Shape::Histogram => linear + residual,
                _ if has_persons => libm::pow(sqrt(linear) + sqrt(2.0 * residual), 2.0),
                _ => self
                    .of_two_cells(sums, [one, other], squares)
                    .unwrap_or(linear + residual),
            };
            // A person is in both strata, which are then correlated like separate tables.
            *by_table.get_mut(if has_persons { index } else { sums.stratum.table })? += variance;
            doubt += libm::pow(slope, 4.0) * 4.0 * sums.product_variance;
            clipped += core::f64::consts::SQRT_2 * slope.abs() * sums.overflow;
        }
        noise *= 1.0 + one.binning.curvature;
        // Nothing is known of the correlation between tables, or between models in a table without strata.
        let sampling =
            by_table.into_iter().map(sqrt).sum::<f64>() + self.unpaired(one) + self.unpaired(other);
        // The estimate of the variance has noise of its own.
        let whole = (noise + sampling * sampling).max(f64::MIN_POSITIVE);
        noise += f64::min((z * z + 1.0) * doubt / (4.0 * whole), z * sqrt(doubt));
        let difference = one.value - other.value;
        let spread = Spread {
            noise: sqrt(noise),
            sampling,
            binning: one.binning.allowance.max(other.binning.allowance),
            bias: clipped + difference.abs() * f64::midpoint(one.binning.shrinkage, other.binning.shrinkage),
        };
        Some((difference, spread))
    }

    /// The exact sampling variance from a stratum of two cells with the scores 0 and 1, in which two models differ on `apart` records.
    fn of_two_cells(&self, sums: &Sums, both: [&Linearised; 2], apart: f64) -> Option<f64> {
        let two = |values: &[f64]| <[f64; 2]>::try_from(sums.cells(values)).ok();
        let [one, other] = both.map(|own| Some((two(self.table(own.model)?)?, two(&own.gradient)?)));
        let (([zeros, a], [a0, a1]), ([_, b], [b0, b1])) = (one?, other?);
        let all = (zeros + a).max(0.0);
        let [a, b] = [a, b].map(|ones| ones.max(0.0).min(all));
        let shared = ((a + b - apart) / 2.0).min(a.min(b)).max((a + b - all).max(0.0));
        let joint = [
            (shared, a1 - b1),
            (a - shared, a1 - b0),
            (b - shared, a0 - b1),
            (all - a - b + shared, a0 - b0),
        ];
        Some(
            joint
                .iter()
                .map(|(records, slope)| records.max(0.0) * slope * slope)
                .sum(),
        )
    }

    /// One line through both gradients, weighted by the records in each cell: its slope, and the residual sum of squares.
    fn common_slope(&self, sums: &Sums, both: [&Linearised; 2]) -> (f64, f64) {
        let points = || {
            both.into_iter().flat_map(|own| {
                let records = sums.cells(self.table(own.model).unwrap_or_default());
                let values = sums.scores.iter().zip(sums.cells(&own.gradient));
                records.iter().map(|count| count.max(0.0) + 1e-9).zip(values)
            })
        };
        let sum =
            |of: &dyn Fn(f64, f64) -> f64| points().map(|(weight, (x, y))| weight * of(*x, *y)).sum::<f64>();
        let total = sum(&|_, _| 1.0);
        let (mean_x, mean_y) = (sum(&|x, _| x) / total, sum(&|_, y| y) / total);
        let covariance = sum(&|x, y| (x - mean_x) * (y - mean_y));
        let slope = covariance / sum(&|x, _| (x - mean_x) * (x - mean_x)).max(f64::MIN_POSITIVE);
        (
            slope,
            (sum(&|_, y| (y - mean_y) * (y - mean_y)) - slope * covariance).max(0.0),
        )
    }

    /// The sampling deviation from a table without strata.
    fn unpaired(&self, own: &Linearised) -> f64 {
        let cells = self
            .table(own.model)
            .unwrap_or_default()
            .iter()
            .zip(&own.gradient)
            .enumerate();
        let cells = cells.filter(|(cell, _)| self.layout.table_of(*cell) >= self.layout.stratified_tables());
        sqrt(
            cells
                .map(|(_, (count, slope))| count.max(0.0) * slope * slope)
                .sum(),
        )
    }
}

/// Gives all models the same number of records in a stratum, and the released contrasts. Returns that number.
fn correct(sums: &Sums, contrasts: &[f64], tables: &mut [Vec<f64>]) -> f64 {
    let lines = Vec::from_iter(tables.iter().map(|table| sums.line(table)));
    let mean = |of: &mut dyn Iterator<Item = f64>| of.sum::<f64>() / lines.len() as f64;
    let level = mean(&mut lines.iter().map(|[level, _]| *level));
    let slope = mean(&mut lines.iter().map(|[_, slope]| *slope));
    let centre = mean(&mut contrasts.iter().copied());
    for ((table, [own_level, own_slope]), contrast) in tables.iter_mut().zip(&lines).zip(contrasts) {
        let tilt = slope + sums.per_norm(contrast - centre) - own_slope;
        let cells = table.get_mut(sums.stratum.cells.clone()).unwrap_or_default();
        for (cell, score) in cells.iter_mut().zip(&sums.scores) {
            *cell += level - own_level + tilt * score;
        }
    }
    level * sums.scores.len() as f64
}
