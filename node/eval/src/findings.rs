//! The conditions under which a model fails: their names, and for local rows the test of a leaderboard on exact counts.

use fieldmark_fl::findings::{ConditionScore, ConditionScores};
use fieldmark_fl::interval::Micro;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::{ConditionInputs, Conditions, Feature, LevelSet};
use fieldmark_results::{Finding, MetricValue};
use rustc_hash::FxHashMap;

use self::ranges::Tables;
use crate::{Label, LabelMargins, Row};

mod ranges;

pub use ranges::RangeColumn;

/// The conditions that an analysis tests.
#[derive(Debug)]
pub struct ConditionPlan {
    pub conditions: Conditions,
    /// The numeric columns whose terciles are further conditions. Only the first 16 are used.
    pub columns: Vec<RangeColumn>,
    /// The display name of the per-record score.
    pub score: String,
}

impl ConditionPlan {
    /// The true class alone, for predictions whose inputs are not known.
    #[must_use]
    pub fn of_classes(classes: &[String], score: &str) -> Self {
        let mut classes = classes.to_vec();
        classes.sort();
        Self {
            conditions: Conditions::for_inputs(ConditionInputs::Other, &classes),
            columns: Vec::new(),
            score: score.to_owned(),
        }
    }
}

/// The findings in a model's `scores` under these conditions. `metric` is the display name of the per-record score.
#[must_use]
pub fn named_findings(scores: &ConditionScores, conditions: &Conditions, metric: &str) -> Vec<Finding> {
    let finding = |score: &ConditionScore| {
        Some(Finding {
            family: conditions.families.get(usize::from(score.family))?.name(),
            condition: conditions.level_name(score.family, score.level)?,
            share: score.share.to_f64(),
            is_share_minimum: score.is_share_minimum,
            metric: metric.to_owned(),
            value: score.value.to_f64(),
            lo: score.interval.low.to_f64(),
            hi: score.interval.high.to_f64(),
            overall: scores.overall.to_f64(),
        })
    };
    scores.findings.iter().filter_map(finding).collect()
}

/// Adds up the scores of each model by condition. Its memory grows only with the number of persons.
#[derive(Debug)]
pub(crate) struct ByCondition {
    /// By class code, the levels of a record of which nothing else is known.
    classes: Vec<Vec<LevelSet>>,
    tables: Tables,
    score: String,
    persons: Persons,
    /// A buffer for the levels of one record.
    levels: Vec<LevelSet>,
}

/// What was found for one model.
#[derive(Debug, Default)]
pub(crate) struct ModelFindings {
    pub(crate) findings: Vec<Finding>,
    pub(crate) conditions_scored: Option<usize>,
    pub(crate) detectable_drop: Option<f64>,
}

impl ByCondition {
    pub(crate) fn new(plan: ConditionPlan, classes: &[String], models: usize) -> Self {
        let levels = |class: &String| plan.conditions.levels(|_| Some(Feature::Class(class.clone())));
        Self {
            classes: classes.iter().map(levels).collect(),
            tables: Tables::new(plan.conditions, plan.columns, models),
            score: plan.score,
            persons: Persons::default(),
            levels: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, person: Option<PersonId>, row: &Row<'_>) {
        let person = match person.map(|person| self.persons.draw(person)) {
            Some(None) => return,
            drawn => drawn.flatten(),
        };
        self.levels.clear();
        if let Label::Class(code) = row.label {
            self.levels
                .extend(self.classes.get(usize::from(code)).into_iter().flatten());
        }
        self.levels
            .resize(self.levels.len().max(row.levels.len()), LevelSet::default());
        for (level, stated) in self.levels.iter_mut().zip(row.levels) {
            if *level == LevelSet::default() {
                *level = *stated;
            }
        }
        self.tables.add(person, &self.levels, row.numbers, row.scores);
    }

    /// By model. A finding whose widened interval reaches the overall score is left out.
    pub(crate) fn finish(self, margins: &LabelMargins, notes: &mut Vec<String>) -> Vec<ModelFindings> {
        let (conditions, tables, unsplit) = self.tables.finish();
        let widened = |finding: Finding| {
            let Finding { value, lo, hi, .. } = finding;
            let MetricValue { lo, hi, .. } = margins.value(&self.score, MetricValue { value, lo, hi })?;
            (hi == finding.hi || hi < finding.overall).then_some(Finding { lo, hi, ..finding })
        };
        let of_model = |scores: ConditionScores| ModelFindings {
            findings: (named_findings(&scores, &conditions, &self.score)
                .into_iter()
                .filter_map(widened))
            .collect(),
            conditions_scored: Some(scores.estimates.len()).filter(|count| *count > 0),
            detectable_drop: scores.detectable_drop.map(Micro::to_f64),
        };
        let models = Vec::from_iter(
            tables
                .iter()
                .map(|table| table.scores().map(of_model).unwrap_or_default()),
        );
        if !unsplit.is_empty() {
            notes.push(format!(
                "findings do not cover columns whose values are too close together or too large; rescale them: {}",
                unsplit.join(", ")
            ));
        }
        if !self.persons.0.is_empty() && models.iter().any(|model| !model.findings.is_empty()) {
            notes.push("findings are computed from one random record of each person".to_owned());
        }
        models
    }
}

/// The test needs independent records, so one of each person counts. It is drawn at random, because first visits often differ.
#[derive(Debug, Default)]
struct Persons(FxHashMap<PersonId, (usize, u64)>);

impl Persons {
    /// Counts a record. Returns the person's number if it replaces their earlier ones, which the k-th does with probability 1/k.
    fn draw(&mut self, person: PersonId) -> Option<usize> {
        let next = self.0.len();
        let (number, records) = self.0.entry(person).or_insert((next, 0));
        *records += 1;
        let hash = blake3::hash([*number as u64, *records].map(u64::to_le_bytes).as_flattened());
        let draw = u64::from_le_bytes(*hash.as_bytes().first_chunk()?);
        draw.is_multiple_of(*records).then_some(*number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_of_a_person_is_equally_likely_to_count() {
        let (mut persons, mut chosen) = (Persons::default(), [0; 5]);
        for number in 0..5_000_u16 {
            let mut id = [0; 16];
            id[..2].copy_from_slice(&number.to_le_bytes());
            let drawn = [(); 5].map(|()| persons.draw(PersonId::new(id)));
            assert_eq!(drawn[0], Some(number.into()));
            chosen[drawn.iter().rposition(Option::is_some).unwrap()] += 1;
        }
        assert!(
            chosen.iter().all(|count| (850..1_150).contains(count)),
            "{chosen:?}"
        );
    }
}
