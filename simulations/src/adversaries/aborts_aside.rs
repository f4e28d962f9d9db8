//! The aggregator that aborts towards contributors, and commits and publishes with the committee: whoever takes its
//! abort for the end has its charge back, and the batch is released.
//!
//! It promises its share last. Until everybody else has promised theirs, its node does not hear of that, or it would
//! publish at once. Then its node signs an abort, as its owner may ask it to, and only contributors are told. The node
//! keeps its word, so that the promised share is signed here.

use std::collections::BTreeSet;

use fieldmark_ledger::batch::{self, Ending};
use fieldmark_ledger::log;
use fieldmark_node_core::aggregation::reveal;
use fieldmark_node_core::io::{Command, CommandId, Input, Output, SeriesCommand};
use fieldmark_protocol::aggregation::{AggregateShare, BatchId, NONCE_BYTES, ShareCommitment};
use fieldmark_protocol::machine::{Column, Read, Topic};
use fieldmark_protocol::wire::{announcement, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, wire};
use prost::Message;

use super::{Adversary, Scene, announced, edit};
use crate::disk::NOISY;

/// How long contributors have the abort before the share follows.
const AHEAD_MS: u64 = 500;
/// Number of its own command, which no user has.
const COMMAND: CommandId = CommandId::MAX;

#[derive(Debug, Default)]
pub(super) struct AbortsAside {
    /// The batch that its node promised a share of, and the announcement of that.
    promise: Option<(BatchId, Topic, Vec<u8>)>,
    /// Nodes that promised their shares.
    promised: BTreeSet<PublicKey>,
    /// When it aborted.
    aborted_at: Option<u64>,
    /// Its share once it is signed, which is done once: its node may stop before it has it.
    share: Option<Record>,
}

impl AbortsAside {
    /// Takes note of a promise of others; whether its node may not hear of it yet.
    fn hides(&mut self, record: &wire::SignedRecord) -> bool {
        let Ok(record) = Record::check(record.clone()) else {
            return false;
        };
        let promises = record.header().kind == Kind::ShareCommitment;
        if promises {
            self.promised.insert(record.header().log);
        }
        promises && self.aborted_at.is_none()
    }

    /// What its node may hear of an input.
    fn heard(&mut self, mut input: Input) -> Option<Input> {
        match &mut input {
            Input::Gossip { data, .. } if announced(data).is_some_and(|record| self.hides(&record)) => {
                return None;
            }
            Input::Response { result: Ok(data), .. } => edit(data, |response: &mut wire::RpcResponse| {
                if let Some(rpc_response::Body::Records(records)) = &mut response.body {
                    records.records.retain(|record| !self.hides(record));
                }
            }),
            _ => {}
        }
        Some(input)
    }

    /// The abort, once only its own promise is missing.
    fn abort(&mut self, scene: &Scene<'_>) -> Option<(Input, Output)> {
        let (batch, topic, data) = self.promise.as_ref().filter(|_| self.aborted_at.is_none())?;
        let own = scene.keys.node.public();
        let committee = scene.task(batch.task.as_bytes())?.committee;
        let others = committee.iter().filter(|seat| seat.node_key != own);
        if !others
            .into_iter()
            .all(|seat| self.promised.contains(&seat.node_key))
        {
            return None;
        }
        self.aborted_at = Some(scene.now);
        let command = Command::Series(SeriesCommand::Abort {
            batch: *batch,
            detail: "the others do not answer".to_owned(),
        });
        let command = Input::Command {
            id: COMMAND,
            command: Box::new(command),
        };
        let (topic, data) = (*topic, data.clone());
        Some((command, Output::Broadcast { topic, data }))
    }

    /// The share that it promised, after its abort.
    fn share(&mut self, scene: &Scene<'_>) -> Option<Record> {
        let (batch, ..) = self.promise.as_ref()?;
        let own = scene.keys.node.public();
        let disk: &dyn Read = scene.disk;
        let aborted = batch::ending(disk, *batch, &own).ok()? == Ending::Aborted;
        if !aborted || scene.now < self.aborted_at? + AHEAD_MS {
            return None;
        }
        if self.share.is_some() {
            return self.share.clone();
        }
        let key = [batch.key(), vec![NOISY]].concat();
        let noisy = disk.get(Column::Aggregation, &key).ok()??;
        let (share, nonce) = noisy.split_last_chunk::<NONCE_BYTES>()?;
        let task = scene.task(batch.task.as_bytes())?;
        let share = AggregateShare {
            batch: *batch,
            share: reveal::published_form(&task, share),
            nonce: *nonce,
        };
        let last = log::last(disk, &own).ok()?;
        let (author, kind) = (scene.keys.identity.public(), Kind::AggregateShare);
        let key = &scene.keys.node;
        self.share = Some(Record::sign(key, author, last, kind, share.encode(), scene.now));
        self.share.clone()
    }
}

impl Adversary for AbortsAside {
    fn hears(&mut self, scene: &mut Scene<'_>, input: Input) -> (Option<Input>, Vec<Output>) {
        let replaceable = matches!(input, Input::Timer | Input::Gossip { .. });
        let heard = self.heard(input);
        if !replaceable {
            return (heard, Vec::new());
        }
        if let Some((abort, promise)) = self.abort(scene) {
            return (Some(abort), vec![promise]);
        }
        if let Some(share) = self.share(scene) {
            let topic = Topic::of(share.header().kind);
            let body = Some(announcement::Body::Record(share.to_wire()));
            let data = wire::Announcement { body }.encode_to_vec();
            let own = Input::Gossip {
                message: *share.id().as_bytes(),
                topic,
                from: scene.keys.node.public(),
                data: data.clone(),
            };
            return (Some(own), vec![Output::Broadcast { topic, data }]);
        }
        (heard, Vec::new())
    }

    fn says(&mut self, scene: &mut Scene<'_>, output: Output) -> Vec<Output> {
        let (topic, data) = match (&output, self.aborted_at) {
            (Output::Broadcast { topic, data }, _) => (topic, data),
            // It wakes when the share is due.
            (Output::Timer { at_ms }, Some(aborted_at)) if self.share.is_none() => {
                let at_ms = (*at_ms).min(aborted_at + AHEAD_MS);
                return vec![Output::Timer { at_ms }];
            }
            _ => return vec![output],
        };
        let own = announced(data)
            .and_then(|record| Record::check(record).ok())
            .filter(|record| record.header().log == scene.keys.node.public());
        match own.map(|record| (record.header().kind, record)) {
            Some((Kind::ShareCommitment, record)) if self.promise.is_none() => {
                if let Ok(promise) = ShareCommitment::decode(record.payload()) {
                    self.promise = Some((promise.batch, *topic, data.clone()));
                }
                Vec::new()
            }
            Some((Kind::Abort, _)) if self.aborted_at.is_some() => {
                scene.aside.push((*topic, data.clone()));
                Vec::new()
            }
            _ => vec![output],
        }
    }
}
