//! Decides whether a graph is stateless: its outputs depend on its inputs alone, and its time is bounded. Such a graph may score
//! many private records in one process.
//!
//! The model is hostile, so everything is an allow-list: protobuf fields, datatypes, operators and attributes. Shapes are derived
//! from the inputs, never taken from the file's annotations. The result holds only if the graph runs without the optimiser.

mod estimators;
mod operators;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use fieldmark_proto::walk::decoded_bytes;
use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;
use fieldmark_tensors::{Datatype, Tensor};
use prost::Message as _;

use super::schema::{Graph, Kind, Model, Weights, field_size};
use super::{DECODED_BYTES_MAX, plain};

const FILE_BYTES_MAX: u64 = 64 << 20;
const NODES_MAX: usize = 8_192;
const RANK_MAX: usize = 4;
const ELEMENTS_MAX: usize = 1 << 24;
/// The outputs of a whole chunk are held in memory.
const OUTPUT_ELEMENTS_MAX: usize = 2_048;
/// Earlier operator sets broadcast by other rules.
const OPSET_MIN: i64 = 7;
/// Above this bound, a fork with a time limit gives the shorter plan.
const NANOS_MAX: usize = 5_000_000;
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
}

/// Checks an ONNX file for inputs with the names, datatypes and shapes of `record`. Returns a bound on how much longer any such
/// inputs take than others on which the graph succeeds. It blocks.
///
/// # Errors
/// The first thing that is not on the allow-list.
pub fn stateless(artifact: &Path, record: &[Tensor]) -> Result<Duration, NotStateless> {
    let mut bytes = Vec::new();
    std::fs::File::open(artifact)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    let graph = decode(&bytes)?;
    let mut scope = Scope::default();
    for input in record {
        scope.define(&input.name, Operand::of_input(input))?;
    }
    for weights in &graph.initializers {
        scope.define(&weights.name, Operand::of_constant(weights))?;
    }
    let mut nanos = FAILURE_NANOS;
    for node in &graph.nodes {
        // Clip's bounds are the only inputs that may be left out.
        let names = node
            .inputs
            .iter()
            .filter(|name| !name.is_empty() || node.operator != "Clip");
        let inputs = names
            .map(|name| scope.find(name))
            .collect::<Result<Vec<_>, _>>()?;
        let step = operators::check(node, &inputs)?;
        nanos = nanos.saturating_add(step.nanos);
        for (name, output) in node.outputs.iter().zip(step.outputs) {
            scope.define(name, Some(output))?;
        }
    }
    let mut elements = 0_usize;
    for output in &graph.outputs {
        elements = elements.saturating_add(scope.find(&output.name)?.elements());
    }
    if elements > OUTPUT_ELEMENTS_MAX || nanos > NANOS_MAX {
        return Err(NotStateless::TooLarge);
    }
    Ok(Duration::from_nanos((nanos + elements * OUTPUT_NANOS) as u64))
}

/// Decodes a graph with its values. Fields that occur twice are merged as ONNX Runtime's parser merges them.
fn decode(bytes: &[u8]) -> Result<Graph, NotStateless> {
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(NotStateless::TooLarge);
    }
    // With this mark, ONNX Runtime reads the same bytes as a flatbuffer.
    let is_plain = Cell::new(bytes.get(4..8) != Some(b"ORTM".as_slice()));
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
        Kind::Weights => matches!(field, 1 | 2 | 4..=10 | 12 | 14 | 16),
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

/// The tensors that are defined so far.
#[derive(Default)]
struct Scope<'g>(BTreeMap<&'g str, Operand>);

impl<'g> Scope<'g> {
    /// Refuses empty tensors, because kernels return early on them without writing their outputs.
    fn define(&mut self, name: &'g str, operand: Option<Operand>) -> Result<(), NotStateless> {
        let allowed = operand.filter(|operand| {
            matches!(operand.datatype, FLOAT | DOUBLE | INT32 | INT64 | BOOL | STRING)
                && operand.shape.len() <= RANK_MAX
                && (1..=ELEMENTS_MAX).contains(&operand.elements())
        });
        let is_new = allowed.is_some_and(|operand| self.0.insert(name, operand).is_none());
        require(is_new && !name.is_empty()).ok_or_else(|| NotStateless::Tensor(plain(name)))
    }

    fn find(&self, name: &str) -> Result<&Operand, NotStateless> {
        self.0.get(name).ok_or_else(|| NotStateless::Tensor(plain(name)))
    }
}

/// What is known about a tensor, whatever the record.
#[derive(Default)]
struct Operand {
    datatype: i32,
    shape: Vec<usize>,
    /// The values of an INT64 constant; otherwise empty.
    integers: Vec<i64>,
    /// Whether it holds integers that are never negative.
    is_index: bool,
}

impl Operand {
    fn new(datatype: i32, shape: Vec<usize>) -> Self {
        Self {
            datatype,
            shape,
            ..Self::default()
        }
    }

    fn of_input(input: &Tensor) -> Option<Self> {
        let datatype = match input.datatype {
            Datatype::Fp32 => FLOAT,
            Datatype::Fp64 => DOUBLE,
            Datatype::Int32 => INT32,
            Datatype::Int64 => INT64,
            Datatype::Bool => BOOL,
            Datatype::Bytes => STRING,
            _ => return None,
        };
        Some(Self::new(datatype, unsigned(&input.shape)?))
    }

    fn of_constant(weights: &Weights) -> Option<Self> {
        let mut constant = Self::new(weights.datatype, unsigned(&weights.sizes)?);
        let width = match weights.datatype {
            BOOL => 1,
            FLOAT | INT32 => 4,
            DOUBLE | INT64 => 8,
            _ => 0,
        };
        require(weights.raw.is_empty() || weights.raw.len() == constant.elements().checked_mul(width)?)?;
        require(weights.location == 0 && are_short(&weights.texts))?;
        if weights.datatype == INT64 {
            let raw = weights
                .raw
                .chunks(8)
                .filter_map(|bytes| bytes.try_into().ok().map(i64::from_le_bytes));
            constant.integers = raw.chain(weights.integers.iter().copied()).collect();
            require(constant.integers.len() == constant.elements())?;
            constant.is_index = constant.integers.iter().all(|value| *value >= 0);
        }
        Some(constant)
    }

    fn elements(&self) -> usize {
        product(&self.shape)
    }

    fn is_real(&self) -> bool {
        matches!(self.datatype, FLOAT | DOUBLE)
    }

    /// An axis, which counts from the end if it is negative.
    fn axis(&self, axis: i64) -> Option<usize> {
        let rank = i64::try_from(self.shape.len()).ok()?;
        require((-rank..rank).contains(&axis))?;
        usize::try_from(axis.rem_euclid(rank)).ok()
    }
}

/// The outputs of an operator, and a bound on the part of its time that depends on values.
struct Step {
    outputs: Vec<Operand>,
    nanos: usize,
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
