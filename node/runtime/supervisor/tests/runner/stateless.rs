//! Stateless graphs with several shapes and workers, and the process that tokenizes for them.

use crate::{NAME, config, onnx, private};
use fieldmark_supervisor::{Device, InferError, Runner, RunnerSpec, Runtime, TokenizerFile, token_length};
use fieldmark_tensors::Tensor;
use rustix::process::{Pid, Signal, kill_process};
use std::time::Duration;
use tempfile::NamedTempFile;

const TOKENIZER: &str = r#"{
    "version": "1.0", "added_tokens": [], "pre_tokenizer": {"type": "Whitespace"},
    "post_processor": {"type": "BertProcessing", "sep": ["[SEP]", 2], "cls": ["[CLS]", 1]},
    "model": {"type": "WordLevel", "unk_token": "[UNK]", "vocab": {"[PAD]": 7, "[UNK]": 3, "good": 4, "soup": 5}}
}"#;

fn file(bytes: &[u8]) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    file
}

fn matrix(side: u16, value: f32) -> Vec<Tensor> {
    vec![Tensor::fp32(
        "x",
        [i64::from(side); 2],
        &vec![value; usize::from(side).pow(2)],
    )]
}

/// The square of a matrix with 1, 2 or 256 rows.
fn spec(workers: u32) -> RunnerSpec {
    let model = file(&onnx::product(&[]));
    let mut spec = RunnerSpec::new(NAME, Runtime::Onnx, model.path()).private(matrix(256, 1.0));
    spec.smaller_samples = vec![(1, matrix(1, 1.0)), (2, matrix(2, 1.0))];
    spec.stateless = Some(Duration::ZERO);
    spec.workers = workers;
    spec.keeping(model)
}

#[tokio::test]
async fn workers_keep_the_order_and_run_only_admitted_shapes() {
    for (workers, sides) in [(1, [1, 3, 2]), (1, [256, 3, 1]), (3, [256, 3, 2])] {
        let runner = Runner::start(&config(), spec(workers)).await.unwrap();
        let records = || sides.into_iter().cycle().zip(0..12_u16);
        let chunk = records().map(|(side, value)| matrix(side, value.into()));
        let result = runner.infer_each(chunk.collect()).await.unwrap();
        for (at, (side, value)) in records().enumerate() {
            let found = result.outputs[at].as_ref().map(|outputs| outputs[0].numbers()[0]);
            assert_eq!(found, (side != 3).then_some(f64::from(side * value * value)));
        }
        assert_eq!(result.record_times.len(), 12);
        assert_eq!(runner.status().requests, 0, "no record was repeated alone");
        assert!(runner.infer_each(Vec::new()).await.unwrap().outputs.is_empty());
    }
}

#[tokio::test]
async fn subnormal_numbers_are_flushed_only_in_a_stateless_graph() {
    for stateless in [None, Some(Duration::ZERO)] {
        let spec = private::private(RunnerSpec { stateless, ..spec(2) }, matrix(2, 1.0));
        let runner = Runner::start(&config(), spec).await.unwrap();
        for outputs in runner
            .infer_each(vec![matrix(1, 1e-20); 2])
            .await
            .unwrap()
            .outputs
        {
            assert_eq!(outputs.unwrap()[0].numbers() == [0.0], stateless.is_some());
        }
    }
}

/// A fork of this runner.
fn fork_of(runner: &Runner) -> Option<Pid> {
    let parent = format!("\nPPid:\t{}\n", runner.status().pid?);
    std::fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
        Pid::from_raw(entry.file_name().to_str()?.parse().ok()?).filter(|_| status.contains(&parent))
    })
}

#[tokio::test]
async fn a_killed_worker_changes_no_output() {
    let runner = Runner::start(&config(), spec(2)).await.unwrap();
    let mut chunk = Box::pin(runner.infer_each(vec![matrix(256, 2.0); 32]));
    // The chunk advances only while it is polled, so its forks wait here.
    let fork = loop {
        assert!(futures::FutureExt::now_or_never(&mut chunk).is_none());
        tokio::time::sleep(Duration::from_millis(10)).await;
        if let Some(fork) = fork_of(&runner) {
            break fork;
        }
    };
    kill_process(fork, Signal::KILL).unwrap();
    for outputs in chunk.await.unwrap().outputs {
        assert_eq!(outputs.unwrap()[0].elements, matrix(256, 1024.0)[0].elements);
    }
    assert_eq!(runner.status().requests, 1, "one record was repeated alone");
}

#[tokio::test]
async fn an_abandoned_chunk_runs_no_further_record() {
    let forking = RunnerSpec {
        stateless: None,
        ..spec(1)
    };
    let runner = Runner::start(&config(), forking).await.unwrap();
    let abandoned = runner.infer_each(vec![matrix(2, 2.0); 32]);
    assert!(futures::FutureExt::now_or_never(abandoned).is_none());
    runner.infer_each(Vec::new()).await.unwrap();
    assert_eq!(runner.status().requests, 1);
}

#[tokio::test]
async fn only_a_stateless_graph_that_is_allowed_to_opens_a_gpu() {
    let mut config = config();
    config.limits.device = Device::Cuda(99);
    let allowed = || RunnerSpec {
        allows_gpu: true,
        ..spec(1)
    };
    for spec in [
        spec(1),
        RunnerSpec {
            stateless: None,
            ..allowed()
        },
    ] {
        assert_eq!(Runner::start(&config, spec).await.unwrap().status().device, "cpu");
    }
    Runner::start(&config, allowed()).await.unwrap_err();
}

#[tokio::test]
async fn a_tokenizer_without_weights_truncates_and_pads_to_the_requested_length() {
    let tokenizer = file(TOKENIZER.as_bytes());
    let mut release = RunnerSpec::new(NAME, Runtime::Onnx, "missing.onnx").inputs(["text"]);
    release.tokenizer = Some(TokenizerFile {
        path: tokenizer.path().to_owned(),
        tokens_max: 5,
        prefix: String::new(),
        pads_to_max: false,
        truncates_pairs_early: false,
    });
    let request = |length| {
        vec![
            Tensor::texts("text", [1], ["good soup soup good"]),
            token_length(length),
        ]
    };
    let spec = release.tokenizer_only(vec!["input_ids".to_owned(), "attention_mask".to_owned()]);
    let runner = Runner::start(&config(), private::private(spec, request(3)))
        .await
        .unwrap();
    let outputs = runner
        .infer_each([0, 4, 6].map(request).into())
        .await
        .unwrap()
        .outputs;
    let output = |record: usize, at: usize| outputs[record].as_ref().unwrap()[at].numbers();
    assert_eq!(output(0, 0), [1.0, 4.0, 5.0, 5.0, 2.0]);
    assert_eq!(output(1, 0), [1.0, 4.0, 5.0, 2.0]);
    assert_eq!(output(2, 0), [1.0, 4.0, 5.0, 5.0, 2.0, 7.0]);
    assert_eq!(output(2, 1), [1.0, 1.0, 1.0, 1.0, 1.0, 0.0]);
    let error = runner.infer(request(u32::MAX)).await.unwrap_err();
    assert!(matches!(error, InferError::Rejected { .. }), "{error}");
}
