//! Hourly totals of each model's traffic. They outlive eviction and expiry, and spare reports a pass over every request.
//!
//! Layout in `Column::Served`: `s` ‖ model ‖ start of the hour in ms (8 bytes, big endian) → [`Totals`].

use std::borrow::Borrow;
use std::collections::BTreeMap;

use fieldmark_fl::selection::{probability_bin, value_bin};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_results::traffic::ServedOutput;
use serde::{Deserialize, Serialize};

use super::Prediction;
use crate::kernel::table::Table;

/// The period of one [`Totals`].
pub const HOUR_MS: u64 = 3_600_000;
/// The most slices that are counted separately.
pub(super) const SLICES_MAX: usize = 1_024;
/// The most distinct labels that are counted in an hour.
const LABELS_MAX: usize = 1_024;
/// Scores are counted in this many steps, which is exact for every scale of up to 11 points.
pub(super) const STEPS: u16 = 2_520;
pub(super) const TOTALS: Table<Totals> = Table::new(Column::Served, b"s");

/// Counts of some requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub requests: u64,
    pub failed: u64,
    /// The feedback on those that are no longer stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) past: Option<PastFeedback>,
}

/// The number of labels, and how often each score occurred, in [`STEPS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PastFeedback {
    pub(super) labelled: u64,
    pub(super) correct: BTreeMap<u16, u64>,
    pub(super) ratings: BTreeMap<u16, u64>,
}

/// The predictions and labels of labelled requests that are no longer stored, for [`super::selection`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PastLabels {
    count: u64,
    pub(super) correct: u64,
    pub(super) predicted: BTreeMap<String, u64>,
    pub(super) scores: BTreeMap<i16, u64>,
    pub(super) labels: BTreeMap<String, u64>,
}

impl PastLabels {
    fn is_empty(&self) -> bool {
        self.count == 0
    }

    fn add(&mut self, kept: &Prediction) {
        let Some(label) = kept.label() else { return };
        self.count += 1;
        adjust(&mut self.scores, score_bin(kept).as_ref(), 1);
        if let Some(class) = kept.class() {
            self.correct += u64::from(class == label);
            adjust(&mut self.predicted, Some(class), 1);
            // Labels that are not classes can all differ.
            let has_room = self.labels.len() < LABELS_MAX || self.labels.contains_key(label);
            adjust(&mut self.labels, has_room.then_some(label), 1);
        }
    }
}

/// One hour of one model's traffic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    pub all: Counts,
    /// How often each class was predicted.
    pub classes: BTreeMap<String, u64>,
    /// Inputs by the bin of their outlier score.
    pub bins: BTreeMap<u16, u64>,
    /// Predictions by [`score_bin`].
    pub scores: BTreeMap<i16, u64>,
    /// The number that are no longer stored.
    pub evicted: u64,
    /// The number of stored ones that count for the field score.
    pub counted: u64,
    pub(super) without_person: u64,
    /// The counts of each field of [`super::Provenance`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sources: BTreeMap<u32, u64>,
    pub(super) conflicting_labels: u64,
    pub(super) inherited_labels: u64,
    #[serde(skip_serializing_if = "PastLabels::is_empty")]
    pub(super) past_labels: PastLabels,
    /// By name in lower case. The empty name stands for all other slices, and for none.
    pub(super) slices: BTreeMap<String, Counts>,
    /// What arrived, in bytes of predictions and of inputs.
    pub(super) bytes: [u64; 2],
    /// The first and the last time of a request.
    pub(super) span_ms: Option<(u64, u64)>,
    /// The same of the evicted ones that came from a log, and the earliest time at which one of them was logged.
    evicted_logs_ms: Option<(u64, u64, u64)>,
}

/// The totals of a model by the start of their hour, oldest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_model(store: &dyn Read, model: &RecordId) -> Result<Vec<(u64, Totals)>, StoreError> {
    let hours = store.scan_all(Column::Served, &TOTALS.key(model.as_bytes()))?;
    (hours.iter())
        .map(|(at, value)| Ok((hour_in(at), TOTALS.decode(at, value)?)))
        .collect()
}

/// The bin of a prediction's probability or value, in the order of the scores.
#[must_use]
pub fn score_bin(kept: &Prediction) -> Option<i16> {
    match kept.output {
        ServedOutput::Value => kept.answer.parse().ok().map(value_bin),
        _ => probability_bin(&kept.probabilities),
    }
}

pub(super) fn hour_in(key: &[u8]) -> u64 {
    key.last_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "clamped to 0 to STEPS"
)]
pub(super) fn step(score: f64) -> u16 {
    (score.clamp(0.0, 1.0) * f64::from(STEPS)).round() as u16
}

impl Totals {
    /// Counts a stored request (`change` is 1), or takes it out again (−1).
    pub(super) fn count(&mut self, kept: &Prediction, change: i64) {
        let add = |count: &mut u64, applies: bool| {
            *count = count.saturating_add_signed(change * i64::from(applies))
        };
        add(&mut self.counted, kept.counted);
        add(&mut self.without_person, kept.person.is_none());
        let provenance = kept.provenance();
        add(&mut self.conflicting_labels, provenance.has_conflicting_label);
        add(&mut self.inherited_labels, provenance.has_inherited_label);
        adjust(&mut self.sources, provenance.source.as_ref(), change);
        for counts in self.counts_of(kept, change > 0) {
            add(&mut counts.requests, true);
            add(&mut counts.failed, kept.is_unanswered);
        }
        if change < 0 {
            self.slices.retain(|_, counts| counts.requests > 0);
        }
        adjust(&mut self.classes, kept.class(), change);
        adjust(&mut self.bins, kept.outlying.as_ref(), change);
        adjust(&mut self.scores, score_bin(kept).as_ref(), change);
    }

    /// Notes the size and time of a new request.
    pub(super) fn arrive(&mut self, kept: &Prediction) {
        let ([predictions, inputs], at_ms) = (self.bytes, kept.at_ms);
        self.bytes = [
            predictions + kept.bytes() - kept.input_bytes(),
            inputs + kept.input_bytes(),
        ];
        let (first, last) = self.span_ms.unwrap_or((at_ms, at_ms));
        self.span_ms = Some((first.min(at_ms), last.max(at_ms)));
    }

    /// Keeps the scores of a request that leaves the store. `classes` are those of its model.
    pub(super) fn evict(&mut self, kept: &Prediction, classes: &[String]) {
        self.evicted += 1;
        self.counted = self.counted.saturating_sub(kept.counted.into());
        if kept.is_logged() {
            let (at_ms, stored_ms) = (kept.at_ms, kept.stored_at_ms());
            let (first, last, logged) = self.evicted_logs_ms.unwrap_or((at_ms, at_ms, stored_ms));
            self.evicted_logs_ms = Some((first.min(at_ms), last.max(at_ms), logged.min(stored_ms)));
        }
        if !kept.has_feedback() {
            return;
        }
        self.past_labels.add(kept);
        let correct = kept
            .label()
            .and(kept.correct())
            .filter(|_| kept.unknown_label(classes).is_none())
            .map(|correct| step(correct.into()));
        let rating = kept.rating.map(|rating| step(rating.satisfaction));
        for counts in self.counts_of(kept, false) {
            let past = counts.past.get_or_insert_default();
            past.labelled += u64::from(kept.label().is_some());
            adjust(&mut past.correct, correct.as_ref(), 1);
            adjust(&mut past.ratings, rating.as_ref(), 1);
        }
    }

    /// Whether [`PastLabels`] has all evicted labels.
    pub(super) fn knows_past_labels(&self) -> bool {
        self.all.past.as_ref().map_or(0, |past| past.labelled) == self.past_labels.count
    }

    /// The same totals without the labels of requests that are no longer stored.
    #[must_use]
    pub fn without_past_labels(&self) -> Self {
        let mut totals = self.clone();
        let counts = totals.slices.values_mut().chain([&mut totals.all]);
        for past in counts.filter_map(|counts| counts.past.as_mut()) {
            past.labelled = 0;
            past.correct.clear();
        }
        totals
    }

    /// Whether a prediction of this time may have been logged before an upload began, and evicted since.
    pub(super) fn may_have_evicted(&self, at_ms: u64, upload_ms: u64) -> bool {
        (self.evicted_logs_ms)
            .is_some_and(|(first, last, logged)| (first..=last).contains(&at_ms) && logged < upload_ms)
    }

    /// The counts of all requests, and of this one's slice.
    fn counts_of(&mut self, kept: &Prediction, may_add: bool) -> [&mut Counts; 2] {
        let slice = kept.slice.as_deref().map(str::to_ascii_lowercase);
        let slice = slice
            .filter(|slice| may_add && self.slices.len() < SLICES_MAX || self.slices.contains_key(slice));
        [
            &mut self.all,
            self.slices.entry(slice.unwrap_or_default()).or_default(),
        ]
    }
}

pub(super) fn adjust<K: Ord + Borrow<Q>, Q: Ord + ToOwned<Owned = K> + ?Sized>(
    counts: &mut BTreeMap<K, u64>,
    key: Option<&Q>,
    change: i64,
) {
    let Some(key) = key else { return };
    match counts.get_mut(key) {
        Some(count) if count.saturating_add_signed(change) > 0 => {
            *count = count.saturating_add_signed(change)
        }
        Some(_) => drop(counts.remove(key)),
        None => counts.extend(u64::try_from(change).map(|count| (key.to_owned(), count))),
    }
}
