//! Links by which a dataset's source shares its budget with the source of some traffic.
//!
//! Both keep their own charges and limits. In addition, their spending together must stay within the dataset's limit, once the dataset
//! has spent anything. A request enters one window of one series, so each pair counts alone. Joins make the links
//! (`series/sharing.rs`), and `docs/explanation/privacy-series.md` has the argument.
//!
//! Layout in `Column::Meta`: `persons/t/` ‖ dataset's source ‖ 0 ‖ traffic's source → `shared` or `distinct`. Backups carry that
//! prefix. An unreadable value counts as shared.

use std::collections::BTreeMap;

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::datasets::is_traffic_dataset;
use fieldmark_fl::budget::{ChargeId, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::Remedy;

use super::{budgets, generations, populations};
use crate::kernel::context::{Checked, invalid, or_refuse};
use crate::kernel::output::CommandError;

const PREFIX: &str = "persons/t/";
const DISTINCT: &[u8] = b"distinct";
/// Stands for the traffic's spending in a filter that is never stored.
const TRAFFIC_CHARGE: ChargeId = *b"fieldmark/v1/linked-traffic\0\0\0\0\0";

/// The source of a dataset, and that of some traffic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pair {
    pub(crate) dataset: String,
    pub(crate) traffic: String,
}

/// What is stored about a pair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    /// They share the dataset's budget.
    Shared,
    /// The owner has stated that no record is among the requests, so later joins leave the budgets separate.
    Distinct,
}

impl Pair {
    pub(crate) fn new(dataset: &str, traffic: &str) -> Self {
        Self {
            dataset: dataset.to_owned(),
            traffic: traffic.to_owned(),
        }
    }

    /// Writes its link, or deletes it.
    pub(crate) fn set(&self, writes: &mut Batch, link: Option<Link>) {
        let key = format!("{PREFIX}{}\0{}", self.dataset, self.traffic);
        match link {
            Some(Link::Shared) => writes.put(Column::Meta, key, b"shared".as_slice()),
            Some(Link::Distinct) => writes.put(Column::Meta, key, DISTINCT),
            None => writes.delete(Column::Meta, key),
        }
    }

    /// The refusal of a `total` that exceeds the limit of the dataset's `filter`. The budget of a source that `is_new` can still be raised.
    pub(crate) fn refusal(&self, filter: &Filter, total: Rho, is_new: bool) -> CommandError {
        let needed = filter.accounting().epsilon(total, filter.delta());
        let message = format!(
            "data source '{}' (budget: epsilon {}, shared with the traffic '{}'): together they would spend epsilon {}",
            self.dataset,
            filter.epsilon().value(),
            self.traffic,
            format_epsilon(needed)
        );
        let epsilon = is_new.then(|| needed.ceil().to_string());
        let remedy = match (is_traffic_dataset(&self.dataset), is_new) {
            (false, _) => Remedy::SeparateTraffic { epsilon },
            (true, true) => Remedy::RaiseBudget { epsilon },
            (true, false) => Remedy::SeeBudgets,
        };
        CommandError::new("budget", message).with(remedy)
    }
}

/// Every stored link.
pub(crate) fn links(store: &dyn Read) -> Result<BTreeMap<Pair, Link>, StoreError> {
    let read = |(key, value): (Vec<u8>, Vec<u8>)| {
        let key = String::from_utf8_lossy(&key);
        let (dataset, traffic) = key.strip_prefix(PREFIX)?.split_once('\0')?;
        let link = match value == DISTINCT {
            true => Link::Distinct,
            false => Link::Shared,
        };
        Some((Pair::new(dataset, traffic), link))
    };
    let rows = store.scan_all(Column::Meta, PREFIX.as_bytes())?;
    Ok(rows.into_iter().filter_map(read).collect())
}

/// The pairs that share a budget.
pub(crate) fn shared(store: &dyn Read) -> Result<Vec<Pair>, StoreError> {
    let mut all = links(store)?;
    all.retain(|_, link| *link == Link::Shared);
    Ok(all.into_keys().collect())
}

/// Whether a dataset's source shares its budget with the source of some traffic.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_shared(store: &dyn Read, dataset: &str, traffic: &str) -> Result<bool, StoreError> {
    Ok(shared(store)?.contains(&Pair::new(dataset, traffic)))
}

/// The traffic that shares the budget of a dataset's generation, although the owner stated that the previous one was distinct from it.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn linked_again(store: &dyn Read, dataset: &str) -> Result<Vec<String>, StoreError> {
    let Some(previous) = generations::earlier_sources(store, dataset)?.pop() else {
        return Ok(Vec::new());
    };
    let mut all = links(store)?;
    all.retain(|pair, link| pair.dataset == previous && *link == Link::Distinct);
    Ok(all.into_keys().map(|pair| pair.traffic).collect())
}

/// A copy of a source's filter that also holds the largest spending of its linked traffic. It must never be stored.
pub(crate) fn with_traffic(store: &dyn Read, source: &str, mut filter: Filter) -> Checked<Filter> {
    let mut largest = Rho::ZERO;
    for pair in shared(store)?.iter().filter(|pair| pair.dataset == source) {
        largest = largest.max(or_refuse!(spent(store, &pair.traffic)?));
    }
    if largest > Rho::ZERO && !filter.is_per_person() {
        filter.charge_sent(TRAFFIC_CHARGE, largest);
        or_refuse!(filter.commit(&TRAFFIC_CHARGE).map_err(invalid));
    }
    Ok(Ok(filter))
}

/// The filters of the datasets whose budgets some traffic shares.
pub(crate) fn dataset_filters(store: &dyn Read, traffic: &str) -> Checked<Vec<Filter>> {
    let mut filters = Vec::new();
    for pair in shared(store)?.iter().filter(|pair| pair.traffic == traffic) {
        filters.extend(or_refuse!(budgets::closed(budgets::filter(
            store,
            &pair.dataset
        ))?));
    }
    Ok(Ok(filters))
}

/// What a source has spent.
pub(crate) fn spent(store: &dyn Read, source: &str) -> Checked<Rho> {
    let filter = or_refuse!(budgets::closed(budgets::filter(store, source))?);
    Ok(Ok(filter.map_or(Rho::ZERO, |filter| filter.spent())))
}

/// Refuses the unsaved `charged` filter of a source if a budget that it shares cannot pay.
pub(super) fn check(store: &dyn Read, source: &str, charged: &Filter) -> Checked<()> {
    for pair in shared(store)? {
        let (dataset, traffic) = if pair.dataset == source {
            (Some(charged.clone()), or_refuse!(spent(store, &pair.traffic)?))
        } else if pair.traffic == source {
            // The persons of a population have been charged only for what the traffic had spent when the dataset joined it.
            if charged.spent() > or_refuse!(spent(store, source)?) {
                or_refuse!(populations::takes_records(store, &pair.dataset)?);
            }
            let dataset = or_refuse!(budgets::closed(budgets::filter(store, &pair.dataset))?);
            (dataset, charged.spent())
        } else {
            continue;
        };
        if let Some(dataset) = dataset.filter(|own| own.spent() > Rho::ZERO && !own.is_per_person())
            && dataset.spent().saturating_add(traffic) > dataset.limit()
        {
            return Ok(Err(pair.refusal(
                &dataset,
                dataset.spent().saturating_add(traffic),
                false,
            )));
        }
    }
    Ok(Ok(()))
}

/// Links a new generation with all traffic that the previous one has a link with. A statement covered only the records of its time.
pub(super) fn inherit(
    store: &dyn Read,
    writes: &mut Batch,
    previous: &str,
    source: &str,
) -> Result<(), StoreError> {
    for pair in links(store)?.keys().filter(|pair| pair.dataset == previous) {
        Pair::new(source, &pair.traffic).set(writes, Some(Link::Shared));
    }
    Ok(())
}

/// Moves the links of a source that is forgotten to the one that takes its dataset. A statement does not extend to that source.
pub(super) fn transfer(
    store: &dyn Read,
    writes: &mut Batch,
    left: &str,
    source: &str,
) -> Result<(), StoreError> {
    for (pair, link) in links(store)?.into_iter().filter(|(pair, _)| pair.dataset == left) {
        pair.set(writes, None);
        if link == Link::Shared && pair.traffic != source {
            Pair::new(source, &pair.traffic).set(writes, Some(link));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
