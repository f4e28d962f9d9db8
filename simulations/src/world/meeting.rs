//! Networks that know one node at first, and nodes that nobody can dial: everyone finds everyone, and goes on alone.

use std::path::Path;

use fieldmark_ledger::addresses;

use super::World;
use crate::checkers;
use crate::journal::Journal;
use crate::participant::Role;
use crate::scenario::Scenario;
use crate::world::Ended;

fn run(text: &str, seed: u64) -> Ended {
    let scenario = Scenario::parse(text, Path::new("meeting.toml")).unwrap();
    let ended = World::new(&scenario, seed, Journal::new(None).unwrap()).run();
    let wrong = [ended.violations.clone(), checkers::check(&ended.evidence)].concat();
    assert_eq!(wrong, Vec::<String>::new(), "seed {seed}");
    ended
}

/// Everyone meets through one node, which stops before the challenge ends.
const MEETING: &str = "name = \"meeting\"\nbootstrap = { stops_ms = [6000, 9000] }\n\
                       [challenge]\nslices = 2\nrecords = 12\ncalibration = false\nmin_batch = 3\n\
                       window_ms = 40000\n";

#[test]
#[ignore = "slow: many runs or records"]
fn a_network_goes_on_without_the_node_through_which_it_met() {
    for seed in 1..=4 {
        let ended = run(
            &format!("nodes = 30\ncompanies = 5\n{MEETING}[network]\ndegree = 6\n"),
            seed,
        );
        assert_eq!(checkers::outcome_name(&ended.evidence), "released");
        // The one that left is no witness.
        assert_eq!(ended.evidence.witnesses.len(), 29);
        for witness in &ended.evidence.witnesses {
            let known = addresses::issued(&witness.store).unwrap();
            let others = ended
                .evidence
                .witnesses
                .iter()
                .map(|one| one.participant.node_key());
            let missing = others.filter(|node| !known.iter().any(|(key, _)| key == node));
            assert_eq!(
                missing.count(),
                0,
                "addresses that {} lacks",
                witness.participant.name
            );
        }
    }
}

#[test]
#[ignore = "slow: many runs or records"]
fn models_of_nodes_that_nobody_can_dial_are_fetched() {
    let hidden = "nodes = 24\ncompanies = 5\nhidden = [\"researcher\"]\n";
    for seed in 1..=3 {
        let ended = run(&format!("{hidden}{MEETING}[network]\ndegree = 24\n"), seed);
        assert_eq!(checkers::outcome_name(&ended.evidence), "released");
        let researchers = ended.evidence.witnesses.iter();
        let researchers = researchers.filter(|one| matches!(one.participant.role, Role::Researcher(_)));
        assert!(researchers.count() == 3 && ended.evidence.receipts.len() >= 3);
    }
}
