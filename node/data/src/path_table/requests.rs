//! What the logs of SageMaker, KServe and Databricks say about a request: whether it has predictions, and how many rows it had.

use serde::Serialize;

use super::{PathTable, RowKind, text};
use crate::json_path::{JsonPath, is_number_list};
use crate::options::ReadOptions;
use crate::roles::position;
use crate::table::Table;
use crate::value::{is_gap, whole_number};

/// The columns with the type of an event: in CloudEvents, in their HTTP headers, and in KServe's blob storage.
const EVENT_TYPES: [&str; 3] = ["type", "ce-type", "ReqType"];
const REQUEST_EVENT: &str = "org.kubeflow.serving.inference.request";
/// Where SageMaker and Databricks log the body of a request.
const BODIES: [&str; 2] = ["captureData.endpointInput.data", "request"];
/// The rows of a body in the protocols of TensorFlow Serving and MLflow, and in a plain matrix.
const ROWS: [&str; 5] = [
    ".instances[*]",
    ".dataframe_records[*]",
    ".dataframe_split.data[*]",
    ".inputs[*][0]",
    "[*][0]",
];

/// The rows of a prediction log that have no prediction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Skipped {
    /// Events that hold a request, whose response is another event.
    pub request_events: u64,
    /// Requests with an HTTP status other than 2xx.
    pub failed_requests: u64,
}

/// Empty, except for a prediction log.
#[derive(Default)]
pub(super) struct Requests {
    event_type: Option<usize>,
    status: Option<usize>,
    rows: Vec<JsonPath>,
    /// The columns of the [`PathTable`] that are logged.
    logged: Vec<usize>,
    pub(super) skipped: Skipped,
}

impl Requests {
    /// `columns` are those of the file, and `names` those with the paths.
    pub(super) fn new(columns: &[String], names: &[String], options: &ReadOptions) -> Self {
        if options.paths.rows != RowKind::Predictions {
            return Self::default();
        }
        let rows = BODIES
            .iter()
            .flat_map(|body| ROWS.map(|rows| format!("{body}{rows}")));
        let logged = options
            .paths
            .columns
            .iter()
            .map(|name| options.mapping.original(name));
        Self {
            event_type: EVENT_TYPES.iter().find_map(|name| position(columns, name)),
            status: position(columns, "response").and(position(columns, "status_code")),
            rows: rows
                .filter_map(|path| JsonPath::parse(&path, columns)?.ok())
                .collect(),
            logged: logged.filter_map(|name| position(names, name)).collect(),
            skipped: Skipped::default(),
        }
    }

    /// Whether the current row has no prediction, in which case it is counted.
    pub(super) fn skips(&mut self, table: &dyn Table) -> bool {
        let is_failed = |at: usize| {
            let status = text(table, at);
            let status = whole_number(status.trim()).unwrap_or(status.trim());
            !is_gap(status) && status.parse().is_ok_and(|code: u16| !(200..300).contains(&code))
        };
        if self.event_type.is_some_and(|at| text(table, at) == REQUEST_EVENT) {
            self.skipped.request_events += 1;
        } else if self.status.is_some_and(is_failed) {
            self.skipped.failed_requests += 1;
        } else {
            return false;
        }
        true
    }

    /// How many rows the body of the current request has, if it is logged in a known form.
    fn rows(&self, table: &dyn Table) -> Option<usize> {
        let mut found = (self.rows.iter()).filter_map(|path| path.select(&text(table, path.column)).ok());
        Some(found.find(|found| found.is_match)?.values.len())
    }
}

impl PathTable {
    /// Refuses a request for which a value of each row would be read as one row's list, such as its class probabilities.
    pub(super) fn check_lists(&self, rows: usize) -> Result<(), String> {
        for at in self.requests.logged.iter().copied() {
            let own = self.path_column(at);
            if rows > 1 && self.is_batch(at) {
                continue;
            }
            let (name, value) = (self.names.get(at).map_or("", String::as_str), text(self, at));
            let is_element = own.is_some()
                && name
                    .rsplit_once('[')
                    .is_some_and(|(list, _)| list.ends_with("predictions"));
            if !is_number_list(&value) && (!is_element || self.is_batch(at)) {
                continue;
            }
            let rows = if rows > 1 {
                rows
            } else {
                self.requests.rows(&*self.table).unwrap_or(1)
            };
            if rows > 1 && is_element && !self.is_batch(at) {
                return Err(format!(
                    "the request has {rows} rows, and '{name}' is only one of them; write [*] for the index"
                ));
            }
            if rows > 1 && value.split(',').count() == rows {
                // The first [*] of a CSV payload stands for its lines.
                let is_line = self.is_batch(at) && !name.ends_with("[*]");
                let each = if is_line { "[*][*]" } else { "[*]" };
                return Err(format!(
                    "the request has {rows} rows, and '{name}' has a value for each; read them with '{name}{each}'"
                ));
            }
        }
        Ok(())
    }
}
