//! When to dial the bootstrap nodes: at start, and after a loss, with growing pauses.
//!
//! Pure: time is passed in, the shell dials and reports back. Addresses that end in the same peer id are one target and
//! dialled together. A target is dialled while it has no connection; the pause doubles from [`BACKOFF_MIN`] to
//! [`BACKOFF_MAX`], or to [`BACKOFF_ALONE_MAX`] while this node has no peer at all.
//!
//! A full node closes the connections of newcomers after it has told them of others. The pause therefore starts anew
//! only after a connection that lasted for [`LASTING`], and who has other peers asks a node that closed twice in a row
//! again after [`BACKOFF_TURNED_AWAY`]: all who joined through it do that.

use std::time::{Duration, Instant};

use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId};

use crate::reach::{is_relayed, peer_of, place_of};

pub(crate) const BACKOFF_MIN: Duration = Duration::from_secs(1);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(600);
pub(crate) const BACKOFF_ALONE_MAX: Duration = Duration::from_secs(30);
pub(crate) const BACKOFF_TURNED_AWAY: Duration = Duration::from_secs(6 * 3600);
/// Shortest life of a connection that was not just an exchange of addresses.
pub(crate) const LASTING: Duration = Duration::from_secs(60);
/// How long pauses stay at [`BACKOFF_RESTART_MAX`] after a proxy or an ingress may have restarted.
const RESTART_TIME: Duration = Duration::from_secs(120);
const BACKOFF_RESTART_MAX: Duration = Duration::from_secs(3);
/// Short connections in a row that are attributed to restarts rather than to a full node.
const RESTARTS_MAX: u32 = 3;

#[derive(Debug)]
enum State {
    /// To be dialled at this time.
    Waiting(Instant),
    Dialling,
    /// Connected since this time.
    Connected(ConnectionId, Instant),
}

#[derive(Debug)]
struct Target {
    /// Who is to answer; without a peer id in the address it is learned from the first connection.
    peer: Option<PeerId>,
    addrs: Vec<Multiaddr>,
    state: State,
    pause: Duration,
    /// Connections in a row that did not last.
    turned_away: u32,
    /// Whether it was said that it cannot be reached.
    told: bool,
    /// Until when pauses are short.
    restarts_until: Instant,
}

/// A target that is due: its number, who is to answer, and where.
pub(crate) type Due = (usize, Option<PeerId>, Vec<Multiaddr>);

/// The bootstrap nodes; at most as many as there are addresses.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    targets: Vec<Target>,
}

impl Bootstrap {
    pub(crate) fn new(addresses: Vec<Multiaddr>, now: Instant) -> Self {
        let mut targets: Vec<Target> = Vec::new();
        for addr in addresses {
            let peer = peer_of(&addr);
            let is_same = |target: &&mut Target| {
                target.addrs.contains(&addr) || (peer.is_some() && target.peer == peer)
            };
            match targets.iter_mut().find(is_same) {
                Some(target) if target.addrs.contains(&addr) => {}
                Some(target) => target.addrs.push(addr),
                None => targets.push(Target {
                    peer,
                    addrs: vec![addr],
                    state: State::Waiting(now),
                    pause: BACKOFF_MIN,
                    turned_away: 0,
                    told: false,
                    restarts_until: now,
                }),
            }
        }
        Self { targets }
    }

    /// The next target to dial, if one is due. The caller reports with [`Self::connected`], [`Self::failed`] or
    /// [`Self::rest`].
    pub(crate) fn due(&mut self, now: Instant) -> Option<Due> {
        let is_due = |target: &Target| matches!(target.state, State::Waiting(at) if at <= now);
        let (index, target) = self
            .targets
            .iter_mut()
            .enumerate()
            .find(|(_, target)| is_due(target))?;
        target.state = State::Dialling;
        Some((index, target.peer, target.addrs.clone()))
    }

    /// A connection was made.
    pub(crate) fn connected(&mut self, index: usize, peer: PeerId, connection: ConnectionId, now: Instant) {
        if let Some(target) = self.targets.get_mut(index) {
            target.peer = Some(peer);
            target.state = State::Connected(connection, now);
            target.told = false;
        }
    }

    /// Another node has taken over the target's addresses.
    pub(crate) fn replaced(&mut self, index: usize, peer: PeerId) {
        let addrs = self
            .targets
            .get_mut(index)
            .into_iter()
            .flat_map(|target| &mut target.addrs);
        for addr in addrs.filter(|addr| !is_relayed(addr)) {
            *addr = place_of(addr).with(Protocol::P2p(peer));
        }
    }

    /// The target is connected or being dialled in another way: it is looked at again later.
    pub(crate) fn rest(&mut self, index: usize, now: Instant) {
        if let Some(target) = self.targets.get_mut(index) {
            target.state = State::Waiting(now + target.longest(now, true));
        }
    }

    /// A dial failed. Returns whether to warn: only without any peer, and once since the target was last connected.
    pub(crate) fn failed(&mut self, index: usize, now: Instant, alone: bool) -> bool {
        let target = self.targets.get_mut(index);
        target.is_some_and(|target| {
            // Whoever answered at an address that names nobody may have been set up anew since, with another key.
            target.peer = target.addrs.iter().find_map(peer_of);
            target.back_off(now, alone);
            alone && !std::mem::replace(&mut target.told, true)
        })
    }

    /// A connection was lost, perhaps one of these.
    pub(crate) fn lost(&mut self, connection: ConnectionId, now: Instant, alone: bool) {
        for target in &mut self.targets {
            match target.state {
                State::Connected(id, since) if id == connection => target.lost(since, now, alone),
                _ => {}
            }
        }
    }

    /// The connection that was just lost may have passed through a proxy or an ingress, which restarts quickly.
    pub(crate) fn interrupted(&mut self, peer: &PeerId, now: Instant) {
        for target in self
            .targets
            .iter_mut()
            .filter(|target| target.peer == Some(*peer))
        {
            if target.turned_away > RESTARTS_MAX {
                target.restarts_until = now;
            } else if let State::Waiting(at) = &mut target.state {
                *at = now + BACKOFF_MIN;
                target.restarts_until = now + RESTART_TIME;
            }
        }
    }

    /// This node lost its last peer: long pauses are cut short, and start anew if it had had peers for a while.
    pub(crate) fn alone(&mut self, now: Instant, had_peers_for: Duration) {
        let lasted = had_peers_for >= LASTING;
        for target in &mut self.targets {
            if let State::Waiting(at) = &mut target.state {
                let longest = if lasted { BACKOFF_MIN } else { BACKOFF_ALONE_MAX };
                *at = (*at).min(now + longest);
                target.pause = target.pause.min(longest);
            }
        }
    }

    /// Whether a peer is one of these.
    pub(crate) fn contains(&self, peer: &PeerId) -> bool {
        self.targets.iter().any(|target| target.peer == Some(*peer))
    }
}

impl Target {
    fn lost(&mut self, since: Instant, now: Instant, alone: bool) {
        if now.saturating_duration_since(since) >= LASTING {
            self.pause = BACKOFF_MIN;
            self.turned_away = 0;
        } else {
            self.turned_away = self.turned_away.saturating_add(1);
        }
        if self.turned_away > 1 && !alone {
            self.state = State::Waiting(now + BACKOFF_TURNED_AWAY);
        } else {
            self.back_off(now, alone);
        }
    }

    fn longest(&self, now: Instant, alone: bool) -> Duration {
        match alone {
            _ if now < self.restarts_until => BACKOFF_RESTART_MAX,
            true => BACKOFF_ALONE_MAX,
            false => BACKOFF_MAX,
        }
    }

    fn back_off(&mut self, now: Instant, alone: bool) {
        let longest = self.longest(now, alone);
        let pause = self.pause.min(longest);
        self.state = State::Waiting(now + pause);
        self.pause = (pause * 2).min(longest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn one_target(now: Instant) -> Bootstrap {
        Bootstrap::new(vec!["/ip4/192.0.2.1/tcp/4600".parse().unwrap()], now)
    }

    /// Lets time pass until the target is due; returns how long that took.
    fn wait(bootstrap: &mut Bootstrap, now: &mut Instant) -> u64 {
        let seconds = (0..100_000).find(|_| {
            let is_due = bootstrap.due(*now).is_some();
            if !is_due {
                *now += SECOND;
            }
            is_due
        });
        seconds.expect("every target is dialled again")
    }

    /// A connection that lasts for a time.
    fn connect(bootstrap: &mut Bootstrap, now: &mut Instant, lasts: Duration, alone: bool) {
        let connection = ConnectionId::new_unchecked(1);
        bootstrap.connected(0, PeerId::random(), connection, *now);
        assert!(bootstrap.due(*now + 9999 * SECOND).is_none(), "it is connected");
        *now += lasts;
        bootstrap.lost(connection, *now, alone);
        if alone {
            bootstrap.alone(*now, lasts);
        }
    }

    #[test]
    fn addresses_of_one_peer_are_one_target() {
        let now = Instant::now();
        let id = PeerId::random();
        let addr = |text: String| text.parse::<Multiaddr>().unwrap();
        let of_peer = [
            addr(format!("/ip4/192.0.2.1/tcp/4600/p2p/{id}")),
            addr(format!("/ip6/2001:db8::1/tcp/4600/p2p/{id}")),
        ];
        let other = addr("/ip4/192.0.2.1/tcp/4600".to_owned());
        let all = vec![
            of_peer[0].clone(),
            other.clone(),
            other.clone(),
            of_peer[1].clone(),
        ];
        let mut bootstrap = Bootstrap::new(all, now);
        assert_eq!(bootstrap.due(now), Some((0, Some(id), of_peer.to_vec())));
        assert_eq!(bootstrap.due(now), Some((1, None, vec![other])));
        assert_eq!(bootstrap.due(now), None);
        assert!(bootstrap.contains(&id) && !bootstrap.contains(&PeerId::random()));
    }

    #[test]
    fn a_failure_is_told_once_until_the_target_was_connected() {
        let mut now = Instant::now();
        let mut bootstrap = one_target(now);
        assert!(!one_target(now).failed(0, now, false));
        assert!(bootstrap.failed(0, now, true) && !bootstrap.failed(0, now, true));
        connect(&mut bootstrap, &mut now, SECOND, true);
        assert!(bootstrap.failed(0, now, true));
    }

    #[test]
    fn failures_double_the_pause_up_to_its_bound() {
        for (alone, expected) in [
            (true, [0, 1, 2, 4, 8, 16, 30, 30, 30, 30, 30, 30]),
            (false, [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600]),
        ] {
            let mut now = Instant::now();
            let mut bootstrap = one_target(now);
            let pauses = expected.map(|_| {
                let pause = wait(&mut bootstrap, &mut now);
                bootstrap.failed(0, now, alone);
                pause
            });
            assert_eq!(pauses, expected);
        }
    }

    #[test]
    fn a_lasting_connection_that_is_lost_is_dialled_again_soon() {
        for alone in [true, false] {
            let mut now = Instant::now();
            let mut bootstrap = one_target(now);
            for _ in 0..12 {
                bootstrap.failed(0, now, false);
            }
            connect(&mut bootstrap, &mut now, LASTING, alone);
            assert_eq!(wait(&mut bootstrap, &mut now), 1);
        }
    }

    #[test]
    fn a_full_node_that_closes_every_connection_is_seldom_asked() {
        for (alone, expected) in [
            (true, [1, 2, 4, 8, 16, 30, 30]),
            (false, [1, 21_600, 21_600, 21_600, 21_600, 21_600, 21_600]),
        ] {
            let mut now = Instant::now();
            let mut bootstrap = one_target(now);
            let pauses = expected.map(|_| {
                connect(&mut bootstrap, &mut now, 20 * SECOND, alone);
                wait(&mut bootstrap, &mut now)
            });
            assert_eq!(pauses, expected);
        }
    }

    #[test]
    fn pauses_stay_short_while_a_proxy_restarts() {
        let mut now = Instant::now();
        let mut bootstrap = one_target(now);
        for expected in [[1, 2, 3, 3], [1, 3, 3, 3], [1, 3, 3, 3], [21_600, 3, 6, 12]] {
            connect(&mut bootstrap, &mut now, SECOND, false);
            bootstrap.interrupted(&bootstrap.targets[0].peer.unwrap(), now);
            for pause in expected {
                assert_eq!(wait(&mut bootstrap, &mut now), pause);
                bootstrap.failed(0, now, false);
            }
        }
    }

    #[test]
    fn losing_the_last_peer_cuts_a_long_pause_short() {
        for (had_peers_for, expected) in [(LASTING, 1), (SECOND, 30)] {
            let mut now = Instant::now();
            let mut bootstrap = one_target(now);
            for _ in 0..12 {
                bootstrap.failed(0, now, false);
            }
            assert!(bootstrap.due(now + LASTING).is_none());
            bootstrap.alone(now, had_peers_for);
            assert_eq!(wait(&mut bootstrap, &mut now), expected);
        }
    }
}
