//! Pools in front of something that is no process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fieldmark_supervisor::RunnerStatus;
use fieldmark_tensors::{Arena, Tensor, TensorSpec};

use crate::{Backend, Doing, Failure, Instance, Model, PoolOptions, Refusal, Remedy, Repository, Servable};

/// Returns what it gets, except for the first instance where that is busy.
#[derive(Debug, Default)]
struct Echo {
    first_is_busy: AtomicBool,
    is_abandoned: Arc<AtomicBool>,
    /// Records of each call.
    asked: Arc<Mutex<Vec<i64>>>,
}

#[derive(Debug)]
struct Voice {
    is_busy: bool,
    is_abandoned: Arc<AtomicBool>,
    asked: Arc<Mutex<Vec<i64>>>,
}

impl Backend for Echo {
    fn start(&self, _: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        let voice = Voice {
            is_busy: self.first_is_busy.swap(false, Ordering::Relaxed),
            asked: Arc::clone(&self.asked),
            is_abandoned: Arc::clone(&self.is_abandoned),
        };
        Box::pin(async { Ok(Box::new(voice) as Box<dyn Instance>) })
    }
}

impl Instance for Voice {
    fn ask(&self, mut inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        self.asked.lock().unwrap().push(inputs[0].shape[0]);
        inputs[0].name = "y".into();
        let pause = Duration::from_mins(1);
        let refusal = Refusal {
            failure: Failure::unavailable("busy", pause),
            remedy: Remedy::Elsewhere(pause),
        };
        let answer = if self.is_busy { Err(refusal) } else { Ok(inputs) };
        Box::pin(async { answer })
    }

    fn status(&self) -> RunnerStatus {
        RunnerStatus::default()
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(async {})
    }

    fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
    }
}

async fn load(echo: Echo, options: PoolOptions) -> Model {
    Model::load(servable(echo, options)).await.unwrap()
}

fn servable(echo: Echo, options: PoolOptions) -> Servable {
    let spec = |name: &str| TensorSpec {
        name: name.into(),
        datatype: "FP32".into(),
        shape: vec![-1, 1],
    };
    Servable {
        name: "echo".into(),
        version: "1".into(),
        platform: "transformers".into(),
        inputs: vec![spec("x")],
        outputs: vec![spec("y")],
        labels: Vec::new(),
        backend: Arc::new(echo),
        options,
        observer: None,
        pipeline: None,
        recorder: None,
    }
}

async fn echoed(model: &Model, number: f32) {
    let answer = model.infer(vec![Tensor::fp32("x", [1, 1], &[number])]).await;
    assert_eq!(answer.unwrap(), [Tensor::fp32("y", [1, 1], &[number])]);
}

#[tokio::test]
async fn requests_to_a_server_are_put_together_as_those_to_a_process() {
    let asked = Arc::default();
    let echo = Echo {
        asked: Arc::clone(&asked),
        ..Echo::default()
    };
    let options = PoolOptions {
        batch_max: 3,
        batch_delay: Duration::from_secs(10),
        ..PoolOptions::default()
    };
    let model = load(echo, options).await;
    tokio::join!(echoed(&model, 1.0), echoed(&model, 2.0), echoed(&model, 3.0));
    assert_eq!(*asked.lock().unwrap(), [3]);
    model.close().await;
}

#[tokio::test]
async fn a_request_with_parameters_runs_alone_and_its_rows_are_counted() {
    let echo = Echo::default();
    let asked = Arc::clone(&echo.asked);
    let model = load(
        echo,
        PoolOptions {
            batch_max: 8,
            ..PoolOptions::default()
        },
    )
    .await;
    let infer = |rows: u8| {
        let parameters = Tensor::texts(fieldmark_tensors::PARAMETERS, [1], ["{}"]);
        model.infer(vec![
            parameters,
            Tensor::fp32("x", [rows.into(), 1], &vec![0.0; rows.into()]),
        ])
    };
    futures::future::try_join_all([1, 1, 3].map(infer)).await.unwrap();
    assert_eq!(*asked.lock().unwrap(), [1, 1, 3]);
    assert_eq!(model.counts().inferences, 5);
}

#[tokio::test]
async fn what_a_busy_instance_refuses_another_one_answers() {
    let echo = Echo {
        first_is_busy: AtomicBool::new(true),
        ..Echo::default()
    };
    let options = PoolOptions {
        replicas: 2,
        ..PoolOptions::default()
    };
    let model = load(echo, options).await;
    for number in [1.0, 2.0, 3.0, 4.0] {
        echoed(&model, number).await;
    }
    assert_eq!(model.counts().success.count, 4);
}

#[tokio::test]
async fn a_reloaded_version_keeps_its_counters_and_another_starts_at_zero() {
    let repository = Repository::new(None);
    for (version, expected) in [("1", 1), ("1", 2), ("2", 1)] {
        let servable = Servable {
            version: version.into(),
            ..servable(Echo::default(), PoolOptions::default())
        };
        repository.load(servable).await.unwrap();
        let lease = repository.lease("echo", Some(version)).unwrap();
        echoed(lease.model(), 1.0).await;
        let metrics = crate::metrics::text(&repository.snapshot(), None);
        let line =
            format!("nv_inference_request_success{{model=\"echo\",version=\"{version}\"}} {expected}\n");
        assert!(metrics.contains(&line), "{metrics}");
    }
    repository.stop().await;
}

#[tokio::test]
async fn dropping_the_last_clone_of_a_model_abandons_its_runners() {
    let echo = Echo::default();
    let is_abandoned = Arc::clone(&echo.is_abandoned);
    let model = load(echo, PoolOptions::default()).await;
    drop(model.clone());
    assert!(!is_abandoned.load(Ordering::Relaxed));
    drop(model);
    assert!(is_abandoned.load(Ordering::Relaxed));
}
