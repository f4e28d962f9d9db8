//! One window of a challenge on paper, drawn record by record.

use super::answers::Pool;
use super::moments::released_mean;
use super::population::Population;
use super::{NoiseSampler, Rehearsed, Site};
use crate::cast::{to_u32, to_u64};
use crate::schema::{CONFIDENCE_MAX, EntryKind, MeasureError, Measurement, SQUARE_STEPS};
use rand_chacha::ChaCha8Rng;
use rand_core::Rng;

/// Who takes part in a window, as indices of sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attendance {
    /// Whose reports count.
    pub present: Vec<usize>,
    /// Whose reports came after the close.
    pub late: usize,
    /// Who sent nothing.
    pub missing: usize,
}

/// A window that was drawn, or several together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Window {
    /// The sum of all reports, without noise.
    pub clear: Vec<i128>,
    /// The sum as it is released; with results for each site, their vectors one after the other.
    pub noisy: Vec<i128>,
    /// Right answers that the honest sites which took part are expected to give: `truth[model][slice]`.
    pub truth: Vec<Vec<f64>>,
    /// Their records with a view in each slice.
    pub records: Vec<f64>,
    /// A vector with their expected sums of the ranking metric; empty without one.
    pub expected: Vec<i128>,
    /// With results for each site: the same for each report, in the order of the sites that took part.
    pub sites: Vec<Window>,
}

impl Window {
    /// Adds another window.
    pub fn add(&mut self, other: Self) {
        if self.clear.is_empty() {
            *self = other;
            return;
        }
        let sums = self
            .clear
            .iter_mut()
            .chain(&mut self.noisy)
            .chain(&mut self.expected);
        sums.zip(other.clear.iter().chain(&other.noisy).chain(&other.expected))
            .for_each(|(sum, more)| *sum += more);
        let rates = self.truth.iter_mut().flatten().chain(&mut self.records);
        rates
            .zip(other.truth.iter().flatten().chain(&other.records))
            .for_each(|(sum, more)| *sum += more);
    }
}

impl Rehearsed {
    /// Draws who takes part.
    pub fn attendance(&self, rng: &mut ChaCha8Rng) -> Attendance {
        let mut found = Attendance::default();
        for (at, site) in self.sites.iter().enumerate() {
            // Two numbers for each site, so that none changes what others draw.
            let (drops, lags) = (uniform(rng), uniform(rng));
            if drops < site.dropout {
                found.missing += 1;
            } else if lags < site.late {
                found.late += 1;
            } else {
                found.present.push(at);
            }
        }
        let most = self.reports_expected;
        while most > 0 && found.present.len() > most {
            let last = below(found.present.len(), rng);
            found.present.remove(last);
            found.late += 1;
        }
        found
    }

    /// Says what own records each site has, in all windows of a simulation; nothing where scores are assumed.
    pub fn deal(&self, rng: &mut ChaCha8Rng) -> Vec<Pool> {
        self.answers
            .as_ref()
            .map_or_else(Vec::new, |answers| answers.deal(&self.sites, rng))
    }

    /// Draws the records of the sites that take part, and the noise.
    ///
    /// # Errors
    /// None for a schema of a challenge; measurements are checked like any other.
    pub fn window(
        &self,
        present: &[usize],
        pools: &[Pool],
        noise: &NoiseSampler,
        rng: &mut ChaCha8Rng,
    ) -> Result<Window, MeasureError> {
        let mut window = self.measure(present, pools, rng, |_| ())?;
        for site in &mut window.sites {
            site.noisy = noise.perturb(&site.clear, rng);
            window.noisy.extend(&site.noisy);
        }
        if !self.per_site {
            window.noisy = noise.perturb(&window.clear, rng);
        }
        Ok(window)
    }

    /// Draws the records of the sites that take part; `noisy` stays empty. `observe` sees each synthetic record: for every model,
    /// the slices on which it is correct, as bits.
    ///
    /// # Errors
    /// As [`Rehearsed::window`].
    pub fn measure(
        &self,
        present: &[usize],
        pools: &[Pool],
        rng: &mut ChaCha8Rng,
        mut observe: impl FnMut(&[u32]),
    ) -> Result<Window, MeasureError> {
        let mut population = Population::of(self);
        let zeros = vec![0; self.schema.len()];
        let empty = Window {
            truth: vec![vec![0.0; self.schema.slices()]; self.schema.models()],
            records: vec![0.0; self.schema.slices()],
            expected: population.as_ref().map_or_else(Vec::new, |_| zeros.clone()),
            clear: zeros,
            ..Window::default()
        };
        let mut left = self
            .answers
            .as_ref()
            .map_or_else(Vec::new, |answers| answers.shuffled(rng));
        let mut sum = empty.clone();
        for (at, site) in present.iter().filter_map(|at| Some((*at, self.sites.get(*at)?))) {
            let pool = pools.get(at).filter(|_| site.is_honest());
            let report = match (&self.answers, pool) {
                (Some(answers), Some(pool)) => {
                    answers.report(&self.schema, (pool, self.counted(site)), &mut left, rng)
                }
                _ => self.report(site, population.as_mut(), rng, &mut observe),
            };
            let mut own = Window {
                clear: self.schema.release(&Measurement::new(&self.schema, report)?),
                ..empty.clone()
            };
            if site.is_honest() {
                self.add_truth(site, pool, &mut own.truth, &mut own.records);
                if let Some(population) = &mut population {
                    own.expected = self.expected_sums(site, pool, population);
                }
            }
            sum.sites.extend(self.per_site.then(|| own.clone()));
            sum.add(own);
        }
        Ok(sum)
    }

    /// The sums of the ranking metric that a site's report has on average.
    #[expect(clippy::cast_possible_truncation, reason = "float casts saturate")]
    fn expected_sums(&self, site: &Site, pool: Option<&Pool>, population: &mut Population<'_>) -> Vec<i128> {
        let (records, means) = match pool {
            Some(pool) => (self.counted(site).into(), pool.mean.clone()),
            None => (population.contents(site).records, population.mean(site)),
        };
        let entries = self.schema.entries().iter().zip(means);
        let sums = entries.map(|(entry, mean)| match entry.kind {
            EntryKind::Paired { .. } => released_mean(entry, records, mean),
            _ => entry.weight as f64 * records * mean,
        });
        sums.map(|sum| libm::round(sum) as i128).collect()
    }

    /// Adds the right answers that a site's records have on average.
    fn add_truth(&self, site: &Site, pool: Option<&Pool>, truth: &mut [Vec<f64>], records: &mut [f64]) {
        let counted = f64::from(self.counted(site));
        let mean = |kind| {
            pool.and_then(|pool| pool.mean.get(self.schema.position(kind)?))
                .copied()
        };
        for (slice, total) in (0u16..).zip(records) {
            let has = site.has_view(slice.into());
            let views = mean(EntryKind::Views { slice }).unwrap_or(f64::from(u8::from(has)));
            *total += counted * views;
            for (model, row) in (0u16..).zip(truth.iter_mut()) {
                let steps = f64::from(self.schema.score_steps());
                // A view that is missing stands in the middle.
                let own =
                    mean(EntryKind::Correct { model, slice }).map(|sum| sum / steps - (1.0 - views) / 2.0);
                let right = own.unwrap_or_else(|| self.rate(site, model.into(), slice.into()));
                row.iter_mut()
                    .skip(slice.into())
                    .take(1)
                    .for_each(|sum| *sum += counted * right);
            }
        }
    }

    /// What a site measures: the sums of its records.
    fn report(
        &self,
        site: &Site,
        population: Option<&mut Population<'_>>,
        rng: &mut ChaCha8Rng,
        observe: &mut impl FnMut(&[u32]),
    ) -> Vec<u64> {
        let mut sums = vec![0; self.schema.len()];
        let contents = match population {
            Some(population) => population.draw(site, &mut sums, rng),
            None => self.contents(site),
        };
        let (records, views) = (to_u32(contents.records), Views::new(self, site));
        for (sum, entry) in sums.iter_mut().zip(self.schema.entries()) {
            *sum += views.constant(entry.kind, records);
        }
        for (at, fraction) in self.class_fractions(site, contents) {
            if let Some(count) = sums.get_mut(at) {
                *count = to_u64(contents.records * fraction);
            }
        }
        let kinds = self.schema.entries().iter().map(|entry| entry.kind).enumerate();
        let variable: Vec<_> = kinds
            .filter(|(_, kind)| views.variable(*kind, &[]).is_some())
            .collect();
        let mut right = vec![0u32; self.schema.models()];
        for _ in 0..records {
            views.draw(&mut right, rng);
            observe(&right);
            for (at, kind) in &variable {
                if let Some(sum) = sums.get_mut(*at) {
                    *sum += views.variable(*kind, &right).unwrap_or(0);
                }
            }
        }
        sums
    }
}

/// The views of a site's records.
struct Views<'r> {
    rehearsed: &'r Rehearsed,
    /// By model and slice: a uniform number below it is a right answer.
    rates: Vec<Vec<u32>>,
    /// The slices that records there have views of, as bits.
    has: u32,
    /// What is added for a number of right slices.
    squares: Vec<u64>,
}

impl<'r> Views<'r> {
    fn new(rehearsed: &'r Rehearsed, site: &Site) -> Self {
        let schema = &rehearsed.schema;
        let slices = schema.slices();
        let thresholds = |row: Vec<f64>| row.into_iter().map(threshold).collect();
        let has = |slice: &usize| site.has_view(*slice);
        let number = |right: u64| match schema.score_steps() {
            1 => right,
            _ => (2 * right * u64::from(SQUARE_STEPS) + slices as u64) / (2 * slices as u64),
        };
        Self {
            rates: rehearsed
                .reported_rates(site)
                .into_iter()
                .map(thresholds)
                .collect(),
            has: (0..slices).filter(has).fold(0, |bits, slice| bits | 1 << slice),
            squares: (0..=slices as u64).map(|right| number(right).pow(2)).collect(),
            rehearsed,
        }
    }

    /// What so many records add to an entry whatever their answers are. Statistics beyond scores are left at nothing.
    fn constant(&self, kind: EntryKind, records: u32) -> u64 {
        let records = u64::from(records);
        match kind {
            EntryKind::Records => records,
            EntryKind::Views { slice } => records * u64::from(self.has >> slice & 1),
            EntryKind::Correct { slice, .. } if self.has >> slice & 1 == 0 => {
                records * u64::from(self.rehearsed.schema.score_steps() / 2)
            }
            EntryKind::Confidence { model } => {
                // As sure as it is right.
                let row = self.rates.get(usize::from(model)).map_or(&[][..], Vec::as_slice);
                let rates: u64 = row.iter().map(|rate| u64::from(*rate)).sum();
                let mean = u128::from(rates) * u128::from(CONFIDENCE_MAX) * u128::from(records);
                u64::try_from((mean / row.len().max(1) as u128) >> 32).unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// What a record adds to an entry; `None` if that does not depend on its predictions.
    fn variable(&self, kind: EntryKind, right: &[u32]) -> Option<u64> {
        let row = |model: u16| right.get(usize::from(model)).copied().unwrap_or(0);
        let square = |number: u32| self.squares.get(number as usize).copied();
        match kind {
            EntryKind::Correct { model, slice } if self.has >> slice & 1 == 1 => {
                Some(u64::from(row(model) >> slice & 1) * u64::from(self.rehearsed.schema.score_steps()))
            }
            EntryKind::Square { model } => square(row(model).count_ones()),
            EntryKind::Difference { first, second } => {
                square(row(first).count_ones().abs_diff(row(second).count_ones()))
            }
            _ => None,
        }
    }

    /// Draws one record: for each model the slices on which it is right, as bits.
    fn draw(&self, right: &mut [u32], rng: &mut ChaCha8Rng) {
        let agree = |rng: &mut ChaCha8Rng, chance| rng.next_u32() < threshold(chance);
        let models = agree(rng, self.rehearsed.assumed.model_correlation);
        let slices = agree(rng, self.rehearsed.assumed.view_correlation);
        let mut shared = [0u32; 32];
        for (model, (bits, rates)) in right.iter_mut().zip(&self.rates).enumerate() {
            *bits = 0;
            for (slice, rate) in rates.iter().enumerate() {
                let own = if slices { 0 } else { slice };
                if let Some(luck) = shared.get_mut(own) {
                    if (model == 0 || !models) && slice == own {
                        *luck = rng.next_u32();
                    }
                    *bits |= u32::from(*luck < *rate) << slice;
                }
            }
        }
    }
}

/// A uniform 32-bit number lies below it with this chance.
fn threshold(chance: f64) -> u32 {
    to_u32(chance * 4_294_967_296.0)
}

/// A uniform number in 0..1.
pub fn uniform(rng: &mut ChaCha8Rng) -> f64 {
    f64::from(rng.next_u32()) / 4_294_967_296.0
}

/// A whole number below `bound`; the bias of 2⁻³² does not matter here.
pub(crate) fn below(bound: usize, rng: &mut ChaCha8Rng) -> usize {
    let wide = u64::from(rng.next_u32()) * bound as u64;
    usize::try_from(wide >> 32).unwrap_or(0)
}
