//! The analysis against metafor, and what it concludes about odd sites.

use super::*;
use crate::normal::Z95;
use crate::registry::{AUROC, RMSE};

fn effect(value: f64, deviation: f64) -> Effect {
    Effect::of_interval(value, [value - Z95 * deviation, value + Z95 * deviation])
}

/// Two models' scores at each site. Scores and differences have a standard error of 0.01.
fn sites(scale: Scale, scores: &[[f64; 2]]) -> Sites {
    let site = |&[one, other]: &[f64; 2]| Site {
        records: 5_000.0,
        scores: vec![Some(effect(one, 0.01)), Some(effect(other, 0.01))],
        differences: vec![Some(effect(one - other, 0.01))],
    };
    Sites {
        sites: scores.iter().map(site).collect(),
        models: 2,
        scale,
    }
}

const HONEST: [[f64; 2]; 4] = [[0.84, 0.79], [0.85, 0.79], [0.83, 0.79], [0.84, 0.78]];

/// The references are the mean and both ends of its interval from `rma(y, sei = s, method = "SJ", test = "adhoc")` of R's metafor 3.8,
/// for two sites with `tau2 = var(y) / 2`; and τ from `method = "PM"`, which equals that of statsmodels' `method_re="iterated"`.
#[test]
fn the_mean_its_interval_and_the_spread_are_those_of_metafor() {
    let cases: [(&[f64], &[f64], [f64; 4]); 4] = [
        (
            &[0.9, 0.89, 0.74, 0.72],
            &[0.018, 0.021, 0.09, 0.045],
            [0.828_758_921, 0.677_642_281, 0.979_875_562, 0.084_182_532],
        ),
        (
            &[0.051, 0.048, 0.05],
            &[0.01, 0.004, 0.03],
            [0.048_438_934, 0.032_554_117, 0.064_323_752, 0.0],
        ),
        (
            &[0.84, 0.83, 0.85, 0.16, 0.845],
            &[0.01, 0.011, 0.009, 0.012, 0.02],
            [0.704_961_680, 0.326_522_367, 1.083_400_992, 0.304_506_525],
        ),
        (
            &[0.2, 0.5],
            &[0.05, 0.1],
            [0.330_434_783, -1.559_213_355, 2.220_082_920, 0.196_850_196],
        ),
    ];
    // Half-widths of the prediction intervals, from those results and R's quantiles.
    let predictions = [
        Some(0.415_856_883),
        Some(0.046_909_605),
        Some(1.061_730_482),
        None,
    ];
    for ((values, deviations, expected), prediction) in cases.into_iter().zip(predictions) {
        let effects = values
            .iter()
            .zip(deviations)
            .map(|(value, deviation)| effect(*value, *deviation));
        let pooled = Pooled::of(&Vec::from_iter(effects)).unwrap();
        let [low, high] = pooled.interval(Z95);
        for (found, expected) in [pooled.mean, low, high, pooled.between].into_iter().zip(expected) {
            assert!(
                (found - expected).abs() < 1e-7,
                "{found} for {expected}: {pooled:?}"
            );
        }
        let found = pooled.prediction().map(|[_, high]| high - pooled.mean);
        assert_eq!(found.is_some(), prediction.is_some());
        assert!(
            found
                .zip(prediction)
                .is_none_or(|(found, expected)| (found - expected).abs() < 1e-7)
        );
    }
    assert_eq!(Pooled::of(&[effect(0.5, 0.1)]), None);
}

#[test]
fn an_inverted_site_is_marked_and_the_winner_appears_only_without_it() {
    let honest = sites(Scale::of(&AUROC), &HONEST);
    assert_eq!(
        (honest.winner(), honest.contradicting()),
        (Some(0), vec![false; 4])
    );
    assert!((0..4).all(|site| honest.without(site).winner() == Some(0)));

    let all = sites(Scale::of(&AUROC), &[&HONEST[..], &[[0.16, 0.21]]].concat());
    assert_eq!(all.contradicting(), [false, false, false, false, true]);
    assert_eq!((all.winner(), all.without(4).winner()), (None, Some(0)));
    assert!((all.influence().unwrap() - 0.136).abs() < 1e-3);
}

#[test]
fn a_difference_that_one_heavy_site_makes_significant_is_fragile() {
    assert!(!sites(Scale::FRACTION, &HONEST).is_fragile());
    let mut all = sites(Scale::FRACTION, &[[0.8, 0.8]; 5]);
    assert!(!all.is_fragile());
    all.sites[0].differences = vec![Some(effect(0.008, 0.001))];
    assert!(all.winner() == Some(0) && all.is_fragile() && !all.contradicting()[0]);
}

#[test]
fn a_site_below_chance_is_marked_even_beside_a_single_other() {
    let scores = [HONEST[0], [0.16, 0.21]];
    assert_eq!(sites(Scale::of(&AUROC), &scores).contradicting(), [false, true]);
    assert_eq!(sites(Scale::FRACTION, &scores).contradicting(), [false, false]);
}

#[test]
fn the_lower_error_wins_and_a_site_without_a_value_is_left_out() {
    let mut all = sites(Scale::of(&RMSE), &HONEST);
    all.sites.push(Site::default());
    assert_eq!((all.order(), all.winner()), (vec![1, 0], Some(1)));
    let turned = all.pooled(Quantity::Difference(1, 0)).unwrap();
    assert!(
        turned.sites == 4 && (turned.mean + 0.0525).abs() < 1e-9,
        "{turned:?}"
    );
}

#[test]
fn a_systematic_error_does_not_shrink_with_more_sites() {
    let mut biased = effect(0.8, 1e-4);
    biased.spread.bias = 0.01;
    let [low, high] = Pooled::of(&[biased; 20]).unwrap().interval(Z95);
    assert!(low < 0.79 && high > 0.81 && high < 0.8101);
}
