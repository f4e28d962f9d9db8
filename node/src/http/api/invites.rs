//! Invites for people on other machines, and connecting to the nodes that one names.

use fieldmark_api::network::{
    ConnectTo, Connecting, InviteContents, InviteTo, InvitedTo, MadeInvite, NamedIdentity, NewInvite,
    PrivateInvite,
};
use fieldmark_api::node::Status;
use fieldmark_ledger::identity;
use fieldmark_libp2p::{Scope, WebAddress, scope_of};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::replication::membership::Request;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::{ADDRESSES_MAX, ChallengeInvite, Invite, Named, Ticket};
use fieldmark_protocol::machine::{Read, StoreError};

use super::challenges::Found;
use super::extract::{Json, JsonResult, Query};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Most addresses that one request names.
const DIALS_MAX: usize = 64;
/// How long an invite to a private network is valid by default, and at most.
const VALID_DAYS: u64 = 7;
const VALID_DAYS_MAX: u64 = 90;
/// Web addresses in an invite. They have their own room, because released versions can dial only the other addresses.
const WEB_MAX: usize = 2;
/// QUIC and TCP addresses in an invite.
const DIRECT_MAX: usize = ADDRESSES_MAX - WEB_MAX;

/// Returns a signed invite that another machine can use to join this public network, and its decoded contents.
#[utoipa::path(get, path = "/invite", params(InviteTo), responses((status = OK, body = MadeInvite), Failure))]
pub(crate) async fn invite(handle: NodeHandle, Query(wanted): Query<InviteTo>) -> JsonResult<MadeInvite> {
    if handle.home.config.is_private() {
        return Err(Failure::refused(
            "this network is private; create an invite with POST",
        ));
    }
    signed(&handle, wanted.challenge, None).await
}

/// Creates a secret invite to this private network, which one identity can use before it expires. Only for administrators.
#[utoipa::path(post, path = "/invite", responses((status = OK, body = MadeInvite), Failure))]
pub(crate) async fn create(handle: NodeHandle, Json(wanted): Json<NewInvite>) -> JsonResult<MadeInvite> {
    let network_key = handle.home.network_key().map_err(crate::support::invalid)?;
    let Some((founder, network_key)) = handle.home.config.founder.zip(network_key) else {
        return Err(Failure::refused(
            "this network is public, so its invites are not secret and cannot expire",
        ));
    };
    let seconds = wanted.expires_in_seconds.unwrap_or(VALID_DAYS * 86_400);
    if !(1..=VALID_DAYS_MAX * 86_400).contains(&seconds) {
        return Err(Failure::invalid(format!(
            "an invite is valid for 1 second to {VALID_DAYS_MAX} days"
        )));
    }
    let (mut secret, expires_at_ms) = ([0; 32], crate::home::now_ms() + seconds * 1_000);
    getrandom::fill(&mut secret).map_err(crate::support::invalid)?;
    let ticket = Ticket {
        founder,
        network_key: *network_key,
        secret,
        node: handle.home.node_key.public(),
        expires_at_ms,
    };
    let register = Request::Invite {
        key: ticket.id(),
        expires_at_ms,
    };
    let made = signed(&handle, wanted.challenge, Some(ticket)).await?;
    handle.command(Command::Membership(register)).await?;
    Ok(made)
}

async fn signed(
    handle: &NodeHandle,
    challenge: Option<String>,
    ticket: Option<Ticket>,
) -> JsonResult<MadeInvite> {
    let Json(status) = super::node::status(handle.clone()).await?;
    let addresses = to_join_through(handle, &status);
    if addresses.is_empty() {
        return Err(Failure::refused(
            "this node has no address that other nodes can reach; specify one with `fieldmark node run --announce HOST`",
        ));
    }
    let challenge = match challenge {
        Some(reference) => Some(super::read(handle, move |store| to_challenge(store, &reference)).await?),
        None => None,
    };
    let invite = Invite {
        challenge,
        ticket,
        ..to_network(handle, addresses)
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
    let addresses = Some(to_join_through(handle, &handle.status()?)).filter(|all| !all.is_empty())?;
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
        ticket: None,
    }
}

/// Where somebody elsewhere joins: at this node's addresses on the internet, and at peers that are there and know it.
/// Private addresses are named only where there are no others: elsewhere they lead to somebody else's machine.
fn to_join_through(handle: &NodeHandle, status: &Status) -> Vec<String> {
    let is_open = |text: &String| {
        text.parse()
            .is_ok_and(|addr| scope_of(&addr) == Some(Scope::World))
    };
    let (mut web, own): (Vec<_>, Vec<_>) = status.reachable.iter().cloned().partition(|text| is_web(text));
    let mut through = Vec::new();
    for address in status.through.iter().cloned().chain(of_web_peers(handle, status)) {
        if is_web(&address) && !web.contains(&address) {
            web.push(address);
        } else if !is_web(&address) && is_open(&address) && !through.contains(&address) {
            through.push(address);
        }
    }
    web.truncate(WEB_MAX);
    // A firewall may stand before a public address that nobody has come to yet.
    let own_max = if status.reached || through.is_empty() {
        DIRECT_MAX
    } else {
        DIRECT_MAX / 2
    };
    let open = own.iter().filter(|text| is_open(text)).take(own_max);
    let mut addresses = Vec::from_iter(open.chain(&through).take(DIRECT_MAX).cloned());
    if addresses.is_empty() && !web.iter().any(is_open) {
        addresses.extend(own.into_iter().take(DIRECT_MAX));
    }
    [web, addresses].concat()
}

/// All addresses of the connected peers that announce a web address: an invitee may need another transport than this node uses.
/// Peers that this node dialled come first.
fn of_web_peers(handle: &NodeHandle, status: &Status) -> Vec<String> {
    let mut connections = Vec::from_iter(&status.connections);
    connections.sort_by_key(|connection| connection.inbound);
    let announced = connections
        .into_iter()
        .filter_map(|connection| fieldmark_ledger::addresses::of(&handle.store, &connection.peer).ok()?);
    let mut addresses = Vec::new();
    for peer in announced.filter(|peer| peer.multiaddrs.iter().any(|text| is_web(text))) {
        // A peer's overlong address must not make the whole invite invalid.
        let short = peer.multiaddrs.iter().filter_map(|text| text.parse().ok());
        let short = short.filter(crate::home::is_announceable);
        addresses.extend(short.map(|addr| crate::services::handle::named(&addr, peer.node_key.as_bytes())));
    }
    addresses
}

/// Whether a libp2p address stands for an `https://` URL.
fn is_web(address: &str) -> bool {
    address.parse().is_ok_and(|addr| WebAddress::of(&addr).is_some())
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
        private: invite.ticket.as_ref().map(|ticket| PrivateInvite {
            id: ticket.id(),
            founder: ticket.founder,
            expires_at_ms: ticket.expires_at_ms,
        }),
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
    handle.dial(peers.addresses.clone()).await?;
    let parsed = peers
        .addresses
        .iter()
        .filter_map(|text| crate::home::parse_address(text).ok());
    handle.counters.add_bootstrap(parsed);
    Ok(Json(Connecting { connecting: count }))
}
