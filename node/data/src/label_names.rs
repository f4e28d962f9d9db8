//! The names by which a label column is found in datasets, tables of predictions and inferred tasks.
//!
//! Every reader accepts the [`LabelGroup::Explicit`] names. The others depend on the kind of table: `answer` is the label of a
//! question, but may be a feature of a classifier. Adding a name to a group changes how existing files are read.

use LabelGroup::{Answer, Category, Class, Dataset, Explicit, FreeText, Output, Scores, Summary};
use fieldmark_results::names::{alike, plain};

/// What a name means, or in which tables it is the label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelGroup {
    /// Can only mean the ground truth.
    Explicit,
    /// The label of any dataset.
    Dataset,
    /// The label of a dataset with free-text labels.
    FreeText,
    /// The label in a table of predictions or scores.
    Scores,
    /// In an inferred task: class labels.
    Class,
    /// In an inferred task: expected answers.
    Answer,
    /// In an inferred task: classes that may only describe the record.
    Category,
    /// In an inferred task: texts that may instead be a model's output or a worked solution.
    Output,
    /// In an inferred task: reference summaries.
    Summary,
}

/// The names of [`LabelGroup::Dataset`].
pub(crate) const LABEL: [&str; 4] = ["label", "target", "class", "y"];

/// In order of priority. A name is repeated where its priority differs between groups.
const NAMES: &[(&[&str], &[LabelGroup])] = &[
    (&LABEL, &[Dataset, Scores]),
    (&["label", "labels"], &[Class, Scores]),
    (&["gold_label", "true_label"], &[Class, Explicit]),
    (&["label_text", "label_name"], &[Class]),
    (&["answer"], &[Answer, FreeText, Scores]),
    (&["answers"], &[Answer, FreeText]),
    (&["answer_key", "answer_index", "answer_idx"], &[Answer]),
    (&["correct_answer"], &[Answer, Explicit]),
    (&["correct", "correct_option", "cop"], &[Answer]),
    (&["target", "gold"], &[Answer, Scores]),
    (&["gold_answer"], &[Answer, Explicit]),
    (&["final_answer", "ground_truth"], &[Answer]),
    (&["expected"], &[Answer, FreeText, Scores]),
    (&["expected_answer"], &[Answer, Explicit]),
    (&["expected_output"], &[Answer, FreeText, Explicit]),
    (&["reference"], &[Answer, FreeText, Scores]),
    (&["reference_answer"], &[Answer, Explicit]),
    (&["ideal"], &[Answer]),
    (&["ground_truth"], &[FreeText, Explicit]),
    (&["y_true", "true_class", "true_answer"], &[Explicit]),
    (&["actual_label", "correct_label", "expected_label"], &[Explicit]),
    (&["ground_truth_label", "ground_truth_answer"], &[Explicit]),
    (&["truth", "actual"], &[Scores]),
    (&["category", "class", "intent", "sentiment"], &[Category]),
    (&["topic", "type", "tag", "emotion"], &[Category]),
    (&["rating", "stars", "department"], &[Category]),
    (&["output"], &[Output, FreeText]),
    (&["response", "completion", "json"], &[Output]),
    (&["solution"], &[Output, Scores]),
    (&["summary"], &[Summary, FreeText]),
    (&["highlights", "abstract", "tldr"], &[Summary]),
];

impl LabelGroup {
    /// Whether a column has one of the group's names. Case, spaces, `-` and `_` do not matter.
    #[must_use]
    pub fn has(self, column: &str) -> bool {
        self.names().any(|name| alike(column, name))
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        let rows = NAMES.iter().filter(move |(_, groups)| groups.contains(&self));
        rows.flat_map(|(names, _)| names.iter().copied())
    }
}

/// The label names that occur among `columns`, most likely first: in the order of `groups`, then by priority.
#[must_use]
pub fn label_names<S: AsRef<str>>(columns: &[S], groups: &[LabelGroup]) -> Vec<&'static str> {
    let mut found = Vec::new();
    for name in groups.iter().flat_map(|group| group.names()) {
        if !found.contains(&name) && columns.iter().any(|column| alike(column.as_ref(), name)) {
            found.push(name);
        }
    }
    found
}

/// The usual names of the class that a detector is not looking for, separated by spaces.
const NEGATIVES: &str = "legit legitimate genuine normal benign negative ok good clean healthy ham no";

/// Whether a class is usually the negative one.
#[must_use]
pub fn is_negative(class: &str) -> bool {
    NEGATIVES.split(' ').any(|word| alike(word, class)) || crate::boolean(class) == Some(false)
}

/// Whether a name says that something is not of this class.
#[must_use]
pub fn is_opposite(name: &str, class: &str) -> bool {
    let is_negated = |prefix: &str| alike(name, &format!("{prefix}{class}"));
    is_negative(name) && !is_negative(class) || ["not", "non", "no"].into_iter().any(is_negated)
}

/// Spellings of "weight", and what precedes or follows them in the name of a column of sample weights.
const WEIGHT: [&str; 6] = ["weights", "weight", "wght", "wgt", "wts", "wt"];
const WEIGHT_QUALIFIERS: [&str; 31] = [
    "sample",
    "samples",
    "sampling",
    "samp",
    "class",
    "instance",
    "example",
    "row",
    "record",
    "case",
    "obs",
    "observation",
    "importance",
    "survey",
    "design",
    "final",
    "fnl",
    "analysis",
    "population",
    "pop",
    "probability",
    "propensity",
    "frequency",
    "freq",
    "household",
    "hh",
    "ipw",
    "downsample",
    "downsampling",
    "eval",
    "p",
];
/// Inverse probability weights, and the weights of the ACS, IPUMS, NHANES, BRFSS and ESS surveys.
const OTHER_WEIGHTS: [&str; 12] = [
    "ipw",
    "iptw",
    "inverseprobabilityweight",
    "pwgtp",
    "wgtp",
    "perwt",
    "wtfinl",
    "wtint2yr",
    "wtmec2yr",
    "llcpwt",
    "anweight",
    "pspwght",
];

/// Whether a column may hold sample weights, by its name. `weight` and `wt` do, although they may also be the weight of a
/// parcel, so callers leave out the inputs of models. `body_weight` and `weight_kg` do not.
#[must_use]
pub fn looks_like_weights(name: &str) -> bool {
    let name = plain_weight_name(name);
    let is_qualifier = |rest: &str| rest.is_empty() || WEIGHT_QUALIFIERS.contains(&rest);
    let has = |word: &&str| {
        name.strip_suffix(word).is_some_and(is_qualifier) || name.strip_prefix(word).is_some_and(is_qualifier)
    };
    WEIGHT.iter().any(has) || OTHER_WEIGHTS.contains(&name.as_str())
}

/// R writes `sample.weight`.
fn plain_weight_name(name: &str) -> String {
    plain(name.strip_prefix("attr.").unwrap_or(name))
        .filter(|c| *c != '.')
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_weights_are_told_from_physical_weights() {
        for name in [
            "sample_weight",
            "Weights",
            "wt",
            "class-weight",
            "instanceWeight",
            "attr.sampling_weight",
            "fnlwgt",
            "PWGTP",
        ] {
            assert!(looks_like_weights(name), "{name}");
        }
        for name in [
            "body_weight",
            "weight_kg",
            "parcel_weight",
            "birthwt",
            "height",
            "p",
            "",
        ] {
            assert!(!looks_like_weights(name), "{name}");
        }
    }
}
