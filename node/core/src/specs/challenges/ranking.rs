//! Ranking metrics in challenges, series and campaigns: their keys, their description, and what to expect of them.

use fieldmark_api::boards::{Fixed, RankingMetric, score_label};
use fieldmark_fl::registry::{
    self, ACCURACY, BINS_DEFAULT, Caps, Definition, Kind, KindInfo, Needs, Ranked, default_edges, knots,
};
use fieldmark_fl::rehearsal::{Assumed, Expected, Noise, Rehearsed, Site};
use fieldmark_fl::schema::{Schema, SchemaParams};
use fieldmark_protocol::release::{ClassScores, Release, TensorSpec};
use fieldmark_protocol::submission::Admission;
use fieldmark_protocol::task::{BINS_MAX, Extra, PERSON_ROWS_MAX, Pairing, PersonRows, Ranking, Task};
use fieldmark_results::Warning;

use super::scoring::invalid;
use super::{Draft, SpecError, edges, structure};
use crate::aggregation::params::{noises, noises_of, schema_params};

/// The number of models for which a series that gains models by itself keeps room.
const MODELS_EXPECTED: u16 = 8;

/// The keys that challenge and campaign files share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Keys<'s> {
    pub(crate) metric: Option<&'s str>,
    pub(crate) threshold: Option<f64>,
    pub(crate) bins: Option<u32>,
    pub(crate) multi_label: bool,
    /// Whether there are public rows that can only serve as bin edges.
    pub(crate) has_public_rows: bool,
}

impl Keys<'_> {
    /// The metric, if it needs sums of its own. Accuracy is a mean score, but only a ranking can state that labels are independent.
    pub(crate) fn definition(&self) -> Option<&'static Definition> {
        let metric = self.metric.map_or(Some(&ACCURACY), Definition::named);
        metric.filter(|metric| **metric != ACCURACY || self.multi_label && self.threshold.is_some())
    }

    /// Whether the task must list its classes, if it has any.
    pub(crate) fn needs_classes(&self) -> bool {
        self.definition().is_some() || self.threshold.is_some()
    }

    /// The threshold in millionths; 0 if there is none.
    pub(super) fn threshold_micro(&self) -> Result<u32, SpecError> {
        match self.threshold {
            None => Ok(0),
            Some(threshold @ 1e-6..=0.999_999) => {
                Ok(u32::try_from(Fixed::from_f64(threshold).0).unwrap_or(0))
            }
            Some(threshold) => invalid(
                "threshold",
                format!("expected a probability from 0.000001 to 0.999999, found {threshold}"),
            ),
        }
    }

    /// Sets the ranking, with default edges, and the threshold of a task that has its classes or its range.
    pub(crate) fn apply(&self, extra: &mut Extra, models: usize) -> Result<(), SpecError> {
        extra.threshold_micro = self.threshold_micro()?;
        if self.threshold.is_some() && extra.positive.is_none() && !self.multi_label {
            return invalid(
                "threshold",
                "a threshold needs a `positive` class, or `multi_label = true`",
            );
        }
        let is_binned = self.definition().is_some_and(Definition::is_binned);
        if self.has_public_rows && !is_binned {
            return invalid(
                "public_rows",
                "only a binned metric, such as auroc, and the conditions of a table use public rows",
            );
        }
        let Some(metric) = self.definition() else {
            return Ok(());
        };
        let bins = self.bins.unwrap_or(BINS_DEFAULT.into());
        let Ok(bins @ 2..=BINS_MAX) = u16::try_from(bins) else {
            return invalid("bins", format!("must be between 2 and {BINS_MAX}, found {bins}"));
        };
        extra.ranking = Some(Ranking {
            metric: metric.name.to_owned(),
            multi_label: self.multi_label,
            edges: vec![default_edges(bins); if is_binned { models } else { 0 }],
            structure: None,
            has_constant_base: false,
            pairing: None,
        });
        let Some(Err(error)) = Ranked::of(extra).map(|ranked| ranked.metric()) else {
            return Ok(());
        };
        let fix = match extra.target_range {
            None if metric.kinds.contains(&Kind::Value) => "state its `target_range`",
            None if is_binned && extra.positive.is_none() && !self.multi_label => "name it with `positive`",
            _ => "choose another metric",
        };
        invalid("metric", format!("{error}; {fix}"))
    }
}

/// Adds paired sums, if the task's metric can have them. `fits` says whether a report has room for such a task.
pub(crate) fn pair(extra: &mut Extra, pairing: Pairing, fits: impl FnOnce(&Extra) -> bool) {
    let mut paired = extra.clone();
    let can_be_paired =
        |ranking: &&mut Ranking| Definition::named(&ranking.metric).is_some_and(Definition::can_be_paired);
    if let Some(ranking) = paired.ranking.as_mut().filter(can_be_paired) {
        knots::set_pairing(ranking, Some(pairing));
        if fits(&paired) {
            *extra = paired;
        }
    }
}

/// Whether so many replicate groups of this layout fit a share.
pub(crate) fn fits(params: &SchemaParams, groups: u32) -> bool {
    Schema::new(params).is_ok_and(|schema| schema.holds_groups(groups as usize))
}

/// The names of the ranking metrics other than accuracy, with or without those of structured kinds.
pub(crate) fn names(with_structured: bool) -> String {
    let usable = registry::ALL
        .iter()
        .filter(|metric| metric.name != ACCURACY.name && (with_structured || metric.structured().is_none()));
    Vec::from_iter(usable.map(|metric| metric.name)).join(", ")
}

/// Two classes that stand in for those of the models, where a file is checked or planned without them.
pub(crate) fn placeholder_classes(positive: Option<&str>) -> Vec<String> {
    vec!["(other)".to_owned(), positive.unwrap_or("(positive)").to_owned()]
}

impl Draft<'_> {
    pub(super) fn keys(&self) -> Keys<'_> {
        Keys {
            // The metric of a prompt is a scorer, which may have the same name.
            metric: self.metric.as_deref().filter(|_| self.task.is_none()),
            threshold: self.threshold,
            bins: self.bins,
            multi_label: self.multi_label,
            has_public_rows: self.public_rows.is_some() && !self.may_test_columns(),
        }
    }

    /// Adds paired sums, unless the file declines them. Unless it asks for them, they are left out where they would not fit.
    pub(super) fn pair(&self, extra: &mut Extra) -> Result<(), SpecError> {
        let has_errors = self.keys().definition().is_some_and(Definition::has_errors);
        let error_max_micro = match self.error_max {
            None => 0,
            Some(_) if !has_errors => {
                return invalid(
                    "error_max",
                    "applies only to rmse, mae, log-loss and brier; remove it",
                );
            }
            Some(_) if self.paired == Some(false) => {
                return invalid("error_max", "needs paired sums; remove `paired = false`");
            }
            Some(most @ 1e-6..=1e9) => Fixed::from_f64(most).0.unsigned_abs(),
            Some(most) => {
                return invalid(
                    "error_max",
                    format!("expected a number from 0.000001 to a billion, found {most}"),
                );
            }
        };
        let person_rows = self.person_rows(extra)?;
        if self.paired != Some(false) {
            let is_required = self.paired.is_some()
                || self.error_max.is_some()
                || self.rows_per_person.or(self.positives_per_person).is_some();
            let pairing = Pairing {
                scores: Vec::new(),
                error_max_micro,
                person_rows,
            };
            pair(extra, pairing, |paired| is_required || self.has_room(paired));
        }
        Ok(())
    }

    /// The rows that the ranking metric takes from a person, if they are several.
    fn person_rows(&self, extra: &Extra) -> Result<Option<PersonRows>, SpecError> {
        let metric = self.keys().definition().zip(Ranked::of(extra));
        let metric = metric.filter(|(metric, ranked)| metric.takes_person_rows(&ranked.setting));
        let obstacle = match metric {
            _ if !self.per_person => Some("applies to persons only; add `per_person = true`, or remove it"),
            _ if self.feedback.is_some() => {
                Some("a feedback window takes one request of each person; remove it")
            }
            _ if self.paired == Some(false) => Some("needs paired sums; remove `paired = false`"),
            None => Some("needs a `positive` class and a metric such as auroc, average-precision or f1"),
            Some(_) => None,
        };
        for (key, rows) in [
            ("rows_per_person", self.rows_per_person),
            ("positives_per_person", self.positives_per_person),
        ] {
            match (rows, obstacle) {
                (Some(_), Some(obstacle)) => return invalid(key, obstacle),
                (None | Some(1..=PERSON_ROWS_MAX), _) => {}
                (Some(rows), None) => {
                    return invalid(
                        key,
                        format!("must be between 1 and {PERSON_ROWS_MAX}, found {rows}"),
                    );
                }
            }
        }
        Ok(metric
            .filter(|_| obstacle.is_none())
            .and_then(|(metric, Ranked { setting, .. })| {
                // One row of each class would change the prevalence.
                let usual = metric.ignores_prevalence(&setting).then_some([1, 1]);
                Some(metric.person_rows(
                    &setting,
                    Caps::rows(self.rows_per_person, self.positives_per_person).or(usual)?,
                ))
            }))
    }

    /// Whether a report has room for these sums. Later windows keep them, so a series that gains models by itself needs spare room.
    pub(super) fn has_room(&self, extra: &Extra) -> bool {
        self.has_room_for(extra, MODELS_EXPECTED)
    }

    /// The same, if following releases leads to at most `followed` models.
    pub(super) fn has_room_for(&self, extra: &Extra, followed: u16) -> bool {
        let mut params = self.params(extra);
        let listed = params.models.min(2);
        if self.rule().admits != Admission::default() {
            params.models = params.models.max(MODELS_EXPECTED);
        } else if self
            .feedback
            .as_ref()
            .is_some_and(|series| series.follow_releases)
        {
            params.models = params.models.max(followed.min(MODELS_EXPECTED));
        }
        // Fewer models get finer tables of outputs, which can be larger.
        let least = if extra.conditions.tests_outputs {
            listed
        } else {
            params.models
        };
        (least..=params.models).all(|models| fits(&SchemaParams { models, ..params }, self.groups_max()))
    }

    /// Whether it has a ranking metric or a threshold.
    #[must_use]
    pub fn is_ranked(&self) -> bool {
        self.keys().needs_classes()
    }

    /// Whether its classes are yet to be taken from its models.
    #[must_use]
    pub fn lacks_classes(&self) -> bool {
        let needs = self.is_ranked()
            || self.feedback.is_some() && self.positive.is_some()
            || self.default_label().is_some();
        needs && self.kind().is_none() && self.classes.is_empty() && self.target_range.is_none()
    }

    pub(super) fn class_names(&self) -> Vec<String> {
        if !self.lacks_classes() {
            return self.classes.clone();
        }
        let mut classes = placeholder_classes(self.positive.as_deref());
        let default = self.default_label().filter(|label| !classes.contains(*label));
        if let Some((other, label)) = classes.first_mut().zip(default) {
            other.clone_from(label);
        }
        classes
    }

    fn default_label(&self) -> Option<&String> {
        self.0.feedback.as_ref()?.default_label.as_ref()
    }
}

/// A task's metric for readers; `None` for a mean score without a threshold.
#[must_use]
pub fn describe(extra: &Extra) -> Option<RankingMetric> {
    described(extra, false)
}

/// The same for scores that are only bounds, because errors were clipped.
pub(crate) fn describe_bound(extra: &Extra) -> Option<RankingMetric> {
    described(extra, true)
}

/// Whichever of the two applies to a leaderboard with these warnings.
pub(crate) fn describe_under(extra: &Extra, warnings: &[Warning]) -> Option<RankingMetric> {
    described(extra, is_clipped(warnings))
}

/// Whether a leaderboard with these warnings has a score that is only a bound.
pub(crate) fn is_clipped(warnings: &[Warning]) -> bool {
    warnings.iter().any(|warning| warning.code == "clipped-errors")
}

fn described(extra: &Extra, is_bound: bool) -> Option<RankingMetric> {
    let metric = extra
        .ranking
        .as_ref()
        .and_then(|ranking| Definition::named(&ranking.metric));
    let threshold = (extra.threshold_micro > 0).then(|| Fixed(extra.threshold_micro.into()));
    let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
    let mut label = match (metric, positive) {
        (None, _) => threshold.map(|_| score_label(extra.metric()).to_owned())?,
        (Some(metric), _) if !metric.uses_positive() => metric.title.to_owned(),
        (Some(metric), Some(class)) => format!("{} of '{class}'", metric.title),
        (Some(metric), None) => format!("{} (macro average)", metric.title),
    };
    label.extend(extra.structure().map(structure::qualifier));
    let lower_is_better = metric.is_some_and(|metric| metric.sign() < 0.0);
    let applied = threshold.filter(|_| metric.is_none_or(|metric| metric.needs == Needs::Prediction));
    label.extend(applied.map(|threshold| format!(" at threshold {}", threshold.to_f64())));
    label.extend(Ranked::of(extra).map(|ranked| ranked.caps().qualifier()));
    label += match (lower_is_better, is_bound) {
        (true, true) => " (at least; lower is better)",
        (true, false) => " (lower is better)",
        (false, true) => " (at most)",
        (false, false) => "",
    };
    let (min, max) = metric.map_or((0.0, 1.0), |metric| metric.range);
    let [min, max] = [min, max].map(|end| end.is_finite().then(|| Fixed::from_f64(end)));
    Some(RankingMetric {
        name: extra.metric().to_owned(),
        label,
        lower_is_better,
        min,
        max,
        positive: positive.cloned(),
        threshold,
        settings: structure::settings(extra),
    })
}

/// Whether a release outputs what a task's metric and threshold need, as far as its record shows.
pub(crate) fn suits(extra: &Extra, release: &Release) -> bool {
    if let Some((info, signed)) = KindInfo::of(extra).zip(extra.structure()) {
        return structure::suits(info, signed, release);
    }
    let metric = Ranked::of(extra).and_then(|ranked| ranked.metric().ok());
    let of_threshold = (extra.threshold_micro > 0).then_some(Needs::Probabilities);
    metric.map(|metric| metric.needs).max(of_threshold) <= Some(provides(release))
}

/// The display name of a task's ranking metric, or else the name of its score.
#[must_use]
pub fn label(extra: &Extra) -> String {
    describe(extra).map_or_else(|| extra.metric().to_owned(), |metric| metric.label)
}

/// What a plan assumes of the models of a task with a ranking metric.
#[must_use]
pub fn assumptions(extra: &Extra, assumed: &Assumed) -> String {
    let (metric, classes, score) = (label(extra), extra.classes.len(), assumed.score);
    if let Some(signed) = extra.structure() {
        let size = if signed.bound > 1 {
            ", on records that reach a quarter of count_max"
        } else {
            ""
        };
        return format!("{metric} for models whose predictions are correct at a rate of {score}{size}");
    }
    let percent = (assumed.prevalence * 1e6).round() / 1e4;
    let labels = match Ranked::of(extra).map(|ranked| ranked.setting.kind) {
        Some(Kind::Value) => {
            return format!(
                "{metric} for models with an R² of {score}, on targets in the middle half of their range"
            );
        }
        Some(Kind::Labels) => format!("{classes} labels with {percent}% positives each"),
        _ if classes == 2 || extra.positive.is_some() => {
            format!("{classes} classes with {percent}% positives")
        }
        _ => format!("{classes} equally frequent classes"),
    };
    let rows = extra
        .person_rows()
        .map_or_else(String::new, |rows| match rows.negatives {
            1 => " and one row for each person (state `rows_per_person` if they have more)".to_owned(),
            rows => format!(" and {rows} independent rows for each person"),
        });
    format!("{metric} for models with an AUROC of {score}, on {labels}{rows}")
}

/// An expected half-width: a percentage, or a number in the unit of a ranking metric.
#[must_use]
pub fn half_width_text(value: f64, is_ranked: bool) -> String {
    match is_ranked {
        true if Expected::is_hidden(value) => "too few records".to_owned(),
        true => format!("± {value:.4}"),
        false => format!("± {:.2}%", value * 100.0),
    }
}

/// What to expect of a task's ranking metric with so many records in each slice, under the default assumptions of a plan. `None`
/// without such a metric.
pub(crate) fn expected(task: &Task, records: f64) -> Option<Expected> {
    task.statistics.extra.ranking.as_ref()?;
    one_record(task)?.expect_more(records, 1.0).ok()
}

/// What to expect of a task with results for each site, if so many sites send full reports and do not differ. `None` for any
/// other task.
pub(crate) fn expected_within_sites(task: &Task, reports: u64) -> Option<Expected> {
    let mut rehearsed = task.is_per_site().then(|| one_record(task))??;
    let site = Site::usual("", task.statistics.records_max, task.statistics.slices.len());
    rehearsed.sites = vec![site; task.groups(reports)];
    rehearsed.noise.count = noises_of(task, 1);
    rehearsed.per_site = true;
    rehearsed.expect().ok()
}

/// A task with one record in each slice and equal models, to be scaled by [`Rehearsed::expect_more`]. `None` for an invalid task.
pub(crate) fn one_record(task: &Task) -> Option<Rehearsed> {
    let noise = Noise {
        sigma_squared: task.privacy.sigma_squared,
        count: noises(task),
    };
    let sites = vec![Site::usual("", 1, task.statistics.slices.len())];
    let mut rehearsed = Rehearsed::new(Schema::new(&schema_params(task)).ok()?, noise, sites);
    rehearsed.assumed.gap = 0.0;
    rehearsed.assumed.has_quantile_edges = !edges::has_default(&task.statistics);
    Some(rehearsed)
}

/// The most that a metric may need of a release, as far as its record shows.
pub(crate) fn provides(release: &Release) -> Needs {
    match release.decision.scores {
        ClassScores::Unstated if has_probabilities(release) => Needs::Probabilities,
        ClassScores::DecisionValues => Needs::Scores,
        _ => Needs::Prediction,
    }
}

/// Whether an output holds a probability or logit for each class.
pub(crate) fn has_probabilities(release: &Release) -> bool {
    let is_float =
        |output: &&TensorSpec| matches!(output.datatype.as_str(), "FP16" | "BF16" | "FP32" | "FP64");
    let mut sizes = release.outputs.iter().filter(is_float).map(values_per_record);
    match release.labels.len() {
        // Without labels, scores cannot be matched to a class that is predicted by name.
        0 => !predicts_a_string(release) && sizes.any(|size| size.is_some_and(|size| size > 1)),
        classes => {
            let is_binary = |output: &TensorSpec| classes == 2 && row_width(output) == Some(1);
            let fits = |output: &TensorSpec| {
                row_width(output).is_none_or(|width| width == classes)
                    || values_per_record(output) == Some(classes)
            };
            let mut floats = release.outputs.iter().filter(is_float);
            classes > 1 && floats.any(|output| fits(output) || is_binary(output))
        }
    }
}

/// The number of classes of which a release predicts one, if its record shows that.
pub(crate) fn class_count(release: &Release) -> Option<usize> {
    let scores = release
        .outputs
        .iter()
        .filter(|output| output.datatype.contains("FP"));
    let count = match release.labels.len() {
        0 => scores.filter_map(values_per_record).max()?,
        count => count,
    };
    (count > 1 && !has_open_classes(release)).then_some(count)
}

/// Whether a release may predict classes that it does not list: words, or sets of labels. A multi-label model of images cannot be
/// told from its release alone.
fn has_open_classes(release: &Release) -> bool {
    if release.labels.is_empty() {
        return release.outputs.iter().any(|output| output.datatype == "BYTES");
    }
    release.mark.may_be_multi_label() && matches!(release.inputs.as_slice(), [input] if input.shape.len() < 3)
}

/// Whether the only output that can name a class is a string.
fn predicts_a_string(release: &Release) -> bool {
    let names_a_class = |output: &&TensorSpec| {
        (output.datatype == "BYTES" || output.datatype.contains("INT"))
            && row_width(output).is_none_or(|width| width == 1)
    };
    let mut names = release.outputs.iter().filter(names_a_class);
    names.next().is_some_and(|output| output.datatype == "BYTES") && names.next().is_none()
}

/// As [`row_width`], but an output with a single fixed axis describes one record.
fn values_per_record(output: &TensorSpec) -> Option<usize> {
    match output.shape.as_slice() {
        [all] if *all > 1 => usize::try_from(*all).ok(),
        _ => row_width(output),
    }
}

/// Values in each row of an output; `None` if an axis after the first is dynamic.
fn row_width(output: &TensorSpec) -> Option<usize> {
    let mut sizes = output.shape.iter().skip(1);
    sizes.try_fold(1_usize, |all, size| all.checked_mul(usize::try_from(*size).ok()?))
}

#[cfg(test)]
mod tests;
