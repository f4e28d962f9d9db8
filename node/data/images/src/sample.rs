//! Generated images in every supported format, for measuring how long decoding takes.

use image::codecs::png::{CompressionType, FilterType, PngEncoder};
use image::codecs::{bmp::BmpEncoder, webp::WebPEncoder};
use image::{ExtendedColorType, ImageEncoder as _};
use mozjpeg::{ColorSpace, Compress};

use crate::{Picture, PictureError};

/// Longest side that every format can store.
pub const SIDE_MAX: usize = 16_383;

/// Gradients with noise as a lossy WebP, for which there is no encoder here. `tests/lossy.py` generates it.
pub const LOSSY_WEBP: &[u8] = include_bytes!("sample/lossy.webp");
/// The pixels of [`LOSSY_WEBP`].
pub const LOSSY_WEBP_PIXELS: usize = 480 * 270;

/// A format that [`encode`] writes, in the variant that is common and slow to decode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Bmp,
    /// With the Paeth filter.
    Png,
    /// Progressive, at quality 90.
    Jpeg,
    /// Lossless.
    WebP,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 4] = [Self::Bmp, Self::Png, Self::Jpeg, Self::WebP];
}

/// A colour image that compresses like a photo: gradients, edges and sensor noise. The same size gives the same pixels.
#[must_use]
pub fn photo(width: usize, height: usize) -> Picture {
    let mut bytes = Vec::with_capacity(width * height * 3);
    let mut state = 0x9E37_79B9_u32;
    for y in 0..height {
        for x in 0..width {
            state ^= state << 13;
            state ^= state >> 17;
            state ^= state << 5;
            let [red, green, blue, grain] = state.to_le_bytes();
            let base = ((x / 37 + y / 23) % 2) * 48 + usize::from(grain % 16);
            let value = |ramp: usize, noise: u8| {
                u8::try_from((ramp % 360).abs_diff(180) + base + usize::from(noise % 8)).unwrap_or(u8::MAX)
            };
            bytes.extend([value(x / 2, red), value(y / 2, green), value((x + y) / 4, blue)]);
        }
    }
    Picture {
        width,
        height,
        channels: 3,
        bytes,
    }
}

/// A square colour image of rectangles and ellipses on a plain background. `random` supplies uniform bits.
#[must_use]
pub fn shapes(side: usize, mut random: impl FnMut() -> u64) -> Picture {
    let colour = |bits: u64| {
        let [red, green, blue, ..] = bits.to_le_bytes();
        [red, green, blue]
    };
    let mut pixels = vec![colour(random()); side * side];
    for _ in 0..3 + random() % 25 {
        let [x, y, across, down, is_round, ..] = random().to_le_bytes().map(usize::from);
        let ([x, y], fill) = ([x, y].map(|at| at * side / 256), colour(random()));
        let [across, down] = [across, down].map(|size| 1 + size * size * side / (3 << 16));
        for (row, line) in pixels.chunks_exact_mut(side).enumerate() {
            for (column, pixel) in line.iter_mut().enumerate() {
                let [dx, dy] = [column.abs_diff(x) * down, row.abs_diff(y) * across];
                let distance = if is_round % 2 == 0 {
                    dx * dx + dy * dy
                } else {
                    dx.max(dy).pow(2)
                };
                if distance <= (across * down).pow(2) {
                    *pixel = fill;
                }
            }
        }
    }
    Picture {
        width: side,
        height: side,
        channels: 3,
        bytes: pixels.concat(),
    }
}

/// The file of an image with sides of 1 to [`SIDE_MAX`] pixels.
///
/// # Errors
/// [`PictureError`] for other sizes.
pub fn encode(picture: &Picture, format: Format) -> Result<Vec<u8>, PictureError> {
    let side = |side: usize| u32::try_from(side).unwrap_or(u32::MAX);
    let (width, height) = (side(picture.width), side(picture.height));
    if picture.is_empty() || picture.width.max(picture.height) > SIDE_MAX {
        return Err(PictureError::TooLarge { width, height });
    }
    let (pixels, colour) = (picture.colour().bytes, ExtendedColorType::Rgb8);
    let mut file = Vec::new();
    match format {
        Format::Bmp => BmpEncoder::new(&mut file).write_image(&pixels, width, height, colour)?,
        Format::Png => PngEncoder::new_with_quality(&mut file, CompressionType::Fast, FilterType::Paeth)
            .write_image(&pixels, width, height, colour)?,
        Format::WebP => WebPEncoder::new_lossless(&mut file).write_image(&pixels, width, height, colour)?,
        Format::Jpeg => {
            file = jpeg(&pixels, picture.width, picture.height)
                .map_err(|error| PictureError::Damaged(error.to_string()))?;
        }
    }
    Ok(file)
}

fn jpeg(pixels: &[u8], width: usize, height: usize) -> std::io::Result<Vec<u8>> {
    let mut settings = Compress::new(ColorSpace::JCS_RGB);
    settings.set_fastest_defaults();
    settings.set_size(width, height);
    settings.set_quality(90.0);
    settings.set_progressive_mode();
    let mut encoder = settings.start_compress(Vec::new())?;
    encoder.write_scanlines(pixels)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode;

    #[test]
    fn every_sample_decodes_to_its_size() {
        for (width, height) in [(1, 1), (50, 30), (1, SIDE_MAX), (SIDE_MAX, 1)] {
            let picture = photo(width, height);
            for format in Format::ALL {
                let decoded = decode(&encode(&picture, format).unwrap()).unwrap().picture;
                assert_eq!((decoded.width, decoded.height), (width, height), "{format:?}");
                assert!(format == Format::Jpeg || decoded == picture, "{format:?}");
            }
        }
        let lossy = decode(LOSSY_WEBP).unwrap().picture;
        assert_eq!(lossy.width * lossy.height, LOSSY_WEBP_PIXELS);
    }
}
