//! The memory that a model's outputs and their response take. A short request can have large outputs, so every route reserves it
//! before the model runs, from the declared shapes, and again afterwards, from the outputs themselves.

use fieldmark_supervisor::output_bytes_max;
use fieldmark_tensors::{Datatype, Tensor, TensorSpec};

use crate::memory::Reservation;
use crate::options::Shared;
use crate::request::check;
use crate::{Failure, Kind, Model, Servable};

/// The longest number in JSON, with its comma.
const NUMBER_BYTES_MAX: usize = 25;
/// The longest JSON of an element for each of its bytes, as in `false,`.
const JSON_EXPANSION_MAX: usize = 6;
/// What `{"label":"","score":},` adds to a label and its score.
const LABEL_SYNTAX_BYTES: usize = 22;

/// How an output is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Binary,
    Json,
    /// In JSON, each number with a label of this many bytes on average. The response is a second copy of that text.
    Labelled(usize),
}

impl Encoding {
    /// The memory for so many bytes of a datatype, and for their encoding.
    fn memory(self, datatype: Datatype, bytes: usize) -> usize {
        let width = datatype.width().unwrap_or(1);
        let number = (width * JSON_EXPANSION_MAX).min(NUMBER_BYTES_MAX);
        let text = match (self, datatype) {
            (Self::Binary, _) => 0,
            (_, Datatype::Bytes) => 1,
            (Self::Json, _) => number,
            (Self::Labelled(label), _) => 2 * (number + label + LABEL_SYNTAX_BYTES),
        };
        (bytes / width).saturating_mul(width + text)
    }
}

/// The memory for these outputs and their response. `encoding` takes the name of an output.
pub(crate) fn memory(outputs: &[Tensor], encoding: impl Fn(&str) -> Encoding) -> usize {
    let one = |output: &Tensor| encoding(&output.name).memory(output.datatype, output.elements.bytes());
    outputs.iter().map(one).fold(0, usize::saturating_add)
}

impl Shared {
    /// Grows `held` to the [`memory`] of the outputs that `inputs` will have, as far as the model declares them.
    ///
    /// # Errors
    /// Of kind too large if the outputs can never fit, and of kind unavailable if they do not fit now.
    pub(crate) fn reserve_outputs(
        &self,
        model: &Model,
        inputs: &[Tensor],
        held: &mut Reservation,
        encoding: impl Fn(&str) -> Encoding,
    ) -> Result<(), Failure> {
        let servable = model.servable();
        let Some(records) = records(servable, inputs) else {
            return Ok(());
        };
        // A runner returns an output in shared memory or in a message, which may be as long as a body.
        let limit = model.arena().map_or(usize::MAX, output_bytes_max);
        let limit = limit.max(self.options.body_bytes_max);
        let mut total = 0_usize;
        for spec in &servable.outputs {
            let Some((datatype, each)) = record_bytes(spec) else {
                continue;
            };
            let bytes = records.saturating_mul(each);
            if bytes > limit {
                let message = format!(
                    "output '{}' would have {bytes} bytes for {records} records, but the limit is {limit}; send fewer \
                     records per request",
                    spec.name
                );
                return Err(Failure::new(Kind::TooLarge, message));
            }
            total = total.saturating_add(encoding(&spec.name).memory(datatype, bytes));
        }
        held.grow_to(total)
    }
}

/// The number of records in valid inputs, if the outputs have one row for each.
fn records(servable: &Servable, inputs: &[Tensor]) -> Option<usize> {
    let spec = servable.inputs.first().filter(|_| servable.is_by_record())?;
    let input = inputs.iter().find(|input| input.name == spec.name)?;
    check(spec, input).ok()?;
    // A plain list of numbers may be one recording or one sequence of tokens.
    let has_rows = input.shape.len() > 1 || input.datatype == Datatype::Bytes || servable.rows().is_some();
    usize::try_from(*input.shape.first().filter(|_| has_rows)?).ok()
}

/// The datatype of a numeric output, and its size for one record. A size of -1 counts as 1.
fn record_bytes(spec: &TensorSpec) -> Option<(Datatype, usize)> {
    let datatype = Datatype::parse(&spec.datatype)?;
    let sizes = spec
        .shape
        .iter()
        .skip(1)
        .map(|size| usize::try_from(*size).unwrap_or(1));
    Some((datatype, sizes.fold(datatype.width()?, usize::saturating_mul)))
}
