//! How far one report can have moved a ranking metric, given the limits that its proof establishes.
//!
//! The metric is linearised at the released tables, and the linear effect is maximised exactly over all valid reports that those
//! tables can contain. The result is then raised for the metric's curvature, which matters only where one report can hold much of
//! a class. `docs/explanation/sites.md` has the formula.

use super::layout::{KNOTS, Layout, Shape};
use super::uncertainty::gradient;
use super::{R2, RMSE};
use crate::schema::Schema;

/// A report's cell can exceed the released one by so many standard deviations of the noise.
const NOISE_DEVIATIONS: f64 = 2.0;
/// A report with a larger share of the rows can hold most of the targets' variance, the denominator of R².
const R2_SHARE_MAX: f64 = 0.1;

/// The limits of one report, on one slice of a release.
pub(super) struct Limits<'a> {
    pub(super) schema: &'a Schema,
    pub(super) layout: &'a Layout,
    /// Each model's released table, before any correction.
    pub(super) tables: &'a [Vec<f64>],
    /// The standard deviation of the noise in a cell.
    pub(super) deviation: f64,
}

impl Limits<'_> {
    /// The largest change in a model's value, which follows from `table`. `None` if the value is hidden or can be anything.
    pub(super) fn influence(&self, model: usize, table: &[f64]) -> Option<f64> {
        let value = self.layout.value(table, f64::MIN_POSITIVE)?;
        let slopes = gradient(self.layout, table, |_| (self.deviation / 4.0).max(1e-3))?;
        let in_direction = |sign: f64| {
            let slopes = Vec::from_iter(slopes.iter().map(|slope| sign * slope));
            Some(self.linear(model, &slopes) * self.curvature(table, value, &slopes)?)
        };
        let largest = in_direction(1.0)
            .zip(in_direction(-1.0))
            .map(|(up, down)| up.max(down));
        // A root falls faster than its tangent, and the contrasts can lower the squared errors by more than any table can.
        let of_root = |linear: f64| linear.max(value - libm::sqrt((value * (value - 2.0 * linear)).max(0.0)));
        let largest = largest.map(|linear| {
            if *self.layout.metric == RMSE {
                of_root(linear)
            } else {
                linear
            }
        });
        largest.into_iter().chain(self.width(table)).reduce(f64::min)
    }

    /// The most rows that a report has in the stratum of a cell.
    fn rows_max(&self, cell: usize) -> f64 {
        let is_positive = self
            .layout
            .positive_cells()
            .is_some_and(|cells| cells.contains(&cell));
        let positives_max = self.schema.params().statistics.extra.positives_max;
        let units = positives_max.filter(|_| is_positive).unwrap_or(self.schema.cap());
        let [negatives, positives] = self.layout.person_rows().unwrap_or([1, 1]);
        f64::from(units) * f64::from(if is_positive { positives } else { negatives })
    }

    /// The part of a table that a report can hold and that has the largest sum of slopes. The limits are nested, so filling the
    /// cells in the order of their slopes is optimal.
    fn best_part(&self, table: &[f64], slopes: &[f64], margin: f64) -> Vec<f64> {
        let mut cells = Vec::from_iter(slopes.iter().zip(table).enumerate());
        cells.sort_by(|(_, (one, _)), (_, (other, _))| other.total_cmp(one));
        let positives = self.layout.positive_cells().unwrap_or_default();
        let mut positives_left = self.rows_max(positives.start);
        let mut left = vec![self.rows_max(0); self.layout.tables()];
        let mut part = vec![0.0; table.len()];
        for (cell, (_, count)) in cells.into_iter().take_while(|(_, (slope, _))| **slope > 0.0) {
            let is_positive = positives.contains(&cell);
            // A person's positive rows do not count towards the limit of their negative ones.
            let is_in_total = !is_positive || self.layout.person_rows().is_none();
            let total = left.get_mut(self.layout.table_of(cell)).filter(|_| is_in_total);
            let limits = [total, is_positive.then_some(&mut positives_left)];
            let taken = limits
                .iter()
                .flatten()
                .fold(count.max(0.0) + margin, |most, left| most.min(**left));
            limits.into_iter().flatten().for_each(|left| *left -= taken);
            part.get_mut(cell).into_iter().for_each(|own| *own = taken);
        }
        part
    }

    /// The largest linear effect on one model. In a paired task, its table takes its level and its tilt in each stratum from all
    /// models' tables and from the contrasts.
    fn linear(&self, model: usize, slopes: &[f64]) -> f64 {
        let models = self.tables.len() as f64;
        let (mut line, mut of_contrasts) = (vec![0.0; slopes.len()], 0.0);
        for stratum in self.layout.strata().filter(|_| self.layout.pairing.is_some()) {
            let own = slopes.get(stratum.cells.clone()).unwrap_or_default();
            let mut scores = Vec::from_iter(stratum.cells.clone().map(|cell| self.layout.cell_score(cell)));
            let centre = mean(&scores);
            scores.iter_mut().for_each(|score| *score -= centre);
            let tilt = dot(own, &scores) / dot(&scores, &scores).max(1e-9);
            let reach = 2.0 * self.layout.radii(self.tables.len()).kept * (models - 1.0) / models;
            of_contrasts += tilt.abs() * reach * self.rows_max(stratum.cells.start);
            let level = mean(own);
            let cells = line.iter_mut().skip(stratum.cells.start).zip(&scores);
            cells.for_each(|(cell, score)| *cell = level + tilt * score);
        }
        let of_table = |(other, table): (usize, &Vec<f64>)| {
            let is_own = f64::from(u8::from(other == model));
            let effect = |(slope, line): (&f64, &f64)| is_own * (slope - line) + line / models;
            let effects = Vec::from_iter(slopes.iter().zip(&line).map(effect));
            dot(
                &self.best_part(table, &effects, NOISE_DEVIATIONS * self.deviation),
                &effects,
            )
        };
        of_contrasts + self.tables.iter().enumerate().map(of_table).sum::<f64>()
    }

    /// The factor by which an effect can exceed its linear approximation. `None` if one report can hold too much of a class.
    fn curvature(&self, table: &[f64], value: f64, slopes: &[f64]) -> Option<f64> {
        let part = self.best_part(table, slopes, 0.0);
        let rest = Vec::from_iter(table.iter().zip(&part).map(|(whole, part)| whole - part));
        let exact = value - self.layout.value(&rest, f64::MIN_POSITIVE)?;
        let held = self.layout.strata().map(|stratum| {
            let rows: f64 = table.get(stratum.cells.clone()).unwrap_or_default().iter().sum();
            self.rows_max(stratum.cells.start) / rows.max(f64::MIN_POSITIVE)
        });
        let held = held.fold(0.0, f64::max);
        let is_r2 = *self.layout.metric == R2;
        let held_max = if is_r2 { R2_SHARE_MAX } else { 1.0 };
        (held < held_max).then(|| (exact.abs() / dot(&part, slopes).max(1e-12)).max(1.0 / (1.0 - held)))
    }

    /// The distance between the best and the worst value; `None` if there is no worst.
    fn width(&self, table: &[f64]) -> Option<f64> {
        let (least, most) = self.layout.metric.range;
        if (most - least).is_finite() {
            return Some(most - least);
        }
        // Errors are bounded in a private task. The denominators of R² and of structured kinds are not.
        let is_ratio = *self.layout.metric == R2 || self.layout.setting.kind.structured().is_some();
        if is_ratio || !matches!(self.layout.shape, Shape::Means(_)) {
            return None;
        }
        let with_all_errors_at = |knot: usize| {
            let mut moved = table.to_vec();
            moved.get_mut(..KNOTS.len())?.fill(0.0);
            *moved.get_mut(knot)? = self.layout.records(table);
            self.layout.value(&moved, f64::MIN_POSITIVE)
        };
        Some((with_all_errors_at(KNOTS.len() - 1)? - with_all_errors_at(0)?).abs())
    }
}

fn dot(one: &[f64], other: &[f64]) -> f64 {
    one.iter().zip(other).map(|(a, b)| a * b).sum()
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

#[cfg(test)]
pub(crate) mod tests;
