//! The channels, size and pixel limit that a dataset reader applies to each decoded image.

use crate::{Filter, Picture};

/// How a decoded image is converted; `None` leaves that property unchanged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Shaping {
    /// 1 for greyscale, 3 for colour.
    pub channels: Option<usize>,
    /// Width and height.
    pub size: Option<(usize, usize)>,
    /// An image that then has more pixels is scaled down, keeping its aspect ratio.
    pub pixels_max: Option<usize>,
}

impl Shaping {
    /// The width and height that an image of this size gets.
    #[must_use]
    pub fn size_of(&self, own: (usize, usize)) -> (usize, usize) {
        let size = self.size.unwrap_or(own);
        self.pixels_max.map_or(size, |limit| within(size, limit.max(1)))
    }

    /// The converted image.
    #[must_use]
    pub fn apply(&self, mut picture: Picture) -> Picture {
        match self.channels {
            Some(1) if picture.channels != 1 => picture = picture.grey(),
            Some(3) if picture.channels != 3 => picture = picture.colour(),
            _ => {}
        }
        let own = (picture.width, picture.height);
        let (width, height) = self.size_of(own);
        if (width, height) == own {
            return picture;
        }
        picture.resized(width, height, Filter::Bilinear)
    }
}

/// The largest size with this aspect ratio and at most `limit` pixels, but never a larger one than given.
fn within((width, height): (usize, usize), limit: usize) -> (usize, usize) {
    if width.saturating_mul(height) <= limit {
        return (width, height);
    }
    let side = |side: usize, other: usize| (limit.saturating_mul(side) / other).isqrt().clamp(1, limit);
    (side(width, height), side(height, width))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_aspect_ratio_is_kept_as_far_as_whole_pixels_allow() {
        assert_eq!(within((3840, 2160), 2_073_600), (1920, 1080));
        assert_eq!(within((1080, 1920), 2_073_600), (1080, 1920));
        assert_eq!(within((2, 16_000), 100), (1, 100));
    }

    proptest! {
        #[test]
        fn no_size_exceeds_the_limit(width in 1..=16_384_usize, height in 1..=16_384_usize, bits in 0..27_u32, more in 0..99_usize) {
            let limit = (1 << bits) + more;
            let (across, down) = within((width, height), limit);
            prop_assert!((1..=limit).contains(&(across * down)) && across <= width && down <= height);
        }
    }
}
