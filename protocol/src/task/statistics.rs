//! What a task measures: models, slices, how a view is scored, and which statistics are collected.
//!
//! What each statistic costs and how it is laid out is the business of the package `fl`; here are
//! the names, the bounds, and what each needs the task to say.

use std::collections::BTreeSet;

use super::conditions::Conditions;
use super::contract::Contract;
use super::kinds::{ScoreKind, Statistic};
use super::ranking::{Pairing, PersonRows, Ranking};
use super::scoring::{ExternalModel, PromptTask, SuppliedScore};
use super::{RECORDS_MAX, RELEASES_MAX, SLICES_MAX, TaskError, WINDOWS_MAX, range};
use crate::text;
use crate::{RecordId, wire};

/// Most classes of a task.
pub const CLASSES_MAX: u16 = 64;
/// Most groups of a task.
pub const GROUPS_MAX: u16 = 16;
/// Most bins of a histogram.
pub const BINS_MAX: u16 = 50;
/// Largest end of a target range, in millionths of its unit.
pub const TARGET_MICRO_MAX: i64 = 1_000_000_000_000_000;
/// The largest text that isolated models are timed on, in bytes, unless the task states another.
pub const TEXT_BYTES_DEFAULT: u32 = 4096;
/// What a task may state instead.
pub const TEXT_BYTES_RANGE: (u32, u32) = (16, 1 << 20);
/// The largest image that isolated models get, in pixels, unless the task states another: 1920 × 1080.
pub const PIXELS_DEFAULT: u32 = 1920 * 1080;
/// What a task may state instead.
pub const PIXELS_RANGE: (u32, u32) = (64, 64_000_000);
/// Most bytes of a class or group, as of a label.
const CLASS_BYTES_MAX: usize = 128;

/// The declared range of a regression's target, in millionths of its unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetRange {
    /// Lower end.
    pub low_micro: i64,
    /// Upper end, above the lower.
    pub high_micro: i64,
}

impl TargetRange {
    /// Both ends in the target's unit.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "bounded by 1e15, exact in f64")]
    pub fn ends(&self) -> (f64, f64) {
        (self.low_micro as f64 / 1e6, self.high_micro as f64 / 1e6)
    }
}

/// Choices beyond a plain task that counts right answers on records with every view.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extra {
    /// How a view is scored.
    pub score: ScoreKind,
    /// The metric that ranks, if that is not the mean score.
    pub ranking: Option<Ranking>,
    /// The probability, in millionths, from which every model predicts the positive class; 0: each model decides.
    pub threshold_micro: u32,
    /// Statistics beyond scores.
    pub collected: BTreeSet<Statistic>,
    /// Class names, in the order of tables; empty when no statistic needs them.
    pub classes: Vec<String>,
    /// Index of the positive class.
    pub positive: Option<u16>,
    /// Group names, in the order of tables.
    pub groups: Vec<String>,
    /// Bins of histograms; 0 without.
    pub bins: u32,
    /// Range of a regression's target; nothing for other tasks.
    pub target_range: Option<TargetRange>,
    /// Whether statistics beyond scores are kept apart by slice.
    pub by_slice: bool,
    /// Whether records may lack views in some slices.
    pub missing_views: bool,
    /// The data that contributors must provide. Set it with [`Self::with_contract`].
    pub contract: Option<Box<Contract>>,
    /// Models that are not releases. Their columns follow those of the releases.
    pub external: Vec<ExternalModel>,
    /// How language models are prompted and scored.
    pub prompt: Option<PromptTask>,
    /// The score, if contributors compute it themselves.
    pub supplied: Option<SuppliedScore>,
    /// Texts for isolated models are truncated to this many bytes; 0: they are not.
    pub text_bytes_max: u32,
    /// Images for isolated models are scaled down to this many pixels; 0: [`PIXELS_DEFAULT`].
    pub pixels_max: u32,
    /// Whether isolated mode allots time by each record's size, and may send the report after their noisy sum. A tenth of the
    /// task's ρ is reserved for that.
    pub plans_by_size: bool,
    /// The number of a version window in its series, from 1; 0 in any other task. See [`super::Task::is_version_window`].
    pub version_window: u32,
    /// Whether each contribution must be that of one person.
    pub per_person: bool,
    /// See [`super::Task::windows_per_person`]; 0: not stated. It needs `per_person`.
    pub windows_per_person: u32,
    /// Whether each report is released by itself; see [`super::Task::is_per_site`].
    pub per_site: bool,
    /// Most positive records in one report, or persons with one; 0: no limit of their own.
    pub positives_max: u32,
    /// Whether a feedback window also counts labelled and unlabelled requests by the first model's prediction, which shows
    /// whether its labels are a random sample.
    pub checks_labels: bool,
    /// The class of a request that has no label once a feedback window's label delay has passed. It is one of `classes`.
    pub default_label: Option<String>,
    /// Whether the first window of a feedback series is for the requests that companies already have; see [`super::Task::takes_history`].
    pub starts_with_history: bool,
    /// The conditions under which the score is also measured.
    pub conditions: Conditions,
    /// Whether an earlier release signed it on classes or numbers without [`Self::counts_omissions`]. Only the decoder sets this.
    pub has_earlier_labels: bool,
}

/// What is measured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statistics {
    /// Release records, in column order.
    pub releases: Vec<RecordId>,
    /// Slice names, in column order.
    pub slices: Vec<String>,
    /// Most source records one report may count.
    pub records_max: u32,
    /// Squared sums for paired intervals.
    pub paired: bool,
    /// Confidence sums.
    pub calibration: bool,
    /// How views are scored, and statistics beyond that.
    pub extra: Extra,
}

impl Statistics {
    /// The ids of all models, in column order: the releases, then the external models.
    #[must_use]
    pub fn models(&self) -> Vec<RecordId> {
        let external = self.extra.external.iter().map(ExternalModel::id);
        self.releases.iter().copied().chain(external).collect()
    }

    /// The external model with this id.
    #[must_use]
    pub fn external(&self, id: &RecordId) -> Option<&ExternalModel> {
        self.extra.external.iter().find(|model| model.id() == *id)
    }

    pub(super) fn check(&self) -> Result<(), TaskError> {
        let (models, slices) = (self.models(), self.slices.len() as u64);
        range(
            "the number of models",
            1,
            RELEASES_MAX as u64,
            models.len() as u64,
        )?;
        range("the number of slices", 1, SLICES_MAX as u64, slices)?;
        range(
            "the maximum number of records per report",
            1,
            u64::from(RECORDS_MAX),
            u64::from(self.records_max),
        )?;
        for slice in &self.slices {
            text::name("a slice's name", slice)?;
        }
        let windows_max = if self.extra.per_person { WINDOWS_MAX } else { 0 };
        let windows = self.extra.windows_per_person;
        range(
            "the number of windows per person",
            0,
            windows_max.into(),
            windows.into(),
        )?;
        let positives = self.extra.positives_max.into();
        range("positives_max", 0, self.records_max.into(), positives)?;
        distinct("the models", &models)?;
        let titles: Vec<String> = self.extra.external.iter().map(ExternalModel::title).collect();
        distinct("the models", &titles)?;
        distinct("the slices", &self.slices)?;
        if let Some(ranking) = &self.extra.ranking {
            ranking.check(&self.extra, models.len())?;
        }
        self.extra.check()
    }

    /// The bytes that it takes in a task's record.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        prost::Message::encoded_len(&self.to_wire())
    }

    /// The most records that a report scores, whatever their labels. A label check also scores a sample of unlabelled requests.
    #[must_use]
    pub fn scored_max(&self) -> u32 {
        let each = |rows: PersonRows| rows.negatives.saturating_add(rows.positives);
        let samples = 1 + u32::from(self.extra.checks_labels);
        self.records_max
            .saturating_mul(self.extra.person_rows().map_or(samples, each))
    }

    pub(super) fn from_wire(wire: wire::Statistics) -> Result<Self, TaskError> {
        let release = |r: &Vec<u8>| {
            RecordId::from_slice(r).map_err(|source| TaskError::Id {
                field: "a release",
                source,
            })
        };
        Ok(Self {
            releases: wire.releases.iter().map(release).collect::<Result<_, _>>()?,
            extra: Extra::from_wire(&wire)?,
            slices: wire.slices,
            records_max: wire.records_max,
            paired: wire.paired,
            calibration: wire.calibration,
        })
    }

    pub(super) fn to_wire(&self) -> wire::Statistics {
        let extra = &self.extra;
        let number = |s: &Statistic| i32::try_from(s.number()).unwrap_or(0);
        let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
        wire::Statistics {
            releases: self.releases.iter().map(|r| r.to_vec()).collect(),
            slices: self.slices.clone(),
            records_max: self.records_max,
            paired: self.paired,
            calibration: self.calibration,
            score: extra.score.to_wire().into(),
            ranking: extra.ranking.as_ref().map(Ranking::to_wire),
            threshold_micro: extra.threshold_micro,
            collected: extra.collected.iter().map(number).collect(),
            classes: extra.classes.clone(),
            positive: positive.cloned().unwrap_or_default(),
            groups: extra.groups.clone(),
            bins: extra.bins,
            target_range: extra.target_range.map(|r| wire::TargetRange {
                low_micro: r.low_micro,
                high_micro: r.high_micro,
            }),
            by_slice: extra.by_slice,
            missing_views: extra.missing_views,
            contract: extra.contract.as_deref().map(Contract::to_wire),
            external: extra.external.iter().map(ExternalModel::to_wire).collect(),
            prompt: extra.prompt.clone().map(|prompt| wire::PromptTask {
                toml: prompt.toml,
                scorer: prompt.scorer,
            }),
            supplied: extra.supplied.clone().map(|score| wire::SuppliedScore {
                worst_micro: score.worst_micro,
                best_micro: score.best_micro,
                description: score.description,
            }),
            text_bytes_max: extra.text_bytes_max,
            pixels_max: extra.pixels_max,
            plans_by_size: extra.plans_by_size,
            version_window: extra.version_window,
            per_person: extra.per_person,
            windows_per_person: extra.windows_per_person,
            per_site: extra.per_site,
            positives_max: extra.positives_max,
            checks_labels: extra.checks_labels,
            starts_with_history: extra.starts_with_history,
            default_label: extra.default_label.clone().unwrap_or_default(),
            conditions: extra.conditions.to_wire(),
            condition_options: extra.conditions.options_to_wire(),
            counts_omissions: extra.counts_omissions(),
        }
    }
}

impl Extra {
    /// The name of what is measured: the ranking metric, the scorer of the prompt, or else the kind of score.
    #[must_use]
    pub fn metric(&self) -> &str {
        let scorer = self.prompt.as_ref().map(|prompt| prompt.scorer.as_str());
        let ranking = self.ranking.as_ref().map(|ranking| ranking.metric.as_str());
        ranking.or(scorer).unwrap_or(self.score.name())
    }

    /// Whether a contributor may score the predictions in its own log, where a model cannot be run on a request.
    #[must_use]
    pub fn scores_logs(&self) -> bool {
        self.collected.contains(&Statistic::Logged)
    }

    /// The choices of its ranking metric's paired sums, if it has them.
    #[must_use]
    pub fn pairing(&self) -> Option<&Pairing> {
        self.ranking.as_ref()?.pairing.as_ref()
    }

    /// The rows that a person contributes, if they are several.
    #[must_use]
    pub fn person_rows(&self) -> Option<PersonRows> {
        self.pairing()?.person_rows
    }

    /// Whether a report's proof bounds the total of each table, and not only each cell. This is part of the report format.
    #[must_use]
    pub fn proves_totals(&self) -> bool {
        self.pairing().is_some()
            || self.per_site
            || self.positives_max != 0
            || self.counts_classes()
            || self.checks_labels
            || self.starts_with_history
            || self.default_label.is_some()
            || !self.conditions.is_empty()
    }

    /// Whether it compares predictions with a class or a number, so that it can have [`Self::counts_omissions`].
    #[must_use]
    pub fn can_count_omissions(&self) -> bool {
        self.compares_labels() && self.structure().is_none()
    }

    /// Whether a record whose label is no model's class is counted instead of scored, and a regressor has an [`Self::error_cap`].
    #[must_use]
    pub fn counts_omissions(&self) -> bool {
        self.can_count_omissions() && !self.has_earlier_labels
    }

    /// The most that a regressor's absolute error counts: the width of the target range. `None` in a retired task, which clamped the
    /// label and the prediction to that range instead.
    #[must_use]
    pub fn error_cap(&self) -> Option<f64> {
        let (low, high) = self.target_range.filter(|_| self.counts_omissions())?.ends();
        Some(high - low)
    }

    /// Whether a score for each view is all that is collected, so that no class, probability or number is needed.
    #[must_use]
    pub fn needs_only_scores(&self) -> bool {
        let of_scores = |statistic| {
            matches!(
                statistic,
                &Statistic::Wins | &Statistic::Failures | &Statistic::Unlabelled
            )
        };
        let is_plain = matches!(
            self.score,
            ScoreKind::Correct | ScoreKind::Graded | ScoreKind::Supplied
        );
        is_plain
            && self.ranking.is_none()
            && self.threshold_micro == 0
            && self.collected.iter().all(of_scores)
    }

    /// Checks external models, the prompt, the supplied score and the limits.
    fn check_scoring(&self) -> Result<(), TaskError> {
        self.external.iter().try_for_each(ExternalModel::check)?;
        self.prompt.iter().try_for_each(PromptTask::check)?;
        self.supplied.iter().try_for_each(SuppliedScore::check)?;
        for (what, (least, most), found) in [
            ("text_bytes_max", TEXT_BYTES_RANGE, self.text_bytes_max),
            ("pixels_max", PIXELS_RANGE, self.pixels_max),
        ] {
            if found != 0 {
                range(what, least.into(), most.into(), found.into())?;
            }
        }
        let (is_prompted, is_supplied) = (self.prompt.is_some(), self.supplied.is_some());
        let (what, needs) =
            if is_supplied != (self.score == ScoreKind::Supplied) || is_supplied && is_prompted {
                (
                    "supplied",
                    "`metric = \"supplied\"`, `score_range` and `scoring` together, and no `task`",
                )
            } else if self.score == ScoreKind::Graded && !is_prompted && self.structure().is_none() {
                ("graded", "a `task` file, whose scorer sets the metric")
            } else if (is_prompted || is_supplied)
                && !(self.needs_only_scores() && self.classes.is_empty() && self.target_range.is_none())
            {
                (
                    "scores without classes or probabilities",
                    "no `classes`, no `target_range` and no statistics other than wins and failures",
                )
            } else if !(self.external.is_empty()
                || is_prompted
                || is_supplied
                || self.scores_logs()
                || self.score == ScoreKind::Preference)
            {
                (
                    "an external model",
                    "a `task` file with its prompt, or `metric = \"supplied\"`",
                )
            } else {
                return Ok(());
            };
        Err(TaskError::Needs { what, needs })
    }

    /// Checks every bound, and that score and statistics have what they need.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        let few = |what, least: u64, most: usize, found: usize| {
            if found == 0 {
                Ok(())
            } else {
                range(what, least, most as u64, found as u64)
            }
        };
        few("the number of classes", 2, CLASSES_MAX.into(), self.classes.len())?;
        few("the number of groups", 2, GROUPS_MAX.into(), self.groups.len())?;
        if self.bins != 0 {
            range("the number of bins", 2, BINS_MAX.into(), self.bins.into())?;
        }
        for class in self.classes.iter().chain(&self.groups) {
            text::free("a class or group", class, CLASS_BYTES_MAX)?;
        }
        distinct("the classes", &self.classes)?;
        distinct("the groups", &self.groups)?;
        let names = self.classes.iter().chain(&self.groups);
        if names.into_iter().any(String::is_empty) {
            return Err(TaskError::Missing("name of a class or group"));
        }
        if let Some(at) = self.positive {
            let most = (self.classes.len() as u64).saturating_sub(1);
            range("the positive class", 0, most, at.into())?;
        }
        if let Some(target) = self.target_range {
            let ends = [target.low_micro, target.high_micro];
            if target.low_micro >= target.high_micro || ends.iter().any(|end| end.abs() > TARGET_MICRO_MAX) {
                return Err(TaskError::Order {
                    what: "the ends of the target range",
                });
            }
        }
        range(
            "the threshold (in millionths)",
            0,
            1_000_000,
            self.threshold_micro.into(),
        )?;
        self.structure()
            .map_or(Ok(()), |structure| structure.check(self))?;
        self.check_contract()?;
        self.check_conditions()?;
        self.check_scoring()?;
        self.needs()
    }

    /// That the task says what its score and statistics need.
    fn needs(&self) -> Result<(), TaskError> {
        let (classes, bins) = (!self.classes.is_empty(), self.bins != 0);
        let (target, positive) = (self.target_range.is_some(), self.positive.is_some());
        let need = |holds: bool, what, needs| {
            if holds {
                Ok(())
            } else {
                Err(TaskError::Needs { what, needs })
            }
        };
        need(
            !(classes && target),
            "a target range",
            "an empty class list: a target is either a class or a number",
        )?;
        let is_multi_label = self.ranking.as_ref().is_some_and(|ranking| ranking.multi_label);
        need(
            self.threshold_micro == 0 || positive || is_multi_label || self.structure().is_some(),
            "predictions at a threshold",
            "a positive class",
        )?;
        match self.score {
            ScoreKind::Closeness => need(target, "closeness", "a target range")?,
            ScoreKind::Correct => need(!target, "accuracy", "classes, not a target range")?,
            ScoreKind::BrierScore => need(!target, "a Brier score", "classes, not a target range")?,
            _ => {}
        }
        for statistic in &self.collected {
            match statistic {
                Statistic::Confusion => need(classes, "a confusion table", "classes")?,
                Statistic::CalibrationBins => {
                    need(
                        bins && !target,
                        "calibration bins",
                        "bins, and classes as targets",
                    )?;
                }
                Statistic::Brier => need(!target, "Brier sums", "classes as targets")?,
                Statistic::LogLoss => need(!target, "log-loss", "classes as targets")?,
                Statistic::Regression => need(target, "errors", "a target range")?,
                Statistic::ScoreHistogram => {
                    need(
                        positive && bins,
                        "a score histogram",
                        "classes, a positive class and bins",
                    )?;
                }
                Statistic::GroupConfusion => need(
                    positive && !self.groups.is_empty(),
                    "group-wise confusion",
                    "classes, a positive class and groups",
                )?,
                Statistic::Drift => need(
                    classes || (target && bins),
                    "drift",
                    "classes, or a target range and bins",
                )?,
                Statistic::InputDrift => need(
                    self.score != ScoreKind::Preference,
                    "input drift",
                    "models to be run: preferences contain no information about the inputs",
                )?,
                Statistic::Wins | Statistic::Failures | Statistic::Unlabelled | Statistic::Logged => {}
            }
        }
        Ok(())
    }

    fn from_wire(wire: &wire::Statistics) -> Result<Self, TaskError> {
        let collected = wire.collected.iter().map(|n| Statistic::from_wire(*n));
        let collected: Vec<Statistic> = collected.collect::<Result<_, _>>()?;
        if !collected.is_sorted_by(|a, b| a < b) {
            return Err(TaskError::Order {
                what: "the statistics",
            });
        }
        let positive = wire.classes.iter().position(|class| *class == wire.positive);
        if !wire.positive.is_empty() && positive.is_none() {
            return Err(TaskError::Missing("positive class among its classes"));
        }
        let mut extra = Self {
            score: ScoreKind::from_wire(wire.score)?,
            ranking: wire.ranking.as_ref().map(Ranking::from_wire),
            threshold_micro: wire.threshold_micro,
            collected: collected.into_iter().collect(),
            classes: wire.classes.clone(),
            positive: positive.and_then(|at| u16::try_from(at).ok()),
            groups: wire.groups.clone(),
            bins: wire.bins,
            target_range: wire.target_range.as_ref().map(|r| TargetRange {
                low_micro: r.low_micro,
                high_micro: r.high_micro,
            }),
            by_slice: wire.by_slice,
            missing_views: wire.missing_views,
            contract: wire
                .contract
                .as_ref()
                .map(Contract::from_wire)
                .transpose()?
                .map(Box::new),
            external: wire.external.iter().map(ExternalModel::from_wire).collect(),
            prompt: wire.prompt.clone().map(|prompt| PromptTask {
                toml: prompt.toml,
                scorer: prompt.scorer,
            }),
            supplied: wire.supplied.clone().map(|score| SuppliedScore {
                worst_micro: score.worst_micro,
                best_micro: score.best_micro,
                description: score.description,
            }),
            text_bytes_max: wire.text_bytes_max,
            pixels_max: wire.pixels_max,
            plans_by_size: wire.plans_by_size,
            version_window: wire.version_window,
            per_person: wire.per_person,
            windows_per_person: wire.windows_per_person,
            per_site: wire.per_site,
            positives_max: wire.positives_max,
            checks_labels: wire.checks_labels,
            starts_with_history: wire.starts_with_history,
            default_label: Some(wire.default_label.clone()).filter(|label| !label.is_empty()),
            conditions: Conditions::from_wire(&wire.conditions, wire.condition_options.as_ref())?,
            has_earlier_labels: false,
        };
        if wire.counts_omissions && !extra.can_count_omissions() {
            return Err(TaskError::Needs {
                what: "what its scores leave out",
                needs: "classes or numbers as labels",
            });
        }
        extra.has_earlier_labels = !wire.counts_omissions && extra.can_count_omissions();
        Ok(extra)
    }
}

pub(super) fn distinct<T: Ord>(what: &'static str, items: &[T]) -> Result<(), TaskError> {
    let set: BTreeSet<&T> = items.iter().collect();
    if set.len() == items.len() {
        Ok(())
    } else {
        Err(TaskError::Order { what })
    }
}
