//! Hostile graphs against batches: each is either refused, or gives a row the same outputs among any others.

use std::path::Path;

use fieldmark_node_data::TargetKind;
use fieldmark_package::inspect::{self, NotStateless, RowWise};
use fieldmark_protocol::task::Task;
use fieldmark_serving::Model;
use fieldmark_tensors::Tensor;

use super::graphs::Value::{Fill, Int, Ints};
use super::graphs::{self, Graph, LAYERS, Layer, model, record};
use super::stateless::{VALUES, classifier_manifest, file, payment, report, runner};
use super::{Curious, TRIGGER};
use crate::home::now_ms;
use crate::http::testing;
use crate::inference::runners::stateless::{BATCH_ROWS, row, stacked};
use crate::private_eval::declared::Declared;
use crate::private_eval::independence::Lone;
use crate::private_eval::private::batches::Batches;
use crate::private_eval::trial::prepare;

const ROWS: i64 = 128;
/// Values of `TensorProto.DataType`.
const FLOAT: i64 = 1;
const DOUBLE: i64 = 11;

fn check(bytes: &[u8]) -> Result<RowWise, NotStateless> {
    inspect::row_wise(file(bytes).path(), &stacked(&[&record(0.5); BATCH_ROWS]))
}

fn challenge(models: &[fieldmark_protocol::RecordId]) -> Task {
    let mut task = Task::example().with_statistics(models, &["clean"], 40_000);
    (task.opens_at_ms, task.closes_at_ms) = (now_ms(), now_ms() + 36_000_000);
    task
}

/// Every third position keeps its value, and the others take each value in turn.
async fn compare_among_others(bytes: &[u8], name: &str) {
    let values = Vec::from_iter(
        VALUES
            .into_iter()
            .chain([std::f32::consts::PI, 100.0, -720.0, 1e9]),
    );
    let batch = |others: &f32| {
        let own = values.iter().cycle().take(BATCH_ROWS).enumerate();
        let records = Vec::from_iter(own.map(|(at, own)| record(if at % 3 == 0 { *own } else { *others })));
        stacked(&std::array::from_fn(|at| records[at].as_slice()))
    };
    let artifact = file(bytes);
    let runner = runner(artifact.path(), batch(&0.5)).await;
    let outputs = runner
        .infer_each(values.iter().map(batch).collect())
        .await
        .unwrap()
        .outputs;
    let outputs = Vec::from_iter(outputs.into_iter().map(Option::unwrap));
    for at in (0..BATCH_ROWS).step_by(3) {
        let expected = row(&outputs[0], at).unwrap();
        let are_equal = outputs.iter().all(|found| row(found, at).unwrap() == expected);
        assert!(are_equal, "{name}, row {at}");
    }
    runner.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_graphs_give_a_row_the_same_outputs_among_any_others() {
    let mut accepted = 0;
    for (seed, last) in (0..30).zip(LAYERS.into_iter().cycle()) {
        let bytes = model(seed, |graph, x| {
            let layer = graph.pick(&LAYERS);
            let scores = layer(graph, x);
            last(graph, &scores)
        });
        if check(&bytes).is_ok() {
            accepted += 1;
            compare_among_others(&bytes, &format!("seed {seed}")).await;
        }
    }
    assert!(accepted >= 10, "{accepted}");
}

/// Vectorised kernels can choose one formula for all values in a register. The outputs are the leading and the last bits of a result.
#[tokio::test(flavor = "multi_thread")]
async fn no_function_in_double_precision_rounds_a_row_by_its_neighbours() {
    for operator in ["Exp", "Log", "Sqrt", "Reciprocal", "Sigmoid", "Tanh", "Pow"] {
        let bytes = model(0, |graph, _| {
            let x = graph.cast("x", DOUBLE);
            let exact = graph.op(operator, &[x.as_str(); 2][..1 + usize::from(operator == "Pow")]);
            let leading = graph.cast(&exact, FLOAT);
            let rounded = graph.cast(&leading, DOUBLE);
            let rest = graph.op("Sub", &[&exact, &rounded]);
            let rest = graph.cast(&rest, FLOAT);
            graph.with("Concat", &[&leading, &rest], vec![("axis", Int(1))])
        });
        check(&bytes).unwrap();
        compare_among_others(&bytes, operator).await;
    }
}

/// A square matrix with a row for each record, so that no shape shows which axis an operator takes.
fn square(graph: &mut Graph, x: &str) -> String {
    graph.weighted("MatMul", x, [2, ROWS])
}

#[test]
fn graphs_in_which_a_row_could_change_or_fail_another_are_refused_by_name() {
    let layers: [(&str, Layer); 13] = [
        ("Sin", |graph, x| graph.op("Sin", &[x])),
        ("ReduceSum", graphs::mixes_rows),
        ("Gather", graphs::fails),
        ("CumSum", |graph, x| graph.listed("CumSum", x, &[&[-2]])),
        ("Gather", |graph, x| {
            graph.listed("Gather", x, &[&[0; BATCH_ROWS]])
        }),
        ("Slice", |graph, x| {
            let first = graph.listed("Slice", x, &[&[0], &[1], &[0]]);
            graph.op("Add", &[x, &first])
        }),
        ("Transpose", |graph, x| {
            let square = square(graph, x);
            let turned = graph.with("Transpose", &[&square], vec![("perm", Ints(vec![1, 0]))]);
            graph.weighted("MatMul", &turned, [ROWS, 2])
        }),
        ("MatMul", |graph, x| {
            let weights = graph.weights([ROWS, ROWS]);
            graph.op("MatMul", &[&weights, x])
        }),
        ("ArgMax", |graph, x| {
            let square = square(graph, x);
            graph.with("ArgMax", &[&square], vec![("keepdims", Int(0))]);
            x.to_owned()
        }),
        ("Add", |graph, x| {
            let flat = graph.listed("Reshape", "hit", &[&[-1]]);
            graph.op("Add", &["hit", &flat]);
            x.to_owned()
        }),
        ("Softmax", |graph, x| {
            let flat = graph.listed("Reshape", "hit", &[&[-1]]);
            graph.op("Softmax", &[&flat]);
            x.to_owned()
        }),
        ("OneHotEncoder", |graph, x| {
            graph.with(
                "ml.OneHotEncoder",
                &["at"],
                vec![("cats_int64s", Ints(vec![0])), ("zeros", Int(0))],
            );
            x.to_owned()
        }),
        ("'y'", |graph, x| graph.listed("Reshape", x, &[&[2, -1]])),
    ];
    for (name, layer) in layers {
        let reason = check(&model(0, layer)).unwrap_err().to_string();
        assert!(reason.contains(name), "{name}: {reason}");
    }
}

#[test]
fn a_string_on_which_a_converted_pipeline_fails_never_enters_a_batch() {
    for name in ["fraud-a", "fraud-b"] {
        let path =
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../tests/fixtures/tabular/{name}.onnx"));
        let filler = payment("web");
        let checked = inspect::row_wise(&path, &stacked(&[&filler; BATCH_ROWS])).unwrap();
        let batches = Batches { filler, checked };
        let admitted = ["app", "phone", "", "app\0"].map(|word| batches.admits(&payment(word)));
        assert_eq!(admitted, [true, false, false, false], "{name}");
        assert!(!batches.admits(&[Tensor::texts("channel", [1, 1], ["web"])]));
    }
}

/// The graph was not checked, as if the runtime had a fault.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_fails_anyway_costs_only_the_record_that_caused_it() {
    let batches = Batches {
        filler: record(0.5),
        checked: RowWise::default(),
    };
    let (folder, sample) = (
        tempfile::tempdir().unwrap(),
        stacked(&[&batches.filler; BATCH_ROWS]),
    );
    let curious = Curious::onnx(model(0, graphs::fails));
    let (_, servable) = curious.servable(folder.path(), Some(sample)).await;
    let loaded = Model::load(servable).await.unwrap();
    let records = [1.0, TRIGGER, 2.0, 3.0].map(record);
    let (outputs, _) = batches.infer(&loaded, &records, &[5, 9, 127, 5]).await.unwrap();
    let second = |outputs: Vec<Tensor>| outputs[0].numbers()[1];
    let found = Vec::from_iter(outputs.into_iter().map(|outputs| outputs.map(second)));
    assert_eq!(found, [Some(1.0), None, Some(2.0), Some(3.0)]);
}

/// Predicts `no` at the first half of the positions.
fn reads_its_position(graph: &mut Graph, x: &str) -> String {
    let shape = graph.op("Shape", &[x]);
    let ones = graph.with("ConstantOfShape", &[&shape], vec![("value", Fill(1))]);
    let counts = graph.listed("CumSum", &ones, &[&[0]]);
    let counts = graph.cast(&counts, FLOAT);
    let (slopes, offsets) = (graph.floats(&[2], &[0.0, 1.0]), graph.floats(&[2], &[64.5, 0.0]));
    let scores = graph.op("Mul", &[&counts, &slopes]);
    graph.op("Add", &[&scores, &offsets])
}

/// The record in question comes first, so it moves every other record, and one of them into the next chunk.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_to_a_report_in_batches() {
    let lone = Lone::start();
    let mut models = Vec::new();
    for layer in [|_, x| x.to_owned(), graphs::subnormal] as [Layer; 2] {
        let package = lone.package(("onnx", "model.onnx", &model(0, layer)), &classifier_manifest());
        models.push(testing::publish(&lone.node, package.path()).await);
    }
    let mut rows = vec![format!("yes,north,{TRIGGER}")];
    rows.extend((1..=4096).map(|at| format!("{},north,0.{at:04}", if at % 4 == 0 { "no" } else { "yes" })));
    let rows = Vec::from_iter(rows.iter().map(String::as_str));
    let [with, without, alone] =
        [&rows[..], &rows[1..], &rows[..1]].map(|rows| lone.table("x0", TargetKind::Class, rows));
    let task = challenge(&models);
    let prepared = prepare(&lone.node, &task, Some(&Declared::of(&without)))
        .await
        .unwrap();
    assert!(prepared.models.iter().all(|timed| timed.batches().is_some()));
    let without = report(&lone, (&task, &prepared), &without).await;
    let alone = report(&lone, (&task, &prepared), &alone).await;
    assert_eq!(
        without[..3],
        [4096, 3072, 3072],
        "the count, and the correct predictions"
    );
    let sum = Vec::from_iter(without.iter().zip(alone).map(|(others, own)| others + own));
    assert_eq!(report(&lone, (&task, &prepared), &with).await, sum);
}

/// The model would be right about every record if their order decided their positions.
#[tokio::test(flavor = "multi_thread")]
async fn a_graph_learns_nothing_from_a_position() {
    let lone = Lone::start();
    let package = lone.package(
        ("onnx", "model.onnx", &model(0, reads_its_position)),
        &classifier_manifest(),
    );
    let task = challenge(&[testing::publish(&lone.node, package.path()).await]);
    let rows = Vec::from_iter((0..4096).map(|at| {
        let label = if at % ROWS < ROWS / 2 { "no" } else { "yes" };
        format!("{label},north,0.{at:04}")
    }));
    let rows = Vec::from_iter(rows.iter().map(String::as_str));
    let data = lone.table("x0", TargetKind::Class, &rows);
    let prepared = prepare(&lone.node, &task, Some(&Declared::of(&data)))
        .await
        .unwrap();
    assert!(prepared.models[0].batches().is_some());
    let correct = report(&lone, (&task, &prepared), &data).await[1];
    // Eight standard deviations.
    assert!(correct.abs_diff(2048) < 256, "{correct}");
}
