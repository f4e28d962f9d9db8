//! Corrections of real converters' graphs, run by ONNX Runtime.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    reason = "a test that panics is a test that fails"
)]

use std::fs;
use std::path::Path;

use fieldmark_fl::head::anchored::{Node, Row, Test, Tree, Truth, table};
use fieldmark_fl::table::{Correction, Layout, Model};
use fieldmark_package::refitted::{self, Parameters};
use fieldmark_package::starter::{Start, start};
use fieldmark_package::table::{Correctable, InputCells};
use fieldmark_package::{Package, RunnerBuilder, Source, inspect};
use fieldmark_prediction::conditions::input_of;
use fieldmark_prediction::{Classifier, Signature};
use fieldmark_protocol::manifest::{Input, Role};
use fieldmark_protocol::task::ColumnLevels;
use fieldmark_supervisor::{Runner, SupervisorConfig};
use fieldmark_tensors::{Datatype, Elements, Tensor};

const ROWS: usize = 30;
const NUMBERS: [f32; 5] = [-1.0, 0.0, 0.5, 1.0, 2.0];
/// Each with the start of its SHA-256 after two corrections. If that changes, published results no longer verify.
const FIXTURES: [(&str, &str); 4] = [
    ("tabular/fraud-a", "99c639526a54d1c5"),
    ("exports/customers", "16bd4a7d5db71cf4"),
    ("frameworks/boosted/model", "964222442c552349"),
    ("exports/rent", "2f49c7a881edb156"),
];

/// The package of a fixture, and its signature with names for all columns.
async fn imported(fixture: &str, home: &Path) -> (Package, Signature) {
    let options = Start {
        from: format!(
            "{}/../../../tests/fixtures/{fixture}.onnx",
            env!("CARGO_MANIFEST_DIR")
        )
        .into(),
        into: Some(home.join("model")),
        ..Start::default()
    };
    let package = Package::read(&Box::pin(start(&options, None)).await.unwrap().folder).unwrap();
    let mut signature = Signature::of(package.manifest());
    for input in signature
        .inputs
        .iter_mut()
        .filter(|input| input.columns.is_empty())
    {
        input.columns = (0..input.shape[1])
            .map(|at| format!("{}{at}", input.name))
            .collect();
    }
    (package, signature)
}

fn tensor(input: &Input, rows: usize) -> Tensor {
    let shape = [i64::try_from(rows).unwrap(), input.shape[1]];
    let cells = 0..rows * input.columns.len();
    let numbers = cells.clone().map(|at| NUMBERS[(at + input.name.len()) % 5]);
    // The fixtures fail on unknown categories.
    let words = match input.name.as_str() {
        "channel" => ["web", "shop", "app"],
        _ => ["north", "south", "west"],
    };
    match input.datatype.as_str() {
        "BYTES" => Tensor::texts(&input.name, shape, cells.map(|at| words[at % 3])),
        "FP32" => Tensor::fp32(&input.name, shape, &Vec::from_iter(numbers)),
        _ => Tensor {
            name: input.name.clone(),
            datatype: Datatype::Fp64,
            shape: shape.into(),
            elements: Elements::Dense(
                Vec::from_iter(numbers.flat_map(|x| f64::from(x).to_le_bytes())).into(),
            ),
        },
    }
}

async fn run(package: &Package, signature: &Signature) -> Vec<Tensor> {
    let builder = RunnerBuilder::new(
        package.folder().join(".home"),
        SupervisorConfig::beside_current_exe().unwrap(),
    );
    let release = package.hash().unwrap();
    let spec = Box::pin(builder.prepare(&release, Source::Folder(package.folder()))).await;
    let runner = Box::pin(Runner::start(&builder.config, spec.unwrap()))
        .await
        .unwrap();
    let outputs = runner
        .infer(Vec::from_iter(
            signature.inputs.iter().map(|input| tensor(input, ROWS)),
        ))
        .await;
    runner.shutdown().await;
    outputs.unwrap()
}

/// Categories for strings and for the first column, and ranges for the others.
fn levels(signature: &Signature) -> Vec<ColumnLevels> {
    let column = |(at, name): (usize, String)| {
        let is_listed = at == 0 || input_of(signature, &name).unwrap().0.datatype == "BYTES";
        let mut levels = ColumnLevels {
            name,
            ..ColumnLevels::default()
        };
        match is_listed {
            true => levels.categories = ["0", "1", "web"].map(str::to_owned).into(),
            false => levels.edges_micro = vec![0, 1_000_000],
        }
        levels
    };
    signature.columns().into_iter().enumerate().map(column).collect()
}

fn example(signature: &Signature) -> (Layout, Correction) {
    let range = signature.labels.is_empty().then_some((-5e3, 5e3));
    let layout = Layout::of_levels(&levels(signature), &signature.labels, range).unwrap();
    let mut model = Model::constant(&layout);
    for (value, at) in model
        .effects
        .iter_mut()
        .flatten()
        .chain(&mut model.intercept)
        .zip((0..23_u16).cycle())
    {
        *value = f32::from(at * at * at % 23) / 7.0 - 1.6;
    }
    (layout, Correction { slope: 0.3, model })
}

fn cells(signature: &Signature, layout: &Layout, row: usize) -> Vec<u16> {
    Vec::from_iter(layout.columns().iter().map(|column| {
        let (input, at) = input_of(signature, &column.name).unwrap();
        let values = tensor(input, ROWS);
        let at = row * input.columns.len() + at;
        match values.datatype {
            Datatype::Bytes => column.of_category(str::from_utf8(&values.text_elements()[at]).unwrap()),
            _ => column.of_number(values.numbers()[at] as f32),
        }
    }))
}

#[tokio::test]
async fn a_model_that_is_corrected_twice_keeps_its_interface_and_predicts_as_the_trainer() {
    for (fixture, hash) in FIXTURES {
        let home = tempfile::tempdir().unwrap();
        let (package, mut signature) = imported(fixture, home.path()).await;
        if fixture == "tabular/fraud-a" {
            signature.rules.decision.positive = Some(signature.labels[0].clone());
            signature.rules.decision.threshold = Some(0.2.try_into().unwrap());
        }
        let path = package.folder().join(&package.manifest().model.artifact);
        let record = Vec::from_iter(signature.inputs.iter().map(|input| tensor(input, 1)));
        let facts = || {
            format!(
                "{:?} {:?} {:?}",
                package.table_facts(),
                inspect::encoders(&path),
                inspect::roles(&path)
            )
        };
        let original = facts();
        let (layout, correction) = example(&signature);
        let mut before = run(&package, &signature).await;
        for _ in 0..2 {
            let file = fs::read(&path).unwrap();
            let corrected = Correctable::new(&file, &signature).unwrap().encode(
                &levels(&signature),
                &layout,
                &correction,
            );
            fs::remove_file(&path).unwrap();
            fs::write(&path, corrected.unwrap()).unwrap();
            assert_eq!(facts(), original);
            inspect::stateless(&path, &record).unwrap();
            let after = run(&package, &signature).await;
            for (old, new) in before.iter().zip(&after) {
                assert_eq!(
                    (&old.name, old.datatype, &old.shape),
                    (&new.name, new.datatype, &new.shape)
                );
            }
            let [old, new] = [&before, &after].map(|outputs| outputs.last().unwrap().numbers());
            let width = old.len() / ROWS;
            for (row, (old, new)) in old.chunks(width).zip(new.chunks(width)).enumerate() {
                let offsets = layout.offsets(&Vec::from_iter(old.iter().map(|value| *value as f32)));
                let expected = correction.predict(&layout, &cells(&signature, &layout, row), &offsets);
                for (found, expected) in new.iter().zip(expected.into_iter().map(f64::from)) {
                    assert!(
                        (found - expected).abs() <= 1e-4 * expected.abs(),
                        "{fixture}: {found} {expected}"
                    );
                }
            }
            assert_label_follows(&signature, &after);
            before = after;
        }
        let release = package.hash().unwrap();
        let found = release.entry_artifact().unwrap().sha256.to_string();
        assert!(found.starts_with(hash), "{fixture}: {found}");
    }
}

/// A refit on the fixture's rows, with a further tree that has both kinds of split.
fn boosted(cells: &InputCells, features: &[Vec<f32>], classes: usize) -> table::Boosted {
    let truth = |row: usize| match classes {
        0 => Truth::Value(100.0 * (row % 5) as f64 + 70.0 * (row % 3) as f64),
        _ => Truth::Classes(vec![(row % 5 + row % 3) % classes]),
    };
    let truths = Vec::from_iter((0..ROWS).map(truth));
    let row = |at: usize| Row {
        features: &features[at % ROWS],
        truth: &truths[at % ROWS],
        unit: at as u64,
    };
    let rows = Vec::from_iter((0..5 * ROWS).map(row));
    let mut model = table::refit(&cells.are_categories(), &rows).unwrap().model;
    let split = |column, test, first| Node::Split { column, test, first };
    let nodes = vec![
        split(0, Test::Equal(0), 1),
        Node::Leaf(0.5),
        split(model.bins.len() - 1, Test::AtMost(1), 3),
        Node::Leaf(-0.25),
        Node::Leaf(1.0),
    ];
    model.trees.push(Tree { output: 0, nodes });
    model
}

#[tokio::test]
async fn a_refitted_graph_keeps_its_interface_and_predicts_as_the_fit() {
    for (fixture, _) in FIXTURES {
        let home = tempfile::tempdir().unwrap();
        let (package, signature) = imported(fixture, home.path()).await;
        let (before, classes) = (run(&package, &signature).await, signature.labels.len());
        let inputs = Vec::from_iter(signature.inputs.iter().map(|input| tensor(input, ROWS)));
        let scores = |outputs: &[Tensor]| {
            let numbers = Vec::from_iter(
                outputs
                    .last()
                    .unwrap()
                    .numbers()
                    .iter()
                    .map(|value| *value as f32),
            );
            Vec::from_iter(numbers.chunks(numbers.len() / ROWS).map(<[f32]>::to_vec))
        };
        let mut cells = InputCells::new(&signature).unwrap();
        let features = Vec::from_iter(scores(&before).into_iter().enumerate().map(|(row, parent)| {
            let offsets = if classes == 0 {
                parent
            } else {
                table::offsets(&parent)
            };
            [cells.read(&inputs, row).unwrap(), offsets].concat()
        }));
        let model = boosted(&cells, &features, classes);
        let file = fs::read(package.folder().join(&package.manifest().model.artifact)).unwrap();
        let graph = Correctable::new(&file, &signature)
            .unwrap()
            .encode_boosted(&cells, &model)
            .unwrap();
        let out = home.path().join("refitted");
        refitted::write(package.folder(), None, Parameters::Graph(&graph), &out).unwrap();
        let written = Package::read(&out).unwrap();
        assert!(written.private_data_refusal().is_some());
        assert_eq!(written.manifest().inputs, package.manifest().inputs);
        // The encoders decide how requests are stored, so they must have no category of the private rows.
        let encoders = |own: &Package| inspect::encoders(&own.folder().join(&own.manifest().model.artifact));
        assert_eq!(encoders(&written), encoders(&package), "{fixture}");

        let after = run(&written, &signature).await;
        for (old, new) in before.iter().zip(&after) {
            assert_eq!(
                (&old.name, old.datatype, &old.shape),
                (&new.name, new.datatype, &new.shape)
            );
        }
        assert_label_follows(&signature, &after);
        for (features, found) in features.iter().zip(scores(&after)) {
            let mut expected = model.scores(features).unwrap();
            if classes > 0 {
                expected.splice(0..0, (classes == 2).then_some(0.0));
                let total: f32 = expected.iter().map(|logit| logit.exp()).sum();
                expected = expected.iter().map(|logit| logit.exp() / total).collect();
            }
            assert_eq!(found.len(), expected.len());
            for (found, expected) in found.iter().zip(expected) {
                assert!(
                    (found - expected).abs() <= 1e-4 * expected.abs().max(1.0),
                    "{fixture}: {found} {expected}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_refitted_graph_is_recognised_in_another_directory_or_package() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let (parent, _) = imported("tabular/fraud-a", home.path()).await;
    assert!(parent.private_data_refusal().is_none());
    let artifact = &parent.manifest().model.artifact;
    let (own, refit) = (parent.folder().join(artifact), path("refitted"));
    let graph = fs::read(&own).unwrap();
    refitted::write(parent.folder(), None, Parameters::Graph(&graph), &refit).unwrap();

    fs::create_dir(path("copy")).unwrap();
    fs::copy(refit.join(artifact), path("copy/model.onnx")).unwrap();
    let options = Start {
        from: path("copy"),
        into: Some(path("imported")),
        ..Start::default()
    };
    let started = Box::pin(start(&options, None)).await.unwrap();
    assert!(Package::read(&started.folder).unwrap().manifest().is_refitted());

    fs::remove_file(&own).unwrap();
    fs::copy(refit.join(artifact), &own).unwrap();
    let overwritten = Package::read(parent.folder()).unwrap();
    assert!(overwritten.private_data_refusal().is_some());
    let manifest = fs::read_to_string(parent.folder().join("fieldmark.toml")).unwrap();
    assert!(
        overwritten
            .with_mark(manifest)
            .unwrap()
            .contains("refitted = true")
    );
}

fn assert_label_follows(signature: &Signature, outputs: &[Tensor]) {
    let Ok(classifier) = Classifier::new(signature, &[]) else {
        return;
    };
    let mut by_label = classifier.clone();
    by_label.threshold = None;
    for mut prediction in by_label.read(outputs).unwrap() {
        let label = prediction.class();
        prediction.named = None;
        classifier.decide(&mut prediction);
        assert_eq!(label, prediction.class());
    }
}

#[tokio::test]
async fn what_cannot_be_corrected_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let (package, mut signature) = imported("tabular/fraud-a", home.path()).await;
    let file = fs::read(package.folder().join(&package.manifest().model.artifact)).unwrap();
    let model = Correctable::new(&file, &signature).unwrap();
    let (layout, correction) = example(&signature);
    let mut levels = levels(&signature);
    levels[0].name = "absent".to_owned();
    assert!(
        model
            .encode(&levels, &layout, &correction)
            .unwrap_err()
            .contains("'absent'")
    );
    assert!(Correctable::new(&file[..file.len() / 2], &signature).is_err());
    signature.outputs[1].role = Some(Role::DecisionValues);
    assert!(
        Correctable::new(&file, &signature)
            .unwrap_err()
            .contains("decision values")
    );
}
