//! An author with 27 variants, and a contributor with five names.

use super::*;
use crate::adversaries::sends_more::SendsMore;
use crate::draws::Draws;
use crate::scenario::Deed;

#[test]
fn every_leaderboard_counts_all_27_variants_of_an_author() {
    // A task has at most 16 releases, so the variants meet the rival in three challenges.
    let mut world = World::scripted(10);
    let rival = world.publish(RIVAL, "rival");
    let challenges = ["first", "second", "third"].map(|name| {
        let variants = (0..9).map(|number| world.publish(AUTHOR, &format!("{name}-variant-{number}")));
        let models: Vec<RecordId> = variants.chain([rival]).collect();
        let challenge = world.create(&world.spec(name, &models));
        world.contribute(&challenge);
        challenge
    });
    let is_counted = |store: &dyn Read, challenge| {
        let note = "entered 27 models or variants in these challenges, 9 of them here";
        mentions(&world.notes(store, challenge), note)
    };
    for challenge in &challenges {
        assert_eq!(
            world.board(world.host(READER).disk(), challenge).phase,
            "released"
        );
        assert!(is_counted(world.host(READER).disk(), challenge));

        // Guard off: the reader has only the challenge that the author points to.
        let alone = world.without(READER, |record| {
            is_kind(record, &[Kind::Challenge]) && record.id() != *challenge
        });
        assert!(!is_counted(&alone, challenge));
        assert!(mentions(
            &world.notes(&alone, challenge),
            "entered 9 models or variants."
        ));
    }
    world.finish();
}

/// The leaderboard after the last company sent a report under each of its five names.
fn with_five_names(change: fn(&mut ChallengeSpec)) -> Board {
    let mut world = World::scripted(2);
    let aliases = ALIASES.map(|at| world.host(at).participant.clone());
    let sybil = SendsMore::sybils(Draws::of(SEED, "names"), &aliases);
    world.host_mut(COMPANIES[2]).participant.deed = Some(Deed::Sybils);
    world.adversaries.insert(COMPANIES[2], Box::new(sybil));
    let mut spec = world.duel();
    change(&mut spec);
    let challenge = world.create(&spec);
    world.contribute(&challenge);
    assert_eq!(world.uploads.len(), 7);
    let board = world.board(world.host(READER).disk(), &challenge);
    assert_eq!(board.phase, "released");
    world.finish();
    board
}

#[test]
fn five_names_count_once_with_a_list_and_are_warned_of_without_one() {
    let is_marked = |board: &Board| mentions(&board.conclusion().listed_notes(), "Anyone may contribute");
    let listed = with_five_names(|_| ());
    assert_eq!((listed.contributors, is_marked(&listed)), (3, false));
    // The reader trusts the committee, but not the operator who made the list.
    assert!(mentions(
        &listed.conclusion().listed_notes(),
        "chose the companies"
    ));

    // Guard off: no eligibility list. All five names count, and only the warning is left.
    let open = with_five_names(|spec| spec.eligible = None);
    assert_eq!((open.contributors, is_marked(&open)), (7, true));

    // The one name that counts has a third of the records, which is enough to cause the lead.
    let admits_it = |board: &Board| {
        board
            .conclusion()
            .listed_notes()
            .concat()
            .contains("One company could have caused this lead")
    };
    assert!(admits_it(&listed));
    // Guard off: no bound on a contributor's influence.
    assert!(!admits_it(&Board {
        influence: None,
        ..listed
    }));
}
