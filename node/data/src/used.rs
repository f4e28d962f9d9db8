//! Which columns models read, and the original text of cells that they read as strings.
//!
//! The reader parses `01067` as the feature 1067, and `20.12.2026` as the date `2026-12-20`. Conditions, corruptions and the
//! detection of copies use those values. On request, a record's attributes also hold the spellings, under reserved keys.

use std::collections::{BTreeMap, BTreeSet};

use crate::value::{Decimal, number};
use fieldmark_results::names::plain;

/// The longest spelling that is kept. Tasks limit the length of texts, and that limit does not see spellings.
const SPELLING_BYTES_MAX: usize = 256;

/// The columns that the models at hand read. Case and separators in names are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UsedColumns {
    /// Columns that are read as strings or categories; see [`as_written`].
    pub strings: Vec<String>,
    /// Columns that are read as numbers; `None` if any may be. Missing or invalid values in other columns are not errors.
    pub numbers: Option<Vec<String>>,
    /// How many numeric columns a model takes by position, if it states that.
    pub width: Option<usize>,
}

impl UsedColumns {
    /// Returns a test of whether a column is read as strings.
    pub(crate) fn string_filter(&self) -> impl Fn(&str) -> bool + use<> {
        filter(&self.strings)
    }

    /// Returns a test of whether a column may be read as numbers.
    pub(crate) fn number_filter(&self) -> impl Fn(&str) -> bool + use<> {
        let listed = self.numbers.as_deref().map(filter);
        move |name: &str| listed.as_ref().is_none_or(|is_listed| is_listed(name))
    }
}

/// The original text of a cell that was parsed as `parsed`, given the attributes of its record. A value that a corruption has
/// changed has no other spelling.
#[must_use]
pub fn as_written<'a>(attributes: &'a BTreeMap<String, String>, column: &str, parsed: &'a str) -> &'a str {
    // Reserved keys sort first.
    if !attributes.keys().next().is_some_and(|first| is_spelling(first)) {
        return parsed;
    }
    attributes
        .get(&key(column, parsed))
        .map_or(parsed, String::as_str)
}

/// Whether a key among a record's attributes holds a spelling rather than a column.
#[must_use]
pub fn is_spelling(key: &str) -> bool {
    key.starts_with('\0')
}

/// The shortest text of a number or boolean: `1067` for `01067`, `1` for `True`. `None` for any other text.
#[must_use]
pub fn shortest_form(text: &str) -> Option<String> {
    number(text, Decimal::Point).map(|number| number.to_string())
}

/// The attribute that holds a cell's spelling, if it needs one.
pub(crate) fn spelling(column: &str, parsed: &str, mut written: String) -> Option<(String, String)> {
    (parsed != written).then(|| {
        written.truncate(written.floor_char_boundary(SPELLING_BYTES_MAX));
        (key(column, parsed), written)
    })
}

/// Whether a reserved key is one of this column.
pub(crate) fn is_key_of(key: &str, column: &str) -> bool {
    let rest = key.strip_prefix('\0').and_then(|key| key.strip_prefix(column));
    rest.is_some_and(|rest| rest.starts_with('\0'))
}

fn key(column: &str, parsed: &str) -> String {
    format!("\0{column}\0{parsed}")
}

fn filter(names: &[String]) -> impl Fn(&str) -> bool + use<> {
    let names: BTreeSet<String> = names.iter().map(|name| plain(name).collect()).collect();
    move |name: &str| !names.is_empty() && names.contains(&plain(name).collect::<String>())
}
