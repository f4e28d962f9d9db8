//! Reads the structure of a graph, with an allow-list of protobuf fields. Large weights are never read.

use std::cell::Cell;
use std::fs::File;
use std::io::{Read, Seek};

use fieldmark_proto::onnx::Message;
use fieldmark_proto::walk::decoded_bytes;
use prost::Message as _;

use super::super::rewrite::{Change, Edit, Field, MessageSpan, Source, malformed, rewrite};
use super::super::schema::{Graph, Kind, Model, field_size};
use super::super::{BYTES_MAX, DECODED_BYTES_MAX, InspectError, VALUES_BYTES_MAX};
use super::NotStateless;

/// The size of a file without its large weights. A field takes at least two bytes.
const STRUCTURE_BYTES_MAX: u64 = 64 << 20;
const FIELDS_MAX: u64 = STRUCTURE_BYTES_MAX / 2;
const NODES_MAX: usize = 8_192;
/// Earlier operator sets broadcast by other rules.
const OPSET_MIN: i64 = 7;
/// The field number of `Weights::skipped_bytes`.
const SKIPPED_BYTES: u32 = 1_000;

/// Decodes a graph without the values of large tensors. Fields that occur twice are merged as ONNX Runtime's parser merges them.
pub(super) fn decode(file: File) -> Result<Graph, NotStateless> {
    let bytes = &structure(file)?[..];
    let is_plain = Cell::new(true);
    let checked_size = |kind: Kind, field: u32| {
        is_plain.set(is_plain.get() && is_allowed(kind, field));
        field_size(kind, field)
    };
    let size = decoded_bytes(bytes, Kind::Model, &checked_size).map_err(|_| NotStateless::Structure)?;
    if size > DECODED_BYTES_MAX {
        return Err(NotStateless::TooLarge);
    }
    let model = Model::decode(bytes).map_err(|_| NotStateless::Structure)?;
    let mut opsets = model.opsets.iter();
    let is_old =
        opsets.any(|opset| matches!(opset.domain.as_str(), "" | "ai.onnx") && opset.version < OPSET_MIN);
    match model.graph {
        Some(graph) if graph.nodes.len() > NODES_MAX => Err(NotStateless::TooLarge),
        Some(graph) if is_plain.get() && !is_old => Ok(graph),
        _ => Err(NotStateless::Structure),
    }
}

/// Whether a field is checked here, holds numbers or is an annotation. Functions, overloads, subgraphs, attribute references,
/// sparse tensors and external data are none of these.
fn is_allowed(kind: Kind, field: u32) -> bool {
    match kind {
        Kind::Model => matches!(field, 1..=8 | 14),
        Kind::Graph => matches!(field, 1 | 2 | 5 | 10..=13 | 16),
        Kind::Node => matches!(field, 1..=7 | 9),
        Kind::Attribute => matches!(field, 1..=5 | 7..=9 | 13 | 20),
        Kind::Weights => matches!(field, 1 | 2 | 4..=10 | 12 | 14 | 16 | SKIPPED_BYTES),
        Kind::Type => matches!(field, 1 | 6),
        Kind::Opset
        | Kind::Pair
        | Kind::Value
        | Kind::Empty
        | Kind::TensorType
        | Kind::Shape
        | Kind::Size => true,
    }
}

fn structure(file: File) -> Result<Vec<u8>, NotStateless> {
    let mut source = Source::new(file)?;
    // With this mark, ONNX Runtime reads the same bytes as a flatbuffer.
    if source.bytes(&(4..8)).is_ok_and(|mark| mark == b"ORTM") {
        return Err(NotStateless::Structure);
    }
    let pieces = rewrite(&mut source, &mut SkipWeights { fields: 0 }).map_err(|_| NotStateless::Structure)?;
    if source.length() > BYTES_MAX || pieces.length() > STRUCTURE_BYTES_MAX {
        return Err(NotStateless::TooLarge);
    }
    let mut bytes = Vec::new();
    pieces.write(&mut source, &mut bytes)?;
    Ok(bytes)
}

struct SkipWeights {
    fields: u64,
}

impl Edit for SkipWeights {
    fn field(
        &mut self,
        _: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        self.fields += 1;
        if self.fields > FIELDS_MAX || field.number == SKIPPED_BYTES {
            return Err(malformed());
        }
        let length = field.content.as_ref().map_or(0, |range| range.end - range.start);
        Ok(match (span.message, field.number) {
            _ if length <= VALUES_BYTES_MAX => Change::Keep,
            (Message::Tensor, 4 | 10) => Change::Drop,
            (Message::Tensor, 9) => {
                let mut bytes = Vec::new();
                prost::encoding::uint64::encode(SKIPPED_BYTES, &length, &mut bytes);
                Change::Replace(bytes)
            }
            _ => Change::Keep,
        })
    }
}
