//! What a site's records add up to on average, and how much the difference of two models varies.

use super::population::Population;
use super::{Rehearsed, Site};
use crate::schema::{CONFIDENCE_MAX, Entry, EntryKind, SQUARE_STEPS, pairs_of};

/// The expected sums of reports, as released and without noise.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    /// In the schema's order.
    pub(super) vector: Vec<f64>,
    /// For each pair of models the sampling variance of the sum over records of the difference of their field scores.
    pub(super) spread: Vec<f64>,
}

impl Totals {
    /// The vector in integers.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "float casts saturate, and reading checks the range"
    )]
    pub(super) fn rounded(&self) -> Vec<i128> {
        self.vector
            .iter()
            .map(|value| libm::round(*value) as i128)
            .collect()
    }

    /// Adds a part of others.
    pub(super) fn add(&mut self, other: &Self, part: f64) {
        self.vector.resize(other.vector.len(), 0.0);
        self.spread.resize(other.spread.len(), 0.0);
        let vector = self.vector.iter_mut().zip(&other.vector);
        let spread = self.spread.iter_mut().zip(&other.spread);
        vector.chain(spread).for_each(|(sum, more)| *sum += part * more);
    }
}

/// The released value of an entry to which each record adds `mean` on average.
pub(super) fn released_mean(entry: &Entry, records: f64, mean: f64) -> f64 {
    let centred = 2.0 * mean - f64::from(entry.per_record_max);
    entry.weight as f64 * records * if entry.centred { centred } else { mean }
}

/// The chance that a model is right on each slice of a record at a site.
struct Rates<'r> {
    rates: Vec<Vec<f64>>,
    rehearsed: &'r Rehearsed,
}

impl Rehearsed {
    /// What each site's report adds on average.
    pub(super) fn totals(&self) -> Vec<Totals> {
        let mut found: Vec<Totals> = Vec::with_capacity(self.sites.len());
        let weights = self.slice_weights();
        let mut before: Option<&Site> = None;
        let mut population = Population::of(self);
        for site in &self.sites {
            let alike = before.filter(|other| {
                Site {
                    name: site.name.clone(),
                    ..(*other).clone()
                } == *site
            });
            let totals = match (alike, found.last()) {
                (Some(_), Some(last)) => last.clone(),
                _ => match &self.answers {
                    Some(answers) if site.is_honest() => answers.totals(self, site),
                    _ => self.of_site(site, &weights, population.as_mut()),
                },
            };
            found.push(totals);
            before = Some(site);
        }
        found
    }

    /// What a record's answer on each slice adds to a field score, as a part of 1: with slices of their own counts, more where
    /// few records have a view.
    fn slice_weights(&self) -> Vec<f64> {
        let slices = self.schema.slices();
        let records = |slice: Option<usize>| -> f64 {
            let sites = self
                .sites
                .iter()
                .filter(|site| slice.is_none_or(|slice| site.has_view(slice)));
            sites
                .map(|site| f64::from(self.counted(site)) * site.presence())
                .sum()
        };
        let all = records(None);
        let weight = |slice| all / records(Some(slice)).max(1.0) / slices as f64;
        (0..slices).map(weight).collect()
    }

    fn of_site(&self, site: &Site, weights: &[f64], population: Option<&mut Population<'_>>) -> Totals {
        let (mut further, contents) = match population {
            Some(population) => (population.mean(site), population.contents(site)),
            None => (vec![0.0; self.schema.len()], self.contents(site)),
        };
        for (at, fraction) in self.class_fractions(site, contents) {
            if let Some(mean) = further.get_mut(at) {
                *mean = fraction;
            }
        }
        let records = contents.records;
        let rates = Rates {
            rates: self.reported_rates(site),
            rehearsed: self,
        };
        let released = self.schema.entries().iter().enumerate().map(|(at, entry)| {
            let value = rates.mean(entry.kind, site) + further.get(at).unwrap_or(&0.0);
            released_mean(entry, records, value)
        });
        let spread = pairs_of(self.schema.params().models);
        let spread = spread.map(|(first, second)| match site.dishonest {
            true => 0.0,
            false => records * rates.spread(first.into(), second.into(), weights),
        });
        Totals {
            vector: released.collect(),
            spread: spread.collect(),
        }
    }
}

impl Rates<'_> {
    fn row(&self, model: usize) -> &[f64] {
        self.rates.get(model).map_or(&[], Vec::as_slice)
    }

    /// The covariance of being right on two views of one record.
    fn covariance(&self, (model, slice): (usize, usize), (other, there): (usize, usize)) -> f64 {
        let rate = |model: usize, slice: usize| self.row(model).get(slice).copied().unwrap_or(0.0);
        let (one, two) = (rate(model, slice), rate(other, there));
        let assumed = &self.rehearsed.assumed;
        let models = if model == other {
            1.0
        } else {
            assumed.model_correlation
        };
        let slices = if slice == there {
            1.0
        } else {
            assumed.view_correlation
        };
        models * slices * (one.min(two) - one * two)
    }

    /// Σ over two models' slices of a weighted covariance.
    fn together(&self, first: usize, second: usize, weights: &[f64]) -> f64 {
        let mut sum = 0.0;
        for (slice, weight) in weights.iter().enumerate() {
            for (there, other) in weights.iter().enumerate() {
                sum += weight * other * self.covariance((first, slice), (second, there));
            }
        }
        sum
    }

    fn spread(&self, first: usize, second: usize, weights: &[f64]) -> f64 {
        self.together(first, first, weights) + self.together(second, second, weights)
            - 2.0 * self.together(first, second, weights)
    }

    /// The mean of the number of right slices, or of the difference of two models' numbers, squared.
    fn mean_square(&self, first: usize, second: Option<usize>) -> f64 {
        let ones = vec![1.0; self.rehearsed.schema.slices()];
        let sum = |model| self.row(model).iter().sum::<f64>();
        match second {
            None => self.together(first, first, &ones) + sum(first) * sum(first),
            Some(second) => {
                let apart = sum(first) - sum(second);
                self.spread(first, second, &ones) + apart * apart
            }
        }
    }

    /// What one record adds to an entry on average, before weights. Statistics beyond scores are left at nothing.
    fn mean(&self, kind: EntryKind, site: &Site) -> f64 {
        let schema = &self.rehearsed.schema;
        let steps = f64::from(schema.score_steps());
        let unit = match schema.score_steps() {
            1 => 1.0,
            _ => f64::from(SQUARE_STEPS) / schema.slices() as f64,
        };
        let has = |slice: u16| site.has_view(slice.into());
        match kind {
            EntryKind::Records => 1.0,
            EntryKind::Views { slice } => f64::from(u8::from(has(slice))),
            EntryKind::Correct { slice, .. } if !has(slice) => steps / 2.0,
            EntryKind::Correct { model, slice } => {
                let rate = self.row(model.into()).get(usize::from(slice));
                steps * rate.copied().unwrap_or(0.0)
            }
            EntryKind::Square { model } => unit * unit * self.mean_square(model.into(), None),
            EntryKind::Difference { first, second } => {
                unit * unit * self.mean_square(first.into(), Some(second.into()))
            }
            EntryKind::Confidence { model } => {
                let row = self.row(model.into());
                f64::from(CONFIDENCE_MAX) * row.iter().sum::<f64>() / row.len().max(1) as f64
            }
            EntryKind::Wins { .. }
            | EntryKind::Unmatched
            | EntryKind::Clipped { .. }
            | EntryKind::Labelling { .. }
            | EntryKind::Condition { .. }
            | EntryKind::Output { .. }
            | EntryKind::Class { .. }
            | EntryKind::Cell { .. }
            | EntryKind::Ranked { .. }
            | EntryKind::Paired { .. } => 0.0,
        }
    }
}
