//! Packages of additive models, run by ONNX Runtime.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that panics is a test that fails"
)]

use fieldmark_fl::table::{Cells, Column, Layout, Model};
use fieldmark_package::table::{MODEL_FILE, NewModel, Provenance};
use fieldmark_package::{Package, PackageError, RunnerBuilder, Source, inspect};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{CARD_FILE, Input};
use fieldmark_protocol::task::{ColumnKind, Contract, ContractClass, ContractColumn};
use fieldmark_supervisor::{Runner, SupervisorConfig};
use fieldmark_tensors::Tensor;

const NAMES: [&str; 3] = ["value", "Größe \"x\"\n`y`", "probabilities"];
const ROWS: u8 = 55;
const NUMBERS: [f32; 11] = [
    f32::NEG_INFINITY,
    (-2.0_f32).next_down(),
    -2.0,
    (-0.3_f32).next_down(),
    -0.3,
    -0.0,
    0.0,
    0.0_f32.next_up(),
    7.0,
    f32::INFINITY,
    f32::NAN,
];
const STRINGS: [&str; 5] = ["shop", "01067", "Shop", "1067", ""];

/// Numeric and categorical columns in turn; regression if there are no classes.
fn example(names: &[impl AsRef<str>], classes: usize) -> (Layout, Model) {
    let mut contract = Contract::default();
    for (at, name) in names.iter().enumerate() {
        let mut column = ContractColumn {
            name: name.as_ref().to_owned(),
            ..ContractColumn::default()
        };
        if at % 2 == 0 {
            (column.min_micro, column.max_micro, column.edges_micro) =
                (Some(-2_000_000), Some(0), vec![-300_000]);
        } else {
            (column.kind, column.categories) = (ColumnKind::Category, vec!["shop".into(), "01067".into()]);
        }
        contract.columns.push(column);
    }
    contract.classes.extend((0..classes).map(|class| ContractClass {
        name: format!("c{class}"),
        ..ContractClass::default()
    }));
    let layout = Layout::new(&contract, (classes == 0).then_some((-2.1, 0.1))).unwrap();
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
    (layout, model)
}

fn package<'a>((layout, model): &'a (Layout, Model), provenance: Provenance<'a>) -> NewModel<'a> {
    NewModel {
        name: "risk",
        version: "1.1.0",
        parent: Some(RecordId::new([7; 32])),
        license: "mit",
        about: "Fraud.",
        layout,
        model,
        statistics: None,
        provenance,
    }
}

fn wide(columns: usize) -> Vec<String> {
    (0..columns).map(|at| format!("x{at}")).collect()
}

/// The number and the string that a row has in a column.
fn values(row: u8, column: &str) -> (f32, &'static str) {
    let at: usize = column.bytes().chain([row]).map(usize::from).sum();
    (NUMBERS[at % NUMBERS.len()], STRINGS[at % STRINGS.len()])
}

fn tensor(input: &Input) -> Tensor {
    let rows = (0..ROWS).flat_map(|row| input.columns.iter().map(move |column| values(row, column)));
    let (numbers, strings): (Vec<f32>, Vec<&str>) = rows.unzip();
    let shape = [i64::from(ROWS), input.shape[1]];
    match input.datatype.as_str() {
        "FP32" => Tensor::fp32(&input.name, shape, &numbers),
        _ => Tensor::texts(&input.name, shape, strings),
    }
}

#[tokio::test]
async fn onnx_runtime_predicts_as_the_model_at_edges_and_for_missing_and_unknown_values() {
    let long = "n".repeat(256);
    for (example, inputs) in [
        (example(&NAMES, 0), 3),
        (example(&NAMES, 2), 3),
        (example(&wide(32), 3), 32),
        (example(&wide(33), 2), 2),
        (example(&["a", &long, "b"], 2), 2),
        (example(&["fieldmark/1", "a"], 0), 2),
    ] {
        let home = tempfile::tempdir().unwrap();
        let (out, (layout, model)) = (home.path().join("risk"), &example);
        package(&example, Provenance::Base).write(&out).unwrap();
        let read = Package::read(&out).unwrap();
        assert!(read.advice().is_empty() && read.placeholders().is_empty());
        assert_eq!(read.sample().unwrap().len(), inputs);
        assert_eq!(
            inspect::encoders(&out.join(MODEL_FILE)).unwrap().categories.len(),
            layout.columns().len() / 2
        );
        let builder = RunnerBuilder::new(
            home.path().join(".home"),
            SupervisorConfig::beside_current_exe().unwrap(),
        );
        let spec = Box::pin(builder.prepare(&read.hash().unwrap(), Source::Folder(&out)))
            .await
            .unwrap();
        let runner = Box::pin(Runner::start(&builder.config, spec)).await.unwrap();
        let outputs = runner
            .infer(Vec::from_iter(read.manifest().inputs.iter().map(tensor)))
            .await
            .unwrap();
        runner.shutdown().await;
        let expected = Vec::from_iter((0..ROWS).flat_map(|row| {
            let cell = |column: &Column| match column.cells {
                Cells::Edges(_) => column.of_number(values(row, &column.name).0),
                Cells::Categories(_) => column.of_category(values(row, &column.name).1),
            };
            model.predict(layout, &Vec::from_iter(layout.columns().iter().map(cell)))
        }));
        let found = outputs[0].numbers();
        assert_eq!(found.len(), expected.len());
        for (found, expected) in found.into_iter().zip(expected.into_iter().map(f64::from)) {
            assert!(
                (found - expected).abs() <= 1e-5 * expected.abs(),
                "{found} {expected}"
            );
        }
    }
}

/// If this fails, published results no longer verify.
#[test]
fn the_recomputed_files_keep_their_bytes() {
    let hashes = [example(&NAMES, 0), example(&NAMES, 2), example(&wide(33), 3)].map(|example| {
        let files = package(&example, Provenance::Base).files();
        let pinned = files.iter().filter(|(path, _)| *path != CARD_FILE);
        Vec::from_iter(pinned.map(|(path, bytes)| format!("{path} {:.16}", blake3::hash(bytes).to_string())))
            .join(", ")
    });
    assert_eq!(
        hashes,
        [
            "model.onnx be05e8a9f0eb9647, fieldmark.toml a2cedb3b3dce8858, sample.json e2f3a7ce76bd6e14",
            "model.onnx c000ff2a6236a601, fieldmark.toml 9214ad44102e26a3, sample.json e2f3a7ce76bd6e14",
            "model.onnx f07865700e31527e, fieldmark.toml 8a07fb6d23bfbacb, sample.json 9e47b2a139a1bd46"
        ]
    );
}

#[test]
fn a_refitted_model_is_marked_and_its_card_draws_the_largest_effect_first() {
    let out = tempfile::tempdir().unwrap();
    let mut small = example(&["amount", "channel"], 2);
    small.1.effects = vec![vec![0.0, -0.5, 0.5, 0.0, 0.25], vec![2.0, -1.0, 0.0, 0.0]];
    let new = package(&small, Provenance::Refitted);
    new.write(out.path()).unwrap();
    assert!(matches!(new.write(out.path()), Err(PackageError::Exists { .. })));
    let refusal = Package::read(out.path()).unwrap().private_data_refusal().unwrap();
    assert!(refusal.starts_with("risk@1.1.0+refitted: the model is not private"));
    let card = std::fs::read_to_string(out.path().join(CARD_FILE)).unwrap();
    let places = [
        "Warning: the model is not private",
        "**`channel`** changes the logit of `c1` by 0.75",
        "│████████ +2      shop",
        " ████│         -1      01067",
        "▁▁▁▁▁▁▁▁▁▁▁▁████████████ -0.5\n    -2          -0.3        0\n    below 0, above 0, missing +0.25",
    ];
    assert!(places.map(|text| card.find(text).expect(&card)).is_sorted());

    let (_, card) = package(&example(&wide(600), 3), Provenance::Refitted)
        .files()
        .pop()
        .unwrap();
    assert!(card.len() < 60 << 10 && card.ends_with(b"are not drawn.\n"));
}
