//! A site's positives: how frequent they are, and how many of them a report keeps under the task's limit.

use rand_chacha::ChaCha8Rng;

use super::{Population, Site, uniform};
use crate::rehearsal::Flaw;
use crate::rehearsal::sites::Contents;

impl Population<'_> {
    /// Sets the strata's fractions to those of a site.
    pub(super) fn enter(&mut self, site: &Site) {
        let Some(rare) = self.rare else { return };
        let records = f64::from(self.rehearsed.counted(site).max(1));
        let allowed = f64::from(self.positives_max()) / records;
        let prevalence = match site.flaw {
            _ if site.dishonest => self.rehearsed.assumed.prevalence.min(allowed),
            Some(Flaw::ChosenRows) => allowed.min(0.5),
            _ => self.rehearsed.assumed.prevalence,
        };
        let other = (1.0 - prevalence) / (self.strata.len() - 1) as f64;
        for (own, (share, _)) in (0..).zip(&mut self.strata) {
            *share = if rare == own { prevalence } else { other };
        }
    }

    pub(super) fn positives_max(&self) -> u32 {
        let extra = self.rehearsed.schema.params().statistics.extra;
        extra.positives_max.unwrap_or(u32::MAX)
    }

    /// Whether the site labels the records at a point as positive.
    pub(super) fn is_positive(&self, site: &Site, point: usize) -> bool {
        let label = (point + usize::from(site.is_inverted())) % self.strata.len();
        self.rare.map(usize::from) == Some(label)
    }

    /// The fraction of rows that the entered site labels as positive.
    pub(super) fn positive_share(&self, site: &Site) -> f64 {
        let strata = self.strata.iter().enumerate();
        let positive = strata.filter(|(at, _)| self.is_positive(site, *at));
        positive.map(|(_, (share, _))| share).sum()
    }

    /// The chance that a positive record, or a person's positive rows, enter the ranking metric.
    fn sampling(&self, site: &Site) -> f64 {
        let rows = self.layout.person_rows().map_or(1, |[rows, _]| rows);
        let positive = 1.0 - libm::pow(1.0 - self.positive_share(site), rows.into());
        let expected = positive * f64::from(self.rehearsed.counted(site));
        (f64::from(self.positives_max()) / expected).min(1.0)
    }

    /// What a site's report contains on average.
    pub(in crate::rehearsal) fn contents(&mut self, site: &Site) -> Contents {
        self.enter(site);
        Contents {
            records: self.rehearsed.counted(site).into(),
            positives: self.rare.map(|rare| (rare, self.positive_share(site))),
        }
    }

    /// From the rows that a record or a person has at each point, those that enter the ranking metric on average.
    pub(super) fn limited(&self, site: &Site, mut rows: Vec<f64>) -> Vec<f64> {
        let stays = self.sampling(site);
        let positives = rows
            .iter_mut()
            .enumerate()
            .filter(|(point, _)| self.is_positive(site, *point));
        positives.for_each(|(_, rows)| *rows *= stays);
        rows
    }

    /// Draws the uniform number that decides the stratum of each record, and leaves out the positives beyond the limit. Also
    /// returns the number of all positives.
    pub(super) fn draw_strata(&self, site: &Site, rng: &mut ChaCha8Rng) -> (Vec<f64>, u32) {
        let (mut records, mut positives, most) = (Vec::new(), 0, self.positives_max());
        for _ in 0..self.rehearsed.counted(site) {
            let record = uniform(rng);
            let is_positive = self.is_positive(site, self.point(record, 0.0));
            if !is_positive || positives < most {
                records.push(record);
            }
            positives += u32::from(is_positive);
        }
        (records, positives)
    }
}
