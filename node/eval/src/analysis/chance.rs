//! Warns of models that score significantly below chance, which usually means that labels or classes are swapped.

use fieldmark_fl::normal::Z95;
use fieldmark_fl::registry::{ACCURACY, AUROC};
use fieldmark_results::{BindingWarning, Evaluated, LocalScores};

use super::Analysis;

/// The one-sided 99.9% quantile of the normal distribution, because a result has several models.
const Z: f64 = 3.09;
/// Fewest independent records for a warning.
const RECORDS_MIN: f64 = 20.0;

impl Analysis {
    pub(super) fn below_chance(&self, numbers: &Evaluated) -> Vec<BindingWarning> {
        let models = numbers.models.iter().enumerate();
        let scores =
            Vec::from_iter(models.map(|(at, model)| (&model.name, self.low_score(at, model, numbers))));
        let sound = scores
            .iter()
            .find(|(_, score)| score.is_none())
            .map(|(name, _)| (*name).clone());
        let warning = |(model, score): (&String, Option<String>)| {
            let (model, score) = (model.clone(), score?);
            Some(match sound.clone() {
                Some(other) => BindingWarning::SingleModelBelowChance { model, score, other },
                None => BindingWarning::BelowChance {
                    model,
                    score,
                    cause: "Check which label means which class, and state it with --label-map VALUE=CLASS"
                        .to_owned(),
                },
            })
        };
        scores.into_iter().filter_map(warning).collect()
    }

    /// The balanced accuracy or the AUROC, if it is significantly below that of the same predictions in random order.
    fn low_score(&self, at: usize, model: &LocalScores, numbers: &Evaluated) -> Option<String> {
        let effective = numbers.weighting.as_ref().map(|own| own.effective_records);
        let independent = self
            .scores
            .answers
            .independent()
            .min(effective.unwrap_or(f64::INFINITY));
        if self.scope.score != ACCURACY.name || independent < RECORDS_MIN {
            return None;
        }
        let (weights, predicted) = (&self.scores.class_weights, &self.scores.models.get(at)?.predicted);
        let total: f64 = weights.iter().sum();
        let (mut chance, mut variance) = (0.0, 0.0);
        for (class, weight) in weights.iter().enumerate().filter(|(_, weight)| **weight > 0.0) {
            let share = predicted.get(class).map_or(0.0, |weight| weight / total);
            chance += share;
            variance += share * (1.0 - share) / (independent * weight / total);
        }
        let (recalls, classes) = (model.classes.values().sum::<f64>(), model.classes.len() as f64);
        if classes > 1.0 && recalls + 1e-9 < chance - Z * variance.sqrt() {
            return Some(format!(
                "balanced accuracy {:.2} (chance level: {:.2})",
                recalls / classes,
                chance / classes
            ));
        }
        let area = model.metrics.get(AUROC.name)?;
        (area.value + (area.hi - area.value) * Z / Z95 < 0.5)
            .then(|| format!("AUROC {:.2} (chance level: 0.50)", area.value))
    }
}
