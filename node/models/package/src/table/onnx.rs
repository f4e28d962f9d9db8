//! The ONNX graph of an additive model: it finds each column's cell, looks up its effect, and adds the effects in column order.
//!
//! Fields are written by their numbers in `onnx.proto`, so that the bytes do not depend on a library's version.

pub(super) mod average;
pub(super) mod correction;
pub(super) mod matrix;

use fieldmark_fl::table::{Cells, Column};
use prost::encoding::encode_varint;

use super::{Interface, NewModel};

/// What the names of the graph's inner tensors start with.
pub(super) const PREFIX: &str = "fieldmark/";
const ML_DOMAIN: &str = "ai.onnx.ml";
/// Values of `TensorProto.DataType`.
const FLOAT: usize = 1;
const INT64: usize = 7;
const STRING: usize = 8;

/// A `ModelProto` of IR version 7, with opset 13 and `ai.onnx.ml` 2.
pub(super) fn encode(new: &NewModel<'_>, interface: &Interface<'_>) -> Vec<u8> {
    let (layout, mut graph) = (new.layout, Graph::default());
    let columns = Vec::from_iter(
        layout
            .columns()
            .iter()
            .map(|column| graph.select(interface, column)),
    );
    add_model(&mut graph, new, &columns, &interface.output);
    let mut fields = [graph.nodes, bytes(2, "additive"), graph.initializers].concat();
    for input in &interface.inputs {
        let datatype = if input.is_numeric { FLOAT } else { STRING };
        fields.extend(bytes(11, value_info(input.name, datatype, input.columns.len())));
    }
    fields.extend(bytes(
        12,
        value_info(&interface.output, FLOAT, layout.classes().len().max(1)),
    ));
    let opset = |domain: &str, version| bytes(8, [bytes(1, domain), integer(2, version)].concat());
    [
        integer(1, 7),
        bytes(2, "fieldmark"),
        bytes(7, fields),
        opset("", 13),
        opset(ML_DOMAIN, 2),
    ]
    .concat()
}

/// Adds the nodes from one tensor of shape [rows, 1] for each column to the prediction, which is called `output`.
pub(super) fn add_model(graph: &mut Graph, new: &NewModel<'_>, columns: &[String], output: &str) {
    let layout = new.layout;
    let mut sum = graph.floats(&[layout.outputs()], &new.model.intercept);
    for ((column, effects), values) in layout.columns().iter().zip(&new.model.effects).zip(columns) {
        let cell = graph.cell(column, values);
        let effects = graph.floats(&[column.len(), layout.outputs()], effects);
        let effect = graph.node("Gather", &[&effects, &cell], &[]);
        sum = graph.node("Add", &[&sum, &effect], &[]);
    }
    if layout.classes().len() == 2 {
        // The softmax of (0, z) keeps small probabilities, which ONNX Runtime's sigmoid rounds to zero.
        let second = graph.floats(&[2], &[0.0, 1.0]);
        sum = graph.node("Mul", &[&sum, &second], &[]);
    }
    let prediction = match layout.target_range() {
        Some(range) => graph.clip(&sum, range),
        None => graph.node("Softmax", &[&sum], &[]),
    };
    graph.named_node("Flatten", &[&prediction], &[], output);
}

/// The encoded fields of a `GraphProto`. Its methods return the name of the tensor that they add.
#[derive(Default)]
pub(super) struct Graph {
    nodes: Vec<u8>,
    initializers: Vec<u8>,
    tensors: usize,
    /// What the names of its tensors start with, instead of [`PREFIX`].
    prefix: Option<&'static str>,
}

impl Graph {
    /// The values of a column, with shape [rows, 1].
    fn select(&mut self, interface: &Interface<'_>, column: &Column) -> String {
        let found = interface.inputs.iter().find_map(|input| {
            Some((
                input,
                input.columns.iter().position(|other| other.name == column.name)?,
            ))
        });
        let (input, at) = found.expect("the interface has every column of its layout");
        if input.columns.len() == 1 {
            return input.name.to_owned();
        }
        self.column(input.name, at)
    }

    fn column(&mut self, matrix: &str, at: usize) -> String {
        let at = self.index(at);
        self.node("Gather", &[matrix, &at], &[int_attribute("axis", 1)])
    }

    fn clip(&mut self, values: &str, (low, high): (f64, f64)) -> String {
        #[expect(clippy::cast_possible_truncation, reason = "the model computes in FP32")]
        let [low, high] = [low, high].map(|end| self.floats(&[], &[end as f32]));
        self.node("Clip", &[values, &low, &high], &[])
    }

    /// The cell of each value.
    fn cell(&mut self, column: &Column, values: &str) -> String {
        match &column.cells {
            Cells::Edges(edges) => self.range(values, edges, column.missing().into()),
            Cells::Categories(categories) => {
                let keys = categories.iter().map(String::as_str).chain([""]);
                let cells = keys.clone().map(|key| usize::from(column.of_category(key)));
                let keys = attribute("keys_strings", 8, keys.flat_map(|key| bytes(9, key)).collect());
                self.look_up(values, keys, cells, categories.len())
            }
        }
    }

    /// The number of edges that each value reaches, or `missing` for NaN.
    fn range(&mut self, values: &str, edges: &[f32], missing: usize) -> String {
        let edges = self.floats(&[edges.len()], edges);
        let (axis, missing) = (self.index(1), self.index(missing));
        let reached = self.node("GreaterOrEqual", &[values, &edges], &[]);
        let reached = self.node("Cast", &[&reached], &[int_attribute("to", INT64)]);
        let cell = self.node("ReduceSum", &[&reached, &axis], &[]);
        let is_missing = self.node("IsNaN", &[values], &[]);
        self.node("Where", &[&is_missing, &missing, &cell], &[])
    }

    /// The cell of each value that the attribute `keys` lists, or else `other`.
    fn look_up(
        &mut self,
        values: &str,
        keys: Vec<u8>,
        cells: impl Iterator<Item = usize>,
        other: usize,
    ) -> String {
        let attributes = [
            keys,
            attribute(
                "values_int64s",
                7,
                cells.flat_map(|cell| integer(8, cell)).collect(),
            ),
            int_attribute("default_int64", other),
            bytes(7, ML_DOMAIN),
        ];
        self.node("LabelEncoder", &[values], &attributes)
    }

    fn node(&mut self, operator: &str, inputs: &[&str], fields: &[Vec<u8>]) -> String {
        let output = self.next_name();
        self.named_node(operator, inputs, fields, &output);
        output
    }

    /// Adds a `NodeProto`, whose attributes and domain are in `fields`.
    fn named_node(&mut self, operator: &str, inputs: &[&str], fields: &[Vec<u8>], output: &str) {
        let inputs = Vec::from_iter(inputs.iter().flat_map(|input| bytes(1, input)));
        self.nodes.extend(bytes(
            1,
            [inputs, bytes(2, output), bytes(4, operator), fields.concat()].concat(),
        ));
    }

    fn floats(&mut self, shape: &[usize], values: &[f32]) -> String {
        self.initializer(
            shape,
            FLOAT,
            &Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes())),
        )
    }

    fn index(&mut self, value: usize) -> String {
        self.initializer(&[1], INT64, &(value as u64).to_le_bytes())
    }

    /// Adds a `TensorProto`.
    fn initializer(&mut self, shape: &[usize], datatype: usize, raw: &[u8]) -> String {
        let name = self.next_name();
        let shape = Vec::from_iter(shape.iter().flat_map(|size| integer(1, *size)));
        self.initializers.extend(bytes(
            5,
            [shape, integer(2, datatype), bytes(8, &name), bytes(9, raw)].concat(),
        ));
        name
    }

    fn next_name(&mut self) -> String {
        self.tensors += 1;
        format!("{}{}", self.prefix.unwrap_or(PREFIX), self.tensors)
    }
}

/// A `ValueInfoProto` with shape [rows, width].
fn value_info(name: &str, datatype: usize, width: usize) -> Vec<u8> {
    let shape = [bytes(1, bytes(2, "rows")), bytes(1, integer(1, width))].concat();
    let tensor = [integer(1, datatype), bytes(2, shape)].concat();
    [bytes(1, name), bytes(2, bytes(1, tensor))].concat()
}

/// An attribute of a node. Its `AttributeType` is 2 for an integer, 6 for floats, 7 for integers and 8 for strings.
fn attribute(name: &str, kind: usize, value: Vec<u8>) -> Vec<u8> {
    bytes(5, [bytes(1, name), value, integer(20, kind)].concat())
}

fn int_attribute(name: &str, value: usize) -> Vec<u8> {
    attribute(name, 2, integer(3, value))
}

/// A varint field.
fn integer(field: u64, value: usize) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(field << 3, &mut out);
    encode_varint(value as u64, &mut out);
    out
}

/// A length-delimited field.
fn bytes(field: u64, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(field << 3 | 2, &mut out);
    encode_varint(value.as_ref().len() as u64, &mut out);
    out.extend(value.as_ref());
    out
}
