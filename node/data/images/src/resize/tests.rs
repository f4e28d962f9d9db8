//! A resize that computes only a crop, compared with resizing the whole image.

use proptest::prelude::*;

use super::*;
use crate::sample::photo;

const FILTERS: [Filter; 6] = [
    Filter::Nearest,
    Filter::Box,
    Filter::Bilinear,
    Filter::Hamming,
    Filter::Bicubic,
    Filter::Lanczos,
];

fn size() -> impl Strategy<Value = (usize, usize)> {
    let side = || prop_oneof![1..6_usize, 1..40_usize, 1..300_usize];
    (side(), side())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn a_crop_has_the_bytes_of_resizing_and_then_cropping(
        (from, size, crop) in (size(), size(), size()),
        filter in prop::sample::select(&FILTERS[..]),
        middle in prop::sample::select(&[Middle::Before, Middle::Even][..]),
        is_grey: bool,
    ) {
        let picture = photo(from.0, from.1);
        let picture = if is_grey { picture.grey() } else { picture };
        let resizing = Resizing { size, crop: Some(crop), middle, filter };
        let whole = picture.resized(size.0, size.1, filter);
        prop_assert!(resizing.apply(&picture) == whole.cropped(crop.0, crop.1, middle));
        // A window reaches at most three pixels beyond each end of the crop.
        prop_assert!(resizing.pixels(from) <= (from.0 * from.1).max(crop.0 * (crop.1 + 6)));
    }

    #[test]
    fn skipped_additions_round_as_single_ones(from in 1..16_384_u32, to in 1..3_000_000_u32, times in 0..100_000_u64) {
        let step = f64::from(from) / f64::from(to);
        let expected = (0..times).fold(step * 0.5, |sum, _| sum + step);
        prop_assert_eq!(added(step * 0.5, step, times).to_bits(), expected.to_bits());
    }
}

#[test]
fn the_size_before_the_crop_costs_nothing() {
    // The whole resized image would have 2^46 pixels.
    let (short, long) = (1 << 16, 1 << 30);
    for (from, size) in [((1, 16_384), (short, long)), ((16_384, 1), (long, short))] {
        for filter in FILTERS {
            let resizing = Resizing {
                size,
                crop: Some((32, 32)),
                middle: Middle::Before,
                filter,
            };
            assert_eq!(resizing.pixels(from), 32 * 32);
            assert_eq!(resizing.apply(&photo(from.0, from.1)).bytes.len(), 32 * 32 * 3);
        }
    }
}
