//! Whether a default label can stand for the requests that have no label of their own.
//!
//! It cannot where a prediction decides whether a label can arrive: a declined payment has no chargeback, and a request that is not
//! flagged has no review. The predictions of such a class count as unlabelled.

use std::collections::BTreeMap;

use fieldmark_fl::selection::{self, Census, Key, Verdict};

use crate::served::Prediction;

/// With fewer predictions of a class, or fewer labels on the others, it may have no label by chance.
const COUNT_MIN: u64 = 20;

/// The answered requests to a classifier.
#[derive(Debug, Default)]
pub(super) struct OwnLabels {
    /// By predicted class and stored label.
    counts: BTreeMap<String, BTreeMap<Option<String>, u64>>,
    /// The number of requests by stored label.
    labels: BTreeMap<String, u64>,
    requests: u64,
    /// Whether a server recorded any. It samples requests, so that labels without one are expected.
    pub(super) has_recorded: bool,
}

impl OwnLabels {
    pub(super) fn add(&mut self, kept: Prediction) {
        self.has_recorded |= !kept.is_logged();
        self.requests += 1;
        let label = kept.truth.map(|truth| truth.label);
        if let Some(label) = &label {
            *self.labels.entry(label.clone()).or_default() += 1;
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
            let finding = self.unobserved(class, default);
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

    fn unobserved(&self, class: &str, default: &str) -> Option<String> {
        let own = self.counts.get(class)?;
        let predicted: u64 = own.values().sum();
        let labelled = predicted - own.get(&None).unwrap_or(&0);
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
            let effect =
                "they count as false alarms, which is wrong if flagged requests are declined or blocked";
            (4 * labelled <= by_chance, effect)
        };
        let few = if labelled == 0 { "no" } else { "hardly any" };
        (is_unobserved && predicted >= COUNT_MIN)
            .then(|| format!("{few} prediction of '{class}' has a label of its own, so {effect}"))
    }
}
