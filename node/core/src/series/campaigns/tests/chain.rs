//! The chain of released rounds when shares are in blobs that may be missing or late.

use fieldmark_fl::vdaf::AggregateShare as Elements;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_ledger::tasks;
use fieldmark_protocol::aggregation::{AggregateShare, ShareBlob, ShareCommitment, Transcript, commitment};
use fieldmark_protocol::campaign::Participation;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Store as _};

use super::*;
use crate::aggregation::reveal;
use crate::views::simulated::{self, Signer};

/// The nodes of the committee that a lone node knows.
pub(super) fn aggregators() -> [Signer; 2] {
    [20, 30].map(|seed| Signer::node(seed + 1, &Signer::identity(seed)))
}

/// Signs the records of a round in which each aggregator's share holds `value`. Returns the write that stores their blob.
pub(super) fn release(
    store: &mut MemoryStore,
    committee: &mut [Signer],
    round: RecordId,
    value: i128,
) -> Batch {
    release_share(store, committee, round, &[value; 10])
}

/// The same for any share.
pub(crate) fn release_share(
    store: &mut MemoryStore,
    committee: &mut [Signer],
    round: RecordId,
    values: &[i128],
) -> Batch {
    let view = tasks::task(&*store, &round).unwrap().unwrap();
    let (batch, bytes) = (view.batch(), Elements::of(values).encode());
    let transcript = Transcript {
        batch,
        count: 2,
        report_root: ContentHash::of(b"root"),
        group_seed: None,
        rejections: Vec::new(),
    };
    let share = AggregateShare {
        batch,
        share: reveal::published_form(&view.task, &bytes),
        nonce: [9; 32],
    };
    let promise = ShareCommitment {
        batch,
        transcript: transcript.digest(),
        commitment: commitment(batch, &share.share, &share.nonce),
    };
    for (kind, payload) in [
        (Kind::Transcript, transcript.encode()),
        (Kind::ShareCommitment, promise.encode()),
        (Kind::AggregateShare, share.encode()),
    ] {
        for node in &mut *committee {
            node.say(store, kind, payload.clone());
        }
    }
    let (mut blob, hash) = (Batch::new(), ShareBlob::of(&bytes).hash);
    blob.put(Column::Downloads, [&b"s"[..], hash.as_bytes()].concat(), bytes);
    blob
}

fn chain(course: &Course) -> Vec<RecordId> {
    course.released.iter().map(|round| round.task.id).collect()
}

#[test]
fn a_node_without_blobs_sees_the_chain_that_the_author_built_on() {
    let mut node = Node::keeping(0, 1_000_000);
    let campaign = head_campaign(&mut node, 2);
    let (store, committee) = (&mut node.store().clone(), &mut aggregators());
    let mut author = Signer::identity(77);
    let id = author.say(store, Kind::Campaign, campaign.encode());
    let view: CampaignView = ledger::campaign(&*store, &id).unwrap().unwrap();
    let position = |window, previous: Option<RecordId>| TaskPosition {
        campaign: id,
        window,
        number: u32::from(previous.is_some()),
        previous,
        ..TaskPosition::default()
    };
    let round = |window, previous| campaign.task(&position(window, previous)).encode();

    let withheld = author.say(store, Kind::Task, round(0, None));
    let late = release(store, committee, withheld, 1);
    let first = author.say(store, Kind::Task, round(1, None));
    store.commit(&late).unwrap();
    assert!(chain(&course(&*store, &view).unwrap()).is_empty());
    let mut blobs = vec![release(store, committee, first, 2)];
    let second = author.say(store, Kind::Task, round(2, Some(first)));
    assert_eq!(chain(&course(&*store, &view).unwrap()), [first]);
    blobs.push(release(store, committee, second, 3));

    let trained = |version: &str| Release {
        trained: Some(second),
        ..with_head(Release::example().with_name("cats", version))
    };
    let result = author.say(store, Kind::Release, trained("1.1.0").encode());
    let comparison = campaign.compared(&position(3, None), result);
    let compared = author.say(store, Kind::Task, comparison.encode());
    simulated::publish(store, committee, (compared, &comparison), 2, &[0]);
    // Nothing that the author signs later replaces what was compared.
    author.say(store, Kind::Release, trained("1.2.0").encode());
    author.say(store, Kind::Task, round(4, None));

    let seen = course(&*store, &view).unwrap();
    assert_eq!((seen.stage, seen.result), (Stage::Finished, Some(result)));
    assert_eq!(chain(&seen), [first, second]);
    assert!(seen.released.iter().all(|round| round.values.is_none()));
    assert_eq!(finished(&*store, &view, second).unwrap(), None);
    assert!(awaits_outcome(&*store, &comparison).unwrap());

    for blob in &blobs {
        store.commit(blob).unwrap();
    }
    let sums = outcome(&*store, &comparison).unwrap().unwrap().lesson.released;
    assert_eq!(sums, [vec![4; 10], vec![6; 10]]);
    assert_eq!(
        course(&*store, &view).unwrap().released[1].values,
        Some(vec![6; 10])
    );
    assert_eq!(progress(&*store, &view).unwrap(), seen);
    assert_eq!(finished(&*store, &view, first).unwrap(), None);
}

#[test]
fn an_author_builds_on_a_round_only_with_its_sum_and_repeats_it_if_a_blob_is_withheld() {
    let mut node = Node::keeping(0, 1_000_000);
    let campaign = head_campaign(&mut node, 2);
    let id = recorded(&mut node, Command::Campaign(Request::Create(Box::new(campaign))));
    for seed in [60, 61] {
        let word = Participation {
            campaign: id,
            leaves: false,
            returns_in: 0,
        };
        node.learn(
            &SecretKey::from_seed(&[seed; 32]),
            Kind::Participation,
            word.encode(),
        );
    }
    let view = ledger::campaign(node.store(), &id).unwrap().unwrap();
    // Restarts the author with a write, and returns the numbers of its rounds.
    let rounds_after = |node: &mut Node, mut store: MemoryStore, writes: &Batch| -> Vec<u32> {
        store.commit(writes).unwrap();
        node.start_from(store);
        let steps = ledger::steps(node.store(), &view).unwrap();
        steps
            .iter()
            .map(|step| step.task.round().unwrap().number)
            .collect()
    };
    let first = ledger::steps(node.store(), &view).unwrap().remove(0);
    let mut released = node.store().clone();
    let blob = release(&mut released, &mut aggregators(), first.id, 1);

    // An author that was offline until after the round was due fetches the blob first.
    node.now = first.task.due_at_ms() + 60_000;
    assert_eq!(rounds_after(&mut node, released.clone(), &Batch::new()), [0]);
    assert_eq!(rounds_after(&mut node, released.clone(), &blob), [0, 1]);

    let (mut withheld, aggregator) = (Batch::new(), committee()[1].identity);
    let key = [&b"x"[..], first.id.as_bytes(), aggregator.as_bytes()].concat();
    withheld.put(Column::Downloads, key, Vec::<u8>::new());
    assert_eq!(rounds_after(&mut node, released, &withheld), [0, 0]);
    let repeated = node.store().clone();
    assert_eq!(rounds_after(&mut node, repeated, &blob), [0, 0]);
    assert!(chain(&progress(node.store(), &view).unwrap()).is_empty());
}

#[test]
fn a_false_share_in_a_blob_gives_no_weights_and_is_named() {
    let mut node = Node::keeping(0, 1_000_000);
    let campaign = head_campaign(&mut node, 1);
    let (store, committee) = (&mut node.store().clone(), &mut aggregators());
    let mut author = Signer::identity(77);
    let id = author.say(store, Kind::Campaign, campaign.encode());
    let view = ledger::campaign(&*store, &id).unwrap().unwrap();
    let position = TaskPosition {
        campaign: id,
        ..TaskPosition::default()
    };
    let round = author.say(store, Kind::Task, campaign.task(&position).encode());
    let blob = release(store, committee, round, 1 << 40);
    store.commit(&blob).unwrap();
    assert_eq!(finished(&*store, &view, round).unwrap(), None);
    let trust = fieldmark_protocol::trust::TrustPolicy::default();
    let shown = summary(&*store, &view, &trust).unwrap();
    assert!(shown.notices()[0].to_string().contains("the norm of the sum"));
}
