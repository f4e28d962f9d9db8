//! Conditions under which a model scores significantly worse than overall, for local evaluations and leaderboards alike.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::number::significant;
use crate::{IMBALANCED_MAJORITY, OutputFindings};

/// Most columns that a sentence names. JSON has the others.
const COLUMNS_NAMED_MAX: usize = 4;
/// Most classes whose recall leads a result.
const RECALLS_MAX: usize = 5;
/// A smaller fraction of texts without a detected language changes no printed share by much.
const UNDETECTED_SHARE_MIN: f64 = 0.02;

/// A condition under which a model scores significantly worse, after correction for the number of conditions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The family of the condition, such as `brightness`.
    pub family: String,
    /// The records that meet the condition, such as `dark images`.
    pub condition: String,
    /// Their fraction of the labelled records, from 0 to 1.
    pub share: f64,
    /// Whether the true fraction can be larger, because a private report splits a record between its missing columns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share_minimum: bool,
    /// The mean per-record score that `value` and `overall` state, such as `accuracy`.
    pub metric: String,
    /// Whether that is a regressor's error, so that lower is better. Other scores are from 0 to 1, and higher is better.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_target_units: bool,
    /// The score under the condition.
    pub value: f64,
    /// Lower bound of its 95% confidence interval.
    pub lo: f64,
    /// Upper bound of the confidence interval.
    pub hi: f64,
    /// The score over all records.
    pub overall: f64,
    /// The kind of error that significantly outweighs the opposite one under the condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<ErrorDirection>,
    /// The positive class, to which `direction` refers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positive: Option<String>,
}

/// The direction in which a model errs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorDirection {
    /// False negatives.
    MissedPositives,
    /// False positives.
    FalseAlarms,
    /// Predictions above the target.
    TooHigh,
    /// Predictions below the target.
    TooLow,
}

/// What the search for a model's findings covered, with every condition's score.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ConditionsTested {
    /// The mean per-record score, as in a finding.
    pub metric: String,
    /// Whether that is a regressor's error, so that lower is better.
    pub in_target_units: bool,
    /// The largest error that one record counts with, if errors are capped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_cap: Option<f64>,
    /// The score over all records.
    pub overall: f64,
    /// The families of conditions, such as `true class` and `column age`.
    pub families: Vec<String>,
    /// Columns whose values were not tested. A task names only the first of them.
    pub untested_columns: Vec<String>,
    /// Number of all such columns.
    pub untested_count: usize,
    /// Number of pairs of conditions that were tested.
    pub pairs: usize,
    /// The fraction of the texts whose language was not detected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undetected_language_share: Option<f64>,
    /// Every single condition with enough records for a score.
    pub scores: Vec<ScoredCondition>,
    /// What a classifier's own outputs show, if they were tested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outputs: Option<OutputFindings>,
}

/// A model's score under one condition, whether or not that is a finding.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScoredCondition {
    /// The family of the condition.
    pub family: String,
    /// The records that meet the condition.
    pub condition: String,
    /// The true class, if the condition is one. The accuracy under it is that class's recall.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The condition's fraction of the labelled records, from 0 to 1.
    pub share: f64,
    /// Whether the true fraction can be larger, as in a finding.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share_minimum: bool,
    /// The score under the condition.
    pub value: f64,
    /// Lower bound of its 95% confidence interval.
    pub lo: f64,
    /// Upper bound of the confidence interval.
    pub hi: f64,
}

impl Finding {
    /// What to report for a model without findings, such as `has no significant weakness under 12 conditions; …`. `detectable_drop`
    /// is found with a chance of about 80%, but only if it affects exactly a tested condition with a tenth of the `whole`.
    #[must_use]
    pub fn describe_absence(
        conditions_scored: usize,
        detectable_drop: Option<f64>,
        tested: Option<&ConditionsTested>,
        whole: &str,
    ) -> String {
        let scored = match conditions_scored {
            0 => return "has no findings, because no condition has enough records for a score".to_owned(),
            1 => "1 condition".to_owned(),
            count => format!("{count} conditions"),
        };
        let change = detectable_drop.map(|drop| match tested {
            Some(tested) if tested.in_target_units => {
                let capped = tested.error_cap.map_or("", |_| "capped ");
                format!("a rise in the {capped}error of {}", score_text(drop, true))
            }
            _ => format!("a drop of {:.0} points", 100.0 * drop),
        });
        // A single error can raise an uncapped mean by any amount.
        let outliers = match tested {
            Some(tested) if tested.in_target_units && tested.error_cap.is_none() => {
                " and did not come from a few outliers"
            }
            _ => "",
        };
        let power = match change {
            Some(change) => format!(
                "{change} on a tenth of the {whole} would probably have been found if it matched a tested condition{outliers}"
            ),
            None => format!("there are too few records to find a drop on a tenth of the {whole}"),
        };
        let others = tested.map_or(". Other conditions were not tested", |_| "");
        let outputs = tested.and_then(|tested| tested.outputs.as_ref());
        let start = match outputs.and_then(|outputs| outputs.weak_types().next()) {
            Some(_) => "has weak entity types, but no significant weakness",
            None => "has no significant weakness",
        };
        format!("{start} under {scored}; {power}{others}")
    }

    /// Such as `fails on dark images (11% of the records): accuracy 61% [55, 67], against 88% overall`. `whole` names what the
    /// share is a fraction of: `records` or `traffic`.
    #[must_use]
    pub fn describe(&self, whole: &str) -> String {
        let scored = self.scored();
        let direction = self.direction_text().map(|text| format!("; {text}"));
        format!(
            "fails on {} ({} of the {whole}): {} {}, against {} overall{}",
            self.condition,
            scored.share_text(),
            self.metric,
            scored.estimate_text(self.in_target_units).join(" "),
            scored.number_text(self.overall, self.in_target_units),
            direction.unwrap_or_default()
        )
    }

    /// Such as `mostly false alarms (class 'fraud')`.
    #[must_use]
    pub fn direction_text(&self) -> Option<String> {
        let class = String::from_iter(self.positive.iter().map(|class| format!(" (class '{class}')")));
        Some(match self.direction? {
            ErrorDirection::MissedPositives => format!("mostly missed positives{class}"),
            ErrorDirection::FalseAlarms => format!("mostly false alarms{class}"),
            ErrorDirection::TooHigh => "predictions are too high on average".to_owned(),
            ErrorDirection::TooLow => "predictions are too low on average".to_owned(),
        })
    }

    /// Its condition and score.
    #[must_use]
    pub fn scored(&self) -> ScoredCondition {
        ScoredCondition {
            family: self.family.clone(),
            condition: self.condition.clone(),
            class: None,
            share: self.share,
            is_share_minimum: self.is_share_minimum,
            value: self.value,
            lo: self.lo,
            hi: self.hi,
        }
    }
}

impl ScoredCondition {
    /// `11%`, `under 1%` or `at least 11%`.
    #[must_use]
    pub fn share_text(&self) -> String {
        match self.share < 0.01 {
            _ if self.is_share_minimum => format!("at least {}", percent(self.share)),
            true => "under 1%".to_owned(),
            false => percent(self.share),
        }
    }

    /// The score and its interval: `61%` and `[55, 67]`.
    #[must_use]
    pub fn estimate_text(&self, in_target_units: bool) -> [String; 2] {
        let [value, lo, hi] =
            [self.value, self.lo, self.hi].map(|end| self.number_text(end, in_target_units));
        [value, format!("[{lo}, {hi}]").replace('%', "")]
    }

    /// Whole percentages would make the ends of a narrow interval, and the overall score, look equal.
    fn number_text(&self, value: f64, in_target_units: bool) -> String {
        match !in_target_units && self.hi - self.lo < 0.02 {
            true => format!("{:.1}%", 100.0 * value.clamp(0.0, 1.0).abs()),
            false => score_text(value, in_target_units),
        }
    }
}

impl ConditionsTested {
    /// See [`OutputFindings::describe`]. Empty if a `model` has no such result.
    #[must_use]
    pub fn describe_outputs(tested: Option<&Self>, model: &str) -> Vec<String> {
        let outputs = tested.and_then(|tested| tested.outputs.as_ref());
        outputs.map(|outputs| outputs.describe(model)).unwrap_or_default()
    }

    /// What was tested and what was not, in sentences. Beside findings, only the limits that are particular to this result.
    #[must_use]
    pub fn describe(&self, has_findings: bool) -> Option<String> {
        let mut sentences = Vec::new();
        let mut untested = Vec::from_iter(columns(&self.untested_columns, self.untested_count));
        if !has_findings {
            let column = |family: &String| family.strip_prefix("column ").map(str::to_owned);
            let others = self.families.iter().filter(|family| column(family).is_none());
            let mut tested = Vec::from_iter(others.cloned());
            tested.extend(columns(
                &Vec::from_iter(self.families.iter().filter_map(column)),
                0,
            ));
            tested.extend((self.pairs > 0).then(|| "pairs of conditions".to_owned()));
            sentences.extend((!tested.is_empty()).then(|| format!("Tested: {}.", tested.join("; "))));
            untested.extend((self.pairs == 0).then(|| "pairs of conditions".to_owned()));
            untested.push("rare conditions and other properties".to_owned());
        }
        sentences.extend((!untested.is_empty()).then(|| format!("Not tested: {}.", untested.join("; "))));
        let undetected = self
            .undetected_language_share
            .filter(|share| *share >= UNDETECTED_SHARE_MIN);
        sentences.extend(undetected.map(percent).map(|share| {
            format!("{share} of the texts have no detected language, so a language's share can be larger than stated.")
        }));
        let cap = self.error_cap.map(|cap| score_text(cap, true));
        sentences.extend(cap.map(|cap| format!("Errors by condition are capped at {cap} for each record.")));
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }

    /// A sentence for each class, the rarest first, with the recall of each of these named models. Empty unless one class has so
    /// many of the records that accuracy would mislead.
    #[must_use]
    pub fn describe_recalls(models: &[(&str, &Self)]) -> Vec<String> {
        let first = models.first().filter(|(_, tested)| tested.metric == "accuracy");
        let scores = first.into_iter().flat_map(|(_, tested)| &tested.scores);
        let mut classes = Vec::from_iter(scores.filter(|score| score.class.is_some()));
        classes.sort_by(|one, other| one.share.total_cmp(&other.share));
        if classes
            .last()
            .is_none_or(|largest| largest.share < IMBALANCED_MAJORITY)
        {
            return Vec::new();
        }
        let sentence = |class: &&ScoredCondition| {
            let recalls = Vec::from_iter(models.iter().map(|(name, tested)| {
                match tested.scores.iter().find(|own| own.class == class.class) {
                    Some(own) => format!("{name} {}", own.estimate_text(false).join(" ")),
                    None => format!("{name} not estimable"),
                }
            }));
            let name = class.class.as_deref().unwrap_or_default();
            format!(
                "Recall of '{name}' ({} of the labels): {}.",
                class.share_text(),
                recalls.join(", ")
            )
        };
        let mut sentences = Vec::from_iter(classes.iter().take(RECALLS_MAX).map(sentence));
        match classes.len() {
            1 => sentences.push("No other class has enough records for a recall.".to_owned()),
            count if count > RECALLS_MAX => sentences.push(format!(
                "These are {RECALLS_MAX} of {count} classes with a recall."
            )),
            _ => {}
        }
        sentences
    }
}

/// A score under a condition: a whole percentage, or an error with three significant digits.
#[must_use]
pub fn score_text(value: f64, in_target_units: bool) -> String {
    match in_target_units {
        true => significant(value, 3),
        false => percent(value),
    }
}

fn percent(fraction: f64) -> String {
    format!("{:.0}%", 100.0 * fraction.clamp(0.0, 1.0).abs())
}

/// `columns 'a', 'b' and 3 more`, of at least `count` in all.
fn columns(names: &[String], count: usize) -> Option<String> {
    let named = Vec::from_iter(
        names
            .iter()
            .take(COLUMNS_NAMED_MAX)
            .map(|name| format!("'{name}'")),
    );
    let count = count.max(names.len());
    let noun = if count == 1 { "column" } else { "columns" };
    (count > 0).then(|| match count - named.len() {
        0 => format!("{noun} {}", named.join(", ")),
        _ if named.is_empty() => format!("{count} {noun}"),
        more => format!("{noun} {} and {more} more", named.join(", ")),
    })
}
