//! Tasks whose committee keys are substituted, revoked or replaced.

use fieldmark_fl::seal;
use fieldmark_ledger::log;
use fieldmark_protocol::address::{NodeCertificate, Roles};
use fieldmark_protocol::task::Aggregator;
use fieldmark_protocol::{Kind, SecretKey};

use super::*;
use crate::aggregation::committee::{UNCERTIFIED, key_error};

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// A task of an operator that checks nothing.
fn unchecked(node: &mut Node, change: impl FnOnce(&mut Task)) -> RecordId {
    let (mut task, _) = example_terms(node);
    change(&mut task);
    node.learn(&secret(77), Kind::Task, task.encode())
}

/// The helper's identity certifies a node.
fn certify(node: &mut Node, key: &SecretKey, hpke: PublicKey, roles: Roles) {
    let certificate = NodeCertificate::new(committee()[1].identity, key, hpke, roles);
    node.learn(&secret(30), Kind::NodeCertificate, certificate.encode());
}

fn reserved(node: &Node) -> f64 {
    crate::privacy::spending::budgets(node.store()).unwrap()[0].rho_reserved
}

#[track_caller]
fn assert_refused(node: &mut Node, task: RecordId, cause: &str) {
    let join = Join::with_dataset(Target::Window(task), "july");
    let error = node.join(join.clone()).unwrap_err();
    assert!(
        error.code == UNCERTIFIED && error.message.contains(cause),
        "{error:?}"
    );
    for mode in [Mode::Isolated, Mode::Trusted] {
        let refusal = node.join(Join { mode, ..join.clone() }.dry_run());
        assert_eq!(refusal.unwrap_err(), error);
    }
    let scored = ScoredSums {
        vendor_trust: false,
        admission: None,
        isolation: None,
        task,
        version: "1".into(),
        values: vec![40, 40, 0],
        counts: LocalCounts::default(),
        label_map: Default::default(),
    };
    let scored = Some(scored);
    assert_eq!(node.join(Join { scored, ..join }), Err(error));
    assert_eq!(
        (contributions(node.store()).unwrap(), reserved(node)),
        (Vec::new(), 0.0)
    );
}

#[test]
fn keys_that_their_identity_does_not_certify_are_refused_in_both_modes() {
    let (mut node, other) = (joined(), secret(78).public());
    for seat in 0..2 {
        let task = unchecked(&mut node, |task| task.committee[seat].hpke_key = other);
        assert_refused(&mut node, task, "different HPKE key");
        let task = unchecked(&mut node, |task| task.committee[seat].node_key = other);
        assert_refused(&mut node, task, "no valid certificate");
    }
    let swapped = unchecked(&mut node, |task| {
        task.committee[0].identity = committee()[1].identity;
        task.committee[1].identity = committee()[0].identity;
    });
    assert_refused(&mut node, swapped, "no valid certificate");
    let task = unchecked(&mut node, |_| ());
    certify(
        &mut node,
        &secret(31),
        committee()[1].hpke_key,
        Roles(Roles::CONTRIBUTOR),
    );
    assert_refused(&mut node, task, "is not an aggregator");
    node.revoke_helper();
    assert_refused(&mut node, task, "was revoked");
}

#[test]
fn a_task_can_be_joined_once_its_certificate_has_arrived() {
    let mut node = joined();
    let task = unchecked(&mut node, |task| task.committee[1].node_key = secret(78).public());
    assert_refused(&mut node, task, "has not synced yet");
    certify(
        &mut node,
        &secret(78),
        committee()[1].hpke_key,
        Roles(Roles::AGGREGATOR),
    );
    let join = Join::with_dataset(Target::Window(task), "july");
    assert_eq!(node.join(join), Ok(Joined::Accepted));
}

#[test]
fn a_key_that_ends_before_the_upload_gets_no_report_and_nothing_is_charged() {
    for (after_ms, state) in [(50, "joined"), (200, "reserved"), (1_000, "outbox")] {
        let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
        assert_eq!(taking.sends(OPENS_AT_MS + after_ms), None);
        assert_eq!(taking.contribution().name(), state);
        taking.node.revoke_helper();
        assert_withheld(taking, "was revoked");
    }
    let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
    assert_eq!(taking.sends(OPENS_AT_MS + 1_000), None);
    certify(
        &mut taking.node,
        &secret(31),
        secret(78).public(),
        Roles(Roles::AGGREGATOR),
    );
    assert_withheld(taking, "different HPKE key");
}

#[track_caller]
fn assert_withheld(mut taking: Taking, cause: &str) {
    // Restart so that the test runs the jobs that the node resumes.
    let core = crate::NodeCore::new(taking.node.options.clone());
    taking.node.driver = crate::driver::Driver::new(core, taking.node.store().clone());
    taking.inputs = vec![(taking.node.now, Input::Start)];
    taking.connect();
    assert_eq!(taking.sends(OPENS_AT_MS + 3 * PLANNED_MS), None);
    let ended = taking.contribution();
    assert!(ended.detail.contains(cause), "{ended:?}");
    assert_eq!((ended.state, reserved(&taking.node)), (State::Failed, 0.0));
}

#[test]
fn a_report_that_left_is_not_sent_again_after_a_revocation_and_stays_charged() {
    let mut taking = Taking::part(200, &Ok(vec![40, 40, 0]));
    taking.connect();
    taking.sends(CLOSES_AT_MS).unwrap();
    taking.node = taking.node.restart();
    taking.connect();
    assert!(
        taking.sends(CLOSES_AT_MS).is_some(),
        "an unanswered upload is repeated"
    );
    taking.node.revoke_helper();
    taking.connect();
    assert_eq!(taking.sends(CLOSES_AT_MS), None);
    assert!(taking.contribution().explained().contains("was revoked"));
    assert!(reserved(&taking.node) > 0.0);
}

#[test]
fn a_node_certifies_a_replaced_hpke_key() {
    let mut node = joined();
    node.options.roles = Roles(Roles::AGGREGATOR);
    node = node.restart();
    let keys = &mut node.options.keys;
    (keys.hpke, keys.hpke_public) = seal::keypair(&[99; 32]);
    let seat = Aggregator {
        identity: keys.identity.public(),
        node_key: keys.node.public(),
        hpke_key: PublicKey::new(keys.hpke_public),
    };
    assert!(key_error(node.store(), &seat).unwrap().is_some());
    assert_eq!(key_error(node.restart().store(), &seat).unwrap(), None);
}

/// Its abort would never count, so it would sign one after the other.
#[test]
fn a_node_that_is_listed_under_another_identity_signs_nothing() {
    for seat in 0..2 {
        let mut node = joined();
        let own = node.options.keys.node.public();
        node.now = 100 * CLOSES_AT_MS;
        unchecked(&mut node, |task| task.committee[seat].node_key = own);
        assert_eq!(log::last(node.store(), &own).unwrap(), None);
    }
}
