//! The operators that compute shapes, or move elements without changing them. Whatever decides a shape must be known exactly.

use std::collections::BTreeSet;
use std::ops::Range;

use super::super::schema::Node;
use super::operand::{Interval, position};
use super::operators::{CACHE_MISS, COPY, broadcast, flag, integer, integers, output, step};
use super::{INT64, Operand, RANK_MAX, STRING, Step, product, require, unsigned};

pub(super) fn identity(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    Some(step(data.reshaped(data.shape.clone()), 0))
}

pub(super) fn shape(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let axes = clamped(
        integer(node, "start", 0)?..integer(node, "end", i64::MAX)?,
        data.shape.len(),
    )?;
    let result = Operand::new(INT64, vec![axes.len()]);
    let sizes = data
        .shape
        .get(axes)?
        .iter()
        .filter_map(|size| i64::try_from(*size).ok());
    Some(step(result.with_integers(sizes), 0))
}

pub(super) fn fill(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [target] = inputs else { return None };
    let value = Operand::of_constant(node.attribute("value")?.tensor.as_ref()?)?;
    require(value.shape == [1])?;
    let result = value.selected(unsigned(target.vector()?)?);
    Some(step(result.with_integers(value.scalar().into_iter().cycle()), 0))
}

/// Only consecutive integers.
pub(super) fn range(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [start, limit, delta] = inputs else {
        return None;
    };
    require(start.range.is_some() && limit.range.is_some() && delta.scalar()? == 1)?;
    let values = start.scalar()?..limit.scalar()?;
    let mut result = Operand::new(start.datatype, unsigned(&[values.end - values.start])?);
    result.range = Interval::around(&[values.start, values.end - 1]);
    Some(step(result.with_integers(values), 0))
}

pub(super) fn reshape(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, target] = inputs else { return None };
    require(target.vector()?.iter().filter(|size| **size == -1).count() <= 1)?;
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
    Some(step(data.reshaped(shape), 0))
}

pub(super) fn flatten(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let (outer, inner) = data
        .shape
        .split_at_checked(usize::try_from(integer(node, "axis", 1)?).ok()?)?;
    Some(step(data.reshaped(vec![product(outer), product(inner)]), 0))
}

/// A shape with other sizes in place of one axis.
fn replaced(shape: &[usize], axis: usize, sizes: &[usize]) -> Option<Vec<usize>> {
    Some([shape.get(..axis)?, sizes, shape.get(axis + 1..)?].concat())
}

pub(super) fn concat(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let first = inputs.first()?;
    let axis = first.axis(integer(node, "axis", i64::MAX)?)?;
    let mut total = 0_usize;
    for input in inputs {
        let size = *input.shape.get(axis)?;
        require(input.shape == replaced(&first.shape, axis, &[size])?)?;
        total = total.saturating_add(size);
    }
    let result = Operand::new(first.datatype, replaced(&first.shape, axis, &[total])?);
    let values = inputs.iter().flat_map(|input| &input.integers);
    Some(step(result.with_integers(values.copied()), 0))
}

/// Only with a stated, positive size for each output. The kernel copies whole blocks.
pub(super) fn split(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, sizes] = inputs else { return None };
    let (axis, sizes) = (data.axis(integer(node, "axis", 0)?)?, unsigned(sizes.vector()?)?);
    let total = sizes.iter().copied().fold(0, usize::saturating_add);
    require(data.datatype != STRING && Some(&total) == data.shape.get(axis))?;
    let part = |size: &usize| Some(data.selected(replaced(&data.shape, axis, &[*size])?));
    Some(Step {
        outputs: sizes.iter().map(part).collect::<Option<_>>()?,
        nanos: 0,
        unproved_size: None,
    })
}

/// Only with a positive number of copies for each axis. The kernel copies whole blocks.
pub(super) fn tile(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, repeats] = inputs else { return None };
    let repeats = unsigned(repeats.vector()?)?;
    require(data.datatype != STRING && repeats.len() == data.shape.len())?;
    let sizes = data
        .shape
        .iter()
        .zip(repeats)
        .map(|(size, repeats)| size.saturating_mul(repeats));
    Some(step(data.selected(sizes.collect()), 0))
}

/// Only constant columns appended to a matrix.
pub(super) fn pad(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, pads, value] = inputs else { return None };
    let pads = unsigned(&pads.integers)?;
    let (&[rows, columns], &[0, 0, 0, added]) = (data.shape.as_slice(), pads.as_slice()) else {
        return None;
    };
    require(data.is_real() && value.elements() == 1)?;
    Some(output(data.datatype, vec![rows, columns.checked_add(added)?], 0))
}

/// The axes of an operator, which are an attribute or its second input, depending on the operator set.
pub(super) fn stated_axes<'a>(node: &'a Node, inputs: &[&'a Operand]) -> Option<&'a [i64]> {
    match (inputs, integers(node, "axes")) {
        ([_], axes @ [_, ..]) => Some(axes),
        ([_, axes], []) => axes.vector(),
        _ => None,
    }
}

/// Axes of a tensor of this rank; `None` if one is repeated.
fn distinct(axes: &[i64], rank: usize) -> Option<BTreeSet<usize>> {
    let found: BTreeSet<usize> = axes
        .iter()
        .map(|axis| position(*axis, rank))
        .collect::<Option<_>>()?;
    (found.len() == axes.len()).then_some(found)
}

/// A shape in which these axes are removed, or kept with size 1.
pub(super) fn reduced(shape: &[usize], axes: &[i64], keeps: bool) -> Option<Vec<usize>> {
    let axes = distinct(axes, shape.len())?;
    let size = |(axis, size): (usize, &usize)| match axes.contains(&axis) {
        true => keeps.then_some(1),
        false => Some(*size),
    };
    Some(shape.iter().enumerate().filter_map(size).collect())
}

pub(super) fn squeeze(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let data = inputs.first()?;
    let shape = reduced(&data.shape, stated_axes(node, inputs)?, false)?;
    (product(&shape) == data.elements()).then(|| step(data.reshaped(shape), 0))
}

pub(super) fn unsqueeze(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let data = inputs.first()?;
    let axes = stated_axes(node, inputs).filter(|axes| axes.len() <= RANK_MAX)?;
    let mut shape = data.shape.clone();
    // In ascending order, no axis lies beyond the end.
    for axis in distinct(axes, shape.len() + axes.len())? {
        shape.insert(axis, 1);
    }
    Some(step(data.reshaped(shape), 0))
}

pub(super) fn transpose(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data] = inputs else { return None };
    let order = integers(node, "perm");
    require(distinct(order, data.shape.len())?.len() == data.shape.len())?;
    let sizes = unsigned(order)?
        .into_iter()
        .map(|axis| data.shape.get(axis).copied());
    Some(step(data.selected(sizes.collect::<Option<_>>()?), 0))
}

pub(super) fn expand(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, target] = inputs else { return None };
    require(data.datatype != STRING)?;
    let shape = broadcast(&[&data.shape, &unsigned(target.vector()?)?])?;
    Some(step(data.selected(shape), 0))
}

/// Only with stated axes, and steps of 1.
pub(super) fn slice(_: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, starts, ends, axes, steps @ ..] = inputs else {
        return None;
    };
    require(inputs.iter().skip(1).all(|list| list.shape == axes.shape))?;
    for steps in steps {
        require(steps.vector()?.iter().all(|step| *step == 1))?;
    }
    distinct(axes.vector()?, data.shape.len())?;
    let mut shape = data.shape.clone();
    let mut values = data.integers.as_slice();
    for ((start, end), axis) in starts.vector()?.iter().zip(ends.vector()?).zip(axes.vector()?) {
        let size = shape.get_mut(data.axis(*axis)?)?;
        let kept = clamped(*start..*end, *size)?;
        *size = kept.len();
        values = values.get(kept).unwrap_or_default();
    }
    Some(step(
        data.selected(shape).with_integers(values.iter().copied()),
        0,
    ))
}

/// The positions that a slice selects, as in Python.
fn clamped(slice: Range<i64>, size: usize) -> Option<Range<usize>> {
    let size = i64::try_from(size).ok()?;
    let clamp = |at: i64| usize::try_from(if at < 0 { at + size } else { at }.clamp(0, size)).ok();
    Some(clamp(slice.start)?..clamp(slice.end)?)
}

/// The CPU kernel checks all indices first, so a bad one fails its own record.
pub(super) fn gather(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, indices] = inputs else { return None };
    let axis = data.axis(integer(node, "axis", 0)?)?;
    let size = *data.shape.get(axis)?;
    let value = |index: &i64| data.integers.get(position(*index, size)?).copied();
    let result = data.selected(replaced(&data.shape, axis, &indices.shape)?);
    let block = product(data.shape.get(axis + 1..)?);
    Some(Step {
        unproved_size: (!indices.is_index_into(size)).then_some(size),
        ..step(
            result.with_integers(indices.integers.iter().map_while(value)),
            COPY + CACHE_MISS / block,
        )
    })
}

pub(super) fn gather_elements(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let [data, indices] = inputs else { return None };
    let axis = data.axis(integer(node, "axis", 0)?)?;
    let size = *data.shape.get(axis)?;
    require(indices.is_index_into(size) && replaced(&indices.shape, axis, &[size])? == data.shape)?;
    Some(step(data.selected(indices.shape.clone()), CACHE_MISS))
}
