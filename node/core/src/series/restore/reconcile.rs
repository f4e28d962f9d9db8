//! Reconciles a gap: lists its series with the evidence, applies the owner's answers, and charges them.
//!
//! Windows that a consent covered are assumed to have been reported. Every other series needs an answer, because a missing receipt
//! proves nothing. An answer cannot contradict the evidence, and can later be changed only into a charge.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::budgets::{ChargedBudget, MissedSeries, OTHER_SERIES, Reconcile, Reconciliation};
use fieldmark_ledger::log;
use fieldmark_ledger::payload::Body;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Remedy;

use super::{GAP, Gap, charges};
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, CommandResult, Context, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;
use crate::kernel::own_log;
use crate::privacy::datasets;
use crate::series::consent::{CONSENTS, Consent, Scope};
use crate::series::contributor::{self, State};

/// Tasks of one series in the gap.
struct Missed {
    row: MissedSeries,
    tasks: Vec<TaskView>,
    /// The index of the consent that covered them.
    consent: Option<usize>,
}

/// Lists what may have been spent in the gap or, once the owner confirms, charges it and lets the node report again.
pub(in crate::series) fn reconcile(ctx: &mut Context<'_>, request: &Reconcile) -> CommandResult {
    let Some(mut gap) = Gap::read(&ctx.view)? else {
        return refuse_with(
            "conflict",
            "there is nothing to reconcile: this node knows of no restore or lost data",
            Remedy::DeclareCopy,
        );
    };
    gap.until_ms = gap.until_ms.min(ctx.now.max(gap.from_ms));
    let mut consents = CONSENTS.all(&ctx.view)?;
    let mut unsynced = Vec::new();
    for consent in &mut consents {
        consent.track(&ctx.view)?;
        unsynced.extend(consent.unsynced(&ctx.view)?.map(str::to_owned));
    }
    for task in gap.received.difference(&gap.decided) {
        if tasks::task(&ctx.view, task)?.is_none() {
            unsynced.push(format!("task {}", task.short()));
        }
    }
    let mut all = missed(ctx, &gap, &consents, request)?;
    or_refuse!(answer(&mut all, request)?);
    or_refuse!(registered(&ctx.view, &all)?);
    let budgets = or_refuse!(rehearse(ctx, &gap, &all, consents.clone())?);
    if request.confirm {
        or_refuse!(own_log::silence(ctx)?.map_or(Ok(()), Err));
        if !unsynced.is_empty() && !request.force {
            let message = format!(
                "the records of {} have not been synced from peers yet; try again shortly",
                unsynced.join(", ")
            );
            return refuse_with("refused", message, Remedy::ForceReconcile);
        }
        let open = all.iter().filter(|series| series.row.needs_answer);
        let open = Vec::from_iter(open.map(|series| format!("'{}'", series.row.name)));
        if !open.is_empty() {
            let message = format!(
                "nothing was charged, because it is not known which dataset, if any, was reported to {}",
                open.join(", ")
            );
            return refuse_with("refused", message, Remedy::AnswerSeries);
        }
        or_refuse!(charge(ctx, &gap, &all, consents)?);
        gap.decided
            .extend(all.iter().flat_map(|series| &series.tasks).map(|view| view.id));
        gap.is_reconciled = true;
        ctx.write(|writes| GAP.put(writes, &[], &gap));
        audit(ctx, &all);
    }
    Ok(Ok(Reply::of(Reconciliation {
        from_ms: gap.from_ms,
        until_ms: gap.until_ms,
        is_reconciled: request.confirm || gap.is_reconciled && all.is_empty(),
        series: all.into_iter().map(|series| series.row).collect(),
        unsynced,
        budgets,
    })))
}

/// The tasks in the gap that this identity could have joined, and the decided ones that the owner now says it joined, by series and by
/// whether a consent covered them.
fn missed(
    ctx: &Context<'_>,
    gap: &Gap,
    consents: &[Consent],
    request: &Reconcile,
) -> Result<Vec<Missed>, StoreError> {
    let signed = signed_campaigns(ctx, gap)?;
    let mut found: BTreeMap<(String, RecordId, Option<usize>), Missed> = BTreeMap::new();
    for view in tasks::tasks(&ctx.view)? {
        let is_hidden = gap.hides(&ctx.view, &view)?;
        if !is_hidden && !is_correctable(&ctx.view, gap, &view)? {
            continue;
        }
        let series = Series::of(&ctx.view, &view.id)?;
        let (id, name) = series.map_or_else(|| (view.id, view.task.name.clone()), |one| (one.id, one.name));
        if !is_hidden
            && !request
                .joined
                .keys()
                .any(|reference| refers_to(reference, &name, &id))
        {
            continue;
        }
        let mut consent = None;
        for (at, one) in consents.iter().enumerate() {
            if one.covers(&ctx.view, &view)? {
                consent = Some(at);
            }
        }
        if consent.is_none() && view.task.eligibility.admits(&ctx.identity()) == Some(false) {
            continue;
        }
        let dataset = consent
            .and_then(|at| consents.get(at))
            .map(|one| one.choice.dataset.clone());
        let row = MissedSeries {
            id,
            name: name.clone(),
            tasks: 0,
            receipts: 0,
            is_signed: signed.contains(&id),
            is_covered: dataset.is_some(),
            needs_answer: dataset.is_none(),
            dataset,
        };
        let series = found.entry((name, id, consent)).or_insert(Missed {
            row,
            tasks: Vec::new(),
            consent,
        });
        series.row.tasks += 1;
        series.row.receipts += u64::from(gap.received.contains(&view.id));
        series.tasks.push(view);
    }
    Ok(found.into_values().collect())
}

/// Whether the owner has answered for a task, to which this store has made no report since.
fn is_correctable(store: &dyn Read, gap: &Gap, view: &TaskView) -> Result<bool, StoreError> {
    Ok(
        (gap.decided.contains(&view.id) || gap.decided_earlier.contains(&view.id))
            && contributor::kept(store, view.batch())?
                .is_none_or(|own| matches!(own.state, State::Failed | State::Lost)),
    )
}

/// The campaigns that this identity's log says it took part in during the gap.
fn signed_campaigns(ctx: &Context<'_>, gap: &Gap) -> Result<BTreeSet<RecordId>, StoreError> {
    let mut joined = BTreeSet::new();
    for (_, id) in log::places(&ctx.view, &ctx.identity(), 0)? {
        if let Some(record) = log::record(&ctx.view, &id)?
            && let Some(Body::Participation(participation)) = Body::of(&record)
        {
            let at_ms = record.header().created_at_ms;
            if participation.leaves && at_ms < gap.from_ms {
                joined.remove(&participation.campaign);
            } else if !participation.leaves && at_ms <= gap.until_ms {
                joined.insert(participation.campaign);
            }
        }
    }
    Ok(joined)
}

fn refers_to(reference: &str, name: &str, id: &RecordId) -> bool {
    reference == name || reference.len() >= 8 && id.to_string().starts_with(reference)
}

/// Applies the owner's answers.
fn answer(all: &mut [Missed], request: &Reconcile) -> Checked<()> {
    let joined = request.joined.iter().map(|(name, dataset)| (name, Some(dataset)));
    for (reference, dataset) in request.not_joined.iter().map(|name| (name, None)).chain(joined) {
        let rows = all.iter_mut().map(|series| &mut series.row);
        if reference == OTHER_SERIES && dataset.is_none() {
            rows.for_each(|row| row.needs_answer &= row.evidence().is_some());
            continue;
        }
        let mut meant = Vec::from_iter(rows.filter(|row| refers_to(reference, &row.name, &row.id)));
        if meant.is_empty() {
            return refuse(
                "not-found",
                format!("'{reference}' is not among the series that are to be reconciled"),
            );
        }
        // An answer for the uncovered windows of a series does not release the dataset of its consent.
        if (dataset.is_some() || !request.force) && meant.iter().any(|row| !row.is_covered) {
            meant.retain(|row| !row.is_covered);
        }
        for row in meant {
            if let Some(evidence) = row.evidence().filter(|_| dataset.is_none() && !request.force) {
                let message = format!(
                    "this identity did join '{reference}' (evidence: {evidence}); it may stay uncharged only if none of its records will be used on this node"
                );
                return refuse_with("refused", message, Remedy::ForceReconcile);
            }
            row.dataset = dataset.cloned();
            row.needs_answer = false;
        }
    }
    Ok(Ok(()))
}

/// Refuses if a dataset that is to pay is not registered.
fn registered(store: &dyn Read, all: &[Missed]) -> Checked<()> {
    for MissedSeries { name, dataset, .. } in all.iter().map(|series| &series.row) {
        if let Some(dataset) = dataset
            && datasets::declared(store, dataset)?.is_none()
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

fn charge(ctx: &mut Context<'_>, gap: &Gap, all: &[Missed], mut consents: Vec<Consent>) -> Checked<()> {
    or_refuse!(charges::charge_interrupted(ctx, gap)?);
    let mut due = Vec::from_iter(
        all.iter()
            .flat_map(|series| series.tasks.iter().map(move |view| (view, series))),
    );
    // Proven reports come first, because the others are charged only as far as the budget allowed them.
    // A person pays for a limited number of windows, which must be the most expensive ones.
    let mut with_persons = datasets::declarations(&ctx.view)?;
    with_persons.retain(|data| data.has_persons);
    due.sort_by_cached_key(|(view, series)| {
        let has_persons = with_persons
            .iter()
            .any(|data| Some(&data.name) == series.row.dataset.as_ref());
        (
            !has_persons && !gap.received.contains(&view.id),
            Reverse(contributor::cost(view, false).ok()),
        )
    });
    for (view, series) in due {
        if let Some(dataset) = &series.row.dataset {
            let consent = series.consent.and_then(|at| consents.get_mut(at));
            or_refuse!(charges::assume(ctx, gap, (view, dataset), consent)?);
        }
    }
    // The lost node may have left a campaign, and spent elsewhere what was held for it.
    for consent in consents
        .iter()
        .filter(|one| !gap.is_reconciled && one.choice.scope == Scope::Campaign)
    {
        contributor::persons::hold_campaign(ctx, consent.series, 0)?;
    }
    Ok(Ok(()))
}

/// The budgets as they would be after the charges. Nothing is written.
fn rehearse(
    ctx: &mut Context<'_>,
    gap: &Gap,
    all: &[Missed],
    consents: Vec<Consent>,
) -> Checked<Vec<ChargedBudget>> {
    let outputs = ctx.shared.outputs.len();
    let mut scratch = Context::new(ctx.now, &ctx.view, ctx.shared);
    let charged = charge(&mut scratch, gap, all, consents);
    scratch.shared.outputs.truncate(outputs);
    or_refuse!(charged?);
    let mut budgets = Vec::new();
    for view in all
        .iter()
        .filter(|series| series.row.dataset.is_some())
        .filter_map(|series| series.tasks.first())
    {
        budgets.extend(charges::effect(&scratch, view)?);
    }
    for task in gap.interrupted.iter().filter(|_| !gap.is_reconciled) {
        if let Some(view) = tasks::task(&scratch.view, task)? {
            budgets.extend(charges::effect(&scratch, &view)?);
        }
    }
    budgets.sort_by_key(|budget| (budget.source.clone(), !budget.is_exhausted));
    budgets.dedup_by(|one, other| one.source == other.source);
    Ok(Ok(budgets))
}

fn audit(ctx: &mut Context<'_>, all: &[Missed]) {
    for MissedSeries { name, id, .. } in all
        .iter()
        .map(|series| &series.row)
        .filter(|row| row.dataset.is_none())
    {
        ctx.audit(
            Entry::new(
                Action::Budget,
                format!("stated that no lost report to '{name}' is to be charged"),
            )
            .id(*id),
        );
    }
    ctx.audit(Entry::new(
        Action::Budget,
        "reconciled the spending between a backup and its restore".to_owned(),
    ));
}
