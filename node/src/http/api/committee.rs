//! Which aggregators of a challenge cannot be reached, for whoever poses it or takes part, and the wait for their certificates.
//!
//! A node behind a router tells private addresses alone until another one passes connections on to it. Where no node of the
//! internet is known, all may be in one private network, and nobody is warned.

use std::time::Duration;

use fieldmark_ledger::addresses;
use fieldmark_libp2p::{Multiaddr, Scope, is_relayed, scope_of};
use fieldmark_node_core::aggregation::committee::{CertifiedCommittee, KeyError};
use fieldmark_node_core::kernel::{coverage, names};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Aggregator, Task};
use tokio::time::Instant;

use crate::services::failure::Failure;
use crate::services::handle::{Met, NodeHandle};
use crate::support::lock;

/// Longest wait for a connection to a leader.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// Longest wait for the certificates of a committee.
const CERTIFICATES_MAX: Duration = Duration::from_secs(10);
/// Time between two looks for either.
const LOOK: Duration = Duration::from_millis(100);

/// What an aggregator's node tells of where it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Told {
    /// Nothing that this node has heard.
    Nothing,
    /// Private addresses alone.
    Private,
    /// Also one that leads to it from everywhere.
    Open,
}

/// How an aggregator's node and this one are connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    /// It is this node.
    Own,
    /// Not at all.
    Missing,
    /// Within a private network, or through a relay.
    Near,
    /// Over the internet.
    Far,
}

/// An aggregator as this node knows it.
#[derive(Debug, Clone)]
struct Seat {
    name: String,
    told: Told,
    link: Link,
}

impl Seat {
    /// Whether others may be unable to connect to it.
    fn is_hidden(&self) -> bool {
        self.told == Told::Private && self.link != Link::Near
    }
}

/// Gives a committee's certificates time to sync: they are in other logs than the task, so a new node can get the task first.
/// Returns the error that remains. The state machines make their own check.
pub(crate) async fn await_certificates(
    handle: &NodeHandle,
    task: &Task,
) -> Result<Option<KeyError>, Failure> {
    let end = Instant::now() + CERTIFICATES_MAX;
    loop {
        let task = task.clone();
        let error = super::read(handle, move |store| {
            Ok(CertifiedCommittee::check(store, &task)?.err())
        })
        .await?;
        if error.as_ref().is_none_or(KeyError::is_permanent) || Instant::now() >= end {
            return Ok(error);
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// What whoever poses a challenge should know of its committee.
pub(crate) async fn for_operator(handle: &NodeHandle, task: &Task) -> Result<Vec<String>, Failure> {
    let mut notes = reachability(handle, task).await?;
    let (defaults, task) = (handle.home.default_committee()?, task.clone());
    let uncovered = super::read(handle, move |store| {
        Ok(coverage::for_operator(store, &defaults, &task)?)
    })
    .await?;
    notes.extend(uncovered.map(|warning| format!("warning: {warning}")));
    Ok(notes)
}

async fn reachability(handle: &NodeHandle, task: &Task) -> Result<Vec<String>, Failure> {
    if lock(&handle.counters.peers).is_empty() {
        let alone = "This node has no peers, so no other node can see the challenge yet. Run `fieldmark doctor` to find the \
            cause.";
        return Ok(vec![alone.to_owned()]);
    }
    if let Some(leader) = task.committee.first() {
        dial(handle, leader.node_key).await?;
    }
    let end = Instant::now() + CONNECT_MAX;
    while knows_the_internet(handle) {
        let seats = seats(handle, task).await?;
        if !seats.first().is_some_and(is_awaited) || Instant::now() >= end {
            return Ok(hidden(&seats));
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(Vec::new())
}

/// What whoever takes part should know of the leader, once there was time to connect to it.
pub(crate) async fn for_contributor(handle: &NodeHandle, task: &Task) -> Result<Vec<String>, Failure> {
    let end = Instant::now() + CONNECT_MAX;
    while knows_the_internet(handle) {
        let seats = seats(handle, task).await?;
        let Some(leader) = seats.first().filter(|leader| is_awaited(leader)) else {
            break;
        };
        if Instant::now() >= end {
            let waits = "Your report stays on this node until the leader is reachable; if the window closes first, nothing \
                is charged. `fieldmark challenge receipt` shows the status.";
            return Ok(unreached(leader, waits).into_iter().collect());
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(Vec::new())
}

/// Connects to a node that tells an address which leads to it from everywhere.
async fn dial(handle: &NodeHandle, node: PublicKey) -> Result<(), Failure> {
    let told = super::read(handle, move |store| Ok(addresses::of(store, &node)?)).await?;
    let told = told.map(|address| address.multiaddrs).unwrap_or_default();
    let open = told.iter().filter_map(|text| text.parse().ok()).filter(is_open);
    let open = open
        .map(|addr| crate::services::handle::named(&addr, node.as_bytes()))
        .collect();
    if handle.met(&node).is_none() && node != handle.home.node_key.public() {
        handle.dial(open).await?;
    }
    Ok(())
}

fn is_open(addr: &Multiaddr) -> bool {
    is_relayed(addr) || scope_of(addr) == Some(Scope::World)
}

fn knows_the_internet(handle: &NodeHandle) -> bool {
    is_online(lock(&handle.counters.peers).values())
}

/// Whether a peer was met on the internet.
fn is_online<'m>(mut peers: impl Iterator<Item = &'m Met>) -> bool {
    peers.any(|met| scope_of(&met.addr) == Some(Scope::World))
}

async fn seats(handle: &NodeHandle, task: &Task) -> Result<Vec<Seat>, Failure> {
    let own = handle.home.node_key.public();
    let link = |seat: &Aggregator| (*seat, link(&own, &seat.node_key, handle.met(&seat.node_key)));
    let committee: Vec<_> = task.committee.iter().map(link).collect();
    super::read(handle, move |store| {
        let seats = committee.iter().map(|(aggregator, link)| {
            Ok::<_, StoreError>(Seat {
                name: names::label(store, &aggregator.identity)?,
                told: told(store, &aggregator.node_key)?,
                link: *link,
            })
        });
        Ok(seats.collect::<Result<_, _>>()?)
    })
    .await
}

fn link(own: &PublicKey, node: &PublicKey, met: Option<Met>) -> Link {
    match met {
        _ if own == node => Link::Own,
        None => Link::Missing,
        Some(met) if scope_of(&met.addr) == Some(Scope::World) => Link::Far,
        Some(_) => Link::Near,
    }
}

fn told(store: &dyn Read, node: &PublicKey) -> Result<Told, StoreError> {
    let is_open = |text: &String| text.parse().is_ok_and(|addr| is_open(&addr));
    Ok(match addresses::of(store, node)? {
        None => Told::Nothing,
        Some(address) if address.multiaddrs.iter().any(is_open) => Told::Open,
        Some(_) => Told::Private,
    })
}

/// Who of a committee, leader first, may be out of reach for others.
fn hidden(seats: &[Seat]) -> Vec<String> {
    let Some((leader, helpers)) = seats.split_first() else {
        return Vec::new();
    };
    if leader.told == Told::Open {
        // The others keep connections to it open themselves.
        let lost = "No reports can be delivered until it is reachable.";
        return unreached(leader, lost).into_iter().collect();
    }
    let mut notes = Vec::new();
    if leader.is_hidden() {
        let who = match leader.link {
            Link::Own => "This node leads the challenge and".to_owned(),
            _ => format!("The leader '{}'", leader.name),
        };
        notes.push(format!(
            "{who} is behind NAT and has no relay yet, so companies on other networks cannot send it their reports. Keep it \
             running and connected to a publicly reachable node, or choose another leader."
        ));
    }
    for helper in helpers
        .iter()
        .filter(|helper| helper.is_hidden() && helper.link == Link::Missing)
    {
        notes.push(format!(
            "The aggregator '{}' is also behind NAT, so the leader may be unable to reach it. Without it the challenge \
             cannot produce a leaderboard.",
            helper.name
        ));
    }
    notes
}

/// Whether a connection to the leader would show that a report can reach it.
fn is_awaited(leader: &Seat) -> bool {
    leader.link == Link::Missing
}

/// That a leader was not reached, where it does not just have to be found, and what follows.
fn unreached(leader: &Seat, follows: &str) -> Option<String> {
    (leader.link == Link::Missing && leader.told != Told::Nothing).then(|| {
        format!(
            "The leader '{}' is not reachable yet: it is offline or behind NAT. {follows}",
            leader.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seat(name: &str, told: Told, link: Link) -> Seat {
        let name = name.to_owned();
        Seat { name, told, link }
    }

    fn at(addr: &str) -> Met {
        let addr = addr.parse().unwrap();
        Met { addr, inbound: true }
    }

    fn met(addr: &str) -> Link {
        let [own, node] = [1, 2].map(|byte| PublicKey::new([byte; 32]));
        link(&own, &node, Some(at(addr)))
    }

    #[test]
    fn a_network_without_public_nodes_is_not_warned() {
        let private = ["/ip4/192.168.1.7/tcp/4600", "/ip4/127.0.0.1/tcp/4600"].map(at);
        assert!(!is_online(private.iter()));
        let public = at("/ip4/198.51.100.7/udp/4600/quic-v1");
        assert!(is_online(private.iter().chain([&public])));
    }

    #[test]
    fn a_leader_behind_a_router_is_named() {
        let (helper, router) = (
            seat("lab", Told::Open, Link::Own),
            met("/ip4/198.18.2.1/udp/4600/quic-v1"),
        );
        for link in [router, Link::Missing] {
            let notes = hidden(&[seat("lead", Told::Private, link), helper.clone()]);
            assert!(
                notes.len() == 1 && notes[0].starts_with("The leader 'lead' is behind NAT"),
                "{notes:?}"
            );
        }
        let notes = hidden(&[seat("lead", Told::Private, Link::Own), helper]);
        assert!(
            notes[0].starts_with("This node leads the challenge and is behind"),
            "{notes:?}"
        );
    }

    #[test]
    fn whoever_can_be_reached_is_not_named() {
        let near = met("/ip4/192.168.1.7/tcp/4600");
        let behind = seat("b", Told::Private, Link::Far);
        for leader in [
            seat("a", Told::Private, near),
            seat("a", Told::Nothing, Link::Missing),
            seat("a", Told::Open, Link::Far),
        ] {
            assert_eq!(hidden(&[leader, behind.clone()]), [""; 0]);
        }
        assert_eq!(hidden(&[]), [""; 0]);
    }

    #[test]
    fn an_aggregator_that_no_leader_finds_is_named() {
        let lost = seat("b", Told::Private, Link::Missing);
        let notes = hidden(&[seat("a", Told::Private, Link::Near), lost.clone()]);
        assert!(notes.len() == 1 && notes[0].contains("'b'"), "{notes:?}");
        assert_eq!(hidden(&[seat("a", Told::Private, Link::Far), lost]).len(), 2);
    }

    #[test]
    fn a_leader_that_is_not_connected_is_awaited() {
        let lost = seat("a", Told::Private, Link::Missing);
        assert!(is_awaited(&lost) && unreached(&lost, "").unwrap().contains("'a'"));
        let unknown = seat("a", Told::Nothing, Link::Missing);
        assert!(is_awaited(&unknown) && unreached(&unknown, "").is_none());
        let off = seat("a", Told::Open, Link::Missing);
        assert!(is_awaited(&off) && hidden(&[off]).len() == 1);
        assert!(!is_awaited(&seat("a", Told::Private, Link::Far)));
    }
}
