//! Exact areas from every local score, with each record's influence on them. For AUROC that gives DeLong's variance.
//!
//! A row takes 8 bytes and up to 1 of spare capacity, and a record's influence takes 4.

use super::curve::{Area, Curves, Pair, Step, plus};

/// Negative rows of typical weight that are imagined above all scores. If negatives were down-sampled, a sample often lacks those
/// that decide the average precision; without these, its simulated coverage falls to 62%.
const UNSEEN_NEGATIVES: f64 = 2.0;

/// The scores of one model. From its highest bit, each has the score (32 bits), the record (31) and whether it is positive (1).
#[derive(Clone, Debug, Default)]
pub(super) struct Scores(Vec<u64>);

/// Maps the bits of a score to an integer that sorts the highest score first, and back.
fn descending(bits: u32) -> u32 {
    if bits >> 31 == 0 {
        bits ^ (u32::MAX >> 1)
    } else {
        bits
    }
}

/// The record of a row.
#[expect(clippy::cast_possible_truncation, reason = "unpacks bits")]
fn record(row: u64) -> usize {
    (row as u32 >> 1) as usize
}

/// The entry of a row's class. Classes alternate at random, so a branch would often be mispredicted.
#[expect(clippy::indexing_slicing, reason = "the index is 0 or 1")]
fn of_class<T: Copy>(row: u64, pair: [T; 2]) -> T {
    pair[usize::from(row & 1 == 1)]
}

fn counts(rows: &[u64], weight: impl Fn(u64) -> f64) -> Pair {
    let of = |row: &u64| of_class(*row, [[1.0, 0.0], [0.0, 1.0]]).map(|part| part * weight(*row));
    rows.iter().map(of).fold([0.0; 2], plus)
}

impl Scores {
    pub(super) fn push(&mut self, score: f32, record: u32, is_positive: bool) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len() / 8 + 64);
        }
        self.0.push(
            u64::from(descending(score.to_bits())) << 32 | u64::from(record << 1) | u64::from(is_positive),
        );
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<u64>()
    }

    /// Sorts the rows and counts both classes; `None` if one is absent.
    fn sort(&mut self, weight: impl Fn(u64) -> f64) -> Option<Pair> {
        self.0.sort_unstable();
        Some(counts(&self.0, weight)).filter(|all| !all.contains(&0.0))
    }

    fn steps(&self, all: Pair, weight: impl Fn(u64) -> f64) -> impl Iterator<Item = (&[u64], Step)> {
        let mut step = Step {
            all,
            ..Step::default()
        };
        self.0
            .chunk_by(|one, other| one >> 32 == other >> 32)
            .map(move |tied| {
                step = step.next(counts(tied, &weight));
                (tied, step)
            })
    }

    /// The area, the influence of each record, and the size of both classes. The squares of the influences add up to the area's
    /// variance. If records are persons, `rows_max` is as how many rows those of each class count at most. An influence is then that
    /// of leaving the person out, which is larger for one who has much of a class.
    pub(super) fn area(
        &mut self,
        area: &Area,
        records: u32,
        rows_max: Option<[u32; 2]>,
    ) -> Option<(f64, Vec<f32>, Pair)> {
        let mut sizes = vec![[0_u32; 2]; rows_max.map_or(0, |_| records as usize)];
        for row in self.0.iter().take_while(|_| rows_max.is_some()) {
            if let Some([negatives, positives]) = sizes.get_mut(record(*row)) {
                *(if row & 1 == 1 { positives } else { negatives }) += 1;
            }
        }
        // The rows that the person has of this row's class, and as how many they count.
        let size = |row: u64| {
            let own = of_class(row, *sizes.get(record(row))?);
            Some([own, own.min(of_class(row, rows_max?))].map(f64::from))
        };
        let weight = |row: u64| size(row).map_or(1.0, |[own, counted]| counted / own);
        let all = self.sort(weight)?;
        let factors = all.map(|all| libm::sqrt(all / (all - 1.0).max(1.0)));
        let share = |row: u64, all: f64| match size(row) {
            Some([_, counted]) => (record(row), weight(row) * all / (all - counted).max(1.0)),
            None => (record(row), of_class(row, factors)),
        };
        let (value, influences) = self.influences(area, (records, all), weight, share);
        Some((value, influences, all))
    }

    /// As [`Self::area`], if each score has the index of its record and weight in `rows` in place of the record. The sizes of the
    /// classes are Kish's. The last result is how much [`UNSEEN_NEGATIVES`] would lower the area.
    pub(super) fn weighted_area(
        &mut self,
        area: &Area,
        records: u32,
        rows: &[(u32, f64)],
    ) -> Option<(f64, Vec<f32>, Pair, f64)> {
        let entry = |row: u64| {
            rows.get(record(row))
                .map_or((0, 0.0), |(own, weight)| (*own as usize, *weight))
        };
        let weight = |row: u64| entry(row).1;
        let all = self.sort(weight)?;
        let mut totals = vec![[0.0; 2]; records as usize];
        for row in &self.0 {
            if let Some(own) = totals.get_mut(entry(*row).0) {
                *own = plus(*own, counts(&[*row], weight));
            }
        }
        let share = |row: u64, all: f64| {
            let (own, weight) = entry(row);
            let rest = all - of_class(row, totals.get(own).copied().unwrap_or_default());
            (own, weight * all / rest.max(weight))
        };
        let (value, influences) = self.influences(area, (records, all), weight, share);
        let squares = totals
            .iter()
            .map(|own| own.map(|total| total * total))
            .fold([0.0; 2], plus);
        let unseen = [
            UNSEEN_NEGATIVES * counts(&self.0, |row| weight(row) * weight(row))[0] / all[0],
            0.0,
        ];
        let lowered = self.steps(all, weight).map(|(_, step)| {
            let above = plus(step.above, unseen);
            (area.tied)(&Step { above, ..step }).0
        });
        let loss = if area.is_top_heavy {
            value - lowered.sum::<f64>()
        } else {
            0.0
        };
        let sizes = [all[0] * all[0] / squares[0], all[1] * all[1] / squares[1]];
        Some((value, influences, sizes, loss))
    }

    /// The area of sorted rows and each record's influence. Given a row and the size of its class, `share` returns its record and
    /// the factor of its derivative.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "single precision suffices for a variance"
    )]
    fn influences(
        &self,
        area: &Area,
        (records, all): (u32, Pair),
        weight: impl Fn(u64) -> f64 + Copy,
        share: impl Fn(u64, f64) -> (usize, f64),
    ) -> (f64, Vec<f32>) {
        // A row acts through the totals and through every step below its own.
        let (mut value, mut indirect) = (0.0, [0.0; 2]);
        for (_, step) in self.steps(all, weight) {
            let (part, slopes) = (area.tied)(&step);
            value += part;
            indirect = plus(indirect, plus(slopes.above, slopes.all));
        }
        let mut influences = vec![0.0; records as usize];
        for (tied, step) in self.steps(all, weight) {
            let (_, slopes) = (area.tied)(&step);
            indirect = plus(indirect, slopes.above.map(|slope| -slope));
            let slope = plus(indirect, slopes.own);
            for &row in tied {
                let (record, scale) = share(row, of_class(row, all));
                if let Some(influence) = influences.get_mut(record) {
                    *influence += (of_class(row, slope) * scale) as f32;
                }
            }
        }
        (value, influences)
    }

    /// `rows` is empty, or as for [`Self::weighted_area`].
    pub(super) fn curves(&mut self, rows: &[(u32, f64)]) -> Option<Curves> {
        // A calibration curve counts the records behind a point, so the mean weight must be 1.
        let mean = rows.iter().map(|(_, weight)| weight).sum::<f64>() / rows.len() as f64;
        let weight = |row: u64| rows.get(record(row)).map_or(1.0, |(_, weight)| weight / mean);
        let all = self.sort(weight)?;
        let score = |row: &u64| f64::from(f32::from_bits(descending((row >> 32) as u32)));
        let steps = self
            .steps(all, weight)
            .filter_map(|(tied, step)| Some((score(tied.first()?), step.own)));
        Some(Curves::new(steps, all, 0.0))
    }
}
