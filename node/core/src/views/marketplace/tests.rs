//! Tests of field evidence and publishers.

use fieldmark_api::boards::Direction;
use fieldmark_api::marketplace::Publisher;
use fieldmark_ledger::payload::Profile;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::{Kind, RecordId};

use super::*;
use crate::testing::{Field, Signer, release};
use crate::views::board::{self, TrendCache};

const SLICES: [&str; 2] = ["clean", "blur"];

fn reader(trust: TrustPolicy) -> Reader {
    Reader {
        identity: Signer::identity(99).author,
        trust,
        now_ms: 1_000,
    }
}

fn releases<const N: usize>(field: &mut Field) -> [RecordId; N] {
    std::array::from_fn(|at| field.ada.release(&mut field.store, &format!("{at}.0.0")))
}

#[test]
fn evidence_is_the_leaderboards_row_and_leaderboards_stay_separate() {
    let mut field = Field::new();
    let [a, b, unentered] = releases(&mut field);
    let small = field.challenge("small", &[a, b], &SLICES, &[&[99, 97], &[60, 50]]);
    field.contributors = (9, 2_000);
    let large = field.challenge("large", &[a, b], &SLICES, &[&[70, 50], &[90, 80]]);
    let reader = reader(field.policy());
    let evidence = Evidence::new(&field.store, &reader, None).unwrap();
    let rankings: Vec<_> = evidence.rankings(false).collect();
    assert_eq!(
        rankings,
        [(large, vec![(1, b), (2, a)]), (small, vec![(1, a), (2, b)])]
    );

    let mut directory = Directory::new(&field.store, &reader);
    let [first, second] = &evidence.of(&mut directory, &a).unwrap()[..] else {
        panic!("two results")
    };
    let row = board::board(&field.store, &large, &reader.trust)
        .unwrap()
        .models
        .remove(1);
    let score = [first.score.value, first.score.lo, first.score.hi].map(Some);
    assert_eq!(score, [row.field.score, row.field.lo, row.field.hi]);
    assert!(first.score.to_string().starts_with("0.600 ["));
    assert!(second.score.to_string().starts_with("0.980 ["));
    assert_eq!(
        (first.rank_text().as_str(), first.leaderboard.contributors),
        ("2 of 2", 9)
    );
    let worst = first.worst_slice.as_ref().unwrap();
    assert_eq!(
        (worst.name.as_str(), Some(worst.score)),
        ("blur", row.worst_score)
    );
    assert!(evidence.of(&mut directory, &unentered).unwrap().is_empty());
    assert_eq!(evidence.untrusted(&mut directory, &[a]).unwrap().note(), None);
}

#[test]
fn a_committee_counts_only_if_every_aggregator_is_trusted() {
    let mut field = Field::new();
    let [a, other] = releases(&mut field);
    let first = field.challenge("w0", &[a], &SLICES, &[&[90, 80]]);
    field.next("w1", first, &[a], &SLICES, &[&[90, 80]]);
    let trusting = Evidence::new(&field.store, &reader(field.policy()), None).unwrap();
    let mut reader = reader(field.policy());
    let stranger = reader.trust.aggregators.pop_first().unwrap();
    let evidence = Evidence::new(&field.store, &reader, Some(&trusting)).unwrap();
    let mut directory = Directory::new(&field.store, &reader);
    assert_eq!(evidence.rankings(false).count(), 0);
    assert!(evidence.of(&mut directory, &a).unwrap().is_empty());
    let left_out = evidence.untrusted(&mut directory, &[other, a]).unwrap();
    assert_eq!((left_out.count, left_out.aggregators[0].identity), (1, stranger));
    let note = left_out.note().unwrap();
    let command = note.split_once("`fieldmark trust add ").unwrap().1;
    assert!(
        field
            .policy()
            .aggregators
            .iter()
            .all(|key| command.contains(&key.to_string()))
    );
    assert_eq!(evidence.untrusted(&mut directory, &[other]).unwrap().count, 0);
}

#[test]
fn a_series_gives_each_release_its_latest_window_and_a_history() {
    let mut field = Field::new();
    let [a, b, c] = releases(&mut field);
    let first = field.challenge("w0", &[a, b], &SLICES, &[&[90, 80], &[80, 70]]);
    let second = field.next("w1", first, &[a, b], &SLICES, &[&[90, 80], &[60, 50]]);
    let third = field.next("w2", second, &[b, c], &SLICES, &[&[61, 50], &[95, 90]]);
    let open = field.open("w3", Some(third), &[c]);
    let reader = reader(field.policy());
    let evidence = Evidence::new(&field.store, &reader, None).unwrap();
    let rankings: Vec<_> = evidence.rankings(false).collect();
    assert_eq!(rankings, [(third, vec![(1, c), (2, b)]), (second, vec![(1, a)])]);

    let mut directory = Directory::new(&field.store, &reader);
    let results = evidence
        .results(&mut directory, &b, &mut TrendCache::default())
        .unwrap();
    let [result] = &results[..] else {
        panic!("{results:?}")
    };
    let conditions = result.conditions.iter().map(|one| {
        let percent = (one.score.score.unwrap().to_f64() * 100.0).round();
        (one.slice.as_str(), one.is_clean, percent)
    });
    assert_eq!(
        Vec::from_iter(conditions),
        [("clean", true, 61.0), ("blur", false, 50.0)]
    );
    let history: Vec<_> = result
        .history
        .iter()
        .map(|point| (point.challenge, point.change))
        .collect();
    let (fell, unclear) = (Some(Direction::Fell), Some(Direction::Unclear));
    assert_eq!(history, [(first, None), (second, fell), (third, unclear)]);

    let tasks = evidence.by_task(&field.store, 0, str::to_lowercase).unwrap();
    let task = &tasks[&release("1").task];
    assert_eq!(
        (&task.leaderboards[..], &task.open_challenges[..]),
        (&[third][..], &[open][..])
    );
    let entries = evidence
        .leaderboard(&mut directory, &third)
        .unwrap()
        .unwrap()
        .entries;
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| &entry.name)),
        ["digits@2.0.0", "digits@1.0.0"]
    );
    assert_eq!(evidence.open_challenges(&c, 0), [open]);
    assert!(evidence.open_challenges(&c, u64::MAX).is_empty() && evidence.open_challenges(&a, 0).is_empty());
}

#[test]
fn a_window_with_a_wrong_aggregate_is_kept_with_or_without_cached_scores() {
    let mut field = Field::new();
    let [a] = releases(&mut field);
    let first = field.challenge("w0", &[a], &SLICES, &[&[90, 80]]);
    let second = field.next("w1", first, &[a], &SLICES, &[&[50, 40]]);
    let reader = reader(field.policy());
    let before = Evidence::new(&field.store, &reader, None).unwrap();
    field.contradict(second);
    let after = Evidence::new(&field.store, &reader, Some(&before)).unwrap();
    assert_eq!(Vec::from_iter(after.rankings(false)), [(second, vec![(1, a)])]);
    let anew = Evidence::new(&field.store, &reader, None).unwrap();
    assert!(after.rankings(false).eq(anew.rankings(false)));
}

/// An identity whose profile arrives at this time.
fn arrive(store: &mut MemoryStore, seed: u8, name: &str, now_ms: u64) -> Signer {
    let (mut signer, name, about) = (Signer::identity(seed), name.to_owned(), String::new());
    signer.say(store, Kind::Profile, Profile { name, about }.encode());
    store
        .commit(&first_seen::arrival(store, &signer.author, now_ms).unwrap())
        .unwrap();
    signer
}

fn endorse(store: &mut MemoryStore, by: &mut Signer, subject: &Signer, role: &str, expires_at_ms: u64) {
    let endorsement = Endorsement {
        subject: subject.author,
        role: role.to_owned(),
        expires_at_ms,
        revoked: false,
    };
    by.say(store, Kind::Endorsement, endorsement.encode());
}

fn publisher(store: &MemoryStore, reader: &Reader, signer: &Signer) -> Publisher {
    Directory::new(store, reader).publisher(&signer.author).unwrap()
}

#[test]
fn a_namesake_is_labelled_and_cannot_overtake_by_its_own_signatures() {
    let (mut store, reader) = (MemoryStore::new(), reader(TrustPolicy::default()));
    let ada = arrive(&mut store, 1, "ada", 500);
    assert_eq!(publisher(&store, &reader, &ada).label(), "ada");
    // The clock has jumped back, and the first letter is Cyrillic.
    let mut impostor = arrive(&mut store, 2, "аda", 100);
    let (mut friend, itself) = (arrive(&mut store, 3, "friend", 600), Signer::identity(2));
    endorse(&mut store, &mut friend, &itself, "publisher", 0);
    endorse(&mut store, &mut impostor, &itself, "publisher", 0);
    assert!(first_seen::arrival(&store, &ada.author, 900).unwrap().is_empty());
    let [first, second] = [&ada, &impostor].map(|one| publisher(&store, &reader, one));
    assert_eq!(first.label(), format!("ada ({})", ada.author.fingerprint()));
    assert!(first.standing() < second.standing());
    let endorsed = format!(
        "endorsed by friend ({}) as publisher, whom you do not trust",
        friend.author.fingerprint()
    );
    let shared = "another identity has the same or a similar name";
    assert_eq!(
        second.notes(|at| at.to_string()),
        [&endorsed, "first seen 100", shared]
    );
    assert_eq!(
        Directory::new(&store, &reader).namesakes(&first).unwrap(),
        [second]
    );
}

#[test]
fn a_name_cannot_pass_for_a_label() {
    let (mut store, reader) = (MemoryStore::new(), reader(TrustPolicy::default()));
    let forger = arrive(&mut store, 1, "ada (trusted by you)", 1);
    let label = publisher(&store, &reader, &forger).label();
    assert_eq!(
        label,
        format!("\"ada (trusted by you)\" ({})", forger.author.fingerprint())
    );
}

#[test]
fn only_current_endorsements_count_and_strangers_do_not_hide_a_trusted_one() {
    let mut store = MemoryStore::new();
    let (ada, mut lab) = (arrive(&mut store, 1, "ada", 1), arrive(&mut store, 2, "lab", 2));
    let mut reader = reader(TrustPolicy::default());
    reader.trust.aggregators.insert(lab.author);
    assert_eq!(
        publisher(&store, &reader, &lab).trust().unwrap(),
        "trusted by you"
    );
    for seed in 10..60 {
        endorse(&mut store, &mut Signer::identity(seed), &ada, "publisher", 0);
    }
    endorse(&mut store, &mut lab, &ada, "operator.digits", 0);
    assert_eq!(publisher(&store, &reader, &ada).trust(), None);
    endorse(&mut store, &mut lab, &ada, "publisher", 2_000);
    let endorsed = format!("endorsed by lab ({})", lab.author.fingerprint());
    assert_eq!(publisher(&store, &reader, &ada).trust(), Some(endorsed));
    reader.now_ms = 2_001;
    assert!(!publisher(&store, &reader, &ada).standing().is_vouched_for());
}

#[test]
fn identities_of_an_older_data_directory_precede_all_newcomers() {
    let (mut store, reader) = (MemoryStore::new(), reader(TrustPolicy::default()));
    let mut old = Signer::identity(1);
    old.release(&mut store, "1.0.0");
    store
        .commit(&first_seen::migration(&store, 700).unwrap())
        .unwrap();
    let new = arrive(&mut store, 2, "new", 700);
    assert!(first_seen::migration(&store, 800).unwrap().is_empty());
    let [old, new] = [&old, &new].map(|one| publisher(&store, &reader, one));
    assert!(old.standing() < new.standing());
    assert_eq!(old.notes(|at| at.to_string()), ["first seen 700, or earlier"]);
}

#[test]
fn a_refused_result_ranks_nothing_and_is_named_on_the_model() {
    let mut field = Field::new();
    let [a] = releases(&mut field);
    field.inflation = 500;
    let id = field.challenge("inflated", &[a], &SLICES, &[&[99, 97]]);
    let reader = reader(field.policy());
    let evidence = Evidence::new(&field.store, &reader, None).unwrap();
    assert_eq!(evidence.rankings(true).count(), 0);
    let mut directory = Directory::new(&field.store, &reader);
    let unscored = evidence.unscored(&mut directory, &a).unwrap().unwrap();
    assert_eq!(unscored.id, id);
    assert!(unscored.refusal.unwrap().contains("about 1000000 records"));
}
