//! Reductions, normalisations, matrix products and convolutions. In single precision, most of their kernels are branch-free.

use super::super::schema::Node;
use super::estimators::is_one_of;
use super::layout::{reduced, stated_axes};
use super::operand::Interval;
use super::operators::{COPY, FUNCTION, broadcast, flag, integer, integers, output, step};
use super::{FLOAT, INT64, Operand, Step, require, unsigned};

/// The largest side, stride, dilation and padding of an image. Kernels compute output sizes in single precision.
const SIDE_MAX: usize = 1 << 14;

pub(super) fn arg_max(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let axis = integer(node, "axis", 0)?;
    let size = *data.shape.get(data.axis(axis)?)?;
    let mut result = Operand::new(
        INT64,
        reduced(&data.shape, &[axis], flag(node, "keepdims", true)?)?,
    );
    result.range = Interval::around(&[0, i64::try_from(size).ok()? - 1]);
    Some(step(result, size * 2 * COPY))
}

pub(super) fn reduce(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let data = inputs.first()?;
    require(data.is_real() || node.operator.starts_with("ReduceSum"))?;
    require(!flag(node, "noop_with_empty_axes", false)?)?;
    let shape = reduced(
        &data.shape,
        stated_axes(node, inputs)?,
        flag(node, "keepdims", true)?,
    )?;
    Some(output(data.datatype, shape, 2 * COPY))
}

pub(super) fn cumulate(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, axis] = inputs else { return None };
    let terms = i64::try_from(*data.shape.get(data.axis(axis.scalar()?)?)?).ok()?;
    let sums = |[low, high]: [i64; 2]| Interval::around(&[low, high, low * terms, high * terms]);
    let mut result = Operand::new(data.datatype, data.shape.clone());
    result.range = data.range.map(Interval::ends).and_then(sums);
    Some(step(result, 0))
}

pub(super) fn normalise(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    require(data.is_real() && data.axis(integer(node, "axis", -1)?)? + 1 == data.shape.len())?;
    require((1..=2).contains(&integer(node, "p", 2)?))?;
    let nanos = match (node.operator.as_str(), data.datatype) {
        ("Softmax", FLOAT) => 0,
        ("Softmax", _) => FUNCTION,
        _ => 6 * COPY,
    };
    Some(output(data.datatype, data.shape.clone(), nanos))
}

/// Only along the last axis, with a scale and a bias of exactly that size.
pub(super) fn layer_norm(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let (data, parameters) = inputs.split_first()?;
    let &[width] = data.shape.get(data.axis(integer(node, "axis", -1)?)?..)? else {
        return None;
    };
    require(data.datatype == FLOAT && width > 1 && integer(node, "stash_type", 1)? == 1)?;
    require(parameters.iter().all(|parameter| parameter.shape == [width]))?;
    // The square root of a row's variance calls the C library if rounding made it negative.
    Some(output(FLOAT, data.shape.clone(), FUNCTION.div_ceil(width)))
}

/// Only for images, with stored statistics: in training mode, the kernel would write them.
pub(super) fn batch_norm(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let (data, parameters @ [_, _, _, _]) = inputs.split_first()? else {
        return None;
    };
    let &[_, channels, _, _] = data.shape.as_slice() else {
        return None;
    };
    require(data.datatype == FLOAT && !flag(node, "training_mode", false)?)?;
    // With those fixed, each element gets one product and one sum.
    require(
        parameters
            .iter()
            .all(|own| own.is_fixed && own.datatype == FLOAT && own.shape == [channels]),
    )?;
    Some(output(FLOAT, data.shape.clone(), 0))
}

pub(super) fn multiply(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [left, right, biases @ ..] = inputs else {
        return None;
    };
    let (left_batch, &[rows, inner]) = left.shape.split_last_chunk()?;
    let (right_batch, &[first, second]) = right.shape.split_last_chunk()?;
    let (shared, columns) = if flag(node, "transB", false)? {
        (second, first)
    } else {
        (first, second)
    };
    require(left.is_real() && shared == inner && !flag(node, "transA", false)?)?;
    let mut shape = broadcast(&[left_batch, right_batch])?;
    require(shape.is_empty() || node.operator == "MatMul")?;
    shape.extend([rows, columns]);
    for bias in biases {
        require(broadcast(&[&shape, &bias.shape])? == shape)?;
    }
    Some(output(left.datatype, shape, 0))
}

pub(super) fn convolve(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, weights, biases @ ..] = inputs else {
        return None;
    };
    let &[filters, channels, height, width] = weights.shape.as_slice() else {
        return None;
    };
    let groups = usize::try_from(integer(node, "group", 1)?).ok()?;
    require(channels.checked_mul(groups)? == *data.shape.get(1)? && filters.is_multiple_of(groups))?;
    require(biases.iter().all(|bias| bias.shape == [filters]))?;
    require(sizes(node, "kernel_shape", [height, width])? == [height, width])?;
    slide(node, data, [height, width], filters)
}

/// Dilations, another storage order or a second output select a kernel that branches on values.
pub(super) fn max_pool(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    require(!flag(node, "ceil_mode", false)? && !flag(node, "storage_order", false)?)?;
    require(sizes(node, "dilations", [1; 2])? == [1; 2])?;
    slide(
        node,
        data,
        sizes(node, "kernel_shape", [0; 2])?,
        *data.shape.get(1)?,
    )
}

/// Kernels disagree on a window that starts outside the image, so `ceil_mode` may add one only where it cannot: without padding or
/// gaps between windows. The divisors depend only on positions.
pub(super) fn average_pool(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    flag(node, "count_include_pad", false)?;
    let kernel = sizes(node, "kernel_shape", [0; 2])?;
    let mut pooled = slide(node, data, kernel, *data.shape.get(1)?)?;
    if !flag(node, "ceil_mode", false)? {
        return Some(pooled);
    }
    let [top, left, bottom, right] = sizes(node, "pads", [0; 4])?;
    let (strides, paddings) = (sizes(node, "strides", [1; 2])?, [top + bottom, left + right]);
    let sides = pooled
        .outputs
        .first_mut()?
        .shape
        .iter_mut()
        .zip(&data.shape)
        .skip(2);
    for ((((side, size), window), stride), padding) in sides.zip(kernel).zip(strides).zip(paddings) {
        if !(size + padding - window).is_multiple_of(stride) {
            require(padding == 0 && stride <= window)?;
            *side += 1;
        }
    }
    Some(pooled)
}

pub(super) fn global_pool(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    require(data.datatype == FLOAT && data.shape.len() == 4)?;
    Some(output(FLOAT, reduced(&data.shape, &[2, 3], true)?, 0))
}

/// Slides a window over images. The window must fit the padded image, and be larger than each padding.
fn slide(node: &Node, data: &Operand, kernel: [usize; 2], channels: usize) -> Option<Step> {
    let &[batch, _, height, width] = data.shape.as_slice() else {
        return None;
    };
    require(data.datatype == FLOAT && is_one_of(node, "auto_pad", &["NOTSET"]))?;
    let [top, left, bottom, right] = sizes(node, "pads", [0; 4])?;
    let strides = sizes(node, "strides", [1; 2])?;
    let dilations = sizes(node, "dilations", [1; 2])?;
    let side = |axis: usize, size: usize, before: usize, after: usize| {
        let dilation = *dilations.get(axis)?;
        let window = kernel.get(axis)?.checked_sub(1)? * dilation + 1;
        require(dilation > 0 && size <= SIDE_MAX && before.max(after) < window)?;
        let travel = (before + size + after).checked_sub(window)?;
        Some(travel.checked_div(*strides.get(axis)?)? + 1)
    };
    let shape = vec![
        batch,
        channels,
        side(0, height, top, bottom)?,
        side(1, width, left, right)?,
    ];
    Some(output(FLOAT, shape, 0))
}

fn sizes<const N: usize>(node: &Node, name: &str, default: [usize; N]) -> Option<[usize; N]> {
    let sizes = match node.attribute(name) {
        Some(_) => unsigned(integers(node, name))?.try_into().ok()?,
        None => default,
    };
    sizes.iter().all(|size| *size <= SIDE_MAX).then_some(sizes)
}
