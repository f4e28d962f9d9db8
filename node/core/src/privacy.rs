//! Datasets and their budgets.

pub mod budgets;
pub mod datasets;
pub mod spending;

use crate::kernel::context::{CommandResult, Context};
use budgets::SourceBudget;
use datasets::{Dataset, DatasetSketch};

/// Commands about datasets and budgets.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "inputs carry commands in a box")]
pub enum PrivacyCommand {
    /// Tell the node of a dataset, or of a new version of one.
    AddDataset {
        dataset: Dataset,
        /// Sketches of its records, by which copies are found.
        sketch: DatasetSketch,
        /// The privacy filter of a new source; a known source keeps its own.
        budget: SourceBudget,
    },
    /// Set the organisation's own budget over all data sources.
    LimitBudget(fieldmark_api::budgets::LimitBudget),
}

impl PrivacyCommand {
    pub(crate) fn run(self, ctx: &mut Context<'_>) -> CommandResult {
        match self {
            Self::AddDataset {
                dataset,
                sketch,
                budget,
            } => datasets::add(ctx, &dataset, &sketch, &budget),
            Self::LimitBudget(limit) => {
                budgets::set_organisation_limit(ctx, limit.epsilon, limit.delta, limit.raise)
            }
        }
    }
}
