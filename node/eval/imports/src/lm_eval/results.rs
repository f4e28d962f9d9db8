//! The `results_*.json` that lm-eval writes beside its samples.

use std::path::Path;

use serde_json::Value;

use super::FileName;
use crate::json;

/// What a run states about one task. Every lookup fails if the file is missing or damaged.
pub(super) struct Results<'a> {
    all: Value,
    task: &'a str,
}

impl<'a> Results<'a> {
    /// The results beside a file of samples.
    pub(super) fn beside(path: &Path, name: &FileName<'a>) -> Self {
        let text = std::fs::read(path.with_file_name(format!("results_{}.json", name.date)));
        Self {
            all: json::read(&text.unwrap_or_default(), &mut Vec::new()).unwrap_or_default(),
            task: name.task,
        }
    }

    fn of_task(&self, section: &str, key: &str) -> Option<&Value> {
        self.all.get(section)?.get(self.task)?.get(key)
    }

    pub(super) fn model(&self) -> Option<&str> {
        self.all
            .get("model_name")?
            .as_str()
            .filter(|name| !name.is_empty())
    }

    /// The name of the filter at this position of the task's list.
    pub(super) fn filter(&self, at: usize) -> Option<&str> {
        match self.of_task("configs", "filter_list") {
            Some(filters) => filters.get(at)?.get("name")?.as_str(),
            None => (at == 0 && self.of_task("configs", "task").is_some()).then_some("none"),
        }
    }

    pub(super) fn records(&self) -> Option<u64> {
        self.of_task("n-samples", "effective")?.as_u64()
    }

    pub(super) fn score(&self, metric: &str, filter: &str) -> Option<f64> {
        self.of_task("results", &format!("{metric},{filter}"))?.as_f64()
    }

    pub(super) fn is_lower_better(&self, metric: &str) -> bool {
        self.of_task("higher_is_better", metric) == Some(&Value::Bool(false))
    }
}
