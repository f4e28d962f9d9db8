//! Files beside a result: the records on which models disagree, and the page.

use std::borrow::Cow;
use std::fs::OpenOptions;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_eval::{Samples, Scored};
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_results::Evaluated;
use fieldmark_tables::{Table, Values};

use crate::args::language::Language;
use crate::failure::Failure;
use crate::output::Output;

/// Refuses before anything is asked what could not be written in the end.
pub(in crate::commands) fn check<'p>(
    paths: impl IntoIterator<Item = &'p Option<PathBuf>>,
) -> anyhow::Result<()> {
    for path in paths.into_iter().flatten() {
        if path.exists() {
            return Err(exists(path).into());
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        if let Some(folder) = folder.filter(|folder| !folder.is_dir()) {
            let message = format!(
                "{}: directory {} does not exist",
                path.display(),
                folder.display()
            );
            return Err(Failure::not_found(message).into());
        }
    }
    Ok(())
}

fn exists(path: &Path) -> Failure {
    let message = format!(
        "{}: the file already exists and will not be overwritten; remove it or choose another name",
        path.display()
    );
    Failure::new("exists", message)
}

/// Writes the requested files, and returns the path of the disagreements.
pub(super) fn write(
    found: &Evaluated,
    samples: &Samples,
    args: &Language,
    out: &Output,
) -> anyhow::Result<Option<PathBuf>> {
    let disagreements_file = match found.disagreements {
        Some(1..) if !samples.records.is_empty() => disagreements(found, samples, args, out)?,
        _ => None,
    };
    if let Some(path) = &args.predictions {
        out.note(&format!("wrote the predictions to {}", path.display()));
    }
    if let Some(path) = &args.html {
        let page = fieldmark_pages::comparison(found, samples, disagreements_file.as_deref());
        create(path, page.as_bytes())?;
        out.note(&format!("wrote the HTML report to {}", path.display()));
    }
    Ok(disagreements_file)
}

/// A new file; nothing is overwritten.
pub(in crate::commands) fn create(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    let mut file = match file {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Err(exists(path).into()),
        file => file.with_context(|| format!("{}: cannot write the file", path.display()))?,
    };
    file.write_all(bytes)
        .with_context(|| format!("{}: cannot write the file", path.display()))
}

/// The table of disputed records. Programs get one only where they say so; people find it beside them, under the next free name.
fn disagreements(
    found: &Evaluated,
    samples: &Samples,
    args: &Language,
    out: &Output,
) -> anyhow::Result<Option<PathBuf>> {
    if let Some(path) = &args.disagreements {
        create(path, table(samples)?.as_bytes())?;
        return Ok(Some(path.clone()));
    }
    if out.is_json() {
        return Ok(None);
    }
    let Some(stem) = default_stem(&found.dataset) else {
        out.note("to save the requests on which the models disagree, pass --disagreements FILE");
        return Ok(None);
    };
    let text = table(samples)?;
    for number in 1.. {
        let path = PathBuf::from(match number {
            1 => format!("{stem}.disagree.csv"),
            _ => format!("{stem}.disagree-{number}.csv"),
        });
        match create(&path, text.as_bytes()) {
            // A second run with the same answers needs no second table.
            Err(_) if path.exists() && std::fs::read(&path).is_ok_and(|known| known == text.as_bytes()) => {
                return Ok(Some(path));
            }
            Err(_) if path.exists() => {}
            Err(error) => {
                out.note(&format!("cannot write the table of disagreements: {error:#}"));
                return Ok(None);
            }
            Ok(()) => return Ok(Some(path)),
        }
    }
    Ok(None)
}

/// What the default name of that table starts with. Recorded traffic has none, because `feedback forget` cannot erase a copy.
fn default_stem(dataset: &str) -> Option<Cow<'_, str>> {
    let stem = Path::new(dataset).file_stem().unwrap_or_default();
    (!dataset.starts_with(PREFIX)).then(|| stem.to_string_lossy())
}

fn table(samples: &Samples) -> anyhow::Result<String> {
    let records: Vec<&Scored> = samples
        .records
        .iter()
        .filter(|record| record.is_disputed())
        .collect();
    let texts = |of: &dyn Fn(&Scored) -> Option<String>| {
        Values::Text(records.iter().map(|record| of(record)).collect())
    };
    let mut columns = vec![
        ("id".to_owned(), texts(&|record| Some(record.id.clone()))),
        (
            "text".to_owned(),
            texts(&|record| record.text.as_deref().map(str::to_owned)),
        ),
        (
            "right answer".to_owned(),
            texts(&|record| record.truth.as_deref().map(str::to_owned)),
        ),
    ];
    for (at, model) in samples.models.iter().enumerate() {
        let said = |record: &Scored| {
            let answer = record.answers.get(at)?.first()?;
            answer
                .read
                .as_deref()
                .or(answer.text.as_deref())
                .map(str::to_owned)
        };
        let scores = records.iter().map(|record| Some(f64::from(record.score(at))));
        columns.push((model.clone(), texts(&said)));
        columns.push((format!("{model}: score"), Values::Number(scores.collect())));
    }
    Ok(Table::new(columns)?.csv())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_traffic_is_not_copied_by_default() {
        assert_eq!(default_stem("data/tickets.csv").as_deref(), Some("tickets"));
        assert_eq!(default_stem("feedback:hf.co/author/model"), None);
    }
}
