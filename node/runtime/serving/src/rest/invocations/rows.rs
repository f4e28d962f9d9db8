//! Reads the rows of a request straight into cells, in the order of the model's columns.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use fieldmark_tensors::Tensor;
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::request::shown;
use crate::table::{memory, require};
use crate::{Cell, Failure, Request, Table, persons};

/// The most values of one row, with those that the model does not read.
const WIDTH_MAX: usize = 1 << 16;
const HEADER_BYTES_MAX: usize = 2 << 20;
const FORMS: &str = r#"send a list of records such as [{"column": value}], {"dataframe_records": […]} or {"dataframe_split": {"columns": […], "data": […]}}; in pandas, use to_json(orient="records") or to_json(orient="split")"#;

/// The fields of a request that is an object.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'j> {
    #[serde(borrow, alias = "instances", alias = "inputs")]
    dataframe_records: Option<&'j RawValue>,
    #[serde(borrow)]
    dataframe_split: Option<Box<Envelope<'j>>>,
    #[serde(borrow)]
    data: Option<&'j RawValue>,
    #[serde(borrow)]
    columns: Option<&'j RawValue>,
    #[serde(rename = "index")]
    _index: Option<IgnoredAny>,
    /// MLflow's clients may send it empty.
    #[serde(rename = "params")]
    _params: Option<NoParameters>,
    id: Option<Cell>,
    slice: Option<Cell>,
    person: Option<Cell>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoParameters {}

/// A request with its id, slice and persons, and the cells of its rows.
pub(super) fn parse(table: &dyn Table, json: &[u8]) -> Result<(Request, Vec<Cell>), Failure> {
    let unreadable = |error: serde_json::Error| {
        let has = |word: &[u8]| json.windows(word.len()).any(|part| part == word);
        let advice = match error.is_syntax() && (has(b"NaN") || has(b"Infinity")) {
            true => "JSON has no NaN or Infinity, so send null for a missing value",
            false => FORMS,
        };
        let cause = persons::unreadable(json, &error).message;
        Failure::invalid(format_args!(
            "invalid request: {}; {advice}",
            String::from_iter(cause.chars().take(300))
        ))
    };
    let json = json.strip_prefix(b"\xef\xbb\xbf").unwrap_or(json);
    let is_list = json.trim_ascii_start().starts_with(b"[");
    let mut envelope: Envelope<'_> = match is_list {
        true => Envelope::default(),
        false => serde_json::from_slice(json).map_err(unreadable)?,
    };
    let (columns, data) = match (envelope.dataframe_split.take(), envelope.data) {
        (Some(split), None) => (split.columns, split.data),
        (None, data) => (envelope.columns.take(), data),
        (Some(_), data) => (None, data),
    };
    let mut reader = Reader::new(table);
    let list = match (envelope.dataframe_records, columns, data) {
        _ if is_list => json,
        (Some(records), None, None) => records.get().as_bytes(),
        (None, Some(columns), Some(data)) => {
            if columns.get().len() > HEADER_BYTES_MAX {
                return Err(Failure::too_large(columns.get().len(), HEADER_BYTES_MAX).within("'columns':"));
            }
            // pandas writes the names 0, 1, … as numbers.
            let columns: Vec<Cell> = serde_json::from_str(columns.get()).map_err(unreadable)?;
            reader.name(columns.into_iter().map(text).collect())?;
            data.get().as_bytes()
        }
        _ => return Err(Failure::invalid(format_args!("invalid request: {FORMS}"))),
    };
    let mut parser = serde_json::Deserializer::from_slice(list);
    if let Err(error) = parser
        .deserialize_seq(List(&mut reader))
        .and_then(|()| parser.end())
    {
        return Err(reader.failure.unwrap_or_else(|| unreadable(error)));
    }
    if reader.rows == 0 {
        return Err(Failure::invalid("the request has no rows"));
    }
    let mut request = envelope.request()?;
    if reader.person.is_some() {
        let shape = [i64::try_from(reader.rows).unwrap_or(i64::MAX)];
        request
            .inputs
            .push(Tensor::texts(persons::COLUMN, shape, reader.persons));
    }
    Ok((request, reader.cells))
}

impl Envelope<'_> {
    fn request(self) -> Result<Request, Failure> {
        let mut request = Request::default();
        for (name, value) in [
            ("id", self.id),
            ("slice", self.slice),
            (persons::PARAMETER, self.person),
        ] {
            let Some(value) = value.map(identifier) else {
                continue;
            };
            let value = value.ok_or_else(|| {
                Failure::invalid(format_args!("'{name}' must be a string or a whole number"))
            })?;
            match name {
                "id" => request.id = value,
                _ => drop(
                    request
                        .parameters
                        .insert(name.to_owned(), crate::Parameter::Text(value)),
                ),
            }
        }
        Ok(request)
    }
}

fn identifier(cell: Cell) -> Option<String> {
    match cell {
        Cell::Text(text) => Some(text),
        Cell::Whole(number) => Some(number.to_string()),
        // pandas makes whole numbers floats in a column with missing values.
        Cell::Number(number) if number.fract() == 0.0 && number.abs() < 9e15 => Some(number.to_string()),
        Cell::Missing => Some(String::new()),
        _ => None,
    }
}

fn text(cell: Cell) -> String {
    identifier(cell).unwrap_or_default()
}

/// Collects rows. The columns are those of a split table, or the keys of the first record.
struct Reader<'t> {
    table: &'t dyn Table,
    names: Vec<String>,
    by_name: BTreeMap<String, usize>,
    /// By position, whether the model or the recorder reads the column.
    is_read: Vec<bool>,
    /// Positions in `names`: of each of the model's columns, and of the persons.
    order: Vec<usize>,
    person: Option<usize>,
    /// The current row, by position.
    row: Vec<Option<Cell>>,
    rows: usize,
    cells: Vec<Cell>,
    persons: Vec<String>,
    /// Why reading was stopped.
    failure: Option<Failure>,
}

impl<'t> Reader<'t> {
    fn new(table: &'t dyn Table) -> Self {
        Self {
            table,
            names: Vec::new(),
            by_name: BTreeMap::new(),
            is_read: Vec::new(),
            order: Vec::new(),
            person: None,
            row: Vec::new(),
            rows: 0,
            cells: Vec::new(),
            persons: Vec::new(),
            failure: None,
        }
    }

    fn name(&mut self, names: Vec<String>) -> Result<(), Failure> {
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
        self.order = require(self.table, &Vec::from_iter(names.iter().map(String::as_str)))?;
        self.person = self.by_name.get(persons::COLUMN).copied();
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

    fn wrong(&self, problem: impl fmt::Display) -> Failure {
        Failure::invalid(format_args!("row {}{problem}", self.rows + 1))
    }

    fn end_row(&mut self) -> Result<(), Failure> {
        memory(self.rows + 1, self.order.len())?;
        for at in self.order.iter().chain(&self.person) {
            let Some(cell) = self.row.get_mut(*at).and_then(Option::take) else {
                let name = shown(self.names.get(*at).map_or("", String::as_str));
                return Err(self.wrong(format_args!(
                    " has no column '{name}'; send null for a missing value"
                )));
            };
            if Some(*at) != self.person {
                self.cells.push(cell);
                continue;
            }
            let problem = format_args!(
                ", column '{}': expected a string or a whole number",
                persons::COLUMN
            );
            self.persons
                .push(identifier(cell).ok_or_else(|| self.wrong(problem))?);
        }
        self.rows += 1;
        Ok(())
    }

    /// Stops the parser with a failure.
    fn checked<E: de::Error>(&mut self, result: Result<(), Failure>) -> Result<(), E> {
        result.map_err(|failure| {
            self.failure = Some(failure);
            E::custom("stopped")
        })
    }
}

struct List<'r, 't>(&'r mut Reader<'t>);

impl<'de> Visitor<'de> for List<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of rows")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut rows: A) -> Result<(), A::Error> {
        while rows.next_element_seed(&mut *self.0)?.is_some() {
            let ended = self.0.end_row();
            self.0.checked(ended)?;
        }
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

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<(), A::Error> {
        let mut count = 0;
        while let Some(cell) = values.next_element()? {
            if let Some(slot) = self.row.get_mut(count) {
                *slot = Some(cell);
            }
            count += 1;
        }
        let failure = match self.names.len() {
            0 => self.wrong(format_args!(" has no column names; {FORMS}")),
            width if width != count => {
                self.wrong(format_args!(" has {count} values, but there are {width} columns"))
            }
            _ => return Ok(()),
        };
        self.checked(Err(failure))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        if self.names.is_empty() {
            let mut names = Vec::new();
            while let Some((name, cell)) = fields.next_entry()?.filter(|_| names.len() <= WIDTH_MAX) {
                names.push(name);
                self.row.push(Some(cell));
            }
            let named = self.name(names);
            return self.checked(named);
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
            if at.is_some_and(|at| self.is_read.get(at) != Some(&true)) {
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
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Cell {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Cell;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Cell, E> {
        Ok(Cell::Missing)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Cell, E> {
        Ok(Cell::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Cell, E> {
        Ok(Cell::Whole(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Cell, E> {
        Ok(i64::try_from(value).map_or_else(|_| Cell::Text(value.to_string()), Cell::Whole))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Cell, E> {
        Ok(Cell::Number(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Cell, E> {
        Ok(Cell::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, values: A) -> Result<Cell, A::Error> {
        IgnoredAny.visit_seq(values).map(|_| Cell::Nested)
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Cell, A::Error> {
        IgnoredAny.visit_map(fields).map(|_| Cell::Nested)
    }
}
