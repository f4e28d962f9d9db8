//! How far local evaluations are, for whoever waits for one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

pub(crate) use fieldmark_api::runs::Progress;
use fieldmark_node_core::io::Dataset;
use fieldmark_protocol::task::Task;

use crate::support::lock;

/// Most finished evaluations whose warnings are kept.
const WARNED_MAX: usize = 64;

type Running = Mutex<BTreeMap<String, Progress>>;
type Warnings = Mutex<VecDeque<(String, Vec<String>)>>;

/// The evaluations that are running, by the name that their callers gave them, and the warnings of the latest finished ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct Evaluations(Arc<Running>, Arc<Warnings>);

/// One that is running; it is forgotten when this is dropped.
#[derive(Debug)]
pub(crate) struct Watched<'e> {
    running: &'e Running,
    name: Option<String>,
}

impl Evaluations {
    /// Begins one; without a name nobody asks for it.
    pub(crate) fn begin(&self, name: Option<String>, records: u64) -> Watched<'_> {
        if let Some(name) = &name {
            lock(&self.0).insert(name.clone(), Progress { done: 0, records });
        }
        Watched {
            running: &self.0,
            name,
        }
    }

    /// Keeps warnings for the owner of a dataset. They quote its values, so they are neither stored nor logged.
    pub(crate) fn keep_warnings(&self, of: (&Task, &Dataset), warnings: Vec<String>) {
        let mut all = lock(&self.1);
        all.push_front((key(of), warnings));
        all.truncate(WARNED_MAX);
    }

    /// The warnings of the latest evaluation of a task's models on a dataset.
    pub(crate) fn warnings(&self, of: (&Task, &Dataset)) -> Vec<String> {
        let (all, key) = (lock(&self.1), key(of));
        all.iter()
            .find(|(known, _)| *known == key)
            .map(|(_, warnings)| warnings.clone())
            .unwrap_or_default()
    }

    /// How far the one of this name is; `None` where none is running.
    pub(crate) fn progress(&self, name: &str) -> Option<Progress> {
        lock(&self.0).get(name).copied()
    }
}

impl Watched<'_> {
    /// So many more records are done.
    pub(crate) fn advance(&self, records: usize) {
        let mut running = lock(self.running);
        if let Some(progress) = self.name.as_ref().and_then(|name| running.get_mut(name)) {
            progress.done += records as u64;
        }
    }
}

impl Drop for Watched<'_> {
    fn drop(&mut self) {
        if let Some(name) = &self.name {
            lock(self.running).remove(name);
        }
    }
}

fn key((task, data): (&Task, &Dataset)) -> String {
    format!(
        "{:?} {} {} {}",
        task.statistics.releases, task.version, data.name, data.version
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_evaluation_is_known_while_it_runs() {
        let evaluations = Evaluations::default();
        let watched = evaluations.begin(Some("a".into()), 9);
        watched.advance(4);
        assert_eq!(evaluations.progress("a"), Some(Progress { done: 4, records: 9 }));
        drop(watched);
        assert_eq!(evaluations.progress("a"), None);
    }
}
