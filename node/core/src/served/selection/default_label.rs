//! Whether a default label can stand for the requests that have no label of their own.
//!
//! It cannot where a prediction decides whether a label can arrive: a declined payment has no chargeback, and a request that is not
//! flagged has no review. The predictions of such a class count as unlabelled.

use std::collections::BTreeMap;

use fieldmark_fl::selection::{self, Census, Key, Verdict};

use crate::served::Prediction;

/// With fewer predictions of a class, or fewer labels on the others, it may have no label by chance.
const COUNT_MIN: u64 = 20;
/// The highest scores lack labels if, at the rate of the lower ones, they would have this many.
const EXPECTED_MIN: u64 = 15;
const DECLINED: &str =
    "they count as false alarms, which is wrong if flagged requests are declined or blocked";

/// The answered requests to a classifier.
#[derive(Debug, Default)]
pub(super) struct OwnLabels {
    /// By predicted class and stored label.
    counts: BTreeMap<String, BTreeMap<Option<String>, u64>>,
    /// The number of requests by stored label.
    labels: BTreeMap<String, u64>,
    requests: u64,
    /// By predicted class and ascending bin of its probability, the number of requests and whether any has a label.
    scores: BTreeMap<usize, BTreeMap<u64, (u64, bool)>>,
    /// Whether a server recorded any. It samples requests, so that labels without one are expected.
    pub(super) has_recorded: bool,
}

impl OwnLabels {
    pub(super) fn add(&mut self, kept: Prediction, classes: &[String]) {
        self.has_recorded |= !kept.is_logged();
        self.requests += 1;
        let label = kept.truth.map(|truth| truth.label);
        if let Some(label) = &label {
            *self.labels.entry(label.clone()).or_default() += 1;
        }
        if let Some(code) = classes.iter().position(|class| *class == kept.answer)
            && let Some(probability) = kept.probabilities.get(code)
        {
            let bin = fieldmark_fl::cast::to_u64(200.0 * f64::from(*probability));
            let (count, has_label) = self.scores.entry(code).or_default().entry(bin).or_default();
            *count += 1;
            *has_label |= label.is_some();
        }
        let own = self.counts.entry(kept.answer).or_default();
        *own.entry(label).or_default() += 1;
    }

    /// The verdict, and a clause on the first class whose predictions count as unlabelled.
    pub(super) fn assess(&self, classes: &[String], default: &str) -> (Verdict, Option<String>) {
        let codes = BTreeMap::from_iter(classes.iter().map(String::as_str).zip(0..));
        let mut census = Census::new(classes.len());
        let mut first = None;
        for (code, class) in classes.iter().enumerate() {
            let finding = self.unobserved(code, class, default);
            for (label, count) in self.counts.get(class).into_iter().flatten() {
                let label = codes.get(label.as_deref().unwrap_or(default)).copied();
                census.add_predictions(0, Key::Predicted(code), *count);
                let keys = [
                    Some(Key::Predicted(code)),
                    label.map(Key::Label),
                    (label == Some(code)).then_some(Key::Correct),
                ];
                for key in keys.into_iter().flatten().filter(|_| finding.is_none()) {
                    census.add_labelled(0, key, *count);
                }
            }
            first = first.or(finding);
        }
        (selection::assess(&census.counts()), first)
    }

    fn unobserved(&self, code: usize, class: &str, default: &str) -> Option<String> {
        let own = self.counts.get(class)?;
        let predicted: u64 = own.values().sum();
        let labelled = predicted - own.get(&None).unwrap_or(&0);
        // Requests may be declined only from a higher score on.
        let bins = self
            .scores
            .get(&code)
            .into_iter()
            .flat_map(|bins| bins.values().rev());
        let highest: u64 = bins.take_while(|bin| !bin.1).map(|bin| bin.0).sum();
        if class != default
            && highest.saturating_mul(labelled) > EXPECTED_MIN * (predicted - highest)
            && labelled >= EXPECTED_MIN
        {
            return Some(format!(
                "none of the {highest} predictions of '{class}' with the highest scores has a label of its own, so {DECLINED}"
            ));
        }
        let (is_unobserved, effect) = if class == default {
            let effect = "all count as correct, which is too good if only flagged requests are reviewed";
            (
                labelled == 0 && self.labels.values().sum::<u64>() >= COUNT_MIN,
                effect,
            )
        } else {
            // A few are let through despite their flag. Even random predictions would have this class as often as the others do.
            let missed =
                self.labels.get(class).unwrap_or(&0) - own.get(&Some(class.to_owned())).unwrap_or(&0);
            let by_chance = missed.saturating_mul(predicted) / (self.requests - predicted).max(1);
            (4 * labelled <= by_chance, DECLINED)
        };
        let few = if labelled == 0 { "no" } else { "hardly any" };
        (is_unobserved && predicted >= COUNT_MIN)
            .then(|| format!("{few} prediction of '{class}' has a label of its own, so {effect}"))
    }
}
