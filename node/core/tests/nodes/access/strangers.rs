//! Replayed, forged and excessive statements.

use fieldmark_ledger::log::{self, Ingest};
use fieldmark_node_core::registry::access::{
    CLAIMS_MAX, DENIALS_MAX, PENDING_MAX, PENDING_MS, REQUESTS_MAX, REQUESTS_WINDOW_MS, STATEMENTS_MAX,
};
use fieldmark_protocol::access::{Acceptance, Body, Claim, Content, ReportProof, Request, Statement};
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::wire::{SignedAccessStatement, rpc_response};
use fieldmark_protocol::{Kind, PublicKey, Record, wire};

use super::net::key;
use super::*;

/// A request of the identity and node with this number.
fn request(
    number: usize,
    release: &ReleaseView,
    sequence: u64,
    claim: Option<Claim>,
) -> SignedAccessStatement {
    let identity = key("identity", number);
    let content = Content {
        subject: access::subject(release, identity.public()),
        sequence,
        created_at_ms: 0,
        node_key: key("node", number).public(),
        body: Body::Request(Request {
            release: release.id,
            message: String::new(),
            claim,
        }),
    };
    Statement::sign(&identity, &content).unwrap().signed().clone()
}

impl Net {
    /// Sends statements to the vendor from a numbered node, and returns why they were not stored; nothing if they were.
    fn offer(&mut self, from: usize, statements: Vec<SignedAccessStatement>) -> String {
        match self.inject(key("node", from).public(), VENDOR, statements) {
            rpc_response::Body::Access(stored) => stored.detail,
            rpc_response::Body::Refusal(refusal) => refusal.detail,
            other => format!("{other:?}"),
        }
    }
}

#[test]
fn replayed_statements_change_nothing() {
    let (mut net, release) = granted();
    net.decide(VENDOR, &release, GRANT).unwrap();
    net.decide(VENDOR, &release, Choice::Revoke).unwrap();
    net.subscribe(VENDOR, &release);
    let state = |net: &Net| [VENDOR, MIRROR, ACME].map(|at| (net.cases(at), net.logged(at)));
    let before = state(&net);
    for (from, to, message) in net.sent.clone().into_iter().rev() {
        let response = net.inject(net.nodes[from].key, to, message.statements);
        assert_eq!(response, rpc_response::Body::Access(Default::default()));
    }
    net.run(SETTLE_MS);
    assert_eq!(state(&net), before);
    assert!(net.news(VENDOR).is_empty());
}

#[test]
fn forged_malformed_and_relayed_statements_are_not_stored() {
    let (mut net, release) = market();
    let valid = request(ACME, &release, 1, None);
    let (mut forged, mut cut) = (valid.clone(), valid.clone());
    forged.signature[0] ^= 1;
    cut.statement.truncate(40);
    assert_eq!(net.offer(ACME, vec![forged]), "invalid signature");
    assert_ne!(net.offer(ACME, vec![cut]), "");
    assert_ne!(net.offer(ACME, vec![valid.clone(); STATEMENTS_MAX + 1]), "");
    assert_eq!(
        net.offer(BYSTANDER, vec![valid.clone()]),
        "unknown model, or not a party to it"
    );
    assert_eq!(
        net.offer(99, vec![request(99, &release, 1, None)]),
        "both nodes need a valid certificate"
    );
    assert!(net.cases(VENDOR).is_empty());
    assert_eq!(net.offer(ACME, vec![valid]), "");
    assert_eq!(net.cases(VENDOR).len(), 1);
}

#[test]
fn a_mirror_stores_nothing_about_an_identity_without_a_decision() {
    let (mut net, release) = market();
    let content = Content {
        subject: access::subject(&release, net.identity(ACME)),
        sequence: 1,
        created_at_ms: 0,
        node_key: key("node", ACME).public(),
        body: Body::Acceptance(Acceptance {
            release: release.id,
            license_hash: release.release.restriction.as_ref().unwrap().license_hash,
        }),
    };
    let acceptance = Statement::sign(&key("identity", ACME), &content).unwrap();
    for (to, cases) in [(MIRROR, 0), (VENDOR, 1)] {
        net.inject(content.node_key, to, vec![acceptance.signed().clone()]);
        assert_eq!(net.cases(to).len(), cases);
    }
}

#[test]
fn one_customer_has_a_limit_of_requests_per_hour() {
    let (mut net, release) = market();
    net.stop(ACME);
    let mut sequences = 1..;
    let mut offer = |net: &mut Net, claim| {
        net.run(1_000);
        net.offer(
            ACME,
            vec![request(ACME, &release, sequences.next().unwrap(), claim)],
        )
    };
    for (claim, limit) in [
        (None, REQUESTS_MAX),
        (Some(Claim::Challenge(release.id)), CLAIMS_MAX),
    ] {
        (0..limit).for_each(|_| assert_eq!(offer(&mut net, claim.clone()), ""));
        assert_eq!(offer(&mut net, claim), "too many requests");
    }
    net.run(REQUESTS_WINDOW_MS);
    assert_eq!(offer(&mut net, None), "");
}

/// A market whose vendor has a request with this claim from as many strangers as it stores.
fn flooded(claim: impl Fn(&ReleaseView) -> Option<Claim>) -> (Net, ReleaseView) {
    let (mut net, release) = market();
    let (strangers, mut store) = (100..100 + PENDING_MAX, net.store(VENDOR).clone());
    for number in strangers.clone() {
        let (identity, node) = (key("identity", number), key("node", number));
        let certificate = NodeCertificate::new(identity.public(), &node, PublicKey::new([7; 32]), Roles(0));
        let record = Record::sign(
            &identity,
            identity.public(),
            None,
            Kind::NodeCertificate,
            certificate.encode(),
            net.now,
        );
        if let Ingest::Stored(batch) = log::ingest(&store, &record).unwrap() {
            store.commit(&batch).unwrap();
        }
    }
    net.stop_with(VENDOR, store);
    net.start(VENDOR);
    for number in strangers {
        assert_eq!(
            net.offer(number, vec![request(number, &release, 1, claim(&release))]),
            ""
        );
    }
    (net, release)
}

#[test]
fn pending_requests_are_bounded_and_keep_a_customer_out_only_for_a_day_or_until_it_has_a_grant() {
    let (mut net, release) = flooded(|_| None);
    net.request(ACME, &release, "").unwrap();
    assert_eq!(
        (net.cases(VENDOR).len(), net.row(ACME).delivered),
        (PENDING_MAX, false)
    );
    net.decide(VENDOR, &release, GRANT).unwrap();
    assert!(net.serves(VENDOR, ACME, &release));

    net.request(BYSTANDER, &release, "").unwrap();
    assert!(!net.row(BYSTANDER).delivered);
    net.skip(PENDING_MS);
    net.run(60_000);
    assert_eq!(
        (net.cases(VENDOR).len(), net.row(BYSTANDER).delivered),
        (PENDING_MAX + 1, true)
    );
    assert!(net.serves(VENDOR, ACME, &release));
}

#[test]
fn automatic_denials_are_limited_and_make_room_for_a_customer() {
    let (mut net, release) = flooded(|_| {
        let receipt = wire::Receipt {
            task: vec![1; 32],
            ..wire::Receipt::default()
        };
        let inclusion = wire::Inclusion::default();
        Some(Claim::Report(ReportProof {
            receipt,
            inclusion,
            opening: [0; 16],
        }))
    });
    net.request(ACME, &release, "").unwrap();
    let denied = net.cases(VENDOR).iter().filter(|case| !case.is_pending()).count();
    assert_eq!(denied, DENIALS_MAX as usize - 1, "one has made room");
    assert_eq!(
        (net.cases(VENDOR).len(), net.row(ACME).delivered),
        (PENDING_MAX, true)
    );
}
