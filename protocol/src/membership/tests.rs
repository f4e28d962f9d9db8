//! Who may decide what, and that rosters converge.

use proptest::prelude::*;
use prost::Message as _;

use super::Standing::{Administrator, Member, Removed};
use super::*;

const FOUNDER: u8 = 0;
const ADMIN: u8 = 1;

fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn id(number: u8) -> PublicKey {
    key(number).public()
}

/// The roster after decisions of (issuer, subject, standing), with a clock that stands still.
fn after(decisions: &[(u8, u8, Standing)]) -> Result<Roster, DecisionError> {
    let start = Roster::new(id(FOUNDER), []).decide(&key(FOUNDER), id(ADMIN), Administrator, 5)?;
    decisions
        .iter()
        .try_fold(start, |roster, &(issuer, subject, standing)| {
            roster.decide(&key(issuer), id(subject), standing, 5)
        })
}

fn sent(roster: &Roster) -> Vec<wire::MemberStatement> {
    roster.statements().map(Statement::to_wire).collect()
}

fn signed(issuer: u8, subject: u8, standing: Standing, serial: u64) -> wire::MemberStatement {
    Statement::sign(&id(FOUNDER), &key(issuer), id(subject), standing, serial).to_wire()
}

#[test]
fn a_credential_convinces_a_node_that_knows_only_the_founder() {
    let credential = after(&[(ADMIN, 2, Member)]).unwrap().credential(&id(2));
    let [mut own, mut other] = [FOUNDER, ADMIN].map(|founder| Roster::new(id(founder), []));
    own.merge(&credential);
    other.merge(&credential);
    assert_eq!(
        (own.standing(&id(2)), other.standing(&id(2))),
        (Some(Member), None)
    );
}

#[test]
fn decisions_beyond_an_identitys_role_are_neither_signed_nor_accepted() {
    let roster = after(&[
        (ADMIN, 2, Member),
        (FOUNDER, 3, Removed),
        (FOUNDER, 4, Administrator),
    ])
    .unwrap();
    for (issuer, subject, standing, error) in [
        (2, 9, Member, DecisionError::NotAdministrator),
        (3, 3, Member, DecisionError::NotAdministrator),
        (ADMIN, 2, Administrator, DecisionError::NotFounder),
        (ADMIN, 3, Member, DecisionError::NotFounder),
        (ADMIN, 4, Removed, DecisionError::NotFounder),
        (ADMIN, FOUNDER, Removed, DecisionError::Founder),
    ] {
        assert_eq!(roster.decide(&key(issuer), id(subject), standing, 9), Err(error));
        let mut merged = roster.clone();
        merged.merge(&[signed(issuer, subject, standing, u64::MAX)]);
        assert_eq!(merged.standing(&id(subject)), roster.standing(&id(subject)));
    }
    let forged = wire::MemberStatement {
        issuer: id(FOUNDER).to_vec(),
        ..signed(2, 9, Member, 9)
    };
    let mut merged = roster.clone();
    merged.merge(&[forged]);
    assert_eq!(merged, roster);
}

#[test]
fn a_demoted_administrators_decisions_stay_and_it_can_make_no_more() {
    let decisions = [
        (ADMIN, 2, Member),
        (FOUNDER, 3, Member),
        (ADMIN, 3, Removed),
        (FOUNDER, ADMIN, Member),
    ];
    let mut roster = after(&decisions).unwrap();
    roster.merge(&sent(&after(&decisions[..2]).unwrap()));
    roster.merge(&[signed(ADMIN, 9, Member, 0), signed(ADMIN, 2, Removed, u64::MAX)]);
    let standings = [ADMIN, 2, 3, 9].map(|subject| roster.standing(&id(subject)));
    assert_eq!(standings, [Some(Member), Some(Member), Some(Removed), None]);
}

#[test]
fn a_removed_administrator_takes_its_members_along_and_its_removals_stay() {
    let roster = after(&[
        (ADMIN, 2, Member),
        (FOUNDER, 3, Member),
        (ADMIN, 3, Removed),
        (FOUNDER, ADMIN, Removed),
    ])
    .unwrap();
    assert_eq!(
        [2, 3].map(|subject| roster.standing(&id(subject))),
        [None, Some(Removed)]
    );
}

#[test]
fn a_demotion_does_not_undo_a_removal_that_the_founder_missed() {
    let founder = after(&[(FOUNDER, 3, Member), (FOUNDER, ADMIN, Member)]).unwrap();
    let mut informed = after(&[(FOUNDER, 3, Member), (ADMIN, 3, Removed)]).unwrap();
    informed.merge(&sent(&founder));
    assert_eq!(informed.standing(&id(3)), Some(Removed));
    let founder = founder.decide(&key(FOUNDER), id(3), Member, 9).unwrap();
    informed.merge(&sent(&founder));
    assert_eq!(informed, founder);
}

#[test]
fn an_inflated_serial_number_ends_with_its_administrator() {
    let mut roster = after(&[(FOUNDER, 3, Member)]).unwrap();
    roster.merge(&[signed(ADMIN, 3, Removed, u64::MAX - 1)]);
    assert_eq!(
        roster.decide(&key(FOUNDER), id(3), Member, 9),
        Err(DecisionError::Overridden)
    );
    let roster = roster.decide(&key(FOUNDER), id(ADMIN), Removed, 9).unwrap();
    assert!(roster.decide(&key(FOUNDER), id(3), Member, 9).is_ok());
}

#[test]
fn no_serial_number_protects_a_member_from_removal() {
    let mut roster = after(&[(FOUNDER, 4, Administrator)]).unwrap();
    roster.merge(&[signed(ADMIN, 2, Member, u64::MAX)]);
    for issuer in [FOUNDER, 4] {
        assert!(roster.decide(&key(issuer), id(2), Removed, 9).is_ok());
    }
}

#[test]
fn the_largest_roster_fits_into_a_request() {
    let statements =
        vec![signed(ADMIN, 2, Removed, u64::MAX); FOUNDER_STATEMENTS_MAX + ADMINISTRATORS_MAX * MEMBERS_MAX];
    assert!(wire::MemberStatements { statements }.encoded_len() + 16 < crate::machine::RPC_BYTES_MAX);
}

#[test]
fn a_hello_and_a_claim_are_useless_to_whoever_receives_them() {
    let claim = Claim::sign(&key(7), id(8), id(2));
    let hello = Hello::sign(&key(2), [id(3), id(4)], Vec::new(), Some(&claim));
    assert_eq!(
        Hello::verify(&hello, [id(3), id(4)]).unwrap().claim.as_ref(),
        Some(&claim)
    );
    assert_eq!(Hello::verify(&hello, [id(4), id(3)]), None);
    assert_eq!(Hello::verify(&hello, [id(5), id(4)]), None);
    assert_eq!(
        Claim::from_wire(wire::InviteClaim {
            identity: id(9).to_vec(),
            ..claim.to_wire()
        }),
        None
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// In each step a node hears from another, and then tries a decision at a random time.
    #[test]
    fn rosters_converge(steps in prop::collection::vec((0..3_u8, 0..3_usize, 1..5_u8, 0..3_usize, 0..20_u64), 0..40)) {
        let mut rosters = vec![after(&[]).unwrap(); 3];
        for (node, from, subject, standing, now) in steps {
            let received = sent(&rosters[from]);
            let roster = &mut rosters[usize::from(node)];
            roster.merge(&received);
            if let Ok(next) = roster.decide(&key(node), id(subject), [Administrator, Member, Removed][standing], now) {
                for other in (1..5).filter(|other| *other != subject && roster.standing(&id(*other)) == Some(Removed)) {
                    prop_assert!(matches!(next.standing(&id(other)), None | Some(Removed)));
                }
                *roster = next;
            }
        }
        for from in 0..6 {
            let received = sent(&rosters[from % 3]);
            rosters[(from + 1) % 3].merge(&received);
        }
        // They differ only in the removals of former administrators.
        for (roster, other) in rosters.iter().zip(rosters.iter().cycle().skip(1)) {
            for one in roster.statements().filter(|one| !other.contains(one)) {
                prop_assert!(one.standing == Removed && !roster.administers(&one.issuer));
            }
        }
    }
}
