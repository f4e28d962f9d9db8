//! The decoders of what strangers send and of what is found on disk, for fuzz targets alone: nothing else
//! needs to reach them from outside.

use crate::wire::{Frames, Inquiry, Request, Status, decode_offer, encode_offer};

/// A request for groups or an inquiry, encoded again; `None` if it is none.
#[must_use]
pub fn request(bytes: &[u8]) -> Option<Vec<u8>> {
    let request = Request::decode(bytes).ok().map(|request| request.encode());
    request.or_else(|| Inquiry::decode(bytes).map(|inquiry| inquiry.encode()))
}

/// The answer to an inquiry about the largest blob, encoded again; `None` if it is invalid.
#[must_use]
pub fn offer(bytes: &[u8]) -> Option<Vec<u8>> {
    decode_offer(bytes, fieldmark_store::groups(fieldmark_store::BLOB_BYTES_MAX)).map(encode_offer)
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
