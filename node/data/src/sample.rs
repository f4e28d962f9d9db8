//! What the columns of a model's sample table hold, by the rules of datasets.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::DataError;
use crate::layout::Kind;
use crate::roles::{has_part, id_column};
use crate::table_file::TableFile;
use crate::value::is_gap;

/// A column that a model may take.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SampleColumn {
    pub name: String,
    /// Its different words; none for numbers, and for yes and no.
    pub words: BTreeSet<String>,
    /// As in [`TableFile::dtypes`], or `date` for dates in a text file.
    pub dtype: Option<&'static str>,
}

impl TableFile<'_> {
    /// NumPy's names for the types that the file's schema states, by column. No value has a say.
    ///
    /// # Errors
    /// [`DataError`] naming the file.
    pub fn dtypes(self) -> Result<BTreeMap<String, &'static str>, DataError> {
        let table = self.typed(&|_| false)?;
        let columns = table.names.iter().zip(table.dtypes());
        Ok(columns
            .filter_map(|(name, dtype)| Some((name.clone(), dtype?)))
            .collect())
    }

    /// The columns other than ids, labels and row numbers, in their order. Of each, at most one word more than `words_max` is kept.
    ///
    /// # Errors
    /// [`DataError`] naming the file.
    pub fn features(self, words_max: usize) -> Result<Vec<SampleColumn>, DataError> {
        let mut table = self.typed(&|_| false)?;
        let dtypes = table.dtypes();
        let mut words = vec![BTreeSet::new(); table.names.len()];
        while let Some((_, row)) = table.next_row()? {
            for (words, word) in words.iter_mut().zip(row) {
                if !is_gap(&word) && words.len() <= words_max {
                    words.insert(word);
                }
            }
        }
        let id = id_column(&table.names);
        let columns = table.names.into_iter().zip(table.seen).zip(words).enumerate();
        let features = columns.filter_map(|(at, ((name, seen), words))| {
            let kind = seen.kind(at, &name);
            let is_date = matches!(kind, Kind::Dates(_) | Kind::OpenDates);
            let dtype = dtypes.get(at).copied().flatten().or(is_date.then_some("date"));
            let words = match kind {
                Kind::Empty | Kind::RowNumbers => return None,
                Kind::Numbers => BTreeSet::new(),
                Kind::Words | Kind::Dates(_) | Kind::OpenDates => words,
            };
            (!has_part(&name) && Some(at) != id).then_some(SampleColumn { name, words, dtype })
        });
        Ok(features.collect())
    }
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
        let columns = TableFile::new(&path, &crate::ReadOptions::default())
            .features(9)
            .unwrap();
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names, ["age", "smokes", "region"]);
        let words: Vec<usize> = columns.iter().map(|column| column.words.len()).collect();
        assert_eq!(words, [0, 0, 1]);
    }
}
