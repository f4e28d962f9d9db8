//! A small Python model of each structured kind, with a request, a label and the metrics that follow from them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use fieldmark_tests::Server;
use serde_json::{Value, json};

use crate::feedback::post;

pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) kind: &'static str,
    /// As TOML.
    tensors: String,
    /// The expression that `predict` returns for the inputs `x`.
    code: String,
    sample: Value,
    pub(super) inputs: Value,
    pub(super) prediction: Value,
    pub(super) label: Value,
    /// The default metric comes first.
    pub(super) metrics: [(&'static str, f64); 2],
    /// An option of `feedback show`, and a metric with it.
    pub(super) option: (&'static str, (&'static str, f64)),
    /// Limits of a series, which keep its noise and its planned time small.
    pub(super) keys: &'static str,
}

fn tensor(side: &str, name: &str, datatype: &str, shape: &str) -> String {
    format!("[[{side}]]\nname = '{name}'\ndatatype = '{datatype}'\nshape = [{shape}]\n")
}

fn named_output(name: &str) -> String {
    tensor("output", name, "BYTES", "-1") + "role = 'unscored'\n"
}

fn texts(name: &str) -> String {
    tensor("input", name, "BYTES", "-1")
}

pub(super) fn all() -> Vec<Case> {
    vec![embedder(), reranker(), tagger(), transcriber(), detector()]
}

/// Longer passages rank higher, so the relevant one is third: nDCG is 1 / log₂ 4.
pub(super) fn embedder() -> Case {
    Case {
        name: "embedder",
        kind: "retrieval",
        tensors: texts("text") + &tensor("output", "embedding", "FP64", "-1, 2") + "role = 'embedding'\n",
        code: "[[1.0, float(len(text))] for text in x['text']]".into(),
        sample: json!({ "text": ["a"] }),
        inputs: json!([{ "name": "text", "datatype": "BYTES", "shape": [1], "data": ["Ada met Bob in Rome"] }]),
        prediction: json!([{ "index": 2, "relevance_score": 3 }, { "index": 0, "score": 2 }, { "index": 1, "score": 1 }]),
        label: json!([1]),
        metrics: [("ndcg-10", 0.5), ("mrr-10", 1.0 / 3.0)],
        option: ("--metric recall@3", ("recall-3", 1.0)),
        keys: "metric = 'ndcg@10'\npassages_max = 3\ntext_bytes_max = 64",
    }
}

fn reranker() -> Case {
    Case {
        name: "reranker",
        tensors: texts("text")
            + &texts("text_pair")
            + &tensor("output", "score", "FP64", "-1")
            + "role = 'value'\n",
        code: "[float(len(text)) for text in x['text_pair']]".into(),
        sample: json!({ "text": ["a"], "text_pair": ["b"] }),
        ..embedder()
    }
}

/// One of two predicted entities is among the three annotated ones.
fn tagger() -> Case {
    let span = |start: u8, end: u8, label: &str| json!({ "start": start, "end": end, "label": label });
    let prediction = json!([span(0, 3, "PER"), span(15, 19, "ORG")]);
    Case {
        name: "tagger",
        kind: "entities",
        tensors: texts("text") + &named_output("entities"),
        code: format!(
            "['{prediction}' + ' ' * 70000 * (text == 'a very long response') for text in x['text']]"
        ),
        prediction,
        label: json!([span(0, 3, "PER"), span(8, 11, "PER"), span(15, 19, "LOC")]),
        metrics: [("entity-f1", 0.4), ("entity-recall", 1.0 / 3.0)],
        option: ("--types PER", ("entity-f1", 2.0 / 3.0)),
        keys: "count_max = 3\ntext_bytes_max = 64",
        ..embedder()
    }
}

/// One of 4 words and one of 16 characters differ.
fn transcriber() -> Case {
    Case {
        name: "transcriber",
        kind: "speech",
        tensors: tensor("input", "audio", "FP32", "-1, -1")
            + &tensor("input", "sampling_rate", "INT32", "-1")
            + &named_output("transcript"),
        code: "['the hat sat down' if rate == 8000 else '' for rate in x['sampling_rate'].tolist()]".into(),
        sample: json!({ "audio": [[0.0]], "sampling_rate": [8000] }),
        inputs: json!([
            { "name": "audio", "datatype": "FP32", "shape": [1, 2], "data": [0.5, -0.5] },
            { "name": "sampling_rate", "datatype": "INT32", "shape": [1], "data": [8000] },
        ]),
        prediction: json!("the hat sat down"),
        label: json!("The cat sat down."),
        metrics: [("wer", 0.25), ("cer", 1.0 / 16.0)],
        option: ("--normaliser none", ("wer", 0.75)),
        keys: "count_max = 4\nseconds_max = 1",
    }
}

/// One of two predicted boxes is the annotated one.
fn detector() -> Case {
    let corners = |x: u8| json!({ "xmin": x, "ymin": 0, "xmax": x + 1, "ymax": 1 });
    let prediction = json!([{ "label": "cat", "score": 0.9, "box": corners(0) }, { "label": "cat", "score": 0.6, "box": corners(1) }]);
    Case {
        name: "detector",
        kind: "detection",
        tensors: tensor("input", "image", "UINT8", "-1, -1, -1, 3")
            + "picture = { scale = 1.0 }\n"
            + &named_output("objects"),
        code: format!("['{prediction}'] * x['image'].shape[0]"),
        sample: json!({ "image": [[[[0, 0, 0]]]] }),
        inputs: json!([{ "name": "image", "datatype": "UINT8", "shape": [1, 1, 2, 3], "data": [0, 0, 0, 9, 9, 9] }]),
        prediction,
        label: json!([{ "label": "cat", "box": corners(0) }]),
        metrics: [("box-f1", 2.0 / 3.0), ("box-precision", 0.5)],
        option: ("--threshold 0.7", ("box-f1", 1.0)),
        keys: "count_max = 2",
    }
}

impl Case {
    /// Writes its package, and returns the path.
    pub(super) fn write(&self, packages: &Path) -> Result<String> {
        let (
            Self {
                name, tensors, code, ..
            },
            folder,
        ) = (self, packages.join(self.name));
        fs::create_dir_all(&folder)?;
        let manifest = format!(
            "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n{tensors}[sample]\nfile = 'sample.json'\n"
        );
        fs::write(folder.join("fieldmark.toml"), manifest)?;
        fs::write(
            folder.join("predict.py"),
            format!("def predict(model, x):\n    return {code}\n"),
        )?;
        fs::write(folder.join("sample.json"), self.sample.to_string())?;
        fs::write(folder.join("README.md"), "---\nlicense: mit\n---\n# A model\n")?;
        Ok(folder.display().to_string())
    }

    /// Sends its request. A ranking is recorded in full, whatever `top_n` is.
    pub(super) fn send(&self, server: &Server, id: &str) -> Result<()> {
        let (path, body) = match self.kind {
            "retrieval" => (
                "/v1/rerank".to_owned(),
                json!({ "model": self.name, "query": "longest", "documents": ["aa", "b", "ccc"], "top_n": 1 }),
            ),
            _ => (
                format!("/v2/models/{}/infer", self.name),
                json!({ "inputs": self.inputs }),
            ),
        };
        let (status, response) = post(&server.http, &path, &[("X-Request-Id", id)], &body)?;
        ensure!(status == 200, "{}: {response}", self.name);
        Ok(())
    }
}
