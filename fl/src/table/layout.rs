//! The cells of a contract's columns. They follow from the contract alone, with the same bits on every CPU.

use fieldmark_protocol::task::{ColumnKind, ColumnLevels, Contract, ContractColumn};

use super::{TableError, softmax};
use crate::gradient::LENGTH_MAX;
use crate::head::Label;
use crate::training::narrow;

/// Cells within the range of a numeric column without stated edges.
const CELLS: u32 = 32;
/// A range wider than this has cells that grow with their distance from zero, by up to this factor.
const WIDE: f64 = 1_000.0;
/// Most categories of a column, and most classes.
const CATEGORIES_MAX: usize = 1_000;

/// How a column's values are divided. A last cell holds the missing values.
#[derive(Clone, Debug, PartialEq)]
pub enum Cells {
    /// A number's cell is the count of these edges that are at most that number. Numbers outside the column's range are below the
    /// first edge, or reach the last.
    Edges(Vec<f32>),
    /// One cell for each category, and one for all other strings.
    Categories(Vec<String>),
}

/// A column and its cells.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    /// Its name in the contract.
    pub name: String,
    /// How its values are divided.
    pub cells: Cells,
    /// Whether its cells are the levels of a series. Its ranges are then open at both ends, and its categories can be numbers.
    pub is_level: bool,
}

impl Column {
    /// The cells of a contract's column.
    ///
    /// # Errors
    /// What the column lacks, and the fix.
    pub fn new(column: &ContractColumn) -> Result<Self, String> {
        let (name, value) = (column.name.clone(), |micro: i64| micro as f64 / 1e6);
        let cells = match (column.kind, column.min_micro.zip(column.max_micro)) {
            (ColumnKind::Text, _) => {
                Err("is free text, which has no histogram; remove it, or make it a category".to_owned())
            }
            (ColumnKind::Category, _) if column.categories.iter().any(String::is_empty) => {
                Err("has an empty category; remove it, because empty values count as missing".to_owned())
            }
            (ColumnKind::Category, _) => match column.categories.len() {
                1..=CATEGORIES_MAX => Ok(Cells::Categories(column.categories.clone())),
                _ => Err(format!(
                    "needs `categories`, a list of 1 to {CATEGORIES_MAX} values"
                )),
            },
            (_, None) => {
                Err("needs `min` and `max`, because its bins must not depend on private data".to_owned())
            }
            (kind, Some((min, max))) => {
                let (min, max) = (value(min), value(max));
                let inner = match column.edges_micro.as_slice() {
                    [] => spaced(min, max, kind == ColumnKind::Integer),
                    stated => stated.iter().copied().map(value).collect(),
                };
                Ok(edges(min, inner, max))
            }
        };
        let cells = cells.map_err(|problem| format!("column '{name}' {problem}"))?;
        Ok(Self {
            name,
            cells,
            is_level: false,
        })
    }

    fn of_levels(levels: &ColumnLevels) -> Self {
        let edges = levels.edges_micro.iter().map(|edge| narrow(*edge as f64 / 1e6));
        Self {
            name: levels.name.clone(),
            cells: match levels.categories.as_slice() {
                [] => Cells::Edges(edges.collect()),
                categories => Cells::Categories(categories.to_vec()),
            },
            is_level: true,
        }
    }

    /// Its edges, or its categories as numbers, with NaN for any other string.
    #[must_use]
    pub fn numbers(&self) -> Vec<f32> {
        match &self.cells {
            Cells::Edges(edges) => edges.clone(),
            Cells::Categories(all) => all.iter().map(|one| one.parse().unwrap_or(f32::NAN)).collect(),
        }
    }

    /// The number of cells.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "it never is")]
    pub fn len(&self) -> usize {
        2 + match &self.cells {
            Cells::Edges(edges) => edges.len(),
            Cells::Categories(categories) => categories.len(),
        }
    }

    /// The cell of missing values, which is the last.
    #[must_use]
    pub fn missing(&self) -> u16 {
        index(self.len() - 1)
    }

    /// The cell of a number; NaN is a missing value.
    #[must_use]
    pub fn of_number(&self, number: f32) -> u16 {
        match &self.cells {
            Cells::Edges(edges) if !number.is_nan() => index(edges.partition_point(|edge| *edge <= number)),
            Cells::Categories(all) if self.is_level && !number.is_nan() => index(
                all.iter()
                    .position(|one| one.parse() == Ok(number))
                    .unwrap_or(all.len()),
            ),
            _ => self.missing(),
        }
    }

    /// The cell of a string; the empty string is a missing value.
    #[must_use]
    pub fn of_category(&self, value: &str) -> u16 {
        match &self.cells {
            Cells::Categories(all) if !value.is_empty() => {
                index(all.iter().position(|one| one == value).unwrap_or(all.len()))
            }
            _ => self.missing(),
        }
    }

    /// A cell's category or interval, for people.
    #[must_use]
    pub fn describe(&self, cell: usize) -> String {
        let edges = match &self.cells {
            _ if cell >= self.len() - 1 => return "(missing)".to_owned(),
            Cells::Categories(all) => return all.get(cell).map_or("(other)", String::as_str).to_owned(),
            Cells::Edges(edges) => edges,
        };
        let max = edges.last().map_or(0.0, |edge| edge.next_down());
        match (cell.checked_sub(1).and_then(|at| edges.get(at)), edges.get(cell)) {
            (Some(from), None) if self.is_level => format!("≥ {from}"),
            (_, None) => format!("> {max}"),
            (None, Some(min)) => format!("< {min}"),
            (Some(from), Some(to)) if self.is_level || *to <= max => format!("[{from}, {to})"),
            (Some(from), _) if *from == max => max.to_string(),
            (Some(from), _) => format!("[{from}, {max}]"),
        }
    }
}

fn index(cell: usize) -> u16 {
    u16::try_from(cell).unwrap_or(u16::MAX)
}

/// The default edges inside a range, each rounded to a power of ten below half of its cell's width.
fn spaced(min: f64, max: f64, is_integer: bool) -> Vec<f64> {
    let unit = (max - min) / WIDE;
    if is_integer && unit <= 1.0 {
        // Every cell has the same number of values, or a histogram would show false peaks.
        let width = ((max - min + 1.0) / f64::from(CELLS)).ceil();
        return (1..CELLS)
            .map(|cell| min.ceil() + width * f64::from(cell))
            .collect();
    }
    let at = |cell: u32| {
        let between = |from: f64, to: f64| from + (to - from) * f64::from(cell) / f64::from(CELLS);
        match unit > 1.0 {
            true => unit * libm::sinh(between(libm::asinh(min / unit), libm::asinh(max / unit))),
            false => between(min, max),
        }
    };
    let rounded = |cell: u32| {
        let grid = libm::exp10(libm::log10((at(cell) - at(cell - 1)) / 2.0).floor());
        match is_integer && grid <= 1.0 {
            true => at(cell).ceil(),
            false => (at(cell) / grid).round() * grid,
        }
    };
    (1..CELLS).map(rounded).collect()
}

fn edges(min: f64, inner: Vec<f64>, max: f64) -> Cells {
    let inner = inner.into_iter().filter(|edge| (min..=max).contains(edge));
    // Adding zero removes the sign of a negative zero.
    let mut edges = Vec::from_iter(inner.chain([min]).map(|edge| narrow(edge) + 0.0));
    edges.push(narrow(max).next_up());
    edges.sort_by(f32::total_cmp);
    edges.dedup();
    Cells::Edges(edges)
}

/// The largest label or prediction of an unbounded layout. Times any slope, it is finite in single precision.
pub(crate) const VALUE_MAX: f64 = 1e30;

/// The cells of all columns and of the label.
#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    columns: Vec<Column>,
    label: Column,
    target_range: Option<(f64, f64)>,
    /// Whether labels and predictions may lie outside that range.
    is_unbounded: bool,
    /// The parent's findings that a selection tests: each one's column, and its first and last cell.
    findings: Vec<[u16; 3]>,
}

impl Layout {
    /// The layout of a contract, whose label is a number if there is a target range.
    ///
    /// # Errors
    /// The contract has no columns, or one of them has no range or categories.
    pub fn new(contract: &Contract, target_range: Option<(f64, f64)>) -> Result<Self, TableError> {
        if contract.columns.is_empty() {
            return Err(TableError::new(
                "the data contract has no columns; add a [[column]] section for each",
            ));
        }
        let column = |(at, column)| {
            Column::new(column).map_err(|message| TableError {
                column: Some(at),
                message,
            })
        };
        let name = Some(contract.label_column.as_str()).filter(|name| !name.is_empty());
        Ok(Self {
            label: Self::label_column(name.unwrap_or("label"), contract.class_names(), target_range)?,
            columns: contract
                .columns
                .iter()
                .enumerate()
                .map(column)
                .collect::<Result<_, _>>()?,
            target_range,
            is_unbounded: false,
            findings: Vec::new(),
        })
    }

    /// The same with findings to test: each one's column, and its first and last cell.
    #[must_use]
    pub fn testing(self, findings: Vec<[u16; 3]>) -> Self {
        Self { findings, ..self }
    }

    pub(super) fn finding_count(&self) -> usize {
        self.findings.len()
    }

    /// The [`Outcome::findings`](crate::holdout::Outcome::findings) of a row.
    pub(super) fn findings_of(&self, cells: &[u16]) -> u8 {
        let meets = |[column, first, last]: &[u16; 3]| {
            let cell = cells.get(usize::from(*column));
            u8::from(cell.is_some_and(|cell| (first..=last).contains(&cell)))
        };
        self.findings
            .iter()
            .rev()
            .fold(0, |bits, finding| (bits << 1) | meets(finding))
    }

    /// The layout of a correction, with a cell for each level. Columns without levels are left out.
    ///
    /// # Errors
    /// No column has levels, the target range is empty, or there are too many classes.
    pub fn of_levels(
        columns: &[ColumnLevels],
        classes: &[String],
        target_range: Option<(f64, f64)>,
    ) -> Result<Self, TableError> {
        let columns = Vec::from_iter(
            columns
                .iter()
                .filter(|column| column.has_levels())
                .map(Column::of_levels),
        );
        if columns.is_empty() {
            return Err(TableError::new(
                "no input column has known categories or ranges, which a correction needs",
            ));
        }
        Ok(Self {
            columns,
            label: Self::label_column("label", classes.to_vec(), target_range)?,
            target_range,
            is_unbounded: false,
            findings: Vec::new(),
        })
    }

    /// The same for a correction from task version 13, whose target range is a guess that only scales its first round.
    #[must_use]
    pub fn unbounded(self, is_unbounded: bool) -> Self {
        Self { is_unbounded, ..self }
    }

    /// The bounds to which a regressor's labels and predictions are clamped. Those of an unbounded layout only keep sums finite.
    #[must_use]
    pub fn value_bounds(&self) -> Option<(f64, f64)> {
        let range = self.target_range?;
        Some(if self.is_unbounded {
            (-VALUE_MAX, VALUE_MAX)
        } else {
            range
        })
    }

    pub(super) fn is_unbounded(&self) -> bool {
        self.is_unbounded
    }

    fn label_column(
        name: &str,
        classes: Vec<String>,
        target_range: Option<(f64, f64)>,
    ) -> Result<Column, TableError> {
        let cells = match target_range {
            Some((low, high)) if low < high && narrow(high - low).is_finite() => {
                edges(low, spaced(low, high, false), high)
            }
            Some(_) => {
                return Err(TableError::new(
                    "the minimum of the target range must be below its maximum",
                ));
            }
            None if classes.len() > CATEGORIES_MAX => {
                return Err(TableError::new(format!(
                    "a table campaign has at most {CATEGORIES_MAX} classes"
                )));
            }
            None => Cells::Categories(classes),
        };
        Ok(Column {
            name: name.to_owned(),
            cells,
            is_level: false,
        })
    }

    /// Whether it is that of a correction, whose rows have offsets.
    #[must_use]
    pub fn is_correction(&self) -> bool {
        self.columns.first().is_some_and(|column| column.is_level)
    }

    /// The probabilities or the value that a row's scores stand for.
    pub(super) fn prediction(&self, scores: impl Iterator<Item = f32>) -> Vec<f32> {
        let mut values = Vec::new();
        match self.value_bounds() {
            Some((low, high)) => values.extend(scores.map(|score| f64::from(score).clamp(low, high))),
            None => softmax(scores, &mut values),
        }
        values.into_iter().map(narrow).collect()
    }

    /// The columns, in the contract's order.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The cells of the label. Unlabelled rows count as missing.
    #[must_use]
    pub fn label(&self) -> &Column {
        &self.label
    }

    /// The classes; none for regression.
    #[must_use]
    pub fn classes(&self) -> &[String] {
        match &self.label.cells {
            Cells::Categories(classes) => classes,
            Cells::Edges(_) => &[],
        }
    }

    /// The minimum and maximum of a regression target.
    #[must_use]
    pub fn target_range(&self) -> Option<(f64, f64)> {
        self.target_range
    }

    /// The outputs of a model: one for regression and for two classes, and otherwise one for each class.
    #[must_use]
    pub fn outputs(&self) -> usize {
        match self.classes().len() {
            0..=2 => 1,
            classes => classes,
        }
    }

    /// The length of every report in a campaign of so many rounds.
    ///
    /// # Errors
    /// It exceeds the limit of a report, or there are gradient rounds and nothing to predict.
    pub fn length(&self, rounds: u32) -> Result<u32, TableError> {
        if rounds > 1 && self.classes().len() < 2 && self.target_range.is_none() {
            return Err(TableError::new(
                "an additive model needs at least two [[class]] sections, or a `target_range`",
            ));
        }
        let cells: usize = self.columns.iter().map(Column::len).sum();
        let outputs = if rounds > 1 { self.outputs() } else { 1 };
        let weights = (cells + 1) * outputs + usize::from(self.is_correction());
        let length = (cells + self.label.len() + self.parent_entries()).max(weights);
        u32::try_from(length).ok().filter(|length| *length <= LENGTH_MAX).ok_or_else(|| {
            TableError::new(format!(
                "the {cells} bins of these columns need {length} entries, but a report holds {LENGTH_MAX}; use fewer columns, \
                 categories or classes, or give numeric columns a few `edges`"
            ))
        })
    }

    /// The cell of a label; that of missing values if it does not suit the layout.
    pub(super) fn label_cell(&self, label: Option<Label>) -> u16 {
        match label {
            Some(Label::Class(class)) if class < self.classes().len() => index(class),
            Some(Label::Value(value)) => self.label.of_number(narrow(value)),
            _ => self.label.missing(),
        }
    }
}
