//! What the records of a dataset are made of, as far as a model reads them.

use std::ops::Range;

use fieldmark_node_data::{Picture, View};
use fieldmark_prediction::Signature;

use crate::{Input, number};

/// Words that the cells of a column have on average, from which on they are texts and no categories.
const PROSE_WORDS: usize = 3;
/// The same in characters, for scripts without spaces.
const PROSE_CHARACTERS: usize = 24;
/// Least side of what is taken for a picture by its names alone.
const SIDE_MIN: usize = 4;

/// What records are divided into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Form {
    /// Columns; an absent one takes its value from another record.
    Columns(Vec<Column>),
    /// Numbers that are a picture; an absent region takes its pixels from another record.
    Pixels(Shape),
    /// The words of these columns; an absent one is left out.
    Texts(Vec<Column>),
    /// Regions; an absent one has the picture's mean colour.
    Picture,
}

/// A column that a model reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub place: Place,
}

/// Where an input has the value of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// Among the numbers of its view.
    Number(usize),
    /// Among its words.
    Word(String),
    /// Its view is the text.
    Text,
}

/// How numbers make a picture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    pub width: usize,
    pub height: usize,
    pub channels: usize,
    /// Whether the channels of a pixel stand together, and not plane after plane.
    pub is_interleaved: bool,
}

impl Form {
    /// Texts where all columns hold words and one is prose in these records; else a table.
    #[must_use]
    pub fn of_columns<'i>(columns: Vec<Column>, inputs: impl Iterator<Item = &'i Input> + Clone) -> Self {
        let is_prose = |column: &Column| {
            let texts = || inputs.clone().filter_map(|input| column.place.text(input));
            let mean = |size: fn(&str) -> usize| texts().map(size).sum::<usize>() / texts().count().max(1);
            mean(|text| text.split_whitespace().count()) >= PROSE_WORDS
                || mean(|text| text.chars().count()) >= PROSE_CHARACTERS
        };
        let are_words = columns
            .iter()
            .all(|column| !matches!(column.place, Place::Number(_)));
        let has_text = columns.iter().any(|column| column.place == Place::Text);
        if are_words && (columns.len() == 1 || has_text || columns.iter().any(is_prose)) {
            Self::Texts(columns)
        } else {
            Self::Columns(columns)
        }
    }
}

impl Place {
    pub(crate) fn text<'i>(&self, input: &'i Input) -> Option<&'i str> {
        match self {
            Self::Number(_) => None,
            Self::Word(name) => input.words.get(name).map(String::as_str),
            Self::Text => input.view.text(),
        }
    }

    pub(crate) fn number(&self, input: &Input) -> Option<f64> {
        match self {
            Self::Number(at) => input.view.numbers()?.get(*at).copied(),
            _ => None,
        }
    }

    pub(crate) fn describe(&self, input: &Input) -> String {
        let text = || self.text(input).unwrap_or_default().to_owned();
        self.number(input).map_or_else(text, number)
    }

    pub(crate) fn differs(&self, one: &Input, other: &Input) -> bool {
        let bits = |input| self.number(input).map(f64::to_bits);
        bits(one) != bits(other) || self.text(one) != self.text(other)
    }

    pub(crate) fn write(&self, into: &mut Input, text: String) {
        match self {
            Self::Number(_) => {}
            Self::Word(name) => drop(into.words.insert(name.clone(), text)),
            Self::Text => into.view = View::Text(text),
        }
    }

    pub(crate) fn copy(&self, from: &Input, into: &mut Input) {
        match (self, &mut into.view, self.text(from)) {
            (Self::Number(at), View::Numbers(numbers), _) => {
                if let Some((place, number)) = numbers.get_mut(*at).zip(self.number(from)) {
                    *place = number;
                }
            }
            (Self::Word(name), _, None) => drop(into.words.remove(name)),
            (_, _, text) => self.write(into, text.unwrap_or_default().to_owned()),
        }
    }
}

impl Shape {
    /// The picture that these columns of numbers are, where the model's input or their names tell of one.
    #[must_use]
    pub fn told_by(signature: &Signature, columns: &[String]) -> Option<Self> {
        let [input] = signature.inputs.as_slice() else {
            return None;
        };
        let sizes = input.shape.iter().rev().take(3).rev();
        let sizes: Vec<usize> = sizes.map(|size| usize::try_from(*size).unwrap_or(0)).collect();
        let says = |name: &String| {
            let name = name.to_lowercase();
            ["image", "pixel", "picture", "img"]
                .iter()
                .any(|word| name.contains(word))
        };
        let is_named = input.picture.is_some() || says(&input.name) || columns.iter().all(says);
        let side = columns.len().isqrt();
        let (width, height, channels, is_interleaved) = match *sizes.as_slice() {
            [channels @ (1 | 3), height, width] if input.shape.len() == 4 => (width, height, channels, false),
            [height, width, channels @ (1 | 3)] if input.shape.len() == 4 => (width, height, channels, true),
            [_, height, width] if is_named => (width, height, 1, false),
            _ if is_named => (side, side, 1, false),
            _ => return None,
        };
        let shape = Self {
            width,
            height,
            channels,
            is_interleaved,
        };
        (shape.numbers() == Some(columns.len()) && width.min(height) >= SIDE_MIN).then_some(shape)
    }

    /// How many numbers it has.
    #[must_use]
    pub fn numbers(&self) -> Option<usize> {
        self.width.checked_mul(self.height)?.checked_mul(self.channels)
    }

    pub(crate) fn of(picture: &Picture) -> Self {
        Self {
            width: picture.width,
            height: picture.height,
            channels: picture.channels,
            is_interleaved: true,
        }
    }

    /// Regions across and down, where a side is to have so many.
    pub(crate) fn grid(&self, side: usize) -> (usize, usize) {
        (side.min(self.width).max(1), side.min(self.height).max(1))
    }

    /// Where the numbers of each region are, row by row.
    pub(crate) fn regions(&self, side: usize) -> Vec<Vec<Range<usize>>> {
        let (across, down) = self.grid(side);
        let (planes, step) = if self.is_interleaved {
            (1, self.channels)
        } else {
            (self.channels, 1)
        };
        let region = |at: usize| {
            let part = |at: usize, of: usize, all: usize| at * all / of..(at + 1) * all / of;
            let (xs, ys) = (
                part(at % across, across, self.width),
                part(at / across, down, self.height),
            );
            let rows =
                (0..planes).flat_map(|plane| ys.clone().map(move |y| (plane * self.height + y) * self.width));
            rows.map(|row| (row + xs.start) * step..(row + xs.end) * step)
                .collect()
        };
        (0..across * down).map(region).collect()
    }

    /// Numbers as people see them: the least is black and the greatest white.
    pub(crate) fn picture(&self, numbers: &[f64]) -> Picture {
        let finite = || numbers.iter().copied().filter(|number| number.is_finite());
        let (low, high) = (
            finite().fold(f64::MAX, f64::min),
            finite().fold(f64::MIN, f64::max),
        );
        let channels = if self.channels == 3 { 3 } else { 1 };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "0 to 255, and 0 for no number"
        )]
        let byte = |at: usize| {
            let (pixel, channel) = (at / channels, at % channels);
            let at = match self.is_interleaved {
                true => pixel * self.channels + channel,
                false => channel * self.width * self.height + pixel,
            };
            numbers
                .get(at)
                .map_or(0, |number| (255.0 * (number - low) / (high - low)).round() as u8)
        };
        Picture {
            width: self.width,
            height: self.height,
            channels,
            bytes: (0..self.width * self.height * channels).map(byte).collect(),
        }
    }
}
