//! One model of each runtime on the processor and on a GPU, and a private record of it while that GPU is in use.

use super::{PRODUCT, archive, on, square, try_start, write_onnx};
use fieldmark_supervisor::{
    Answers, Device, Gpu, IsolationLevel, LanguageRelease, Limits, LlamaServer, PythonRelease, Runner,
    RunnerSpec, Runtime,
};
use fieldmark_tensors::Tensor;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Names the weights of the language model.
const WEIGHTS: &str = "FIELDMARK_GGUF";
const QUESTION: &str = "Write a long story about a lighthouse.";
const ANSWER_TOKENS: u32 = 64;
/// A private record is answered with about a label.
const RECORD_TOKENS: u32 = 2;
/// Requests are repeated for so long.
const MEASURED: Duration = Duration::from_secs(3);

/// Prints the rows of one runtime; says whether it reached the GPU.
pub(crate) async fn rows(runtime: &Runtime, gpu: Option<&Gpu>) -> bool {
    let (title, folder) = (runtime.title(), tempfile::tempdir().unwrap());
    let (spec, what) = match model(runtime, folder.path()) {
        Ok(model) => model,
        Err(why) => {
            println!("| {title} | not run | not run: {why} |");
            return false;
        }
    };
    let cpu = try_start(spec.clone(), limits(runtime, Device::Cpu))
        .await
        .unwrap();
    let of_cpu = measure(&cpu, runtime).await;
    let mut of_gpu = ["skipped", "skipped"].map(str::to_owned);
    let mut running = None;
    if let Some(gpu) = gpu {
        match try_start(spec.clone(), limits(runtime, gpu.device)).await {
            Ok(runner) => {
                same(&cpu, &runner, runtime).await;
                of_gpu = measure(&runner, runtime).await;
                running = Some(runner);
            }
            Err(error) => of_gpu[0] = format!("not reached ({error})"),
        }
    }
    cpu.shutdown().await;
    println!(
        "| {title}: from start to a loaded model | {} | {} |",
        of_gpu[0], of_cpu[0]
    );
    println!("| {title}: {what} | {} | {} |", of_gpu[1], of_cpu[1]);
    let record = private(spec, runtime, gpu.map_or(Device::Auto, |gpu| gpu.device)).await;
    println!("| {title}: a private record | never | {record} |");
    match running {
        Some(runner) => runner.shutdown().await,
        None => return false,
    }
    true
}

/// A model, and what is measured of it.
fn model(runtime: &Runtime, folder: &Path) -> Result<(RunnerSpec, &'static str), String> {
    let file = |path| RunnerSpec::new("tried", runtime.clone(), path);
    Ok(match runtime {
        Runtime::TorchScript => (
            file(archive::write(folder, PRODUCT)),
            "softmax of a 512×512 product",
        ),
        Runtime::Onnx => (file(write_onnx(folder)), "a 512×512 product"),
        Runtime::Gguf => (language()?, "SmolLM2-135M with 4 bits, writing for one client"),
        _ => (python(folder)?, "1 MiB in and out"),
    })
}

fn language() -> Result<RunnerSpec, String> {
    let weights = std::env::var_os(WEIGHTS).ok_or(format!("{WEIGHTS} names no weights"))?;
    let release = LanguageRelease {
        server: LlamaServer::find().map_err(|error| error.to_string())?,
        weights: vec![weights.into()],
        adapters: Vec::new(),
        answers: Answers::Text {
            instruction: String::new(),
            labels: Vec::new(),
            tokens_max: ANSWER_TOKENS,
        },
        context: 1024,
        slots: 1,
        private_limits: on(Device::Cpu),
    };
    Ok(RunnerSpec::language("tried", release))
}

fn python(folder: &Path) -> Result<RunnerSpec, String> {
    let package = folder.join("package");
    std::fs::create_dir(&package).unwrap();
    std::fs::write(package.join("predict.py"), include_str!("predict.py")).unwrap();
    let found = Command::new("python3")
        .args(["-c", "import os, sys; print(os.path.realpath(sys.executable))"])
        .output();
    let found = found.map_err(|error| format!("python3 does not start: {error}"))?;
    let release = PythonRelease {
        package,
        entry: "predict.py".to_owned(),
        environment: None,
        interpreter: String::from_utf8_lossy(&found.stdout).trim().into(),
    };
    Ok(RunnerSpec::python("tried", release).inputs(["x"]).outputs(["y"]))
}

/// One thread, but for a language model.
fn limits(runtime: &Runtime, device: Device) -> Limits {
    let processors = std::thread::available_parallelism().map_or(1, usize::from).min(8);
    let threads = if *runtime == Runtime::Gguf {
        u32::try_from(processors).unwrap()
    } else {
        1
    };
    Limits {
        threads,
        ..on(device)
    }
}

fn input(runtime: &Runtime) -> Vec<Tensor> {
    match runtime {
        Runtime::Gguf => vec![Tensor::texts("text", [1], [QUESTION])],
        _ => square(1),
    }
}

/// Its time to load, and its speed.
async fn measure(runner: &Runner, runtime: &Runtime) -> [String; 2] {
    let inputs = input(runtime);
    runner.infer(inputs.clone()).await.unwrap();
    let (before, started) = (runner.status(), Instant::now());
    assert!(
        before.layers.iter().any(|layer| layer == "seccomp"),
        "{:?}",
        before.layers
    );
    let mut requests = 0;
    while started.elapsed() < MEASURED {
        runner.infer(inputs.clone()).await.unwrap();
        requests += 1;
    }
    let seconds = started.elapsed().as_secs_f64();
    let speed = match runner.status().tokens_written - before.tokens_written {
        0 => format!("{:.1} ms", seconds * 1e3 / f64::from(requests)),
        tokens => format!("{:.1} tokens/s", tokens as f64 / seconds),
    };
    [format!("{:.2} s", before.load_time.as_secs_f64()), speed]
}

/// The GPU answers as the processor does, and no way out of the layers is open on it. Texts may differ, as roundings do.
async fn same(cpu: &Runner, gpu: &Runner, runtime: &Runtime) {
    let found = gpu.infer(input(runtime)).await.unwrap();
    if *runtime == Runtime::Gguf {
        assert!(!found[0].text_elements()[0].is_empty());
        return;
    }
    let (expected, found) = (
        cpu.infer(input(runtime)).await.unwrap()[0].numbers(),
        found[0].numbers(),
    );
    assert_eq!(expected.len(), found.len());
    let differences = expected
        .iter()
        .zip(found)
        .map(|(a, b)| (a - b).abs() / a.abs().max(1e-6));
    let worst = differences.fold(0.0, f64::max);
    assert!(worst < 1e-2, "{runtime}: relative difference {worst}");
    require_confined(gpu).await;
}

/// Without a mount namespace, a GPU's runner may read a file's metadata, which its driver needs.
pub(crate) async fn require_confined(gpu: &Runner) {
    let status = gpu.status();
    let may_stat = status.isolation != IsolationLevel::Full;
    let mut open = gpu.self_test().await.unwrap();
    open.retain(|check| !(check.denied || may_stat && check.name == "stat-file"));
    assert!(open.is_empty(), "{}: {open:?}", status.name);
}

/// A private record is answered on the processor, whichever device is asked for.
async fn private(mut spec: RunnerSpec, runtime: &Runtime, device: Device) -> String {
    if let Some(release) = spec.language.as_mut().map(Arc::make_mut) {
        release.private_limits.device = device;
        if let Answers::Text { tokens_max, .. } = &mut release.answers {
            *tokens_max = RECORD_TOKENS;
        }
    }
    spec.record_room = Duration::from_secs(10);
    let runner = try_start(spec.private(input(runtime)), on(device)).await.unwrap();
    assert_eq!(runner.status().device, "cpu");
    let started = Instant::now();
    runner.infer(input(runtime)).await.unwrap();
    let time = started.elapsed();
    runner.shutdown().await;
    format!("{:.0} ms", time.as_secs_f64() * 1e3)
}
