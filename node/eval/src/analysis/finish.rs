//! Builds the result of an analysis. The label check comes first, because it decides which numbers exist and how wide they are.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_fl::registry::{ACCURACY, AUROC, MAE, RECALL, RMSE};
use fieldmark_fl::widening::WIDENED;
use fieldmark_results::{
    AnalysisWarning, Baseline, CommandError, Compared, DataRefusal, Evaluated, LocalScores, MetricSummary,
    Overall,
};

use super::{Analysed, Analysis, Labels, RunInfo};
use crate::LabelMargins;
use crate::conclusion::{conclude, is_unranked};
use crate::findings::ModelFindings;
use crate::label_check::{Allowed, Assessment};
use crate::metrics::{Measured, MetricResults, Metrics};

/// Fewest rows of a class that may be called the hardest.
const WORST_MIN: u64 = 5;
/// The fraction of rows with one predicted class from which a model is reported as nearly constant, and the rows that this takes.
const CONSTANT_FRACTION: f64 = 0.95;
const CONSTANT_ROWS_MIN: usize = 20;
/// Fewest persons, effective records, or records of a structured kind, with which confidence intervals get no warning.
const INDEPENDENT_MIN: u64 = 10;

/// The finished parts from which each model's scores are taken.
struct Parts<'p> {
    info: &'p RunInfo,
    records: u64,
    margins: &'p LabelMargins,
    /// The metric of the overall scores and ranks.
    leading: &'p Measured,
    metrics: &'p MetricResults,
    findings: &'p [ModelFindings],
}

impl Analysis {
    /// The result, without the metrics that the labels do not identify.
    ///
    /// # Errors
    /// `invalid` if the sample has a site column, but no record has a site, or if rows are capped for persons, but none has one.
    pub fn finish(mut self, info: RunInfo) -> Result<Analysed, CommandError> {
        if self.metrics.as_ref().is_some_and(Metrics::lacks_persons) {
            return Err(DataRefusal::UncappedRows.into());
        }
        let allowed = self.check_labels();
        let margins = &allowed.pooled;
        let records = info.records.unwrap_or(self.scores.answers.records() as u64);
        let mean = self.scores.measure(margins);
        let metrics = self
            .metrics
            .take()
            .map(|own| own.finish(&mean, margins, &mut self.sample));
        let metrics = metrics.unwrap_or_default();
        let leading = self.requested(&metrics).unwrap_or(&mean);
        let conditions = self.conditions.take().filter(|_| margins.identifies(RECALL.name));
        let conditions = conditions.map(|own| own.naming(&self.scope.classes));
        let findings = conditions.map(|own| own.finish(margins, &mut self.sample.notes));
        let site_metric = self.sites.as_ref().map(|sites| sites.metric.name.to_owned());
        let sites = (self.sites.take()).map(|own| own.finish(&allowed.within_sites, &mut self.sample));
        let sites = sites.transpose()?.flatten();
        let parts = Parts {
            info: &info,
            records,
            margins,
            leading,
            metrics: &metrics,
            findings: &findings.unwrap_or_default(),
        };
        let models = Vec::from_iter((0..self.scope.models.len()).filter_map(|at| self.model(at, &parts)));
        let hidden = self.hidden_metrics(&parts, allowed.within_sites == allowed.pooled);
        let refusal = (sites.is_none() && hidden.contains(&leading.metric)).then(|| refusal(&parts));
        let classes = self.class_rows();
        let baseline = self.baseline().filter(|_| margins.identifies(ACCURACY.name));
        let is_ranked_by_accuracy = info.is_metric_requested && baseline.is_some();
        let numbers = Evaluated {
            dataset: info.dataset,
            label: info.label,
            task: info.task,
            asked: info.asked,
            sent_to: info.sent_to,
            view_correlation: info.view_correlation,
            records,
            persons: self.persons(),
            weighting: self
                .sample
                .weight_column
                .as_ref()
                .and_then(|column| self.scores.weighting(column)),
            comparisons: leading.comparisons.clone(),
            scoring: metrics
                .summary
                .or(is_ranked_by_accuracy.then(MetricSummary::default)),
            disagreements: (models.len() > 1 && !self.scores.is_regression)
                .then_some(self.scores.disagreements),
            worst_class: worst(&classes, &models),
            site_metric: site_metric.filter(|_| sites.is_some()),
            sites,
            baseline,
            classes,
            models,
            ..Evaluated::default()
        };
        Ok(Analysed {
            misfit: self.misfit(&numbers),
            is_unrelated: self.is_unrelated(&numbers),
            result: self.concluded(numbers),
            slices: metrics.slices,
            hidden,
            refusal,
        })
    }

    /// The requested metric, if it replaces the mean score.
    fn requested<'m>(&self, metrics: &'m MetricResults) -> Option<&'m Measured> {
        let plan = self
            .scope
            .plan
            .as_ref()
            .filter(|plan| plan.replaces_mean_score())?;
        let name = plan.ranking?.name;
        metrics.measured.iter().find(|own| own.metric == name)
    }

    fn persons(&self) -> Option<u64> {
        let answers = &self.scores.answers;
        let count = if self.are_records_persons {
            answers.records()
        } else {
            answers.persons()
        };
        Some(count as u64).filter(|count| *count > 0)
    }

    fn class_rows(&self) -> BTreeMap<String, u64> {
        let names = self.scope.classes.iter().cloned();
        let counts = names.zip(self.scores.answers.classes());
        counts.filter(|(_, rows)| *rows > 0).collect()
    }

    fn check_labels(&mut self) -> Allowed {
        let check = self.check.as_ref().filter(|check| check.unlabelled() > 0);
        match (std::mem::take(&mut self.scope.labels), check) {
            (Labels::Complete, _) => Allowed::default(),
            (Labels::Checked(pooled), _) | (Labels::Confined(pooled), None) => Allowed::everywhere(pooled),
            (Labels::Partial, None) => {
                self.sample.warn(AnalysisWarning::UncheckedLabels);
                Allowed::default()
            }
            (labels, Some(check)) => {
                self.sample.unlabelled = self.sample.unlabelled.max(check.unlabelled());
                let answers = &self.scores.answers;
                let assessment = Assessment {
                    check,
                    models: &self.scope.models,
                    classes: &self.scope.classes,
                    positive: self
                        .scope
                        .plan
                        .as_ref()
                        .and_then(|plan| plan.summary.positive.as_ref()),
                    design_effect: answers.records() as f64 / answers.independent().max(1.0),
                };
                match (labels, assessment.finish(&mut self.sample)) {
                    (Labels::Confined(pooled), own) if own.pooled.positive.is_none() => {
                        Allowed::everywhere(pooled)
                    }
                    (_, own) => own,
                }
            }
        }
    }

    /// Names the hidden metrics, and says what the label check did. If only pooled ones are hidden, the check has warned already.
    fn hidden_metrics(&mut self, parts: &Parts<'_>, holds_within_sites: bool) -> Vec<String> {
        let others = parts
            .metrics
            .measured
            .iter()
            .filter(|own| own.metric != self.scores.metric);
        let names = [&self.scores.metric]
            .into_iter()
            .chain(others.map(|own| &own.metric));
        let (shown, hidden): (Vec<_>, Vec<_>) =
            names.cloned().partition(|name| parts.margins.identifies(name));
        if shown.iter().any(|name| parts.margins.widens(name)) {
            self.sample.notes.push(WIDENED.to_owned());
        }
        if !hidden.is_empty() && holds_within_sites {
            self.sample.warn(AnalysisWarning::HiddenMetrics {
                shown,
                reason: parts.margins.describe(),
            });
        }
        hidden
    }

    fn model(&self, at: usize, parts: &Parts<'_>) -> Option<LocalScores> {
        let Parts { leading, margins, .. } = parts;
        let sums = self.scores.models.get(at)?;
        let info = parts.info.models.get(at).cloned().unwrap_or_default();
        let findings = parts.findings.get(at);
        let value = |own: &Measured| Some((own.metric.clone(), (*own.values.get(at)?)?));
        let overall = value(leading).map(|(metric, own)| Overall {
            metric,
            value: own.value,
            records: parts.records,
            lo: own.lo,
            hi: own.hi,
        });
        let slices = self.scope.slices.iter().zip(leading.slices.get(at)?);
        let slices =
            BTreeMap::from_iter(slices.filter_map(|(slice, value)| Some((slice.name.clone()?, *value))));
        let classes = self
            .scope
            .classes
            .iter()
            .zip(&self.scores.class_weights)
            .zip(&sums.classes);
        let classes = classes.filter(|((_, weight), _)| **weight > 0.0 && margins.identifies(RECALL.name));
        let classes = BTreeMap::from_iter(classes.map(|((name, weight), sum)| (name.clone(), sum / weight)));
        let error = |metric: &str, error: Option<f64>| {
            let error = error.filter(|_| margins.identifies(metric));
            self.scores.is_regression.then(|| error.unwrap_or(f64::NAN))
        };
        Some(LocalScores {
            release: info.release,
            name: self.scope.models.get(at)?.clone(),
            score: match parts.info.averages_slices {
                true => mean(slices.values().copied()),
                false => overall.as_ref().map(|overall| overall.value),
            },
            overall,
            per_person: match self.are_records_persons {
                true => value(leading).map(|(_, own)| own),
                false => leading.per_person.get(at).copied().flatten(),
            },
            balanced: mean(classes.values().copied().map(Some)),
            metrics: parts.metrics.measured.iter().filter_map(value).collect(),
            breakdown: info.breakdown,
            is_embedding_model: info.is_embedding_model,
            curves: parts.metrics.curves.get(at).cloned().flatten(),
            ranks: ranks(at as u64, self.scope.models.len() as u64, &leading.comparisons),
            slices,
            classes,
            findings: findings.map(|own| own.findings.clone()).unwrap_or_default(),
            conditions_scored: findings.and_then(|own| own.conditions_scored),
            detectable_drop: findings.and_then(|own| own.detectable_drop),
            tested: findings.and_then(|own| own.tested.clone()),
            verdicts: findings.and_then(|own| own.verdicts.clone()),
            answering: info.answering,
            mean_absolute_error: error(MAE.name, sums.overall.mean_absolute()),
            root_mean_squared_error: error(RMSE.name, sums.overall.root_mean_squared()),
        })
    }

    fn baseline(&self) -> Option<Baseline> {
        let weights = &self.scores.class_weights;
        let classes = self.scope.classes.iter().zip(weights);
        let (class, weight) =
            classes.max_by(|one, other| one.1.total_cmp(other.1).then(other.0.cmp(one.0)))?;
        (self.scope.score == ACCURACY.name).then(|| Baseline {
            class: class.clone(),
            score: weight / weights.iter().sum::<f64>(),
        })
    }

    /// Derives the warnings and the conclusion from the numbers.
    fn concluded(mut self, numbers: Evaluated) -> Evaluated {
        let minimum = INDEPENDENT_MIN;
        let is_structured = self
            .scope
            .plan
            .as_ref()
            .is_some_and(|plan| plan.setting.kind.structured().is_some());
        let of_persons = match (numbers.persons, self.sample.person_column.clone()) {
            (Some(persons), _) => (persons < minimum && !self.are_records_persons)
                .then_some(AnalysisWarning::FewPersons { minimum }),
            (None, column) => column
                .filter(|_| numbers.records > 0)
                .map(|column| AnalysisWarning::NoPersons { column }),
        };
        let effective = numbers.weighting.as_ref().map(|own| own.effective_records);
        let mut warnings = vec![
            of_persons,
            is_unranked(&numbers).then_some(AnalysisWarning::ImbalancedLabels),
            (is_structured && self.scores.answers.persons() == 0 && (1..minimum).contains(&numbers.records))
                .then_some(AnalysisWarning::FewRecords { minimum }),
            effective
                .is_some_and(|records| records < minimum as f64)
                .then_some(AnalysisWarning::FewEffectiveRecords { minimum }),
        ];
        warnings.extend(
            numbers
                .models
                .iter()
                .enumerate()
                .map(|(at, model)| self.nearly_constant(at, model)),
        );
        warnings
            .into_iter()
            .flatten()
            .for_each(|warning| self.sample.warn(warning));
        for warning in self.below_chance(&numbers) {
            self.sample.warn(warning);
        }
        let mut notes = std::mem::take(&mut self.sample.notes);
        if let (1.., without @ 1..) = (
            self.scores.answers.persons(),
            self.scores.answers.records_without_person(),
        ) {
            notes.push(format!(
                "{without} of {} records have no person; they count as independent, and are left out of the score per person",
                self.scores.answers.records()
            ));
        }
        let mut seen = BTreeSet::new();
        notes.retain(|note| seen.insert(note.clone()));
        let conclusion = conclude(&numbers, notes, std::mem::take(&mut self.sample.warnings));
        Evaluated {
            notes: conclusion.listed_notes(),
            sample: self.sample,
            conclusion,
            ..numbers
        }
    }

    /// A warning if a model predicts other classes than its commonest at less than a fifth of the rate at which they occur.
    fn nearly_constant(&self, at: usize, model: &LocalScores) -> Option<AnalysisWarning> {
        let weights = &self.scores.class_weights;
        let total: f64 = weights.iter().sum();
        let predictions = self.scores.models.get(at)?.predicted.iter().enumerate();
        let (class, weight) = predictions.max_by(|one, other| one.1.total_cmp(other.1))?;
        let predicted = weight / total;
        let labelled = weights.get(class).map_or(0.0, |weight| weight / total);
        // Selected labels hide the scores by class, and say nothing of the predictions for other rows.
        let is_known = !model.classes.is_empty() && self.scores.answers.rows() >= CONSTANT_ROWS_MIN;
        (is_known && predicted >= CONSTANT_FRACTION && 5.0 * (1.0 - predicted) < 1.0 - labelled).then_some(
            AnalysisWarning::NearlyConstant {
                model: model.name.clone(),
                class: self.scope.classes.get(class)?.clone(),
                predicted,
                labelled,
                is_weighted: self.sample.weight_column.is_some(),
                scores_separate: model.metrics.get(AUROC.name).is_some_and(|area| area.lo > 0.5),
            },
        )
    }
}

/// Why the leading metric is hidden, and which one is not.
fn refusal(parts: &Parts<'_>) -> String {
    let shown = parts
        .metrics
        .measured
        .iter()
        .find(|own| own.values.iter().all(Option::is_some));
    let shown = shown.map(|own| format!(". These labels do allow --metric {}", own.metric));
    format!(
        "{}: {}{}",
        parts.info.dataset,
        parts.margins.describe(),
        shown.unwrap_or_default()
    )
}

/// The best and the worst rank that the simultaneous intervals allow.
fn ranks(model: u64, models: u64, comparisons: &[Compared]) -> [u64; 2] {
    let significant = comparisons.iter().filter(|pair| pair.is_significant());
    let losses = significant.clone().filter(|pair| pair.worse == model).count() as u64;
    let wins = significant.filter(|pair| pair.better == model).count() as u64;
    [1 + losses, models - wins]
}

/// `None` without values, or if one is missing.
fn mean(values: impl ExactSizeIterator<Item = Option<f64>>) -> Option<f64> {
    let count = Some(values.len()).filter(|count| *count > 0)?;
    Some(values.sum::<Option<f64>>()? / count as f64)
}

/// The class on which all models together are worst.
fn worst(counts: &BTreeMap<String, u64>, models: &[LocalScores]) -> Option<String> {
    let together = |class: &str| {
        models
            .iter()
            .filter_map(|model| model.classes.get(class))
            .sum::<f64>()
    };
    // A class whose weights are all 0 has no score.
    let is_scored = |class: &String| models.iter().any(|model| model.classes.contains_key(class));
    let known = counts
        .iter()
        .filter(|(class, count)| **count >= WORST_MIN && is_scored(class));
    let (worst, _) = known.min_by(|one, other| together(one.0).total_cmp(&together(other.0)))?;
    let is_perfect = together(worst) >= models.len() as f64;
    (!is_perfect && counts.len() > 2).then(|| worst.clone())
}
