//! Reads the latest arrivals from the end of the queue. A store scans forwards only, so ranges of keys are halved until they fit a page.

use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Column, Read, StoreError};

use super::{QUEUE, Usage, stored};
use crate::served::{Prediction, key};

/// Entries of the queue that are read at once.
const PAGE: usize = 64;

/// Visits up to `limit` of the predictions that were stored last.
pub(in crate::served) fn each(
    store: &dyn Read,
    limit: usize,
    mut visit: impl FnMut(Prediction),
) -> Result<(), StoreError> {
    // The store would have to step over the deleted entries below this cursor.
    let [_, _, oldest] = Usage::read(store)?.cursors;
    let (mut ranges, mut left) = (vec![(position(&oldest), u128::MAX)], limit);
    while let Some((start, end)) = ranges.pop().filter(|_| left > 0) {
        let from = key(QUEUE, &[&start.to_be_bytes()]);
        let mut page = store.scan(Column::Served, &[QUEUE], &from, PAGE + 1)?;
        page.retain(|(at, _)| position(at) < end);
        if page.len() > PAGE {
            let middle = start + (end - start) / 2;
            ranges.extend([(start, middle), (middle, end)]);
            continue;
        }
        let ids = page.iter().flat_map(|(_, ids)| ids.as_chunks::<16>().0);
        for id in ids.rev().take(left) {
            left -= 1;
            if let Some(kept) = stored(store, &ServedId::new(*id))? {
                visit(kept);
            }
        }
    }
    Ok(())
}

/// The second and the serial number in a key of the queue, as one number.
fn position(at: &[u8]) -> u128 {
    (at.get(1..).and_then(<[u8]>::first_chunk).copied()).map_or(0, u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use fieldmark_ledger::store::MemoryStore;
    use fieldmark_protocol::machine::{Batch, Store as _};
    use fieldmark_results::traffic::{ServedModel, ServedOutput};

    use super::*;
    use crate::served::packed;
    use crate::served::traffic::traffic_key;

    #[test]
    fn the_latest_arrivals_are_found_in_sparse_and_in_crowded_seconds() {
        let model = ServedModel::described("m", "", Vec::new(), ServedOutput::Value, None);
        let (mut store, mut writes) = (MemoryStore::new(), Batch::new());
        for serial in 0..1_000_u64 {
            let second = 1_800_000_000 + serial.min(700);
            let id = ServedId::new(u128::from(serial).to_le_bytes());
            let kept = Prediction::unanswered(id, &model, serial);
            writes.put(Column::Served, traffic_key(&id).to_vec(), packed::encode(&kept));
            let at = key(QUEUE, &[&second.to_be_bytes(), &serial.to_be_bytes()]);
            writes.put(Column::Served, at, id.as_bytes().to_vec());
        }
        store.commit(&writes).unwrap();
        for (limit, first) in [(10, 990), (500, 500), (2_000, 0)] {
            let mut times = Vec::new();
            each(&store, limit, |kept| times.push(kept.at_ms)).unwrap();
            assert_eq!(times, Vec::from_iter((first..1_000_u64).rev()));
        }
    }
}
