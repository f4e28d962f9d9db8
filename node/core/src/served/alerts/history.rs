//! What the detector reads of a model: its hourly totals, and a bounded sample of its labels and ratings.

use std::collections::BTreeMap;

use fieldmark_api::alerts::AlertSignal;
use fieldmark_api::traffic::{ModelDrift, TrafficDrift};
use fieldmark_fl::registry::RECALL;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::traffic::{ServedModel, ServedOutput};

use super::change::DAY_MS;
use crate::served::labelling::LabelScope;
use crate::served::totals::HOUR_MS;
use crate::served::{Prediction, selection, totals};

/// How far a history reaches back from its latest prediction. Monthly batches need most of a year.
pub(super) const SPAN_DAYS: u64 = 366;
/// The most labels, and the most ratings, in memory.
const OUTCOMES_MAX: usize = 1 << 19;

/// The requests of one hour. Histograms are pairs of a bin and its count.
#[derive(Debug, Clone, Default)]
pub struct Hour {
    pub from_ms: u64,
    /// Bin 0 has the requests with a response, and bin 1 the others.
    pub responses: Vec<(i32, u64)>,
    /// By the index of the predicted class.
    pub classes: Vec<(i32, u64)>,
    /// Ordered bins of the probability or the predicted value.
    pub scores: Vec<(i32, u64)>,
    /// Ordered bins of the input's outlier score.
    pub inputs: Vec<(i32, u64)>,
}

/// A label or a rating.
#[derive(Debug, Clone, Copy)]
pub struct Outcome {
    /// The time of the prediction.
    pub at_ms: u64,
    /// When the label or rating was given.
    pub given_at_ms: u64,
    pub person: Option<PersonId>,
    /// The index of the true class.
    pub class: Option<usize>,
    /// 1 if the prediction is correct and else 0, a regressor's absolute error, or a satisfaction.
    pub value: f64,
    /// The probability that a binary classifier gave the true class.
    pub probability: Option<f32>,
}

/// The traffic of one model version.
#[derive(Debug, Clone)]
pub struct History {
    pub model: ServedModel,
    /// The hours with requests, oldest first.
    pub hours: Vec<Hour>,
    pub labels: Vec<Outcome>,
    pub ratings: Vec<Outcome>,
    /// Later requests are still waiting for their labels.
    pub labelled_until_ms: u64,
    /// Why the labels cannot raise an alert, if they are not a random sample.
    pub unidentified: Option<String>,
    /// What [`crate::served::drift`] finds in its stored requests. The caller sets it, because that needs decoded inputs.
    pub drift: ModelDrift,
}

impl History {
    /// Reads the hourly totals, except those that are dated in the future.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read(store: &dyn Read, model: ServedModel, now_ms: u64) -> Result<Self, StoreError> {
        let classes = BTreeMap::from_iter(model.labels.iter().zip(0..));
        let hours = totals::of_model(store, &model.id)?
            .into_iter()
            .filter(|(from_ms, totals)| *from_ms <= now_ms && totals.all.requests > 0)
            .map(|(from_ms, totals)| Hour {
                from_ms,
                responses: vec![
                    (0, totals.all.requests.saturating_sub(totals.all.failed)),
                    (1, totals.all.failed),
                ],
                classes: Vec::from_iter(
                    totals
                        .classes
                        .iter()
                        .filter_map(|(class, count)| Some((*classes.get(class)?, *count))),
                ),
                scores: Vec::from_iter(totals.scores.iter().map(|(bin, count)| (i32::from(*bin), *count))),
                inputs: Vec::from_iter(totals.bins.iter().map(|(bin, count)| (i32::from(*bin), *count))),
            })
            .collect();
        Ok(Self {
            model,
            hours,
            labels: Vec::new(),
            ratings: Vec::new(),
            labelled_until_ms: u64::MAX,
            unidentified: None,
            drift: ModelDrift::default(),
        })
    }

    /// Adds the labels of a scope, and the ratings.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read_feedback(&mut self, store: &dyn Read, scope: &LabelScope) -> Result<(), StoreError> {
        let span = self.end_ms().saturating_sub(SPAN_DAYS * DAY_MS)..self.end_ms();
        let (mut labels, mut ratings) = (Sample::new(OUTCOMES_MAX), Sample::new(OUTCOMES_MAX));
        scope.each(store, &self.model.id, |kept| {
            if span.contains(&kept.at_ms) {
                // The ids of a batch differ in their last bytes only, which the multiplication spreads.
                let draw = u128::from_be_bytes(*kept.request_id.as_bytes())
                    .wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
                labels.offer(draw, label(&self.model, &kept));
                ratings.offer(
                    draw,
                    kept.rating
                        .map(|rating| outcome(&kept, rating.at_ms, rating.satisfaction)),
                );
            }
            Ok(())
        })?;
        (self.labels, self.ratings) = (labels.finish(), ratings.finish());
        self.labelled_until_ms = scope.span_ms().end;
        let first_ms = self.labels.iter().map(|label| label.at_ms).min();
        if let Some(first_ms) = first_ms {
            let check = selection::CheckedLabels::new(store, &self.model, scope, first_ms)?;
            // Recall has the smallest denominator of the monitored statistics.
            self.unidentified = check.finding.clone().filter(|_| !check.identifies(&RECALL));
        }
        Ok(())
    }

    /// The drift of the columns of a signal, if they were tested.
    pub(super) fn drift_of(&self, signal: AlertSignal) -> Option<&TrafficDrift> {
        match signal {
            AlertSignal::InputDrift => self.drift.input_drift.as_ref(),
            AlertSignal::PredictionDrift => self.drift.prediction_drift.as_ref(),
            AlertSignal::Performance | AlertSignal::Satisfaction | AlertSignal::Failures => None,
        }
    }

    /// The end of the requests that a signal can be measured on.
    pub(super) fn end_ms_of(&self, signal: AlertSignal) -> u64 {
        match signal {
            AlertSignal::Performance => self.end_ms().min(self.labelled_until_ms),
            _ => self.end_ms(),
        }
    }

    /// The end of the latest hour with requests; 0 without any.
    #[must_use]
    pub fn end_ms(&self) -> u64 {
        self.hours.last().map_or(0, |hour| hour.from_ms + HOUR_MS)
    }
}

fn outcome(kept: &Prediction, given_at_ms: u64, value: f64) -> Outcome {
    Outcome {
        at_ms: kept.at_ms,
        given_at_ms,
        person: kept.person,
        class: None,
        value,
        probability: None,
    }
}

/// Labels that were given in least-confident-first order would look like a drop, and are left out.
fn label(model: &ServedModel, kept: &Prediction) -> Option<Outcome> {
    let truth = kept.truth.as_ref().filter(|truth| !truth.local)?;
    if model.output == ServedOutput::Value {
        let error = (kept.answer.parse::<f64>().ok()? - truth.label.parse::<f64>().ok()?).abs();
        return error.is_finite().then(|| outcome(kept, truth.at_ms, error));
    }
    if kept.unknown_label(&model.labels).is_some() {
        return None;
    }
    let class = model.labels.iter().position(|class| *class == truth.label);
    Some(Outcome {
        class,
        probability: class
            .filter(|_| kept.probabilities.len() == 2)
            .and_then(|class| kept.probabilities.get(class).copied()),
        ..outcome(kept, truth.at_ms, kept.correct()?.into())
    })
}

/// The outcomes with the lowest draws of each hour, so that a large backfill does not displace a few recent labels.
struct Sample {
    hours: BTreeMap<u64, Vec<(u128, Outcome)>>,
    count: usize,
    count_max: usize,
    per_hour: usize,
}

impl Sample {
    fn new(count_max: usize) -> Self {
        Self {
            hours: BTreeMap::new(),
            count: 0,
            count_max,
            per_hour: count_max,
        }
    }

    fn offer(&mut self, draw: u128, outcome: Option<Outcome>) {
        let Some(outcome) = outcome else { return };
        self.hours
            .entry(outcome.at_ms / HOUR_MS)
            .or_default()
            .push((draw, outcome));
        self.count += 1;
        if self.count >= self.count_max {
            self.trim();
            while self.count > self.count_max / 2 {
                self.per_hour /= 2;
                self.trim();
            }
        }
    }

    fn trim(&mut self) {
        for hour in self.hours.values_mut().filter(|hour| hour.len() > self.per_hour) {
            hour.select_nth_unstable_by_key(self.per_hour, |(draw, _)| *draw);
            self.count -= hour.len() - self.per_hour;
            hour.truncate(self.per_hour);
            hour.shrink_to_fit();
        }
    }

    fn finish(mut self) -> Vec<Outcome> {
        self.trim();
        self.hours
            .into_values()
            .flatten()
            .map(|(_, outcome)| outcome)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_backfill_is_sampled_and_displaces_no_recent_label() {
        let mut sample = Sample::new(64);
        for draw in (0..1_000_u32).rev() {
            let (at_ms, value) = (if draw < 995 { 0 } else { HOUR_MS }, draw.into());
            let outcome = Outcome {
                at_ms,
                given_at_ms: at_ms,
                person: None,
                class: None,
                value,
                probability: None,
            };
            sample.offer(draw.into(), Some(outcome));
        }
        let mut kept = Vec::from_iter(sample.finish().iter().map(|outcome| outcome.value));
        kept.sort_by(f64::total_cmp);
        assert_eq!(kept, Vec::from_iter((0..16).chain(995..1_000).map(f64::from)));
    }
}
