//! Inputs made up from what a model states.

use bytes::Bytes;

use crate::{Datatype, Elements, Tensor, TensorError, TensorSpec, element_count};

/// Most bytes of all tensors that are made here at once.
const ZEROS_BYTES_MAX: usize = 256 << 20;

/// Zeros, or empty texts, of the stated shapes, with 1 for sizes that are the caller's.
///
/// # Errors
/// [`TensorError`] for an unknown datatype, or shapes that are too large, each or together.
pub fn zeros(specs: &[TensorSpec]) -> Result<Vec<Tensor>, TensorError> {
    let mut left = ZEROS_BYTES_MAX;
    let zero = |spec: &TensorSpec| {
        let datatype = Datatype::parse(&spec.datatype).ok_or_else(|| TensorError::Datatype {
            name: spec.name.clone(),
            found: spec.datatype.chars().take(40).collect(),
            problem: "not supported by the protocol",
        })?;
        let shape: Vec<i64> = spec
            .shape
            .iter()
            .map(|size| if *size < 0 { 1 } else { *size })
            .collect();
        let width = datatype.width().unwrap_or(size_of::<Bytes>());
        let bytes = element_count(&shape)
            .ok()
            .and_then(|count| count.checked_mul(width));
        let Some((bytes, rest)) = bytes.and_then(|bytes| Some((bytes, left.checked_sub(bytes)?))) else {
            return Err(TensorError::Zeros {
                name: spec.name.clone(),
                shape,
                bytes_max: ZEROS_BYTES_MAX,
            });
        };
        left = rest;
        let elements = match datatype {
            Datatype::Bytes => Elements::Texts(vec![Bytes::new(); bytes / width]),
            _ => Elements::Dense(vec![0; bytes].into()),
        };
        Ok(Tensor {
            name: spec.name.clone(),
            datatype,
            shape,
            elements,
        })
    };
    specs.iter().map(zero).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_of_all_inputs_together_have_a_bound() {
        let spec = |datatype: &str, size: i64| TensorSpec {
            name: "x".into(),
            datatype: datatype.into(),
            shape: vec![-1, size],
        };
        let made = zeros(&[spec("FP64", 3), spec("BYTES", 2)]).unwrap();
        assert_eq!(
            (made[0].shape.as_slice(), made[0].elements.bytes()),
            ([1, 3].as_slice(), 24)
        );
        made.iter().for_each(|tensor| tensor.check().unwrap());
        let most = i64::try_from(ZEROS_BYTES_MAX).unwrap();
        for many in [
            vec![spec("UINT8", most / 2), spec("UINT8", most / 2), spec("BOOL", 1)],
            vec![spec("BYTES", most / 16)],
            vec![spec("FP64", i64::MAX)],
        ] {
            assert!(matches!(zeros(&many), Err(TensorError::Zeros { .. })), "{many:?}");
        }
    }
}
