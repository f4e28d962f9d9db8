//! The paired sums of assumed records. With the assumed correlation as its chance, all models have the same point; otherwise their
//! points are independent within the record's class or target.

use super::{Population, Site};
use crate::registry::{PairedSum, Placement, product_weight};

impl Population<'_> {
    /// Computes the placements of a site's models, if the task has paired sums.
    pub(super) fn prepare_placements(&mut self, site: &Site) {
        let schema = &self.rehearsed.schema;
        if schema.paired_blocks().next().is_none() {
            return;
        }
        for copy in 0..schema.models() * schema.slices() {
            let quality = self.quality(site, copy / schema.slices(), copy % schema.slices());
            if !self.placements.contains_key(&quality) {
                let seen = self.observations(quality).into_iter();
                let placements = seen
                    .map(|seen| self.layout.placements(&seen.binned(&self.edges)))
                    .collect();
                self.placements.insert(quality, placements);
            }
        }
    }

    /// The placements by model and point; empty if the site lacks the slice, or the task has no paired sums.
    pub(super) fn placements_on(&self, site: &Site, slice: usize) -> Vec<&[Vec<Placement>]> {
        let models = (0..self.rehearsed.schema.models()).filter(|_| site.has_view(slice));
        let of = |model| self.placements.get(&self.quality(site, model, slice));
        models.filter_map(of).map(Vec::as_slice).collect()
    }

    /// Adds what one record adds on average, without clipping. `weights` are the chances of the points.
    pub(super) fn add_mean_contrasts(&self, site: &Site, weights: &[f64], mean: &mut [f64]) {
        let schema = &self.rehearsed.schema;
        let mut middles = vec![0; mean.len()];
        schema.centre_paired(1, &mut middles);
        mean.iter_mut()
            .zip(middles)
            .for_each(|(mean, middle)| *mean += middle as f64);
        let kept = self.layout.radii(schema.models()).kept;
        for slice in 0..schema.slices() {
            let placements = self.placements_on(site, slice);
            for (table, group) in (0..self.layout.stratified_tables())
                .flat_map(|table| (0..self.strata.len()).map(move |group| (table, group)))
            {
                let Some((stratum, moments)) = self.moments(&placements, (table, group), weights) else {
                    continue;
                };
                let rows = self
                    .layout
                    .person_rows()
                    .and_then(|rows| rows.get(stratum).copied());
                let radius = kept * f64::from(rows.unwrap_or(1));
                for (part, block) in schema.paired_blocks() {
                    let (values, unit) = match part {
                        PairedSum::Contrasts => (&moments.contrasts, radius),
                        PairedSum::Products => (&moments.products, radius * radius),
                        PairedSum::Overflow => continue,
                    };
                    let sums = mean.iter_mut().skip(schema.paired_start(block, slice, stratum));
                    sums.zip(values).for_each(|(sum, value)| {
                        *sum += f64::from(block.scale(stratum, 0).0 / 2) * value / unit
                    });
                }
            }
        }
    }

    /// The stratum of one class or target in a table, and what its records add.
    fn moments(
        &self,
        placements: &[&[Vec<Placement>]],
        (table, group): (usize, usize),
        weights: &[f64],
    ) -> Option<(usize, Moments)> {
        let placed = |own: &[Vec<Placement>], point: usize| *own.get(point)?.get(table)?;
        let (stratum, _) = placed(placements.first()?, group)?;
        let points = || weights.iter().enumerate().skip(group).step_by(self.strata.len());
        let scores = |own: &&[Vec<Placement>]| {
            Vec::from_iter(points().map(|(point, _)| placed(own, point).map_or(0.0, |(_, score)| score)))
        };
        let scores = Vec::from_iter(placements.iter().map(scores));
        let chances = Vec::from_iter(points().map(|(_, weight)| *weight));
        let total = chances.iter().sum::<f64>().max(f64::MIN_POSITIVE);
        let sum = |one: &[f64]| {
            one.iter()
                .zip(&chances)
                .map(|(score, chance)| score * chance)
                .sum::<f64>()
        };
        let sums = Vec::from_iter(scores.iter().map(|own| sum(own)));
        let product = |(row, (one, own)): (usize, (&Vec<f64>, &f64))| {
            let with = |(column, (other, theirs)): (usize, (&Vec<f64>, &f64))| {
                let shared = one
                    .iter()
                    .zip(other)
                    .zip(&chances)
                    .map(|((a, b), chance)| a * b * chance)
                    .sum::<f64>();
                let together = if row == column {
                    1.0
                } else {
                    self.rehearsed.assumed.model_correlation
                };
                together * shared + (1.0 - together) * own * theirs / total
            };
            centred(Vec::from_iter(scores.iter().zip(&sums).enumerate().map(with)))
        };
        let rows = Vec::from_iter(scores.iter().zip(&sums).enumerate().map(product));
        // The matrix is symmetric, so a centred column is a row of the result.
        let products = (0..rows.len()).flat_map(|row| {
            let column = centred(Vec::from_iter(
                rows.iter().filter_map(|own| own.get(row).copied()),
            ));
            column
                .into_iter()
                .enumerate()
                .skip(row)
                .map(move |(column, value)| value * product_weight(row, column))
        });
        Some((
            stratum,
            Moments {
                products: products.collect(),
                contrasts: centred(sums),
            },
        ))
    }
}

/// What records add to the blocks of one stratum, weighted by their chances.
struct Moments {
    contrasts: Vec<f64>,
    products: Vec<f64>,
}

fn centred(mut values: Vec<f64>) -> Vec<f64> {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    values.iter_mut().for_each(|value| *value -= mean);
    values
}
