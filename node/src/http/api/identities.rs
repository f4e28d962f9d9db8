//! This node's identity: its nodes, how far its log is learned, and ending a lost node's certificate.

use fieldmark_api::identities::{IdentityView, NodeView, RevokeNode, RevokedNode, Spent};
use fieldmark_ledger::{addresses, identity};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::privacy::spending;
use fieldmark_protocol::address::{NodeAddress, Roles};
use fieldmark_protocol::machine::{Read, StoreError};

use super::extract::{Json, JsonResult};
use super::invites::is_dialable;
use crate::home::Home;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Most addresses of other nodes that are told.
const THROUGH_MAX: usize = 16;

/// What is known of a data folder's identity.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn view(store: &dyn Read, home: &Home) -> Result<IdentityView, StoreError> {
    let (own, node_key) = (home.identity.public(), home.node_key.public());
    let mut nodes = Vec::new();
    for certified in identity::nodes_of(store, &own)? {
        let certificate = certified.certificate;
        nodes.push(NodeView {
            node_key: certificate.node_key,
            roles: role_names(certificate.roles),
            records: own_log::length(store, &certificate.node_key)?,
        });
    }
    let mut known = addresses::all(store)?;
    known.retain(|address| address.node_key != node_key);
    known.sort_by_key(|address| std::cmp::Reverse(address.issued_at_ms));
    let spent = spending::budgets(store)?.into_iter().map(|budget| Spent {
        source: budget.source,
        epsilon: budget.epsilon_spent,
        limit: budget.epsilon_limit,
    });
    Ok(IdentityView {
        identity: own,
        name: home.config.name.clone(),
        node_key,
        revoked: own_log::is_revoked(store, &own, &node_key)?,
        records: own_log::length(store, &own)?,
        awaited: own_log::awaited(store)?,
        nodes,
        through: known.iter().filter_map(outward).take(THROUGH_MAX).collect(),
        spent: spent.collect(),
    })
}

/// The first address of a node that other machines can use, or its first.
fn outward(address: &NodeAddress) -> Option<String> {
    let mut all = address.multiaddrs.iter().filter(|text| is_dialable(text));
    let first = all.clone().next();
    all.find(|text| !is_loopback(text)).or(first).cloned()
}

/// Whether a libp2p address is one that only this machine can use.
fn is_loopback(multiaddr: &str) -> bool {
    ["/ip4/127.", "/ip6/::1/", "/dns/localhost/", "/dns4/localhost/"]
        .iter()
        .any(|start| multiaddr.starts_with(start))
}

fn role_names(roles: Roles) -> Vec<String> {
    let all = [
        (Roles::AGGREGATOR, "aggregator"),
        (Roles::CONTRIBUTOR, "contributor"),
        (Roles::PROVIDER, "provider"),
    ];
    all.iter()
        .filter(|(bit, _)| roles.has(*bit))
        .map(|(_, name)| (*name).to_owned())
        .collect()
}

/// Returns this node's identity, based on the records that the node has.
#[utoipa::path(get, path = "/identity", responses((status = OK, body = IdentityView), Failure))]
pub(crate) async fn show(handle: NodeHandle) -> JsonResult<IdentityView> {
    let home = handle.home.clone();
    super::read(&handle, move |store| Ok(Json(view(store, &home)?))).await
}

/// Revokes the certificate of one of the identity's nodes.
#[utoipa::path(post, path = "/identity/revocations", responses((status = OK, body = RevokedNode), Failure))]
pub(crate) async fn revoke(handle: NodeHandle, Json(revoke): Json<RevokeNode>) -> JsonResult<RevokedNode> {
    let node_key = revoke.node_key;
    let command = Command::Revoke {
        node_key,
        records: revoke.records,
        reason: revoke.reason,
    };
    let record = super::models::sign(&handle, command).await?;
    Ok(Json(RevokedNode {
        revocation: record,
        node_key,
    }))
}
