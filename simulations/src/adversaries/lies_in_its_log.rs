//! Aggregators that publish other records than their own node signed: a transcript with more reports, a sum
//! that is none, a share that was not committed to.
//!
//! The world sees one consistent log. From the first lie on every record of the node's log is signed anew,
//! because each names the one before; what the node hears of its own log is put back into what it knows, so
//! that it does not take itself for forked.

use std::collections::BTreeMap;

use fieldmark_node_core::io::{Input, Output};
use fieldmark_protocol::aggregation::{Aggregate, AggregateShare, Share, Transcript};
use fieldmark_protocol::wire::{announcement, rpc_request, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, SecretKey, wire};

use super::{Adversary, Scene, announced, edit};
use crate::participant::Participant;

/// The lie: the payload to show in the place of this one.
type Lie = fn(Kind, &[u8]) -> Option<Vec<u8>>;

#[derive(Debug)]
pub(super) struct LiesInItsLog {
    key: SecretKey,
    lie: Lie,
    /// Own and shown records by seq.
    records: BTreeMap<u64, (RecordId, Record)>,
}

impl LiesInItsLog {
    fn new(participant: &Participant, lie: Lie) -> Self {
        Self {
            key: participant.keys.node.clone(),
            lie,
            records: BTreeMap::new(),
        }
    }

    pub(super) fn inflates(participant: &Participant) -> Self {
        Self::new(participant, |kind, payload| {
            let transcript = Transcript::decode(payload)
                .ok()
                .filter(|_| kind == Kind::Transcript)?;
            let count = transcript.count + 3;
            Some(Transcript { count, ..transcript }.encode())
        })
    }

    pub(super) fn false_sum(participant: &Participant) -> Self {
        Self::new(participant, |kind, payload| {
            let mut aggregate = Aggregate::decode(payload)
                .ok()
                .filter(|_| kind == Kind::Aggregate)?;
            *aggregate.values.first_mut()? += 1_000_000;
            Some(aggregate.encode())
        })
    }

    pub(super) fn opens_otherwise(participant: &Participant) -> Self {
        Self::new(participant, |kind, payload| {
            let mut share = AggregateShare::decode(payload)
                .ok()
                .filter(|_| kind == Kind::AggregateShare)?;
            match &mut share.share {
                Share::Inline(bytes) => *bytes.first_mut()? ^= 1,
                Share::Blob(blob) => blob.size += 16,
            }
            Some(share.encode())
        })
    }

    fn log(&self) -> PublicKey {
        self.key.public()
    }

    /// The record that the world sees in the place of one of its own.
    fn shown(&mut self, own: &Record) -> Record {
        let header = own.header();
        if let Some((_, shown)) = self.records.get(&header.seq) {
            return shown.clone();
        }
        let before = header.seq.checked_sub(1).and_then(|seq| self.records.get(&seq));
        let prev = before.map(|(_, shown)| (shown.header().seq, shown.id()));
        let payload = (self.lie)(header.kind, own.payload()).unwrap_or_else(|| own.payload().to_vec());
        let shown = Record::sign(
            &self.key,
            header.author,
            prev,
            header.kind,
            payload,
            header.created_at_ms,
        );
        self.records.insert(header.seq, (own.id(), shown.clone()));
        shown
    }

    fn show(&mut self, record: &mut wire::SignedRecord) {
        if let Ok(own) = Record::check(record.clone())
            && own.header().log == self.log()
        {
            *record = self.shown(&own).to_wire();
        }
    }

    /// Its own head as the world sees it, or the other way round.
    fn turn(&self, part: &mut wire::Part, outwards: bool) {
        let log = self.log().to_vec();
        let heads = part.held.iter_mut().flat_map(|held| &mut held.heads);
        for head in heads.filter(|head| head.log == log) {
            let last = head.next.checked_sub(1).and_then(|seq| self.records.get(&seq));
            if let Some((own, shown)) = last {
                head.head = if outwards {
                    shown.id().to_vec()
                } else {
                    own.to_vec()
                };
            }
        }
    }

    fn is_own(&self, record: &wire::SignedRecord) -> bool {
        Record::check(record.clone()).is_ok_and(|record| record.header().log == self.log())
    }

    /// Turns a response into what the world sees, or into what its node may hear.
    fn response(&mut self, response: &mut wire::RpcResponse, outwards: bool) {
        match &mut response.body {
            Some(rpc_response::Body::Records(records)) if outwards => {
                records.records.iter_mut().for_each(|record| self.show(record));
            }
            Some(rpc_response::Body::Records(records)) => {
                records.records.retain(|record| !self.is_own(record));
            }
            Some(rpc_response::Body::Part(part)) => self.turn(part, outwards),
            _ => {}
        }
    }

    /// The same for a request.
    fn request(&self, request: &mut wire::RpcRequest, outwards: bool) {
        if let Some(rpc_request::Body::Part(part)) = &mut request.body {
            self.turn(part, outwards);
        }
    }
}

impl Adversary for LiesInItsLog {
    fn hears(&mut self, _scene: &mut Scene<'_>, mut input: Input) -> (Option<Input>, Vec<Output>) {
        match &mut input {
            Input::Gossip { data, .. } if announced(data).is_some_and(|record| self.is_own(&record)) => {
                return (None, Vec::new());
            }
            Input::Request { data, .. } => edit(data, |request| self.request(request, false)),
            Input::Response { result: Ok(data), .. } => edit(data, |response| self.response(response, false)),
            _ => {}
        }
        (Some(input), Vec::new())
    }

    fn says(&mut self, _scene: &mut Scene<'_>, mut output: Output) -> Vec<Output> {
        match &mut output {
            Output::Broadcast { data, .. } => edit(data, |message: &mut wire::Announcement| {
                if let Some(announcement::Body::Record(record)) = &mut message.body {
                    self.show(record);
                }
            }),
            Output::Respond { data, .. } => edit(data, |response| self.response(response, true)),
            Output::Send { data, .. } => edit(data, |request| self.request(request, true)),
            _ => {}
        }
        vec![output]
    }
}
