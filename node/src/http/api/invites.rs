//! Invites for people on other machines, and connecting to the nodes that one names.

use fieldmark_api::network::{
    ConnectTo, Connecting, InviteContents, InviteTo, InvitedTo, MadeInvite, NamedIdentity,
};
use fieldmark_api::node::Status;
use fieldmark_ledger::identity;
use fieldmark_libp2p::{Scope, scope_of};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::{ADDRESSES_MAX, ChallengeInvite, Invite, Named};
use fieldmark_protocol::machine::{Read, StoreError};

use super::challenges::Found;
use super::extract::{Json, JsonResult, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Most addresses that one request names.
const DIALS_MAX: usize = 64;

/// Returns a signed invite that another machine can use to join this network, and its decoded contents.
#[utoipa::path(get, path = "/invite", params(InviteTo), responses((status = OK, body = MadeInvite), Failure))]
pub(crate) async fn invite(handle: NodeHandle, Query(wanted): Query<InviteTo>) -> JsonResult<MadeInvite> {
    let Json(status) = super::node::status(handle.clone()).await?;
    let addresses = to_join_through(&status);
    if addresses.is_empty() {
        return Err(Failure::refused(
            "this node has no address that other nodes can reach; specify one with `fieldmark node run --announce HOST`",
        ));
    }
    let challenge = match wanted.challenge {
        Some(reference) => Some(super::read(&handle, move |store| to_challenge(store, &reference)).await?),
        None => None,
    };
    let invite = Invite {
        challenge,
        ..to_network(&handle, addresses)
    };
    let line = invite.line(&handle.home.identity);
    let line = line.map_err(|error| Failure::invalid(error.to_string()))?;
    Ok(Json(MadeInvite {
        invite: line,
        reachable_from: status.reachable_from,
        contents: contents(&invite),
    }))
}

/// An invite to the network, if this node has an address that others can reach.
pub(crate) fn line(handle: &NodeHandle) -> Option<String> {
    let addresses = Some(to_join_through(&handle.status()?)).filter(|all| !all.is_empty())?;
    to_network(handle, addresses).line(&handle.home.identity).ok()
}

fn to_network(handle: &NodeHandle, addresses: Vec<String>) -> Invite {
    Invite {
        network: handle.home.config.network.clone(),
        inviter: Named {
            identity: handle.home.identity.public(),
            name: handle.home.config.name.clone(),
        },
        addresses,
        challenge: None,
    }
}

/// Where somebody elsewhere joins: at this node's addresses on the internet, and at peers that are there and know it.
/// Private addresses are named only where there are no others: elsewhere they lead to somebody else's machine.
fn to_join_through(status: &Status) -> Vec<String> {
    let is_open = |text: &&String| {
        text.parse()
            .is_ok_and(|addr| scope_of(&addr) == Some(Scope::World))
    };
    // A firewall may stand before a public address that nobody has come to yet.
    let own_max = if status.reached || status.through.is_empty() {
        ADDRESSES_MAX
    } else {
        ADDRESSES_MAX / 2
    };
    let own = status.reachable.iter().filter(is_open).take(own_max);
    let open = own.chain(&status.through).take(ADDRESSES_MAX);
    let open: Vec<_> = open.cloned().collect();
    if !open.is_empty() {
        return open;
    }
    status.reachable.iter().take(ADDRESSES_MAX).cloned().collect()
}

/// Whether this program can connect to an address. One that it cannot must not reach the data folder: its node would not
/// start.
#[must_use]
pub fn is_dialable(address: &str) -> bool {
    address.parse::<fieldmark_libp2p::Multiaddr>().is_ok()
}

/// What an invite says, for programs.
#[must_use]
pub fn contents(invite: &Invite) -> InviteContents {
    let named = |named: &Named| NamedIdentity {
        identity: named.identity,
        name: named.name.clone(),
    };
    let challenge = invite.challenge.as_ref().map(|challenge| InvitedTo {
        id: challenge.id,
        name: challenge.name.clone(),
        aggregators: challenge.aggregators.iter().map(named).collect(),
        is_campaign: challenge.is_campaign,
    });
    InviteContents {
        network: invite.network.clone(),
        inviter: named(&invite.inviter),
        addresses: invite.addresses.clone(),
        challenge,
    }
}

/// What somebody is invited to: a challenge, or else a campaign.
fn to_challenge(store: &dyn Read, reference: &str) -> Result<ChallengeInvite, Failure> {
    let (id, is_campaign, name, task) = match super::challenges::find(store, reference) {
        Ok(Found { challenge, task, .. }) => (challenge.id, false, challenge.challenge.name, task.task),
        Err(unknown) => {
            let view = super::campaigns::find(store, reference).map_err(|_| unknown)?;
            let name = view.campaign.name().to_owned();
            (view.id, true, name, view.campaign.round)
        }
    };
    let named = |identity: PublicKey| {
        let name = identity::name(store, &identity)?.unwrap_or_default();
        Ok::<_, StoreError>(Named { identity, name })
    };
    let seats = task.committee.iter().map(|seat| named(seat.identity));
    Ok(ChallengeInvite {
        id,
        is_campaign,
        name,
        aggregators: seats.collect::<Result<_, _>>()?,
    })
}

/// Starts connecting to the given nodes. The node's status shows whether the connections succeeded.
#[utoipa::path(post, path = "/peers", responses((status = OK, body = Connecting), Failure))]
pub(crate) async fn dial(handle: NodeHandle, Json(peers): Json<ConnectTo>) -> JsonResult<Connecting> {
    let count = peers.addresses.len();
    if count > DIALS_MAX {
        return Err(Failure::invalid(format!(
            "too many addresses: found {count}, the limit is {DIALS_MAX}"
        )));
    }
    handle.dial(peers.addresses).await?;
    Ok(Json(Connecting { connecting: count }))
}
