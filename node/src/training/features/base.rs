//! The base release of a head campaign: its head and classes, checked against the campaign, turn a record's vectors into features.

use std::path::PathBuf;

use fieldmark_fl::head::{self, Head, HeadTraining, Label, Linear, Start};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_node_data::PERSON_RECORDS_MAX;
use fieldmark_node_data::{Source, Target};
use fieldmark_prediction::LabelRules;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::Statistics;

use super::cache;
use super::record::{Record, Vectors};
use crate::datasets::split::has_side;
use crate::support::invalid;

/// Reads the head of a release from `path`, which is `None` if the file is not on this node.
pub(crate) fn read_head(release: &Release, path: Option<PathBuf>) -> Result<Head, CommandError> {
    let name = format!("{}@{}", release.name, release.version);
    if !release.has_head() {
        let message = format!("the campaign trains a head, but {name} has none");
        return Err(invalid(message));
    }
    let path = path.ok_or_else(|| {
        let message =
            format!("the artifacts of {name} are not on this node; fetch them with `fieldmark pull {name}`");
        CommandError::new("not-found", message)
    })?;
    fieldmark_package::head::read(&path).map_err(|error| invalid(format!("{name}: {error}")))
}

/// The state of a head's training after the rounds released so far.
pub(crate) fn replay(lesson: &Lesson, start: Start, base: &Linear) -> HeadTraining {
    let mut training = HeadTraining::new(lesson.recipe, start, base);
    for released in &lesson.released {
        training.step(released);
    }
    training
}

/// The public inputs of a campaign's features.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) head: Head,
    /// The classes, in the order of the head's outputs; empty for regression.
    pub(crate) labels: Vec<String>,
    /// Those of the campaign's rounds, whose only release is the base.
    pub(crate) statistics: Statistics,
}

impl Base {
    /// Checks a release's head against a campaign whose reports have `length` entries.
    pub(crate) fn new(
        release: &Release,
        head: Head,
        statistics: &Statistics,
        length: u32,
    ) -> Result<Self, CommandError> {
        let (outputs, dimension) = (head.linear.outputs(), head.linear.dimension());
        let (classes, parameters) = (release.labels.len(), head::length(dimension, outputs));
        let is_regression = statistics.extra.target_range.is_some();
        let row_bytes = cache::row_bytes(statistics.slices.len(), dimension) as u64;
        let bytes = row_bytes.saturating_mul(statistics.records_max.into());
        let problem = if is_regression && (classes, outputs) != (0, 1) {
            "the campaign has a target range, but the head predicts classes".to_owned()
        } else if !is_regression && classes == 0 {
            "the head predicts a number, but the campaign has no target range".to_owned()
        } else if !is_regression && classes != outputs {
            format!("the head has {outputs} outputs, but the release has {classes} labels")
        } else if u32::try_from(parameters) != Ok(length) {
            format!("the campaign trains {length} parameters, but the head has {parameters}")
        } else if bytes > cache::BYTES_MAX {
            format!(
                "the features of {} records take {} MiB, and the limit is {} MiB",
                statistics.records_max,
                bytes >> 20,
                cache::BYTES_MAX >> 20
            )
        } else {
            return Ok(Self {
                head,
                labels: release.labels.clone(),
                statistics: statistics.clone(),
            });
        };
        let message = format!(
            "cannot train {}@{}: {problem}; the author must create a new campaign",
            release.name, release.version
        );
        Err(invalid(message))
    }

    /// The number of trained parameters.
    pub(crate) fn length(&self) -> usize {
        head::length(self.head.linear.dimension(), self.head.linear.outputs())
    }

    /// Most records of one person that train: as many as the cache has room for.
    pub(crate) fn records_each(&self, data: &Dataset) -> u32 {
        let row = cache::row_bytes(self.statistics.slices.len(), self.head.projection.dimension())
            + cache::PERSON_BYTES;
        let room = cache::BYTES_MAX / (row as u64 * u64::from(self.statistics.records_max)).max(1);
        data.persons.map_or(1, |_| {
            u32::try_from(room.clamp(1, PERSON_RECORDS_MAX as u64)).unwrap_or(1)
        })
    }

    /// The features and label of a record.
    pub(crate) fn record(&self, source: &Source, vectors: &Vectors, rules: LabelRules<'_>) -> Record {
        let features = |view: &Option<Vec<f32>>| {
            view.as_deref()
                .map(|vector| self.head.projection.features(vector))
        };
        let mut groups = self.statistics.extra.groups.iter();
        let group = groups.position(|group| Some(group) == source.group.as_ref());
        Record {
            person: source.person,
            views: vectors.views.iter().map(features).collect(),
            label: self.label(&source.target, rules).filter(|_| has_side(source)),
            group: group.and_then(|group| u16::try_from(group).ok()),
            held_out: vectors.held_out,
            truncated: false,
        }
    }

    fn label(&self, target: &Target, rules: LabelRules<'_>) -> Option<Label> {
        if self.labels.is_empty() {
            return target
                .value()
                .filter(|value| self.statistics.extra.admits_value(*value))
                .map(Label::Value);
        }
        let label = target.class()?;
        let class = rules.under(&self.statistics.extra).class(label, &self.labels)?;
        let index = self.labels.iter().position(|known| known == class);
        index.map(Label::Class)
    }
}
