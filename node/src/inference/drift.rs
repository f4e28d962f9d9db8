//! Watches the drift of what is served: takes numbers out of requests and answers, and compares them with the
//! reference that the release came with (`drift.json`).
//!
//! The numbers say something about the owner's data, so they stay here: the owner sees them with
//! `fieldmark ps` and on the server's own page, never on public pages. What leaves is the private statistics
//! `drift`, `input-drift` and `calibration-bins`. Formulas and thresholds are those of `fieldmark_fl::drift`.

mod categories;
mod features;
mod language;

use std::sync::Mutex;

use fieldmark_api::feedback::CalibrationDrift;
use fieldmark_api::node::FeatureDrift;
use fieldmark_fl::drift::{Calibration, Finding, Outlyingness, Reference, Watch};
use fieldmark_node_core::served::Prediction;
use fieldmark_serving::Observer;
use fieldmark_tensors::Tensor;

use crate::support::lock;

pub use features::Features;

/// Most rows of one request that are looked at; the first ones stand for the others.
const ROWS_MAX: usize = 256;

/// Adds a prediction that has a confidence and a label. Labels given in least-confident-first order are left out, because that
/// order would bias the result.
pub fn add_to_calibration(live: &mut Calibration, kept: &Prediction, labels: &[String]) {
    if let Some(truth) = kept.reported_truth().filter(|_| !kept.probabilities.is_empty()) {
        // With a threshold, the predicted class need not be the likeliest.
        let own = labels
            .iter()
            .zip(&kept.probabilities)
            .find(|(label, _)| **label == kept.answer);
        let confidence = own.map_or_else(|| kept.certainty(), |(_, probability)| *probability);
        live.add(confidence.into(), truth.label == kept.answer);
    }
}

/// Compares how often confident predictions were correct with the release's reference or, without one, with the confidence itself.
#[must_use]
pub fn calibration(live: &Calibration, reference: Option<&Reference>) -> CalibrationDrift {
    let known = reference.and_then(|reference| reference.calibration.as_ref());
    let found = fieldmark_fl::drift::calibration::compare(live, known);
    CalibrationDrift {
        records: found.records,
        error: found.error,
        statistic: found.statistic,
        threshold: found.threshold,
        drifted: found.drifted,
    }
}

/// Finds the bins of a release's reference that the outlyingness of inputs falls into.
#[derive(Debug)]
pub struct InputBins {
    features: Features,
    outlyingness: Outlyingness,
}

impl fieldmark_pipeline::Bins for InputBins {
    fn of(&self, inputs: &[Tensor], records: usize) -> Vec<Option<u16>> {
        Self::of(self, inputs, records)
    }
}

impl InputBins {
    /// By a reference and a model's features; nothing where no feature of the reference is one of its inputs.
    #[must_use]
    pub fn new(reference: &Reference, features: &Features) -> Option<Self> {
        let outlyingness = Outlyingness::new(reference, |name| features.is_input(name))?;
        Some(Self {
            features: features.selected(&outlyingness.names()),
            outlyingness,
        })
    }

    /// The bin of each row, at most `rows`; nothing for a row that has none. Tensors that do not tell rows apart are one.
    #[must_use]
    pub fn of(&self, inputs: &[Tensor], rows: usize) -> Vec<Option<u16>> {
        let found = self.features.rows(inputs, &[], rows);
        found.iter().map(|row| self.outlyingness.bin(row)).collect()
    }
}

/// Watches one version that is served.
#[derive(Debug)]
pub struct DriftWatch {
    features: Features,
    watch: Mutex<Watch>,
}

impl DriftWatch {
    /// Compares what comes from now on with a reference. A feature of the reference that the model's tensors do
    /// not have is never seen.
    #[must_use]
    pub fn new(reference: Reference, features: &Features) -> Self {
        let names: Vec<String> = reference
            .features
            .iter()
            .map(|feature| feature.name.clone())
            .collect();
        Self {
            features: features.selected(&names),
            watch: Mutex::new(Watch::new(reference)),
        }
    }

    /// How each feature stands.
    #[must_use]
    pub fn findings(&self) -> Vec<FeatureDrift> {
        lock(&self.watch).findings().into_iter().map(feature).collect()
    }
}

fn feature(found: Finding) -> FeatureDrift {
    FeatureDrift {
        name: found.name,
        records: found.records,
        not_finite: found.not_finite,
        chi_squared: found.chi_squared,
        chi_squared_threshold: found.chi_squared_threshold,
        psi: found.psi,
        psi_threshold: found.psi_threshold,
        ks: found.ks,
        ks_threshold: found.ks_threshold,
        not_finite_drifted: found.not_finite_drifted,
        drifted: found.drifted,
    }
}

impl Observer for DriftWatch {
    fn answered(&self, inputs: &[Tensor], outputs: &[Tensor]) {
        let rows = self.features.rows(inputs, outputs, ROWS_MAX);
        let mut watch = lock(&self.watch);
        rows.iter().for_each(|row| watch.add(row));
    }

    fn notes(&self) -> serde_json::Value {
        serde_json::json!({ "drift": self.findings() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_node_core::served::Truth;
    use fieldmark_node_core::served::draw::Rate;
    use fieldmark_protocol::{RecordId, ServedId};

    fn served(number: u8, right: bool, local: bool) -> Prediction {
        let label = if right { "cat" } else { "dog" };
        Prediction {
            person: None,
            request_id: ServedId::new([number; 16]),
            release: RecordId::new([1; 32]),
            at_ms: 0,
            answer: "cat".into(),
            is_free_text: false,
            probabilities: vec![0.9, 0.1],
            input: None,
            outlying: None,
            enters: None,
            rate: Rate::ALL,
            counted: true,
            is_unanswered: false,
            origin: None,
            slice: None,
            rating: None,
            comment: None,
            withdrawn_at_ms: None,
            output: Default::default(),
            truth: Some(Truth {
                label: label.into(),
                at_ms: 0,
                local,
                by_position: false,
                is_mark: false,
            }),
        }
    }

    fn calibration(served: &[Prediction], reference: Option<&Reference>) -> CalibrationDrift {
        let mut live = Calibration::default();
        served
            .iter()
            .for_each(|kept| add_to_calibration(&mut live, kept, &[]));
        super::calibration(&live, reference)
    }

    #[test]
    fn confident_answers_that_are_wrong_half_of_the_time_have_drifted() {
        let wrong: Vec<Prediction> = (0..200).map(|at| served(at, at % 2 == 0, false)).collect();
        let found = calibration(&wrong, None);
        assert!(found.drifted && found.records == 200, "{found:?}");
        let honest: Vec<Prediction> = (0..200).map(|at| served(at, at % 10 != 0, false)).collect();
        assert!(!calibration(&honest, None).drifted);
        let chosen: Vec<Prediction> = (0..200).map(|at| served(at, false, true)).collect();
        assert_eq!(calibration(&chosen, None).records, 0);
    }
}
