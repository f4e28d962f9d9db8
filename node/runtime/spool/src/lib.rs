//! Files through which servers pass recorded traffic and labels to a node, so that neither waits for the other.
//!
//! Each server appends to files of its own in `DATA_DIR/spool` ([`Writer`], [`Spool::queue`]). The node takes a file by renaming
//! it ([`Spool::claim`]), stores its content and removes it; the server notices and starts another. After a crash, content may be
//! delivered twice, so storing it must be idempotent.
//!
//! | module | owns |
//! | --- | --- |
//! | `keys` | request ids, and the keyed hashes that identify and sample rows |
//! | `format` | the bytes of a file |
//! | `files` | the directory, its file names, and appending under a lock |
//! | `spool` | claiming files, and queueing labels |
//! | `upload` | batches for a node on another machine, and their validation |
//! | `writer` | a server's bounded queue and the thread that writes it |

mod files;
mod format;
mod keys;
mod spool;
mod upload;
mod writer;

pub use format::Content;
pub use keys::{Ids, Keys, Occasion, new_id};
pub use spool::{Claimed, Spool};
pub use writer::{Counts, Limits, Writer};

/// The most bytes of samples and responses in a spool, over all its servers.
pub const BYTES_MAX: u64 = 1 << 30;
/// The most bytes of queued labels in a spool. Samples never take their room.
pub const LABEL_BYTES_MAX: u64 = 256 << 20;
/// The most bytes that a server holds in memory while they wait to be written.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

#[cfg(test)]
mod tests;
