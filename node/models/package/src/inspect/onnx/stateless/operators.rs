//! The allow-list: the operators that converters of tabular models, text encoders and image models emit, with their attributes,
//! output shapes and worst-case times.
//!
//! Before adding one, check that its CPU kernel writes every output element, checks every index, and cannot trap. Time it on
//! extreme values: a branch-free kernel needs no bound, because the trial measures it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;

use super::super::plain;
use super::super::schema::{Attribute, Node};
use super::operand::{Interval, evaluate};
use super::{
    BOOL, ELEMENTS_MAX, FLOAT, INT32, INT64, NotStateless, Operand, STRING, Step, are_short, estimators,
    layers, layout, require,
};

/// The nanoseconds that a value can add for one element: a comparison, or a copy from memory that is not cached; a cache miss;
/// a function of the C library; copying or hashing the longest string.
pub(super) const COPY: usize = 5;
pub(super) const CACHE_MISS: usize = 150;
pub(super) const FUNCTION: usize = 1_000;
const TEXT: usize = 500;
/// The same for one key of a hash table in which all keys collide.
const KEY: usize = 30;

/// Derives an operator's outputs from its inputs, or refuses it.
type Rule = fn(&Node, &[&Operand]) -> Option<Step>;

const ML: &str = "ai.onnx.ml";
const TREE_ATTRIBUTES: &str = "nodes_treeids nodes_nodeids nodes_featureids nodes_modes nodes_truenodeids nodes_falsenodeids \
    nodes_values nodes_values_as_tensor nodes_hitrates nodes_hitrates_as_tensor nodes_missing_value_tracks_true base_values \
    base_values_as_tensor post_transform class_treeids class_nodeids class_ids class_weights class_weights_as_tensor \
    classlabels_strings classlabels_int64s target_treeids target_nodeids target_ids target_weights target_weights_as_tensor \
    n_targets aggregate_function";
const ENCODER_ATTRIBUTES: &str = "keys_strings keys_int64s keys_floats values_strings values_int64s values_floats \
    default_string default_int64 default_float";

/// The domain, operators, attributes and rule.
type Entry = (&'static str, &'static str, &'static str, Rule);

/// Operators without attributes that compute each element from those at the same place, after broadcasting.
const ELEMENTWISE: &str = "Abs Neg Sign Floor Ceil Relu Not And Or Where Min Max Add Sub Mul Sum Div Reciprocal Sqrt Mean Pow Exp Log \
    Sin Cos Sigmoid Tanh Erf HardSwish IsNaN Equal Less LessOrEqual Greater GreaterOrEqual";

const ALLOWED: &[Entry] = &[
    ("", ELEMENTWISE, "", elementwise),
    ("", "Clip", "min max", clip),
    ("", "Cast", "to saturate", cast),
    ("", "Constant", "value", constant),
    ("", "Gelu", "approximate", elementwise),
    ("", "HardSigmoid", "alpha beta", elementwise),
    ("", "Identity", "", layout::identity),
    ("", "Shape", "start end", layout::shape),
    ("", "ConstantOfShape", "value", layout::fill),
    ("", "Range", "", layout::range),
    ("", "Reshape", "allowzero", layout::reshape),
    ("", "Flatten", "axis", layout::flatten),
    ("", "Squeeze", "axes", layout::squeeze),
    ("", "Unsqueeze", "axes", layout::unsqueeze),
    ("", "Transpose", "perm", layout::transpose),
    ("", "Expand", "", layout::expand),
    ("", "Slice", "", layout::slice),
    ("", "Concat", "axis", layout::concat),
    ("", "Split", "axis", layout::split),
    ("", "Tile", "", layout::tile),
    ("", "Pad", "", layout::pad),
    ("", "Gather", "axis", layout::gather),
    ("", "GatherElements", "axis", layout::gather_elements),
    ("", "ArgMax", "axis keepdims select_last_index", layers::arg_max),
    (
        "",
        "ReduceSum ReduceSumSquare ReduceMean ReduceL2",
        "axes keepdims noop_with_empty_axes",
        layers::reduce,
    ),
    ("", "CumSum", "", layers::cumulate),
    ("", "Softmax LpNormalization", "axis p", layers::normalise),
    (
        "",
        "LayerNormalization",
        "axis epsilon stash_type",
        layers::layer_norm,
    ),
    (
        "",
        "BatchNormalization",
        "epsilon momentum training_mode",
        layers::batch_norm,
    ),
    ("", "MatMul", "", layers::multiply),
    ("", "Gemm", "alpha beta transA transB", layers::multiply),
    (
        "",
        "Conv",
        "auto_pad dilations group kernel_shape pads strides",
        layers::convolve,
    ),
    (
        "",
        "MaxPool",
        "auto_pad ceil_mode dilations kernel_shape pads storage_order strides",
        layers::max_pool,
    ),
    (
        "",
        "AveragePool",
        "auto_pad ceil_mode count_include_pad kernel_shape pads strides",
        layers::average_pool,
    ),
    ("", "GlobalAveragePool", "", layers::global_pool),
    (ML, "Scaler", "offset scale", per_column),
    (ML, "Normalizer", "norm", per_column),
    (
        ML,
        "Imputer",
        "imputed_value_floats replaced_value_float imputed_value_int64s replaced_value_int64",
        per_column,
    ),
    (ML, "ArrayFeatureExtractor", "", extract),
    (ML, "OneHotEncoder", "cats_strings cats_int64s zeros", one_hot),
    (ML, "LabelEncoder", ENCODER_ATTRIBUTES, encode),
    (
        ML,
        "LinearRegressor",
        "coefficients intercepts post_transform targets",
        estimators::linear,
    ),
    (
        ML,
        "LinearClassifier",
        "coefficients intercepts post_transform multi_class classlabels_strings classlabels_ints",
        estimators::linear,
    ),
    (
        ML,
        "TreeEnsembleRegressor TreeEnsembleClassifier",
        TREE_ATTRIBUTES,
        estimators::trees,
    ),
];

static BY_OPERATOR: LazyLock<BTreeMap<&str, &Entry>> = LazyLock::new(|| {
    let named = |entry: &'static Entry| entry.1.split(' ').map(move |operator| (operator, entry));
    ALLOWED.iter().flat_map(named).collect()
});

pub(super) fn check(node: &Node, inputs: &[&Operand]) -> Result<Step, NotStateless> {
    let lists = |names: &str, name: &str| names.split_whitespace().any(|listed| listed == name);
    let entry = BY_OPERATOR
        .get(node.operator.as_str())
        .filter(|(domain, ..)| node.domain == *domain);
    let (_, _, attributes, rule) = entry.ok_or_else(|| NotStateless::Operator(plain(&node.operator)))?;
    let mut seen = BTreeSet::new();
    let are_allowed = node
        .attributes
        .iter()
        .all(|one| lists(attributes, &one.name) && is_unambiguous(one) && seen.insert(&one.name));
    let has_data = node.operator == "ConstantOfShape" || inputs.iter().all(|input| input.elements() > 0);
    let fits =
        |output: &Operand| node.operator == "Constant" || (1..=ELEMENTS_MAX).contains(&output.elements());
    // The message of a failure repeats the node's name.
    require(are_allowed && has_data && node.name.len() <= STATELESS_STRING_BYTES_MAX)
        .and_then(|()| rule(node, inputs))
        .filter(|step| step.outputs.len() == node.outputs.len() && step.outputs.iter().all(fits))
        .ok_or_else(|| NotStateless::Usage(plain(&node.operator)))
}

pub(super) fn is_elementwise(operator: &str) -> bool {
    ELEMENTWISE
        .split(' ')
        .chain(["Gelu", "HardSigmoid"])
        .any(|listed| listed == operator)
}

/// Whether an attribute has only values of its `AttributeType`, and only short strings.
fn is_unambiguous(attribute: &Attribute) -> bool {
    let absent = [
        (2, attribute.integer == 0),
        (3, attribute.text.is_empty()),
        (4, attribute.tensor.is_none()),
        (6, attribute.floats.is_empty()),
        (7, attribute.integers.is_empty()),
        (8, attribute.texts.is_empty()),
    ];
    absent
        .iter()
        .all(|(kind, is_absent)| *is_absent || *kind == attribute.kind)
        && attribute
            .tensor
            .iter()
            .all(|tensor| Operand::of_constant(tensor).is_some())
        && attribute.text.len() <= STATELESS_STRING_BYTES_MAX
        && are_short(&attribute.texts)
}

/// An integer attribute; `None` if it has another type.
pub(super) fn integer(node: &Node, name: &str, default: i64) -> Option<i64> {
    node.attribute(name)
        .map_or(Some(default), |found| (found.kind == 2).then_some(found.integer))
}

/// Kernels disagree on what other values than 0 and 1 mean.
pub(super) fn flag(node: &Node, name: &str, default: bool) -> Option<bool> {
    let value = integer(node, name, default.into())?;
    (0..=1).contains(&value).then_some(value == 1)
}

pub(super) fn integers<'n>(node: &'n Node, name: &str) -> &'n [i64] {
    node.attribute(name)
        .map(|found| found.integers.as_slice())
        .unwrap_or_default()
}

/// The datatype and length of the only list whose name starts with `prefix`.
pub(super) fn list(node: &Node, prefix: &str) -> Option<(i32, usize)> {
    let mut lists = node
        .attributes
        .iter()
        .filter(|found| found.name.starts_with(prefix));
    let (found, None) = (lists.next()?, lists.next()) else {
        return None;
    };
    match found.name.rsplit('_').next()? {
        "strings" => Some((STRING, found.texts.len())),
        "int64s" | "ints" => Some((INT64, found.integers.len())),
        "tensor" => {
            let tensor = Operand::of_constant(found.tensor.as_ref()?)?;
            (tensor.is_real() && tensor.shape.len() == 1).then(|| (tensor.datatype, tensor.elements()))
        }
        _ => Some((FLOAT, found.floats.len())),
    }
}

/// One output, for each element of which a value can add so many nanoseconds.
pub(super) fn step(result: Operand, nanos: usize) -> Step {
    let each = nanos.saturating_add(if result.datatype == STRING { TEXT } else { 0 });
    Step {
        nanos: result.elements().saturating_mul(each),
        outputs: vec![result],
        unproved_size: None,
    }
}

/// The same for an output whose values are unknown.
pub(super) fn output(datatype: i32, shape: Vec<usize>, nanos: usize) -> Step {
    step(Operand::new(datatype, shape), nanos)
}

pub(super) fn broadcast(shapes: &[&[usize]]) -> Option<Vec<usize>> {
    let mut shape = vec![1_usize; shapes.iter().map(|shape| shape.len()).max()?];
    for other in shapes {
        for (size, own) in shape.iter_mut().rev().zip(other.iter().rev()) {
            require(*own > 0 && (*size == *own || *size == 1 || *own == 1))?;
            *size = (*size).max(*own);
        }
    }
    Some(shape)
}

fn elementwise(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let (first, last) = (inputs.first()?, inputs.last()?);
    let shapes = Vec::from_iter(inputs.iter().map(|input| input.shape.as_slice()));
    let mut result = Operand::new(last.datatype, broadcast(&shapes)?);
    let are_real = inputs.iter().all(|input| input.is_real());
    let are_floats = inputs.iter().all(|input| input.datatype == FLOAT);
    let nanos = match node.operator.as_str() {
        // An irregular mask causes mispredicted branches.
        "Where" => 4 * COPY,
        // Two strings that were cut may have become equal.
        _ if last.datatype == STRING => return None,
        "IsNaN" | "Equal" | "Less" | "LessOrEqual" | "Greater" | "GreaterOrEqual" => {
            result.datatype = BOOL;
            result.range = Interval::around(&[0, 1]).filter(|_| last.datatype != BOOL);
            if are_floats { 0 } else { COPY }
        }
        "Add" | "Sub" | "Mul" | "Sum" | "Neg" => 0,
        "Relu" | "Div" | "Sqrt" | "Sigmoid" | "Tanh" | "Erf" | "Gelu" if are_floats => 0,
        // These clip a product, as `Clip` does.
        "HardSigmoid" | "HardSwish" if are_floats => 0,
        "Erf" | "Gelu" | "HardSigmoid" | "HardSwish" => return None,
        // If the last axis has size 1, the kernel treats each base as a scalar and calls the C library.
        "Pow" if are_floats && last.is_small_exponent && first.shape.last() > Some(&1) => 0,
        "Pow" | "Exp" | "Log" | "Sin" | "Cos" | "Sigmoid" | "Tanh" => {
            result.datatype = first.datatype;
            are_real.then_some(FUNCTION)?
        }
        // Integer division by 0 or −1 can trap.
        "Div" if last.range.is_some_and(|range| range.low > 0) => CACHE_MISS,
        "Div" | "Reciprocal" | "Sqrt" | "Mean" => are_real.then_some(2 * COPY)?,
        _ => inputs.len().saturating_mul(2 * COPY),
    };
    Some(step(evaluate(&node.operator, inputs, result), nanos))
}

fn clip(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let (data, bounds) = inputs.split_first()?;
    require(bounds.iter().all(|bound| bound.elements() == 1))?;
    let nanos = if data.datatype == FLOAT { 0 } else { 2 * COPY };
    let mut result = Operand::new(data.datatype, data.shape.clone());
    // See `Operand::beside_a_record` for where this range counts.
    if let ([low, high], true) = (bounds, data.is_fixed) {
        let ends = low.scalar().zip(high.scalar()).filter(|(low, high)| low <= high);
        result.range = ends.and_then(|(low, high)| Interval::around(&[low, high]));
    }
    Some(step(result, nanos))
}

/// Parsing and formatting numbers take a time that depends on them, and can throw.
fn cast(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let datatype = i32::try_from(integer(node, "to", 0)?).ok()?;
    require((datatype == STRING) == (data.datatype == STRING))?;
    let mut result = Operand::new(datatype, data.shape.clone());
    match (data.datatype, datatype) {
        (from, to) if from == to => return layout::identity(node, inputs),
        (_, BOOL) => result.range = Interval::around(&[0, 1]),
        (_, INT32 | INT64) if data.range.is_some() => {
            result = Operand {
                datatype,
                ..data.reshaped(result.shape)
            }
        }
        // An input that is used as an index gets a limit that fits either type.
        (INT32 | INT64, INT32 | INT64) => result.input = data.input,
        _ => {}
    }
    Some(step(result, COPY))
}

fn constant(node: &Node, _: &[&Operand]) -> Option<Step> {
    let value = Operand::of_constant(node.attribute("value")?.tensor.as_ref()?)?;
    Some(Step {
        nanos: 0,
        ..step(value, 0)
    })
}

/// The kernel checks only the upper bound of an index, so a negative one would read the heap.
fn extract(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, indices] = inputs else { return None };
    let rows = match *data.shape.as_slice() {
        [_] => 1,
        [rows, _] => rows,
        _ => return None,
    };
    require(!indices.is_clipped && indices.range?.low >= 0)?;
    Some(output(data.datatype, vec![rows, indices.elements()], CACHE_MISS))
}

/// These kernels compare the lengths of their attributes with the input themselves.
fn per_column(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    require(data.shape.len() == 2)?;
    let datatype = if node.operator == "Imputer" {
        data.datatype
    } else {
        FLOAT
    };
    Some(output(datatype, data.shape.clone(), 6 * COPY))
}

fn one_hot(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let (_, categories) = list(node, "cats_")?;
    let shape = data.shape.iter().copied().chain([categories]).collect();
    Some(output(FLOAT, shape, KEY + TEXT.checked_div(categories)?))
}

fn encode(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let (datatype, values) = list(node, "values_")?;
    require(list(node, "keys_")? == (data.datatype, values))?;
    Some(output(datatype, data.shape.clone(), TEXT + values * KEY))
}
