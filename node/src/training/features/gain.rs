//! A company's exact scores of an improvement's candidates on its held-out records. They are private data, stored beside the
//! feature cache and removed with it.

use std::path::Path;

use fieldmark_fl::head::Label;
use fieldmark_fl::holdout::Groups;
use fieldmark_fl::table::PROBABILITY_MIN;
use fieldmark_protocol::RecordId;
use fieldmark_results::number::significant;
use serde::{Deserialize, Serialize};

use super::cache::DIRECTORY;

/// One candidate against its parent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OwnGain {
    /// The name of the dataset.
    pub dataset: String,
    /// The held-out records that have a label and a prediction.
    pub records: u64,
    /// The candidate's fraction of the correction.
    pub fraction: f64,
    /// Log-loss and accuracy, or RMSE.
    pub metrics: Vec<OwnMetric>,
}

impl OwnGain {
    /// The scores as two sentences. `is_kept` is false if the campaign ended without a new version.
    #[must_use]
    pub fn describe(&self, is_kept: bool) -> String {
        let metrics = self.metrics.iter().map(|metric| {
            let [parent, candidate] = [metric.parent, metric.candidate].map(|score| significant(score, 3));
            format!("{} {parent} → {candidate}", metric.name)
        });
        format!(
            "On your {} held-out records of '{}'{}: {}. These scores have no noise, and stay on this machine.",
            self.records,
            self.dataset,
            if is_kept { "" } else { ", with the best candidate" },
            Vec::from_iter(metrics).join(", ")
        )
    }
}

/// A metric of both models, without noise.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OwnMetric {
    /// `log-loss`, `accuracy`, `rmse`, `nDCG@10` or `entity F1`.
    pub name: String,
    /// The published model's score.
    pub parent: f64,
    /// The candidate's score.
    pub candidate: f64,
}

/// The gain of the candidate with the `kept` fraction; `None` unless this node scored records in the campaign's selection.
#[must_use]
pub fn own_gain(home: &Path, campaign: RecordId, kept: f64) -> Option<OwnGain> {
    let entries = std::fs::read_dir(home.join(DIRECTORY)).ok()?.flatten();
    let own = entries.filter(|entry| entry.file_name().to_string_lossy().ends_with(&suffix(campaign)));
    let latest = own.max_by_key(|entry| entry.metadata().and_then(|file| file.modified()).ok())?;
    let gains: Vec<OwnGain> = serde_json::from_slice(&std::fs::read(latest.path()).ok()?).ok()?;
    gains.into_iter().find(|gain| (gain.fraction - kept).abs() < 1e-6)
}

pub(super) fn suffix(campaign: RecordId) -> String {
    format!(".{campaign}.gain")
}

/// The sums of one model's metrics.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scores {
    /// The index of a class, and the probability from which it is predicted.
    threshold: Option<(usize, f64)>,
    groups: Groups,
    records: u32,
    loss: f64,
    /// `None` for regression.
    correct: Option<u32>,
}

impl Scores {
    pub(crate) fn new(threshold: Option<(usize, f64)>, groups: Groups) -> Self {
        Self {
            threshold,
            groups,
            ..Self::default()
        }
    }

    /// Adds a record with its probabilities or its value.
    pub(crate) fn add(&mut self, label: Option<Label>, prediction: &[f32]) {
        let at = |index: usize| prediction.get(index).map_or(0.0, |value| f64::from(*value));
        match label {
            Some(Label::Value(value)) => self.loss += (at(0) - value).powi(2),
            Some(Label::Class(class)) => {
                let probabilities = Vec::from_iter(prediction.iter().copied().map(f64::from));
                let is_correct = self.groups.is_correct(class, &probabilities, self.threshold);
                *self.correct.get_or_insert(0) += u32::from(is_correct);
                let probability: f64 = self.groups.members(class).map(at).sum();
                self.loss -= probability.max(PROBABILITY_MIN.into()).ln();
            }
            None => return,
        }
        self.records += 1;
    }

    /// `None` without records.
    pub(crate) fn gain(&self, parent: &Self, dataset: &str, fraction: f64) -> Option<OwnGain> {
        let metric = |((name, parent), (_, candidate)): ((&str, f64), (&str, f64))| OwnMetric {
            name: name.to_owned(),
            parent,
            candidate,
        };
        (self.records > 0).then(|| OwnGain {
            dataset: dataset.to_owned(),
            records: self.records.into(),
            fraction,
            metrics: parent
                .metrics()
                .into_iter()
                .zip(self.metrics())
                .map(metric)
                .collect(),
        })
    }

    fn metrics(&self) -> Vec<(&'static str, f64)> {
        let records = f64::from(self.records);
        match self.correct {
            Some(correct) => vec![
                ("log-loss", self.loss / records),
                ("accuracy", f64::from(correct) / records),
            ],
            None => vec![("rmse", (self.loss / records).sqrt())],
        }
    }
}
