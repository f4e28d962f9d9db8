//! Where nodes say they are reached: the newest signed address of each. Addresses are no records: one
//! replaces the one before it, and they count for nothing but being found.

use fieldmark_protocol::address::{ADDRESS_BYTES_MAX, NodeAddress};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{PublicKey, decode, wire};

/// Entries read at a time.
const PAGE: usize = 1024;

/// Where a node says it is reached.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of(store: &dyn Read, node: &PublicKey) -> Result<Option<NodeAddress>, StoreError> {
    let Some(bytes) = store.get(Column::Addresses, node.as_bytes())? else {
        return Ok(None);
    };
    let address = NodeAddress::decode(&bytes);
    Ok(Some(address.map_err(|e| {
        StoreError::damaged(Column::Addresses, node.as_bytes(), e)
    })?))
}

/// Every address known, by node key. Checks every signature: for tests and tools.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn all(store: &dyn Read) -> Result<Vec<NodeAddress>, StoreError> {
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| {
        NodeAddress::decode(&value).map_err(|e| StoreError::damaged(Column::Addresses, &key, e))
    };
    store
        .scan_all(Column::Addresses, &[])?
        .into_iter()
        .map(decode)
        .collect()
}

/// When the address of each node was issued, by node key.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn issued(store: &dyn Read) -> Result<Vec<(PublicKey, u64)>, StoreError> {
    let (mut from, mut issued) = (Vec::new(), Vec::new());
    loop {
        let page = store.scan(Column::Addresses, &[], &from, PAGE)?;
        let Some((last, _)) = page.last() else {
            return Ok(issued);
        };
        from = [last.as_slice(), &[0]].concat();
        for (key, value) in &page {
            let node = PublicKey::from_slice(key);
            let node = node.map_err(|e| StoreError::damaged(Column::Addresses, key, e))?;
            issued.push((node, stored(key, value)?.issued_at_ms));
        }
    }
}

/// A node's address as others are told it: it was checked before it was stored.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn wire_of(store: &dyn Read, node: &PublicKey) -> Result<Option<wire::NodeAddress>, StoreError> {
    let bytes = store.get(Column::Addresses, node.as_bytes())?;
    bytes.map(|bytes| stored(node.as_bytes(), &bytes)).transpose()
}

fn stored(key: &[u8], value: &[u8]) -> Result<wire::NodeAddress, StoreError> {
    let damaged = |detail: String| StoreError::damaged(Column::Addresses, key, detail);
    let address: wire::NodeAddress =
        decode::bounded("a node address", value, ADDRESS_BYTES_MAX).map_err(|e| damaged(e.to_string()))?;
    if address.node_key != key {
        return Err(damaged("the address belongs to another node".to_owned()));
    }
    Ok(address)
}
