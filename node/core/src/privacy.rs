//! Datasets and their budgets.

pub mod assumed;
pub mod attack;
pub mod budgets;
pub mod datasets;
pub mod exposure;
pub mod generations;
pub mod identities;
pub mod label_checks;
pub(crate) mod own_sums;
pub mod persons;
pub mod populations;
pub mod sharing;
pub mod spending;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::{Read, StoreError};

use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;
use budgets::SourceBudget;
use datasets::{Dataset, DatasetSketch};

/// Commands about datasets and budgets.
#[derive(Debug, Clone)]
pub enum PrivacyCommand {
    /// Tell the node of a dataset, or of a new version of one.
    AddDataset {
        dataset: Dataset,
        /// Sketches of its records, by which copies are found.
        sketch: DatasetSketch,
        /// The privacy filter of a new source; a known source keeps its own.
        budget: SourceBudget,
    },
    /// The same with what its owner says about its records, which can open a generation.
    AddVersion {
        dataset: Dataset,
        sketch: DatasetSketch,
        budget: SourceBudget,
        renewal: generations::Renewal,
    },
    /// Record that a generation of the dataset whose first source this is has some entries: hashes of ids or values.
    RememberIds {
        first_source: String,
        generation: u32,
        ids: Vec<PersonId>,
    },
    /// Prepare for adding a dataset with persons: create its population, and close the sources that join it. Replies with whether
    /// the population existed, and the sources whose spending must be carried over first.
    OpenPopulation {
        dataset: Dataset,
        sketch: DatasetSketch,
        budget: SourceBudget,
        period: Option<persons::Period>,
    },
    /// Store the identities of the datasets that an earlier release added to a population.
    RememberIdentities {
        population: String,
        identities: identities::Identities,
    },
    /// Charge some persons, each with their number of records, for what a source spent before it joined.
    CarryPersons {
        population: String,
        source: String,
        persons: BTreeMap<PersonId, u64>,
    },
    /// Finish that for a source. If its persons are not known, everyone is charged.
    Carried { source: String, are_persons_known: bool },
    /// Admit those of some persons who can afford an admission.
    AdmitPersons {
        population: String,
        admission: u32,
        persons: Vec<PersonId>,
    },
    /// Charge some persons for the admissions of lost reports.
    ChargeLost {
        population: String,
        admissions: Vec<u32>,
        persons: Vec<PersonId>,
    },
    /// All persons of a dataset have been charged for these admissions: release everyone else.
    ReleaseLost {
        population: String,
        admissions: Vec<u32>,
        dataset: String,
    },
    /// Remove a dataset's registration. Its source keeps its budget, and still recognises its records.
    RemoveDataset(String),
    /// Set the organisation's own budget over all data sources.
    LimitBudget(fieldmark_api::budgets::LimitBudget),
}

impl PrivacyCommand {
    /// `in_series` reads the sources that pay for a feedback series.
    pub(crate) fn run(
        self,
        ctx: &mut Context<'_>,
        in_series: fn(&dyn Read) -> Result<BTreeSet<String>, StoreError>,
    ) -> CommandResult {
        match self {
            Self::AddDataset {
                dataset,
                sketch,
                budget,
            } => datasets::add(ctx, &dataset, &sketch, &budget),
            Self::AddVersion {
                dataset,
                sketch,
                budget,
                renewal,
            } => datasets::add_version(ctx, &dataset, &sketch, &budget, renewal),
            Self::RememberIds {
                first_source,
                generation,
                ids,
            } => generations::remember_ids(ctx, &first_source, generation, ids),
            Self::OpenPopulation {
                dataset,
                sketch,
                budget,
                period,
            } => {
                let entering = populations::Entering {
                    dataset: &dataset,
                    sketch: &sketch,
                    budget: &budget,
                    period,
                    in_series: &in_series(&ctx.view)?,
                };
                Ok(entering.open(ctx)?.map(Reply::of))
            }
            Self::RememberIdentities {
                population,
                identities,
            } => populations::remember_identities(ctx, &population, &identities),
            Self::CarryPersons {
                population,
                source,
                persons,
            } => persons::carry(ctx, &population, &source, &persons),
            Self::Carried {
                source,
                are_persons_known,
            } => {
                Ok(populations::carried(ctx, &source, are_persons_known)?
                    .map(|()| Reply::Recorded(Vec::new())))
            }
            Self::AdmitPersons {
                population,
                admission,
                persons,
            } => persons::admit(ctx, &population, admission, persons),
            Self::ChargeLost {
                population,
                admissions,
                persons,
            } => persons::lost::charge(ctx, &population, &admissions, persons),
            Self::ReleaseLost {
                population,
                admissions,
                dataset,
            } => persons::lost::release_others(ctx, &population, &admissions, &dataset),
            Self::RemoveDataset(name) => datasets::remove(ctx, &name),
            Self::LimitBudget(limit) => {
                budgets::set_organisation_limit(ctx, limit.epsilon, limit.delta, limit.raise)
            }
        }
    }
}
