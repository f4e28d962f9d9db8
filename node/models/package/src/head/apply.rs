//! From the outputs of a backbone to its vectors, or to the outputs of its head.

use fieldmark_fl::head::{Head, HeadError, Linear, Projection};
use fieldmark_supervisor::Postprocessor;
use fieldmark_tensors::{Datatype, Tensor, element_count};

use super::backbone::{Vector, WIDTH_MAX};

/// The name of the output of a [`VectorModel`](crate::VectorModel).
pub(crate) const EMBEDDING: &str = "embedding";
/// Most values that a head returns for one request (64 MiB).
const VALUES_MAX: usize = 16 << 20;
/// Smaller weights and features count as zero. Their products could be subnormal numbers, with which a hostile release could make
/// one private record slow.
const TINY: f32 = 1e-15;

/// Reads one vector per record from an output of the backbone.
#[derive(Debug)]
pub(crate) struct Reader {
    /// The backbone's output.
    source: String,
    width: Option<usize>,
    head: Option<Head>,
    /// The name of the result.
    output: String,
}

impl Reader {
    /// Returns the vectors as FP32.
    pub(crate) fn vector(vector: &Vector) -> Self {
        Self {
            source: vector.output.clone(),
            width: vector.width,
            head: None,
            output: EMBEDDING.to_owned(),
        }
    }

    /// Returns the outputs of `head` under the name `output`.
    pub(crate) fn head(vector: &Vector, head: Head, output: String) -> Self {
        Self {
            source: vector.output.clone(),
            width: Some(head.projection.inputs()),
            head: Some(without_tiny_weights(&head).unwrap_or(head)),
            output,
        }
    }

    /// The number of vectors in a tensor, and their width.
    fn layout(&self, tensor: &Tensor, rows_max: usize) -> Option<(usize, usize)> {
        let (rows, rest) = tensor.shape.split_first()?;
        let (rows, width) = (usize::try_from(*rows).ok()?, element_count(rest).ok()?);
        let fits = self
            .width
            .map_or(width <= WIDTH_MAX, |expected| width == expected);
        (fits && width > 0 && rows <= rows_max && tensor.datatype != Datatype::Bytes).then_some((rows, width))
    }
}

impl Postprocessor for Reader {
    fn apply(&self, outputs: &[Tensor], rows_max: usize) -> Result<Vec<Tensor>, String> {
        let source = &self.source;
        let tensor = outputs.iter().find(|output| output.name == *source);
        let tensor = tensor.ok_or_else(|| format!("the backbone did not return its output '{source}'"))?;
        let (rows, width) = self.layout(tensor, rows_max).ok_or_else(|| {
            let width = self.width.map_or_else(|| format!("at most {WIDTH_MAX}"), |width| width.to_string());
            format!(
                "the backbone returned '{source}' as {} {:?}, but a head needs one vector of {width} numbers per record",
                tensor.datatype, tensor.shape
            )
        })?;
        let columns = self.head.as_ref().map_or(width, |head| head.linear.outputs());
        if self.head.is_some() && rows.saturating_mul(columns) > VALUES_MAX {
            return Err(format!(
                "the head would return more than {VALUES_MAX} values; send fewer records per request"
            ));
        }
        #[expect(
            clippy::cast_possible_truncation,
            reason = "heads compute in single precision"
        )]
        let mut values: Vec<f32> = tensor.numbers().into_iter().map(|value| value as f32).collect();
        if let Some(head) = &self.head {
            values = values
                .chunks_exact(width)
                .flat_map(|vector| predict(head, vector))
                .collect();
        }
        let shape = [rows, columns].map(|size| i64::try_from(size).unwrap_or(i64::MAX));
        Ok(vec![Tensor::fp32(self.output.as_str(), shape, &values)])
    }
}

/// The head's outputs for one record. NaN marks a failed prediction; the features of such a vector are zeros, which would
/// yield the bias.
fn predict(head: &Head, vector: &[f32]) -> Vec<f32> {
    match vector.iter().all(|value| value.is_finite()) {
        true => head.linear.apply(&flushed(&head.projection.features(vector))),
        false => vec![f32::NAN; head.linear.outputs()],
    }
}

fn flushed(values: &[f32]) -> Vec<f32> {
    Vec::from_iter(
        values
            .iter()
            .map(|value| if value.abs() < TINY { 0.0 } else { *value }),
    )
}

fn without_tiny_weights(head: &Head) -> Result<Head, HeadError> {
    let mut projection = Projection::new(head.projection.mean().to_vec(), flushed(head.projection.matrix()))?;
    if let Some(radius) = head.projection.radius() {
        projection = projection.with_radius(radius)?;
    }
    let linear = Linear::new(flushed(head.linear.weights()), head.linear.bias().to_vec())?;
    Ok(Head { projection, linear })
}

#[cfg(test)]
mod tests {
    use fieldmark_tensors::{Arena, Elements};

    use super::*;

    fn reader() -> Reader {
        let head = Head {
            projection: Projection::new(vec![1.0, 1.0], vec![1.0, 0.0, 0.0, 1.0]).unwrap(),
            linear: Linear::new(vec![2.0, 0.0, 0.0, 4.0], vec![0.5, 0.25]).unwrap(),
        };
        let vector = Vector {
            output: "x".to_owned(),
            layer: None,
            width: None,
            note: None,
        };
        Reader::head(&vector, head, "logits".to_owned())
    }

    #[test]
    fn a_non_finite_vector_fails_only_its_own_row() {
        let vectors = Tensor::fp32("x", [2, 2, 1, 1], &[f32::INFINITY, 0.0, 1.0, 9.0]);
        let logits = reader().apply(&[vectors], 2).unwrap().remove(0);
        assert_eq!((logits.name.as_str(), &logits.shape[..]), ("logits", &[2, 2][..]));
        let values = logits.numbers();
        assert!(values[0].is_nan() && values[1].is_nan());
        assert_eq!(values[2..], [0.5, 4.25]);
    }

    #[test]
    fn tiny_weights_become_zero() {
        let head = |weight| Head {
            projection: Projection::new(vec![1.0], vec![weight, 2.0])
                .unwrap()
                .with_radius(3.0)
                .unwrap(),
            linear: Linear::new(vec![1e-9, weight], vec![0.5]).unwrap(),
        };
        assert_eq!(without_tiny_weights(&head(-1e-30)).unwrap(), head(0.0));
    }

    #[test]
    fn half_precision_and_shared_memory_are_read() {
        let arena = Arena::new(1 << 20).unwrap();
        // 2.0 and 1.0 in every row.
        let vectors = Tensor {
            name: "x".to_owned(),
            datatype: Datatype::Fp16,
            shape: vec![16_384, 2],
            elements: Elements::Dense([0_u8, 0x40, 0, 0x3c].repeat(16_384).into()),
        };
        let vectors = vectors.share(&arena);
        assert!(matches!(vectors.elements, Elements::Shared(_)));
        let logits = reader().apply(&[vectors], 16_384).unwrap().remove(0);
        assert_eq!(logits.numbers(), [2.5, 0.25].repeat(16_384));
    }

    #[test]
    fn outputs_that_are_not_one_vector_per_record_are_rejected() {
        for tensor in [
            Tensor::fp32("y", [1, 2], &[0.0; 2]),
            Tensor::fp32("x", [1, 3], &[0.0; 3]),
            Tensor::fp32("x", [2, 2], &[0.0; 4]),
            Tensor::texts("x", [1, 2], ["a", "b"]),
        ] {
            assert!(
                reader().apply(std::slice::from_ref(&tensor), 1).is_err(),
                "{tensor:?}"
            );
        }
    }
}
