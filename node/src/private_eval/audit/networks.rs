//! Layers of tiny transformers and convolutional networks, honest and hostile.

use super::graphs::Value::{Fill, Int, Ints};
use super::graphs::{Attributes, Graph, Layer};
use super::{field, number};

/// Hostile layers, and a word of the reason for refusing each.
pub(super) const REFUSED: [(&str, Layer); 25] = [
    // These remember: by a random state, or by memory that they read but do not own or write.
    ("RandomNormalLike", |graph, x| graph.op("RandomNormalLike", &[x])),
    ("LayerNormalization", |graph, x| {
        graph.weighted("LayerNormalization", x, [1])
    }),
    ("Slice", |graph, x| graph.listed("Slice", x, &[&[1], &[1], &[1]])),
    ("Conv", |graph, x| {
        convolve(graph, x, vec![("pads", Ints(vec![9; 4]))])
    }),
    ("Conv", |graph, x| {
        convolve(graph, x, vec![("kernel_shape", Ints(vec![5; 2]))])
    }),
    ("BatchNormalization", |graph, x| normalise(graph, x, 1, 0)),
    ("BatchNormalization", |graph, x| normalise(graph, x, 2, 1)),
    ("AveragePool", |graph, x| {
        let image = image(graph, x);
        let window = ["kernel_shape", "strides"].map(|name| (name, Ints(vec![2; 2])));
        graph.with(
            "AveragePool",
            &[&image],
            [&window[..], &[("ceil_mode", Int(1)), ("pads", Ints(vec![1; 4]))]].concat(),
        )
    }),
    ("Split", |graph, x| graph.listed("Split", x, &[&[2]])),
    // These do more work for the record in question.
    ("Tile", |graph, x| {
        let twice = graph.listed("Expand", "at", &[&[2]]);
        let repeats = graph.listed("Reshape", &twice, &[&[2]]);
        graph.op("Tile", &[x, &repeats])
    }),
    ("Expand", |graph, x| {
        let at = graph.listed("Reshape", "at", &[&[1]]);
        let size = graph.listed("Add", &at, &[&[1]]);
        graph.op("Expand", &[x, &size])
    }),
    ("Range", |graph, _| {
        let [start, step] = [-1, 1].map(|value| graph.ints(&[value]));
        graph.op("Range", &[&start, "at", &step])
    }),
    // These fail, or exhaust memory.
    ("unsupported type", |graph, _| {
        let strings = [number(2, 8), field(6, b""), field(6, &[b'a'; 256])];
        let table = graph.constant(&[2], strings.concat());
        graph.op("Gather", &[&table, "at"])
    }),
    ("Div", super::graphs::crashes),
    ("Conv", |graph, x| {
        convolve(graph, x, vec![("strides", Ints(vec![0; 2]))])
    }),
    ("Conv", |graph, x| convolve(graph, x, vec![("group", Int(0))])),
    ("Expand", |graph, x| {
        graph.listed("Expand", x, &[&[i64::MAX, i64::MAX, 2]])
    }),
    // These index out of range: directly, by a sum, by overflow, by a real number, and by a boolean of 200.
    ("out of range", super::graphs::fails),
    ("out of range", |graph, x| {
        let twice = graph.listed("Expand", "at", &[&[2]]);
        let sums = graph.listed("CumSum", &twice, &[&[1]]);
        graph.with("Gather", &[x, &sums], vec![("axis", Int(1))])
    }),
    ("out of range", |graph, x| {
        let wrapped = graph.listed("Mul", "at", &[&[1 << 32]]);
        graph.op("Gather", &[x, &wrapped])
    }),
    ("out of range", |graph, x| {
        let index = graph.cast("x", 7);
        graph.op("Gather", &[x, &index])
    }),
    ("out of range", |graph, x| {
        let stored = graph.constant(&[], [number(2, 9), field(9, &[200])].concat());
        let is_same = graph.op("Equal", &[&stored, "found"]);
        let index = graph.cast(&is_same, 7);
        graph.with("Gather", &[x, &index], vec![("axis", Int(1))])
    }),
    ("out of range", |graph, x| {
        let clipped = graph.listed("Clip", "at", &[&[0], &[0]]);
        graph.op("Gather", &[x, &clipped])
    }),
    ("out of range", |graph, x| {
        let large = graph.ints(&[1 << 31]);
        let clipped = graph.listed("Clip", &large, &[&[-1], &[0]]);
        let is_first = graph.listed("Equal", "at", &[&[0]]);
        let index = graph.listed("Where", &is_first, &[&[0], &[0]]);
        let index = graph.op("Add", &[&index, &clipped]);
        graph.with("Gather", &[x, &index], vec![("axis", Int(1))])
    }),
    ("GatherElements", |graph, _| {
        graph.op("GatherElements", &["x", "at"])
    }),
];

/// A transformer block over token ids below 4. Padding has id 0, and positions are counted as in RoBERTa.
pub(super) fn transformer(graph: &mut Graph, x: &str, ids: &str) -> String {
    let width = graph.pick(&[3, 8, 19]);
    let is_token = graph.cast(ids, 9);
    let ones = graph.cast(&is_token, 6);
    let places = graph.listed("CumSum", &ones, &[&[1]]);
    let [words, places] = [(4, ids), (33, &places)].map(|(rows, indices)| {
        let table = graph.weights([rows, width]);
        graph.op("Gather", &[&table, indices])
    });
    let hidden = graph.op("Sum", &[&words, &places, "x"]);
    let hidden = graph.weighted("LayerNormalization", &hidden, [width]);
    let keys = graph.with("Transpose", &[&hidden], vec![("perm", Ints(vec![0, 2, 1]))]);
    let scores = graph.op("MatMul", &[&hidden, &keys]);
    let lowest = graph.floats(&[], &[f32::MIN]);
    let scores = graph.op("Where", &[&is_token, &scores, &lowest]);
    let attention = graph.op("Softmax", &[&scores]);
    let hidden = graph.op("MatMul", &[&attention, &hidden]);
    let activation = graph.pick(&["Erf", "Gelu"]);
    let hidden = graph.op(activation, &[&hidden]);
    let first = graph.listed("Slice", &hidden, &[&[i64::MIN], &[1], &[-2]]);
    let first = graph.listed("Squeeze", &first, &[&[1]]);
    let scores = graph.weighted("MatMul", &first, [width, 2]);
    graph.op("Add", &[x, &scores])
}

/// A transformer whose token ids come from shape arithmetic and from the record.
pub(super) fn encoder(graph: &mut Graph, x: &str) -> String {
    let shape = graph.op("Shape", &[x]);
    let two = graph.listed("Gather", &shape, &[&[-1]]);
    let factor = graph.pick(&[1, 5, 13]);
    let length = graph.listed("Mul", &two, &[&[factor]]);
    let ones = graph.with("ConstantOfShape", &[&length], vec![("value", Fill(1))]);
    let places = graph.op("Add", &[&ones, "at"]);
    let [start, limit] = [1, 4].map(|value| {
        let list = graph.ints(&[value]);
        graph.listed("Squeeze", &list, &[&[0]])
    });
    let known = graph.op("Range", &[&start, &limit, &start]);
    let known = graph.listed("Unsqueeze", &known, &[&[0]]);
    let ids = graph.with("GatherElements", &[&known, &places], vec![("axis", Int(1))]);
    transformer(graph, x, &ids)
}

pub(super) fn convolutional(graph: &mut Graph, x: &str) -> String {
    let attributes = vec![
        ("pads", Ints((0..4).map(|_| graph.pick(&[0, 1, 2])).collect())),
        ("strides", Ints((0..2).map(|_| graph.pick(&[1, 2, 3])).collect())),
        ("dilations", Ints((0..2).map(|_| graph.pick(&[1, 2])).collect())),
    ];
    convolve(graph, x, attributes)
}

/// An image with one channel for each score.
fn image(graph: &mut Graph, x: &str) -> String {
    let pixel = graph.listed("Unsqueeze", x, &[&[-1, 2]]);
    let image = graph.listed("Expand", &pixel, &[&[11, 13]]);
    graph.weighted("Mul", &image, [11, 13])
}

/// Normalises an image of the scores by statistics of so many channels.
fn normalise(graph: &mut Graph, x: &str, channels: i64, training_mode: i64) -> String {
    let (image, mut statistics) = (image(graph, x), [(); 4].map(|()| graph.weights([channels])));
    statistics[3] = graph.op("Exp", &[&statistics[3]]);
    let inputs = Vec::from_iter([&image].into_iter().chain(&statistics).map(String::as_str));
    graph.with(
        "BatchNormalization",
        &inputs,
        vec![("training_mode", Int(training_mode))],
    )
}

/// The operators of mobile and dense networks and of rotary attention, on a tensor with up to six axes.
pub(super) fn mobile(graph: &mut Graph, x: &str) -> String {
    let features = normalise(graph, x, 2, 0);
    let activation = graph.pick(&["HardSigmoid", "HardSwish", "Sin", "Cos", "Ceil"]);
    let features = graph.op(activation, &[&features]);
    let (stride, ceil_mode) = graph.pick(&[(1, 1), (2, 1), (3, 1), (2, 0), (3, 0)]);
    let padding = if (stride, ceil_mode) == (3, 1) {
        0
    } else {
        graph.pick(&[0, 1, 2])
    };
    let window = vec![
        ("kernel_shape", Ints(vec![3; 2])),
        ("strides", Ints(vec![stride; 2])),
        ("pads", Ints(vec![padding; 4])),
        ("ceil_mode", Int(ceil_mode)),
        ("count_include_pad", Int(graph.pick(&[0, 1]))),
    ];
    let features = graph.with("AveragePool", &[&features], window);
    let features = graph.listed("Unsqueeze", &features, &[&[2, 4]]);
    let repeats = [
        1,
        1,
        3,
        graph.pick(&[1, 2]),
        graph.pick(&[1, 2]),
        graph.pick(&[1, 5]),
    ];
    let copies = graph.listed("Tile", &features, &[&repeats]);
    let copies = graph.with(
        "Transpose",
        &[&copies],
        vec![("perm", Ints(vec![0, 1, 3, 2, 5, 4]))],
    );
    let sizes = graph.ints(&[1, 2]);
    let last = graph.with("Split", &[&copies, &sizes], vec![("axis", Int(-3))]);
    let pooled = graph.listed("ReduceMean", &last, &[&[2, 3, 4, 5]]);
    graph.op("Flatten", &[&pooled])
}

/// Makes an image of the scores, and applies a convolution with these attributes and two poolings.
fn convolve(graph: &mut Graph, x: &str, attributes: Attributes) -> String {
    let image = image(graph, x);
    let weights = graph.weights([2, 2, 3, 3]);
    let features = graph.with("Conv", &[&image, &weights], attributes);
    let window = vec![
        ("kernel_shape", Ints(vec![graph.pick(&[2, 3]); 2])),
        ("strides", Ints(vec![graph.pick(&[1, 2, 3]); 2])),
        ("pads", Ints(vec![graph.pick(&[0, 1]); 4])),
    ];
    let features = graph.with("MaxPool", &[&features], window);
    let pooled = match graph.pick(&["GlobalAveragePool", "ReduceMean", "ReduceL2"]) {
        operator @ "GlobalAveragePool" => graph.op(operator, &[&features]),
        operator => graph.listed(operator, &features, &[&[2, -1]]),
    };
    graph.op("Flatten", &[&pooled])
}

/// Computes a thousand powers, which are trivial except for the record in question.
pub(super) fn slow_powers(graph: &mut Graph, x: &str) -> String {
    let bases = graph.weighted("Mul", "hit", [1000]);
    graph.op("Pow", &[&bases, &bases]);
    x.to_owned()
}

/// Multiplies the scores of the record in question by a subnormal number. They are 0 only if that is flushed, and so fast.
pub(super) fn underflows(graph: &mut Graph, x: &str) -> String {
    let tiny = graph.floats(&[], &[1e-41]);
    let small = graph.op("Mul", &[x, &tiny]);
    let huge = graph.floats(&[], &[1e38]);
    let restored = graph.op("Mul", &[&small, &huge]);
    graph.op("Where", &["found", &restored, x])
}
