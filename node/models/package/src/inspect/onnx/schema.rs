//! The fields of `onnx.proto3` that are looked at (IR version 10), and what they take in memory.

use fieldmark_proto::walk::FieldSize;
use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Model {
    #[prost(int64, tag = "1")]
    pub(super) ir_version: i64,
    #[prost(string, tag = "2")]
    pub(super) producer_name: String,
    #[prost(string, tag = "3")]
    pub(super) producer_version: String,
    #[prost(message, optional, tag = "7")]
    pub(super) graph: Option<Graph>,
    #[prost(message, repeated, tag = "8")]
    pub(super) opsets: Vec<Opset>,
    #[prost(message, repeated, tag = "14")]
    pub(super) metadata: Vec<Pair>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Opset {
    #[prost(string, tag = "1")]
    pub(super) domain: String,
    #[prost(int64, tag = "2")]
    pub(super) version: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Pair {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(string, tag = "2")]
    pub(super) value: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Graph {
    #[prost(message, repeated, tag = "1")]
    pub(super) nodes: Vec<Node>,
    #[prost(message, repeated, tag = "5")]
    pub(super) initializers: Vec<Weights>,
    #[prost(message, repeated, tag = "11")]
    pub(super) inputs: Vec<Value>,
    #[prost(message, repeated, tag = "12")]
    pub(super) outputs: Vec<Value>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Node {
    #[prost(string, repeated, tag = "1")]
    pub(super) inputs: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub(super) outputs: Vec<String>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) name: Vec<u8>,
    #[prost(string, tag = "4")]
    pub(super) operator: String,
    #[prost(message, repeated, tag = "5")]
    pub(super) attributes: Vec<Attribute>,
    #[prost(string, tag = "7")]
    pub(super) domain: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Attribute {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(float, tag = "2")]
    pub(super) float: f32,
    #[prost(int64, tag = "3")]
    pub(super) integer: i64,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) text: Vec<u8>,
    #[prost(float, repeated, tag = "7")]
    pub(super) floats: Vec<f32>,
    #[prost(int64, repeated, tag = "8")]
    pub(super) integers: Vec<i64>,
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub(super) texts: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "5")]
    pub(super) tensor: Option<Weights>,
    #[prost(int32, tag = "20")]
    pub(super) kind: i32,
}

/// A tensor; its values only where they are few.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Weights {
    #[prost(int64, repeated, tag = "1")]
    pub(super) sizes: Vec<i64>,
    #[prost(int32, tag = "2")]
    pub(super) datatype: i32,
    #[prost(float, repeated, tag = "4")]
    pub(super) floats: Vec<f32>,
    #[prost(double, repeated, tag = "10")]
    pub(super) doubles: Vec<f64>,
    #[prost(bytes = "vec", repeated, tag = "6")]
    pub(super) texts: Vec<Vec<u8>>,
    #[prost(int64, repeated, tag = "7")]
    pub(super) integers: Vec<i64>,
    #[prost(string, tag = "8")]
    pub(super) name: String,
    #[prost(bytes = "vec", tag = "9")]
    pub(super) raw: Vec<u8>,
    #[prost(message, repeated, tag = "13")]
    pub(super) external: Vec<Pair>,
    #[prost(int32, tag = "14")]
    pub(super) location: i32,
    /// Not part of ONNX: the length of `raw` where the stateless check has left it out.
    #[prost(uint64, tag = "1000")]
    pub(super) skipped_bytes: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Value {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) kind: Option<Type>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Type {
    #[prost(message, optional, tag = "1")]
    pub(super) tensor: Option<TensorType>,
    #[prost(message, optional, tag = "4")]
    pub(super) sequence: Option<Empty>,
    #[prost(message, optional, tag = "5")]
    pub(super) map: Option<Empty>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Empty {}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TensorType {
    #[prost(int32, tag = "1")]
    pub(super) datatype: i32,
    #[prost(message, optional, tag = "2")]
    pub(super) shape: Option<Shape>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Shape {
    #[prost(message, repeated, tag = "1")]
    pub(super) sizes: Vec<Size>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Size {
    #[prost(int64, tag = "1")]
    pub(super) value: i64,
    #[prost(string, tag = "2")]
    pub(super) parameter: String,
}

/// The messages above, for estimating their memory.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Model,
    Opset,
    Pair,
    Graph,
    Node,
    Attribute,
    Weights,
    Value,
    Type,
    Empty,
    TensorType,
    Shape,
    Size,
}

/// What a field of a message takes in memory, as far as it is decoded.
pub(super) fn field_size(kind: Kind, field: u32) -> Option<FieldSize<Kind>> {
    Some(match (kind, field) {
        (Kind::Model, 2 | 3)
        | (Kind::Opset, 1)
        | (Kind::Pair, 1 | 2)
        | (Kind::Node, 3 | 4 | 7)
        | (Kind::Attribute, 1 | 4)
        | (Kind::Weights, 4 | 8..=10)
        | (Kind::Value, 1)
        | (Kind::Size, 2) => FieldSize::text(),
        (Kind::Node, 1 | 2) | (Kind::Attribute, 9) | (Kind::Weights, 6) => FieldSize::texts(),
        (Kind::Attribute, 7 | 8) | (Kind::Weights, 1 | 7) => FieldSize::numbers(),
        (Kind::Model, 7) => FieldSize::message::<Graph>(Kind::Graph),
        (Kind::Model, 8) => FieldSize::message::<Opset>(Kind::Opset),
        (Kind::Model, 14) | (Kind::Weights, 13) => FieldSize::message::<Pair>(Kind::Pair),
        (Kind::Graph, 1) => FieldSize::message::<Node>(Kind::Node),
        (Kind::Graph, 5) | (Kind::Attribute, 5) => FieldSize::message::<Weights>(Kind::Weights),
        (Kind::Graph, 11 | 12) => FieldSize::message::<Value>(Kind::Value),
        (Kind::Node, 5) => FieldSize::message::<Attribute>(Kind::Attribute),
        (Kind::Value, 2) => FieldSize::message::<Type>(Kind::Type),
        (Kind::Type, 1) => FieldSize::message::<TensorType>(Kind::TensorType),
        (Kind::Type, 4 | 5) => FieldSize::message::<Empty>(Kind::Empty),
        (Kind::TensorType, 2) => FieldSize::message::<Shape>(Kind::Shape),
        (Kind::Shape, 1) => FieldSize::message::<Size>(Kind::Size),
        _ => return None,
    })
}
