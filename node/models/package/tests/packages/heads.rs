//! Packages with a head, run by real runners.

#![expect(clippy::unwrap_used, reason = "a test that panics is a test that fails")]

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fieldmark_fl::head::{Head, Linear, Projection};
use fieldmark_package::head::{self, NewHead};
use fieldmark_package::refitted::{self, Parameters};
use fieldmark_package::{Package, PackageError, RunnerBuilder, Source, VectorModel, pack};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE};
use fieldmark_supervisor::{Runner, RunnerSpec, SupervisorConfig};
use fieldmark_tensors::Tensor;

/// The width of the last hidden layer of `demo/assets/mlp`.
const MLP_WIDTH: usize = 128;

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path)
}

fn builder(home: &Path) -> RunnerBuilder {
    RunnerBuilder::new(
        home.join(".home"),
        SupervisorConfig::beside_current_exe().unwrap(),
    )
}

/// A head with two features and three outputs.
fn head(inputs: usize, bias: f32) -> Head {
    let matrix = (0_u8..7)
        .cycle()
        .take(2 * inputs)
        .map(|value| f32::from(value) - 3.0);
    Head {
        projection: Projection::new(vec![0.25; inputs], matrix.collect()).unwrap(),
        linear: Linear::new(vec![1.0, 0.0, 0.0, 1.0, -1.0, 2.0], vec![0.0, 0.5, bias]).unwrap(),
    }
}

fn attach(backbone: &Path, out: &Path, head: &Head) -> Result<(), PackageError> {
    let labels = ["low", "mid \"range\"", "high"].map(str::to_owned);
    let new = NewHead {
        fingerprint: None,
        name: "levels",
        version: "1.0.0",
        head,
        labels: &labels,
    };
    head::attach(backbone, out, &new)
}

async fn vector_model(builder: &RunnerBuilder, folder: &Path) -> VectorModel {
    let release = Package::read(folder).unwrap().hash().unwrap();
    Box::pin(builder.vector_model(&release, Source::Folder(folder)))
        .await
        .unwrap()
}

async fn run(builder: &RunnerBuilder, spec: RunnerSpec, inputs: &[Tensor]) -> Tensor {
    let runner = Box::pin(Runner::start(&builder.config, spec)).await.unwrap();
    let outputs = runner.infer(inputs.to_vec()).await.unwrap();
    runner.shutdown().await;
    let [output] = <[Tensor; 1]>::try_from(outputs).unwrap();
    output
}

/// Checks that a head on `backbone`, run for private records, is the head applied to the backbone's vector of this width.
async fn predicts_from_its_vector(backbone: &Path, width: usize) -> VectorModel {
    let home = tempfile::tempdir().unwrap();
    let (builder, out) = (builder(home.path()), home.path().join("levels"));
    let sample = Package::read(backbone).unwrap().sample().unwrap();
    let model = vector_model(&builder, backbone).await;
    let vectors = run(&builder, model.spec.clone(), &sample).await;
    assert_eq!(vectors.name, "embedding");
    assert_eq!(vectors.shape.get(1..), Some(&[i64::try_from(width).unwrap()][..]));
    let bytes = vectors.elements.to_bytes();
    let values = bytes
        .as_chunks::<4>()
        .0
        .iter()
        .map(|bytes| f32::from_le_bytes(*bytes));
    let first: Vec<f32> = values.take(width).collect();

    let head = head(width, 1.0);
    attach(backbone, &out, &head).unwrap();
    let package = Package::read(&out).unwrap();
    assert!(package.advice().is_empty() && package.placeholders().is_empty());
    let release = package.hash().unwrap();
    let mut spec = Box::pin(builder.prepare(&release, Source::Folder(&out)))
        .await
        .unwrap();
    spec.record_room = Duration::from_secs(10);
    let logits = run(&builder, spec.private(sample.clone()), &sample).await;
    assert_eq!((logits.name.as_str(), logits.shape.last()), ("logits", Some(&3)));
    let expected = head.linear.apply(&head.projection.features(&first));
    for (found, expected) in logits.numbers().into_iter().zip(expected) {
        assert!((found - f64::from(expected)).abs() < 1e-4, "{found} {expected}");
    }
    model
}

#[tokio::test]
async fn a_head_reads_the_last_hidden_layer_of_an_onnx_classifier() {
    for (name, width) in [("cnn", 64), ("mlp", MLP_WIDTH)] {
        let backbone = repository("demo/assets").join(name);
        let model = Box::pin(predicts_from_its_vector(&backbone, width)).await;
        assert_eq!(model.note, None);
    }
}

#[tokio::test]
async fn a_head_reads_the_last_hidden_layer_of_a_torchscript_classifier() {
    let backbone = repository("tests/fixtures/compress/digits");
    let model = Box::pin(predicts_from_its_vector(&backbone, 64)).await;
    assert_eq!(model.spec.hidden_layer.as_deref(), Some("head.weight"));
}

#[tokio::test]
async fn a_head_reads_one_of_the_outputs_of_a_python_model() {
    let folder = tempfile::tempdir().unwrap();
    let manifest = "[model]\nname = 'pair'\nversion = '2'\nruntime = 'python'\nartifact = 'predict.py'\n\
        [[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
        [[output]]\nname = 'same'\ndatatype = 'BYTES'\nshape = [-1]\n\
        [[output]]\nname = 'counts'\ndatatype = 'FP64'\nshape = [-1, 3]\n";
    let code = "def predict(model, inputs):\n    texts = list(inputs['text'])\n    \
        return {'same': texts, 'counts': [[len(text) + 0.5, 1.0, 4.0] for text in texts]}\n";
    let card = "---\nlicense: mit\n---\n";
    for (name, text) in [
        (MANIFEST_FILE, manifest),
        ("predict.py", code),
        ("README.md", card),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let model = Box::pin(predicts_from_its_vector(folder.path(), 3)).await;
    assert!(model.note.unwrap().contains("reads its output 'counts'"));
}

#[tokio::test]
async fn a_refitted_package_is_marked_and_keeps_the_backbone() {
    let home = tempfile::tempdir().unwrap();
    let [base, own] = ["base", "own"].map(|name| home.path().join(name));
    let backbone = repository("demo/assets/mlp");
    attach(&backbone, &base, &head(MLP_WIDTH, 1.0)).unwrap();
    assert_eq!(Package::read(&base).unwrap().private_data_refusal(), None);
    let parent = RecordId::new([7; 32]);
    let fitted = head(MLP_WIDTH, 2.0);
    refitted::write(&base, Some(parent), Parameters::Head(&fitted), &own).unwrap();
    assert_eq!(head::read(&own.join(HEAD_FILE)).unwrap(), head(MLP_WIDTH, 2.0));
    let weights = |folder: &Path| fs::read(folder.join("model.onnx")).unwrap();
    assert!(weights(&own) == weights(&backbone));

    let builder = builder(home.path());
    let packed = Box::pin(pack(&own, &builder)).await.unwrap();
    let release = packed.release;
    assert_eq!(
        (release.version.as_str(), release.parent),
        ("1.0.0+refitted", Some(parent))
    );
    assert_eq!(
        (release.license.as_str(), release.task.as_str()),
        ("apache-2.0", "image-classification")
    );
    assert!(release.summary.contains("not private") && packed.advice.concat().contains("not private"));
    let refusal = Package::read(&own).unwrap().private_data_refusal().unwrap();
    assert!(refusal.ends_with("--allow-private-data"), "{refusal}");
    let vectors = vector_model(&builder, &own).await;
    assert_eq!(
        vectors.release.outputs[0].shape,
        [-1, i64::try_from(MLP_WIDTH).unwrap()]
    );
}

#[test]
fn a_head_that_does_not_fit_is_rejected_and_nothing_is_overwritten() {
    let home = tempfile::tempdir().unwrap();
    let (backbone, out) = (repository("demo/assets/mlp"), home.path().join("out"));
    let error = attach(&backbone, &out, &head(5, 1.0)).unwrap_err();
    assert!(matches!(error, PackageError::NoVector { .. }), "{error}");
    attach(&backbone, &out, &head(MLP_WIDTH, 1.0)).unwrap();
    let error = attach(&backbone, &out, &head(MLP_WIDTH, 2.0)).unwrap_err();
    assert!(matches!(error, PackageError::Exists { .. }), "{error}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);

    let single = Head {
        linear: Linear::new(vec![1.0, 2.0], vec![0.0]).unwrap(),
        ..head(MLP_WIDTH, 1.0)
    };
    fs::write(out.join(HEAD_FILE), head::encode(&single)).unwrap();
    let error = Package::read(&out).unwrap_err().to_string();
    assert!(
        error.contains("has 1 outputs, but fieldmark.toml declares 3"),
        "{error}"
    );
}

#[test]
fn editing_a_new_package_leaves_the_stored_backbone_unchanged() {
    let home = tempfile::tempdir().unwrap();
    let [stored, own] = ["serving/hash", "own"].map(|name| home.path().join(name));
    fs::create_dir_all(&stored).unwrap();
    for file in fs::read_dir(repository("demo/assets/mlp")).unwrap().flatten() {
        fs::copy(file.path(), stored.join(file.file_name())).unwrap();
    }
    attach(&stored, &own, &head(MLP_WIDTH, 1.0)).unwrap();
    fs::write(own.join("model.onnx"), "edited").unwrap();
    assert!(fs::read(stored.join("model.onnx")).unwrap() != b"edited");
}
