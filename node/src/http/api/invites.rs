//! Invites for people on other machines, and connecting to the nodes that one names.

mod draft;

use fieldmark_api::invites::{Invitations, InviteRow, InviteRows};
use fieldmark_api::network::{
    ConnectTo, Connecting, InviteContents, InviteTo, InvitedTo, Invitee, MadeInvite, NamedIdentity,
    NewInvite, PrivateInvite,
};
use fieldmark_api::node::Status;
use fieldmark_ledger::series::Series;
use fieldmark_libp2p::{Scope, WebAddress, scope_of};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::replication::membership::Request;
use fieldmark_node_core::replication::membership::invites::{Issued, issued};
use fieldmark_node_core::series::invitations::{describe, open};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::invite::{ADDRESSES_MAX, Invite, Named, PrivateNetwork, Ticket};
use fieldmark_protocol::machine::Read;

use super::extract::{Json, JsonResult, Path, Query};
use crate::home::{ReceivedInvite, now_ms};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use draft::Draft;

/// Most addresses that one request names.
const DIALS_MAX: usize = 64;
/// How long a single-use invite is valid by default, and at most.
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
    let wanted = NewInvite {
        challenge: wanted.challenge,
        expires_in_seconds: None,
        name: None,
        role: None,
    };
    signed(&handle, wanted, None).await
}

/// Creates a secret invite, which one identity can use before it expires. Only an administrator's admits to a private network.
#[utoipa::path(post, path = "/invite", responses((status = OK, body = MadeInvite), Failure))]
pub(crate) async fn create(handle: NodeHandle, Json(wanted): Json<NewInvite>) -> JsonResult<MadeInvite> {
    let network_key = handle.home.network_key().map_err(crate::support::invalid)?;
    let network = handle
        .home
        .config
        .founder
        .zip(network_key)
        .map(|(founder, key)| PrivateNetwork { founder, key: *key });
    if network.is_none() && wanted.name.is_none() {
        return Err(Failure::refused(
            "this network is public, so its invites are not secret and cannot expire; create a single-use one with --for NAME",
        ));
    }
    let seconds = wanted.expires_in_seconds.unwrap_or(VALID_DAYS * 86_400);
    if !(1..=VALID_DAYS_MAX * 86_400).contains(&seconds) {
        return Err(Failure::invalid(format!(
            "an invite is valid for 1 second to {VALID_DAYS_MAX} days"
        )));
    }
    let (mut secret, expires_at_ms) = ([0; 32], now_ms() + seconds * 1_000);
    getrandom::fill(&mut secret).map_err(crate::support::invalid)?;
    let ticket = Ticket {
        network,
        secret,
        node: handle.home.node_key.public(),
        expires_at_ms,
    };
    signed(&handle, wanted, Some(ticket)).await
}

/// Lists the single-use invites that this node created.
#[utoipa::path(get, path = "/invites", responses((status = OK, body = InviteRows), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<InviteRows> {
    let invites = super::read(&handle, rows).await?;
    Ok(Json(InviteRows { invites }))
}

fn rows(store: &dyn Read) -> Result<Vec<InviteRow>, Failure> {
    let rows = issued(store)?.into_iter().map(|one| one.row(store, now_ms()));
    Ok(rows.collect::<Result<_, _>>()?)
}

/// This node's invites to the series of a record.
pub(crate) fn of_series(store: &dyn Read, record: &RecordId) -> Result<Vec<InviteRow>, Failure> {
    let series = Series::of(store, record)?.map_or(*record, |series| series.id);
    let mut invites = rows(store)?;
    invites.retain(|one| one.series == Some(series));
    Ok(invites)
}

/// Cancels an invite, named by at least 8 digits of its id or, if it is open, by its invitee. Cancelling a redeemed invite revokes
/// the admission to its series.
#[utoipa::path(delete, path = "/invites/{id}", params(("id" = String, Path)), responses((status = OK, body = InviteRow), Failure))]
pub(crate) async fn cancel(handle: NodeHandle, Path(id): Path<String>) -> JsonResult<InviteRow> {
    let mut invites = super::read(&handle, rows).await?;
    invites.retain(|one| {
        id.len() >= 8 && one.id.to_string().starts_with(&id) || one.name == id && one.state == "open"
    });
    let Ok([mut found]) = <[InviteRow; 1]>::try_from(invites) else {
        return Err(Failure::not_found(format!(
            "'{id}' is neither the ID of an invite nor the name of exactly one open invite; see `fieldmark invite --list`"
        )));
    };
    handle
        .command(Command::Membership(Request::Cancel(found.id)))
        .await?;
    found.state = "cancelled".to_owned();
    Ok(Json(found))
}

/// Lists the series that this node is invited to or named in, and has not joined.
#[utoipa::path(get, path = "/invitations", responses((status = OK, body = Invitations), Failure))]
pub(crate) async fn invitations(handle: NodeHandle) -> JsonResult<Invitations> {
    super::read_with(&handle, |node, store| {
        let received = ReceivedInvite::all(node.home.path()).into_iter();
        let invited = Vec::from_iter(received.filter_map(|one| Some(one.series?.0)));
        let invitations = open(store, &node.home.identity.public(), &invited, now_ms())?;
        Ok(Json(Invitations { invitations }))
    })
    .await
}

/// Signs an invite, and registers its ticket.
async fn signed(handle: &NodeHandle, wanted: NewInvite, ticket: Option<Ticket>) -> JsonResult<MadeInvite> {
    let Json(status) = super::node::status(handle.clone()).await?;
    let addresses = to_join_through(handle, &status);
    if addresses.is_empty() {
        return Err(Failure::refused(
            "this node has no address that other nodes can reach; specify one with `fieldmark node run --announce HOST`",
        ));
    }
    let own = handle.home.identity.public();
    let draft = super::read(handle, move |store| Draft::new(store, &own, &wanted)).await?;
    let invite = Invite {
        challenge: draft.challenge,
        offer: draft.offer,
        ticket,
        ..to_network(handle, addresses)
    };
    let line = invite.line(&handle.home.identity);
    let line = line.map_err(|error| Failure::invalid(error.to_string()))?;
    if let Some(ticket) = &invite.ticket {
        let register = Request::Invite(Issued::new(ticket.id(), ticket.expires_at_ms, draft.scope));
        handle.command(Command::Membership(register)).await?;
    }
    Ok(Json(MadeInvite {
        warnings: draft.warnings,
        invite: line,
        reachable_from: status.reachable_from,
        contents: contents(&invite),
    }))
}

/// An invite to the network, if this node has an address that others can reach. It carries the network's defaults, if they fit.
pub(crate) fn line(handle: &NodeHandle) -> Option<String> {
    let addresses = Some(to_join_through(handle, &handle.status()?)).filter(|all| !all.is_empty())?;
    let plain = to_network(handle, addresses);
    let with_defaults = Invite {
        defaults: handle.home.defaults().ok()?.map(|adopted| adopted.file),
        ..plain.clone()
    };
    let line = |invite: &Invite| invite.line(&handle.home.identity).ok();
    line(&with_defaults).or_else(|| line(&plain))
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
        offer: None,
        defaults: None,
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
    let is_campaign = challenge.as_ref().is_some_and(|to| to.is_campaign);
    let ticket = invite.ticket.as_ref();
    InviteContents {
        network: invite.network.clone(),
        inviter: named(&invite.inviter),
        addresses: invite.addresses.clone(),
        invitee: ticket.zip(invite.offer.as_ref()).map(|(ticket, offer)| Invitee {
            invite: ticket.id(),
            expires_at_ms: ticket.expires_at_ms,
            name: offer.name.clone(),
            role: offer.role().name().to_owned(),
            terms: offer.terms.map(|terms| describe(&terms, is_campaign)),
        }),
        private: ticket
            .zip(invite.founder())
            .map(|(ticket, founder)| PrivateInvite {
                id: ticket.id(),
                founder,
                expires_at_ms: ticket.expires_at_ms,
            }),
        challenge,
    }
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
