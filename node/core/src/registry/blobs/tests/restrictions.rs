//! Tests of restricted releases: who is served which blob, whatever other releases list, and what peers learn.

use fieldmark_protocol::access::{Acceptance, Basis, Body, Content, Decision, Outcome, Statement};
use fieldmark_protocol::release::{Access, Artifact, Release};

use super::*;
use crate::io::RegistryCommand;
use crate::registry::access;

/// Seeds of identities; the node of each has the next seed.
const ME: u8 = 1;
const ADA: u8 = 10;
const EVE: u8 = 20;
const BOB: u8 = 30;
const WEIGHTS: &str = "the weights";
const CARD: &str = "card";
const HOUR_MS: u64 = 3_600_000;

fn hash(content: &str) -> ContentHash {
    ContentHash::of(content.as_bytes())
}

/// A release with this card and entry.
fn release(name: &str, [card, entry]: [&str; 2], access: Access, mirrors: &[u8]) -> Release {
    let file = |path: &str, content: &str| Artifact {
        path: path.into(),
        blake3: hash(content),
        sha256: hash("sha"),
        size: content.len() as u64,
    };
    let release = Release {
        artifacts: vec![file("README.md", card), file("model.pt", entry)],
        ..Release::example().with_name(name, "1.0.0")
    };
    release.with_access(access, mirrors.iter().map(|seed| key(*seed).public()).collect())
}

/// Ada's model, with these mirrors.
fn closed(mirrors: &[u8]) -> Release {
    release("closed", [CARD, WEIGHTS], Access::Request, mirrors)
}

/// Eve's releases that list the hash of the weights. The restricted ones name this node as a mirror.
fn forgeries() -> [Release; 4] {
    [
        release("entry", [CARD, WEIGHTS], Access::Public, &[]),
        release("readme", [WEIGHTS, "x"], Access::Public, &[]),
        release("closed", [CARD, WEIGHTS], Access::Feedback, &[ME]),
        release("closed-readme", [WEIGHTS, "x"], Access::Feedback, &[ME]),
    ]
}

impl Node {
    /// A node that knows Ada's release, and the IDs of Eve's.
    fn knowing(adas: &Release, eves: &[Release]) -> (Self, Vec<RecordId>) {
        let (mut store, mut ids) = (MemoryStore::new(), Vec::new());
        for (seed, releases) in [(ADA, std::slice::from_ref(adas)), (EVE, eves), (BOB, &[])] {
            let mut signer = Signer::identity(seed);
            let hpke = PublicKey::new([7; 32]);
            let certificate =
                NodeCertificate::new(signer.author, &key(seed + 1), hpke, Roles(Roles::PROVIDER));
            signer.say(&mut store, Kind::NodeCertificate, certificate.encode());
            announce(&mut store, seed + 1, "192.0.2.7:4601");
            ids.extend(
                releases
                    .iter()
                    .map(|it| signer.say(&mut store, it.kind(), it.encode())),
            );
        }
        (Self::on(store, ids.remove(0)), ids)
    }

    /// Receives a customer's acceptance of the licence, and the publisher's grant for an hour.
    fn grant(&mut self, release: RecordId, owner: u8, customer: u8) {
        let view = catalogue::release(self.driver.store(), &release)
            .unwrap()
            .unwrap();
        let license_hash = view.release.restriction.as_ref().unwrap().license_hash;
        let grant = Decision {
            outcome: Outcome::Grant {
                until_ms: self.now + HOUR_MS,
            },
            basis: Basis::Manual,
            answers: 0,
            reason: String::new(),
        };
        let bodies = [
            (
                customer,
                Body::Acceptance(Acceptance {
                    release,
                    license_hash,
                }),
            ),
            (owner, Body::Decision(grant)),
        ];
        let signed = bodies.map(|(signer, body)| {
            let content = Content {
                subject: access::subject(&view, key(customer).public()),
                sequence: self.now,
                created_at_ms: self.now,
                node_key: key(signer + 1).public(),
                body,
            };
            Statement::sign(&key(signer), &content).unwrap().signed().clone()
        });
        let statements = signed.to_vec();
        let body = Some(rpc_request::Body::Access(wire::AccessStatements { statements }));
        let data = wire::RpcRequest { body }.encode_to_vec();
        let (peer, inbound) = (key(owner + 1).public(), 3);
        self.step(Input::Request { peer, inbound, data });
    }

    /// Pulls a release. Every fetch succeeds, except one that needs all of the weights from a provider that has none.
    fn download(&mut self, release: RecordId) -> bool {
        self.command(1, Command::Pull { release });
        while let Some((job, ..)) = self.jobs.pop() {
            let (blob, route) = self.routes[&job];
            if route.from_scratch && blob == hash(WEIGHTS) {
                self.done(job, Err("not offered".into()));
                self.command(2, Command::Registry(RegistryCommand::CancelPull { release }));
                self.jobs.clear();
            } else {
                self.done(job, Ok(()));
            }
        }
        is_complete(self.driver.store(), &release).unwrap()
    }

    fn serves(&self, identity: u8, content: &str, release: Option<RecordId>) -> bool {
        let (store, me, peer) = (self.driver.store(), key(ME).public(), key(identity + 1).public());
        provenance::may_serve(store, self.now, &me, &peer, &hash(content), release.as_ref()).unwrap()
    }

    /// Eve gets the weights under none of these releases.
    fn refuses_eve(&self, releases: &[RecordId]) {
        for release in releases
            .iter()
            .copied()
            .map(Some)
            .chain([None, Some(self.release)])
        {
            assert!(!self.serves(EVE, WEIGHTS, release), "{release:?}");
        }
    }
}

#[test]
fn a_mirror_serves_the_card_to_anyone_and_the_weights_while_a_grant_lasts() {
    let (mut node, _) = Node::knowing(&closed(&[ME]), &[]);
    let id = node.release;
    assert!(node.download(id));
    assert!(node.serves(EVE, CARD, None) && node.serves(ADA, WEIGHTS, Some(id)));
    assert!(!node.serves(BOB, WEIGHTS, Some(id)));
    node.grant(id, ADA, BOB);
    assert!(node.serves(BOB, WEIGHTS, Some(id)));
    assert!(
        !node.serves(BOB + 5, WEIGHTS, Some(id)),
        "a node without a certificate"
    );
    node.refuses_eve(&[]);
    node.now += HOUR_MS + 1;
    assert!(!node.serves(BOB, WEIGHTS, Some(id)));
}

#[test]
fn a_pull_without_a_grant_is_refused_at_once_with_its_remedy() {
    let (mut node, _) = Node::knowing(&closed(&[]), &[]);
    node.pull();
    let [(1, Err(error))] = &node.replies[..] else {
        panic!("{:?}", node.replies)
    };
    assert_eq!(error.code, NO_ACCESS);
    assert!(
        matches!(error.remedy.as_deref(), Some(Remedy::RequestAccess { model }) if model.starts_with("closed")),
        "{error:?}"
    );
    assert!(node.jobs.is_empty());
}

#[test]
fn a_customer_asks_only_the_publisher_and_answers_like_a_node_without_the_release() {
    let (node, _) = Node::knowing(&closed(&[]), &[]);
    let mut node = node.with_open_peers(&[EVE + 1]);
    let id = node.release;
    let answers = |node: &mut Node| (node.asked_by(EVE + 1, true), node.wanted());
    let before = answers(&mut node);
    assert!(before.1.is_err());
    node.grant(id, ADA, ME);
    node.pull();
    node.fail_for(60_000);
    assert!(node.describe().contains("only by its vendor and its mirrors"));
    assert_eq!(answers(&mut node), before);
    node.refuses_eve(&[]);

    assert!(node.download(id));
    node.command(3, Command::Registry(RegistryCommand::Holders { release: id }));
    assert_eq!(answers(&mut node), before);
    assert!(node.providers.values().all(|providers| *providers == [adas()]));
    assert_eq!((node.asked.len(), node.helpers.len()), (0, 0));
    node.refuses_eve(&[]);
    assert!(!node.serves(EVE, CARD, None) && !node.serves(ADA, WEIGHTS, Some(id)));
}

#[test]
fn a_download_ends_for_its_user_when_the_grant_has() {
    let (mut node, _) = Node::knowing(&closed(&[]), &[]);
    node.grant(node.release, ADA, ME);
    node.pull();
    node.now += HOUR_MS + 1;
    node.fail_for(1_000);
    let (_, reply) = node.replies.pop().unwrap();
    assert!(reply.unwrap_err().message.contains("your grant has ended"));
}

#[test]
fn a_strangers_release_of_the_same_hash_unlocks_nothing() {
    for role in ["publisher", "mirror", "customer"] {
        let mirrors: &[u8] = if role == "mirror" { &[ME] } else { &[] };
        let (mut node, forged) = Node::knowing(&closed(mirrors), &forgeries());
        match role {
            "publisher" => node.command(1, Command::Registry(RegistryCommand::Publish(closed(&[])))),
            "customer" => node.grant(node.release, ADA, ME),
            _ => {}
        }
        assert!(role == "publisher" || node.download(node.release));
        for id in &forged {
            assert!(!node.download(*id), "{role}");
            let view = catalogue::release(node.driver.store(), id).unwrap().unwrap();
            assert!(!provenance::belongs_to(node.driver.store(), &hash(WEIGHTS), &view).unwrap());
            node.refuses_eve(&forged);
        }
        node.killed().refuses_eve(&forged);
    }
}

#[test]
fn a_customer_of_a_stranger_does_not_take_restricted_bytes_as_its_card() {
    let forged = release("bait", [WEIGHTS, "x"], Access::Feedback, &[]);
    let (mut node, forged) = Node::knowing(&closed(&[ME]), &[forged]);
    assert!(node.download(node.release));
    node.grant(forged[0], EVE, ME);
    assert!(!node.download(forged[0]));
    assert!(provenance::is_restricted(node.driver.store(), &hash(WEIGHTS)).unwrap());
}

#[test]
fn a_public_download_that_began_earlier_does_not_expose_the_weights() {
    let (mut node, forged) = Node::knowing(
        &closed(&[]),
        &[release("entry", ["c", "weights"], Access::Public, &[])],
    );
    node.release = forged[0];
    assert!(node.wanted().unwrap().wanted);
    let (card, ..) = node.jobs.pop().unwrap();
    node.done(card, Ok(()));
    let (weights, ..) = node.jobs.pop().unwrap();
    assert!(
        !node.serves(EVE, "weights", None),
        "it responds as a holder would"
    );
    node.pull();
    assert!(
        node.serves(EVE, "weights", None),
        "parts of its own download are shared"
    );

    let own = release("own", [CARD, "weights"], Access::Request, &[]);
    node.command(1, Command::Registry(RegistryCommand::Restrict(own.clone())));
    assert!(!node.serves(EVE, "weights", None));
    node.command(2, Command::Registry(RegistryCommand::Publish(own)));
    // The fetch finds the file that was just imported.
    node.done(weights, Ok(()));
    assert!(!is_complete(node.driver.store(), &forged[0]).unwrap());
    assert!(!node.serves(EVE, "weights", None));
}

#[test]
fn a_strangers_restricted_release_does_not_block_a_public_blob() {
    let open = release("open", [CARD, "public"], Access::Public, &[]);
    for order in [[0, 1], [1, 0]] {
        let (mut node, claimed) = Node::knowing(
            &open,
            &[release("mine", [CARD, "public"], Access::Request, &[ME])],
        );
        let ids = [node.release, claimed[0]];
        assert!(order.iter().all(|at| node.download(ids[*at])));
        assert!(node.serves(BOB, "public", None));
    }
}

#[test]
fn a_blob_is_served_only_after_a_release_accounts_for_it() {
    let (mut node, _) = Node::knowing(
        &release("open", [CARD, "public"], Access::Public, &[]),
        &forgeries(),
    );
    assert!(!node.serves(BOB, "public", None));
    assert!(node.download(node.release));
    // A data directory of an earlier version has no claims, and here a blob that belongs to no release.
    let mut store = node.driver.into_store();
    let mut batch = Batch::new();
    for (key, _) in store.scan_all(Column::Meta, b"file/").unwrap() {
        batch.delete(Column::Meta, key);
    }
    store.commit(&batch).unwrap();
    let stored = [CARD, "public", WEIGHTS].map(hash).into();
    let adopted = provenance::adopt(&store, &key(ME).public(), &stored).unwrap();
    store.commit(&adopted).unwrap();
    let forged = catalogue::by_author(&store, &key(EVE).public()).unwrap();
    let mut node = Node::on(store, node.release);
    assert!(node.serves(BOB, "public", None));
    for view in forged {
        assert!(!node.download(view.id));
        node.refuses_eve(&[view.id]);
    }
}
