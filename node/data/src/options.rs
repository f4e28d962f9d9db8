//! How a dataset is read: what its columns mean, what may be in them, and which slices are made of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::contract::ContractSchema;
use crate::layout::Layout;
use crate::mapping::{LabelMap, Mapping};
use crate::path_table::PathOptions;
use crate::source::TargetKind;
use crate::used::UsedColumns;
use crate::value::{Decimal, is_gap, is_sql_null};

/// Most slices made by conditions.
pub const RULES_MAX: usize = 64;

/// Bounds that every feature must keep.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Range {
    /// The least value.
    pub low: f32,
    /// The greatest value.
    pub high: f32,
}

/// The shape of an image; what is `None` stays as it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ImageShape {
    /// Pixels in a row; for a table of pixels by default those of a square.
    pub width: Option<usize>,
    /// Rows.
    pub height: Option<usize>,
    /// 1 for grey, 3 for colour.
    pub channels: Option<usize>,
}

/// A slice of the records for which a condition holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SliceRule {
    pub slice: String,
    /// The condition, see [`crate::predicate`].
    pub condition: String,
}

/// A slice of corrupted views, made while the dataset is read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CorruptionRule {
    pub slice: String,
    /// Name of the operator, see [`fieldmark_fl::corrupt::Corruption`].
    pub operator: String,
    /// How much, 1 to 5.
    pub severity: u8,
}

/// How a dataset is read.
///
/// As JSON it is a part of the note on a dataset. Notes of releases that did not find out how a file is written lack
/// `layout`, and their files are read as those releases read them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReadOptions {
    /// What a label is.
    pub target: TargetKind,
    /// The column that names the source record; `None`: one of [`crate::ID_NAMES`].
    pub id: Option<String>,
    /// The column that identifies the person whom a record is about. It is an attribute, never a feature.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// The owner's statement that no column identifies persons, whatever the header suggests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_person: bool,
    /// The owner's statement that no column holds sample weights, whatever the header suggests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_weight: bool,
    /// The column with the truth; `None`: `label`, `target`, `class` or `y`.
    pub label: Option<String>,
    /// The column with the texts that models read; `None`: `text`, or found in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The column with the texts that models compare those with; `None`: found in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text_pair: Option<String>,
    /// Whether each row is a record of its own where no column names records. Data with a privacy budget then needs
    /// [`Self::person`], to know whose rows are the same people's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_row: bool,
    /// Columns that a model takes by name: `y` or `group` among them is a feature, and has no part of its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub features: Vec<String>,
    /// Columns that are no features, beside those called `attr.…` and those of words.
    pub attributes: Vec<String>,
    /// New names of columns and label values. All other options refer to the new names.
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    pub mapping: Mapping,
    /// What the labels mean to the models at hand. The reader does not apply it.
    #[serde(skip)]
    pub label_map: LabelMap,
    /// Labels there may be; empty: any.
    pub labels: Vec<String>,
    /// Classes of the models at hand: a word that also means a missing value is a label if it is one of them.
    #[serde(skip)]
    pub classes: Vec<String>,
    /// Bounds of the features; for pictures the range that a model gets which does not say one.
    pub range: Option<Range>,
    /// What stands for a missing feature; `None`: a missing feature is an error. Not-a-number goes on to the model.
    #[serde(with = "fill")]
    pub fill: Option<f64>,
    /// Size and channels that pictures get while they are read.
    pub image: ImageShape,
    /// Encoding of a CSV file without a byte order mark, such as `windows-1252`; `None`: UTF-8.
    pub encoding: Option<String>,
    /// The sheet of a workbook; `None`: the only visible one with values. Other formats ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sheet: Option<String>,
    /// The sign before decimals; `None`: found in the file.
    pub decimal: Option<Decimal>,
    /// The slice of which others are made; by default `clean`, or the only one.
    pub base: Option<String>,
    /// Slices by condition, at most [`RULES_MAX`].
    pub slices: Vec<SliceRule>,
    /// Slices of corrupted views, at most [`RULES_MAX`].
    pub corruptions: Vec<CorruptionRule>,
    /// How many passages of the corpus each query gets as its candidates, by BM25; `None`: it searches the corpus.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub candidates: Option<u32>,
    /// The owner's declaration that the corpus needs no protection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub public_corpus: bool,
    /// Whether the queries depend on one corpus. It is set when the dataset is opened.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared_corpus: bool,
    /// Set if a dataset without a snapshot has a [`Self::column_order`]. Release 0.4.0 ignores that order; this field, which it does not
    /// know, makes it refuse the dataset instead of giving models the wrong columns.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reordered_in_place: bool,
    /// In a snapshot without the records that have had an earlier budget, the number of its generation. No file is opened with
    /// it, because the file has those records. Release 0.5.0 does not know this field, and so refuses the dataset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u32>,
    /// The schema of a data contract, which replaces detection; see [`Self::under`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contract: Option<Box<ContractSchema>>,
    /// What was found out about the file; `None`: it is found when the file is opened.
    #[serde(default = "Layout::released")]
    pub layout: Option<Layout>,
    /// Bytes of memory for sorting while a file is checked; 0: 64 MiB. More goes to a temporary file.
    #[serde(skip)]
    pub sort_bytes: usize,
    /// Leaves records uncounted that are copies of others: [`crate::Profile::identical`] is 0 then. For readers who only want
    /// the records; the parsed rows of a CSV file are then kept in a temporary file, so that it is parsed only once.
    #[serde(skip)]
    pub ignores_copies: bool,
    /// Reads a table that has no column with the truth: all its records then have one and the same label, which means nothing.
    #[serde(skip)]
    pub may_lack_label: bool,
    /// Without [`Self::fill`] or a contract, keeps missing features instead of refusing them; see [`Self::incomplete_columns`].
    #[serde(skip)]
    pub keeps_missing: bool,
    /// Sets [`Self::by_row`] for a table without ids, and [`Self::target`] for labels that are amounts.
    #[serde(skip)]
    pub infers_roles: bool,
    /// Refuses a repeated `doc_id` instead of inferring that rows are records. A join sets this, because no value may choose its ids.
    #[serde(skip)]
    pub keeps_named_id: bool,
    /// Whether nobody has stated the label column, so that the predictions must not contradict the one that is found.
    #[serde(skip)]
    pub guesses_label: bool,
    /// The column that names sites, which is neither a person nor a label.
    #[serde(skip)]
    pub site: Option<String>,
    /// The columns that the models at hand read.
    #[serde(skip)]
    pub used: UsedColumns,
    /// Further columns that may be paths into nested values, and what the rows of a batch are.
    #[serde(skip)]
    pub paths: PathOptions,
    /// The rows, if no file has them. The path is then only a name.
    #[serde(skip)]
    pub rows: Option<crate::RowSource>,
}

impl ReadOptions {
    /// The options in the note on a dataset; the oldest notes are empty.
    ///
    /// # Errors
    /// What the JSON reader says of a damaged note.
    pub fn of_note(note: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(if note.is_empty() { "{}" } else { note })
    }

    /// These options for another version of a dataset that was read with `known`: what was found out then holds
    /// for this version too, unless it is stated otherwise.
    #[must_use]
    pub fn following(mut self, known: &Self) -> Self {
        let Some(layout) = known.layout.as_ref().filter(|layout| !layout.is_released()) else {
            return self;
        };
        // A fill value that nobody stated is inferred again.
        self.fill = self.stated_fill();
        self.layout = Some(Layout {
            incomplete: Vec::new(),
            settled: false,
            ..layout.clone()
        });
        self.inherit_mapping(&known.mapping);
        if self.contract.is_none() && known.contract.is_some() {
            self.contract.clone_from(&known.contract);
            self.features.clone_from(&known.features);
            // Without these, rows that were valid would be dropped.
            self.decimal = self.decimal.or(known.decimal);
            self.fill = self.fill.or(known.fill);
        }
        self.encoding = self.encoding.or_else(|| known.encoding.clone());
        let (image, known) = (&mut self.image, known.image);
        image.channels = image.channels.or(known.channels);
        if image.width.is_none() && image.height.is_none() {
            (image.width, image.height) = (known.width, known.height);
        }
        self
    }

    /// The encoding for options that read the same files without this layout.
    #[must_use]
    pub fn known_encoding(&self) -> Option<String> {
        self.encoding
            .as_deref()
            .or(self.stored_utf16())
            .map(str::to_owned)
    }

    /// The UTF-16 that the dataset was registered with. Any other stored encoding is UTF-8, or was stated.
    pub(crate) fn stored_utf16(&self) -> Option<&str> {
        let stored = self.layout.as_ref()?.encoding.as_deref();
        stored.filter(|name| name.starts_with("UTF-16"))
    }

    /// These options for registering a dataset, which infers what they leave open.
    #[must_use]
    pub const fn inferring(mut self) -> Self {
        self.keeps_missing = true;
        self.infers_roles = true;
        self
    }

    /// The features whose missing values were kept without being asked to. Only models that accept them should get them.
    #[must_use]
    pub fn incomplete_columns(&self) -> &[String] {
        self.layout.as_ref().map_or(&[], |layout| &layout.incomplete)
    }

    /// Whether a string of the opened dataset stands for a missing value. `NA` does in text files, sheets and logs, but not in a
    /// DataFrame or a format that has missing values of its own.
    #[must_use]
    pub fn is_missing_word(&self, word: &str) -> bool {
        let is_typed =
            |layout: &Layout| !layout.is_released() && layout.separator.is_none() && layout.sheet.is_none();
        match self.rows.is_none() && self.layout.as_ref().is_some_and(is_typed) {
            true => word.is_empty() || is_sql_null(word),
            false if word == "NA" => !self.layout.as_ref().is_some_and(|layout| layout.na_is_word),
            false => is_gap(word),
        }
    }

    /// The fill value, unless it was inferred.
    pub(crate) fn stated_fill(&self) -> Option<f64> {
        self.fill
            .filter(|fill| !fill.is_nan() || self.incomplete_columns().is_empty())
    }

    /// The classes that the file names, in the order of their numbers; empty until the file has been opened.
    #[must_use]
    pub fn declared_classes(&self) -> &[String] {
        self.layout.as_ref().map_or(&[], |layout| &layout.classes)
    }

    /// The types of entities or objects that the file declares, after `--label-map`; empty until it has been opened.
    #[must_use]
    pub fn declared_types(&self) -> &[String] {
        self.layout.as_ref().map_or(&[], |layout| &layout.types)
    }

    /// These options without what notes of old releases imply, and without a generation: the whole file is looked at anew.
    #[must_use]
    pub fn fresh(mut self) -> Self {
        self.layout = self.layout.filter(|layout| !layout.is_released());
        self.generation = None;
        self
    }

    /// With persons, records need no ids, unless their corruptions are keyed by them.
    pub fn key_by_person(&mut self) {
        self.by_row |= self.person.is_some() && self.corruptions.is_empty();
    }

    /// The names of columns that may have a part of their own; those of features are empty, unless they are stated as id
    /// or label.
    pub(crate) fn unclaimed(&self, names: &[String]) -> Vec<String> {
        let stated = [self.id.as_ref(), self.label.as_ref()];
        let features: BTreeSet<&String> = self.features.iter().collect();
        let is_claimed = |name: &String| features.contains(name) && !stated.contains(&Some(name));
        let open = |name: &String| {
            if is_claimed(name) {
                String::new()
            } else {
                name.clone()
            }
        };
        names.iter().map(open).collect()
    }

    /// Whether the file is read as the first releases read it.
    pub(crate) fn is_released(&self) -> bool {
        self.layout.as_ref().is_some_and(Layout::is_released)
    }

    /// Whether nothing is left to be found out about the file.
    pub(crate) fn is_complete(&self) -> bool {
        let is_known = |layout: &Layout| layout.is_released() || layout.settled;
        self.layout.as_ref().is_some_and(is_known)
    }

    /// Bytes of memory for sorting.
    pub(crate) fn sort_bytes(&self) -> usize {
        if self.sort_bytes == 0 {
            64 << 20
        } else {
            self.sort_bytes
        }
    }
}

/// JSON has no not-a-number: it is written as `"nan"`.
mod fill {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Fill {
        Number(f64),
        Word(String),
    }

    pub(super) fn serialize<S: Serializer>(fill: &Option<f64>, to: S) -> Result<S::Ok, S::Error> {
        let word = |number: f64| {
            if number.is_nan() {
                Fill::Word("nan".to_owned())
            } else {
                Fill::Number(number)
            }
        };
        fill.map(word).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<f64>, D::Error> {
        match Option::<Fill>::deserialize(from)? {
            None => Ok(None),
            Some(Fill::Number(number)) => Ok(Some(number)),
            Some(Fill::Word(word)) if word == "nan" => Ok(Some(f64::NAN)),
            Some(Fill::Word(word)) => Err(serde::de::Error::custom(format!(
                "'{word}' is not a valid fill value: expected a number or \"nan\""
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A note as the first release wrote it.
    const OLD: &str = r#"{"target":"class","attributes":["hour"],"labels":[],"range":{"low":0.0,"high":16.0},
        "fill":0.5,"image":{"width":8,"height":8,"channels":1},"base":null,"slices":[],"corruptions":[]}"#;

    #[test]
    fn notes_of_old_releases_are_read_as_they_were_meant() {
        for note in [OLD, "", "{}"] {
            assert!(ReadOptions::of_note(note).unwrap().is_released(), "{note}");
        }
        let old = ReadOptions::of_note(OLD).unwrap();
        assert_eq!((old.fill, old.image.width), (Some(0.5), Some(8)));
        assert_eq!(old.fresh().layout, None);
        // What a later version of such a dataset holds is found anew.
        let next = ReadOptions::default().following(&ReadOptions::of_note(OLD).unwrap());
        assert_eq!(next, ReadOptions::default());
    }

    #[test]
    fn features_have_no_part_of_their_own_unless_it_is_stated() {
        let names = |names: [&str; 3]| names.map(str::to_owned).to_vec();
        let options = ReadOptions {
            features: vec!["group".into(), "y".into()],
            label: Some("y".into()),
            ..ReadOptions::default()
        };
        assert_eq!(options.unclaimed(&names(["id", "group", "y"])), ["id", "", "y"]);
    }

    #[test]
    fn options_come_back_from_json_as_they_were() {
        let options = ReadOptions {
            fill: Some(f64::NAN),
            id: Some("patient".into()),
            decimal: Some(Decimal::Comma),
            ..ReadOptions::default()
        };
        let note = serde_json::to_string(&options).unwrap();
        let back = ReadOptions::of_note(&note).unwrap();
        assert!(
            back.fill.is_some_and(f64::is_nan) && back.layout.is_none(),
            "{note}"
        );
        assert_eq!((back.id, back.decimal), (options.id, options.decimal));
    }
}
