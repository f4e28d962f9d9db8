//! Spending that a restored node does not know: reports that the lost node may have sent after the backup.
//!
//! Nothing is charged for a new report until the owner has reconciled that gap. Windows that a consent covered are assumed to
//! have been reported, and the owner is asked about the others. Their persons are unknown, so everyone in a population pays.
//!
//! Layout in `Column::Meta`: `restored` → [`Gap`].

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::budgets::{MissedSeries, Reconcile, Reconciliation};
use fieldmark_api::challenges::Mode;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::SKEW_MS;
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::consent::{CONSENTS, Consent, Scope};
use super::contributor::{self, CONTRIBUTIONS, Contribution, Payer, State, charge_id};
use super::feedback;
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Reply};
use crate::kernel::own_log;
use crate::kernel::table::Table;
use crate::privacy::persons::Population;
use crate::privacy::{budgets, datasets};

/// The key of the gap in `Column::Meta`.
pub const KEY: &[u8] = b"restored";

const GAP: Table<Gap> = Table::new(Column::Meta, KEY);
const ASSUMED: &str = "the node was restored from a backup, and assumes that it sent this report before";

/// The time between a backup and its restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Gap {
    from_ms: u64,
    until_ms: u64,
    is_reconciled: bool,
    /// The tasks that the owner has decided on.
    decided: BTreeSet<RecordId>,
    /// The reports whose persons were still being admitted when the backup was made.
    interrupted: BTreeSet<RecordId>,
}

impl Gap {
    /// An unreadable gap reaches from the beginning of time to its end.
    fn read(store: &dyn Read) -> Result<Option<Self>, StoreError> {
        match GAP.get(store, &[]) {
            Err(StoreError::Damaged(_)) => Ok(Some(Self {
                until_ms: u64::MAX,
                ..Self::default()
            })),
            read => read,
        }
    }

    /// Whether the lost node may have sent a report to a task, for which this one holds no charge.
    fn hides(&self, store: &dyn Read, view: &TaskView) -> Result<bool, StoreError> {
        let task = &view.task;
        let due_at_ms = task
            .recurrence
            .map_or(task.opens_at_ms, |_| feedback::reports_at_ms(task));
        let is_within = task.closes_at_ms.saturating_add(SKEW_MS) > self.from_ms
            && due_at_ms.saturating_sub(SKEW_MS) <= self.until_ms;
        let own = is_within
            .then(|| contributor::kept(store, view.batch()))
            .transpose()?;
        Ok(
            own.is_some_and(|own| own.is_none_or(|own| own.state == State::Failed))
                && !self.decided.contains(&view.id),
        )
    }
}

/// The writes that mark a store as restored at `until_ms` from a backup made at `from_ms`.
///
/// The lost node may have finished what was under way, so no such report is made again, and none is refunded for not having left.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn mark(store: &dyn Read, from_ms: u64, until_ms: u64) -> Result<Batch, StoreError> {
    let earlier = Gap::read(store)?.filter(|gap| !gap.is_reconciled);
    let mut gap = Gap {
        until_ms,
        ..earlier.unwrap_or(Gap {
            from_ms,
            ..Gap::default()
        })
    };
    let mut writes = Batch::new();
    for mut own in contributor::contributions(store)?
        .into_iter()
        .filter(|own| !own.state.ended())
    {
        if own.state == State::Joined {
            // Its consent covers it.
            CONTRIBUTIONS.delete(&mut writes, &own.batch().key());
            continue;
        }
        gap.interrupted
            .extend((own.state == State::Reserved && own.is_per_person).then_some(own.task));
        if contributor::outbox(store, own.batch())?.is_none() {
            (own.state, own.detail) = (State::Lost, ASSUMED.to_owned());
        }
        // The lost node may have withdrawn an unsent report, and made it again from other data.
        own.split = own.split.filter(|_| !own.schedule.held_back);
        own.schedule.held_back = false;
        own.put(&mut writes);
    }
    GAP.put(&mut writes, &[], &gap);
    Ok(writes)
}

/// Refuses while a restore is not reconciled.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn reconciled(store: &dyn Read) -> Checked<()> {
    if Gap::read(store)?.is_none_or(|gap| gap.is_reconciled) {
        return Ok(Ok(()));
    }
    let message =
        "this node was restored, and sends no report until what it spent after the backup is accounted for";
    refuse_with("budget", message, Remedy::ReconcileBudgets)
}

/// Refuses like [`reconciled`], and also a task of the gap that was not known when the owner reconciled.
pub(super) fn accounted(store: &dyn Read, view: &TaskView) -> Checked<()> {
    or_refuse!(reconciled(store)?);
    if Gap::read(store)?.map(|gap| gap.hides(store, view)).transpose()? != Some(true) {
        return Ok(Ok(()));
    }
    let message =
        "this task was open before this node was restored, and may have had a report from it already";
    refuse_with("budget", message, Remedy::ReconcileBudgets)
}

/// Tasks of one series in the gap.
struct Missed {
    row: MissedSeries,
    tasks: Vec<TaskView>,
    /// The index of the consent that covered them.
    consent: Option<usize>,
}

/// The tasks in the gap that this identity could have joined, by series and by whether a consent covered them.
fn missed(ctx: &Context<'_>, gap: &Gap, consents: &[Consent]) -> Result<Vec<Missed>, StoreError> {
    let mut found: BTreeMap<(String, RecordId, Option<usize>), Missed> = BTreeMap::new();
    for view in tasks::tasks(&ctx.view)? {
        if !gap.hides(&ctx.view, &view)? {
            continue;
        }
        let mut consent = None;
        for (at, one) in consents.iter().enumerate() {
            consent = if one.covers(&ctx.view, &view)? {
                Some(at)
            } else {
                consent
            };
        }
        if consent.is_none() && view.task.eligibility.admits(&ctx.identity()) == Some(false) {
            continue;
        }
        let series = Series::of(&ctx.view, &view.id)?;
        let (id, name) = series.map_or_else(|| (view.id, view.task.name.clone()), |one| (one.id, one.name));
        let dataset = consent
            .and_then(|at| consents.get(at))
            .map(|one| one.choice.dataset.clone());
        let row = MissedSeries {
            id,
            name: name.clone(),
            tasks: 0,
            is_covered: dataset.is_some(),
            dataset,
        };
        let series = found.entry((name, id, consent)).or_insert(Missed {
            row,
            tasks: Vec::new(),
            consent,
        });
        series.row.tasks += 1;
        series.tasks.push(view);
    }
    Ok(found.into_values().collect())
}

/// Applies the owner's answers.
fn answer(store: &dyn Read, all: &mut [Missed], request: &Reconcile) -> Checked<()> {
    let joined = request.joined.iter().map(|(name, dataset)| (name, Some(dataset)));
    for (name, dataset) in request.not_joined.iter().map(|name| (name, None)).chain(joined) {
        let is_meant = |series: &&mut Missed| {
            series.row.name == *name || name.len() >= 8 && series.row.id.to_string().starts_with(name)
        };
        let mut meant: Vec<&mut Missed> = all.iter_mut().filter(is_meant).collect();
        if meant.is_empty() {
            return refuse(
                "not-found",
                format!("'{name}' is not among the series that were open between the backup and the restore"),
            );
        }
        meant
            .iter_mut()
            .for_each(|series| series.row.dataset = dataset.cloned());
    }
    for MissedSeries { name, dataset, .. } in all.iter().map(|series| &series.row) {
        if let Some(dataset) = dataset
            && datasets::dataset(store, dataset)?.is_none()
        {
            return refuse_with(
                "not-found",
                format!(
                    "dataset '{dataset}', which pays for '{name}', not found (that of a feedback series is 'served.{name}', once it is joined again)"
                ),
                Remedy::AddDataset,
            );
        }
    }
    Ok(Ok(()))
}

/// Lists what may have been spent in the gap or, once the owner confirms, charges it and lets the node report again.
pub(super) fn reconcile(ctx: &mut Context<'_>, request: &Reconcile) -> CommandResult {
    let Some(mut gap) = Gap::read(&ctx.view)? else {
        return refuse(
            "conflict",
            "there is nothing to reconcile: this node was not restored",
        );
    };
    gap.until_ms = gap.until_ms.min(ctx.now.max(gap.from_ms));
    let (mut consents, mut unsynced) = (CONSENTS.all(&ctx.view)?, Vec::new());
    for consent in &mut consents {
        consent.track(&ctx.view)?;
        unsynced.extend(consent.unsynced(&ctx.view)?.map(str::to_owned));
    }
    let mut all = missed(ctx, &gap, &consents)?;
    or_refuse!(answer(&ctx.view, &mut all, request)?);
    let is_complete = all.is_empty();
    if request.confirm {
        or_refuse!(own_log::silence(ctx)?.map_or(Ok(()), Err));
        if !unsynced.is_empty() && !request.force {
            let message = format!(
                "the records of {} have not been synced from peers yet; try again shortly",
                unsynced.join(", ")
            );
            return refuse_with("refused", message, Remedy::Force);
        }
        or_refuse!(charge_interrupted(ctx, &gap)?);
        for Missed { row, tasks, consent } in &all {
            gap.decided.extend(tasks.iter().map(|view| view.id));
            for (view, dataset) in tasks.iter().zip(row.dataset.iter().cycle()) {
                or_refuse!(assume(
                    ctx,
                    &gap,
                    (view, dataset),
                    consent.and_then(|at| consents.get_mut(at))
                )?);
            }
        }
        // The lost node may have left a campaign, and spent elsewhere what was held for it.
        for consent in consents
            .iter()
            .filter(|one| !gap.is_reconciled && one.choice.scope == Scope::Campaign)
        {
            contributor::persons::hold_campaign(ctx, consent.series, 0)?;
        }
        gap.is_reconciled = true;
        ctx.write(|writes| GAP.put(writes, &[], &gap));
        ctx.audit(Entry::new(
            Action::Budget,
            "reconciled the spending between a backup and its restore".to_owned(),
        ));
    }
    Ok(Ok(Reply::of(Reconciliation {
        from_ms: gap.from_ms,
        until_ms: gap.until_ms,
        series: all.into_iter().map(|series| series.row).collect(),
        unsynced,
        is_reconciled: request.confirm || gap.is_reconciled && is_complete,
    })))
}

/// Makes everyone pay for the reports whose persons the backup has only in part.
fn charge_interrupted(ctx: &mut Context<'_>, gap: &Gap) -> Checked<()> {
    let all = contributor::contributions(&ctx.view)?;
    let interrupted = Vec::from_iter(all.iter().filter(|own| gap.interrupted.contains(&own.task)));
    // A comparison is also paid by the rounds that cover it.
    let pays = |own: &Contribution, report: &Contribution| {
        own.task == report.task
            || report.covered.is_some() && (&own.source, own.admission) == (&report.source, report.admission)
    };
    for own in all
        .iter()
        .filter(|own| interrupted.iter().any(|report| pays(own, report)))
    {
        let mut population = or_refuse!(Population::named(&ctx.view, &own.source, ctx.now)?);
        or_refuse!(population.charge_everyone(charge_id(own.batch()), None, gap.until_ms));
        ctx.write(|writes| population.save(writes));
    }
    Ok(Ok(()))
}

/// Charges a window of the gap that a consent covers, and that this node has learned of only after reconciling.
pub(super) fn assume_late(
    ctx: &mut Context<'_>,
    consent: &mut Consent,
    task: RecordId,
) -> Result<(), StoreError> {
    if let Some(gap) = Gap::read(&ctx.view)?
        && let Some(view) = tasks::task(&ctx.view, &task)?
        && gap.hides(&ctx.view, &view)?
        && consent.covers(&ctx.view, &view)?
    {
        let dataset = consent.choice.dataset.clone();
        // If the budget cannot be read, nothing can be spent from it either.
        let _charged = assume(ctx, &gap, (&view, &dataset), Some(consent))?;
    }
    Ok(())
}

/// Charges a task as if it had been reported, as far as the budget allowed that.
fn assume(
    ctx: &mut Context<'_>,
    gap: &Gap,
    (view, dataset): (&TaskView, &str),
    consent: Option<&mut Consent>,
) -> Checked<()> {
    let missing = || CommandError::not_found(format!("dataset '{dataset}' or its budget not found"));
    let data = or_refuse!(datasets::dataset(&ctx.view, dataset)?.ok_or_else(missing));
    let (payer, id) = (
        Payer::of(&ctx.view, view, &data, Mode::Isolated)?,
        charge_id(view.batch()),
    );
    // Nobody reports to a task with invalid parameters.
    let Ok((due, covering)) = contributor::due(&ctx.view, view, &payer, view.task.recurrence.is_some())?
    else {
        return Ok(Ok(()));
    };
    let filter = or_refuse!(budgets::closed(budgets::filter(&ctx.view, &data.source))?);
    let (mut filter, mut writes) = (or_refuse!(filter.ok_or_else(missing)), Batch::new());
    if payer.is_per_person && due > filter.limit() {
        return Ok(Ok(()));
    }
    if !contributor::is_paid(&ctx.view, view, &data.source)? {
        filter.forget_refunded(&id);
        or_refuse!(filter.reserve(id, due.min(filter.remaining())).map_err(invalid));
    }
    for id in covering.iter().chain([&id]) {
        or_refuse!(filter.commit(id).map_err(invalid));
    }
    budgets::put_filter(&mut writes, &data.source, &filter);
    if let Some(mut population) = or_refuse!(Population::read(&ctx.view, &data.source, ctx.now)?) {
        let terms = or_refuse!(contributor::persons::terms_of(ctx, &population, view, &data)?);
        or_refuse!(population.charge_everyone(
            id,
            terms.windows_max.map(|most| (terms.series, most)),
            gap.until_ms
        ));
        population.save(&mut writes);
    }
    let assumed = Contribution {
        dataset: data.name,
        source: data.source,
        version: data.version,
        campaign: view.task.training.as_ref().map(|training| training.campaign),
        is_per_person: payer.is_per_person,
        is_sampled: payer.is_sampled,
        ..Contribution::lost(view.batch(), ASSUMED)
    };
    assumed.put(&mut writes);
    ctx.persist(writes);
    if let Some(consent) = consent {
        consent.join_at(view, contributor::cost(view, payer.is_sampled).unwrap_or(due));
        consent.save(ctx);
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests;
