//! The decoders of frames between nodes, for a fuzz target alone: nothing else needs to reach them from outside.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use futures::io::Cursor;
use libp2p::StreamProtocol;
use libp2p::request_response::Codec as _;

use crate::codec::{Reply, RpcCodec};
use crate::gate::{Gate, Handshake};
use crate::identity::NodeKey;

const PROTOCOL: StreamProtocol = StreamProtocol::new("/fieldmark/fuzz/v1/rpc");

/// What comes out at once, as it does from bytes in memory.
fn now<T>(future: impl Future<Output = std::io::Result<T>>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result.ok(),
        Poll::Pending => None,
    }
}

fn codec(bytes_max: usize) -> RpcCodec {
    RpcCodec {
        request_bytes_max: bytes_max,
        response_bytes_max: bytes_max,
    }
}

/// The data of a request's frame; `None` if it is none, or over the bound.
#[must_use]
pub fn request(bytes: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    now(codec(bytes_max).read_request(&PROTOCOL, &mut Cursor::new(bytes)))
}

/// The data of a response's frame, empty when the peer declined; `None` if it is none, or over the bound.
#[must_use]
pub fn response(bytes: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let reply = now(codec(bytes_max).read_response(&PROTOCOL, &mut Cursor::new(bytes)))?;
    Some(match reply {
        Reply::Answered(data) => data,
        Reply::Declined => Vec::new(),
    })
}

/// Runs both ends of the membership handshake on a peer's bytes, which follow a valid tag if `knows_key` is set. Returns whether
/// either end accepted the peer, and how many bytes the listener sent before its decision.
#[must_use]
pub fn handshake(
    gate: &dyn Gate,
    [local, peer]: [NodeKey; 2],
    knows_key: bool,
    bytes: &[u8],
) -> (bool, usize) {
    let handshake = Handshake { gate, local, peer };
    let tag = [&[0, 32], handshake.tag(&peer, &local).as_bytes().as_slice()].concat();
    let input = [if knows_key { tag.as_slice() } else { &[] }, bytes].concat();
    let mut sent = Vec::new();
    let by_listener = now(handshake.examine(&mut input.as_slice(), &mut sent)) == Some(Ok(()));
    let by_dialler = knows_key && now(handshake.initiate(&mut &*bytes, &mut Vec::new())).is_some();
    (by_listener || by_dialler, sent.len())
}
