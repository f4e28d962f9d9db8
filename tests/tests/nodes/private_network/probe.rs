//! A client that asks for everything, whatever the membership handshake told it.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use fieldmark_blobs::{BlobServer, Provider};
use fieldmark_libp2p::{keypair_of, node_key_of};
use fieldmark_protocol::membership::{Claim, Hello};
use fieldmark_protocol::{PublicKey, SecretKey};
use fieldmark_store::{BlobStore, StoreConfig};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt as _, SubstreamBox};
use libp2p::core::transport::{DialOpts, PortUse};
use libp2p::core::{Endpoint, upgrade::Version};
use libp2p::{Multiaddr, Transport as _, noise, quic, tcp, yamux};

const MULTISTREAM: &[u8] = b"\x13/multistream/1.0.0\n";

pub(super) struct Probe {
    pub(super) identity: SecretKey,
    pub(super) node: SecretKey,
    /// Without it, the probe skips the handshake.
    pub(super) network_key: Option<[u8; 32]>,
    pub(super) claim: Option<Claim>,
}

impl Probe {
    /// The protocols that a node lists.
    pub(super) async fn protocols(&self, addr: &Multiaddr) -> Result<BTreeSet<String>> {
        let response = self.propose(addr, "ls").await?;
        let lines =
            String::from_utf8_lossy(response.strip_prefix(MULTISTREAM).context("no response")?).into_owned();
        Ok(lines
            .lines()
            .filter_map(|line| Some(format!("/{}", line.split_once('/')?.1)))
            .collect())
    }

    /// Proposes a protocol on a new connection, and returns all that the node sends on that stream until it or the connection ends.
    pub(super) async fn propose(&self, addr: &Multiaddr, protocol: &str) -> Result<Vec<u8>> {
        let (peer, mut muxer) = self.connect(addr).await?;
        let mut is_admitted = false;
        if let Some(key) = self.network_key {
            let mut stream = poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await?;
            let local = self.node.public();
            let tag = blake3::keyed_hash(
                &key,
                &[
                    b"fieldmark/v1/gate\0".as_slice(),
                    local.as_bytes(),
                    peer.as_bytes(),
                ]
                .concat(),
            );
            let hello = Hello::sign(&self.identity, [local, peer], Vec::new(), self.claim.as_ref());
            let frames = [
                &[0, 32],
                tag.as_bytes().as_slice(),
                &u16::try_from(hello.len())?.to_be_bytes(),
                &hello,
            ]
            .concat();
            // The node's tag, then the length and the first byte of its decision.
            let mut response = [0; 37];
            let exchange = async {
                stream.write_all(&frames).await?;
                stream.read_exact(&mut response).await
            };
            tokio::select! {
                done = exchange => done?,
                _ = poll_fn(|cx| muxer.poll_unpin(cx)) => bail!("the handshake ended without a decision"),
            }
            is_admitted = response[36] == 0;
            anyhow::ensure!(
                is_admitted || response[34..36] == [0, 1],
                "a rejection has more than its code"
            );
            // Closing the stream would make the node hang up before the proposal.
            std::mem::forget(stream);
        }
        let mut stream: SubstreamBox = poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await?;
        let proposal = [
            MULTISTREAM,
            &[u8::try_from(protocol.len() + 1)?],
            protocol.as_bytes(),
            b"\n",
        ]
        .concat();
        let mut received = Vec::new();
        let exchange = async {
            stream.write_all(&proposal).await?;
            stream.close().await?;
            stream.read_to_end(&mut received).await
        };
        let inbound = async {
            // A node stops offering gossip to a peer that closes its gossip stream.
            let mut open = Vec::new();
            while let Ok(stream) = poll_fn(|cx| muxer.poll_inbound_unpin(cx)).await {
                open.push(stream);
                anyhow::ensure!(is_admitted, "the node opened a stream to an outsider");
            }
            Ok(())
        };
        tokio::select! {
            _ = exchange => {}
            ended = inbound => ended?,
        }
        Ok(received)
    }

    async fn connect(&self, addr: &Multiaddr) -> Result<(PublicKey, StreamMuxerBox)> {
        let keys = keypair_of(&self.node.seed())?;
        let streams = libp2p_websocket::Config::new(tcp::tokio::Transport::default())
            .or_transport(tcp::tokio::Transport::default())
            .upgrade(Version::V1)
            .authenticate(noise::Config::new(&keys)?)
            .multiplex(yamux::Config::default())
            .boxed();
        let quic = quic::tokio::Transport::new(quic::Config::new(&keys))
            .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
        let options = DialOpts {
            role: Endpoint::Dialer,
            port_use: PortUse::New,
        };
        let mut transport = quic.or_transport(streams);
        let (peer, muxer) = transport.dial(addr.clone(), options)?.await?.into_inner();
        Ok((
            PublicKey::new(node_key_of(&peer).context("not an Ed25519 key")?),
            muxer,
        ))
    }

    /// Whether the blob port serves a file whose hash and size the probe knows.
    pub(super) async fn fetches(
        &self,
        (node, addr): (PublicKey, SocketAddr),
        content: &[u8],
    ) -> Result<bool> {
        let folder = tempfile::tempdir()?;
        let store = |name| {
            BlobStore::open_with(StoreConfig {
                dir: folder.path().join(name),
                quota_bytes: 1 << 30,
            })
        };
        let hash = store("known")?.import_bytes(content)?.hash;
        let (endpoint, _) = BlobServer::start(
            store("empty")?,
            &self.node.seed(),
            "127.0.0.1:0".parse()?,
            Arc::new(|_, _| false),
            None,
        )?;
        let provider = Provider {
            node_key: *node.as_bytes(),
            addrs: vec![addr],
        };
        Ok(endpoint
            .fetch(&provider, hash, content.len() as u64, None)
            .await
            .is_ok())
    }
}
