//! The membership handshake of a private network.
//!
//! It wraps the finished transport, so the swarm never sees a connection that has not passed it, whatever carries that connection,
//! and no protocol needs a check of its own. It runs on the connection's first stream, in frames with a two-byte length:
//!
//! ```text
//! dialler                    listener
//!   tag             ──►                 keyed hashes of both node keys, under the network key
//!                   ◄──      tag
//!   hello           ──►
//!                   ◄──      0 ‖ hello, or the code of a rejection
//! ```
//!
//! The tags keep identities from strangers, including one that a member dials by mistake. Only the hellos prove membership.

mod rate_limit;

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use fieldmark_protocol::membership::{HELLO_BYTES_MAX, Rejection};
use futures::future::BoxFuture;
use futures::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt as _};
use libp2p::core::transport::{Boxed, PortUse};
use libp2p::core::{ConnectedPoint, Endpoint};
use libp2p::multiaddr::Protocol;
use libp2p::{PeerId, Transport as _};
use tokio::time::timeout;

use crate::identity::{NodeKey, node_key_of};
use rate_limit::RateLimit;

/// Time for the whole handshake. Until it ends, the connection counts as pending.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a rejected peer to read the reason and close the connection.
const LINGER: Duration = Duration::from_secs(2);

const TIMED_OUT: &str = "the membership handshake timed out";
const NOT_PROVED: &str = "the peer did not prove that it is a member of this private network";

/// Decides who belongs to a private network.
pub trait Gate: Send + Sync {
    /// The secret that everyone who was ever invited knows.
    fn network_key(&self) -> &[u8; 32];
    /// What this node presents to a peer; `None` if the peer must not see it.
    fn hello(&self, peer: NodeKey) -> Option<Vec<u8>>;
    /// Checks what a peer presented.
    fn verify(&self, peer: NodeKey, hello: Vec<u8>) -> BoxFuture<'_, Result<(), Rejection>>;
}

/// Whether the cause of a failed dial at one address is exactly a message of the membership handshake.
#[must_use]
pub fn is_membership_failure(cause: &str) -> bool {
    [TIMED_OUT, NOT_PROVED].contains(&cause) || rejections().any(|rejection| rejection.to_string() == cause)
}

/// Whether the cause of a failed dial, at any of its addresses, is that the peer does not count this node as a member.
#[must_use]
pub fn is_rejected(cause: &str) -> bool {
    rejections().any(|rejection| !rejection.is_temporary() && cause.contains(&rejection.to_string()))
}

/// A rejection is sent as one byte, so this includes any that is added later.
fn rejections() -> impl Iterator<Item = Rejection> {
    (1..=u8::MAX)
        .map(Into::into)
        .filter_map(|code| Some(Rejection::from_code(code)).filter(|known| *known as u32 == code))
}

/// A transport that yields only connections to members.
pub(crate) fn guard(
    transport: Boxed<(PeerId, StreamMuxerBox)>,
    gate: Arc<dyn Gate>,
    local: NodeKey,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    let limit = RateLimit::default();
    let guarded = transport.and_then(move |(id, mut muxer), endpoint| async move {
        let peer = node_key_of(&id).ok_or_else(not_a_member)?;
        let gate = limit.apply(gate, &endpoint);
        let handshake = Handshake {
            gate: &*gate,
            local,
            peer,
        };
        let outcome = match is_client(&endpoint) {
            true => timeout(HANDSHAKE_TIMEOUT, handshake.dial(&mut muxer)).await,
            false => timeout(HANDSHAKE_TIMEOUT, handshake.listen(&mut muxer)).await,
        };
        outcome.map_err(|_| io::Error::other(TIMED_OUT))??;
        io::Result::Ok((id, muxer))
    });
    guarded.boxed()
}

/// In hole punching both ends dial, and one takes the listener's role. QUIC ignores that role when it reuses its port.
fn is_client(endpoint: &ConnectedPoint) -> bool {
    let ConnectedPoint::Dialer {
        address,
        role_override,
        port_use,
    } = endpoint
    else {
        return false;
    };
    let is_quic = !endpoint.is_relayed() && address.iter().any(|part| part == Protocol::QuicV1);
    *role_override == Endpoint::Dialer || is_quic && *port_use == PortUse::Reuse
}

/// One end of a handshake. The transport has authenticated both keys.
pub(crate) struct Handshake<'a> {
    pub(crate) gate: &'a dyn Gate,
    pub(crate) local: NodeKey,
    pub(crate) peer: NodeKey,
}

impl Handshake<'_> {
    async fn dial(&self, muxer: &mut StreamMuxerBox) -> io::Result<()> {
        let (mut input, mut output) = poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await?.split();
        let knock = async {
            write(&mut output, self.tag(&self.local, &self.peer).as_bytes()).await?;
            self.expect_tag(&mut input).await
        };
        drive(muxer, Streams::Refuse, knock).await?;
        drive(muxer, Streams::Buffer, self.initiate(&mut input, &mut output)).await
    }

    async fn listen(&self, muxer: &mut StreamMuxerBox) -> io::Result<()> {
        let (mut input, mut output) = poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await?.split();
        let admission = drive(muxer, Streams::Refuse, self.examine(&mut input, &mut output)).await?;
        let rejection =
            match admission.and_then(|()| self.gate.hello(self.peer).ok_or(Rejection::Unavailable)) {
                Ok(hello) => {
                    let accept = async {
                        write(&mut output, &[&[0], hello.as_slice()].concat()).await?;
                        output.close().await
                    };
                    return drive(muxer, Streams::Buffer, accept).await;
                }
                Err(rejection) => rejection,
            };
        let reject = async {
            write(&mut output, &[rejection as u8]).await?;
            read(&mut input).await
        };
        // The connection fails whether or not the peer read the reason.
        let _ = timeout(LINGER, drive(muxer, Streams::Refuse, reject)).await;
        Err(not_a_member())
    }

    /// The dialler's side, after the tags.
    pub(crate) async fn initiate(
        &self,
        input: &mut (impl AsyncRead + Unpin),
        output: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        write(output, &self.gate.hello(self.peer).ok_or_else(not_a_member)?).await?;
        match read(input).await?.split_first() {
            Some((0, hello)) => self
                .gate
                .verify(self.peer, hello.to_vec())
                .await
                .map_err(|_| not_a_member()),
            Some((&code, _)) => Err(io::Error::other(Rejection::from_code(code.into()))),
            None => Err(not_a_member()),
        }
    }

    /// The listener's side, up to its decision.
    pub(crate) async fn examine(
        &self,
        input: &mut (impl AsyncRead + Unpin),
        output: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<Result<(), Rejection>> {
        self.expect_tag(input).await?;
        write(output, self.tag(&self.local, &self.peer).as_bytes()).await?;
        Ok(self.gate.verify(self.peer, read(input).await?).await)
    }

    pub(crate) fn tag(&self, from: &NodeKey, to: &NodeKey) -> blake3::Hash {
        blake3::keyed_hash(
            self.gate.network_key(),
            &[b"fieldmark/v1/gate\0".as_slice(), from, to].concat(),
        )
    }

    async fn expect_tag(&self, input: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        // Hashes compare in constant time.
        let is_valid = read(input)
            .await
            .is_ok_and(|tag| self.tag(&self.peer, &self.local) == *tag.as_slice());
        is_valid.then_some(()).ok_or_else(not_a_member)
    }
}

/// What becomes of further streams that the peer opens.
#[derive(Clone, Copy, PartialEq)]
enum Streams {
    /// They end the connection, so that an unproved peer cannot fill buffers.
    Refuse,
    /// They wait for the swarm: the peer may have finished first.
    Buffer,
}

/// Runs a step while polling the connection, without which its streams make no progress.
async fn drive<T>(
    muxer: &mut StreamMuxerBox,
    streams: Streams,
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut step = pin!(step);
    poll_fn(|cx| {
        let has_failed = match streams {
            Streams::Refuse => muxer.poll_inbound_unpin(cx).is_ready(),
            Streams::Buffer => muxer.poll_unpin(cx).is_ready(),
        };
        match step.as_mut().poll(cx) {
            Poll::Pending if has_failed => {
                Poll::Ready(Err(io::Error::other("the peer closed the connection")))
            }
            polled => polled,
        }
    })
    .await
}

async fn read(input: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    input.read_exact(&mut length).await?;
    let length = usize::from(u16::from_be_bytes(length));
    if length > 1 + HELLO_BYTES_MAX {
        return Err(not_a_member());
    }
    let mut frame = vec![0; length];
    input.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn write(output: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = u16::try_from(frame.len()).map_err(io::Error::other)?;
    output.write_all(&[&length.to_be_bytes(), frame].concat()).await?;
    output.flush().await
}

fn not_a_member() -> io::Error {
    io::Error::other(NOT_PROVED)
}
