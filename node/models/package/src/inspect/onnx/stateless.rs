//! Decides whether a graph is stateless: its outputs depend on its inputs alone, and its time is bounded. Such a graph may score
//! many private records in one process.
//!
//! The model is hostile, so everything is an allow-list: protobuf fields, datatypes, operators and attributes. Shapes are derived
//! from the inputs, never taken from the file's annotations. The result holds only if the graph runs without the optimiser,
//! and with subnormal numbers flushed to zero.

mod encoding;
mod estimators;
mod layers;
mod layout;
mod operand;
mod operators;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;
use fieldmark_tensors::{Datatype, Elements, Tensor};

use super::{TENSORS_MAX, plain, schema};
use operand::Operand;
pub use rows::{RowWise, row_wise};

const RANK_MAX: usize = 6;
/// The elements of a stored tensor, and of one that an operator computes.
const STORED_ELEMENTS_MAX: usize = 1 << 29;
const ELEMENTS_MAX: usize = 1 << 26;
/// The outputs of a whole chunk are held in memory.
const TABLE_OUTPUT_ELEMENTS_MAX: usize = 2_048;
const OUTPUT_ELEMENTS_MAX: usize = 1 << 22;
/// The runner adds a tensor of this name, which must not replace a checked one.
const HIDDEN_OUTPUT: &str = "fieldmark/hidden_layer";
/// Above this bound, a fork with a time limit gives the shorter plan.
const TABLE_NANOS_MAX: usize = 5_000_000;
const NANOS_MAX: usize = 2_000_000_000;
/// Reporting that an operator failed, and passing on and decoding one element of an output.
const FAILURE_NANOS: usize = 20_000;
const OUTPUT_NANOS: usize = 500;

/// Values of `TensorProto.DataType`.
const FLOAT: i32 = 1;
const INT32: i32 = 6;
const INT64: i32 = 7;
const STRING: i32 = 8;
const BOOL: i32 = 9;
const DOUBLE: i32 = 11;
const DATATYPES: [(i32, Datatype); 6] = [
    (FLOAT, Datatype::Fp32),
    (DOUBLE, Datatype::Fp64),
    (INT32, Datatype::Int32),
    (INT64, Datatype::Int64),
    (BOOL, Datatype::Bool),
    (STRING, Datatype::Bytes),
];

/// Why a graph is not known to be stateless.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotStateless {
    /// The file cannot be read.
    #[error("its file cannot be read")]
    Unreadable(#[from] std::io::Error),
    /// It exceeds a limit on size or time.
    #[error("its graph is too large")]
    TooLarge,
    /// It has a part that is not checked.
    #[error("it has subgraphs, functions, external data or an unusual encoding")]
    Structure,
    /// The tensor of this name is not allowed.
    #[error("tensor '{0}' has an unsupported type or size, or is not defined exactly once")]
    Tensor(String),
    /// An operator of this type is not allowed.
    #[error("operator {0} is not on the allow-list")]
    Operator(String),
    /// An operator of this type is allowed, but not as it is used.
    #[error("operator {0} has unsupported attributes, types or shapes")]
    Usage(String),
    /// An index is not proved to be in range.
    #[error("operator Gather has indices that may be out of range")]
    Index,
}

/// Checks a table model for inputs with the names, datatypes and shapes of `record`. Returns a bound on how much longer any such
/// inputs take than others on which the graph succeeds. It runs on the CPU, where a bad index fails only its own record. It blocks.
///
/// # Errors
/// The first thing that is not on the allow-list.
pub fn stateless(artifact: &Path, record: &[Tensor]) -> Result<Duration, NotStateless> {
    let graph = Graph::open(artifact)?;
    let scope = graph.trace(record)?;
    let elements = total_elements(&scope.shapes(graph.outputs())?);
    if elements > TABLE_OUTPUT_ELEMENTS_MAX || scope.nanos > TABLE_NANOS_MAX {
        return Err(NotStateless::TooLarge);
    }
    Ok(Duration::from_nanos(
        (scope.nanos + FAILURE_NANOS + elements * OUTPUT_NANOS) as u64,
    ))
}

/// The structure of an ONNX file, without its large weights.
#[derive(Debug)]
pub struct Graph(schema::Graph);

/// What holds for all inputs of one shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedGraph {
    /// How much longer any inputs take than any others.
    pub bound: Duration,
    /// The inputs that are used as indices. The caller must ensure that their values are at least 0 and below this limit.
    pub index_limits: BTreeMap<String, i64>,
    /// The shapes of the outputs, or of the hidden layer.
    pub output_shapes: BTreeMap<String, Vec<usize>>,
}

impl Graph {
    /// Reads a file of up to 2 GiB. It blocks.
    ///
    /// # Errors
    /// If it is unreadable or too large, or has parts that are not checked.
    pub fn open(artifact: &Path) -> Result<Self, NotStateless> {
        encoding::decode(File::open(artifact)?).map(Self)
    }

    /// Zeros of shape `[1, length]` for each numeric input that the graph declares.
    #[must_use]
    pub fn token_inputs(&self, length: u32) -> Vec<Tensor> {
        let zeros = |input: &schema::Value| {
            let declared = input.kind.as_ref()?.tensor.as_ref()?.datatype;
            let (_, datatype) = DATATYPES.into_iter().find(|(number, _)| *number == declared)?;
            Some(Tensor {
                name: input.name.clone(),
                datatype,
                shape: vec![1, length.into()],
                elements: Elements::Dense(vec![0; datatype.width()? * length as usize].into()),
            })
        };
        self.inputs().filter_map(zeros).collect()
    }

    /// The number of tokens, if an input declares a fixed one.
    #[must_use]
    pub fn fixed_length(&self) -> Option<u32> {
        self.inputs().find_map(|input| {
            let shape = input.kind.as_ref()?.tensor.as_ref()?.shape.as_ref()?;
            u32::try_from(super::size(shape.sizes.get(1)?)).ok()
        })
    }

    /// Checks a neural network for inputs with the names, datatypes and shapes of `record`. If it runs on one such record, it runs
    /// on all within the limits on indices. `hidden_layer` names a tensor that replaces the outputs. It blocks.
    ///
    /// # Errors
    /// The first thing that is not on the allow-list.
    pub fn check(&self, record: &[Tensor], hidden_layer: Option<&str>) -> Result<CheckedGraph, NotStateless> {
        // The operators of `ai.onnx.ml` can fail on a value.
        if let Some(node) = self.0.nodes.iter().find(|node| !node.domain.is_empty()) {
            return Err(NotStateless::Operator(plain(&node.operator)));
        }
        let scope = self.trace(record)?;
        // The length of a string depends on values, so a record could decide how much memory the outputs take.
        if let Some((name, _)) = scope.tensors.iter().find(|(_, tensor)| tensor.datatype == STRING) {
            return Err(NotStateless::Tensor(plain(name)));
        }
        let output_shapes = match hidden_layer {
            Some(name) => scope.shapes([name].into_iter())?,
            None => scope.shapes(self.outputs())?,
        };
        if total_elements(&output_shapes) > OUTPUT_ELEMENTS_MAX || scope.nanos > NANOS_MAX {
            return Err(NotStateless::TooLarge);
        }
        let limit = |(input, size): (&Option<usize>, &usize)| {
            Some((record.get((*input)?)?.name.clone(), i64::try_from(*size).ok()?))
        };
        let limits: Option<_> = scope.unproved.iter().map(limit).collect();
        Ok(CheckedGraph {
            bound: Duration::from_nanos(scope.nanos as u64),
            index_limits: limits.ok_or(NotStateless::Index)?,
            output_shapes,
        })
    }

    fn inputs(&self) -> impl Iterator<Item = &schema::Value> {
        let weights = BTreeSet::from_iter(self.0.initializers.iter().map(|weights| &weights.name));
        self.0
            .inputs
            .iter()
            .filter(move |input| !weights.contains(&input.name))
            .take(TENSORS_MAX)
    }

    fn outputs(&self) -> impl Iterator<Item = &str> {
        self.0.outputs.iter().map(|output| output.name.as_str())
    }

    /// Derives every tensor, in time and memory that grow only with the size of the structure.
    fn trace<'g>(&'g self, record: &'g [Tensor]) -> Result<Scope<'g>, NotStateless> {
        let mut scope = Scope::default();
        for (at, input) in record.iter().enumerate() {
            scope.define(&input.name, Operand::of_input(input, at))?;
            // A string is passed to the runner even if no operator reads it.
            let passing = operators::step(scope.find(&input.name)?.clone(), 0).nanos;
            scope.nanos = scope.nanos.saturating_add(passing);
        }
        for weights in &self.0.initializers {
            scope.define(
                &weights.name,
                Operand::of_constant(weights).map(|own| own.fixed(true)),
            )?;
        }
        for node in &self.0.nodes {
            // Clip's bounds are the only inputs that may be left out.
            let names = node
                .inputs
                .iter()
                .filter(|name| !name.is_empty() || node.operator != "Clip");
            let inputs = names
                .map(|name| scope.find(name))
                .collect::<Result<Vec<_>, _>>()?;
            // What no record changes takes the same time for all, so the trial measures it.
            let is_fixed = node.operator == "Shape" || inputs.iter().all(|input| input.is_fixed);
            let is_gather = matches!(node.operator.as_str(), "Gather" | "GatherElements");
            let assumed = (0..)
                .zip(&inputs)
                .map(|(at, input)| input.beside_a_record(is_fixed || is_gather && at == 1));
            let step = operators::check(node, &Vec::from_iter(Vec::from_iter(assumed).iter()))?;
            let is_clipped = node.operator == "Clip"
                || node.operator != "Shape" && inputs.iter().any(|input| input.is_clipped);
            if let (Some(size), Some(input)) =
                (step.unproved_size, inputs.last().map(|indices| indices.input))
            {
                let limit = scope.unproved.entry(input).or_insert(size);
                *limit = size.min(*limit);
            }
            if !is_fixed {
                scope.nanos = scope.nanos.saturating_add(step.nanos);
            }
            for (name, output) in node.outputs.iter().zip(step.outputs) {
                scope.define(
                    name,
                    Some(Operand {
                        is_clipped: is_fixed && is_clipped,
                        ..output.fixed(is_fixed)
                    }),
                )?;
            }
        }
        Ok(scope)
    }
}

/// The tensors that are defined so far.
#[derive(Default)]
struct Scope<'g> {
    tensors: BTreeMap<&'g str, Operand>,
    /// The smallest axis that each input indexes. `None` stands for computed indices that may be out of range.
    unproved: BTreeMap<Option<usize>, usize>,
    nanos: usize,
}

impl<'g> Scope<'g> {
    /// Refuses empty tensors, because kernels return early on them without writing their outputs. The shape of a scalar is exempt.
    fn define(&mut self, name: &'g str, operand: Option<Operand>) -> Result<(), NotStateless> {
        let allowed = operand.filter(|operand| {
            matches!(operand.datatype, FLOAT | DOUBLE | INT32 | INT64 | BOOL | STRING)
                && operand.shape.len() <= RANK_MAX
                && ((1..=STORED_ELEMENTS_MAX).contains(&operand.elements()) || operand.shape == [0])
        });
        let is_new = allowed.is_some_and(|operand| self.tensors.insert(name, operand).is_none());
        require(is_new && !matches!(name, "" | HIDDEN_OUTPUT))
            .ok_or_else(|| NotStateless::Tensor(plain(name)))
    }

    fn shapes<'n>(
        &self,
        names: impl Iterator<Item = &'n str>,
    ) -> Result<BTreeMap<String, Vec<usize>>, NotStateless> {
        names
            .map(|name| Ok((name.to_owned(), self.find(name)?.shape.clone())))
            .collect()
    }

    fn find(&self, name: &str) -> Result<&Operand, NotStateless> {
        self.tensors
            .get(name)
            .ok_or_else(|| NotStateless::Tensor(plain(name)))
    }
}

/// The outputs of an operator, and a bound on the part of its time that depends on values.
struct Step {
    outputs: Vec<Operand>,
    nanos: usize,
    /// The size of the axis that its last input indexes, unless those indices are proved to be in range.
    unproved_size: Option<usize>,
}

fn total_elements(shapes: &BTreeMap<String, Vec<usize>>) -> usize {
    shapes
        .values()
        .map(|shape| product(shape))
        .fold(0, usize::saturating_add)
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn product(factors: &[usize]) -> usize {
    factors.iter().copied().fold(1, usize::saturating_mul)
}

fn unsigned(values: &[i64]) -> Option<Vec<usize>> {
    values.iter().map(|value| usize::try_from(*value).ok()).collect()
}

fn are_short(texts: &[Vec<u8>]) -> bool {
    texts.iter().all(|text| text.len() <= STATELESS_STRING_BYTES_MAX)
}
