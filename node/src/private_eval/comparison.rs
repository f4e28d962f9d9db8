//! The comparison of a head or additive campaign. The node computes the outputs of both releases itself, and they are decoded, judged
//! and summed as in any challenge.

use std::collections::BTreeMap;

use fieldmark_fl::head::Label;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::campaigns::{self, Finished};
use fieldmark_node_data::{SliceName, Source, Target, View};
use fieldmark_pipeline::Output;
use fieldmark_prediction::Decoder;
use fieldmark_protocol::task::Task;
use fieldmark_tensors::Tensor;

use super::judge::Question;
use super::private::empty_sums;
use super::sums::Sums;
use super::{blocking, invalid, storage};
use crate::services::handle::NodeHandle;
use crate::training::improve;

/// Stands for a label that the base release does not have.
const UNKNOWN_LABEL: &str = "\0 not a class of the base release";

/// The rounds from which the compared release follows.
pub(super) fn outcome(node: &NodeHandle, task: &Task) -> Result<Finished, CommandError> {
    let message = "cannot check the campaign's result, because some of its rounds or their shares have not reached this node";
    campaigns::outcome(&node.store, task)
        .map_err(storage)?
        .ok_or_else(|| CommandError::new("not-found", message))
}

/// Checks that the compared release is exactly what the rounds give. Only then can the node compute its outputs.
pub(super) async fn check_result(node: &NodeHandle, task: &Task) -> Result<(), CommandError> {
    let result = task
        .statistics
        .releases
        .last()
        .ok_or_else(|| invalid("the task has no release"))?;
    let (finished, result, node) = (outcome(node, task)?, node.runners.signed(*result)?, node.clone());
    blocking(move || improve::check(&node, &finished, &result).map(drop)).await
}

/// A report while the held-out records are added.
#[derive(Debug)]
pub(super) struct Comparison<'a> {
    question: Question<'a>,
    /// The decoder of each release, with the name of its only output.
    models: Vec<(Decoder, String)>,
    pub(super) sums: Sums,
}

impl<'a> Comparison<'a> {
    /// The labels of `data` are already among the campaign's `classes`, so its label map only groups those.
    pub(super) fn new(
        node: &NodeHandle,
        task: &'a Task,
        data: &Dataset,
        classes: &[String],
    ) -> Result<Self, CommandError> {
        let statistics = &task.statistics;
        let question = Question::new(&statistics.slices, &statistics.extra)
            .grouping(&crate::datasets::reading(data), classes);
        let mut models = Vec::new();
        for id in &statistics.releases {
            let signature = node.runners.signature(*id)?;
            let decoder = question
                .decoder(&signature)
                .map_err(|error| invalid(format!("{}: {error}", signature.title)))?;
            let output = signature.outputs.first().map(|output| output.name.clone());
            models.push((decoder, output.unwrap_or_default()));
        }
        Ok(Self {
            question,
            models,
            sums: empty_sums(node, task)?,
        })
    }

    /// Adds a record. `predict` takes the indices of a release and a slice, and returns that release's output unless it fails.
    pub(super) fn add(&mut self, source: &Source, predict: impl Fn(usize, usize) -> Option<Vec<f32>>) {
        let mut views = Vec::new();
        for (model, (decoder, name)) in self.models.iter().enumerate() {
            for (at, slice) in self.question.slices.iter().enumerate() {
                let output = predict(model, at).and_then(|values| {
                    let tensor = Tensor::fp32(name.as_str(), [1, i64::try_from(values.len()).ok()?], &values);
                    Some(Output {
                        prediction: decoder.decode(&[tensor], 1).ok()?.pop()?,
                        bin: None,
                        latency: None,
                    })
                });
                views.push(self.question.judged(decoder, (source, slice), output.as_ref()));
            }
        }
        self.sums.add(&self.question, source, &views);
    }
}

/// A record as far as it is judged: its label, and the slices that it has.
pub(super) fn source<'s>(
    label: Option<Label>,
    classes: &[String],
    slices: impl IntoIterator<Item = &'s str>,
) -> Source {
    let target = match label {
        Some(Label::Value(value)) => Some(Target::Value(value)),
        Some(Label::Class(class)) => classes.get(class).cloned().map(Target::Class),
        None => None,
    };
    let view = |slice: &str| (SliceName::Owned(slice.to_owned()), View::Numbers(Vec::new()));
    Source {
        person: None,
        record_id: String::new(),
        target: target.unwrap_or_else(|| Target::Class(UNKNOWN_LABEL.to_owned())),
        group: None,
        attributes: BTreeMap::new(),
        views: slices.into_iter().map(view).collect(),
    }
}
