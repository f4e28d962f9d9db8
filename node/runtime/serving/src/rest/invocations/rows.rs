//! Reads the rows of a request straight into cells, in the order of the model's columns.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::forms::FORMS;
use super::json::{Members, while_elements};
use crate::request::shown;
use crate::table::{inexact_matches, listed, memory, require};
use crate::{Cell, Failure, Table, persons};

/// The most values of one row, with those that the model does not read.
pub(super) const WIDTH_MAX: usize = 1 << 16;

/// The rows of a request.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) count: usize,
    /// Row by row, in the order of the model's columns.
    pub(super) cells: Vec<Cell>,
    /// One for each row, or none.
    pub(super) persons: Vec<String>,
    /// Whether values were matched with columns by their position.
    pub(super) is_by_position: bool,
    pub(super) warnings: Vec<String>,
}

/// Collects rows.
pub(super) struct Reader<'t> {
    table: &'t dyn Table,
    /// The request's columns; empty until they are known.
    names: Vec<String>,
    by_name: BTreeMap<String, usize>,
    /// By position, whether the model or the recorder reads the column.
    is_read: Vec<bool>,
    /// Positions in `names`: of each of the model's columns, and of the persons.
    order: Vec<usize>,
    person: Option<usize>,
    /// The current row, by position.
    row: Vec<Option<Cell>>,
    rows: Rows,
    /// The positions of the columns that some record omits.
    omitted: BTreeSet<usize>,
    /// Why reading was stopped.
    failure: Option<Failure>,
}

impl<'t> Reader<'t> {
    pub(super) fn new(table: &'t dyn Table) -> Self {
        Self {
            table,
            names: Vec::new(),
            by_name: BTreeMap::new(),
            is_read: Vec::new(),
            order: Vec::new(),
            person: None,
            row: Vec::new(),
            rows: Rows::default(),
            omitted: BTreeSet::new(),
            failure: None,
        }
    }

    /// The number of the model's columns.
    pub(super) fn width(&self) -> usize {
        self.table.columns().len()
    }

    /// Whether this is the name of the model's only input, and not that of a column.
    pub(super) fn is_input(&self, name: &str) -> bool {
        let mut columns = self.table.columns().iter();
        columns.all(|column| column.place.0 == name && column.name != name)
    }

    pub(super) fn is_read(&self, at: usize) -> bool {
        self.is_read.get(at) == Some(&true)
    }

    /// Why [`Self::read`] failed, unless the JSON is invalid.
    pub(super) fn failure(&mut self) -> Option<Failure> {
        self.failure.take()
    }

    /// Sets the request's columns.
    pub(super) fn name(&mut self, names: Vec<String>) -> Result<(), Failure> {
        if names.len() > WIDTH_MAX {
            return Err(Failure::invalid(format_args!(
                "a row has more than {WIDTH_MAX} columns"
            )));
        }
        for (at, name) in names.iter().enumerate() {
            if self.by_name.insert(name.clone(), at).is_some() {
                return Err(Failure::invalid(format_args!(
                    "column '{}' is given twice",
                    shown(name)
                )));
            }
        }
        self.person = self.by_name.get(persons::COLUMN).copied();
        let given = Vec::from_iter(names.iter().map(String::as_str));
        match require(self.table, &given) {
            Ok(order) => {
                self.rows
                    .warnings
                    .extend(inexact_matches(self.table, &given, &order));
                self.order = order;
            }
            Err(_) if !self.table.is_named() => self.take_in_order(&given)?,
            Err(failure) => return Err(failure),
        }
        self.row.resize(names.len(), None);
        self.is_read = vec![false; names.len()];
        for at in self.order.iter().chain(&self.person) {
            self.is_read
                .get_mut(*at)
                .into_iter()
                .for_each(|is_read| *is_read = true);
        }
        self.names = names;
        Ok(())
    }

    /// Gives a model without column names all columns of the request.
    fn take_in_order(&mut self, names: &[&str]) -> Result<(), Failure> {
        self.order = (0..names.len()).filter(|at| Some(*at) != self.person).collect();
        if self.order.len() != self.width() {
            return Err(Failure::invalid(format_args!(
                "the model has no column names, and takes {} values by position, but the request has the columns {}",
                self.width(),
                listed(names)
            )));
        }
        if self.width() > 1 {
            let warning = format!(
                "the model has no column names, so it reads these in order: {}",
                listed(names)
            );
            self.rows.warnings.push(warning);
        }
        Ok(())
    }

    /// Names the columns by the keys of the records in a list, if it has records. It stops at the first record that completes the
    /// model's columns, which is usually the first.
    pub(super) fn name_by_records(&mut self, list: &[u8]) -> serde_json::Result<()> {
        if !self.names.is_empty() {
            return Ok(());
        }
        let (mut names, mut seen) = (Vec::new(), BTreeSet::new());
        let mut lacking = BTreeSet::from_iter(self.table.columns().iter().map(|column| column.name.as_str()));
        let mut has_records = false;
        while_elements(list, |record| {
            let Ok(Members(members)) = serde_json::from_str(record.get()) else {
                return false;
            };
            has_records = true;
            for (name, _) in members {
                lacking.remove(name.as_str());
                if !seen.contains(&name) {
                    seen.insert(name.clone());
                    names.push(name);
                }
            }
            // Without names, only the first record gives the order.
            !lacking.is_empty() && self.table.is_named() && names.len() <= WIDTH_MAX
        })?;
        let named = if has_records { self.name(names) } else { Ok(()) };
        self.checked(named)
    }

    /// Names the columns of rows that are bare values. A model with names takes them only where that is its one numeric input.
    fn name_by_position(&mut self) -> Result<(), Failure> {
        let columns = self.table.columns();
        let is_vector = columns
            .iter()
            .enumerate()
            .all(|(at, column)| column.place.1 == at && column.datatype != "BYTES");
        if self.table.is_named() && columns.len() > 1 {
            if !is_vector {
                return Err(self.wrong(format_args!(" has no column names; {FORMS}")));
            }
            let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str()));
            let warning = format!(
                "the rows have no column names, so they are read as {}",
                listed(&names)
            );
            self.rows.warnings.push(warning);
        }
        self.rows.is_by_position = columns.len() > 1;
        self.name(columns.iter().map(|column| column.name.clone()).collect())
    }

    /// Adds the rows of a JSON list.
    pub(super) fn read(&mut self, list: &[u8]) -> serde_json::Result<()> {
        let mut parser = serde_json::Deserializer::from_slice(list);
        parser.deserialize_seq(List(self)).and_then(|()| parser.end())
    }

    /// Adds a row with a value for each of the request's columns.
    pub(super) fn push(&mut self, cells: impl Iterator<Item = Cell>) -> Result<(), Failure> {
        if self.names.is_empty() {
            self.name_by_position()?;
        }
        let mut count = 0;
        for cell in cells {
            if let Some(slot) = self.row.get_mut(count) {
                *slot = Some(cell);
            }
            count += 1;
        }
        match self.names.len() {
            width if width == count => self.end_row(),
            width => Err(self.wrong(format_args!(" has {count} values, but there are {width} columns"))),
        }
    }

    /// Adds a row from cells with their positions.
    pub(super) fn push_at(&mut self, cells: impl Iterator<Item = (usize, Cell)>) -> Result<(), Failure> {
        for (at, cell) in cells {
            if let Some(slot) = self.row.get_mut(at) {
                *slot = Some(cell);
            }
        }
        self.end_row()
    }

    pub(super) fn finish(mut self) -> Result<Rows, Failure> {
        if self.rows.count == 0 {
            return Err(Failure::invalid("the request has no rows"));
        }
        let omitted = Vec::from_iter(
            self.omitted
                .iter()
                .filter_map(|at| Some(self.names.get(*at)?.as_str())),
        );
        if !omitted.is_empty() {
            let warning = format!(
                "some records omit {}, which is read as a missing value",
                listed(&omitted)
            );
            self.rows.warnings.push(warning);
        }
        Ok(self.rows)
    }

    fn wrong(&self, problem: impl fmt::Display) -> Failure {
        Failure::invalid(format_args!("row {}{problem}", self.rows.count + 1))
    }

    fn end_row(&mut self) -> Result<(), Failure> {
        memory(self.rows.count + 1, self.order.len())?;
        for at in &self.order {
            let cell = self.row.get_mut(*at).and_then(Option::take);
            self.omitted.extend(cell.is_none().then_some(*at));
            self.rows.cells.push(cell.unwrap_or_default());
        }
        if let Some(at) = self.person {
            let person = self.row.get_mut(at).and_then(Option::take).and_then(identifier);
            let problem = format_args!(
                ", column '{}': expected a string or a whole number",
                persons::COLUMN
            );
            let person = person.ok_or_else(|| self.wrong(problem))?;
            self.rows.persons.push(person);
        }
        self.rows.count += 1;
        Ok(())
    }

    /// Stops the parser with a failure.
    fn checked<E: de::Error>(&mut self, result: Result<(), Failure>) -> Result<(), E> {
        result.map_err(|failure| {
            self.failure = Some(failure);
            E::custom("stopped")
        })
    }

    fn push_one<E: de::Error>(&mut self, cell: Cell) -> Result<(), E> {
        let pushed = self.push([cell].into_iter());
        self.checked(pushed)
    }
}

pub(super) fn identifier(cell: Cell) -> Option<String> {
    match cell {
        Cell::Text(text) => Some(text),
        Cell::Whole(number) => Some(number.to_string()),
        // pandas makes whole numbers floats in a column with missing values.
        Cell::Number(number) if number.fract() == 0.0 && number.abs() < 9e15 => Some(number.to_string()),
        Cell::Missing => Some(String::new()),
        _ => None,
    }
}

struct List<'r, 't>(&'r mut Reader<'t>);

impl<'de> Visitor<'de> for List<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of rows")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut rows: A) -> Result<(), A::Error> {
        while rows.next_element_seed(&mut *self.0)?.is_some() {}
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut Reader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

/// A key that is borrowed unless it has escapes.
#[derive(Deserialize)]
struct Key<'j>(#[serde(borrow)] Cow<'j, str>);

impl<'de> Visitor<'de> for &mut Reader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.push_one(Cell::Missing)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.push_one(Cell::Bool(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.push_one(Cell::Whole(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.push_one(Cell::deserialize(de::value::U64Deserializer::<E>::new(value))?)
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        self.push_one(Cell::Number(value))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<(), E> {
        self.push_one(Cell::deserialize(de::value::StrDeserializer::<E>::new(value))?)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<(), A::Error> {
        let mut invalid = None;
        let cells = std::iter::from_fn(|| {
            values
                .next_element()
                .map_err(|error| invalid = Some(error))
                .ok()?
        });
        let pushed = self.push(cells);
        invalid.map_or_else(|| self.checked(pushed), Err)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        if self.names.is_empty() {
            let failure = self.wrong(format_args!(" has more than {WIDTH_MAX} columns"));
            return self.checked(Err(failure));
        }
        let mut next = 0;
        while let Some((Key(name), cell)) = fields.next_entry::<Key<'de>, Cell>()? {
            // Records usually have their keys in the same order.
            let is_next = self.names.get(next).is_some_and(|own| *own == name);
            let at = if is_next {
                Some(next)
            } else {
                self.by_name.get(&*name).copied()
            };
            next += 1;
            if at.is_some_and(|at| !self.is_read(at)) {
                continue;
            }
            let problem = match at
                .and_then(|at| self.row.get_mut(at))
                .map(|slot| slot.replace(cell))
            {
                Some(Some(_)) => "is given twice",
                None if name == persons::COLUMN => "must be in every row",
                _ => continue,
            };
            let failure = self.wrong(format_args!(": column '{}' {problem}", shown(&name)));
            return self.checked(Err(failure));
        }
        let ended = self.end_row();
        self.checked(ended)
    }
}
