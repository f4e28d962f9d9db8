//! Datasets without a snapshot that were checked since the node started: the next reader need not check all of their rows first.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Mutex;

use fieldmark_node_data::{DataError, DatasetFile, ReadOptions};

use crate::support::lock;

/// Most datasets that are kept in mind; the oldest one goes first.
const KEPT_MAX: usize = 16;

/// The latest checked datasets, by path and how they are read.
#[derive(Debug, Default)]
pub(crate) struct Checked(Mutex<VecDeque<(String, DatasetFile)>>);

/// Not the options themselves: not-a-number equals nothing.
fn key(path: &Path, reading: &ReadOptions) -> String {
    format!("{} {}", path.display(), serde_json::json!(reading))
}

impl Checked {
    /// Opens a dataset, and checks it if that was not done.
    ///
    /// # Errors
    /// As [`fieldmark_node_data::open_with`].
    pub(crate) fn open(&self, path: &str, reading: &ReadOptions) -> Result<DatasetFile, DataError> {
        if let Some(file) = self.known(path, reading) {
            return Ok(file);
        }
        let file = fieldmark_node_data::open_with(path, reading)?;
        self.keep(&file);
        Ok(file)
    }

    /// The dataset, if it was checked and has not been written since.
    pub(crate) fn known(&self, path: &str, reading: &ReadOptions) -> Option<DatasetFile> {
        let (files, key) = (lock(&self.0), key(path.as_ref(), reading));
        let (_, file) = files.iter().find(|(known, _)| *known == key)?;
        file.again()
    }

    /// Keeps in mind what was found.
    pub(crate) fn keep(&self, file: &DatasetFile) {
        let Some(file) = file.again() else { return };
        let key = key(file.path(), file.reading());
        let mut files = lock(&self.0);
        files.retain(|(known, _)| *known != key);
        files.push_back((key, file.without_copy()));
        if files.len() > KEPT_MAX {
            files.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dataset_that_was_written_since_is_checked_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data.csv");
        std::fs::write(&path, "id,label,a\n1,x,1\n").unwrap();
        let (checked, name) = (Checked::default(), path.to_str().unwrap());
        let first = checked.open(name, &ReadOptions::default()).unwrap();
        let reading = first.reading().clone();
        assert!(first.again().is_some());
        assert_eq!(
            checked.open(name, &reading).unwrap().records().unwrap().count(),
            1
        );
        std::fs::write(&path, "id,label,a\n1,x,1\n2,y,2\n").unwrap();
        assert!(first.again().is_none());
        assert_eq!(checked.open(name, &reading).unwrap().summary().records, 2);
    }
}
