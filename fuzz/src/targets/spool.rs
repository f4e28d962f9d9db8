//! Batches of recorded traffic, as a node receives them from other machines.

use fieldmark_node::http::intake::decode_batch;
use fieldmark_node::services::traffic::{Recordable, Request};
use fieldmark_spool::{Content, Keys};
use fieldmark_tensors::Tensor;
use serde_json::json;

const NOW_MS: u64 = 1_700_000_000_000;
const SECRET: [u8; 32] = [7; 32];

/// Reads the bytes as they are, and with a correct length and checksum, without which no mutation would reach a record.
pub(super) fn batch(bytes: &[u8]) {
    let keys = Keys::new(&SECRET);
    let _ = decode_batch(bytes, &keys, NOW_MS);
    let payload = bytes.get(16..).unwrap_or_default();
    let header = [
        u32::try_from(payload.len()).unwrap_or(0),
        crc32fast::hash(payload),
    ]
    .map(u32::to_le_bytes);
    let framed = [b"FMSPOOL1", header.as_flattened(), payload].concat();
    for batch in decode_batch(&framed, &keys, NOW_MS)
        .into_iter()
        .flat_map(Content::batches)
    {
        assert_eq!(decode_batch(&batch.encode(), &keys, NOW_MS), Ok(batch));
    }
}

pub(super) fn batches() -> Vec<Vec<u8>> {
    let (model, mut content) = (Recordable::upstream("chat"), Content::default());
    let request = Request {
        id: "r1",
        slice: Some("web"),
        at_ms: NOW_MS,
        rate_ppm: 1_000_000,
    };
    let text = [Tensor::texts("text", [1], ["Paris"])];
    let recorded = &mut content.recorded;
    recorded.models.push(model.model().clone());
    recorded.samples = model.samples(&Keys::new(&SECRET), request, &text);
    let rows = Vec::from_iter(recorded.samples.iter().map(|sample| (sample.row, sample.id)));
    recorded.responses = model.responses(&rows, &text);
    let label =
        json!({ "id": "r1", "label": "Paris", "satisfaction": 0.5, "comment": "slow", "at_ms": NOW_MS });
    content.feedback.extend(serde_json::from_value(label).ok());
    vec![content.encode(), Content::default().encode()]
}
