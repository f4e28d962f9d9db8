//! The noisy send time: a report leaves after the time that its records were allowed, plus noise, instead of after the worst case.
//!
//! `docs/explanation/privacy-reports.md` has the argument, and [`super::time_charge`] the accounting.

use fieldmark_fl::noise::{DiscreteGaussian, Ratio};
use fieldmark_fl::privacy::headroom::SIGMA_SQUARED_MIN;
use fieldmark_fl::privacy::{Delta, Rho, calibrate_rho};
use rand_core::CryptoRng;

/// The smallest possible saving for which budget is spent.
const SAVING_MS_MIN: u64 = 30_000;
/// A draw falls below its margin with at most δ · 2⁻⁷². Every limit leaves more than δ · 2⁻⁵⁰ unused, of which thinning leaves a
/// quarter for the 2²⁰ charges of a filter.
const TAIL_BITS: u128 = 72;
/// Times are rounded up by at most this fraction of the mean time of a report without records.
const GRID_STEPS: u64 = 32;

/// The time that a report takes at most, in milliseconds. It follows from the trial and public bounds, never from a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WorkPlan {
    /// The worst case.
    pub worst_ms: u64,
    /// The part of the worst case that depends on the records.
    pub variable_ms: u64,
    /// The most by which one added, removed or replaced unit of privacy changes that part.
    pub unit_ms: u64,
}

impl From<u64> for WorkPlan {
    fn from(worst_ms: u64) -> Self {
        Self {
            worst_ms,
            ..Self::default()
        }
    }
}

/// The time that the records of a report were allowed. It is exact, and therefore private.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Workload {
    /// The plan whose allowances were added up.
    pub plan: WorkPlan,
    /// The part of its `variable_ms` that the records were allowed.
    pub used_ms: u64,
}

/// The right to draw one send time. It is never stored: after a restart, the elapsed time includes work that no sum accounts for.
#[derive(Debug)]
pub(super) struct NoisyTime {
    plan: WorkPlan,
    noise: DiscreteGaussian,
    /// Δ + kσ, so that the work on a neighbouring dataset has ended too.
    margin_ms: u64,
}

impl NoisyTime {
    /// The mechanism that costs `rho` and fails within `delta`; `None` if it cannot save enough time.
    pub(super) fn new(plan: WorkPlan, rho: Rho, delta: Delta) -> Option<Self> {
        let sigma_squared = calibrate_rho(plan.unit_ms.checked_pow(2)?, rho)
            .ok()?
            .sigma_squared
            .max(SIGMA_SQUARED_MIN);
        let margin_ms = tail_bound(sigma_squared, delta)?.checked_add(plan.unit_ms)?;
        let saving_ms = plan.variable_ms.min(plan.worst_ms).saturating_sub(margin_ms);
        let noise = DiscreteGaussian::new(Ratio::from(sigma_squared)).ok()?;
        (plan.unit_ms > 0 && saving_ms >= SAVING_MS_MIN).then_some(Self {
            plan,
            noise,
            margin_ms,
        })
    }

    /// The milliseconds from the charge to the send time; `None` for the workload of another plan, whose sensitivity may differ.
    pub(super) fn draw(self, workload: Workload, rng: &mut impl CryptoRng) -> Option<u64> {
        (workload.plan == self.plan).then(|| self.duration_ms(workload.used_ms, self.noise.sample(rng)))
    }

    fn duration_ms(&self, used_ms: u64, noise: i128) -> u64 {
        let fixed_ms = self.plan.worst_ms.saturating_sub(self.plan.variable_ms);
        let empty_ms = fixed_ms.saturating_add(self.margin_ms);
        let noisy = i128::from(empty_ms) + i128::from(used_ms.min(self.plan.variable_ms)) + noise;
        let step_ms = empty_ms.div_ceil(GRID_STEPS);
        let steps = u64::try_from(noisy.max(1)).unwrap_or(u64::MAX).div_ceil(step_ms);
        steps.saturating_mul(step_ms).min(self.plan.worst_ms)
    }
}

/// kσ, rounded up. The discrete Gaussian is sub-Gaussian: it falls below −kσ with at most exp(−k²/2), which is 2⁻ᵇ for k² = 2b · ln 2.
fn tail_bound(sigma_squared: u64, delta: Delta) -> Option<u64> {
    let doublings = std::iter::successors(Some(delta.value()), |delta| Some(delta * 2.0));
    let bits = TAIL_BITS + doublings.take_while(|delta| *delta < 1.0).count() as u128;
    // 1.3863 is 2 · ln 2, rounded up.
    let squared = (u128::from(sigma_squared) * bits * 13_863).div_ceil(10_000);
    u64::try_from(squared.isqrt() + 1).ok()
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::audit::{AuditOptions, World, lower_bound};
    use fieldmark_fl::budget::CHARGES_MAX;
    use fieldmark_fl::privacy::{Epsilon, epsilon_of, rho_limit};
    use rand_chacha::ChaCha20Rng;
    use rand_core::SeedableRng as _;

    use super::*;

    const PLAN: WorkPlan = WorkPlan {
        worst_ms: 1_005_000,
        variable_ms: 1_000_000,
        unit_ms: 1_000,
    };

    fn delta(value: f64) -> Delta {
        Delta::new(value).unwrap()
    }

    /// A tenth of the ρ of ε = 2.
    fn rho() -> Rho {
        Rho::from_units(rho_limit(Epsilon::new(2.0).unwrap(), delta(1e-6)).units() / 10)
    }

    #[test]
    fn the_times_of_neighbours_show_no_more_than_the_charged_loss_unless_the_noise_is_off() {
        let time = NoisyTime::new(PLAN, rho(), delta(1e-6)).unwrap();
        // A vendor can place the sum where the added record crosses a step of the grid.
        let crosses = |used: &u64| time.duration_ms(*used, 0) < time.duration_ms(used + 1, 0);
        let without = (50_000..60_000).find(crosses).unwrap();
        let options = AuditOptions {
            runs: 40_000,
            delta: 1e-3,
            failure: 1e-3,
        };
        let audit = |noise: &DiscreteGaussian| {
            let run = |world, rng: &mut ChaCha20Rng| {
                let used_ms = without + PLAN.unit_ms * u64::from(world == World::With);
                let time = NoisyTime {
                    noise: noise.clone(),
                    ..time
                };
                [i128::from(
                    time.draw(Workload { plan: PLAN, used_ms }, rng).unwrap(),
                )]
            };
            lower_bound(options, run, &mut ChaCha20Rng::from_seed([1; 32])).unwrap()
        };
        let charged = epsilon_of(rho(), delta(options.delta));
        let found = audit(&time.noise);
        assert!(
            found.epsilon > 0.0 && !found.refutes(charged),
            "{found:?} {charged}"
        );
        // Next to no noise, and the noise of a task's whole ρ instead of a tenth.
        for sigma_squared in [1_u64, 5_670_000] {
            let found = audit(&DiscreteGaussian::new(Ratio::from(sigma_squared)).unwrap());
            assert!(found.refutes(charged), "{found:?} {charged}");
        }
    }

    #[test]
    fn the_failures_of_a_full_filter_fit_into_what_thinning_leaves_of_delta() {
        for value in [0.1, 1e-6, 1e-12, 1e-30] {
            let k = tail_bound(1_000_000, delta(value)).unwrap() as f64 / 1_000.0;
            let failures = CHARGES_MAX as f64 * ((-k * k / 2.0).exp() + (-118.0_f64).exp());
            assert!((value * 1e-16..value * 1e-15).contains(&failures), "{value}: {k}");
        }
    }

    #[test]
    fn a_time_covers_a_neighbour_and_never_exceeds_the_worst_case() {
        let time = NoisyTime::new(PLAN, rho(), delta(1e-6)).unwrap();
        assert_eq!(time.margin_ms / PLAN.unit_ms, 86);
        let lowest = -i128::from(time.margin_ms - PLAN.unit_ms);
        for used_ms in (0..900_000).step_by(997) {
            assert!(time.duration_ms(used_ms, lowest) >= 5_000 + used_ms + PLAN.unit_ms);
            assert!(time.duration_ms(used_ms, 0) <= (5_000 + used_ms + time.margin_ms) * 33 / 32);
        }
        assert_eq!(time.duration_ms(u64::MAX, 0), PLAN.worst_ms);
        assert!(time.duration_ms(0, 2 * lowest) < 5_000);
    }

    #[test]
    fn a_time_has_at_least_the_noise_that_the_headroom_assumes() {
        let time = NoisyTime::new(WorkPlan { unit_ms: 1, ..PLAN }, rho(), delta(1e-6)).unwrap();
        assert_eq!(
            time.margin_ms,
            1 + tail_bound(SIGMA_SQUARED_MIN, delta(1e-6)).unwrap()
        );
    }

    #[test]
    fn a_plan_that_cannot_save_enough_has_no_noisy_time() {
        let short = WorkPlan {
            variable_ms: 110_000,
            ..PLAN
        };
        let with_unit = |unit_ms| WorkPlan { unit_ms, ..PLAN };
        for plan in [PLAN.worst_ms.into(), short, with_unit(0), with_unit(u64::MAX)] {
            assert!(NoisyTime::new(plan, rho(), delta(1e-6)).is_none(), "{plan:?}");
        }
        assert!(NoisyTime::new(PLAN, Rho::ZERO, delta(1e-6)).is_none());
    }
}
