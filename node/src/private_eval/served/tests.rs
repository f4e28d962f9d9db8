//! What predictions add to a window's statistics.

use fieldmark_fl::schema::{Measurement, Schema, SchemaParams, Statistics};
use fieldmark_ledger::log::{self, Ingest};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params::extra_params;
use fieldmark_protocol::machine::{Batch, Column, Store as _};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Contract, ContractClass, Extra, METRIC_VERSION, Statistic};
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
    let plain = Extra::default();
    let judged = members.map(|id| {
        labelled(
            &store,
            &Question::new(&[], &plain, 1),
            &member(&store, &id).unwrap().unwrap(),
        )
        .unwrap()
    });
    assert_eq!(judged[1].as_ref().unwrap().1, input);
    let truths = judged.map(|kept| kept.map(|(source, _)| source.target.to_string()));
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
    let unlabelled = outcome(&question, None, &[None]).details.unwrap();
    assert_eq!((unlabelled.class, unlabelled.views), (None, vec![vec![None]]));
}

#[test]
fn under_a_contract_class_indices_and_other_labels_count_as_unlabelled() {
    let mut store = MemoryStore::default();
    let (release, classes) = (published(&mut store), ["cat", "dog"].map(str::to_owned));
    let class = |name| ContractClass {
        name,
        description: String::new(),
    };
    let extra = Extra::default().with_contract(Some(Contract {
        classes: classes.clone().map(class).into(),
        ..Contract::default()
    }));
    let slices = ["field".to_owned()];
    let question = Question::new(&slices, &extra, METRIC_VERSION);
    for (label, counts) in [("Dog", true), ("1", false), ("True", false), ("bird", false)] {
        let matched = crate::services::traffic::matching_class(label, &classes, Default::default())
            .unwrap_or_else(|| label.into());
        let id = served(
            &mut store,
            release,
            Some(&matched.class),
            &[Tensor::fp32("x", [1, 1], &[1.0])],
        );
        let mut kept = member(&store, &id).unwrap().unwrap();
        kept.truth.as_mut().unwrap().by_position = matched.by_position;
        assert_eq!(
            labelled(&store, &question, &kept).unwrap().is_some(),
            counts,
            "{label}"
        );
    }
    assert!(outcome(&question, None, &[None]).details.unwrap().is_unlabelled);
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
    for (missing_views, counted) in [(true, 2), (false, 1)] {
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
        for kept in members.iter().filter_map(|id| member(&store, id).unwrap()) {
            let kept = labelled(&store, &question, &kept).unwrap();
            let right = ViewOutcome {
                correct: true,
                ..ViewOutcome::default()
            };
            let (source, view) = kept.as_ref().map(|(source, _)| (source, right)).unzip();
            let _unfit = schema.add(0, &outcome(&question, source, &[view]), &mut sums);
        }
        let measured = Measurement::new(&schema, sums).unwrap();
        assert_eq!(measured.records(), counted);
    }
}

fn signature(title: &str, name: &str, datatype: &str, shape: &[i64]) -> Signature {
    let mut signature = Signature::new(&Release::example(), None);
    signature.title = title.to_owned();
    signature.inputs.truncate(1);
    let input = signature.inputs.first_mut().unwrap();
    (input.name, input.datatype, input.shape) = (name.to_owned(), datatype.to_owned(), shape.to_vec());
    signature
}

#[test]
fn a_stored_row_is_replayed_under_other_names_and_shapes_but_never_converted() {
    let served = signature("served", "x", "FP32", &[-1, 4]);
    let stored = [Tensor::fp32("x", [1, 4], &[1.0, 2.0, 3.0, 4.0])];
    let square = signature("square", "pixels", "FP32", &[-1, 1, 2, 2]);
    assert_eq!(mismatch(&served, &square), None);
    assert_eq!(
        adapted(&stored, &square.inputs).unwrap(),
        [Tensor::fp32("pixels", [1, 1, 2, 2], &[1.0, 2.0, 3.0, 4.0])]
    );
    for (datatype, shape) in [("FP32", [-1, 5]), ("FP64", [-1, 4]), ("BYTES", [-1, 1])] {
        let why = mismatch(&served, &signature("other", "x", datatype, &shape)).unwrap();
        assert!(
            why.contains("cannot be replayed on other") && why.contains(datatype),
            "{why}"
        );
    }
    let (first, last) = (
        signature("a", "x", "FP32", &[-1, 3, 8, 8]),
        signature("b", "x", "FP32", &[-1, 8, 8, 3]),
    );
    assert!(
        mismatch(&first, &last).is_some(),
        "the channels would be mixed up"
    );
}

#[test]
fn a_request_has_a_view_in_its_own_slice_and_in_field() {
    let (slices, extra) = (["field", "web", "phone"].map(str::to_owned), Extra::default());
    let question = Question::new(&slices, &extra, 6);
    let present = |outcomes: &[ViewOutcome]| {
        Vec::from_iter(
            views(&question, 2, outcomes, Some("Phone"))
                .iter()
                .map(Option::is_some),
        )
    };
    assert_eq!(
        present(&[ViewOutcome::default(); 2]),
        [true, false, true, true, false, true]
    );
    assert_eq!(present(&[]), [false; 6]);
}

#[test]
fn texts_are_cut_between_characters() {
    let mut inputs = [Tensor::texts("text", [1], ["ab€"])];
    assert!(!truncate(&mut inputs, 5) && truncate(&mut inputs, 4));
    assert_eq!(inputs, [Tensor::texts("text", [1], ["ab"])]);
}
