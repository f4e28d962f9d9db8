//! The comparison of a head campaign: both heads are applied to the cached held-out features, and their outputs are decoded, judged
//! and summed as in any challenge.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_fl::head::{Label, Linear};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns;
use fieldmark_node_data::{SliceName, Source, Target, View};
use fieldmark_pipeline::Output;
use fieldmark_prediction::{Decoder, Signature};
use fieldmark_protocol::task::Task;
use fieldmark_tensors::Tensor;

use crate::private_eval::judge::Question;
use crate::private_eval::sums::Sums;
use crate::private_eval::{blocking, invalid, storage};
use crate::services::handle::NodeHandle;
use crate::training::features::{Base, Record};
use crate::training::improve;

/// Stands for a label that the base release does not have.
const UNKNOWN_LABEL: &str = "\0 not a class of the base release";

/// Checks that the compared release is exactly what the rounds give. Only then do the base's features apply to it.
pub(super) async fn check_result(node: &NodeHandle, task: &Task) -> Result<(), CommandError> {
    let finished = campaigns::outcome(&node.store, task).map_err(storage)?;
    let (Some(finished), Some(result)) = (finished, task.statistics.releases.last()) else {
        let message = "cannot check the campaign's result, because some of its rounds or their shares have not reached this node";
        return Err(CommandError::new("not-found", message));
    };
    let (result, node) = (node.runners.release(*result)?, node.clone());
    blocking(move || improve::check(&node, &finished, &result)).await
}

/// Adds up the outcomes of the held-out records. `models` are the task's releases, each with its head.
pub(super) fn sums(
    task: &Task,
    base: &Base,
    models: &[(Arc<Signature>, Linear)],
    records: &[Record],
) -> Result<Sums, CommandError> {
    let statistics = &task.statistics;
    let question = Question::new(&statistics.slices, &statistics.extra, task.version);
    let (mut heads, mut titles) = (Vec::new(), Vec::new());
    for (signature, linear) in models {
        let decoder = question.decoder(signature);
        heads.push(Compared {
            decoder: decoder.map_err(|error| invalid(format!("{}: {error}", signature.title)))?,
            output: signature
                .outputs
                .first()
                .map_or("", |output| output.name.as_str()),
            linear,
        });
        titles.push(signature.title.clone());
    }
    let mut sums = Sums::new(statistics, &titles)?;
    let counted = usize::try_from(statistics.records_max).unwrap_or(usize::MAX);
    for record in records.iter().filter(|record| record.held_out).take(counted) {
        let (source, mut views) = (source(record, base), Vec::new());
        for head in &heads {
            for (slice, features) in statistics.slices.iter().zip(&record.views) {
                let output = features.as_deref().and_then(|features| head.predict(features));
                views.push(question.judged(&head.decoder, (&source, slice), output.as_ref()));
            }
        }
        sums.counts.truncated += u64::from(record.truncated);
        sums.add(&question, &source, &views);
    }
    Ok(sums)
}

/// A release in the comparison.
struct Compared<'a> {
    decoder: Decoder,
    /// The name of its only output.
    output: &'a str,
    linear: &'a Linear,
}

impl Compared<'_> {
    /// What the release would output for a view; `None` if the backbone failed on it.
    fn predict(&self, features: &[f32]) -> Option<Output> {
        if Record::is_failure(features) {
            return None;
        }
        let values = self.linear.apply(features);
        let tensor = Tensor::fp32(self.output, [1, i64::try_from(values.len()).ok()?], &values);
        Some(Output {
            prediction: self.decoder.decode(&[tensor], 1).ok()?.pop()?,
            bin: None,
            latency: None,
        })
    }
}

/// A record as far as it is judged: its label, its group, and the slices that it has.
fn source(record: &Record, base: &Base) -> Source {
    let target = match record.label {
        Some(Label::Value(value)) => Some(Target::Value(value)),
        Some(Label::Class(class)) => base.labels.get(class).cloned().map(Target::Class),
        None => None,
    };
    let statistics = &base.statistics;
    let group = record
        .group
        .and_then(|group| statistics.extra.groups.get(usize::from(group)));
    let views = statistics.slices.iter().zip(&record.views);
    Source {
        person: None,
        record_id: String::new(),
        target: target.unwrap_or_else(|| Target::Class(UNKNOWN_LABEL.to_owned())),
        group: group.cloned(),
        attributes: BTreeMap::new(),
        views: views
            .filter(|(_, features)| features.is_some())
            .map(|(slice, _)| (SliceName::Owned(slice.clone()), View::Numbers(Vec::new())))
            .collect(),
    }
}
