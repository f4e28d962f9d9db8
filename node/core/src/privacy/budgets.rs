//! Privacy budgets: the filter of each data source, and the one of the whole organisation.
//!
//! A source's filter is one value under its name; every charge is written there in the same durable
//! batch as what it pays for. The organisation's budget, which its owner may set, is one more filter
//! over all sources. Its state is what the sources' filters hold, read together, so that the two
//! cannot disagree after any crash: only its promise is stored, under a key that no source can have.
//!
//! Nothing here knows the time, so clocks that jump change nothing. A budget written by a newer
//! program ends the node with an error that says so; nothing is spent then. One that cannot be read stays where
//! it is and counts as spent: nothing is charged to it, and nothing to the organisation's while it is there.

use fieldmark_fl::budget::{Accounting, BudgetError, ChargeId, DecodeError, Filter, Order};
use fieldmark_fl::privacy::{Delta, EPSILON_MAX, Epsilon, Relation, Rho};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};
use fieldmark_results::Remedy;

use super::{label_checks, sharing};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Reply};

/// Key of the organisation's promise: names of sources start with a letter or digit.
pub(crate) const ORGANISATION: &[u8] = b"\0organisation";

/// ε of a source's budget where none is stated.
pub const EPSILON_DEFAULT: f64 = 4.0;
/// δ of a source's budget where none is stated.
pub const DELTA_DEFAULT: f64 = 1e-6;

/// What to do about a budget or sketch that cannot be read.
const RESTORE: &str = "restore the data directory from a backup";

/// Makes a refusal of a budget or sketch that cannot be read: the node goes on, and nothing is spent.
pub(crate) fn closed<T>(read: Result<T, StoreError>) -> Checked<T> {
    match read {
        Err(StoreError::Damaged(damage)) if matches!(damage.column, Column::Budgets | Column::Datasets) => {
            let message = format!(
                "{damage}; the amount already spent is unknown, so no more budget can be spent: {RESTORE}"
            );
            refuse("budget", message)
        }
        read => read.map(Ok),
    }
}

/// Budgets that cannot be read, and what that means.
pub(crate) fn unreadable(store: &dyn Read) -> Result<Vec<(Damage, String)>, StoreError> {
    let mut found = Vec::new();
    for (key, value) in store.scan_all(Column::Budgets, &[])? {
        if let Err(StoreError::Damaged(damage)) = decode(&key, &value) {
            let whose = if key == ORGANISATION {
                "the organisation's budget".to_owned()
            } else {
                format!("the budget of source '{}'", String::from_utf8_lossy(&key))
            };
            found.push((damage, format!("{whose} counts as spent; {RESTORE}")));
        }
    }
    Ok(found)
}

/// How a new source's losses are added up.
fn accounting(budget: &SourceBudget) -> Result<Accounting, CommandError> {
    let order = budget.order.map(Order::new).transpose();
    let order = order.map_err(invalid)?;
    Ok(order.map_or(Accounting::Zcdp, Accounting::Renyi))
}

/// The filter of a new source.
pub(super) fn fresh(budget: &SourceBudget, relation: Relation) -> Result<Filter, CommandError> {
    let accounting = accounting(budget)?;
    let epsilon = Epsilon::new(budget.epsilon.unwrap_or(EPSILON_DEFAULT)).map_err(invalid)?;
    let delta = Delta::new(budget.delta.unwrap_or(DELTA_DEFAULT)).map_err(invalid)?;
    Filter::with_accounting(relation, accounting, epsilon, delta).map_err(|error| match accounting {
        Accounting::Renyi(order) => invalid(format!(
            "Rényi order {order} leaves no usable budget for epsilon {} at delta {:e}: choose a higher order, or omit it",
            epsilon.value(),
            delta.value()
        )),
        _ => invalid(error),
    })
}

/// The filter that a source has or gets, and whether it is there already.
pub(crate) fn of_source(store: &dyn Read, source: &str, budget: &SourceBudget) -> Checked<(Filter, bool)> {
    let accounting = or_refuse!(accounting(budget));
    let known = or_refuse!(closed(filter(store, source))?);
    if let Some(known) = known {
        if budget.order.is_some() && known.accounting() != accounting {
            let message = format!(
                "the budget of source '{source}' is tracked {}, which was fixed when it was created",
                known.accounting()
            );
            return refuse_with("conflict", message, Remedy::OmitOrder);
        }
        let (epsilon, delta) = (known.epsilon().value(), known.delta().value());
        let differs = |stated: Option<f64>, has: f64| stated.is_some_and(|stated| stated != has);
        if differs(budget.epsilon, epsilon) || differs(budget.delta, delta) {
            let message = format!(
                "the budget of {} '{source}' is epsilon {epsilon} at delta {delta:e}, which was fixed when it was \
                 created",
                if known.is_per_person() {
                    "population"
                } else {
                    "source"
                }
            );
            return refuse_with("conflict", message, Remedy::OmitBudget);
        }
        return Ok(Ok((known, true)));
    }
    if budget.order.is_some() && !matches!(closed(organisation_promise(store))?, Ok(None)) {
        let message = "the organisation's budget uses zCDP accounting, which cannot include a source tracked at a single \
            Rényi order";
        return refuse_with("conflict", message, Remedy::OmitOrder);
    }
    Ok(fresh(budget, Relation::AddOrRemoveOneRecord).map(|filter| (filter, false)))
}

/// The filter of a data source.
///
/// # Errors
/// [`StoreError`] when the store fails, is damaged, or was written by a newer program.
pub fn filter(store: &dyn Read, source: &str) -> Result<Option<Filter>, StoreError> {
    read(store, source.as_bytes())
}

/// Writes the filter of a data source.
pub(crate) fn put_filter(batch: &mut Batch, source: &str, filter: &Filter) {
    batch.put(Column::Budgets, source.as_bytes(), filter.encode());
}

/// Forgets the filter of a data source to which nothing was ever charged.
pub(crate) fn delete_filter(batch: &mut Batch, source: &str) {
    batch.delete(Column::Budgets, source.as_bytes());
}

/// The source's filter with a charge set aside, if it, the budgets that it shares and the organisation's can pay. The caller
/// writes it in the same batch as what it pays for.
pub(crate) fn charged(
    store: &dyn Read,
    source: &str,
    id: ChargeId,
    relation: Relation,
    rho: Rho,
) -> Checked<Filter> {
    let Some(mut charged) = or_refuse!(closed(filter(store, source))?) else {
        let message = format!("data source '{source}' has no budget");
        return refuse("not-found", message);
    };
    if let Err(error) = charged.reserve_under(id, relation, rho) {
        let (epsilon, delta) = (charged.epsilon().value(), charged.delta().value());
        let kind = if charged.is_per_person() {
            "population"
        } else {
            "data source"
        };
        let message = format!("{kind} '{source}' (budget: epsilon {epsilon} at delta {delta:e}): {error}");
        return refuse_with("budget", message, Remedy::SeeBudgets);
    }
    let Some(charge) = charged.charge(&id) else {
        let message = format!("the charge was not recorded for data source '{source}'");
        return refuse("budget", message);
    };
    or_refuse!(sharing::check(store, source, &charged)?);
    let promise = or_refuse!(closed(organisation_promise(store))?);
    if let Some(promise) = promise {
        let sources = or_refuse!(closed(filters(store))?);
        let whole = over_sources(&promise, &sources).and_then(|mut whole| {
            let id = organisation_charge(source, &id);
            whole.reserve_under(id, charged.relation(), charge.rho)
        });
        if let Err(error) = whole {
            let message = format!("the organisation's budget: {error}");
            return refuse_with("budget", message, Remedy::SeeBudgets);
        }
    }
    Ok(Ok(charged))
}

/// Sets the organisation's budget. Nothing is changed unless everything spent so far fits.
pub(crate) fn set_organisation_limit(
    ctx: &mut Context<'_>,
    epsilon: f64,
    delta: f64,
    raise: bool,
) -> CommandResult {
    let parts = Epsilon::new(epsilon).and_then(|epsilon| Ok((epsilon, Delta::new(delta)?)));
    let (epsilon, delta) = or_refuse!(parts.map_err(invalid));
    let promise = or_refuse!(Filter::new(Relation::AddOrRemoveOneRecord, epsilon, delta).map_err(invalid));
    let before = or_refuse!(closed(organisation_promise(&ctx.view))?);
    let sources = or_refuse!(closed(filters(&ctx.view))?);
    if let Some(before) = before
        && promise.limit() > before.limit()
        && !raise
    {
        let message = format!(
            "this raises the organisation's limit from epsilon {} at delta {:e}: future results may reveal more about a \
             record than the current guarantee allows",
            before.epsilon().value(),
            before.delta().value()
        );
        return refuse_with("refused", message, Remedy::ConfirmRaise);
    }
    if let Err(error) = fits(&promise, &sources) {
        let message = format!(
            "epsilon {} at delta {:e}: {error}",
            epsilon.value(),
            delta.value()
        );
        return refuse("budget", message);
    }
    if label_checks::spent_by_all(&ctx.view, &promise)? > label_checks::headroom_of(&promise) {
        let message = format!(
            "label checks have already spent more than epsilon {} allows them",
            epsilon.value()
        );
        return refuse("budget", message);
    }
    ctx.put(Column::Budgets, ORGANISATION, promise.encode());
    Ok(Ok(Reply::Limited))
}

/// The filters of all data sources, by name.
pub(crate) fn filters(store: &dyn Read) -> Result<Vec<(String, Filter)>, StoreError> {
    let each = |(name, filter): (String, Result<Filter, StoreError>)| Ok((name, filter?));
    sources(store)?.into_iter().map(each).collect()
}

/// The filters that can be read, to be shown.
pub(crate) fn readable_filters(store: &dyn Read) -> Result<Vec<(String, Filter)>, StoreError> {
    let mut found = Vec::new();
    for (name, filter) in sources(store)? {
        found.extend(closed(filter)?.ok().map(|filter| (name, filter)));
    }
    Ok(found)
}

type Source = (String, Result<Filter, StoreError>);

fn sources(store: &dyn Read) -> Result<Vec<Source>, StoreError> {
    let mut all = store.scan_all(Column::Budgets, &[])?;
    all.retain(|(key, _)| key != ORGANISATION);
    let source =
        |(key, value): (Vec<u8>, Vec<u8>)| (String::from_utf8_lossy(&key).into_owned(), decode(&key, &value));
    Ok(all.into_iter().map(source).collect())
}

/// The organisation's promise, as a filter without charges.
pub(crate) fn organisation_promise(store: &dyn Read) -> Result<Option<Filter>, StoreError> {
    read(store, ORGANISATION)
}

pub(crate) fn over_sources(promise: &Filter, sources: &[(String, Filter)]) -> Result<Filter, BudgetError> {
    let sources = sources.iter().map(|(name, filter)| (name.as_str(), filter));
    promise.over(sources, organisation_charge)
}

/// Whether everything spent so far is within a promise.
fn fits(promise: &Filter, sources: &[(String, Filter)]) -> Result<(), BudgetError> {
    let (epsilon, delta) = (promise.epsilon(), promise.delta());
    // Added up under the widest promise, so that the error can say what the sum is.
    let widest = Epsilon::new(EPSILON_MAX).unwrap_or(epsilon);
    let widest = promise.with_promise(widest, delta)?;
    over_sources(&widest, sources)?.with_promise(epsilon, delta)?;
    Ok(())
}

/// A charge of a source in the organisation's filter. One batch may be charged to two sources, when the
/// first try failed after its charge, and both count.
fn organisation_charge(source: &str, id: &ChargeId) -> ChargeId {
    let parts = [
        b"fieldmark/v1/organisation-charge\0".as_slice(),
        id,
        source.as_bytes(),
    ];
    *ContentHash::of(&parts.concat()).as_bytes()
}

fn read(store: &dyn Read, key: &[u8]) -> Result<Option<Filter>, StoreError> {
    let bytes = store.get(Column::Budgets, key)?;
    bytes.map(|bytes| decode(key, &bytes)).transpose()
}

fn decode(key: &[u8], bytes: &[u8]) -> Result<Filter, StoreError> {
    Filter::decode(bytes).map_err(|error| match error {
        DecodeError::FutureVersion { .. } => StoreError::newer(Column::Budgets, key, error),
        error => StoreError::damaged(Column::Budgets, key, error),
    })
}

/// The promise of a data source's budget. It is fixed when the source is made; what is stated for a source that is
/// known must be what it has.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct SourceBudget {
    /// ε, above 0 and at most 100; `None` for [`EPSILON_DEFAULT`].
    pub epsilon: Option<f64>,
    /// δ, above 0 and below 1; `None` for [`DELTA_DEFAULT`].
    pub delta: Option<f64>,
    /// The Rényi order that losses are added up at, above 1 and at most 10⁶; `None` for zCDP, which holds at
    /// every order.
    pub order: Option<f64>,
}

#[cfg(test)]
mod tests;
