//! After a change of network: what was known about the old one is withdrawn, and UPnP and AutoNAT start again.

use std::time::Instant;

use libp2p::core::transport::ListenerId;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::{FromSwarm, NetworkBehaviour as _, NewListenAddr};
use libp2p::{Multiaddr, PeerId, upnp};

use super::Shell;
use crate::message::Event;
use crate::reach::{Scope, ip_of, scope_of};

impl Shell {
    /// This node has started or stopped listening on an address.
    pub(super) fn interface_changed(&mut self, addr: &Multiaddr, is_lost: bool) {
        if scope_of(addr) > Some(Scope::Machine) {
            self.whereabouts.interface_changed(is_lost, Instant::now());
        }
    }

    /// A peer sees this node at an address.
    pub(super) fn observed(&mut self, peer: PeerId, addr: &Multiaddr) {
        let is_public = |addr: &Multiaddr| scope_of(addr) == Some(Scope::World);
        if self.admission().dialled(&peer).iter().any(is_public)
            && let Some(ip) = ip_of(addr).filter(|_| is_public(addr))
        {
            self.whereabouts.observed(peer, ip);
        }
    }

    /// Starts over if this node has moved.
    pub(super) fn follow_moves(&mut self) {
        if !self.whereabouts.take_move(Instant::now()) {
            return;
        }
        tracing::info!("this node's addresses have changed: testing its reachability again");
        self.withdraw_forwarded();
        self.restart_upnp();
        let (probe, whereabouts) = (&mut self.swarm.behaviour_mut().probe, &self.whereabouts);
        probe.restart(|addr| ip_of(addr).is_some_and(|ip| whereabouts.is_observed(ip)));
        // Connections to a lost address can take a while to close.
        let own = self.swarm.listeners().filter(|addr| scope_of(addr).is_some());
        let intact = self
            .admission()
            .inbound_at(&own.filter_map(ip_of).collect::<Vec<_>>());
        self.whereabouts
            .retain_proofs(|connection| intact.contains_key(connection));
        let visitors = intact.into_values().collect();
        self.emit(Event::Moved { visitors });
    }

    /// libp2p searches for the router, and asks for its public address, only once.
    fn restart_upnp(&mut self) {
        if !self.swarm.behaviour().upnp.is_enabled() {
            return;
        }
        let mut upnp = upnp::tokio::Behaviour::default();
        for addr in self.swarm.listeners().filter(|addr| scope_of(addr).is_some()) {
            let listener_id = ListenerId::next();
            upnp.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
        }
        self.swarm.behaviour_mut().upnp = Toggle::from(Some(upnp));
    }
}
