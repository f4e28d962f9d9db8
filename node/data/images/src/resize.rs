//! Resizing as Pillow's `Image.resize` does it on 8-bit pixels: along rows and along columns, one after the other, each
//! time with weights in 2^22nd and a result of 8 bits.
#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "positions in a picture, which has at most 16,384 pixels a side, and the roundings that are followed"
)]

use std::f64::consts::PI;

use crate::Picture;

/// Bits behind the point of a weight.
const WEIGHT_BITS: u32 = 22;

/// How a pixel is made of others; names are Pillow's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Filter {
    /// The nearest one.
    Nearest,
    /// The mean of those below it.
    Box,
    /// By distance, falling to nothing at the next pixel.
    #[default]
    Bilinear,
    /// Sharper than bilinear, at the same cost.
    Hamming,
    /// Cubic, over two pixels to each side.
    Bicubic,
    /// Windowed sine, over three pixels to each side.
    Lanczos,
}

impl Filter {
    /// How far it reaches, in pixels of the smaller of both pictures.
    fn support(self) -> f64 {
        match self {
            Self::Nearest | Self::Box => 0.5,
            Self::Bilinear | Self::Hamming => 1.0,
            Self::Bicubic => 2.0,
            Self::Lanczos => 3.0,
        }
    }

    fn weight(self, distance: f64) -> f64 {
        let x = distance.abs();
        match self {
            Self::Nearest | Self::Box => f64::from(distance > -0.5 && distance <= 0.5),
            Self::Bilinear if x < 1.0 => 1.0 - x,
            Self::Hamming if x == 0.0 => 1.0,
            Self::Hamming if x < 1.0 => (x * PI).sin() / (x * PI) * (0.54 + 0.46 * (x * PI).cos()),
            Self::Bicubic if x < 1.0 => (1.5 * x - 2.5) * x * x + 1.0,
            Self::Bicubic if x < 2.0 => (((x - 5.0) * x + 8.0) * x - 4.0) * -0.5,
            Self::Lanczos if (-3.0..3.0).contains(&distance) => sinc(distance) * sinc(distance / 3.0),
            _ => 0.0,
        }
    }
}

fn sinc(x: f64) -> f64 {
    if x == 0.0 { 1.0 } else { (x * PI).sin() / (x * PI) }
}

/// The pixels that one new pixel is made of: the first, and a weight for each.
struct Window {
    first: usize,
    weights: Vec<i32>,
}

fn windows(from: usize, to: usize, filter: Filter) -> Vec<Window> {
    let scale = from as f64 / to as f64;
    let stretch = scale.max(1.0);
    let support = filter.support() * stretch;
    let window = |at: usize| {
        let centre = (at as f64 + 0.5) * scale;
        let first = (centre - support + 0.5).max(0.0) as usize;
        let last = ((centre + support + 0.5) as usize).min(from);
        let weight = |pixel| filter.weight((pixel as f64 - centre + 0.5) / stretch);
        let weights: Vec<f64> = (first..last).map(weight).collect();
        let sum: f64 = weights.iter().sum();
        let fixed = |weight: &f64| {
            let weight = if sum == 0.0 { *weight } else { weight / sum };
            let scaled = weight * f64::from(1 << WEIGHT_BITS);
            (if weight < 0.0 { scaled - 0.5 } else { scaled + 0.5 }) as i32
        };
        Window {
            first,
            weights: weights.iter().map(fixed).collect(),
        }
    };
    (0..to).map(window).collect()
}

/// A channel of a new pixel, from its weighted sum.
fn rounded(sum: i32) -> u8 {
    (sum >> WEIGHT_BITS).clamp(0, 255) as u8
}

/// What a weighted sum begins with, so that it is rounded.
const HALF: i32 = 1 << (WEIGHT_BITS - 1);

fn add<'p>(sums: impl IntoIterator<Item = &'p mut i32>, bytes: &[u8], weight: i32) {
    for (sum, byte) in sums.into_iter().zip(bytes) {
        *sum = sum.wrapping_add(i32::from(*byte).wrapping_mul(weight));
    }
}

/// Rows of `width` pixels with other pixels in the place of theirs.
fn along_rows<const CHANNELS: usize>(bytes: &[u8], width: usize, windows: &[Window]) -> Vec<u8> {
    let (pixels, _) = bytes.as_chunks::<CHANNELS>();
    let mut made = Vec::with_capacity(pixels.len() / width * windows.len() * CHANNELS);
    for row in pixels.chunks_exact(width) {
        for window in windows {
            let mut sums = [HALF; CHANNELS];
            let seen = row.get(window.first..).unwrap_or_default();
            for (pixel, weight) in seen.iter().zip(&window.weights) {
                add(&mut sums, pixel, *weight);
            }
            made.extend(sums.map(rounded));
        }
    }
    made
}

impl Picture {
    /// The picture in another size, at least 1 × 1.
    #[must_use]
    pub fn resized(&self, width: usize, height: usize, filter: Filter) -> Self {
        let (width, height) = (width.max(1), height.max(1));
        if (width, height) == (self.width, self.height) || self.bytes.is_empty() {
            return self.clone();
        }
        if filter == Filter::Nearest {
            return self.nearest(width, height);
        }
        // The order decides about the last bit. Versions of Pillow before 13 always begin along rows.
        let lost = self.height.saturating_sub(height);
        if lost > 0 && lost + 2 * width > 2 * self.width {
            self.high(height, filter).wide(width, filter)
        } else {
            self.wide(width, filter).high(height, filter)
        }
    }

    /// In another width.
    fn wide(&self, width: usize, filter: Filter) -> Self {
        if width == self.width {
            return self.clone();
        }
        let windows = windows(self.width, width, filter);
        let bytes = match self.channels {
            1 => along_rows::<1>(&self.bytes, self.width, &windows),
            _ => along_rows::<3>(&self.bytes, self.width, &windows),
        };
        Self {
            width,
            bytes,
            ..*self
        }
    }

    /// In another height.
    fn high(&self, height: usize, filter: Filter) -> Self {
        if height == self.height {
            return self.clone();
        }
        let row = self.width * self.channels;
        let mut bytes = Vec::with_capacity(row * height);
        let mut sums = vec![0_i32; row];
        for window in windows(self.height, height, filter) {
            sums.fill(HALF);
            let rows = self.bytes.chunks_exact(row).skip(window.first);
            for (source, weight) in rows.zip(&window.weights) {
                add(&mut sums, source, *weight);
            }
            bytes.extend(sums.iter().copied().map(rounded));
        }
        Self {
            height,
            bytes,
            ..*self
        }
    }

    fn nearest(&self, width: usize, height: usize) -> Self {
        let places = |from: usize, to: usize| -> Vec<usize> {
            let scale = from as f64 / to as f64;
            // Added up, as Pillow does: a product would round in another way.
            let centres = std::iter::successors(Some(scale * 0.5), |centre| Some(centre + scale));
            centres
                .take(to)
                .map(|centre| (centre as usize).min(from - 1))
                .collect()
        };
        let (columns, rows) = (places(self.width, width), places(self.height, height));
        let mut bytes = Vec::with_capacity(width * height * self.channels);
        for row in rows {
            for column in &columns {
                let from = (row * self.width + column) * self.channels;
                bytes.extend_from_slice(self.bytes.get(from..from + self.channels).unwrap_or_default());
            }
        }
        Self {
            width,
            height,
            bytes,
            ..*self
        }
    }
}
