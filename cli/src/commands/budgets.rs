//! `budget`

use fieldmark_api::budgets::{BudgetView, Budgets, LimitBudget, RefundCharge};
use serde_json::json;

use crate::args::{Budget, BudgetAction, BudgetLimit, BudgetRefund, Global};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// What the organisation's budget is called in the table.
const ORGANISATION: &str = "(organisation)";

/// `budget`
pub(crate) fn budget(global: &Global, args: &Budget, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        Some(BudgetAction::Limit(limit)) => set_limit(global, limit, out),
        Some(BudgetAction::Refund(refund)) => give_back(global, refund, out),
        None => show(global, args.dataset.as_deref(), out),
    }
}

fn show(global: &Global, name: Option<&str>, out: &Output) -> anyhow::Result<()> {
    let found = Client::connect(global)?.get::<Budgets>("budgets")?;
    let Some(name) = name else {
        return out.result(&found, || table(&found));
    };
    let mut found = found.into_read();
    found
        .budgets
        .retain(|budget| budget.source == name || budget.datasets.iter().any(|dataset| dataset == name));
    if found.budgets.is_empty() {
        let message = format!("dataset or source '{name}' not found; list them with `fieldmark data list`");
        return Err(Failure::not_found(message).into());
    }
    out.result(&json!(found), || table(&found))
}

fn set_limit(global: &Global, limit: &BudgetLimit, out: &Output) -> anyhow::Result<()> {
    let body = LimitBudget {
        epsilon: limit.epsilon,
        delta: limit.delta,
        raise: limit.raise,
    };
    let found = Client::connect(global)?.post::<Budgets>("budgets/limit", &body)?;
    out.result(&found, || {
        format!(
            "the organisation's privacy budget is ε = {} at δ = {:e}, across all data sources\n{}",
            limit.epsilon,
            limit.delta,
            table(&found)
        )
    })
}

fn give_back(global: &Global, refund: &BudgetRefund, out: &Output) -> anyhow::Result<()> {
    let body = RefundCharge {
        challenge: refund.challenge.clone(),
        one_that_aborted_is_honest: refund.one_that_aborted_is_honest,
    };
    let found = Client::connect(global)?.post::<Budgets>("budgets/refund", &body)?;
    out.result(&found, || {
        format!(
            "refunded the charge for '{}'\n{}",
            refund.challenge,
            table(&found)
        )
    })
}

/// What adds up and what does not.
const PARTS: &str = "ε declared: the sum of the ε values of all challenges and campaigns joined. ε spent: an upper bound on \
     their combined privacy loss, valid at any point in time. After a few charges this bound can exceed ε declared; after \
     many it is much lower. Used, reserved, committed, refunded and remaining are additive fractions of the total budget; \
     --json reports them as ρ (rho), the parameter of zero-concentrated differential privacy.";

/// Why a budget can be above its limit.
const ABOVE: &str = "The limit was exceeded: a batch was released after its charge had been refunded, so it was charged again.";

/// Budgets by source and the organisation's. What is spent is told by the odometer.
fn table(found: &Budgets) -> String {
    let budgets = || found.budgets.iter().chain(&found.organisation);
    let rows: Vec<Vec<String>> = budgets().map(row).collect();
    let table = text::table(
        &[
            "source",
            "datasets",
            "ε declared",
            "ε spent",
            "ε limit",
            "δ",
            "used",
            "reserved",
            "committed",
            "refunded",
            "remaining",
            "charges",
            "accounting",
        ],
        &rows,
    );
    let above = budgets().any(|budget| budget.epsilon_spent > budget.epsilon_limit);
    let above = if above {
        format!("\n{ABOVE}")
    } else {
        String::new()
    };
    format!("{table}\n{PARTS}{above}")
}

fn row(budget: &BudgetView) -> Vec<String> {
    let part = |rho: f64| format!("{:.1}%", 100.0 * rho / budget.rho_limit);
    let source = if budget.source.is_empty() {
        ORGANISATION
    } else {
        &budget.source
    };
    vec![
        source.to_owned(),
        text::joined(&budget.datasets),
        format!("{:.2}", budget.epsilon_stated),
        format!("{:.4}", budget.epsilon_spent),
        format!("{:.4}", budget.epsilon_limit),
        format!("{:e}", budget.delta),
        format!("{:.1}%", 100.0 * budget.part_used),
        part(budget.rho_reserved),
        part(budget.rho_committed),
        part(budget.rho_refunded),
        part(budget.rho_remaining),
        budget.charges.to_string(),
        budget.accounting.trim_start_matches("filter in ").to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_names_the_organisation_and_shows_sums_by_state() {
        let budget = |source: &str| BudgetView {
            source: source.to_owned(),
            datasets: vec!["july".to_owned()],
            epsilon_stated: 1.2,
            epsilon_spent: 1.5,
            epsilon_limit: 4.0,
            delta: 1e-6,
            rho_reserved: 0.25,
            rho_committed: 0.125,
            rho_refunded: 0.0,
            rho_limit: 0.5,
            rho_remaining: 0.125,
            part_used: 0.75,
            charges: 3,
            accounting: "filter in zCDP".to_owned(),
        };
        let table = |budgets, organisation| {
            table(&Budgets {
                budgets,
                organisation,
            })
        };
        let shown = table(vec![budget("ward")], Some(budget("")));
        for part in [
            "ward",
            ORGANISATION,
            "1.20",
            "1.5000",
            "75.0%",
            "50.0%",
            "25.0%",
            "0.0%",
            "zCDP",
        ] {
            assert!(shown.contains(part), "{part} is missing from\n{shown}");
        }
        assert!(!shown.contains(ABOVE), "{shown}");
        let mut above = budget("ward");
        above.epsilon_spent = 4.5;
        assert!(table(vec![above], None).ends_with(ABOVE));
        let without = table(Vec::new(), None);
        assert!(!without.contains(ORGANISATION), "{without}");
    }
}
