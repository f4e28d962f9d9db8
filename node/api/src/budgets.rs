//! Privacy budgets of the data sources and of the whole organisation.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A cost or an amount spent, as every command and page shows it: rounded up to two decimals, ignoring floating-point error.
#[must_use]
pub fn format_epsilon(epsilon: f64) -> String {
    format!("{:.2}", (epsilon * (100.0 - 1e-10)).ceil() / 100.0)
}

/// Privacy budgets by data source, and the organisation's budget if one is set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Budgets {
    /// Budgets of the data sources.
    pub budgets: Vec<BudgetView>,
    /// Organisation-wide budget, which covers all data sources.
    pub organisation: Option<BudgetView>,
}

/// Usage and limit of a privacy budget. Totals are in ρ, which is additive, unlike ε.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BudgetView {
    /// The data source; empty for the organisation's budget.
    pub source: String,
    /// Datasets that belong to the source.
    pub datasets: Vec<String>,
    /// ε of all charges together, including reserved ones, if they did not depend on earlier results. Commands show it as spent.
    pub epsilon_composed: Option<f64>,
    /// ε spent so far according to the privacy odometer, including reserved charges. Valid at any time.
    pub epsilon_spent: f64,
    /// Sum of the ε values that the tasks stated. With many charges, this overstates their combined privacy loss.
    pub epsilon_stated: f64,
    /// ε that the privacy filter guarantees for everything that is ever released.
    pub epsilon_limit: f64,
    /// δ for the spent ε and the limit.
    pub delta: f64,
    /// Privacy accounting method.
    pub accounting: String,
    /// Number of charges that were not refunded. A feedback window that an earlier charge pays for adds none.
    pub charges: usize,
    /// Total ρ that may be spent.
    pub rho_limit: f64,
    /// ρ reserved for batches that have not ended.
    pub rho_reserved: f64,
    /// ρ of released batches, including repeated charges, which may take it over the limit.
    pub rho_committed: f64,
    /// ρ refunded.
    pub rho_refunded: f64,
    /// ρ that can still be spent.
    pub rho_remaining: f64,
    /// Fraction of the budget used, including reserved charges: (limit − remaining)/limit in ρ.
    pub part_used: f64,
}

/// The cost of a charge to a privacy budget. Totals are in ρ, which is additive, unlike ε.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Price {
    /// The data source; empty for the organisation's budget.
    pub source: String,
    /// ε that the budget guarantees for everything that is ever released.
    pub epsilon_limit: f64,
    /// δ of that guarantee.
    pub delta: f64,
    /// Total ρ that may be spent.
    pub rho_limit: f64,
    /// ρ of the charge; 0 if it was already charged.
    pub rho_cost: f64,
    /// ρ remaining before the charge.
    pub rho_before: f64,
    /// ρ remaining after the charge; absent if the charge exceeds the budget.
    pub rho_after: Option<f64>,
}

/// Request to set the organisation's privacy budget.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LimitBudget {
    /// Upper bound on ε for everything that is ever released.
    pub epsilon: f64,
    /// δ of that guarantee.
    pub delta: f64,
    /// Whether the new limit may exceed the previous one.
    #[serde(default)]
    pub raise: bool,
}

/// Request to refund a charge.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RefundCharge {
    /// Challenge name or ID.
    pub challenge: String,
    /// The owner's confirmation that at least one trusted aggregator that aborted is honest. Required for a refund.
    #[serde(default)]
    pub one_that_aborted_is_honest: bool,
}
