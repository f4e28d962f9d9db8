//! From a file's bytes to pixels. The file is a stranger's: sizes are looked at before anything is decoded.

use std::io::Cursor;

use image::codecs::{png::PngDecoder, webp::WebPDecoder};
use image::metadata::Orientation;
use image::{ColorType, DynamicImage, ImageDecoder as _, ImageFormat, ImageReader, Limits, RgbaImage};

use crate::error::{DECODED_BYTES_MAX, PictureError, fits};
use crate::{Picture, jpeg};

/// A picture, and what was done to get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    pub picture: Picture,
    /// Whether it was stored on its side, upside down or mirrored, with a tag that says so.
    pub turned: bool,
    /// Whether it had more than 8 bits a channel.
    pub reduced: bool,
    /// Whether parts of it were transparent: white is behind them, as on most screens.
    pub transparent: bool,
    /// Whether it moves, and this is its first frame.
    pub moving: bool,
}

/// The picture that a file holds, upright.
///
/// # Errors
/// [`PictureError`].
pub fn decode(bytes: &[u8]) -> Result<Decoded, PictureError> {
    let (mut image, orientation) = match image::guess_format(bytes) {
        Ok(ImageFormat::Jpeg) => jpeg::decode(bytes)?,
        Ok(format @ (ImageFormat::Png | ImageFormat::Bmp | ImageFormat::WebP)) => exact(bytes, format)?,
        _ => return Err(PictureError::Format),
    };
    image.apply_orientation(orientation);
    let colour = image.color();
    let transparent = colour.has_alpha() && image.to_rgba8().pixels().any(|pixel| pixel.0[3] < u8::MAX);
    if transparent {
        image = on_white(image);
    }
    Ok(Decoded {
        picture: picture(image),
        transparent,
        moving: moves(bytes),
        turned: orientation != Orientation::NoTransforms,
        reduced: !matches!(
            colour,
            ColorType::L8 | ColorType::La8 | ColorType::Rgb8 | ColorType::Rgba8
        ),
    })
}

/// Every format but JPEG: decoders agree on its pixels.
fn exact(bytes: &[u8], format: ImageFormat) -> Result<(DynamicImage, Orientation), PictureError> {
    let mut reader = ImageReader::with_format(Cursor::new(bytes), format);
    let mut limits = Limits::default();
    limits.max_alloc = Some(2 * DECODED_BYTES_MAX);
    reader.limits(limits);
    let mut decoder = reader.into_decoder()?;
    let (width, height) = decoder.dimensions();
    fits(width, height)?;
    // A tag that cannot be read says nothing.
    let orientation = decoder.orientation().unwrap_or(Orientation::NoTransforms);
    Ok((DynamicImage::from_decoder(decoder)?, orientation))
}

/// Whether a file has several frames.
fn moves(bytes: &[u8]) -> bool {
    match image::guess_format(bytes) {
        Ok(ImageFormat::WebP) => WebPDecoder::new(Cursor::new(bytes)).is_ok_and(|file| file.has_animation()),
        Ok(ImageFormat::Png) => {
            PngDecoder::new(Cursor::new(bytes)).is_ok_and(|file| file.is_apng().unwrap_or(false))
        }
        _ => false,
    }
}

/// The picture as it looks before white, in colour if it had any.
fn on_white(image: DynamicImage) -> DynamicImage {
    let has_colour = image.color().has_color();
    let mut seen: RgbaImage = image.into_rgba8();
    for pixel in seen.pixels_mut() {
        let [red, green, blue, alpha] = pixel.0;
        let over = |colour: u8| {
            let sum = u32::from(colour) * u32::from(alpha) + 255 * (255 - u32::from(alpha));
            u8::try_from((sum + 127) / 255).unwrap_or(u8::MAX)
        };
        pixel.0 = [over(red), over(green), over(blue), u8::MAX];
    }
    let seen = DynamicImage::ImageRgba8(seen);
    if has_colour {
        seen
    } else {
        seen.into_luma8().into()
    }
}

fn picture(image: DynamicImage) -> Picture {
    let side = |side: u32| usize::try_from(side).unwrap_or(usize::MAX);
    let (width, height) = (side(image.width()), side(image.height()));
    let (channels, bytes) = if image.color().has_color() {
        (3, image.into_rgb8().into_raw())
    } else {
        (1, image.into_luma8().into_raw())
    };
    Picture {
        width,
        height,
        channels,
        bytes,
    }
}

#[cfg(test)]
mod tests {
    use image::{ImageEncoder as _, codecs::png::PngEncoder};

    use super::*;

    fn png(colour: image::ExtendedColorType, bytes: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        let encoder = PngEncoder::new(&mut file);
        encoder.write_image(bytes, 2, 1, colour).unwrap();
        file
    }

    #[test]
    fn pixels_are_those_of_the_file() {
        let colour = decode(&png(
            image::ExtendedColorType::Rgba8,
            &[1, 2, 3, 255, 4, 5, 6, 255],
        ))
        .unwrap();
        assert_eq!(
            (colour.picture.channels, colour.picture.bytes, colour.transparent),
            (3, vec![1, 2, 3, 4, 5, 6], false)
        );
        let deep = decode(&png(image::ExtendedColorType::L16, &[255, 255, 0, 128])).unwrap();
        assert!(deep.reduced && !deep.turned);
        assert_eq!((deep.picture.channels, deep.picture.bytes[0]), (1, 255));
    }

    #[test]
    fn what_lies_below_transparent_parts_is_not_seen() {
        let logo = decode(&png(
            image::ExtendedColorType::Rgba8,
            &[0, 0, 0, 0, 100, 0, 0, 51],
        ))
        .unwrap();
        assert_eq!(logo.picture.bytes, [255, 255, 255, 224, 204, 204]);
        let grey = decode(&png(image::ExtendedColorType::La8, &[0, 0, 7, 255])).unwrap();
        assert_eq!((grey.picture.channels, grey.picture.bytes), (1, vec![255, 7]));
        assert!(logo.transparent && grey.transparent && !logo.moving);
    }

    #[test]
    fn what_is_no_picture_is_refused() {
        assert!(matches!(decode(b"GIF89a"), Err(PictureError::Format)));
        let whole = png(image::ExtendedColorType::L8, &[1, 2]);
        assert!(matches!(decode(&whole[..40]), Err(PictureError::Damaged(_))));
        assert!(decode(b"").is_err());
    }

    #[test]
    fn a_jpeg_that_ends_early_is_no_picture() {
        let line = include_str!("../tests/pillow.txt")
            .lines()
            .rfind(|line| line.contains(" ffd8"));
        let file = hex::decode(line.unwrap().rsplit(' ').next().unwrap()).unwrap();
        assert!(decode(&file).is_ok());
        for kept in 3..file.len() {
            let error = decode(&file[..kept]).unwrap_err();
            assert!(matches!(error, PictureError::Damaged(_)), "{kept}: {error}");
        }
        // Markers as they are, of a file whose tables are gone.
        let mut bare = file.clone();
        bare[20..file.len() - 2].fill(1);
        assert!(matches!(decode(&bare), Err(PictureError::Damaged(_))));
    }
}
