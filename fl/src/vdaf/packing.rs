//! Noisy shares that are too long for a ledger record, with three entries in each field element.
//!
//! Packing is linear, so packed shares add up to the packed sum. It is a function of the noisy share, and so reveals no more than that.

use prio::field::FieldElement;

use super::circuit::Field;
use super::share::{self, AggregateShare};
use super::{Vdaf, VdafError};
use crate::schema::ENTRIES_MAX;

const ENTRIES_PER_ELEMENT: usize = 3;
/// The bits of one signed entry of the sum. An entry that overflows no longer fits the record count, so readers refuse the sum.
const ENTRY_BITS: u32 = 42;

/// An encoded share of statistics as it is published.
pub fn packed(bytes: &[u8]) -> Vec<u8> {
    let base = Field::from(1_u128 << ENTRY_BITS);
    let element = |entries: &[Field]| {
        entries
            .iter()
            .rfold(Field::zero(), |high, low| high * base + *low)
    };
    match share::decode("aggregate share", bytes.len() / Field::ENCODED_SIZE, bytes) {
        Ok(entries) if entries.len() > ENTRIES_MAX => {
            AggregateShare(entries.chunks(ENTRIES_PER_ELEMENT).map(element).collect()).encode()
        }
        _ => bytes.to_vec(),
    }
}

impl Vdaf {
    /// The sum of the [`packed`] shares of all aggregators; `None` if its shares are published whole.
    pub fn sum_packed(&self, shares: &[&[u8]]) -> Option<Result<Vec<i128>, VdafError>> {
        let len = self.schema()?.len();
        (len > ENTRIES_MAX).then(|| sum(len, shares))
    }
}

fn sum(len: usize, shares: &[&[u8]]) -> Result<Vec<i128>, VdafError> {
    let elements = len.div_ceil(ENTRIES_PER_ELEMENT);
    let decode = |bytes: &&[u8]| share::decode("aggregate share", elements, bytes).map(AggregateShare);
    let shares = shares.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
    let mut entries = Vec::with_capacity(len);
    for mut rest in share::sum(elements, &shares)? {
        for _ in 1..ENTRIES_PER_ELEMENT.min(len - entries.len()) {
            let low = rest << (i128::BITS - ENTRY_BITS) >> (i128::BITS - ENTRY_BITS);
            entries.push(low);
            rest = (rest >> ENTRY_BITS) + i128::from(low < 0);
        }
        entries.push(rest);
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_shares_add_up_to_every_entry() {
        let most = (1_i128 << (ENTRY_BITS - 1)) - 1;
        for len in ENTRIES_MAX + 1..ENTRIES_MAX + 4 {
            let values = Vec::from_iter(
                [most, most, most, -most, -most, -most, 0, -1, 1, 77]
                    .into_iter()
                    .cycle()
                    .take(len),
            );
            let masks = Vec::from_iter((1..).take(len).map(|at: i128| (1 << 126) / at));
            let rest = Vec::from_iter(values.iter().zip(&masks).map(|(value, mask)| value - mask));
            let [one, other] = [masks, rest].map(|part| packed(&AggregateShare::of(&part).encode()));
            assert_eq!(one.len(), 16 * len.div_ceil(3));
            assert_eq!(sum(len, &[&one, &other]).unwrap(), values);
            assert!(sum(len, &[&one, &other[16..]]).is_err());
        }
    }

    #[test]
    fn a_share_that_fits_a_record_is_published_whole() {
        let share = AggregateShare::of(&vec![-3; ENTRIES_MAX]).encode();
        assert_eq!(packed(&share), share);
    }
}
