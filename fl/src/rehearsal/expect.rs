//! What a board will show: the code of real boards reads the sums that reports have on average.

use super::Rehearsed;
use super::moments::Totals;
use crate::interval::{Interval, Micro, Release, ReleaseError, field_score, slice_score};
use crate::normal::{Z95, cdf, upper_quantile};
use crate::rank::{Comparison, FAMILY_ERROR, Z_POWER, rank};
use crate::registry::released::Reader;
use crate::schema::pairs_of;
use libm::sqrt;
use rand_chacha::ChaCha8Rng;
use rand_core::SeedableRng;
use serde::{Deserialize, Serialize};

mod sites;

/// The power with which models of adjacent rank count as separable.
pub const NEEDED_CHANCE: f64 = 0.8;
/// Draws of who takes part, where that is uncertain.
const ATTENDANCES: u32 = 200;

/// What to expect of a board, in the unit of its scores.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Expected {
    /// The chance that enough reports come for a release.
    pub released: f64,
    /// Half-width of the 95% interval of a field score, on average over the models; 1 where scores are not shown.
    pub field: f64,
    /// The part of it that noise alone would make.
    pub field_noise: f64,
    /// The same of one slice.
    pub slice: f64,
    /// The same of the difference of two models' field scores.
    pub difference: f64,
    /// Least difference of two field scores that is told apart with 80% chance.
    pub told_apart: f64,
    /// All pairs of models, in order.
    pub pairs: Vec<PairChance>,
}

/// Whether two models will be told apart.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct PairChance {
    /// Index of the better model.
    pub first: u16,
    /// Index of the other.
    pub second: u16,
    /// The chance that the board separates them, the better one being first.
    pub chance: f64,
}

impl Expected {
    /// Whether a half-width is the 1 that stands for scores which are not shown.
    #[must_use]
    pub fn is_hidden(half_width: f64) -> bool {
        (half_width - 1.0).abs() < 1e-9
    }

    /// The least chance of two models next in rank; 0 where there are none.
    #[must_use]
    pub fn neighbours(&self) -> f64 {
        let next = self.pairs.iter().filter(|pair| pair.second == pair.first + 1);
        next.map(|pair| pair.chance).reduce(f64::min).unwrap_or(0.0)
    }

    fn add(&mut self, other: &Self, part: f64) {
        self.field += part * other.field;
        self.field_noise += part * other.field_noise;
        self.slice += part * other.slice;
        self.difference += part * other.difference;
        self.told_apart += part * other.told_apart;
        if self.pairs.is_empty() {
            self.pairs = other
                .pairs
                .iter()
                .map(|pair| PairChance { chance: 0.0, ..*pair })
                .collect();
        }
        let pairs = self.pairs.iter_mut().zip(&other.pairs);
        pairs.for_each(|(sum, more)| sum.chance += part * more.chance);
    }
}

impl Rehearsed {
    /// What one released window will show, on average over who takes part.
    ///
    /// # Errors
    /// More records than any sum can hold.
    pub fn expect(&self) -> Result<Expected, ReleaseError> {
        if self.per_site {
            return self.expect_sites(1.0);
        }
        let (released, sums) = self.sums();
        let mut expected = Expected {
            released,
            ..Expected::default()
        };
        for sum in &sums {
            expected.add(&self.read(sum, self.noise.variance())?, 1.0 / sums.len() as f64);
        }
        Ok(expected)
    }

    /// What so many released windows together will show if every site has `records` times as many records in each. Windows with
    /// results for each site are never pooled, so their number changes nothing.
    ///
    /// # Errors
    /// As [`Rehearsed::expect`].
    pub fn expect_more(&self, records: f64, windows: f64) -> Result<Expected, ReleaseError> {
        if self.per_site {
            return self.expect_sites(records);
        }
        let (_, sums) = self.sums();
        let mut all = Totals::default();
        for sum in &sums {
            all.add(sum, records * windows / sums.len() as f64);
        }
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "float casts saturate"
        )]
        let noise_variance = (self.noise.variance() as f64 * windows) as u128;
        self.read(&all, noise_variance)
    }

    /// Each model's true value of the ranking metric, with its binning error. Empty without such a metric.
    #[must_use]
    pub fn metric_values(&self) -> Vec<(f64, Option<f64>)> {
        let mut all = Totals::default();
        self.totals().iter().for_each(|site| all.add(site, 1.0));
        let release = self.release(&all, 0).ok();
        let value = |model| {
            let ranked = Reader::of(release.as_ref()?)?;
            Some((
                ranked.score(model, None, 0.0).value()?.to_f64(),
                ranked.binning_error(model, None).map(Micro::to_f64),
            ))
        };
        (0..self.schema.params().models).filter_map(value).collect()
    }

    /// The chance that a window is released, and the expected sums of windows that are; one of nothing where none is.
    fn sums(&self) -> (f64, Vec<Totals>) {
        let totals = self.totals();
        let sum = |present: &[usize]| {
            let mut sum = Totals::default();
            totals.iter().for_each(|site| sum.add(site, 0.0));
            present
                .iter()
                .filter_map(|at| totals.get(*at))
                .for_each(|site| sum.add(site, 1.0));
            sum
        };
        let (released, attendances) = self.attendances();
        (released, attendances.iter().map(|present| sum(present)).collect())
    }

    /// The chance that a window is released, and who takes part in windows that are; one without anybody where none is.
    fn attendances(&self) -> (f64, Vec<Vec<usize>>) {
        let certain = self.sites.iter().all(|site| site.presence() >= 1.0);
        let draws = if certain { 1 } else { ATTENDANCES };
        let present = (0..draws).map(|draw| {
            self.attendance(&mut ChaCha8Rng::seed_from_u64(draw.into()))
                .present
        });
        let mut attendances = Vec::from_iter(present.filter(|present| present.len() >= self.least_reports));
        let released = attendances.len() as f64 / f64::from(draws);
        if attendances.is_empty() {
            attendances.push(Vec::new());
        }
        (released, attendances)
    }

    fn release(&self, sum: &Totals, noise_variance: u128) -> Result<Release, ReleaseError> {
        Release::with_noise(&self.schema, &sum.rounded(), noise_variance)
    }

    fn read(&self, sum: &Totals, noise_variance: u128) -> Result<Expected, ReleaseError> {
        let release = self.release(sum, noise_variance)?;
        let models = 0..self.schema.params().models;
        let slices = 0..self.schema.params().slices;
        let shown = release.shows_any();
        let fields: Vec<_> = models.clone().map(|model| field_score(&release, model)).collect();
        let cells = models.flat_map(|model| slices.clone().map(move |slice| (model, slice)));
        let compared = if shown {
            rank(&release).comparisons
        } else {
            Vec::new()
        };
        let compare = |pair: (u16, u16), spread: f64| {
            let found = compared.iter().find(|one| (one.first, one.second) == pair);
            let apart = Apart::of(&release, found?, spread);
            Some(match Reader::of(&release) {
                Some(ranked) if ranked.is_paired() => Apart {
                    difference: apart.difference * ranked.metric().sign(),
                    deviation: found?.spread.deviation(),
                    ..apart
                },
                Some(ranked) => apart.by_metric(ranked, pair, self.assumed.model_correlation),
                None => apart,
            })
        };
        let apart = pairs_of(self.schema.params().models).zip(&sum.spread);
        let apart: Vec<_> = apart
            .map(|(pair, spread)| (pair, compare(pair, *spread)))
            .collect();
        let over =
            |of: fn(&Apart) -> f64| mean(apart.iter().map(|(_, apart)| apart.as_ref().map_or(1.0, of)));
        Ok(Expected {
            released: 1.0,
            field: mean(fields.iter().map(|score| half(score.full().filter(|_| shown)))),
            field_noise: mean(fields.iter().map(|score| half(score.noise().filter(|_| shown)))),
            slice: mean(cells.map(|(model, slice)| {
                half(
                    slice_score(&release, model, slice)
                        .full()
                        .filter(|_| release.shows(slice)),
                )
            })),
            difference: over(|apart| apart.half * Z95 / apart.deviations),
            told_apart: over(|apart| apart.half + Z_POWER * apart.deviation),
            pairs: apart
                .iter()
                .map(|((first, second), apart)| PairChance {
                    first: *first,
                    second: *second,
                    chance: apart.as_ref().map_or(0.0, Apart::chance),
                })
                .collect(),
        })
    }
}

/// The smallest number from 1 to `most` for which a monotone condition holds, by bisection.
///
/// # Errors
/// The first error of the condition.
pub fn least<E>(most: u64, holds: impl Fn(u64) -> Result<bool, E>) -> Result<Option<u64>, E> {
    if !holds(most)? {
        return Ok(None);
    }
    let (mut low, mut high) = (0u64, most);
    while high - low > 1 {
        let middle = low.midpoint(high);
        (low, high) = if holds(middle)? {
            (low, middle)
        } else {
            (middle, high)
        };
    }
    Ok(Some(high))
}

/// The comparison of two models as the board has it.
struct Apart {
    /// How much better the first model is than the second.
    difference: f64,
    /// Half-width of the interval that must exclude zero.
    half: f64,
    /// Standard deviations in it.
    deviations: f64,
    /// How much the difference varies from window to window, by noise and records.
    deviation: f64,
}

impl Apart {
    fn of(release: &Release, comparison: &Comparison, spread: f64) -> Self {
        let records = release.records().value.max(1.0);
        let noise = [comparison.first, comparison.second].map(|model| release.field(model).variance);
        let pairs = pairs_of(release.schema().params().models).count();
        Self {
            difference: comparison.difference.to_f64(),
            half: half(Some(comparison.interval)),
            deviations: upper_quantile(FAMILY_ERROR / (2.0 * pairs.max(1) as f64)),
            deviation: sqrt(spread + noise.iter().sum::<f64>()) / records,
        }
    }

    /// The same comparison by a ranking metric, whose variances follow from the two models' intervals.
    fn by_metric(self, ranked: Reader<'_>, (first, second): (u16, u16), correlation: f64) -> Self {
        let [(one, own), (other, theirs)] = [first, second].map(|model| {
            let (score, bias) = (
                ranked.score(model, None, 1.0),
                ranked.binning_error(model, None).map_or(0.0, Micro::to_f64),
            );
            let [full, noise] =
                [score.full(), score.noise()].map(|interval| (half(interval) - bias).max(0.0));
            (full, sqrt((full * full - noise * noise).max(0.0)))
        });
        Self {
            difference: self.difference * ranked.metric().sign(),
            deviation: sqrt(one * one + other * other - 2.0 * correlation * own * theirs),
            ..self
        }
    }

    /// The chance that the interval lies above zero.
    fn chance(&self) -> f64 {
        cdf((self.difference - self.half) / self.deviation.max(f64::MIN_POSITIVE))
    }
}

/// Half the width of an interval; 1 where there is none.
fn half(interval: Option<Interval>) -> f64 {
    interval.map_or(1.0, |interval| {
        (interval.high.to_f64() - interval.low.to_f64()) / 2.0
    })
}

/// The arithmetic mean; 0 without values.
pub fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0u32), |(sum, count), value| (sum + value, count + 1));
    sum / f64::from(count.max(1))
}
