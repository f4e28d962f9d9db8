//! Serving a table model by column name. Its preprocessing belongs to evaluation, which supplies it as a [`Table`].

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Once};

use fieldmark_tensors::{Datatype, Tensor};
use serde_json::{Map, Value};

use crate::memory::Reservation;
use crate::request::{check, shown};
use crate::rest::off_thread;
use crate::{Failure, Request, Servable, persons};

/// The most rows and cells of one request, and the memory that each takes while it is preprocessed.
const ROWS_MAX: usize = 1 << 17;
const CELLS_MAX: usize = 1 << 21;
const ROW_BYTES: usize = 640;
const CELL_BYTES: usize = 128;
/// Columns that a message lists.
const LISTED_MAX: usize = 12;

/// One value of a row.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Cell {
    #[default]
    Missing,
    Bool(bool),
    Whole(i64),
    Number(f64),
    Text(String),
    /// A list or an object, which no column accepts.
    Nested,
}

/// A column that a model reads by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableColumn {
    pub name: String,
    /// The datatype in which a client sends it: `BYTES` for categories, dates and texts.
    pub datatype: String,
    /// Whether the model accepts a missing value.
    pub nullable: bool,
    /// The categories that the model knows.
    pub categories: Vec<String>,
    /// The model's input that has it, and its position there.
    pub place: (String, usize),
    /// Whether that input takes the index of a category.
    pub is_coded: bool,
    /// Whether that input takes the number of a date.
    pub is_date: bool,
}

/// How a client sent its rows, which decides the form of some responses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Layout {
    /// As a data frame: records, a split table or CSV.
    #[default]
    Frame,
    /// As `inputs` or `instances`.
    Tensors,
}

/// The categories in a request that the model does not know.
#[derive(Debug, Default)]
pub struct UnknownCategories {
    /// The number of cells.
    pub count: usize,
    /// A sentence for each column.
    pub warnings: Vec<String>,
}

impl UnknownCategories {
    /// Names them in a model's refusal, because a strict encoder's own error has no row.
    pub(crate) fn explain(&self, mut failure: Failure) -> Failure {
        if self.count > 0 && matches!(failure.kind, crate::Kind::Invalid | crate::Kind::Model) {
            failure.message = format!("{}. Its error was: {}", self.warnings.join("; "), failure.message);
        }
        failure
    }
}

/// The preprocessing and decoding of a table model. Its methods may block.
pub trait Table: fmt::Debug + Send + Sync {
    /// Its columns, each once.
    fn columns(&self) -> &[TableColumn];

    /// Whether the model names its columns. Otherwise it takes them by position.
    fn is_named(&self) -> bool;

    /// Whether clients may read the categories in the metadata.
    fn shows_categories(&self) -> bool;

    /// Whether two names mean the same column.
    fn is_same(&self, one: &str, other: &str) -> bool;

    /// For each of its columns, the index of the one among `names` that means it.
    fn find(&self, names: &[&str]) -> Vec<Option<usize>>;

    /// The model's inputs for these cells, which are row by row in the order of [`Self::columns`].
    ///
    /// # Errors
    /// Names the row and the column of a value that the model cannot take.
    fn inputs(&self, cells: Vec<Cell>) -> Result<(Vec<Tensor>, UnknownCategories), Failure>;

    /// The unknown categories in the model's own inputs.
    fn unknown_in(&self, inputs: &[Tensor]) -> UnknownCategories;

    /// Checks a request that sets these of MLflow's `params`.
    ///
    /// # Errors
    /// The model was imported from MLflow, whose server would return something else.
    fn check_params(&self, params: &[String]) -> Result<(), Failure>;

    /// The fields of a response: `predictions`, and for a classifier `classes` with `probabilities` or `scores`. `outputs` has only
    /// these `rows` of the request. Every field but `classes` is a list with an item for each row, or an object of such lists.
    ///
    /// # Errors
    /// The outputs are unusable.
    fn predictions(
        &self,
        outputs: &[Tensor],
        rows: Range<usize>,
        layout: Layout,
    ) -> Result<Map<String, Value>, Failure>;
}

impl Servable {
    /// Present if it takes named columns.
    #[must_use]
    pub fn table(&self) -> Option<Arc<dyn Table>> {
        self.rows().filter(|table| table.is_named())
    }

    /// Present if it takes rows, by name or by position.
    pub(crate) fn rows(&self) -> Option<Arc<dyn Table>> {
        self.pipeline.as_ref()?.table()
    }
}

/// As [`Table::find`], if every column is there.
pub(crate) fn require(table: &dyn Table, names: &[&str]) -> Result<Vec<usize>, Failure> {
    let found = find(table, names);
    let lacking = table.columns().iter().zip(&found).filter(|(_, at)| at.is_none());
    let missing = Vec::from_iter(lacking.map(|(column, _)| column.name.as_str()));
    if missing.is_empty() {
        return Ok(found.into_iter().flatten().collect());
    }
    Err(Failure::invalid(format_args!(
        "missing columns: {}; the request has {}. Send each column once, with null for a missing value",
        listed(&missing),
        listed(names)
    )))
}

/// Names the columns that a request spells differently from the model. `order` is what [`require`] returned.
pub(crate) fn inexact_matches(table: &dyn Table, names: &[&str], order: &[usize]) -> Option<String> {
    let pairs = order.iter().zip(table.columns());
    let pairs = pairs.filter_map(|(at, column)| Some((*names.get(*at)?, column.name.as_str())));
    fieldmark_results::inexact_columns(&Vec::from_iter(pairs.filter(|(given, own)| given != own)))
}

pub(crate) fn listed(names: &[&str]) -> String {
    let first = Vec::from_iter(
        names
            .iter()
            .take(LISTED_MAX)
            .map(|name| format!("'{}'", shown(name))),
    );
    match names.len() {
        0 => "none".to_owned(),
        1..=LISTED_MAX => first.join(", "),
        count => format!("{} and {} more", first.join(", "), count - LISTED_MAX),
    }
}

/// The memory that preprocessing so many rows takes.
///
/// # Errors
/// They are too many.
pub(crate) fn memory(rows: usize, columns: usize) -> Result<usize, Failure> {
    let cells = rows.saturating_mul(columns);
    if rows > ROWS_MAX || cells > CELLS_MAX {
        let message = format!(
            "the request has more than {ROWS_MAX} rows or {CELLS_MAX} values; send fewer rows at a time"
        );
        return Err(Failure::new(crate::Kind::TooLarge, message));
    }
    Ok(rows * ROW_BYTES + cells * CELL_BYTES)
}

/// As [`Table::find`]. The identifiers of persons are no model's column.
fn find(table: &dyn Table, names: &[&str]) -> Vec<Option<usize>> {
    let is_person = |at: &usize| names.get(*at) == Some(&persons::COLUMN);
    table
        .find(names)
        .into_iter()
        .map(|at| at.filter(|at| !is_person(at)))
        .collect()
}

/// The unknown categories in a request that has the model's own inputs.
pub(crate) async fn unknown_in(servable: &Servable, inputs: &[Tensor]) -> Result<UnknownCategories, Failure> {
    let has_categories =
        |table: &Arc<dyn Table>| table.columns().iter().any(|column| !column.categories.is_empty());
    let Some(table) = servable.rows().filter(has_categories) else {
        return Ok(UnknownCategories::default());
    };
    let (bytes, inputs) = (
        inputs.iter().map(|input| input.elements.bytes()).sum(),
        inputs.to_vec(),
    );
    off_thread(bytes, move || table.unknown_in(&inputs)).await
}

/// The column that a tensor of this name means. A converter replaces the signs in the name of an input for one column.
fn column_name<'n>(table: &'n dyn Table, name: &'n str) -> &'n str {
    let mut own = table.columns().iter().filter(|column| column.place.0 == name);
    match (own.next(), own.next()) {
        (Some(only), None) if table.columns().iter().all(|column| column.name != name) => &only.name,
        _ => name,
    }
}

/// If a request has one input for each column, replaces them with the model's own inputs. Returns `None` for other requests.
/// The protocol has no place for warnings, so inexact names are logged, `once`.
pub(crate) async fn by_column(
    servable: &Servable,
    request: &mut Request,
    mut held: Reservation,
    once: &Once,
) -> Result<Option<UnknownCategories>, Failure> {
    let is_own = |input: &Tensor| {
        let mut specs = servable.inputs.iter();
        input.name == persons::COLUMN
            || specs.any(|spec| spec.name == input.name && check(spec, input).is_ok())
    };
    let names = Vec::from_iter(request.inputs.iter().map(|input| input.name.as_str()));
    // The number of a date may be in another unit than the model's.
    let has_dates = |table: &dyn Table| {
        table.columns().iter().any(|column| column.is_date) && find(table, &names).iter().all(Option::is_some)
    };
    let Some(table) = servable
        .table()
        .filter(|table| has_dates(&**table) || !request.inputs.iter().all(is_own))
    else {
        return Ok(None);
    };
    if find(&*table, &names).iter().all(Option::is_none) {
        return Ok(None);
    }
    let names = Vec::from_iter(names.iter().map(|name| column_name(&*table, name)));
    let order = require(&*table, &names)?;
    if let Some(note) = inexact_matches(&*table, &names, &order) {
        once.call_once(|| tracing::warn!(model = servable.name, "{}", note.replace(char::is_control, " ")));
    }
    let columns = Vec::from_iter(order.iter().filter_map(|at| request.inputs.get(*at)).cloned());
    // Such a number could be a category or its code.
    let is_ambiguous = |(own, given): &(&TableColumn, &Tensor)| {
        own.is_coded && own.place.0 == given.name && given.datatype != Datatype::Bytes
    };
    if let Some((column, _)) = table.columns().iter().zip(&columns).find(is_ambiguous) {
        return Err(Failure::invalid(format_args!(
            "column '{}' has categories; send them as BYTES, or send every input with the datatype and shape in the metadata",
            column.name
        )));
    }
    request.inputs.retain(|input| input.name == persons::COLUMN);
    let rows = columns
        .first()
        .and_then(|first| usize::try_from(*first.shape.first()?).ok());
    let bytes = memory(rows.unwrap_or(0), columns.len())?;
    held.set(bytes)?;
    let convert = move || {
        let _held = held;
        table.inputs(cells(&columns)?)
    };
    let (inputs, unknown) = off_thread(bytes, convert).await??;
    request.inputs.extend(inputs);
    Ok(Some(unknown))
}

/// The values of these columns, row by row.
fn cells(columns: &[Tensor]) -> Result<Vec<Cell>, Failure> {
    let rows = columns
        .first()
        .and_then(|first| first.shape.first().copied())
        .unwrap_or(0);
    let count = usize::try_from(rows).unwrap_or(0).saturating_mul(columns.len());
    for column in columns {
        column.check().map_err(Failure::invalid)?;
        if rows == 0 || column.shape != [rows] && column.shape != [rows, 1] {
            return Err(Failure::invalid(format_args!(
                "column '{}' has the shape {:?}; send every column with the shape [ROWS] or [ROWS, 1], and at least one row",
                shown(&column.name),
                column.shape
            )));
        }
    }
    let mut cells = vec![Cell::Missing; count];
    for (at, column) in columns.iter().enumerate() {
        let slots = cells.iter_mut().skip(at).step_by(columns.len());
        slots.zip(values(column)?).for_each(|(slot, value)| *slot = value);
    }
    Ok(cells)
}

fn values(column: &Tensor) -> Result<Vec<Cell>, Failure> {
    let text = |(row, bytes): (usize, &bytes::Bytes)| match str::from_utf8(bytes) {
        Ok(text) => Ok(Cell::Text(text.to_owned())),
        Err(_) => Err(Failure::invalid(format_args!(
            "row {}, column '{}': the text is not UTF-8",
            row + 1,
            shown(&column.name)
        ))),
    };
    if column.datatype == Datatype::Bytes {
        return column.text_elements().iter().enumerate().map(text).collect();
    }
    if let Some(integers) = persons::integers(column) {
        return integers.iter().enumerate().map(text).collect();
    }
    let cell = |number: f64| match column.datatype {
        Datatype::Bool => Cell::Bool(number != 0.0),
        _ if number.is_nan() => Cell::Missing,
        _ => Cell::Number(number),
    };
    Ok(column.numbers().into_iter().map(cell).collect())
}
