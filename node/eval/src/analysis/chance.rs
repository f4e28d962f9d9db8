//! Finds the models that score significantly below chance, which usually means that labels or classes are swapped.

use std::collections::BTreeMap;

use fieldmark_fl::normal::Z95;
use fieldmark_fl::registry::{ACCURACY, AUROC, R2};
use fieldmark_results::{BindingWarning, Evaluated, LocalScores};

use super::Analysis;
use super::recoding::{CLASSES_MAX, better_classes};

/// The one-sided 99.9% quantile of the normal distribution, because a result has several models.
const Z: f64 = 3.09;
/// Fewest independent records for a warning.
const RECORDS_MIN: f64 = 20.0;
/// Fewest with which a useful model is expected to beat chance.
const RELATED_MIN: f64 = 100.0;

/// Predictions that contradict the labels.
#[derive(Debug, Clone, PartialEq)]
pub struct Misfit {
    /// A clause about the first model.
    pub evidence: String,
    /// The class that each label stands for in its predictions, if they show that.
    pub recoded: BTreeMap<String, String>,
}

impl Analysis {
    /// How the labels contradict the first model, if they contradict all.
    pub(super) fn misfit(&self, numbers: &Evaluated) -> Option<Misfit> {
        let of_model = |(at, model): (usize, &LocalScores)| {
            let name = &model.name;
            if model
                .metrics
                .get(R2.name)
                .is_some_and(|r2| r2.value < -1.0 && r2.hi < 0.0)
            {
                let evidence = format!("{name} predicts it far worse than its mean would");
                return Some(Misfit {
                    evidence,
                    recoded: BTreeMap::new(),
                });
            }
            if let Some(recoded) = self.recoded(at, numbers) {
                let (label, class) = recoded.iter().find(|(label, class)| label != class)?;
                let evidence = format!("{name} tends to predict '{class}' for the label '{label}'");
                return Some(Misfit { evidence, recoded });
            }
            let classes = self.avoided_classes(at, model, numbers);
            let evidence = match classes.as_slice() {
                [one, other, ..] => format!(
                    "{name} predicts '{one}' and '{other}' less often for these labels than for others"
                ),
                _ => self
                    .low_score(at, model, numbers)
                    .map(|_| format!("{name} scores significantly below chance"))?,
            };
            Some(Misfit {
                evidence,
                recoded: BTreeMap::new(),
            })
        };
        let all: Vec<Misfit> = numbers
            .models
            .iter()
            .enumerate()
            .map(of_model)
            .collect::<Option<_>>()?;
        all.into_iter().next()
    }

    fn recoded(&self, at: usize, numbers: &Evaluated) -> Option<BTreeMap<String, String>> {
        let classes = &self.scope.classes;
        let sums = self.scores.models.get(at)?;
        if self.scope.score != ACCURACY.name || classes.len() > usize::from(CLASSES_MAX) {
            return None;
        }
        let scale = self.effective(numbers) / self.scores.class_weights.iter().sum::<f64>();
        let name = |code: u16| classes.get(usize::from(code)).cloned();
        let codes = better_classes(&sums.confusions, scale)?.into_iter();
        codes.map(|(label, class)| name(label).zip(name(class))).collect()
    }

    pub(super) fn is_unrelated(&self, numbers: &Evaluated) -> bool {
        let is_unrelated = |(at, model): (usize, &LocalScores)| match model.metrics.get(R2.name) {
            Some(r2) => r2.hi < 0.0,
            None => {
                let is_ranking = model.metrics.get(AUROC.name).is_some_and(|area| area.lo > 0.5);
                let excess = self.recall_excess(at, model, numbers);
                !is_ranking && excess.is_some_and(|(excess, error, _)| excess <= Z95 * error)
            }
        };
        self.effective(numbers) >= RELATED_MIN && numbers.models.iter().enumerate().all(is_unrelated)
    }

    /// The classes whose recall is significantly below the fraction of all predictions that they have. Codes in another order give at
    /// least two, even if the other classes keep the accuracy above chance.
    fn avoided_classes(&self, at: usize, model: &LocalScores, numbers: &Evaluated) -> Vec<String> {
        let (weights, independent) = (&self.scores.class_weights, self.independent(numbers));
        let (Some(sums), Some(independent)) = (self.scores.models.get(at), independent) else {
            return Vec::new();
        };
        let total: f64 = weights.iter().sum();
        let is_avoided = |((name, weight), predicted): &((&String, &f64), &f64)| {
            let (share, records) = (*predicted / total, independent * **weight / total);
            let variance = share * (1.0 - share) * (1.0 / records - 1.0 / independent);
            model
                .classes
                .get(*name)
                .is_some_and(|recall| recall + 1e-9 < share - Z * variance.sqrt())
        };
        let classes = self.scope.classes.iter().zip(weights).zip(&sums.predicted);
        classes
            .filter(is_avoided)
            .map(|((name, _), _)| name.clone())
            .collect()
    }

    /// The number of independent records.
    fn effective(&self, numbers: &Evaluated) -> f64 {
        let weighted = numbers.weighting.as_ref().map(|own| own.effective_records);
        self.scores
            .answers
            .independent()
            .min(weighted.unwrap_or(f64::INFINITY))
    }

    /// The same, if there are enough to test an accuracy.
    fn independent(&self, numbers: &Evaluated) -> Option<f64> {
        Some(self.effective(numbers))
            .filter(|records| self.scope.score == ACCURACY.name && *records >= RECORDS_MIN)
    }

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

    /// By how much the sum of the recalls exceeds that of the same predictions in random order, with its standard error and that sum.
    fn recall_excess(&self, at: usize, model: &LocalScores, numbers: &Evaluated) -> Option<(f64, f64, f64)> {
        let independent = self.independent(numbers).filter(|_| model.classes.len() > 1)?;
        let (weights, predicted) = (&self.scores.class_weights, &self.scores.models.get(at)?.predicted);
        let total: f64 = weights.iter().sum();
        let (mut chance, mut variance) = (0.0, 0.0);
        for (class, weight) in weights.iter().enumerate().filter(|(_, weight)| **weight > 0.0) {
            let share = predicted.get(class).map_or(0.0, |weight| weight / total);
            chance += share;
            variance += share * (1.0 - share) / (independent * weight / total);
        }
        Some((
            model.classes.values().sum::<f64>() - chance,
            variance.sqrt(),
            chance,
        ))
    }

    /// The balanced accuracy or the AUROC, if it is significantly below that of the same predictions in random order.
    fn low_score(&self, at: usize, model: &LocalScores, numbers: &Evaluated) -> Option<String> {
        self.independent(numbers)?;
        if let Some((excess, error, chance)) = self.recall_excess(at, model, numbers)
            && excess + 1e-9 < -Z * error
        {
            let classes = model.classes.len() as f64;
            return Some(format!(
                "balanced accuracy {:.2} (chance level: {:.2})",
                (chance + excess) / classes,
                chance / classes
            ));
        }
        let area = model.metrics.get(AUROC.name)?;
        (area.value + (area.hi - area.value) * Z / Z95 < 0.5)
            .then(|| format!("AUROC {:.2} (chance level: 0.50)", area.value))
    }
}
