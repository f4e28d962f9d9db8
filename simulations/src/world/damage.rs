//! Every kind of value that a node has on its disk is made unreadable in turn: the node goes on, says so, and forgets
//! neither what was spent nor what it signed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fieldmark_fl::budget::Filter;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::driver::Driver;
use fieldmark_node_core::io::{Command, Dataset, DatasetSketch, Input, Output, PrivacyCommand, SourceBudget};
use fieldmark_node_core::{NodeCore, NodeOptions, recovery};
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::machine::{Batch, Column, Read as _, Store as _};
use fieldmark_protocol::wire::rpc_request::Body;
use fieldmark_protocol::{PublicKey, wire};
use prost::Message as _;

use super::World;
use crate::disk::SHARE_BLOB;
use crate::host::EPOCH_MS;
use crate::journal::Journal;
use crate::scenario::Scenario;

/// Moments of a batch at which everything is stopped, in virtual milliseconds.
const STOPS: [u64; 4] = [2_500, 6_000, 9_000, 30_000];

/// Keys of a kind that are tried.
const SOME: usize = 4;

type Key = (Column, Vec<u8>);

/// The disks of a scenario's nodes at a moment, with what each node is started with.
fn disks(text: &str, stop: u64) -> Vec<(NodeOptions, MemoryStore)> {
    let scenario = Scenario::parse(text, Path::new("scenario.toml")).unwrap();
    let mut world = World::new(&scenario, 3, Journal::new(None).unwrap());
    world.plan_beginning();
    while let Some((at, what)) = world.queue.pop() {
        if at > stop {
            break;
        }
        world.now = at;
        world.happen(what);
    }
    let (seed, trust) = (world.seed, world.trust.clone());
    let options = |(at, host): (usize, &crate::host::Host)| host.participant.options(seed, at, 99, &trust);
    let options: Vec<_> = world.hosts.iter().enumerate().map(options).collect();
    let stores = world.hosts.into_iter().map(|host| host.into_disk().into_store());
    options.into_iter().zip(stores).collect()
}

/// Some keys of each kind: of each column, and in it of each tag that its layout knows.
fn kinds(store: &MemoryStore) -> BTreeMap<(Column, u8), Vec<Key>> {
    let mut kinds: BTreeMap<_, Vec<Key>> = BTreeMap::new();
    for column in Column::ALL {
        for (key, value) in store.scan_all(column, &[]).unwrap() {
            let tag = match column {
                Column::Aggregation => key.get(40),
                Column::Views | Column::Contributions | Column::Downloads | Column::Served | Column::Meta => {
                    key.first()
                }
                Column::Datasets => key.first().filter(|first| matches!(**first, 1 | 2)),
                _ => None,
            };
            // An empty value says that its key is there; nothing of it can be unreadable.
            if !value.is_empty() {
                let tag = tag.copied().unwrap_or(0);
                kinds.entry((column, tag)).or_default().push((column, key));
            }
        }
    }
    for keys in kinds.values_mut() {
        let step = keys.len().div_ceil(SOME);
        *keys = std::mem::take(keys).into_iter().step_by(step).collect();
    }
    kinds
}

fn every(kinds: BTreeMap<(Column, u8), Vec<Key>>) -> impl Iterator<Item = ((Column, u8), Key)> {
    kinds
        .into_iter()
        .flat_map(|(kind, keys)| keys.into_iter().map(move |key| (kind, key)))
}

/// What a node does after a start when others ask it for all they can ask.
fn inputs(store: &MemoryStore) -> Vec<(u64, Input)> {
    let now = EPOCH_MS + 40_000;
    let peer = PublicKey::new([7; 32]);
    let ask = |body| wire::RpcRequest { body: Some(body) }.encode_to_vec();
    let everything = wire::Part {
        buckets: (0..=255).collect(),
        ..wire::Part::default()
    };
    let mut asked = vec![ask(Body::Part(everything))];
    for (log, _) in store.scan_all(Column::Heads, &[]).unwrap() {
        let logs = vec![log.clone()];
        asked.push(ask(Body::FetchProofs(wire::FetchProofs { logs })));
        let (from, limit) = (0, 256);
        asked.push(ask(Body::FetchRange(wire::FetchRange { log, from, limit })));
    }
    let subject = PublicKey::new([8; 32]);
    let endorse = Command::Endorse(Endorsement {
        subject,
        role: "contributor".into(),
        expires_at_ms: 0,
        revoked: false,
    });
    let requests = asked
        .into_iter()
        .zip(1..)
        .map(|(data, inbound)| Input::Request { peer, inbound, data });
    let mut inputs = vec![
        Input::Start,
        Input::Listening {
            multiaddrs: vec!["/ip4/127.0.0.1/tcp/1".into()],
            blobs: None,
        },
        Input::Connected { peer },
    ];
    inputs.extend(requests);
    // A name that is new, so that all that is known of data is looked at.
    let add = Command::Privacy(PrivacyCommand::AddDataset {
        dataset: Dataset {
            name: "more".into(),
            source: "source-1".into(),
            version: "another".into(),
            ..Dataset::default()
        },
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
    });
    for (id, command) in (1..).zip([endorse, add]) {
        let command = Box::new(command);
        inputs.push(Input::Command { id, command });
    }
    let timed = |(at, input): (u64, Input)| (now + at, input);
    let mut inputs: Vec<_> = (0..).zip(inputs).map(timed).collect();
    inputs.extend((1..4).map(|n| (now + n * 60_000, Input::Timer)));
    inputs
}

/// ρ that every source can still spend; a budget that cannot be read can spend nothing.
fn left(store: &MemoryStore) -> BTreeMap<Vec<u8>, f64> {
    let sources = store.scan_all(Column::Budgets, &[]).unwrap();
    sources
        .into_iter()
        .map(|(name, value)| {
            (
                name,
                Filter::decode(&value).map_or(0.0, |filter| filter.remaining().value()),
            )
        })
        .collect()
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_node_goes_on_without_any_one_value_and_says_so() {
    let mut told = BTreeSet::new();
    for stop in STOPS {
        for (options, store) in disks(include_str!("../../scenarios/committee.toml"), stop) {
            // Batches that are aborted meanwhile give back what was charged for them.
            let mut whole = Driver::new(NodeCore::new(options.clone()), store.clone());
            whole.step(inputs(&store)).unwrap();
            let spent = left(&whole.into_store());
            for ((_, tag), (column, key)) in every(kinds(&store)) {
                let value = store.get(column, &key).unwrap().unwrap();
                // The first byte stays: it may be the version of a format, and a newer one is no damage.
                let garbled = value
                    .iter()
                    .take(1)
                    .chain(&vec![0xff; value.len()])
                    .copied()
                    .collect();
                for damaged in [Vec::new(), value[..value.len() / 2].to_vec(), garbled] {
                    let place = format!("{} {:?} at {stop} ms", column.name(), char::from(tag));
                    let mut batch = Batch::new();
                    batch.put(column, key.clone(), damaged);
                    let mut store = store.clone();
                    store.commit(&batch).unwrap();
                    let mut driver = Driver::new(NodeCore::new(options.clone()), store.clone());
                    let outputs = driver.step(inputs(&store));
                    let outputs = outputs.unwrap_or_else(|error| panic!("{place}: {error}"));
                    let signed = |output: &Output| matches!(output, Output::Reply { result: Ok(_), .. });
                    assert!(outputs.iter().any(signed), "{place}: it signs nothing any more");
                    let after = driver.into_store();
                    for (source, now) in left(&after) {
                        let before = spent.get(&source).copied().unwrap_or(f64::MAX);
                        assert!(
                            now <= before,
                            "{place}: {source:?} can spend {now} after {before}"
                        );
                    }
                    // The new dataset may be refused, so only the budgets from before count.
                    let kept = left(&after);
                    let are_kept = left(&store).keys().all(|source| kept.contains_key(source));
                    assert!(are_kept, "{place}: a budget is gone");
                    let notes = recovery::unreadable(&after).unwrap();
                    told.extend(notes.into_iter().map(|note| note.column));
                }
            }
        }
    }
    let expected = [
        "addresses",
        "aggregation",
        "budgets",
        "contributions",
        "datasets",
        "heads",
        "logs",
        "records",
        "views",
    ];
    for column in expected {
        assert!(
            told.contains(column),
            "nothing unreadable in '{column}' was told, only {told:?}"
        );
    }
}

#[test]
fn every_role_of_a_head_campaign_sets_a_corrupt_share_aside_and_goes_on() {
    let text = "name = \"head\"\nacquainted = true\nnodes = 6\nresearchers = 1\naggregators = 2\ncompanies = 3\n\
                [challenge]\nslices = 1\nrecords = 12\nmin_batch = 2\nwindow_ms = 5000\ncalibration = false\n\
                budget_epsilon = 60.0\n[campaign]\nrounds = 2\nhead = true";
    let mut damaged = 0;
    for (options, mut store) in disks(text, 30_000) {
        let blobs = store.scan_all(Column::Downloads, &[SHARE_BLOB]).unwrap();
        let Some((key, value)) = blobs.first() else {
            continue;
        };
        let mut batch = Batch::new();
        batch.put(Column::Downloads, key.clone(), vec![0; value.len()]);
        store.commit(&batch).unwrap();
        let mut driver = Driver::new(NodeCore::new(options), store.clone());
        driver.step(inputs(&store)).unwrap();
        let after = driver.into_store();
        assert_eq!(
            after.scan_all(Column::Downloads, &[SHARE_BLOB]).unwrap(),
            blobs[1..]
        );
        let notes = recovery::unreadable(&after).unwrap();
        assert_eq!((notes.len(), notes[0].column.as_str()), (1, "downloads"));
        damaged += 1;
    }
    assert!(damaged >= 5, "{damaged} nodes have blobs");
}
