//! Applies the groups of a label map to one model's local results. Unlike a report, these may depend on the labels that occur.

use std::collections::BTreeMap;

use fieldmark_prediction::{CLASS_SEPARATOR, ClassGroups, Decoder, LabelRules};

use crate::binding::LabelMapping;

/// The labels of a file in terms of a model's groups.
#[derive(Debug)]
pub(crate) struct GroupedLabels {
    pub(crate) groups: ClassGroups,
    /// The one class or group of each label that has no alternatives.
    pub(crate) mapping: LabelMapping,
    /// The classes of each label whose group overlaps with another.
    pub(crate) alternatives: BTreeMap<String, Vec<String>>,
}

impl GroupedLabels {
    /// `decoder` is the model's own, and `mapping` its part of the binding.
    pub(crate) fn new(decoder: &Decoder, rules: &LabelRules<'_>, mut mapping: LabelMapping) -> Self {
        let groups = match decoder {
            Decoder::Class(own) => ClassGroups::with_labels(rules, &own.classes, mapping.classes.values()),
            Decoder::Word(_) => ClassGroups::of_words(rules, mapping.classes.keys().map(String::as_str)),
            _ => ClassGroups::NONE,
        };
        let mut alternatives = BTreeMap::new();
        if !groups.is_empty() {
            for (label, mut classes) in std::mem::take(&mut mapping.classes) {
                if matches!(decoder, Decoder::Word(_)) {
                    let names = rules.stated(&label).unwrap_or(&label).split(CLASS_SEPARATOR);
                    classes = names.map(|name| name.trim().to_owned()).collect();
                }
                let first = classes.first().map_or("", String::as_str);
                if classes.len() > 1 && groups.overlaps(first) {
                    alternatives.insert(label, classes);
                } else {
                    mapping.classes.insert(label, vec![groups.name(first).to_owned()]);
                }
            }
            // A group has its name whether or not a record has its label.
            for label in rules.stated_labels().filter(|label| rules.is_list(label)) {
                let class = rules.class(label, decoder.classes());
                let name = class.filter(|class| !groups.overlaps(class));
                let name = name.map(|class| vec![groups.name(class).to_owned()]);
                if let Some(name) = name.filter(|name| mapping.classes.values().all(|own| own != name)) {
                    mapping.classes.insert(label.to_owned(), name);
                }
            }
        }
        Self {
            groups,
            mapping,
            alternatives,
        }
    }
}
