//! What is kept of real use: an answer as it was given, whether it counts, and the truth about it.

use fieldmark_protocol::{RecordId, ServedId};
use serde::{Deserialize, Serialize};

use super::draw::Rate;
use super::entry::Entry;
use super::text;

/// What the owner decided about served predictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keeping {
    /// Most predictions kept with their inputs for people to look at; 0 keeps nothing. Each costs its input (an 8×8
    /// image takes about 1 KiB) and 200 bytes. Inputs of predictions that enter a feedback window stay besides.
    pub inputs_max: u64,
    /// Rate of releases for which none is declared.
    pub rate: Rate,
}

impl Default for Keeping {
    fn default() -> Self {
        Self {
            inputs_max: 10_000,
            rate: Rate::ALL,
        }
    }
}

/// A prediction that a model has just served, as the shell reports it.
#[derive(Debug, Clone, PartialEq)]
pub struct NewPrediction {
    /// What was asked, for people to look at.
    pub input: serde_json::Value,
    /// The same as the model got it, encoded by the shell: what a feedback window runs the model on again. Nothing if
    /// it has no such form.
    pub exact: Vec<u8>,
    /// Probability of each label of the release, in its order.
    pub probabilities: Vec<f32>,
    /// What a language model answered, in the place of probabilities: a label, or free text.
    pub text: Option<String>,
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
}

/// A served prediction as it is kept.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Prediction {
    /// Its id, which the caller got with the answer.
    pub request_id: ServedId,
    /// The release that answered.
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
}

impl Prediction {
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
            false => truth.label == self.answer,
        })
    }
}
