//! The names by which a label column is found in datasets, tables of predictions and inferred tasks.
//!
//! Every reader accepts the [`LabelGroup::Explicit`] names. The others depend on the kind of table: `answer` is the label of a
//! question, but may be a feature of a classifier. Adding a name to a group changes how existing files are read.

use crate::roles::alike;
use LabelGroup::{Answer, Category, Class, Dataset, Explicit, FreeText, Output, Scores, Summary};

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
