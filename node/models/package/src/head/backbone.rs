//! Which vector of a model a head reads: an embedding, else a classifier's last hidden layer, else its output.

use std::fs::File;
use std::path::Path;

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{HeadSection, LAST_LAYER, LAYER_BYTES_MAX, Manifest, Output, Role};

use crate::{PackageError, inspect, weights};

/// Most values of a vector.
pub(crate) const WIDTH_MAX: usize = 16_384;
/// Widest hidden layer of a TorchScript module, whose runner holds an identity matrix of that size.
const IDENTITY_MAX: usize = 8_192;

/// A vector that a model computes for each record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Vector {
    /// As [`HeadSection::output`].
    pub(crate) output: String,
    /// As [`HeadSection::layer`].
    pub(crate) layer: Option<String>,
    /// Its length, if that is known without running the model.
    pub(crate) width: Option<usize>,
    /// Why it may be a poor choice.
    pub(crate) note: Option<String>,
}

impl Vector {
    /// The one that a section names.
    pub(crate) fn of(section: &HeadSection) -> Self {
        Self {
            output: section.output.clone(),
            layer: section.layer.clone(),
            width: None,
            note: None,
        }
    }

    /// An output itself, if it has one vector per record: `[-1, n]`, or the same with further dimensions of size 1.
    fn pooled(output: &Output) -> Option<Self> {
        let sizes = output.shape.iter().skip(1).filter(|size| **size != 1);
        let width = match sizes.copied().collect::<Vec<i64>>().as_slice() {
            [-1] if output.shape.len() == 2 => None,
            [size] => Some(usize::try_from(*size).ok().filter(|size| *size <= WIDTH_MAX)?),
            _ => return None,
        };
        Some(Self {
            output: output.name.clone(),
            layer: None,
            width,
            note: None,
        })
    }
}

/// The vectors of a model without a head, best first. `entry` is the file that its runtime loads.
pub(crate) fn vectors(manifest: &Manifest, entry: &Path) -> Result<Vec<Vector>, PackageError> {
    let is_real = |output: &&Output| ["FP16", "BF16", "FP32", "FP64"].contains(&output.datatype.as_str());
    let outputs = manifest.outputs.iter().filter(is_real);
    let (embeddings, others): (Vec<&Output>, Vec<&Output>) = outputs.partition(|output| is_embedding(output));
    let pooled = embeddings.into_iter().filter_map(Vector::pooled);
    // In Sentence Transformers, `pooler_output` is not the trained embedding.
    if let Some(embedding) = pooled.min_by_key(|vector| vector.output != "sentence_embedding") {
        return Ok(vec![embedding]);
    }
    let mut found = Vec::new();
    let is_labelled = !manifest.model.labels.is_empty();
    let predictions = others.iter().filter(|output| is_prediction(output, is_labelled));
    for output in predictions {
        found.extend(hidden_layer(&manifest.model.runtime, entry, output)?);
        if !found.is_empty() {
            break;
        }
    }
    let plain = others.into_iter().find_map(Vector::pooled).map(|vector| Vector {
        note: Some(format!(
            "the model has no embedding output, and no last hidden layer was found, so the head reads its output '{}'; a model \
             that returns an embedding usually gives a better head",
            vector.output
        )),
        ..vector
    });
    found.extend(plain);
    Ok(found)
}

/// The error for a model without a usable vector.
pub(crate) fn no_vector(manifest: &Manifest) -> PackageError {
    let describe = |output: &Output| format!("'{}' {} {:?}", output.name, output.datatype, output.shape);
    let outputs: Vec<String> = manifest.outputs.iter().map(describe).collect();
    PackageError::NoVector {
        title: format!("{}@{}", manifest.model.name, manifest.model.version),
        reason: format!(
            "it returns {}, but a head needs one vector of 2 to {WIDTH_MAX} floating-point numbers per record; use a model \
             that returns a pooled embedding of shape [-1, N], or a classifier that ends in a linear layer",
            outputs.join(", ")
        ),
    }
}

fn is_embedding(output: &Output) -> bool {
    let name = output.name.to_lowercase();
    let is_named = ["embed", "hidden_state", "pooler"]
        .iter()
        .any(|word| name.contains(word));
    output.role.map_or(is_named, |role| role == Role::Embedding)
}

/// Whether an output holds class scores or a predicted number. An unlabelled vector may be the features themselves.
fn is_prediction(output: &Output, is_labelled: bool) -> bool {
    match output.role {
        Some(role) => !matches!(role, Role::Embedding | Role::Unscored),
        None => {
            is_labelled
                || output.name.to_lowercase().contains("logit")
                || values_per_record(output) == Some(1)
        }
    }
}

pub(crate) fn values_per_record(output: &Output) -> Option<usize> {
    let mut sizes = output.shape.iter().skip(1);
    sizes.try_fold(1_usize, |count, size| {
        count.checked_mul(usize::try_from(*size).ok()?)
    })
}

/// The input of the linear layer that computes `output`.
fn hidden_layer(runtime: &Runtime, entry: &Path, output: &Output) -> Result<Option<Vector>, PackageError> {
    let found = match runtime {
        Runtime::Transformers => Some((LAST_LAYER.to_owned(), None)),
        Runtime::Onnx => onnx_hidden_layer(entry, output)?.map(|(tensor, width)| (tensor, Some(width))),
        Runtime::TorchScript => {
            let mut file = File::open(entry).map_err(PackageError::io(entry))?;
            // `attach` distinguishes the layer from the output by their widths.
            let fits = |(_, [rows, columns]): &(String, [usize; 2])| {
                Some(*rows) == values_per_record(output)
                    && rows != columns
                    && (2..=IDENTITY_MAX).contains(columns)
            };
            let last = weights::matrices(&mut file).into_iter().rfind(fits);
            last.map(|(weight, [_, columns])| (weight, Some(columns)))
        }
        Runtime::Gguf | Runtime::Python | Runtime::Unknown(_) => None,
    };
    Ok(found.map(|(layer, width)| Vector {
        output: output.name.clone(),
        layer: Some(layer),
        width,
        note: None,
    }))
}

/// The name and width of the input of the linear layer that computes `output` in an ONNX file; `None` if there is no such
/// layer, or a head cannot read it.
///
/// # Errors
/// [`PackageError`] if the file is not an ONNX model.
pub fn onnx_hidden_layer(path: &Path, output: &Output) -> Result<Option<(String, usize)>, PackageError> {
    let Some(values) = values_per_record(output) else {
        return Ok(None);
    };
    let file = File::open(path).map_err(PackageError::io(path))?;
    let found = inspect::hidden_layer(file, &output.name, values).map_err(PackageError::inspect(path))?;
    Ok(found.filter(|(tensor, width)| {
        (1..=LAYER_BYTES_MAX).contains(&tensor.len()) && (2..=WIDTH_MAX).contains(width)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output and width that are chosen for a Python model with these outputs, and whether there is a note.
    fn chosen(outputs: &[(&str, &str, &str)]) -> Option<(String, Option<usize>, bool)> {
        let mut text = "[model]\nname = 'm'\nversion = '1'\nruntime = 'python'\nartifact = 'predict.py'\n\
                        [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 4]\n"
            .to_owned();
        for (name, datatype, shape) in outputs {
            text.push_str(&format!(
                "[[output]]\nname = '{name}'\ndatatype = '{datatype}'\nshape = {shape}\n"
            ));
        }
        let found = vectors(&Manifest::parse(&text).unwrap(), Path::new("predict.py")).unwrap();
        let first = found.into_iter().next()?;
        Some((first.output, first.width, first.note.is_some()))
    }

    #[test]
    fn a_pooled_embedding_is_preferred_to_other_outputs() {
        let tokens = ("last_hidden_state", "FP32", "[-1, -1, 8]");
        let pooler = ("pooler_output", "FP16", "[-1, 8, 1, 1]");
        let sentence = ("sentence_embedding", "FP32", "[-1, -1]");
        let logits = ("logits", "FP32", "[-1, 3]");
        let expected = |name: &str, width, has_note| Some((name.to_owned(), width, has_note));
        assert_eq!(
            chosen(&[logits, tokens, pooler]),
            expected("pooler_output", Some(8), false)
        );
        assert_eq!(
            chosen(&[pooler, sentence]),
            expected("sentence_embedding", None, false)
        );
        assert_eq!(chosen(&[tokens, logits]), expected("logits", Some(3), true));
        assert_eq!(
            chosen(&[tokens, ("price", "FP32", "[-1, 1]"), ("ids", "INT64", "[-1, 5]")]),
            None
        );
    }
}
