//! A peer that speaks the blob protocol and libp2p to the nodes of a test, so that a refusal is seen on the wire and not in a client.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use fieldmark_blobs::{PlaneLimits, endpoint};
use fieldmark_libp2p::{Command, Event, Handle, NetConfig};
use fieldmark_protocol::wire::{self, rpc_request, rpc_response};
use fieldmark_protocol::{PublicKey, RecordId};
use prost::Message as _;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

use super::LIMIT;

const KEY: [u8; 32] = [77; 32];
/// The first byte of an answer with groups, of the whole answer to a blob that is not offered, and of an offer.
pub(crate) const GROUPS: u8 = 0;
pub(super) const NOT_OFFERED: u8 = 1;
pub(super) const OFFER: u8 = 5;

/// Where a node listens.
#[derive(Debug, Clone, serde::Deserialize)]
pub(crate) struct Address {
    pub(super) node_key: PublicKey,
    pub(super) blobs: SocketAddr,
    pub(super) multiaddrs: Vec<String>,
    pub(super) api: String,
    pub(super) pages: Option<String>,
    pub(super) hub: Option<String>,
}

/// A request for the first group of a file, and an inquiry about it, both under a release if one is given.
pub(crate) fn requests(file: &[u8], release: Option<RecordId>) -> [Vec<u8>; 2] {
    let scope = release.map_or(Vec::new(), |id| [&[3][..], id.as_bytes()].concat());
    let blob = [
        &blake3::hash(file).as_bytes()[..],
        &(file.len() as u64).to_be_bytes(),
    ]
    .concat();
    [
        [&scope[..], &[1], &blob, &[0, 0, 0, 0, 0, 0, 0, 1]].concat(),
        [&scope[..], &[2], &blob].concat(),
    ]
}

pub(crate) struct Peer {
    handle: Handle,
    responses: mpsc::Receiver<Option<Vec<u8>>>,
    runtime: Runtime,
}

impl Peer {
    /// Connects to a node with a key that no identity has certified.
    pub(crate) fn connect(node: &Address) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        // Several peers run at once, and with one key their connections would count as duplicates.
        let own = *blake3::keyed_hash(&KEY, node.node_key.as_bytes()).as_bytes();
        let (handle, mut events) = runtime.block_on(fieldmark_libp2p::start(NetConfig::new(own, "main")))?;
        let addr = node.multiaddrs.first().context("no address")?.parse()?;
        handle.commands.blocking_send(Command::Dial { addr })?;
        let (commands, key) = (handle.commands.clone(), *node.node_key.as_bytes());
        let (sender, responses) = mpsc::channel(4);
        runtime.spawn(async move {
            let mut is_first = true;
            while let Some(event) = events.recv().await {
                match event {
                    Event::Connected { peer, .. } if peer == key && std::mem::take(&mut is_first) => {
                        drop(sender.send(None).await)
                    }
                    Event::Response { result, .. } => drop(sender.send(result.ok()).await),
                    Event::Request { inbound, .. } => drop(commands.send(Command::Refuse { inbound }).await),
                    _ => {}
                }
            }
        });
        let mut peer = Self {
            handle,
            responses,
            runtime,
        };
        peer.next()?;
        Ok(peer)
    }

    fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let next = async { tokio::time::timeout(LIMIT, self.responses.recv()).await };
        self.runtime.block_on(next)?.context("the peer has stopped")
    }

    /// The answers to requests over QUIC, from the node with this secret key or else from this peer.
    pub(crate) fn over_quic(
        &self,
        node: &Address,
        key: Option<[u8; 32]>,
        requests: &[Vec<u8>],
    ) -> Result<Vec<Vec<u8>>> {
        self.runtime.block_on(async {
            let (quic, config) = endpoint(
                &key.unwrap_or(KEY),
                "127.0.0.1:0".parse()?,
                &PlaneLimits::default(),
            )?;
            let connection = quic.connect_with(config, node.blobs, "fieldmark")?.await?;
            let mut answers = Vec::new();
            for request in requests {
                let (mut send, mut receive) = connection.open_bi().await?;
                send.write_all(request).await?;
                send.finish()?;
                answers.push(receive.read_to_end(1 << 20).await?);
            }
            Ok(answers)
        })
    }

    /// The answers to requests over the libp2p connection, which is also what a relay carries.
    pub(super) fn over_libp2p(&self, node: &Address, requests: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
        let ask = |data: &Vec<u8>| {
            let (answer, answered) = oneshot::channel();
            let (peer, data) = (*node.node_key.as_bytes(), data.clone());
            self.handle
                .commands
                .blocking_send(Command::AskBlobs { peer, data, answer })?;
            Ok(answered.blocking_recv()??)
        };
        requests.iter().map(ask).collect()
    }

    /// Asks whether a node holds a release, or with `wanted` to fetch it for this peer. `None` is a refusal.
    pub(super) fn holds(&mut self, node: &Address, release: RecordId, wanted: bool) -> Result<Option<bool>> {
        let releases = vec![release.to_vec()];
        let body = Some(rpc_request::Body::Holds(wire::Holds {
            releases,
            wanted,
            ..wire::Holds::default()
        }));
        let (peer, data) = (
            *node.node_key.as_bytes(),
            wire::RpcRequest { body }.encode_to_vec(),
        );
        self.handle.commands.blocking_send(Command::Request {
            peer,
            request: 1,
            data,
        })?;
        let response = self.next()?.context("no response")?;
        match wire::RpcResponse::decode(&response[..])?.body {
            Some(rpc_response::Body::Holds(holds)) => Ok(Some(!holds.releases.is_empty())),
            Some(rpc_response::Body::Refusal(_)) => Ok(None),
            other => bail!("unexpected response: {other:?}"),
        }
    }
}
