use fieldmark_protocol::invite::Named;

use super::*;
use crate::testing::Field;

fn network(committee: &[PublicKey], endorsers: &[PublicKey]) -> Network {
    let named = |identity: &PublicKey| Named {
        identity: *identity,
        name: String::new(),
    };
    Network {
        name: "open".to_owned(),
        entry: Entry::Url("https://example.org".to_owned()),
        defaults: Some(NetworkDefaults {
            network: "open".to_owned(),
            founder: named(&committee[0]),
            sequence: 1,
            addresses: Vec::new(),
            committee: committee.iter().map(named).collect(),
            endorsers: endorsers.iter().map(named).collect(),
            domains: Default::default(),
        }),
    }
}

/// The commands for an open challenge, which `change` adapts, given its committee and a stranger.
fn commands(change: fn(&mut Task, [PublicKey; 3]) -> Network) -> Vec<String> {
    let mut field = Field::new();
    let release = field.ada.release(&mut field.store, "1.0.0");
    let mut task = field.task(&[release], &["clean"]);
    let keys = [
        task.committee[0].identity,
        task.committee[1].identity,
        field.ada.author,
    ];
    let network = change(&mut task, keys);
    let (challenge, _) = field.sign_challenge("race", &task);
    let directions = Directions::of(&field.store, &challenge, &network, task.opens_at_ms, |_| {
        Vec::new()
    })
    .unwrap();
    let lines = directions.steps.into_iter().flat_map(|step| step.lines);
    let short = |line: String| {
        let line = line.replace(&format!("{}/", field.operator.author.fingerprint()), "");
        let named = keys.iter().zip(["A", "B", "C"]);
        named.fold(line, |line, (key, name)| {
            line.replace(&key.to_string(), name)
                .replace(&key.fingerprint(), name)
        })
    };
    lines.map(short).collect()
}

#[test]
fn the_steps_follow_from_the_network_and_from_who_may_report() {
    let join = "fieldmark join https://example.org --name NAME --start";
    let endorsed = commands(|task, [a, b, c]| {
        task.eligibility = Eligibility::EndorsedBy([c].into());
        network(&[a, b], &[a, c])
    });
    assert_eq!(
        endorsed[..2],
        [join, "fieldmark admission request DOMAIN --endorser C"]
    );
    assert!(
        endorsed[2].starts_with("fieldmark challenge join race --dataset FILE"),
        "{endorsed:?}"
    );

    let foreign = commands(|task, [a, _, c]| {
        task.eligibility = Eligibility::EndorsedBy([c].into());
        network(&[a, c], &[a])
    });
    assert_eq!(foreign[..2], [join, "fieldmark trust add A B"]);
}

#[test]
fn a_cost_above_the_defaults_is_in_the_command() {
    let costly = commands(|task, [a, b, _]| {
        (task.privacy.epsilon_micro, task.privacy.delta_pico) = (5_000_000, 10_000_000);
        network(&[a, b], &[a])
    });
    assert_eq!(
        costly.last().unwrap(),
        "fieldmark challenge join race --dataset FILE --budget 5 --delta 1e-5"
    );
    assert_eq!(
        dataset_command("s", 2.0, 1e-6, false),
        "fieldmark feedback join s --dataset FILE"
    );
    assert_eq!(
        campaign_command("c", "FILE", 4.0, true),
        "fieldmark campaign join c --dataset FILE --budget 4.5"
    );
}

#[test]
fn a_finished_challenge_takes_models_for_its_next_window_and_no_reports() {
    let mut field = Field::new();
    let release = field.ada.release(&mut field.store, "1.0.0");
    let first = field.challenge("race", &[release], &["clean"], &[&[80]]);
    let second = field.next("race-w1", first, &[release], &["clean"], &[&[80]]);
    let directions = Directions::of(&field.store, &second, &Network::default(), u64::MAX, |_| {
        Vec::new()
    })
    .unwrap();
    assert_eq!(directions.steps, []);
    assert!(directions.submit.unwrap().ends_with("/race MODEL"));
}
