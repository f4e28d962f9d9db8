//! States the facts of a private task to [`fieldmark_pipeline::binding`], and finds the label map of a join.
//!
//! That map follows from the owner's statements and the public models, never from the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_api::challenges::Mode;
use fieldmark_api::consents::ConsentRow;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::consent;
use fieldmark_node_data::{DatasetFile, TargetKind};
use fieldmark_pipeline::binding::{
    Classes, Facts, Purpose, Records, bind, complete_map, inherited_map, listed,
};
use fieldmark_prediction::{ClassGroups, Decoder, LabelRules, Signature};
use fieldmark_protocol::task::{Task, TaskKind};

use super::conformance::{Findings, question};
use super::{invalid, storage};
use crate::services::handle::NodeHandle;

/// The owner of a contract's classes, in messages.
const CONTRACT: &str = "the data contract";

/// A task, as data is compared with it.
#[derive(Debug, Clone, Copy)]
pub struct Terms<'a> {
    pub task: &'a Task,
    pub mode: Mode,
    /// Its models, as far as they are known.
    pub models: &'a [&'a Signature],
    /// Whether it trains a head or a part of a model.
    pub trains_network: bool,
}

/// Whether a join of this task has its own label map. That of any other task is applied while the file is read, and so is the dataset's.
#[must_use]
pub fn takes_label_map(task: &Task) -> bool {
    let extra = &task.statistics.extra;
    extra.counts_omissions() && extra.target_range.is_none() && extra.prompt.is_none()
}

impl Terms<'_> {
    /// The label map of a join that states none: that of the same series with this dataset, or else the one that it
    /// inherits from the dataset's other joins.
    #[must_use]
    pub fn earlier_map(&self, consents: &[ConsentRow], dataset: &str) -> BTreeMap<String, String> {
        let is_own = |row: &&ConsentRow| row.dataset == dataset && takes_label_map(self.task);
        let rows = || consents.iter().filter(is_own);
        match rows().find(|row| row.name == self.task.name) {
            Some(same) => same.label_map.clone(),
            None => inherited_map(rows().map(|row| &row.label_map), &self.classes()),
        }
    }

    fn purpose(&self) -> Purpose<'_> {
        Purpose::Task {
            extra: &self.task.statistics.extra,
            is_campaign: match self.task.kind() {
                TaskKind::Campaign(_) => true,
                TaskKind::Challenge | TaskKind::Feedback(_) => false,
            },
            trains_network: self.trains_network,
        }
    }

    /// A dataset's label map with the models' own codes, and without the entries that its reader has applied already.
    pub(super) fn complete_map(&self, data: &Dataset) -> BTreeMap<String, String> {
        let (stored, mut data) = (crate::datasets::reading(data).mapping.labels, data.clone());
        if !takes_label_map(self.task) {
            return BTreeMap::new();
        }
        data.label_map
            .retain(|label, class| stored.get(label) != Some(class));
        complete_map(self.models, &crate::datasets::reading(&data), self.purpose())
    }

    /// The refusal of a label map whose groups of classes overlap, if the task measures more than accuracy and recall. It follows
    /// from the map, the task and the models.
    pub(super) fn overlap_refusal(&self, data: &Dataset) -> Option<String> {
        let question = question(self.task);
        let needed = match self.task.kind() {
            TaskKind::Campaign(_) => "a campaign's loss",
            TaskKind::Challenge | TaskKind::Feedback(_) => question.needs_distinct_groups()?,
        };
        let reading = crate::datasets::reading(data);
        let rules = LabelRules::of(&reading);
        let own = self.classes().into_iter().filter(|own| own.sets.is_none());
        let is_multi_label = question.extra.ranking.as_ref().is_some_and(|own| own.multi_label);
        let stated = (self.models.is_empty() && !is_multi_label).then(|| question.extra.classes.clone());
        let mut all = own.map(|own| own.names).chain(stated);
        let classes = all.find_map(|classes| {
            let groups = ClassGroups::stated(&rules, &classes);
            let classes = Vec::from_iter(classes.into_iter().filter(|class| groups.overlaps(class)));
            (!classes.is_empty()).then_some(classes)
        })?;
        Some(format!(
            "the label map has overlapping groups among the classes {}, so only accuracy and recall are defined, and not {needed}; \
             give each class to one label in --label-map",
            listed(&classes)
        ))
    }

    /// Binds a dataset, given the number of records with each label.
    pub(super) fn bind(
        &self,
        data: &Dataset,
        counts: Option<&BTreeMap<String, u64>>,
        records: Records<'_>,
    ) -> Findings {
        let reading = crate::datasets::reading(data);
        let count = |label: &String| counts.and_then(|counts| counts.get(label).copied());
        let labels = data.labels.iter().filter(|_| reading.target == TargetKind::Class);
        let binding = bind(&Facts {
            reading: &reading,
            label_column: LabelRules::of(&reading).column,
            labels: labels
                .map(|label| (label.clone(), count(label).unwrap_or(0)))
                .collect(),
            count: data.records,
            features: data.columns.clone(),
            attributes: data.attributes.clone().unwrap_or_default(),
            records,
            models: self.models,
            classes: self.classes(),
            purpose: self.purpose(),
        });
        let renamed = self.models.iter().filter_map(|model| {
            let names = question(self.task).names_for(&model.labels)?;
            Some(format!(
                "the classes {} of {} stand for {}",
                listed(&model.labels),
                model.title,
                listed(&names)
            ))
        });
        Findings {
            errors: binding.refusals.clone(),
            warnings: Vec::from_iter(binding.warnings.iter().map(ToString::to_string)),
            notes: binding.notes.iter().cloned().chain(renamed).collect(),
            lacks_labels: binding.lacks_labels(),
            binding,
            ..Findings::default()
        }
    }

    /// The classes of the data contract, or else of each model.
    fn classes(&self) -> Vec<Classes> {
        let question = question(self.task);
        let stated = question
            .extra
            .contract
            .as_ref()
            .map(|contract| contract.class_names());
        if let Some(names) = stated.filter(|names| !names.is_empty()) {
            return vec![Classes::new(CONTRACT, &names)];
        }
        let of = |model: &&Signature| match question.decoder(model) {
            Ok(Decoder::Class(own)) => Classes::new(&model.title, question.label_classes(&own.classes)),
            Ok(Decoder::Labels(sets)) => Classes {
                names: sets.labels.clone(),
                owner: model.title.clone(),
                sets: Some(sets),
            },
            _ => Classes::new(&model.title, &[]),
        };
        self.models.iter().map(of).collect()
    }
}

/// Binds a registered dataset without reading its records, to the models that this node knows.
pub(crate) fn on_node(
    node: &NodeHandle,
    task: &Task,
    data: &Dataset,
    file: Option<&DatasetFile>,
) -> Findings {
    with_terms(node, task, |terms| {
        terms.bind(data, file.map(|file| &file.profile().labels), Records::Unread)
    })
}

/// The label map with which a dataset, or the traffic of that name, joins a task.
pub(crate) fn join_map(
    node: &NodeHandle,
    task: &Task,
    dataset: &str,
    stated: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, CommandError> {
    if !takes_label_map(task) {
        let message = "a join has its own label map only in a task whose labels are classes; pass the map when you add \
            the dataset or import the labels";
        return stated
            .is_empty()
            .then(BTreeMap::new)
            .ok_or_else(|| invalid(message));
    }
    let consents = match stated.is_empty() {
        true => consent::list(&node.store).map_err(storage)?,
        false => Vec::new(),
    };
    let mut data = fieldmark_node_core::privacy::datasets::dataset(&node.store, dataset)
        .map_err(storage)?
        .unwrap_or_default();
    with_terms(node, task, |terms| {
        data.label_map = terms.earlier_map(&consents, dataset);
        data.label_map.extend(stated.clone());
        match terms.overlap_refusal(&data) {
            Some(refusal) => Err(invalid(refusal)),
            None => Ok(terms.complete_map(&data)),
        }
    })
}

fn with_terms<T>(node: &NodeHandle, task: &Task, work: impl FnOnce(Terms<'_>) -> T) -> T {
    let releases = task
        .statistics
        .releases
        .iter()
        .filter(|_| task.statistics.extra.compares_labels());
    let signatures = Vec::from_iter(releases.filter_map(|id| node.runners.signature(*id).ok()));
    work(Terms {
        task,
        mode: Mode::Isolated,
        models: &Vec::from_iter(signatures.iter().map(Arc::as_ref)),
        trains_network: false,
    })
}
