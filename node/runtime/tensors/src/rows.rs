//! Tensors put below each other along their first dimension, and taken apart again. What lies in shared memory stays
//! there: the runner joins the parts.

use bytes::Bytes;

use crate::{Elements, Tensor, TensorError, byte_count, element_count};

impl Tensor {
    /// Rows `from..to` of the first dimension, sharing the memory; `None` where there are none such.
    #[must_use]
    pub fn rows(&self, from: usize, to: usize) -> Option<Self> {
        let (first, inner) = self.shape.split_first()?;
        let rows = usize::try_from(*first).ok()?;
        if from > to || to > rows {
            return None;
        }
        let elements = match &self.elements {
            Elements::Texts(texts) => {
                let row = element_count(inner).ok()?;
                Elements::Texts(texts.get(row.checked_mul(from)?..row.checked_mul(to)?)?.to_vec())
            }
            numbers => {
                let row = byte_count(self.datatype, inner).ok()??;
                let (start, end) = (row.checked_mul(from)?, row.checked_mul(to)?);
                match numbers {
                    Elements::Shared(parts) if parts.len() == 1 => {
                        Elements::Shared(vec![parts.first()?.part(start, end - start)?])
                    }
                    other => {
                        let bytes = other.to_bytes();
                        (end <= bytes.len()).then(|| Elements::Dense(bytes.slice(start..end)))?
                    }
                }
            }
        };
        let mut shape = vec![i64::try_from(to - from).ok()?];
        shape.extend_from_slice(inner);
        Some(Self {
            name: self.name.clone(),
            datatype: self.datatype,
            shape,
            elements,
        })
    }
}

/// Tensors one below the other, along the first dimension. One alone is passed on as it is; those in shared
/// memory stay there.
///
/// # Errors
/// [`TensorError::Unequal`] when datatypes or further sizes differ, or nothing is given.
pub fn concatenate(name: &str, mut parts: Vec<Tensor>) -> Result<Tensor, TensorError> {
    let unequal = || TensorError::Unequal {
        name: name.to_owned(),
    };
    if parts.len() == 1 {
        return parts.pop().ok_or_else(unequal);
    }
    let first = parts.first().ok_or_else(unequal)?;
    let (datatype, inner) = (first.datatype, first.shape.get(1..).ok_or_else(unequal)?.to_vec());
    let mut rows = 0_i64;
    for part in &parts {
        let (first, further) = part.shape.split_first().ok_or_else(unequal)?;
        if part.datatype != datatype || further != inner {
            return Err(unequal());
        }
        rows = rows.checked_add(*first).ok_or_else(unequal)?;
    }
    let mut shape = vec![rows];
    shape.extend(inner);
    Ok(Tensor {
        name: name.to_owned(),
        datatype,
        shape,
        elements: joined(parts),
    })
}

/// Elements of one kind one after the other.
fn joined(parts: Vec<Tensor>) -> Elements {
    let is_shared = |part: &Tensor| matches!(part.elements, Elements::Shared(_));
    let is_text = |part: &Tensor| matches!(part.elements, Elements::Texts(_));
    if parts.iter().all(is_shared) {
        let regions = parts.into_iter().map(|part| match part.elements {
            Elements::Shared(regions) => regions,
            Elements::Dense(_) | Elements::Texts(_) => Vec::new(),
        });
        return Elements::Shared(regions.collect::<Vec<_>>().concat());
    }
    if parts.iter().all(is_text) {
        let texts = parts.into_iter().map(|part| match part.elements {
            Elements::Texts(texts) => texts,
            Elements::Dense(_) | Elements::Shared(_) => Vec::new(),
        });
        return Elements::Texts(texts.collect::<Vec<_>>().concat());
    }
    let mut bytes = Vec::with_capacity(parts.iter().map(|part| part.elements.bytes()).sum());
    parts.iter().for_each(|part| part.elements.append_to(&mut bytes));
    Elements::Dense(Bytes::from(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Arena, Datatype};

    fn numbers(rows: u8) -> Tensor {
        Tensor {
            name: "x".into(),
            datatype: Datatype::Int16,
            shape: vec![i64::from(rows), 2],
            elements: Elements::Dense((0..rows * 4).collect::<Vec<u8>>().into()),
        }
    }

    fn texts(texts: &[&str]) -> Tensor {
        Tensor::texts("x", [i64::try_from(texts.len()).unwrap()], texts)
    }

    fn shared(arena: &Arena, tensor: &Tensor) -> Tensor {
        let bytes = tensor.elements.to_bytes();
        let mut region = arena.allocate(bytes.len()).unwrap();
        region.write(0, &bytes).unwrap();
        Tensor {
            elements: Elements::Shared(vec![region]),
            ..tensor.clone()
        }
    }

    #[test]
    fn what_was_put_together_comes_apart_again() {
        let arena = Arena::new(1 << 16).unwrap();
        let parts = [numbers(1), numbers(3), numbers(0), numbers(2)];
        let in_memory = concatenate("x", parts.to_vec()).unwrap();
        let apart = parts.iter().map(|part| shared(&arena, part)).collect();
        let in_parts = concatenate("x", apart).unwrap();
        assert_eq!(in_memory, in_parts);
        for whole in [shared(&arena, &in_memory), in_memory, in_parts] {
            whole.check().unwrap();
            assert_eq!(whole.shape, [6, 2]);
            let mut from = 0;
            for part in &parts {
                let rows = usize::try_from(part.shape[0]).unwrap();
                assert_eq!(whole.rows(from, from + rows).as_ref(), Some(part));
                from += rows;
            }
            assert!(whole.rows(5, 7).is_none());
        }
        let whole = concatenate("x", vec![texts(&["a", ""]), texts(&["b"])]).unwrap();
        assert_eq!(whole, texts(&["a", "", "b"]));
        assert_eq!(whole.rows(1, 3).unwrap(), texts(&["", "b"]));
    }

    #[test]
    fn unlike_tensors_are_not_put_together() {
        let mut wide = numbers(1);
        wide.shape = vec![2, 1];
        for other in [wide, texts(&["a"])] {
            let mixed = concatenate("x", vec![numbers(1), other]);
            assert!(matches!(mixed, Err(TensorError::Unequal { .. })));
        }
        assert!(concatenate("x", Vec::new()).is_err());
    }
}
