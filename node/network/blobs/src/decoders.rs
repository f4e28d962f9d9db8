//! The decoders of what strangers send and of what is found on disk, for fuzz targets alone: nothing else
//! needs to reach them from outside.

use crate::wire::{Frames, Request, Status};

/// A request for groups, encoded again; `None` if it is none.
#[must_use]
pub fn request(bytes: &[u8]) -> Option<Vec<u8>> {
    Request::decode(bytes).ok().map(|request| request.encode())
}

/// The first byte of an answer, encoded again; `None` if it has no meaning.
#[must_use]
pub fn status(byte: u8) -> Option<u8> {
    Status::of_byte(byte).map(Status::byte)
}

/// The frames in an answer behind its first byte, and how many bytes are left behind them.
#[must_use]
pub fn frames(bytes: &[u8]) -> (Vec<&[u8]>, usize) {
    let mut frames = Frames(bytes);
    (frames.by_ref().collect(), frames.0.len())
}
