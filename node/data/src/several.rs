//! Several columns of yes and no, one for each label that may hold, read as one column that names those that do.

use std::path::{Path, PathBuf};

use crate::annotated::label_studio;
use crate::error::{DataError, Location, shortened};
use crate::options::ReadOptions;
use crate::roles::position;
use crate::table::{Cell, Cells, Declared, Table};
use crate::truth::columns_of_labels;

/// What stands for a record for which no label holds.
const NONE: &str = "none";

/// The columns that an option names with commas between them, where no single one is called so.
pub(crate) fn columns(names: &[String], stated: &str) -> Option<Vec<usize>> {
    if position(names, stated).is_some() || !stated.contains(',') {
        return None;
    }
    stated
        .split(',')
        .map(|name| position(names, name.trim()))
        .collect()
}

/// What to do about a missing label where several columns say yes or no, as those of several labels do.
pub(crate) fn proposed(path: &Path, options: &ReadOptions, error: DataError) -> DataError {
    if !matches!(error, DataError::Missing { name: "label", .. }) || options.by_row {
        return error;
    }
    if label_studio::applies(path, options) {
        let names = crate::folder::listed(&Vec::from_iter(crate::column_names(path, options)));
        let detail = format!(
            "in a Label Studio export, the label column has the name of its control; select it with --label (available: {names})"
        );
        return DataError::options(path, detail);
    }
    let columns = columns_of_labels(path, options, 2, &[]).unwrap_or_default();
    let is_flag = |values: &[String]| values.iter().all(|value| value == "0" || value == "1");
    let flags: Vec<&str> = columns
        .iter()
        .filter(|(_, values)| is_flag(values))
        .map(|(name, _)| name.as_str())
        .collect();
    if flags.len() < 2 {
        return error;
    }
    let detail = format!(
        "column 'label' not found; for multi-label data, list all label columns: {}",
        fieldmark_results::advised("--label", flags.join(","))
    );
    DataError::options(path, detail)
}

/// A table with one more column, in place of those for each label.
pub(crate) struct Several {
    path: PathBuf,
    table: Box<dyn Table>,
    /// The columns' names, without those of the labels.
    names: Vec<String>,
    labels: Vec<(usize, String)>,
    /// The labels of the current row.
    held: String,
}

impl Several {
    /// Of the columns at `places`, read as one that is called `name`.
    pub(crate) fn new(path: &Path, table: Box<dyn Table>, places: &[usize], name: &str) -> Self {
        let mut names = table.names().to_vec();
        let take = |at: &usize| Some((*at, std::mem::take(names.get_mut(*at)?)));
        let labels = places.iter().filter_map(take).collect();
        names.push(name.to_owned());
        Self {
            path: path.to_owned(),
            table,
            names,
            labels,
            held: String::new(),
        }
    }

    /// The place of the column that it adds.
    fn own(&self) -> usize {
        self.names.len().saturating_sub(1)
    }

    /// Whether a label holds in the current row.
    fn holds(&self, at: usize, label: &str, location: Location) -> Result<bool, DataError> {
        let text = self.table.cell(at).text();
        match text.to_lowercase().as_str() {
            "1" | "1.0" | "true" | "yes" => Ok(true),
            "0" | "0.0" | "false" | "no" => Ok(false),
            _ => Err(DataError::Value {
                path: self.path.clone(),
                location,
                column: label.into(),
                found: shortened(&text).into(),
                expected: "1 or 0",
                fix: "in multi-label data, each label column indicates whether that label applies",
            }),
        }
    }
}

impl Cells for Several {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        self.table.dtype(column)
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        if column == self.own() {
            return Cell::Text(&self.held);
        }
        match self.labels.iter().any(|(at, _)| *at == column) {
            true => Cell::Missing,
            false => self.table.cell(column),
        }
    }
}

impl Table for Several {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        let is_own = column == self.own() || self.labels.iter().any(|(at, _)| *at == column);
        if is_own {
            Declared::Texts
        } else {
            self.table.declared(column)
        }
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        let location = match self.table.advance()? {
            Ok(location) => location,
            Err(error) => return Some(Err(error)),
        };
        if self
            .labels
            .iter()
            .all(|(at, _)| self.table.cell(*at).is_missing())
        {
            self.held.clear();
            return Some(Ok(location));
        }
        let mut held = Vec::new();
        for (at, label) in &self.labels {
            match self.holds(*at, label, location) {
                Ok(true) => held.push(label.as_str()),
                Ok(false) => {}
                Err(error) => return Some(Err(self.table.blamed(error))),
            }
        }
        self.held = if held.is_empty() {
            NONE.to_owned()
        } else {
            held.join(", ")
        };
        Some(Ok(location))
    }

    fn version(&mut self) -> Result<String, DataError> {
        self.table.version()
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.table.written()
    }

    fn sheet(&self) -> Option<&str> {
        self.table.sheet()
    }

    fn skipped(&self) -> Vec<String> {
        self.table.skipped()
    }

    fn left_out(&self) -> &[String] {
        self.table.left_out()
    }

    fn classes(&self, column: usize) -> &[String] {
        self.table.classes(column)
    }

    fn blamed(&self, error: DataError) -> DataError {
        self.table.blamed(error)
    }

    fn has_pictures(&self) -> bool {
        self.table.has_pictures()
    }

    fn picture(&self) -> Option<&[u8]> {
        self.table.picture()
    }
}

#[cfg(test)]
mod tests {
    use crate::{ReadOptions, Target, open_with};

    #[test]
    fn a_record_has_the_labels_whose_columns_say_so() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("comments.csv");
        let rows = "record_id,text,toxic,Insult\n1,a quiet evening,0,0\n2,you silly goose,1,1\n3,a plain threat,1,0\n";
        std::fs::write(&path, rows).unwrap();
        let error = open_with(&path, &ReadOptions::default()).unwrap_err().to_string();
        assert!(error.contains("--label toxic,Insult"), "{error}");
        let options = ReadOptions {
            label: Some("toxic,insult".to_owned()),
            ..ReadOptions::default()
        };
        let file = open_with(&path, &options).unwrap();
        assert_eq!(file.summary().labels, ["none", "toxic", "toxic, Insult"]);
        let targets = file.records().unwrap().map(|record| record.unwrap().target);
        let expected = ["none", "toxic, Insult", "toxic"].map(|label| Target::Class(label.to_owned()));
        assert_eq!(targets.collect::<Vec<_>>(), expected);
        std::fs::write(&path, rows.replace("1,0\n", "1,7\n")).unwrap();
        let error = open_with(&path, &options).unwrap_err().to_string();
        assert!(
            error.contains("line 4, column 'Insult': found '7', expected 1 or 0"),
            "{error}"
        );
    }
}
