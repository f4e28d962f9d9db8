//! The guarantee for a company that reports a sample of its data.

use fieldmark_fl::privacy::{Delta, Epsilon, Rho, epsilon_of, rho_limit};

/// The ε of a task on datasets for a company with more units than the task takes; `None` if the parameters are invalid.
///
/// A unit that displaces another is two steps of adding or removing one, which cost at most four times ρ. The bound needs only a
/// leaderboard's own ε and δ, so it also applies to those of released task versions, whose JSON must not change.
#[must_use]
pub fn sampled_epsilon(epsilon: f64, delta: f64) -> Option<f64> {
    let delta = Delta::new(delta).ok()?;
    // The limit is rounded down.
    let units = rho_limit(Epsilon::new(epsilon).ok()?, delta).units() + 1;
    Some(epsilon_of(Rho::from_units(units.saturating_mul(4)), delta))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampling_costs_at_most_four_times_rho() {
        // Proposition 12 of Canonne, Kamath and Steinke (2020), minimised with SciPy.
        for (epsilon, expected) in [(2.0, 4.2902), (4.0, 8.8221)] {
            let found = sampled_epsilon(epsilon, 1e-6).unwrap();
            assert!((found - expected).abs() < 1e-3, "{found}");
        }
        assert_eq!(sampled_epsilon(2.0, 0.0), None);
    }
}
