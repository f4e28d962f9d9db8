//! What predictions add to a window's statistics.

use fieldmark_fl::schema::{Measurement, Schema, SchemaParams, Statistics};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::params::extra_params;
use fieldmark_protocol::machine::{Batch, Column, Store as _};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Extra, Statistic};
use fieldmark_protocol::{Kind, Record, RecordId, SecretKey};
use serde_json::json;

use super::*;

fn published(store: &mut MemoryStore) -> RecordId {
    let release = Release::example();
    let key = SecretKey::from_seed(&[1; 32]);
    let record = Record::sign(&key, key.public(), None, Kind::Release, release.encode(), 1);
    let Ingest::Stored(batch) = log::ingest(&*store, &record).unwrap() else {
        panic!("a first record is stored")
    };
    store.commit(&batch).unwrap();
    record.id()
}

/// A prediction that a cat was seen, as the node core keeps it.
fn served(store: &mut MemoryStore, release: RecordId, truth: Option<&str>, input: &[Tensor]) -> ServedId {
    let number = store.scan_all(Column::Served, b"p").unwrap().len();
    let id = ServedId::new([u8::try_from(number).unwrap() + 1; 16]);
    let truth = truth.map(|label| json!({ "label": label, "at_ms": 2, "local": false }));
    let enters =
        json!({ "dataset": "served.cats", "window": 0, "closes_at_ms": 9, "too_large": input.is_empty() });
    let kept = json!({
        "request_id": id, "release": release, "at_ms": 1, "answer": "cat", "probabilities": [0.9, 0.1], "input": null,
        "rate": 1_000_000, "counted": true, "enters": enters, "truth": truth,
    });
    let mut batch = Batch::new();
    let key = |tag: &[u8]| [tag, id.as_bytes()].concat();
    batch.put(
        Column::Served,
        key(&[b"p", &1u64.to_be_bytes()[..]].concat()),
        kept.to_string(),
    );
    batch.put(Column::Served, key(b"i"), "1");
    if !input.is_empty() {
        batch.put(Column::Served, key(b"x"), packed::encode(input).unwrap());
    }
    store.commit(&batch).unwrap();
    id
}

#[test]
fn what_has_no_truth_or_too_large_an_input_counts_as_unlabelled_beside_tables() {
    let mut store = MemoryStore::default();
    let release = published(&mut store);
    let input = [Tensor::fp32("x", [1, 2], &[0.25, 4.0])];
    let members = [
        served(&mut store, release, None, &input),
        served(&mut store, release, Some("cat"), &input),
        served(&mut store, release, Some("dog"), &[]),
        served(&mut store, release, Some("dog"), &input),
    ];
    let kept = super::input(&store, &members[0]).unwrap();
    assert_eq!(kept.as_deref(), Some(&input[..]));
    assert_eq!(super::input(&store, &members[2]).unwrap(), None);

    let judged = members.map(|id| labelled(&store, &id).unwrap());
    let truths = judged.map(|kept| kept.map(|kept| kept.source.target.to_string()));
    assert_eq!(truths, [None, Some("cat".into()), None, Some("dog".into())]);

    let (extra, slices) = (
        Extra {
            missing_views: true,
            collected: [Statistic::Confusion].into(),
            classes: vec!["cat".into(), "dog".into()],
            ..Extra::default()
        },
        ["field".to_owned()],
    );
    let question = Question::new(&slices, &extra, 1);
    let unlabelled = outcome(&question, None).details.unwrap();
    assert_eq!((unlabelled.class, unlabelled.views), (None, vec![vec![None]]));
}

#[test]
fn no_prediction_keeps_others_from_counting() {
    let mut store = MemoryStore::default();
    let release = published(&mut store);
    let input = [Tensor::fp32("x", [1, 2], &[0.25, 4.0])];
    let members = [
        served(&mut store, release, None, &input),
        served(&mut store, release, Some("cat"), &input),
        served(&mut store, release, Some("cat"), &input),
    ];
    let mut batch = Batch::new();
    let damaged = [b"p", &1u64.to_be_bytes()[..], members[2].as_bytes()].concat();
    batch.put(Column::Served, damaged, "no JSON");
    store.commit(&batch).unwrap();
    let slices = ["field".to_owned()];
    // Released nodes may have joined windows that have no place for unlabelled predictions.
    for (missing_views, counted) in [(true, 3), (false, 1)] {
        let extra = Extra {
            missing_views,
            ..Extra::default()
        };
        let question = Question::new(&slices, &extra, 1);
        let schema = Schema::new(&SchemaParams {
            models: 1,
            slices: 1,
            cap: 10,
            statistics: Statistics {
                extra: extra_params(&extra),
                ..Statistics::default()
            },
        })
        .unwrap();
        let mut sums = vec![0; schema.len()];
        for id in &members {
            let kept = labelled(&store, id).unwrap();
            let right = ViewOutcome {
                correct: true,
                ..ViewOutcome::default()
            };
            let judged = kept.as_ref().map(|kept| (&kept.source, right));
            let _unfit = schema.add(0, &outcome(&question, judged), &mut sums);
        }
        let measured = Measurement::new(&schema, sums).unwrap();
        assert_eq!(measured.records(), counted);
    }
}
