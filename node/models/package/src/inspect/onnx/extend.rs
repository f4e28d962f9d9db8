//! Appends nodes to a model's graph, and replaces its outputs.

use std::io::{Cursor, Read, Seek};

use fieldmark_proto::onnx::Message;
use prost::Message as _;

use super::rewrite::{Change, Edit, Field, MessageSpan, Pieces, Source, head, rewrite, unread};
use super::schema::Opset;
use crate::inspect::InspectError;

/// The model without its outputs and metadata, and with these encoded fields of a `GraphProto`, which may use opset 13 and
/// `ai.onnx.ml` 2.
pub(crate) fn extend(model: &[u8], fields: &[u8]) -> Result<Vec<u8>, InspectError> {
    let (mut decoded, _) = super::decode(Cursor::new(model))?;
    // No other operator changed in `ai.onnx.ml` 2.
    let has_encoder = decoded
        .graph
        .iter()
        .flat_map(|graph| &graph.nodes)
        .any(|node| node.operator == "LabelEncoder");
    for (domain, version, is_fixed) in [("", 13, true), ("ai.onnx.ml", 2, has_encoder)] {
        match decoded.opsets.iter_mut().find(|opset| opset.domain == domain) {
            Some(opset) if opset.version < version && is_fixed => {
                return Err(InspectError::Refused(format!(
                    "it has opset {}; export it with opset {version} or later",
                    opset.version
                )));
            }
            Some(opset) => opset.version = opset.version.max(version),
            None => decoded.opsets.push(Opset {
                domain: domain.to_owned(),
                version,
            }),
        }
    }
    let (mut source, mut out) = (Source::new(Cursor::new(model)).map_err(unread)?, Vec::new());
    rewrite(&mut source, &mut Append(fields))?
        .write(&mut source, &mut out)
        .map_err(unread)?;
    for opset in decoded.opsets {
        out.extend([head(8, opset.encoded_len() as u64), opset.encode_to_vec()].concat());
    }
    Ok(out)
}

struct Append<'a>(&'a [u8]);

impl Edit for Append<'_> {
    fn field(
        &mut self,
        _: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        Ok(match (span.message, field.number, span.depth) {
            (Message::Model, 8 | 14, _) | (Message::Graph, 12, 1) => Change::Drop,
            _ => Change::Keep,
        })
    }

    fn end(&mut self, span: &MessageSpan) -> Result<Pieces, InspectError> {
        let mut pieces = Pieces::default();
        if span.message == Message::Graph && span.depth == 1 {
            pieces.make(self.0);
        }
        Ok(pieces)
    }
}
