//! The class that the label of a request means.
//!
//! A code such as 1 has a class only if a name or the model's own codes give it one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use fieldmark_node_core::served::labels::Matched;
use fieldmark_node_data::ReadOptions;
use fieldmark_pipeline::binding::{self, Classes};
use fieldmark_prediction::{LabelRules, Signature, own_codes};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::Manifest;
use fieldmark_results::Refusal;
use fieldmark_results::traffic::{Feedback, ServedModel};

use super::structured;

/// The most models whose manifest is remembered to have codes or not.
const CACHED_MAX: usize = 1_024;
/// How many distinct labels beyond the number of classes can still be another coding of them. More are another column.
const OTHER_LABELS_MAX: usize = 16;

/// The class or the structured target that a label means to a model, or why it is malformed.
pub(crate) fn label_of_item(item: &Feedback, model: &ServedModel) -> Result<Option<Matched>, String> {
    Ok(match label_or_position(item, model)? {
        Some(found) if found.by_position => has_own_codes(model).then(|| found.class.as_str().into()),
        found => found,
    })
}

/// As [`label_of_item`], but any code may get the class at its position.
pub(super) fn label_or_position(item: &Feedback, model: &ServedModel) -> Result<Option<Matched>, String> {
    let Some(label) = &item.label else {
        return Ok(None);
    };
    let column = item.column.as_deref().unwrap_or_default();
    match structured::kind(model) {
        Some(info) => Ok(Some(structured::target(info, label)?.as_str().into())),
        None => Ok(matching_class(label.trim(), &model.labels, column, item.by_name)),
    }
}

/// The class that a label in a `column` means. Unless it is matched `by_name` alone, a code may get the class at its position, with a
/// flag that says so.
pub(crate) fn matching_class(
    label: &str,
    classes: &[String],
    column: &str,
    by_name: bool,
) -> Option<Matched> {
    let rules = LabelRules::of_column(column);
    if let Some(class) = rules.class(label, classes) {
        return Some(class.as_str().into());
    }
    Some(Matched {
        class: rules.by_position(label, classes).filter(|_| !by_name)?.clone(),
        by_position: true,
        is_mark: false,
    })
}

/// Checks the labels of one log or import for a model, before they are stored.
///
/// # Errors
/// They seem to be codes whose meaning only a label map can state.
pub fn check_codes(model: &ServedModel, items: &[Feedback]) -> Result<(), Refusal> {
    if model.labels.is_empty() || structured::kind(model).is_some() {
        return Ok(());
    }
    let mut labels = BTreeMap::new();
    for (item, label) in items.iter().filter_map(|item| Some((item, item.label.as_ref()?))) {
        if labels.len() > model.labels.len() + OTHER_LABELS_MAX {
            return Ok(());
        } else if !labels.contains_key(label) {
            let found = label_of_item(item, model).ok().flatten();
            labels.insert(label.clone(), found.map(|found| found.class));
        }
    }
    binding::check_codes(&Classes::new(&model.title(), &model.labels), &labels)
}

/// Whether a model was trained with the positions of its classes as labels. Parsing its manifest for each label would be slow.
fn has_own_codes(model: &ServedModel) -> bool {
    static CACHE: Mutex<BTreeMap<RecordId, bool>> = Mutex::new(BTreeMap::new());
    let Some(text) = &model.manifest else {
        return false;
    };
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if cache.len() >= CACHED_MAX {
        cache.clear();
    }
    *cache.entry(model.id).or_insert_with(|| {
        let signature = Manifest::parse(text).map(|manifest| Signature::of(&manifest));
        signature.is_ok_and(|own| {
            own.labels == model.labels && !own_codes(&[&own], &ReadOptions::default(), None).is_empty()
        })
    })
}

#[cfg(test)]
mod tests {
    use fieldmark_results::traffic::ServedOutput;

    use super::*;

    fn model(classes: [&str; 2], output: Option<&str>) -> ServedModel {
        let manifest = output.map(|datatype| {
            format!(
                "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'm.onnx'\nlabels = {classes:?}\n\
                 [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
                 [[output]]\nname = 'y'\ndatatype = '{datatype}'\nshape = [-1]\n"
            )
        });
        ServedModel::described(
            "m",
            "",
            classes.map(str::to_owned).into(),
            ServedOutput::Text,
            manifest,
        )
    }

    fn items(labels: &str) -> Vec<Feedback> {
        let item = |label: &str| Feedback {
            label: Some(label.to_owned()),
            ..Feedback::default()
        };
        labels.split(',').map(item).collect()
    }

    #[test]
    fn a_code_has_a_class_only_if_it_is_the_models_own() {
        for (output, expected) in [(None, None), (Some("FP32"), None), (Some("INT64"), Some("dog"))] {
            let found = label_of_item(&items("1")[0], &model(["cat", "dog"], output)).unwrap();
            assert_eq!(
                found.as_ref().map(|found| found.class.as_str()),
                expected,
                "{output:?}"
            );
            assert!(found.is_none_or(|found| !found.by_position));
        }
    }

    #[test]
    fn another_coding_is_refused_with_its_map() {
        let check = |classes, labels| {
            check_codes(&model(classes, None), &items(labels)).map_err(|refusal| refusal.to_string())
        };
        assert!(
            check(["cat", "dog"], "0,1")
                .unwrap_err()
                .contains("`--label-map 0=cat,1=dog`")
        );
        assert!(
            check(["0", "1"], "1,2")
                .unwrap_err()
                .contains("`--label-map 1=0,2=1`")
        );
        for (classes, labels) in [
            (["0", "1"], "0,1,-1"),
            (["no", "yes"], "0,1,pending"),
            (["cat", "dog"], "cat,-1"),
        ] {
            assert_eq!(check(classes, labels), Ok(()), "{labels}");
        }
    }
}
