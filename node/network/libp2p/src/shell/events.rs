//! What each event of libp2p's parts means to the caller.

use libp2p::gossipsub::{self, MessageAcceptance};
use libp2p::kad::{self, GetClosestPeersError, GetClosestPeersOk, QueryResult};
use libp2p::{PeerId, identify, mdns, ping};

use super::Shell;
use crate::behaviour::PartsEvent;
use crate::identity::node_key_of;
use crate::message::Event;
use crate::pending::Kind;
use crate::topic::{self, GossipId};

impl Shell {
    pub(super) fn translate_part(&mut self, event: PartsEvent) {
        match event {
            PartsEvent::Gossip(gossipsub::Event::Message {
                propagation_source,
                message_id,
                message,
            }) => {
                self.gossip_message(propagation_source, &message_id, message);
            }
            PartsEvent::Rpc(event) => self.request_event(Kind::Message, event),
            PartsEvent::Uploads(event) => self.request_event(Kind::Upload, event),
            PartsEvent::Blobs(event) => self.request_event(Kind::Blob, event),
            PartsEvent::Identify(identify::Event::Received { peer_id, info, .. }) => {
                self.identified(peer_id, info);
            }
            PartsEvent::Kad(kad::Event::OutboundQueryProgressed {
                id,
                result: QueryResult::GetClosestPeers(result),
                ..
            }) => {
                let (Ok(GetClosestPeersOk { peers, .. }) | Err(GetClosestPeersError::Timeout { peers, .. })) =
                    result;
                self.looked_up(id, peers);
            }
            PartsEvent::Kad(kad::Event::OutboundQueryProgressed {
                id,
                result: QueryResult::Bootstrap(_),
                ..
            }) => self.spare_lookup(id),
            PartsEvent::Ping(event) => self.pinged(event),
            PartsEvent::Relay(event) => self.relays.served(&event),
            PartsEvent::Probe(event) => {
                tracing::debug!(address = %event.tested_addr, result = ?event.result, "probed one of this node's addresses");
                self.close_dial_backs(&event.server);
            }
            PartsEvent::Punch(event) => {
                tracing::debug!(peer = %event.remote_peer_id, result = ?event.result, "attempted hole punching");
            }
            PartsEvent::Mdns(mdns::Event::Discovered(found)) => self.discovered(found),
            _ => {}
        }
    }

    /// Closes a connection over which a peer answered neither of two pings. TCP alone would not notice for hours.
    fn pinged(&mut self, event: ping::Event) {
        if let Err(ping::Failure::Timeout | ping::Failure::Other { .. }) = event.result {
            tracing::debug!(peer = %event.peer, "a peer is not responding to pings: closing its connection");
            self.swarm.close_connection(event.connection);
        }
    }

    fn gossip_message(&mut self, source: PeerId, id: &gossipsub::MessageId, message: gossipsub::Message) {
        let topic = topic::of_hash(&message.topic, &self.network);
        let key = <[u8; 32]>::try_from(id.0.as_slice()).ok().map(GossipId);
        let (Some(topic), Some(key), Some(from)) = (topic, key, node_key_of(&source)) else {
            return;
        };
        if message.data.len() > topic.bytes_max() {
            let gossip = &mut self.swarm.behaviour_mut().gossip;
            gossip.report_message_validation_result(id, &source, MessageAcceptance::Reject);
            return;
        }
        self.gossip.insert(key, source, topic);
        self.emit(Event::Gossip {
            message: key,
            topic,
            from,
            data: message.data,
        });
    }
}
