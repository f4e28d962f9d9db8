//! What local scores assume about a file's labels without being told, and the refusal if the predictions contradict that.
//!
//! Codes that match a model's classes can still have another order, and a guessed column can hold something else. Only predictions
//! show that, so these are the only doubts about labels that are refused after the models have run.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::Misfit;
use fieldmark_node_data::{ColumnHeader, LabelGroup, alike};
use fieldmark_results::{DataRefusal, Refusal};

use super::advice::is_code;
use super::{Binding, Facts, Purpose, Records, map_option};

/// Most entries of a map that a refusal spells out.
const ENTRIES_MAX: usize = 20;

/// What nobody has stated.
#[derive(Debug, Clone, Default)]
pub struct Assumptions {
    /// The label column, if its name does not settle it, with the other columns that may be the label.
    column: Option<(String, Vec<String>)>,
    /// The class of each label, if labels are codes or are read as a model's own.
    codes: BTreeMap<String, String>,
}

impl Assumptions {
    pub(super) fn of(facts: &Facts<'_>, binding: &Binding) -> Self {
        let (Purpose::Local { .. }, Records::Readable(file)) = (facts.purpose, facts.records) else {
            return Self::default();
        };
        let reading = facts.reading;
        // The labels of stored requests were matched when they were stored.
        if reading.rows.is_some() {
            return Self::default();
        }
        let is_evident =
            |name: &&str| alike(name, "label") || alike(name, "target") || LabelGroup::Explicit.has(name);
        let column = file
            .label()
            .filter(|name| reading.guesses_label && !is_evident(name))
            .map(|column| {
                let inputs = Vec::from_iter(facts.models.iter().flat_map(|model| model.columns()));
                let mut others = ColumnHeader::read(file.path(), reading, &inputs).others(reading);
                others.retain(|other| other != column && !inputs.is_empty());
                (column.to_owned(), others)
            });
        let is_stated = !reading.mapping.labels.is_empty()
            || reading
                .label_map
                .entries()
                .values()
                .any(|class| !class.is_empty());
        let first = binding.labels.first().filter(|_| !is_stated);
        let codes = first.iter().flat_map(|mapping| &mapping.classes);
        let codes = BTreeMap::from_iter(
            codes.filter_map(|(label, classes)| Some((label.clone(), classes.first()?.clone()))),
        );
        let are_assumed = codes
            .keys()
            .all(|label| is_code(label) || binding.label_map.contains_key(label));
        Self {
            column,
            codes: if are_assumed { codes } else { BTreeMap::new() },
        }
    }

    /// The refusal for predictions that contradict an assumption. Stated labels are the owner's to judge. Labels that are `unrelated`
    /// to the predictions contradict only a guessed column.
    pub(crate) fn contradicted(&self, misfit: Option<Misfit>, is_unrelated: bool) -> Option<Refusal> {
        let Some(Misfit { evidence, recoded }) = misfit.clone().filter(|_| self.codes.len() > 1) else {
            let unrelated = is_unrelated.then(|| "no model predicts it better than chance".to_owned());
            let evidence = misfit.map(|misfit| misfit.evidence).or(unrelated)?;
            let (column, others) = self.column.clone()?;
            return Some(
                DataRefusal::ContradictedColumn {
                    column,
                    evidence,
                    others,
                }
                .into(),
            );
        };
        let mut maps = match self.codes.len() <= ENTRIES_MAX {
            true => self
                .recoded(&recoded)
                .iter()
                .chain([&self.codes])
                .map(map_option)
                .collect(),
            false => vec!["--label-map FILE".to_owned()],
        };
        let others = self.column.iter().filter(|(_, others)| !others.is_empty());
        maps.extend(others.map(|_| "--label COLUMN".to_owned()));
        Some(DataRefusal::ContradictedCodes { evidence, maps }.into())
    }

    /// The same for a table of predictions, whose labels are read as the classes that they spell.
    pub(crate) fn contradicted_scores<'l>(
        misfit: Misfit,
        labels: impl Iterator<Item = &'l str>,
    ) -> Option<Refusal> {
        let labels = BTreeSet::from_iter(labels).into_iter();
        let codes = BTreeMap::from_iter(labels.map(|label| (label.to_owned(), label.to_owned())));
        let assumed = codes
            .keys()
            .all(|label| is_code(label))
            .then_some(Self { column: None, codes })?;
        assumed.contradicted(Some(misfit), false)
    }

    /// The codes as the predictions suggest them, which spell a class as its label if it has one. Two codes can only be exchanged.
    fn recoded(&self, suggested: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
        let mut map = self.codes.clone();
        if suggested.is_empty() {
            let exchanged = self.codes.keys().cloned().zip(self.codes.values().rev().cloned());
            return (map.len() == 2).then(|| exchanged.collect());
        }
        for (label, class) in suggested
            .iter()
            .filter(|(label, _)| self.codes.contains_key(*label))
        {
            map.insert(label.clone(), self.codes.get(class).unwrap_or(class).clone());
        }
        Some(map)
    }
}
