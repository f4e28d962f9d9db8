//! Which data source pays for traffic outside a population: its own, or that of a dataset which the owner says it overlaps with.
//!
//! Only the owner's statement decides that. If matching rows did, one request could stop the reports of a series.

use fieldmark_api::budgets::format_epsilon;
use fieldmark_fl::budget::ChargeState;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Remedy;

use super::is_stand_in;
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, Context, invalid, or_refuse, refuse, refuse_with};
use crate::privacy::datasets::{self, Dataset};
use crate::privacy::sharing::{self as links, Link, Pair};
use crate::privacy::{budgets, generations, populations};
use crate::series::contributor::{self, Payer};
use crate::series::join::Join;

/// The dataset that stands for a series' traffic, with the `stated` source or else the one that it had.
pub(super) fn chosen(store: &dyn Read, mut stand_in: Dataset, stated: Option<&str>) -> Checked<Dataset> {
    let before = earlier_source(store, &stand_in)?;
    if stand_in.persons.is_some() {
        if stated.is_some() {
            let message = "requests in a population are charged to their persons, and share a budget with its datasets; omit the source";
            return refuse("invalid", message);
        }
        // Only a dataset can tell how many records each of its persons has.
        if let Some(shared) = sharing(store, before.as_deref())?.or(linked(store, before.as_deref())?) {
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

/// Refuses to move traffic to a source that cannot pay for its spending and one window. The owner has said that the two overlap, so the
/// refusal links them, which keeps both from spending more.
pub(super) fn affordable(
    ctx: &mut Context<'_>,
    view: &TaskView,
    stand_in: &Dataset,
    join: &Join,
) -> Checked<()> {
    let before = earlier_source(&ctx.view, stand_in)?;
    let pair = Pair::new(&stand_in.source, before.as_ref().unwrap_or(&stand_in.name));
    if stand_in.persons.is_some() || pair.dataset == pair.traffic {
        return Ok(Ok(()));
    }
    let Some(filter) = or_refuse!(budgets::closed(budgets::filter(&ctx.view, &pair.dataset))?) else {
        return Ok(Ok(()));
    };
    let payer = Payer::of(&ctx.view, view, &stand_in.declaration(), join.mode)?;
    let (window, _) = or_refuse!(contributor::due(&ctx.view, view, &payer)?);
    let spent = or_refuse!(links::spent(&ctx.view, &pair.traffic)?);
    let total = filter.spent().saturating_add(window.max(spent));
    let is_linked = links::is_shared(&ctx.view, &pair.dataset, &pair.traffic)?;
    // The plan of a real join passes, or the command that stores the link would never be sent.
    let is_postponed = join.is_dry_run && !join.options.dry_run && !is_linked;
    if total <= filter.limit() || is_postponed {
        return Ok(Ok(()));
    }
    if !join.is_dry_run && !is_linked {
        ctx.write(|writes| pair.set(writes, Some(Link::Shared)));
        let what = format!(
            "'{}' shares the limit of data source '{}'",
            pair.traffic, pair.dataset
        );
        ctx.audit(Entry::new(Action::Budget, what));
    }
    let message = format!(
        "this traffic and data source '{}' would together spend epsilon {} of {}, so the traffic cannot move there; stating that they \
         overlap puts both under that limit, and neither reports beyond it",
        pair.dataset,
        format_epsilon(filter.accounting().epsilon(total, filter.delta())),
        filter.epsilon().value()
    );
    refuse_with("budget", message, Remedy::SeeBudgets)
}

/// Moves the traffic of a series to its chosen source, with its charges, which are final there. They replace a link between the two.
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
    ctx.write(|writes| Pair::new(source, &before).set(writes, None));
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

/// A source outside the populations whose budget the source of some traffic shares.
fn linked(store: &dyn Read, traffic: Option<&str>) -> Result<Option<String>, StoreError> {
    for pair in links::shared(store)? {
        if Some(pair.traffic.as_str()) == traffic && populations::takes_records(store, &pair.dataset)?.is_ok()
        {
            return Ok(Some(pair.dataset));
        }
    }
    Ok(None)
}

/// A registered dataset of a source.
fn sharing(store: &dyn Read, source: Option<&str>) -> Result<Option<String>, StoreError> {
    let mut all = datasets::declarations(store)?.into_iter();
    let found = all.find(|data| Some(data.source.as_str()) == source && !is_stand_in(&data.name));
    Ok(found.map(|data| data.name))
}
