//! Reading a table under a data contract: its layout follows from the contract, the options and the header, never from its rows.
//!
//! An invalid row is dropped and counted. What cannot be blamed on one row still refuses the file: a repeated id, because dropping
//! either row would let the other decide, and a stray quote, because it leaves open where the next row starts.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_protocol::task::{ColumnKind, Contract};
use serde::{Deserialize, Serialize};

use crate::error::{DataError, Location};
use crate::layout::{Kind, Layout};
use crate::options::ReadOptions;
use crate::predicate::Predicate;
use crate::roles::alike;
use crate::survey::may_be_index;
use crate::table::{Declared, Table};
use crate::value::{Decimal, number, whole_number};

pub(crate) mod json;
pub(crate) mod notation;

/// Most causes of dropped rows that are listed one by one.
const CAUSES_MAX: usize = 20;
/// Missing numbers may drop one row in this many. Values are rarely missing at random, so more would bias the scores.
const ROWS_PER_INCOMPLETE: u64 = 100;

/// What a data contract says about reading a table; see [`ReadOptions::under`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContractSchema {
    columns: Vec<(String, ColumnType)>,
    /// The name of the label column; empty if it is not stated.
    label: String,
    classes: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ColumnType {
    Number,
    /// Categories that are all numbers. Models may take them as numbers, and any other value is an unknown category.
    Code,
    Category,
    Text,
}

impl ReadOptions {
    /// These options with the schema of a data contract, if it lists columns. It applies to tables whose labels are classes or
    /// numbers.
    #[must_use]
    pub fn under(mut self, contract: &Contract) -> Self {
        if contract.columns.is_empty() || self.target.is_free_form() {
            return self;
        }
        let is_code = |category: &String| number(category, Decimal::Point).is_some();
        let columns = contract.columns.iter().map(|column| {
            let has_codes = !column.categories.is_empty() && column.categories.iter().all(is_code);
            let kind = match column.kind {
                ColumnKind::Number | ColumnKind::Integer => ColumnType::Number,
                ColumnKind::Category if has_codes => ColumnType::Code,
                ColumnKind::Category => ColumnType::Category,
                ColumnKind::Text => ColumnType::Text,
            };
            (column.name.clone(), kind)
        });
        self.contract = Some(Box::new(ContractSchema {
            columns: columns.collect(),
            label: contract.label_column.clone(),
            classes: contract.class_names(),
        }));
        self
    }

    /// Whether models take columns by name, so that a table needs neither numbers nor a text.
    pub(crate) fn names_inputs(&self) -> bool {
        !self.features.is_empty()
            || self
                .contract
                .as_ref()
                .is_some_and(|contract| !contract.is_textual())
    }

    /// The decimal separator, if it is stated or the file has thousands that need it.
    pub(crate) fn fixed_decimal(&self) -> Option<Decimal> {
        self.decimal.or_else(|| self.layout.as_ref()?.decimal)
    }

    /// The conditions of the slices. Invalid ones are reported when rows are read.
    fn conditions(&self) -> Vec<Predicate> {
        Vec::from_iter(
            self.slices
                .iter()
                .filter_map(|rule| Predicate::parse(&rule.condition).ok()),
        )
    }
}

impl ContractSchema {
    /// The type of a column; `None` if it is not in the contract.
    pub(crate) fn column(&self, name: &str) -> Option<ColumnType> {
        let name = unprefixed(name);
        let exact = self.columns.iter().find(|(own, _)| own == name);
        let found = exact.or_else(|| self.columns.iter().find(|(own, _)| alike(own, name)));
        found.map(|(_, kind)| *kind)
    }

    /// Whether any of its columns is a text.
    pub(crate) fn has_text(&self) -> bool {
        self.columns.iter().any(|(_, kind)| *kind == ColumnType::Text)
    }

    /// Whether it has nothing but texts.
    fn is_textual(&self) -> bool {
        self.columns.iter().all(|(_, kind)| *kind == ColumnType::Text)
    }

    /// What each column of a table holds.
    pub(crate) fn kinds(&self, table: &dyn Table, options: &ReadOptions) -> Vec<Option<Kind>> {
        let conditions = options.conditions();
        let dates = Vec::from_iter(conditions.iter().flat_map(Predicate::dates).map(unprefixed));
        let kind = |(at, name): (usize, &String)| match self.column(name) {
            Some(ColumnType::Number | ColumnType::Code) => Kind::Numbers,
            _ if dates.contains(&unprefixed(name)) || table.declared(at) == Declared::Moments => {
                Kind::Dates(None)
            }
            None if may_be_index(at, name) => Kind::RowNumbers,
            None if name.is_empty() => Kind::Empty,
            _ => Kind::Words,
        };
        table.names().iter().enumerate().map(kind).map(Some).collect()
    }

    /// Sets whether the label `1.0` is `1`, and whether `-` is a label.
    pub(crate) fn settle_labels(&self, layout: &mut Layout, options: &ReadOptions) {
        let classes = || self.classes.iter().chain(&options.labels);
        layout.whole_labels = classes().all(|class| whole_number(class).is_none());
        layout.signs = classes().any(|class| class == "-");
    }

    /// Stands in for the mean length of a column's strings, by which texts are chosen: the contract's first text, then its others,
    /// then any column if the contract has only texts, which a file may name differently.
    pub(crate) fn text_length(&self, name: &str) -> u64 {
        let mut texts = self.columns.iter().filter(|(_, kind)| *kind == ColumnType::Text);
        match texts.position(|(own, _)| alike(own, name)) {
            // Next to other inputs, a text is a column like the others.
            Some(0) if !self.is_textual() => 5,
            _ if !self.is_textual() => 1,
            Some(0) => 1_000,
            Some(_) => 100,
            None => 10,
        }
    }
}

/// The rows that were dropped. The counts are stored and shown to approvers, so they hold no value of a cell.
#[derive(Debug, Default)]
pub(crate) struct Dropped {
    rows: u64,
    /// Those with a missing number.
    incomplete: u64,
    /// How many rows have each cause, and the first of them.
    causes: BTreeMap<String, (u64, Option<Location>)>,
}

impl Dropped {
    pub(crate) fn add(&mut self, error: &DataError) {
        let cause = match error {
            DataError::Value {
                column,
                expected,
                fix,
                ..
            } => Some(format!("column '{column}' must have {expected}; {fix}")),
            DataError::OutOfRange {
                column, low, high, ..
            } => Some(format!(
                "column '{column}' must be from {low} to {high}; correct it, or change --range"
            )),
            DataError::Width { expected, .. } => Some(format!(
                "a row must have {expected} values; quote those that contain the delimiter"
            )),
            DataError::Annotation { detail, .. } => Some(detail.to_string()),
            _ => None,
        };
        let cause = cause.filter(|cause| self.causes.len() < CAUSES_MAX || self.causes.contains_key(cause));
        let cause = cause.unwrap_or_else(|| "other errors".to_owned());
        self.causes.entry(cause).or_insert((0, error.location())).0 += 1;
        self.rows += 1;
        self.incomplete += u64::from(error.is_missing_number());
    }

    /// One sentence for each cause, given the number of valid rows.
    pub(crate) fn describe(&self, kept: u64) -> Vec<String> {
        Vec::from_iter(self.causes.iter().map(|(cause, (count, first))| {
            let first = first
                .map(|first| format!(" (first: {first})"))
                .unwrap_or_default();
            format!("dropped {count} of {} rows{first}: {cause}", self.rows + kept)
        }))
    }

    /// The error for a file that has lost too many rows. A report on the others would spend the budget on a mistake.
    pub(crate) fn refusal(&self, path: &Path, kept: u64) -> Option<DataError> {
        let problem = if self.incomplete > ((self.rows + kept) / ROWS_PER_INCOMPLETE).max(1) {
            "too many rows have missing numbers, and leaving them out would bias the results"
        } else if self.rows > kept {
            "most rows do not fit the data contract"
        } else {
            return None;
        };
        let causes = self.describe(kept).join("\n  ");
        Some(DataError::options(path, format!("{problem}:\n  {causes}")))
    }
}

fn unprefixed(name: &str) -> &str {
    name.strip_prefix("attr.").unwrap_or(name)
}

#[cfg(test)]
mod tests;
