//! The category in a column, as a number that references can keep.
//!
//! Which numbers are possible follows from the manifest alone, as a private reference requires. Published references hold them, so
//! they must not change.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::Input;
use fieldmark_tensors::{Datatype, Tensor, numbers};

/// The number of hashes for a column whose categories are not listed. Each adds noise to a private reference.
const HASHES: u8 = 64;

/// One categorical column of an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Categories {
    /// Its index among the input's columns.
    at: usize,
    /// The number of those.
    width: usize,
    /// The place of each listed category. The next two stand for an unknown and a missing one.
    places: BTreeMap<Vec<u8>, u32>,
    /// The number of listed categories.
    count: u32,
}

impl Categories {
    /// `None` for a column of numbers.
    pub(super) fn of(input: &Input, column: &str, (at, width): (usize, usize)) -> Option<Self> {
        let listed = input.categories.get(column).map_or(&[][..], Vec::as_slice);
        (input.datatype == "BYTES" || !listed.is_empty()).then(|| Self {
            at,
            width,
            places: listed
                .iter()
                .map(|word| word.as_bytes().to_vec())
                .zip(0..)
                .collect(),
            count: u32::try_from(listed.len()).unwrap_or(0),
        })
    }

    /// Every number that [`Self::values`] may return.
    pub(super) fn all(&self) -> BTreeSet<u32> {
        match self.count {
            0 => (0..u32::from(HASHES)).collect(),
            count => (0..=count + 1).collect(),
        }
    }

    /// Its numbers in the first `rows` rows of a tensor with these elements.
    pub(super) fn values(&self, tensor: &Tensor, bytes: &[u8], rows: usize) -> Vec<f64> {
        if tensor.datatype == Datatype::Bytes {
            let texts = tensor.text_elements().iter().skip(self.at).step_by(self.width);
            return texts
                .take(rows)
                .map(|text| f64::from(self.of_text(text)))
                .collect();
        }
        let codes = numbers(tensor.datatype, bytes).into_iter();
        let codes = codes.skip(self.at).step_by(self.width).take(rows);
        codes.map(|code| self.of_code(code)).collect()
    }

    fn of_text(&self, text: &[u8]) -> u32 {
        if self.count == 0 {
            let [first, ..] = *ContentHash::of(text).as_bytes();
            return u32::from(first % HASHES);
        }
        let unlisted = self.count + u32::from(text.is_empty());
        self.places.get(text).copied().unwrap_or(unlisted)
    }

    fn of_code(&self, code: f64) -> f64 {
        let unknown = f64::from(self.count);
        match (0.0..unknown).contains(&code) {
            true => code.floor(),
            false => unknown + f64::from(u8::from(code.is_nan())),
        }
    }
}
