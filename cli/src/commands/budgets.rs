//! `budget`

mod reconcile;

use fieldmark_api::budgets::{BudgetView, Budgets, LimitBudget, RefundCharge, format_epsilon};
use fieldmark_api::persons::Period;
use fieldmark_api::series::UNRECONCILED;
use fieldmark_fl::privacy::{Delta, Epsilon, rho_limit};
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
        Some(BudgetAction::Reconcile(answers)) => reconcile::reconcile(global, answers, out),
        None => show(global, args, out),
    }
}

fn show(global: &Global, args: &Budget, out: &Output) -> anyhow::Result<()> {
    let found = Client::connect(global)?.get::<Budgets>("budgets")?;
    let Some(name) = args.dataset.as_deref() else {
        return out.result(&found, || table(&found, args.verbose));
    };
    let mut found = found.into_read();
    found
        .budgets
        .retain(|budget| budget.source == name || budget.datasets.iter().any(|dataset| dataset == name));
    if found.budgets.is_empty() {
        let message =
            format!("dataset, source or population '{name}' not found; list them with `fieldmark data list`");
        return Err(Failure::not_found(message).into());
    }
    out.result(&json!(found), || table(&found, args.verbose))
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
            table(&found, false)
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
            table(&found, false)
        )
    })
}

/// What was spent of a limit, and what is left. That is a fraction of ρ, because ε does not add up.
pub(super) fn account(spent: f64, limit: f64, delta: f64) -> String {
    let rho = |epsilon| Some(rho_limit(Epsilon::new(epsilon).ok()?, Delta::new(delta).ok()?).value());
    let used = rho(limit).map(|whole| rho(spent.min(limit)).unwrap_or(0.0) / whole);
    let left = used.map(|used| format!(", {:.1}% left", 100.0 * (1.0 - used)));
    let (spent, left) = (format_epsilon(spent), left.unwrap_or_default());
    format!("ε = {spent} spent{left} of a limit of ε = {limit}")
}

const COLUMNS: [&str; 7] = ["source", "datasets", "ε spent", "used", "left", "ε limit", "δ"];
const VERBOSE_COLUMNS: [&str; 7] = [
    "ε odometer",
    "ε sum",
    "reserved",
    "committed",
    "refunded",
    "charges",
    "accounting",
];
const LEGEND: &str =
    "ε does not add up, so what is left is a fraction of the budget. --verbose shows other bounds.";
const VERBOSE_LEGEND: &str = "ε spent: all charges together, if they did not depend on earlier results. ε odometer: a bound that \
     holds even if they did; it can be above a limit that holds. ε sum: the sum of each charge's own ε. Percentages are additive fractions \
     of the budget; --json reports them as ρ (rho), the parameter of zero-concentrated differential privacy.";

/// Why a budget can be above its limit.
const ABOVE: &str = "The limit was exceeded by charges that could not be refused: the earlier spending of traffic that shares this budget, reports that the node had lost, or a batch that was released after a refund.";

/// Budgets by source and the organisation's.
fn table(found: &Budgets, is_verbose: bool) -> String {
    let (header, legend) = match is_verbose {
        true => ([&COLUMNS[..], &VERBOSE_COLUMNS[..]].concat(), VERBOSE_LEGEND),
        false => (COLUMNS.to_vec(), LEGEND),
    };
    let budgets = || found.budgets.iter().chain(&found.organisation);
    let mut rows: Vec<Vec<String>> = budgets().map(row).collect();
    rows.iter_mut().for_each(|row| row.truncate(header.len()));
    let table = text::table(&header, &rows);
    let mut lines = vec![table, legend.to_owned()];
    lines.extend(
        budgets()
            .any(|budget| budget.population.is_none() && budget.epsilon_spent > budget.epsilon_limit)
            .then(|| ABOVE.to_owned()),
    );
    lines.extend(budgets().filter(|_| is_verbose).filter_map(label_checks));
    lines.extend(budgets().filter_map(persons));
    lines.extend(found.needs_reconciling.then(|| format!("\n{UNRECONCILED}")));
    lines.join("\n")
}

/// What label checks have spent, which only the odometer counts.
fn label_checks(budget: &BudgetView) -> Option<String> {
    let source = match budget.source.is_empty() {
        true => ORGANISATION,
        false => budget.source.as_str(),
    };
    (budget.rho_label_checks > 0.0).then(|| {
        format!(
            "Label checks of {}: ρ = {:.4}, which is within the limit and counts only in the odometer.",
            text::plain(source),
            budget.rho_label_checks
        )
    })
}

/// What the persons of a population have spent, or which population a source has joined.
fn persons(budget: &BudgetView) -> Option<String> {
    let source = text::plain(&budget.source);
    if let Some(population) = &budget.joined {
        return Some(format!(
            "\nSource '{source}' has joined population '{}' with its spending.",
            text::plain(population)
        ));
    }
    let spending = budget.population.as_ref()?;
    let if_any = |epsilon: f64, text: String| if epsilon > 0.0 { text } else { String::new() };
    let (latest, everyone) = (spending.epsilon_latest, spending.epsilon_everyone);
    let fields = text::fields(&[
        ("persons charged", spending.persons.to_string()),
        (
            "largest spending",
            format!("ε = {}", format_epsilon(spending.epsilon_largest)),
        ),
        (
            "median spending",
            format!("ε = {}", format_epsilon(spending.epsilon_median)),
        ),
        (
            "exhausted",
            if_any(
                latest,
                format!(
                    "{} cannot afford another task of ε = {}",
                    spending.exhausted,
                    format_epsilon(latest)
                ),
            ),
        ),
        (
            "charged to everyone",
            if_any(
                everyone,
                format!(
                    "ε = {}, for reports whose persons are unknown",
                    format_epsilon(everyone)
                ),
            ),
        ),
    ]);
    let exception = match spending.above_limit {
        0 => String::new(),
        count => format!(
            ", except {count} who had lost more before they were in it or before a restore, and are in no further report"
        ),
    };
    Some(format!(
        "\nPopulation '{source}': no person loses more than ε = {} at δ = {:e}{}{exception}. Its row shows the person who has spent most.\n{}",
        budget.epsilon_limit,
        budget.delta,
        Period::suffix(spending.period),
        text::indented(&fields)
    ))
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
        format_epsilon(budget.epsilon_composed),
        format!("{:.1}%", 100.0 * budget.part_used),
        part(budget.rho_remaining),
        budget.epsilon_limit.to_string(),
        format!("{:e}", budget.delta),
        format_epsilon(budget.epsilon_odometer),
        format_epsilon(budget.epsilon_stated),
        part(budget.rho_reserved),
        part(budget.rho_committed),
        part(budget.rho_refunded),
        budget.charges.to_string(),
        budget.accounting.trim_start_matches("filter in ").to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_runs_from_everything_left_to_nothing() {
        assert_eq!(
            account(0.0, 4.0, 1e-6),
            "ε = 0.00 spent, 100.0% left of a limit of ε = 4"
        );
        assert_eq!(
            account(4.001, 4.0, 1e-6),
            "ε = 4.01 spent, 0.0% left of a limit of ε = 4"
        );
    }

    #[test]
    fn the_table_names_the_organisation_and_shows_sums_by_state() {
        let budget = |source: &str| BudgetView {
            source: source.to_owned(),
            datasets: vec!["july".to_owned()],
            epsilon_composed: 1.1,
            epsilon_stated: 1.2,
            epsilon_odometer: 1.5,
            epsilon_spent: 1.4,
            epsilon_limit: 4.0,
            delta: 1e-6,
            rho_reserved: 0.25,
            rho_committed: 0.125,
            rho_refunded: 0.0,
            rho_limit: 0.5,
            rho_remaining: 0.125,
            rho_label_checks: 0.0025,
            part_used: 0.75,
            charges: 3,
            accounting: "filter in zCDP".to_owned(),
            population: None,
            joined: None,
        };
        let brief = table(
            &Budgets {
                budgets: vec![budget("ward")],
                organisation: None,
                needs_reconciling: false,
            },
            false,
        );
        let cells = Vec::from_iter(brief.lines().nth(1).unwrap().split_whitespace());
        assert_eq!(cells, ["ward", "july", "1.10", "75.0%", "25.0%", "4", "1e-6"]);
        let table = |budgets, organisation| {
            table(
                &Budgets {
                    budgets,
                    organisation,
                    needs_reconciling: false,
                },
                true,
            )
        };
        let shown = table(vec![budget("ward")], Some(budget("")));
        for part in [
            "ward",
            ORGANISATION,
            "1.20",
            "1.50",
            "1.10",
            "50.0%",
            "25.0%",
            "0.0%",
            "zCDP",
            "ρ = 0.0025",
        ] {
            assert!(shown.contains(part), "{part} is missing from\n{shown}");
        }
        assert!(!shown.contains(ABOVE), "{shown}");
        let mut above = budget("ward");
        above.epsilon_spent = 4.5;
        above.rho_label_checks = 0.0;
        assert!(table(vec![above], None).ends_with(ABOVE));
        let without = table(Vec::new(), None);
        assert!(!without.contains(ORGANISATION), "{without}");
    }
}
