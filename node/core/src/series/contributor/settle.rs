//! How a contribution ends. Once a share of the batch is public the charge is final, unless the result turns out to lack the
//! report. Before that, aborts give it back. [`refund`](super::refund) has both rules.

use fieldmark_fl::budget::ChargeState;
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Ending, Phase};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::machine::{Batch, StoreError};

use super::inclusion::Found;
use super::refund;
use super::{Contribution, Contributor, State, because, charge_id};
use crate::kernel::context::Context;
use crate::{privacy::budgets, series::feedback};

/// How a contribution begins its account of an abort that came too late.
pub(super) const ABORTED_LATE: &str = "aborted after a share was public";

/// Why a report with a receipt is not in a result.
const LEFT_OUT: &str = "the batch was released without this report. A leader omits a report if the result would otherwise differ from an \
    earlier one in too few companies, which can repeat until others join, leave or export new records. It also does so if this node's \
    endorsement was revoked meanwhile";

impl Contributor {
    /// Looks whether the batch ended; returns whether nothing else is to be done for the contribution now.
    pub(super) fn settle(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
        contribution: &Contribution,
    ) -> Result<bool, StoreError> {
        let batch = ledger_batch::batch(&ctx.view, contribution.batch())?;
        match batch.phase {
            // The aggregator that is silent could hold the sum.
            Phase::Shares if contribution.state != State::Joined => commit(ctx, contribution).map(|()| true),
            Phase::Released => {
                commit(ctx, contribution)?;
                self.released(ctx, view, &batch, contribution)
            }
            Phase::Aborted => self.aborted(ctx, &batch, contribution),
            _ => Ok(false),
        }
    }

    fn released(
        &mut self,
        ctx: &mut Context<'_>,
        view: &TaskView,
        batch: &BatchView,
        contribution: &Contribution,
    ) -> Result<bool, StoreError> {
        let sent = matches!(
            contribution.state,
            State::Outbox | State::Uploaded { .. } | State::Refused
        );
        let found = if sent {
            self.asking.look(ctx, &view.task, batch)?
        } else {
            Found::Denied
        };
        let (state, mut detail) = match (found, &contribution.state) {
            (Found::Counted, _) => (
                State::Counted,
                "the batch was released with this report".to_owned(),
            ),
            (Found::Open, _) => return Ok(true),
            (Found::Denied, State::Uploaded { .. }) if contribution.campaign.is_some() => (
                State::Failed,
                "the leader signed a receipt for this report and left it out of the batch. It does so if this node's endorsement \
                 was revoked meanwhile; otherwise the receipt proves its fault"
                    .to_owned(),
            ),
            (Found::Denied, State::Uploaded { .. }) => (State::Failed, LEFT_OUT.to_owned()),
            (Found::Denied, State::Refused) => (
                State::Failed,
                format!(
                    "the batch was released without this report: {}",
                    refund::before(&contribution.detail)
                ),
            ),
            (Found::Denied, _) => (
                State::Failed,
                because(
                    "the batch was released without this report",
                    &contribution.obstacle,
                ),
            ),
        };
        if found == Found::Counted || matches!(contribution.state, State::Uploaded { .. }) {
            crate::registry::access::earned::reported(ctx, view)?;
        }
        if sent && found == Found::Denied && self.refund_left_out(ctx, view, contribution, &detail)? {
            return Ok(true);
        }
        if let Ok(Some((_, ChargeState::ChargedAgain))) = refund::charged(ctx, contribution)? {
            detail.push_str(
                "; every aggregator that you trust had aborted it, so the charge was refunded and then charged again",
            );
        }
        self.end(ctx, contribution, state, detail, Batch::new());
        Ok(true)
    }

    fn aborted(
        &mut self,
        ctx: &mut Context<'_>,
        batch: &BatchView,
        contribution: &Contribution,
    ) -> Result<bool, StoreError> {
        let guardians = refund::guardians(ctx, contribution)?;
        let Some(abort) = guardians.iter().find_map(|one| one.abort(batch)) else {
            return Ok(false);
        };
        let Ok(charge) = refund::charged(ctx, contribution)? else {
            return Ok(false);
        };
        let reserved = matches!(charge, Some((_, ChargeState::Reserved)));
        let any = |ending| guardians.iter().any(|one| one.ending == ending);
        if (charge.is_some() && !reserved) || any(Ending::Published) {
            commit(ctx, contribution)?;
            let detail = match any(Ending::Published)
                || feedback::members(&ctx.view, contribution.batch())?.is_none()
            {
                true if contribution.split.is_some() && !batch.any_share() && !any(Ending::Published) => {
                    format!(
                        "aborted; its charge pays for the campaign's comparison: {}",
                        abort.detail
                    )
                }
                true => format!("{ABORTED_LATE}, so the charge stays: {}", abort.detail),
                false => format!("aborted; its charge pays for the later windows: {}", abort.detail),
            };
            self.end(ctx, contribution, State::Failed, detail, Batch::new());
        } else if reserved && any(Ending::Open) && !ctx.shared.policy.refunds_at_first_abort {
            let detail = refund::waiting(ctx, contribution, &guardians)?;
            if contribution.detail != detail {
                let waiting = Contribution {
                    detail,
                    ..contribution.clone()
                };
                self.save(ctx, waiting, Batch::new());
            }
        } else {
            self.give_back(ctx, contribution, abort.detail.clone())?;
        }
        Ok(true)
    }

    pub(super) fn end(
        &mut self,
        ctx: &mut Context<'_>,
        contribution: &Contribution,
        state: State,
        detail: String,
        writes: Batch,
    ) {
        let is_refund = state == State::Refunded || contribution.schedule.held_back;
        let detail = match contribution.time_charge {
            Some(_) if is_refund => format!("{detail}; the noisy send time stays charged"),
            _ => detail,
        };
        let ended = Contribution {
            state,
            detail,
            ..contribution.clone()
        };
        self.save(ctx, ended, writes);
    }
}

/// Marks the charge as final, once.
fn commit(ctx: &mut Context<'_>, contribution: &Contribution) -> Result<(), StoreError> {
    if let Ok(Some((mut filter, ChargeState::Reserved))) = refund::charged(ctx, contribution)?
        && filter.commit(&charge_id(contribution.batch())).is_ok()
    {
        let mut writes = Batch::new();
        budgets::put_filter(&mut writes, &contribution.source, &filter);
        ctx.persist(writes);
    }
    Ok(())
}
