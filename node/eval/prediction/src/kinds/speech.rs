//! Speech recognition. The target and the prediction are plain text, which is normalised and then compared as in jiwer.

use std::collections::BTreeMap;

use fieldmark_fl::registry::{Kind, Observation};
use fieldmark_node_data::{Audio, DataKind, View};
use fieldmark_results::{Mark, MarkedText, RecordDisplay};
use fieldmark_scorers::text::Normaliser;
use fieldmark_tensors::{Datatype, Elements, Tensor};
use rapidfuzz::distance::levenshtein;
use serde_json::json;
use similar::{Algorithm, ChangeTag};

use super::structured::require;
use super::{Measured, RecordLimits, Settings, Structured, TrialRecord};
use crate::{RecordError, Signature, Unfit};

/// The sampling rate of the trial record.
const TRIAL_RATE: u16 = 48_000;
/// Words of each side that are displayed.
const DISPLAYED_WORDS_MAX: usize = 2000;

/// A model with the inputs `audio` and `sampling_rate`.
#[derive(Debug)]
pub(super) struct Transcriber {
    normaliser: Normaliser,
    language: Option<String>,
    parameters: Option<Tensor>,
}

impl Transcriber {
    pub(super) fn new(signature: &Signature, settings: &mut Settings) -> Result<Self, Unfit> {
        require(Kind::Speech, signature)?;
        let normaliser = settings.normaliser.take().map(|name| {
            Normaliser::named(&name).ok_or_else(|| {
                Unfit::Answer(format!(
                    "unknown normaliser '{name}'; expected {}",
                    Normaliser::NAMES
                ))
            })
        });
        let language = settings.language.take();
        Ok(Self {
            normaliser: normaliser.transpose()?.unwrap_or_default(),
            parameters: language
                .as_ref()
                .and_then(|language| signature.requests.parameters(&json!({ "language": language }))),
            language,
        })
    }
}

impl Structured for Transcriber {
    fn kind(&self) -> Kind {
        Kind::Speech
    }

    fn data(&self) -> DataKind {
        DataKind::Audio
    }

    fn rows_max(&self) -> Option<usize> {
        Some(1)
    }

    fn inputs(&self, views: &[&View]) -> Result<Vec<Tensor>, RecordError> {
        let (samples, rate) = match views {
            [View::Audio(Audio { samples, rate })] if !samples.is_empty() => (samples, rate),
            _ => return Err(RecordError::Lacks("audio")),
        };
        let audio = Tensor::fp32(
            "audio",
            [1, i64::try_from(samples.len()).unwrap_or(i64::MAX)],
            samples,
        );
        let rate = Tensor {
            name: "sampling_rate".to_owned(),
            datatype: Datatype::Int32,
            shape: vec![1],
            elements: Elements::Dense(rate.to_le_bytes().to_vec().into()),
        };
        Ok([audio, rate].into_iter().chain(self.parameters.clone()).collect())
    }

    fn score_name(&self) -> &'static str {
        "word_accuracy"
    }

    fn measure(&self, target: &str, prediction: Option<&str>) -> serde_json::Result<Measured> {
        let texts = [target, prediction.unwrap_or_default()].map(|text| self.normaliser.apply(text));
        let (word_edits, words) = edits(texts.each_ref().map(|text| text.split_whitespace()));
        let (character_edits, characters) = edits(texts.each_ref().map(|text| text.chars()));
        Ok(Measured {
            entities: BTreeMap::new(),
            score: (1.0 - word_edits / words.max(1.0)).max(0.0),
            observation: Observation::of_terms([word_edits, words, character_edits, characters]),
        })
    }

    fn notes(&self) -> Vec<String> {
        let language = self.language.as_ref().map(|language| match self.parameters {
            Some(_) => format!("multilingual models transcribe the language '{language}'"),
            None => "the language is not passed to a model of this runtime".to_owned(),
        });
        std::iter::once(format!("normaliser: {}", self.normaliser.describe()))
            .chain(language)
            .collect()
    }

    fn trial(&self, limits: &RecordLimits<'_>) -> TrialRecord {
        let sweep = (0..TRIAL_RATE).map(|at| 0.3 * (f32::from(at).powi(2) * 2e-6).sin());
        // About 60 bytes a second, and room for a model that repeats itself.
        let text = |numbers: &str| numbers.repeat(10 * limits.seconds + 200);
        TrialRecord {
            view: Some(View::Audio(Audio {
                samples: Vec::from_iter(sweep).repeat(limits.seconds),
                rate: TRIAL_RATE.into(),
            })),
            target: text("77777 "),
            prediction: text("38383 "),
        }
    }

    /// A generative model finds no words in the trial record, so it is made to generate the tokens of fast speech.
    fn trial_parameters(&self, limits: &RecordLimits<'_>) -> Option<serde_json::Value> {
        let tokens = ("trial_tokens", json!(8 * limits.seconds.min(30) + 16));
        let language = self
            .language
            .as_ref()
            .map(|language| ("language", json!(language)));
        Some(language.into_iter().chain([tokens]).collect())
    }

    fn display(&self, _: &View, target: &str, prediction: &str) -> Option<RecordDisplay> {
        let texts = [target, prediction].map(|text| self.normaliser.apply(text));
        let [spoken, heard] = texts
            .each_ref()
            .map(|text| Vec::from_iter(text.split_whitespace().take(DISPLAYED_WORDS_MAX)));
        let changes = similar::utils::diff_slices(Algorithm::Myers, &spoken, &heard);
        let line = |omitted: ChangeTag, mark: Mark| {
            Vec::from_iter(
                changes
                    .iter()
                    .filter(|(tag, _)| *tag != omitted)
                    .map(|(tag, words)| MarkedText {
                        text: words.join(" ") + " ",
                        mark: (*tag != ChangeTag::Equal).then_some(mark),
                        ..MarkedText::default()
                    }),
            )
        };
        Some(RecordDisplay::Text(vec![
            ("transcript", line(ChangeTag::Insert, Mark::Missing)),
            ("predicted", line(ChangeTag::Delete, Mark::Spurious)),
        ]))
    }
}

/// The edit distance of two sequences, and the length of the first.
fn edits<T: Ord>(sequences: [impl Iterator<Item = T>; 2]) -> (f64, f64) {
    let mut ids = BTreeMap::new();
    let [one, other] = sequences.map(|items| {
        Vec::from_iter(items.map(|item| {
            let next = ids.len() as u64;
            *ids.entry(item).or_insert(next)
        }))
    });
    (
        levenshtein::distance(one.iter().copied(), other.iter().copied()) as f64,
        one.len() as f64,
    )
}
