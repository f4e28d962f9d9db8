//! Finds contributions without reading all of them.
//!
//! Layout in `Column::Meta`, with empty values: `report/active/` ‖ batch, and `report/charge/` ‖ charge id ‖ batch. Backups and earlier
//! releases have no such keys, so every start adds the missing ones. A key without a contribution is ignored.

use fieldmark_fl::budget::ChargeId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};

use super::{CONTRIBUTIONS, Contribution, charge_id};
use crate::kernel::context::Context;

const ACTIVE: &[u8] = b"report/active/";
const CHARGES: &[u8] = b"report/charge/";

/// The contributions that have not ended.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn under_way(store: &dyn Read) -> Result<Vec<Contribution>, StoreError> {
    listed(store, ACTIVE)
}

/// The contribution that a charge pays for.
pub(crate) fn of_charge(store: &dyn Read, id: &ChargeId) -> Result<Option<Contribution>, StoreError> {
    Ok(listed(store, &[CHARGES, id.as_slice()].concat())?.pop())
}

pub(super) fn put(writes: &mut Batch, own: &Contribution) {
    for (key, is_listed) in keys(own) {
        if is_listed {
            writes.put(Column::Meta, key, Vec::<u8>::new());
        } else {
            writes.delete(Column::Meta, key);
        }
    }
}

/// Writes the keys of a contribution unless they are current.
pub(super) fn repair(ctx: &mut Context<'_>, own: &Contribution) -> Result<(), StoreError> {
    for (key, is_listed) in keys(own) {
        if ctx.view.get(Column::Meta, &key)?.is_some() != is_listed {
            ctx.write(|writes| put(writes, own));
        }
    }
    Ok(())
}

fn keys(own: &Contribution) -> Vec<(Vec<u8>, bool)> {
    let batch = own.batch().key();
    let of_charge = |id: &ChargeId| ([CHARGES, id.as_slice(), batch.as_slice()].concat(), true);
    let mut keys = vec![
        ([ACTIVE, batch.as_slice()].concat(), !own.state.ended()),
        of_charge(&charge_id(own.batch())),
    ];
    keys.extend(own.time_charge.map(|id| of_charge(id.as_bytes())));
    keys
}

fn listed(store: &dyn Read, prefix: &[u8]) -> Result<Vec<Contribution>, StoreError> {
    let mut found = Vec::new();
    for (key, _) in store.scan_all(Column::Meta, prefix)? {
        found.extend(CONTRIBUTIONS.get(store, key.get(prefix.len()..).unwrap_or_default())?);
    }
    Ok(found)
}
