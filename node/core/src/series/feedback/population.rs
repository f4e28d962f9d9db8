//! Which population pays for a feedback series.
//!
//! On a node with a population, a request that names a person is charged to that person or enters no report, unless the owner has
//! opted out. A series never changes its unit by itself: one request would decide that, and everyone would pay its earlier windows.

use std::collections::BTreeSet;

use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_results::Remedy;

use super::{Enrolment, TrafficChoice};
use crate::kernel::context::{Checked, Context, or_refuse, refuse, refuse_with};
use crate::privacy::datasets::{self, Dataset};
use crate::privacy::populations::Entering;
use crate::privacy::{budgets, populations};
use crate::served::{entry, view};

/// [`TrafficChoice::lacks_persons`] for the traffic of the `chosen` models. It reads all stored requests, so call it rarely.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn lacks_persons(store: &dyn Read, task: &Task, chosen: Vec<String>) -> Result<bool, StoreError> {
    if populations::names(store)?.is_empty() {
        return Ok(false);
    }
    let names = super::traffic(store, task, chosen)?;
    let mut models = view::models(store)?;
    models.retain(|model| names.contains(&model.name) || task.statistics.releases.contains(&model.id));
    let (mut unnamed, mut persons) = (0, BTreeSet::new());
    view::each(store, |kept| {
        if models.iter().any(|model| model.id == kept.release) {
            unnamed += usize::from(kept.person.is_none());
            persons.extend(kept.person);
        }
        Ok(())
    })?;
    // One odd request, or one person with many, must not change the unit of all others.
    Ok(unnamed > persons.len())
}

/// Whether the series with this dataset leaves out the requests that name a person.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn excludes_persons(store: &dyn Read, dataset: &str) -> Result<bool, StoreError> {
    let is_decided =
        datasets::declared(store, dataset)?.is_some_and(|data| data.has_persons || data.no_population);
    Ok(!is_decided && !populations::names(store)?.is_empty())
}

/// The members of a window that may be reported. Its pool can have requests from before the node had a population.
pub(super) fn reportable(
    store: &dyn Read,
    dataset: &str,
    members: Vec<ServedId>,
) -> Result<Vec<ServedId>, StoreError> {
    if !excludes_persons(store, dataset)? {
        return Ok(members);
    }
    let mut unnamed = Vec::new();
    for id in members {
        if entry::member(store, &id)?
            .iter()
            .all(|kept| kept.person.is_none())
        {
            unnamed.push(id);
        }
    }
    Ok(unnamed)
}

/// Whether the task or the policy allows only reports with persons.
pub(super) fn is_required(ctx: &Context<'_>, task: &Task) -> bool {
    task.statistics.extra.per_person || ctx.shared.policy.company.allows_records().is_err()
}

/// The population that pays for a series; `None` if it counts requests.
pub(super) fn choose(
    ctx: &Context<'_>,
    task: &Task,
    enrolment: &Enrolment,
    joining: &TrafficChoice,
) -> Checked<Option<String>> {
    let dataset = &enrolment.dataset;
    let needs_one = joining.population.is_some() || is_required(ctx, task);
    if enrolment.no_population {
        if needs_one {
            let message = "the series cannot be joined without a population: you named one, or its task or policy.toml requires persons";
            return refuse("invalid", message);
        }
        or_refuse!(populations::takes_records(&ctx.view, dataset)?);
        return Ok(Ok(None));
    }
    // Everyone would pay the earlier windows, so that needs the owner's explicit choice.
    let source = datasets::declared(&ctx.view, dataset)?.map_or_else(|| dataset.clone(), |data| data.source);
    let own = budgets::closed(budgets::filter(&ctx.view, &source))?;
    let has_spent = own.map_or(true, |own| {
        own.is_some_and(|filter| filter.charges().next().is_some())
    });
    let is_default =
        !joining.lacks_persons && joining.source.is_none() && !populations::names(&ctx.view)?.is_empty();
    let is_chosen = needs_one || has_persons(&ctx.view, dataset)?;
    if is_default && has_spent && !is_chosen {
        let message = "this series has reported outside the node's population, in which everyone would be charged for those windows";
        return refuse_with("conflict", message, Remedy::ChoosePopulation);
    }
    match is_chosen || is_default {
        true => Ok(populations::choose(&ctx.view, dataset, joining.population.clone())?.map(Some)),
        false => Ok(Ok(None)),
    }
}

/// Moves the dataset of a series into its population, or out of the one that it had.
pub(super) fn assign(ctx: &mut Context<'_>, entering: &Entering<'_>) -> Checked<()> {
    let Dataset { name, persons, .. } = entering.dataset;
    let source = super::source::earlier_source(&ctx.view, entering.dataset)?.unwrap_or_else(|| name.clone());
    if persons.is_some() && or_refuse!(entering.open(ctx)?).1.contains(&source) {
        // Windows that counted requests did not know their persons.
        return populations::carried(ctx, &source, false);
    }
    if persons.is_none() && has_persons(&ctx.view, name)? {
        // Its persons keep their spending, and their requests stay marked as offered.
        or_refuse!(datasets::remove(ctx, name)?);
    }
    Ok(Ok(()))
}

fn has_persons(store: &dyn Read, dataset: &str) -> Result<bool, StoreError> {
    Ok(datasets::declared(store, dataset)?.is_some_and(|data| data.has_persons))
}
