//! Typed tables: JSON values in one column of the store, under keys with a common prefix.

use std::marker::PhantomData;

use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Values of one type, each stored under the prefix followed by its id. An unreadable value is reported as damage under
/// its key.
#[derive(Debug)]
pub(crate) struct Table<T> {
    column: Column,
    prefix: &'static [u8],
    value: PhantomData<T>,
}

impl<T> Table<T> {
    pub(crate) const fn new(column: Column, prefix: &'static [u8]) -> Self {
        Self {
            column,
            prefix,
            value: PhantomData,
        }
    }

    pub(crate) fn key(&self, id: &[u8]) -> Vec<u8> {
        [self.prefix, id].concat()
    }

    pub(crate) fn delete(&self, writes: &mut Batch, id: &[u8]) {
        writes.delete(self.column, self.key(id));
    }
}

impl<T: DeserializeOwned> Table<T> {
    pub(crate) fn get(&self, store: &dyn Read, id: &[u8]) -> Result<Option<T>, StoreError> {
        let key = self.key(id);
        let value = store.get(self.column, &key)?;
        value.map(|value| self.decode(&key, &value)).transpose()
    }

    /// Every value, in the order of the ids.
    pub(crate) fn all(&self, store: &dyn Read) -> Result<Vec<T>, StoreError> {
        let rows = store.scan_all(self.column, self.prefix)?;
        rows.iter().map(|(key, value)| self.decode(key, value)).collect()
    }

    /// Decodes a row that the caller has scanned for.
    pub(crate) fn decode(&self, key: &[u8], value: &[u8]) -> Result<T, StoreError> {
        serde_json::from_slice(value).map_err(|error| StoreError::damaged(self.column, key, error))
    }
}

impl<T: Serialize> Table<T> {
    pub(crate) fn put(&self, writes: &mut Batch, id: &[u8], value: &T) {
        // Serialising plain owned data to memory has no way to fail.
        let json = serde_json::to_vec(value).unwrap_or_default();
        writes.put(self.column, self.key(id), json);
    }
}
