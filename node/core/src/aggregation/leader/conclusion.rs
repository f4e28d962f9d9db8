//! The leader's decision once every report is verified: conclude the batch, abort it, or wait for more reports.

use std::collections::BTreeMap;

use fieldmark_protocol::ReportId;
use fieldmark_protocol::aggregation::{AbortReason, BatchId};
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use prost::Message;

use super::inbox::{self, Body};
use super::led::{Led, Stage};
use crate::aggregation::member::{self, Concluded};
use crate::aggregation::overlap::{self, Overlap};
use crate::aggregation::reveal;
use crate::kernel::context::{Ask, Context};
use crate::kernel::output::Transition;

impl Led {
    /// Concludes with the largest set of valid reports that the [`overlap`] rule allows.
    pub(super) fn conclude(&mut self, ctx: &mut Context<'_>, batch: BatchId) -> Result<(), StoreError> {
        let mut concluded = self.verdicts(&ctx.view, batch)?;
        let valid = concluded.accepted.clone();
        let overlap = overlap::trim(&ctx.view, &ctx.node_key(), batch, &self.task, &mut concluded)?;
        let counted = match overlap {
            Overlap::Revealing(_) => 0,
            Overlap::Safe | Overlap::Undecided => concluded.accepted.len() as u64,
        };
        self.recount(&ctx.view, batch)?;
        if ctx.now < self.task.closes_at_ms && self.closes_with().is_some_and(|count| counted < count) {
            self.reopen(ctx, batch, valid.len() as u64);
        } else if let Overlap::Revealing(why) = overlap {
            self.stage = Stage::Done;
            reveal::abort(ctx, batch, AbortReason::TooFewReports, why)?;
        } else {
            self.announce(ctx, batch, &concluded, &valid);
        }
        Ok(())
    }

    fn verdicts(&self, store: &dyn Read, batch: BatchId) -> Result<Concluded, StoreError> {
        let mut concluded = Concluded::default();
        inbox::each(store, batch, self.sizes.chunk(), |taken| match taken.body {
            Body::Decided(id, Ok(())) => concluded.accepted.push(id),
            Body::Decided(id, Err(reason)) => {
                concluded.rejected.insert(id, reason);
            }
            Body::Waiting(_) => {}
        })?;
        concluded.accepted.sort_unstable();
        Ok(concluded)
    }

    /// Too few reports count, so the window goes on until enough do, or until its deadline.
    fn reopen(&mut self, ctx: &mut Context<'_>, batch: BatchId, valid: u64) {
        self.rejected = self.reports.saturating_sub(valid);
        self.verified = self.reports;
        self.stage = Stage::Collecting;
        let mut writes = Batch::new();
        member::delete(&mut writes, batch, member::CLOSED, &[]);
        ctx.persist(writes);
    }

    /// Stores the conclusion without the shares of the `valid` reports that it omits, and sends it to the helpers.
    fn announce(&mut self, ctx: &mut Context<'_>, batch: BatchId, concluded: &Concluded, valid: &[ReportId]) {
        let mut writes = Batch::new();
        for id in valid.iter().filter(|id| concluded.omits(id)) {
            member::drop_share(&mut writes, batch, id);
            let company = member::contributor(&ctx.view, id).ok().flatten();
            let detail = company.map_or_else(|| id.to_string(), |company| company.to_string());
            ctx.log(Transition::new("report", batch.task, "omitted", detail));
        }
        let value = concluded.to_wire(batch).encode_to_vec();
        member::put(&mut writes, batch, member::CONCLUDED, &[], value);
        ctx.persist(writes);
        member::notify(ctx, batch, "concluded", concluded.accepted.len() as u64);
        self.stage = Stage::Concluding(BTreeMap::new());
        self.ask_helpers(ctx.now, Ask::Conclude);
    }
}
