//! Lines as they are written, as they arrive, and as nobody wrote them.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

/// The peer id of libp2p has this form.
const PEER: &str = "/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA";

#[test]
fn a_researcher_is_invited_as_a_vendor() {
    assert_eq!(InviteeRole::parse("researcher"), Some(InviteeRole::Vendor));
    assert_eq!(InviteeRole::parse("operator"), None);
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

fn named(seed: u8, name: &str) -> Named {
    Named {
        identity: key(seed).public(),
        name: name.to_owned(),
    }
}

fn to_a_network() -> Invite {
    Invite {
        network: "main".into(),
        inviter: named(1, "ada"),
        addresses: vec![
            format!("/ip4/203.0.113.5/udp/4600/quic-v1{PEER}"),
            format!("/ip4/203.0.113.5/tcp/4600{PEER}"),
        ],
        challenge: None,
        ticket: None,
        offer: None,
        defaults: None,
    }
}

fn to_a_challenge() -> Invite {
    Invite {
        challenge: Some(ChallengeInvite {
            id: RecordId::new([7; 32]),
            is_campaign: false,
            name: "digits-on-tills".into(),
            aggregators: vec![named(2, "field-lab"), named(3, "Nördlich & Söhne"), named(4, "")],
        }),
        ..to_a_network()
    }
}

#[test]
fn an_offer_is_read_back_on_both_kinds_of_network() {
    let terms = Terms {
        epsilon_micro: 2_000_000,
        per_person: true,
        ..Terms::default()
    };
    let offer = Offer {
        name: "acme".into(),
        role: 2,
        terms: Some(terms),
        ..Offer::default()
    };
    for network in [
        None,
        Some(PrivateNetwork {
            founder: key(1).public(),
            key: [4; 32],
        }),
    ] {
        let ticket = Some(Ticket {
            network,
            secret: [5; 32],
            node: key(6).public(),
            expires_at_ms: 9,
        });
        let mut invite = Invite {
            ticket,
            offer: Some(offer.clone()),
            ..to_a_challenge()
        };
        assert_eq!(Invite::read(&invite.line(&key(1)).unwrap()).unwrap(), invite);
        invite.offer.as_mut().unwrap().role = 3;
        assert_eq!(
            Invite::read(&signed(&invite.encode(), &key(1))),
            Err(InviteError::Field("role"))
        );
    }
}

/// Lines that were sent once are read by every later version.
#[test]
fn the_bytes_stay_as_they_are() {
    for (invite, line) in [
        (to_a_network(), include_str!("network.txt")),
        (to_a_challenge(), include_str!("challenge.txt")),
    ] {
        assert_eq!(invite.line(&key(1)).unwrap(), line.trim_end());
        assert_eq!(Invite::read(line).unwrap(), invite);
    }
}

#[test]
fn a_line_fits_into_a_chat_and_has_nothing_that_one_would_format() {
    let mut invite = to_a_challenge();
    let line = invite.line(&key(1)).unwrap();
    assert!(line.len() < 1_000, "{} characters", line.len());
    let spelled = line.strip_prefix(PREFIX).unwrap();
    assert!(
        spelled
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
    );
    // More addresses make no longer line.
    invite.addresses = (0..40)
        .map(|n| format!("/ip4/203.0.113.{n}/udp/1/quic-v1{PEER}"))
        .collect();
    let read = Invite::read(&invite.line(&key(1)).unwrap()).unwrap();
    assert_eq!(read.addresses, invite.addresses[..ADDRESSES_MAX]);
}

#[test]
fn what_chats_and_mails_put_in_is_forgiven() {
    let invite = to_a_challenge();
    let line = invite.line(&key(1)).unwrap();
    let (start, end) = line.split_at(90);
    let broken = line
        .as_bytes()
        .chunks(70)
        .map(|part| format!("> {}\r\n", String::from_utf8_lossy(part)))
        .collect::<String>();
    for arrived in [
        format!("<{line}>"),
        format!("\u{201c}{line}\u{201d}."),
        format!("'{start}\u{a0}{end}'\n"),
        format!("{start}\u{200b}{end}"),
        format!("Join us: {line}"),
        line.to_uppercase(),
        broken,
    ] {
        assert_eq!(Invite::read(&arrived).as_ref(), Ok(&invite), "{arrived}");
    }
}

#[test]
fn a_line_that_is_cut_changed_or_newer_says_so() {
    let line = to_a_network().line(&key(1)).unwrap();
    assert_eq!(Invite::read("see you there"), Err(InviteError::Missing));
    assert_eq!(Invite::read(PREFIX), Err(InviteError::Damaged));
    assert_eq!(Invite::read(&line[..line.len() - 9]), Err(InviteError::Damaged));
    let with_checksum = |mut bytes: Vec<u8>| {
        bytes.truncate(bytes.len() - CHECKSUM_BYTES);
        bytes.extend(checksum(&bytes));
        Invite::read(&format!("{PREFIX}{}", to_base32(&bytes)))
    };
    let bytes = from_base32(&line[PREFIX.len()..]).unwrap();
    let mut newer = bytes.clone();
    newer[0] = 3;
    assert_eq!(with_checksum(newer), Err(InviteError::Newer(3)));
    // Whoever changes it can make the checksum right, and not the signature.
    let mut forged = bytes;
    let address = forged
        .windows(11)
        .position(|part| part == b"203.0.113.5")
        .unwrap();
    forged[address] = b'1';
    assert!(matches!(with_checksum(forged), Err(InviteError::Signature(_))));
}

#[test]
fn only_the_inviter_signs_and_only_what_can_be_read() {
    let invite = to_a_network();
    assert!(matches!(invite.line(&key(2)), Err(InviteError::Signature(_))));
    let refused = |change: &dyn Fn(&mut Invite)| {
        let mut changed = to_a_challenge();
        change(&mut changed);
        changed.line(&key(1)).unwrap_err()
    };
    assert_eq!(
        refused(&|i| i.network = "Main".into()),
        InviteError::Field("network")
    );
    assert_eq!(
        refused(&|i| i.addresses.clear()),
        InviteError::Field("list of addresses")
    );
    assert!(matches!(
        refused(&|i| i.inviter.name = "\u{1b}[2J".into()),
        InviteError::Name(_)
    ));
}

/// Fields that later versions add are signed with the rest, and skipped.
#[test]
fn fields_of_later_versions_are_skipped() {
    let invite = to_a_network();
    let mut message = invite.encode();
    message.extend([0x7a, 3, b'n', b'e', b'w']); // field 15, three bytes
    assert_eq!(Invite::read(&signed(&message, &key(1))), Ok(invite));
}

fn address() -> impl Strategy<Value = String> {
    prop_oneof![
        "/ip4/[0-9.]{1,15}/udp/[0-9]{1,5}/quic-v1",
        "/dns4/[a-z.]{1,60}/tcp/[0-9]{1,5}/p2p/[A-Za-z0-9]{1,52}",
        Just(format!("/ip6/::1/tcp/1{PEER}")),
        Just("/p2p/x".to_owned()),
    ]
}

proptest! {
    #[test]
    fn whatever_is_signed_is_read(
        network in "[a-z0-9-]{1,32}",
        names in vec("[^\\p{C}]{0,20}", 1..6),
        addresses in vec(address(), 1..=ADDRESSES_MAX),
        id in proptest::option::of(any::<[u8; 32]>()),
    ) {
        let seats = names.iter().zip(2..).map(|(name, seed)| named(seed, name));
        let invite = Invite {
            ticket: None,
            offer: None,
            defaults: None,
            network,
            inviter: named(1, &names[0]),
            addresses,
            challenge: id.map(|id| ChallengeInvite {
                id: RecordId::new(id),
                is_campaign: false,
                name: names[0].clone(),
                aggregators: seats.collect(),
            }),
        };
        let line = invite.line(&key(1)).unwrap();
        prop_assert_eq!(Invite::read(&line), Ok(invite));
    }

    #[test]
    fn no_text_panics_and_no_other_letter_is_taken(text in "\\PC{0,200}", at in 0..400_usize, letter in "[a-z2-7]") {
        drop(Invite::read(&text));
        drop(Invite::read(&format!("{PREFIX}{text}")));
        let mut line = to_a_network().line(&key(1)).unwrap();
        let at = PREFIX.len() + at % (line.len() - PREFIX.len());
        if line[at..=at] != letter {
            line.replace_range(at..=at, &letter);
            prop_assert_eq!(Invite::read(&line), Err(InviteError::Damaged));
        }
    }

    #[test]
    fn base32_gives_back_what_it_was_given(bytes in vec(any::<u8>(), 0..300)) {
        prop_assert_eq!(from_base32(&to_base32(&bytes)), Some(bytes));
    }
}
