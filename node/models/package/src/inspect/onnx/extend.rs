//! Appends nodes to a model's graph, and replaces its outputs.

use std::collections::BTreeMap;
use std::io::{Cursor, Read, Seek};

use fieldmark_proto::onnx::Message;
use prost::Message as _;

use super::rewrite::{Change, Edit, Field, MessageSpan, Pieces, Source, head, rewrite, unread};
use super::schema::{Model, Opset};
use crate::inspect::InspectError;

/// What the names of a correction's tensors start with, and those of the outputs that it replaces.
pub(crate) const CORRECTION_PREFIX: &str = "fieldmark/correction/";
const PARENT_PREFIX: &str = "fieldmark/parent/";
/// Operators that mean the same in opsets 7 to 13. Converters of trees and linear models declare the lowest opset that they need.
const STABLE: &str = "Abs Add ArgMax Cast Concat Constant Div Exp Flatten Gather Gemm Identity MatMul Mul Neg Relu Reshape Sigmoid Sub Sum Tanh";

/// The model without its outputs and metadata, and with these encoded fields of a `GraphProto`, which may use opset 13 and
/// `ai.onnx.ml` 2.
pub(crate) fn extend(model: &[u8], fields: &[u8]) -> Result<Vec<u8>, InspectError> {
    append(
        model,
        super::decode(Cursor::new(model))?.0,
        &mut Append {
            fields,
            renamed: None,
        },
    )
}

/// Like [`extend`], but the declared outputs and the metadata stay. The fields define the `replaced` outputs, whose earlier values
/// they read as [`parent_output`].
pub(crate) fn correct(model: &[u8], replaced: &[&str], fields: &[u8]) -> Result<Vec<u8>, InspectError> {
    let (mut decoded, _) = super::decode(Cursor::new(model))?;
    let nodes = decoded.graph.iter().flat_map(|graph| &graph.nodes);
    let standard = Vec::from_iter(nodes.filter(|node| node.domain != "ai.onnx.ml"));
    let is_stable = standard
        .iter()
        .all(|node| STABLE.split(' ').any(|name| name == node.operator));
    for opset in decoded.opsets.iter_mut().filter(|opset| opset.domain.is_empty()) {
        if is_stable && (opset.version >= 7 || standard.is_empty()) {
            opset.version = opset.version.max(13);
        }
    }
    let renamed = Some(
        replaced
            .iter()
            .map(|name| (name.as_bytes(), parent_output(model, name)))
            .collect(),
    );
    append(model, decoded, &mut Append { fields, renamed })
}

/// The name of a model's output inside its corrected graph. Each correction makes the file longer, so the name is new.
pub(crate) fn parent_output(model: &[u8], output: &str) -> String {
    format!("{PARENT_PREFIX}{}/{output}", model.len())
}

/// A model without its corrections, so that all its versions show the same levels, categories and roles.
pub(super) fn uncorrected(mut model: Model) -> Model {
    if let Some(graph) = &mut model.graph {
        let is_added = |name: &String| name.starts_with(CORRECTION_PREFIX);
        graph
            .nodes
            .retain(|node| !node.inputs.iter().chain(&node.outputs).any(is_added));
        for name in graph
            .nodes
            .iter_mut()
            .flat_map(|node| node.inputs.iter_mut().chain(&mut node.outputs))
        {
            let original = name
                .strip_prefix(PARENT_PREFIX)
                .and_then(|rest| rest.split_once('/'));
            if let Some(original) = original.map(|(_, output)| output.to_owned()) {
                *name = original;
            }
        }
    }
    model
}

fn append(model: &[u8], mut decoded: Model, edit: &mut Append<'_>) -> Result<Vec<u8>, InspectError> {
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
    rewrite(&mut source, edit)?
        .write(&mut source, &mut out)
        .map_err(unread)?;
    for opset in decoded.opsets {
        out.extend([head(8, opset.encoded_len() as u64), opset.encode_to_vec()].concat());
    }
    Ok(out)
}

struct Append<'a> {
    fields: &'a [u8],
    /// New names of tensors; `None` drops the outputs and the metadata instead.
    renamed: Option<BTreeMap<&'a [u8], String>>,
}

impl Edit for Append<'_> {
    fn field(
        &mut self,
        source: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        if let (Message::Node, 1 | 2, Some(range)) = (span.message, field.number, &field.content)
            && let Some(renamed) = &self.renamed
            && let Some(name) = renamed.get(source.bytes(range)?)
        {
            return Ok(Change::Replace(
                [head(field.number, name.len() as u64), name.clone().into_bytes()].concat(),
            ));
        }
        Ok(match (span.message, field.number, span.depth) {
            (Message::Model, 8, _) => Change::Drop,
            // A function has its own names.
            (Message::Model, 25, _) => Change::Replace(source.bytes(&field.whole)?.to_vec()),
            // Before IR version 4, every initializer has to be an input.
            (Message::Model, 1, _) if field.value < 4 => Change::Replace(vec![1 << 3, 4]),
            (Message::Model, 14, _) | (Message::Graph, 12, 1) if self.renamed.is_none() => Change::Drop,
            _ => Change::Keep,
        })
    }

    fn end(&mut self, span: &MessageSpan) -> Result<Pieces, InspectError> {
        let mut pieces = Pieces::default();
        if span.message == Message::Graph && span.depth == 1 {
            pieces.make(self.fields);
        }
        Ok(pieces)
    }
}
