//! From a picture to an input's pixels.

use fieldmark_images::{Filter, Middle, Picture, Resizing};
use fieldmark_protocol::manifest::{self, Colour, Input, Resize, Rounding};
use fieldmark_tensors::Datatype;

use crate::RecordError;
use crate::numbers::push;
use crate::schema::{PixelRange, Rows};

/// Most pixels that an image is resized to.
const RESIZED_PIXELS_MAX: usize = 64_000_000;

/// Where channels, height and width lie in a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    ChannelsFirst,
    ChannelsLast,
}

/// How pictures become an input.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pixels {
    /// The input's sizes of a record, -1 where the picture's own is kept.
    pub(crate) sizes: Vec<i64>,
    pub(crate) layout: Layout,
    pub(crate) channels: usize,
    /// `None`: the picture's own.
    pub(crate) height: Option<usize>,
    pub(crate) width: Option<usize>,
    pub(crate) resize: Option<Resize>,
    pub(crate) resize_rounding: Rounding,
    pub(crate) crop: Option<(usize, usize)>,
    pub(crate) middle: Middle,
    pub(crate) filter: Filter,
    pub(crate) swapped: bool,
    /// The bytes of each value, by channel in the model's order.
    pub(crate) table: Vec<Vec<u8>>,
    element: usize,
}

impl Pixels {
    /// Of an input; `None` if it is no picture. `range` counts where the manifest says nothing, and `stored` is the
    /// shape that all pictures have, if they do.
    pub(crate) fn new(
        input: &Input,
        datatype: Datatype,
        range: Option<PixelRange>,
        stored: Option<[usize; 3]>,
    ) -> Option<(Self, Rows)> {
        let element = datatype.width()?;
        let (rows, sizes, (layout, channels, height, width)) = arranged(&input.shape, stored)?;
        let described = input.picture.clone().unwrap_or_default();
        let crop = described.crop.map(|[height, width]| (side(width), side(height)));
        let range = range.filter(|_| input.picture.is_none());
        Some((
            Self {
                sizes,
                layout,
                channels,
                height,
                width,
                resize: described.resize,
                resize_rounding: described.resize_rounding,
                crop,
                middle: match described.crop_rounding {
                    Rounding::Down => Middle::Before,
                    Rounding::Nearest => Middle::Even,
                },
                filter: filter(described.filter),
                swapped: described.colour == Colour::Bgr,
                table: (0..channels)
                    .map(|channel| table(&described, channel, datatype, range))
                    .collect(),
                element,
            },
            rows,
        ))
    }

    /// The size of a record made of this picture: height and width.
    pub(crate) fn size_of(&self, picture: &Picture) -> (usize, usize) {
        let (width, height) = self.crop.unwrap_or_else(|| self.resized_to(picture));
        (self.height.unwrap_or(height), self.width.unwrap_or(width))
    }

    /// The bytes of a record made of this picture.
    pub(crate) fn bytes_of(&self, picture: &Picture) -> usize {
        let (height, width) = self.size_of(picture);
        height * width * self.channels * self.element
    }

    /// The sizes of a record made of this picture, as the tensor states them.
    pub(crate) fn shape_of(&self, picture: &Picture) -> Vec<i64> {
        let (height, width) = self.size_of(picture);
        let size = |size: usize| i64::try_from(size).unwrap_or(i64::MAX);
        let mut own = [size(height), size(width)].into_iter();
        let keep = |stated: &i64| {
            if *stated < 0 {
                own.next().unwrap_or(-1)
            } else {
                *stated
            }
        };
        self.sizes.iter().map(keep).collect()
    }

    /// Resizes and crops no more.
    pub(crate) fn keep_size(&mut self) {
        (self.resize, self.crop) = (None, None);
    }

    /// A picture in the channels and the size of the input.
    pub(crate) fn seen(&self, picture: &Picture) -> Picture {
        let picture = if self.channels == 1 {
            picture.grey()
        } else {
            picture.colour()
        };
        let [first, second] = self.steps(&picture);
        second.apply(&first.apply(&picture))
    }

    /// The manifest's resize and crop, and then the resize to the input's size, where that is another.
    fn steps(&self, picture: &Picture) -> [Resizing; 2] {
        let first = Resizing {
            size: self.resized_to(picture),
            crop: self.crop,
            middle: self.middle,
            filter: self.filter,
        };
        let (height, width) = self.size_of(picture);
        [first, Resizing::to(width, height, self.filter)]
    }

    /// The pixels of the largest image that [`Self::seen`] creates, starting with the copy in the input's channels.
    pub(crate) fn pixels(&self, picture: &Picture) -> usize {
        if picture.is_empty() {
            return 0;
        }
        let (own, [first, second]) = ((picture.width, picture.height), self.steps(picture));
        let resized = first.pixels(own).max(second.pixels(first.result()));
        resized.max(picture.width * picture.height)
    }

    /// Rejects an image that is empty or would become too large.
    pub(crate) fn check(&self, picture: &Picture) -> Result<(), RecordError> {
        if picture.is_empty() {
            return Err(RecordError::EmptyImage);
        }
        let sizes = self.steps(picture).map(|step| step.result());
        let is_large = |(width, height): &(usize, usize)| width.saturating_mul(*height) > RESIZED_PIXELS_MAX;
        match sizes.into_iter().find(is_large) {
            None => Ok(()),
            Some(resized) => Err(RecordError::LargeImage {
                size: (picture.width, picture.height),
                resized,
                pixels_max: RESIZED_PIXELS_MAX,
            }),
        }
    }

    /// Appends a picture's elements.
    pub(crate) fn push(&self, out: &mut Vec<u8>, picture: &Picture) {
        let picture = self.seen(picture);
        let value = |channel: usize, byte: &u8| {
            let from = usize::from(*byte) * self.element;
            let table = self.table.get(channel);
            table
                .and_then(|table| table.get(from..from + self.element))
                .unwrap_or_default()
        };
        out.reserve(picture.bytes.len() * self.element);
        let source = |channel: usize| {
            if self.swapped {
                self.channels - 1 - channel
            } else {
                channel
            }
        };
        match self.layout {
            Layout::ChannelsFirst => {
                for channel in 0..self.channels {
                    let plane = picture.bytes.iter().skip(source(channel)).step_by(self.channels);
                    plane.for_each(|byte| out.extend_from_slice(value(channel, byte)));
                }
            }
            Layout::ChannelsLast => {
                for pixel in picture.bytes.chunks_exact(self.channels) {
                    for channel in 0..self.channels {
                        let byte = pixel.get(source(channel)).unwrap_or(&0);
                        out.extend_from_slice(value(channel, byte));
                    }
                }
            }
        }
    }

    /// Width and height that the whole picture is brought to, before anything is cut off.
    fn resized_to(&self, picture: &Picture) -> (usize, usize) {
        match (self.resize, self.crop) {
            (Some(Resize::Exactly([height, width])), _) => (side(width), side(height)),
            (Some(Resize::ShorterSide(shorter)), _) => {
                let shorter = side(shorter);
                let longer = |short, long| longer(shorter, short, long, self.resize_rounding);
                let (width, height) = (picture.width.max(1), picture.height.max(1));
                if width <= height {
                    (shorter, longer(width, height))
                } else {
                    (longer(height, width), shorter)
                }
            }
            (None, Some(_)) => (picture.width, picture.height),
            (None, None) => (
                self.width.unwrap_or(picture.width),
                self.height.unwrap_or(picture.height),
            ),
        }
    }
}

/// The longer side of a picture whose shorter one becomes `shorter`.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "a picture has at most 16,384 pixels a side"
)]
fn longer(shorter: usize, short: usize, long: usize, rounding: Rounding) -> usize {
    match rounding {
        Rounding::Down => shorter * long / short,
        // With the factor first, as its source has it: a half may lie on either side.
        Rounding::Nearest => (long as f64 * (shorter as f64 / short as f64)).round_ties_even() as usize,
    }
}

fn side(side: u32) -> usize {
    usize::try_from(side).unwrap_or(usize::MAX)
}

fn filter(filter: manifest::Filter) -> Filter {
    match filter {
        manifest::Filter::Nearest => Filter::Nearest,
        manifest::Filter::Box => Filter::Box,
        manifest::Filter::Bilinear => Filter::Bilinear,
        manifest::Filter::Hamming => Filter::Hamming,
        manifest::Filter::Bicubic => Filter::Bicubic,
        manifest::Filter::Lanczos => Filter::Lanczos,
    }
}

/// The element of each of the 256 values that a pixel may have in a channel.
fn table(
    picture: &manifest::Picture,
    channel: usize,
    datatype: Datatype,
    range: Option<PixelRange>,
) -> Vec<u8> {
    let is_whole = is_whole(datatype);
    let of = |values: &[f64], other: f64| values.get(channel).or(values.first()).copied().unwrap_or(other);
    let (mean, deviation) = (of(&picture.mean, 0.0), of(&picture.deviation, 1.0));
    let scale = scale(picture, datatype);
    let mut out = Vec::new();
    for byte in 0..=255_u8 {
        let value = match range {
            Some(PixelRange { low, high }) => low + f64::from(byte) / 255.0 * (high - low),
            None => (f64::from(byte) * scale - mean) / deviation,
        };
        let value = if is_whole { value.round() } else { value };
        if !push(&mut out, datatype, value) && !push(&mut out, datatype, 0.0) {
            out.resize(out.len() + datatype.width().unwrap_or(1), 0);
        }
    }
    out
}

/// What each value of a pixel is multiplied by.
pub(crate) fn scale(picture: &manifest::Picture, datatype: Datatype) -> f64 {
    let usual = if is_whole(datatype) { 1.0 } else { 1.0 / 255.0 };
    picture.scale.unwrap_or(usual)
}

fn is_whole(datatype: Datatype) -> bool {
    !matches!(
        datatype,
        Datatype::Fp16 | Datatype::Bf16 | Datatype::Fp32 | Datatype::Fp64
    )
}

type Arranged = (Layout, usize, Option<usize>, Option<usize>);

/// What counts records in a shape, the sizes of a record, and where channels, height and width are in them.
fn arranged(shape: &[i64], stored: Option<[usize; 3]>) -> Option<(Rows, Vec<i64>, Arranged)> {
    if let (4, Some((first, record))) = (shape.len(), shape.split_first()) {
        return Some((Rows::of(*first)?, record.to_vec(), planes(record)?));
    }
    // Height, width and channels without a size for records; the channels may stand first.
    if let Some(found) =
        planes(shape).filter(|_| shape.first() > Some(&0) || matches!(shape, [.., -1, 1 | 3]))
    {
        return Some((Rows::One, shape.to_vec(), found));
    }
    let (first, record) = shape.split_first()?;
    let found = match *record {
        // Grey pictures without a size for their channel.
        [height, width] => (Layout::ChannelsFirst, 1, known(height), known(width)),
        [pixels] => flat(pixels, stored)?,
        [] => return Some((Rows::One, shape.to_vec(), flat(*first, stored)?)),
        _ => return None,
    };
    Some((Rows::of(*first)?, record.to_vec(), found))
}

fn known(size: i64) -> Option<usize> {
    usize::try_from(size).ok()
}

fn planes(record: &[i64]) -> Option<Arranged> {
    let channels = |size: i64| known(size).filter(|size| [1, 3].contains(size));
    match *record {
        [c, height, width] if channels(c).is_some() => {
            Some((Layout::ChannelsFirst, channels(c)?, known(height), known(width)))
        }
        [height, width, c] => Some((Layout::ChannelsLast, channels(c)?, known(height), known(width))),
        _ => None,
    }
}

/// A row of numbers: plane after plane of pictures that all have as many, else a grey square.
fn flat(pixels: i64, stored: Option<[usize; 3]>) -> Option<Arranged> {
    let pixels = known(pixels).filter(|pixels| *pixels > 0)?;
    if let Some([width, height, channels]) =
        stored.filter(|stored| stored.iter().product::<usize>() == pixels)
    {
        return Some((Layout::ChannelsFirst, channels, Some(height), Some(width)));
    }
    let root = pixels.isqrt();
    (root * root == pixels).then_some((Layout::ChannelsFirst, 1, Some(root), Some(root)))
}
