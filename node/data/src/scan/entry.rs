//! The entries of fixed size by which rows are compared, and the numbers by which entries know names.

use std::collections::BTreeMap;

/// Record id's hash (16), row (8), location (8), slice (2), shared hash (8), conditions (8), label (2),
/// group (2).
pub(super) const ENTRY: usize = 54;
/// Content hash (16), slice (2), record id's hash (16).
pub(super) const CONTENT: usize = 34;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) id: [u8; 16],
    pub(super) row: u64,
    pub(super) location: u64,
    pub(super) slice: u16,
    pub(super) shared: [u8; 8],
    pub(super) rules: u64,
    pub(super) label: u16,
    pub(super) group: u16,
}

impl Entry {
    pub(super) fn encode(&self) -> [u8; ENTRY] {
        let mut out = [0; ENTRY];
        let mut left = out.as_mut_slice();
        put(&mut left, self.id);
        put(&mut left, self.row.to_be_bytes());
        put(&mut left, self.location.to_be_bytes());
        put(&mut left, self.slice.to_be_bytes());
        put(&mut left, self.shared);
        put(&mut left, self.rules.to_be_bytes());
        put(&mut left, self.label.to_be_bytes());
        put(&mut left, self.group.to_be_bytes());
        out
    }

    pub(super) fn decode(bytes: &[u8; ENTRY]) -> Self {
        let mut left = bytes.as_slice();
        Self {
            id: taken(&mut left),
            row: u64::from_be_bytes(taken(&mut left)),
            location: u64::from_be_bytes(taken(&mut left)),
            slice: u16::from_be_bytes(taken(&mut left)),
            shared: taken(&mut left),
            rules: u64::from_be_bytes(taken(&mut left)),
            label: u16::from_be_bytes(taken(&mut left)),
            group: u16::from_be_bytes(taken(&mut left)),
        }
    }
}

/// The entry by which copies of a view are found.
pub(super) fn content(hash: [u8; 16], slice: u16, id: [u8; 16]) -> [u8; CONTENT] {
    let mut out = [0; CONTENT];
    let mut left = out.as_mut_slice();
    put(&mut left, hash);
    put(&mut left, slice.to_be_bytes());
    put(&mut left, id);
    out
}

/// Writes the next bytes of an entry.
fn put<const N: usize>(left: &mut &mut [u8], bytes: [u8; N]) {
    if let Some((head, tail)) = std::mem::take(left).split_first_chunk_mut::<N>() {
        *head = bytes;
        *left = tail;
    }
}

fn taken<const N: usize>(left: &mut &[u8]) -> [u8; N] {
    let (head, tail) = left.split_first_chunk::<N>().unwrap_or((&[0; N], &[]));
    *left = tail;
    *head
}

/// Texts with numbers, in the order in which they were found.
#[derive(Debug, Default)]
pub(super) struct Names {
    numbers: BTreeMap<String, u16>,
    pub(super) names: Vec<String>,
    last: u16,
}

impl Names {
    /// The number of a text; `None` when it would be one more than `limit`.
    pub(super) fn number(&mut self, text: &str, limit: usize) -> Option<u16> {
        // Rows that follow one another often say the same.
        if self
            .names
            .get(usize::from(self.last))
            .is_some_and(|name| name == text)
        {
            return Some(self.last);
        }
        let number = self.found(text, limit)?;
        self.last = number;
        Some(number)
    }

    fn found(&mut self, text: &str, limit: usize) -> Option<u16> {
        if let Some(number) = self.numbers.get(text) {
            return Some(*number);
        }
        let number = u16::try_from(self.names.len())
            .ok()
            .filter(|_| self.names.len() < limit)?;
        self.numbers.insert(text.to_owned(), number);
        self.names.push(text.to_owned());
        Some(number)
    }

    pub(super) fn sorted(&self) -> Vec<String> {
        self.numbers.keys().cloned().collect()
    }

    /// Counts by number as counts by name, sorted.
    pub(super) fn counted(&self, counts: &[u64]) -> BTreeMap<String, u64> {
        let count = |number: &u16| counts.get(usize::from(*number)).copied().unwrap_or(0);
        self.numbers
            .iter()
            .map(|(name, number)| (name.clone(), count(number)))
            .collect()
    }
}
