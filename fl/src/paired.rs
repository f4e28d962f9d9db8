//! Models on the same records, seen by whoever owns these: scores and differences with 95% intervals, without noise.
//!
//! - The part of right answers has Wilson's interval, R² a linearised one.
//! - Two parts on the same records have Tango's score interval (Statistics in Medicine 17, 1998), which has a width even
//!   where the models never disagree; mean absolute errors are compared by a normal interval of their paired difference.
//! - Fractional scores, such as F1, have the interval of a mean. For a difference, the sum of squares is increased by z², so that
//!   equal scores reach z² / n to either side, as they do in Tango's interval.
//! - Rows of one source record are not independent. Counts are divided by the design effect: how much more the sums of
//!   source records vary than rows drawn one by one would.
//! - Neither are the rows of one person, which need not be adjacent. Their intervals also allow for few or uneven persons.
//! - Ranks hold together, at a level that is divided by the number of pairs, as in [`crate::rank`].
//!
//! Only sums are kept, so memory does not grow with the number of rows, only with that of persons.

mod persons;
mod sums;

use fieldmark_protocol::PersonId;

use self::persons::{Person, Persons};
pub(crate) use self::persons::{effective_persons, student, unseen_variance};
use self::sums::{Centred, Explained, Sums, Terms};
use crate::cast::to_usize;
use crate::normal::{Z95, upper_quantile};

/// The chance to find a difference as large as the one seen, for which records are counted.
const POWER: f64 = 0.8;
/// Halvings of a range in search of an interval's end: finer than any number shown.
const HALVINGS: usize = 50;

/// A number with its 95% interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Estimate {
    pub value: f64,
    pub low: f64,
    pub high: f64,
}

/// The first of two models beside the second: positive where it is better.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Difference {
    /// In parts of right answers, or in the unit of predicted numbers.
    pub estimate: Estimate,
    /// Source records with which a difference of this size would be found four times in five; `None` where there is none.
    pub records_needed: Option<f64>,
    /// The standard error of the difference.
    pub standard_error: f64,
}

impl Difference {
    /// Whether the interval leaves it open which of the two is better.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.estimate.low <= 0.0 && self.estimate.high >= 0.0
    }
}

/// The scores of several models on the same rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Answers {
    /// By model: scores, or absolute errors.
    models: Vec<Sums>,
    /// The first model's values minus the second's, for the pairs (0, 1), (0, 2), …, (1, 2), …
    pairs: Vec<Sums>,
    /// Of the constant 1, which counts rows.
    ones: Sums,
    /// Records with rows and without a person, except the current one.
    closed: usize,
    /// By class: its rows, and each model's sum of scores.
    classes: Vec<(u64, Vec<f64>)>,
    /// Present if models predict numbers.
    explained: Option<Explained>,
    /// Whether any score is neither 0 nor 1.
    is_fractional: bool,
    /// Whether all scores lie between 0 and 1.
    is_bounded: bool,
    /// The values of the last row, kept for its allocation.
    row: Vec<f64>,
    persons: Persons,
    /// The person of the current record, and whether that record is counted in `personal`.
    person: Option<(PersonId, bool)>,
    /// Records with rows that have a person.
    personal: usize,
}

impl Answers {
    /// For so many models that are scored from 0 to 1.
    #[must_use]
    pub fn of_classes(models: usize) -> Self {
        Self {
            models: vec![Sums::default(); models],
            pairs: vec![Sums::default(); models * models.saturating_sub(1) / 2],
            ones: Sums::default(),
            closed: 0,
            classes: Vec::new(),
            explained: None,
            is_fractional: false,
            is_bounded: true,
            row: Vec::new(),
            persons: Persons::new(),
            person: None,
            personal: 0,
        }
    }

    /// For so many models that predict numbers.
    #[must_use]
    pub fn of_numbers(models: usize) -> Self {
        Self {
            explained: Some(Explained::new(models)),
            ..Self::of_classes(models)
        }
    }

    /// Begins the next source record.
    pub fn begin_record(&mut self) {
        self.begin_record_of(None);
    }

    /// Begins the next source record, which is not independent of the person's other records.
    pub fn begin_record_of(&mut self, person: Option<PersonId>) {
        self.person = person.map(|person| (person, false));
        let rows = self.ones.open();
        if rows > 0.0 {
            self.closed += 1;
            self.ones.close(rows);
            self.models.iter_mut().for_each(|sums| sums.close(rows));
            self.pairs.iter_mut().for_each(|sums| sums.close(rows));
            self.explained.iter_mut().for_each(Explained::close);
        }
    }

    /// A row of the class at `truth`, with whether each model was right.
    pub fn class(&mut self, truth: u16, right: impl IntoIterator<Item = bool>) {
        self.scored(truth, right.into_iter().map(f64::from));
    }

    /// A row of the class at `truth`, with each model's score. Higher is better.
    pub fn scored(&mut self, truth: u16, scores: impl IntoIterator<Item = f64>) {
        if self.explained.is_some() {
            return;
        }
        self.add(scores);
        self.detach();
        let truth = usize::from(truth);
        if self.classes.len() <= truth {
            self.classes.resize(truth + 1, (0, vec![0.0; self.models.len()]));
        }
        if let Some((rows, sums)) = self.classes.get_mut(truth) {
            *rows += 1;
            for (sum, score) in sums.iter_mut().zip(&self.row) {
                *sum += score;
                self.is_fractional |= *score != 0.0 && *score != 1.0;
                self.is_bounded &= (0.0..=1.0).contains(score);
            }
        }
    }

    /// A row with the true number, and how far each model was off.
    pub fn number(&mut self, truth: f64, errors: impl IntoIterator<Item = f64>) {
        if self.explained.is_some() {
            self.add(errors.into_iter().map(f64::abs));
        }
        if let Some(explained) = &mut self.explained {
            explained.add(truth, &self.row);
            self.detach();
        }
    }

    /// Moves the last row from the sums of its record to those of its person, if it has one.
    fn detach(&mut self) {
        let Some((person, is_counted)) = &mut self.person else {
            return;
        };
        self.personal += usize::from(!std::mem::replace(is_counted, true));
        let person = self.persons.entry(*person).or_default();
        person.add(&self.row);
        self.ones.detach();
        self.models
            .iter_mut()
            .chain(&mut self.pairs)
            .for_each(Sums::detach);
        if let Some(explained) = &mut self.explained {
            explained.detach(&mut person.terms);
        }
    }

    fn add(&mut self, values: impl IntoIterator<Item = f64>) {
        self.row.clear();
        self.row.extend(values);
        self.row.resize(self.models.len(), 0.0);
        self.ones.add(1.0);
        let (mut pairs, mut rest) = (self.pairs.iter_mut(), self.row.iter());
        for model in &mut self.models {
            let Some(first) = rest.next() else { break };
            model.add(*first);
            for (second, pair) in rest.clone().zip(&mut pairs) {
                pair.add(first - second);
            }
        }
    }

    /// Rows so far.
    #[must_use]
    pub fn rows(&self) -> usize {
        to_usize(self.ones.sum())
    }

    /// Source records with rows.
    #[must_use]
    pub fn records(&self) -> usize {
        self.personal + self.records_without_person()
    }

    /// Source records with rows and without a person.
    #[must_use]
    pub fn records_without_person(&self) -> usize {
        self.closed + usize::from(self.ones.open() > 0.0)
    }

    /// Persons with rows.
    #[must_use]
    pub fn persons(&self) -> usize {
        self.persons.len()
    }

    /// The number of records, or the effective number of persons.
    #[must_use]
    pub fn independent(&self) -> f64 {
        if self.persons.is_empty() {
            return self.records() as f64;
        }
        effective_persons(self.ones.sum(), self.persons.values().map(|person| person.rows))
    }

    /// The quantile that replaces the normal quantile `z`.
    fn quantile(&self, z: f64) -> f64 {
        if self.persons.is_empty() {
            z
        } else {
            student(z, self.independent())
        }
    }

    /// `of` gives a person's part of `sums`.
    fn centred(&self, sums: Sums, of: impl Fn(&Person) -> f64) -> Centred {
        let mut centred = sums.centred(&self.ones);
        if !self.persons.is_empty() {
            centred.records += unseen_variance(centred.rows, self.independent()) * self.ones.sum();
        }
        for person in self.persons.values() {
            centred.records += person.residual(of(person), centred.mean, self.ones.sum()).powi(2);
        }
        centred
    }

    fn terms(&self, model: usize) -> impl Iterator<Item = Terms> + Clone {
        self.persons
            .values()
            .filter_map(move |person| person.terms.get(model).copied())
    }

    /// How much more sums of source records vary than single rows would, given what rows alone come to.
    fn design_effect(&self, Centred { rows, records, .. }: Centred) -> f64 {
        // Without any variation, the rows of a record are taken for one. So are those of the only person.
        let together = if rows > 0.0 && (self.persons.is_empty() || self.independent() > 1.0) {
            records / rows
        } else {
            self.rows() as f64 / self.independent()
        };
        together.max(1.0)
    }

    /// The number of rows of each class; empty for numbers.
    #[must_use]
    pub fn classes(&self) -> Vec<u64> {
        self.classes.iter().map(|(rows, _)| *rows).collect()
    }

    /// A model's mean score on one class; `None` without rows.
    #[must_use]
    pub fn on_class(&self, model: usize, class: usize) -> Option<f64> {
        let (rows, sums) = self.classes.get(class).filter(|(rows, _)| *rows > 0)?;
        Some(sums.get(model)? / *rows as f64)
    }

    /// The mean score, or R². `None` without rows, or if the target is constant.
    #[must_use]
    pub fn score(&self, model: usize) -> Option<Estimate> {
        let z = self.quantile(Z95);
        let (sums, rows) = (self.models.get(model)?, self.rows() as f64);
        if rows == 0.0 {
            return None;
        }
        if let Some(explained) = &self.explained {
            let (value, standard_error) = explained.r_squared(model, self.terms(model))?;
            return Some(around(value, z * standard_error));
        }
        let centred = self.centred(*sums, |person| person.value(model));
        let most = centred.mean * (1.0 - centred.mean);
        let effect = if self.is_fractional && most > 0.0 {
            // One more record or person is imagined, with the largest possible variance.
            let size = if self.persons.is_empty() {
                1.0
            } else {
                rows / self.independent()
            };
            (centred.records + most * size * size) / (rows * most)
        } else {
            self.design_effect(centred)
        };
        Some(wilson(centred.mean, rows / effect, z))
    }

    /// The mean over persons of each person's mean score, or R² with the same weight for every person. Rows without a person are
    /// left out. `None` without persons, or if the target is constant.
    #[must_use]
    pub fn score_over_persons(&self, model: usize) -> Option<Estimate> {
        self.models.get(model).filter(|_| !self.persons.is_empty())?;
        let count = self.persons.len() as f64;
        let z = student(Z95, count);
        if self.explained.is_some() {
            let (value, standard_error) = Explained::r_squared_over(self.terms(model))?;
            return Some(around(value, z * standard_error));
        }
        let means = self
            .persons
            .values()
            .map(|person| person.value(model) / person.rows);
        let mean = means.clone().sum::<f64>() / count;
        // Half a person is imagined at 0 and half at 1, because a small sample may lack such persons.
        // The variance is at most that of scores that are all 0 or 1.
        let most = mean * (1.0 - mean);
        let squares = means.map(|own| (own - mean).powi(2)).sum::<f64>() + 0.5 - most;
        Some(wilson(mean, count * (count * most / squares).max(1.0), z))
    }

    /// Balanced accuracy: the mean over classes of the mean score. `None` for numbers.
    #[must_use]
    pub fn balanced(&self, model: usize) -> Option<f64> {
        let rates: Vec<f64> = (0..self.classes.len())
            .filter_map(|class| self.on_class(model, class))
            .collect();
        (!rates.is_empty()).then(|| rates.iter().sum::<f64>() / rates.len() as f64)
    }

    /// How much better one model is than another.
    #[must_use]
    pub fn difference(&self, first: usize, second: usize) -> Option<Difference> {
        self.difference_at(first, second, Z95)
    }

    /// The same with an interval of `z` standard deviations.
    pub fn difference_at(&self, first: usize, second: usize, z: f64) -> Option<Difference> {
        let (models, rows) = (self.models.len(), self.rows() as f64);
        let (low, high) = (first.min(second), first.max(second));
        if rows == 0.0 || high >= models {
            return None;
        }
        let sums = match high - low {
            0 => Sums::default(),
            apart => *self.pairs.get(low * (2 * models - low - 1) / 2 + apart - 1)?,
        };
        // A smaller error is better.
        let sign = if (first < second) == self.explained.is_none() {
            1.0
        } else {
            -1.0
        };
        let (centred, z) = (
            self.centred(sums, |person| person.value(low) - person.value(high)),
            self.quantile(z),
        );
        // Adding 0 turns −0 into 0.
        let (value, effect) = (sign * centred.mean + 0.0, self.design_effect(centred));
        let deviation = (centred.rows * effect).sqrt() / rows;
        let estimate = if self.explained.is_some() {
            around(value, z * deviation)
        } else if self.is_fractional {
            let found = around(value, z * libm::hypot(deviation, z / self.independent()));
            let end = if self.is_bounded { 1.0 } else { f64::INFINITY };
            Estimate {
                low: found.low.max(-end),
                high: found.high.min(end),
                value,
            }
        } else {
            // Every difference is −1, 0 or 1.
            let wins = |sign: f64| f64::midpoint(sums.squares(), sign * sums.sum()) / effect;
            tango(wins(sign), wins(-sign), rows / effect, z)
        };
        Some(Difference {
            estimate,
            standard_error: deviation,
            records_needed: records_needed(self.records() as f64, value, deviation),
        })
    }

    /// The ranks that each model can have, best and worst, counted from 1.
    #[must_use]
    pub fn ranks(&self) -> Vec<[usize; 2]> {
        rank_sets(self.models.len(), |first, second, z| {
            self.difference_at(first, second, z)
        })
    }
}

/// Records with which a difference of this size would be found with [`POWER`].
pub(crate) fn records_needed(records: f64, difference: f64, standard_error: f64) -> Option<f64> {
    let effort = (Z95 + upper_quantile(1.0 - POWER)) * standard_error / difference;
    Some(records * effort.powi(2)).filter(|needed| needed.is_finite() && *needed > 0.0)
}

/// Rank sets from the differences of all pairs, each with an interval of the given number of standard deviations.
pub(crate) fn rank_sets(
    models: usize,
    difference_at: impl Fn(usize, usize, f64) -> Option<Difference>,
) -> Vec<[usize; 2]> {
    let pairs = (models * models.saturating_sub(1) / 2).max(1);
    let z = upper_quantile(0.025 / pairs as f64);
    let mut ranks = vec![[1, models]; models];
    for first in 0..models {
        for second in first + 1..models {
            let Some(difference) = difference_at(first, second, z).filter(|found| !found.is_open()) else {
                continue;
            };
            let (better, worse) = if difference.estimate.low > 0.0 {
                (first, second)
            } else {
                (second, first)
            };
            ranks
                .get_mut(better)
                .into_iter()
                .for_each(|[_, worst]| *worst -= 1);
            ranks.get_mut(worse).into_iter().for_each(|[best, _]| *best += 1);
        }
    }
    ranks
}

fn around(value: f64, reach: f64) -> Estimate {
    Estimate {
        value,
        low: value - reach,
        high: value + reach,
    }
}

/// Wilson's interval of a rate among `n`.
fn wilson(rate: f64, n: f64, z: f64) -> Estimate {
    let square = z * z;
    let middle = (rate + square / (2.0 * n)) / (1.0 + square / n);
    let reach = z * (rate * (1.0 - rate) / n + square / (4.0 * n * n)).sqrt() / (1.0 + square / n);
    Estimate {
        value: rate,
        low: (middle - reach).max(0.0),
        high: (middle + reach).min(1.0),
    }
}

/// Tango's interval of the difference of two rates among the same `n`: `first` are right for one alone, `second` for the
/// other alone.
fn tango(first: f64, second: f64, n: f64, z: f64) -> Estimate {
    let value = (first - second) / n;
    // How many deviations what was seen is from a difference of `delta`, at the likeliest rates that have it.
    let away = |delta: f64| {
        let linear = (2.0 * n - first + second) * delta - first - second;
        let constant = -second * delta * (1.0 - delta);
        let rate = ((linear * linear - 8.0 * n * constant).max(0.0).sqrt() - linear) / (4.0 * n);
        let variance = n * (2.0 * rate + delta * (1.0 - delta));
        let gap = (first - second - n * delta).abs();
        if gap == 0.0 {
            0.0
        } else {
            gap / variance.max(0.0).sqrt()
        }
    };
    let end = |mut outside: f64| {
        let mut inside = value;
        for _ in 0..HALVINGS {
            let middle = f64::midpoint(inside, outside);
            *(if away(middle) < z {
                &mut inside
            } else {
                &mut outside
            }) = middle;
        }
        inside
    };
    Estimate {
        value,
        low: end(-1.0),
        high: end(1.0),
    }
}

#[cfg(test)]
mod tests;
