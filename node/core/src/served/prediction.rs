//! What is kept of real use: an answer as it was given, whether it counts, and the truth about it.

use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::{Response, ServedModel};
use serde::{Deserialize, Serialize};

use super::draw::Rate;
use super::entry::Entry;
use super::text;

/// A record that this node is about to pass to a model. Its response follows separately.
#[derive(Debug, Clone, PartialEq)]
pub struct NewRequest {
    /// What was asked, for people to look at.
    pub input: serde_json::Value,
    /// The same as the model got it, encoded by the shell: what a feedback window runs the model on again. Nothing if
    /// it has no such form.
    pub exact: Vec<u8>,
    /// The bin of the release's reference that the outlyingness of the input falls into, where there is one.
    pub outlying: Option<u16>,
}

/// The truth about a prediction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Truth {
    /// A label of the release. Of free text the right answer; empty where it is only known that the model's was wrong.
    pub label: String,
    /// When it was given, in milliseconds since 1970.
    pub at_ms: u64,
    /// Given in the least-certain-first order, so that it never enters a report.
    pub local: bool,
    /// Whether it was given as a class index. It then counts as unlabelled under a data contract.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_position: bool,
}

/// A user's rating of a served response.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Rating {
    /// From 0 (worst) to 1 (best).
    pub satisfaction: f64,
    /// When it was given, in Unix milliseconds.
    pub at_ms: u64,
}

/// The request of a prediction that a server recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The caller's id.
    pub id: String,
    pub row: u16,
    pub rows: u16,
    /// What the prediction counts towards the disk limit; 0 once it has expired and only waits for its window to close.
    pub bytes: u64,
}

/// A served prediction as it is kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Prediction {
    /// Its id, which the caller got with the answer.
    pub request_id: ServedId,
    /// The release that answered, or the id of another [`ServedModel`].
    pub release: RecordId,
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// The label it gave, or the text that it wrote.
    pub answer: String,
    /// Whether the answer is no label.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_free_text: bool,
    /// Probability of each label of the release, in its order; none of a language model.
    pub probabilities: Vec<f32>,
    /// What was asked; absent once pruned or where it was too large.
    pub input: Option<serde_json::Value>,
    /// The bin of the release's reference that the outlyingness of the input fell into, where there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlying: Option<u16>,
    /// The rate declared when it was served.
    pub rate: Rate,
    /// Whether it counts for the field score.
    pub counted: bool,
    /// The feedback window that it enters, where there is one with room for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enters: Option<Entry>,
    /// The truth, once given.
    pub truth: Option<Truth>,
    /// Whether the model has not responded: it failed, or is still working.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unanswered: bool,
    /// Its request, if a server recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The slice that the caller named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slice: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rating: Option<Rating>,
    /// The person whom the caller named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<PersonId>,
}

impl Prediction {
    /// A request that has no response yet, and counts at the full rate.
    #[must_use]
    pub fn unanswered(request_id: ServedId, model: &ServedModel, at_ms: u64) -> Self {
        Self {
            request_id,
            release: model.id,
            at_ms,
            answer: String::new(),
            is_free_text: model.labels.is_empty(),
            probabilities: Vec::new(),
            input: None,
            outlying: None,
            rate: Rate::ALL,
            counted: true,
            enters: None,
            truth: None,
            is_unanswered: true,
            origin: None,
            slice: None,
            rating: None,
            person: None,
        }
    }

    /// Adds the model's response.
    pub(super) fn respond(&mut self, response: Response) {
        // JSON, in which it is stored, has no NaN.
        let finite = |probability: f32| if probability.is_finite() { probability } else { 0.0 };
        self.probabilities = response.probabilities.into_iter().map(finite).collect();
        (self.answer, self.is_unanswered) = (text::kept(response.answer), false);
    }

    /// The truth, if it may enter a report.
    #[must_use]
    pub fn reported_truth(&self) -> Option<&Truth> {
        let too_large = self.enters.as_ref().is_some_and(|entry| entry.too_large);
        self.truth.as_ref().filter(|truth| !truth.local && !too_large)
    }

    /// Probability of the label it gave.
    #[must_use]
    pub fn certainty(&self) -> f32 {
        self.probabilities.iter().copied().fold(0.0, f32::max)
    }

    /// Whether the answer is the truth; `None` without one.
    #[must_use]
    pub fn correct(&self) -> Option<bool> {
        self.truth.as_ref().map(|truth| match self.is_free_text {
            true => text::is_right(&self.answer, &truth.label),
            false => !self.is_unanswered && truth.label == self.answer,
        })
    }
}
