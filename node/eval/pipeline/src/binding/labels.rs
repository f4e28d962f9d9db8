//! The labels of one file under each model's classes, and the checks of that mapping.

use std::collections::BTreeSet;

use fieldmark_node_data::{ColumnHeader, LabelGroup, ReadOptions, alike, boolean};
use fieldmark_prediction::{CLASS_SEPARATOR, LabelRules, binary_names, similar_classes};
use fieldmark_results::{BindingWarning, DataRefusal, Refusal};

use super::advice::{Advice, describe_map, is_code, listed, map_option, pairs};
use super::{Binding, Classes, Facts, LabelMapping, Purpose, Records};

/// Most labels that an advised map drops.
const DROPPED_MAX: usize = 20;

pub(super) struct Labels<'a> {
    facts: &'a Facts<'a>,
    reading: &'a ReadOptions,
    rules: LabelRules<'a>,
    /// The labels that no map drops, the most frequent first.
    kept: Vec<&'a String>,
    /// In the order of [`Facts::classes`].
    mappings: Vec<LabelMapping>,
}

impl<'a> Labels<'a> {
    /// `reading` has the complete label map.
    pub(super) fn new(facts: &'a Facts<'a>, reading: &'a ReadOptions) -> Self {
        let mut rules = LabelRules::of(reading);
        rules.column = facts.label_column;
        let mut kept = Vec::from_iter(
            facts
                .labels
                .keys()
                .filter(|label| rules.stated(label) != Some("")),
        );
        kept.sort_by_key(|label| std::cmp::Reverse(facts.labels.get(*label)));
        let mut labels = Self {
            facts,
            reading,
            rules,
            kept,
            mappings: Vec::new(),
        };
        labels.mappings = facts.classes.iter().map(|own| labels.mapping(own)).collect();
        labels
    }

    /// The mapping, without the results of any check.
    pub(super) fn binding(&self) -> Binding {
        let entries = self.reading.label_map.entries();
        let mut notes = self.reading.mapping.describe();
        // A model's own codes say nothing about a file that has names.
        let is_used = entries.keys().any(|label| !is_code(label))
            || self
                .facts
                .labels
                .keys()
                .any(|label| self.rules.stated(label).is_some());
        notes.extend(describe_map(entries).filter(|_| is_used));
        for mapping in &self.mappings {
            let is_respelled =
                |label: &str, class: &str| label != class && self.rules.stated(label) != Some(class);
            let respelled = pairs(mapping, is_respelled);
            notes.extend(
                (!respelled.is_empty())
                    .then(|| format!("labels mapped to the classes of {}: {respelled}", mapping.owner)),
            );
        }
        let is_guessed = self.mappings.iter().any(|mapping| !mapping.guessed.is_empty());
        let first = self
            .named()
            .next()
            .filter(|_| is_guessed || !self.unmatched().is_empty());
        Binding {
            label_map: entries.clone(),
            labels: self.mappings.clone(),
            left_out: self.left_out().into_iter().cloned().collect(),
            suggestions: first
                .map(|(own, mapping)| self.advice(own, mapping).maps)
                .unwrap_or_default(),
            notes,
            ..Binding::default()
        }
    }

    /// Only local scores are refused, because no label may decide a join.
    pub(super) fn check_any_match(&self, binding: &mut Binding) {
        for (own, mapping) in self.named().filter(|(_, mapping)| self.matches_none(mapping)) {
            let (labels, owner, classes) = (
                listed(self.facts.labels.keys()),
                own.owner.clone(),
                listed(&own.names),
            );
            let advice = self.advice(own, mapping).text + self.numbered_hint(own) + &self.column_hint();
            match matches!(self.facts.purpose, Purpose::Local { .. }) {
                true => {
                    let cause = format!("no label ({labels}) is a class of {owner} ({classes})");
                    binding.refuse(DataRefusal::NoLabelIsAClass {
                        cause,
                        advice: as_clause(&advice),
                    });
                }
                false => binding.warn(BindingWarning::NoMatchingLabel {
                    labels,
                    owner,
                    classes,
                    advice,
                }),
            }
        }
    }

    pub(super) fn check_guesses(&self, binding: &mut Binding) {
        for (own, mapping) in self.named().filter(|(_, mapping)| !mapping.guessed.is_empty()) {
            let advice = self.advice(own, mapping).text;
            binding.warn(BindingWarning::LabelsByPosition {
                pairs: pairs(mapping, |label, _| mapping.guessed.contains(label)),
                owner: own.owner.clone(),
                advice,
            });
        }
    }

    /// A label that matches by itself may still belong to another coding: 1 of 1 and 2, or of 0, 1 and 2 for two classes.
    pub(super) fn check_coding(&self, binding: &mut Binding) {
        let unmatched = self.unmatched();
        if unmatched.is_empty() {
            return;
        }
        // A log does not list the labels that were stored as they are, so any class may be in use.
        let is_log = matches!(self.facts.purpose, Purpose::Log(_));
        for (own, mapping) in self.named().filter(|(_, mapping)| !mapping.classes.is_empty()) {
            let used = BTreeSet::from_iter(mapping.classes.values().flatten());
            let has_free_class = !is_log && used.len() < own.names.len();
            let is_doubtful_code = |(label, classes): (&String, &Vec<String>)| {
                let is_implied =
                    self.rules.stated(label).is_none() && !classes.iter().any(|class| is_code(class));
                is_code(label) && (has_free_class || is_implied)
            };
            let has_other_codes =
                unmatched.iter().any(|label| is_code(label)) && mapping.classes.iter().any(is_doubtful_code);
            if has_other_codes || has_free_class && own.names.len() == 2 {
                let (matched, owner) = (pairs(mapping, |_, _| true), own.owner.clone());
                let dropped = unmatched.iter().map(|label| ((*label).clone(), String::new()));
                let stated = self.facts.reading.label_map.entries().clone().into_iter();
                let dropping = map_option(&stated.chain(dropped.take(DROPPED_MAX)).collect());
                let unmatched = listed(unmatched.iter().copied());
                if matches!(self.facts.purpose, Purpose::Local { .. }) {
                    let advice = as_clause(&self.advice(own, mapping).text);
                    let advice = format!(
                        "{advice}; to leave them out, add `{dropping}`{}",
                        self.column_hint()
                    );
                    binding.refuse(DataRefusal::OtherCoding {
                        owner,
                        matched,
                        unmatched,
                        advice,
                    });
                } else {
                    binding.warn(BindingWarning::DoubtfulLabelMatch {
                        matched,
                        unmatched,
                        owner,
                    });
                }
                return;
            }
        }
    }

    pub(super) fn check_left_out(&self, binding: &mut Binding) {
        let left_out = self.left_out();
        let Some((own, mapping)) = self.named().next() else {
            return;
        };
        if left_out.is_empty() || self.mappings.iter().all(|mapping| self.matches_none(mapping)) {
            return;
        }
        let is_alone = self.mappings.len() == 1;
        let effect = match self.facts.purpose {
            Purpose::Task {
                extra,
                is_campaign: false,
                ..
            } if !extra.counts_omissions() && extra.contract.is_none() => {
                "this task counts them as incorrect".to_owned()
            }
            Purpose::Task {
                is_campaign: true, ..
            } => "they add nothing to the campaign".to_owned(),
            _ if is_alone => format!("the score is that of its {} classes", own.names.len()),
            _ => "all models are scored on the other records".to_owned(),
        };
        binding.warn(BindingWarning::LabelsWithoutClass {
            share: self.share(&left_out),
            labels: listed(left_out.iter().copied()),
            owner: if is_alone {
                own.owner.clone()
            } else {
                "any model".to_owned()
            },
            effect,
            advice: match self.unmatched().is_empty() {
                true => String::new(),
                false => self.advice(own, mapping).text,
            },
        });
    }

    pub(super) fn check_each_model(&self, binding: &mut Binding) {
        for mapping in self.mappings.iter().filter(|mapping| !self.matches_none(mapping)) {
            let is_lacking =
                |label: &&String| !mapping.classes.contains_key(*label) && self.is_matched(label);
            let lacking = Vec::from_iter(self.kept.iter().copied().filter(is_lacking));
            if !lacking.is_empty() {
                binding.warn(BindingWarning::MissingClass {
                    model: mapping.owner.clone(),
                    share: self.share(&lacking),
                    labels: listed(lacking),
                });
            }
        }
    }

    /// A single unknown class leaves its label unmatched, which is reported. Among several, it would go unnoticed.
    pub(super) fn check_map(&self, binding: &mut Binding) {
        let Some((first, _)) = self.named().next() else {
            return;
        };
        let is_class = |name: &str| {
            self.named()
                .any(|(own, _)| LabelRules::default().class(name, &own.names).is_some())
        };
        let unknown = |lists: Vec<&'a str>| {
            let lists = lists
                .into_iter()
                .filter(|names| names.contains(CLASS_SEPARATOR) && !is_class(names));
            let names = lists
                .flat_map(|names| names.split(CLASS_SEPARATOR))
                .map(str::trim);
            let unknown = BTreeSet::from_iter(names.filter(|name| !is_class(name)));
            let name = unknown.first()?;
            let similar = match similar_classes(name, &first.names) {
                similar if similar.is_empty() => String::new(),
                similar => format!("; classes like '{name}': {}", listed(similar)),
            };
            Some((listed(&unknown), similar))
        };
        let refusal = |(names, similar)| DataRefusal::UnknownClassInMap { names, similar };
        let stated = self.reading.label_map.entries().values().map(String::as_str);
        binding.map_refusal = unknown(stated.collect()).map(refusal).map(Refusal::from);
        match (
            unknown(
                self.kept
                    .iter()
                    .filter_map(|label| self.rules.stated(label))
                    .collect(),
            ),
            self.facts.purpose,
        ) {
            (Some(found), Purpose::Local { .. }) => binding.refuse(refusal(found)),
            (Some((names, advice)), _) => binding.warn(BindingWarning::UnknownMappedClass { names, advice }),
            (None, _) => {}
        }
    }

    fn mapping(&self, own: &Classes) -> LabelMapping {
        let of = |label: &String| match (&own.sets, self.facts.purpose) {
            (Some(sets), _) => {
                let stated = self.rules.stated(label).unwrap_or(label);
                Vec::from_iter(sets.canonical(stated).is_ok().then(|| stated.to_owned()))
            }
            _ if own.names.is_empty() => vec![label.clone()],
            (_, Purpose::Log(stored)) => Vec::from_iter(stored.get(label).cloned()),
            _ => Vec::from_iter(self.rules.classes(label, &own.names).into_iter().cloned()),
        };
        let entries = self.kept.iter().map(|label| ((*label).clone(), of(label)));
        let mut mapping = LabelMapping {
            owner: own.owner.clone(),
            classes: entries.filter(|(_, classes)| !classes.is_empty()).collect(),
            guessed: BTreeSet::new(),
        };
        if own.names.is_empty() || own.sets.is_some() {
            return mapping;
        }
        if let Purpose::Local {
            positive: Some(positive),
            ..
        } = self.facts.purpose
            && let Some(names) = self.names_around(positive, &own.names)
        {
            mapping.classes = names
                .into_iter()
                .zip(own.names.iter().map(|class| vec![class.clone()]))
                .collect();
            return mapping;
        }
        let is_guess = |(label, classes): &(&String, &Vec<String>)| {
            self.rules.class(label, &own.names) != classes.first()
        };
        mapping.guessed = mapping
            .classes
            .iter()
            .filter(is_guess)
            .map(|(label, _)| label.clone())
            .collect();
        mapping
    }

    /// The labels that stand for the classes 0 and 1, of which `positive` is 1.
    fn names_around(&self, positive: &str, classes: &[String]) -> Option<Vec<String>> {
        let mut labels = Vec::from_iter(self.kept.iter().copied().cloned());
        // A rare class may be absent.
        if matches!(labels.as_slice(), [only] if !alike(only, positive)) {
            labels.push(positive.to_owned());
        }
        binary_names(classes, &labels, positive)
    }

    fn numbered_hint(&self, own: &Classes) -> &'static str {
        let model = self.facts.models.iter().find(|model| model.title == own.owner);
        let is_binary = own.names.len() == 2 && own.names.iter().all(|class| boolean(class).is_some());
        if model.is_some_and(|model| model.labels.is_empty()) {
            ". The model declares no labels, so its classes are assumed to be 0, 1, …; its author can name them with --labels"
        } else if is_binary && self.kept.len() <= 2 && matches!(self.facts.purpose, Purpose::Local { .. }) {
            ", or select the label that the model predicts as 1 with --positive"
        } else {
            ""
        }
    }

    /// For a label column that was found by a name which other columns have too, such as `class`.
    fn column_hint(&self) -> String {
        let [column, _] = self.facts.label_column;
        let is_guessed =
            self.reading.label.is_none() && LabelGroup::Dataset.has(column) && !alike(column, "label");
        let (Records::Readable(file), Purpose::Local { .. }) = (self.facts.records, self.facts.purpose)
        else {
            return String::new();
        };
        let inputs = Vec::from_iter(self.facts.models.iter().flat_map(|model| model.columns()));
        let header = is_guessed.then(|| ColumnHeader::read(file.path(), self.reading, &inputs));
        let mut others = header
            .map(|header| header.others(self.reading))
            .unwrap_or_default();
        others.retain(|other| other != column && !inputs.is_empty());
        match others.is_empty() {
            true => String::new(),
            false => format!(
                ". If '{column}' is not the label, select one of {} with --label",
                listed(others)
            ),
        }
    }

    fn advice(&self, own: &Classes, mapping: &LabelMapping) -> Advice {
        let is_open = |label: &&String| match mapping.classes.is_empty() {
            true => true,
            false => mapping.guessed.contains(*label) || !self.is_matched(label),
        };
        let open = Vec::from_iter(self.kept.iter().copied().filter(is_open));
        Advice::new(&own.names, mapping, &open, self.rules)
    }

    /// The models that declare classes, with their mappings.
    fn named(&self) -> impl Iterator<Item = (&Classes, &LabelMapping)> {
        let all = self.facts.classes.iter().zip(&self.mappings);
        all.filter(|(own, _)| !own.names.is_empty())
    }

    fn matches_none(&self, mapping: &LabelMapping) -> bool {
        let has_others = matches!(self.facts.purpose, Purpose::Log(_))
            && self.facts.labels.values().sum::<u64>() < self.facts.count;
        mapping.classes.is_empty() && !self.facts.labels.is_empty() && !has_others
    }

    fn is_matched(&self, label: &str) -> bool {
        self.mappings.is_empty()
            || self
                .mappings
                .iter()
                .any(|mapping| mapping.classes.contains_key(label))
    }

    /// The labels that no model has a class for, although no map drops them.
    fn unmatched(&self) -> Vec<&'a String> {
        self.kept
            .iter()
            .copied()
            .filter(|label| !self.is_matched(label))
            .collect()
    }

    fn left_out(&self) -> Vec<&'a String> {
        let dropped = self
            .facts
            .labels
            .keys()
            .filter(|label| self.rules.stated(label) == Some(""));
        self.unmatched().into_iter().chain(dropped).collect()
    }

    fn share(&self, labels: &[&String]) -> String {
        let count: u64 = labels
            .iter()
            .filter_map(|label| self.facts.labels.get(*label))
            .sum();
        let all = self.facts.count.max(count);
        let percent = 100.0 * count as f64 / all.max(1) as f64;
        match count {
            0 => "some records".to_owned(),
            _ if percent < 1.0 => format!("less than 1% of the records ({count} of {all})"),
            _ => format!("{percent:.0}% of the records ({count} of {all})"),
        }
    }
}

/// A sentence as the continuation of another.
fn as_clause(sentence: &str) -> String {
    let mut letters = sentence.chars();
    letters
        .next()
        .iter()
        .flat_map(|first| first.to_lowercase())
        .chain(letters)
        .collect()
}
