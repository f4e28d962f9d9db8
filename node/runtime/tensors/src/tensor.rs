//! One tensor with its elements, in this process's memory or in the memory that a model shares with its runners.

use bytes::Bytes;

use crate::{Arena, Datatype, Region, ShapeError, byte_count, element_count, numbers};

/// Numbers of at least so many bytes are worth shared memory: fewer travel in a frame as fast.
pub const SHARED_BYTES_MIN: usize = 64 * 1024;

/// A tensor. [`Tensor::check`] says whether its parts agree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tensor {
    /// The input or output it stands for.
    pub name: String,
    /// What its elements are.
    pub datatype: Datatype,
    /// Sizes, outermost first; none for a scalar.
    pub shape: Vec<i64>,
    /// The elements in row-major order.
    pub elements: Elements,
}

/// Elements of a tensor. Equal are those that hold the same, wherever they lie.
#[derive(Debug, Clone)]
pub enum Elements {
    /// Numbers, little endian, without gaps.
    Dense(Bytes),
    /// One entry each, for [`Datatype::Bytes`].
    Texts(Vec<Bytes>),
    /// Numbers in a model's [`Arena`]: one part, or several that follow each other along the first dimension. Outputs
    /// there stay as they are until dropped, unless the model is hostile: read them once.
    Shared(Vec<Region>),
}

/// A tensor whose parts do not agree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TensorError {
    /// The shape stands for no tensor.
    #[error("tensor '{name}' {source}")]
    Shape {
        name: String,
        /// What is wrong.
        source: ShapeError,
    },
    /// More or fewer elements than the shape says.
    #[error("tensor '{name}' has {found} {unit}, but its shape {shape:?} needs {expected}")]
    Length {
        name: String,
        /// `bytes` or `elements`.
        unit: &'static str,
        /// How many there are.
        found: usize,
        /// How many there should be.
        expected: usize,
        shape: Vec<i64>,
    },
    /// A datatype that the protocol does not have, or elements of another kind.
    #[error("tensor '{name}' has datatype {found}, which is {problem}")]
    Datatype {
        name: String,
        found: String,
        problem: &'static str,
    },
    /// Tensors that cannot be put together.
    #[error("tensors of '{name}' differ in more than their first dimension")]
    Unequal { name: String },
    /// Too many elements to make up.
    #[error(
        "tensor '{name}' of shape {shape:?} is too large to fill with zeros: the limit for all inputs together is {bytes_max} bytes"
    )]
    Zeros {
        name: String,
        shape: Vec<i64>,
        /// Most bytes of all inputs.
        bytes_max: usize,
    },
}

impl Elements {
    /// Bytes that the elements take, without their lengths.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Dense(bytes) => bytes.len(),
            Self::Texts(texts) => texts.iter().map(Bytes::len).sum(),
            Self::Shared(parts) => parts.iter().map(Region::bytes).sum(),
        }
    }

    /// Appends the bytes of the numbers to `target`; texts have none.
    pub fn append_to(&self, target: &mut Vec<u8>) {
        match self {
            Self::Dense(bytes) => target.extend_from_slice(bytes),
            Self::Texts(_) => {}
            Self::Shared(parts) => parts.iter().for_each(|part| part.append_to(target)),
        }
    }

    /// The bytes of the numbers, copied out of shared memory if they lie there; none of texts.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Dense(bytes) => bytes.clone(),
            Self::Texts(_) => Bytes::new(),
            Self::Shared(_) => {
                let mut copy = Vec::with_capacity(self.bytes());
                self.append_to(&mut copy);
                copy.into()
            }
        }
    }
}

impl PartialEq for Elements {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Texts(own), Self::Texts(others)) => own == others,
            (Self::Texts(_), _) | (_, Self::Texts(_)) => false,
            _ => self.to_bytes() == other.to_bytes(),
        }
    }
}

impl Eq for Elements {}

impl Tensor {
    /// Numbers of FP32, in row-major order. Whether they are as many as `shape` says, [`Tensor::check`] tells.
    #[must_use]
    pub fn fp32(name: impl Into<String>, shape: impl Into<Vec<i64>>, values: &[f32]) -> Self {
        let mut bytes = Vec::with_capacity(size_of_val(values));
        for value in values {
            bytes.extend_from_slice(&value.to_le_bytes());
        }
        Self {
            name: name.into(),
            datatype: Datatype::Fp32,
            shape: shape.into(),
            elements: Elements::Dense(bytes.into()),
        }
    }

    /// Texts (BYTES), in row-major order.
    #[must_use]
    pub fn texts<T: AsRef<[u8]>>(
        name: impl Into<String>,
        shape: impl Into<Vec<i64>>,
        texts: impl IntoIterator<Item = T>,
    ) -> Self {
        let texts = texts.into_iter();
        Self {
            name: name.into(),
            datatype: Datatype::Bytes,
            shape: shape.into(),
            elements: Elements::Texts(texts.map(|text| Bytes::copy_from_slice(text.as_ref())).collect()),
        }
    }

    /// Its elements as FP64, whatever number they are, copied out of shared memory if they lie there; nothing for
    /// texts. Integers beyond 2^53 are rounded.
    #[must_use]
    pub fn numbers(&self) -> Vec<f64> {
        numbers(self.datatype, &self.elements.to_bytes())
    }

    /// Its texts; nothing for numbers.
    #[must_use]
    pub fn text_elements(&self) -> &[Bytes] {
        match &self.elements {
            Elements::Texts(texts) => texts,
            Elements::Dense(_) | Elements::Shared(_) => &[],
        }
    }

    /// Whether there are as many elements as the shape says, of the datatype's kind.
    ///
    /// # Errors
    /// [`TensorError`] naming the tensor.
    pub fn check(&self) -> Result<(), TensorError> {
        let shape_error = |source| TensorError::Shape {
            name: self.name.clone(),
            source,
        };
        let bytes = byte_count(self.datatype, &self.shape).map_err(shape_error)?;
        let (unit, found, expected) = match (&self.elements, bytes) {
            (Elements::Dense(_) | Elements::Shared(_), Some(bytes)) => {
                ("bytes", self.elements.bytes(), bytes)
            }
            (Elements::Texts(texts), None) => {
                let count = element_count(&self.shape).map_err(shape_error)?;
                ("elements", texts.len(), count)
            }
            _ => {
                return Err(TensorError::Datatype {
                    name: self.name.clone(),
                    found: self.datatype.to_string(),
                    problem: "not the type of its elements",
                });
            }
        };
        if found == expected {
            return Ok(());
        }
        Err(TensorError::Length {
            name: self.name.clone(),
            unit,
            found,
            expected,
            shape: self.shape.clone(),
        })
    }

    /// Moves many numbers into shared memory, if there is room. Few, and texts, stay where they are.
    #[must_use]
    pub fn share(mut self, arena: &Arena) -> Self {
        if let Elements::Dense(bytes) = &self.elements
            && bytes.len() >= SHARED_BYTES_MIN
            && let Some(mut region) = arena.allocate(bytes.len())
            && region.write(0, bytes).is_ok()
        {
            self.elements = Elements::Shared(vec![region]);
        }
        self
    }

    /// The same in this process's own memory, where no runner can change it.
    #[must_use]
    pub fn unshare(mut self) -> Self {
        if let Elements::Shared(_) = &self.elements {
            self.elements = Elements::Dense(self.elements.to_bytes());
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_and_kinds_are_compared_with_the_shape() {
        let short = Tensor::fp32("x", [3, 2], &[0.0; 4]);
        let said = short.check().unwrap_err().to_string();
        assert!(said.contains("16 bytes, but its shape [3, 2] needs 24"), "{said}");
        let kind = Tensor {
            datatype: Datatype::Bytes,
            ..Tensor::fp32("x", [1], &[0.0])
        };
        assert!(matches!(kind.check(), Err(TensorError::Datatype { .. })));
        assert!(Tensor::texts("t", [2], ["a"]).check().is_err());
        assert!(Tensor::texts("t", [1, 2], ["a", ""]).check().is_ok());
        assert!(Tensor::fp32("x", [-1], &[1.0]).check().is_err());
    }

    #[test]
    fn elements_are_read_wherever_they_lie() {
        let arena = Arena::new(1 << 20).unwrap();
        let values: Vec<f32> = (0_u16..20_000).map(f32::from).collect();
        let large = Tensor::fp32("x", [20_000, 1], &values);
        let moved = large.clone().share(&arena);
        assert!(matches!(moved.elements, Elements::Shared(_)));
        assert_eq!(moved, large);
        assert_eq!(moved.numbers(), large.numbers());
        assert!(matches!(moved.unshare().elements, Elements::Dense(_)));
        let small = Tensor::fp32("x", [1], &[1.0]).share(&arena);
        assert!(matches!(small.elements, Elements::Dense(_)));
        let texts = Tensor::texts("t", [1], ["über"]);
        assert_eq!(texts.text_elements(), ["über"]);
        assert!(texts.numbers().is_empty() && small.text_elements().is_empty());
    }
}
