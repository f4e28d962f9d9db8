//! What is kept of real use: an answer as it was given, whether it counts, and the truth about it.

use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::{Feedback, Response, ServedModel, ServedOutput};
use serde::{Deserialize, Serialize};

use super::draw::Rate;
use super::entry::Entry;
use super::labels::Matched;
use super::text;

/// What the keys and fixed fields of a prediction take on disk, after compression.
const FIXED_BYTES: usize = 56;
/// How far the time in an application's log may be from the server's time of the same request.
pub(super) const LOG_SKEW_MS: u64 = 10 * 60_000;
/// The same if the inputs are equal too. It covers a log without a time zone, or with dates only.
pub(super) const LOG_SHIFT_MS: u64 = 24 * 3_600_000;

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
    /// Whether it was given as a class index. A data contract, or a task from version 13, does not take its class.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_position: bool,
    /// Whether it only marks a response as correct or incorrect. It then says nothing about other models.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mark: bool,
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
    /// What its input counts towards the disk limit; 0 if that is not stored.
    #[serde(default)]
    pub input_bytes: u64,
    /// When it was stored, if it comes from a prediction log.
    #[serde(default)]
    pub logged_at_ms: Option<u64>,
    #[serde(skip)]
    pub provenance: Provenance,
}

/// What [`super::sources`] knows of one prediction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Provenance {
    /// The id of its log's description.
    pub source: Option<u32>,
    /// Its position among all rows that this node was given in logs, from 1; 0 if that is unknown.
    pub sequence: u64,
    /// Whether the import that gave its label also had a different one.
    pub has_conflicting_label: bool,
    /// Whether its label was read for classes that have been corrected since.
    pub has_inherited_label: bool,
}

/// Sorts requests by time, and those of the same time as in their log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestOrder {
    at_ms: u64,
    sequence: u64,
    /// The request.
    pub id: ServedId,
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
    /// What its model predicts.
    #[serde(default, skip_serializing_if = "ServedOutput::is_text")]
    pub output: ServedOutput,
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
    /// The feedback window in whose pool it found a place when it arrived.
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
    /// The comment on the rating.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// When the rating was withdrawn. One from before then may still be on its way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn_at_ms: Option<u64>,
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
            is_free_text: model.is_free_text(),
            output: model.output,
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
            comment: None,
            withdrawn_at_ms: None,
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

    /// Adds a label or a rating, unless a later one is there. `spelled` is the class that the label means.
    pub(super) fn take_feedback(&mut self, item: &Feedback, spelled: Option<Matched>) {
        let at_ms = item.at_ms;
        // Logging a row again without its label map must not take its class away.
        let loses_class = spelled.is_none()
            && self.is_logged()
            && at_ms == self.at_ms
            && self.output.is_text()
            && !self.is_free_text;
        if let Some(label) = spelled.or_else(|| item.label.as_deref().map(|label| label.trim().into()))
            && self
                .truth
                .as_ref()
                .is_none_or(|old| old.at_ms <= at_ms && !loses_class || old.local)
        {
            if let Some(Origin { provenance, .. }) = &mut self.origin {
                // The labels of one import have the same time. That of a logged row always has its prediction's.
                let rival = self
                    .truth
                    .as_ref()
                    .filter(|old| old.at_ms == at_ms && at_ms != self.at_ms);
                provenance.has_conflicting_label =
                    rival.is_some_and(|old| provenance.has_conflicting_label || old.label != label.class);
                provenance.has_inherited_label = false;
            }
            self.truth = Some(Truth {
                label: label.class,
                at_ms,
                local: false,
                by_position: label.by_position,
                is_mark: false,
            });
        }
        if (item.satisfaction.is_some() || item.withdraws_rating) && self.rated_at_ms() <= Some(at_ms) {
            self.rating = item
                .satisfaction
                .map(|satisfaction| Rating { satisfaction, at_ms });
            (self.comment, self.withdrawn_at_ms) =
                (item.comment.clone(), item.withdraws_rating.then_some(at_ms));
        }
    }

    /// Its place in a table of requests.
    #[must_use]
    pub fn order(&self) -> RequestOrder {
        RequestOrder {
            at_ms: self.at_ms,
            sequence: self.provenance().sequence,
            id: self.request_id,
        }
    }

    pub(super) fn provenance(&self) -> Provenance {
        self.origin
            .as_ref()
            .map(|origin| origin.provenance)
            .unwrap_or_default()
    }

    pub(super) fn rated_at_ms(&self) -> Option<u64> {
        self.rating.map(|rating| rating.at_ms).or(self.withdrawn_at_ms)
    }

    /// Whether the responses are equal but for the digits that file formats drop.
    pub(super) fn has_response_of(&self, other: &Self) -> bool {
        let is_close = |(one, other): (&f32, &f32)| (one - other).abs() <= 1e-6;
        (self.is_unanswered, &self.answer, self.probabilities.len())
            == (other.is_unanswered, &other.answer, other.probabilities.len())
            && self.probabilities.iter().zip(&other.probabilities).all(is_close)
    }

    /// Whether two predictions for one id were made together, by different models or versions.
    pub(super) fn is_shadow_of(&self, other: &Self) -> bool {
        self.release != other.release && self.at_ms == other.at_ms
    }

    /// Whether a server recorded it less than `within_ms` from a time.
    pub(super) fn was_served_near(&self, at_ms: u64, within_ms: u64) -> bool {
        self.origin.is_some() && !self.is_logged() && self.at_ms.abs_diff(at_ms) < within_ms
    }

    /// Whether it is the log's row for a `served` prediction with its id and row. Windows use this too, so no response decides it.
    pub(super) fn is_log_of(&self, served: &Self, has_same_input: bool) -> bool {
        let within_ms = if has_same_input { LOG_SHIFT_MS } else { LOG_SKEW_MS };
        self.is_logged() && self.release == served.release && served.was_served_near(self.at_ms, within_ms)
    }

    /// Whether feedback is for this copy of a request, and not for a prediction that reused its id at `reused_at_ms`.
    pub(super) fn is_meant_by(&self, item: &Feedback, reused_at_ms: Option<u64>) -> bool {
        match item.predicted_at_ms {
            Some(at_ms) => {
                at_ms == self.at_ms || reused_at_ms.is_none() && self.was_served_near(at_ms, LOG_SKEW_MS)
            }
            None => reused_at_ms.is_none_or(|reused| item.at_ms < reused),
        }
    }

    /// A copy for a pool, without what a served model responded, which must not decide anything.
    pub(super) fn without_served_response(&self) -> Self {
        let mut copy = Self {
            input: None,
            ..self.clone()
        };
        if !self.is_logged() {
            copy.answer.clear();
            copy.probabilities.clear();
            copy.is_unanswered = true;
        }
        copy
    }

    /// The time from which its retention counts.
    pub(super) fn stored_at_ms(&self) -> u64 {
        (self.origin.as_ref().and_then(|origin| origin.logged_at_ms)).unwrap_or(self.at_ms)
    }

    pub(super) fn input_bytes(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.input_bytes)
    }

    /// What it counts towards the disk limit. One with feedback is stored twice.
    pub(super) fn bytes(&self) -> u64 {
        let texts = [
            self.origin.as_ref().map(|origin| &origin.id),
            self.class().is_none().then_some(&self.answer),
            self.slice.as_ref(),
            self.truth.as_ref().map(|truth| &truth.label),
            self.comment.as_ref(),
        ];
        let texts: usize = texts.into_iter().flatten().map(String::len).sum();
        let own = FIXED_BYTES + texts + 4 * self.probabilities.len() + self.person.map_or(0, |_| 18);
        own as u64 * (1 + u64::from(self.has_feedback())) + self.input_bytes()
    }

    /// The predicted class of a classifier.
    pub(super) fn class(&self) -> Option<&str> {
        (self.output.is_text() && !self.is_free_text && !self.is_unanswered).then_some(&self.answer)
    }

    /// Whether it comes from a prediction log.
    #[must_use]
    pub fn is_logged(&self) -> bool {
        self.origin
            .as_ref()
            .is_some_and(|origin| origin.logged_at_ms.is_some())
    }

    /// Whether it has a label or a rating.
    #[must_use]
    pub fn has_feedback(&self) -> bool {
        self.truth.is_some() || self.rating.is_some()
    }

    /// Its label, unless that was given in least-confident-first order, which would bias every metric.
    #[must_use]
    pub fn label(&self) -> Option<&str> {
        (self.truth.as_ref().filter(|truth| !truth.local)).map(|truth| truth.label.as_str())
    }

    /// Its label, if that is none of its model's `classes`. Such a request is not scored.
    #[must_use]
    pub fn unknown_label(&self, classes: &[String]) -> Option<&str> {
        let is_unknown = |label: &&str| !classes.is_empty() && !classes.iter().any(|class| class == label);
        self.label()
            .filter(is_unknown)
            .filter(|_| self.output.is_text() && !self.is_marked())
    }

    /// The index that its label was given as, if that was matched with its model's `classes` by position.
    #[must_use]
    pub fn label_index(&self, classes: &[String]) -> Option<usize> {
        let truth = self.truth.as_ref().filter(|truth| truth.by_position)?;
        classes.iter().position(|class| *class == truth.label)
    }

    /// The truth, if it may enter a report.
    #[must_use]
    pub fn reported_truth(&self) -> Option<&Truth> {
        (self.truth.as_ref()).filter(|truth| !truth.local && !self.is_too_large())
    }

    /// Whether its window had no room for its input, so that it cannot be scored.
    #[must_use]
    pub fn is_too_large(&self) -> bool {
        self.enters.as_ref().is_some_and(|entry| entry.too_large)
    }

    /// Whether its label only marks the served response as correct or incorrect. That label comes from a model which may remember
    /// other requests, so isolated mode does not use it.
    #[must_use]
    pub fn is_marked(&self) -> bool {
        self.truth.as_ref().is_some_and(|truth| truth.is_mark)
    }

    /// Probability of the label it gave.
    #[must_use]
    pub fn certainty(&self) -> f32 {
        self.probabilities.iter().copied().fold(0.0, f32::max)
    }

    /// Whether the answer is the truth; `None` without one, and if only a metric can compare the two.
    #[must_use]
    pub fn correct(&self) -> Option<bool> {
        self.truth
            .as_ref()
            .filter(|truth| self.output.is_text() || truth.is_mark)
            .map(|truth| match self.is_free_text {
                _ if !self.output.is_text() => !truth.label.is_empty(),
                true => text::is_right(&self.answer, &truth.label),
                false => !self.is_unanswered && truth.label == self.answer,
            })
    }
}
