//! What readers give: source records with their target, group, attributes and views.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use fieldmark_fl::registry::{Kind, STRUCTURED};
use fieldmark_images::Picture;
use fieldmark_protocol::PersonId;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};

use crate::annotations::{Audio, Query};

/// What the column `label` of a dataset holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum TargetKind {
    /// The name of a class.
    #[default]
    Class,
    /// A number to be predicted.
    Value,
    /// Which of two answers was preferred: `a`, `b` or `tie`.
    Preference,
    /// An expected answer in free text, which may be empty. The target is a [`Target::Class`].
    Text,
    /// Nothing: the table needs no label column. The target is an empty [`Target::Class`].
    None,
    /// The annotations of a structured kind, as text in a [`Target::Class`].
    Structured(Kind),
}

impl From<TargetKind> for String {
    fn from(kind: TargetKind) -> Self {
        kind.name().to_owned()
    }
}

impl TryFrom<String> for TargetKind {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::parse(&name).ok_or_else(|| {
            format!(
                "'{name}': expected one of {}",
                Vec::from_iter(Self::all().map(Self::name)).join(", ")
            )
        })
    }
}

impl TargetKind {
    /// Every kind of target.
    pub fn all() -> impl Iterator<Item = Self> {
        let plain = [Self::Class, Self::Value, Self::Preference, Self::Text, Self::None];
        plain
            .into_iter()
            .chain(STRUCTURED.iter().map(|info| Self::Structured(info.kind)))
    }

    /// The structured kind, if it is one.
    #[must_use]
    pub fn kind(self) -> Option<Kind> {
        match self {
            Self::Structured(kind) => Some(kind),
            _ => None,
        }
    }

    /// Whether the dataset is any table with record ids that [`crate::TableFile::load`] reads, and has no set of labels.
    #[must_use]
    pub fn is_free_form(self) -> bool {
        matches!(self, Self::Text | Self::None)
    }

    /// Its name: `class`, `value`, `preference`, `text`, `none`, or that of a structured kind.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Class => "class",
            Self::Value => "value",
            Self::Preference => "preference",
            Self::Text => "text",
            Self::None => "none",
            Self::Structured(kind) => kind.structured().map_or("", |info| info.name),
        }
    }

    /// The kind of a name; `None` when there is none.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::all().find(|kind| kind.name() == name)
    }
}

/// Which of two answers was preferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Preference {
    A,
    B,
    /// Neither.
    Tie,
}

impl Preference {
    /// Its name: `a`, `b` or `tie`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::A => "a",
            Self::B => "b",
            Self::Tie => "tie",
        }
    }
}

/// The truth about one source record.
#[derive(Debug, Clone, PartialEq)]
pub enum Target {
    /// The name of its class, or the expected answer of [`TargetKind::Text`].
    Class(String),
    /// A finite number.
    Value(f64),
    /// Which of two answers was preferred.
    Preference(Preference),
}

impl Target {
    /// The class; `None` for other kinds.
    #[must_use]
    pub fn class(&self) -> Option<&str> {
        match self {
            Self::Class(label) => Some(label),
            _ => None,
        }
    }

    /// The number; `None` for other kinds.
    #[must_use]
    pub fn value(&self) -> Option<f64> {
        match self {
            Self::Value(value) => Some(*value),
            _ => None,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Class(label) => f.write_str(label),
            Self::Value(value) => write!(f, "{value}"),
            Self::Preference(preference) => f.write_str(preference.name()),
        }
    }
}

/// The name of a slice, borrowed where it is the one that every dataset has.
pub type SliceName = Cow<'static, str>;

/// What a model is given of one view of a record.
#[derive(Debug, Clone, PartialEq)]
pub enum View {
    /// Features in the order of [`crate::Summary::columns`]: finite, or not-a-number where gaps are passed on.
    Numbers(Vec<f64>),
    Picture(Picture),
    Text(String),
    Query(Query),
    Audio(Audio),
}

impl View {
    /// The features; `None` for a picture or a text.
    #[must_use]
    pub fn numbers(&self) -> Option<&[f64]> {
        match self {
            Self::Numbers(numbers) => Some(numbers),
            _ => None,
        }
    }

    /// The picture; `None` for features or a text.
    #[must_use]
    pub fn picture(&self) -> Option<&Picture> {
        match self {
            Self::Picture(picture) => Some(picture),
            _ => None,
        }
    }

    /// The text; `None` for features or a picture.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The text, or that of a query.
    pub(crate) fn words(&self) -> Option<&str> {
        match self {
            Self::Query(query) => Some(&query.text),
            other => other.text(),
        }
    }

    /// Bytes of its features, pixels, samples or text.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Numbers(numbers) => size_of_val(numbers.as_slice()),
            Self::Picture(picture) => picture.bytes.len(),
            Self::Text(text) => text.len(),
            Self::Query(query) => query.text.len() + query.passages.iter().map(String::len).sum::<usize>(),
            Self::Audio(audio) => size_of_val(audio.samples.as_slice()),
        }
    }
}

/// One source record with all its views.
#[derive(Debug, Clone, PartialEq)]
pub struct Source {
    pub record_id: String,
    /// Its person, if the dataset has a person column and the record a value in it.
    pub person: Option<PersonId>,
    /// The truth about it.
    pub target: Target,
    /// Its group for fairness statistics; `None` when it has none.
    pub group: Option<String>,
    /// Columns that are no features, by name; a missing value is absent.
    pub attributes: BTreeMap<String, String>,
    /// Views by slice. A record may lack slices: it is absent there.
    pub views: LiteMap<SliceName, View>,
}
