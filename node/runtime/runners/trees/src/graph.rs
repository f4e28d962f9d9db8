//! Takes the tree ensembles out of an encoded ONNX model, and leaves a node of the runner's own operator for each.

use fieldmark_proto::walk::{Value, fields};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::Forest;
use crate::budget::Budget;
use crate::ensemble::Ensemble;
use crate::schema::{Attribute, Node, OperatorSet};

/// The domain of the operator that replaces an ensemble.
pub const DOMAIN: &str = "fieldmark.trees";
/// Its name. It has the input and the output of the ensemble.
pub const OPERATOR: &str = "Forest";
/// Its attribute with the index into [`Extracted::forests`].
pub const INDEX: &str = "index";

const ML_DOMAIN: &str = "ai.onnx.ml";
const REGRESSOR: &str = "TreeEnsembleRegressor";
/// The versions of [`ML_DOMAIN`] from which attributes may be tensors, and in which the regressor was removed.
const TENSORS_VERSION: i64 = 3;
const REMOVED_VERSION: i64 = 5;
/// Fields of `ModelProto`, `GraphProto` and `NodeProto`.
const GRAPH_FIELD: u32 = 7;
const OPERATOR_SET_FIELD: u32 = 8;
const NODE_FIELD: u32 = 1;
const OPERATOR_FIELD: u32 = 4;
/// `AttributeType.INT`.
const INTEGER: i32 = 2;

/// A model without its ensembles.
#[derive(Debug)]
pub struct Extracted {
    /// The encoded model, which needs the operator [`OPERATOR`].
    pub model: Vec<u8>,
    pub forests: Vec<Forest>,
}

/// Replaces the ensembles of a model's main graph. `None` if there is none to replace, or the model is malformed.
#[must_use]
pub fn extract(model: &[u8]) -> Option<Extracted> {
    let version = messages(model, OPERATOR_SET_FIELD)
        .filter_map(|set| OperatorSet::decode(set).ok())
        .find(|set| set.domain == ML_DOMAIN && set.version < REMOVED_VERSION)?
        .version;
    // Most models are not copied.
    messages(model, GRAPH_FIELD)
        .flat_map(|graph| messages(graph, NODE_FIELD))
        .find(|node| is_regressor(node))?;
    // A file must not be able to call the operator, which other runners lack.
    if model
        .windows(DOMAIN.len())
        .any(|bytes| bytes == DOMAIN.as_bytes())
    {
        return None;
    }

    let mut forests = Vec::new();
    let mut replace = |node: &[u8]| {
        let budget = Budget::of(node);
        let mut node = is_regressor(node).then(|| Node::decode(node).ok())??;
        let ensemble = Ensemble::read(&node).filter(|_| node.domain == ML_DOMAIN)?;
        let is_valid = version >= TENSORS_VERSION || !ensemble.is_double;
        let index = i64::try_from(forests.len()).ok().filter(|_| is_valid)?;
        forests.push(Forest::new(&ensemble, budget)?);
        node.operator = OPERATOR.to_owned();
        node.domain = DOMAIN.to_owned();
        node.attributes = vec![Attribute {
            name: INDEX.to_owned(),
            integer: Some(index),
            kind: INTEGER,
            ..Attribute::default()
        }];
        Some(node.encode_to_vec())
    };
    let mut model = rewritten(model, GRAPH_FIELD, &mut |graph| {
        rewritten(graph, NODE_FIELD, &mut replace)
    })?;
    let own = OperatorSet {
        domain: DOMAIN.to_owned(),
        version: 1,
    };
    prost::encoding::message::encode(OPERATOR_SET_FIELD, &own, &mut model);
    (!forests.is_empty()).then_some(Extracted { model, forests })
}

fn is_regressor(node: &[u8]) -> bool {
    messages(node, OPERATOR_FIELD).last() == Some(REGRESSOR.as_bytes())
}

/// The contents of a length-delimited field.
fn messages(message: &[u8], field: u32) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |found| match found {
        Ok((number, Value::Bytes(content))) if number == field => Some(content),
        _ => None,
    })
}

/// A copy of `message` in which `change` may replace each content of `field`.
fn rewritten(
    message: &[u8],
    field: u32,
    change: &mut dyn FnMut(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut copy = Vec::new();
    for found in fields(message) {
        match found.ok()? {
            (number, Value::Number(value)) => prost::encoding::uint64::encode(number, &value, &mut copy),
            (number, Value::Fixed(bytes)) => {
                let width = match bytes.len() {
                    4 => WireType::ThirtyTwoBit,
                    _ => WireType::SixtyFourBit,
                };
                encode_key(number, width, &mut copy);
                copy.extend_from_slice(bytes);
            }
            (number, Value::Bytes(content)) => {
                let changed = (number == field).then(|| change(content)).flatten();
                let content = changed.as_deref().unwrap_or(content);
                encode_key(number, WireType::LengthDelimited, &mut copy);
                encode_varint(content.len() as u64, &mut copy);
                copy.extend_from_slice(content);
            }
        }
    }
    Some(copy)
}
