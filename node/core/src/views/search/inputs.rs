//! What releases take, and which of them a dataset fits.

use std::collections::BTreeMap;

use super::postings::Interner;
use super::{Document, Index, fold};

/// A near miss lacks at most one column in so many, or else one.
const NEAR_ONE_IN: usize = 4;

/// What a release's signature shows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interface {
    /// The task, for a release whose card states none.
    pub task: Option<&'static str>,
    pub inputs: Inputs,
}

/// What a model needs to be scored, or what a dataset has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inputs {
    /// By the key under which a name is compared.
    pub columns: BTreeMap<String, String>,
    pub texts: bool,
    pub images: bool,
    /// The name of a structured kind.
    pub kind: Option<&'static str>,
}

/// The indexed [`Inputs`] of a release.
#[derive(Debug)]
pub(super) struct Needs {
    /// Positions in [`Columns::keys`].
    columns: Box<[usize]>,
    texts: bool,
    images: bool,
    kind: Option<&'static str>,
}

/// The columns of all releases.
#[derive(Debug, Default)]
pub(super) struct Columns {
    keys: Interner,
    /// The first spelling of each key.
    names: Vec<String>,
}

/// A dataset's [`Inputs`], resolved against an index.
pub(super) struct Offer<'q> {
    has_column: Vec<bool>,
    inputs: &'q Inputs,
}

impl Index {
    /// Adds what a release takes, unless that is known.
    pub(super) fn put_interface(&mut self, number: usize, interface: &Interface) {
        let Some(document) = self.documents.get_mut(number).filter(|one| one.needs.is_none()) else {
            return;
        };
        let (inputs, known) = (&interface.inputs, &mut self.columns);
        let intern = |(key, name): (&String, &String)| {
            let at = known.keys.intern(key);
            known
                .names
                .extend((at == known.names.len()).then(|| name.clone()));
            at
        };
        document.needs = Some(Needs {
            columns: inputs.columns.iter().map(intern).collect(),
            texts: inputs.texts,
            images: inputs.images,
            kind: inputs.kind,
        });
        let task = interface
            .task
            .filter(|_| self.tasks.get("") == Some(document.task));
        if let Some(task) = task {
            document.task = self.tasks.intern(&fold(task));
            document.inferred_task = Some(task);
        }
        self.terms.add_interface(number, task, inputs.columns.values());
    }

    pub(super) fn offer<'q>(&self, inputs: &'q Inputs) -> Offer<'q> {
        let mut has_column = vec![false; self.columns.names.len()];
        for at in inputs.columns.keys().filter_map(|key| self.columns.keys.get(key)) {
            has_column.get_mut(at).into_iter().for_each(|has| *has = true);
        }
        Offer { has_column, inputs }
    }

    /// The names of the columns that a release needs and a dataset lacks.
    pub(super) fn missing(&self, document: &Document, offer: &Offer<'_>) -> Vec<String> {
        let missing = document.needs.iter().flat_map(|needs| offer.missing(needs));
        missing
            .filter_map(|at| self.columns.names.get(at).cloned())
            .collect()
    }
}

impl Offer<'_> {
    fn missing(&self, needs: &Needs) -> impl Iterator<Item = usize> {
        let columns = needs.columns.iter().copied();
        columns.filter(|at| self.has_column.get(*at) != Some(&true))
    }

    pub(super) fn fits(&self, needs: &Needs) -> bool {
        match needs.columns.is_empty() {
            _ if needs.kind.is_some() && needs.kind == self.inputs.kind => true,
            true => needs.texts && self.inputs.texts || needs.images && self.inputs.images,
            false => self.missing(needs).next().is_none(),
        }
    }

    /// Whether it has most of the columns, but not all.
    pub(super) fn nearly_fits(&self, needs: &Needs) -> bool {
        let most = (needs.columns.len() / NEAR_ONE_IN).max(1);
        needs.columns.len() > 2 && (1..=most).contains(&self.missing(needs).take(most + 1).count())
    }
}
