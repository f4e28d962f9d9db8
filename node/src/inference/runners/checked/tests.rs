//! Checked graphs in real runners, and on simulated GPUs.

use std::sync::Mutex;

use fieldmark_serving::{PoolOptions, Processes};
use fieldmark_supervisor::TokenizerFile;
use fieldmark_tensors::TensorSpec;
use prost::encoding::{bytes, int64};

use super::classes::Class;
use super::*;

/// The graph's table has no row for "beyond".
const TOKENIZER: &str = r#"{
    "version": "1.0", "padding": null, "added_tokens": [], "normalizer": null, "decoder": null,
    "truncation": {"max_length": 64, "strategy": "LongestFirst", "stride": 0}, "pre_tokenizer": {"type": "Whitespace"},
    "post_processor": {"type": "BertProcessing", "sep": ["[SEP]", 2], "cls": ["[CLS]", 1]},
    "model": {"type": "WordLevel", "unk_token": "[UNK]",
              "vocab": {"[PAD]": 0, "[CLS]": 1, "[SEP]": 2, "[UNK]": 3, "a": 4, "beyond": 5}}
}"#;

fn field(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    bytes::encode(tag, &content.to_vec(), &mut encoded);
    encoded
}

fn number(tag: u32, value: i64) -> Vec<u8> {
    let mut encoded = Vec::new();
    int64::encode(tag, &value, &mut encoded);
    encoded
}

/// Adds 1 for each "a", 1,000 for the final special token, and `padding` for each padding token.
fn counting_graph(padding: f32) -> Vec<u8> {
    let value = |name: &[u8], datatype, axis: Vec<u8>| {
        let shape = field(2, &[field(1, &number(1, 1)), field(1, &axis)].concat());
        [
            field(1, name),
            field(2, &field(1, &[number(1, datatype), shape].concat())),
        ]
        .concat()
    };
    let weights = [padding, 0.0, 1000.0, 0.0, 1.0].map(f32::to_le_bytes).concat();
    let graph = [
        field(
            1,
            &[
                field(1, b"table"),
                field(1, b"input_ids"),
                field(2, b"each"),
                field(4, b"Gather"),
            ]
            .concat(),
        ),
        field(
            1,
            &[
                field(1, b"each"),
                field(1, b"axes"),
                field(2, b"y"),
                field(4, b"ReduceSum"),
            ]
            .concat(),
        ),
        field(2, b"g"),
        field(
            5,
            &[number(1, 5), number(2, 1), field(8, b"table"), field(9, &weights)].concat(),
        ),
        field(
            5,
            &[
                number(1, 1),
                number(2, 7),
                field(8, b"axes"),
                field(9, &1_i64.to_le_bytes()),
            ]
            .concat(),
        ),
        field(11, &value(b"input_ids", 6, field(2, b"length"))),
        field(12, &value(b"y", 1, number(1, 1))),
    ];
    [number(1, 8), field(7, &graph.concat()), field(8, &number(2, 17))].concat()
}

fn text(text: &str) -> Vec<Tensor> {
    vec![Tensor::texts("text", [1], [text])]
}

async fn counter(
    padding: f32,
    by_size: bool,
    change: impl FnOnce(&mut RunnerSpec),
) -> Result<CheckedModel, String> {
    let folder = tempfile::tempdir().unwrap();
    let [artifact, path] = ["model.onnx", "tokenizer.json"].map(|name| folder.path().join(name));
    std::fs::write(&artifact, counting_graph(padding)).unwrap();
    std::fs::write(&path, TOKENIZER).unwrap();
    let mut spec = RunnerSpec::new("counter@1", Runtime::Onnx, artifact)
        .inputs(["text"])
        .outputs(["y"])
        .keeping(folder);
    spec.tokenizer = Some(TokenizerFile {
        path,
        tokens_max: 0,
        prefix: String::new(),
        pads_to_max: false,
        truncates_pairs_early: false,
    });
    spec.record_room = Duration::from_secs(1);
    change(&mut spec);
    let mut config = SupervisorConfig::beside_current_exe().unwrap();
    config.limits.threads = 2;
    let servable = Servable {
        name: "counter".into(),
        version: "1".into(),
        platform: "onnx".into(),
        inputs: vec![TensorSpec {
            name: "text".into(),
            datatype: "BYTES".into(),
            shape: vec![-1],
        }],
        outputs: Vec::new(),
        labels: Vec::new(),
        backend: Arc::new(Processes {
            spec: spec.clone(),
            config: config.clone(),
        }),
        options: PoolOptions::patient(),
        observer: None,
        recorder: None,
        pipeline: None,
    };
    let largest = Largest {
        views: 1,
        text_bytes: 512,
        image: None,
        by_size,
    };
    Box::pin(CheckedModel::load(
        &config,
        &spec,
        servable,
        text("a a"),
        &largest,
    ))
    .await
}

async fn sums(checked: &CheckedModel, texts: &[&str]) -> Vec<Option<f64>> {
    let result = checked
        .model
        .infer_each(texts.iter().copied().map(text).collect())
        .await;
    Vec::from_iter(
        result
            .unwrap()
            .outputs
            .into_iter()
            .map(|outputs| Some(outputs?[0].numbers()[0])),
    )
}

#[tokio::test]
async fn a_text_is_cut_only_by_size_and_a_bad_token_fails_only_its_record() {
    // The third text has the size 16, but 18 tokens.
    let texts = [
        "a",
        "a beyond",
        &".a".repeat(8),
        "",
        &"a ".repeat(40),
        &"a ".repeat(200),
    ];
    for (by_size, dense) in [(true, 1007.0), (false, 1008.0)] {
        let checked = counter(0.0, by_size, |_| {}).await.unwrap();
        let expected = [
            Some(1001.0),
            None,
            Some(dense),
            Some(1000.0),
            Some(1040.0),
            Some(1062.0),
        ];
        assert_eq!(sums(&checked, &texts).await, expected);
        assert_eq!(checked.allowance.smaller.is_empty(), !by_size);
        assert_eq!(checked.outputs[0].numbers(), [1002.0]);
        for request in [text("beyond"), vec![Tensor::texts("text", [2], ["a", "a"])]] {
            assert_eq!(checked.model.infer(request).await.unwrap_err().kind, Kind::Model);
        }
    }
}

#[tokio::test]
async fn a_graph_that_reads_padding_keeps_its_forks_unless_it_is_always_padded() {
    assert!(counter(1.0, true, |_| {}).await.unwrap_err().contains("padded"));
    let padded = counter(1.0, true, |spec| {
        spec.tokenizer.as_mut().unwrap().pads_to_max = true
    })
    .await;
    assert_eq!(sums(&padded.unwrap(), &["b"]).await, [Some(1061.0)]);
}

#[derive(Debug)]
struct Negation;

impl Postprocessor for Negation {
    fn apply(&self, outputs: &[Tensor], _: usize) -> Result<Vec<Tensor>, String> {
        let value = f32::from_le_bytes(outputs[0].elements.to_bytes()[..].try_into().unwrap());
        Ok(vec![Tensor::fp32("y", [1, 1], &[-value])])
    }
}

#[tokio::test]
async fn a_prefix_cuts_no_text_and_outputs_are_postprocessed() {
    let checked = counter(0.0, true, |spec| {
        spec.tokenizer.as_mut().unwrap().prefix = "a ".repeat(10);
        spec.postprocessor = Some(Arc::new(Negation));
    });
    assert_eq!(
        sums(&checked.await.unwrap(), &[&"a ".repeat(12)]).await,
        [Some(-1022.0)]
    );
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    RemembersNan,
    SlowOnHugeValues,
    SlowAfterNan,
    FailsOnNan,
    Missing,
}

/// A device that reports 10 ms for a record.
#[derive(Debug)]
struct SimulatedDevice {
    fault: Option<Fault>,
    is_gpu: bool,
    previous: Mutex<f64>,
}

impl Instance for SimulatedDevice {
    fn ask(&self, _: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        unreachable!("a graph gets only chunks")
    }

    fn ask_each(&self, records: Vec<Vec<Tensor>>) -> Doing<'_, Result<ChunkResult, Failure>> {
        let mut result = ChunkResult::default();
        for record in records {
            let value = record[0].numbers()[0];
            let previous = std::mem::replace(&mut *self.previous.lock().unwrap(), value);
            let (output, millis) = match self.fault {
                Some(Fault::RemembersNan) if previous.is_nan() => (Some(1.0 + f32::EPSILON), 10),
                Some(Fault::SlowOnHugeValues) if value > 1e30 => (Some(1.0), 15 + 2 + 1),
                Some(Fault::SlowAfterNan) if previous.is_nan() => (Some(1.0), 15 + 2 + 1),
                Some(Fault::FailsOnNan) if value.is_nan() => (None, 0),
                _ => (Some(1.0), 10),
            };
            result
                .outputs
                .push(output.map(|output| vec![Tensor::fp32("y", [1], &[output])]));
            result.record_times.push(Duration::from_millis(millis));
        }
        Box::pin(std::future::ready(Ok(result)))
    }

    fn status(&self) -> RunnerStatus {
        RunnerStatus {
            device: if self.is_gpu { "cuda:0" } else { "cpu" }.to_owned(),
            threads: if self.is_gpu { 1 } else { 4 },
            ..RunnerStatus::default()
        }
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

async fn placed(fault: Option<Fault>) -> Placement {
    let image = vec![Tensor::fp32("x", [1, 1, 2, 2], &[0.5; 4])];
    let class = Class {
        size_max: u32::MAX,
        template: image.clone(),
        probes: vec![image],
        bound: Duration::from_millis(5),
        ..Class::default()
    };
    let classes = Classes {
        padded: vec![class],
        ..Classes::default()
    };
    let start = |is_gpu| -> Doing<'static, Result<Arc<dyn Instance>, String>> {
        Box::pin(std::future::ready(match fault.filter(|_| is_gpu) {
            Some(Fault::Missing) => Err("no driver".to_owned()),
            fault => Ok(Arc::new(SimulatedDevice {
                fault,
                is_gpu,
                previous: Mutex::default(),
            }) as Arc<dyn Instance>),
        }))
    };
    Placement::choose(Device::Cuda(0), &classes, start).await.unwrap()
}

#[tokio::test]
async fn a_gpu_is_used_only_if_it_passes_the_self_test() {
    let sound = placed(None).await;
    assert_eq!(sound.graph.status().device, "cuda:0");
    assert_eq!(sound.device_note, None);
    assert_eq!(sound.timing.allowance.largest.as_millis(), 15 + 5 + 2);
    for (fault, reason) in [
        (Fault::RemembersNan, "changed the output"),
        (Fault::SlowOnHugeValues, "took much longer"),
        (Fault::SlowAfterNan, "took much longer"),
        (Fault::FailsOnNan, "fails on a generated record"),
        (Fault::Missing, "no driver"),
    ] {
        let placed = placed(Some(fault)).await;
        assert_eq!(placed.graph.status().device, "cpu");
        assert!(placed.device_note.unwrap().contains(reason), "{fault:?}");
        assert_eq!(placed.timing.allowance.largest.as_millis(), (15 + 5) / 4);
        assert!(placed.timing.tail.as_millis() >= 15 + 5);
    }
}
