//! Connects the membership handshake and the blob port of a private network to the core's roster.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_blobs::Admits;
use fieldmark_libp2p::{Gate, NodeKey};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::kernel::roster;
use fieldmark_node_core::replication::membership::{Admission, Request};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::membership::{Hello, Rejection};
use zeroize::Zeroizing;

use crate::home::HomeError;
use crate::services::handle::NodeHandle;

/// How often the data directory is checked for an invite.
const CLAIM_INTERVAL: Duration = Duration::from_secs(2);

/// The gate for libp2p connections; `None` on a public network.
pub(super) fn gate(handle: &NodeHandle) -> Result<Option<Arc<dyn Gate>>, HomeError> {
    let gate = |network_key| -> Arc<dyn Gate> {
        Arc::new(RosterGate {
            handle: handle.clone(),
            network_key,
        })
    };
    Ok(handle.home.network_key()?.map(gate))
}

/// Who may use the blob port: the certified nodes of members. `None` on a public network.
pub(super) fn blob_peers(handle: &NodeHandle) -> Option<Admits> {
    let store = handle.store.clone();
    let admits: Admits = Arc::new(move |node| {
        matches!(
            roster::is_members_node(&store, &PublicKey::new(*node)),
            Ok(Some(true))
        )
    });
    handle.home.config.is_private().then_some(admits)
}

/// Uses up an invite that a member has joined with. No handshake needs it, so it would otherwise stay valid for someone else.
pub(super) async fn use_up_invites(handle: NodeHandle) {
    while handle.home.config.is_private() {
        tokio::time::sleep(CLAIM_INTERVAL).await;
        if let Some(claim) = handle.home.claim()
            && matches!(roster::is_member(&handle.store, &claim.identity), Ok(Some(true)))
            && !ask(&handle, Request::Redeem(claim.clone()))
                .await
                .is_err_and(Rejection::is_temporary)
        {
            handle.home.forget_claim(&claim);
        }
    }
}

struct RosterGate {
    handle: NodeHandle,
    network_key: Zeroizing<[u8; 32]>,
}

impl Gate for RosterGate {
    fn network_key(&self) -> &[u8; 32] {
        &self.network_key
    }

    fn hello(&self, peer: NodeKey) -> Option<Vec<u8>> {
        let (NodeHandle { home, store, .. }, peer) = (&self.handle, PublicKey::new(peer));
        if matches!(roster::is_members_node(store, &peer), Ok(Some(false))) {
            return None;
        }
        // A peer that knows this identity needs no credential, and then sends the whole roster.
        let roster = roster::load(store).ok().flatten();
        let credential = roster.map(|roster| roster.credential(&home.identity.public()));
        Some(Hello::sign(
            &home.identity,
            [home.node_key.public(), peer],
            credential.unwrap_or_default(),
            home.claim().as_ref(),
        ))
    }

    fn verify(&self, peer: NodeKey, hello: Vec<u8>) -> Pin<Box<dyn Future<Output = Admission> + Send + '_>> {
        Box::pin(async move {
            let (handle, peer) = (&self.handle, PublicKey::new(peer));
            let hello =
                Hello::verify(&hello, [peer, handle.home.node_key.public()]).ok_or(Rejection::NotMember)?;
            let verify = || {
                ask(
                    handle,
                    Request::Verify {
                        peer,
                        hello: hello.clone(),
                    },
                )
            };
            let mut admission = verify().await;
            if let (Err(Rejection::NotMember), Some(claim)) = (admission, &hello.claim) {
                admission = ask(handle, Request::Redeem(claim.clone())).await;
                if admission.is_ok() {
                    admission = verify().await;
                }
            }
            admission
                .inspect_err(|reason| tracing::info!(identity = %hello.identity, ?reason, "rejected a peer"))
        })
    }
}

async fn ask(handle: &NodeHandle, request: Request) -> Admission {
    let reply = handle.command(Command::Membership(request)).await.ok();
    reply
        .and_then(|reply| reply.value())
        .unwrap_or(Err(Rejection::Unavailable))
}
