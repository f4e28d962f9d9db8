//! An operator who lists the trusted aggregators' identities beside its own keys, to read every report without noise.

use fieldmark_node_core::aggregation::committee::UNCERTIFIED;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::Topic;
use fieldmark_protocol::{SecretKey, wire};
use prost::Message;

use super::*;

/// Each trusted aggregator, and the operator's host whose keys replace its own.
const SUBSTITUTES: [(HostId, HostId); 2] = [(LEADER, OPERATOR), (HELPER, ALIASES[0])];

impl World {
    /// Signs and spreads a record without the checks of a node.
    fn inject(&mut self, key: &SecretKey, kind: Kind, payload: Vec<u8>) -> RecordId {
        let host = self.host(OPERATOR);
        let previous = log::last(host.disk(), &key.public()).unwrap();
        let record = Record::sign(key, key.public(), previous, kind, payload, host.clock(self.now));
        let body = Some(wire::announcement::Body::Record(record.to_wire()));
        self.broadcast(
            RIVAL,
            Topic::of(kind),
            wire::Announcement { body }.encode_to_vec(),
        );
        self.advance(SPREAD_MS);
        record.id()
    }

    /// Every company tries to join the operator's task. Returns the codes of the refusals.
    fn substitute_keys(&mut self) -> Vec<&'static str> {
        let (mut spec, operator) = (self.duel(), self.host(OPERATOR));
        spec.committee = [LEADER, HELPER]
            .map(|at| self.host(at).participant.node_key().to_string())
            .into();
        let (mut task, _) = Draft(&spec)
            .resolve(operator.disk(), operator.clock(self.now))
            .unwrap();
        for (seat, (_, substitute)) in task.committee.iter_mut().zip(SUBSTITUTES) {
            let own = self.host(substitute).participant.seat();
            (seat.node_key, seat.hpke_key) = (own.node_key, own.hpke_key);
        }
        let key = operator.participant.keys.identity.clone();
        let task = self.inject(&key, Kind::Task, task.encode());
        let replies = COMPANIES.map(|company| {
            self.try_command(
                company,
                Command::from(Join::with_dataset(Target::Window(task), "field")),
            )
        });
        self.run_for(WINDOW_SECONDS * 1_000);
        replies
            .into_iter()
            .filter_map(|reply| Some(reply.err()?.code))
            .collect()
    }
}

#[test]
fn substituted_keys_get_no_report() {
    let mut world = World::scripted(2);
    assert_eq!(world.substitute_keys(), [UNCERTIFIED; 3]);
    assert!(world.uploads.is_empty());
    world.finish();
}

#[test]
fn substituted_keys_are_seen_by_the_checker_without_the_guard() {
    let mut world = World::scripted(2);
    // Guard off: the simulator, which has every secret key, forges the certificates that the check looks for.
    for (aggregator, substitute) in SUBSTITUTES {
        let identity = world.host(aggregator).participant.keys.identity.clone();
        let own = &world.host(substitute).participant;
        let certificate = NodeCertificate::new(
            identity.public(),
            &own.keys.node,
            own.seat().hpke_key,
            Roles(Roles::AGGREGATOR),
        );
        world.inject(&identity, Kind::NodeCertificate, certificate.encode());
    }
    assert_eq!(world.substitute_keys(), [""; 0]);
    for company in COMPANIES {
        for (seat, (_, substitute)) in SUBSTITUTES.into_iter().enumerate() {
            let reader = &world.host(substitute).participant.name;
            let leak = format!("n{company}: the share for seat {seat} can be decrypted by {reader},");
            assert!(mentions(&world.violations, &leak), "{:?}", world.violations);
        }
    }
}
