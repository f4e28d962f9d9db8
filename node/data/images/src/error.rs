//! Why a file is no picture, and how large one may be.

use image::ImageError;

/// Longest side of a picture as stored, in pixels.
pub const SIDE_MAX: u32 = 16_384;
/// Most memory that the pixels take.
pub(crate) const DECODED_BYTES_MAX: u64 = 256 << 20;

/// A file that is no picture, or too large a one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PictureError {
    /// Another format.
    #[error("not a PNG, JPEG, BMP or WebP image")]
    Format,
    /// More pixels than are decoded.
    #[error("the image declares {width} × {height} pixels, which exceeds the decoding limit")]
    TooLarge {
        /// Pixels in a row.
        width: u32,
        /// Rows.
        height: u32,
    },
    #[error("cannot decode the image ({0})")]
    Damaged(String),
}

impl From<ImageError> for PictureError {
    fn from(error: ImageError) -> Self {
        Self::Damaged(error.to_string())
    }
}

/// Whether a picture of this size is decoded.
pub(crate) fn fits(width: u32, height: u32) -> Result<(), PictureError> {
    let too_large = u64::from(width) * u64::from(height) * 4 > DECODED_BYTES_MAX;
    if width > SIDE_MAX || height > SIDE_MAX || too_large {
        return Err(PictureError::TooLarge { width, height });
    }
    Ok(())
}
