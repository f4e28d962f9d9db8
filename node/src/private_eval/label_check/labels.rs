//! Which tests apply to the labels of a join, and which labels are usable.

use std::cell::RefCell;
use std::collections::HashMap;

use fieldmark_fl::label_check::{READ_UNITS_MIN, Tally};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::registry::blobs;
use fieldmark_node_core::series::label_check::Terms;
use fieldmark_node_data::{
    DataKind, DatasetFile, LABELS_MAX, Quota, ReadOptions, Roster, Target, TargetKind,
};
use fieldmark_prediction::Decoder;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::task::Task;

use crate::datasets::sample::in_chunks;
use crate::datasets::{reading, registered};
use crate::private_eval::conformance;
use crate::private_eval::contained::contained;
use crate::private_eval::judge::Question;
use crate::services::handle::NodeHandle;
use crate::support::{invalid, storage};

/// A dataset's labels under a task. It holds nothing that is computed from the records, apart from the dataset's description.
#[derive(Debug)]
pub(in crate::private_eval) struct Labels {
    pub(in crate::private_eval) task: Task,
    pub(in crate::private_eval) campaign: Option<CampaignKind>,
    pub(in crate::private_eval) series: RecordId,
    pub(in crate::private_eval) data: Dataset,
    pub(in crate::private_eval) options: ReadOptions,
    /// One for each model; none unless all are known.
    pub(in crate::private_eval) decoders: Vec<Decoder>,
}

/// Why neither test applies to a task and a dataset's declaration.
pub(super) fn exemption(task: &Task, data: &Dataset) -> Option<String> {
    let has_labels = match reading(data).target {
        TargetKind::Class => true,
        TargetKind::Value => task.statistics.extra.target_range.is_some(),
        TargetKind::Preference | TargetKind::Text | TargetKind::None | TargetKind::Structured(_) => false,
    };
    if !has_labels || !super::applies(task) {
        return Some("the task compares them with neither classes nor a data contract's range".to_owned());
    }
    (must_be_read(data) && data.declaration().units_max < READ_UNITS_MIN)
        .then(|| format!("the dataset has fewer than {READ_UNITS_MIN} persons or records"))
}

/// Whether the stored counts of a dataset's labels are not those of its units.
fn must_be_read(data: &Dataset) -> bool {
    data.persons.is_some() || reading(data).target == TargetKind::Value
}

/// Opens a dataset without decoding images or recordings. It blocks.
pub(super) fn open(node: &NodeHandle, data: &Dataset) -> Result<DatasetFile, CommandError> {
    registered(node.home.path(), data)?.open(|options| match node.checked.known(&data.path, options) {
        Some(file) => Ok(file),
        None => DatasetFile::open_undecoded(data.path.as_ref(), options),
    })
}

impl Labels {
    pub(super) fn new(
        node: &NodeHandle,
        terms: Terms,
        data: Dataset,
        file: &DatasetFile,
    ) -> Result<Self, CommandError> {
        let mut labels = Self {
            task: terms.task,
            campaign: terms.campaign,
            series: terms.series,
            data,
            options: file.reading().clone(),
            decoders: Vec::new(),
        };
        labels.decoders = labels.known_decoders(node)?.unwrap_or_default();
        Ok(labels)
    }

    /// Only a model's files say how its outputs are read, and an external model can predict any label.
    fn known_decoders(&self, node: &NodeHandle) -> Result<Option<Vec<Decoder>>, CommandError> {
        let statistics = &self.task.statistics;
        if !statistics.extra.external.is_empty() || self.campaign.is_some_and(|kind| !kind.runs_model()) {
            return Ok(None);
        }
        let question = self.question();
        let mut decoders = Vec::new();
        for id in &statistics.releases {
            if !blobs::is_runnable(&node.store, id).map_err(storage)? {
                return Ok(None);
            }
            let signature = node.runners.signature(*id)?;
            decoders.push(question.decoder(&signature).ok());
        }
        Ok(decoders.into_iter().collect())
    }

    pub(super) fn question(&self) -> Question<'_> {
        conformance::question(&self.task).reading(&self.options)
    }

    /// Whether anything says which labels are usable.
    pub(super) fn are_testable(&self) -> bool {
        !self.decoders.is_empty() || self.task.statistics.extra.contract.is_some()
    }

    /// The largest number of classes among the models, or why they are not tested against chance.
    pub(super) fn classes(&self) -> Result<u32, String> {
        let is_trained = self.campaign.is_none_or(|kind| match kind {
            CampaignKind::Correction
            | CampaignKind::HeadImprovement
            | CampaignKind::LastLayer
            | CampaignKind::Embedding => true,
            CampaignKind::Head | CampaignKind::Part | CampaignKind::Additive | CampaignKind::Statistics => {
                false
            }
        });
        let is_classifier = |decoder: &Decoder| matches!(decoder, Decoder::Class(_));
        let counts = self
            .decoders
            .iter()
            .map(|decoder| decoder.ungrouped_classes().len());
        let reason = match (DataKind::named(&self.data.kind), counts.max()) {
            _ if !is_trained => "the campaign starts without a trained model",
            (_, None) => "not every model can be run on this node",
            _ if !self.decoders.iter().all(is_classifier) => {
                "not every model predicts one of several classes"
            }
            (Some(DataKind::Table | DataKind::Texts), Some(count)) => {
                return Ok(u32::try_from(count).unwrap_or(u32::MAX));
            }
            _ => "only tables and texts are",
        };
        Err(reason.to_owned())
    }

    /// The classes with which a label may be compared: those of every model and of the contract.
    pub(super) fn compared_classes(&self) -> u64 {
        let contract = self.task.statistics.extra.contract.iter();
        let models = self
            .decoders
            .iter()
            .map(|decoder| decoder.ungrouped_classes().len());
        models
            .chain(contract.map(|contract| contract.class_names().len()))
            .sum::<usize>() as u64
    }

    /// Whether a label is usable; `None` if it does not count. A panic affects only the records with that label.
    pub(super) fn usability(&self, question: &Question<'_>, target: &Target) -> Option<bool> {
        contained(target, || question.usability(&self.decoders, target)).flatten()
    }

    /// The tally from the stored counts of the labels, if those are counts of units.
    pub(super) fn counted(&self, file: &DatasetFile) -> Option<Tally> {
        if must_be_read(&self.data) {
            return None;
        }
        let question = self.question();
        let mut tally = Tally::default();
        for (label, count) in &file.profile().labels {
            if let Some(is_usable) = self.usability(&question, &Target::Class(label.clone())) {
                tally.labelled += count;
                tally.usable += count * u64::from(is_usable);
            }
        }
        Some(tally)
    }

    /// The units, each with at most one usable and one unusable record. It blocks.
    pub(super) fn roster(&self, file: &DatasetFile, secret: &[u8; 32]) -> Result<Roster, CommandError> {
        let question = self.question();
        // Matching a label can take a comparison with every class.
        let known = RefCell::new(HashMap::new());
        let is_usable = |target: &Target| {
            let Some(label) = target.class() else {
                return self.usability(&question, target);
            };
            let mut known = known.borrow_mut();
            known.get(label).copied().unwrap_or_else(|| {
                let usability = self.usability(&question, target);
                if known.len() < LABELS_MAX {
                    known.insert(label.to_owned(), usability);
                }
                usability
            })
        };
        let quota = Quota {
            records: [1, 1],
            is_positive: &is_usable,
        };
        file.roster_with(secret, Some(quota)).map_err(invalid)
    }
}

/// The tally of a [`Labels::roster`]. A person is usable if any of their rows is. It blocks.
pub(super) fn tally(roster: &Roster) -> Result<Tally, CommandError> {
    let mut tally = Tally {
        is_read: true,
        ..Tally::default()
    };
    in_chunks(roster, |persons| {
        for person in persons {
            let [has_unusable, has_usable] = person.has_class;
            tally.labelled += u64::from(has_unusable || has_usable);
            tally.usable += u64::from(has_usable);
        }
        Ok(())
    })?;
    Ok(tally)
}
