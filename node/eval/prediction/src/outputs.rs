//! Which numbers of an output belong to which record.

use fieldmark_protocol::manifest::Output;
use fieldmark_tensors::{Tensor, element_count};

use crate::RecordError;

/// How the numbers of an output are shared out among records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    /// The first size counts records, of which each has so many numbers.
    Each(usize),
    /// They are all about one record: the output has no size for records.
    Whole(usize),
}

impl Share {
    /// How an output gives each record so many numbers; `None` if it does not.
    pub(crate) fn new(output: &Output, numbers: usize) -> Option<Self> {
        if let [all] = output.shape.as_slice()
            && numbers > 1
            && usize::try_from(*all) == Ok(numbers)
        {
            return Some(Self::Whole(numbers));
        }
        width(output)
            .is_none_or(|width| width == numbers)
            .then_some(Self::Each(numbers))
    }

    /// How many records a returned output is about.
    pub(crate) fn rows(self, output: &Tensor) -> Result<usize, RecordError> {
        let found = element_count(&output.shape).ok();
        let first = output
            .shape
            .first()
            .map_or(Ok(1), |first| usize::try_from(*first));
        let (rows, numbers) = match self {
            Self::Each(numbers) => (first.unwrap_or(0), numbers),
            Self::Whole(numbers) => (1, numbers),
        };
        if found.is_some() && found == rows.checked_mul(numbers) {
            return Ok(rows);
        }
        let each = if numbers == 1 {
            "one number".to_owned()
        } else {
            format!("{numbers} numbers")
        };
        Err(broken(
            &output.name,
            format!("it has the shape {:?}, expected {each} per record", output.shape),
        ))
    }
}

/// Numbers of one record in an output whose first size counts records; `None` where its shape does not say.
pub(crate) fn width(output: &Output) -> Option<usize> {
    let record = output.shape.get(1..).unwrap_or_default();
    record
        .iter()
        .try_fold(1_usize, |all, size| all.checked_mul(usize::try_from(*size).ok()?))
}

/// An output that does not hold what the model says of it.
pub(crate) fn broken(output: &str, detail: impl Into<String>) -> RecordError {
    RecordError::Answer {
        output: output.to_owned(),
        detail: detail.into(),
    }
}

pub(crate) fn found<'t>(outputs: &'t [Tensor], name: &str) -> Result<&'t Tensor, RecordError> {
    let output = outputs.iter().find(|output| output.name == name);
    output.ok_or_else(|| broken(name, "the model did not return it"))
}

/// Outputs with their shapes, for messages.
pub(crate) fn listed(outputs: &[Output]) -> String {
    let outputs = outputs
        .iter()
        .map(|output| format!("{} {:?}", output.name, output.shape));
    outputs.collect::<Vec<_>>().join(", ")
}
