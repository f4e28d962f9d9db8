//! The test run of a TorchScript module that takes tokens.
//!
//! Unlike a graph, a module does not declare which sizes are free, and tracing can fix them to those of the example. So it is run
//! through its tokenizer on texts of different lengths. The result is recorded in the shapes of its token inputs.

use std::path::Path;

use fieldmark_protocol::release::TensorSpec;
use fieldmark_supervisor::{Runner, RunnerSpec, SupervisorConfig, TokenizerFile};
use fieldmark_tensors::Tensor;

use super::beside::Beside;
use super::text::SAMPLE_TEXT;
use super::{Draft, drafted, spec, stated, unseen};
use crate::inspect::Finding;

/// Has fewer tokens than [`SAMPLE_TEXT`].
const SHORT_TEXT: &str = "A text";
/// Largest difference between a text's outputs alone and in a batch, relative to their size, that counts as rounding.
const TOLERANCE: f64 = 1e-2;

/// What the runs showed.
struct Observed {
    outputs: Vec<TensorSpec>,
    /// Whether a text has the same outputs in a batch as alone.
    is_batchable: bool,
}

/// A draft whose token inputs have a batch size of 1 or a fixed length, if the module needs that. Without `config` nothing is run.
pub(super) async fn draft(
    entry: String,
    artifact: &Path,
    (mut found, beside): (Finding, &Beside),
    config: Option<&SupervisorConfig>,
) -> Draft {
    let shapes = found.inputs.iter().filter_map(|input| input.shape.as_deref());
    let traced = shapes
        .filter_map(|shape| u32::try_from(*shape.get(1)?).ok())
        .max();
    for input in &mut found.inputs {
        (input.datatype, input.shape) = (Some("INT64".to_owned()), Some(vec![-1, -1]));
    }
    let (Some(config), Some(path)) = (config, &beside.tokenizer) else {
        return unseen(entry, found, None);
    };
    let spec = |fixed: Option<u32>| RunnerSpec {
        tokenizer: Some(TokenizerFile {
            path: path.clone(),
            tokens_max: fixed.or(beside.length_max).unwrap_or(0),
            prefix: beside.prefix.clone(),
            pads_to_max: fixed.is_some(),
            truncates_pairs_early: false,
        }),
        ..spec(&found, artifact).inputs(["text"])
    };
    let (mut observed, mut length) = (observe(config, spec(None)).await, -1);
    if let (Err(_), Some(traced)) = (&observed, traced) {
        (observed, length) = (observe(config, spec(Some(traced))).await, traced.into());
    }
    let observed = match observed {
        Ok(observed) => observed,
        Err(trouble) => return unseen(entry, found, Some(trouble)),
    };
    let rows = if observed.is_batchable { -1 } else { 1 };
    let inputs = found.inputs.iter().map(|input| TensorSpec {
        name: input.name.clone(),
        datatype: "INT64".to_owned(),
        shape: vec![rows, length],
    });
    let (inputs, outputs) = (inputs.collect(), stated(&found.outputs, observed.outputs));
    drafted(entry, found, inputs, outputs, Vec::new())
}

async fn observe(config: &SupervisorConfig, spec: RunnerSpec) -> Result<Observed, String> {
    let runner = Runner::start(config, spec).await;
    let runner = runner.map_err(|error| format!("the model failed to load: {error}"))?;
    let short = runner.infer(vec![Tensor::texts("text", [1], [SHORT_TEXT])]).await;
    let long = runner
        .infer(vec![Tensor::texts("text", [1], [SAMPLE_TEXT])])
        .await;
    let both = Tensor::texts("text", [2], [SHORT_TEXT, SAMPLE_TEXT]);
    let both = runner.infer(vec![both]).await;
    runner.shutdown().await;
    let failed = |error| format!("a test run on a text failed: {error}");
    let (short, long) = (short.map_err(failed)?, long.map_err(failed)?);
    let both = both.ok().filter(|both| {
        both.len() == short.len()
            && short
                .iter()
                .zip(both)
                .all(|(alone, batch)| starts_with(batch, alone))
    });
    let output = |(at, first): (usize, &Tensor)| {
        let others = || {
            long.get(at)
                .into_iter()
                .chain(both.iter().filter_map(|both| both.get(at)))
        };
        let size =
            |(axis, size): (usize, &i64)| match others().all(|other| other.shape.get(axis) == Some(size)) {
                true => *size,
                false => -1,
            };
        TensorSpec {
            name: first.name.clone(),
            datatype: first.datatype.name().to_owned(),
            shape: first.shape.iter().enumerate().map(size).collect(),
        }
    };
    Ok(Observed {
        outputs: short.iter().enumerate().map(output).collect(),
        is_batchable: both.is_some(),
    })
}

/// Whether the output for a batch of two starts with the output for its first text alone. Padding tokens follow that.
fn starts_with(batch: &Tensor, alone: &Tensor) -> bool {
    let (found, expected) = (batch.numbers(), alone.numbers());
    let scale = expected
        .iter()
        .fold(f64::MIN_POSITIVE, |scale, value| scale.max(value.abs()));
    let is_close = |(found, expected): (&f64, &f64)| (found - expected).abs() <= TOLERANCE * scale;
    batch.shape.first() == Some(&2) && found.iter().zip(&expected).all(is_close)
}
