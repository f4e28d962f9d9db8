//! Values that a graph knows, for its inputs of categories: an encoder fails on a word or number that it never saw, so a
//! sample of zeros and empty texts would, too.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answers::{Producers, integers, producers};
use super::schema::{Graph, Node, Weights};
use crate::inspect::Slot;

/// Operators that take columns as they are, with the first input's.
const FORMS: [&str; 5] = ["Identity", "Cast", "Reshape", "StringNormalizer", "Imputer"];
/// Most encoders that are looked at.
const ENCODERS_MAX: usize = 4096;
/// Most operators between an encoder and its input.
const STEPS_MAX: usize = 16;

/// Notes for each input which value a column of it may have.
pub(super) fn note(graph: &Graph, inputs: &mut [Slot]) {
    let producers = producers(graph);
    let weights = graph
        .initializers
        .iter()
        .map(|weights| (weights.name.as_str(), weights));
    let weights: BTreeMap<&str, &Weights> = weights.collect();
    let encoders = graph
        .nodes
        .iter()
        .filter_map(|node| Some((node, first_known(node)?)));
    for (node, value) in encoders.take(ENCODERS_MAX) {
        let Some((name, column)) = node
            .inputs
            .first()
            .and_then(|name| source(&weights, &producers, inputs, name))
        else {
            continue;
        };
        if let Some(input) = inputs.iter_mut().find(|input| input.name == name) {
            input.known.entry(column).or_insert(value);
        }
    }
}

/// A value that an encoder takes.
fn first_known(node: &Node) -> Option<Value> {
    let words = ["cats_strings", "keys_strings"]
        .into_iter()
        .find_map(|name| node.attribute(name)?.texts.first());
    if let Some(word) = words {
        return Some(String::from_utf8_lossy(word).into_owned().into());
    }
    let numbers = ["cats_int64s", "keys_int64s"].into_iter();
    numbers
        .filter_map(|name| node.attribute(name))
        .find_map(|known| Some((*known.integers.first()?).into()))
}

/// The input and its column that a value comes from.
fn source(
    weights: &BTreeMap<&str, &Weights>,
    producers: &Producers<'_>,
    inputs: &[Slot],
    name: &str,
) -> Option<(String, usize)> {
    let width = |name: &str| {
        let shape = inputs.iter().find(|input| input.name == name)?.shape.as_ref()?;
        usize::try_from(*shape.get(1)?).ok()
    };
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
                let width = width(part).unwrap_or(1);
                let is_here = column < width;
                column -= if is_here { 0 } else { width };
                is_here
            })?,
            operator if FORMS.contains(&operator) => node.inputs.first()?,
            _ => return None,
        };
        name.clone_from(next);
    }
    None
}
