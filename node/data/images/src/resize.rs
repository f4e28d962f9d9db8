//! Resizing as Pillow's `Image.resize` does it on 8-bit pixels: along rows and along columns, one after the other, each
//! time with weights in 2^22nd and a result of 8 bits.
//!
//! Only the pixels that a crop keeps are computed, so time and memory are linear in the pixels of input and output.
#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "positions in a picture, which has at most 16,384 pixels a side, and the roundings that are followed"
)]

use std::f64::consts::PI;
use std::ops::Range;

use crate::{Middle, Picture};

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

/// One side of an image that is resized from `from` to `to` pixels, of which `kept` are computed.
struct Axis {
    from: usize,
    to: usize,
    kept: Range<usize>,
    filter: Filter,
}

impl Axis {
    /// The side of which a crop to `crop` pixels is kept.
    fn new(from: usize, to: usize, crop: usize, middle: Middle, filter: Filter) -> Self {
        let (first, _) = middle.of(to, crop);
        Self {
            from,
            to,
            kept: first..first + crop.min(to),
            filter,
        }
    }

    fn scale(&self) -> f64 {
        self.from as f64 / self.to as f64
    }

    fn centre(&self, at: usize) -> f64 {
        (at as f64 + 0.5) * self.scale()
    }

    /// The source pixels that the new pixel `at` depends on.
    fn reach(&self, at: usize) -> Range<usize> {
        if self.from == self.to {
            return at..at + 1;
        }
        let (centre, support) = (self.centre(at), self.filter.support() * self.scale().max(1.0));
        (centre - support + 0.5).max(0.0) as usize..((centre + support + 0.5) as usize).min(self.from)
    }

    /// The source pixels that any kept pixel depends on.
    fn needed(&self) -> Range<usize> {
        self.reach(self.kept.start).start..self.reach(self.kept.end.saturating_sub(1)).end
    }

    /// The window of each kept pixel, with positions counted from the start of [`Self::needed`].
    fn windows(&self) -> impl Iterator<Item = Window> {
        let (stretch, origin) = (self.scale().max(1.0), self.needed().start);
        self.kept.clone().map(move |at| {
            let (centre, reach) = (self.centre(at), self.reach(at));
            let weight = |pixel| self.filter.weight((pixel as f64 - centre + 0.5) / stretch);
            let weights: Vec<f64> = reach.clone().map(weight).collect();
            let sum: f64 = weights.iter().sum();
            let fixed = |weight: &f64| {
                let weight = if sum == 0.0 { *weight } else { weight / sum };
                let scaled = weight * f64::from(1 << WEIGHT_BITS);
                (if weight < 0.0 { scaled - 0.5 } else { scaled + 0.5 }) as i32
            };
            Window {
                first: reach.start - origin,
                weights: weights.iter().map(fixed).collect(),
            }
        })
    }

    /// The nearest source pixel of each kept pixel.
    fn nearest(&self) -> Vec<usize> {
        let scale = self.scale();
        // Added up, as Pillow does: a product would round in another way.
        let first = added(scale * 0.5, scale, self.kept.start as u64);
        std::iter::successors(Some(first), |centre| Some(centre + scale))
            .take(self.kept.len())
            .map(|centre| (centre as usize).min(self.from - 1))
            .collect()
    }
}

/// `sum` after `step` was added `times` times, with the rounding of every addition, in logarithmic time. Both are positive.
fn added(mut sum: f64, step: f64, mut times: u64) -> f64 {
    const FRACTION: u64 = (1 << (f64::MANTISSA_DIGITS - 1)) - 1;
    while times > 0 {
        // The largest number with the same exponent.
        let last = sum.to_bits() | FRACTION;
        sum += step;
        times -= 1;
        // After one addition with this exponent has rounded ties to even, each further one adds the same number of units.
        let (bits, next) = (sum.to_bits(), (sum + step).to_bits());
        if next <= last {
            let skipped = (last - bits).checked_div(next - bits).unwrap_or(times).min(times);
            sum = f64::from_bits(bits + skipped * (next - bits));
            times -= skipped;
        }
    }
    sum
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

/// The bytes of the needed columns of one row.
type Row<'p> = &'p [u8];

/// Resizes each row along `axis`.
fn along_rows<const CHANNELS: usize>(rows: &[Row<'_>], axis: &Axis) -> Vec<u8> {
    if axis.from == axis.to {
        return rows.concat();
    }
    let windows: Vec<Window> = axis.windows().collect();
    let mut made = Vec::with_capacity(rows.len() * windows.len() * CHANNELS);
    for row in rows {
        let (row, _) = row.as_chunks::<CHANNELS>();
        for window in &windows {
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

/// Resizes each column along `axis`.
fn along_columns(rows: &[Row<'_>], axis: &Axis) -> Vec<u8> {
    if axis.from == axis.to {
        return rows.concat();
    }
    let mut sums = vec![0_i32; rows.first().map_or(0, |row| row.len())];
    let mut made = Vec::with_capacity(sums.len() * axis.kept.len());
    for window in axis.windows() {
        sums.fill(HALF);
        for (row, weight) in rows.iter().skip(window.first).zip(&window.weights) {
            add(&mut sums, row, *weight);
        }
        made.extend(sums.iter().copied().map(rounded));
    }
    made
}

/// A resize followed by a centre crop. Sizes are width and height.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resizing {
    /// The size of the whole resized image, at least 1 × 1.
    pub size: (usize, usize),
    /// The size of the result; `None` keeps the whole image.
    pub crop: Option<(usize, usize)>,
    pub middle: Middle,
    pub filter: Filter,
}

impl Resizing {
    /// A resize without a crop.
    #[must_use]
    pub fn to(width: usize, height: usize, filter: Filter) -> Self {
        Self {
            size: (width, height),
            crop: None,
            middle: Middle::default(),
            filter,
        }
    }

    /// The size of the result.
    #[must_use]
    pub fn result(&self) -> (usize, usize) {
        self.crop.unwrap_or((self.size.0.max(1), self.size.1.max(1)))
    }

    /// The pixels of the largest image that [`Self::apply`] creates for an image of this size.
    #[must_use]
    pub fn pixels(&self, (width, height): (usize, usize)) -> usize {
        let (across, down) = self.axes(width, height);
        let between = match self.filter {
            Filter::Nearest => 0,
            _ if starts_with_columns(&across, &down) => across.needed().len().saturating_mul(down.kept.len()),
            _ => across.kept.len().saturating_mul(down.needed().len()),
        };
        let (width, height) = self.result();
        between.max(width.saturating_mul(height))
    }

    /// The same bytes as resizing the whole image and cropping it afterwards.
    #[must_use]
    pub fn apply(&self, picture: &Picture) -> Picture {
        let (width, height) = self.result();
        if picture.is_empty() || width == 0 || height == 0 {
            return picture.cropped(width, height, self.middle);
        }
        let (across, down) = self.axes(picture.width, picture.height);
        let is_resized = across.from != across.to || down.from != down.to;
        let kept = Picture {
            width: across.kept.len(),
            height: down.kept.len(),
            channels: picture.channels,
            bytes: if self.filter == Filter::Nearest && is_resized {
                nearest(picture, &across, &down)
            } else {
                filtered(picture, &across, &down)
            },
        };
        if (kept.width, kept.height) == (width, height) {
            kept
        } else {
            kept.cropped(width, height, self.middle)
        }
    }

    fn axes(&self, width: usize, height: usize) -> (Axis, Axis) {
        let crop = self.result();
        (
            Axis::new(width, self.size.0.max(1), crop.0, self.middle, self.filter),
            Axis::new(height, self.size.1.max(1), crop.1, self.middle, self.filter),
        )
    }
}

/// The order decides about the last bit. Versions of Pillow before 13 always begin along rows.
fn starts_with_columns(across: &Axis, down: &Axis) -> bool {
    let lost = down.from.saturating_sub(down.to);
    lost > 0 && lost + 2 * across.to > 2 * across.from
}

fn filtered(picture: &Picture, across: &Axis, down: &Axis) -> Vec<u8> {
    let (channels, columns, needed) = (picture.channels, across.needed(), down.needed());
    let rows = picture.bytes.chunks_exact((picture.width * channels).max(1));
    let rows: Vec<Row<'_>> = rows
        .skip(needed.start)
        .take(needed.len())
        .filter_map(|row| row.get(columns.start * channels..columns.end * channels))
        .collect();
    let along_rows = if channels == 1 {
        along_rows::<1>
    } else {
        along_rows::<3>
    };
    if starts_with_columns(across, down) {
        let between = along_columns(&rows, down);
        let rows: Vec<Row<'_>> = between.chunks_exact((columns.len() * channels).max(1)).collect();
        along_rows(&rows, across)
    } else {
        let between = along_rows(&rows, across);
        if down.from == down.to {
            return between;
        }
        let rows: Vec<Row<'_>> = between
            .chunks_exact((across.kept.len() * channels).max(1))
            .collect();
        along_columns(&rows, down)
    }
}

fn nearest(picture: &Picture, across: &Axis, down: &Axis) -> Vec<u8> {
    let (columns, rows) = (across.nearest(), down.nearest());
    let mut bytes = Vec::with_capacity(columns.len() * rows.len() * picture.channels);
    for row in rows {
        for column in &columns {
            let from = (row * picture.width + column) * picture.channels;
            bytes.extend_from_slice(
                picture
                    .bytes
                    .get(from..from + picture.channels)
                    .unwrap_or_default(),
            );
        }
    }
    bytes
}

impl Picture {
    /// The picture in another size, at least 1 × 1.
    #[must_use]
    pub fn resized(&self, width: usize, height: usize, filter: Filter) -> Self {
        if self.is_empty() {
            return self.clone();
        }
        Resizing::to(width, height, filter).apply(self)
    }
}

#[cfg(test)]
mod tests;
