//! The unit of a local result's confidence intervals, where the header names no person.
//!
//! Intervals that allow for groups of rows are right whether or not the rows of a group are alike, so one identifier that repeats
//! needs no decision. Private tasks cannot do the same, because there no value may choose a column.

use fieldmark_node_data::{DataError, DatasetFile, ReadOptions, alike, open_with};
use fieldmark_prediction::Signature;
use fieldmark_results::{DataRefusal, Refusal, advised};

use crate::binding::Identifiers;

/// The note on a person column that nobody stated.
pub(crate) fn note(column: &str) -> String {
    format!(
        "rows with the same '{column}' count as one unit in confidence intervals, as with {}",
        advised("--person", column)
    )
}

/// The file with the only identifier that repeats as its person column. An input of a model is a category, and so is the site.
pub(crate) fn with_repeated(
    file: DatasetFile,
    models: &[&Signature],
    notes: &mut Vec<String>,
) -> Result<DatasetFile, Refusal> {
    let (used, reading) = (Signature::used_columns(models), file.reading());
    let is_taken = |column: &String| {
        let has = |names: &[String]| names.iter().any(|name| alike(name, column));
        let is_positional = used.numbers.is_none() && has(&file.summary().columns);
        is_positional || models.iter().any(|model| has(&model.columns())) || has(reading.site.as_slice())
    };
    let mut columns = Vec::from_iter(
        Identifiers::read(&file)
            .repeated()
            .into_iter()
            .map(|(column, _)| column),
    );
    columns.retain(|column| reading.rows.is_none() && !is_taken(column));
    let [column] = columns.as_slice() else {
        return match columns.is_empty() {
            true => Ok(file.without_persons()),
            false => Err(DataRefusal::SeveralPersons { columns }.into()),
        };
    };
    let prefixed = format!("attr.{column}");
    let open = |column: &String| {
        let options = ReadOptions {
            person: Some(column.clone()),
            ..reading.clone()
        };
        open_with(file.path(), &options)
    };
    let grouped = open(column).or_else(|_| open(&prefixed));
    notes.push(note(column));
    grouped.map_err(|_| {
        DataRefusal::PossiblePerson {
            column: column.clone(),
        }
        .into()
    })
}

/// Whether a file has a person column in which every record has its own value. Whoever reads it next reports its errors.
pub(crate) fn has_one_record_per_person(file: &DatasetFile) -> bool {
    let roster = file
        .reading()
        .person
        .as_ref()
        .and_then(|_| file.roster(&[0; 32]).ok());
    let mut is_single = true;
    let visited = roster
        .filter(|roster| roster.rows_without_person == 0)
        .map(|roster| {
            roster.each(|person| {
                is_single &= person.count == 1;
                Ok::<_, DataError>(())
            })
        });
    matches!(visited, Some(Ok(()))) && is_single
}
