//! Which class of a task a label means, and which labels are outside its data contract.

use fieldmark_node_data::{ReadOptions, Target, whole_number};
use fieldmark_prediction::{Decoder, LabelRules, binary_names};

use super::Question;

impl<'a> Question<'a> {
    /// The same task, for a file that is read with these options.
    pub(in crate::private_eval) fn reading(self, options: &'a ReadOptions) -> Self {
        let (rules, classes) = (LabelRules::of(options), &self.extra.classes);
        Self { rules, ..self }.grouping(options, classes)
    }

    pub(in crate::private_eval) fn rules(&self) -> LabelRules<'a> {
        self.rules
    }

    /// The task's names for a model's classes 0 and 1, of which 1 is the positive class; `None` for other models.
    pub(in crate::private_eval) fn names_for(&self, own: &[String]) -> Option<Vec<String>> {
        let classes = &self.extra.classes;
        let positive = classes.get(usize::from(self.extra.positive?))?;
        binary_names(own, classes, positive)
    }

    pub(super) fn with_task_classes(&self, mut decoder: Decoder) -> Decoder {
        if let Decoder::Class(classifier) = &mut decoder
            && let Some(names) = self
                .names_for(&classifier.classes)
                .filter(|_| !classifier.assumed)
        {
            classifier.classes = names;
        }
        decoder
    }

    /// Whether a label is none that a model can predict. A task on a prompt counts that as an incorrect prediction.
    pub(super) fn is_unmatched(&self, decoder: &Decoder, target: &Target) -> bool {
        let label = target.class().map(|label| whole_number(label).unwrap_or(label));
        self.extra.counts_omissions()
            && match (decoder, label) {
                (_, Some(label)) if self.rules.stated(label) == Some("") => true,
                (_, Some(label)) if self.is_undefined(decoder, label) => true,
                (Decoder::Class(_), Some(label)) => self.class_of(decoder, label).is_none(),
                (Decoder::Labels(independent), Some(labels)) => independent
                    .canonical(self.rules.stated(labels).unwrap_or(labels))
                    .is_err(),
                (Decoder::Value(_), _) => target.value().is_none(),
                _ => false,
            }
    }

    /// Whether a report can use a label, given the decoders of all models or of none; `None` if the label is missing or its map drops it.
    pub(in crate::private_eval) fn usability(&self, decoders: &[Decoder], target: &Target) -> Option<bool> {
        if target
            .class()
            .is_some_and(|label| label.is_empty() || self.rules.stated(label) == Some(""))
        {
            return None;
        }
        let is_matched =
            decoders.is_empty() || decoders.iter().any(|decoder| !self.is_unmatched(decoder, target));
        Some(is_matched && !self.is_unlabelled(target))
    }

    /// Whether a label is outside the task's contract.
    pub(in crate::private_eval) fn is_unlabelled(&self, target: &Target) -> bool {
        let Some(contract) = &self.extra.contract else {
            return false;
        };
        if self.extra.target_range.is_some() {
            return !target.value().is_some_and(|value| self.extra.admits_value(value));
        }
        let classes = contract.class_names();
        !classes.is_empty()
            && target
                .class()
                .and_then(|label| self.rules.class(label, &classes))
                .is_none()
    }
}
