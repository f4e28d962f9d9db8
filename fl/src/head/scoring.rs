//! Scores heads by the metric of their campaign's comparison.

use fieldmark_protocol::task::Extra;

use super::Label;
use super::model::largest;
use crate::paired::Estimate;
use crate::registry::{ACCURACY, Definition, Observation, Ranked, Setting, Tally};

/// A campaign's metric and threshold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scoring {
    pub metric: &'static Definition,
    pub setting: Setting,
    /// The probability from which the positive class is predicted.
    threshold: Option<f64>,
}

impl Scoring {
    /// A metric without a threshold.
    #[must_use]
    pub fn new(metric: &'static Definition, setting: Setting) -> Self {
        Self {
            metric,
            setting,
            threshold: None,
        }
    }

    /// `None` if the comparison has neither a ranking metric nor a threshold.
    #[must_use]
    pub fn of(extra: &Extra) -> Option<Self> {
        let threshold = (extra.threshold_micro > 0).then(|| f64::from(extra.threshold_micro) / 1e6);
        let setting = Setting {
            classes: u16::try_from(extra.classes.len()).ok()?,
            positive: extra.positive,
            ..Setting::default()
        };
        let ranked = Ranked::of(extra).or(threshold.map(|_| Ranked::new(ACCURACY.name, setting)))?;
        Some(Self {
            metric: ranked.metric().ok()?,
            setting: ranked.setting,
            threshold,
        })
    }

    /// The observation for a head's logits, or for the number that it predicts.
    #[must_use]
    pub fn observe(&self, outputs: &[f32], label: Label) -> Observation {
        let truth = match label {
            Label::Class(class) => u16::try_from(class).unwrap_or(u16::MAX),
            Label::Value(target) => {
                let predicted = outputs.first().copied().map_or(0.0, f64::from);
                return Observation::Value { target, predicted };
            }
        };
        let positive = self.setting.positive;
        let decided = |(class, logit): (u16, &f32)| match self.threshold.filter(|_| Some(class) == positive) {
            Some(least)
                if f64::from(Observation::log_odds(outputs, class)) >= libm::log(least / (1.0 - least)) =>
            {
                f32::INFINITY
            }
            Some(_) => f32::NEG_INFINITY,
            None => *logit,
        };
        let predicted = u16::try_from(largest((0..).zip(outputs).map(decided))).ok();
        Observation::of_logits(outputs, truth, predicted, positive)
    }

    /// The metric of independent records' logits or numbers; `None` if it is undefined on them.
    pub fn estimate(&self, records: impl IntoIterator<Item = (Vec<f32>, Label)>) -> Option<Estimate> {
        let mut tally = Tally::new(self.setting, [self.metric], 1);
        for (outputs, label) in records {
            tally.begin_record();
            tally.add(&[self.observe(&outputs, label)]);
        }
        tally.compare(self.metric).estimate(0)
    }

    /// The distance of a score from the best one.
    pub(super) fn error(&self, score: f64) -> f64 {
        self.metric.sign() * (self.best() - score)
    }

    /// The metric's best value, or 0 if it has none.
    #[must_use]
    pub fn best(&self) -> f64 {
        let (least, most) = self.metric.range;
        let best = if self.metric.sign() > 0.0 { most } else { least };
        if best.is_finite() { best } else { 0.0 }
    }
}
