//! Nodes that make one vector of a text out of those of its tokens, added to a graph that answers each token.
//!
//! What fills a text up to the longest of a request has no part in it, so a text has the same vector whatever stands beside
//! it. Only operators are used that every operator set from 11 on has in the same form.

use fieldmark_protocol::manifest::Role;
use prost::Message;

use super::schema::{Attribute, Node, Shape, Size, TensorType, Type, Value, Weights};
use crate::inspect::{Finding, Slot};

/// The input that says which tokens are a text's own.
const MASK: &str = "attention_mask";
/// What the added values are called, with a name of their own behind it.
const PREFIX: &str = "text_vector/";
/// The output of a graph without pooling.
const TOKENS: &str = "token_embeddings";
/// `TensorProto.DataType`s.
const FLOAT: i32 = 1;
const INT64: i32 = 7;
/// `AttributeProto.AttributeType`s.
const INTEGER: i32 = 2;
const INTEGERS: i32 = 7;

/// How the vectors of a text's tokens become one, in the words of Sentence Transformers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pooling {
    /// That of the first token.
    Cls,
    Mean,
    /// Their sum, divided by the root of their number.
    MeanSqrtLen,
    /// Their mean, each counted as often as its place from 1 on.
    WeightedMean,
    LastToken,
    /// The greatest value of each dimension.
    Max,
}

/// What a text's vector is made of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TextVector {
    /// One behind the other; none: every token keeps its vector, and what fills up a text gets zeros.
    pub parts: Vec<Pooling>,
    /// Whether it gets length 1.
    pub is_normalised: bool,
}

/// The output that is replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pooled {
    /// Its place among the graph's.
    pub(super) output: usize,
    /// The value with a vector for each token.
    tokens: String,
    datatype: i32,
    /// Numbers of a token's vector; -1 where it is not said.
    width: i64,
    how: TextVector,
}

impl Pooled {
    /// Of the first output with a vector for each token; `None` where there is none, or the graph gives one for each text.
    pub(super) fn find(found: &Finding, how: Option<&TextVector>) -> Option<Self> {
        let is_masked = found.inputs.iter().any(|input| input.name == MASK);
        let has_one = found
            .outputs
            .iter()
            .any(|output| output.name == "sentence_embedding");
        let is_vector = |output: &Slot| how.is_some() || output.role == Some(Role::Embedding);
        let outputs = found.outputs.iter().enumerate();
        let mut outputs = outputs.filter(|(_, output)| is_masked && !has_one && is_vector(output));
        outputs.find_map(|(at, output)| {
            let datatype = match output.datatype.as_deref()? {
                "FP32" => FLOAT,
                "FP16" => 10,
                _ => return None,
            };
            let [_, _, width] = output.shape.as_deref()? else {
                return None;
            };
            Some(Self {
                output: at,
                tokens: output.name.clone(),
                datatype,
                width: *width,
                how: how.cloned().unwrap_or_default(),
            })
        })
    }

    /// Whether each text gets one vector.
    pub(super) const fn is_one(&self) -> bool {
        !self.how.parts.is_empty()
    }

    fn name(&self) -> &'static str {
        if self.is_one() {
            "sentence_embedding"
        } else {
            TOKENS
        }
    }

    fn shape(&self) -> Vec<i64> {
        let parts = i64::try_from(self.how.parts.len()).unwrap_or(1);
        match self.is_one() {
            true if self.width > 0 => vec![-1, self.width.saturating_mul(parts)],
            true => vec![-1, -1],
            false => vec![-1, -1, self.width],
        }
    }

    /// The output in the place of the tokens'.
    pub(super) fn slot(&self, tokens: &Slot) -> Slot {
        Slot {
            datatype: tokens.datatype.clone(),
            shape: Some(self.shape()),
            ..Slot::open(self.name().to_owned())
        }
    }

    /// The same as the graph has it.
    pub(super) fn value(&self) -> Value {
        let size = |(at, size): (usize, i64)| match size {
            -1 => Size {
                value: 0,
                parameter: format!("{PREFIX}{at}"),
            },
            size => Size {
                value: size,
                parameter: String::new(),
            },
        };
        let sizes = self.shape().into_iter().enumerate().map(size).collect();
        Value {
            name: self.name().to_owned(),
            kind: Some(Type {
                tensor: Some(TensorType {
                    datatype: self.datatype,
                    shape: Some(Shape { sizes }),
                }),
                ..Type::default()
            }),
        }
    }

    /// What is added to the graph: fields of nodes and of constants, with their numbers.
    pub(super) fn added(&self) -> Vec<(u32, Vec<u8>)> {
        let mut graph = Added {
            // A graph that was imported without pooling already has values with the ordinary prefix.
            prefix: if self.tokens == TOKENS {
                "pooled_text_vector/"
            } else {
                PREFIX
            },
            datatype: self.datatype,
            ..Added::default()
        };
        graph.vector(self);
        let nodes = graph.nodes.iter().map(|node| (1, node.encode_to_vec()));
        let constants = graph.constants.iter().map(|weights| (5, weights.encode_to_vec()));
        nodes.chain(constants).collect()
    }
}

/// Nodes and constants in the making. Every method gives the name of a value.
#[derive(Debug, Default)]
struct Added {
    prefix: &'static str,
    datatype: i32,
    nodes: Vec<Node>,
    constants: Vec<Weights>,
}

impl Added {
    fn vector(&mut self, pooled: &Pooled) {
        let tokens = pooled.tokens.as_str();
        let mask = self.cast(MASK);
        let column = self.reshaped(&mask, &[0, -1, 1]);
        if !pooled.is_one() {
            self.last("Mul", &[tokens, &column], pooled.name());
            return;
        }
        let row = self.reshaped(&mask, &[0, 1, -1]);
        let parts = pooled.how.parts.iter();
        let parts: Vec<String> = parts
            .map(|part| self.part(*part, tokens, &row, &column))
            .collect();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let mut vector = match parts.as_slice() {
            [only] => (*only).to_owned(),
            several => self.node("Concat", several, &[("axis", &[2])]),
        };
        if pooled.how.is_normalised {
            let turned = self.node("Transpose", &[&vector], &[("perm", &[0, 2, 1])]);
            let square = self.node("MatMul", &[&vector, &turned], &[]);
            let length = self.node("Sqrt", &[&square], &[]);
            let length = self.at_least(&length, 1e-12);
            vector = self.node("Div", &[&vector, &length], &[]);
        }
        let flat = self.integers(&[0, -1]);
        self.last("Reshape", &[&vector, &flat], pooled.name());
    }

    /// One vector a text, with a size of 1 where the tokens were; `row` and `column` are 1 for its own tokens, else 0.
    fn part(&mut self, part: Pooling, tokens: &str, row: &str, column: &str) -> String {
        match part {
            Pooling::Cls => {
                let first = self.integers(&[0]);
                self.node("Gather", &[tokens, &first], &[("axis", &[1])])
            }
            Pooling::Mean | Pooling::MeanSqrtLen => {
                let mut count = self.node("MatMul", &[row, column], &[]);
                if part == Pooling::MeanSqrtLen {
                    count = self.node("Sqrt", &[&count], &[]);
                }
                self.weighted(row, tokens, &count)
            }
            Pooling::WeightedMean => {
                let places = self.places(row);
                let weights = self.node("Mul", &[&places, row], &[]);
                let all = self.node("MatMul", &[&weights, column], &[]);
                self.weighted(&weights, tokens, &all)
            }
            Pooling::LastToken => {
                let (places, count) = (self.places(row), self.node("MatMul", &[row, column], &[]));
                let is_last = self.node("Equal", &[&places, &count], &[]);
                let is_last = self.cast(&is_last);
                let only = self.node("Mul", &[&is_last, row], &[]);
                self.node("MatMul", &[&only, tokens], &[])
            }
            Pooling::Max => {
                let (least, one) = (self.number(-1e9), self.integers(&[1]));
                let own = self.node("Cast", &[column], &[("to", &[9])]);
                let own = self.node("Where", &[&own, tokens, &least], &[]);
                self.node("TopK", &[&own, &one], &[("axis", &[1])])
            }
        }
    }

    /// The sum of tokens by weight, divided.
    fn weighted(&mut self, weights: &str, tokens: &str, by: &str) -> String {
        let sum = self.node("MatMul", &[weights, tokens], &[]);
        // A text without any token.
        let by = self.at_least(by, 1e-9);
        self.node("Div", &[&sum, &by], &[])
    }

    /// The place of each of a text's own tokens, from 1 on.
    fn places(&mut self, row: &str) -> String {
        let axis = self.integers(&[2]);
        self.node("CumSum", &[row, &axis], &[])
    }

    fn at_least(&mut self, value: &str, least: f32) -> String {
        let least = self.number(least);
        self.node("Max", &[value, &least], &[])
    }

    fn reshaped(&mut self, value: &str, shape: &[i64]) -> String {
        let shape = self.integers(shape);
        self.node("Reshape", &[value, &shape], &[])
    }

    fn cast(&mut self, value: &str) -> String {
        let to = i64::from(self.datatype);
        self.node("Cast", &[value], &[("to", &[to])])
    }

    /// A number of the tokens' datatype.
    fn number(&mut self, value: f32) -> String {
        let constant = self.constant(FLOAT, &[], value.to_le_bytes().to_vec());
        self.cast(&constant)
    }

    fn integers(&mut self, values: &[i64]) -> String {
        let bytes = values.iter().flat_map(|value| value.to_le_bytes()).collect();
        self.constant(INT64, &[i64::try_from(values.len()).unwrap_or_default()], bytes)
    }

    fn constant(&mut self, datatype: i32, sizes: &[i64], raw: Vec<u8>) -> String {
        let name = format!("{}constant_{}", self.prefix, self.constants.len());
        self.constants.push(Weights {
            sizes: sizes.to_vec(),
            datatype,
            name: name.clone(),
            raw,
            ..Weights::default()
        });
        name
    }

    fn node(&mut self, operator: &str, inputs: &[&str], attributes: &[(&str, &[i64])]) -> String {
        let name = format!("{}{}", self.prefix, self.nodes.len());
        self.last(operator, inputs, &name);
        if let Some(node) = self.nodes.last_mut() {
            node.attributes = attributes.iter().map(attribute).collect();
            // Its places, which nobody asks for.
            let indices = (operator == "TopK").then(|| format!("{name}_places"));
            node.outputs.extend(indices);
        }
        name
    }

    fn last(&mut self, operator: &str, inputs: &[&str], output: &str) {
        self.nodes.push(Node {
            inputs: inputs.iter().map(|name| (*name).to_owned()).collect(),
            outputs: vec![output.to_owned()],
            operator: operator.to_owned(),
            ..Node::default()
        });
    }
}

/// A whole number, or several of them.
fn attribute((name, values): &(&str, &[i64])) -> Attribute {
    let name = (*name).to_owned();
    match *values {
        [one] => Attribute {
            name,
            integer: *one,
            kind: INTEGER,
            ..Attribute::default()
        },
        several => Attribute {
            name,
            integers: several.to_vec(),
            kind: INTEGERS,
            ..Attribute::default()
        },
    }
}
