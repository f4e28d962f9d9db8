//! Keeps the memory of an ensemble in proportion to its size in the file.

/// Bytes of dense tables for each byte of the encoded node. That allows for about 40 outputs if each leaf has only one.
const BYTES_PER_BYTE: usize = 4;

/// The bytes that are left for the tables of one ensemble.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) const fn of(encoded_node: &[u8]) -> Self {
        Self(encoded_node.len().saturating_mul(BYTES_PER_BYTE))
    }

    /// A table of `length` equal values; `None` if too few bytes are left.
    pub(crate) fn table<T: Copy>(&mut self, value: T, length: usize) -> Option<Vec<T>> {
        self.0 = self.0.checked_sub(length.checked_mul(size_of::<T>())?)?;
        Some(vec![value; length])
    }
}
