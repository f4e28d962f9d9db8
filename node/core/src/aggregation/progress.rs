//! Who has reported to a window. Until verification only the leader knows, so the other members query it.
//!
//! The query is an inclusion query without a report id, which earlier versions refuse without a penalty.

use std::collections::BTreeSet;

use fieldmark_ledger::identity;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, wire};

use crate::kernel::context::{Context, Purpose};
use crate::kernel::output::{CommandError, CommandId, Reply};

pub use super::leader::inbox::count as received;

/// Most contributors that are listed, which is more than a task can list as eligible.
pub const LISTED_MAX: usize = 1_000;

/// The reports that a leader has received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    /// Number of reports.
    pub count: u64,
    /// Up to [`LISTED_MAX`] of their contributors.
    pub contributors: BTreeSet<PublicKey>,
}

/// Whether a node belongs to the operator of a feedback window or of a campaign's step, or to one of the companies that have `reported` to it.
pub(super) fn takes_part(
    store: &dyn Read,
    batch: BatchId,
    reported: &[PublicKey],
    node: &PublicKey,
) -> Result<bool, StoreError> {
    let Some(view) = tasks::task(store, &batch.task)?.filter(|view| view.task.shares_report_count()) else {
        return Ok(false);
    };
    let party = identity::certificate(store, node)?.map(|certified| certified.identity);
    Ok(party.is_some_and(|party| party == view.author || reported.contains(&party)))
}

/// Queries the leader, which may be this node. The command's reply holds a [`Received`].
pub(crate) fn query(ctx: &mut Context<'_>, id: CommandId, view: &TaskView) -> Result<(), StoreError> {
    let query = wire::InclusionQuery {
        task: view.id.to_vec(),
        window: view.task.window,
        report_id: Vec::new(),
    };
    match view.task.leader().map(|leader| leader.node_key) {
        Some(leader) if ctx.reach(&leader)? => {
            ctx.send(leader, rpc_request::Body::Inclusion(query), Purpose::Progress(id));
        }
        _ => reply(ctx, id, None),
    }
    Ok(())
}

/// Replies to the command with the leader's response.
pub(crate) fn reply(ctx: &mut Context<'_>, id: CommandId, body: Option<rpc_response::Body>) {
    let Some(rpc_response::Body::Inclusion(list)) = body else {
        return ctx.reply(
            id,
            Err(CommandError::new(
                "refused",
                "the leader did not list its reports",
            )),
        );
    };
    let keys = list.path.iter().take(LISTED_MAX);
    let received = Received {
        count: list.count,
        contributors: keys.filter_map(|key| PublicKey::from_slice(key).ok()).collect(),
    };
    ctx.reply(id, Ok(Reply::of(received)));
}
