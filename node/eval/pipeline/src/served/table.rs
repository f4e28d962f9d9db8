//! The rows of a request, through the [`Preparation`] that `evaluate` uses.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_node_data::{DataKind, View, is_gap, match_columns, shortest_form};
use fieldmark_prediction::{DatasetSchema, Preparation, Record, RecordError, Signature, Takes};
use fieldmark_serving::{Cell, Failure, Layout, Table, TableColumn, UnknownCategories};
use fieldmark_tensors::Tensor;
use serde_json::{Map, Value, json};

use super::response::Responder;
use super::unknown::{KnownCategories, Tally};

/// The widest input without column names that takes rows.
const POSITIONS_MAX: i64 = 1 << 14;
/// How clients of the Open Inference Protocol spell a missing string, for which gRPC and binary data have no value.
const MISSING_STRINGS: [&str; 4] = ["nan", "NaN", "None", "<NA>"];

/// The [`Table`] of a model that takes columns, one vector or one text.
#[derive(Debug)]
pub(super) struct ServedTable {
    columns: Vec<TableColumn>,
    /// The categories of each column, for lookups.
    categories: Vec<BTreeSet<String>>,
    /// Whether the model names them. Otherwise it takes one text, or values by position.
    is_named: bool,
    is_text: bool,
    preparation: Preparation,
    known: KnownCategories,
    responder: Responder,
    /// Whether the model gets strings as they are written.
    as_written: bool,
    shows_categories: bool,
}

/// The numbers and the words of a row.
type Row = (View, BTreeMap<String, String>);

impl ServedTable {
    pub(super) fn new(signature: &Signature, shows_categories: bool) -> Option<Self> {
        match signature.takes() {
            Takes::Columns(names) => Self::with_columns(signature, &names, shows_categories),
            _ => {
                let (named, names) = with_positions(signature)?;
                let table = Self::with_columns(&named, &names, shows_categories)?;
                Some(Self {
                    is_named: false,
                    ..table
                })
            }
        }
    }

    fn with_columns(signature: &Signature, names: &[String], shows_categories: bool) -> Option<Self> {
        let is_text = signature.takes() == Takes::Texts;
        let places = signature
            .inputs
            .iter()
            .flat_map(|input| (0..input.columns.len().max(1)).map(move |at| (input, at)));
        let mut found = BTreeMap::new();
        for (column, (input, at)) in signature.table_columns().into_iter().zip(places) {
            let is_string = column.datatype == "BYTES" || input.categories.contains_key(&column.name);
            let takes_gaps = column.datatype == "BYTES" || column.datatype.starts_with("FP");
            let is_known = signature.strings.nullable.contains(&(input.name.clone(), at));
            found.entry(column.name.clone()).or_insert(TableColumn {
                nullable: takes_gaps && (is_string || is_known),
                is_coded: is_string && column.datatype != "BYTES",
                is_date: column.is_date,
                datatype: if is_string || column.is_date {
                    "BYTES".to_owned()
                } else {
                    column.datatype
                },
                categories: input
                    .categories
                    .get(&column.name)
                    .cloned()
                    .unwrap_or(column.categories),
                name: column.name,
                place: (input.name.clone(), at),
            });
        }
        let columns: Vec<TableColumn> = names
            .iter()
            .map(|name| found.remove(name))
            .collect::<Option<_>>()?;
        let named = |strings: bool| {
            let own = columns.iter().filter(move |column| is_string(column) == strings);
            Vec::from_iter(own.map(|column| column.name.clone()))
        };
        let schema = DatasetSchema {
            columns: named(false),
            words: named(true),
            pair: None,
            ..super::schema(DataKind::Table)
        };
        let schema = if is_text {
            super::schema(DataKind::Texts)
        } else {
            schema
        };
        Some(Self {
            known: KnownCategories::new(signature, &columns),
            categories: Vec::from_iter(columns.iter().map(|own| own.categories.iter().cloned().collect())),
            is_named: true,
            is_text,
            preparation: Preparation::new(signature, &schema).ok()?,
            responder: Responder::new(signature),
            as_written: signature.strings.as_written,
            columns,
            shows_categories,
        })
    }

    /// A row of the first categories and zeros.
    pub(super) fn example(&self) -> Value {
        let value = |column: &TableColumn| match column.categories.iter().find(|name| !name.is_empty()) {
            _ if !is_string(column) => json!(0),
            _ if column.is_date => json!("2026-01-01"),
            category => json!(category.map_or("example", String::as_str)),
        };
        let row = Value::from_iter(
            self.columns
                .iter()
                .map(|column| (column.name.clone(), value(column))),
        );
        vec![row; self.preparation.batch_size().unwrap_or(1).min(64)].into()
    }

    fn row(&self, cells: &mut [Cell], at: usize) -> Result<Row, Failure> {
        let (mut numbers, mut words) = (Vec::with_capacity(cells.len()), BTreeMap::new());
        for ((column, categories), cell) in self.columns.iter().zip(&self.categories).zip(cells) {
            let wrong = |problem| {
                Failure::invalid(format_args!(
                    "row {}, column '{}': {problem}",
                    at + 1,
                    column.name
                ))
            };
            let cell = std::mem::take(cell);
            if self.is_text {
                return Ok((View::Text(text(cell).map_err(wrong)?), words));
            }
            if is_string(column) {
                words.insert(
                    column.name.clone(),
                    self.word(column, categories, cell).map_err(wrong)?,
                );
            } else {
                numbers.push(number(column, cell).map_err(wrong)?);
            }
        }
        Ok((View::Numbers(numbers), words))
    }

    /// A cell as a file would have it.
    fn word(
        &self,
        column: &TableColumn,
        categories: &BTreeSet<String>,
        cell: Cell,
    ) -> Result<String, &'static str> {
        let word = match cell {
            Cell::Missing => return Ok(String::new()),
            Cell::Text(text)
                if column.is_coded && MISSING_STRINGS.contains(&&*text) && !categories.contains(&text) =>
            {
                return Ok(String::new());
            }
            Cell::Text(text) if text.trim().len() == text.len() => text,
            Cell::Text(text) => text.trim().to_owned(),
            Cell::Whole(number) => number.to_string(),
            Cell::Number(number) => format!("{number:?}"),
            Cell::Bool(value) => {
                let word = if value { "True" } else { "False" };
                let own = column
                    .categories
                    .iter()
                    .find(|own| own.eq_ignore_ascii_case(word));
                own.map_or(word, String::as_str).to_owned()
            }
            Cell::Nested => return Err("expected a string, found a list or an object"),
        };
        let normalised = (!self.as_written && !categories.contains(&word)).then(|| shortest_form(&word));
        Ok(normalised.flatten().unwrap_or(word))
    }

    /// The failure for the first row that cannot become an input.
    fn blamed(&self, records: &[Record<'_>], error: &RecordError) -> Failure {
        let alone = |(at, record)| {
            Some((
                at + 1,
                self.preparation.tensors(std::slice::from_ref(record)).err()?,
            ))
        };
        match records.iter().enumerate().find_map(alone) {
            Some((row, RecordError::Value { column, datatype, .. })) => Failure::invalid(format_args!(
                "row {row}, column '{column}': the value is not a known category, or does not fit the datatype {datatype}"
            )),
            Some((row, error)) => Failure::invalid(format_args!("row {row}: {error}")),
            None => Failure::invalid(error),
        }
    }

    fn unknown(&self, records: &[Record<'_>]) -> UnknownCategories {
        let mut tally = Tally::default();
        for (at, record) in records.iter().enumerate() {
            for (column, _) in self.preparation.unknown_words(record) {
                tally.add(column, at);
            }
        }
        tally.finish()
    }
}

/// A model that takes one text or one vector, with the columns `text` or 0, 1, …
fn with_positions(signature: &Signature) -> Option<(Signature, Vec<String>)> {
    let mut named = signature.clone();
    let [input] = named.inputs.as_mut_slice() else {
        return None;
    };
    input.columns = match (signature.takes(), input.shape.as_slice()) {
        _ if signature.writes() || signature.structured_kind().is_some() => return None,
        (Takes::Texts, _) => vec!["text".to_owned()],
        (Takes::Numbers | Takes::Other, [_, width @ 1..=POSITIONS_MAX]) => {
            (0..*width).map(|at| at.to_string()).collect()
        }
        _ => return None,
    };
    let names = input.columns.clone();
    Some((named, names))
}

/// The text of a model that takes nothing else, exactly as it was sent.
fn text(cell: Cell) -> Result<String, &'static str> {
    match cell {
        Cell::Text(text) => Ok(text),
        Cell::Missing => Ok(String::new()),
        _ => Err("expected a string"),
    }
}

fn is_string(column: &TableColumn) -> bool {
    column.datatype == "BYTES"
}

fn number(column: &TableColumn, cell: Cell) -> Result<f64, &'static str> {
    let number = match cell {
        Cell::Number(number) => number,
        Cell::Whole(number) => number as f64,
        Cell::Bool(value) => f64::from(value),
        Cell::Missing => f64::NAN,
        Cell::Text(text) if is_gap(text.trim()) => f64::NAN,
        Cell::Text(text) => {
            let number = shortest_form(text.trim()).and_then(|text| text.parse().ok());
            number.ok_or("expected a number, found a string that is not one")?
        }
        Cell::Nested => return Err("expected a number, found a list or an object"),
    };
    match number {
        _ if number.is_infinite() => Err("the number is infinite"),
        _ if number.is_nan() && !column.nullable => {
            Err("the value is missing, and the model is not known to accept that; send a number")
        }
        _ => Ok(number),
    }
}

impl Table for ServedTable {
    fn columns(&self) -> &[TableColumn] {
        &self.columns
    }

    fn is_named(&self) -> bool {
        self.is_named
    }

    fn shows_categories(&self) -> bool {
        self.shows_categories
    }

    fn is_same(&self, one: &str, other: &str) -> bool {
        fieldmark_node_data::alike(one, other)
    }

    fn find(&self, names: &[&str]) -> Vec<Option<usize>> {
        match_columns(
            &Vec::from_iter(self.columns.iter().map(|column| &column.name)),
            names,
        )
    }

    fn inputs(&self, mut cells: Vec<Cell>) -> Result<(Vec<Tensor>, UnknownCategories), Failure> {
        let rows = cells.chunks_mut(self.columns.len().max(1)).enumerate();
        let rows: Vec<Row> = rows
            .map(|(at, cells)| self.row(cells, at))
            .collect::<Result<_, _>>()?;
        // Padding would be recorded for feedback.
        if let Some(size) = self.preparation.batch_size().filter(|size| *size != rows.len()) {
            return Err(Failure::invalid(format_args!(
                "the model has a fixed batch size of {size}; send that many rows per request"
            )));
        }
        let records = Vec::from_iter(rows.iter().map(|(view, words)| Record { view, words }));
        let inputs = self.preparation.tensors(&records);
        Ok((
            inputs.map_err(|error| self.blamed(&records, &error))?,
            self.unknown(&records),
        ))
    }

    fn unknown_in(&self, inputs: &[Tensor]) -> UnknownCategories {
        self.known.unknown_in(inputs)
    }

    fn check_params(&self, params: &[String]) -> Result<(), Failure> {
        self.responder.check(params)
    }

    fn predictions(
        &self,
        outputs: &[Tensor],
        rows: Range<usize>,
        layout: Layout,
    ) -> Result<Map<String, Value>, Failure> {
        self.responder.fields(outputs, &rows, layout)
    }
}
