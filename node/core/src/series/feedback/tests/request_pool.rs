//! Request pools: what one request can change in them, their capacity, and the stored requests that a new series is offered.

use fieldmark_protocol::PersonId;
use fieldmark_protocol::machine::Store as _;
use fieldmark_results::traffic::Sample;
use proptest::prelude::*;
use serde_json::json;

use super::history::with_history;
use super::logs::{label, limited, log, log_rows, report, row, upload};
use super::traffic::{give, prefix, record, sample, stored};
use super::*;
use crate::io::ServedCommand;
use crate::series::restore;
use crate::served::{Prediction, request_pool};

fn name(node: &Node) -> String {
    served::model(node.store(), &node.release).unwrap().unwrap().name
}

/// The pool at the rate 2^-`halvings`, with the size of each input; `None` if that rate is refused.
pub(super) fn pool(node: &Node, halvings: u8) -> Option<Vec<(Prediction, usize)>> {
    let mut found = Vec::new();
    let rate = TrafficRate::halved(halvings);
    let read = request_pool::each(node.store(), &name(node), rate, 0, |request, input| {
        found.push((request, input.len()));
        Ok(())
    });
    read.unwrap().ok().map(|()| found)
}

fn pooled_labels(node: &Node) -> Vec<Option<String>> {
    let requests = pool(node, 0).unwrap().into_iter();
    requests
        .map(|(request, _)| request.label().map(str::to_owned))
        .collect()
}

fn run(node: &mut Node, command: ServedCommand) {
    node.command(Command::Served(command)).unwrap();
}

fn join_at(node: &mut Node, rate: TrafficRate) -> Result<Joined, CommandError> {
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    let mut traffic = TrafficChoice::default();
    traffic.budget.epsilon = Some(8.0);
    let mut join = Join::with_traffic(task, traffic).open();
    join.options.traffic_rate = Some(rate);
    node.join(join)
}

/// A node with labelled requests in its pool, whose series takes history and has not been joined.
fn with_stored(count: u32) -> Node {
    let mut node = operating(with_history);
    pass(&mut node, 20_000);
    log(&mut node, 0..count, 1, 100);
    label(&mut node, 0..count, "cat");
    node
}

/// The members of the first window, once the stored requests have been offered and its report is due.
fn first_report(node: &mut Node) -> BTreeSet<(ServedId, Option<String>, usize)> {
    while entry::stored::is_due(node.store()).unwrap() {
        run(node, ServedCommand::OfferStored);
    }
    pass(node, 165_000);
    report(node, 0)
}

/// A request's number, the size of its input, and what happens to it.
type Step = (u32, usize, u8);

/// Runs the steps, one a second. The requests from 0 to 69 are one person's, and `has_person` says whether they exist.
fn history(steps: &[Step], has_person: bool) -> Node {
    let mut node = limited(Node::keeping(10, 1_000_000), 60_000);
    log(&mut node, 1_000..1_001, 1, 0);
    for (second, (number, bytes, action)) in (1u32..).zip(steps.iter().copied()) {
        node.now = u64::from(second) * 1_000;
        let numbers = (number..number + 20).filter(|number| has_person || *number >= 70);
        match action {
            0 => label(&mut node, numbers, if bytes % 2 == 0 { "cat" } else { "dog" }),
            1 => {
                let ids = numbers.map(|number| format!("r{number}"));
                run(
                    &mut node,
                    ServedCommand::Erase(ids.map(|id| (prefix(&id), id)).collect()),
                );
            }
            2 => run(&mut node, ServedCommand::Expire),
            _ => {
                let rows = Vec::from_iter(numbers.map(|number| Sample {
                    person: (number < 70).then(|| PersonId::new([1; 16])),
                    ..row(&node, &format!("r{number}"), u32::from(action), bytes)
                }));
                // The person's rows move the boundaries of the batches, which are stored at different times.
                let upload_ms = node.now;
                for batch in rows.chunks(7) {
                    upload(&mut node, batch.to_vec(), Vec::new(), upload_ms);
                }
            }
        }
    }
    node
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn neighbouring_pools_differ_only_by_the_unit_at_every_rate_that_both_accept(
        steps in prop::collection::vec((0u32..150, 0usize..900, 0u8..8), 1..16),
    ) {
        let (with, without) = (history(&steps, true), history(&steps, false));
        // A label's time is that of its command, which no report reads.
        let others = |node: &Node, halvings| {
            let requests = pool(node, halvings)?.into_iter().filter(|(request, _)| request.person.is_none());
            Some(Vec::from_iter(requests.map(|(request, bytes)| {
                (request.request_id, request.label().map(str::to_owned), request.origin, bytes)
            })))
        };
        let mut compared = 0;
        for halvings in 0..8u8 {
            if let Some((one, other)) = others(&with, halvings).zip(others(&without, halvings)) {
                prop_assert_eq!(one, other);
                compared += 1;
            }
        }
        prop_assert!(compared > 0);
    }
}

#[test]
fn a_full_pool_refuses_a_higher_rate_and_equals_an_unlimited_pool_at_its_own() {
    let [full, unlimited] = [100_000, 1 << 30].map(|bytes_max| {
        let mut node = limited(Node::keeping(10, 1_000_000), bytes_max);
        // 600 entries of 239 bytes are nearly three times the capacity.
        log(&mut node, 0..600, 1, 100);
        label(&mut node, 0..600, "cat");
        run(&mut node, ServedCommand::Expire);
        node
    });
    assert!(pool(&full, 0).is_none() && pool(&full, 1).is_none());
    assert_eq!(pool(&full, 2), pool(&unlimited, 2));
    let kept = pool(&full, 2).unwrap().len();
    assert!((100..200).contains(&kept), "{kept}");
    assert_eq!(full.store().scan_all(Column::Served, b"I").unwrap().len(), kept);
    let refusal = request_pool::check_rate(full.store(), &name(&full), TrafficRate::ALL);
    let advice = Remedy::LowerTrafficRate { rate: "0.25".into() };
    assert_eq!(refusal.unwrap().unwrap_err().remedy.as_deref(), Some(&advice));
}

#[test]
fn expiry_frees_bytes_but_keeps_the_level() {
    let mut node = Node::keeping(10, 1_000_000);
    node.options.policy.keeping.age_ms_max = 10_000;
    let mut node = limited(node, 100_000);
    log(&mut node, 0..600, 1, 100);
    pass(&mut node, 20_000);
    run(&mut node, ServedCommand::Expire);
    assert_eq!((pool(&node, 1), pool(&node, 2)), (None, Some(Vec::new())));
    log(&mut node, 600..1_200, 2, 100);
    assert!(pool(&node, 2).is_some_and(|requests| requests.len() > 100));

    run(&mut node, ServedCommand::Forget { before_ms: u64::MAX });
    assert_eq!(pool(&node, 0), Some(Vec::new()));
    for tag in [b"R", b"I", b"T"] {
        assert!(node.store().scan_all(Column::Served, tag).unwrap().is_empty());
    }
}

#[test]
fn eviction_from_the_store_changes_no_entry_and_a_label_still_reaches_it() {
    let mut node = limited(Node::keeping(10, 1_000_000), 100_000);
    let first = sample(&node, "a", 1);
    record(&mut node, vec![first], &[0.9, 0.1]);
    let before = pool(&node, 0);
    // The store now keeps nothing. A pool's level changes only when it grows.
    let mut node = limited(node, 1);
    run(&mut node, ServedCommand::Expire);
    assert!(stored(&node, "a", 0).is_none());
    assert_eq!(pool(&node, 0), before);
    let outcome = give(&mut node, 50, &[json!({ "id": "a", "label": "DOG" })]);
    assert_eq!(outcome.accepted, 1);
    assert_eq!(pooled_labels(&node), [Some("dog".to_owned())]);
}

#[test]
fn a_served_response_and_its_rating_are_not_kept() {
    let mut node = Node::keeping(10, 1_000_000);
    give(
        &mut node,
        5,
        &[json!({ "id": "a", "label": "cat", "rating": "up" })],
    );
    let first = sample(&node, "a", 1);
    record(&mut node, vec![first], &[0.9, 0.1]);
    let (request, bytes) = pool(&node, 0).unwrap().remove(0);
    assert!(request.answer.is_empty() && request.probabilities.is_empty() && request.rating.is_none());
    assert_eq!((request.label(), bytes), (Some("cat"), 600));
}

#[test]
fn only_a_short_label_waits_for_a_pool() {
    for (bytes, waits) in [(512, true), (513, false)] {
        let mut node = Node::keeping(10, 1_000_000);
        give(&mut node, 5, &[json!({ "id": "a", "label": "x".repeat(bytes) })]);
        let waiting = node.store().scan_all(Column::Served, b"Er").unwrap();
        assert_eq!(waiting.len(), usize::from(waits));
    }
}

#[test]
fn logging_again_takes_no_place_and_may_add_the_input() {
    let mut node = limited(Node::keeping(10, 1_000_000), 100_000);
    log(&mut node, 0..200, 1, 0);
    label(&mut node, 0..200, "cat");
    for _ in 0..3 {
        log(&mut node, 0..200, 1, 100);
    }
    let requests = pool(&node, 0).unwrap();
    assert_eq!(requests.len(), 200);
    assert!(
        requests
            .iter()
            .all(|(request, bytes)| request.label() == Some("cat") && *bytes == 100)
    );
}

#[test]
fn stored_requests_give_the_same_members_as_logging_after_the_join_even_with_a_restart() {
    let mut logged = with_stored(0);
    join_at(&mut logged, TrafficRate::ALL).unwrap();
    log(&mut logged, 0..1_100, 1, 100);
    label(&mut logged, 0..1_100, "cat");
    let expected = first_report(&mut logged);
    assert_eq!(expected.len(), 50);

    let mut node = with_stored(1_100);
    join_at(&mut node, TrafficRate::ALL).unwrap();
    run(&mut node, ServedCommand::OfferStored);
    let mut node = node.restart();
    assert!(entry::stored::is_due(node.store()).unwrap());
    assert_eq!(first_report(&mut node), expected);
}

#[test]
fn a_batch_during_the_offering_follows_the_stored_requests() {
    let mut node = with_stored(0);
    let [older, newer] = ["older", "newer"].map(|id| Sample {
        person: Some(PersonId::new([1; 16])),
        ..row(&node, id, 1, 100)
    });
    let first = older.id;
    log_rows(&mut node, vec![older]);
    join_at(&mut node, TrafficRate::ALL).unwrap();
    assert_eq!(log_rows(&mut node, vec![newer]).same_person, 1);
    pass(&mut node, 165_000);
    assert_eq!(entered(&node, 0), [first].into());
}

#[test]
fn no_stored_request_enters_twice_after_leaving_and_joining_again() {
    let mut node = with_stored(5);
    join_at(&mut node, TrafficRate::ALL).unwrap();
    assert_eq!(first_report(&mut node).len(), 5);
    let marks = |node: &Node| node.store().scan_all(Column::Served, &[entry::MARK]).unwrap();
    let before = marks(&node);
    let task = tasks::tasks(node.store()).unwrap()[0].id;
    node.command(Command::Series(SeriesCommand::Leave { task }))
        .unwrap();
    node.command(enrol(task, SourceBudget::default())).unwrap();
    run(&mut node, ServedCommand::OfferStored);
    assert_eq!(marks(&node), before);
    pass(&mut node, 420_000);
    assert!(entered(&node, 1).is_empty());
}

#[test]
fn no_request_from_before_a_restore_is_offered() {
    let mut node = with_stored(5);
    join_at(&mut node, TrafficRate::ALL).unwrap();
    let mut store = node.store().clone();
    store
        .commit(&restore::mark(&store, node.now, node.now).unwrap())
        .unwrap();
    node.start_from(store);
    run(&mut node, ServedCommand::OfferStored);
    assert!(!entry::stored::is_due(node.store()).unwrap());
    assert!(!entry::has_seen(node.store(), &[]).unwrap());
}

#[test]
fn a_join_above_the_rate_of_a_full_pool_is_refused_and_one_at_its_rate_succeeds() {
    let full = || {
        let mut node = limited(with_stored(0), 100_000);
        log(&mut node, 0..600, 1, 100);
        node
    };
    let mut node = full();
    let refusal = join_at(&mut node, TrafficRate::ALL).unwrap_err();
    let advice = Remedy::LowerTrafficRate { rate: "0.25".into() };
    assert_eq!(refusal.remedy.as_deref(), Some(&advice));
    assert!(enrolments(node.store()).unwrap().is_empty());
    join_at(&mut node, TrafficRate::halved(2)).unwrap();
    let drawn = BTreeSet::from_iter(
        pool(&node, 2)
            .unwrap()
            .into_iter()
            .map(|(request, _)| request.request_id),
    );
    let members = first_report(&mut node);
    assert!(members.len() == 50 && members.iter().all(|(id, ..)| drawn.contains(id)));

    let mut node = full();
    join_at(&mut node, TrafficRate::NONE).unwrap();
    assert!(first_report(&mut node).is_empty());
}
