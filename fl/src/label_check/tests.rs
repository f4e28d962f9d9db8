//! The sensitivity of the label check, its size limits and its error rates.

use proptest::prelude::*;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use super::*;
use crate::noise::{DiscreteGaussian, Ratio};

/// Of the first check at ε = 2 and δ = 10⁻⁶, and its margin.
const SIGMA_SQUARED: u64 = 194;
const NOISE_MARGIN: i128 = 46;

fn counted(labelled: u64, usable: u64) -> Tally {
    Tally {
        labelled,
        usable,
        ..Tally::default()
    }
}

/// Usable labels, all of which one model predicts.
fn scored(size: u32, classes: u32, correct: u64) -> Tally {
    let count = size.into();
    Tally {
        sample: Some(Sampled {
            test: ChanceTest { size, classes },
            models: vec![Predictions { count, correct }],
        }),
        ..counted(count, count)
    }
}

/// Adds a unit at a level of 0 to 2: not counted, counted, or also usable or correct. The first level is for its label.
fn with_unit(mut tally: Tally, levels: [u8; 3]) -> Tally {
    tally.labelled += u64::from(levels[0] > 0);
    tally.usable += u64::from(levels[0] > 1);
    for (model, level) in tally.sample.as_mut().unwrap().models.iter_mut().zip(&levels[1..]) {
        model.count += u64::from(*level > 0);
        model.correct += u64::from(*level > 1);
    }
    tally
}

proptest! {
    #[test]
    fn one_unit_moves_the_statistic_by_at_most_one(
        counts in prop::array::uniform6(0..700_u64),
        units in prop::array::uniform2(prop::array::uniform3(0..3_u8)),
        classes in 2..12_u32,
        sigma_squared in 150..3_000_u64,
        is_read in any::<bool>(),
    ) {
        let model = |at: usize| Predictions { count: counts[at] + counts[at + 1] / 4, correct: counts[at + 1] / 4 };
        let others = Tally {
            is_read,
            sample: Some(Sampled { test: ChanceTest { size: 1_000, classes }, models: vec![model(2), model(4)] }),
            ..counted(counts[0] + counts[1], counts[1])
        };
        // A unit at level 0 is absent, so this covers adding and removing too.
        let [one, other] = units.map(|levels| with_unit(others.clone(), levels).statistic(sigma_squared).0);
        prop_assert!((one - other).abs() <= 1);
    }
}

#[test]
fn a_test_cannot_refuse_at_the_size_from_which_it_runs() {
    let unusable = Tally {
        is_read: true,
        ..counted(READ_UNITS_MIN, 0)
    };
    assert_eq!(unusable.labels(SIGMA_SQUARED), -NOISE_MARGIN);
    for classes in [2, 10, 50, 100] {
        let inverted = |size| scored(size, classes, 0).chance(SIGMA_SQUARED);
        let first = (0..=SAMPLE_MAX).find_map(inverted).unwrap();
        assert!(first <= 1 - NOISE_MARGIN, "{classes}: {first}");
    }
}

#[test]
fn sound_labels_pass_and_wrong_ones_are_refused_at_the_documented_rates() {
    let noise = DiscreteGaussian::new(Ratio::from(SIGMA_SQUARED)).unwrap();
    let mut rng = ChaCha20Rng::from_seed([3; 32]);
    let draws = Vec::from_iter((0..10_000).map(|_| noise.sample(&mut rng)));
    for (tally, cause, expected) in [
        (counted(5, 5), Cause::Unusable, 0..=0),
        (counted(100, 70), Cause::Unusable, 0..=80),
        (counted(100, 0), Cause::Unusable, 9_750..=9_900),
        (counted(1_000, 300), Cause::Unusable, 0..=0),
        (counted(1_000, 30), Cause::Unusable, 10_000..=10_000),
        (scored(300, 2, 150), Cause::BelowChance, 0..=5),
        (scored(300, 2, 0), Cause::BelowChance, 9_870..=9_960),
        (scored(1_000, 2, 450), Cause::BelowChance, 0..=0),
        (scored(1_000, 2, 200), Cause::BelowChance, 10_000..=10_000),
        (scored(1_000, 10, 150), Cause::BelowChance, 0..=0),
        (scored(1_000, 10, 0), Cause::BelowChance, 9_960..=10_000),
    ] {
        let refusals = Vec::from_iter(
            draws
                .iter()
                .filter_map(|draw| tally.refusal(SIGMA_SQUARED, *draw)),
        );
        assert!(
            expected.contains(&refusals.len()),
            "{tally:?}: {}",
            refusals.len()
        );
        assert!(refusals.iter().all(|found| *found == cause), "{tally:?}");
    }
}

#[test]
fn one_sound_model_clears_the_labels() {
    let mut tally = scored(1_000, 2, 0);
    assert_eq!(tally.refusal(SIGMA_SQUARED, 0), Some(Cause::BelowChance));
    tally.sample.as_mut().unwrap().models.push(Predictions {
        count: 1_000,
        correct: 700,
    });
    assert_eq!(tally.refusal(SIGMA_SQUARED, 0), None);
}
