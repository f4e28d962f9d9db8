//! The conditions of the records in a report, and the time that isolated mode plans for them.
//!
//! They describe a record as the task's first release takes it. Every model of the task is scored under the same ones.

use std::time::Duration;

use fieldmark_fl::schema::RecordOutcome;
use fieldmark_node_data::{DataKind, ReadOptions, Source};
use fieldmark_pipeline::SignedPrompt;
use fieldmark_prediction::conditions::{DatasetConditions, reads_images};
use fieldmark_prediction::{DatasetSchema, IS_OPTIMISED, Prediction, Preparation, Record, Signature};
use fieldmark_protocol::task::{ConditionFamily, Feature, LevelSet, Measure, Statistics};

use super::contained::contained;
use super::judge::Question;
use super::media::Images;
use super::pace;

/// Microseconds planned for one record in an optimised build.
mod micros {
    /// Sampling an image's grid, once for all families.
    pub(super) const IMAGE: u64 = 1_000;
    /// Detecting a language, or hashing words and comparing them with the centroids.
    pub(super) const TEXT: u64 = 1_000;
    /// Detecting a language in up to three passes.
    pub(super) const LANGUAGE: u64 = 2_000;
    /// Counting characters or samples.
    pub(super) const COUNT: u64 = 100;
    /// Reading samples from all over a recording, each of which may miss the cache.
    pub(super) const LOUDNESS: u64 = 2_000;
    /// Finding and reading one column.
    pub(super) const COLUMN: u64 = 3;
    /// The same, and matching its value with the column's levels.
    pub(super) const VALUE: u64 = 20;
    /// Comparing a label that is spelled differently with one class.
    pub(super) const CLASS: u64 = 3;
}
/// How much faster a name is compared with a class if it must be spelled the same.
const EXACT_SPEEDUP: u64 = 50;
/// How much slower an unoptimised build is.
const UNOPTIMISED_FACTOR: u64 = 5;

/// Finds the levels of a dataset's records in all families but the true class.
#[derive(Debug)]
pub(super) struct SourceConditions {
    /// `None` if the task has no conditions.
    reader: Option<DatasetConditions>,
    /// The task's slices, those that are not corruptions first. A record is described by the first view that it has.
    slices: Vec<String>,
}

impl SourceConditions {
    /// `first` is the first release that is run on the records, and `pixels_max` its limit in isolated mode.
    pub(super) fn new(
        question: &Question<'_>,
        (schema, options): (&DatasetSchema, &ReadOptions),
        first: Option<&Signature>,
        pixels_max: Option<usize>,
    ) -> Self {
        let conditions = &question.extra.conditions;
        let reader = (!conditions.is_empty()).then(|| {
            let first = first.map(|signature| signature.under(question.extra));
            let prompt = question.extra.prompt.as_ref();
            let shown = prompt.and_then(|prompt| Some(SignedPrompt::parse(prompt).ok()?.shown_columns()));
            DatasetConditions::new(conditions, schema, first.as_ref())
                .prompted_with(shown.unwrap_or_default())
                .within(pixels_max.unwrap_or(usize::MAX))
        });
        let mut slices = question.slices.to_vec();
        slices.sort_by_key(|slice| options.corruptions.iter().any(|rule| rule.slice == *slice));
        Self { reader, slices }
    }

    /// Call it before the record's texts are truncated. A record whose levels cannot be found has none.
    pub(super) fn levels(&self, source: &Source) -> Vec<LevelSet> {
        let levels = self.reader.as_ref().and_then(|reader| {
            let view = self
                .slices
                .iter()
                .find_map(|slice| source.views.get(slice.as_str()))?;
            let words = &source.attributes;
            contained(&source.target, || reader.levels(Record { view, words }))
        });
        levels.unwrap_or_default()
    }
}

impl Question<'_> {
    /// The level of a predicted class among the true classes, if the task tests outputs.
    pub(super) fn answer_level(&self, said: &Prediction) -> Option<u16> {
        let conditions = Some(&self.extra.conditions).filter(|conditions| conditions.tests_outputs)?;
        let levels = conditions
            .families
            .first()?
            .levels_of(&Feature::Class(said.text()?.into_owned()));
        u16::try_from(levels.iter().next()?).ok()
    }

    /// The levels of a record of which only the label is known. `class` is the task's class for it, if the task lists any.
    pub(super) fn class_levels(&self, label: Option<&str>, class: Option<&str>) -> Vec<LevelSet> {
        self.extra.conditions.levels(|family| match family {
            ConditionFamily::TrueClass(groups) if self.extra.classes.is_empty() => self
                .rules()
                .class(label?, &groups.concat())
                .cloned()
                .map(Feature::Class),
            ConditionFamily::Classes(classes) if self.extra.classes.is_empty() => {
                self.rules().class(label?, classes).cloned().map(Feature::Class)
            }
            ConditionFamily::TrueClass(_) | ConditionFamily::Classes(_) => {
                class.map(str::to_owned).map(Feature::Class)
            }
            _ => None,
        })
    }
}

/// Adds the levels of a record's inputs to its outcome, which has those of its label.
pub(super) fn with_levels(mut outcome: RecordOutcome, levels: &[LevelSet]) -> RecordOutcome {
    let own = outcome
        .details
        .iter_mut()
        .flat_map(|details| &mut details.conditions);
    for (own, level) in own
        .zip(levels)
        .filter(|(_, level)| **level != LevelSet::default())
    {
        *own = *level;
    }
    outcome
}

/// Milliseconds for the conditions of all records of a report. `data` is absent for a feedback window, whose images are stored
/// preprocessed. Those of a dataset are preprocessed once more, as for its `first` release, which adds to the time of the `images`.
pub(super) fn planned_ms(
    statistics: &Statistics,
    data: Option<DataKind>,
    images: Option<&Images>,
    first: Option<&Preparation>,
) -> u64 {
    let conditions = &statistics.extra.conditions;
    let family = |family: &ConditionFamily| match family {
        ConditionFamily::TrueClass(groups) => groups.iter().flatten().count() as u64 * micros::CLASS,
        ConditionFamily::Language(_) | ConditionFamily::Topics(_) => micros::TEXT,
        ConditionFamily::Classes(classes) => classes.len() as u64 * micros::CLASS,
        ConditionFamily::LanguageOrUnknown(_) => micros::LANGUAGE,
        ConditionFamily::Column(_) => micros::VALUE,
        ConditionFamily::Missing(columns) => columns.len() as u64 * micros::COLUMN,
        ConditionFamily::Range {
            measure: Measure::Column(_),
            ..
        } => micros::COLUMN,
        ConditionFamily::Range {
            measure: Measure::Loudness,
            ..
        } => micros::LOUDNESS,
        ConditionFamily::Range { .. } => micros::COUNT,
    };
    let has_images = reads_images(conditions);
    // Each model's answer is looked up among the classes, in every slice.
    let views = (statistics.models().len() * statistics.slices.len()) as u64;
    let lookup = conditions
        .families
        .first()
        .filter(|_| conditions.tests_outputs)
        .map_or(0, family);
    let answers = views * lookup.div_ceil(EXACT_SPEEDUP);
    let work =
        conditions.families.iter().map(family).sum::<u64>() + answers + u64::from(has_images) * micros::IMAGE;
    let mut preprocessing = Duration::ZERO;
    match images {
        Some(images) if has_images => images.add_conditions(first),
        None if has_images && data == Some(DataKind::Pictures) => preprocessing = pace::ARRAY_IMAGE,
        _ => {}
    }
    let record =
        Duration::from_micros(work * if IS_OPTIMISED { 1 } else { UNOPTIMISED_FACTOR }) + preprocessing;
    u64::try_from(record.saturating_mul(statistics.scored_max()).as_millis()).unwrap_or(u64::MAX)
}
