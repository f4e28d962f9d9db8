//! Downloads from several providers, on virtual links. The checkers watch every decision, and each test bounds the outcome.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that cannot go on fails"
)]

mod checkers;
mod world;

use world::{Behaviour, World};

/// 64 MiB.
const GROUPS: u32 = 1024;
/// Groups per second: 33 Mbit/s, at which one provider needs 16 s.
const RATE: u64 = 64;
const ALONE_MS: u64 = 16_000;

/// Runs a world to its end without a violation, and returns the time that it took.
fn finish(world: &mut World) -> u64 {
    let finished = world.run(600_000);
    assert_eq!(world.violations, [""; 0]);
    finished.unwrap_or_else(|| panic!("a download never ends: {:#?}", world.nodes))
}

/// One download from these providers.
fn download(providers: &[(u64, Behaviour)]) -> (u64, World) {
    let mut world = World::new(GROUPS, 1);
    for (rate, behaviour) in providers {
        world.provider(*rate, *behaviour);
    }
    world.downloader(RATE, 0);
    (finish(&mut world), world)
}

#[test]
fn speeds_of_providers_add_up_and_the_fastest_sends_most() {
    let (one, _) = download(&[(RATE, Behaviour::Honest)]);
    let (three, world) = download(&[(RATE, Behaviour::Honest); 3]);
    assert!(
        one < ALONE_MS + 500 && three * 27 < one * 10,
        "{one} ms, {three} ms"
    );
    assert!(world.nodes[3].duplicates < 20, "{:?}", world.nodes[3]);

    let rates = [1, 8, 247].map(|rate| (rate, Behaviour::Honest));
    let (took, world) = download(&rates);
    assert!(
        took < 4_700 && world.nodes[2].sent > 970,
        "{took} ms: {:?}",
        world.nodes
    );
}

#[test]
fn a_long_fast_link_is_filled() {
    let mut world = World::new(16 * GROUPS, 1);
    world.provider(16 * RATE, Behaviour::Honest).round_trip_ms = 200;
    world.downloader(RATE, 0);
    let took = finish(&mut world);
    assert!(took < ALONE_MS * 3 / 2, "{took} ms");
}

#[test]
fn a_stalling_or_lying_provider_costs_no_time() {
    let (alone, _) = download(&[(RATE, Behaviour::Honest)]);
    let stalls = [0, 1, 300, 500].map(Behaviour::Stalls);
    let corrupts = [0, 1, 300].map(Behaviour::Corrupts);
    let others = [
        Behaviour::Boasts,
        Behaviour::Offline(0, u64::MAX),
        Behaviour::Offline(3_000, u64::MAX),
    ];
    for behaviour in stalls.into_iter().chain(corrupts).chain(others) {
        let (took, world) = download(&[(4 * RATE, behaviour), (RATE, Behaviour::Honest)]);
        assert!(took <= alone + 500, "{behaviour:?}: {took} ms");
        // What it delivered before is kept, and only the corrupt group is sent again.
        assert!(
            world.nodes[0].sent + world.nodes[1].sent <= u64::from(GROUPS) + 1,
            "{behaviour:?}"
        );
    }
}

#[test]
fn a_provider_that_comes_back_is_used_again() {
    let (took, _) = download(&[(RATE, Behaviour::Offline(1_000, 4_000)), (1, Behaviour::Honest)]);
    assert!(took < ALONE_MS + 6_000, "{took} ms");
}

#[test]
fn providers_that_stall_in_turns_do_not_keep_a_download_from_giving_up() {
    let mut world = World::new(GROUPS, 1);
    for _ in 0..20 {
        world.provider(RATE, Behaviour::Stalls(0));
    }
    world.downloader(RATE, 0);
    assert_eq!(world.run(50_000), None);
    assert_eq!((world.nodes[20].gave_up, world.violations), (1, Vec::new()));
}

/// An author and ten downloaders with equal links.
fn crowd(seed: u64, groups: u32, apart_ms: u64, readers: &[u32]) -> World {
    let mut world = World::new(groups, seed);
    world.provider(RATE, Behaviour::Honest);
    for number in 0..10 {
        world.downloader(RATE, number * apart_ms).readers = readers.to_vec();
    }
    finish(&mut world);
    world
}

#[test]
fn ten_downloaders_take_little_more_than_one_copy_from_the_author() {
    for (seed, apart_ms) in [(1, 0), (2, 0), (3, 100), (4, 1_000)] {
        let sent = crowd(seed, GROUPS, apart_ms, &[]).nodes[0].sent;
        assert!(sent < u64::from(GROUPS) * 16 / 10, "seed {seed}: {sent} groups");
    }
}

#[test]
fn ten_streaming_downloaders_spare_the_author_and_keep_their_readers_going() {
    let world = crowd(1, GROUPS, 0, &[0]);
    assert!(
        world.nodes[0].sent < u64::from(GROUPS) * 2,
        "{}",
        world.nodes[0].sent
    );
    assert!(
        world.nodes.iter().all(|node| node.longest_wait_ms < 3_000),
        "{:?}",
        world.nodes
    );
}

#[test]
fn sixteen_readers_take_turns_beside_a_stalling_provider() {
    let mut world = World::new(4 * GROUPS, 1);
    world.provider(RATE, Behaviour::Stalls(0));
    world.provider(RATE, Behaviour::Honest);
    world.downloader(RATE, 0).readers = (0..16).map(|reader| reader * 256).collect();
    finish(&mut world);
    assert!(world.nodes[2].longest_wait_ms < 10_000, "{:?}", world.nodes[2]);
}

#[test]
fn downloaders_without_the_author_share_what_they_have_and_then_give_up() {
    let mut world = World::new(GROUPS, 1);
    world.provider(RATE, Behaviour::Offline(4_000, u64::MAX));
    for _ in 0..3 {
        world.downloader(RATE, 0);
    }
    assert_eq!(world.run(30_000), None);
    let (first, violations) = (&world.nodes[1].held, &world.violations);
    assert!(
        first.len() > 200 && violations.is_empty(),
        "{first:?} {violations:?}"
    );
    assert!(
        world.nodes[1..]
            .iter()
            .all(|node| node.held == *first && node.gave_up > 0)
    );
}

#[test]
fn every_download_ends_in_any_mix_with_one_honest_provider() {
    for seed in 0..100_u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % bound
        };
        let groups = [1, 4, 5, 33, 200][usize::try_from(below(5)).unwrap()];
        let mut world = World::new(groups, seed);
        for _ in 0..below(14) {
            let behaviour = match below(5) {
                0 => Behaviour::Corrupts(below(40)),
                1 => Behaviour::Stalls(below(40)),
                2 => Behaviour::Boasts,
                3 => Behaviour::Offline(below(2_000), below(9_000)),
                _ => Behaviour::Honest,
            };
            world.provider(1 + below(200), behaviour).round_trip_ms = 10 + below(300);
        }
        world.provider(20 + below(200), Behaviour::Honest);
        for _ in 0..=below(5) {
            world.downloader(1 + below(200), below(3_000)).round_trip_ms = 10 + below(300);
        }
        let took = finish(&mut world);
        assert!(took < 60_000, "seed {seed}: {took} ms");
    }
}
