//! The unit of a dataset's first version. Later versions keep it, whatever their header names.
//!
//! A person column that nobody has stated must not change what earlier datasets and consents pay for, so that needs a statement.

use fieldmark_api::datasets::AddDataset;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::datasets::{self, DatasetSketch};
use fieldmark_node_core::privacy::populations;
use fieldmark_node_core::series::consent;
use fieldmark_node_data::{ColumnHeader, ReadOptions, alike};
use fieldmark_protocol::machine::Read;
use fieldmark_results::advised;

use crate::services::failure::Failure;

/// The stated options with the roles that the header gives. It blocks.
pub(super) fn first_reading(
    store: &dyn Read,
    add: &AddDataset,
    mut options: ReadOptions,
) -> Result<ReadOptions, Failure> {
    let header = ColumnHeader::of_registration(&add.path, &mut options, &[], add.no_population);
    let is_stated = options.person.is_some();
    header
        .settle_private(&mut options)
        .map_err(|refusal| refusal.of(add.path.display()))?;
    options.key_by_person();
    if let Some(column) = options.person.as_deref().filter(|_| !is_stated)
        && let Some(doubt) = doubt(store, add, &header, column)?
    {
        return Err(refusal(column, &doubt));
    }
    Ok(options)
}

/// Refuses a version with a person column that nobody has stated, if it has the rows of a source without persons, which it would close.
/// For a first version, the header shows that unless the columns were renamed.
pub(super) fn check_copies(
    store: &dyn Read,
    add: &AddDataset,
    dataset: &Dataset,
    sketch: &DatasetSketch,
) -> Result<(), Failure> {
    let Some(column) = crate::datasets::reading(dataset).person else {
        return Ok(());
    };
    let mut sources = datasets::overlapping_sources(store, sketch)?;
    let mut advice = choice(add, &column);
    if datasets::dataset(store, &add.name)?.is_some() {
        // Matching rows never close these.
        let in_series = consent::series_sources(store)?;
        sources.retain(|source| !in_series.contains(source));
        advice = format!(
            "to move its spending to these persons, add the dataset again with {}",
            advised("--person", &column)
        );
    }
    for source in sources {
        if covers_rows(store, &source)? {
            let doubt = format!(
                "source '{source}' seems to have the same records, and its budget covers single rows; {advice}"
            );
            return Err(refusal(&column, &doubt));
        }
    }
    Ok(())
}

fn refusal(column: &str, doubt: &str) -> Failure {
    Failure::invalid(format!("column '{column}' identifies persons, but {doubt}"))
}

fn covers_rows(store: &dyn Read, source: &str) -> Result<bool, Failure> {
    Ok(!populations::is_population(store, source)? && populations::joined(store, source)?.is_none())
}

fn choice(add: &AddDataset, column: &str) -> String {
    let omitted = add.population.as_ref().map_or("", |_| " without --population");
    format!(
        "pass --person none{omitted} to keep rows as the unit, or accept that with {}",
        advised("--person", column)
    )
}

/// What the owner must decide before a new dataset gets this person column.
fn doubt(
    store: &dyn Read,
    add: &AddDataset,
    header: &ColumnHeader,
    column: &str,
) -> Result<Option<String>, Failure> {
    let choice = choice(add, column);
    for old in populations::datasets_ever(store)?
        .iter()
        .filter(|old| old.persons.is_none())
    {
        let source = &old.source;
        if *source == add.name
            || old.name == add.name
            || header.resembles(&old.columns) && covers_rows(store, source)?
        {
            return Ok(Some(format!(
                "the budget of source '{source}' covers single rows, and persons may get a new one; {choice}"
            )));
        }
    }
    let (known, is_first) = (datasets::datasets(store)?, populations::names(store)?.is_empty());
    let is_affected = |data: &Dataset| {
        // Traffic has no file.
        let names_persons = data.path.is_empty() && is_first
            || populations::column_like(&data.declaration(), column).is_some();
        data.persons.is_none() && !data.no_population && names_persons
    };
    for row in consent::list(store)? {
        if datasets::dataset(store, &row.dataset)?.is_some_and(|data| is_affected(&data)) {
            let series = row.name;
            return Ok(Some(format!(
                "'{series}' was joined with rows as the unit, and may pause until it is joined again with persons; {choice}"
            )));
        }
    }
    let mut others = Vec::from_iter(
        known
            .iter()
            .filter_map(|data| Some((&data.source, crate::datasets::reading(data).person?))),
    );
    if add.population.is_some() || others.iter().any(|(_, other)| alike(other, column)) {
        others.clear();
    }
    Ok(others.first().map(|(population, other)| {
        format!(
            "population '{population}' knows its persons by '{other}'; pass {} if these are the same people, or --population with a new name",
            advised("--population", population)
        )
    }))
}
