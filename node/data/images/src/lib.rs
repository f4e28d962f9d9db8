//! Pictures as pixels, without IO: decoded, turned upright, resized and cropped as Pillow does it.
//!
//! Models are trained on what Pillow makes of a file, and a network notices when a pixel differs. Grey is made with
//! Pillow's weights, and its filters are followed to the last bit; `tests/pillow.txt` holds its answers.
//!
//! PNG, JPEG, BMP and WebP are read. White is put behind what is transparent.

mod decode;
mod error;
pub mod frames;
mod header;
mod jpeg;
mod resize;
pub mod sample;
mod shaping;

pub use decode::{Decoded, decode};
pub use error::{PictureError, SIDE_MAX};
pub use header::Header;
pub use resize::{Filter, Resizing};
pub use shaping::Shaping;

/// A picture as people see it: upright, 8 bits a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Picture {
    /// Pixels in a row.
    pub width: usize,
    /// Rows.
    pub height: usize,
    /// 1 for grey, 3 for red, green and blue.
    pub channels: usize,
    /// Row by row, the channels of a pixel beside each other.
    pub bytes: Vec<u8>,
}

impl Picture {
    /// An image without pixels, which stands for one that could not be decoded within its limits.
    pub const EMPTY: Self = Self {
        width: 0,
        height: 0,
        channels: 1,
        bytes: Vec::new(),
    };

    /// Whether the image has no pixels.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The picture in shades of grey.
    #[must_use]
    pub fn grey(&self) -> Self {
        if self.channels == 1 {
            return self.clone();
        }
        let (pixels, _) = self.bytes.as_chunks::<3>();
        let grey = |[red, green, blue]: &[u8; 3]| {
            // ITU-R 601-2, in 65,536th and rounded: the weights add up to 1, so that the highest byte is the value.
            let sum =
                u32::from(*red) * 19_595 + u32::from(*green) * 38_470 + u32::from(*blue) * 7_471 + 0x8000;
            let [_, value, ..] = sum.to_be_bytes();
            value
        };
        Self {
            channels: 1,
            bytes: pixels.iter().map(grey).collect(),
            ..*self
        }
    }

    /// The picture with three channels, which are equal where it is grey.
    #[must_use]
    pub fn colour(&self) -> Self {
        if self.channels == 3 {
            return self.clone();
        }
        Self {
            channels: 3,
            bytes: self.bytes.iter().flat_map(|value| [*value; 3]).collect(),
            ..*self
        }
    }

    /// The middle of the picture, black where it is smaller.
    #[must_use]
    pub fn cropped(&self, width: usize, height: usize, middle: Middle) -> Self {
        let mut bytes = vec![0; width * height * self.channels];
        let (from_x, to_x) = middle.of(self.width, width);
        let (from_y, to_y) = middle.of(self.height, height);
        let taken = self.width.min(width) * self.channels;
        let source = self.bytes.chunks_exact((self.width * self.channels).max(1));
        let target = bytes.chunks_exact_mut((width * self.channels).max(1));
        for (row, into) in source.skip(from_y).zip(target.skip(to_y)) {
            let pixels = row.iter().skip(from_x * self.channels).take(taken);
            let places = into.iter_mut().skip(to_x * self.channels);
            places.zip(pixels).for_each(|(place, pixel)| *place = *pixel);
        }
        Self {
            width,
            height,
            channels: self.channels,
            bytes,
        }
    }
}

/// Where the middle of a side begins if the border on both sides is not a whole number of pixels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Middle {
    /// Half a pixel before, as in transformers; what is added to a smaller picture begins half a pixel behind.
    #[default]
    Before,
    /// At the even of both pixels, as in torchvision; what is added to a smaller picture begins half a pixel before.
    Even,
}

impl Middle {
    /// Where the middle of a side begins, and where it goes in the new one.
    fn of(self, found: usize, wanted: usize) -> (usize, usize) {
        let (cut, added) = (found.saturating_sub(wanted), wanted.saturating_sub(found));
        match self {
            Self::Before => (cut / 2, added.div_ceil(2)),
            Self::Even => (cut / 2 + usize::from(cut % 4 == 3), added / 2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(width: usize, height: usize) -> Picture {
        let bytes = (0..width * height).map(|at| u8::try_from(at + 1).unwrap());
        Picture {
            width,
            height,
            channels: 1,
            bytes: bytes.collect(),
        }
    }

    #[test]
    fn the_middle_is_cut_out_and_what_is_missing_is_black() {
        let before = |width, height, to: (usize, usize)| {
            let made = counted(width, height).cropped(to.0, to.1, Middle::Before);
            made.bytes
        };
        assert_eq!(before(4, 3, (2, 1)), [6, 7]);
        assert_eq!(before(3, 3, (2, 2)), [1, 2, 4, 5]);
        assert_eq!(before(1, 2, (2, 3)), [0, 0, 0, 1, 0, 2]);
        let colour = counted(3, 1).colour();
        assert_eq!(colour.cropped(1, 1, Middle::Before).bytes, [2, 2, 2]);
    }

    #[test]
    fn torchvision_goes_to_the_even_of_two_pixels() {
        // What `CenterCrop` of torchvision 0.26 begins with.
        for (width, wanted, first) in [
            (5, 2, 3),
            (7, 2, 3),
            (8, 3, 3),
            (9, 2, 5),
            (235, 224, 7),
            (3, 2, 1),
        ] {
            let made = counted(width, 1).cropped(wanted, 1, Middle::Even);
            assert_eq!(made.bytes.first(), Some(&first), "{wanted} of {width}");
        }
        assert_eq!(counted(1, 1).cropped(2, 1, Middle::Even).bytes, [1, 0]);
    }
}
