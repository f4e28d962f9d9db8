//! Some thousand rows of a table, by column: a matrix of numbers in which NaN is a missing value, and dictionary codes for strings.
//!
//! A batch has no rules of its own. Whatever follows from a cell is computed by the code that reads records, once for each distinct cell.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_protocol::PersonId;
use indexmap::IndexSet;
use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::columns::Columns;
use crate::error::Location;
use crate::persons::PersonKey;
use crate::row::{Buffers, CLEAN, Row, refilled};
use crate::source::{Target, View};
use crate::used::is_key_of;

mod copy;

pub(crate) use copy::{BatchFile, Recorder, Replay};

/// A batch is full with so many rows, or so many bytes of numbers and distinct strings.
pub(crate) const ROWS_MAX: usize = 4096;
const BYTES_MAX: usize = 4 << 20;
/// The first columns of strings. The attributes follow, and then a key and a text for each column whose spellings are kept.
const SLICES: usize = 0;
const LABELS: usize = 1;
const GROUPS: usize = 2;
const ATTRIBUTES: usize = 3;

/// The columns that all batches of a table have.
#[derive(Debug)]
pub(crate) struct BatchSchema {
    width: usize,
    attributes: Vec<String>,
    spelled: Vec<String>,
    /// By name: the index of the feature, and those of the columns of strings.
    places: BTreeMap<String, (Option<usize>, Vec<usize>)>,
    person: Option<usize>,
    na_is_person: bool,
}

impl BatchSchema {
    pub(crate) fn new(columns: &Columns) -> Arc<Self> {
        let (attributes, spelled) = (columns.attribute_names(), columns.spelled_names());
        let mut places = BTreeMap::<_, (_, Vec<_>)>::new();
        for (at, (_, name)) in columns.features.iter().enumerate() {
            places.entry(name.clone()).or_default().0 = Some(at);
        }
        let names = attributes.iter().chain(spelled.iter().flat_map(|name| [name; 2]));
        for (name, at) in names.zip(ATTRIBUTES..) {
            places.entry(name.clone()).or_default().1.push(at);
        }
        Arc::new(Self {
            width: columns.features.len(),
            person: columns.person,
            na_is_person: columns.na_is_person(),
            attributes,
            spelled,
            places,
        })
    }

    fn first_spelling(&self) -> usize {
        ATTRIBUTES + self.attributes.len()
    }
}

/// A column of strings. Code 0 is a missing value, and the others count the distinct strings from 1.
#[derive(Debug, Clone, Default)]
struct Strings {
    codes: Vec<u16>,
    distinct: IndexSet<Box<str>, FxBuildHasher>,
}

impl Strings {
    /// Returns the bytes by which its dictionary has grown.
    #[inline]
    fn push(&mut self, text: Option<&str>) -> usize {
        let (code, bytes) = text.map_or((0, 0), |text| match self.distinct.get_index_of(text) {
            Some(known) => (known + 1, 0),
            None => (self.distinct.insert_full(text.into()).0 + 1, text.len()),
        });
        self.codes.push(u16::try_from(code).unwrap_or(0));
        bytes
    }

    #[inline]
    fn get(&self, row: usize) -> Option<&str> {
        let at = self.codes.get(row)?.checked_sub(1)?;
        self.distinct.get_index(at.into()).map(|text| &**text)
    }
}

/// A value for each row of a batch, which equal cells share.
#[derive(Debug)]
pub struct ByCell<T> {
    codes: Vec<u16>,
    values: Vec<Option<T>>,
}

impl<T> ByCell<T> {
    /// `compute` gets the first row with each code.
    fn new(codes: Vec<u16>, mut compute: impl FnMut(usize) -> T) -> Self {
        let mut values = Vec::new();
        values.resize_with(
            codes.iter().max().map_or(0, |most| usize::from(*most) + 1),
            || None,
        );
        for (row, code) in codes.iter().enumerate() {
            if let Some(value @ None) = values.get_mut(usize::from(*code)) {
                *value = Some(compute(row));
            }
        }
        Self { codes, values }
    }

    /// The value of a row; `None` beyond the last.
    #[inline]
    #[must_use]
    pub fn get(&self, row: usize) -> Option<&T> {
        self.values.get(usize::from(*self.codes.get(row)?))?.as_ref()
    }

    /// The values of the distinct cells.
    pub fn distinct(&self) -> impl Iterator<Item = &T> {
        self.values.iter().flatten()
    }
}

/// Consecutive rows of a table whose labels are classes or numbers.
#[derive(Debug)]
pub struct Batch {
    schema: Arc<BatchSchema>,
    /// For each row: the parts of its location, and where its id ends in `ids`.
    heads: Vec<[u64; 3]>,
    ids: String,
    /// The labels, if they are numbers.
    values: Vec<f64>,
    numbers: Vec<f64>,
    strings: Vec<Strings>,
    bytes: usize,
}

impl Batch {
    pub(crate) fn new(schema: &Arc<BatchSchema>) -> Self {
        Self {
            heads: Vec::new(),
            ids: String::new(),
            values: Vec::new(),
            numbers: Vec::new(),
            strings: vec![Strings::default(); schema.first_spelling() + 2 * schema.spelled.len()],
            bytes: 0,
            schema: Arc::clone(schema),
        }
    }

    /// Appends a row, and returns whether the batch is full.
    pub(crate) fn push(&mut self, row: &Row) -> bool {
        let numbers = row.view.numbers().unwrap_or_default();
        if self.heads.is_empty() {
            self.numbers
                .reserve_exact((ROWS_MAX * numbers.len()).min(BYTES_MAX / size_of::<f64>() + numbers.len()));
        }
        self.ids.push_str(&row.record_id);
        let (kind, number) = row.location.parts();
        self.heads.push([kind.into(), number, self.ids.len() as u64]);
        self.values.extend(row.target.value());
        self.numbers.extend_from_slice(numbers);
        self.bytes += size_of_val(numbers);
        let slice = Some(&*row.slice).filter(|slice| *slice != CLEAN);
        let mut columns = self.strings.iter_mut();
        let mut push = |text| self.bytes += columns.next().map_or(0, |column| column.push(text));
        for text in [slice, row.target.class(), row.group.as_deref()] {
            push(text);
        }
        row.attributes.iter().for_each(|text| push(text.as_deref()));
        let mut spellings = row.spellings.iter().peekable();
        for name in &self.schema.spelled {
            let own = spellings.next_if(|(key, _)| is_key_of(key, name));
            push(own.map(|(key, _)| key.as_str()));
            push(own.map(|(_, text)| text.as_str()));
        }
        self.heads.len() >= ROWS_MAX || self.bytes >= BYTES_MAX
    }

    /// The row that was pushed at this index.
    pub(crate) fn row(&self, at: usize, mut buffers: Buffers) -> Option<Row> {
        let [kind, number, _] = *self.heads.get(at)?;
        buffers.numbers.clear();
        buffers.numbers.extend_from_slice(self.numbers(at));
        buffers.attributes.resize(self.schema.attributes.len(), None);
        for (column, own) in buffers.attributes.iter_mut().enumerate() {
            *own = (self.attribute(column, at)).map(|text| refilled(own.take().unwrap_or_default(), text));
        }
        let spelled = (self.schema.first_spelling()..self.strings.len()).step_by(2);
        Some(Row {
            location: Location::of_parts(u8::try_from(kind).ok()?, number),
            record_id: refilled(buffers.id, self.id(at)),
            slice: self
                .string(SLICES, at)
                .map_or(CLEAN.into(), |slice| slice.to_owned().into()),
            target: match self.value(at) {
                Some(value) => Target::Value(value),
                None => Target::Class(refilled(buffers.label, self.string(LABELS, at)?)),
            },
            group: self.group(at).map(str::to_owned),
            attributes: buffers.attributes,
            view: View::Numbers(buffers.numbers),
            spellings: spelled.filter_map(|column| self.spelling(column, at)).collect(),
        })
    }

    /// The number of its rows.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.heads.len()
    }

    /// The id of a row's record.
    #[must_use]
    pub fn id(&self, row: usize) -> &str {
        let end = |row: usize| usize::try_from(self.heads.get(row)?[2]).ok();
        let start = row.checked_sub(1).and_then(end).unwrap_or(0);
        end(row)
            .and_then(|end| self.ids.get(start..end))
            .unwrap_or_default()
    }

    /// The features of all rows, row by row.
    #[must_use]
    pub fn matrix(&self) -> &[f64] {
        &self.numbers
    }

    /// The features of a row, in the order of [`crate::Summary::columns`].
    #[inline]
    #[must_use]
    pub fn numbers(&self, row: usize) -> &[f64] {
        let width = self.schema.width;
        self.numbers
            .get(row * width..(row + 1) * width)
            .unwrap_or_default()
    }

    /// A row's label, if that is a number.
    #[inline]
    #[must_use]
    pub fn value(&self, row: usize) -> Option<f64> {
        self.values.get(row).copied()
    }

    /// A row's value in the attribute at this index of [`crate::Profile::attributes`].
    #[inline]
    #[must_use]
    pub fn attribute(&self, column: usize, row: usize) -> Option<&str> {
        self.string(ATTRIBUTES + column, row)
    }

    /// A row's group.
    #[must_use]
    pub fn group(&self, row: usize) -> Option<&str> {
        self.string(GROUPS, row)
    }

    /// The [`crate::Source::person`] of each row; empty without a person column.
    #[must_use]
    pub fn persons(&self, key: &PersonKey) -> ByCell<Option<PersonId>> {
        let column = self.schema.person.map_or(usize::MAX, |at| ATTRIBUTES + at);
        self.by_string(column, |cell| key.of_cell(cell?, self.schema.na_is_person))
    }

    /// Computes something from each distinct label, which is empty if labels are numbers.
    pub fn by_label<T>(&self, mut compute: impl FnMut(&str) -> T) -> ByCell<T> {
        self.by_string(LABELS, |label| compute(label.unwrap_or_default()))
    }

    /// Computes something from each distinct cell of a column, given the view and the attributes of a record that has only this cell.
    pub fn by_cell<T>(
        &self,
        name: &str,
        mut compute: impl FnMut(&View, &BTreeMap<String, String>) -> T,
    ) -> ByCell<T> {
        let (feature, columns) = self.schema.places.get(name).cloned().unwrap_or_default();
        let first_spelling = self.schema.first_spelling();
        let mut view = View::Numbers(vec![f64::NAN; feature.map_or(0, |at| at + 1)]);
        ByCell::new(self.codes(feature, &columns), |row| {
            if let (View::Numbers(numbers), Some(at)) = (&mut view, feature) {
                numbers.truncate(at);
                numbers.extend(self.numbers(row).get(at));
            }
            let entry = |column: &usize| match column.checked_sub(first_spelling) {
                None => Some((name.to_owned(), self.string(*column, row)?.to_owned())),
                Some(at) => self.spelling(*column, row).filter(|_| at % 2 == 0),
            };
            compute(&view, &columns.iter().filter_map(entry).collect())
        })
    }

    /// The view and the attributes of a row's record.
    #[must_use]
    pub fn record(&self, row: usize) -> Option<(View, BTreeMap<String, String>)> {
        let row = self.row(row, Buffers::default())?;
        let named = self.schema.attributes.iter().zip(row.attributes);
        let named = named.filter_map(|(name, value)| Some((name.clone(), value?)));
        Some((row.view, row.spellings.into_iter().chain(named).collect()))
    }

    #[inline]
    fn string(&self, column: usize, row: usize) -> Option<&str> {
        self.strings.get(column)?.get(row)
    }

    /// The key in this column, and the text in the next.
    fn spelling(&self, column: usize, row: usize) -> Option<(String, String)> {
        Some((
            self.string(column, row)?.to_owned(),
            self.string(column + 1, row)?.to_owned(),
        ))
    }

    fn by_string<T>(&self, column: usize, mut compute: impl FnMut(Option<&str>) -> T) -> ByCell<T> {
        let codes = self.strings.get(column).map(|own| own.codes.clone());
        ByCell::new(codes.unwrap_or_default(), |row| compute(self.string(column, row)))
    }

    /// Codes that are equal for the rows that agree in a feature and in these columns of strings.
    fn codes(&self, feature: Option<usize>, columns: &[usize]) -> Vec<u16> {
        let mut columns = columns
            .iter()
            .filter_map(|at| Some(&self.strings.get(*at)?.codes));
        let mut codes = columns.next().map_or_else(|| vec![0; self.rows()], Clone::clone);
        let mut refine = |cell: &dyn Fn(usize) -> Option<u64>| {
            let mut known = FxHashMap::default();
            for (row, code) in codes.iter_mut().enumerate() {
                let next = u16::try_from(known.len()).unwrap_or(0);
                *code = *known.entry((*code, cell(row))).or_insert(next);
            }
        };
        for column in columns {
            refine(&|row| column.get(row).map(|code| u64::from(*code)));
        }
        if let Some(at) = feature {
            refine(&|row| self.numbers(row).get(at).map(|number| number.to_bits()));
        }
        codes
    }
}
