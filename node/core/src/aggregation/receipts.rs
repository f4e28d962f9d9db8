//! An aggregator's list of the reports that it has received from each identity. A contributor compares it with its own store.
//!
//! The request is an inclusion query without a task, which earlier versions refuse without a penalty. Only a certified node of the
//! identity gets the list. Layout in `Column::Meta`: `receipts/` ‖ identity ‖ inverted time ‖ task → `ReceivedReport`.

use fieldmark_ledger::identity;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::report::Metadata;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, wire};
use prost::Message as _;

use crate::kernel::context::Context;
use crate::kernel::output::InboundId;
use crate::kernel::rpc::RefusalCode;

/// Most reports in a response, which then has about 400 KB.
pub(crate) const LISTED_MAX: usize = 4_096;
const PREFIX: &[u8] = b"receipts/";

/// The request for the newest reports of the sender's identity.
pub(crate) fn request() -> rpc_request::Body {
    rpc_request::Body::Inclusion(wire::InclusionQuery {
        window: LISTED_MAX as u64,
        ..wire::InclusionQuery::default()
    })
}

pub(super) fn put(writes: &mut Batch, report: &Metadata, received_at_ms: u64) {
    let key = [
        PREFIX,
        report.contributor.as_bytes(),
        &(!received_at_ms).to_be_bytes(),
        report.batch.task.as_bytes(),
    ]
    .concat();
    let received = wire::ReceivedReport {
        task: report.batch.task.to_vec(),
        window: report.batch.window,
        report_id: report.report_id.to_vec(),
        received_at_ms,
        node_key: report.node_key.to_vec(),
    };
    writes.put(Column::Meta, key, received.encode_to_vec());
}

/// Responds to [`request`].
pub(crate) fn serve(
    ctx: &mut Context<'_>,
    peer: &PublicKey,
    inbound: InboundId,
    limit: u64,
) -> Result<(), StoreError> {
    let Some(certified) = identity::certificate(&ctx.view, peer)? else {
        ctx.refuse(
            inbound,
            RefusalCode::Retry,
            "this node has no certificate of yours",
        );
        return Ok(());
    };
    let prefix = [PREFIX, certified.identity.as_bytes()].concat();
    let limit = usize::try_from(limit).unwrap_or(usize::MAX).min(LISTED_MAX);
    let rows = ctx.view.scan(Column::Meta, &prefix, &prefix, limit)?;
    let reports = rows
        .iter()
        .filter_map(|(_, value)| wire::ReceivedReport::decode(value.as_slice()).ok())
        .collect();
    ctx.respond(
        inbound,
        rpc_response::Body::Received(wire::ReceivedReports { reports }),
    );
    Ok(())
}
