//! Selects the ground-truth column and the input columns, or reports that several are plausible.

use std::collections::BTreeSet;

use fieldmark_node_data::{LabelGroup, label_names};

use super::Data;
use super::names::{
    CONTEXTS, COUNTS, EXPLANATIONS, INPUTS, METADATA, PAIRS, QUESTIONS, TEXTS_BY_KIND, alike, is_one_of,
};
use crate::{
    Record, TaskError,
    task::made::{Asked, labels_in},
};

/// Names of ground-truth columns, most explicit first.
const TARGETS: [LabelGroup; 5] = [
    LabelGroup::Class,
    LabelGroup::Answer,
    LabelGroup::Category,
    LabelGroup::Output,
    LabelGroup::Summary,
];

impl<'a> Data<'a> {
    /// The ground-truth column.
    pub(super) fn target(&self, choices: &[String], notes: &mut Vec<String>) -> Result<&'a str, TaskError> {
        if let Some(column) = &self.stated.label {
            return Ok(column);
        }
        let free: Vec<&str> = self
            .unstated_columns()
            .filter(|column| !choices.contains(column))
            .map(String::as_str)
            .collect();
        let mut explicit = label_columns(&free, &[LabelGroup::Explicit]);
        explicit.retain(|column| !is_target_name(column) && self.distinct(column) > 0);
        // Names such as `y_true` come last, so that files keep the label that earlier releases found.
        let target = match (self.usual_target(&free, choices, notes), explicit.as_slice()) {
            (Err(error), _) if free.iter().any(|column| is_explicit(column)) => return Err(error),
            (Err(_), [only]) => *only,
            (Err(_), [_, _, ..]) => return Err(self.ambiguous_target(&explicit)),
            (found, _) => found?,
        };
        explicit.retain(|column| *column != target);
        notes.extend(outranked_note(target, &explicit));
        Ok(target)
    }

    /// The ground-truth column by the names in [`TARGETS`], or else by its values.
    fn usual_target(
        &self,
        free: &[&'a str],
        choices: &[String],
        notes: &mut Vec<String>,
    ) -> Result<&'a str, TaskError> {
        let mut candidates = self.target_candidates(free, choices);
        let Some(&first) = candidates.first() else {
            return Err(self.unclear("cannot detect the label column; select it with --label".to_owned()));
        };
        let question = self.question_column(free, &candidates);
        if let Some(question) = question.filter(|_| choices.is_empty() && !is_explicit(first)) {
            // Beside questions, a column of any name may hold the answers.
            let is_answer = |column: &&str| {
                let is_other = *column != question && !is_target_name(column) && !candidates.contains(column);
                is_other && !self.pair(question, free).shows(column) && self.is_free_text(column)
            };
            let answers: Vec<&str> = free
                .iter()
                .copied()
                .filter(is_answer)
                .filter(|_| !LabelGroup::Output.has(first))
                .collect();
            candidates.extend(answers);
        }
        let is_outranked =
            |other: &&str| match (LabelGroup::Category.has(other), LabelGroup::Output.has(other)) {
                (true, _) => {
                    LabelGroup::Class.has(first) || (LabelGroup::Answer.has(first) && question.is_some())
                }
                (_, true) => LabelGroup::Answer.has(first),
                _ => false,
            };
        let (outranked, plausible): (Vec<&str>, Vec<&str>) = candidates.into_iter().partition(is_outranked);
        if plausible.len() > 1 {
            return Err(self.ambiguous_target(&plausible));
        }
        notes.extend(outranked_note(first, &outranked));
        Ok(first)
    }

    /// The columns that may be the ground truth, without those that repeat an earlier one.
    fn target_candidates(&self, free: &[&'a str], choices: &[String]) -> Vec<&'a str> {
        let mut found: Vec<&str> = label_columns(free, &TARGETS);
        let longest = self.longest(free).filter(|_| self.stated.text.is_none());
        if found.is_empty() {
            // Whatever their names, columns with a few short texts that recur.
            found.extend(free.iter().filter(|column| {
                let (labels, _) = labels_in(self.records, column);
                let is_label = labels.len() > 1 && self.are_labels(column, &labels);
                (is_label && Some(**column) != longest)
                    || (!choices.is_empty() && self.refers_to(column, choices))
            }));
        }
        prefer(&mut found, |column| self.distinct(column) > 0);
        prefer(&mut found, |column| {
            is_explicit(column) || self.distinct(column) > 1
        });
        // Where no other column is named as the input, the longest text is the input, even if it is called `summary`.
        let has_input = free.iter().any(|column| is_one_of(&INPUTS, column));
        prefer(&mut found, |column| {
            has_input || is_explicit(column) || Some(column) != longest
        });
        if !choices.is_empty() {
            prefer(&mut found, |column| self.refers_to(column, choices));
        }
        let mut distinct: Vec<&str> = Vec::new();
        for column in found {
            let repeats = |earlier: &&str| {
                self.records
                    .iter()
                    .all(|record| record.cell(earlier) == record.cell(column))
                    || self.is_renaming(earlier, column)
                    || (!choices.is_empty() && self.select_same_choices(earlier, column, choices))
            };
            if !distinct.iter().any(repeats) {
                distinct.push(column);
            }
        }
        distinct
    }

    /// The input column if it holds questions, by its name or its question marks.
    fn question_column(&self, free: &[&'a str], targets: &[&str]) -> Option<&'a str> {
        let is_question = |column: &&str| {
            let texts = || self.records.iter().filter_map(|record| record.cell(column));
            let questions = texts().filter(|text| text.ends_with(['?', '？', '؟'])).count();
            is_one_of(&QUESTIONS, column) || questions * 10 > texts().count() * 9
        };
        match self.stated.text.as_deref() {
            Some(column) => Some(column).filter(is_question),
            None => free
                .iter()
                .copied()
                .filter(|column| !targets.contains(column))
                .find(is_question),
        }
    }

    /// The columns that the prompt shows.
    pub(super) fn inputs(
        &self,
        answer: &str,
        choices: &[String],
        notes: &mut Vec<String>,
    ) -> Result<Asked<'a>, TaskError> {
        let is_free = |column: &&String| *column != answer && !choices.contains(column);
        let free: Vec<&str> = self
            .unstated_columns()
            .filter(is_free)
            .map(String::as_str)
            .collect();
        if let Some(text) = &self.stated.text {
            return Ok(self.pair(text, &free));
        }
        let longest = self.longest(&free);
        let is_other_role = |column: &str| {
            let is_document = LabelGroup::Summary.has(column) && Some(column) == longest;
            (is_target_name(column) && !is_document) || is_one_of(&EXPLANATIONS, column)
        };
        let prose: Vec<&str> = free
            .iter()
            .copied()
            .filter(|column| self.is_prose(column) && !is_other_role(column))
            .collect();
        let text = named(&INPUTS, &free)
            .chain(named(&TEXTS_BY_KIND, &prose))
            .find(|column| self.distinct(column) > 0)
            .or_else(|| self.longest(&prose))
            .or_else(|| named(&TEXTS_BY_KIND, &free).next())
            // Where the column that is named as the input is empty, dates and amounts do not stand in for it.
            .or(longest.filter(|_| named(&INPUTS, &free).next().is_none()))
            .ok_or_else(|| {
                self.unclear("cannot detect the input column; select it with --text".to_owned())
            })?;
        let asked = self.pair(text, &free);
        // A column that contains the input is a formatted copy, and one that it contains adds nothing.
        let is_unused = |column: &&str| {
            !asked.shows(column) && !self.contains(column, text) && !self.contains(text, column)
        };
        let unused: Vec<&str> = prose.into_iter().filter(is_unused).collect();
        let mut rivals = vec![text];
        rivals.extend(unused.iter().filter(|other| self.is_rival(asked, text, other)));
        if LabelGroup::Class.has(answer) && is_one_of(&QUESTIONS, text) && asked.other.is_none() {
            // The label may be a rating of the response.
            rivals.extend(
                label_columns(&free, &[LabelGroup::Answer, LabelGroup::Output])
                    .into_iter()
                    .filter(|column| self.is_prose(column)),
            );
        }
        if rivals.len() > 1 {
            return Err(self.ambiguous_input(&rivals));
        }
        if !unused.is_empty() && asked.other.is_none() {
            notes.push(format!(
                "the prompt does not include {}; use --text-pair to add a column",
                listed(&unused)
            ));
        }
        Ok(asked)
    }

    /// Whether another column of prose is as plausible an input as `text`.
    fn is_rival(&self, asked: Asked<'_>, text: &str, other: &str) -> bool {
        let is_longer = self.length(other) > self.length(text);
        match (input_rank(text), input_rank(other)) {
            (0, 0) | (1, 1) => true,
            (0, 1) if !self.is_prose(text) => true,
            // The longer text beside a question may be its context.
            (0, _) => is_longer && is_one_of(&QUESTIONS, text) && asked.other.is_none(),
            (1, _) => is_longer,
            _ => self.length(other) * 2 > self.length(text),
        }
    }

    /// A text with the one that belongs to it, in the order in which they are read.
    fn pair(&self, text: &'a str, free: &[&'a str]) -> Asked<'a> {
        let column = |name: &str| {
            free.iter()
                .copied()
                .find(|column| *column != text && alike(column, name))
        };
        let asked = |text, other, is_optional| Asked {
            text,
            other,
            is_optional,
        };
        if let Some(other) = self.stated.text_pair.as_deref() {
            let is_context = CONTEXTS.iter().any(|(_, context)| alike(context, other));
            return asked(text, Some(other), is_context);
        }
        let mut contexts = CONTEXTS.iter().filter(|(question, _)| alike(question, text));
        if let Some(context) = contexts.find_map(|(_, context)| column(context)) {
            return asked(text, Some(context), true);
        }
        let counted = COUNTS.iter().filter_map(|(one, two)| {
            let (stem, is_first) = match (text.strip_suffix(one), text.strip_suffix(two)) {
                (Some(stem), _) => (stem, true),
                (None, stem) => (stem?, false),
            };
            Some((
                column(&format!("{stem}{}", if is_first { two } else { one }))?,
                is_first,
            ))
        });
        let paired = PAIRS.iter().filter_map(|(one, two)| {
            let is_first = alike(one, text);
            let other = (is_first || alike(two, text)).then(|| column(if is_first { two } else { one }))?;
            Some((other?, is_first))
        });
        match counted.chain(paired).next() {
            Some((second, true)) => asked(text, Some(second), false),
            Some((first, false)) => asked(first, Some(text), false),
            None => asked(text, None, false),
        }
    }

    /// The columns whose names say that they are the ground truth.
    pub(super) fn explicit_targets(&self) -> impl Iterator<Item = &'a str> {
        self.unstated_columns()
            .map(String::as_str)
            .filter(|column| is_explicit(column) && self.distinct(column) > 0)
    }

    pub(super) fn unstated_columns(&self) -> impl Iterator<Item = &'a String> {
        self.columns
            .iter()
            .filter(|column| self.stated_columns().all(|stated| stated != *column))
    }

    pub(super) fn ambiguous_target(&self, columns: &[&str]) -> TaskError {
        self.unclear(format!(
            "the ground truth could be {}; select it with --label",
            listed(columns)
        ))
    }

    pub(super) fn ambiguous_input(&self, columns: &[&str]) -> TaskError {
        self.unclear(format!(
            "the input could be {}; select it with --text, and add --text-pair to include a second column",
            listed(columns)
        ))
    }

    /// Whether the second column has one name for each value of the first, as `label_text` has for `label`.
    pub(super) fn is_renaming(&self, column: &str, other: &str) -> bool {
        let pair = |record: &'a Record| Some((record.cell(column)?, record.cell(other)));
        let pairs: BTreeSet<_> = self.records.iter().filter_map(pair).collect();
        let names: Option<BTreeSet<_>> = pairs.iter().map(|(_, name)| name.as_ref()).collect();
        // In a few records any two columns may correspond by chance, but hardly one that is named after the other.
        let is_likely = other.starts_with(column) || pairs.len() * 3 <= self.records.len();
        is_likely
            && pairs.len() == self.distinct(column)
            && names.is_some_and(|names| names.len() == pairs.len())
    }

    /// Whether a column holds varied content, and not categories, identifiers or other metadata.
    fn is_free_text(&self, column: &str) -> bool {
        let last_word = column.rsplit([' ', '_', '-', '.']).next().unwrap_or(column);
        let is_metadata = is_one_of(&METADATA, last_word) || column.ends_with("Id") || column.ends_with("ID");
        let is_counter = || {
            let numbers = self
                .records
                .iter()
                .map(|record| record.cell(column)?.parse::<u64>().ok());
            numbers
                .collect::<Option<Vec<_>>>()
                .is_some_and(|numbers| numbers.is_sorted())
        };
        !is_metadata && self.distinct(column) * 3 > self.records.len() && !is_counter()
    }

    /// Whether a column holds varied texts of three words or more on average.
    fn is_prose(&self, column: &str) -> bool {
        let words = |text: &str| {
            let spaced = text
                .split_whitespace()
                .filter(|word| word.contains(char::is_alphabetic))
                .count();
            spaced.max(
                text.chars()
                    .filter(|character| crate::labels::is_word_by_itself(*character))
                    .count()
                    / 2,
            )
        };
        let texts = || self.cells(column).filter_map(|(_, value)| value.as_str());
        texts().map(words).sum::<usize>() >= 3 * texts().count().max(1) && self.is_free_text(column)
    }

    /// Whether every text of a column contains that of another.
    fn contains(&self, column: &str, part: &str) -> bool {
        self.records
            .iter()
            .all(|record| match (record.cell(column), record.cell(part)) {
                (Some(text), Some(part)) => text.contains(part.as_ref()),
                _ => true,
            })
    }

    fn distinct(&self, column: &str) -> usize {
        self.records
            .iter()
            .filter_map(|record| record.cell(column))
            .collect::<BTreeSet<_>>()
            .len()
    }

    fn length(&self, column: &str) -> usize {
        self.cells(column)
            .filter_map(|(_, value)| value.as_str())
            .map(str::len)
            .sum()
    }

    fn longest(&self, columns: &[&'a str]) -> Option<&'a str> {
        columns
            .iter()
            .copied()
            .max_by_key(|column| self.length(column))
            .filter(|column| self.length(column) > 0)
    }
}

/// The columns with one of these names, in the order of the names.
fn named<'a>(names: &[&str], columns: &[&'a str]) -> impl Iterator<Item = &'a str> {
    names
        .iter()
        .flat_map(move |name| columns.iter().copied().filter(move |column| alike(column, name)))
}

/// The columns with a label name of these groups, most likely first.
fn label_columns<'a>(columns: &[&'a str], groups: &[LabelGroup]) -> Vec<&'a str> {
    named(&label_names(columns, groups), columns).collect()
}

/// Keeps only the preferred columns, if there are any.
fn prefer(columns: &mut Vec<&str>, is_preferred: impl Fn(&str) -> bool) {
    if columns.iter().any(|column| is_preferred(column)) {
        columns.retain(|column| is_preferred(column));
    }
}

fn is_explicit(column: &str) -> bool {
    LabelGroup::Class.has(column) || LabelGroup::Answer.has(column)
}

fn is_target_name(column: &str) -> bool {
    TARGETS.iter().any(|group| group.has(column))
}

/// 0 if the name says that a column is the input, 1 if it names a kind of text, and otherwise 2.
fn input_rank(column: &str) -> u8 {
    if is_one_of(&INPUTS, column) {
        0
    } else if is_one_of(&TEXTS_BY_KIND, column) {
        1
    } else {
        2
    }
}

fn outranked_note(target: &str, others: &[&str]) -> Option<String> {
    (!others.is_empty()).then(|| {
        format!(
            "the ground truth is '{target}', not {}; use --label to change that",
            listed(others)
        )
    })
}

/// `'a' or 'b'`.
fn listed(columns: &[&str]) -> String {
    format!("'{}'", columns.join("' or '"))
}
