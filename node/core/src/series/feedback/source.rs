//! Which data source pays for traffic outside a population: its own, or that of a dataset which the owner says it overlaps with.
//!
//! Only the owner's statement decides that. If matching rows did, one request could stop the reports of a series.

use fieldmark_fl::budget::ChargeState;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Remedy;

use super::is_stand_in;
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, Context, invalid, or_refuse, refuse, refuse_with};
use crate::privacy::datasets::{self, Dataset};
use crate::privacy::{budgets, generations, populations};

/// The dataset that stands for a series' traffic, with the `stated` source or else the one that it had.
pub(super) fn chosen(store: &dyn Read, mut stand_in: Dataset, stated: Option<&str>) -> Checked<Dataset> {
    let before = earlier_source(store, &stand_in)?;
    if stand_in.persons.is_some() {
        if stated.is_some() {
            let message = "requests in a population are charged to their persons, and share a budget with its datasets; omit the source";
            return refuse("invalid", message);
        }
        // Only a dataset can tell how many records each of its persons has.
        if let Some(shared) = sharing(store, before.as_deref())? {
            let message = format!(
                "this traffic shares the budget of dataset '{shared}', which must join the population first"
            );
            return refuse_with("conflict", message, Remedy::AddPersons);
        }
        return Ok(Ok(stand_in));
    }
    let Some(stated) = stated.filter(|stated| *stated != stand_in.name) else {
        stand_in.source = before.unwrap_or(stand_in.source);
        return Ok(Ok(stand_in));
    };
    let source = datasets::declared(store, stated)?.map_or_else(|| stated.to_owned(), |data| data.source);
    if or_refuse!(budgets::closed(budgets::filter(store, &source))?).is_none() {
        let message = format!("dataset or data source '{stated}' not found");
        return refuse_with("not-found", message, Remedy::SeeBudgets);
    }
    or_refuse!(populations::takes_records(store, &source)?);
    or_refuse!(generations::takes_other_data(store, &source)?);
    if let Some(shared) = sharing(store, before.as_deref().filter(|before| *before != source))? {
        let message =
            format!("this traffic already shares the budget of dataset '{shared}', and can have only one");
        return refuse("conflict", message);
    }
    Ok(Ok(Dataset { source, ..stand_in }))
}

/// Moves the traffic of a series to its chosen source, with its charges. They are final there, even beyond the limit.
pub(super) fn assign(ctx: &mut Context<'_>, stand_in: &Dataset) -> Checked<()> {
    let source = &stand_in.source;
    let before = earlier_source(&ctx.view, stand_in)?;
    let Some(before) = before.filter(|before| stand_in.persons.is_none() && before != source) else {
        return Ok(Ok(()));
    };
    let spent = or_refuse!(budgets::closed(budgets::filter(&ctx.view, &before))?);
    let filter = or_refuse!(budgets::closed(budgets::filter(&ctx.view, source))?);
    if let Some((spent, mut filter)) = spent.zip(filter) {
        for (id, charge) in spent
            .charges()
            .filter(|(_, charge)| charge.state != ChargeState::Refunded)
        {
            filter.forget_refunded(id);
            filter.charge_sent(*id, charge.rho);
            or_refuse!(filter.commit(id).map_err(invalid));
        }
        ctx.write(|writes| budgets::put_filter(writes, source, &filter));
    }
    let what = format!(
        "'{}' shares the budget of data source '{source}', with its spending",
        stand_in.name
    );
    ctx.audit(Entry::new(Action::Budget, what));
    datasets::set_source(ctx, stand_in);
    Ok(Ok(()))
}

/// The source that the traffic has had outside a population.
pub(super) fn earlier_source(store: &dyn Read, stand_in: &Dataset) -> Result<Option<String>, StoreError> {
    let before = datasets::declared(store, &stand_in.name)?;
    Ok(before
        .filter(|before| !before.has_persons)
        .map(|before| before.source))
}

/// A registered dataset of a source.
fn sharing(store: &dyn Read, source: Option<&str>) -> Result<Option<String>, StoreError> {
    let mut all = datasets::declarations(store)?.into_iter();
    let found = all.find(|data| Some(data.source.as_str()) == source && !is_stand_in(&data.name));
    Ok(found.map(|data| data.name))
}
