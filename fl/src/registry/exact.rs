//! Exact areas from every local score, with each record's influence on them. For AUROC that gives DeLong's variance.
//!
//! A row takes 8 bytes and up to 1 of spare capacity, and a record's influence takes 4.

use super::curve::{Area, Curves, Pair, Step, plus};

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

fn counts(rows: &[u64]) -> Pair {
    let positives = rows.iter().map(|row| row & 1).sum::<u64>() as f64;
    [rows.len() as f64 - positives, positives]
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
    pub(super) fn sort(&mut self) -> Option<Pair> {
        self.0.sort_unstable();
        Some(counts(&self.0)).filter(|all| !all.contains(&0.0))
    }

    fn steps(&self, all: Pair) -> impl Iterator<Item = (&[u64], Step)> {
        let mut step = Step {
            all,
            ..Step::default()
        };
        self.0
            .chunk_by(|one, other| one >> 32 == other >> 32)
            .map(move |tied| {
                step = step.next(counts(tied));
                (tied, step)
            })
    }

    /// The area of sorted rows, and the influence of each record. The squares of these add up to its variance. If records
    /// are persons, an influence is that of leaving the person out, which is larger for one who has much of a class.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "unpacks bits; single precision suffices for a variance"
    )]
    pub(super) fn area(&self, area: &Area, all: Pair, records: u32, are_persons: bool) -> (f64, Vec<f32>) {
        // A row acts through the totals and through every step below its own.
        let (mut value, mut indirect) = (0.0, [0.0; 2]);
        for (_, step) in self.steps(all) {
            let (part, slopes) = (area.tied)(&step);
            value += part;
            indirect = plus(indirect, plus(slopes.above, slopes.all));
        }
        let unbiased = all.map(|count| libm::sqrt(count / (count - 1.0).max(1.0)));
        let mut sizes = vec![[0_u32; 2]; if are_persons { records as usize } else { 0 }];
        for row in self.0.iter().take_while(|_| are_persons) {
            if let Some([negatives, positives]) = sizes.get_mut((*row as u32 >> 1) as usize) {
                *(if row & 1 == 1 { positives } else { negatives }) += 1;
            }
        }
        let without = |all: f64, own: u32| all / (all - f64::from(own)).max(1.0);
        let mut influences = vec![0.0; records as usize];
        for (tied, step) in self.steps(all) {
            let (_, slopes) = (area.tied)(&step);
            indirect = plus(indirect, slopes.above.map(|slope| -slope));
            let [negative, positive] = plus(indirect, slopes.own);
            for row in tied {
                let record = (*row as u32 >> 1) as usize;
                let scale = sizes
                    .get(record)
                    .map_or(unbiased, |own| [without(all[0], own[0]), without(all[1], own[1])]);
                let own = if row & 1 == 1 {
                    positive * scale[1]
                } else {
                    negative * scale[0]
                };
                if let Some(influence) = influences.get_mut(record) {
                    *influence += own as f32;
                }
            }
        }
        (value, influences)
    }

    pub(super) fn curves(&mut self) -> Option<Curves> {
        let all = self.sort()?;
        let score = |row: &u64| f64::from(f32::from_bits(descending((row >> 32) as u32)));
        let steps = self
            .steps(all)
            .filter_map(|(tied, step)| Some((score(tied.first()?), step.own)));
        Some(Curves::new(steps, all, 0.0))
    }
}
