//! The bounds, with connections that are only written down.

use super::*;

fn id(number: usize) -> ConnectionId {
    ConnectionId::new_unchecked(number)
}

/// The peer of a number; greater numbers need not have greater ids.
fn peer(number: u8) -> PeerId {
    let key = crate::identity::public_key_of(&[number; 32]).unwrap();
    crate::identity::peer_id_of(&key).unwrap()
}

fn addr(ip: &str) -> Multiaddr {
    let family = if ip.contains(':') { "ip6" } else { "ip4" };
    format!("/{family}/{ip}/tcp/50000").parse().unwrap()
}

fn held(of: u8, inbound: bool, ip: &str, since: Instant) -> Established {
    Established {
        peer: peer(of),
        inbound,
        relayed: false,
        of_lookup: false,
        addr: addr(ip),
        from: None,
        since,
        used: since,
    }
}

/// Inbound connections of one peer each, from these addresses; 2 are allowed from one and 3 from a subnet.
fn admission_with(addresses: &[&str]) -> Admission {
    let mut admission = Admission::new(Limits {
        connections_per_ip_max: 2,
        connections_per_subnet_max: 3,
        ..Limits::default()
    });
    for (index, ip) in (0_u8..).zip(addresses) {
        admission.opened(id(index.into()), held(index, true, ip, Instant::now()));
    }
    admission
}

fn close(admission: &mut Admission, connection: usize) {
    admission.connections.remove(&id(connection));
}

#[test]
fn a_third_connection_from_one_address_is_refused_until_one_closes() {
    let mut admission = admission_with(&["192.0.2.1", "192.0.2.1"]);
    let refused = Err(Denied::TooManyFromIp {
        ip: "192.0.2.1".parse().unwrap(),
        bound: 2,
    });
    assert_eq!(admission.check_inbound(&addr("192.0.2.1")), refused);
    assert_eq!(admission.check_inbound(&addr("::ffff:192.0.2.1")), refused);
    close(&mut admission, 0);
    assert_eq!(admission.check_inbound(&addr("192.0.2.1")), Ok(()));
}

#[test]
fn a_subnet_is_bounded_across_its_addresses() {
    let admission = admission_with(&["192.0.2.1", "192.0.2.2", "192.0.2.3"]);
    let refused = admission.check_inbound(&addr("192.0.2.4"));
    assert!(
        matches!(refused, Err(Denied::TooManyFromSubnet { .. })),
        "{refused:?}"
    );
    assert_eq!(admission.check_inbound(&addr("192.0.3.4")), Ok(()));
    let admission = admission_with(&["2001:db8:1::1", "2001:db8:1:2::1", "2001:db8:1:3::1"]);
    assert!(admission.check_inbound(&addr("2001:db8:1:4::1")).is_err());
}

#[test]
fn loopback_is_exempt_and_private_ranges_have_no_subnet_bound() {
    let admission = admission_with(&["127.0.0.1", "127.0.0.1", "127.0.0.1", "127.0.0.1"]);
    assert_eq!(admission.check_inbound(&addr("127.0.0.1")), Ok(()));
    let admission = admission_with(&["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.3"]);
    assert_eq!(admission.check_inbound(&addr("10.0.0.4")), Ok(()));
    assert!(admission.check_inbound(&addr("10.0.0.3")).is_err());
}

#[test]
fn an_office_of_thirty_behind_one_address_gets_in() {
    let mut admission = Admission::new(Limits::default());
    for index in 0..30 {
        admission.check_inbound(&addr("192.0.2.1")).unwrap();
        admission.opened(id(index.into()), held(index, true, "192.0.2.1", Instant::now()));
    }
}

/// A node with room for 5 connections, 4 of them inbound.
fn small(inbound: u8, outbound: u8, since: Instant) -> Admission {
    let mut admission = Admission::new(Limits {
        connections_max: 5,
        ..Limits::default()
    });
    for index in 0..inbound + outbound {
        admission.opened(id(index.into()), held(index, index < inbound, "127.0.0.1", since));
    }
    admission
}

#[test]
fn newcomers_get_into_the_reserve_of_a_full_node_and_no_further() {
    let now = Instant::now();
    assert_eq!(small(4, 1, now).above(), 0);
    assert!(
        small(4, 1, now).check_outbound().is_err(),
        "the reserve is for newcomers"
    );
    assert_eq!(small(5, 0, now).above(), 1, "a fifth is the node's own");
    assert_eq!(small(11, 1, now).check_inbound(&addr("127.0.0.1")), Ok(()));
    assert_eq!(
        small(12, 1, now).check_inbound(&addr("127.0.0.1")),
        Err(Denied::Full { bound: 5 })
    );
}

#[test]
fn the_newest_above_the_bounds_are_overdue_once_their_time_is_over() {
    let now = Instant::now();
    let mut admission = small(6, 1, now);
    assert!(admission.overdue(now).is_empty());
    let later = now + RESERVE_TIME;
    assert_eq!(admission.overdue(later), [id(5), id(4)]);
    // Another made room in time: one of the two stays.
    close(&mut admission, 0);
    assert_eq!(admission.overdue(later), [id(5)]);
    close(&mut admission, 1);
    assert!(admission.overdue(later).is_empty());
}

#[test]
fn a_peer_that_opens_a_connection_again_replaces_the_dead_one() {
    let start = Instant::now();
    let mut admission = Admission::new(Limits::default());
    admission.opened(id(0), held(1, false, "192.0.2.1", start));
    admission.opened(id(1), held(2, false, "192.0.2.1", start));
    admission.opened(id(2), held(1, true, "192.0.2.1", start + Duration::from_secs(1)));
    assert!(admission.dead.is_empty(), "both dialled at once");
    admission.opened(id(3), held(1, true, "192.0.2.9", start + REPLACED_AGE));
    assert_eq!(admission.dead, [(peer(1), id(0))]);
}

#[test]
fn a_peer_has_no_more_connections_at_once_than_allowed() {
    let now = Instant::now();
    let mut admission = Admission::new(Limits::default());
    for index in 0..2 {
        admission.check_peer(&peer(1), false, now).unwrap();
        admission.opened(id(index), held(1, true, "192.0.2.1", now));
    }
    let refused = Err(Denied::TooManyOfPeer { bound: 2 });
    assert_eq!(admission.check_peer(&peer(1), false, now), refused);
    assert_eq!(admission.check_peer(&peer(2), false, now), Ok(()));
}

#[test]
fn both_ends_close_the_same_one_of_two_connections() {
    let start = Instant::now();
    let later = start + DOUBLE_AGE;
    let (lesser, greater) = if peer(1) < peer(2) { (1, 2) } else { (2, 1) };
    let of = |local: u8, other: u8, opened_by: [u8; 2]| {
        let mut admission = Admission::new(Limits::default());
        for (index, opener) in opened_by.into_iter().enumerate() {
            admission.opened(id(index), held(other, opener == other, "192.0.2.1", start));
        }
        assert!(admission.doubles(peer(local), start).is_empty());
        admission.doubles(peer(local), later)
    };
    assert_eq!(of(lesser, greater, [lesser, greater]), [id(1)]);
    assert_eq!(of(greater, lesser, [lesser, greater]), [id(1)]);
    // Two that one end opened: it keeps its newest, the other end waits for that.
    assert_eq!(of(greater, lesser, [greater, greater]), [id(0)]);
    assert!(of(lesser, greater, [greater, greater]).is_empty());
}

#[test]
fn a_node_of_another_network_is_kept_out_for_a_while() {
    let now = Instant::now();
    let mut admission = Admission::new(Limits::default());
    admission.shun(peer(1), now);
    assert_eq!(
        admission.check_peer(&peer(1), false, now),
        Err(Denied::OtherNetwork)
    );
    assert_eq!(admission.check_peer(&peer(1), false, now + STRANGER_TIME), Ok(()));
}

#[test]
fn only_ed25519_keys_get_in() {
    let admission = Admission::new(Limits::default());
    let refused = admission.check_peer(&PeerId::random(), false, Instant::now());
    assert_eq!(refused, Err(Denied::NotEd25519));
}

#[test]
fn connections_end_with_the_address_that_they_were_made_from() {
    let now = Instant::now();
    let from = |own: &str| Some(own.parse().unwrap());
    let mut admission = admission_with(&[]);
    for (number, own) in [(1, from("10.0.0.7")), (2, from("192.0.2.7")), (3, None)] {
        let held = Established {
            from: own,
            ..held(number, false, "198.51.100.1", now)
        };
        admission.opened(id(number.into()), held);
    }
    admission.lost("10.0.0.7".parse().unwrap());
    assert_eq!(admission.dead, [(peer(1), id(1))]);
    let own = own_address_towards("127.0.0.1".parse().unwrap());
    assert_eq!(own, from("127.0.0.1"));
}

/// A connection through a relay.
fn relayed(of: u8, inbound: bool, since: Instant) -> Established {
    Established {
        relayed: true,
        ..held(of, inbound, "198.51.100.7", since)
    }
}

#[test]
fn a_punched_hole_replaces_the_way_through_a_relay() {
    let mut admission = admission_with(&[]);
    let now = Instant::now();
    admission.opened(id(1), relayed(1, true, now));
    // Over QUIC both ends dial, so that there are two direct connections.
    for connection in [2, 3] {
        assert_eq!(admission.check_peer(&peer(1), false, now), Ok(()));
        admission.opened(id(connection), held(1, connection == 2, "198.51.100.9", now));
    }
    assert!(admission.dead.is_empty() && admission.relayed_in_vain(now).is_empty());
    let later = now + RELAYED_BESIDE_DIRECT;
    assert_eq!(admission.relayed_in_vain(later), [id(1)]);
    let local = peer(2);
    assert_eq!(admission.doubles(local, now + DOUBLE_AGE).len(), 1);
}

#[test]
fn a_relay_serves_as_long_as_it_is_used() {
    let mut admission = admission_with(&[]);
    let now = Instant::now();
    admission.opened(id(1), relayed(1, false, now));
    admission.used(&peer(1), now + RELAYED_IDLE / 2);
    assert!(admission.relayed_in_vain(now + RELAYED_IDLE).is_empty());
    assert_eq!(admission.relayed_in_vain(now + 2 * RELAYED_IDLE), [id(1)]);
}

#[test]
fn what_lookups_leave_behind_is_closed_where_there_are_enough_others() {
    let mut admission = admission_with(&[]);
    let now = Instant::now();
    let others = u8::try_from(LOOKUPS_KEPT).unwrap();
    for of in 0..others + 3 {
        admission.opened(id(of.into()), held(of, false, "198.51.100.9", now));
        if of < 5 {
            admission.of_lookup(id(of.into()));
        }
    }
    admission.used(&peer(0), now + RELAYED_IDLE);
    assert!(admission.left_by_lookups(now).is_empty());
    assert_eq!(
        admission.left_by_lookups(now + LOOKUP_IDLE),
        [id(1), id(2), id(3)]
    );
}

#[test]
fn one_source_gets_a_quarter_of_the_unfinished_handshakes() {
    let mut admission = Admission::new(Limits::default());
    let mut ids = (0..).map(id);
    let relayed = Multiaddr::from(Protocol::P2p(peer(1)));
    for (remote, expected) in [
        (addr("192.0.2.1"), 16),
        (addr("::ffff:192.0.2.1"), 0),
        (addr("2001:db8::1"), 16),
        (addr("2001:db8::2"), 0),
        (relayed, 16),
    ] {
        let local = addr("192.0.2.9");
        let begins = |id: &ConnectionId| {
            admission
                .handle_pending_inbound_connection(*id, &local, &remote)
                .is_ok()
        };
        assert_eq!(ids.by_ref().take(20).filter(begins).count(), expected, "{remote}");
    }
}
