//! Decides whether a stateless table model may score private records in batches: no row changes or fails another.
//!
//! Every tensor that depends on the inputs must consist of one block of consecutive elements for each row, which follows from that row
//! and its position alone. The inputs do, and each rule below keeps that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use fieldmark_tensors::Tensor;

use super::super::plain;
use super::super::schema::{Node, Weights};
use super::layout::stated_axes;
use super::operand::position;
use super::operators::{integer, integers, is_elementwise};
use super::{Graph, NotStateless, OUTPUT_NANOS, Operand, Scope, require, total_elements};

/// The outputs of a whole chunk are held in memory.
const ROW_OUTPUT_ELEMENTS_MAX: usize = 128;

/// What holds for all batches of one shape.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowWise {
    /// How much longer any batch takes than any other.
    pub bound: Duration,
    /// By the position of an input, the only strings on which the graph succeeds. The caller must keep other rows out of a batch, and
    /// those with a NUL character.
    pub known_strings: BTreeMap<usize, BTreeSet<Vec<u8>>>,
}

/// Checks a table model for inputs with the names, datatypes and shapes of `batch`, which all have the same number of rows. It blocks.
///
/// # Errors
/// The first thing that is not on the allow-list, or could let one row change or fail another.
pub fn row_wise(artifact: &Path, batch: &[Tensor]) -> Result<RowWise, NotStateless> {
    let graph = Graph::open(artifact)?;
    let scope = graph.trace(batch)?;
    let first = batch.first().ok_or(NotStateless::Structure)?;
    let mut check = Check {
        rows: scope.find(&first.name)?.shape.first().copied().unwrap_or(0),
        scope: &scope,
        batch,
        encoders: BTreeMap::new(),
        known_strings: BTreeMap::new(),
    };
    for name in batch
        .iter()
        .map(|input| input.name.as_str())
        .chain(graph.outputs())
    {
        require(check.has_rows(scope.find(name)?)).ok_or_else(|| NotStateless::Tensor(plain(name)))?;
    }
    require(graph.0.initializers.iter().all(has_plain_strings)).ok_or(NotStateless::Structure)?;
    for node in &graph.0.nodes {
        check
            .node(node)
            .ok_or_else(|| NotStateless::Usage(plain(&node.operator)))?;
    }
    let elements = total_elements(&scope.shapes(graph.outputs())?);
    if elements > check.rows * ROW_OUTPUT_ELEMENTS_MAX {
        return Err(NotStateless::TooLarge);
    }
    Ok(RowWise {
        bound: Duration::from_nanos(scope.nanos.saturating_add(elements * OUTPUT_NANOS) as u64),
        known_strings: check.known_strings,
    })
}

struct Check<'g> {
    scope: &'g Scope<'g>,
    batch: &'g [Tensor],
    rows: usize,
    /// The label encoders so far, by their outputs.
    encoders: BTreeMap<&'g str, &'g Node>,
    known_strings: BTreeMap<usize, BTreeSet<Vec<u8>>>,
}

impl<'g> Check<'g> {
    /// Whether the first axis is that of the rows, so that the blocks are its entries.
    fn has_rows(&self, tensor: &Operand) -> bool {
        tensor.shape.first() == Some(&self.rows)
    }

    fn node(&mut self, node: &'g Node) -> Option<()> {
        let scope = self.scope;
        let find = |names: &[String]| Vec::from_iter(names.iter().filter_map(|name| scope.find(name).ok()));
        let (inputs, outputs) = (find(&node.inputs), find(&node.outputs));
        require(node.attributes.iter().all(|own| {
            own.texts.iter().chain([&own.text]).all(|text| is_plain(text))
                && own.tensor.iter().all(has_plain_strings)
        }))?;
        if outputs.iter().all(|output| output.is_fixed) {
            return Some(());
        }
        let (first, others) = inputs.split_first()?;
        let only_first_varies = others.iter().all(|input| input.is_fixed);
        match node.operator.as_str() {
            // These keep the order of the elements, whatever the shapes.
            "Identity" | "Cast" | "Clip" | "Reshape" | "Flatten" | "Squeeze" | "Unsqueeze" => {
                require(only_first_varies)
            }
            "LabelEncoder" => {
                self.encoders.insert(node.outputs.first()?, node);
                Some(())
            }
            // Otherwise an unknown category fails.
            "OneHotEncoder" => require(integer(node, "zeros", 1)? == 1),
            "ArrayFeatureExtractor" if first.is_fixed => {
                let &[size] = first.shape.as_slice() else {
                    return None;
                };
                require(others.first()?.is_index_into(size))
            }
            "Gather" if first.is_fixed => {
                require(first.axis(integer(node, "axis", 0)?)? == 0)?;
                let size = *first.shape.first()?;
                require(others.first()?.is_index_into(size))
                    .or_else(|| self.restrict_strings(node.inputs.get(1)?, size))
            }
            _ => {
                let varying = || inputs.iter().chain(&outputs).filter(|tensor| !tensor.is_fixed);
                require(varying().all(|tensor| self.has_rows(tensor)))?;
                let rank = outputs.first()?.shape.len();
                let are_aligned = varying().all(|tensor| tensor.shape.len() == rank);
                keeps_first_axis(node, &inputs, only_first_varies, are_aligned)
            }
        }
    }

    /// Converters make an unknown category fail by encoding it as an index that is out of range. If these `indices` are the codes of an
    /// input with one string for each row, it notes the strings that are in range.
    fn restrict_strings(&mut self, indices: &str, size: usize) -> Option<()> {
        let encoder = *self.encoders.get(indices)?;
        let input = self.scope.find(encoder.inputs.first()?).ok()?.input?;
        require(self.scope.find(&self.batch.get(input)?.name).ok()?.elements() == self.rows)?;
        let (keys, codes) = (
            &encoder.attribute("keys_strings")?.texts,
            integers(encoder, "values_int64s"),
        );
        require(keys.len() == codes.len() && codes.iter().all(|code| position(*code, size).is_some()))?;
        if position(integer(encoder, "default_int64", -1)?, size).is_none() {
            let keys = BTreeSet::from_iter(keys.iter().cloned());
            let known = self.known_strings.entry(input).or_insert_with(|| keys.clone());
            known.retain(|key| keys.contains(key));
        }
        Some(())
    }
}

/// Whether an operator leaves the first axis alone, given that it has the size of the batch in all tensors that vary.
fn keeps_first_axis(
    node: &Node,
    inputs: &[&Operand],
    only_first_varies: bool,
    are_aligned: bool,
) -> Option<()> {
    let data = inputs.first()?;
    let is_later = |axis: i64| data.axis(axis).is_some_and(|axis| axis > 0);
    require(match node.operator.as_str() {
        // In double precision, one large value changes how their kernels round its neighbours.
        "Sin" | "Cos" => false,
        // A tensor of a lower rank would be broadcast along the rows.
        operator if is_elementwise(operator) || operator == "Expand" => are_aligned,
        // Along the first axis, these change its size or nothing.
        "Concat" | "Split" | "Slice" | "Tile" | "Pad" => true,
        "Transpose" => integers(node, "perm").first() == Some(&0),
        "Gather" => only_first_varies && is_later(integer(node, "axis", 0)?),
        "GatherElements" | "ArgMax" => is_later(integer(node, "axis", 0)?),
        "ReduceSum" | "ReduceSumSquare" | "ReduceMean" | "ReduceL2" => {
            let axes = stated_axes(node, inputs)?;
            !axes.is_empty() && axes.iter().copied().all(is_later)
        }
        "CumSum" => is_later(inputs.get(1)?.scalar()?),
        "MatMul" | "Gemm" => {
            let (weights, biases) = (inputs.get(1)?, inputs.get(2..)?);
            let is_by_row = |bias: &&Operand| bias.is_fixed || bias.shape.len() == 2;
            weights.is_fixed
                && weights.shape.len() == 2
                && data.shape.len() == 2
                && biases.iter().all(is_by_row)
        }
        // These work on each row of a matrix.
        "Softmax"
        | "LpNormalization"
        | "LayerNormalization"
        | "Scaler"
        | "Normalizer"
        | "Imputer"
        | "ArrayFeatureExtractor"
        | "LinearRegressor"
        | "LinearClassifier"
        | "TreeEnsembleRegressor"
        | "TreeEnsembleClassifier" => only_first_varies && data.shape.len() == 2,
        _ => false,
    })
}

/// A runner fails on an output that is not text.
fn is_plain(text: &[u8]) -> bool {
    !text.contains(&0) && std::str::from_utf8(text).is_ok()
}

fn has_plain_strings(tensor: &Weights) -> bool {
    tensor.texts.iter().all(|text| is_plain(text))
}
