//! Tables whose scores are taken as stated. A [`Plan`], which never sees more than one record, turns its rows into scores.

mod plan;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use fieldmark_node_data::TableFile;

use super::names::plain;
use super::{TableProblem, cell};
use crate::error::ScoresError;
use crate::metric::Wanted;
use crate::run::{FileRuns, Run};
use crate::{Options, parallel, predictions};
use plan::{Context, Plan};

/// Reads tables or predictions files.
pub(crate) fn read(
    files: &[PathBuf],
    options: &Options,
    wanted: Wanted<'_>,
    models: &[String],
) -> Result<Vec<FileRuns>, ScoresError> {
    let context = Context {
        options,
        wanted,
        models,
        is_only_file: files.len() == 1,
    };
    parallel::each(files, |_, path| match predictions::read(path, wanted, options)? {
        Some(runs) => Ok(runs),
        None => read_table(path, &context),
    })
}

/// Runs by model, column and metric.
type Runs = BTreeMap<[String; 3], Run>;

fn read_table(path: &Path, context: &Context<'_>) -> Result<FileRuns, ScoresError> {
    let (mut file, mut runs, mut failure) = (FileRuns::default(), Runs::new(), None);
    let source = TableFile::new(path, &context.options.reading);
    for table in source.load_literal(|names| context.is_header(path, names))? {
        let rows = table
            .rows
            .into_iter()
            .map(|row| row.into_iter().map(cell).collect());
        let rows: Vec<Vec<String>> = rows.filter(|row| *row != table.names).collect();
        file.notes.extend(table.notes);
        let skipped = |column| {
            format!(
                "{}: cannot read the column {column}; it was skipped",
                path.display()
            )
        };
        file.notes.extend(table.unread.iter().map(skipped));
        if let Some(resaved) =
            predictions::read_resaved(path, context.wanted, context.options, &table.names, &rows)?
        {
            file.runs.extend(resaved.runs);
            continue;
        }
        match Plan::new(path, &table.names, context) {
            Ok(plan) => {
                add(path, &plan, &rows, &mut runs, &mut file.notes)?;
                file.notes.extend(plan.notes);
            }
            // JSON records without an id or a score are like rows with empty cells.
            Err(
                error @ (ScoresError::NoIds { .. }
                | ScoresError::NoScores { .. }
                | ScoresError::UnknownMetric { .. }),
            ) => {
                let fields = table.names.join(", ");
                file.notes.push(format!(
                    "{} records with only the fields {fields} are excluded.",
                    rows.len()
                ));
                failure = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    file.runs.extend(runs.into_values());
    if file.runs.is_empty() {
        let fix = "fill the id column with the dataset's record ids";
        return Err(failure.unwrap_or(ScoresError::NoIds {
            path: path.to_owned(),
            fix,
        }));
    }
    Ok(file)
}

/// Adds the scores of each record, from its own rows.
fn add(
    path: &Path,
    plan: &Plan<'_>,
    rows: &[Vec<String>],
    runs: &mut Runs,
    notes: &mut Vec<String>,
) -> Result<(), ScoresError> {
    let mut records: BTreeMap<String, Vec<&[String]>> = BTreeMap::new();
    for row in rows {
        records.entry(plan.id(row)).or_default().push(row);
    }
    if let Some(unnamed) = records.remove("") {
        let (count, total, path) = (unnamed.len(), rows.len(), path.display());
        notes.push(format!(
            "{count} of {total} rows of {path} have no id and are excluded."
        ));
    }
    for (id, rows) in records {
        let (metric, note) = plan.choose_metric(&rows)?;
        notes.extend(note.filter(|note| notes.last() != Some(note)));
        let mut first_rows = HashMap::new();
        for row in rows {
            for column in &plan.columns {
                let model = plan.model(column, row)?;
                let run = runs
                    .entry([model.clone(), column.name.clone(), metric.clone()])
                    .or_insert_with(|| Run {
                        file: path.to_owned(),
                        model: model.clone(),
                        metric: metric.clone(),
                        ..Run::default()
                    });
                if plain(plan.metric(row)) != metric {
                    continue;
                }
                let found = plan.score(&id, column, row);
                let first = *first_rows.entry((model, found.view.clone())).or_insert(row);
                if let Some((id_column, column)) = plan.difference(first, row) {
                    return Err(ScoresError::table(
                        path,
                        TableProblem::RecordsOrRepetitions {
                            id,
                            id_column,
                            column,
                        },
                    ));
                }
                run.answers.push(found);
            }
        }
    }
    Ok(())
}
