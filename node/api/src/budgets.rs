//! Privacy budgets of the data sources and of the whole organisation.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::persons::{Period, PopulationSpending};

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
    /// Whether the node sends no reports, because it was restored and its later spending is not reconciled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_reconciling: bool,
}

/// Usage and limit of a privacy budget. Totals are in ρ, which is additive, unlike ε.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BudgetView {
    /// The data source; empty for the organisation's budget.
    pub source: String,
    /// Datasets that belong to the source.
    pub datasets: Vec<String>,
    /// ε of all charges together, including reserved ones, if they did not depend on earlier results. Commands show it as spent. It
    /// omits label checks.
    pub epsilon_composed: f64,
    /// The privacy odometer, including reserved charges and label checks: the privacy loss never exceeds it, with probability 1 − δ. That is a
    /// stronger statement than the limit's, so it can be above `epsilon_limit` although the limit holds.
    pub epsilon_odometer: f64,
    /// The smaller of the charges' odometer and the limit; for a population that has spent anything, the limit. It is above the limit only
    /// if that was exceeded.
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
    /// ρ of label checks. They stay within `epsilon_limit`, and take nothing from `rho_remaining`.
    #[serde(default)]
    pub rho_label_checks: f64,
    /// Fraction of the budget used, including reserved charges: (limit − remaining)/limit in ρ.
    pub part_used: f64,
    /// Present for a population. The ε spent, ρ remaining and fraction used are then those of the person who has spent most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub population: Option<PopulationSpending>,
    /// The population that this source has joined. Nothing more is charged to the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<String>,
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
    /// Whether the source is a population. What remains is then that of a new person.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub per_person: bool,
    /// The period of a population's budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
}

/// The budget of a dataset's source, which the traffic of the same model shares.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SharedBudget {
    /// The dataset's source.
    pub source: String,
    /// The source of the traffic.
    pub traffic: String,
    /// ε of the dataset's budget, which covers a row that is in both.
    pub epsilon_limit: f64,
    /// Fraction of that budget, in ρ, that is left after this join, the traffic's window and the joined campaigns.
    pub part_left: f64,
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

/// Request to account for what a restored node spent after its backup.
#[derive(Debug, Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Reconcile {
    /// The series that the lost node joined, by name or ID, each with the dataset that it used.
    pub joined: std::collections::BTreeMap<String, String>,
    /// The series to which it sent no report. `*` stands for all that have no consent, evidence or other answer.
    pub not_joined: Vec<String>,
    /// Whether to charge and resume. Otherwise nothing is changed.
    pub confirm: bool,
    /// Whether to resume although the terms of some consents have not been synced, or an answer contradicts the evidence.
    pub force: bool,
    /// Datasets that list every person of their population who can have been in a lost report. The others are then not charged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub persons: Vec<String>,
}

/// In [`Reconcile::not_joined`]: every series that has no consent, evidence or other answer.
pub const OTHER_SERIES: &str = "*";

/// The series that were open between a backup and its restore.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Reconciliation {
    /// When the backup was made, in Unix milliseconds.
    pub from_ms: u64,
    /// When it was restored.
    pub until_ms: u64,
    /// The series, by name.
    pub series: Vec<MissedSeries>,
    /// Names of consents whose terms have not been synced from peers yet.
    pub unsynced: Vec<String>,
    /// Whether the charges are made, and the node reports again.
    pub is_reconciled: bool,
    /// The budgets that pay, as they are after the charges.
    #[serde(default)]
    pub budgets: Vec<ChargedBudget>,
}

/// A budget after the charges for lost reports.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChargedBudget {
    /// The data source or population.
    pub source: String,
    /// Its limit.
    pub epsilon: f64,
    /// What it has spent. In a population, what every person has spent at least, including future ones.
    pub epsilon_spent: f64,
    /// Whether no record or person can afford another such task.
    pub is_exhausted: bool,
    /// In a population, the number of known persons who cannot.
    pub persons_exhausted: Option<u64>,
}

/// Tasks of one series to which the lost node may have reported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissedSeries {
    /// ID of its first record.
    pub id: fieldmark_protocol::RecordId,
    /// Its name.
    pub name: String,
    /// Number of its windows or steps.
    pub tasks: u64,
    /// The dataset whose budget is charged; absent if none is.
    pub dataset: Option<String>,
    /// Whether a consent in the backup covered them.
    pub is_covered: bool,
    /// The number of them for which a leader holds a report of this identity.
    #[serde(default)]
    pub receipts: u64,
    /// Whether this identity signed its participation.
    #[serde(default)]
    pub is_signed: bool,
    /// Whether the owner has yet to state if it was joined, and with which dataset.
    #[serde(default)]
    pub needs_answer: bool,
}

impl MissedSeries {
    /// What proves that the series was joined, if anything does.
    #[must_use]
    pub fn evidence(&self) -> Option<String> {
        match self.receipts {
            0 => self.is_signed.then(|| "own signature".to_owned()),
            1 => Some("1 receipt".to_owned()),
            count => Some(format!("{count} receipts")),
        }
    }
}
