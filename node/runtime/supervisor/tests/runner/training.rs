//! Gradients for private records: those that PyTorch computes, of each record alone.

use super::private::{answer, private};
use super::{NAME, config, traced_network};
use fieldmark_supervisor::{InferError, Loss, Runner, RunnerSpec, Runtime, StartError, Training};
use fieldmark_tensors::{Datatype, Elements, Tensor};
use serde_json::Value;
use std::path::{Path, PathBuf};

const HEAD: [&str; 2] = ["head.weight", "head.bias"];

fn fixture(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures/training");
    folder.join(name)
}

fn training(parameters: &[&str], loss: Loss) -> Training {
    Training {
        parameters: parameters.iter().map(|name| (*name).to_owned()).collect(),
        loss,
    }
}

async fn load(path: &Path, parameters: &[&str], loss: Loss) -> Result<Runner, StartError> {
    let spec = RunnerSpec::new(NAME, Runtime::TorchScript, path).training(training(parameters, loss));
    Runner::start(&config(), spec).await
}

async fn refusal(path: &Path, parameters: &[&str]) -> String {
    load(path, parameters, Loss::CrossEntropy)
        .await
        .unwrap_err()
        .to_string()
}

/// Images as `make.py` draws them.
fn images(rows: u8) -> Tensor {
    let values = (0..usize::from(rows) * 64).map(|at| u8::try_from(at % 17).unwrap());
    let values: Vec<f32> = values.map(|value| f32::from(value) / 16.0).collect();
    Tensor::fp32("x", [i64::from(rows), 64], &values)
}

fn classes(classes: &[i64]) -> Tensor {
    let bytes: Vec<u8> = classes.iter().flat_map(|class| class.to_le_bytes()).collect();
    Tensor {
        name: "truths".into(),
        datatype: Datatype::Int64,
        shape: vec![i64::try_from(classes.len()).unwrap()],
        elements: Elements::Dense(bytes.into()),
    }
}

fn weights(values: &[f32]) -> Tensor {
    Tensor::fp32("weights", [i64::try_from(values.len()).unwrap()], values)
}

fn expected(model: &str, what: &str) -> Vec<f32> {
    let text = std::fs::read_to_string(fixture("expected.json")).unwrap();
    let all: Value = serde_json::from_str(&text).unwrap();
    serde_json::from_value(all[model][what].clone()).unwrap()
}

async fn gradient(runner: &Runner, inputs: Vec<Tensor>) -> Vec<f64> {
    runner.infer(inputs).await.unwrap()[0].numbers()
}

#[tokio::test]
async fn gradients_are_those_of_pytorch_and_nothing_of_one_request_reaches_the_next() {
    let cases = [
        ("classes", Loss::CrossEntropy, classes(&[2, 0])),
        (
            "numbers",
            Loss::SquaredError,
            Tensor::fp32("truths", [2, 1], &[1.5, -2.0]),
        ),
    ];
    for (model, loss, truths) in cases {
        let runner = load(&fixture(&format!("{model}.pt")), &HEAD, loss).await.unwrap();
        let own = expected(model, "weights");
        let ask = |values: &[f32]| vec![images(2), weights(values), truths.clone()];
        let first = gradient(&runner, ask(&own)).await;
        let close = |(found, expected): (&f64, &f32)| (found - f64::from(*expected)).abs() < 1e-5;
        let gradient_of_pytorch = expected(model, "gradient");
        assert_eq!(first.len(), gradient_of_pytorch.len());
        assert!(first.iter().zip(&gradient_of_pytorch).all(close), "{model}");
        let others = gradient(&runner, ask(&vec![0.1; own.len()])).await;
        assert_ne!(others, first, "{model}");
        assert_eq!(gradient(&runner, ask(&own)).await, first, "{model}");
    }
}

#[tokio::test]
async fn a_finite_loss_may_have_a_gradient_that_is_no_number() {
    let runner = load(&fixture("root.pt"), &HEAD, Loss::SquaredError)
        .await
        .unwrap();
    let ask = |bias: f32| {
        let mut values = [0.0; 65];
        values[64] = bias;
        vec![
            images(1),
            weights(&values),
            Tensor::fp32("truths", [1, 1], &[1.0]),
        ]
    };
    assert!(
        gradient(&runner, ask(0.0))
            .await
            .iter()
            .any(|value| value.is_nan())
    );
    assert!(
        gradient(&runner, ask(4.0))
            .await
            .iter()
            .all(|value| value.is_finite())
    );
}

#[tokio::test]
async fn what_cannot_be_trained_is_refused_with_the_reason() {
    let (folder, config) = (tempfile::tempdir().unwrap(), config());
    let constant = refusal(&traced_network(&folder, &config, "logistic"), &HEAD).await;
    assert!(
        constant.contains("constants") && constant.contains("torch.jit.trace"),
        "{constant}"
    );
    let unknown = refusal(&fixture("classes.pt"), &["head.scale"]).await;
    assert!(
        unknown.contains("no parameter \"head.scale\"") && unknown.contains("body.weight"),
        "{unknown}"
    );
    let onnx = RunnerSpec::new(NAME, Runtime::Onnx, fixture("../private/noise.onnx"));
    let onnx = Runner::start(&config, onnx.training(training(&HEAD, Loss::CrossEntropy))).await;
    assert!(onnx.unwrap_err().to_string().contains("only TorchScript"));
}

#[tokio::test]
#[ignore = "slow: starts many processes"]
async fn a_private_record_has_the_same_gradient_alone_and_after_others() {
    let own = expected("classes", "weights");
    let ask = |class| vec![images(1), weights(&own), classes(&[class])];
    let spec = RunnerSpec::new(NAME, Runtime::TorchScript, fixture("classes.pt"))
        .training(training(&HEAD, Loss::CrossEntropy));
    let runner = Runner::start(&config(), private(spec, ask(0))).await.unwrap();
    let first = answer(&runner, &ask(1)).await;
    for class in (0..300).map(|at| at % 4) {
        // The last class is unknown.
        let _ = runner.infer(ask(class)).await;
    }
    assert_eq!(answer(&runner, &ask(1)).await, first);
}

#[tokio::test]
async fn wrong_weights_and_truths_fail_the_request_alone() {
    let runner = load(&fixture("classes.pt"), &HEAD, Loss::CrossEntropy)
        .await
        .unwrap();
    let own = expected("classes", "weights");
    for (inputs, sign) in [
        (vec![images(1)], "missing"),
        (vec![images(1), weights(&own[1..]), classes(&[1])], "194 weights"),
        (vec![images(1), weights(&own), classes(&[7])], "out of bounds"),
    ] {
        let error = runner.infer(inputs).await.unwrap_err();
        assert!(matches!(error, InferError::Rejected { .. }), "{error}");
        assert!(error.to_string().contains(sign), "{error}");
    }
    gradient(&runner, vec![images(1), weights(&own), classes(&[1])]).await;
}
