//! The limits on a head's size, checked before a model is downloaded, run or published.

use fieldmark_fl::gradient::{self, NORM_MAX};
use fieldmark_fl::head::{self, HeadError};
use fieldmark_node_core::series::campaigns;

use super::invalid;

/// Refuses a head that does not fit a report of so many records, with the dimension that would. `bounds` are those of the rounds;
/// without any, the default applies.
pub fn check(outputs: usize, dimension: usize, records: u32, bounds: &[f64]) -> anyhow::Result<()> {
    if dimension > head::dimension_max(outputs) {
        return Err(invalid(HeadError::TooLarge { outputs, dimension }.to_string()));
    }
    // More parameters need a finer grid, on which the same norm is a larger number.
    let fits = |dimension: &usize| {
        let length = u32::try_from(head::length(*dimension, outputs)).unwrap_or(u32::MAX);
        let steps = gradient::steps_for(length);
        let norms = bounds
            .iter()
            .map(|bound| gradient::norm_max(*bound, records, steps));
        norms.max().unwrap_or(campaigns::norm_max(records, steps)) < NORM_MAX
    };
    if fits(&dimension) {
        return Ok(());
    }
    let smaller = (1..dimension).rev().find(fits);
    let advice = smaller.map(|dimension| format!(", or with --dimension {dimension} or less"));
    Err(invalid(format!(
        "with dimension {dimension}, the sum of {records} records can exceed the largest norm of a report; plan with fewer \
         --records{}",
        advice.unwrap_or_default()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_large_is_refused_with_the_dimension_that_fits() {
        let refusal = |dimension, records, bounds: &[f64]| {
            let checked = check(77, dimension, records, bounds);
            checked.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(refusal(128, 500_000, &[]), "");
        assert!(refusal(129, 2_000, &[]).contains("at most 128"));
        // 77 × 53 parameters are the most on a grid of 2,048 steps.
        assert!(refusal(128, 600_000, &[]).contains("--dimension 52 "));
        assert_eq!(refusal(128, 600_000, &[0.03, 0.06]), "");
        assert!(refusal(128, 1_000_000, &[1.0]).ends_with("fewer --records"));
    }
}
