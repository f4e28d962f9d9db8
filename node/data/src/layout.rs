//! What is found out about a file when it is added, and kept for its later versions: once it is known, no record
//! changes how the others are read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::date::Order;
use crate::error::shortened;
use crate::value::Decimal;

/// Most columns whose kinds are all kept; of wider tables only those that are no numbers are.
const COLUMNS_MAX: usize = 1024;

/// What a column without a part of its own holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Numbers: a feature.
    Numbers,
    /// Words: an attribute.
    Words,
    /// Dates that can be read: an attribute.
    Dates(Option<Order>),
    /// Dates of which nothing tells which part is the month.
    OpenDates,
    /// Row numbers of a data frame, which are left out.
    RowNumbers,
    /// No values.
    Empty,
}

/// How a file is written, as it was found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Layout {
    /// Read as by releases that did not look for a layout.
    pub(crate) released: bool,
    /// Whether it was found in this very version of the file; else what is not known yet is looked for.
    #[serde(default = "settled")]
    pub(crate) settled: bool,
    /// Encoding of a text file.
    pub(crate) encoding: Option<String>,
    /// The sign between the values of a text file.
    pub(crate) separator: Option<char>,
    /// The features with missing values, if those were kept although no fill value was stated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) incomplete: Vec<String>,
    /// The sheet of a workbook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sheet: Option<String>,
    /// Whether it is an export of Label Studio, whose annotations are merged by task.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) label_studio: bool,
    /// The numeric partition columns of a Delta Lake table. A dataset that was added without them keeps them as strings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) partitions: Vec<String>,
    /// Whether `NA` in the person column is an identifier, as it is in a format that has missing values of its own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) na_is_person: bool,
    /// Whether `NA` is a string although the other markers are missing values, as in a DataFrame.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) na_is_word: bool,
    /// The sign before decimals in texts.
    pub(crate) decimal: Option<Decimal>,
    /// The column that names the source record.
    pub(crate) id: Option<String>,
    /// The column with the truth.
    pub(crate) label: Option<String>,
    /// The column of words that is most likely the text, where none is called so.
    pub(crate) prose: Option<String>,
    /// The columns of two texts that belong together; `text` stands for that of the texts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pair: Option<[String; 2]>,
    /// Whether models can be given nothing but those texts.
    pub(crate) textual: bool,
    /// Whether labels are whole numbers written as `1.0`.
    pub(crate) whole_labels: bool,
    /// Whether `+` is among the labels, so that `-` is one, too.
    pub(crate) signs: bool,
    /// The classes whose numbers the labels are, where the file names them.
    pub(crate) classes: Vec<String>,
    /// The types of entities or objects, where the file declares them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) types: Vec<String>,
    /// The columns of a structured kind's table, grouped by the version that introduced them, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) generations: Vec<Vec<String>>,
    /// The hash of the ends of long recordings, which isolated mode does not hash again.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) tails: String,
    /// The order in which the columns are read, if the file no longer has the one that was registered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) order: Vec<String>,
    /// Columns that were named as attributes.
    pub(crate) attributes: Vec<String>,
    /// Kinds by column.
    pub(crate) kinds: BTreeMap<String, Kind>,
    /// Whether columns of numbers are left out of `kinds`.
    pub(crate) wide: bool,
}

/// What is in a note was found in the file that the note is about.
fn settled() -> bool {
    true
}

impl Layout {
    /// That of a note which has none.
    pub(crate) fn released() -> Option<Self> {
        Some(Self {
            released: true,
            ..Self::default()
        })
    }

    pub(crate) fn is_released(&self) -> bool {
        self.released
    }

    /// What a column holds; `None`: it was not there when the layout was found.
    pub(crate) fn kind(&self, column: &str) -> Option<Kind> {
        let known = self.kinds.get(column).copied();
        known.or((self.wide || self.released).then_some(Kind::Numbers))
    }

    /// Whether an attribute was found to hold numbers, and not strings of which some look like numbers.
    #[must_use]
    pub fn has_numbers(&self, attribute: &str) -> bool {
        let prefixed = self.kinds.get(&format!("attr.{attribute}")).copied();
        prefixed.or_else(|| self.kind(attribute)) == Some(Kind::Numbers)
    }

    pub(crate) fn keep(&mut self, kinds: Vec<(String, Kind)>) {
        self.wide = kinds.len() > COLUMNS_MAX;
        let kept = kinds
            .into_iter()
            .filter(|(_, kind)| !self.wide || *kind != Kind::Numbers);
        self.kinds = kept.collect();
    }

    /// The column of words that models of texts read, where none is called `text`.
    #[must_use]
    pub fn prose(&self) -> Option<&str> {
        self.prose.as_deref()
    }

    /// The columns that models read which compare two texts.
    #[must_use]
    pub fn pair(&self) -> Option<&[String; 2]> {
        self.pair.as_ref()
    }

    /// Whether the data has text pairs even for a model that does not ask for them.
    #[must_use]
    pub fn has_evident_pair(&self) -> bool {
        self.pair.as_ref().is_some_and(crate::texts::is_evident)
    }

    /// The partition columns that a table's schema declares as numbers.
    #[must_use]
    pub fn partitions(&self) -> &[String] {
        &self.partitions
    }

    /// The class names that the file declares, in the order of their indices.
    #[must_use]
    pub fn classes(&self) -> &[String] {
        &self.classes
    }

    /// The column with the ids of records, if there is one.
    #[must_use]
    pub fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// In a few words: `UTF-8, ';' between values, decimal comma; id 'Record ID', label 'target'`.
    pub(crate) fn describe(&self) -> String {
        let mut parts = Vec::new();
        parts.extend(
            self.sheet
                .as_ref()
                .map(|sheet| format!("sheet '{}'", shortened(sheet))),
        );
        parts.extend(self.encoding.clone());
        parts.extend(self.separator.map(|sign| match sign {
            '\t' => "tab delimiter".to_owned(),
            sign => format!("delimiter '{sign}'"),
        }));
        if self.separator.is_some() {
            parts.extend(self.decimal.map(|sign| format!("decimal {}", sign.name())));
        }
        let mut text = parts.join(", ");
        let columns = [("id", &self.id), ("label", &self.label)];
        let columns: Vec<String> = columns
            .into_iter()
            .filter_map(|(what, name)| Some(format!("{what} '{}'", name.as_ref()?)))
            .collect();
        if !text.is_empty() && !columns.is_empty() {
            text.push_str("; ");
        }
        text + &columns.join(", ")
    }
}
