//! Counts a model's labelled and unlabelled predictions for [`fieldmark_fl::selection`].
//!
//! The hourly totals stand for the unlabelled predictions, so that neither their number nor their eviction matters.

use std::collections::BTreeMap;
use std::ops::Range;

use fieldmark_eval::LabelMargins;
use fieldmark_fl::registry::Definition;
use fieldmark_fl::selection::{self, Census, Key, Verdict};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_results::{Sample, TrafficWarning};

use super::labelling::LabelScope;
use super::totals::{self, HOUR_MS, Totals, score_bin};
use super::traffic::Usage;
use super::{Prediction, keep, sources, view};

mod default_label;

/// Traffic of up to this many hours is too short for hourly counts, and is read request by request.
const SCANNED_HOURS_MAX: usize = 48;
/// That is done only in a store of up to this many requests.
const SCANNED_MAX: u64 = 100_000;

/// Under a default label, unmatched labels hide the metrics if there is more than one for this many stored labels.
const LABELS_PER_UNMATCHED: u64 = 10;

/// The label check of one model version, for reports, checks, alerts and evaluations.
#[derive(Debug, Clone, Default)]
pub struct CheckedLabels {
    pub verdict: Verdict,
    /// Whether so many labels matched no request that a default label identifies no metric.
    pub has_lost_labels: bool,
    /// Why some metrics may not be identified.
    pub finding: Option<String>,
    /// The description of the requests.
    pub sample: Sample,
}

impl CheckedLabels {
    /// Checks the labels of a scope, for the requests since a time.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn new(
        store: &dyn Read,
        model: &ServedModel,
        scope: &LabelScope,
        since_ms: u64,
    ) -> Result<Self, StoreError> {
        let span_ms = since_ms.max(scope.span_ms().start)..scope.span_ms().end;
        let mut sample = sources::sample(store, &model.id, span_ms.clone())?;
        let Some(default) = scope.default_class() else {
            let verdict = assess(store, model, span_ms)?;
            let cause = verdict.cause.map(|cause| cause.describe(&model.labels));
            if verdict.outside_differs {
                let note = "the scores describe the times that have labels; at other times the predictions were different";
                sample.notes.push(note.to_owned());
            }
            return Ok(Self {
                verdict,
                has_lost_labels: false,
                finding: cause.map(|cause| format!("the labels are not a random sample: {cause}")),
                sample,
            });
        };
        let mut own = default_label::OwnLabels::default();
        // An unmatched label has no time, so it is compared with the labels of all times.
        let mut matched = 0;
        scope.each_stored(store, &model.id, |kept| {
            matched += u64::from(kept.truth.is_some());
            if span_ms.contains(&kept.at_ms) && !kept.is_unanswered {
                own.add(kept, &model.labels);
            }
            Ok(())
        })?;
        let (verdict, mut finding) = own.assess(&model.labels, default);
        let count = sample.unmatched_labels;
        let has_lost_labels = count > matched / LABELS_PER_UNMATCHED && !own.has_recorded;
        if has_lost_labels {
            finding = Some(format!(
                "{count} labels matched no request, so their requests may wrongly count as '{default}'"
            ));
        } else if count > 0 {
            let default = default.to_owned();
            sample.warn(TrafficWarning::UnmatchedLabels { count, default });
        }
        Ok(Self {
            verdict,
            has_lost_labels,
            finding,
            sample,
        })
    }

    /// Adds it to the margins of a result, in which this version has `records` records.
    pub fn add_to(&self, margins: &mut LabelMargins, records: usize, classes: &[String]) {
        margins.add(self.verdict.clone(), records, classes);
        margins.reason = margins.reason.take().or_else(|| self.finding.clone());
        margins.only = margins.only.take().or(self.has_lost_labels.then(Vec::new));
    }

    /// Whether the labels identify a metric for any model and threshold.
    #[must_use]
    pub fn identifies(&self, metric: &Definition) -> bool {
        !self.has_lost_labels && self.verdict.identifies(metric, None)
    }
}

/// Compares the labelled predictions of a period with the unlabelled ones. Free text and structured predictions have neither
/// classes nor scores to compare, and pass.
fn assess(store: &dyn Read, model: &ServedModel, span_ms: Range<u64>) -> Result<Verdict, StoreError> {
    let is_classifier = model.output.is_text() && !model.labels.is_empty();
    if !is_classifier && model.output != ServedOutput::Value {
        return Ok(Verdict::default());
    }
    let mut hours = totals::of_model(store, &model.id)?;
    hours.retain(|(from_ms, _)| from_ms + HOUR_MS > span_ms.start && *from_ms < span_ms.end);
    let is_scanned = hours.len() <= SCANNED_HOURS_MAX
        && hours.iter().all(|(_, hour)| hour.evicted == 0)
        && Usage::read(store)?.count + keep::Counts::read(store)?.all <= SCANNED_MAX;
    // Earlier releases did not record the predictions of evicted labels.
    let (hours, unknown): (BTreeMap<_, _>, BTreeMap<_, _>) =
        hours.into_iter().partition(|(_, hour)| hour.knows_past_labels());
    let time = |kept: &Prediction| {
        let unit = if is_scanned { 1 } else { HOUR_MS };
        let time = kept.at_ms - kept.at_ms % unit;
        let is_inside = time.saturating_add(unit) > span_ms.start && time < span_ms.end;
        (kept.release == model.id && is_inside && !unknown.contains_key(&time)).then_some(time)
    };
    let mut counter = Counter::new(if is_classifier { &model.labels } else { &[] });
    view::each_with_feedback(store, &model.id, |kept| {
        time(&kept)
            .into_iter()
            .for_each(|time| counter.add_label(time, &kept));
        Ok(())
    })?;
    if is_scanned && counter.labels == 0 {
        return Ok(Verdict::default());
    }
    let add = |kept: Prediction| {
        time(&kept)
            .into_iter()
            .for_each(|time| counter.add_prediction(time, &kept));
        Ok(())
    };
    if is_scanned {
        view::each(store, add)?;
    } else {
        view::each_outside_totals(store, add)?;
        hours
            .iter()
            .for_each(|(from_ms, hour)| counter.add_hour(*from_ms, hour));
    }
    Ok(selection::assess(&selection::Counts {
        design_effect: counter.design_effect(),
        ..counter.census.counts()
    }))
}

struct Counter<'a> {
    census: Census,
    classes: BTreeMap<&'a str, usize>,
    /// The number of stored labels, and of those of each person.
    labels: u64,
    persons: BTreeMap<[u8; 16], u64>,
}

impl<'a> Counter<'a> {
    fn new(classes: &'a [String]) -> Self {
        Self {
            census: Census::new(classes.len()),
            classes: classes.iter().map(String::as_str).zip(0..).collect(),
            labels: 0,
            persons: BTreeMap::new(),
        }
    }

    fn key(&self, class: &str, key: fn(usize) -> Key) -> Option<Key> {
        self.classes.get(class).copied().map(key)
    }

    fn keys(&self, kept: &Prediction) -> [Option<Key>; 2] {
        [
            kept.class().and_then(|class| self.key(class, Key::Predicted)),
            score_bin(kept).map(Key::Score),
        ]
    }

    fn add_prediction(&mut self, time: u64, kept: &Prediction) {
        for key in self.keys(kept).into_iter().flatten() {
            self.census.add_predictions(time, key, 1);
        }
    }

    fn add_label(&mut self, time: u64, kept: &Prediction) {
        let Some(label) = kept.label().filter(|_| !kept.is_unanswered) else {
            return;
        };
        let own = [
            self.key(label, Key::Label),
            (label == kept.answer).then_some(Key::Correct),
        ];
        for key in self.keys(kept).into_iter().chain(own).flatten() {
            self.census.add_labelled(time, key, 1);
        }
        self.labels += 1;
        if let Some(person) = kept.person {
            *self.persons.entry(*person.as_bytes()).or_default() += 1;
        }
    }

    fn add_hour(&mut self, time: u64, hour: &Totals) {
        let past = &hour.past_labels;
        let by_class = |counts: &BTreeMap<String, u64>, key: fn(usize) -> Key| {
            Vec::from_iter(
                counts
                    .iter()
                    .filter_map(|(class, count)| Some((self.key(class, key)?, *count))),
            )
        };
        let by_score = |counts: &BTreeMap<i16, u64>| {
            Vec::from_iter(counts.iter().map(|(bin, count)| (Key::Score(*bin), *count)))
        };
        let all = [by_class(&hour.classes, Key::Predicted), by_score(&hour.scores)];
        let labelled = [
            by_class(&past.predicted, Key::Predicted),
            by_class(&past.labels, Key::Label),
            by_score(&past.scores),
            vec![(Key::Correct, past.correct)],
        ];
        for (key, count) in all.into_iter().flatten() {
            self.census.add_predictions(time, key, count);
        }
        for (key, count) in labelled.into_iter().flatten() {
            self.census.add_labelled(time, key, count);
        }
    }

    /// The mean number of labels of a label's person: the design effect if whole persons are sampled and their requests are alike.
    fn design_effect(&self) -> f64 {
        let pairs: u64 = self.persons.values().map(|count| count * (count - 1)).sum();
        1.0 + pairs as f64 / self.labels.max(1) as f64
    }
}

#[cfg(test)]
mod tests;
