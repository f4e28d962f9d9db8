//! What a graph declares about its token inputs, and batches of tokens as its tensors.

use fieldmark_sandbox::{Failure, FailureCode, RunnerLoad};
use fieldmark_tokens::{Batch, Matrix, Tokens};
use ort::session::{Session, SessionInputValue};
use ort::value::{Tensor, TensorElementType, ValueType};

/// The request's tokenizer for the inputs of a graph, if it has one.
pub(crate) fn load(request: &RunnerLoad, session: &Session) -> Result<Option<Tokens>, Failure> {
    if request.tokenizer.is_empty() {
        return Ok(None);
    }
    let inputs = session.inputs().iter();
    let inputs: Vec<_> = inputs
        .map(|input| (input.name(), fixed_length(input.dtype())))
        .collect();
    Tokens::new(request, &inputs).map(Some)
}

/// The graph's inputs for one batch.
pub(crate) fn inputs<'v>(
    batch: Batch,
    expected: &'v [(String, ValueType)],
) -> Result<Vec<(&'v str, SessionInputValue<'v>)>, Failure> {
    let rows = batch.rows;
    let input = |(Matrix { length, values }, (name, kind)): (Matrix, &'v (String, ValueType))| {
        let shape = [rows, length];
        let wrong = |error: ort::Error| crate::thrown(FailureCode::Input, &error);
        let value: SessionInputValue<'_> = match kind.tensor_type() {
            Some(TensorElementType::Int32) => {
                let narrow: Vec<i32> = values
                    .iter()
                    .map(|value| i32::try_from(*value).unwrap_or(0))
                    .collect();
                Tensor::from_array((shape, narrow)).map_err(wrong)?.into()
            }
            _ => Tensor::from_array((shape, values)).map_err(wrong)?.into(),
        };
        Ok((name.as_str(), value))
    };
    batch.inputs.into_iter().zip(expected).map(input).collect()
}

/// The length that a graph always takes.
fn fixed_length(kind: &ValueType) -> Option<usize> {
    let ValueType::Tensor { shape, .. } = kind else {
        return None;
    };
    shape
        .get(1)
        .and_then(|length| usize::try_from(*length).ok())
        .filter(|length| *length > 0)
}

/// Whether the first axis of an input or output, and no other, can be the batch axis.
pub(crate) fn has_batch_axis(kind: &ValueType) -> bool {
    let ValueType::Tensor {
        shape,
        dimension_symbols,
        ..
    } = kind
    else {
        return false;
    };
    let is_repeated = (dimension_symbols.split_first())
        .is_some_and(|(first, others)| !first.is_empty() && others.contains(first));
    // An output of unknown rank has an empty shape; its values are checked after the run.
    shape.first().is_none_or(|size| *size < 0) && !is_repeated
}
