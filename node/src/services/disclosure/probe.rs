//! Rows that are about to be disclosed, as keyed hashes of their values, in a form that no file format changes.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{
    DataError, DatasetFile, Query, Source, View, alike, cell_number, in_utc, is_gap, is_spelling,
    names_ordinary_category,
};
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::Tensor;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::datasets::split::CLEAN;

/// Most values of a probe. Of a larger file, evenly spaced rows are used.
const VALUES_MAX: usize = 500_000;
/// The fewest bytes of a text that the search can tell from chance by itself.
const PASSAGE_BYTES_MIN: usize = 23;
/// The column name of a value that has none.
pub(super) const UNNAMED: &str = "";

/// A value that is not missing.
pub(super) enum Cell {
    Number(f32),
    Text(String),
    /// What is kept of a value of an earlier version: its [`Self::keyed_hash`] and its [`Self::bits`].
    Hashed {
        hash: u64,
        bits: f64,
    },
}

/// What most categories of a column are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CategoryKind {
    Texts,
    Integers,
    /// Numbers with fractions, such as amounts.
    Decimals,
}

/// The values of a row, each with the name of its column.
pub(super) type Row<'a> = Vec<(&'a str, Cell)>;

impl Cell {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "copies are often in single precision"
    )]
    fn number(number: f64) -> Option<Self> {
        // Adding 0 turns −0 into 0.
        number.is_finite().then_some(Self::Number(number as f32 + 0.0))
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        match cell_number(text) {
            Some(number) => Self::number(number),
            None => (!is_gap(text)).then(|| Self::Text(in_utc(text).to_lowercase())),
        }
    }

    pub(super) fn keyed_hash(&self, secret: &[u8; 32]) -> u64 {
        match self {
            Self::Number(number) => keyed_hash(secret, &number.to_le_bytes()),
            Self::Text(text) => keyed_hash(secret, text.as_bytes()),
            Self::Hashed { hash, .. } => *hash,
        }
    }

    /// A low estimate of its information: the significant digits after the first, or a bit for each byte beyond a long word.
    pub(super) fn bits(&self) -> f64 {
        match self {
            Self::Number(number) => {
                let text = format!("{number:e}");
                let digits = text
                    .chars()
                    .take_while(|c| *c != 'e')
                    .filter(char::is_ascii_digit)
                    .count();
                (digits.clamp(1, 7) - 1) as f64 * std::f64::consts::LOG2_10
            }
            Self::Text(text) => text.len().saturating_sub(12) as f64,
            Self::Hashed { bits, .. } => *bits,
        }
    }
}

pub(super) fn keyed_hash(secret: &[u8; 32], bytes: &[u8]) -> u64 {
    let hash = blake3::keyed_hash(secret, bytes);
    u64::from_le_bytes(hash.as_bytes().first_chunk::<8>().copied().unwrap_or_default())
}

impl CategoryKind {
    fn of(categories: &[&str]) -> Self {
        let numbers = Vec::from_iter(categories.iter().filter_map(|text| cell_number(text.trim())));
        let decimals = numbers.iter().filter(|number| number.fract().abs() > 0.0).count();
        if 2 * numbers.len() <= categories.len() {
            Self::Texts
        } else if 2 * decimals <= numbers.len() {
            Self::Integers
        } else {
            Self::Decimals
        }
    }
}

/// Rows to search for.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Probe {
    /// The number of each column name.
    pub(super) columns: BTreeMap<String, usize>,
    /// The column number and hash of each value.
    pub(super) rows: Vec<Vec<(usize, u64)>>,
    values: usize,
    /// Whether it has every row of a file, rather than a sample.
    #[serde(default)]
    pub(super) is_complete: bool,
    /// If each row is one category: the columns whose categories may be identifiers, by number.
    #[serde(skip)]
    pub(super) categorical: BTreeMap<usize, CategoryKind>,
}

impl Probe {
    /// The number of values in all rows.
    pub(super) fn values(&self) -> usize {
        self.values
    }

    /// Categories, each with the name of its column.
    pub(super) fn of_categories(categories: &[(&str, &str)], secret: &[u8; 32]) -> Self {
        let mut probe = Self::default();
        let mut by_column: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for &(name, category) in categories {
            probe.add_cells(std::iter::once((name, category)), secret);
            by_column.entry(name).or_default().push(category);
        }
        for (name, values) in by_column {
            if let Some(column) = probe.columns.get(name).filter(|_| !names_ordinary_category(name)) {
                probe.categorical.insert(*column, CategoryKind::of(&values));
            }
        }
        probe
    }

    /// The records of a file, without their labels, which copies often recode.
    pub(super) fn of_file(file: DatasetFile, secret: &[u8; 32]) -> Result<Self, DataError> {
        let mut probe = Self::default();
        let names = Names::of(&file)?;
        let records = usize::try_from(file.summary().records).unwrap_or(usize::MAX);
        let step = records.saturating_mul(names.all().count().max(1)) / VALUES_MAX + 1;
        probe.is_complete = step == 1;
        for source in file.records_with(secret)?.step_by(step) {
            probe.push(&names.row(&source?), secret);
        }
        Ok(probe)
    }

    /// Adds the records of a sample input. Category codes become the strings that a table has.
    pub(super) fn add_sample(&mut self, tensors: &[Tensor], inputs: &[Input], secret: &[u8; 32]) {
        let records = |tensor: &Tensor| match tensor.shape.as_slice() {
            // One vector of features, without a batch dimension.
            [_] if tensors.len() == 1 && tensor.text_elements().is_empty() => 1,
            shape => shape
                .first()
                .and_then(|size| usize::try_from(*size).ok())
                .unwrap_or(1)
                .max(1),
        };
        let mut rows: BTreeMap<usize, Row<'_>> = BTreeMap::new();
        for input in inputs.iter().filter(|input| input.shape.len() < 4) {
            let Some(tensor) = tensors.iter().find(|tensor| tensor.name == input.name) else {
                continue;
            };
            let texts = tensor
                .text_elements()
                .iter()
                .map(|text| String::from_utf8_lossy(text).into_owned());
            let values = Vec::from_iter(texts.chain(tensor.numbers().iter().map(f64::to_string)));
            let width = (values.len() / records(tensor)).max(1);
            for (at, value) in values.iter().enumerate() {
                let name = input.columns.get(at % width).map_or(UNNAMED, String::as_str);
                let coded = input.categories.get(name).filter(|_| input.datatype != "BYTES");
                let category = coded.and_then(|all| all.get(value.parse::<usize>().ok()?));
                let cell = Cell::parse(category.unwrap_or(value));
                rows.entry(at / width)
                    .or_default()
                    .extend(cell.map(|cell| (name, cell)));
            }
        }
        rows.values().for_each(|row| self.push(row, secret));
    }

    /// Adds one row, given the name and the text of each cell.
    pub(super) fn add_cells<'c>(
        &mut self,
        cells: impl Iterator<Item = (&'c str, &'c str)>,
        secret: &[u8; 32],
    ) {
        let row = Vec::from_iter(cells.filter_map(|(name, text)| Some((name, Cell::parse(text)?))));
        self.push(&row, secret);
    }

    /// Adds what free text may quote of a record: lines of numbers, the rows of tables, JSON, and long lines, quotations and words.
    pub(super) fn add_prose(&mut self, text: &str, secret: &[u8; 32]) {
        self.add_lines(text, secret);
        for line in text
            .lines()
            .map(|line| line.trim_start_matches(['>', '-', '*', ' ']).trim())
        {
            let object = line
                .find('{')
                .zip(line.rfind('}'))
                .and_then(|(start, end)| line.get(start..=end));
            if let Some(Ok(json)) = object.map(serde_json::from_str::<Value>) {
                self.add_json(&json, secret);
            }
            let cells = Vec::from_iter(
                line.split([',', ';', '|', '\t'])
                    .map(|cell| cell.trim_matches([' ', '"', '\'', '`'])),
            );
            if cells.iter().filter(|cell| !cell.is_empty()).count() >= 3 {
                self.add_cells(cells.iter().map(|cell| (UNNAMED, *cell)), secret);
            }
            let quotations = line.split(['"', '`', '“', '”']);
            let words = line
                .split_whitespace()
                .map(|word| word.trim_matches(|c: char| c.is_ascii_punctuation()));
            let after_colon = line.split_once(": ").map(|(_, rest)| rest);
            let passages = quotations.chain(words).chain(after_colon).chain([line]);
            for passage in BTreeSet::from_iter(passages.filter(|it| it.len() >= PASSAGE_BYTES_MIN)) {
                self.add_cells(std::iter::once((UNNAMED, passage)), secret);
            }
        }
    }

    /// Adds the lines of a text that have at least three numbers, as the rows of tables and code examples do.
    fn add_lines(&mut self, text: &str, secret: &[u8; 32]) {
        for line in text.lines() {
            let words = line.split(|c: char| !c.is_alphanumeric() && !".-+".contains(c));
            let numbers = words.filter_map(|word| Cell::number(word.parse::<f64>().ok()?));
            let row = Vec::from_iter(numbers.map(|cell| (UNNAMED, cell)));
            if row.len() >= 3 {
                self.push(&row, secret);
            }
        }
    }

    /// Adds the strings and numbers of each array and object as a row.
    pub(super) fn add_json(&mut self, json: &Value, secret: &[u8; 32]) {
        let members: Vec<(&str, &Value)> = match json {
            Value::Array(items) => items.iter().map(|item| (UNNAMED, item)).collect(),
            Value::Object(members) => members.iter().map(|(name, item)| (name.as_str(), item)).collect(),
            _ => return,
        };
        let mut row = Row::new();
        for (name, item) in members {
            self.add_json(item, secret);
            let cell = item
                .as_str()
                .and_then(Cell::parse)
                .or_else(|| Cell::number(item.as_f64()?));
            row.extend(cell.map(|cell| (name, cell)));
        }
        self.push(&row, secret);
    }

    fn push(&mut self, row: &[(&str, Cell)], secret: &[u8; 32]) {
        // Generated samples are mostly zeros, which need no search.
        let is_blank = row
            .iter()
            .all(|(_, cell)| matches!(cell, Cell::Number(number) if number.to_bits() == 0));
        if is_blank || self.values >= VALUES_MAX {
            return;
        }
        let mut hashes = Vec::with_capacity(row.len());
        for (name, cell) in row {
            let next = self.columns.len();
            let column = *self.columns.entry((*name).to_owned()).or_insert(next);
            hashes.push((column, cell.keyed_hash(secret)));
        }
        self.values += hashes.len();
        self.rows.push(hashes);
    }
}

/// The columns of a dataset that are compared. Identifiers are not: copies replace them, and unrelated tables share them.
pub(super) struct Names {
    features: Vec<String>,
    attributes: Vec<String>,
}

impl Names {
    pub(super) fn of(file: &DatasetFile) -> Result<Self, DataError> {
        let features = file.summary().columns.clone();
        let is_person = |name: &str| file.reading().person.iter().any(|person| alike(person, name));
        let mut attributes = file.attributes()?;
        attributes.retain(|name| !is_spelling(name) && !is_person(name) && !features.contains(name));
        Ok(Self { features, attributes })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &String> {
        self.features.iter().chain(&self.attributes)
    }

    /// The values of a record's clean view, or else of its first.
    pub(super) fn row(&self, source: &Source) -> Row<'_> {
        let mut row = Row::new();
        match source.views.get(CLEAN).or_else(|| source.views.values().next()) {
            Some(View::Numbers(numbers)) => {
                for (at, number) in numbers.iter().enumerate() {
                    let name = self.features.get(at).map_or(UNNAMED, String::as_str);
                    row.extend(Cell::number(*number).map(|cell| (name, cell)));
                }
            }
            Some(View::Text(text) | View::Query(Query { text, .. })) => {
                row.extend(Cell::parse(text).map(|cell| (UNNAMED, cell)));
            }
            _ => {}
        }
        for name in &self.attributes {
            let cell = source.attributes.get(name).and_then(|text| Cell::parse(text));
            row.extend(cell.map(|cell| (name.as_str(), cell)));
        }
        row
    }
}
