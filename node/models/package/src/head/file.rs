//! The file of a head: safetensors with the F32 tensors `mean` `[n]`, `projection` `[d, n]`, `weight` `[k, d]` and `bias` `[k]`.
//! A head that keeps the magnitude of its features also has `radius` `[1]`; versions that do not know it refuse the file.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_fl::head::{Head, Linear, Projection};
use serde::Deserialize;
use serde_json::Value;

use crate::{PackageError, files};

/// Largest file of a head.
const BYTES_MAX: u64 = 128 << 20;
/// Longest JSON header.
const HEADER_BYTES_MAX: usize = 64 << 10;
const NAMES: [&str; 4] = ["mean", "projection", "weight", "bias"];
const RADIUS: &str = "radius";

#[derive(Deserialize)]
struct Entry {
    dtype: String,
    shape: Vec<usize>,
    data_offsets: (usize, usize),
}

/// Reads the file of a head.
///
/// # Errors
/// [`PackageError`] if it cannot be read, is too large, or is not a valid head.
pub fn read(path: &Path) -> Result<Head, PackageError> {
    decode(&files::read_bytes(path, BYTES_MAX)?).map_err(|detail| PackageError::File {
        path: path.to_owned(),
        detail: format!("not a valid head: {detail}"),
    })
}

/// The file of a head. Equal heads give equal bytes.
#[must_use]
pub fn encode(head: &Head) -> Vec<u8> {
    let Head { projection, linear } = head;
    let tensors = [
        (vec![projection.inputs()], projection.mean()),
        (
            vec![projection.dimension(), projection.inputs()],
            projection.matrix(),
        ),
        (vec![linear.outputs(), linear.dimension()], linear.weights()),
        (vec![linear.outputs()], linear.bias()),
    ];
    let (mut entries, mut data) = (Vec::new(), Vec::new());
    let radius = projection.radius();
    let optional = radius.map(|_| (&RADIUS, (vec![1], radius.as_slice())));
    for (name, (shape, values)) in NAMES.iter().zip(tensors).chain(optional) {
        let start = data.len();
        data.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        let shape: Vec<String> = shape.iter().map(usize::to_string).collect();
        let (shape, end) = (shape.join(","), data.len());
        entries.push(format!(
            r#""{name}":{{"dtype":"F32","shape":[{shape}],"data_offsets":[{start},{end}]}}"#
        ));
    }
    let mut header = format!("{{{}}}", entries.join(",")).into_bytes();
    header.resize(header.len().next_multiple_of(8), b' ');
    [(header.len() as u64).to_le_bytes().to_vec(), header, data].concat()
}

/// Parses the untrusted bytes of a head's file.
///
/// # Errors
/// What is wrong with them.
pub fn decode(bytes: &[u8]) -> Result<Head, String> {
    let parts = bytes.split_first_chunk::<8>().and_then(|(length, rest)| {
        let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
        rest.split_at_checked(length)
            .filter(|_| length <= HEADER_BYTES_MAX)
    });
    let (header, data) = parts.ok_or("it has no safetensors header")?;
    let mut entries: BTreeMap<String, Value> =
        serde_json::from_slice(header).map_err(|error| format!("its header is invalid: {error}"))?;
    entries.remove("__metadata__");
    let has_radius = entries.contains_key(RADIUS);
    if entries.len() > NAMES.len() + usize::from(has_radius) {
        return Err(format!(
            "it must contain only the tensors {}, {RADIUS}",
            NAMES.join(", ")
        ));
    }
    let [mean, matrix, weights, bias] = NAMES.map(|name| tensor(name, &entries, data));
    let (mean, matrix, weights, bias) = (mean?, matrix?, weights?, bias?);
    let shapes = [&mean.0, &matrix.0, &weights.0, &bias.0].map(Vec::as_slice);
    if !matches!(shapes, [[n], [d, columns], [k, features], [outputs]] if (n, d, k) == (columns, features, outputs))
    {
        return Err(format!(
            "the shapes of {} must be [n], [d, n], [k, d] and [k], but are {shapes:?}",
            NAMES.join(", ")
        ));
    }
    let mut projection = Projection::new(mean.1, matrix.1);
    if has_radius {
        let [radius] = *tensor(RADIUS, &entries, data)?.1.as_slice() else {
            return Err(format!("tensor '{RADIUS}' must have one value"));
        };
        projection = projection.and_then(|projection| projection.with_radius(radius));
    }
    Ok(Head {
        projection: projection.map_err(|error| error.to_string())?,
        linear: Linear::new(weights.1, bias.1).map_err(|error| error.to_string())?,
    })
}

/// The shape and the values of a tensor.
fn tensor(
    name: &str,
    entries: &BTreeMap<String, Value>,
    data: &[u8],
) -> Result<(Vec<usize>, Vec<f32>), String> {
    let invalid = |problem: &str| format!("tensor '{name}' {problem}");
    let entry = entries.get(name).ok_or_else(|| invalid("is missing"))?;
    let entry = Entry::deserialize(entry).map_err(|_| invalid("has an invalid header"))?;
    if entry.dtype != "F32" || entry.shape.len() > 2 {
        return Err(invalid("must be a vector or matrix of F32"));
    }
    let (start, end) = entry.data_offsets;
    let expected = entry
        .shape
        .iter()
        .try_fold(4_usize, |bytes, size| bytes.checked_mul(*size));
    let bytes = data.get(start..end).filter(|bytes| Some(bytes.len()) == expected);
    let (values, _) = bytes
        .ok_or_else(|| invalid("does not have the size of its shape"))?
        .as_chunks::<4>();
    let values: Vec<f32> = values.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect();
    match values.iter().all(|value| value.is_finite()) {
        true => Ok((entry.shape, values)),
        false => Err(invalid("contains NaN or infinity")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = concat!(
        r#"{"mean":{"dtype":"F32","shape":[3],"data_offsets":[0,12]},"#,
        r#""projection":{"dtype":"F32","shape":[2,3],"data_offsets":[12,36]},"#,
        r#""weight":{"dtype":"F32","shape":[1,2],"data_offsets":[36,44]},"#,
        r#""bias":{"dtype":"F32","shape":[1],"data_offsets":[44,48]}}"#
    );

    fn head() -> Head {
        Head {
            projection: Projection::new(vec![1.0, 2.0, 3.0], vec![1.0, 0.0, 0.0, 0.0, 1.0, 0.0]).unwrap(),
            linear: Linear::new(vec![0.5, -0.5], vec![7.0]).unwrap(),
        }
    }

    /// Released campaigns are verified against these bytes.
    #[test]
    fn the_encoding_is_fixed() {
        let bytes = encode(&head());
        let padded = HEADER.len().next_multiple_of(8);
        assert_eq!(bytes[..8], (padded as u64).to_le_bytes());
        assert_eq!(bytes[8..8 + padded].trim_ascii_end(), HEADER.as_bytes());
        assert_eq!(bytes[8 + padded + 44..], 7.0_f32.to_le_bytes());
        assert_eq!(decode(&bytes), Ok(head()));
    }

    #[test]
    fn a_radius_is_kept_and_must_be_positive() {
        let mut head = head();
        head.projection = head.projection.with_radius(8.0).unwrap();
        let bytes = encode(&head);
        assert_eq!(decode(&bytes), Ok(head));
        let zero = [&bytes[..bytes.len() - 4], &[0; 4]].concat();
        assert_eq!(decode(&zero).unwrap_err(), "the head's radius must be positive");
    }

    #[test]
    fn invalid_files_are_rejected_with_the_reason() {
        let bytes = encode(&head());
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length]).is_err(), "{length}");
        }
        for (from, to, expected) in [
            ("[2,3]", "[3,2]", "must be [n], [d, n]"),
            ("[2,3]", "[9223372036854775808,2]", "size of its shape"),
            ("[44,48]", "[48,44]", "size of its shape"),
            ("F32", "F16", "of F32"),
            ("bias", "base", "'bias' is missing"),
        ] {
            let header = HEADER.replace(from, to);
            let length = (header.len() as u64).to_le_bytes();
            let changed = [&length[..], header.as_bytes(), &bytes[bytes.len() - 48..]].concat();
            let error = decode(&changed).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let infinite = [&bytes[..bytes.len() - 4], &f32::INFINITY.to_le_bytes()[..]].concat();
        assert!(decode(&infinite).unwrap_err().contains("NaN or infinity"));
    }
}
