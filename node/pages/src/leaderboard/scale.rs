//! A linear scale of scores, in percent of a drawing's width: drawings have no width of their own, so
//! they fit a phone and a wide screen without distorting their marks.

use fieldmark_node_core::views::board::{Cell, Fixed};

/// Distances between grid lines, in millionths, and the range up to which each is used.
const STEPS: [(i64, i64); 6] = [
    (5_000, 1_000),
    (15_000, 5_000),
    (60_000, 10_000),
    (150_000, 20_000),
    (400_000, 50_000),
    (700_000, 100_000),
];

/// The widest distance on a range up to 1.4. Wider ranges have the same distances times a power of ten.
const WIDEST_STEP: i64 = 200_000;

/// Where scores lie in a drawing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scale {
    lo: i64,
    hi: i64,
    step: i64,
}

impl Scale {
    /// A scale that holds every value, and ends on grid lines; the whole of 0 to 1
    /// where there is none.
    pub(crate) fn over(values: impl Iterator<Item = Fixed>) -> Self {
        let bounds = values
            .map(|Fixed(value)| value.clamp(i64::MIN / 8, i64::MAX / 8))
            .fold(None, |bounds, value| {
                let (lo, hi) = bounds.unwrap_or((value, value));
                Some((value.min(lo), value.max(hi)))
            });
        let (lo, hi) = bounds.unwrap_or((0, 1_000_000));
        let mut unit = 1;
        while (hi - lo) / unit > 7 * WIDEST_STEP {
            unit *= 10;
        }
        let step = unit
            * STEPS
                .iter()
                .find(|(range, _)| (hi - lo) / unit <= *range)
                .map_or(WIDEST_STEP, |(_, step)| *step);
        let lo = lo.div_euclid(step) * step;
        let hi = -(-hi).div_euclid(step) * step;
        if lo < hi {
            Self { lo, hi, step }
        } else {
            Self {
                lo: if lo == 0 { lo } else { lo - step },
                hi: if hi == Fixed::ONE { hi } else { hi + step },
                step,
            }
        }
    }

    /// Place of a score, as `12.50%`.
    pub(crate) fn at(&self, score: Fixed) -> String {
        percent(self.place(score))
    }

    /// Distance between two scores, as a width.
    pub(super) fn width(&self, from: Fixed, to: Fixed) -> String {
        percent((self.place(to) - self.place(from)).max(0.0))
    }

    /// Place of a score between 0 and 1.
    pub(crate) fn place(&self, Fixed(score): Fixed) -> f64 {
        let span = Fixed(self.hi - self.lo).to_f64();
        (Fixed(score.clamp(self.lo, self.hi) - self.lo).to_f64() / span).clamp(0.0, 1.0)
    }

    /// The grid lines.
    pub(crate) fn ticks(&self) -> Vec<Fixed> {
        let (lo, step) = (self.lo, self.step);
        let end = self.hi;
        (0..)
            .map(|at| lo + at * step)
            .take_while(|at| *at <= end)
            .map(Fixed)
            .collect()
    }

    /// A grid line's label.
    pub(crate) fn label(&self, tick: Fixed) -> String {
        let digits = match self.step {
            step if step % Fixed::ONE == 0 => 0,
            step if step % 100_000 == 0 => 1,
            step if step % 10_000 == 0 => 2,
            _ => 3,
        };
        format!("{:.*}", digits, tick.to_f64())
    }

    /// The same as a percentage.
    pub(crate) fn percent_label(&self, tick: Fixed) -> String {
        let digits = usize::from(self.step % 10_000 != 0);
        format!("{:.*}%", digits, 100.0 * tick.to_f64())
    }
}

/// Every end and estimate of a cell.
pub(crate) fn values(cell: &Cell) -> impl Iterator<Item = Fixed> {
    [cell.score, cell.lo, cell.hi, cell.noise_lo, cell.noise_hi]
        .into_iter()
        .flatten()
}

fn percent(share: f64) -> String {
    format!("{:.2}%", 100.0 * share)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn over(values: &[i64]) -> Scale {
        Scale::over(values.iter().map(|v| Fixed(*v)))
    }

    #[test]
    fn a_scale_ends_on_grid_lines_around_its_values() {
        let scale = over(&[612_345, 973_000]);
        assert_eq!((scale.lo, scale.hi), (600_000, 1_000_000));
        assert_eq!(scale.at(Fixed(700_000)), "25.00%");
        assert_eq!(scale.ticks().len(), 9);
    }

    #[test]
    fn scores_close_together_have_labels_that_tell_them_apart() {
        let scale = over(&[871_300, 874_100]);
        let labels: Vec<String> = scale.ticks().into_iter().map(|tick| scale.label(tick)).collect();
        assert_eq!(labels, ["0.871", "0.872", "0.873", "0.874", "0.875"]);
    }

    #[test]
    fn a_scale_holds_values_outside_the_unit_interval() {
        for values in [
            [-5, 2_000_000],
            [-3_000_000, -400_000],
            [12_000_000_000, 47_000_000_000],
            [7_000_000; 2],
        ] {
            let scale = over(&values);
            assert!(scale.lo <= values[0] && values[1] <= scale.hi, "{scale:?}");
            assert!((2..=10).contains(&scale.ticks().len()), "{scale:?}");
        }
        assert!(over(&[i64::MIN, i64::MAX]).ticks().len() <= 10);
    }

    #[test]
    fn odd_values_give_a_scale_that_can_be_drawn() {
        for values in [&[][..], &[500_000], &[0], &[1_000_000]] {
            let scale = over(values);
            assert!(
                scale.lo < scale.hi && scale.lo >= 0 && scale.hi <= 1_000_000,
                "{scale:?}"
            );
            assert!(scale.ticks().len() >= 2);
        }
    }
}
