//! Notes about stored values that cannot be read.

use fieldmark_api::node::SetAside;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Column, Damage, Read, StoreError};

pub(crate) const NOTES: &[u8] = b"unreadable/";

pub(crate) fn note_key(column: Column, key: &[u8]) -> Vec<u8> {
    [NOTES, column.name().as_bytes(), b"/", key].concat()
}

pub(crate) fn note(damage: &Damage, meaning: String, found_at_ms: u64) -> SetAside {
    SetAside {
        column: damage.column.name().to_owned(),
        key: hex::encode(&damage.key),
        detail: damage.detail.clone(),
        meaning,
        found_at_ms,
    }
}

/// Notes damage that stays where it is, so that `status` and `doctor` report it.
pub(crate) fn report(writes: &mut Batch, damage: &Damage, meaning: &str, now: u64) -> SetAside {
    let noted = note(damage, meaning.to_owned(), now);
    // Serialising plain owned data to memory has no way to fail.
    let json = serde_json::to_vec(&noted).unwrap_or_default();
    writes.put(Column::Meta, note_key(damage.column, &damage.key), json);
    noted
}

/// Records that were lost here and that others may still have.
pub(crate) fn lost_records(store: &dyn Read) -> Result<Vec<RecordId>, StoreError> {
    let prefix = note_key(Column::Records, &[]);
    let mut lost = Vec::new();
    for (key, _) in store.scan_all(Column::Meta, &prefix)? {
        if let Ok(id) = RecordId::from_slice(key.get(prefix.len()..).unwrap_or_default())
            && store.get(Column::Records, id.as_bytes())?.is_none()
        {
            lost.push(id);
        }
    }
    Ok(lost)
}
