//! Finds the bytes of a classifier's last layer in an ONNX file, if overwriting them changes that layer and nothing else.

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::ops::Range;

use fieldmark_proto::onnx::Message;

use super::answers::producers;
use super::hidden::{STEPS_MAX, is_set};
use super::rewrite::{self, Change, Edit, Field, MessageSpan, Source, rewrite};
use super::schema::{Graph, Node, Weights};
use crate::inspect::InspectError;
use crate::last_layer::{Place, Precision};

/// Operators after the layer that keep its meaning as the logits of a softmax.
const ENDINGS: [&str; 8] = [
    "Identity",
    "Cast",
    "Reshape",
    "Squeeze",
    "Unsqueeze",
    "Flatten",
    "Softmax",
    "LogSoftmax",
];
/// `TensorProto.DataType.FLOAT`.
const FLOAT: i32 = 1;
/// `AttributeProto.AttributeType.GRAPH` and `GRAPHS`.
const SUBGRAPHS: [i32; 2] = [5, 10];
/// The depth of a graph's initializers.
const INITIALIZER_DEPTH: usize = 2;
/// Longer names of tensors are not read.
const NAME_BYTES_MAX: u64 = 4_096;

fn refused(reason: &str) -> InspectError {
    InspectError::Refused(reason.to_owned())
}

/// Where the layer that computes `output` is stored. It has so many `classes`, and `width` inputs.
pub(crate) fn last_layer(
    mut model: impl Read + Seek,
    output: &str,
    [classes, width]: [usize; 2],
) -> Result<Place, InspectError> {
    let graph = super::decode(&mut model)?.0.graph.unwrap_or_default();
    let (product, bias) = layer(&graph, output, classes)?;
    let weights = product.inputs.get(1).map_or("", String::as_str);
    let mut values = Values::default();
    rewrite(&mut Source::new(model).map_err(rewrite::unread)?, &mut values)?;
    let start = |name: &str, count: usize| {
        own_weights(&graph, name)?;
        let bytes = (count * size_of::<f32>()) as u64;
        let found = values.of(name).filter(|range| range.end - range.start == bytes);
        found.map(|range| range.start).ok_or_else(|| {
            refused("its last layer is not stored as one array with a value for each class; export the model again")
        })
    };
    let starts = [start(weights, classes * width)?, start(bias, classes)?];
    Ok(Place::new(
        starts,
        Precision::Single,
        !is_set(product, "transB"),
        classes == 1,
    ))
}

/// The layer's `Gemm` or `MatMul`, and the name of its bias.
fn layer<'g>(graph: &'g Graph, output: &str, classes: usize) -> Result<(&'g Node, &'g str), InspectError> {
    let producers = producers(graph);
    let is_stored = |name: &str| graph.initializers.iter().any(|weights| weights.name == name);
    let (mut name, mut added) = (output, None);
    for _ in 0..STEPS_MAX {
        let Some((node, _)) = producers.get(name).copied() else {
            break;
        };
        name = match (node.operator.as_str(), node.inputs.as_slice(), added) {
            ("Gemm" | "MatMul", inputs, _) => {
                let is_one = |factor| node.attribute(factor).is_none_or(|factor| factor.float == 1.0);
                let own = inputs.get(2).filter(|bias| !bias.is_empty());
                return match (own.map(String::as_str), added) {
                    (None, None) => Err(refused("its last layer has no bias; add one, which may be zero")),
                    (Some(bias), None) | (None, Some(bias)) if is_one("alpha") && is_one("beta") => {
                        Ok((node, bias))
                    }
                    _ => break,
                };
            }
            ("Add", [input, bias] | [bias, input], None) if is_stored(bias) => {
                added = Some(bias.as_str());
                input
            }
            ("Sigmoid", [input], None) if classes == 1 => input,
            ("Sigmoid", ..) => {
                return Err(refused(
                    "it ends in a sigmoid for each class; export it with a softmax, or with one logit for two classes",
                ));
            }
            (operator, [input, ..], None) if ENDINGS.contains(&operator) => input,
            _ => break,
        };
    }
    Err(refused(
        "its last layer is quantised, scaled or shares its bias; improve the original model, and compress the result",
    ))
}

/// Checks that a tensor is stored in FP32, and that one operator uses it.
fn own_weights(graph: &Graph, name: &str) -> Result<(), InspectError> {
    let stored = Vec::from_iter(graph.initializers.iter().filter(|weights| weights.name == name));
    let uses = graph
        .nodes
        .iter()
        .flat_map(|node| &node.inputs)
        .filter(|input| *input == name);
    let mut attributes = graph.nodes.iter().flat_map(|node| &node.attributes);
    match stored.as_slice() {
        _ if attributes.any(|attribute| SUBGRAPHS.contains(&attribute.kind)) => Err(refused(
            "its graph has branches or loops, which may use the weights of its last layer too",
        )),
        [Weights { datatype: FLOAT, .. }] if uses.count() == 1 => Ok(()),
        [Weights { datatype: FLOAT, .. }] => Err(refused(
            "its last layer shares its weights with another layer; untie them",
        )),
        _ => Err(refused(
            "its last layer is not stored as FP32 weights; improve the original model, and compress the result",
        )),
    }
}

/// The name and the arrays of values of each initializer, by its position in the file.
#[derive(Default)]
struct Values(BTreeMap<u64, (Vec<u8>, Vec<Range<u64>>)>);

impl Values {
    /// The values of a tensor that has exactly one array.
    fn of(&self, name: &str) -> Option<&Range<u64>> {
        let (_, arrays) = self.0.values().find(|(own, _)| own == name.as_bytes())?;
        arrays.first().filter(|_| arrays.len() == 1)
    }
}

impl Edit for Values {
    fn field(
        &mut self,
        source: &mut Source<impl Read + Seek>,
        span: &MessageSpan,
        field: &Field,
    ) -> Result<Change, InspectError> {
        if let (Message::Tensor, INITIALIZER_DEPTH, Some(content)) =
            (span.message, span.depth, &field.content)
        {
            let (name, arrays) = self.0.entry(span.range.start).or_default();
            match field.number {
                8 if content.end - content.start <= NAME_BYTES_MAX => *name = source.bytes(content)?.to_vec(),
                // Packed `float_data` has the same bytes as `raw_data`.
                4 | 9 if arrays.len() < 2 => arrays.push(content.clone()),
                _ => {}
            }
        }
        Ok(Change::Keep)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use prost::Message as _;

    use super::*;
    use crate::inspect::onnx::schema::Model;

    /// The weights and the bias as they are found in a graph with these nodes, or the refusal.
    fn found(nodes: &[(&str, &str, &str)], datatype: i32) -> Result<[f32; 2], String> {
        let node = |(operator, inputs, output): &(&str, &str, &str)| Node {
            operator: (*operator).to_owned(),
            inputs: inputs.split(' ').map(str::to_owned).collect(),
            outputs: vec![(*output).to_owned()],
            ..Node::default()
        };
        let tensor = |name: &str| Weights {
            name: name.to_owned(),
            datatype,
            ..Weights::default()
        };
        let (mut weights, mut bias) = (tensor("w"), tensor("b"));
        weights.raw = 7.0_f32.to_le_bytes().repeat(6);
        bias.floats = vec![5.0; 2];
        let graph = Graph {
            nodes: nodes.iter().map(node).collect(),
            initializers: vec![weights, bias],
            ..Graph::default()
        };
        let model = Model {
            graph: Some(graph),
            ..Model::default()
        };
        let bytes = model.encode_to_vec();
        let place = last_layer(Cursor::new(&bytes), "y", [2, 3]).map_err(|error| error.to_string())?;
        let first =
            |start| f32::from_le_bytes(*bytes[usize::try_from(start).unwrap()..].first_chunk().unwrap());
        Ok([place.weights, place.bias].map(first))
    }

    #[test]
    fn a_layer_is_found_only_if_overwriting_it_changes_nothing_else() {
        let (gemm, product) = (("Gemm", "h w b", "y"), ("MatMul", "h w", "p"));
        assert_eq!(found(&[gemm], FLOAT), Ok([7.0, 5.0]));
        let softmax = [product, ("Add", "b p", "z"), ("Softmax", "z", "y")];
        assert_eq!(found(&softmax, FLOAT), Ok([7.0, 5.0]));
        for (nodes, reason) in [
            (&[("Gemm", "h w", "y")][..], "no bias"),
            (&[("Gather", "w ids", "h"), gemm], "shares its weights"),
            (
                &[("DequantizeLinear", "w s", "q"), ("Gemm", "h q b", "y")],
                "FP32",
            ),
            (&[("Gemm", "h w b", "z"), ("Sigmoid", "z", "y")], "sigmoid"),
            (&[("Identity", "y", "y")], "quantised"),
        ] {
            assert!(found(nodes, FLOAT).unwrap_err().contains(reason), "{nodes:?}");
        }
        assert!(found(&[gemm], 10).unwrap_err().contains("FP32"));
    }
}
