//! Sampling weights: a row stands for several, as when only some negatives were kept.
//!
//! Values equal scikit-learn's with `sample_weight`. The jackknife leaves out whole weighted records, so weights are never taken
//! for frequencies, and their scale does not matter. A variance cannot show the heavy errors that a sample happens to lack:
//! without a false positive among the negatives that were kept, precision is 100% and does not vary. An interval therefore also
//! reaches the value that a few more records would give. For a proportion with equal weights, that is inside Wilson's interval.

use super::{Kind, Layout, Needs, Observation, Term, Z95, value};
use crate::registry::{LabelSet, MEAN_SCORE};

#[cfg(test)]
mod tests;

/// Most classes or labels for which further records are imagined. The rarest move a macro average most.
const PROBED_MAX: usize = 16;
/// The logits of an imagined error, which gives the true class a probability of 10%.
const CONFIDENT_ERROR: [f32; 2] = [0.0, 2.2];

/// The weights of a tally's rows, relative to the first positive one.
#[derive(Clone, Debug, Default)]
pub(super) struct Weights {
    unit: Option<f64>,
    /// Of the next row.
    pub(super) current: f64,
    all: Moments,
    /// By true class or label.
    classes: Vec<Moments>,
    /// The total of each record or person.
    records: Vec<f64>,
    /// The record and the weight of each row, if scores are kept.
    pub(super) rows: Vec<(u32, f64)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Moments {
    sum: f64,
    squares: f64,
}

impl Moments {
    fn add(&mut self, weight: f64) {
        self.sum += weight;
        self.squares += weight * weight;
    }

    /// The mean weight, where heavy rows count more; `None` without rows.
    fn typical(self) -> Option<f64> {
        (self.sum > 0.0).then(|| self.squares / self.sum)
    }
}

impl Weights {
    pub(super) fn set(&mut self, weight: f64) {
        self.current = match weight > 0.0 {
            true => weight / *self.unit.get_or_insert(weight),
            false => 0.0,
        };
    }

    /// Counts a row of a record, given any model's observation, and returns its index in [`Self::rows`].
    pub(super) fn add(
        &mut self,
        seen: Option<&Observation>,
        record: u32,
        classes: u16,
        keeps_row: bool,
    ) -> u32 {
        let weight = self.current;
        self.all.add(weight);
        self.classes.resize(classes.into(), Moments::default());
        match seen {
            Some(Observation::Class(class)) => {
                let own = self.classes.get_mut(usize::from(class.truth));
                own.into_iter().for_each(|own| own.add(weight));
            }
            Some(Observation::Labels { truth, .. }) => {
                let labels = self.classes.iter_mut().enumerate();
                labels
                    .filter(|(label, _)| truth.contains(*label))
                    .for_each(|(_, own)| own.add(weight));
            }
            _ => {}
        }
        match self.records.get_mut(record as usize) {
            Some(total) => *total += weight,
            None => self.records.push(weight),
        }
        let index = u32::try_from(self.rows.len()).unwrap_or(u32::MAX);
        self.rows.extend(keeps_row.then_some((record, weight)));
        index
    }

    pub(super) fn total(&self) -> f64 {
        self.all.sum
    }

    /// Kish's effective number of records or persons, and their effective number of rows each.
    pub(super) fn effective(&self) -> (f64, f64) {
        let squares: f64 = self.records.iter().map(|total| total * total).sum();
        match squares > 0.0 {
            true => (self.all.sum * self.all.sum / squares, squares / self.all.squares),
            false => (0.0, 1.0),
        }
    }

    /// How far a few more rows could lower and raise the value of these sums.
    pub(super) fn unseen(&self, layout: &Layout, totals: &[f64], whole: f64) -> [f64; 2] {
        let change = |(seen, weight): (Observation, f64)| {
            let mut sums = totals.to_vec();
            match (layout.terms(), sums.as_mut_slice()) {
                ([], sums) => layout.place(&seen, |cell, mass| {
                    sums.get_mut(cell)
                        .into_iter()
                        .for_each(|sum| *sum += weight * mass);
                }),
                ([Term::Mean { of, .. }], [count, sum, _]) => {
                    *sum += weight * of(&seen)?;
                    *count += weight;
                }
                _ => return None,
            }
            Some(value(layout, &sums)? - whole)
        };
        let changes = self.imagined(layout).into_iter().filter_map(change);
        changes.fold([0.0_f64; 2], |[down, up], change| {
            [down.max(-change), up.max(change)]
        })
    }

    /// Kinds of rows that the sample may lack, each with the weight of as many as can go unseen.
    fn imagined(&self, layout: &Layout) -> Vec<(Observation, f64)> {
        let (setting, any) = (layout.setting, self.all.typical().unwrap_or(0.0));
        let typical = |class: u16| {
            let own = self.classes.get(usize::from(class));
            own.and_then(|own| own.typical()).unwrap_or(any)
        };
        let mut present = Vec::from_iter(
            (0..setting.classes)
                .zip(&self.classes)
                .filter(|(_, own)| own.sum > 0.0),
        );
        present.sort_by(|one, other| one.1.sum.total_cmp(&other.1.sum));
        let present = present.iter().map(|(class, _)| *class);
        let heaviest = present
            .clone()
            .max_by(|one, other| typical(*one).total_cmp(&typical(*other)));
        let probed = present.take(PROBED_MAX).chain(setting.positive).chain(heaviest);
        let rows: Vec<(Observation, f64)> = match (setting.kind, layout.metric.needs) {
            (Kind::Class, Needs::Probabilities) => {
                vec![(Observation::of_logits(&CONFIDENT_ERROR, 0, None, None), any)]
            }
            (Kind::Class, _) => {
                let row = |(truth, predicted): (u16, Option<u16>)| {
                    (
                        Observation::without_scores(0, truth, predicted, None),
                        typical(truth),
                    )
                };
                let cases = |class: u16| {
                    [
                        (class, Some(class)),
                        (class, None),
                        (heaviest.unwrap_or(class), Some(class)),
                    ]
                };
                probed.flat_map(cases).map(row).collect()
            }
            (Kind::Labels, _) => {
                let cases = |label: u16| {
                    let (none, own) = (LabelSet::default(), LabelSet::from_iter([usize::from(label)]));
                    [(none, any), (own, typical(label))]
                        .into_iter()
                        .flat_map(move |(truth, weight)| {
                            [none, own].map(|predicted| (Observation::Labels { truth, predicted }, weight))
                        })
                };
                probed.flat_map(cases).collect()
            }
            _ if *layout.metric == MEAN_SCORE => {
                [0.0, 1.0].map(|score| (Observation::of_score(score), any)).into()
            }
            _ => Vec::new(),
        };
        Vec::from_iter(rows.into_iter().map(|(seen, weight)| (seen, Z95 * Z95 * weight)))
    }
}
