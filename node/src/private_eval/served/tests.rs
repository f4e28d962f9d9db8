//! What predictions add to a window's statistics.

use fieldmark_fl::schema::{Measurement, Schema, SchemaParams, Statistics};
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params::extra_params;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Column, Store as _};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{Contract, ContractClass, Extra, Statistic, TargetRange};
use fieldmark_results::traffic::ServedOutput;
use serde_json::json;

use super::*;

/// A prediction that a cat was seen.
fn served(truth: Option<&str>, too_large: bool) -> served::Prediction {
    let truth = truth.map(|label| json!({ "label": label, "at_ms": 2, "local": false }));
    let enters = json!({ "dataset": "served.cats", "window": 0, "closes_at_ms": 9, "too_large": too_large });
    let kept = json!({
        "request_id": ServedId::new([1; 16]), "release": RecordId::new([1; 32]), "at_ms": 1, "answer": "cat",
        "probabilities": [0.9, 0.1], "input": null, "rate": 1_000_000, "counted": true, "enters": enters, "truth": truth,
    });
    serde_json::from_str(&kept.to_string()).unwrap()
}

fn classes(list: &str) -> Vec<String> {
    list.split_terminator(',').map(str::to_owned).collect()
}

#[test]
fn the_classes_of_a_log_are_matched_by_name_or_by_the_positive_one_but_never_by_position() {
    let extra = Extra {
        classes: classes("fraud,legit"),
        positive: Some(0),
        ..Extra::default()
    };
    for (own, expected) in [
        ("Legit,FRAUD", Some("legit,fraud")),
        ("not fraud,fraud", Some("legit,fraud")),
        ("0,1", Some("legit,fraud")),
        ("true,false", Some("fraud,legit")),
        ("bad,good", None),
        ("fraud,legit,review", None),
    ] {
        assert_eq!(
            logs::names(&extra, &classes(own), &extra.classes),
            expected.map(classes),
            "{own}"
        );
    }
    assert_eq!(
        logs::names(&Extra::default(), &classes("0,1"), &extra.classes),
        None
    );
}

#[test]
fn a_logged_prediction_is_scored_in_the_terms_of_the_task() {
    let view = |extra: &Extra, kept: &served::Prediction, (labels, output)| {
        let model = ServedModel::described("m", "", classes(labels), output, None);
        let question = Question::new(&[], extra);
        logs::view(
            &question,
            (kept, &model),
            &labelled(&question, kept, &model.labels)?,
        )
    };
    let (mut kept, pets) = (served(Some("dog"), false), ("cat,dog", ServedOutput::Text));
    let plain = Extra {
        classes: classes("dog,cat"),
        positive: Some(0),
        ..Extra::default()
    };
    let lenient = Extra {
        threshold_micro: 50_000,
        ..plain.clone()
    };
    let found = view(&plain, &kept, pets).unwrap();
    assert!(!found.correct && (found.positive - 0.1).abs() < 1e-6, "{found:?}");
    assert!(view(&lenient, &kept, pets).unwrap().correct);
    kept.probabilities.clear();
    assert_eq!(view(&plain, &kept, pets).unwrap().answer, Some(1));
    assert_eq!(
        view(&lenient, &kept, pets),
        None,
        "a threshold needs probabilities"
    );
    assert!(
        view(
            &Extra::default(),
            &served(Some("Cat."), false),
            ("", ServedOutput::Text)
        )
        .unwrap()
        .correct
    );

    let target_range = Some(TargetRange {
        low_micro: 0,
        high_micro: 10_000_000,
    });
    let (regression, mut kept) = (
        Extra {
            target_range,
            ..Extra::default()
        },
        served(Some("2.5"), false),
    );
    kept.answer = "5".to_owned();
    assert!((view(&regression, &kept, ("", ServedOutput::Value)).unwrap().error - 0.25).abs() < 1e-9);
    assert_eq!(view(&regression, &kept, pets), None);
}

#[test]
fn what_has_no_truth_or_too_large_an_input_counts_as_unlabelled_beside_tables() {
    let members = [
        served(None, false),
        served(Some("cat"), false),
        served(Some("dog"), true),
    ];
    let plain = Extra::default();
    let truths = members.map(|kept| {
        Some(
            labelled(&Question::new(&[], &plain), &kept, &[])?
                .target
                .to_string(),
        )
    });
    assert_eq!(truths, [None, Some("cat".into()), None]);

    let (extra, slices) = (
        Extra {
            missing_views: true,
            collected: [Statistic::Confusion].into(),
            classes: vec!["cat".into(), "dog".into()],
            ..Extra::default()
        },
        ["field".to_owned()],
    );
    let question = Question::new(&slices, &extra);
    let unlabelled = outcome(&question, None, &[None]).details.unwrap();
    assert_eq!((unlabelled.class, unlabelled.views), (None, vec![vec![None]]));
}

#[test]
fn under_a_contract_class_indices_and_other_labels_are_not_scored() {
    let classes = ["cat", "dog"].map(str::to_owned);
    let class = |name| ContractClass {
        name,
        ..ContractClass::default()
    };
    let extra = Extra::default().with_contract(Some(Contract {
        classes: classes.clone().map(class).into(),
        ..Contract::default()
    }));
    let slices = ["field".to_owned()];
    let question = Question::new(&slices, &extra);
    for (label, counts) in [("Dog", true), ("1", false), ("True", false), ("bird", false)] {
        let matched = crate::services::traffic::matching_class(label, &classes, "", false)
            .unwrap_or_else(|| label.into());
        let mut kept = served(Some(&matched.class), false);
        kept.truth.as_mut().unwrap().by_position = matched.by_position;
        let source = labelled(&question, &kept, &classes);
        let counted = outcome(&question, source.as_ref(), &[Some(ViewOutcome::default())]);
        assert_eq!(counted.details.unwrap().is_unmatched, !counts, "{label}");
    }
    assert!(outcome(&question, None, &[None]).details.unwrap().is_unlabelled);
}

#[test]
fn from_version_13_an_index_has_a_class_only_by_the_map_of_the_join() {
    let classes = ["cat", "dog"].map(str::to_owned);
    let extra = Extra { ..Extra::default() };
    let mut kept = served(Some("dog"), false);
    kept.truth.as_mut().unwrap().by_position = true;
    for (entries, expected) in [
        (vec![], None),
        (vec![("1".to_owned(), "cat".to_owned())], classes.first()),
    ] {
        let reading = ReadOptions {
            label_map: LabelMap::new(entries.into_iter().collect()),
            ..ReadOptions::default()
        };
        let question = Question::new(&[], &extra).reading(&reading);
        let source = labelled(&question, &kept, &classes).unwrap();
        assert_eq!(
            question.rules().class(source.target.class().unwrap(), &classes),
            expected
        );
    }
}

#[test]
fn no_prediction_keeps_others_from_counting() {
    let mut store = MemoryStore::default();
    let members = [1, 2, 3].map(|number| ServedId::new([number; 16]));
    let [unlabelled, cat] = [None, Some("cat")].map(|truth| json!(served(truth, false)).to_string());
    let mut batch = Batch::new();
    for (id, value) in members.iter().zip([unlabelled, cat, "no JSON".to_owned()]) {
        batch.put(
            Column::Served,
            [b"p", &1u64.to_be_bytes()[..], id.as_bytes()].concat(),
            value,
        );
        batch.put(Column::Served, [&b"i"[..], id.as_bytes()].concat(), "1");
    }
    store.commit(&batch).unwrap();
    let slices = ["field".to_owned()];
    // Released nodes may have joined windows that have no place for unlabelled predictions.
    for (missing_views, counted) in [(true, 2), (false, 1)] {
        let extra = Extra {
            missing_views,
            ..Extra::default()
        };
        let question = Question::new(&slices, &extra);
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
        for kept in members.iter().flat_map(|id| member(&store, id).unwrap()) {
            let kept = labelled(&question, &kept, &[]);
            let right = ViewOutcome {
                correct: true,
                ..ViewOutcome::default()
            };
            let (source, view) = kept.as_ref().map(|source| (source, right)).unzip();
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
fn a_stored_row_is_replayed_under_other_names_shapes_and_float_widths() {
    let served = signature("served", "x", "FP32", &[-1, 4]);
    let stored = [Tensor::fp32("x", [1, 4], &[1.0, 2.0, 3.0, 4.0])];
    let square = signature("square", "pixels", "FP32", &[-1, 1, 2, 2]);
    assert_eq!(mismatch(&served, &square), None);
    assert_eq!(
        adapted(&stored, &square.inputs).unwrap(),
        [Tensor::fp32("pixels", [1, 1, 2, 2], &[1.0, 2.0, 3.0, 4.0])]
    );
    let wide = signature("wide", "x", "FP64", &[-1, 4]);
    assert_eq!(mismatch(&served, &wide), None);
    let widened = adapted(&stored, &wide.inputs).unwrap();
    assert_eq!(widened[0].datatype.name(), "FP64");
    assert_eq!(widened[0].numbers(), stored[0].numbers());
    assert_eq!(adapted(&widened, &served.inputs).unwrap(), stored);
    for (datatype, shape) in [("FP32", [-1, 5]), ("INT64", [-1, 4]), ("BYTES", [-1, 1])] {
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
    let question = Question::new(&slices, &extra);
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

#[test]
fn a_request_without_a_label_gets_the_default_label_unless_it_cannot_be_scored() {
    let extra = Extra {
        classes: classes("cat,dog"),
        default_label: Some("dog".into()),
        ..Extra::default()
    };
    let question = Question::new(&[], &extra);
    let label = |truth, too_large| {
        let source = labelled(&question, &served(truth, too_large), &extra.classes)?;
        source.target.class().map(str::to_owned)
    };
    assert_eq!(label(None, false).as_deref(), Some("dog"));
    assert_eq!(label(Some("cat"), false).as_deref(), Some("cat"));
    assert_eq!([label(None, true), label(Some("cat"), true)], [None, None]);
}
