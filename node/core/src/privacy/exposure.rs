//! The privacy loss that a preview states: of its charge, of everything that its terms allow, and with earlier spending.

use fieldmark_api::budgets::Price;
use fieldmark_api::challenges::{JoinPreview, PrivacyLoss, Revealed};
use fieldmark_fl::privacy::meaning::Meaning;
use fieldmark_fl::privacy::zcdp::epsilon_of_real;
use fieldmark_fl::privacy::{Delta, Epsilon, Relation, Rho, rho_limit};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;

use super::persons::Population;
use super::{attack, budgets};

/// The bounds for one charge. `rho` is `None` for a task with invalid noise, which nobody can join.
#[must_use]
pub fn of_charge(epsilon: f64, delta: Delta, rho: Option<Rho>, relation: Relation) -> Revealed {
    let meaning = Meaning::of(epsilon, delta);
    let (method, accuracy) = match rho {
        Some(rho) => (attack::METHOD, attack::accuracy_max(rho.value())),
        None => ("epsilon-delta", meaning.right_guess_max(0.5)),
    };
    Revealed {
        epsilon,
        delta: delta.value(),
        neighbouring: relation.to_string(),
        odds_factor: meaning.odds_factor(),
        right_guess_max: rounded_up(accuracy),
        method: Some(method.to_owned()),
        rho: rho.map(Rho::value),
        series: None,
        earlier: None,
        with_earlier: None,
    }
}

/// Adds the earlier spending of the budget that pays `price`, for a unit that is charged up to so many `times`.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn add_spending(
    store: &dyn Read,
    reveals: &mut Revealed,
    price: &Price,
    times: u32,
) -> Result<(), StoreError> {
    let rho = charged(store, &price.source)?;
    reveals.earlier = rho.and_then(|rho| loss(rho.value(), reveals.delta));
    add_totals(reveals, Some(price), price.rho_cost * f64::from(times));
    Ok(())
}

/// Extends a preview to a standing consent with this limit.
pub fn allow_up_to(preview: &mut JoinPreview, epsilon_max: f64) {
    let rho = match (Epsilon::new(epsilon_max), Delta::new(preview.reveals.delta)) {
        (Ok(epsilon), Ok(delta)) => rho_limit(epsilon, delta).value(),
        // ρ is below an ε that is too large to be converted.
        _ => epsilon_max,
    };
    if preview.reveals.rho.is_some_and(|once| rho > once) {
        add_totals(&mut preview.reveals, preview.costs.as_ref(), rho);
    }
}

/// Makes a preview state the guarantee for a person.
pub fn for_persons(preview: &mut JoinPreview, task: &Task) {
    preview.per_person = true;
    preview.windows_per_person = task.windows_per_person();
    preview.reveals.neighbouring = Relation::AddOrRemoveOnePerson.to_string();
}

/// Sets the totals of terms that may charge `rho`.
fn add_totals(reveals: &mut Revealed, price: Option<&Price>, rho: f64) {
    // A budget that never starts again stops the charges at its limit.
    let lasting = price.filter(|price| price.period.is_none() && price.rho_after.is_some());
    let limit = lasting.map_or(f64::INFINITY, |price| price.rho_limit);
    let is_more = reveals.rho.is_some_and(|once| rho.min(limit) > once);
    reveals.series = loss(rho.min(limit), reveals.delta).filter(|_| is_more);
    let total = reveals
        .earlier
        .map(|earlier| (earlier.rho + rho).min(limit).max(earlier.rho));
    reveals.with_earlier = total.and_then(|total| loss(total, reveals.delta));
}

/// The most that any unit of a source has been charged, over all periods; `None` if its budget is unreadable.
pub(super) fn charged(store: &dyn Read, source: &str) -> Result<Option<Rho>, StoreError> {
    // Read at the end of time, all holds have lapsed. They have revealed nothing, and one may be for the previewed task.
    match Population::read(store, source, u64::MAX)? {
        Ok(Some(population)) => {
            let costs = population.costs(0);
            let mut largest = costs.everyone;
            let unreadable = population.each(store, |history| largest = largest.max(costs.spent(history)))?;
            Ok((unreadable == 0).then_some(largest))
        }
        Ok(None) => Ok(match budgets::filter(store, source)? {
            Some(filter) => super::sharing::with_traffic(store, source, filter)?
                .ok()
                .map(|shared| shared.spent()),
            None => Some(Rho::ZERO),
        }),
        Err(_) => Ok(None),
    }
}

fn loss(rho: f64, delta: f64) -> Option<PrivacyLoss> {
    Some(PrivacyLoss {
        // Charges are whole multiples of 10⁻¹².
        rho: (rho * 1e12).round() / 1e12,
        epsilon: rounded_up(epsilon_of_real(rho, Delta::new(delta).ok()?)),
        right_guess_max: rounded_up(attack::accuracy_max(rho)),
    })
}

fn rounded_up(value: f64) -> f64 {
    (value * 1e6).ceil() / 1e6
}

#[cfg(test)]
mod tests {
    use fieldmark_api::persons::Period;

    use super::*;

    fn revealed(rho: Rho) -> Revealed {
        of_charge(
            4.0,
            Delta::new(1e-6).unwrap(),
            Some(rho),
            Relation::AddOrRemoveOneRecord,
        )
    }

    #[test]
    fn an_attacker_stays_below_70_percent_at_epsilon_4() {
        let rho = rho_limit(Epsilon::new(4.0).unwrap(), Delta::new(1e-6).unwrap());
        assert!((0.692_064..0.692_07).contains(&revealed(rho).right_guess_max));
    }

    #[test]
    fn windows_and_earlier_spending_add_up_beyond_the_limit_only_over_periods() {
        for (period, total) in [(None, 0.8), (Some(Period::Year), 1.0)] {
            let price = Price {
                source: "patients".into(),
                epsilon_limit: 7.0,
                delta: 1e-6,
                rho_limit: 0.8,
                rho_cost: 0.1,
                rho_before: 0.8,
                rho_after: Some(0.7),
                per_person: true,
                period,
            };
            let mut reveals = revealed(Rho::from_units(100_000_000_000));
            reveals.earlier = loss(0.7, 1e-6);
            add_totals(&mut reveals, Some(&price), 0.3);
            assert!(reveals.series.unwrap().to_string().ends_with("at most 68.9%"));
            assert_eq!(reveals.with_earlier.unwrap().rho, total);
        }
    }
}
