//! Finds the last hidden layer of a graph: the input of the `Gemm` or `MatMul` that an output comes from.

use std::io::{Read, Seek};

use super::answers::{Producers, producers};
use super::schema::{Graph, Node};
use crate::inspect::InspectError;

/// Operators that may stand between the last layer and the output, or between stored weights and the layer.
const CONVERSIONS: [&str; 4] = ["Identity", "Cast", "QuantizeLinear", "DequantizeLinear"];
/// Operators that may follow the last layer.
const ENDINGS: [&str; 7] = [
    "Reshape",
    "Squeeze",
    "Unsqueeze",
    "Flatten",
    "Softmax",
    "LogSoftmax",
    "Sigmoid",
];
/// Most operators that are followed, because a malformed graph may have cycles.
pub(super) const STEPS_MAX: usize = 16;

/// The name and width of the input of the linear layer that computes `output`, which has so many `values` per record.
pub(crate) fn hidden_layer(
    model: impl Read + Seek,
    output: &str,
    values: usize,
) -> Result<Option<(String, usize)>, InspectError> {
    let (model, _) = super::decode(model)?;
    Ok(model.graph.and_then(|graph| find(&graph, output, values)))
}

fn find(graph: &Graph, output: &str, values: usize) -> Option<(String, usize)> {
    let producers = producers(graph);
    let shape = |name: &str| constant_shape(graph, &producers, name);
    let mut node = producers.get(output)?.0;
    for _ in 0..STEPS_MAX {
        let previous = match (node.operator.as_str(), node.inputs.as_slice()) {
            ("Gemm" | "MatMul", [input, weights, ..]) if !is_set(node, "transA") => {
                let mut sizes = <[i64; 2]>::try_from(shape(weights)?).ok()?;
                if is_set(node, "transB") {
                    sizes.reverse();
                }
                let [width, outputs] = sizes.map(|size| usize::try_from(size).ok());
                return Some((input.clone(), width.filter(|_| outputs == Some(values))?));
            }
            ("Add", [input, bias]) if shape(bias).is_some() => input,
            ("Add", [bias, input]) if shape(bias).is_some() => input,
            (operator, [input, ..]) if CONVERSIONS.contains(&operator) || ENDINGS.contains(&operator) => {
                input
            }
            _ => return None,
        };
        node = producers.get(previous.as_str())?.0;
    }
    None
}

pub(super) fn is_set(node: &Node, attribute: &str) -> bool {
    node.attribute(attribute)
        .is_some_and(|attribute| attribute.integer != 0)
}

/// The shape of a tensor that does not depend on the inputs.
fn constant_shape(graph: &Graph, producers: &Producers<'_>, name: &str) -> Option<Vec<i64>> {
    let mut name = name.to_owned();
    for _ in 0..STEPS_MAX {
        if let Some(weights) = graph.initializers.iter().find(|weights| weights.name == name) {
            return Some(weights.sizes.clone());
        }
        let (node, _) = producers.get(name.as_str())?;
        if node.operator == "Constant" {
            return Some(node.attribute("value")?.tensor.as_ref()?.sizes.clone());
        }
        let input = node
            .inputs
            .first()
            .filter(|_| CONVERSIONS.contains(&node.operator.as_str()));
        name.clone_from(input?);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::onnx::schema::Weights;

    fn graph(nodes: &[(&str, &str, &str)]) -> Graph {
        let node = |(operator, inputs, output): &(&str, &str, &str)| Node {
            operator: (*operator).to_owned(),
            inputs: inputs.split(' ').map(str::to_owned).collect(),
            outputs: vec![(*output).to_owned()],
            ..Node::default()
        };
        let weights = |name: &str, sizes: &[i64]| Weights {
            name: name.to_owned(),
            sizes: sizes.to_vec(),
            ..Weights::default()
        };
        Graph {
            nodes: nodes.iter().map(node).collect(),
            initializers: vec![weights("w", &[16, 3]), weights("b", &[3])],
            ..Graph::default()
        }
    }

    #[test]
    fn the_layer_is_found_behind_a_bias_and_a_softmax() {
        let (product, softmax) = (("MatMul", "h w", "p"), ("Softmax", "z", "y"));
        let classifier = graph(&[product, ("Add", "b p", "z"), softmax]);
        assert_eq!(find(&classifier, "y", 3), Some(("h".to_owned(), 16)));
        assert_eq!(find(&classifier, "y", 4), None);
        let residual = graph(&[product, ("Add", "p x", "z"), softmax]);
        assert_eq!(find(&residual, "y", 3), None);
        assert_eq!(find(&graph(&[("Identity", "y", "y")]), "y", 3), None);
    }
}
