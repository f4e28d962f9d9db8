//! The largest record of a structured kind that a task takes.

use fieldmark_node_data::{Source, View};
use fieldmark_prediction::{Decoder, Prediction, RecordLimits};
use fieldmark_protocol::task::Extra;

use super::largest::prose;

/// A recording with a higher sampling rate counts as longer, in proportion.
const RATE_MAX: u32 = 48_000;

/// The largest record and prediction of a task. They follow from the task alone, and are the same for all its models.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) text_bytes: usize,
    pub(crate) passages: usize,
    seconds: usize,
    pub(crate) target_bytes: usize,
    prediction_bytes: usize,
}

impl Bounds {
    /// `None` unless the task scores a structured kind.
    pub(crate) fn of(extra: &Extra, decoder: &Decoder) -> Option<Self> {
        let inputs = Self::of_inputs(extra)?;
        let trial = decoder
            .structured()?
            .trial(&inputs.limits(&prose(inputs.text_bytes)));
        Some(Self {
            target_bytes: trial.target.len(),
            prediction_bytes: trial.prediction.len(),
            ..inputs
        })
    }

    /// The part that needs no model.
    pub(crate) fn of_inputs(extra: &Extra) -> Option<Self> {
        extra.structure().map(|structure| Self {
            text_bytes: extra.text_bytes_max as usize,
            passages: structure.passages_max as usize,
            seconds: structure.seconds_max as usize,
            target_bytes: usize::MAX,
            prediction_bytes: usize::MAX,
        })
    }

    pub(crate) fn limits(self, text: &str) -> RecordLimits<'_> {
        RecordLimits {
            text,
            passages: self.passages,
            seconds: self.seconds,
        }
    }

    /// Whether a record is scored. An image or recording that was not decoded within its limits is empty.
    pub(crate) fn admits(&self, source: &Source) -> bool {
        let is_short = |text: &String| text.len() <= self.text_bytes;
        let fits = |view: &View| match view {
            View::Text(text) => is_short(text),
            View::Query(query) => {
                query.passages.len() <= self.passages
                    && query.passages.iter().chain([&query.text]).all(is_short)
            }
            View::Audio(audio) => {
                (1..=self.seconds * audio.rate.min(RATE_MAX) as usize).contains(&audio.samples.len())
            }
            other => other.picture().is_some_and(|picture| !picture.bytes.is_empty()),
        };
        source
            .target
            .class()
            .is_some_and(|target| target.len() <= self.target_bytes)
            && source.views.values().all(fits)
    }

    /// Cuts a prediction to the length whose scoring was timed. JSON that is cut is invalid, and so a failure.
    pub(crate) fn cut(&self, prediction: &mut Prediction) {
        if let Prediction::Text(text) = prediction {
            text.truncate(text.floor_char_boundary(self.prediction_bytes));
        }
    }
}
