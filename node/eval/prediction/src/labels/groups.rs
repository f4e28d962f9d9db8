//! Groups the classes that a label map gives to one label, as in `fail=reject|rework`.
//!
//! Groups follow from the map and the model's classes, so they are the same for every record. Groups that share a class cannot be
//! merged: their predictions stay as they are, and only whether they are correct is defined.

use std::collections::{BTreeMap, BTreeSet};

use super::{CLASS_SEPARATOR, LabelRules, number};
use crate::{Classification, Named};

/// The groups among the classes of one model or task. Without a label of several classes, it is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClassGroups {
    /// The name of each merged class's group.
    names: BTreeMap<String, String>,
    /// The classes of the groups that share a class with another.
    overlapping: BTreeSet<String>,
}

/// The classes of a label, and the name that their group would have.
type Group<'g> = (&'g str, BTreeSet<&'g str>);

impl ClassGroups {
    /// No groups.
    pub const NONE: Self = Self {
        names: BTreeMap::new(),
        overlapping: BTreeSet::new(),
    };

    /// The groups of a label map, each named after its first class. A label that the map does not list, and whose class is in a
    /// group, means that group.
    #[must_use]
    pub fn stated(rules: &LabelRules<'_>, classes: &[String]) -> Self {
        Self::with_labels(rules, classes, [])
    }

    /// The same, given the classes of the labels that occur, which can overlap with the stated groups. No report may use this.
    #[must_use]
    pub fn with_labels<'c>(
        rules: &LabelRules<'_>,
        classes: &'c [String],
        occurring: impl IntoIterator<Item = &'c Vec<String>>,
    ) -> Self {
        let is_list = |label: &&str| rules.is_list(label);
        let lists = Vec::from_iter(rules.stated_labels().filter(is_list));
        if lists.is_empty() {
            return Self::NONE;
        }
        // A join adds the model's own codes to a map that states none.
        let states_codes = lists.iter().any(|label| number(label).is_some());
        let is_own_code = |label: &str| !states_codes && number(label).is_some();
        let singles = rules
            .stated_labels()
            .filter(|label| !is_list(label) && !is_own_code(label));
        let stated = lists.iter().copied().chain(singles);
        let stated = stated.map(|label| rules.classes(label, classes));
        let all = stated.chain(occurring.into_iter().map(Vec::from_iter));
        Self::of(all.filter_map(|own| {
            let members = own.iter().copied().map(String::as_str).collect();
            Some((own.first().copied()?.as_str(), members))
        }))
    }

    /// The groups for a model that does not declare its classes. Each is named by its entry in the map, such as `reject|rework`.
    #[must_use]
    pub fn of_words<'l>(rules: &LabelRules<'l>, occurring: impl IntoIterator<Item = &'l str>) -> Self {
        if !rules.stated_labels().any(|label| rules.is_list(label)) {
            return Self::NONE;
        }
        let labels = rules.stated_labels().chain(occurring);
        let entries = Vec::from_iter(labels.map(|label| rules.stated(label).unwrap_or(label)));
        let group = |entry: &'l str| (entry, entry.split(CLASS_SEPARATOR).map(str::trim).collect());
        let mut groups = Self::of(entries.iter().copied().map(group));
        for entry in entries.iter().filter(|entry| entry.contains(CLASS_SEPARATOR)) {
            let first = entry.split(CLASS_SEPARATOR).next().unwrap_or_default().trim();
            if let Some(name) = groups.names.get(first).cloned() {
                groups.names.insert((*entry).to_owned(), name);
            } else if groups.overlaps(first) {
                groups.overlapping.insert((*entry).to_owned());
            }
        }
        groups
    }

    /// Names the group of this class after it, so that a task's positive class stands for its whole group.
    #[must_use]
    pub fn named_after(mut self, class: Option<&String>) -> Self {
        if let Some((class, old)) = class.and_then(|class| Some((class, self.names.get(class)?.clone()))) {
            let names = self.names.values_mut().filter(|name| **name == old);
            names.for_each(|name| name.clone_from(class));
        }
        self
    }

    /// Whether no label has several classes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.overlapping.is_empty()
    }

    /// The name of a class's group, or else the class.
    #[must_use]
    pub fn name<'s>(&'s self, class: &'s str) -> &'s str {
        self.names.get(class).map_or(class, String::as_str)
    }

    /// Whether a class is in a group that shares a class with another.
    #[must_use]
    pub fn overlaps(&self, class: &str) -> bool {
        self.overlapping.contains(class)
    }

    /// Whether any groups share a class.
    #[must_use]
    pub fn has_overlaps(&self) -> bool {
        !self.overlapping.is_empty()
    }

    /// For each of these classes, the index of the one that its group is named after.
    #[must_use]
    pub fn indices(&self, classes: &[String]) -> Vec<usize> {
        let index = |(at, class): (usize, &String)| {
            let name = self.names.get(class);
            name.and_then(|name| classes.iter().position(|other| other == name))
                .unwrap_or(at)
        };
        classes.iter().enumerate().map(index).collect()
    }

    fn of<'g>(all: impl Iterator<Item = Group<'g>>) -> Self {
        let mut distinct = BTreeMap::new();
        for (name, members) in all {
            distinct.entry(members).or_insert(name);
        }
        let mut counts = BTreeMap::<&str, usize>::new();
        for class in distinct.keys().flatten() {
            *counts.entry(class).or_default() += 1;
        }
        let mut groups = Self::NONE;
        for (members, name) in &distinct {
            let classes = members.iter().map(|class| (*class).to_owned());
            if members.iter().any(|class| counts.get(class) > Some(&1)) {
                groups.overlapping.extend(classes);
            } else if members.len() > 1 {
                groups
                    .names
                    .extend(classes.map(|class| (class, (*name).to_owned())));
            }
        }
        groups
    }
}

/// Turns the scores of classes into those of their groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Merger {
    /// The classes of each group. A class in no group is one by itself.
    members: Vec<Vec<usize>>,
    /// The group of each class.
    groups: Vec<usize>,
    /// Whether the scores are decision values, which cannot be added. A group then has the highest.
    takes_highest: bool,
}

impl Merger {
    /// Also returns the names of the groups, in the order of the classes that they are named after.
    pub(crate) fn new(groups: &ClassGroups, classes: &[String], takes_highest: bool) -> (Self, Vec<String>) {
        let indices = groups.indices(classes);
        let named = Vec::from_iter(BTreeSet::from_iter(indices.iter().copied()));
        let groups = Vec::from_iter(indices.iter().filter_map(|at| named.binary_search(at).ok()));
        let mut members = vec![Vec::new(); named.len()];
        for (class, group) in groups.iter().enumerate() {
            members
                .get_mut(*group)
                .into_iter()
                .for_each(|own| own.push(class));
        }
        let names = named.iter().filter_map(|at| classes.get(*at).cloned()).collect();
        let merger = Self {
            members,
            groups,
            takes_highest,
        };
        (merger, names)
    }

    /// The predicted group is that of the predicted class, which need not be the likeliest group.
    pub(crate) fn merge(&self, scores: &Classification) -> Classification {
        let is_invalid = scores.logits.iter().any(|logit| logit.is_nan());
        let logit = |members: &Vec<usize>| {
            let own = members.iter().filter_map(|class| scores.logits.get(*class));
            let most = own.clone().copied().fold(f32::NEG_INFINITY, f32::max);
            if is_invalid {
                return f32::NAN;
            }
            if self.takes_highest || members.len() == 1 || most.is_infinite() {
                return most;
            }
            // The floor avoids subnormal numbers, which are slow.
            let odds: f32 = own.map(|logit| (logit - most).max(-80.0).exp()).sum();
            most + odds.ln()
        };
        let group = scores.class().and_then(|class| self.groups.get(class).copied());
        Classification {
            logits: self.members.iter().map(logit).collect(),
            named: Some(group.map_or(Named::Other, Named::Class)),
        }
    }
}
