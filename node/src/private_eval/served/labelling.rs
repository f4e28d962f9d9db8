//! The label check of a feedback window: which group of classes a prediction and a label belong to.

use fieldmark_fl::schema::{LabelTable, ViewOutcome};
use fieldmark_node_core::aggregation::params::label_groups;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{Source, Target};
use fieldmark_prediction::Decoder;
use fieldmark_protocol::task::Extra;

use super::logs::Models;
use super::{Members, Scorer, annotated, member, source_of};
use crate::private_eval::judge::Question;
use crate::private_eval::sums::Sums;
use crate::services::handle::NodeHandle;

/// Counts a labelled request by the first model's `view` and by its label. `own` are that model's classes.
pub(in crate::private_eval) fn count_labelled(
    question: &Question<'_>,
    (view, source): (&ViewOutcome, &Source),
    own: &[String],
    sums: &mut Sums,
) {
    let extra = question.extra;
    if !extra.checks_labels {
        return;
    }
    sums.add_prediction(
        LabelTable::Labelled,
        view,
        view.answer.map(|class| group(extra, class)),
    );
    let classes = question.label_classes(own);
    let class = (source.target.class()).and_then(|label| question.rules().class(label, classes));
    let class = class.map(|class| question.group_of(class));
    let index = classes.iter().position(|other| Some(other.as_str()) == class);
    if let Some(index) = index.and_then(|index| u16::try_from(index).ok()) {
        sums.add_label(group(extra, index));
    }
}

impl Scorer<'_> {
    /// Counts unlabelled requests by the first model's prediction. Like labelled ones, they count only if every model can be scored.
    pub(super) async fn count_unlabelled(
        &self,
        node: &NodeHandle,
        members: &Members,
        sums: &mut Sums,
    ) -> Result<(), CommandError> {
        let (extra, requests) = (self.question.extra, &members.unlabelled);
        if extra.checks_labels {
            // The proof bounds the table by the record count, so one erased member would otherwise invalidate the whole report.
            sums.fill_with_unlabelled(members.records.len().max(requests.len()));
        }
        if (self.challengers.first()).is_some_and(|first| matches!(first.decoder, Decoder::Text)) {
            return Ok(());
        }
        let mut known = Models::default();
        for chunk in requests.chunks(self.chunk()) {
            let mut scored = Vec::new();
            for id in chunk {
                let predictions = member(&node.store, id)?;
                let predictions = known.of(&node.store, &predictions);
                let is_usable = predictions.first().is_some_and(|(kept, model)| {
                    !kept.is_too_large() && annotated::is_same_kind(&self.question, model)
                });
                if !is_usable {
                    continue;
                }
                // Only the prediction is read, so any label will do.
                let target = match extra.target_range {
                    Some(_) => Target::Value(0.0),
                    None => Target::Class(extra.classes.first().cloned().unwrap_or_default()),
                };
                scored.extend(self.score(node, id, &predictions, &source_of(id, target)).await?);
            }
            self.run_graphs(&mut scored).await?;
            for view in scored.iter().filter_map(|scored| scored.views.first()) {
                sums.add_prediction(
                    LabelTable::Unlabelled,
                    view,
                    view.answer.map(|class| group(extra, class)),
                );
            }
        }
        Ok(())
    }
}

/// The group of a class: 1 for the positive class and 0 for the others, or without one its index modulo the number of groups.
fn group(extra: &Extra, class: u16) -> u16 {
    match extra.positive {
        Some(positive) => u16::from(class == positive),
        None => class % label_groups(extra).max(1),
    }
}
