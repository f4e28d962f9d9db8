//! What each command does to the swarm.

use libp2p::PeerId;
use libp2p::gossipsub::{MessageAcceptance, PublishError};

use super::Shell;
use crate::codec::Reply;
use crate::dialler::ADDRESSES_MAX;
use crate::identity::{NodeKey, peer_id_of};
use crate::message::{Command, Event, PublishFailure, Verdict};
use crate::pending::Kind;
use crate::reach::peer_of;
use crate::scoring::APPLICATION_SCORE_RANGE;
use crate::topic::{self, GossipId, Topic};

impl Shell {
    pub(super) fn obey(&mut self, command: Command) {
        match command {
            Command::Publish { topic, data } => {
                if let Err(failure) = self.publish(topic, data) {
                    self.emit(Event::PublishFailed { topic, failure });
                }
            }
            Command::Verdict { message, verdict } => self.judge(message, verdict),
            Command::Request { peer, request, data } => self.request(Kind::Message, &peer, request, data),
            Command::Upload { peer, request, data } => self.request(Kind::Upload, &peer, request, data),
            Command::AskBlobs { peer, data, answer } => self.ask_blobs(&peer, data, answer),
            Command::Respond { inbound, data } => self.respond(inbound, Reply::Answered(data)),
            Command::Refuse { inbound } => self.respond(inbound, Reply::Declined),
            Command::Dial { addr } => self.order_dial(peer_of(&addr), vec![addr.clone()], vec![Some(addr)]),
            Command::Reach { peer, mut addrs } => self.towards(peer, |shell, peer| {
                addrs.truncate(ADDRESSES_MAX);
                shell.order_dial(Some(peer), addrs, vec![None]);
            }),
            Command::Find { peer } => self.towards(peer, Self::find),
            Command::Disconnect { peer } => self.with_peer(&peer, |shell, peer| {
                // An error says that the peer is not connected, which is what was asked for.
                let _ = shell.swarm.disconnect_peer_id(peer);
            }),
            Command::Score { peer, score } => self.with_peer(&peer, |shell, peer| shell.score(&peer, score)),
            Command::Leave { left } => {
                let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
                for peer in peers {
                    let _ = self.swarm.disconnect_peer_id(peer);
                }
                self.leaves = Some(left);
            }
        }
    }

    fn publish(&mut self, topic: Topic, data: Vec<u8>) -> Result<(), PublishFailure> {
        let (bytes, bytes_max) = (data.len(), topic.bytes_max());
        if bytes > bytes_max {
            return Err(PublishFailure::TooLarge { bytes, bytes_max });
        }
        let hash = topic::ident(topic, &self.network).hash();
        let published = self.swarm.behaviour_mut().gossip.publish(hash, data);
        published.map(|_| ()).map_err(|error| match error {
            PublishError::Duplicate => PublishFailure::Duplicate,
            PublishError::NoPeersSubscribedToTopic => PublishFailure::NoPeers,
            PublishError::MessageTooLarge => PublishFailure::TooLarge { bytes, bytes_max },
            PublishError::AllQueuesFull(_) => PublishFailure::QueuesFull,
            PublishError::SigningError(_) | PublishError::TransformFailed(_) => PublishFailure::Internal,
        })
    }

    fn judge(&mut self, message: GossipId, verdict: Verdict) {
        let Some((from, topic)) = self.gossip.take(&message) else {
            return;
        };
        let acceptance = match verdict {
            Verdict::Accept => MessageAcceptance::Accept,
            Verdict::Ignore => MessageAcceptance::Ignore,
            Verdict::Reject => MessageAcceptance::Reject,
        };
        if verdict == Verdict::Accept {
            self.rates.accepted(topic);
        }
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        // False says that the verdict came too late for the message to be passed on.
        if !gossip.report_message_validation_result(&message.to_message_id(), &from, acceptance) {
            tracing::debug!(?message, "a message validation result arrived too late");
        }
    }

    fn score(&mut self, peer: &PeerId, score: f64) {
        if score.is_nan() {
            return;
        }
        let score = score.clamp(*APPLICATION_SCORE_RANGE.start(), *APPLICATION_SCORE_RANGE.end());
        self.swarm
            .behaviour_mut()
            .gossip
            .set_application_score(peer, score);
    }

    /// Whoever wants a connection hears why there is none, even for a key that is no key.
    fn towards(&mut self, key: NodeKey, act: impl FnOnce(&mut Self, PeerId)) {
        match peer_id_of(&key) {
            Ok(peer) => act(self, peer),
            Err(error) => self.emit(Event::DialFailed {
                peer: Some(key),
                addr: None,
                cause: error.to_string(),
            }),
        }
    }

    /// Commands about a key that is no key concern nobody.
    fn with_peer(&mut self, key: &NodeKey, act: impl FnOnce(&mut Self, PeerId)) {
        if let Ok(peer) = peer_id_of(key) {
            act(self, peer);
        }
    }
}
