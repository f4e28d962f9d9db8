//! Rows with named columns, through the [`Preparation`] that `evaluate` uses.

use std::collections::BTreeMap;

use fieldmark_node_data::{DataKind, View, is_gap, plain_name, shortest_form};
use fieldmark_prediction::{
    DatasetSchema, Decoder, Prediction, Preparation, Record, RecordError, Signature, Takes,
};
use fieldmark_serving::{Cell, Failure, Kind, Table, TableColumn, UnknownCategories};
use fieldmark_tensors::Tensor;
use serde_json::{Map, Value, json};

use super::unusable;

/// The [`Table`] of a model that names its columns.
#[derive(Debug)]
pub(super) struct ServedTable {
    columns: Vec<TableColumn>,
    /// Their names without case, spaces, `-` and `_`, unless two are then the same.
    plain: Vec<Option<String>>,
    preparation: Preparation,
    decoder: Decoder,
    /// Whether the model gets strings as they are written.
    as_written: bool,
    shows_categories: bool,
}

/// The numbers and the words of a row.
type Row = (View, BTreeMap<String, String>);

impl ServedTable {
    pub(super) fn new(signature: &Signature, shows_categories: bool) -> Option<Self> {
        let Takes::Columns(names) = signature.takes() else {
            return None;
        };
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
        let plain = || names.iter().map(|name| String::from_iter(plain_name(name)));
        let unique = only(plain());
        Some(Self {
            plain: plain()
                .map(|name| unique.get(&name).copied().flatten().map(|_| name))
                .collect(),
            preparation: Preparation::new(signature, &schema).ok()?,
            decoder: signature.served_decoder(),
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
        for (column, cell) in self.columns.iter().zip(cells) {
            let wrong = |problem| {
                Failure::invalid(format_args!(
                    "row {}, column '{}': {problem}",
                    at + 1,
                    column.name
                ))
            };
            let cell = std::mem::take(cell);
            if is_string(column) {
                words.insert(column.name.clone(), self.word(column, cell).map_err(wrong)?);
            } else {
                numbers.push(number(column, cell).map_err(wrong)?);
            }
        }
        Ok((View::Numbers(numbers), words))
    }

    /// A cell as a file would have it.
    fn word(&self, column: &TableColumn, cell: Cell) -> Result<String, &'static str> {
        let word = match cell {
            Cell::Missing => return Ok(String::new()),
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
        let normalised =
            (!self.as_written && !column.categories.contains(&word)).then(|| shortest_form(&word));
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
        let mut columns = BTreeMap::<&str, (usize, usize)>::new();
        for (at, record) in records.iter().enumerate() {
            for (column, _) in self.preparation.unknown_words(record) {
                columns.entry(column).or_insert((at + 1, 0)).1 += 1;
            }
        }
        let warning = |(column, (row, count)): (&&str, &(usize, usize))| {
            let others = match count - 1 {
                0 => String::new(),
                more => format!(" (and {more} more)"),
            };
            format!("row {row}{others}, column '{column}': the model does not know this category")
        };
        UnknownCategories {
            count: columns.values().map(|(_, count)| count).sum(),
            warnings: columns.iter().map(warning).collect(),
        }
    }
}

/// The index of each name, or `None` if it is repeated.
fn only(names: impl Iterator<Item = String>) -> BTreeMap<String, Option<usize>> {
    let mut all = BTreeMap::new();
    for (at, name) in names.enumerate() {
        all.entry(name)
            .and_modify(|only| *only = None)
            .or_insert(Some(at));
    }
    all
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

    fn shows_categories(&self) -> bool {
        self.shows_categories
    }

    fn is_same(&self, one: &str, other: &str) -> bool {
        fieldmark_node_data::alike(one, other)
    }

    /// As in a file: the same name, or else the only one that differs in case, spaces, `-` and `_` alone.
    fn find(&self, names: &[&str]) -> Vec<Option<usize>> {
        let exact = only(names.iter().map(|name| (*name).to_owned()));
        let alike = std::cell::LazyCell::new(|| only(names.iter().map(|name| plain_name(name).collect())));
        let find = |(column, plain): (&TableColumn, &Option<String>)| match exact.get(&column.name) {
            Some(at) => *at,
            None => *alike.get(plain.as_ref()?)?,
        };
        self.columns.iter().zip(&self.plain).map(find).collect()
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

    fn predictions(&self, outputs: &[Tensor], rows: usize) -> Result<Map<String, Value>, Failure> {
        let decoded = self.decoder.decode(outputs, rows).map_err(unusable)?;
        if decoded.len() != rows {
            return Err(unusable(format_args!(
                "expected {rows} predictions, found {}",
                decoded.len()
            )));
        }
        // scikit-learn returns whole classes as numbers.
        let whole = |class: &str| {
            class
                .parse::<i64>()
                .ok()
                .filter(|number| number.to_string() == class)
        };
        let are_whole = self.decoder.classes().iter().all(|class| whole(class).is_some());
        let class = |class: &str| {
            whole(class)
                .filter(|_| are_whole)
                .map_or_else(|| json!(class), Value::from)
        };
        let (mut predictions, mut probabilities) = (Vec::with_capacity(rows), Vec::new());
        for (at, prediction) in decoded.iter().enumerate() {
            if prediction.is_invalid() || prediction.numbers().iter().any(|number| !number.is_finite()) {
                let message = format!("row {}: the model returned NaN or infinity", at + 1);
                return Err(Failure::new(Kind::Model, message));
            }
            predictions.push(match prediction {
                Prediction::Value(value) => json!(value),
                Prediction::Vector(vector) => json!(vector),
                Prediction::Labels(labels, own, cutoff) => {
                    probabilities.push(json!(own));
                    let applying = Prediction::applying(own, *cutoff).filter_map(|at| labels.get(at));
                    applying.map(|label| class(label)).collect()
                }
                other => other.text().map_or(Value::Null, |text| class(&text)),
            });
            if let Prediction::Class(_, scores) = prediction
                && self.decoder.has_probabilities()
            {
                probabilities.push(json!(scores.probabilities()));
            }
        }
        let mut fields = Map::from_iter([("predictions".to_owned(), predictions.into())]);
        if !probabilities.is_empty() {
            let classes = self.decoder.classes().iter().map(|name| class(name));
            fields.insert("classes".to_owned(), classes.collect());
            fields.insert("probabilities".to_owned(), probabilities.into());
        }
        Ok(fields)
    }
}
