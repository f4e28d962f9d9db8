//! Which of a task's annotations are labels. Every reader of Label Studio decides it here, from that task alone.
//!
//! The keys are those of `https://labelstud.io/guide/task_format`, and `last_action` has the values of `ActionType` in Label Studio's
//! `tasks/choices.py`. JSON-MIN and CSV have none of them.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::annotated::entities::exports::list;

/// Why an annotation is not a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Rejected,
    Cancelled,
    Superseded,
    Empty,
}

/// Selects the annotations of tasks, and counts those that it leaves out.
#[derive(Debug, Default)]
pub(in crate::annotated) struct Selection {
    left_out: BTreeMap<Reason, usize>,
}

impl Selection {
    /// The annotations of a task of the full JSON that stand. Rejected and cancelled ones never do, and others do not where one is
    /// marked as the ground truth.
    pub(in crate::annotated) fn standing<'a>(&mut self, annotations: &'a Value) -> Vec<&'a Value> {
        let mut standing = Vec::from_iter(annotations.as_array().into_iter().flatten());
        self.remove(&mut standing, Reason::Cancelled, |one| is_cancelled(one));
        self.remove(&mut standing, Reason::Rejected, |one| is_rejected(one));
        if standing.iter().any(|one| is_set(one, "ground_truth")) {
            self.remove(&mut standing, Reason::Superseded, |one| {
                !is_set(one, "ground_truth")
            });
        }
        standing
    }

    /// Removes the empty annotations of a task if it has others: they abstain, and do not disagree.
    pub(in crate::annotated) fn remove_empty<T>(
        &mut self,
        annotations: &mut Vec<T>,
        is_empty: impl Fn(&T) -> bool,
    ) {
        if !annotations.iter().all(&is_empty) {
            self.remove(annotations, Reason::Empty, is_empty);
        }
    }

    /// How many annotations were left out for each reason, if any were.
    pub(in crate::annotated) fn note(&self) -> Option<String> {
        let counts = Vec::from_iter(self.left_out.iter().map(|(reason, count)| match reason {
            Reason::Rejected => format!("{count} rejected by a reviewer"),
            Reason::Cancelled => format!("{count} cancelled"),
            Reason::Superseded => format!("{count} superseded by a ground truth"),
            Reason::Empty => format!("{count} empty"),
        }));
        (!counts.is_empty()).then(|| format!("left out Label Studio annotations: {}", counts.join(", ")))
    }

    fn remove<T>(&mut self, annotations: &mut Vec<T>, reason: Reason, applies: impl Fn(&T) -> bool) {
        let before = annotations.len();
        annotations.retain(|one| !applies(one));
        if annotations.len() < before {
            *self.left_out.entry(reason).or_default() += before - annotations.len();
        }
    }
}

fn is_set(annotation: &Value, key: &str) -> bool {
    annotation.get(key) == Some(&Value::Bool(true))
}

fn last_action(annotation: &Value) -> Option<&str> {
    annotation.get("last_action")?.as_str()
}

fn is_cancelled(annotation: &Value) -> bool {
    is_set(annotation, "was_cancelled")
        || is_set(annotation, "skipped")
        || last_action(annotation) == Some("skipped")
}

/// Whether the last review rejected an annotation, and nobody has corrected it since.
fn is_rejected(annotation: &Value) -> bool {
    match last_action(annotation) {
        Some("rejected") => true,
        Some("accepted" | "fixed_and_accepted" | "updated") => false,
        _ => {
            // Ids rise with time. Without them, the last review in the list counts.
            let reviews = list(annotation, "reviews").iter();
            let last = reviews.max_by_key(|review| review.get("id").and_then(Value::as_u64));
            last.is_some_and(|review| review.get("accepted") == Some(&Value::Bool(false)))
        }
    }
}
