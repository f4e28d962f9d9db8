//! What a specification measures: its metric, statistics, classes, groups and ranges as a task has them.

use std::collections::BTreeSet;

use fieldmark_fl::registry::Definition;
use fieldmark_protocol::task::{Extra, ScoreKind, Statistic, TARGET_MICRO_MAX, TargetRange};

use super::scoring::invalid;
use super::{Draft, SpecError};
use crate::specs::spec_file::ContractSections;

/// Bins where the specification does not say.
const BINS_DEFAULT: u32 = 10;

impl Draft<'_> {
    /// Whether records may lack views: stated, or because served requests and records outside a contract or too large may be unlabelled.
    fn may_lack_views(&self) -> bool {
        self.missing_views
            || self.feedback.is_some()
            || self.contract_sections().is_stated()
            || self.kind().is_some()
    }

    pub(super) fn contract_sections(&self) -> ContractSections<'_> {
        ContractSections {
            label: self.label.as_ref(),
            classes: &self.class,
            columns: &self.column,
        }
    }

    /// Whether squared sums of a mean score are collected. A ranking metric has paired sums of its own.
    pub(super) fn is_paired(&self) -> bool {
        self.keys().definition().is_none() && self.paired.unwrap_or(!self.may_lack_views())
    }

    /// Whether confidence sums are collected.
    pub(super) fn has_confidence(&self) -> bool {
        let is_scored_only = [ScoreKind::Preference, ScoreKind::Supplied]
            .iter()
            .any(|kind| self.metric.as_deref() == Some(kind.name()));
        let has_classes = self.target_range.is_none() && !is_scored_only && self.task.is_none();
        let fits = !self.may_lack_views() && has_classes && self.keys().definition().is_none();
        self.calibration.unwrap_or(fits)
    }

    /// The task's choices.
    ///
    /// # Errors
    /// [`SpecError`] naming the key that does not fit.
    pub fn extra(&self) -> Result<Extra, SpecError> {
        let collected = self.collected()?;
        let mut extra = Extra {
            score: self.score()?,
            bins: self.bins.unwrap_or(if self.has_bins(&collected) {
                BINS_DEFAULT
            } else {
                0
            }),
            collected,
            classes: self.class_names(),
            ranking: None,
            threshold_micro: 0,
            positive: self.positive_class()?,
            groups: self.groups.clone(),
            target_range: target_range(self.target_range)?,
            by_slice: self.by_slice,
            missing_views: self.may_lack_views(),
            contract: None,
            external: self.external(),
            prompt: self.prompt()?.map(|(prompt, _)| prompt),
            supplied: self.supplied()?,
            text_bytes_max: self.text_bytes_max.unwrap_or(0),
            pixels_max: self.pixels_max.unwrap_or(0),
            ..Extra::default()
        };
        extra = extra.with_contract(self.contract_sections().contract(&self.class_names()));
        match self.keys().definition().zip(self.kind()) {
            Some((metric, info)) => self.apply_structure(metric, info, &mut extra)?,
            None => self.keys().apply(&mut extra, self.models.len())?,
        }
        if extra.score != ScoreKind::Preference {
            extra.collected.insert(Statistic::Failures);
        }
        super::feedback::collect(self, &mut extra)?;
        extra.per_site = self.per_site;
        extra.positives_max = self.positives_max.unwrap_or(0);
        self.pair(&mut extra)?;
        // Only now, so that requiring persons adds no statistic and no noise.
        extra.per_person = self.per_person;
        extra.windows_per_person = self.windows_per_person.unwrap_or(0);
        super::conditions::choose(*self, &mut extra)?;
        super::send_time::choose(*self, &mut extra)?;
        super::conditions::choose_outputs(*self, &mut extra);
        extra.check().map_err(SpecError::Measures)?;
        self.comparing(&extra)?;
        Ok(extra)
    }

    /// That a score of comparisons has models to compare, and that people's preferences, for which no model
    /// runs, are asked for nothing that only an answer tells.
    fn comparing(&self, extra: &Extra) -> Result<(), SpecError> {
        let metric = extra.score.name();
        let of_answers = extra.collected.iter().find(|found| **found != Statistic::Wins);
        let with = match (extra.score, of_answers) {
            (ScoreKind::WinRate | ScoreKind::Preference, _) if self.models.len() < 2 => {
                "a single model".to_owned()
            }
            (ScoreKind::Preference, Some(statistic)) => format!("statistic '{}'", statistic.name()),
            _ => return Ok(()),
        };
        let message = format!(
            "'{metric}' compares models pairwise and cannot be used with {with}; change one of the two"
        );
        invalid("metric", message)
    }

    pub(super) fn score(&self) -> Result<ScoreKind, SpecError> {
        if let Some((_, kind)) = self.prompt()? {
            return Ok(kind);
        }
        if super::feedback::ratings(self).is_some() {
            return Ok(ScoreKind::Supplied);
        }
        if self.kind().is_some() {
            return Ok(ScoreKind::Graded);
        }
        let Some(name) = self
            .metric
            .as_ref()
            .filter(|_| self.keys().definition().is_none())
        else {
            return Ok(if self.target_range.is_some() {
                ScoreKind::Closeness
            } else {
                ScoreKind::Correct
            });
        };
        let canonical = Definition::named(name).map_or(name.as_str(), |metric| metric.name);
        ScoreKind::parse(canonical).ok_or_else(|| {
            let scores = ScoreKind::ALL.map(ScoreKind::name).join(", ");
            let known = format!(
                "{}, {}",
                scores.replace("graded, ", ""),
                super::ranking::names(true)
            );
            unknown("metric", name, &known)
        })
    }

    pub(super) fn collected(&self) -> Result<BTreeSet<Statistic>, SpecError> {
        let known = || Statistic::ALL.map(Statistic::name).join(", ");
        let statistic =
            |name: &String| Statistic::parse(name).ok_or_else(|| unknown("statistics", name, &known()));
        self.statistics.iter().map(statistic).collect()
    }

    fn has_bins(&self, collected: &BTreeSet<Statistic>) -> bool {
        collected.contains(&Statistic::CalibrationBins)
            || collected.contains(&Statistic::ScoreHistogram)
            || (collected.contains(&Statistic::Drift) && self.class_names().is_empty())
    }

    pub(super) fn positive_class(&self) -> Result<Option<u16>, SpecError> {
        let Some(name) = &self.positive else {
            return Ok(None);
        };
        let at = self.class_names().iter().position(|class| class == name);
        let at = at.and_then(|at| u16::try_from(at).ok());
        at.map(Some).ok_or_else(|| SpecError::Positive(name.clone()))
    }
}

fn unknown(key: &'static str, found: &str, known: &str) -> SpecError {
    let message = format!("unknown value '{found}'; expected one of {known}");
    SpecError::Invalid { key, message }
}

/// The range of a target, from its ends in the target's unit.
pub(crate) fn target_range(ends: Option<[f64; 2]>) -> Result<Option<TargetRange>, SpecError> {
    let Some([low, high]) = ends else {
        return Ok(None);
    };
    let most = TARGET_MICRO_MAX as f64 / 1e6;
    // NaN is in no range.
    if !(low.abs() <= most && high.abs() <= most && low < high) {
        return Err(SpecError::TargetRange);
    }
    #[expect(clippy::cast_possible_truncation, reason = "checked to be at most 1e15")]
    let micro = |end: f64| (end * 1e6).round() as i64;
    Ok(Some(TargetRange {
        low_micro: micro(low),
        high_micro: micro(high),
    }))
}
