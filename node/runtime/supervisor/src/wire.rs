//! Tensors on the wire between this process and a runner: in the frame, or as places in the memory that both share.

use fieldmark_proto::v1::{self, SharedRange};
use fieldmark_tensors::{Arena, Datatype, Elements, Region, Tensor, TensorError};

/// An output that is not passed on.
#[derive(Debug)]
pub(crate) enum Unfit {
    /// It claims to lie where it cannot: no honest runner says that.
    Place,
    /// It is no tensor, or not as long as its shape says.
    Tensor(TensorError),
}

/// The tensor on the wire, with the places of shared parts; `None` if a part lies in another arena.
pub(crate) fn to_wire(tensor: &Tensor, arena: Option<&Arena>) -> Option<v1::Tensor> {
    let mut wire = v1::Tensor {
        name: tensor.name.clone(),
        datatype: tensor.datatype.name().to_owned(),
        shape: tensor.shape.clone(),
        ..v1::Tensor::default()
    };
    match &tensor.elements {
        Elements::Dense(bytes) => wire.data = bytes.clone(),
        Elements::Texts(texts) => wire.texts = texts.clone(),
        Elements::Shared(parts) => {
            let held = |part: &Region| arena.is_some_and(|arena| arena.holds(part));
            if parts.is_empty() || !parts.iter().all(held) {
                return None;
            }
            wire.shared = parts.iter().map(range).collect::<Option<_>>()?;
        }
    }
    Some(wire)
}

/// An output off the wire, with its parts compared: nothing of it is believed. A shared part must lie in `window`, which
/// was given for outputs.
///
/// # Errors
/// [`Unfit`].
pub(crate) fn from_wire(wire: v1::Tensor, window: Option<&Region>) -> Result<Tensor, Unfit> {
    let datatype = Datatype::parse(&wire.datatype).ok_or_else(|| {
        Unfit::Tensor(TensorError::Datatype {
            name: wire.name.clone(),
            found: wire.datatype.chars().take(40).collect(),
            problem: "not supported by the protocol",
        })
    });
    let elements = match (
        wire.shared.as_slice(),
        wire.data.is_empty(),
        wire.texts.is_empty(),
    ) {
        ([part], true, true) => Elements::Shared(vec![place(*part, window).ok_or(Unfit::Place)?]),
        // Without elements, the datatype alone tells texts from numbers.
        ([], true, _) if matches!(datatype, Ok(Datatype::Bytes)) => Elements::Texts(wire.texts),
        ([], _, true) => Elements::Dense(wire.data),
        _ => return Err(Unfit::Place),
    };
    let tensor = Tensor {
        name: wire.name,
        datatype: datatype?,
        shape: wire.shape,
        elements,
    };
    tensor.check().map_err(Unfit::Tensor)?;
    Ok(tensor)
}

/// A range as a part of the window.
fn place(range: SharedRange, window: Option<&Region>) -> Option<Region> {
    let window = window?;
    let at = usize::try_from(range.offset).ok()?.checked_sub(window.offset())?;
    window.part(at, usize::try_from(range.bytes).ok()?)
}

/// Where a region lies, on the wire.
pub(crate) fn range(region: &Region) -> Option<SharedRange> {
    Some(SharedRange {
        offset: u64::try_from(region.offset()).ok()?,
        bytes: u64::try_from(region.bytes()).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(datatype: &str, shape: &[i64], data: &'static [u8]) -> v1::Tensor {
        v1::Tensor {
            name: "y".into(),
            datatype: datatype.into(),
            shape: shape.to_vec(),
            data: data.into(),
            ..v1::Tensor::default()
        }
    }

    fn claimed(offset: u64, bytes: u64) -> v1::Tensor {
        v1::Tensor {
            shared: vec![SharedRange { offset, bytes }],
            ..output("UINT8", &[i64::try_from(bytes).unwrap_or(i64::MAX)], b"")
        }
    }

    #[test]
    fn an_output_outside_its_window_is_refused() {
        let arena = Arena::new(1 << 20).unwrap();
        let _first = arena.allocate(4096).unwrap();
        let window = arena.allocate(8192).unwrap();
        assert!(from_wire(claimed(4096, 8192), Some(&window)).is_ok());
        let twice = v1::Tensor {
            data: b"x".as_slice().into(),
            ..claimed(4096, 8)
        };
        for hostile in [
            claimed(0, 8),
            claimed(4096, 8193),
            claimed(4097, 8192),
            claimed(u64::MAX, 8),
            claimed(4096, u64::MAX),
            twice,
        ] {
            let refused = from_wire(hostile.clone(), Some(&window));
            assert!(matches!(refused, Err(Unfit::Place)), "{hostile:?}");
        }
        assert!(matches!(from_wire(claimed(4096, 8), None), Err(Unfit::Place)));
    }

    #[test]
    fn what_a_runner_claims_is_compared() {
        assert!(from_wire(output("INT16", &[2], b"abcd"), None).is_ok());
        assert!(from_wire(output("BYTES", &[0], b""), None).is_ok());
        for wrong in [
            output("INT16", &[2], b"abc"),
            output("INT16", &[-1], b""),
            output("FP8", &[4], b"abcd"),
            output("BYTES", &[1], b"abcd"),
            output("BYTES", &[1], b""),
        ] {
            let refused = from_wire(wrong.clone(), None);
            assert!(matches!(refused, Err(Unfit::Tensor(_))), "{wrong:?}");
        }
    }

    #[test]
    fn a_region_of_another_model_is_refused() {
        let (own, other) = (Arena::new(1).unwrap(), Arena::new(1).unwrap());
        let input = Tensor {
            name: "x".into(),
            datatype: Datatype::Uint8,
            shape: vec![8],
            elements: Elements::Shared(vec![other.allocate(8).unwrap()]),
        };
        assert!(to_wire(&input, Some(&own)).is_none());
        assert!(to_wire(&input, Some(&other)).is_some());
    }
}
