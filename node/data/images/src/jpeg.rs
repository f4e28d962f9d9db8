//! JPEGs, decoded by libjpeg as Pillow does it, to the same pixels. Decoders in Rust round otherwise (up to 12 of 255
//! levels off), which moved probabilities by more than a hundredth.

use std::panic::{AssertUnwindSafe, catch_unwind};

use image::metadata::Orientation;
use image::{DynamicImage, GrayImage, RgbImage};
use mozjpeg::{Decompress, Format};

use crate::error::{PictureError, fits};

/// Most passes over a picture that refine it; encoders write about ten. Each costs as much time as a picture, however
/// few bytes it has.
const SCANS_MAX: usize = 100;

/// What the markers of a file say.
#[derive(Debug, Default)]
struct Structure<'a> {
    exif: Option<&'a [u8]>,
    scans: usize,
    ended: bool,
}

/// The picture as stored, and how it is turned upright.
pub(crate) fn decode(bytes: &[u8]) -> Result<(DynamicImage, Orientation), PictureError> {
    let structure = structure(bytes);
    if !structure.ended {
        return Err(PictureError::Damaged("the file is truncated".to_owned()));
    }
    if structure.scans > SCANS_MAX {
        return Err(PictureError::Damaged(format!(
            "it has {} progressive scans, but the limit is {SCANS_MAX}",
            structure.scans
        )));
    }
    // libjpeg's errors unwind, without a word from the panic hook.
    let image = catch_unwind(AssertUnwindSafe(|| pixels(bytes))).unwrap_or_else(|cause| {
        let message = cause.downcast_ref::<String>().map_or("", String::as_str);
        let message = message.trim_start_matches("libjpeg fatal error: ");
        Err(PictureError::Damaged(message.to_owned()))
    })?;
    let orientation = structure.exif.and_then(Orientation::from_exif_chunk);
    Ok((image, orientation.unwrap_or(Orientation::NoTransforms)))
}

fn pixels(bytes: &[u8]) -> Result<DynamicImage, PictureError> {
    let damaged = |error: std::io::Error| PictureError::Damaged(error.to_string());
    let file = Decompress::new_mem(bytes).map_err(damaged)?;
    let side = |side: usize| u32::try_from(side).unwrap_or(u32::MAX);
    let (width, height) = (side(file.width()), side(file.height()));
    fits(width, height)?;
    let image = match file.image().map_err(damaged)? {
        Format::Gray(mut rows) => {
            let pixels = rows.read_scanlines().map_err(damaged)?;
            GrayImage::from_raw(width, height, pixels).map(DynamicImage::from)
        }
        Format::RGB(mut rows) => {
            let pixels = rows.read_scanlines().map_err(damaged)?;
            RgbImage::from_raw(width, height, pixels).map(DynamicImage::from)
        }
        Format::CMYK(mut rows) => {
            let pixels = rows.read_scanlines::<[u8; 4]>().map_err(damaged)?;
            let pixels = pixels.into_iter().flat_map(printed).collect();
            RgbImage::from_raw(width, height, pixels).map(DynamicImage::from)
        }
    };
    image.ok_or_else(|| PictureError::Damaged("it has fewer rows than its header declares".to_owned()))
}

/// Red, green and blue of a pixel in printing colours, which are stored inverted.
fn printed([cyan, magenta, yellow, black]: [u8; 4]) -> [u8; 3] {
    [cyan, magenta, yellow].map(|ink| {
        // A product of bytes divided by 255 and rounded, as Pillow does it.
        let product = u32::from(255 - ink) * u32::from(black) + 128;
        let taken = ((product >> 8) + product) >> 8;
        black.saturating_sub(u8::try_from(taken).unwrap_or(u8::MAX))
    })
}

/// Walks from marker to marker, up to the end of the picture.
fn structure(bytes: &[u8]) -> Structure<'_> {
    let mut found = Structure::default();
    let mut rest = bytes.get(2..).unwrap_or_default();
    while let Some(at) = memchr::memchr(0xFF, rest) {
        rest = rest.get(at + 1..).unwrap_or_default();
        match rest {
            [0xD9, ..] => {
                found.ended = true;
                break;
            }
            // Within a scan: the byte 255 itself, restarts, padding.
            [0x00 | 0x01 | 0xD0..=0xD8 | 0xFF, ..] => {}
            [marker, high, low, ..] => {
                let length = usize::from(u16::from_be_bytes([*high, *low]));
                let segment = rest.get(3..1 + length).unwrap_or_default();
                if *marker == 0xDA {
                    found.scans += 1;
                }
                if *marker == 0xE1 && found.exif.is_none() {
                    found.exif = segment.strip_prefix(b"Exif\0\0");
                }
                rest = rest.get(1 + length..).unwrap_or_default();
            }
            _ => {}
        }
    }
    found
}
