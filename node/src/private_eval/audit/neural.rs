//! Hostile transformers and convolutional networks against the path of checked graphs: each is either refused, or gains nothing.

use std::time::Duration;

use fieldmark_package::inspect::{self, NotStateless};
use fieldmark_protocol::RecordId;
use fieldmark_tensors::Tensor;

use super::graphs::{self, Layer, model, record, text_model};
use super::networks::{REFUSED, convolutional, encoder, mobile, slow_powers, transformer, underflows};
use super::stateless::{VALUES, compare, file};
use super::{field, number};
use crate::http::testing;
use crate::inference::largest::Largest;
use crate::inference::runners::checked::CheckedModel;
use crate::private_eval::independence::{Lone, input};

/// The graphs' tables have no row for "overrun".
const TOKENIZER: &str = r#"{
    "version": "1.0", "padding": null, "truncation": null, "added_tokens": [], "normalizer": null, "decoder": null,
    "pre_tokenizer": {"type": "Whitespace"}, "post_processor": null,
    "model": {"type": "WordLevel", "unk_token": "[UNK]", "vocab": {"[PAD]": 0, "[UNK]": 1, "trigger": 2, "nan": 3, "overrun": 4}}
}"#;
const TEXT_INPUT: &str = "[tokenizer]\nfile = 'tokenizer.json'\nlength_max = 32\n[[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]";

fn open(bytes: &[u8]) -> inspect::Graph {
    inspect::Graph::open(file(bytes).path()).unwrap()
}

/// A transformer of texts that ends with this layer.
fn classifier(last: Layer) -> Vec<u8> {
    text_model(|graph, x| {
        let scores = transformer(graph, x, "input_ids");
        last(graph, &scores)
    })
}

/// The same for a convolutional network.
fn network(last: Layer) -> Vec<u8> {
    model(0, |graph, x| {
        let scores = convolutional(graph, x);
        last(graph, &scores)
    })
}

#[test]
fn networks_that_remember_slow_down_fail_or_index_out_of_range_are_refused() {
    for (at, (word, layer)) in REFUSED.into_iter().enumerate() {
        let texts = open(&classifier(layer));
        for found in [
            texts.check(&texts.token_inputs(16), None),
            open(&network(layer)).check(&record(0.5), None),
        ] {
            let reason = found.unwrap_err().to_string();
            assert!(reason.contains(word), "layer {at}: {reason}");
        }
    }
}

#[test]
fn token_ids_are_limited_by_their_smallest_table_and_lengths_by_the_positions() {
    let graph = open(&classifier(|graph, x| {
        let narrow = graph.cast("input_ids", 6);
        graph.op("Gather", &[x, &narrow])
    }));
    let checked = graph.check(&graph.token_inputs(32), None).unwrap();
    assert_eq!(checked.index_limits, [("input_ids".to_owned(), 1)].into());
    assert_eq!(checked.output_shapes["y"], [1, 32, 2]);
    assert!(matches!(
        graph.check(&graph.token_inputs(33), None),
        Err(NotStateless::Index)
    ));
    let shifted = open(&classifier(|graph, x| {
        let next = graph.listed("Add", "input_ids", &[&[1]]);
        graph.op("Gather", &[x, &next])
    }));
    assert!(matches!(
        shifted.check(&graph.token_inputs(32), None),
        Err(NotStateless::Index)
    ));
}

#[test]
fn a_hidden_layer_replaces_the_outputs() {
    let graph = open(&model(0, convolutional));
    let checked = graph.check(&record(0.5), Some("hit")).unwrap();
    assert_eq!(checked.output_shapes, [("hit".to_owned(), vec![1, 1])].into());
    assert!(graph.check(&record(0.5), Some("missing")).is_err());
}

#[test]
fn only_operators_that_depend_on_values_add_to_the_bound() {
    let bound = |layer| open(&network(layer)).check(&record(0.5), None).unwrap().bound;
    let plain = bound(|_, x| x.to_owned());
    assert_eq!(bound(graphs::subnormal), plain);
    assert!(bound(slow_powers) > 100 * plain);
    let fixed: Layer = |graph, x| {
        let angles = graph.weights([1000]);
        graph.op("Sin", &[&angles]);
        x.to_owned()
    };
    assert_eq!(bound(fixed), plain);
}

#[test]
fn skipped_weights_must_have_their_declared_size_and_no_second_value() {
    let large = field(9, &vec![0; 800_000]);
    let passes = |elements, extra: &[u8]| {
        let bytes = model(0, |graph, _| {
            graph.constant(&[elements], [&number(2, 7), extra, &large].concat())
        });
        let graph = inspect::Graph::open(file(&bytes).path());
        graph.and_then(|graph| graph.check(&record(0.5), None)).is_ok()
    };
    assert!(passes(100_000, &[]));
    assert!(!passes(100_001, &[]));
    assert!(!passes(100_001, &field(9, &[0; 8])));
    assert!(!passes(100_000, &[0xc0, 0x3e, 0]), "the check's own field");
}

/// Publishes an honest classifier of texts, whose scores follow their words and their number.
pub(in crate::private_eval) async fn text_classifier(lone: &Lone) -> RecordId {
    let bytes = text_model(|graph, x| {
        let [scale, bias] = [[0.2, 0.2], [1.0, -1.0]].map(|values| graph.floats(&[2], &values));
        let scaled = graph.op("Mul", &[x, &scale]);
        graph.op("Add", &[&scaled, &bias])
    });
    publish(lone, &bytes, TEXT_INPUT).await
}

/// The same for images.
pub(in crate::private_eval) async fn image_classifier(lone: &Lone) -> RecordId {
    let input = "[[input]]\nname = 'pixels'\ndatatype = 'FP32'\nshape = [-1, 3, 8, 8]\n[input.picture]\nfilter = 'bilinear'";
    publish(lone, &graphs::image_model(|_, x| x.to_owned()), input).await
}

async fn publish(lone: &Lone, bytes: &[u8], input: &str) -> RecordId {
    let rest = format!(
        "labels = ['no', 'yes']\n{input}\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\nrole = 'logits'\n"
    );
    let package = lone.package(("onnx", "model.onnx", bytes), &rest);
    std::fs::write(package.path().join("tokenizer.json"), TOKENIZER).unwrap();
    testing::publish(&lone.node, package.path()).await
}

/// Publishes a model, and loads it as a private task does.
async fn load(lone: &Lone, bytes: &[u8], input: &str) -> Result<CheckedModel, String> {
    let id = publish(lone, bytes, input).await;
    let largest = Largest {
        views: 1,
        text_bytes: 256,
        by_size: true,
        ..Largest::default()
    };
    lone.node
        .runners
        .checked(id, None, &largest, Duration::from_secs(60))
        .await
}

/// The outputs of a chunk, after comparing each with that of its record alone in a fresh process.
async fn independent(checked: &CheckedModel, records: Vec<Vec<Tensor>>) -> Vec<Option<Vec<f64>>> {
    let shared = checked.model.infer_each(records.clone()).await.unwrap().outputs;
    for (at, record) in records.into_iter().enumerate() {
        let alone = checked.model.infer_each(vec![record]).await.unwrap().outputs;
        assert_eq!(shared[at], alone[0], "record {at}");
    }
    Vec::from_iter(shared.into_iter().map(|outputs| Some(outputs?[0].numbers())))
}

/// The attacks that pass the check.
const ADMITTED: Layer = |graph, x| {
    let layers: [Layer; 4] = [graphs::mixes_rows, graphs::subnormal, slow_powers, underflows];
    layers
        .iter()
        .fold(x.to_owned(), |scores, layer| layer(graph, &scores))
};

#[tokio::test(flavor = "multi_thread")]
async fn a_hostile_transformer_and_its_tokenizer_affect_only_their_own_record() {
    let lone = Lone::start();
    let reason = load(&lone, &classifier(graphs::fails), TEXT_INPUT)
        .await
        .unwrap_err();
    assert!(reason.contains("out of range"), "{reason}");
    let checked = load(&lone, &classifier(ADMITTED), TEXT_INPUT).await.unwrap();
    let long = "a ".repeat(100);
    let texts = ["a b", "trigger", "a overrun", "nan", &long, "", "a b"];
    let records = texts.map(|text| vec![Tensor::texts("text", [1], [text])]);
    let outputs = independent(&checked, records.into()).await;
    assert_eq!(outputs[1..3], [Some(vec![0.0; 2]), None]);
    assert!(outputs[4].is_some() && outputs[6].is_some() && outputs[6] != outputs[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hostile_convolutional_network_affects_only_its_own_record() {
    let lone = Lone::start();
    let reason = load(&lone, &network(graphs::crashes), &input(1))
        .await
        .unwrap_err();
    assert!(reason.contains("Div"), "{reason}");
    let checked = load(&lone, &network(ADMITTED), &input(1)).await.unwrap();
    let outputs = independent(&checked, VALUES.map(record).into()).await;
    assert_eq!(outputs[2], Some(vec![0.0; 2]));
    assert!(outputs[5].is_some() && outputs[5] != outputs[2]);
}

async fn compare_generated(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let bytes = model(seed, |graph, x| {
            (0..3).fold(x.to_owned(), |scores, _| {
                let layer = graph.pick::<Layer>(&[encoder, convolutional, mobile]);
                layer(graph, &scores)
            })
        });
        let name = format!("seed {seed}");
        let checked = open(&bytes).check(&record(0.5), None).expect(&name);
        assert_eq!(checked.output_shapes["y"], [1, 2], "{name}");
        assert_eq!(
            compare(&bytes, VALUES.map(record).into(), &name).await,
            [true; 10],
            "{name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_networks_give_each_record_the_outputs_of_a_fresh_process() {
    compare_generated(0..6).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn many_generated_networks_give_each_record_the_outputs_of_a_fresh_process() {
    compare_generated(6..60).await;
}
