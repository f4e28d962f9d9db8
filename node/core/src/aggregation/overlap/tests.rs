//! Which reports are released after which results, and which results an aggregator must know of.
//!
//! A window is written as letters: `A` is a dataset, `A'` its next export, and `a` the same company's traffic.

use fieldmark_ledger::series::WINDOWS_READ_MAX;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_protocol::aggregation::{Abort, AbortReason};
use fieldmark_protocol::challenge::Challenge;
use fieldmark_protocol::machine::{Batch, Store as _};
use fieldmark_protocol::report::Metadata;
use fieldmark_protocol::task::{Recurrence, SuppliedScore};
use fieldmark_protocol::{Kind, RecordId, ReportId};
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::testing::Signer;
use crate::views::simulated::publish;

/// Later than every window of these tests.
const RENEWED: Edition = Edition(1 << 50);

fn reporters(text: &str) -> Reporters {
    let mut found = Vec::new();
    for letter in text.bytes() {
        let company = PublicKey::new([letter.to_ascii_uppercase(); 32]);
        match letter {
            b'A'..=b'Z' => found.push((company, Edition::FIRST)),
            b'a'..=b'z' => found.push((company, Edition::TRAFFIC)),
            _ => found.last_mut().unwrap().1 = RENEWED,
        }
    }
    found.into_iter().collect()
}

/// The reports that a leader keeps at a minimum batch of three.
fn kept(results: &[Reporters], mut own: Reporters) -> Option<Reporters> {
    let earlier = |reporters: &Reporters| Earlier {
        name: String::new(),
        reporters: reporters.clone(),
        least: 3,
    };
    let omitted = selection::fewest_omitted(&own, &Vec::from_iter(results.iter().map(earlier)), 3)?;
    own.retain(|company, _| !omitted.contains(company));
    Some(own)
}

#[test]
fn the_leader_keeps_the_largest_safe_set_and_prefers_to_omit_a_newcomer() {
    for (earlier, reports, expected) in [
        ("ABC", "ABC", Some("ABC")),
        ("ABC", "ABCD", Some("ABC")),
        ("ABC", "ABCDE", Some("BCDE")),
        ("ABC", "A'B'D", Some("A'B'D")),
        ("ABCDEF", "ABCDE", Some("CDE")),
        ("ABCD", "ABCE", Some("BCE")),
        ("ABCD", "ABCDE", Some("ABCD")),
        ("abcd", "abc", Some("abc")),
        ("ABCd", "ABCd", None),
        ("ABCD", "ABC", None),
        ("ABC", "A'BC", None),
        ("ABCDE", "ABCD", None),
        ("ABCD", "A'BCD", None),
        ("ABCDEFGHIJKLMNOP", "ABCDEFGHIJKLMNOPQ", Some("ABCDEFGHIJKLMNOP")),
    ] {
        let found = kept(&[reporters(earlier)], reporters(reports));
        assert_eq!(found, expected.map(reporters), "{earlier}, then {reports}");
    }
}

/// Any reports of seven companies.
fn any_window() -> impl Strategy<Value = Reporters> {
    let report = prop::sample::select(vec![
        None,
        Some(Edition::FIRST),
        Some(Edition::FIRST),
        Some(RENEWED),
        Some(Edition::TRAFFIC),
    ]);
    prop::collection::vec(report, 7).prop_map(|reports| {
        let numbered = (0_u8..).zip(reports);
        numbered
            .filter_map(|(company, edition)| Some((PublicKey::new([company; 32]), edition?)))
            .collect::<Reporters>()
    })
}

proptest! {
    #[test]
    fn no_larger_set_is_safe(results in prop::collection::vec(any_window(), 0..4), own in any_window()) {
        let is_safe = |set: &Reporters| {
            set.len() >= 3 && results.iter().all(|result| !(1..3).contains(&differing(set, result)))
        };
        let subset = |mask: u32| -> Reporters {
            let chosen = own.iter().enumerate().filter(|(bit, _)| (mask >> *bit) & 1 == 1);
            chosen.map(|(_, (company, edition))| (*company, *edition)).collect()
        };
        let largest = (0..128).map(subset).filter(is_safe).map(|set| set.len()).max();
        let found = kept(&results, own.clone());
        prop_assert!(found.as_ref().is_none_or(is_safe));
        prop_assert_eq!(found.map(|set| set.len()), largest);
    }
}

/// A challenge as an aggregator has stored it.
struct Windows {
    store: MemoryStore,
    operator: Signer,
    committee: Vec<Signer>,
    previous: Option<RecordId>,
    /// The task of the latest window.
    task: Task,
    batch: BatchId,
}

impl Windows {
    fn new() -> Self {
        let mut store = MemoryStore::new();
        Self {
            committee: [3, 4].map(|seed| Signer::aggregator(seed, &mut store)).into(),
            store,
            operator: Signer::identity(2),
            previous: None,
            task: Task::example(),
            batch: BatchId {
                task: RecordId::new([0; 32]),
                window: 0,
            },
        }
    }

    /// Signs the task of the next window. An operator chooses the numbers, so all are 0.
    fn sign_task(&mut self) {
        let opens_at_ms = self.task.closes_at_ms;
        self.task = Task::example()
            .with_committee(self.committee.iter().map(Signer::seat))
            .with_window(opens_at_ms, opens_at_ms + 60_000);
        self.task.min_batch = 3;
        self.batch.task = self.operator.say(&mut self.store, Kind::Task, self.task.encode());
    }

    fn sign_challenge(&mut self) {
        let challenge = Challenge {
            previous: self.previous,
            ..Challenge::example(self.batch.task)
        };
        self.previous = Some(
            self.operator
                .say(&mut self.store, Kind::Challenge, challenge.encode()),
        );
    }

    fn open(&mut self) {
        self.sign_task();
        self.sign_challenge();
    }

    /// Stores these reports as the conclusion of the latest window.
    fn conclude(&mut self, reports: &str) -> Concluded {
        let mut concluded = Concluded::default();
        let mut writes = Batch::new();
        for (contributor, edition) in reporters(reports) {
            let id = [&contributor.as_bytes()[..1], &self.batch.task.as_bytes()[..15]].concat();
            let metadata = Metadata {
                batch: self.batch,
                report_id: ReportId::from_slice(&id).unwrap(),
                contributor,
                node_key: contributor,
                edition,
            };
            member::note_id(&mut writes, &metadata);
            concluded.accepted.push(metadata.report_id);
        }
        let value = concluded.to_wire(self.batch).encode_to_vec();
        member::put(&mut writes, self.batch, member::CONCLUDED, &[], value);
        self.store.commit(&writes).unwrap();
        concluded
    }

    /// The verdict of the first seat on these reports to the latest window.
    fn verdict(&mut self, reports: &str) -> Overlap {
        let concluded = self.conclude(reports);
        let node = self.committee[0].seat().node_key;
        check(&self.store, &node, self.batch, &self.task, &concluded).unwrap()
    }

    fn is_withheld(&mut self, reports: &str) -> bool {
        matches!(self.verdict(reports), Overlap::Revealing(_))
    }

    /// Opens a window and publishes a result of four reports, without a conclusion in this store.
    fn release_elsewhere(&mut self) {
        self.open();
        publish(
            &mut self.store,
            &mut self.committee,
            (self.batch.task, &self.task),
            4,
            &[0; 3],
        );
    }
}

#[test]
fn a_window_waits_for_its_challenge_and_for_the_start_of_its_series() {
    let mut windows = Windows::new();
    windows.open();
    assert_eq!(windows.verdict("ABCD"), Overlap::Safe);
    windows.sign_task();
    assert_eq!(windows.verdict("ABC"), Overlap::Undecided);
    windows.sign_challenge();
    assert!(windows.is_withheld("ABC"));
    windows.previous = Some(RecordId::new([9; 32]));
    windows.open();
    assert_eq!(windows.verdict("ABC"), Overlap::Undecided);
}

#[test]
fn empty_windows_push_no_result_out_of_the_comparison() {
    let mut windows = Windows::new();
    windows.open();
    windows.conclude("ABCD");
    (0..=WINDOWS_READ_MAX).for_each(|_| windows.open());
    assert!(windows.is_withheld("ABC"));
}

#[test]
fn a_concluded_window_counts_until_this_node_has_aborted_it() {
    let mut windows = Windows::new();
    windows.open();
    windows.conclude("ABCD");
    let abort = Abort {
        batch: windows.batch,
        reason: AbortReason::ByHand,
        detail: String::new(),
    };
    windows.open();
    for (seat, is_withheld) in [(1, true), (0, false)] {
        windows.committee[seat].say(&mut windows.store, Kind::Abort, abort.encode());
        assert_eq!(windows.is_withheld("ABC"), is_withheld);
    }
}

/// Version 0.6.0 sends traffic with the first edition.
#[test]
fn unmarked_traffic_is_withheld_only_in_a_series_that_takes_datasets() {
    let mut windows = Windows::new();
    windows.open();
    windows.conclude("ABCD");
    windows.open();
    assert!(windows.is_withheld("ABC") && !windows.is_withheld("abc"));
    windows.task.recurrence = Some(Recurrence {
        period_ms: 60_000,
        windows: 2,
        rate_ppm: 1_000_000,
        label_delay_ms: 0,
        follows_releases: false,
        early_window: 0,
    });
    windows.task.statistics.extra.supplied = Some(SuppliedScore {
        worst_micro: 0,
        best_micro: 1,
        description: "ratings".into(),
    });
    assert_eq!(windows.verdict("ABC"), Overlap::Safe);
}

#[test]
fn a_new_committee_counts_only_the_companies_that_certainly_differ() {
    for (reports, is_withheld) in [
        ("ABCD", true),
        ("A'B'CD", true),
        ("A'B'c", false),
        ("ABCDEFG", false),
    ] {
        let mut windows = Windows::new();
        windows.release_elsewhere();
        windows.committee = [5, 6]
            .map(|seed| Signer::aggregator(seed, &mut windows.store))
            .into();
        windows.open();
        assert_eq!(windows.is_withheld(reports), is_withheld, "{reports}");
    }
}

#[test]
fn a_new_leader_omits_nothing_and_the_old_helper_withholds_the_window() {
    for knows_first in [false, true] {
        let mut windows = Windows::new();
        windows.release_elsewhere();
        if knows_first {
            windows.conclude("ABCD");
        }
        windows.committee[0] = Signer::aggregator(5, &mut windows.store);
        windows.open();
        let mut concluded = windows.conclude("ABCDE");
        let Windows {
            store,
            task,
            batch,
            committee,
            ..
        } = &windows;
        let node = committee[usize::from(knows_first)].seat().node_key;
        let verdict = check(store, &node, *batch, task, &concluded).unwrap();
        assert_eq!(matches!(verdict, Overlap::Revealing(_)), knows_first);
        assert_eq!(
            trim(store, &node, *batch, task, &mut concluded).unwrap(),
            Overlap::Safe
        );
        assert_eq!(concluded.accepted.len(), if knows_first { 4 } else { 5 });
    }
}
