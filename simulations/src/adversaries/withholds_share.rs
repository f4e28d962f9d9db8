//! An aggregator that signs its share in a campaign's second round, but gives its blob to nobody.

use fieldmark_ledger::{batch, tasks};
use fieldmark_node_core::io::{Input, Output};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::wire;
use fieldmark_protocol::wire::{rpc_request, rpc_response};
use prost::Message;

use super::{Adversary, Scene, request};
use crate::draws::Draws;

/// The window of the round whose share is withheld.
pub(crate) const WINDOW: u64 = 1;

#[derive(Debug)]
pub(super) struct WithholdsShare {
    /// Whether it ignores requests for the blob, or responds that it does not have it.
    is_silent: bool,
}

impl WithholdsShare {
    pub(super) fn new(mut draws: Draws) -> Self {
        Self {
            is_silent: draws.below(2) == 0,
        }
    }
}

/// The hash of the blob that is withheld, once its record is signed.
fn withheld(scene: &Scene<'_>) -> Option<ContentHash> {
    let all = tasks::tasks(scene.disk).ok()?;
    let round = all.iter().find(|view| view.task.window == WINDOW)?;
    let view = batch::batch(scene.disk, round.batch()).ok()?;
    let own = view.seats.get(round.task.seat(&scene.keys.node.public())?)?;
    Some(own.share.as_ref()?.value.share.blob()?.hash)
}

impl Adversary for WithholdsShare {
    fn hears(&mut self, scene: &mut Scene<'_>, input: Input) -> (Option<Input>, Vec<Output>) {
        if let Input::Request { inbound, data, .. } = &input
            && let Some(rpc_request::Body::FetchShare(fetch)) = request(data)
            && withheld(scene).is_some_and(|hash| hash.to_vec() == fetch.hash)
        {
            let body = Some(rpc_response::Body::Share(wire::ShareBytes::default()));
            let denial = Output::Respond {
                inbound: *inbound,
                data: wire::RpcResponse { body }.encode_to_vec(),
            };
            return (None, if self.is_silent { Vec::new() } else { vec![denial] });
        }
        (Some(input), Vec::new())
    }
}
