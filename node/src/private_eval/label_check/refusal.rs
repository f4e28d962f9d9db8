//! Words the refusal of a join's labels, with the label maps to pass. It has no count, and no advised map follows from a prediction.

use std::collections::BTreeMap;

use fieldmark_fl::label_check::Cause;
use fieldmark_node_core::io::{CommandError, Declaration};
use fieldmark_node_data::TargetKind;
use fieldmark_pipeline::binding::{Binding, listed, map_option};
use fieldmark_results::{BindingWarning, Remedy, Warning};

use super::labels::Labels;
use crate::private_eval::binding;
use crate::services::handle::NodeHandle;

/// The most entries of an advised map.
const ENTRIES_MAX: usize = 20;

type Map = BTreeMap<String, String>;

/// Why a join is refused.
#[derive(Debug)]
pub(super) struct Refusal {
    cause: Cause,
    message: String,
    /// Absent for a numeric label, which no map changes.
    remedy: Option<Remedy>,
}

/// The wording of [`Remedy::MapLabels`].
#[must_use]
pub fn advice(maps: &[BTreeMap<String, String>], unchanged: Option<&BTreeMap<String, String>>) -> String {
    let options = Vec::from_iter(maps.iter().map(map_option)).join(" or ");
    let correct = match (unchanged, maps.is_empty()) {
        (_, true) => {
            "to state the meaning of each label, pass --label-map LABEL=CLASS,LABEL=CLASS".to_owned()
        }
        (None, false) => format!("to state the meaning of each label, pass {options}"),
        (Some(_), false) => format!("if they are, pass {options}"),
    };
    let keep = match unchanged {
        None => return correct,
        Some(map) if map.is_empty() => "a --label-map that keeps each label's class".to_owned(),
        Some(map) => map_option(map),
    };
    format!("{correct}; if the model really fails on your data, pass {keep}")
}

impl Refusal {
    pub(super) fn new(node: &NodeHandle, labels: &Labels, cause: Cause) -> Self {
        let extra = &labels.task.statistics.extra;
        let name = &labels.data.name;
        if let Some(range) = extra.target_range {
            let (low, high) = range.ends();
            return Self {
                cause,
                message: format!(
                    "too few labels of dataset '{name}' are within the data contract's range of {low} to {high}; check their unit"
                ),
                remedy: None,
            };
        }
        let binding = binding::on_node(node, &labels.task, &labels.data, None).binding;
        let classes = classes(labels);
        match cause {
            Cause::Unusable => Self::unusable(labels, binding, &classes),
            Cause::BelowChance => Self::below_chance(node, labels, &binding, &classes),
        }
    }

    /// For an earlier refusal that stands.
    pub(super) fn upheld(data: &Declaration, cause: Cause) -> Self {
        let dataset = &data.name;
        let found = match cause {
            Cause::Unusable => "too few were usable",
            Cause::BelowChance => "the models scored significantly below chance",
        };
        Self {
            cause,
            message: format!(
                "the last check of the labels of dataset '{dataset}' found that {found}, and a new check would be too weak to overturn that"
            ),
            remedy: (data.target != TargetKind::Value.name()).then(|| Remedy::MapLabels {
                maps: Vec::new(),
                unchanged: None,
            }),
        }
    }

    fn unusable(labels: &Labels, binding: Binding, classes: &[String]) -> Self {
        let owner = binding
            .labels
            .first()
            .map_or("the task", |first| first.owner.as_str());
        let message = format!(
            "too few records of dataset '{}' have a label ({}) that is a class of {owner} ({})",
            labels.data.name,
            listed(&labels.data.labels),
            listed(classes)
        );
        Self {
            cause: Cause::Unusable,
            message,
            remedy: Some(Remedy::MapLabels {
                maps: binding.suggestions,
                unchanged: None,
            }),
        }
    }

    fn below_chance(node: &NodeHandle, labels: &Labels, binding: &Binding, classes: &[String]) -> Self {
        let model = match labels.task.statistics.releases.as_slice() {
            [only] => node
                .runners
                .signature(*only)
                .ok()
                .map(|model| model.title.clone()),
            _ => None,
        };
        // A partial map would switch off the models' own codes, so it names every label that has a class.
        let matched = binding.labels.iter().rev().flat_map(|mapping| &mapping.classes);
        let mut unchanged: Map = matched
            .map(|(label, own)| (label.clone(), own.join("|")))
            .collect();
        if unchanged.len() > ENTRIES_MAX {
            unchanged.clear();
        }
        let swapped = swapped(&unchanged, classes);
        let message = format!(
            "{} scores significantly below chance on dataset '{}', so its labels {}",
            model.as_deref().unwrap_or("every model"),
            labels.data.name,
            if swapped.is_some() {
                "look inverted"
            } else {
                "may be coded differently"
            }
        );
        Self {
            cause: Cause::BelowChance,
            message,
            remedy: Some(Remedy::MapLabels {
                maps: Vec::from_iter(swapped),
                unchanged: Some(unchanged),
            }),
        }
    }

    pub(super) fn error(self) -> CommandError {
        CommandError {
            code: "refused",
            message: format!("the node did not join: {}", self.message),
            remedy: self.remedy.map(Box::new),
        }
    }

    /// The same for a dry run, under the code of the binding's warning about that cause.
    pub(super) fn warning(self) -> Warning {
        let mut message = format!("the node would not join: {}", self.message);
        if let Some(Remedy::MapLabels { maps, unchanged }) = &self.remedy {
            message = format!("{message}; {}", advice(maps, unchanged.as_ref()));
        }
        let mut warning = Warning::from(match self.cause {
            Cause::Unusable => BindingWarning::NoMatchingLabel {
                labels: String::new(),
                owner: String::new(),
                classes: String::new(),
                advice: String::new(),
            },
            Cause::BelowChance => BindingWarning::BelowChance {
                model: String::new(),
                score: String::new(),
                cause: String::new(),
            },
        });
        warning.message = message;
        warning
    }
}

/// The classes of the data contract, or else of the first model.
fn classes(labels: &Labels) -> Vec<String> {
    let contract = labels.task.statistics.extra.contract.as_ref();
    let stated = contract
        .map(|contract| contract.class_names())
        .filter(|names| !names.is_empty());
    let own = labels
        .decoders
        .first()
        .map(|first| first.ungrouped_classes().to_vec());
    stated.or(own).unwrap_or_default()
}

/// The map that gives each label the other one of two classes.
fn swapped(map: &Map, classes: &[String]) -> Option<Map> {
    if classes.len() != 2 || map.is_empty() || !map.values().all(|class| classes.contains(class)) {
        return None;
    }
    let other = |own: &String| classes.iter().find(|class| *class != own).cloned();
    map.iter()
        .map(|(label, own)| Some((label.clone(), other(own)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(entries: [(&str, &str); 2]) -> Map {
        Map::from_iter(entries.map(|(label, class)| (label.to_owned(), class.to_owned())))
    }

    #[test]
    fn inverted_labels_get_the_swapped_map_and_the_one_that_keeps_them() {
        let unchanged = map([("0", "no"), ("1", "yes")]);
        let classes = ["no", "yes", "maybe"].map(str::to_owned);
        assert_eq!(swapped(&unchanged, &classes), None);
        let maps = Vec::from_iter(swapped(&unchanged, &classes[..2]));
        assert_eq!(
            advice(&maps, Some(&unchanged)),
            "if they are, pass --label-map 0=yes,1=no; if the model really fails on your data, pass --label-map 0=no,1=yes"
        );
    }

    #[test]
    fn every_advice_names_the_option() {
        let maps = [map([("0", "a"), ("1", "b")]), map([("0", "b"), ("1", "a")])];
        assert!(advice(&maps, None).ends_with("pass --label-map 0=a,1=b or --label-map 0=b,1=a"));
        assert!(advice(&[], None).ends_with("--label-map LABEL=CLASS,LABEL=CLASS"));
        assert!(advice(&[], Some(&Map::new())).ends_with("a --label-map that keeps each label's class"));
    }
}
