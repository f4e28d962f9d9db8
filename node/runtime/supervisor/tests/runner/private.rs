//! Releases for private records: each is answered by a process of its own, which tells nothing of the others.

use super::{NAME, archive, config, traced_network, x};
use fieldmark_supervisor::{
    InferError, PythonRelease, Runner, RunnerSpec, Runtime, StartError, SupervisorConfig,
};
use fieldmark_tensors::{Datatype, Elements, Tensor};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Starts a release that answers private records.
async fn load(config: &SupervisorConfig, path: &Path, sample: Vec<Tensor>) -> Result<Runner, StartError> {
    Runner::start(config, private(spec(path), sample)).await
}

fn spec(path: &Path) -> RunnerSpec {
    let runtime = match path.extension() {
        Some(ending) if ending == "onnx" => Runtime::Onnx,
        _ => Runtime::TorchScript,
    };
    RunnerSpec::new(NAME, runtime, path)
}

/// A spec for private records, with the time limit that a node sets in a long window.
pub(crate) fn private(mut spec: RunnerSpec, sample: Vec<Tensor>) -> RunnerSpec {
    spec.record_room = Duration::from_millis(100);
    spec.private(sample)
}

/// The prediction for one record.
pub(crate) async fn answer(runner: &Runner, inputs: &[Tensor]) -> Vec<f64> {
    runner.infer(inputs.to_vec()).await.unwrap()[0].numbers()
}

/// The same to the last bit.
async fn bits(runner: &Runner, inputs: &[Tensor]) -> Vec<u64> {
    answer(runner, inputs)
        .await
        .into_iter()
        .map(f64::to_bits)
        .collect()
}

/// Asks about one record alone, and again after `others` of others, all in one process.
async fn compare(runner: &Runner, what: &str, others: usize, record: impl Fn(f32) -> Vec<Tensor>) {
    let pid = runner.status().pid;
    let alone = bits(runner, &record(2.0)).await;
    for at in 0..others {
        let _ = runner.infer(record([100.0, -1.0, 0.5][at % 3])).await;
    }
    assert_eq!(bits(runner, &record(2.0)).await, alone, "{what}");
    let status = runner.status();
    assert_eq!((status.pid, status.restarts), (pid, 0), "{what}");
}

#[tokio::test]
async fn what_a_module_remembers_of_one_record_is_gone_for_the_next() {
    for body in [
        "w = self.w\n_0 = torch.add_(w, torch.sum(x))\nreturn torch.add(x, torch.sum(w))",
        "self.count = torch.add(self.count, 1)\nreturn torch.add(x, self.count)",
        "v = torch.slice(self.w, 0, 0, 1)\n_0 = torch.copy_(v, torch.sum(x))\nreturn torch.add(x, torch.sum(self.w))",
        "return torch.add(x, torch.rand_like(x))",
        "_0 = torch.manual_seed(int(torch.sum(x)))\nreturn torch.add(x, torch.rand_like(x))",
        "return torch.add(torch.empty_like(x), torch.empty([65536])[0])",
        // A clock would tell how long the others took.
        "return torch.add(x, torch.remainder(ops.prim.TimePoint(), 1000003))",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let path = archive::write_keeping(folder.path(), body);
        let runner = load(&config(), &path, x(&[1.0]))
            .await
            .unwrap_or_else(|error| panic!("{body}: {error}"));
        compare(&runner, body, 20, |value| x(&[value])).await;
    }
}

#[tokio::test]
#[ignore = "slow: many runs or records"]
async fn models_of_all_kinds_answer_the_same_alone_and_after_a_thousand_others() {
    let folder = tempfile::tempdir().unwrap();
    let remembering = "self.count = torch.add(self.count, 1)\nreturn torch.add(x, self.count)";
    let (config, path) = (config(), archive::write_keeping(folder.path(), remembering));
    let torch = load(&config, &path, x(&[1.0])).await.unwrap();
    compare(&torch, "TorchScript", 1000, |value| x(&[value])).await;
    let random = fixtures().join("private/noise.onnx");
    let row = |value| vec![Tensor::fp32("x", [1, 2], &[value, 1.0])];
    let onnx = load(&config, &random, row(1.0)).await.unwrap();
    compare(&onnx, "ONNX", 1000, row).await;
    let predict = "seen = []\n\ndef predict(model, inputs):\n    seen.append(1)\n    return [x + len(seen) for x in inputs['x'].tolist()]\n";
    let python = python(folder.path(), predict, x(&[1.0]), Vec::new());
    compare(&python.await, "Python", 1000, |value| x(&[value])).await;
}

/// A release in Python, for private records.
async fn python(
    folder: &Path,
    predict: &str,
    sample: Vec<Tensor>,
    smaller: Vec<(u32, Vec<Tensor>)>,
) -> Runner {
    let package = folder.join("package");
    std::fs::create_dir_all(&package).unwrap();
    std::fs::write(package.join("predict.py"), predict).unwrap();
    let found = Command::new("python3")
        .args(["-c", "import sys; print(sys.executable)"])
        .output()
        .unwrap();
    let release = PythonRelease {
        package,
        entry: "predict.py".to_owned(),
        environment: None,
        interpreter: String::from_utf8(found.stdout).unwrap().trim().into(),
    };
    let mut spec = RunnerSpec::python(NAME, release).inputs(["x"]).outputs(["y"]);
    spec.smaller_samples = smaller;
    Runner::start(&config(), private(spec, sample)).await.unwrap()
}

#[tokio::test]
#[ignore = "slow: computes for seconds"]
async fn a_text_gets_the_time_limit_of_its_size_class() {
    let predict = "def predict(model, inputs):\n    text = str(list(inputs['x']))\n    assert 'fail' not in text\n    \
        return [float(sum(range(40_000_000 * ('slow' in text))))]\n";
    let text = |word: &str, bytes: usize| vec![Tensor::texts("x", [1], [format!("{word:bytes$}")])];
    let folder = tempfile::tempdir().unwrap();
    let smaller = vec![(16, text("fast", 24)), (24, text("fail", 40))];
    let runner = python(folder.path(), predict, text("slow", 100), smaller).await;
    let times = runner.status().record_time.unwrap();
    assert!(matches!(times.smaller[..], [(16, _)]), "{times:?}");
    runner.infer(text("slow", 24)).await.unwrap_err();
    runner.infer(text("slow", 25)).await.unwrap();
    runner.infer(text("fast", 4)).await.unwrap();
}

#[tokio::test]
async fn a_crash_and_an_endless_loop_cost_the_record_that_causes_them_and_no_reload() {
    let folder = tempfile::tempdir().unwrap();
    let runner = load(
        &config(),
        &archive::write(folder.path(), archive::SPIN),
        x(&[1.0]),
    )
    .await
    .unwrap();
    let pid = runner.status().pid;
    for _ in 0..4 {
        let error = runner.infer(x(&[-1.0])).await.unwrap_err();
        assert!(matches!(error, InferError::Crashed { .. }), "{error}");
        assert_eq!(answer(&runner, &x(&[2.0])).await, [4.0]);
    }
    let divides =
        "y = torch.to(torch.gt(x, 0), 4)\nreturn torch.mul(x, torch.div(y, y, rounding_mode=\"trunc\"))";
    let runner_of_divisions = load(&config(), &archive::write(folder.path(), divides), x(&[1.0]))
        .await
        .unwrap();
    for _ in 0..4 {
        runner_of_divisions.infer(x(&[-1.0])).await.unwrap_err();
        assert_eq!(answer(&runner_of_divisions, &x(&[2.0])).await, [2.0]);
    }
    assert_eq!((runner.status().pid, runner.status().restarts), (pid, 0));
    assert!(runner.status().record_time.unwrap().highest() < Duration::from_secs(1));
}

#[tokio::test]
async fn a_record_that_exceeds_a_tight_limit_gets_a_second_fork() {
    let folder = tempfile::tempdir().unwrap();
    let tight = spec(&archive::write(folder.path(), archive::SPIN)).private(x(&[1.0]));
    let roomy = private(tight.clone(), x(&[1.0]));
    for (spec, forks) in [(tight, 2), (roomy, 1)] {
        let runner = Runner::start(&config(), spec).await.unwrap();
        let before = runner.status().requests;
        runner.infer(x(&[-1.0])).await.unwrap_err();
        assert_eq!(runner.status().requests - before, forks);
    }
}

#[tokio::test]
async fn when_the_process_ends_that_forks_nothing_is_answered_any_more() {
    let folder = tempfile::tempdir().unwrap();
    let runner = load(
        &config(),
        &archive::write(folder.path(), archive::SQUARE),
        x(&[1.0]),
    )
    .await
    .unwrap();
    rustix::process::kill_process(super::pid_of(&runner), rustix::process::Signal::KILL).unwrap();
    for _ in 0..2 {
        let error = runner.infer(x(&[2.0])).await.unwrap_err();
        assert!(matches!(error, InferError::Gone { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_fork_cannot_break_out_and_cannot_fork() {
    let folder = tempfile::tempdir().unwrap();
    let mut spec = spec(&archive::write(folder.path(), archive::SQUARE)).private(x(&[1.0]));
    // The attempts take longer than the sample, which sets a fork's time where there is no room for more.
    spec.record_room = Duration::from_secs(1);
    let runner = Runner::start(&config(), spec).await.unwrap();
    let checks = runner.self_test().await.unwrap();
    assert!(checks.len() > 30);
    for check in checks {
        assert!(check.denied, "{check:?}");
    }
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fixtures")
}

fn input(name: &str, datatype: Datatype, shape: &[i64], values: &[u8]) -> Vec<Tensor> {
    vec![Tensor {
        name: name.into(),
        datatype,
        shape: shape.to_vec(),
        elements: Elements::Dense(values.to_vec().into()),
    }]
}

#[tokio::test]
#[ignore = "slow: starts many processes"]
async fn ordinary_models_answer_as_elsewhere() {
    let picture = |side: i64| {
        let count = u16::try_from(3 * side * side).unwrap();
        let values: Vec<f32> = (0..count).map(|at| f32::from(at % 7) / 7.0).collect();
        vec![Tensor::fp32("x", [1, 3, side, side], &values)]
    };
    let ids: Vec<u8> = [3_i64, 9, 12, 1, 0, 0]
        .iter()
        .flat_map(|id| id.to_le_bytes())
        .collect();
    let ids = || input("x", Datatype::Int64, &[1, 6], &ids);
    let six = || vec![Tensor::fp32("x", [1, 6], &[0.5, -1.0, 2.0, 0.0, 1.0, 3.0])];
    for (file, given) in [
        ("residual-traced.pt", picture(16)),
        ("residual-scripted.pt", picture(16)),
        ("encoder-traced.pt", ids()),
        ("encoder-scripted.pt", ids()),
        ("quantised.pt", six()),
        ("quantised-dynamic.onnx", picture(8)),
        ("quantised-static.onnx", picture(8)),
    ] {
        let path = fixtures().join("private").join(file);
        let private = load(&config(), &path, given.clone()).await.unwrap();
        let elsewhere = Runner::start(&config(), spec(&path)).await.unwrap();
        let expected = elsewhere.infer(given.clone()).await.unwrap()[0].numbers();
        let found = answer(&private, &given).await;
        let close = |(a, b): (&f64, &f64)| (a - b).abs() < 1e-5;
        assert!(
            found.iter().zip(&expected).all(close),
            "{file}: {found:?}, {expected:?}"
        );
    }
}

#[tokio::test]
#[ignore = "slow: starts many processes"]
async fn the_demos_models_answer_private_records() {
    let (folder, config) = (tempfile::tempdir().unwrap(), config());
    for kind in ["logistic", "mlp", "cnn"] {
        let artifact = traced_network(&folder, &config, kind);
        let image = || vec![Tensor::fp32("image", [1, 64], &[8.0; 64])];
        let runner = load(&config, &artifact, image()).await.unwrap();
        let first = answer(&runner, &image()).await;
        assert_eq!(answer(&runner, &image()).await, first, "{kind}");
    }
}

#[tokio::test]
async fn a_record_that_is_cancelled_or_abandoned_is_not_finished() {
    let folder = tempfile::tempdir().unwrap();
    let path = archive::write(folder.path(), archive::SPIN);
    let runner = load(&config(), &path, x(&[1.0])).await.unwrap();
    tokio::select! {
        biased;
        result = runner.infer(x(&[-1.0])) => panic!("an endless loop returned {result:?}"),
        () = std::future::ready(()) => {}
    }
    tokio::select! {
        biased;
        result = runner.infer_each(Vec::new()) => assert!(result.is_ok()),
        () = std::future::ready(()) => panic!("the cancelled record still holds the runner"),
    }
    let (result, ()) = tokio::join!(runner.infer(x(&[-1.0])), async { runner.abandon() });
    assert!(matches!(result, Err(InferError::Stopped { .. })), "{result:?}");
}
