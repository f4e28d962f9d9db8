//! What the columns of a model's sample table hold, by the rules of datasets.

use std::collections::BTreeSet;
use std::path::Path;

use crate::csv_file::CsvTable;
use crate::error::DataError;
use crate::layout::Kind;
use crate::options::ReadOptions;
use crate::roles::{has_part, id_column};
use crate::survey::Seen;
use crate::table::{Cell, Cells as _, Table as _};
use crate::value::is_gap;

/// A column that a model may take.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SampleColumn {
    pub name: String,
    /// Its different words; none for numbers, and for yes and no.
    pub words: BTreeSet<String>,
}

/// The columns of a CSV file but ids, labels and row numbers, in their order. Of each, at most one word more than
/// `words_max` is kept.
///
/// # Errors
/// [`DataError`] naming the file.
pub fn sample_columns(path: &Path, words_max: usize) -> Result<Vec<SampleColumn>, DataError> {
    let mut table = CsvTable::open(path, &ReadOptions::default(), |_| false)?;
    let names = table.names().to_vec();
    let mut seen: Vec<(Seen, BTreeSet<String>)> = names.iter().map(|_| Default::default()).collect();
    while let Some(location) = table.advance() {
        let location = location?;
        for (at, (seen, words)) in seen.iter_mut().enumerate() {
            let cell = table.cell(at);
            seen.take(cell, location);
            if let Cell::Text(word) = cell
                && let word = word.trim()
                && !is_gap(word)
                && words.len() <= words_max
                && !words.contains(word)
            {
                words.insert(word.to_owned());
            }
        }
    }
    let id = id_column(&names);
    let columns = names.into_iter().zip(seen).enumerate();
    let column = |(at, (name, (seen, words))): (usize, (String, (Seen, BTreeSet<String>)))| {
        let words = match seen.kind(at, &name) {
            Kind::Empty | Kind::RowNumbers => return None,
            Kind::Numbers => BTreeSet::new(),
            Kind::Words | Kind::Dates(_) | Kind::OpenDates => words,
        };
        (!has_part(&name) && Some(at) != id).then_some(SampleColumn { name, words })
    };
    Ok(columns.filter_map(column).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_flags_are_no_categories() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sample.csv");
        let text = "Unnamed: 0;Record ID;age;smokes;region;Target\n0;a;3,5;True;south;1\n1;b;NA;False;;0\n";
        std::fs::write(&path, text).unwrap();
        let columns = sample_columns(&path, 9).unwrap();
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names, ["age", "smokes", "region"]);
        let words: Vec<usize> = columns.iter().map(|column| column.words.len()).collect();
        assert_eq!(words, [0, 0, 1]);
    }
}
