//! The membership handshake, from its frames to the roster's decision.

use std::pin::Pin;

use fieldmark_libp2p::{Gate, NodeKey, decoders};
use fieldmark_protocol::membership::{Claim, Hello, Rejection, Roster, Standing};
use fieldmark_protocol::{PublicKey, SecretKey};

const FOUNDER: u8 = 1;
const ADMINISTRATOR: u8 = 2;
const MEMBER: u8 = 3;
const STRANGER: u8 = 4;
const LOCAL: NodeKey = [5; 32];
const PEER: NodeKey = [6; 32];

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

/// A node that knows only the founder.
struct Newcomer;

impl Gate for Newcomer {
    fn network_key(&self) -> &[u8; 32] {
        &[7; 32]
    }

    fn hello(&self, _: NodeKey) -> Option<Vec<u8>> {
        Some(Vec::new())
    }

    fn verify(
        &self,
        peer: NodeKey,
        hello: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Result<(), Rejection>> + Send + '_>> {
        Box::pin(async move {
            let hello =
                Hello::verify(&hello, [peer, LOCAL].map(PublicKey::new)).ok_or(Rejection::NotMember)?;
            let mut roster = Roster::new(key(FOUNDER).public(), []);
            roster.merge(&hello.statements);
            let standing = roster.standing(&hello.identity).ok_or(Rejection::NotMember)?;
            assert_eq!(
                (hello.identity, standing),
                (key(MEMBER).public(), Standing::Member)
            );
            Ok(())
        })
    }
}

/// Without the network key, no input gets a byte from the listener. With it, none admits anyone but the member.
pub(super) fn handshake(bytes: &[u8]) {
    assert_eq!(
        decoders::handshake(&Newcomer, [LOCAL, PEER], false, bytes),
        (false, 0)
    );
    // Most mutations change the length, so the input is also tried inside an intact frame.
    for input in [bytes, &framed(bytes)] {
        let (_, sent) = decoders::handshake(&Newcomer, [LOCAL, PEER], true, input);
        assert_eq!(sent, 34, "only the tag precedes the decision");
    }
}

/// The member's credential, presented by the member and by a stranger, as the dialler and as the listener.
pub(super) fn samples() -> Vec<Vec<u8>> {
    let roster = Roster::new(key(FOUNDER).public(), [])
        .decide(
            &key(FOUNDER),
            key(ADMINISTRATOR).public(),
            Standing::Administrator,
            1,
        )
        .and_then(|roster| roster.decide(&key(ADMINISTRATOR), key(MEMBER).public(), Standing::Member, 2))
        .expect("the founder appoints, and an administrator admits");
    let mut samples = Vec::new();
    for identity in [MEMBER, STRANGER] {
        let claim = Claim::sign(&key(8), PublicKey::new(LOCAL), key(identity).public());
        let credential = roster.credential(&key(MEMBER).public());
        let hello = Hello::sign(
            &key(identity),
            [PEER, LOCAL].map(PublicKey::new),
            credential,
            Some(&claim),
        );
        for message in [[&[0], hello.as_slice()].concat(), hello] {
            let (is_accepted, _) = decoders::handshake(&Newcomer, [LOCAL, PEER], true, &framed(&message));
            assert_eq!(is_accepted, identity == MEMBER);
            samples.extend([framed(&message), message]);
        }
    }
    samples
}

fn framed(bytes: &[u8]) -> Vec<u8> {
    [
        &u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_be_bytes(),
        bytes,
    ]
    .concat()
}
