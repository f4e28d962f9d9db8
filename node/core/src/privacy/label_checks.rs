//! The label checks of each data source: their verdicts, and what they have spent of the budgets' headroom.
//!
//! A check is never refunded. A list that cannot be read stays where it is, and counts as the whole headroom.
//!
//! Layout in `Column::Meta`: `label-checks/` ‖ source → the source's checks, oldest first. They hold no count, label or noise.

use fieldmark_fl::budget::Filter;
use fieldmark_fl::label_check::Cause;
use fieldmark_fl::privacy::Rho;
use fieldmark_fl::privacy::headroom::headroom;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use serde::{Deserialize, Serialize};

use super::budgets;
use super::persons::Population;
use crate::kernel::table::Table;

/// The prefix of their keys.
pub const PREFIX: &[u8] = b"label-checks/";
const CHECKS: Table<Vec<LabelCheck>> = Table::new(Column::Meta, PREFIX);

/// One draw of noise, and its verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LabelCheck {
    pub(crate) series: RecordId,
    /// Of how the labels were read: the dataset's options, the label map, and whether that was stated.
    pub(crate) mapping: ContentHash,
    /// Of the dataset's version and the releases.
    pub(crate) inputs: ContentHash,
    pub(crate) tested_chance: bool,
    pub(crate) sigma_squared: u64,
    pub(crate) at_ms: u64,
    pub(crate) refusal: Option<Cause>,
}

/// What these checks cost together.
pub(crate) fn cost<'c>(checks: impl IntoIterator<Item = &'c LabelCheck>) -> Rho {
    let each =
        |check: &LabelCheck| Rho::of_gaussian(1, check.sigma_squared).unwrap_or(Rho::from_units(u64::MAX));
    checks.into_iter().map(each).fold(Rho::ZERO, Rho::saturating_add)
}

/// The checks of a source; `None` if they cannot be read.
pub(crate) fn of_source(store: &dyn Read, source: &str) -> Result<Option<Vec<LabelCheck>>, StoreError> {
    readable(
        CHECKS
            .get(store, source.as_bytes())
            .map(Option::unwrap_or_default),
    )
}

/// Writes all checks of a source.
pub(crate) fn put(writes: &mut Batch, source: &str, checks: Vec<LabelCheck>) {
    CHECKS.put(writes, source.as_bytes(), &checks);
}

/// Whether a source has paid for a check, and so must not be forgotten.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn exists(store: &dyn Read, source: &str) -> Result<bool, StoreError> {
    Ok(store.get(Column::Meta, &CHECKS.key(source.as_bytes()))?.is_some())
}

/// What each unit of a source has spent. Given its `population`, earlier periods do not count.
pub(super) fn spent(
    store: &dyn Read,
    source: &str,
    filter: &Filter,
    population: Option<&Population>,
) -> Result<Rho, StoreError> {
    let counts = |check: &&LabelCheck| population.is_none_or(|own| !own.is_earlier_period(check.at_ms));
    Ok(match of_source(store, source)? {
        Some(checks) => cost(checks.iter().filter(counts)),
        None => headroom_of(filter),
    })
}

/// What all sources have spent under the organisation's `promise`.
pub(super) fn spent_by_all(store: &dyn Read, promise: &Filter) -> Result<Rho, StoreError> {
    Ok(match readable(CHECKS.all(store))? {
        Some(lists) => cost(lists.iter().flatten()),
        None => headroom_of(promise),
    })
}

/// The least headroom that is left of a source's budget and of the organisation's; `None` if there is neither.
pub(crate) fn left(store: &dyn Read, source: &str, now: u64) -> Result<Option<Rho>, StoreError> {
    let own = budgets::closed(budgets::filter(store, source))?;
    let promise = budgets::closed(budgets::organisation_promise(store))?;
    let (Ok(own), Ok(promise), Ok(population)) = (own, promise, Population::read(store, source, now)?) else {
        return Ok(Some(Rho::ZERO));
    };
    let mut left = Vec::new();
    if let Some(filter) = own {
        left.push(headroom_of(&filter).saturating_sub(spent(store, source, &filter, population.as_ref())?));
    }
    if let Some(promise) = promise {
        left.push(headroom_of(&promise).saturating_sub(spent_by_all(store, &promise)?));
    }
    Ok(left.into_iter().min())
}

/// The headroom of a budget, at its own δ.
pub(super) fn headroom_of(filter: &Filter) -> Rho {
    headroom(filter.epsilon(), filter.delta())
}

fn readable<T>(read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(StoreError::Damaged(_)) => Ok(None),
        read => read.map(Some),
    }
}
