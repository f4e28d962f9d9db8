//! Reads a dataset as the rows of a table campaign. A row's cells follow from that row, the contract and the dataset's read options,
//! and are those that the released model finds for it in `evaluate`.

use std::collections::BTreeMap;

use fieldmark_fl::head::Label;
use fieldmark_fl::table::{Cells, Column, Layout, Rows};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{DatasetFile, Target, TargetKind};
use fieldmark_prediction::{ColumnReader, DatasetSchema, LabelRules};
use fieldmark_protocol::PersonId;

use crate::datasets::split::{CLEAN, RowSplit};
use crate::support::invalid;

/// One row of a [`Table`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Record<'a> {
    /// Its position among the records of the file, from 0.
    pub index: usize,
    /// Its cell in each column of the layout.
    pub cells: &'a [u16],
    /// `None` if its label is outside the contract.
    pub label: Option<Label>,
    /// Its person, if the dataset has a person column.
    pub person: Option<PersonId>,
    /// Whether an additive campaign uses it for the comparison, and not for training.
    pub held_out: bool,
}

/// The rows of a dataset. They are private data.
#[derive(Debug, Clone)]
pub struct Table {
    layout: Layout,
    cells: Vec<u16>,
    entries: Vec<Entry>,
}

/// A [`Record`] with the offset of its cells.
#[derive(Debug, Clone)]
struct Entry {
    index: usize,
    start: usize,
    label: Option<Label>,
    person: Option<PersonId>,
    held_out: bool,
}

impl Table {
    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether it has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The rows by person, and otherwise in the order of the file.
    pub fn iter(&self) -> impl Iterator<Item = Record<'_>> {
        let width = self.layout.columns().len();
        self.entries.iter().map(move |entry| Record {
            index: entry.index,
            cells: self
                .cells
                .get(entry.start..entry.start + width)
                .unwrap_or_default(),
            label: entry.label,
            person: entry.person,
            held_out: entry.held_out,
        })
    }

    /// All rows.
    #[must_use]
    pub fn all(&self) -> Rows {
        self.rows(|_| true)
    }

    /// The rows that train.
    #[must_use]
    pub fn training(&self) -> Rows {
        self.rows(|record| !record.held_out)
    }

    /// The rows of the comparison.
    #[must_use]
    pub fn held_out(&self) -> Rows {
        self.rows(|record| record.held_out)
    }

    fn rows(&self, is_taken: impl Fn(&Record<'_>) -> bool) -> Rows {
        let (mut rows, mut previous) = (Rows::new(&self.layout), None);
        for record in self.iter().filter(is_taken) {
            rows.push(
                record.cells,
                record.label,
                previous.is_some() && record.person == previous,
            );
            previous = record.person;
        }
        rows
    }
}

/// Reads the slice `clean` of a file. `secret` is the data directory's dataset secret, which keys persons and the held-out split.
///
/// # Errors
/// The file lacks that slice or a column, has the wrong kind of label, or has changed since it was opened.
pub fn read(file: DatasetFile, layout: &Layout, secret: &[u8; 32]) -> Result<Table, CommandError> {
    file.check_slices([CLEAN]).map_err(invalid)?;
    let (readers, options) = (
        readers(layout, &DatasetSchema::of(&file))?,
        file.reading().clone(),
    );
    let has_values = options.target == TargetKind::Value;
    if layout.target_range().is_some() && !has_values {
        return Err(invalid(
            "the campaign's label is a number, but the dataset's labels are read as classes; use --target value",
        ));
    }
    if !layout.classes().is_empty() && has_values {
        return Err(invalid(
            "the campaign's label is a class, but the dataset's labels are read as numbers; omit --target",
        ));
    }
    let rules = LabelRules::of(&options);
    let categorical = layout
        .columns()
        .iter()
        .filter(|column| matches!(column.cells, Cells::Categories(_)));
    let file = file.with_spellings(&Vec::from_iter(categorical.map(|column| column.name.clone())));
    let (mut cells, mut entries, mut split) = (Vec::new(), Vec::new(), RowSplit::new(secret));
    let mut matched = BTreeMap::new();
    for (index, source) in file.records_with(secret).map_err(invalid)?.enumerate() {
        let source = source.map_err(invalid)?;
        let Some(view) = source.views.get(CLEAN) else {
            continue;
        };
        let (start, person) = (cells.len(), source.person);
        let label = label(&source.target, layout, rules, &mut matched);
        let record = fieldmark_prediction::Record {
            view,
            words: &source.attributes,
        };
        for (column, reader) in layout.columns().iter().zip(&readers) {
            cells.push(match column.cells {
                Cells::Edges(_) => column.of_number(reader.number(&record)),
                Cells::Categories(_) => column.of_category(&reader.category(&record)),
            });
        }
        let held_out = split.holds_out(person, cells.get(start..).unwrap_or_default(), label);
        entries.push(Entry {
            index,
            start,
            label,
            person,
            held_out,
        });
    }
    entries.sort_by_key(|entry| entry.person);
    Ok(Table {
        layout: layout.clone(),
        cells,
        entries,
    })
}

/// Finds each column of the layout in a dataset.
pub(crate) fn readers(layout: &Layout, schema: &DatasetSchema) -> Result<Vec<ColumnReader>, CommandError> {
    let wanted = layout
        .columns()
        .iter()
        .map(|Column { name, cells, .. }| match cells {
            Cells::Edges(_) => (name.as_str(), &[][..]),
            Cells::Categories(categories) => (name.as_str(), categories.as_slice()),
        });
    let wanted = Vec::from_iter(wanted);
    let readers = ColumnReader::all(schema, &wanted).into_iter().zip(&wanted);
    let readers = readers.map(|(reader, (name, _))| {
        reader.ok_or_else(|| {
            let option = fieldmark_node_data::pairs_option("--column", [("THEIRS", *name)]);
            invalid(format!("the data contract's column '{name}' is missing or ambiguous; map one column to it with {option}"))
        })
    });
    readers.collect()
}

/// `matched` has the results for earlier labels, because matching an unknown one takes longer than is planned for a row.
fn label(
    target: &Target,
    layout: &Layout,
    rules: LabelRules<'_>,
    matched: &mut BTreeMap<String, Option<Label>>,
) -> Option<Label> {
    if let Some((low, high)) = layout.target_range() {
        return target
            .value()
            .filter(|value| (low..=high).contains(value))
            .map(Label::Value);
    }
    *matched
        .entry(target.class()?.to_owned())
        .or_insert_with_key(|label| {
            let class = rules.class(label, layout.classes())?;
            layout
                .classes()
                .iter()
                .position(|known| known == class)
                .map(Label::Class)
        })
}
