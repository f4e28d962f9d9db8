//! Tensors in one run of bytes, for whoever keeps them: a length of 4 bytes, little endian; so many bytes of JSON with
//! name, datatype, shape and size of each; then the elements of each in their [`binary`] form.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::binary::{self, BinaryError};
use crate::{Datatype, Tensor};

/// Bytes that hold no tensors.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PackedError {
    /// They end early, or go on after the last tensor.
    #[error("the tensor data does not match its declared length")]
    Length,
    /// The description of the tensors is no such JSON.
    #[error("cannot read the tensor header")]
    Head(#[from] serde_json::Error),
    /// A datatype that there is not.
    #[error("tensor '{name}' has unknown datatype '{found}'")]
    Datatype { name: String, found: String },
    /// Elements that are not what the description says.
    #[error("tensor '{name}' {source}")]
    Elements {
        name: String,
        /// What is wrong.
        source: BinaryError,
    },
}

/// A tensor without its elements.
#[derive(Serialize, Deserialize)]
struct Head {
    name: String,
    datatype: String,
    shape: Vec<i64>,
    bytes: usize,
}

/// The bytes of tensors, copied out of shared memory. `None` for a text of 4 GiB or more.
#[must_use]
pub fn encode(tensors: &[Tensor]) -> Option<Vec<u8>> {
    let elements: Vec<Bytes> = tensors
        .iter()
        .map(|tensor| binary::encode(&tensor.elements))
        .collect::<Option<_>>()?;
    let head = |(tensor, elements): (&Tensor, &Bytes)| Head {
        name: tensor.name.clone(),
        datatype: tensor.datatype.name().to_owned(),
        shape: tensor.shape.clone(),
        bytes: elements.len(),
    };
    let heads: Vec<Head> = tensors.iter().zip(&elements).map(head).collect();
    let heads = serde_json::to_vec(&heads).ok()?;
    let length = u32::try_from(heads.len()).ok()?.to_le_bytes();
    let mut packed = [&length[..], &heads].concat();
    elements.iter().for_each(|part| packed.extend_from_slice(part));
    Some(packed)
}

/// The tensors of such bytes; numbers share them.
///
/// # Errors
/// [`PackedError`].
pub fn decode(mut packed: Bytes) -> Result<Vec<Tensor>, PackedError> {
    let length = packed.first_chunk().ok_or(PackedError::Length)?;
    let length = usize::try_from(u32::from_le_bytes(*length)).map_err(|_| PackedError::Length)?;
    drop(packed.split_to(size_of::<u32>()));
    let heads = take(&mut packed, length)?;
    let heads: Vec<Head> = serde_json::from_slice(&heads)?;
    let tensors = heads.into_iter().map(|head| {
        let elements = take(&mut packed, head.bytes)?;
        tensor(head, elements)
    });
    let tensors = tensors.collect::<Result<_, _>>()?;
    packed.is_empty().then_some(tensors).ok_or(PackedError::Length)
}

fn take(packed: &mut Bytes, bytes: usize) -> Result<Bytes, PackedError> {
    (bytes <= packed.len())
        .then(|| packed.split_to(bytes))
        .ok_or(PackedError::Length)
}

fn tensor(head: Head, elements: Bytes) -> Result<Tensor, PackedError> {
    let Head {
        name,
        datatype,
        shape,
        ..
    } = head;
    let Some(datatype) = Datatype::parse(&datatype) else {
        let found = datatype;
        return Err(PackedError::Datatype { name, found });
    };
    match binary::decode(datatype, &shape, elements) {
        Ok(elements) => Ok(Tensor {
            name,
            datatype,
            shape,
            elements,
        }),
        Err(source) => Err(PackedError::Elements { name, source }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_bytes_stay_as_they_are() {
        let tensors = [Tensor::fp32("x", [1, 1], &[1.0]), Tensor::texts("t", [1], ["ab"])];
        let heads = r#"[{"name":"x","datatype":"FP32","shape":[1,1],"bytes":4},{"name":"t","datatype":"BYTES","shape":[1],"bytes":6}]"#;
        let golden = [
            &[110, 0, 0, 0],
            heads.as_bytes(),
            &[0, 0, 128, 63, 2, 0, 0, 0, b'a', b'b'],
        ]
        .concat();
        assert_eq!(encode(&tensors).unwrap(), golden);
        assert_eq!(decode(golden.clone().into()).unwrap(), tensors);
        for end in 0..golden.len() {
            assert!(decode(golden[..end].to_vec().into()).is_err(), "{end}");
        }
        assert!(decode([&golden[..], &[0]].concat().into()).is_err());
    }

    proptest! {
        #[test]
        fn what_was_packed_comes_out(values in prop::collection::vec(any::<f32>(), 0..9), texts in prop::collection::vec(".*", 0..4)) {
            let length = |n: usize| i64::try_from(n).unwrap();
            let tensors = vec![
                Tensor::fp32("x", [length(values.len()), 1], &values),
                Tensor::texts("t", [length(texts.len())], &texts),
            ];
            prop_assert_eq!(decode(encode(&tensors).unwrap().into()).unwrap(), tensors);
        }

        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode(bytes.into());
        }
    }
}
