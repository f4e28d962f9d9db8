//! The parts of one record, and the record without some of them.

use std::ops::Range;

use fieldmark_node_data::{Picture, View};
use unicode_segmentation::UnicodeSegmentation as _;

use crate::{Column, Form, Input, Map, Part, PartKind, Place, Setting, Shape};

/// Most regions along a side, where nobody says how many.
const SIDE_MAX: usize = 14;
/// Pairs of orders that the questions should pay for, when words are joined to phrases.
const PAIRS_OF_WORDS: usize = 4;
/// The same when a picture is divided: larger regions lose less than longer phrases do.
const PAIRS_OF_REGIONS: usize = 8;

/// A record, divided.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) kind: PartKind,
    /// One for each part, with its name and nothing measured.
    pub(crate) named: Vec<Part>,
    pub(crate) map: Option<Map>,
    cut: Cut,
}

#[derive(Debug)]
enum Cut {
    /// The places of each part.
    Places(Vec<Vec<Place>>),
    /// The columns with texts, and the one of each part.
    Words(Vec<Place>, Vec<usize>),
    /// The bytes of each region.
    Regions(Vec<Vec<Range<usize>>>),
}

impl Parts {
    /// As finely as so many questions allow.
    pub(crate) fn new(setting: &Setting, own: &Input, questions: usize) -> Self {
        let most = |pairs: usize| questions.saturating_sub(2) / (2 * pairs) + 1;
        let side = (setting.regions).unwrap_or_else(|| most(PAIRS_OF_REGIONS).isqrt().clamp(2, SIDE_MAX));
        match (&setting.form, &own.view) {
            (Form::Columns(columns), _) => Self::of_columns(columns, own),
            (Form::Texts(columns), _) => Self::of_words(columns, own, most(PAIRS_OF_WORDS).max(2)),
            (Form::Pixels(shape), View::Numbers(numbers)) => Self::of_regions(
                shape.picture(numbers),
                shape.grid(side),
                Cut::Places(pixels(shape, side)),
            ),
            (Form::Picture, View::Picture(picture)) => {
                let shape = Shape::of(picture);
                Self::of_regions(
                    picture.clone(),
                    shape.grid(side),
                    Cut::Regions(shape.regions(side)),
                )
            }
            _ => Self::of_columns(&[], own),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.named.len()
    }

    /// The record without any part, where that needs no other record; with what it is.
    pub(crate) fn blank(&self, own: &Input) -> Option<(Input, &'static str)> {
        let mut blank = own.clone();
        match (&self.cut, &mut blank.view) {
            (Cut::Words(places, _), _) => {
                places
                    .iter()
                    .for_each(|place| place.write(&mut blank, String::new()));
                Some((blank, "an empty text"))
            }
            (Cut::Regions(_), View::Picture(picture)) => {
                picture.bytes = mean_colour(picture).repeat(picture.width * picture.height);
                Some((blank, "a solid image of its mean colour"))
            }
            _ => None,
        }
    }

    /// Whether it matters that a part is taken from `other`.
    pub(crate) fn differs(&self, part: usize, own: &Input, other: &Input) -> bool {
        match &self.cut {
            Cut::Places(parts) => parts
                .get(part)
                .into_iter()
                .flatten()
                .any(|place| place.differs(own, other)),
            Cut::Words(..) | Cut::Regions(_) => true,
        }
    }

    /// The record whose `absent` parts are those of `other`.
    pub(crate) fn without(&self, absent: &[usize], own: &Input, other: &Input) -> Input {
        let mut made = own.clone();
        match (&self.cut, &mut made.view, &other.view) {
            (Cut::Places(parts), ..) => {
                let places = absent.iter().filter_map(|part| parts.get(*part)).flatten();
                places.for_each(|place| place.copy(other, &mut made));
            }
            (Cut::Words(places, columns), ..) => {
                let mut absent = absent.to_vec();
                absent.sort_unstable();
                for (column, place) in places.iter().enumerate() {
                    let parts = self.named.iter().zip(columns).enumerate();
                    let kept =
                        parts.filter(|(at, (_, of))| **of == column && absent.binary_search(at).is_err());
                    let text: String = kept
                        .flat_map(|(_, (part, _))| [part.name.as_str(), &part.after])
                        .collect();
                    place.write(&mut made, text.trim_end().to_owned());
                }
            }
            (Cut::Regions(regions), View::Picture(into), View::Picture(from)) => {
                for range in absent.iter().filter_map(|part| regions.get(*part)).flatten() {
                    if let Some((into, from)) = into
                        .bytes
                        .get_mut(range.clone())
                        .zip(from.bytes.get(range.clone()))
                    {
                        into.copy_from_slice(from);
                    }
                }
            }
            (Cut::Regions(_), ..) => {}
        }
        made
    }

    fn of_columns(columns: &[Column], own: &Input) -> Self {
        let named = |column: &Column| Part {
            name: column.name.clone(),
            holds: Some(column.place.describe(own)),
            ..Part::default()
        };
        Self {
            kind: PartKind::Columns,
            named: columns.iter().map(named).collect(),
            map: None,
            cut: Cut::Places(columns.iter().map(|column| vec![column.place.clone()]).collect()),
        }
    }

    /// Neighbours are joined where there are more than `most` words.
    fn of_words(columns: &[Column], own: &Input, most: usize) -> Self {
        let of_column = |column: &Column| words(column.place.text(own).unwrap_or_default());
        let texts: Vec<Vec<Part>> = columns.iter().map(of_column).collect();
        let each = texts.iter().map(Vec::len).sum::<usize>().div_ceil(most).max(1);
        let (mut named, mut of) = (Vec::new(), Vec::new());
        for (at, (column, words)) in columns.iter().zip(&texts).enumerate() {
            for phrase in words.chunks(each) {
                let text: String = phrase
                    .iter()
                    .flat_map(|word| [word.name.as_str(), &word.after])
                    .collect();
                named.push(Part {
                    name: text.trim_end().to_owned(),
                    after: phrase.last().map(|word| word.after.clone()).unwrap_or_default(),
                    column: (columns.len() > 1).then(|| column.name.clone()),
                    ..Part::default()
                });
                of.push(at);
            }
        }
        Self {
            kind: if each > 1 {
                PartKind::Phrases
            } else {
                PartKind::Words
            },
            named,
            map: None,
            cut: Cut::Words(columns.iter().map(|column| column.place.clone()).collect(), of),
        }
    }

    fn of_regions(picture: Picture, (across, down): (usize, usize), cut: Cut) -> Self {
        let named = |at: usize| Part {
            name: region_name(at, across),
            ..Part::default()
        };
        Self {
            kind: PartKind::Regions,
            named: (0..across * down).map(named).collect(),
            map: Some(Map::over(picture, across, down)),
            cut,
        }
    }
}

/// The places of each region of a table of pixels.
pub(crate) fn pixels(shape: &Shape, side: usize) -> Vec<Vec<Place>> {
    let places = |ranges: Vec<Range<usize>>| ranges.into_iter().flatten().map(Place::Number).collect();
    shape.regions(side).into_iter().map(places).collect()
}

pub(crate) fn region_name(at: usize, across: usize) -> String {
    format!("row {}, column {}", at / across + 1, at % across + 1)
}

/// The words of a text by Unicode's rules (UAX #29), each with the punctuation that touches it.
fn words(text: &str) -> Vec<Part> {
    let is_punctuation = |text: &str| {
        let is_sign = |c: char| c.is_ascii_punctuation() || "“”„‘’«»…。，、！？".contains(c);
        text.chars().all(is_sign)
    };
    let mut words: Vec<Part> = Vec::new();
    for piece in text.trim_start().split_word_bounds() {
        match words.last_mut() {
            Some(last) if piece.trim().is_empty() => last.after.push_str(piece),
            Some(last) if last.after.is_empty() && (is_punctuation(piece) || is_punctuation(&last.name)) => {
                last.name.push_str(piece);
            }
            _ => words.push(Part {
                name: piece.to_owned(),
                ..Part::default()
            }),
        }
    }
    words
}

fn mean_colour(picture: &Picture) -> Vec<u8> {
    let mean = |channel: usize| {
        let values = picture.bytes.iter().skip(channel).step_by(picture.channels);
        let sum: usize = values.map(|byte| usize::from(*byte)).sum();
        u8::try_from(sum / (picture.width * picture.height).max(1)).unwrap_or(u8::MAX)
    };
    (0..picture.channels).map(mean).collect()
}
