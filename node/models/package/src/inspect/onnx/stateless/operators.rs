//! The allow-list: the operators that converters of tabular models emit, with their attributes, output shapes and worst-case times.
//!
//! Before adding one, check that its CPU kernel writes every output element, checks every index, and cannot trap.

use std::collections::BTreeSet;

use fieldmark_supervisor::STATELESS_STRING_BYTES_MAX;

use super::super::plain;
use super::super::schema::{Attribute, Node};
use super::{
    BOOL, FLOAT, INT64, NotStateless, Operand, STRING, Step, are_short, estimators, product, require,
    unsigned,
};

/// Worst-case nanoseconds for one element: copying or comparing a number; arithmetic on a subnormal number, or a cache miss;
/// a transcendental function; copying or hashing the longest string.
const COPY: usize = 5;
pub(super) const ARITHMETIC: usize = 150;
pub(super) const FUNCTION: usize = 1_000;
const TEXT: usize = 500;
/// The same for one term of a vectorised matrix product, and for one key of a hash table in which all keys collide.
const TERM: usize = 32;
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
const ALLOWED: &[(&str, &str, &str, Rule)] = &[
    (
        "",
        "Identity Abs Neg Sign Floor Relu Not And Or Where Min Max Add Sub Mul Sum",
        "",
        elementwise,
    ),
    (
        "",
        "Div Reciprocal Sqrt Mean Pow Exp Log Sigmoid Tanh",
        "",
        elementwise,
    ),
    (
        "",
        "IsNaN Equal Less LessOrEqual Greater GreaterOrEqual",
        "",
        elementwise,
    ),
    ("", "Clip", "min max", clip),
    ("", "Cast", "to saturate", cast),
    ("", "Constant", "value", constant),
    ("", "Reshape", "allowzero", reshape),
    ("", "Flatten", "axis", flatten),
    ("", "Concat", "axis", concat),
    ("", "Pad", "", pad),
    ("", "Gather", "axis", gather),
    ("", "ArgMax", "axis keepdims select_last_index", reduce),
    ("", "ReduceSum ReduceSumSquare", "axes keepdims", reduce),
    ("", "Softmax LpNormalization", "axis p", normalise),
    ("", "MatMul", "", multiply),
    ("", "Gemm", "alpha beta transA transB", multiply),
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

pub(super) fn check(node: &Node, inputs: &[&Operand]) -> Result<Step, NotStateless> {
    let lists = |names: &str, name: &str| names.split_whitespace().any(|listed| listed == name);
    let entry = ALLOWED
        .iter()
        .find(|(domain, operators, ..)| node.domain == *domain && lists(operators, &node.operator));
    let (_, _, attributes, rule) = entry.ok_or_else(|| NotStateless::Operator(plain(&node.operator)))?;
    let mut seen = BTreeSet::new();
    let are_allowed = node
        .attributes
        .iter()
        .all(|one| lists(attributes, &one.name) && is_unambiguous(one) && seen.insert(&one.name));
    // The message of a failure repeats the node's name.
    require(are_allowed && node.name.len() <= STATELESS_STRING_BYTES_MAX)
        .and_then(|()| rule(node, inputs))
        .filter(|step| step.outputs.len() == node.outputs.len())
        .ok_or_else(|| NotStateless::Usage(plain(&node.operator)))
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
fn flag(node: &Node, name: &str, default: bool) -> Option<bool> {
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

/// Nanoseconds for a matrix product, whose rows are padded to whole vector registers.
pub(super) fn product_nanos(rows: usize, inner: usize, columns: usize) -> usize {
    product(&[rows, inner + 1, columns.saturating_add(4), TERM])
}

/// One output that takes so many nanoseconds for each element.
fn output(datatype: i32, shape: Vec<usize>, nanos: usize) -> Step {
    let each = nanos.saturating_add(if datatype == STRING { TEXT } else { 0 });
    Step {
        nanos: product(&shape).saturating_mul(each),
        outputs: vec![Operand::new(datatype, shape)],
    }
}

fn broadcast(inputs: &[&Operand]) -> Option<Vec<usize>> {
    let mut shape = vec![1_usize; inputs.iter().map(|input| input.shape.len()).max()?];
    for input in inputs {
        for (size, own) in shape.iter_mut().rev().zip(input.shape.iter().rev()) {
            require(*size == *own || *size == 1 || *own == 1)?;
            *size = (*size).max(*own);
        }
    }
    Some(shape)
}

fn elementwise(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let datatype = inputs.last()?.datatype;
    let are_real = inputs.iter().all(|input| input.is_real());
    let (datatype, nanos) = match node.operator.as_str() {
        "Identity" | "Where" => (datatype, COPY),
        // Two strings that were cut may have become equal.
        _ if datatype == STRING => return None,
        "IsNaN" | "Equal" | "Less" | "LessOrEqual" | "Greater" | "GreaterOrEqual" => (BOOL, COPY),
        // Integer division traps.
        "Div" | "Reciprocal" | "Sqrt" | "Mean" => are_real.then_some((datatype, ARITHMETIC))?,
        "Pow" | "Exp" | "Log" | "Sigmoid" | "Tanh" => {
            are_real.then_some((inputs.first()?.datatype, FUNCTION))?
        }
        _ => (datatype, ARITHMETIC),
    };
    Some(output(
        datatype,
        broadcast(inputs)?,
        nanos.saturating_mul(inputs.len()),
    ))
}

fn clip(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let (data, bounds) = inputs.split_first()?;
    require(bounds.iter().all(|bound| bound.elements() == 1))?;
    Some(output(data.datatype, data.shape.clone(), ARITHMETIC))
}

/// Parsing and formatting numbers take a time that depends on them, and can throw.
fn cast(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let datatype = i32::try_from(integer(node, "to", 0)?).ok()?;
    require((datatype == STRING) == (data.datatype == STRING))?;
    Some(output(
        datatype,
        data.shape.clone(),
        if data.is_real() { ARITHMETIC } else { COPY },
    ))
}

fn constant(node: &Node, _: &[&Operand]) -> Option<Step> {
    let value = Operand::of_constant(node.attribute("value")?.tensor.as_ref()?)?;
    Some(Step {
        outputs: vec![value],
        nanos: 0,
    })
}

fn reshape(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, target] = inputs else { return None };
    require(target.shape == [target.integers.len()])?;
    let copies_zeros = !flag(node, "allowzero", false)?;
    let stated = |(axis, size): (usize, &i64)| match *size {
        -1 => Some(1),
        0 if copies_zeros => data.shape.get(axis).copied(),
        size => usize::try_from(size).ok(),
    };
    let mut shape: Vec<usize> = target
        .integers
        .iter()
        .enumerate()
        .map(stated)
        .collect::<Option<_>>()?;
    if let Some(free) = target.integers.iter().position(|size| *size == -1) {
        let rest = data.elements().checked_div(product(&shape))?;
        *shape.get_mut(free)? = rest;
    }
    require(product(&shape) == data.elements())?;
    Some(output(data.datatype, shape, COPY))
}

fn flatten(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let (outer, inner) = data
        .shape
        .split_at_checked(usize::try_from(integer(node, "axis", 1)?).ok()?)?;
    Some(output(data.datatype, vec![product(outer), product(inner)], COPY))
}

/// A shape with other sizes in place of one axis.
fn replaced(shape: &[usize], axis: usize, sizes: &[usize]) -> Option<Vec<usize>> {
    Some([shape.get(..axis)?, sizes, shape.get(axis + 1..)?].concat())
}

fn concat(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let first = inputs.first()?;
    let axis = first.axis(integer(node, "axis", i64::MAX)?)?;
    let mut total = 0_usize;
    for input in inputs {
        let size = *input.shape.get(axis)?;
        require(input.shape == replaced(&first.shape, axis, &[size])?)?;
        total = total.saturating_add(size);
    }
    Some(output(
        first.datatype,
        replaced(&first.shape, axis, &[total])?,
        COPY,
    ))
}

/// Only constant columns appended to a matrix.
fn pad(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, pads, value] = inputs else { return None };
    let pads = unsigned(&pads.integers)?;
    let (&[rows, columns], &[0, 0, 0, added]) = (data.shape.as_slice(), pads.as_slice()) else {
        return None;
    };
    require(data.is_real() && value.elements() == 1)?;
    Some(output(
        data.datatype,
        vec![rows, columns.checked_add(added)?],
        COPY,
    ))
}

/// The kernel checks all indices first, so a bad one fails its own record.
fn gather(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, indices] = inputs else { return None };
    let axis = data.axis(integer(node, "axis", 0)?)?;
    Some(output(
        data.datatype,
        replaced(&data.shape, axis, &indices.shape)?,
        ARITHMETIC,
    ))
}

/// The kernel checks only the upper bound of an index, so a negative one would read the heap.
fn extract(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, indices] = inputs else { return None };
    let rows = match *data.shape.as_slice() {
        [_] => 1,
        [rows, _] => rows,
        _ => return None,
    };
    require(indices.is_index)?;
    Some(output(data.datatype, vec![rows, indices.elements()], ARITHMETIC))
}

/// Only along one constant axis.
fn reduce(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let is_index = node.operator == "ArgMax";
    let (data, axis) = match (inputs, integers(node, "axes")) {
        ([data], []) if is_index => (data, integer(node, "axis", 0)?),
        ([data], [axis]) => (data, *axis),
        ([data, axes], []) if axes.shape == [1] && !is_index => (data, *axes.integers.first()?),
        _ => return None,
    };
    let kept: &[usize] = if flag(node, "keepdims", true)? { &[1] } else { &[] };
    let shape = replaced(&data.shape, data.axis(axis)?, kept)?;
    let reduced = Operand::new(if is_index { INT64 } else { data.datatype }, shape);
    Some(Step {
        outputs: vec![Operand { is_index, ..reduced }],
        nanos: data.elements() * if data.is_real() { ARITHMETIC } else { COPY },
    })
}

fn normalise(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    require(data.is_real() && data.axis(integer(node, "axis", -1)?)? + 1 == data.shape.len())?;
    require((1..=2).contains(&integer(node, "p", 2)?))?;
    Some(output(data.datatype, data.shape.clone(), FUNCTION))
}

fn multiply(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [left, right, biases @ ..] = inputs else {
        return None;
    };
    let (&[rows, inner], &[first, second]) = (left.shape.as_slice(), right.shape.as_slice()) else {
        return None;
    };
    let (shared, columns) = if flag(node, "transB", false)? {
        (second, first)
    } else {
        (first, second)
    };
    require(left.is_real() && shared == inner && !flag(node, "transA", false)?)?;
    let result = Operand::new(left.datatype, vec![rows, columns]);
    for &bias in biases {
        require(broadcast(&[&result, bias])? == result.shape)?;
    }
    Some(Step {
        outputs: vec![result],
        nanos: product_nanos(rows, inner, columns),
    })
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
    Some(output(datatype, data.shape.clone(), 3 * ARITHMETIC))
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
