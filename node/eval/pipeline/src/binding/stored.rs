//! The check of labels that are about to be stored with requests.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_prediction::LabelRules;
use fieldmark_results::{LogRefusal, Refusal};

use super::advice::{Advice, is_code, listed, map_option};
use super::{Classes, LabelMapping};

/// Most codes that an advised map leaves out.
const DROPPED_MAX: usize = 20;

/// Checks the distinct `labels` of a log or an import, each with its class if it has one.
///
/// # Errors
/// Some codes have no class, and no label has one, or the codes that match may belong to another coding, as 1 of 1 and 2 does.
pub fn check_codes(own: &Classes, labels: &BTreeMap<String, Option<String>>) -> Result<(), Refusal> {
    let open = Vec::from_iter(
        labels
            .iter()
            .filter(|(label, class)| class.is_none() && is_code(label))
            .map(|(label, _)| label),
    );
    let matched = labels
        .iter()
        .filter_map(|(label, class)| Some((label.clone(), vec![class.clone()?])));
    let mapping = LabelMapping {
        classes: matched.collect(),
        ..LabelMapping::default()
    };
    let has_free_class = BTreeSet::from_iter(mapping.classes.values()).len() < own.names.len();
    let is_doubtful = |(label, classes): (&String, &Vec<String>)| {
        is_code(label) && (has_free_class || !classes.iter().any(|class| is_code(class)))
    };
    if open.is_empty() || !mapping.classes.is_empty() && !mapping.classes.iter().any(is_doubtful) {
        return Ok(());
    }
    let dropped = open
        .iter()
        .take(DROPPED_MAX)
        .map(|label| ((*label).clone(), String::new()));
    Err(LogRefusal::UnmappedCodes {
        labels: listed(&open),
        owner: own.owner.clone(),
        classes: listed(&own.names),
        advice: format!(
            "nothing is matched by position. {}. If they are not classes, leave them out with `{}`",
            Advice::new(&own.names, &mapping, &open, LabelRules::default()).text,
            map_option(&dropped.collect())
        ),
    }
    .into())
}
