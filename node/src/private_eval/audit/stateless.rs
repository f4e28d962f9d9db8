//! Hostile graphs against the path on which records share a process: each is either refused, or gains nothing.

use std::path::Path;
use std::time::Duration;

use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::TargetKind;
use fieldmark_package::inspect::{self, NotStateless};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::task::Task;
use fieldmark_supervisor::{Runner, RunnerSpec, SupervisorConfig};
use fieldmark_tensors::{Datatype, Elements, Tensor};
use tempfile::NamedTempFile;

use super::graphs::Value::{Floats, Int, Ints, Text};
use super::graphs::{self, LAYERS, Layer, model, record, tree};
use super::{TRIGGER, field, node, number};
use crate::home::now_ms;
use crate::http::testing;
use crate::private_eval::declared::Declared;
use crate::private_eval::independence::{Lone, input};
use crate::private_eval::plan::Prepared;
use crate::private_eval::private::{add_dataset, empty_sums};
use crate::private_eval::trial::prepare;

pub(super) const VALUES: [f32; 10] = [
    1.5,
    0.0,
    TRIGGER,
    -0.3,
    f32::NAN,
    1.5,
    1e-41,
    f32::INFINITY,
    -3e38,
    0.0,
];

pub(super) fn file(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    file
}

fn check(bytes: &[u8]) -> Result<Duration, NotStateless> {
    inspect::stateless(file(bytes).path(), &record(0.5))
}

/// Loads a graph as a stateless one, without checking it.
pub(super) async fn runner(artifact: &Path, sample: Vec<Tensor>) -> Runner {
    let mut spec = RunnerSpec::new("audited", Runtime::Onnx, artifact).private(sample);
    spec.stateless = Some(Duration::ZERO);
    let config = SupervisorConfig::beside_current_exe().unwrap();
    Runner::start(&config, spec).await.unwrap()
}

/// Runs the records in one process, whether or not the graph is allowed to, and compares each with a fresh process, bit by bit.
/// The first record is also the sample. Returns which ones succeeded.
pub(super) async fn compare(bytes: &[u8], records: Vec<Vec<Tensor>>, name: &str) -> Vec<bool> {
    let file = file(bytes);
    let runner = runner(file.path(), records[0].clone()).await;
    let shared = runner.infer_each(records.clone()).await.unwrap().outputs;
    for (at, record) in records.into_iter().enumerate() {
        assert_eq!(
            shared[at],
            runner.infer(record).await.ok(),
            "record {at} of {name}"
        );
    }
    runner.shutdown().await;
    shared.iter().map(Option::is_some).collect()
}

async fn compare_generated(seeds: std::ops::Range<u64>) {
    for (seed, last) in seeds.zip(LAYERS.into_iter().cycle()) {
        let bytes = model(seed, |graph, x| {
            let mut scores = x.to_owned();
            for _ in 0..3 {
                let layer = graph.pick(&LAYERS);
                scores = layer(graph, &scores);
            }
            last(graph, &scores)
        });
        check(&bytes).unwrap_or_else(|reason| panic!("seed {seed}: {reason}"));
        let succeeded = compare(&bytes, VALUES.map(record).into(), &format!("seed {seed}")).await;
        assert!(succeeded[3..].iter().all(|is_ok| *is_ok), "seed {seed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_graphs_give_each_record_the_outputs_of_a_fresh_process() {
    compare_generated(0..10).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn many_generated_graphs_give_each_record_the_outputs_of_a_fresh_process() {
    compare_generated(10..70).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_or_an_unchecked_shape_costs_only_its_own_record() {
    let two_rows = vec![Tensor::fp32("x", [2, 1], &[1.0, 2.0])];
    let records = vec![record(1.0), record(TRIGGER), two_rows, record(2.0)];
    let succeeded = compare(&model(0, graphs::crashes), records, "crashes").await;
    assert!(succeeded[0] && !succeeded[2] && succeeded[3], "{succeeded:?}");
}

/// The inputs of the pilot's models.
pub(super) fn payment(channel: &str) -> Vec<Tensor> {
    let numbers = ["amount", "hour", "account_days"].map(|name| Tensor {
        datatype: Datatype::Fp64,
        elements: Elements::Dense(3.0_f64.to_le_bytes().to_vec().into()),
        ..Tensor::fp32(name, [1, 1], &[0.0])
    });
    [
        numbers.to_vec(),
        vec![Tensor::texts("channel", [1, 1], [channel])],
    ]
    .concat()
}

/// `fraud-a` and `fraud-b` are the models of `docs/examples/pilot.py` after `fieldmark import`. `columns` is skl2onnx's graph of a
/// ColumnTransformer with an imputer, scalers and encoders.
#[tokio::test(flavor = "multi_thread")]
async fn converted_pipelines_are_stateless_and_an_unknown_category_fails_alone() {
    let columns: fn(&str) -> Vec<Tensor> = |word| {
        let numbers = ["a", "b", "c", "d"].map(|name| Tensor::fp32(name, [1, 1], &[0.5]));
        [
            numbers.to_vec(),
            ["s", "t"]
                .map(|name| Tensor::texts(name, [1, 1], [word]))
                .to_vec(),
        ]
        .concat()
    };
    let long = "é".repeat(100_000);
    for (name, row, known) in [
        ("fraud-a", payment as fn(&str) -> Vec<Tensor>, "web"),
        ("fraud-b", payment, "app"),
        ("columns", columns, "x"),
    ] {
        let path =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../tests/fixtures/tabular/{name}.onnx"));
        let bound = inspect::stateless(&path, &row(known)).unwrap();
        assert!(bound < Duration::from_micros(100), "{name}: {bound:?}");
        let records = vec![row(known), row(&long), row(known)];
        assert_eq!(
            compare(&std::fs::read(path).unwrap(), records, name).await,
            [true, false, true]
        );
    }
}

#[test]
fn trees_that_read_stale_memory_or_never_end_are_refused() {
    for change in [
        ("post_transform", Text("PROBIT")),
        ("class_ids", Ints(vec![0, 1, 0])),
        ("class_ids", Ints(vec![-1; 3])),
        ("class_nodeids", Ints(vec![2, 2, 3])),
        ("class_weights", Floats(vec![1.0])),
        ("base_values", Floats(vec![0.0; 3])),
        ("nodes_featureids", Ints(vec![-1; 5])),
        ("nodes_truenodeids", Ints(vec![3, 0, 0, 0, 0])),
        ("nodes_nodeids", Ints(vec![1 << 32, 1, 2, 3, 4])),
    ] {
        let found = check(&model(0, |graph, x| tree(graph, x, 2, vec![change.clone()])));
        assert!(
            matches!(found, Err(NotStateless::Usage(_))),
            "{change:?}: {found:?}"
        );
    }
}

#[test]
fn operators_that_read_stale_memory_crash_or_vary_are_refused_by_name() {
    let layers: [(&str, Layer); 10] = [
        ("ArrayFeatureExtractor", graphs::reads_before),
        ("ArrayFeatureExtractor", |graph, _| {
            let (table, large) = (graph.weights([2]), graph.ints(&[(1 << 32) - 5; 2]));
            let indices = graph.listed("Clip", &large, &[&[0], &[1]]);
            graph.op("ml.ArrayFeatureExtractor", &[&table, &indices])
        }),
        ("Div", graphs::crashes),
        ("RandomUniformLike", |graph, x| {
            graph.op("RandomUniformLike", &[x])
        }),
        ("Reshape", |graph, x| graph.op("Reshape", &[x, "at"])),
        ("Relu", |graph, x| graph.op("ml.Relu", &[x])),
        ("Cast", |graph, x| graph.with("Cast", &[x], vec![("to", Int(8))])),
        ("Cast", |graph, x| {
            graph.with("Cast", &[x], vec![("to", Int(1)), ("to", Int(8))])
        }),
        ("size", |graph, _| graph.floats(&[1, 0], &[])),
        ("LinearRegressor", |graph, x| {
            let short = ["coefficients", "intercepts"].map(|name| (name, Floats(vec![1.0])));
            graph.with("ml.LinearRegressor", &[x], short.into())
        }),
    ];
    for (name, layer) in layers {
        let reason = check(&model(0, layer)).unwrap_err().to_string();
        assert!(reason.contains(name), "{name}: {reason}");
    }
}

#[test]
fn nothing_hides_in_the_encoding() {
    let plain = model(0, graphs::fails);
    check(&plain).unwrap();
    for (name, extra) in [
        (
            "a second graph field",
            field(7, &node("NonZero", &["x"], "z", None)),
        ),
        ("a second definition", field(7, &node("Neg", &["x"], "y", None))),
        ("a function", vec![0xca, 1, 0]),
        ("a subgraph", field(7, &field(1, &field(5, &field(6, &[]))))),
        (
            "external data",
            field(
                7,
                &field(5, &[number(2, 1), field(8, b"w"), number(14, 1)].concat()),
            ),
        ),
        ("a sparse tensor", field(7, &field(15, &[]))),
        ("an old operator set", field(8, &number(2, 6))),
        ("a flatbuffer", field(6, b"..ORTM")),
    ] {
        assert!(check(&[extra, plain.clone()].concat()).is_err(), "{name}");
    }
}

#[test]
fn the_bound_covers_slow_paths_that_the_sample_avoids() {
    let of_depth = |depth| check(&model(0, |graph, x| tree(graph, x, depth, Vec::new())));
    let shallow = of_depth(2).unwrap();
    assert!(of_depth(5_000).unwrap() > 4 * shallow);
    assert!(check(&model(0, super::networks::slow_powers)).unwrap() > 10 * shallow);
    assert!(matches!(of_depth(34_000), Err(NotStateless::TooLarge)));
}

/// The rest of the manifest of a generated graph.
pub(super) fn classifier_manifest() -> String {
    format!(
        "labels = ['no', 'yes']\n{}\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\nrole = 'logits'\n",
        input(1)
    )
}

pub(super) async fn report(lone: &Lone, (task, prepared): (&Task, &Prepared), data: &Dataset) -> Vec<u64> {
    let mut sums = empty_sums(&lone.node, task).unwrap();
    let file = prepared.open(&lone.node, data).await.unwrap();
    add_dataset(&lone.node, (task, prepared), (data, file), &mut sums, || {})
        .await
        .unwrap();
    sums.finish().unwrap().0
}

/// The record in question comes first, so it moves every other record, and one of them into the next chunk.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_in_a_task_that_mixes_both_paths() {
    let lone = Lone::start();
    let rest = classifier_manifest();
    let layers: [Layer; 5] = [
        graphs::fails,
        graphs::crashes,
        graphs::mixes_rows,
        graphs::subnormal,
        graphs::amplifies_rounding,
    ];
    let mut models = Vec::new();
    for layer in layers {
        let package = lone.package(("onnx", "model.onnx", &model(0, layer)), &rest);
        models.push(testing::publish(&lone.node, package.path()).await);
    }
    let mut rows = vec![format!("yes,north,{TRIGGER}")];
    rows.extend((1..=256).map(|at| format!("{},north,0.{at:03}", if at % 3 == 0 { "no" } else { "yes" })));
    let rows = Vec::from_iter(rows.iter().map(String::as_str));
    let [with, without, alone] =
        [&rows[..], &rows[1..], &rows[..1]].map(|rows| lone.table("x0", TargetKind::Class, rows));
    let mut task = Task::example().with_statistics(&models, &["clean"], 300);
    (task.opens_at_ms, task.closes_at_ms) = (now_ms(), now_ms() + 36_000_000);
    let prepared = prepare(&lone.node, &task, Some(&Declared::of(&without)))
        .await
        .unwrap();
    let reasons = Vec::from_iter(
        prepared
            .models
            .iter()
            .map(crate::private_eval::plan::Timed::fork_reason),
    );
    let division = "operator Div has unsupported attributes, types or shapes";
    assert_eq!(reasons, [None, Some(division), None, None, None]);

    let without = report(&lone, (&task, &prepared), &without).await;
    let alone = report(&lone, (&task, &prepared), &alone).await;
    assert_eq!(
        without[..3],
        [256, 171, 171],
        "the count, and the correct predictions on either path"
    );
    let sum = Vec::from_iter(without.iter().zip(alone).map(|(others, own)| others + own));
    assert_eq!(report(&lone, (&task, &prepared), &with).await, sum);
}
