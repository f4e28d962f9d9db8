//! Requests and responses, of messages, large uploads and parts of blobs.

use std::time::Instant;

use fieldmark_protocol::report::UPLOAD_BYTES_MAX;
use libp2p::PeerId;
use libp2p::request_response::{
    Behaviour, Event as Rpc, InboundRequestId, Message, OutboundFailure, OutboundRequestId, ResponseChannel,
};

use super::Shell;
use crate::behaviour::UPLOAD_RESPONSE_BYTES_MAX;
use crate::blobs::{AnswerSender, Ask, Asked, BLOB_ANSWER_BYTES_MAX, BLOB_REQUEST_BYTES_MAX};
use crate::codec::{Reply, RpcCodec};
use crate::identity::{NodeKey, node_key_of, peer_id_of};
use crate::message::{Event, RequestFailure};
use crate::pending::Kind;

impl Shell {
    pub(super) fn request_event(&mut self, kind: Kind, event: Rpc<Vec<u8>, Reply>) {
        match event {
            Rpc::Message {
                peer,
                message:
                    Message::Request {
                        request_id,
                        request,
                        channel,
                    },
                ..
            } => {
                let asked = Asked {
                    peer,
                    id: request_id,
                    data: request,
                    channel,
                };
                self.asked(kind, asked);
            }
            Rpc::Message {
                message: Message::Response { request_id, response },
                ..
            } => {
                let result = match response {
                    Reply::Answered(data) => Ok(data),
                    Reply::Declined => Err(RequestFailure::Refused),
                };
                self.finish(kind, &request_id, result);
            }
            Rpc::OutboundFailure {
                request_id, error, ..
            } => {
                self.finish(kind, &request_id, Err(failure_of(&error)));
            }
            Rpc::InboundFailure {
                request_id,
                peer,
                error,
                ..
            } => {
                tracing::debug!(%peer, %error, "an inbound request failed");
                self.forget(kind, request_id);
            }
            Rpc::ResponseSent { request_id, .. } => self.forget(kind, request_id),
        }
    }

    fn asked(&mut self, kind: Kind, asked: Asked) {
        self.uses(&asked.peer);
        match kind {
            Kind::Message | Kind::Upload => self.hand_over(kind, asked),
            Kind::Blob => {
                if let Err(asked) = self.answers.add(asked) {
                    self.reply(kind, asked.channel, Reply::Declined);
                }
                self.hand_over_blobs();
            }
        }
    }

    fn uses(&mut self, peer: &PeerId) {
        let admission = &mut self.swarm.behaviour_mut().admission;
        admission.used(peer, Instant::now());
    }

    fn hand_over_blobs(&mut self) {
        while let Some(asked) = self.answers.next() {
            self.hand_over(Kind::Blob, asked);
        }
    }

    /// Lets the caller answer a request.
    fn hand_over(&mut self, kind: Kind, asked: Asked) {
        let Some(peer) = node_key_of(&asked.peer) else {
            return;
        };
        let data = asked.data;
        match self.inbound.insert(kind, asked.id, asked.channel) {
            Ok(inbound) => self.emit(match kind {
                Kind::Message | Kind::Upload => Event::Request { peer, inbound, data },
                Kind::Blob => Event::BlobsAsked { peer, inbound, data },
            }),
            Err(channel) => self.reply(kind, channel, Reply::Declined),
        }
    }

    /// The caller's answer.
    pub(super) fn respond(&mut self, inbound: u64, reply: Reply) {
        let Some((kind, channel)) = self.inbound.take(inbound) else {
            return;
        };
        let bytes_max = match kind {
            Kind::Message => self.limits.rpc_bytes_max,
            Kind::Upload => UPLOAD_RESPONSE_BYTES_MAX,
            Kind::Blob => BLOB_ANSWER_BYTES_MAX,
        };
        let reply = match reply {
            Reply::Answered(data) if data.len() > bytes_max => {
                let bytes = data.len();
                tracing::warn!(bytes, "a response exceeds the size limit: declining the request");
                Reply::Declined
            }
            reply => reply,
        };
        self.reply(kind, channel, reply);
    }

    fn reply(&mut self, kind: Kind, channel: ResponseChannel<Reply>, reply: Reply) {
        // An error says that the peer has gone or stopped waiting.
        let _ = self.behaviour_of(kind).send_response(channel, reply);
    }

    fn behaviour_of(&mut self, kind: Kind) -> &mut Behaviour<RpcCodec> {
        let parts = self.swarm.behaviour_mut();
        match kind {
            Kind::Message => &mut parts.rpc,
            Kind::Upload => &mut parts.uploads,
            Kind::Blob => &mut parts.blobs,
        }
    }

    /// The end of a request of a peer.
    fn forget(&mut self, kind: Kind, id: InboundRequestId) {
        self.inbound.forget(kind, id);
        if kind == Kind::Blob {
            self.answers.ended(&id);
            self.hand_over_blobs();
        }
    }

    /// The end of a request of this node.
    fn finish(&mut self, kind: Kind, id: &OutboundRequestId, result: Result<Vec<u8>, RequestFailure>) {
        match kind {
            Kind::Message | Kind::Upload => {
                if let Some(request) = self.outbound.take(kind, *id) {
                    self.emit(Event::Response { request, result });
                }
            }
            Kind::Blob => {
                if let Some(answer) = self.asks.ended(id) {
                    tell(answer, result);
                }
                self.send_asks();
            }
        }
    }

    /// Sends a message or an upload. Exactly one [`Event::Response`] follows.
    pub(super) fn request(&mut self, kind: Kind, peer: &NodeKey, request: u64, data: Vec<u8>) {
        match self.send_request(kind, peer, data) {
            Ok(id) => self.outbound.insert(kind, id, request),
            Err(failure) => self.emit(Event::Response {
                request,
                result: Err(failure),
            }),
        }
    }

    fn send_request(
        &mut self,
        kind: Kind,
        peer: &NodeKey,
        data: Vec<u8>,
    ) -> Result<OutboundRequestId, RequestFailure> {
        let bytes_max = if kind == Kind::Upload {
            UPLOAD_BYTES_MAX
        } else {
            self.limits.rpc_bytes_max
        };
        let peer = self.check_request(peer, &data, bytes_max)?;
        if self.outbound.is_full() {
            return Err(RequestFailure::TooManyOpen);
        }
        self.uses(&peer);
        Ok(self.behaviour_of(kind).send_request(&peer, data))
    }

    pub(super) fn ask_blobs(&mut self, peer: &NodeKey, data: Vec<u8>, answer: AnswerSender) {
        match self.check_request(peer, &data, BLOB_REQUEST_BYTES_MAX) {
            Err(failure) => tell(answer, Err(failure)),
            Ok(peer) => {
                if let Err(ask) = self.asks.add(Ask { peer, data, answer }) {
                    tell(ask.answer, Err(RequestFailure::TooManyOpen));
                }
                self.send_asks();
            }
        }
    }

    fn send_asks(&mut self) {
        while let Some(ask) = self.asks.next() {
            if self.swarm.is_connected(&ask.peer) {
                self.uses(&ask.peer);
                let id = self.swarm.behaviour_mut().blobs.send_request(&ask.peer, ask.data);
                self.asks.sent(id, ask.peer, ask.answer);
            } else {
                tell(ask.answer, Err(RequestFailure::NotConnected));
            }
        }
    }

    /// Who is asked, if a request can be sent.
    fn check_request(&self, peer: &NodeKey, data: &[u8], bytes_max: usize) -> Result<PeerId, RequestFailure> {
        let bytes = data.len();
        if bytes > bytes_max {
            return Err(RequestFailure::TooLarge { bytes, bytes_max });
        }
        let peer = peer_id_of(peer).map_err(|_| RequestFailure::NotConnected)?;
        if self.swarm.is_connected(&peer) {
            Ok(peer)
        } else {
            Err(RequestFailure::NotConnected)
        }
    }
}

fn tell(answer: AnswerSender, result: Result<Vec<u8>, RequestFailure>) {
    // An error says that whoever asked has given up.
    let _ = answer.send(result);
}

fn failure_of(error: &OutboundFailure) -> RequestFailure {
    match error {
        OutboundFailure::DialFailure => RequestFailure::NotConnected,
        OutboundFailure::Timeout => RequestFailure::Timeout,
        OutboundFailure::ConnectionClosed => RequestFailure::ConnectionClosed,
        OutboundFailure::UnsupportedProtocols => RequestFailure::Unsupported,
        OutboundFailure::Io(_) => RequestFailure::Stream,
    }
}
