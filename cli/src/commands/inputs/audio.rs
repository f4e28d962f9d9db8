//! An audio file as the inputs `audio` and `sampling_rate` of a speech model.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_node_data::{Audio, decode_audio};
use fieldmark_prediction::Signature;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use crate::failure::Failure;

/// The file's samples, with all channels averaged, and its sampling rate.
pub(super) fn read(path: &Path, signature: &Signature) -> anyhow::Result<Vec<Tensor>> {
    let usage = |problem: &str| Failure::usage(format!("{}: {problem}", path.display()));
    let names: Vec<&str> = signature.inputs.iter().map(|input| input.name.as_str()).collect();
    if names != ["audio", "sampling_rate"] {
        return Err(usage(
            "the model does not take audio, which needs the inputs 'audio' and 'sampling_rate'",
        )
        .into());
    }
    let bytes = std::fs::read(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
    let Audio { samples, rate } = decode_audio(&bytes).map_err(|error| usage(&error.to_string()))?;
    let rate = Tensor {
        name: "sampling_rate".to_owned(),
        datatype: Datatype::Int32,
        shape: vec![1],
        elements: Elements::Dense(rate.to_le_bytes().to_vec().into()),
    };
    Ok(vec![
        Tensor::fp32("audio", [1, i64::try_from(samples.len())?], &samples),
        rate,
    ])
}
