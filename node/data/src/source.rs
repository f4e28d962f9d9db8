//! What readers give: source records with their target, group, attributes and views.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use fieldmark_images::Picture;
use fieldmark_protocol::PersonId;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};

/// What the column `label` of a dataset holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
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
}

impl TargetKind {
    /// Whether the dataset is any table with record ids that [`crate::raw_table`] reads, and has no set of labels.
    #[must_use]
    pub fn is_free_form(self) -> bool {
        matches!(self, Self::Text | Self::None)
    }

    /// Its name: `class`, `value`, `preference`, `text` or `none`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Class => "class",
            Self::Value => "value",
            Self::Preference => "preference",
            Self::Text => "text",
            Self::None => "none",
        }
    }

    /// The kind of a name; `None` when there is none.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Class, Self::Value, Self::Preference, Self::Text, Self::None]
            .into_iter()
            .find(|kind| kind.name() == name)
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

    /// Bytes of its features, pixels or text.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Numbers(numbers) => size_of_val(numbers.as_slice()),
            Self::Picture(picture) => picture.bytes.len(),
            Self::Text(text) => text.len(),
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
