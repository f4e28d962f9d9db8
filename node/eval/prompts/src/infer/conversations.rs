//! Infers a task from a column of conversations.

use serde_json::Value;

use super::{Data, Inferred, invalid, patterns};
use crate::{Record, Task, conversation, task::made::labels_in};

impl Data<'_> {
    /// The task of a column of conversations, whose last messages are the ground truth; `None` if there is no such column.
    pub(super) fn conversations(&self) -> Option<Inferred> {
        let is_stated = |column: &&String| self.stated_columns().all(|stated| stated == *column);
        let has_conversations = |column: &&String| {
            self.records
                .iter()
                .any(|record| conversation::is_answered(record, column))
        };
        let found: Vec<&str> = self
            .columns
            .iter()
            .filter(is_stated)
            .filter(has_conversations)
            .map(String::as_str)
            .collect();
        let column = *found.first()?;
        let repeats_response = |other: &str| {
            self.records.iter().all(|record| {
                conversation::of(record, column)
                    .is_none_or(|conversation| record.references(other) == [conversation.answer])
            })
        };
        let rivals = self.explicit_targets().filter(|other| {
            self.stated.label.is_none() && !found.contains(other) && !repeats_response(other)
        });
        let candidates: Vec<&str> = found.iter().copied().chain(rivals).collect();
        if candidates.len() > 1 {
            return Some(Err(self.ambiguous_target(&candidates)));
        }
        Some(self.conversations_of(column))
    }

    fn conversations_of(&self, column: &str) -> Inferred {
        let (mut responses, mut unsupported, mut are_results) = (Vec::new(), Vec::new(), true);
        for (record, _) in self.cells(column) {
            match conversation::read(record, column) {
                Ok(conversation) => {
                    are_results &= conversation.is_result;
                    responses.push(Record {
                        id: record.id.clone(),
                        fields: [(column.to_owned(), Value::from(conversation.answer))]
                            .into_iter()
                            .collect(),
                    });
                }
                Err(reason) => unsupported.push((record, reason)),
            }
        }
        let mut notes = vec![format!(
            "the last message in '{column}' is the reference response to the preceding messages"
        )];
        if let Some((record, reason)) = unsupported.first() {
            if responses.is_empty() {
                return Err(invalid(
                    record,
                    format!("cannot use the conversation in '{column}': {reason}"),
                ));
            }
            notes.push(format!(
                "{} of {} conversations in '{column}' cannot be used; in record {}, {reason}",
                unsupported.len(),
                unsupported.len() + responses.len(),
                record.id
            ));
        }
        if are_results {
            notes.push(format!("the ground truth is the text after '####' in '{column}'"));
            return Ok((
                Task::conversations(column, Vec::new(), Some(patterns::final_number())),
                notes,
            ));
        }
        let (mut labels, merged) = labels_in(&responses, column);
        let data = Data {
            records: &responses,
            ..*self
        };
        if labels.len() > 1 && data.are_labels(column, &labels) {
            notes.extend(merged);
        } else {
            labels.clear();
        }
        Ok((Task::conversations(column, labels, None), notes))
    }
}
