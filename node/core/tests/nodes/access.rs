//! Requests and grants between a vendor, its mirror and a customer: offline parties, kills, restores, replays and strangers.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]

mod net;
mod strangers;

use fieldmark_api::access::{AccessRow, Standing};
use fieldmark_api::audit::AuditQuery;
use fieldmark_api::subscriptions::NewsKind;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_node_core::io::{Command, CommandError, NewsCommand, RegistryCommand, Reply};
use fieldmark_node_core::registry::access::{self, Case, Choice, view};
use fieldmark_node_core::subscriptions::{self, Channel};
use fieldmark_node_core::{kernel::audit, views::news};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read as _};
use fieldmark_protocol::release::{Access, Release};
use fieldmark_protocol::trust::TrustPolicy;

use net::{BYSTANDER, Kill, Net};

const VENDOR: usize = 1;
const MIRROR: usize = 2;
const ACME: usize = 3;
const DAY_MS: u64 = 86_400_000;
/// Long enough for a dial, a retry and a delivery.
const SETTLE_MS: u64 = 5_000;
/// The same for a restored node, which first recovers its logs.
const RESTORE_MS: u64 = 20_000;
const GRANT: Choice = Choice::Grant {
    duration_ms: 90 * DAY_MS,
};

/// A network in which everybody knows the vendor's restricted release.
fn market() -> (Net, ReleaseView) {
    let mut net = Net::new(&["bystander", "vendor", "mirror", "acme"]);
    net.run(SETTLE_MS);
    let release = net.publish("1.0.0", "eula-1");
    (net, release)
}

/// The same after acme's request was granted.
fn granted() -> (Net, ReleaseView) {
    let (mut net, release) = market();
    net.request(ACME, &release, "").unwrap();
    net.decide(VENDOR, &release, GRANT).unwrap();
    (net, release)
}

impl Net {
    /// Runs a command, and then the network.
    fn settle(&mut self, at: usize, command: &Command) -> Result<Reply, CommandError> {
        let reply = self.command(at, command);
        self.run(SETTLE_MS);
        reply
    }

    fn publish(&mut self, version: &str, license: &str) -> ReleaseView {
        let mut release = Release::example().with_name("tumour-net", version);
        license.clone_into(&mut release.license);
        let release = release.with_access(Access::Request, vec![self.identity(MIRROR)]);
        self.settle(VENDOR, &Command::Registry(RegistryCommand::Publish(release)))
            .unwrap();
        catalogue::by_author(self.store(VENDOR), &self.identity(VENDOR))
            .unwrap()
            .remove(0)
    }

    fn request(&mut self, at: usize, release: &ReleaseView, message: &str) -> Result<Reply, CommandError> {
        let (release, message, challenge) = (release.id, message.to_owned(), None);
        self.settle(
            at,
            &Command::Access(access::Command::Request {
                release,
                message,
                challenge,
            }),
        )
    }

    /// Decides on acme's access.
    fn decide(&mut self, at: usize, release: &ReleaseView, choice: Choice) -> Result<Reply, CommandError> {
        let (release, customer, reason) = (release.id, self.identity(ACME), String::new());
        self.settle(
            at,
            &Command::Access(access::Command::Decide {
                release,
                customer,
                choice,
                reason,
            }),
        )
    }

    fn subscribe(&mut self, at: usize, release: &ReleaseView) {
        let (release, channel, history) = (release.id, Channel::Reader, false);
        self.command(
            at,
            &Command::News(NewsCommand::Subscribe {
                release,
                channel,
                history,
                include_unvetted: false,
            }),
        )
        .unwrap();
    }

    /// Acme's access according to a node.
    fn standing(&self, at: usize, release: &ReleaseView) -> Standing {
        access::standing(self.store(at), self.now, &self.identity(ACME), release).unwrap()
    }

    fn serves(&self, provider: usize, peer: usize, release: &ReleaseView) -> bool {
        access::may_fetch(self.store(provider), self.now, &self.nodes[peer].key, release).unwrap()
    }

    fn cases(&self, at: usize) -> Vec<Case> {
        Case::all(self.store(at)).unwrap()
    }

    fn row(&self, at: usize) -> AccessRow {
        view::rows(self.store(at), self.now, &self.identity(at), &self.cases(at))
            .unwrap()
            .remove(0)
    }

    fn news(&self, at: usize) -> Vec<NewsKind> {
        let subscription = subscriptions::subscriptions(self.store(at)).unwrap().remove(0);
        let pending = subscriptions::pending(self.store(at), &subscription, &TrustPolicy::default());
        pending.unwrap().iter().map(|item| item.kind).collect()
    }

    /// The actions about access in a node's audit log.
    fn logged(&self, at: usize) -> Vec<String> {
        let page = audit::page(self.store(at), &AuditQuery::default()).unwrap();
        assert_eq!(page.chain.breaks, 0);
        let actions = page.entries.into_iter().map(|entry| entry.action);
        actions
            .filter(|action| action.starts_with("access-") || action.starts_with("license-"))
            .collect()
    }
}

#[test]
fn a_request_and_its_grant_reach_only_the_parties_and_the_mirror() {
    let (mut net, release) = market();
    for at in [BYSTANDER, VENDOR, ACME] {
        net.subscribe(at, &release);
    }
    let records = |net: &Net| net.store(BYSTANDER).scan_all(Column::Records, &[]).unwrap();
    let before = (records(&net), net.gossiped);
    net.request(ACME, &release, "order 4711").unwrap();
    assert_eq!(net.standing(VENDOR, &release), Standing::Requested);
    assert!(!net.serves(VENDOR, ACME, &release) && net.cases(MIRROR).is_empty());

    let until_ms = net.now + 90 * DAY_MS;
    net.decide(VENDOR, &release, GRANT).unwrap();
    for at in [VENDOR, MIRROR, ACME] {
        assert_eq!(net.standing(at, &release), Standing::Granted { until_ms });
        let license = net.row(at).licenses.remove(0);
        assert_eq!(
            (license.license_hash, license.signature_valid),
            (ContentHash::of(b"eula-1"), true)
        );
        assert!(net.serves(at, ACME, &release) && !net.serves(at, BYSTANDER, &release));
    }
    assert_eq!(net.row(VENDOR).requests[0].message, "order 4711");
    assert!(net.row(MIRROR).requests.is_empty() && net.row(VENDOR).delivered && net.row(ACME).delivered);

    for at in [VENDOR, ACME] {
        assert_eq!(net.news(at), [NewsKind::AccessRequest, NewsKind::AccessGrant]);
    }
    assert_eq!(net.logged(ACME), ["license-acceptance", "access-request"]);
    assert_eq!(net.logged(VENDOR), ["access-grant"]);

    assert_eq!((records(&net), net.gossiped), before);
    assert!(net.news(BYSTANDER).is_empty() && net.sent.iter().all(|(_, to, _)| *to != BYSTANDER));
    let public = news::news(net.store(VENDOR), &release.model(), &TrustPolicy::default()).unwrap();
    assert_eq!((public.len(), &public[0].access), (1, &None));
    let sent = net.sent.len();
    net.run(600_000);
    assert_eq!(
        net.sent.len(),
        sent,
        "nothing is sent once everything is confirmed"
    );
}

#[test]
fn a_grant_covers_new_versions_until_it_ends_and_a_new_licence_must_be_accepted() {
    let (mut net, first) = market();
    net.request(ACME, &first, "").unwrap();
    let until_ms = net.now + 60_000;
    net.decide(VENDOR, &first, Choice::Grant { duration_ms: 60_000 })
        .unwrap();
    let (second, third) = (net.publish("2.0.0", "eula-1"), net.publish("3.0.0", "eula-2"));
    assert!(net.serves(MIRROR, ACME, &second) && !net.serves(MIRROR, ACME, &third));
    assert_eq!(
        net.standing(ACME, &third),
        Standing::LicenseNotAccepted { until_ms }
    );

    net.request(ACME, &third, "").unwrap();
    assert!(!net.row(VENDOR).pending, "accepting needs no new decision");
    net.run(until_ms - net.now - 1);
    assert!(
        [&first, &second, &third]
            .iter()
            .all(|release| net.serves(MIRROR, ACME, release))
    );
    net.run(1);
    assert!(
        [&first, &second, &third]
            .iter()
            .all(|release| !net.serves(MIRROR, ACME, release))
    );
    assert_eq!(net.standing(ACME, &third), Standing::Ended);
}

#[test]
fn denials_and_revocations_can_be_followed_by_a_new_request_and_grant() {
    let (mut net, release) = market();
    assert_eq!(
        net.decide(VENDOR, &release, Choice::Deny).unwrap_err().code,
        "conflict"
    );
    assert_eq!(net.decide(MIRROR, &release, GRANT).unwrap_err().code, "refused");
    assert_eq!(net.request(MIRROR, &release, "").unwrap_err().code, "conflict");
    assert_eq!(
        net.request(ACME, &release, "\u{1b}[2J").unwrap_err().code,
        "invalid"
    );
    assert!(net.cases(ACME).is_empty());
    for (choice, standing) in [
        (Choice::Deny, Standing::Denied),
        (Choice::Revoke, Standing::Ended),
    ] {
        net.request(ACME, &release, "").unwrap();
        assert_eq!(net.standing(VENDOR, &release), Standing::Requested);
        net.decide(VENDOR, &release, choice).unwrap();
        assert_eq!(net.standing(ACME, &release), standing);
    }
    net.decide(VENDOR, &release, GRANT).unwrap();
    net.request(ACME, &release, "another year, please").unwrap();
    net.decide(VENDOR, &release, Choice::Deny).unwrap();
    assert!(
        net.serves(MIRROR, ACME, &release),
        "denying an extension keeps the grant"
    );
    net.decide(VENDOR, &release, Choice::Grant { duration_ms: 1 })
        .unwrap();
    assert!(
        !net.serves(MIRROR, ACME, &release),
        "a manual grant replaces a longer one"
    );
}

#[test]
fn requests_and_decisions_wait_for_a_party_that_is_offline_and_reach_a_customer_behind_a_router() {
    let (mut net, release) = market();
    net.nodes[ACME].is_behind_router = true;
    net.stop(VENDOR);
    net.request(ACME, &release, "").unwrap();
    net.stop(ACME);
    net.start(ACME);
    net.run(600_000);
    assert!(!net.row(ACME).delivered);
    net.start(VENDOR);
    net.run(120_000);
    assert!(net.row(ACME).delivered && net.row(VENDOR).pending);

    net.stop(ACME);
    net.stop(MIRROR);
    net.decide(VENDOR, &release, GRANT).unwrap();
    assert!(!net.row(VENDOR).delivered);
    net.stop(VENDOR);
    [VENDOR, ACME, MIRROR].into_iter().for_each(|at| net.start(at));
    net.run(SETTLE_MS);
    assert!(net.standing(ACME, &release).allows_fetch() && net.serves(MIRROR, ACME, &release));
    assert!(net.row(VENDOR).delivered);
}

#[test]
fn a_kill_at_every_step_loses_no_request_grant_or_revocation() {
    for (node, commits) in [VENDOR, MIRROR, ACME]
        .into_iter()
        .flat_map(|node| [(node, false), (node, true)])
    {
        for step in 0.. {
            let (mut net, release) = market();
            let kill = Kill { node, step, commits };
            net.kill = Some(kill);
            net.request(ACME, &release, "").unwrap();
            assert!(net.row(VENDOR).pending, "{kill:?}");
            for (choice, serves) in [(GRANT, true), (Choice::Revoke, false)] {
                net.decide(VENDOR, &release, choice).unwrap();
                for at in [VENDOR, MIRROR, ACME] {
                    assert_eq!(net.serves(at, ACME, &release), serves, "{kill:?} on {at}");
                }
                assert!(net.row(VENDOR).delivered && net.row(ACME).delivered, "{kill:?}");
            }
            assert_eq!(
                net.logged(ACME),
                ["license-acceptance", "access-request"],
                "{kill:?}"
            );
            // A decision whose reply was lost is repeated by its user.
            let mut decisions = net.logged(VENDOR);
            decisions.dedup();
            assert_eq!(decisions, ["access-grant", "access-end"], "{kill:?}");
            if net.kill.is_some() {
                assert!(step >= 6, "{kill:?}");
                break;
            }
        }
    }
}

#[test]
fn either_party_gets_its_grant_back_after_a_restore_even_from_a_backup_without_it() {
    for (party, has_grant) in [(VENDOR, true), (VENDOR, false), (ACME, true), (ACME, false)] {
        let (mut net, release) = granted();
        let (standing, backup) = (net.standing(party, &release), net.backup(party));
        // With the grant in the backup, no other node has to be online.
        for at in [VENDOR, MIRROR, ACME]
            .into_iter()
            .filter(|at| has_grant || *at == party)
        {
            net.stop(at);
        }
        let restored = net.restore(party, if has_grant { backup } else { Batch::new() });
        net.run(RESTORE_MS);
        assert_eq!(net.standing(restored, &release), standing, "{party} {has_grant}");
        let (vendor, acme) = if party == VENDOR {
            (restored, ACME)
        } else {
            (VENDOR, restored)
        };
        if has_grant && party == ACME {
            net.start(VENDOR);
            net.run(SETTLE_MS);
        }
        assert!(net.serves(vendor, acme, &release), "{party} {has_grant}");
    }
}

#[test]
fn a_stale_backup_does_not_revive_a_revoked_grant() {
    for (party, witness) in [(VENDOR, ACME), (VENDOR, MIRROR), (ACME, VENDOR)] {
        let (mut net, release) = granted();
        let backup = net.backup(party);
        net.decide(VENDOR, &release, Choice::Revoke).unwrap();
        for at in [VENDOR, MIRROR, ACME].into_iter().filter(|at| *at != witness) {
            net.stop(at);
        }
        let restored = net.restore(party, backup);
        net.run(RESTORE_MS);
        for at in [restored, witness] {
            assert_eq!(net.standing(at, &release), Standing::Ended, "{party} {witness}");
        }
    }
}

#[test]
fn the_nodes_of_one_publisher_share_grants_and_a_revoked_node_gets_nothing_new() {
    let (mut net, release) = market();
    let [second, laptop] = [VENDOR, ACME].map(|of| net.restore(of, Batch::new()));
    net.run(RESTORE_MS);
    net.request(laptop, &release, "").unwrap();
    net.decide(second, &release, GRANT).unwrap();
    assert!(net.serves(VENDOR, ACME, &release) && net.serves(VENDOR, laptop, &release));
    net.decide(VENDOR, &release, Choice::Revoke).unwrap();
    assert!(!net.serves(second, ACME, &release));
    net.decide(VENDOR, &release, GRANT).unwrap();

    for (at, lost) in [(ACME, laptop), (VENDOR, second)] {
        let (node_key, records, reason) = (net.nodes[lost].key, None, "lost".to_owned());
        net.settle(
            at,
            &Command::Revoke {
                node_key,
                records,
                reason,
            },
        )
        .unwrap();
    }
    net.sent.clear();
    assert_eq!(net.request(laptop, &release, "more").unwrap_err().code, "refused");
    assert_eq!(net.decide(second, &release, GRANT).unwrap_err().code, "refused");
    net.decide(VENDOR, &release, GRANT).unwrap();
    for lost in [laptop, second] {
        assert!(!net.serves(VENDOR, lost, &release) && !net.serves(MIRROR, lost, &release));
        assert!(net.sent.iter().all(|(_, to, _)| *to != lost));
    }
    assert!(
        net.serves(MIRROR, ACME, &release),
        "the identity's other node keeps its access"
    );
}

#[test]
fn a_mirror_learns_nothing_more_once_its_versions_are_withdrawn() {
    let (mut net, first) = granted();
    let second = Release::example()
        .with_name("tumour-net", "2.0.0")
        .with_access(Access::Request, Vec::new());
    net.settle(VENDOR, &Command::Registry(RegistryCommand::Publish(second)))
        .unwrap();
    let (release, reason) = (first.id, "replaced".to_owned());
    net.settle(
        VENDOR,
        &Command::Registry(RegistryCommand::Withdraw { release, reason }),
    )
    .unwrap();
    net.sent.clear();
    net.decide(VENDOR, &first, GRANT).unwrap();
    for at in [MIRROR, VENDOR] {
        net.stop(at);
        net.start(at);
        net.run(60_000);
    }
    assert!(net.row(VENDOR).delivered);
    assert!(
        net.sent
            .iter()
            .all(|(from, to, _)| *from != MIRROR && *to != MIRROR)
    );
}

#[test]
fn a_name_means_a_customer_only_if_it_has_requested_and_has_no_namesake() {
    let (mut net, release) = market();
    let resolve = |net: &Net, text: &str, choice| {
        access::customer(net.store(VENDOR), &release.model(), text, choice).unwrap()
    };
    let acme = net.identity(ACME);
    for unknown in ["acme", "nobody", "", &acme.short()] {
        assert_eq!(resolve(&net, unknown, GRANT).unwrap_err().code, "not-found");
    }
    assert_eq!(resolve(&net, &acme.fingerprint(), GRANT).unwrap(), acme);
    net.request(ACME, &release, "").unwrap();
    assert_eq!(resolve(&net, "ACME", GRANT).unwrap(), acme);

    let namesake = net.add("Acme");
    net.add(acme.fingerprint().leak());
    net.run(SETTLE_MS);
    let error = resolve(&net, "acme", GRANT).unwrap_err();
    assert_eq!(error.code, "ambiguous");
    for line in [
        format!("acme ({}) has requested it", acme.fingerprint()),
        format!(
            "Acme ({}) has not requested it",
            net.identity(namesake).fingerprint()
        ),
    ] {
        assert!(error.message.contains(&line), "{}", error.message);
    }
    assert_eq!(resolve(&net, "acme", Choice::Revoke).unwrap(), acme);
    assert_eq!(resolve(&net, &acme.fingerprint(), GRANT).unwrap(), acme);
    net.request(namesake, &release, "").unwrap();
    assert_eq!(
        resolve(&net, "acme", Choice::Revoke).unwrap_err().code,
        "ambiguous"
    );
}
