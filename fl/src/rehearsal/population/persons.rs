//! Assumed persons of a task that takes several rows of each. Everyone has as many rows as the task takes negative ones, and
//! those rows are independent.

use rand_chacha::ChaCha8Rng;
use statrs::distribution::{Binomial, DiscreteCDF as _};

use super::{Population, Site, uniform};
use crate::schema::RankedRows;

impl Population<'_> {
    /// From the chance of each point, the rows that a person contributes there on average.
    pub(super) fn of_person(&self, site: &Site, mut chances: Vec<f64>) -> Vec<f64> {
        let Some([rows, positives]) = self.layout.person_rows() else {
            return chances;
        };
        let prevalence = self.positive_share(site);
        let counted = Binomial::new(prevalence, rows.into())
            .map_or(0.0, |own| (0..positives.into()).map(|fewer| own.sf(fewer)).sum());
        for (point, chance) in chances.iter_mut().enumerate() {
            *chance *= if self.is_positive(site, point) {
                counted / prevalence
            } else {
                rows.into()
            };
        }
        chances
    }

    /// Draws a site's persons with so many rows each, and adds them to its report.
    pub(super) fn draw_persons(&self, site: &Site, rows: u32, report: &mut [u64], rng: &mut ChaCha8Rng) {
        let (schema, slices) = (&self.rehearsed.schema, self.rehearsed.schema.slices());
        let observe = |copy: usize| {
            let seen = self.observations(self.quality(site, copy / slices, copy % slices));
            let seen = seen.into_iter().filter(|_| site.has_view(copy % slices));
            Vec::from_iter(seen.map(|seen| seen.binned(&self.edges)))
        };
        let observations = Vec::from_iter((0..schema.models() * slices).map(observe));
        let mut points = vec![0; slices];
        let mut positives_left = self.positives_max();
        for _ in 0..self.rehearsed.counted(site) {
            let mut person = RankedRows::default();
            for _ in 0..rows {
                self.draw_record(uniform(rng), &mut points, rng, |model, points| {
                    for (copy, point) in (model * slices..).zip(points) {
                        if let Some(seen) = observations.get(copy).and_then(|own| own.get(*point)) {
                            person.place(&self.layout, copy, seen);
                        }
                    }
                });
            }
            schema.centre_paired(1, report);
            match positives_left.checked_sub(person.has_positive(schema).into()) {
                Some(left) => positives_left = left,
                None => drop(person.split_off_positives(schema)),
            }
            schema.add_rows(&person, report);
        }
    }
}
