//! Estimates how much memory an encoded message takes once it is decoded, without decoding it.
//!
//! An empty message inside another takes two bytes on the wire and hundreds in memory, so a limit on encoded bytes does
//! not limit memory. Nothing is allocated here.

use std::fmt;

/// Deepest nesting that is followed, protobuf's own limit.
pub const DEPTH_MAX: usize = 100;

/// Not a valid message: cut off, nested too deeply, or with groups, which no schema here has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed;

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not a valid protobuf message, or nested too deeply")
    }
}

impl std::error::Error for Malformed {}

/// A field's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// A variable-length integer.
    Number(u64),
    /// Four or eight bytes.
    Fixed(&'a [u8]),
    /// A text, bytes, a message or packed numbers.
    Bytes(&'a [u8]),
}

/// The fields of a message with their numbers, in order; ends after the first error.
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

/// Iterates over the fields of an encoded message.
#[must_use]
pub const fn fields(message: &[u8]) -> Fields<'_> {
    Fields { rest: message }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u32, Value<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_none() {
            self.rest = &[];
        }
        Some(field.ok_or(Malformed))
    }
}

impl<'a> Fields<'a> {
    fn field(&mut self) -> Option<(u32, Value<'a>)> {
        let tag = self.varint()?;
        let number = u32::try_from(tag >> 3).ok().filter(|number| *number > 0)?;
        let value = match tag & 7 {
            0 => Value::Number(self.varint()?),
            1 => Value::Fixed(self.take(8)?),
            2 => {
                let length = usize::try_from(self.varint()?).ok()?;
                Value::Bytes(self.take(length)?)
            }
            5 => Value::Fixed(self.take(4)?),
            _ => return None,
        };
        Some((number, value))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (head, tail) = self.rest.split_at_checked(length)?;
        self.rest = tail;
        Some(head)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let (first, rest) = self.rest.split_first()?;
            self.rest = rest;
            value |= u64::from(first & 0x7f) << shift;
            if first & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }
}

/// What one field takes in memory once it is decoded.
#[derive(Debug, Clone, Copy)]
pub struct FieldSize<M> {
    /// Bytes for each time that it appears.
    each: usize,
    /// Bytes for each byte of its content.
    content: usize,
    /// The message that it holds.
    message: Option<M>,
}

impl<M> FieldSize<M> {
    /// A message that is decoded into `T`.
    #[must_use]
    pub const fn message<T>(message: M) -> Self {
        Self {
            each: size_of::<T>(),
            content: 0,
            message: Some(message),
        }
    }

    /// A text or bytes that may appear once.
    #[must_use]
    pub const fn text() -> Self {
        Self {
            each: 0,
            content: 1,
            message: None,
        }
    }

    /// Texts or bytes, as many as there are.
    #[must_use]
    pub const fn texts() -> Self {
        Self {
            each: size_of::<Vec<u8>>() + size_of::<usize>(),
            content: 1,
            message: None,
        }
    }

    /// Numbers, as many as there are: packed, one byte may hold one.
    #[must_use]
    pub const fn numbers() -> Self {
        Self {
            each: size_of::<u64>(),
            content: size_of::<u64>(),
            message: None,
        }
    }
}

/// An estimate of the bytes that a message takes once decoded, contents included; its own size and spare capacity of vectors
/// are not counted. `field_size` describes each field; unknown fields are skipped, as decoders do.
///
/// # Errors
/// [`Malformed`] for an invalid message.
pub fn decoded_bytes<M: Copy>(
    bytes: &[u8],
    message: M,
    field_size: &impl Fn(M, u32) -> Option<FieldSize<M>>,
) -> Result<usize, Malformed> {
    estimate(bytes, message, field_size, 0)
}

fn estimate<M: Copy>(
    bytes: &[u8],
    message: M,
    field_size: &impl Fn(M, u32) -> Option<FieldSize<M>>,
    depth: usize,
) -> Result<usize, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed);
    }
    let mut sum = 0_usize;
    for field in fields(bytes) {
        let (number, value) = field?;
        let Some(found) = field_size(message, number) else {
            continue;
        };
        let content = match (value, found.message) {
            (Value::Bytes(inner), Some(message)) => estimate(inner, message, field_size, depth + 1)?,
            (Value::Bytes(inner), None) => inner.len().saturating_mul(found.content),
            _ => 0,
        };
        sum = sum.saturating_add(found.each).saturating_add(content);
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Message as _;
    use crate::v1::Tensor;

    #[test]
    fn a_message_of_empty_ones_is_estimated_at_its_decoded_size() {
        let field_size = |(), number| (number == 2).then(|| FieldSize::message::<Tensor>(()));
        let empty = [0x12_u8, 0].repeat(1000);
        assert_eq!(
            decoded_bytes(&empty, (), &field_size),
            Ok(1000 * size_of::<Tensor>())
        );
        let nested = [0x12, 4, 0x12, 0, 0x12, 0];
        assert_eq!(
            decoded_bytes(&nested, (), &field_size),
            Ok(3 * size_of::<Tensor>())
        );
    }

    #[test]
    fn texts_and_numbers_count_with_their_contents() {
        let tensor = Tensor {
            name: "abc".into(),
            shape: vec![1, 2, 3],
            ..Tensor::default()
        };
        let bytes = tensor.encode_to_vec();
        let text = |(), number| (number == 1).then(FieldSize::text);
        assert_eq!(decoded_bytes(&bytes, (), &text), Ok(3));
        let numbers = |(), number| (number == 3).then(FieldSize::numbers);
        assert_eq!(decoded_bytes(&bytes, (), &numbers), Ok(8 + 3 * 8));
    }

    #[test]
    fn an_invalid_message_is_refused() {
        let none = |(), _| None;
        for bytes in [&[0x0b_u8][..], &[0x12, 9, 1], &[0x12], &[0], &[0xff; 20]] {
            assert_eq!(decoded_bytes(bytes, (), &none), Err(Malformed), "{bytes:?}");
            assert!(fields(bytes).count() < 20);
        }
        let mut deep = Vec::new();
        for _ in 0..=DEPTH_MAX {
            let mut outer = vec![0x12];
            prost::encoding::encode_varint(deep.len() as u64, &mut outer);
            outer.extend_from_slice(&deep);
            deep = outer;
        }
        let field_size = |(), _| Some(FieldSize::message::<()>(()));
        assert_eq!(decoded_bytes(&deep, (), &field_size), Err(Malformed));
    }
}
