//! Cosignatures: a node states that it held a complete result while every aggregator's key was valid.

use prost::Message;

use crate::aggregation::{AggregationError, BatchId};
use crate::decode;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::task::COMMITTEE_MAX;
use crate::{RecordId, wire};

/// A checked Checkpoint payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cosignature {
    pub challenge: RecordId,
    pub batch: BatchId,
    /// Each aggregator's Transcript, ShareCommitment and AggregateShare, in committee order.
    pub records: Vec<RecordId>,
    /// How many records the signer held of the log that contains the challenge.
    pub operator_records: u64,
    /// The last of them.
    pub operator_head: RecordId,
}

impl Cosignature {
    /// Decodes a payload.
    ///
    /// # Errors
    /// [`AggregationError`] naming the field.
    pub fn decode(payload: &[u8]) -> Result<Self, AggregationError> {
        let wire: wire::Checkpoint = decode::bounded("a cosignature", payload, PAYLOAD_BYTES_MAX)?;
        if wire.records.len() > 3 * COMMITTEE_MAX {
            return Err(AggregationError::Shares(wire.records.len() / 3));
        }
        let id = |field, bytes: &[u8]| {
            RecordId::from_slice(bytes).map_err(|source| AggregationError::Id { field, source })
        };
        Ok(Self {
            challenge: id("the challenge", &wire.challenge)?,
            batch: BatchId::from_wire(&wire.task, wire.window)?,
            records: wire
                .records
                .iter()
                .map(|bytes| id("a record", bytes))
                .collect::<Result<_, _>>()?,
            operator_records: wire.operator_records,
            operator_head: id("the operator's head", &wire.operator_head)?,
        })
    }

    /// The payload bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::Checkpoint {
            challenge: self.challenge.to_vec(),
            task: self.batch.task.to_vec(),
            window: self.batch.window,
            records: self.records.iter().map(|id| id.to_vec()).collect(),
            operator_records: self.operator_records,
            operator_head: self.operator_head.to_vec(),
        }
        .encode_to_vec()
    }
}
