//! A directory of Label Studio files as the tasks of one full JSON export. A target storage writes a file for each task, or for
//! each annotation with its task inside, and names it by the id, with or without `.json`. All files are held in memory.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::annotated::check_count;
use crate::annotated::entities::exports::{BYTES_MAX, read};
use crate::annotated::input::{Listed, entries, start};
use crate::error::{DataError, Location};
use crate::folder::{Folder, is_json_part};
use crate::json_file::Members;
use crate::partitions::is_companion;

/// Files whose starts show what a directory holds. The first tasks may have no annotation.
const SAMPLED_FILES: usize = 64;

/// The tasks of a directory, in the order of their first files.
#[derive(Default)]
pub(in crate::annotated) struct Directory {
    tasks: Vec<Task>,
    /// The index of each task that came inside an annotation, by its id.
    annotated: BTreeMap<String, usize>,
    hasher: blake3::Hasher,
}

struct Task {
    id: Value,
    data: Vec<(String, Value)>,
    annotations: Vec<Value>,
}

/// A task, or an annotation with its `task`.
#[derive(Deserialize)]
struct Stored {
    #[serde(default)]
    id: Value,
    data: Option<Members<Value>>,
    #[serde(alias = "completions")]
    annotations: Option<Vec<Value>>,
    task: Option<Box<Stored>>,
}

/// The starts of the first files of a directory, without white space; empty unless they are JSON.
pub(in crate::annotated) fn compact_start(path: &Path) -> String {
    let names = entries(path).into_iter().filter(|name| !is_companion(name));
    let files = names.map(|name| path.join(name)).take(SAMPLED_FILES);
    let starts = files
        .take_while(|file| is_json_part(file))
        .map(|file| start(&file));
    let mut text = String::from_iter(starts);
    text.retain(|letter| !letter.is_ascii_whitespace());
    text
}

/// Whether a path is a directory of tasks or annotations. If it `is_known` as one, its first tasks need not be annotated.
pub(in crate::annotated) fn is_export(path: &Path, is_known: bool) -> bool {
    let start = compact_start(path);
    let has = |key: &str| start.contains(&format!("\"{key}\":"));
    let first_file_has_tasks = || {
        let first = entries(path).into_iter().find(|name| !is_companion(name));
        let mut directory = Directory::default();
        first.is_some_and(|name| directory.add_file(&path.join(name)).is_ok()) && !directory.tasks.is_empty()
    };
    (is_known && !start.is_empty() || has("from_name") || has("drafts")) && first_file_has_tasks()
}

impl Directory {
    pub(in crate::annotated) fn read(path: &Path) -> Result<Self, DataError> {
        let (mut directory, mut length) = (Self::default(), 0);
        for file in Folder::find(path)?.parts {
            length += directory.add_file(&file)?;
            check_count(path, "tasks", directory.tasks.len())?;
            if length as u64 > BYTES_MAX {
                let detail = "its files exceed the limit of 1 GiB; split the directory";
                return Err(DataError::options(path, detail.to_owned()));
            }
        }
        Ok(directory)
    }

    /// The keys of each task's data, in the order of its file.
    pub(super) fn keys(&self) -> Vec<Vec<String>> {
        let keys = |task: &Task| task.data.iter().map(|(key, _)| key.clone()).collect();
        self.tasks.iter().map(keys).collect()
    }

    /// The tasks as the records of an export.
    pub(in crate::annotated) fn records(self) -> Vec<Value> {
        let record = |task: Task| Value::from_iter(COLUMNS.into_iter().zip(task.values()));
        self.tasks.into_iter().map(record).collect()
    }

    /// The same as a table.
    pub(super) fn table(self, path: &Path) -> Listed {
        let rows = self.tasks.into_iter().zip(0..);
        let rows = rows.map(|(task, at)| Ok((Location::Index(at), task.values())));
        Listed::new(path, COLUMNS.map(str::to_owned).to_vec(), Box::new(rows))
            .with_version(self.hasher.finalize().to_hex().to_string())
    }

    /// Returns the length of the file.
    fn add_file(&mut self, file: &Path) -> Result<usize, DataError> {
        let (text, hash) = read(file)?;
        self.hasher.update(hash.as_bytes());
        self.add_json(text.as_bytes()).map_err(|error| {
            let detail = format!(
                "expected a Label Studio task or annotation, as in the other files ({error}); move it away, or start its name \
                 with _ to skip it"
            );
            DataError::options(file, detail)
        })?;
        Ok(text.len())
    }

    fn add_json(&mut self, json: &[u8]) -> serde_json::Result<()> {
        for value in serde_json::Deserializer::from_slice(json).into_iter::<Box<RawValue>>() {
            let value = value?;
            let records = match value.get().starts_with('[') {
                true => serde_json::from_str(value.get())?,
                false => vec![value],
            };
            records
                .iter()
                .try_for_each(|record| self.add_record(record.get()))?;
        }
        Ok(())
    }

    fn add_record(&mut self, json: &str) -> serde_json::Result<()> {
        let lacks = <serde_json::Error as serde::de::Error>::missing_field;
        let stored: Stored = serde_json::from_str(json)?;
        let Some(task) = stored.task else {
            self.tasks.push(Task {
                id: stored.id,
                data: stored.data.ok_or_else(|| lacks("data"))?.0,
                annotations: stored.annotations.ok_or_else(|| lacks("annotations"))?,
            });
            return Ok(());
        };
        let mut annotation: Map<String, Value> = serde_json::from_str(json)?;
        annotation.remove("task");
        if !annotation.contains_key("result") {
            return Err(lacks("result"));
        }
        if task.id.is_null() {
            return Err(lacks("task.id"));
        }
        let Stored { id, data, .. } = *task;
        let data = data.ok_or_else(|| lacks("task.data"))?.0;
        let at = *self.annotated.entry(id.to_string()).or_insert(self.tasks.len());
        match self.tasks.get_mut(at) {
            Some(known) => known.annotations.push(annotation.into()),
            None => self.tasks.push(Task {
                id,
                data,
                annotations: vec![annotation.into()],
            }),
        }
        Ok(())
    }
}

/// The names of [`Task::values`].
const COLUMNS: [&str; 3] = ["id", "data", "annotations"];

impl Task {
    fn values(self) -> Vec<Value> {
        vec![self.id, Value::from_iter(self.data), self.annotations.into()]
    }
}
