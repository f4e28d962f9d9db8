//! Columns by which a tool marks a row as deleted, or its label as wrong. Such a row is an error; each is judged by itself.

use std::path::{Path, PathBuf};

use crate::error::{DataError, Location, shortened};
use crate::mapping::boolean;
use crate::table::{Cell, Table};

/// What a column's value says if it marks its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Marker {
    /// True: Fivetran, Debezium, Hudi and PeerDB.
    Deleted,
    /// Any value: Airbyte, and Singer or Stitch.
    DeletedAt,
    /// The change data feeds of Delta Lake and Iceberg.
    Change,
    /// Prodigy's verdict on the label.
    Answer,
}

/// The marking columns of a table.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    path: PathBuf,
    columns: Vec<(usize, Marker)>,
}

impl Markers {
    /// `has_classes` says whether the table's labels are classes, in another column than `answer`.
    pub(crate) fn find(path: &Path, names: &[String], has_classes: bool) -> Option<Self> {
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let marker = |name: &str| match name.to_ascii_lowercase().as_str() {
            "_fivetran_deleted" | "__deleted" | "_hoodie_is_deleted" | "_peerdb_is_deleted" => {
                Some(Marker::Deleted)
            }
            "_ab_cdc_deleted_at" | "_sdc_deleted_at" => Some(Marker::DeletedAt),
            "_change_type" => Some(Marker::Change),
            "answer" if has_classes && has("_task_hash") => Some(Marker::Answer),
            _ => None,
        };
        let columns = Vec::from_iter(
            names
                .iter()
                .enumerate()
                .filter_map(|(at, name)| Some((at, marker(name)?))),
        );
        (!columns.is_empty()).then(|| Self {
            path: path.to_owned(),
            columns,
        })
    }

    /// Refuses the current row of a table if it is marked.
    pub(crate) fn check(&self, table: &dyn Table, location: Location) -> Result<Location, DataError> {
        let Some((at, marker)) = self
            .columns
            .iter()
            .find(|(at, marker)| marker.marks(table.cell(*at)))
        else {
            return Ok(location);
        };
        let (expected, fix) = match marker {
            Marker::Answer => (
                "a label that was accepted in Prodigy",
                "remove the rows that were not accepted or, for a yes/no task, pass --label answer --label-map ignore=",
            ),
            _ => (
                "a row that is not marked as deleted or replaced",
                "export only the current rows",
            ),
        };
        Err(DataError::Value {
            path: self.path.clone(),
            location,
            column: table.names().get(*at).map_or("", String::as_str).into(),
            found: shortened(&table.cell(*at).text()).into(),
            expected,
            fix,
        })
    }
}

impl Marker {
    fn marks(self, cell: Cell<'_>) -> bool {
        let text = cell.text().to_ascii_lowercase();
        match self {
            // PostgreSQL writes `t`.
            Self::Deleted => text == "t" || boolean(&text) == Some(true),
            Self::DeletedAt => !cell.is_missing(),
            Self::Change => ["delete", "update_preimage", "update_before"].contains(&text.as_str()),
            Self::Answer => ["reject", "ignore"].contains(&text.as_str()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_marked_row_is_refused_and_an_unmarked_one_is_read() {
        for (column, current, marked) in [
            ("_FIVETRAN_DELETED", json!(false), json!(true)),
            ("_sdc_deleted_at", json!(null), json!("2026-12-20")),
            ("_change_type", json!("insert"), json!("delete")),
            ("answer", json!("accept"), json!("reject")),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("t.jsonl");
            let row = |id: u8, value| {
                json!({"id": id, "text": "a", "label": "x", "_task_hash": id, column: value}).to_string()
            };
            std::fs::write(&path, row(1, &current)).unwrap();
            assert_eq!(crate::open(&path).unwrap().summary().records, 1);
            std::fs::write(&path, [row(1, &current), row(2, &marked)].join("\n")).unwrap();
            let error = crate::open(&path).unwrap_err().to_string();
            assert!(error.contains(&format!("line 2, column '{column}'")), "{error}");
        }
    }

    #[test]
    fn an_answer_is_a_verdict_only_in_an_export_of_prodigy() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("t.jsonl");
        let row = json!({"id": 1, "text": "a", "label": "x", "answer": "reject"});
        std::fs::write(&path, row.to_string()).unwrap();
        assert_eq!(crate::open(&path).unwrap().summary().records, 1);
    }
}
