//! A founder's node, with peers that the tests play.

use fieldmark_protocol::SecretKey;
use fieldmark_protocol::machine::{Batch, Store as _};
use fieldmark_protocol::task::{Eligibility, Task};
use prost::Message as _;

use super::*;
use crate::io::{self, Command, Input};
use crate::kernel::rpc;
use crate::lone_node::{Node, committee};
use crate::registry::participation::eligible;

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn restart_with(node: &mut Node, writes: &Batch) {
    let mut store = node.store().clone();
    store.commit(writes).unwrap();
    node.start_from(store);
}

/// A founder with the invites 70 and 71, which expire at 1,000.
fn founder() -> Node {
    let mut node = Node::keeping(0, 0);
    restart_with(&mut node, &roster::mark_private(&key(1).public()));
    for invite in [70, 71] {
        run(
            &mut node,
            Request::Invite(invites::Issued::new(
                key(invite).public(),
                1_000,
                invites::InviteScope::default(),
            )),
        );
    }
    node
}

fn run(node: &mut Node, request: Request) -> Reply {
    node.command(Command::Membership(request)).unwrap()
}

fn redeem(node: &mut Node, invite: u8, identity: u8) -> Admission {
    let claim = Claim::sign(&key(invite), key(2).public(), key(identity).public());
    run(node, Request::Redeem(claim)).value().unwrap()
}

/// The node key of identity `n` is `n + 1`.
fn verify(node: &mut Node, identity: u8) -> Admission {
    let hello = Hello {
        identity: key(identity).public(),
        statements: Vec::new(),
        claim: None,
    };
    run(
        node,
        Request::Verify {
            peer: key(identity + 1).public(),
            hello,
        },
    )
    .value()
    .unwrap()
}

fn decide(node: &mut Node, identity: u8, standing: Standing) {
    run(
        node,
        Request::Decide {
            subject: key(identity).public(),
            standing,
        },
    );
}

fn step(node: &mut Node, input: Input) -> Vec<io::Output> {
    node.now += RETRY_MS;
    node.driver.step([(node.now, input)]).unwrap()
}

fn roster_request(outputs: &[io::Output]) -> Option<u64> {
    outputs.iter().find_map(|output| match output {
        Output::Send { request, data, .. }
            if matches!(rpc::request(data), Ok(rpc_request::Body::Members(_))) =>
        {
            Some(*request)
        }
        _ => None,
    })
}

#[test]
fn an_invite_admits_one_identity_across_restarts() {
    let mut node = founder();
    assert_eq!(verify(&mut node, 40), Err(Rejection::NotMember));
    assert_eq!(redeem(&mut node, 70, 40), Ok(()));
    let mut node = node.restart();
    assert_eq!(redeem(&mut node, 70, 50), Err(Rejection::InviteUsed));
    assert_eq!(redeem(&mut node, 70, 40), Ok(()));
    assert_eq!(
        [40, 50].map(|identity| verify(&mut node, identity)),
        [Ok(()), Err(Rejection::NotMember)]
    );
}

#[test]
fn cancelled_expired_and_restored_invites_admit_nobody() {
    let mut node = founder();
    run(&mut node, Request::Cancel(key(70).public()));
    assert_eq!(redeem(&mut node, 70, 40), Err(Rejection::InviteExpired));
    node.now = 1_000;
    assert_eq!(redeem(&mut node, 71, 40), Err(Rejection::InviteExpired));

    let (mut restored, mut writes) = (founder(), Batch::new());
    own_log::put_back(&mut writes, 0);
    restart_with(&mut restored, &writes);
    assert_eq!(redeem(&mut restored, 70, 40), Err(Rejection::InviteExpired));
}

#[test]
fn only_readmission_undoes_a_removal_and_eligibility_follows() {
    let mut node = founder();
    let task = Task {
        eligibility: Eligibility::Members,
        ..Task::example()
    };
    let id = fieldmark_protocol::RecordId::new([0; 32]);
    let is_eligible = |node: &Node| eligible(node.store(), (&id, &task), &key(40).public()).unwrap();
    assert_eq!(is_eligible(&node), None);
    redeem(&mut node, 70, 40).unwrap();
    decide(&mut node, 40, Standing::Removed);
    assert_eq!(
        [70, 71].map(|invite| redeem(&mut node, invite, 40)),
        [Err(Rejection::Removed); 2]
    );
    assert_eq!(
        (verify(&mut node, 40), is_eligible(&node)),
        (Err(Rejection::Removed), Some(false))
    );
    decide(&mut node, 40, Standing::Member);
    assert_eq!((verify(&mut node, 40), is_eligible(&node)), (Ok(()), Some(true)));
}

#[test]
fn a_peer_removed_during_its_handshake_is_sent_nothing() {
    let (mut node, peer) = (founder(), key(41).public());
    decide(&mut node, 40, Standing::Member);
    verify(&mut node, 40).unwrap();
    decide(&mut node, 40, Standing::Removed);
    let body = Some(rpc_request::Body::Digest(wire::Digest::default()));
    let data = wire::RpcRequest { body }.encode_to_vec();
    for input in [
        Input::Connected { peer },
        Input::Request {
            peer,
            inbound: 1,
            data,
        },
        Input::Timer,
    ] {
        let outputs = step(&mut node, input);
        assert!(
            outputs
                .iter()
                .any(|output| matches!(output, Output::Disconnect { .. }))
        );
        assert!(
            !outputs
                .iter()
                .any(|output| matches!(output, Output::Send { .. } | Output::Respond { .. }))
        );
    }
}

#[test]
fn a_roster_is_sent_until_it_is_confirmed() {
    let mut node = founder();
    decide(&mut node, 40, Standing::Member);
    verify(&mut node, 40).unwrap();
    let request = roster_request(&step(
        &mut node,
        Input::Connected {
            peer: key(41).public(),
        },
    ))
    .unwrap();
    step(
        &mut node,
        Input::Response {
            request,
            result: Err("timeout".into()),
        },
    );
    let request = roster_request(&step(&mut node, Input::Timer)).unwrap();
    let body = Some(rpc_response::Body::Done(wire::Done::default()));
    step(
        &mut node,
        Input::Response {
            request,
            result: Ok(wire::RpcResponse { body }.encode_to_vec()),
        },
    );
    assert_eq!(roster_request(&step(&mut node, Input::Timer)), None);
}

#[test]
fn a_members_revoked_node_is_rejected() {
    let (mut node, helper) = (founder(), committee()[1].node_key);
    decide(&mut node, 30, Standing::Member);
    assert_eq!(
        roster::is_members_node(node.store(), &helper).unwrap(),
        Some(true)
    );
    node.revoke_helper();
    assert_eq!(verify(&mut node, 30), Err(Rejection::Revoked));
    assert_eq!(roster::is_members_node(node.store(), &helper).unwrap(), None);
}
