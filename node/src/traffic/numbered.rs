//! Named labels for served models whose classes are 0 and 1. As in `evaluate`, `--positive` names their class 1.

use std::collections::BTreeMap;

use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_node_data::{alike, boolean};
use fieldmark_prediction::binary_names;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::{CommandError, MetricOptions};

/// The classes of one such model, and the labels of its requests that are names.
#[derive(Debug)]
struct ClassNames {
    classes: Vec<String>,
    /// At most three, which is enough to know that there are too many.
    labels: Vec<String>,
}

impl ClassNames {
    fn add(&mut self, label: &str) {
        let is_new = !self.labels.iter().any(|known| alike(known, label));
        if is_new && self.labels.len() < 3 && !label.is_empty() && boolean(label).is_none() {
            self.labels.push(label.to_owned());
        }
    }

    /// The class of a named label, if there are exactly two names and `positive` is one of them.
    fn class(&self, label: &str, positive: &str) -> Option<&String> {
        let positive = self.labels.iter().find(|name| alike(name, positive))?;
        let names = binary_names(&self.classes, &self.labels, positive)?;
        self.classes
            .get(names.iter().position(|name| alike(name, label))?)
    }
}

/// The served models whose class 1 is named by `--positive`.
#[derive(Debug)]
pub(crate) struct NumberedModels {
    positive: String,
    models: BTreeMap<RecordId, ClassNames>,
}

impl NumberedModels {
    /// Reads the stored requests only if `positive` is a name and such a model was served.
    pub(crate) fn read(store: &dyn Read, positive: Option<&str>) -> Result<Self, StoreError> {
        let mut models = BTreeMap::new();
        if positive.is_some_and(|name| boolean(name).is_none()) {
            for model in served::traffic::models(store)? {
                if model.labels.len() == 2 && model.labels.iter().all(|class| boolean(class).is_some()) {
                    models.insert(
                        model.id,
                        ClassNames {
                            classes: model.labels,
                            labels: Vec::new(),
                        },
                    );
                }
            }
        }
        if !models.is_empty() {
            view::each(store, |kept| {
                if let Some((names, truth)) = models.get_mut(&kept.release).zip(kept.truth.as_ref()) {
                    names.add(&truth.label);
                }
                Ok(())
            })?;
        }
        Ok(Self {
            positive: positive.unwrap_or_default().to_owned(),
            models,
        })
    }

    /// A request with its label as a class of its model.
    pub(crate) fn relabel(&self, mut kept: Prediction) -> Prediction {
        if let Some((names, truth)) = self.models.get(&kept.release).zip(kept.truth.as_mut())
            && let Some(class) = names.class(&truth.label, &self.positive)
        {
            truth.label.clone_from(class);
        }
        kept
    }

    /// The options with the positive class as a model spells it. The mapping is added to `notes`.
    pub(crate) fn options(
        &self,
        release: &RecordId,
        mut options: MetricOptions,
        notes: &mut Vec<String>,
    ) -> Result<MetricOptions, CommandError> {
        let (Some(names), positive) = (self.models.get(release), &self.positive) else {
            return Ok(options);
        };
        let class = names.class(positive, positive).ok_or_else(|| {
            CommandError::usage(format!(
                "--positive {positive}: the model's classes are {}, and its stored labels are not '{positive}' and one other name; \
                 use --positive 1, and map named labels with `fieldmark feedback import FILE --id COLUMN --label COLUMN \
                 --model MODEL --label-map {positive}=1,OTHER=0`",
                names.classes.join(" and ")
            ))
        })?;
        options.positive = Some(class.clone());
        let pair = |label: &String| Some(format!("{label} → {}", names.class(label, positive)?));
        let pairs = Vec::from_iter(names.labels.iter().filter_map(pair));
        notes.push(format!(
            "labels mapped to the model's classes: {}",
            pairs.join(", ")
        ));
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_positive_one_of_exactly_two_names_is_class_1() {
        let mut names = ClassNames {
            classes: vec!["0".into(), "1".into()],
            labels: Vec::new(),
        };
        for label in ["Fraud", "1", "legit", "fraud", ""] {
            names.add(label);
        }
        let classes = ["fraud", "legit", "0"].map(|label| names.class(label, "fraud").map(String::as_str));
        assert_eq!(classes, [Some("1"), Some("0"), None]);
        assert_eq!(names.class("legit", "typo"), None);
        names.add("pending");
        assert_eq!(names.class("fraud", "fraud"), None);
    }
}
