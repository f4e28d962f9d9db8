//! When a charge returns, and when it is charged again.
//!
//! A report stays private while one aggregator that this node trusts is honest, and an honest one that aborted
//! never publishes its share. So a charge returns once every one of them has aborted: one that lies could abort
//! towards this node alone, and reveal the sum with the others. Where one stays silent, the owner can state that
//! one of those that did abort is honest, and has the charge back. A network's default aggregators count only in a
//! committee that has all of them, because any one of them may be the only honest one.
//!
//! If all of them publish after all, the charge was spent: it is charged again, whatever remains of the budget.
//! Every record about a refunded batch is looked at for that, however late it comes.
//!
//! A dataset's charge also returns if every aggregator states that a released batch lacks its report. An honest one states that only
//! after it has concluded the batch, and never adds its share of that report to any sum.

use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Ending, Phase};
use fieldmark_ledger::identity;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::{Abort, BatchId};
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;

use super::settle::ABORTED_LATE;
use super::{Contribution, Contributor, State, charge_id, kept, uploaded_id};
use crate::kernel::context::{Checked, CommandResult, Context, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::Reply;
use crate::privacy::budgets;
use crate::series::feedback;

/// Parts what was known of a contribution from what its charge waits for.
const SINCE: &str = "; since then ";

/// A member of the committee whom this node relies on to keep its report private: trusted now, or when it took
/// part. Whoever is taken out of the trust policy stays one, or that would give charges back unasked.
pub(super) struct Guardian {
    seat: usize,
    identity: PublicKey,
    pub(super) ending: Ending,
    trusted: bool,
}

impl Guardian {
    /// Its word that it aborted, if it is trusted now: by its seat, or as the operator of the challenge.
    pub(super) fn abort<'b>(&self, batch: &'b BatchView) -> Option<&'b Abort> {
        let mut aborts = batch.aborts.iter().filter(|_| self.trusted);
        let own = aborts.find(|abort| abort.author == self.identity)?;
        Some(&own.value)
    }
}

/// The guardians of a contribution, by seat.
pub(super) fn guardians(ctx: &Context<'_>, contribution: &Contribution) -> Result<Vec<Guardian>, StoreError> {
    let trust = &ctx.shared.policy.trust;
    let endings = ledger_batch::endings(&ctx.view, contribution.batch())?;
    let relied_on = trust.relied_on(&endings.iter().map(|(seat, _)| seat.identity).collect());
    // A removal withdraws the set that the report rested on, but not the trust in its other members.
    let has_lost_member = !contribution.trusted.is_subset(&trust.aggregators);
    let mut guardians = Vec::new();
    for (seat, (aggregator, ending)) in endings.into_iter().enumerate() {
        let identity = aggregator.identity;
        let trusted =
            relied_on.contains(&identity) || has_lost_member && trust.aggregators.contains(&identity);
        if relied_on.contains(&identity) || contribution.trusted.contains(&identity) {
            guardians.push(Guardian {
                seat,
                identity,
                ending,
                trusted,
            });
        }
    }
    Ok(guardians)
}

/// Names those of them that `which` picks, for people.
fn names(
    store: &dyn Read,
    guardians: &[Guardian],
    which: impl Fn(&Guardian) -> bool,
) -> Result<String, StoreError> {
    let mut names = Vec::new();
    for one in guardians.iter().filter(|one| which(one)) {
        let key = one.identity.short();
        names.push(match identity::name(store, &one.identity)? {
            Some(name) => format!("seat {} ({name}, {key})", one.seat),
            None => format!("seat {} ({key})", one.seat),
        });
    }
    Ok(names.join(" and "))
}

/// What a contribution says while its charge waits for silent guardians.
pub(super) fn waiting(
    ctx: &Context<'_>,
    contribution: &Contribution,
    guardians: &[Guardian],
) -> Result<String, StoreError> {
    let silent = names(&ctx.view, guardians, |one| one.ending == Ending::Open)?;
    // Windows of a series may share a name.
    let challenges = tasks::challenges_of(&ctx.view, &contribution.task)?;
    let challenge = challenges
        .first()
        .map_or("CHALLENGE".to_owned(), |challenge| challenge.id.short());
    let text = format!(
        "the batch was aborted, but not yet by {silent}; the charge stays reserved until then, or until you confirm that at \
         least one aggregator that aborted is honest, with a budget refund for {challenge}"
    );
    Ok(match contribution.state {
        State::Refused => format!("{}{SINCE}{text}", before(&contribution.detail)),
        _ => text,
    })
}

/// What a contribution said before its charge waited.
pub(super) fn before(detail: &str) -> &str {
    detail.split_once(SINCE).map_or(detail, |(before, _)| before)
}

/// The filter that a contribution was charged to, and where the charge stands; `None` without a charge. The
/// inner error is for a budget that cannot be read, which counts as spent.
pub(super) fn charged(
    ctx: &Context<'_>,
    contribution: &Contribution,
) -> Checked<Option<(Filter, ChargeState)>> {
    let filter = budgets::closed(budgets::filter(&ctx.view, &contribution.source))?;
    Ok(filter.map(|filter| {
        let filter = filter?;
        let charge = filter.charge(&charge_id(contribution.batch()))?;
        Some((filter, charge.state))
    }))
}

/// The write that refunds a contribution's charge. With `forget`, its batch can be charged again.
pub(super) fn refunded(ctx: &Context<'_>, own: &Contribution, forget: bool) -> Result<Batch, StoreError> {
    let (id, mut writes) = (charge_id(own.batch()), Batch::new());
    // A charge that a later window of its series relies on is final.
    if let Ok(Some((mut filter, ChargeState::Reserved))) = charged(ctx, own)?
        && filter.refund(&id).is_ok()
    {
        if forget {
            filter.forget_refunded(&id);
        }
        budgets::put_filter(&mut writes, &own.source, &filter);
    }
    Ok(writes)
}

impl Contributor {
    /// Ends a contribution and gives its charge back, if there is one.
    pub(super) fn give_back(
        &mut self,
        ctx: &mut Context<'_>,
        contribution: &Contribution,
        detail: String,
    ) -> Result<(), StoreError> {
        let writes = refunded(ctx, contribution, false)?;
        self.end(ctx, contribution, State::Refunded, detail, writes);
        Ok(())
    }

    /// Refunds a report that every aggregator has denied counting, and returns whether it did. Later windows rely on a charge of traffic,
    /// and a campaign's comparison on those of its rounds, so these stay.
    pub(super) fn refund_left_out(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
        contribution: &Contribution,
        cause: &str,
    ) -> Result<bool, StoreError> {
        let batch = contribution.batch();
        let is_relied_on =
            view.task.campaign_id().is_some() || feedback::is_served(&view.task, &contribution.dataset);
        // Without the report's id, no aggregator was asked.
        if is_relied_on || uploaded_id(&ctx.view, batch)?.is_none() {
            return Ok(false);
        }
        let Ok(Some((mut filter, ChargeState::Committed))) = charged(ctx, contribution)? else {
            return Ok(false);
        };
        if filter.refund(&charge_id(batch)).is_err() {
            return Ok(false);
        }
        let mut writes = Batch::new();
        budgets::put_filter(&mut writes, &contribution.source, &filter);
        let left_out = Contribution {
            is_left_out: true,
            ..contribution.clone()
        };
        let detail = format!("{cause}; the charge was refunded");
        self.end(ctx, &left_out, State::Refunded, detail, writes);
        Ok(true)
    }

    /// Looks at an ended contribution whose batch may have gone on after an abort.
    pub(super) fn look_back(&mut self, ctx: &mut Context<'_>, batch: BatchId) -> Result<(), StoreError> {
        // Without a report there was nothing to spend or to count.
        let Some(contribution) = kept(&ctx.view, batch)?.filter(|kept| kept.state.ended()) else {
            return Ok(());
        };
        if uploaded_id(&ctx.view, batch)?.is_none() {
            return Ok(());
        }
        match contribution.state {
            State::Refunded if !contribution.is_left_out => self.charge_again(ctx, contribution),
            State::Failed if contribution.detail.starts_with(ABORTED_LATE) => self.resume(ctx, contribution),
            _ => Ok(()),
        }
    }

    /// Finds out what became of a report whose batch was released in spite of an abort.
    fn resume(&mut self, ctx: &mut Context<'_>, contribution: Contribution) -> Result<(), StoreError> {
        let phase = ledger_batch::batch(&ctx.view, contribution.batch())?.phase;
        if phase == Phase::Released {
            let resumed = Contribution {
                state: State::Outbox,
                ..contribution
            };
            self.save(ctx, resumed, Batch::new());
        }
        Ok(())
    }

    /// Charges a refunded batch again if every guardian has published a share.
    fn charge_again(&mut self, ctx: &mut Context<'_>, contribution: Contribution) -> Result<(), StoreError> {
        if ctx.shared.policy.refunds_at_first_abort {
            return Ok(());
        }
        let batch = contribution.batch();
        let guardians = guardians(ctx, &contribution)?;
        let all_published = guardians.iter().all(|one| one.ending == Ending::Published);
        if guardians.is_empty() || !all_published {
            return Ok(());
        }
        let Ok(Some((mut filter, ChargeState::Refunded))) = charged(ctx, &contribution)? else {
            return Ok(());
        };
        // Since the refund, another comparison may have used the credit that covered this one.
        filter.raise_refunded(&charge_id(batch), contribution.covered.unwrap_or_default());
        if filter.charge_again(&charge_id(batch)).is_err() {
            return Ok(());
        }
        let mut writes = Batch::new();
        budgets::put_filter(&mut writes, &contribution.source, &filter);
        let published = names(&ctx.view, &guardians, |_| true)?;
        let again = Contribution {
            // From here on it goes as for every report whose batch is released.
            state: State::Outbox,
            detail: format!("charged again, because {published} published after the charge was refunded"),
            covered: None,
            charged_data: None,
            ..contribution
        };
        self.save(ctx, again, writes);
        Ok(())
    }

    /// Gives a charge back that waits for silent guardians, on its owner's word that one that aborted is honest.
    pub(crate) fn refund(
        &mut self,
        ctx: &mut Context<'_>,
        task: RecordId,
        one_that_aborted_is_honest: bool,
    ) -> CommandResult {
        let Some(view) = tasks::task(&ctx.view, &task)? else {
            return not_found("task", task.short());
        };
        let name = &view.task.name;
        let Some(contribution) = kept(&ctx.view, view.batch())? else {
            return refuse("not-found", format!("this node did not take part in '{name}'"));
        };
        let charge = or_refuse!(charged(ctx, &contribution)?).map(|(_, state)| state);
        let batch = ledger_batch::batch(&ctx.view, view.batch())?;
        let guardians = guardians(ctx, &contribution)?;
        if charge == Some(ChargeState::Committed) || is_public(&batch, &guardians) {
            let message = format!("a share of '{name}' is public, so the charge cannot be refunded");
            return refuse("conflict", message);
        }
        if contribution.state.ended() || charge != Some(ChargeState::Reserved) {
            let message = format!(
                "'{name}' has no charge awaiting an abort: {}",
                contribution.describe(name)
            );
            return refuse("conflict", message);
        }
        let aborted = names(&ctx.view, &guardians, |one| one.abort(&batch).is_some())?;
        if aborted.is_empty() {
            let message = format!(
                "no aggregator that you trust has aborted '{name}', so its result may still be released; the charge stays \
                 reserved"
            );
            return refuse("refused", message);
        }
        if !one_that_aborted_is_honest {
            let message = format!(
                "'{name}' was aborted by {aborted}: if none of them is honest, its result can still be released without \
                 being counted in the budget"
            );
            return refuse_with("refused", message, Remedy::ConfirmAbort);
        }
        let detail = format!(
            "refunded because you confirmed that at least one aggregator that aborted is honest: {aborted}"
        );
        self.give_back(ctx, &contribution, detail)?;
        Ok(Ok(Reply::Refunded))
    }
}

/// Whether a share is public: one that counts, or any of a guardian.
fn is_public(batch: &BatchView, guardians: &[Guardian]) -> bool {
    matches!(batch.phase, Phase::Shares | Phase::Released)
        || guardians.iter().any(|one| one.ending == Ending::Published)
}

#[cfg(test)]
mod tests;
