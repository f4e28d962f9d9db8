//! RGB pixels of any size, as the runtime `transformers` takes them, for an image model that was exported to ONNX.

use fieldmark_images::Picture;
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::{Datatype, Elements, Tensor, TensorSpec, fits};

use crate::picture::Pixels;

/// The size up to which small images may be enlarged in one request.
const ENLARGED_BYTES_MAX: usize = 64 << 20;

/// The input of the runtime `transformers`, if the model's only input is the preprocessed form of that.
#[must_use]
pub fn raw_image_spec(inputs: &[Input]) -> Option<TensorSpec> {
    let [input] = inputs else { return None };
    let is_preprocessed = input.name == "image"
        && input.datatype == "FP32"
        && input.picture.is_some()
        && matches!(*input.shape.as_slice(), [-1, 1 | 3, height, width] if height > 0 && width > 0);
    is_preprocessed.then(|| TensorSpec {
        name: input.name.clone(),
        datatype: "UINT8".to_owned(),
        shape: vec![-1, -1, -1, 3],
    })
}

/// The model's inputs for a request in the form of [`raw_image_spec`]; `None` for any other, or if they would be too large.
#[must_use]
pub fn preprocess_images(inputs: &[Input], request: &[Tensor]) -> Option<Vec<Tensor>> {
    let spec = raw_image_spec(inputs)?;
    let [raw] = request else { return None };
    if raw.name != spec.name || raw.datatype != Datatype::Uint8 || !fits(&spec.shape, &raw.shape) {
        return None;
    }
    raw.check().ok()?;
    let size = |axis: usize| {
        usize::try_from(*raw.shape.get(axis)?)
            .ok()
            .filter(|size| *size > 0)
    };
    let [count, height, width] = [size(0)?, size(1)?, size(2)?];
    let (pixels, _) = Pixels::new(inputs.first()?, Datatype::Fp32, None, None)?;
    let bytes = raw.elements.to_bytes();
    let bytes_max = ENLARGED_BYTES_MAX.max(bytes.len() * size_of::<f32>());
    let mut elements = Vec::new();
    for image in bytes.chunks_exact(height * width * 3) {
        let picture = Picture {
            width,
            height,
            channels: 3,
            bytes: image.to_vec(),
        };
        if pixels.check(&picture).is_err() || pixels.bytes_of(&picture) > bytes_max / count {
            return None;
        }
        pixels.push(&mut elements, &picture);
    }
    Some(vec![Tensor {
        name: spec.name,
        datatype: Datatype::Fp32,
        shape: raw.shape.iter().take(1).chain(&pixels.sizes).copied().collect(),
        elements: Elements::Dense(elements.into()),
    }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pixels_are_resized_unless_they_are_malformed_or_become_too_large() {
        let input = serde_json::json!([{ "name": "image", "datatype": "FP32", "shape": [-1, 3, 64, 64], "picture": {} }]);
        let inputs: Vec<Input> = serde_json::from_value(input).unwrap();
        let white = |shape: [i64; 4], bytes: usize| {
            let raw = Tensor {
                name: "image".to_owned(),
                datatype: Datatype::Uint8,
                shape: shape.into(),
                elements: Elements::Dense(vec![255; bytes].into()),
            };
            preprocess_images(&inputs, &[raw])
        };
        let expected = Tensor::fp32("image", [2, 3, 64, 64], &vec![1.0; 2 * 3 * 64 * 64]);
        assert_eq!(white([2, 5, 7, 3], 210), Some(vec![expected]));
        assert_eq!(white([2, 5, 7, 3], 209), None);
        assert_eq!(white([2, 0, 7, 3], 0), None);
        assert_eq!(white([2000, 1, 1, 3], 6000), None);
    }
}
