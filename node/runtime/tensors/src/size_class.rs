//! The size classes of texts, by which isolated mode allots time.
//!
//! A class follows from the bytes of a text alone. If a release's tokenizer decided it, its vendor could write any count into the
//! time at which one company's report is sent.

use crate::{Elements, Tensor};

/// The smallest class.
const CLASS_MIN: u32 = 16;
/// The special tokens that a tokenizer may add to a text.
const SPECIAL_TOKENS: u64 = 4;

/// A generous estimate of the tokens of a text: half a token for an ASCII letter or space, and one for any other byte.
#[must_use]
pub fn text_size(text: &[u8]) -> u32 {
    let halves = |byte: &u8| 2 - u64::from(byte.is_ascii_alphabetic() || *byte == b' ');
    u32::try_from(SPECIAL_TOKENS + text.iter().map(halves).sum::<u64>().div_ceil(2)).unwrap_or(u32::MAX)
}

/// The size of a request: that of the longest text of each input, added up. It is 0 without texts.
#[must_use]
pub fn request_size(inputs: &[Tensor]) -> u32 {
    let longest = |input: &Tensor| match &input.elements {
        Elements::Texts(texts) => texts.iter().map(|text| text_size(text)).max(),
        _ => None,
    };
    inputs.iter().filter_map(longest).fold(0, u32::saturating_add)
}

/// The classes 16, 24, 32, 48 … below `largest`, and then `largest`.
pub fn classes(largest: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(CLASS_MIN), |class| class.checked_mul(2))
        .flat_map(|class| [class, class + class / 2])
        .take_while(move |class| *class < largest)
        .chain([largest])
}

/// One value for each size class.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BySize<T> {
    /// The largest size in each class but the last, in ascending order, with its value.
    pub smaller: Vec<(u32, T)>,
    /// The value for all larger sizes.
    pub largest: T,
}

impl<T> BySize<T> {
    /// The same value for every size.
    pub fn uniform(value: T) -> Self {
        Self {
            smaller: Vec::new(),
            largest: value,
        }
    }

    /// The value of the class of this size.
    pub fn get(&self, size: u32) -> &T {
        let class = self.smaller.iter().find(|(class, _)| size <= *class);
        class.map_or(&self.largest, |(_, value)| value)
    }

    /// The values of all classes, from the smallest.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.smaller.iter().map(|(_, value)| value).chain([&self.largest])
    }

    /// The same classes with other values.
    pub fn map<U>(&self, mut convert: impl FnMut(&T) -> U) -> BySize<U> {
        BySize {
            smaller: Vec::from_iter(self.smaller.iter().map(|(class, value)| (*class, convert(value)))),
            largest: convert(&self.largest),
        }
    }
}

impl<T: Ord + Copy> BySize<T> {
    /// The highest value. A hostile model can be slowest in any class.
    pub fn highest(&self) -> T {
        self.values().copied().fold(self.largest, T::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_and_spaces_count_half() {
        let sizes = ["", "my card", "4711?", "東京"].map(|text| text_size(text.as_bytes()));
        assert_eq!(sizes, [4, 8, 9, 10]);
    }

    #[test]
    fn classes_end_with_the_largest_size() {
        assert_eq!(Vec::from_iter(classes(8)), [8]);
        assert_eq!(Vec::from_iter(classes(64)), [16, 24, 32, 48, 64]);
        assert_eq!(Vec::from_iter(classes(77)), [16, 24, 32, 48, 64, 77]);
        assert_eq!(classes(u32::MAX).last(), Some(u32::MAX));
    }

    #[test]
    fn a_size_is_rounded_up_to_its_class() {
        let times = BySize {
            smaller: vec![(16, 1), (24, 9)],
            largest: 3,
        };
        assert_eq!([0, 16, 17, 24, 25].map(|size| *times.get(size)), [1, 1, 9, 9, 3]);
        assert_eq!(times.highest(), 9);
    }
}
