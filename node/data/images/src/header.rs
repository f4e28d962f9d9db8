//! The size that an image file declares, and an estimate of the work of decoding it. Nothing is decompressed, so no file takes long.
//!
//! A header can be false. Whoever relies on one must limit the decoder's time, and check the size of its result.

use crate::Shaping;
use crate::error::fits;

/// Most segments of a JPEG file before its frame header.
const SEGMENTS_MAX: usize = 512;
/// Nanoseconds of resizing for each pixel of the source, the intermediate image and the result.
const RESIZING_NANOS: u64 = 12;

/// What the start of an image file declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Width and height, before any rotation.
    pub size: (usize, usize),
    decoding_nanos: u64,
}

/// Nanoseconds of decoding on a 2 GHz Xeon, in the slowest usual variant of a format. Only their ratios matter.
struct Cost {
    pixel: u64,
    byte: u64,
}

impl Header {
    /// `None` for a damaged or unusual file, and for a size that is never decoded.
    #[must_use]
    pub fn read(file: &[u8]) -> Option<Self> {
        let ([width, height], cost) = match file {
            [0xFF, 0xD8, segments @ ..] => jpeg(segments),
            [0x89, b'P', b'N', b'G', ..] => png(file),
            [b'B', b'M', ..] => bmp(file),
            [b'R', b'I', b'F', b'F', ..] => webp(file),
            _ => None,
        }?;
        fits(width, height).ok()?;
        let pixels = u64::from(width) * u64::from(height);
        (pixels > 0).then_some(Self {
            size: (width as usize, height as usize),
            decoding_nanos: pixels * cost.pixel + file.len() as u64 * cost.byte,
        })
    }

    /// The work of decoding and shaping the image, in units of about a microsecond; at least 1.
    #[must_use]
    pub fn work(&self, shaping: Shaping) -> u32 {
        let (width, height) = self.size;
        let resized = match shaping.size_of(self.size) {
            size if size == self.size => 0,
            (across, down) => width * height + width.max(height) * across.max(down) + across * down,
        };
        let nanos = self.decoding_nanos + resized as u64 * RESIZING_NANOS;
        u32::try_from(nanos.div_ceil(1_000)).unwrap_or(u32::MAX)
    }
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn jpeg(mut segments: &[u8]) -> Option<([u32; 2], Cost)> {
    for _ in 0..SEGMENTS_MAX {
        let number = |at| field(segments, at).map(u16::from_be_bytes);
        let (component, byte) = match segments {
            // Sequential and progressive frames.
            [0xFF, 0xC0 | 0xC1, ..] => (6, 30),
            [0xFF, 0xC2, ..] => (10, 70),
            // Tables, metadata and comments.
            [0xFF, 0xC4 | 0xDB | 0xDD | 0xE0..=0xEF | 0xFE, ..] => {
                segments = segments.get(2 + usize::from(number(2)?)..)?;
                continue;
            }
            _ => return None,
        };
        let pixel = 6 + component * u64::from(*segments.get(9)?);
        return Some(([number(7)?, number(5)?].map(u32::from), Cost { pixel, byte }));
    }
    None
}

fn png(file: &[u8]) -> Option<([u32; 2], Cost)> {
    let [bits, _, _, _, interlacing] = field(file, 24)?;
    let pixel = 40 * (1 + u64::from(bits > 8) + u64::from(interlacing != 0));
    let size = [field(file, 16)?, field(file, 20)?].map(u32::from_be_bytes);
    (file.get(12..16)? == b"IHDR").then_some((size, Cost { pixel, byte: 15 }))
}

fn bmp(file: &[u8]) -> Option<([u32; 2], Cost)> {
    // The height is negative if the top row comes first.
    let number = |at| field(file, at).map(i32::from_le_bytes).map(i32::unsigned_abs);
    // The shorter header of OS/2 has other fields.
    (number(14)? >= 40).then_some(([number(18)?, number(22)?], Cost { pixel: 30, byte: 3 }))
}

fn webp(file: &[u8]) -> Option<([u32; 2], Cost)> {
    let bits =
        |at, first: u32, count: u32| Some((u32::from_le_bytes(field(file, at)?) >> first) % (1 << count));
    Some(match file.get(8..16)? {
        b"WEBPVP8 " => (
            [bits(26, 0, 14)?, bits(26, 16, 14)?],
            Cost { pixel: 40, byte: 150 },
        ),
        b"WEBPVP8L" => (
            [bits(21, 0, 14)? + 1, bits(21, 14, 14)? + 1],
            Cost { pixel: 60, byte: 30 },
        ),
        // Either of them, possibly with transparency or animation.
        b"WEBPVP8X" => (
            [bits(24, 0, 24)? + 1, bits(27, 0, 24)? + 1],
            Cost { pixel: 90, byte: 150 },
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::sample::{Format, LOSSY_WEBP, encode, photo};

    fn files() -> [Vec<u8>; 4] {
        Format::ALL.map(|format| encode(&photo(300, 2), format).unwrap())
    }

    #[test]
    fn every_format_declares_its_size() {
        let size = |file: &[u8]| Header::read(file).map(|header| header.size);
        assert_eq!(files().map(|file| size(&file)), [Some((300, 2)); 4]);
        assert_eq!(size(LOSSY_WEBP), Some((480, 270)));
        assert_eq!(
            size(b"RIFF\0\0\0\0WEBPVP8X\x0a\0\0\0\x10\0\0\0\x2b\x01\0\x01\0\0ALPH"),
            Some((300, 2))
        );
        assert_eq!(size(b"GIF89a"), None);
    }

    #[test]
    fn further_bytes_and_resizing_add_work() {
        let work = |file: &[u8], size| {
            Header::read(file).unwrap().work(Shaping {
                size,
                ..Shaping::default()
            })
        };
        for file in files() {
            assert!(work(&file.repeat(9), None) > work(&file, None));
            assert!(work(&file, Some((64, 64))) > work(&file, None));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_header_never_panics(at in 0..200_usize, byte: u8, length in 0..400_usize) {
            for mut file in files() {
                file[at] = byte;
                file.truncate(length);
                prop_assert!(Header::read(&file).is_none_or(|header| header.work(Shaping::default()) > 0));
            }
        }
    }
}
