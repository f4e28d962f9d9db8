//! The one place that logs the transitions of windows, reports, grants and downloads.

use std::collections::BTreeMap;

use fieldmark_node_core::io::{Event, Output};
use fieldmark_node_core::kernel::output::Transition;
use fieldmark_protocol::RecordId;

/// Most reports and downloads whose last state is remembered.
const REMEMBERED_MAX: usize = 1_024;

/// Remembers states, because events repeat them with every retry.
#[derive(Debug, Default)]
pub(super) struct TransitionLog(BTreeMap<RecordId, String>);

impl TransitionLog {
    /// Logs an output if it is a transition. Values are quoted and escaped, so a peer's text cannot forge a line.
    pub(super) fn write(&mut self, output: &Output) {
        if let Some(Transition {
            subject,
            id,
            state,
            detail,
        }) = self.transition(output)
        {
            if ["aborted", "blocked", "unreachable", "unsigned"].contains(&state.as_str()) {
                tracing::warn!(target: "fieldmark::transition", subject, id, state, detail);
            } else {
                tracing::info!(target: "fieldmark::transition", subject, id, state, detail);
            }
        }
    }

    fn transition(&mut self, output: &Output) -> Option<Transition> {
        let (subject, id, state, detail) = match output {
            Output::Transition(transition) => return Some(transition.clone()),
            Output::Event(Event::Unsigned { kind, detail }) => {
                return Some(Transition::new("record", kind, "unsigned", detail));
            }
            Output::Event(Event::Pulled { release }) => {
                self.0.remove(release);
                return Some(Transition::new("download", release, "completed", ""));
            }
            Output::Event(Event::PullFailed { release, detail }) => {
                ("download", release, "retrying", detail.as_str())
            }
            Output::Event(Event::PullHelped { release, .. }) => ("download", release, "relayed", ""),
            // The time of these two states would reveal how long the records took to evaluate.
            Output::Event(Event::Contribution { state, .. }) if state == "charged" || state == "outbox" => {
                return None;
            }
            // The detail is left out, because an error message can quote a dataset.
            Output::Event(Event::Contribution { task, state, .. }) => ("report", task, state.as_str(), ""),
            _ => return None,
        };
        if self.0.len() >= REMEMBERED_MAX {
            self.0.clear();
        }
        let before = self.0.insert(*id, state.to_owned());
        (before.as_deref() != Some(state)).then(|| Transition::new(subject, id, state, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_that_cannot_be_signed_is_logged_with_its_cause() {
        let (kind, detail) = ("challenge".to_owned(), "a node was revoked".to_owned());
        let line = Transition::new("record", &kind, "unsigned", &detail);
        let output = Output::Event(Event::Unsigned { kind, detail });
        assert_eq!(TransitionLog::default().transition(&output), Some(line));
    }

    #[test]
    fn a_state_of_a_report_is_logged_once_and_without_its_detail() {
        let (mut log, task) = (TransitionLog::default(), RecordId::new([1; 32]));
        let lines = ["reserved", "reserved", "charged", "outbox", "failed"].map(|state| {
            let (state, detail) = (state.to_owned(), "row 7: unknown label 'flu'".to_owned());
            log.transition(&Output::Event(Event::Contribution { task, state, detail }))
        });
        let line = |state| Some(Transition::new("report", task, state, ""));
        assert_eq!(lines, [line("reserved"), None, None, None, line("failed")]);
    }
}
