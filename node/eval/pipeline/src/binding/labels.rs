//! The labels of one file under each model's classes, and the checks of that mapping.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_node_data::{ReadOptions, alike, boolean};
use fieldmark_prediction::{CLASS_SEPARATOR, LabelRules, binary_names, similar_classes};
use fieldmark_results::BindingWarning;

use super::advice::{Advice, describe_map, is_code, listed, pairs};
use super::{Binding, Classes, Facts, LabelMapping, Purpose};

pub(super) struct Labels<'a> {
    facts: &'a Facts<'a>,
    reading: &'a ReadOptions,
    /// The rules of the newest version, and those of the task.
    current: LabelRules<'a>,
    rules: LabelRules<'a>,
    /// The labels that no map drops, the most frequent first.
    kept: Vec<&'a String>,
    /// In the order of [`Facts::classes`].
    mappings: Vec<LabelMapping>,
}

impl<'a> Labels<'a> {
    /// `reading` has the complete label map.
    pub(super) fn new(facts: &'a Facts<'a>, reading: &'a ReadOptions) -> Self {
        let mut current = LabelRules::of(reading);
        current.column = facts.label_column;
        let rules = match facts.purpose {
            Purpose::Task { extra, .. } => current.under(extra),
            _ => current,
        };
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
            current,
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

    /// Local scores are refused, and so are the joins that released versions refused.
    pub(super) fn check_any_match(&self, binding: &mut Binding) {
        for (own, mapping) in self.named().filter(|(_, mapping)| self.matches_none(mapping)) {
            let warning = BindingWarning::NoMatchingLabel {
                labels: listed(self.facts.labels.keys()),
                owner: own.owner.clone(),
                classes: listed(&own.names),
                advice: self.advice(own, mapping).text + self.numbered_hint(own),
            };
            let is_refused = match self.facts.purpose {
                Purpose::Local { .. } => true,
                Purpose::Task {
                    extra, is_campaign, ..
                } => is_campaign && !extra.counts_omissions && extra.contract.is_none(),
                Purpose::Registration | Purpose::Log(_) => false,
            };
            match is_refused {
                true => binding
                    .refusals
                    .push(fieldmark_results::Warning::from(warning).message),
                false => binding.warn(warning),
            }
        }
        binding.refusals.extend(self.released_refusal());
    }

    pub(super) fn check_guesses(&self, binding: &mut Binding) {
        for (own, mapping) in self.named().filter(|(_, mapping)| !mapping.guessed.is_empty()) {
            let advice = self.advice(own, mapping).text;
            // By convention, 1 marks the positive class.
            if let (
                Purpose::Local {
                    positive: Some(positive),
                    ..
                },
                [first, _],
            ) = (self.facts.purpose, own.names.as_slice())
                && alike(first, positive)
                && mapping.guessed.iter().any(|label| boolean(label).is_some())
            {
                let refusal = format!(
                    "ambiguous labels: by position, 0 would be the positive class '{first}'. {advice}"
                );
                binding.refusals.push(refusal);
            }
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
                binding.warn(BindingWarning::DoubtfulLabelMatch {
                    matched: pairs(mapping, |_, _| true),
                    unmatched: listed(unmatched.iter().copied()),
                    owner: own.owner.clone(),
                });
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
            } if !extra.counts_omissions && extra.contract.is_none() => {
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
        let lists = self.kept.iter().filter_map(|label| self.rules.stated(label));
        let lists = lists.filter(|names| names.contains(CLASS_SEPARATOR) && !is_class(names));
        let names = lists
            .flat_map(|names| names.split(CLASS_SEPARATOR))
            .map(str::trim);
        let unknown = BTreeSet::from_iter(names.filter(|name| !is_class(name)));
        if let Some(name) = unknown.first() {
            let similar = similar_classes(name, &first.names);
            binding.warn(BindingWarning::UnknownMappedClass {
                advice: match similar.is_empty() {
                    true => String::new(),
                    false => format!("; classes like '{name}': {}", listed(similar)),
                },
                names: listed(unknown),
            });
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
        if let Purpose::Local { positive, .. } = self.facts.purpose {
            if let Some(names) = positive.and_then(|positive| self.names_around(positive, &own.names)) {
                mapping.classes = names
                    .into_iter()
                    .zip(own.names.iter().map(|class| vec![class.clone()]))
                    .collect();
                return mapping;
            }
            self.guess(own, &mut mapping);
        }
        let is_guess = |(label, classes): &(&String, &Vec<String>)| {
            self.current.class(label, &own.names) != classes.first()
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

    /// Matches the other labels by position, if that gives each its own class. Programs that were written for 0.5.0 rely on it.
    fn guess(&self, own: &Classes, mapping: &mut LabelMapping) {
        let used = BTreeSet::from_iter(mapping.classes.values().flatten());
        let guess = |label: &&String| {
            let class = self
                .rules
                .by_position(label, &own.names)
                .filter(|class| !used.contains(class))?;
            Some(((*label).clone(), vec![class.clone()]))
        };
        let has_names = !self.reading.declared_classes().is_empty();
        let open = self
            .kept
            .iter()
            .filter(|label| !mapping.classes.contains_key(**label));
        let guesses: Option<BTreeMap<_, _>> = open.map(guess).collect();
        let guesses = guesses.filter(|_| used.is_empty() || has_names);
        mapping.classes.extend(guesses.unwrap_or_default());
    }

    /// Before version 13, a data contract refuses labels that are mostly codes without a meaning. The majority decides: if all labels
    /// had to be codes, the refusal would reveal that no record has another.
    fn released_refusal(&self) -> Option<String> {
        let Purpose::Task { extra, .. } = self.facts.purpose else {
            return None;
        };
        let (own, mapping) = self
            .named()
            .next()
            .filter(|_| !extra.counts_omissions && extra.contract.is_some())?;
        let codes = self.facts.labels.iter().filter(|(label, _)| is_code(label));
        let has_meaning = !self.reading.mapping.labels.is_empty()
            || !self.reading.declared_classes().is_empty()
            || own.names.iter().any(|class| is_code(class))
            || ["0", "1"]
                .iter()
                .any(|code| self.rules.class(code, &own.names).is_some());
        (!has_meaning && codes.map(|(_, count)| count).sum::<u64>() > self.facts.count / 2).then(|| {
            format!(
                "most labels are numbers or booleans, but the classes are {}, so no record would count with such a label. {}; \
                 for a registered dataset, pass it to `fieldmark data add` with the same --name",
                own.names.join(", "),
                self.advice(own, mapping).text
            )
        })
    }

    fn numbered_hint(&self, own: &Classes) -> &'static str {
        let model = self.facts.models.iter().find(|model| model.title == own.owner);
        let is_binary = own.names.len() == 2 && own.names.iter().all(|class| boolean(class).is_some());
        if model.is_some_and(|model| model.labels.is_empty()) {
            ". The model declares no labels, so its classes are assumed to be 0, 1, …; its author can name them with --labels"
        } else if is_binary && matches!(self.facts.purpose, Purpose::Local { .. }) {
            ", or select the label that the model predicts as 1 with --positive"
        } else {
            ""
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
