//! Values that a graph knows, for its inputs of categories: an encoder fails on a word or number that it never saw, so a
//! sample of zeros and empty texts would, too.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answers::{Producers, integers, producers};
use super::schema::{Graph, Node, Weights};
use crate::inspect::{Categories, Slot};

/// Operators that take columns as they are, with the first input's.
const FORMS: [&str; 5] = ["Identity", "Cast", "Reshape", "StringNormalizer", "Imputer"];
/// Most encoders that are looked at.
const ENCODERS_MAX: usize = 4096;
/// Most operators between an encoder and its input.
const STEPS_MAX: usize = 16;

/// Notes for each input which value a column of it may have.
pub(super) fn note(graph: &Graph, inputs: &mut [Slot]) {
    for ((name, column), node) in encoders(graph, inputs) {
        if let Some((input, value)) = inputs
            .iter_mut()
            .find(|input| input.name == name)
            .zip(known(node).next())
        {
            input.known.entry(column).or_insert(value);
        }
    }
}

/// The categories of all encoders.
pub(super) fn categories(graph: &Graph, inputs: &[Slot]) -> Categories {
    let mut all = Categories::new();
    for (column, node) in encoders(graph, inputs) {
        all.entry(column).or_default().extend(texts(node));
    }
    // An imputer alone looks up only the empty string.
    all.retain(|_, known| known.iter().any(|category| !category.is_empty()));
    all
}

/// The encoders, each with the input and the column that it reads.
fn encoders<'g>(graph: &'g Graph, inputs: &[Slot]) -> Vec<((String, usize), &'g Node)> {
    readers(graph, inputs, |node| known(node).next().is_some())
}

/// The wanted nodes that read a column as it is, each with that column and its input.
pub(super) fn readers<'g>(
    graph: &'g Graph,
    inputs: &[Slot],
    is_wanted: impl Fn(&Node) -> bool,
) -> Vec<((String, usize), &'g Node)> {
    let producers = producers(graph);
    let weights = graph
        .initializers
        .iter()
        .map(|weights| (weights.name.as_str(), weights));
    let weights: BTreeMap<&str, &Weights> = weights.collect();
    let widths = widths(graph, &weights, inputs);
    let encoders = graph.nodes.iter().filter(|node| is_wanted(node));
    let traced = |node: &'g Node| {
        Some((
            source((&weights, &widths), &producers, inputs, node.inputs.first()?)?,
            node,
        ))
    };
    encoders.take(ENCODERS_MAX).filter_map(traced).collect()
}

/// The categories of an encoder, in its order.
pub(super) fn texts(node: &Node) -> impl Iterator<Item = String> {
    known(node).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// The values that an encoder accepts.
fn known(node: &Node) -> impl Iterator<Item = Value> {
    let names = ["cats_strings", "keys_strings", "cats_int64s", "keys_int64s"];
    let found = names.into_iter().find_map(|name| node.attribute(name));
    found.into_iter().flat_map(|known| {
        let texts = known
            .texts
            .iter()
            .map(|text| Value::from(String::from_utf8_lossy(text)));
        texts.chain(known.integers.iter().copied().map(Value::from))
    })
}

/// The number of columns of the inputs, and of the tensors that only select or join them. Nodes are in topological order.
fn widths<'g>(
    graph: &'g Graph,
    weights: &BTreeMap<&str, &Weights>,
    inputs: &'g [Slot],
) -> BTreeMap<&'g str, usize> {
    let of_input = |input: &'g Slot| {
        Some((
            input.name.as_str(),
            usize::try_from(*input.shape.as_ref()?.get(1)?).ok()?,
        ))
    };
    let mut widths: BTreeMap<&str, usize> = inputs.iter().filter_map(of_input).collect();
    for node in &graph.nodes {
        let of = |name: &String| widths.get(name.as_str()).copied().unwrap_or(1);
        let width = match node.operator.as_str() {
            "Concat" => Some(node.inputs.iter().map(of).fold(0, usize::saturating_add)),
            "Gather" | "ArrayFeatureExtractor" => {
                let indices = node.inputs.get(1).and_then(|name| weights.get(name.as_str()));
                indices.and_then(|indices| usize::try_from(*indices.sizes.last()?).ok())
            }
            "Where" => node.inputs.last().map(of),
            operator if operator == "Scaler" || FORMS.contains(&operator) => node.inputs.first().map(of),
            _ => None,
        };
        widths.extend(node.outputs.first().map(String::as_str).zip(width));
    }
    widths
}

/// The input and its column that a value comes from.
fn source(
    (weights, widths): (&BTreeMap<&str, &Weights>, &BTreeMap<&str, usize>),
    producers: &Producers<'_>,
    inputs: &[Slot],
    name: &str,
) -> Option<(String, usize)> {
    let (mut name, mut column) = (name.to_owned(), 0);
    for _ in 0..STEPS_MAX {
        if inputs.iter().any(|input| input.name == name) {
            return Some((name, column));
        }
        let (node, _) = producers.get(name.as_str())?;
        let next = match node.operator.as_str() {
            "Gather" | "ArrayFeatureExtractor" => {
                let index = weights.get(node.inputs.get(1)?.as_str())?;
                column = usize::try_from(*integers(index).get(column)?).ok()?;
                node.inputs.first()?
            }
            "Concat" => node.inputs.iter().find(|part| {
                let width = widths.get(part.as_str()).copied().unwrap_or(1);
                let is_here = column < width;
                column -= if is_here { 0 } else { width };
                is_here
            })?,
            // An imputer keeps the last input where no value is missing.
            "Where" => node.inputs.last()?,
            operator if FORMS.contains(&operator) => node.inputs.first()?,
            _ => return None,
        };
        name.clone_from(next);
    }
    None
}
