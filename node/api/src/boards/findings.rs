//! Where a model fails, and the sentences in which terminals, pages and news report it.

use fieldmark_protocol::RecordId;
use fieldmark_results::{ConditionVerdict, ConditionsTested, Finding, Verdicts, score_text};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Fixed;

/// What the conditions of a task show about one model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Weaknesses {
    /// The conditions under which it scores significantly worse, the one that costs the most score first.
    pub findings: Vec<Finding>,
    /// Number of conditions that had enough records for a score.
    pub conditions_scored: usize,
    /// The drop under a tested condition with a tenth of the records that is found with a chance of about 80%; for a regressor, the
    /// rise in its error. Absent if there is no such drop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detectable_drop: Option<Fixed>,
    /// Number of windows whose records these figures cover. On a leaderboard it is 1.
    pub windows_pooled: usize,
    /// The comparison with the parent release, if either has findings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_parent: Option<WeaknessChanges>,
    /// The same with figures, if it is paired. Absent for the conditions of tasks before version 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdicts: Option<Verdicts>,
    /// What was tested, and the score under each condition. Absent for the conditions of tasks before version 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tested: Option<ConditionsTested>,
    /// Findings of earlier versions or windows that were not shown to be fixed, and are not listed above.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unresolved: Vec<String>,
    /// Whether it comes from a campaign's held-out records, which test the parent's findings and search for no others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_held_out: bool,
}

/// The findings of a release and of its parent, by the names of their conditions. If there are `verdicts`, their rules apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WeaknessChanges {
    /// ID of the parent's Release record.
    pub parent: RecordId,
    /// The parent's `name@version`.
    pub name: String,
    /// Whether both were measured on the same records.
    pub same_records: bool,
    /// Findings of the parent that are shown to be gone, on the same records.
    pub fixed: Vec<String>,
    /// Findings of the release alone, where the score fell and the gap widened significantly.
    pub new: Vec<String>,
    /// Findings of both.
    pub remaining: Vec<String>,
    /// Findings of only one, without such a change.
    pub undecided: Vec<String>,
    /// Conditions with the verdict `worse`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub worse: Vec<String>,
    /// Findings of the parent alone with a significant gain, but without evidence that they are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub improved: Vec<String>,
}

impl Weaknesses {
    /// Most findings of one model that are put into words by default. JSON has them all.
    pub const BRIEF_MAX: usize = 3;

    /// What to read first if a leaderboard's `metric` would mislead about these named models: recalls, or errors in the target's units.
    #[must_use]
    pub fn headlines<'w>(metric: &str, models: impl IntoIterator<Item = (&'w str, &'w Self)>) -> Vec<String> {
        let models = Vec::from_iter(
            models
                .into_iter()
                .filter_map(|(name, own)| Some((name, own.tested.as_ref()?))),
        );
        match (metric, models.first().and_then(|(_, tested)| tested.error_cap)) {
            ("accuracy", _) => ConditionsTested::describe_recalls(&models),
            ("closeness", Some(cap)) => {
                let errors = models
                    .iter()
                    .map(|(name, tested)| format!("{name} {}", score_text(tested.overall, true)));
                let errors = Vec::from_iter(errors).join(", ");
                vec![format!(
                    "Mean absolute error, capped at {}: {errors}.",
                    score_text(cap, true)
                )]
            }
            _ => Vec::new(),
        }
    }

    /// Everything about a model that is shown alone: its headlines, its sentences, and what was tested.
    #[must_use]
    pub fn summary(
        &self,
        model: &str,
        metric: &str,
        in_production: bool,
        findings_max: usize,
    ) -> Vec<String> {
        if self.is_held_out {
            return Vec::new();
        }
        let mut sentences = Self::headlines(metric, [(model, self)]);
        sentences.extend(self.sentences(model, in_production, findings_max));
        sentences.extend(
            self.tested
                .as_ref()
                .and_then(|tested| tested.describe(!self.findings.is_empty()))
                // A column can have enough records for a verdict, and too few for a finding.
                .map(|coverage| match self.verdicts {
                    Some(_) => coverage.replacen("Not tested:", "Not tested for new findings:", 1),
                    None => coverage,
                }),
        );
        sentences
    }

    /// The verdicts on `model`, its first findings or the absence of any, and any unpaired comparison. There is always a sentence,
    /// except after a selection, whose conclusion states its findings.
    #[must_use]
    pub fn sentences(&self, model: &str, in_production: bool, findings_max: usize) -> Vec<String> {
        if self.is_held_out {
            return Vec::new();
        }
        let whole = if in_production {
            "labelled records"
        } else {
            "records"
        };
        let described = self.findings.iter().take(findings_max);
        let mut sentences = Vec::from_iter(
            self.verdicts
                .iter()
                .flat_map(|own| own.sentences(model, findings_max)),
        );
        sentences.extend(self.inconclusive());
        sentences.extend(described.map(|finding| format!("{model} {}.", finding.describe(whole))));
        match self.findings.len().saturating_sub(findings_max) {
            0 if self.findings.is_empty() => sentences.push(self.absence(model, whole)),
            0 => {}
            1 => sentences.push("There is 1 more finding.".to_owned()),
            more => sentences.push(format!("There are {more} more findings.")),
        }
        let outputs = ConditionsTested::describe_outputs(self.tested.as_ref(), model);
        sentences.extend(outputs.into_iter().map(|sentence| sentence + "."));
        let unpaired = self.since_parent.as_ref().filter(|_| self.verdicts.is_none());
        sentences.extend(unpaired.map(WeaknessChanges::sentence));
        if !self.unresolved.is_empty() {
            sentences.push(format!("Not shown to be fixed: {}.", self.unresolved.join("; ")));
        }
        if self.windows_pooled > 1 {
            sentences.push(format!("These figures pool {} windows.", self.windows_pooled));
        }
        sentences
    }

    /// Keeps `Remaining` from being read as "not fixed" where the records are too few to detect a drop.
    fn inconclusive(&self) -> Option<String> {
        let changes = self
            .verdicts
            .as_ref()?
            .with(ConditionVerdict::Remaining)
            .map(|one| one.change);
        let count = changes
            .filter(|change| change.is_none_or(|own| (own.lo..=own.hi).contains(&0.0)))
            .count();
        (count > 0 && self.detectable_drop.is_none()).then(|| {
            format!("There are too few records to tell whether {count} of the remaining weaknesses changed.")
        })
    }

    fn absence(&self, model: &str, whole: &str) -> String {
        let mut verdicts = self.verdicts.iter().flat_map(|all| &all.conditions);
        if !self.unresolved.is_empty() || verdicts.any(|one| one.verdict != ConditionVerdict::Fixed) {
            return format!("These records show no further weakness of {model}.");
        }
        let drop = self.detectable_drop.map(Fixed::to_f64);
        format!(
            "{model} {}.",
            Finding::describe_absence(self.conditions_scored, drop, self.tested.as_ref(), whole)
        )
    }
}

impl WeaknessChanges {
    /// Such as `Compared with cnn@1.0.0 on the same records. Fixed: dark images. Remaining: blurry images.`
    fn sentence(&self) -> String {
        let records = if self.same_records {
            "the same records"
        } else {
            "other records, which may also explain a change"
        };
        let groups = [
            ("Fixed", &self.fixed),
            ("Improved", &self.improved),
            ("New", &self.new),
            ("Remaining", &self.remaining),
            ("No significant change", &self.undecided),
        ];
        let listed = groups.into_iter().filter(|(_, names)| !names.is_empty());
        let listed =
            String::from_iter(listed.map(|(title, names)| format!(" {title}: {}.", names.join("; "))));
        format!("Compared with {} on {records}.{listed}", self.name)
    }
}
