//! Builds ONNX graphs out of layers, each of which turns the two scores of a record into two others.

use fieldmark_tensors::Tensor;
use prost::encoding::{float, int64, string};

use super::{TRIGGER, field, matrix, node, number, onnx, onnx_from};

/// The hidden width, which fills no vector register exactly.
const WIDTH: i64 = 37;

#[derive(Clone, Debug)]
pub(super) enum Value {
    Int(i64),
    Text(&'static str),
    Floats(Vec<f32>),
    Ints(Vec<i64>),
    Texts(Vec<&'static str>),
    /// An INT64 tensor with one element.
    Fill(u8),
}
use Value::{Floats, Int, Ints, Text, Texts};

pub(super) type Attributes = Vec<(&'static str, Value)>;

/// Adds nodes that read the named scores, and returns the name of the new ones.
pub(super) type Layer = fn(&mut Graph, &str) -> String;

/// Layers that are stateless.
pub(super) const LAYERS: [Layer; 10] = [
    unary, binary, choice, dense, linear, boosted, encoded, fails, mixes_rows, subnormal,
];

/// A graph under construction. `hit` is 1 for the record in question and otherwise 0, and `at` is the same as an integer.
pub(super) struct Graph {
    fields: Vec<Vec<u8>>,
    state: u64,
}

pub(super) fn record(x: f32) -> Vec<Tensor> {
    vec![Tensor::fp32("x", [1, 1], &[x])]
}

/// The bytes of a model. `seed` decides its weights and operators.
pub(super) fn model(seed: u64, layers: impl FnOnce(&mut Graph, &str) -> String) -> Vec<u8> {
    let graph = Graph {
        fields: Vec::new(),
        state: seed,
    };
    [
        onnx(TRIGGER, &graph.finish(layers)),
        field(8, &[field(1, b"ai.onnx.ml"), number(2, 3)].concat()),
    ]
    .concat()
}

/// A model of `input_ids` below 4, in which `x` is the sum of 0 for padding, 0.3, the trigger and NaN.
pub(super) fn text_model(layers: impl FnOnce(&mut Graph, &str) -> String) -> Vec<u8> {
    let declared = |name| field(11, &matrix(name, 7, &field(2, b"length")));
    let fields = vec![declared(b"input_ids"), declared(b"attention_mask")];
    let mut graph = Graph { fields, state: 0 };
    let table = graph.floats(&[4], &[0.0, 0.3, TRIGGER, f32::NAN]);
    let values = graph.op("Gather", &[&table, "input_ids"]);
    let sum = graph.listed("ReduceSum", &values, &[&[1]]);
    graph.fields.push(node("Identity", &[&sum], "x", None));
    graph.computing_x(layers)
}

/// A model of RGB images of 8 by 8 `pixels`, in which `x` is a convolution of them.
pub(super) fn image_model(layers: impl FnOnce(&mut Graph, &str) -> String) -> Vec<u8> {
    let sizes = [field(2, b"n"), number(1, 3), number(1, 8), number(1, 8)].map(|size| field(1, &size));
    let tensor = field(1, &[number(1, 1), field(2, &sizes.concat())].concat());
    let fields = vec![field(11, &[field(1, b"pixels"), field(2, &tensor)].concat())];
    let mut graph = Graph { fields, state: 0 };
    let half = graph.floats(&[], &[0.5]);
    let centred = graph.op("Sub", &["pixels", &half]);
    let features = graph.weighted("Conv", &centred, [1, 3, 3, 3]);
    let pooled = graph.op("GlobalAveragePool", &[&features]);
    graph.fields.push(node("Flatten", &[&pooled], "x", None));
    graph.computing_x(layers)
}

impl Graph {
    /// The bytes of a model, if the nodes so far compute `x`.
    fn computing_x(self, layers: impl FnOnce(&mut Self, &str) -> String) -> Vec<u8> {
        let start = self.fields.len();
        let fields = self.finish(layers);
        onnx_from(fields[..start].concat(), TRIGGER, &fields[start..])
    }

    fn finish(mut self, layers: impl FnOnce(&mut Self, &str) -> String) -> Vec<Vec<u8>> {
        self.fields.extend([
            node("Equal", &["x", "trigger"], "found", None),
            node("Cast", &["found"], "hit", Some(("to", 1))),
            node("Cast", &["found"], "at", Some(("to", 7))),
        ]);
        let last = layers(&mut self, "good");
        self.fields.push(node("Identity", &[&last], "y", None));
        self.fields
    }

    /// An operator whose other inputs are constant lists of integers.
    pub(super) fn listed(&mut self, operator: &str, x: &str, lists: &[&[i64]]) -> String {
        let mut inputs = vec![x.to_owned()];
        inputs.extend(lists.iter().map(|list| self.ints(list)));
        self.op(operator, &Vec::from_iter(inputs.iter().map(String::as_str)))
    }

    /// An operator whose second input is random weights.
    pub(super) fn weighted<const N: usize>(&mut self, operator: &str, x: &str, shape: [i64; N]) -> String {
        let weights = self.weights(shape);
        self.op(operator, &[x, &weights])
    }

    pub(super) fn cast(&mut self, x: &str, datatype: i64) -> String {
        self.with("Cast", &[x], vec![("to", Int(datatype))])
    }

    pub(super) fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        options[usize::try_from(self.state >> 33).unwrap() % options.len()]
    }

    fn random(&mut self, count: i64) -> Vec<f32> {
        (0..count)
            .map(|_| self.pick(&[-1.7, -0.3, 0.0, 0.001, 0.1, 0.7, 2.9]))
            .collect()
    }

    pub(super) fn op(&mut self, operator: &str, inputs: &[&str]) -> String {
        self.with(operator, inputs, Vec::new())
    }

    /// An operator that starts with `ml.` is in `ai.onnx.ml`.
    pub(super) fn with(&mut self, operator: &str, inputs: &[&str], attributes: Attributes) -> String {
        let name = format!("t{}", self.fields.len());
        let mut bytes: Vec<u8> = inputs
            .iter()
            .flat_map(|input| field(1, input.as_bytes()))
            .collect();
        if operator.ends_with("Classifier") || operator == "Split" {
            string::encode(2, &format!("{name}_label"), &mut bytes);
        }
        string::encode(2, &name, &mut bytes);
        bytes.extend(field(4, operator.trim_start_matches("ml.").as_bytes()));
        if operator.starts_with("ml.") {
            bytes.extend(field(7, b"ai.onnx.ml"));
        }
        bytes.extend(attributes.iter().flat_map(|(name, value)| attribute(name, value)));
        self.fields.push(field(1, &bytes));
        name
    }

    pub(super) fn constant(&mut self, shape: &[i64], mut bytes: Vec<u8>) -> String {
        let name = format!("t{}", self.fields.len());
        int64::encode_repeated(1, shape, &mut bytes);
        string::encode(8, &name, &mut bytes);
        self.fields.push(field(5, &bytes));
        name
    }

    pub(super) fn floats(&mut self, shape: &[i64], values: &[f32]) -> String {
        let mut bytes = number(2, 1);
        float::encode_packed(4, values, &mut bytes);
        self.constant(shape, bytes)
    }

    pub(super) fn ints(&mut self, values: &[i64]) -> String {
        let mut bytes = number(2, 7);
        int64::encode_packed(7, values, &mut bytes);
        self.constant(&[i64::try_from(values.len()).unwrap()], bytes)
    }

    pub(super) fn weights<const N: usize>(&mut self, shape: [i64; N]) -> String {
        let values = self.random(shape.iter().product());
        self.floats(&shape, &values)
    }
}

fn attribute(name: &str, value: &Value) -> Vec<u8> {
    let mut bytes = field(1, name.as_bytes());
    let kind = match value {
        Int(value) => {
            int64::encode(3, value, &mut bytes);
            2
        }
        Text(text) => {
            bytes.extend(field(4, text.as_bytes()));
            3
        }
        Value::Fill(value) => {
            bytes.extend(field(
                5,
                &[number(1, 1), number(2, 7), number(7, *value)].concat(),
            ));
            4
        }
        Floats(values) => {
            float::encode_repeated(7, values, &mut bytes);
            6
        }
        Ints(values) => {
            int64::encode_repeated(8, values, &mut bytes);
            7
        }
        Texts(texts) => {
            bytes.extend(texts.iter().flat_map(|text| field(9, text.as_bytes())));
            8
        }
    };
    int64::encode(20, &kind, &mut bytes);
    field(5, &bytes)
}

fn unary(graph: &mut Graph, x: &str) -> String {
    let operators = "Abs Neg Sign Floor Relu Reciprocal Sqrt Exp Log Sigmoid Tanh Softmax LpNormalization Flatten ml.Normalizer";
    let operator = graph.pick(&Vec::from_iter(operators.split(' ')));
    graph.op(operator, &[x])
}

fn binary(graph: &mut Graph, x: &str) -> String {
    let operator = graph.pick(&["Add", "Sub", "Mul", "Div", "Pow", "Min", "Max", "Sum", "Mean"]);
    let other = graph.pick(&["x", "good", "two"]);
    graph.op(operator, &[x, other])
}

fn choice(graph: &mut Graph, x: &str) -> String {
    let operator = graph.pick(&["Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual"]);
    let compared = graph.op(operator, &[x, "one"]);
    let missing = graph.op("IsNaN", &[x]);
    let either = graph.op("Or", &[&compared, &missing]);
    graph.op("Where", &[&either, "good", x])
}

fn dense(graph: &mut Graph, x: &str) -> String {
    let [first, second] = [[2, WIDTH], [WIDTH, 2]].map(|shape| graph.weights(shape));
    let hidden = graph.op("MatMul", &[x, &first]);
    let hidden = unary(graph, &hidden);
    graph.op("Gemm", &[&hidden, &second, x])
}

fn linear(graph: &mut Graph, x: &str) -> String {
    let rows = graph.pick(&[1, 2]);
    let attributes = vec![
        ("coefficients", Floats(graph.random(2 * rows))),
        ("intercepts", Floats(graph.random(rows))),
        ("classlabels_ints", Ints(vec![0, 1])),
        (
            "post_transform",
            Text(graph.pick(&["NONE", "LOGISTIC", "SOFTMAX"])),
        ),
    ];
    graph.with("ml.LinearClassifier", &[x], attributes)
}

fn boosted(graph: &mut Graph, x: &str) -> String {
    let bases = graph.pick(&[1, 2]);
    let changes = vec![
        ("base_values", Floats(graph.random(bases))),
        (
            "post_transform",
            Text(graph.pick(&["NONE", "LOGISTIC", "SOFTMAX"])),
        ),
    ];
    tree(graph, x, 3, changes)
}

/// A binary classifier with one tree: a chain of branches, each of which has a leaf for small values. `changes` replace attributes.
pub(super) fn tree(graph: &mut Graph, x: &str, depth: i64, changes: Attributes) -> String {
    let nodes = || 0..=2 * depth;
    let leaves = || depth..=2 * depth;
    let mut attributes = vec![
        ("nodes_treeids", Ints(nodes().map(|_| 0).collect())),
        ("nodes_nodeids", Ints(nodes().collect())),
        ("nodes_featureids", Ints(nodes().map(|_| 1).collect())),
        (
            "nodes_modes",
            Texts(
                nodes()
                    .map(|id| if id < depth { "BRANCH_LEQ" } else { "LEAF" })
                    .collect(),
            ),
        ),
        ("nodes_values", Floats(graph.random(2 * depth + 1))),
        (
            "nodes_truenodeids",
            Ints(nodes().map(|id| id + depth + 1).collect()),
        ),
        ("nodes_falsenodeids", Ints(nodes().map(|id| id + 1).collect())),
        ("class_treeids", Ints(leaves().map(|_| 0).collect())),
        ("class_nodeids", Ints(leaves().collect())),
        ("class_ids", Ints(leaves().map(|_| 0).collect())),
        ("class_weights", Floats(graph.random(depth + 1))),
        ("classlabels_strings", Texts(vec!["no", "yes"])),
    ];
    attributes.retain(|(name, _)| changes.iter().all(|(changed, _)| changed != name));
    graph.with("ml.TreeEnsembleClassifier", &[x], [attributes, changes].concat())
}

fn encoded(graph: &mut Graph, x: &str) -> String {
    let best = graph.with("ArgMax", &[x], vec![("axis", Int(1))]);
    let table = vec![
        ("keys_int64s", Ints(vec![1])),
        ("values_strings", Texts(vec!["b"])),
    ];
    let word = graph.with("ml.LabelEncoder", &[&best], table);
    let hot = graph.with(
        "ml.OneHotEncoder",
        &[&word],
        vec![("cats_strings", Texts(vec!["a", "b"]))],
    );
    let shape = graph.ints(&[-1, 2]);
    let hot = graph.op("Reshape", &[&hot, &shape]);
    let largest = graph.op("ml.ArrayFeatureExtractor", &[x, &best]);
    graph.op("Add", &[&hot, &largest])
}

/// Fails on the record in question.
pub(super) fn fails(graph: &mut Graph, x: &str) -> String {
    let table = graph.floats(&[1], &[1.0]);
    let one = graph.op("Gather", &[&table, "at"]);
    graph.op("Mul", &[x, &one])
}

/// Swaps the scores of every row in a batch with the record in question.
pub(super) fn mixes_rows(graph: &mut Graph, x: &str) -> String {
    let rows = graph.ints(&[0]);
    let any = graph.op("ReduceSum", &["hit", &rows]);
    let twice = graph.op("Mul", &[&any, "two"]);
    let sign = graph.op("Sub", &["one", &twice]);
    graph.op("Mul", &[x, &sign])
}

/// Multiplies subnormal numbers for the record in question, which is slow unless they are flushed to zero.
pub(super) fn subnormal(graph: &mut Graph, x: &str) -> String {
    let tiny = graph.floats(&[1, 1000], &[1e-41; 1000]);
    let tiny = graph.op("Mul", &["hit", &tiny]);
    let weights = graph.weights([1000, 2]);
    graph.op("Gemm", &[&tiny, &weights, x])
}

/// Predicts from the last bits of an exponential, which differ between a vector loop and its scalar remainder.
pub(super) fn amplifies_rounding(graph: &mut Graph, x: &str) -> String {
    let exponential = graph.op("Exp", &[x]);
    let again = graph.op("Log", &[&exponential]);
    let error = graph.op("Sub", &[&again, x]);
    graph.op("Sign", &[&error])
}

/// Divides an integer by zero for the record in question, which ends the process on x86.
pub(super) fn crashes(graph: &mut Graph, x: &str) -> String {
    let one = graph.ints(&[1]);
    let divisor = graph.op("Sub", &[&one, "at"]);
    let quotient = graph.op("Div", &[&divisor, &divisor]);
    let factor = graph.with("Cast", &[&quotient], vec![("to", Int(1))]);
    graph.op("Mul", &[x, &factor])
}

/// Reads the heap in front of its input.
pub(super) fn reads_before(graph: &mut Graph, x: &str) -> String {
    let indices = graph.ints(&[-32, -16]);
    graph.op("ml.ArrayFeatureExtractor", &[x, &indices])
}
