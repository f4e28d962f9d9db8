//! Values that wait in an unlinked temporary file, so that memory holds no passages.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{DataError, io_error};

/// The offset and length of a value.
pub(super) type Slot = (u64, usize);

pub(super) struct Stash {
    file: File,
    length: u64,
}

impl Stash {
    pub(super) fn new() -> Result<Self, DataError> {
        Ok(Self {
            file: tempfile::tempfile().map_err(failed)?,
            length: 0,
        })
    }

    pub(super) fn put(&mut self, value: &impl Serialize) -> Result<Slot, DataError> {
        let (offset, bytes) = (self.length, serde_json::to_vec(value).map_err(failed)?);
        self.file.write_all_at(&bytes, offset).map_err(failed)?;
        self.length += bytes.len() as u64;
        Ok((offset, bytes.len()))
    }

    pub(super) fn get<T: DeserializeOwned>(&self, (offset, length): Slot) -> Result<T, DataError> {
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset).map_err(failed)?;
        serde_json::from_slice(&bytes).map_err(failed)
    }
}

fn failed(error: impl Into<io::Error>) -> DataError {
    io_error(&std::env::temp_dir(), "keep a temporary copy of", error.into())
}
