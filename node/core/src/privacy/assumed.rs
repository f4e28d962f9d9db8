//! A dataset that is not registered, as a dry run of a join sees it.

use std::collections::BTreeSet;

use fieldmark_protocol::machine::{Batch, Read};

use super::budgets::{self, SourceBudget};
use super::datasets::{DATASETS, Dataset, DatasetSketch};
use super::persons::{Period, Population};
use super::populations::{self, Entering};
use crate::kernel::context::{Checked, or_refuse};

/// A dataset as registering it would store it. Copies of known rows cannot be foreseen, because that needs the file's sketch.
#[derive(Debug, Clone)]
pub struct Assumed {
    /// The dataset, with the source or population that it would get.
    pub dataset: Dataset,
    /// The budget of a new source. An existing one keeps its ε.
    pub budget: SourceBudget,
    /// The period of a new population's budget.
    pub period: Option<Period>,
}

impl Assumed {
    /// The writes of its registration. They are for an overlay, and must never be committed.
    ///
    /// # Errors
    /// The outer error when the store fails or is damaged, and the inner one if the source would not take the dataset.
    pub fn writes(&self, store: &dyn Read) -> Checked<Batch> {
        let Dataset {
            name,
            source,
            persons,
            ..
        } = &self.dataset;
        let has_budget = or_refuse!(budgets::closed(budgets::filter(store, source))?).is_some();
        let budget = SourceBudget {
            epsilon: self.budget.epsilon.filter(|_| !has_budget),
            ..self.budget
        };
        let (filter, is_known) = if persons.is_some() {
            let entering = Entering {
                dataset: &self.dataset,
                sketch: &DatasetSketch::default(),
                budget: &budget,
                period: self.period,
                in_series: &BTreeSet::new(),
            };
            or_refuse!(entering.filter(store)?)
        } else {
            or_refuse!(populations::takes_records(store, source)?);
            or_refuse!(budgets::of_source(store, source, &budget)?)
        };
        let mut writes = Batch::new();
        DATASETS.put(&mut writes, name.as_bytes(), &self.dataset);
        if !is_known {
            budgets::put_filter(&mut writes, source, &filter);
            if persons.is_some() {
                Population::create(&mut writes, source, self.period);
            }
        }
        Ok(Ok(writes))
    }
}
