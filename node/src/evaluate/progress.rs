//! How far local evaluations are, for whoever waits for one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use fieldmark_api::runs::Progress;

type Running = Mutex<BTreeMap<String, Progress>>;

/// The evaluations that are running, by the name that their callers gave them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Evaluations(Arc<Running>);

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

fn lock(running: &Running) -> MutexGuard<'_, BTreeMap<String, Progress>> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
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
