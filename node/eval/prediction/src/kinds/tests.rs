//! Each structured kind against its reference implementation, whose results `tests/kinds/make.py` writes, and what all kinds share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fieldmark_fl::registry::{Definition, STRUCTURED, Setting, Tally};
use fieldmark_node_data::{Query, View};
use serde_json::{Value, json};

use super::*;
use crate::tests::signature;
use crate::{Classification, Classifier, Decoder};

const TEXT: &str = "datatype = \"BYTES\"\nshape = [-1]\n";

fn model(kind: Kind) -> Signature {
    let output = match kind.structured().unwrap().output {
        Some(name) => format!("name = \"{name}\"\n{TEXT}"),
        None => "name = \"embedding\"\ndatatype = \"FP32\"\nshape = [-1, 2]\nrole = \"embedding\"".to_owned(),
    };
    signature(
        &[],
        &format!("[[input]]\nname = \"text\"\n{TEXT}[[output]]\n{output}"),
    )
}

fn decoder(kind: Kind, settings: Settings) -> Decoder {
    Decoder::of_kind(kind, &model(kind), settings).unwrap()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[test]
fn every_metric_of_every_kind_equals_its_reference() {
    for info in STRUCTURED {
        let (kind, decoder, mut compared) = (
            info.kind,
            decoder(info.kind, Settings::default()),
            BTreeSet::new(),
        );
        let (model, path) = (
            decoder.structured().unwrap(),
            format!("{}/tests/kinds/{}.jsonl", env!("CARGO_MANIFEST_DIR"), info.name),
        );
        for (number, line) in std::fs::read_to_string(&path).unwrap().lines().enumerate() {
            let (records, values): (Vec<[Value; 2]>, BTreeMap<String, f64>) =
                serde_json::from_str(line).unwrap();
            let (mut tally, mut accumulator) = (
                Tally::new(
                    Setting {
                        kind,
                        ..Setting::default()
                    },
                    kind.metrics(),
                    1,
                ),
                model.accumulator(),
            );
            for [target, prediction] in records.iter().map(|record| record.each_ref().map(text)) {
                tally.begin_record();
                tally.add(&[model.measure(&target, Some(&prediction)).unwrap().observation]);
                accumulator
                    .iter_mut()
                    .for_each(|all| all.add(&target, &prediction));
            }
            let breakdown = accumulator.map(|mut all| all.finish()).unwrap_or_default();
            for (name, expected) in values {
                let value = match name.split_once('/') {
                    Some(("", title)) => breakdown.overall[title],
                    Some((label, title)) => breakdown.types[label].metrics[title],
                    None => {
                        tally
                            .compare(Definition::named(&name).unwrap())
                            .estimate(0)
                            .unwrap()
                            .value
                    }
                };
                assert!(
                    (value - expected).abs() < 1e-9,
                    "{path}:{}: {name} is {value}, not {expected}",
                    number + 1
                );
                compared.extend(Definition::named(&name).map(|metric| metric.name));
            }
        }
        assert_eq!(compared, kind.metrics().map(|metric| metric.name).collect());
    }
}

#[test]
fn a_trial_record_is_scored_and_a_failure_on_it_scores_zero() {
    for info in STRUCTURED {
        let decoder = decoder(info.kind, Settings::default());
        let model = decoder.structured().unwrap();
        let TrialRecord {
            view,
            target,
            prediction,
        } = model.trial(&RecordLimits {
            text: "a b c",
            passages: 3,
            seconds: 1,
        });
        model.inputs(view.as_ref().as_slice()).unwrap();
        model.measure(&target, Some(&prediction)).unwrap();
        let failure = model.measure(&target, None).unwrap();
        let malformed = decoder.observe(
            Some(&Prediction::Text("{".into())),
            Target::Text(&target),
            &[],
            None,
        );
        assert_eq!(
            (failure.score, failure.observation),
            (0.0, malformed),
            "{}",
            info.name
        );
    }
}

#[test]
fn a_model_or_setting_of_another_kind_is_refused() {
    let error = |kind, settings| {
        Decoder::of_kind(kind, &model(Kind::Speech), settings)
            .unwrap_err()
            .to_string()
    };
    assert!(error(Kind::Entities, Settings::default()).starts_with("entity F1 needs a token classifier"));
    assert!(
        error(
            Kind::Speech,
            Settings {
                types: vec!["PER".into()],
                ..Settings::default()
            }
        )
        .starts_with("`types` does not apply")
    );
}

#[test]
fn predicted_entities_are_aligned_with_the_tokens_of_the_data() {
    // "Jean-Paul Sartre wrote French", where the model splits the first token.
    let entity =
        |start: usize, end: usize, label: &str| json!({ "start": start, "end": end, "entity_group": label });
    let target =
        json!({ "entities": [entity(0, 16, "per")], "tokens": [[0, 9], [10, 16], [17, 22], [23, 29]] })
            .to_string();
    let prediction = Prediction::Text(
        json!([entity(0, 4, "PER"), entity(5, 16, "PER"), entity(23, 29, "MISC")]).to_string(),
    );
    let score = |types| {
        decoder(
            Kind::Entities,
            Settings {
                types,
                ..Settings::default()
            },
        )
        .score(Target::Text(&target), &prediction)
    };
    assert_eq!([score(Vec::new()), score(vec!["Per".into()])], [2.0 / 3.0, 1.0]);
}

#[test]
fn a_corpus_and_a_list_of_candidates_give_the_same_ranking() {
    let vectors = |angles: &[u16]| {
        let vector = |angle: &u16| {
            [f32::cos, f32::sin].map(|part| f32::from(1 + angle) * part(f32::from(*angle) / 200.0))
        };
        [Tensor::fp32(
            "embedding",
            [angles.len().try_into().unwrap(), 2],
            &Vec::from_iter(angles.iter().flat_map(vector)),
        )]
    };
    // The passage at an angle has that rank for the query at angle 0.
    let angles = Vec::from_iter((0..500).map(|at| 1 + at * 37 % 500));
    let ids = |angles: &[u16]| Vec::from_iter(angles.iter().map(u16::to_string));
    let (embedder, mut index) = (Embedder::new(&model(Kind::Retrieval)).unwrap(), Index::default());
    angles
        .chunks(64)
        .for_each(|block| index.add(&embedder, ids(block), &vectors(block)).unwrap());
    let target =
        json!({ "grades": { "4": 1, "100": 1, "101": 1, "400": 1 }, "candidates": ids(&angles) }).to_string();
    for (corpus, embedded) in [
        (Some(Arc::new(index)), vec![0]),
        (None, [vec![0], angles].concat()),
    ] {
        let decoder = decoder(
            Kind::Retrieval,
            Settings {
                corpus,
                ..Settings::default()
            },
        );
        let predictions = decoder.decode(&vectors(&embedded), 1).unwrap();
        let seen = decoder.observe(predictions.first(), Target::Text(&target), &[], None);
        assert!(
            matches!(
                seen,
                Observation::Terms([_, 0.25, 0.0, 0.0, 0.25, 0.25, 0.25, 0.5])
            ),
            "{seen:?}"
        );
    }
}

#[test]
fn queries_and_passages_get_their_own_prompts() {
    let mut signature = model(Kind::Retrieval);
    signature.requests.retrieval.query_prompt = Some("query: ".into());
    let view = View::Query(Query {
        text: "who".into(),
        passages: vec!["she".into()],
    });
    for (takes_parameters, expected) in [
        (false, vec!["query: who", "she"]),
        (true, vec!["who", "she", r#"{"prompt":["query: ",null]}"#]),
    ] {
        signature.requests.takes_parameters = takes_parameters;
        let inputs = build(Kind::Retrieval, &signature, &mut Settings::default())
            .unwrap()
            .inputs(&[&view])
            .unwrap();
        assert_eq!(
            Vec::from_iter(inputs.iter().flat_map(Tensor::text_elements).cloned()),
            expected
        );
    }
}

#[test]
fn rounding_is_the_same_prediction_and_a_shift_by_the_batch_is_not() {
    let class = |logits: [f32; 2]| {
        Prediction::Class(
            ["a", "b"].map(str::to_owned).into(),
            Classification {
                logits: logits.as_slice().into(),
                named: None,
            },
        )
    };
    let same = |one, other| Classifier::default().is_same(&class(one), &class(other));
    assert!(same([4.0, -3.0], [4.0001, -3.0]) && same([0.0, f32::NEG_INFINITY], [0.0, -40.0]));
    assert!(!same([4.0, -3.0], [4.02, -3.0]) && !same([4.0, -3.0], [f32::NAN, -3.0]));
    let same = |one, other| Regressor::default().is_same(&Prediction::Value(one), &Prediction::Value(other));
    assert!(same(1e6, 1e6 + 1.0) && !same(1.0, 1.1));
    assert!(!Generator.is_same(&Prediction::Text("a".into()), &Prediction::Text("b".into())));
    let entity =
        |end: usize, score: f64| Prediction::Text(json!([{ "end": end, "score": score }]).to_string());
    let same = |other| decoder(Kind::Entities, Settings::default()).is_same(&entity(3, 0.5), &other);
    assert!(same(entity(3, 0.5001)) && !same(entity(3, 0.6)) && !same(entity(4, 0.5)));
}

#[test]
fn vectors_are_compared_relative_to_their_size() {
    let same = |one: &[f64], other: &[f64]| {
        Embedding(String::new()).is_same(
            &Prediction::Vector(one.to_vec()),
            &Prediction::Vector(other.to_vec()),
        )
    };
    assert!(same(&[300.0, 1.0], &[300.1, 1.1]));
    assert!(!same(&[0.003, 0.001], &[0.003, 0.0011]));
    assert!(same(&[f64::NAN, 1.0], &[1.0, f64::INFINITY]));
    assert!(!same(&[1.0, 1.0], &[1.0, f64::NAN]) && !same(&[1.0, 1.0], &[1.0]));
}
