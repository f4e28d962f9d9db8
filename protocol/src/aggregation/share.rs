//! An aggregator's published share, in its record or in a blob, and the commitment to it.

use prost::Message;

use super::{AggregationError, BatchId, FIELD_BYTES, NONCE_BYTES, ShareCommitment, id};
use crate::id::ContentHash;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::{decode, wire};

/// Most bytes of a share in a blob: 10,000 field elements.
pub const SHARE_BLOB_BYTES_MAX: usize = 10_000 * FIELD_BYTES;

/// Identifies a share that is stored outside the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareBlob {
    /// BLAKE3 hash of its bytes.
    pub hash: ContentHash,
    /// Its length in bytes.
    pub size: usize,
}

impl ShareBlob {
    /// The blob with these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self {
            hash: ContentHash::of(bytes),
            size: bytes.len(),
        }
    }

    /// The length as it is encoded; the decoder rejects every length that does not fit.
    fn wire_size(self) -> u32 {
        u32::try_from(self.size).unwrap_or(u32::MAX)
    }
}

/// Field elements, little endian; of one replicate group after the other where there are several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Share {
    /// In the record.
    Inline(Vec<u8>),
    /// In a blob, in the rounds of a campaign from protocol version 8 on.
    Blob(ShareBlob),
}

impl Share {
    /// The bytes, if they are in the record.
    #[must_use]
    pub fn inline(&self) -> Option<&[u8]> {
        match self {
            Self::Inline(bytes) => Some(bytes),
            Self::Blob(_) => None,
        }
    }

    /// The blob, if the bytes are in one.
    #[must_use]
    pub fn blob(&self) -> Option<ShareBlob> {
        match self {
            Self::Inline(_) => None,
            Self::Blob(blob) => Some(*blob),
        }
    }

    /// Length of the share in bytes, in either form.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Blob(blob) => blob.size,
        }
    }
}

/// The commitment to `share` under `nonce` in `batch`. An inline share is hashed with BLAKE3 keyed by the nonce. A blob is
/// bound by its hash and length in BLAKE3's key derivation mode, so a commitment to one form never opens as the other.
#[must_use]
pub fn commitment(batch: BatchId, share: &Share, nonce: &[u8; NONCE_BYTES]) -> ContentHash {
    let hash = match share {
        Share::Inline(bytes) => blake3::Hasher::new_keyed(nonce)
            .update(&batch.key())
            .update(bytes)
            .finalize(),
        Share::Blob(blob) => blake3::Hasher::new_derive_key("fieldmark v1 share blob commitment")
            .update(nonce)
            .update(&batch.key())
            .update(blob.hash.as_bytes())
            .update(&blob.wire_size().to_be_bytes())
            .finalize(),
    };
    ContentHash::new(*hash.as_bytes())
}

/// An aggregator's published share: its sum of report shares plus its own noise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AggregateShare {
    pub batch: BatchId,
    pub share: Share,
    /// Opens the commitment.
    pub nonce: [u8; NONCE_BYTES],
}

impl AggregateShare {
    /// Decodes a payload.
    ///
    /// # Errors
    /// [`AggregationError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, AggregationError> {
        let wire: wire::AggregateShare = decode::bounded("an aggregate share", payload, PAYLOAD_BYTES_MAX)?;
        let share = match wire.blob {
            None => Share::Inline(wire.share),
            Some(_) if !wire.share.is_empty() => return Err(AggregationError::ShareForm),
            Some(blob) => Share::Blob(ShareBlob {
                hash: ContentHash::from_slice(&blob.hash).map_err(id("the hash of the share"))?,
                size: usize::try_from(blob.size).unwrap_or(usize::MAX),
            }),
        };
        let size = share.size();
        if size == 0 || !size.is_multiple_of(FIELD_BYTES) {
            return Err(AggregationError::Share(size));
        }
        if size > SHARE_BLOB_BYTES_MAX {
            return Err(AggregationError::BlobSize(size));
        }
        let nonce = ContentHash::from_slice(&wire.nonce).map_err(id("the nonce"))?;
        Ok(Self {
            batch: BatchId::from_wire(&wire.task, wire.window)?,
            share,
            nonce: *nonce.as_bytes(),
        })
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::AggregateShare {
            task: self.batch.task.to_vec(),
            window: self.batch.window,
            share: self.share.inline().unwrap_or_default().to_vec(),
            nonce: self.nonce.to_vec(),
            blob: self.share.blob().map(|blob| wire::ShareBlob {
                hash: blob.hash.to_vec(),
                size: blob.wire_size(),
            }),
        }
        .encode_to_vec()
    }

    /// Whether this share is the one that was committed to. A blob's bytes are not needed for this.
    #[must_use]
    pub fn opens(&self, commitment_record: &ShareCommitment) -> bool {
        self.batch == commitment_record.batch
            && commitment(self.batch, &self.share, &self.nonce) == commitment_record.commitment
    }
}
