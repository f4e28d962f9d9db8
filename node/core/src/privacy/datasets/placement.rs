//! Which source and budget a version of a dataset gets. Nothing here writes.
//!
//! In a dataset's first generation, the check for copies chooses the source. In a later one, the source is given, and that check can
//! only refuse.

use fieldmark_fl::budget::Filter;
use fieldmark_fl::privacy::Epsilon;
use fieldmark_protocol::machine::Read;
use fieldmark_results::Remedy;

use super::{Dataset, DatasetSketch, copies, datasets, owner};
use crate::kernel::context::{Checked, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::CommandError;
use crate::privacy::budgets::{self, SourceBudget};
use crate::privacy::generations::{self, Entered, Generation, Renewal};
use crate::privacy::populations;

/// A version that is about to be registered.
#[derive(Debug, Clone, Copy)]
pub struct Addition<'a> {
    pub dataset: &'a Dataset,
    pub sketch: &'a DatasetSketch,
    pub budget: SourceBudget,
    pub renewal: Renewal,
}

/// Where it belongs.
pub(super) struct Placement {
    pub(super) source: String,
    pub(super) filter: Filter,
    /// Whether the source has that filter already.
    pub(super) known_source: bool,
    /// The source that the dataset leaves, which nothing else needs.
    pub(super) left: Option<String>,
    pub(super) generation: Option<Generation>,
    pub(super) warnings: Vec<String>,
}

impl Addition<'_> {
    /// The generation that it would enter, if its source has any. Refuses what registering it would.
    ///
    /// # Errors
    /// The store fails or is damaged. The inner error is the refusal.
    pub fn generation(&self, store: &dyn Read) -> Checked<Option<Generation>> {
        Ok(self
            .place(store, &datasets(store)?)?
            .map(|placement| placement.generation))
    }

    pub(super) fn place(mut self, store: &dyn Read, known: &[Dataset]) -> Checked<Placement> {
        // Persons have budgets of their own, and a repeated command finds its generation open.
        if self.dataset.persons.is_some() {
            self.renewal.opens = false;
        } else if self.renewal.opens && generations::is_registered(store, self.dataset)? {
            self.renewal.opens = false;
            self.budget.epsilon = None;
        }
        match or_refuse!(generations::entered(store, self.dataset, self.renewal)?) {
            Some(entered) => self.in_later(store, known, entered),
            None => self.in_first(store, known),
        }
    }

    fn in_first(&self, store: &dyn Read, known: &[Dataset]) -> Checked<Placement> {
        let dataset = self.dataset;
        let (copies::Owner { source, warnings }, left) =
            or_refuse!(owner(store, known, dataset, self.sketch)?);
        if dataset.persons.is_none() {
            or_refuse!(generations::takes_other_data(store, &source)?);
        }
        if self.renewal.opens && or_refuse!(budgets::closed(budgets::filter(store, &source))?).is_some() {
            let message = format!(
                "the data belongs to source '{source}', and gets a new budget only as the next version of a registered dataset of \
                 that source"
            );
            let error = CommandError::new("refused", message);
            return Ok(Err(match known.iter().find(|other| other.source == source) {
                Some(other) => error.with(Remedy::RenewUnderName {
                    dataset: other.name.clone(),
                }),
                None => error,
            }));
        }
        let (filter, known_source) = match budgets::of_source(store, &source, &self.budget)? {
            Err(error) if source != dataset.source => {
                let message = format!(
                    "the data shares records with source '{source}': {}",
                    error.message
                );
                return refuse(error.code, message);
            }
            found => or_refuse!(found),
        };
        let generation = match dataset.persons {
            Some(_) => None,
            None => generations::first(
                store,
                dataset,
                &source,
                known_source.then_some(&filter),
                self.renewal,
            )?,
        };
        Ok(Ok(Placement {
            source,
            filter,
            known_source,
            left,
            generation,
            warnings,
        }))
    }

    fn in_later(&self, store: &dyn Read, known: &[Dataset], entered: Entered) -> Checked<Placement> {
        let Entered { generation, opens } = entered;
        let (dataset, source) = (self.dataset, generation.source.clone());
        let name = &dataset.name;
        if dataset.source != *name && generation.sources().all(|own| *own != dataset.source) {
            let message =
                format!("dataset '{name}' keeps its sources, because its versions have separate budgets");
            let source = generation.first_source().to_owned();
            return refuse_with("conflict", message, Remedy::KeepSource { source });
        }
        let is_copy = |other: &&Dataset| other.name != *name && other.version == dataset.version;
        if let Some(other) = known.iter().find(is_copy) {
            let message = format!(
                "dataset '{}' has the same content, which would get a second budget",
                other.name
            );
            return refuse("refused", message);
        }
        let filtered_for = generation.is_filtered().then(|| u64::from(generation.number()));
        if generations::filtered_for(&dataset.reading) != filtered_for {
            let message =
                format!("the snapshot of dataset '{name}' was not made for source '{source}'; add it again");
            return refuse("conflict", message);
        }
        for own in generation.sources() {
            or_refuse!(populations::takes_records(store, own)?);
        }
        let is_unchanged = !opens && generation.has(dataset);
        if !is_unchanged {
            or_refuse!(generation.shows_new(self.renewal)?);
        }
        let excuses = copies::Excuses {
            is_unchanged,
            is_distinct: self.renewal.is_distinct,
        };
        let apart = copies::apart(store, &generation, self.sketch, excuses);
        let mut warnings = or_refuse!(budgets::closed(apart)?.flatten());
        warnings.extend(or_refuse!(populations::covers(store, &dataset.declaration())?));
        let filter = match generation.earlier.last().filter(|_| opens) {
            Some(previous) => or_refuse!(self.successor(store, previous)?),
            None => or_refuse!(budgets::of_source(store, &source, &self.budget)?).0,
        };
        Ok(Ok(Placement {
            source,
            filter,
            known_source: !opens,
            left: None,
            generation: Some(generation),
            warnings,
        }))
    }

    /// The filter of a new generation. Only its ε may differ from that of the previous one.
    fn successor(&self, store: &dyn Read, previous: &str) -> Checked<Filter> {
        let inherited = SourceBudget {
            epsilon: None,
            ..self.budget
        };
        let (old, _) = or_refuse!(budgets::of_source(store, previous, &inherited)?);
        let stated = or_refuse!(self.budget.epsilon.map(Epsilon::new).transpose().map_err(invalid));
        let epsilon = stated.unwrap_or_else(|| old.epsilon());
        Ok(Filter::with_accounting(old.relation(), old.accounting(), epsilon, old.delta()).map_err(invalid))
    }
}
