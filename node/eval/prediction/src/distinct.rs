//! Numbers the distinct cells of a table's columns, so that whatever follows from a cell is computed once.
//!
//! It is computed from a [`Record`], by the code that reads records. Blocks of rows therefore have no rules of their own for strings.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{NumericRow, View};
use rustc_hash::FxHashMap;

use crate::{DatasetSchema, Record};

/// A column forgets its cells when it has so many, or their text has so many bytes.
const CELLS_MAX: usize = 1 << 14;
const BYTES_MAX: usize = 1 << 18;
/// Separates the parts of a key. It never occurs in UTF-8.
const SEPARATOR: u8 = 0xff;

/// Where a row has a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Number(usize),
    Attribute(usize),
}

#[derive(Debug)]
struct Dictionary {
    name: String,
    place: Option<Place>,
    codes: FxHashMap<Box<[u8]>, usize>,
    bytes: usize,
    /// The code of the current row's cell, and whether it is new.
    current: (usize, bool),
}

/// The distinct cells of the columns for which a [`ByCell`] was requested.
#[derive(Debug)]
pub struct DistinctCells {
    numbers: Vec<String>,
    attributes: Vec<String>,
    columns: Vec<Dictionary>,
    key: Vec<u8>,
}

impl DistinctCells {
    /// `None` if two columns of the dataset have the same name, as `x` and `attr.x` do.
    #[must_use]
    pub fn new(schema: &DatasetSchema) -> Option<Self> {
        let mut names = BTreeSet::new();
        let are_unique = schema
            .columns
            .iter()
            .chain(&schema.words)
            .all(|name| names.insert(name));
        are_unique.then(|| Self {
            numbers: schema.columns.clone(),
            attributes: schema.words.clone(),
            columns: Vec::new(),
            key: Vec::new(),
        })
    }

    /// A cache for something that depends only on a row's cell in this column.
    pub fn cache<T>(&mut self, name: &str) -> ByCell<T> {
        let known = self.columns.iter().position(|column| column.name == name);
        let column = known.unwrap_or(self.columns.len());
        if known.is_none() {
            let find = |names: &[String]| names.iter().position(|own| own == name);
            self.columns.push(Dictionary {
                name: name.to_owned(),
                place: (find(&self.numbers).map(Place::Number))
                    .or_else(|| find(&self.attributes).map(Place::Attribute)),
                codes: FxHashMap::default(),
                bytes: 0,
                current: (0, true),
            });
        }
        ByCell {
            column,
            values: Vec::new(),
        }
    }

    /// Looks up the cells of the next row. Every cache must get every such row.
    pub fn next<'r>(&'r mut self, row: &'r NumericRow<'r>) -> CodedRow<'r> {
        for column in &mut self.columns {
            self.key.clear();
            match column.place {
                Some(Place::Number(at)) => self
                    .key
                    .extend(row.numbers.get(at).iter().flat_map(|number| number.to_le_bytes())),
                Some(Place::Attribute(at)) => {
                    let word = row.attributes.get(at).copied().flatten();
                    self.key
                        .extend_from_slice(word.map_or(&[SEPARATOR; 2], str::as_bytes));
                }
                None => {}
            }
            if let Some(spelling) = row.spelling(&column.name) {
                self.key.push(SEPARATOR);
                self.key.extend_from_slice(spelling.as_bytes());
            }
            column.look_up(&self.key);
        }
        CodedRow {
            cells: self,
            row,
            record: OnceCell::new(),
        }
    }
}

impl Dictionary {
    fn look_up(&mut self, key: &[u8]) {
        if let Some(code) = self.codes.get(key) {
            self.current = (*code, false);
            return;
        }
        if self.codes.len() >= CELLS_MAX || self.bytes >= BYTES_MAX {
            self.codes.clear();
            self.bytes = 0;
        }
        self.current = (self.codes.len(), true);
        self.codes.insert(key.into(), self.current.0);
        self.bytes += key.len();
    }
}

/// A row with the codes of its cells.
#[derive(Debug)]
pub struct CodedRow<'r> {
    cells: &'r DistinctCells,
    row: &'r NumericRow<'r>,
    /// Made only if a cell is new.
    record: OnceCell<(View, BTreeMap<String, String>)>,
}

impl CodedRow<'_> {
    pub(crate) fn numbers(&self) -> &[f64] {
        self.row.numbers
    }

    pub(crate) fn record(&self) -> Record<'_> {
        let make = || {
            (
                View::Numbers(self.row.numbers.to_vec()),
                self.row.words(&self.cells.attributes),
            )
        };
        let (view, words) = self.record.get_or_init(make);
        Record { view, words }
    }
}

/// A value for each distinct cell of a column.
#[derive(Debug, Clone)]
pub struct ByCell<T> {
    column: usize,
    values: Vec<T>,
}

impl<T> ByCell<T> {
    /// The value for the row's cell, which is computed if the cell is new.
    #[expect(
        clippy::indexing_slicing,
        reason = "the column comes from `cache`, and a value is pushed if the code has none"
    )]
    pub fn get(&mut self, row: &CodedRow<'_>, compute: impl FnOnce(&Record<'_>) -> T) -> &T {
        let (code, is_new) = row.cells.columns[self.column].current;
        if is_new {
            self.values.truncate(code);
            self.values.push(compute(&row.record()));
        }
        &self.values[code]
    }
}
