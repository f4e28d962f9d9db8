//! What the check knows about a tensor: its shape, the exact values of shape arithmetic, and the range of indices.

use fieldmark_tensors::Tensor;

use super::super::schema::Weights;
use super::{BOOL, DATATYPES, DOUBLE, FLOAT, INT32, INT64, RANK_MAX, are_short, product, require, unsigned};

/// Exact values are needed only for shapes, axes and paddings.
const INTEGERS_MAX: usize = 2 * RANK_MAX;

/// What is known about a tensor, whatever the record.
#[derive(Clone, Default)]
pub(super) struct Operand {
    pub(super) datatype: i32,
    pub(super) shape: Vec<usize>,
    /// The values of a scalar or short vector of integers or booleans, if no record changes them; otherwise empty.
    pub(super) integers: Vec<i64>,
    /// Bounds on its integers. Stored booleans have none, because their bytes may exceed 1.
    pub(super) range: Option<Interval>,
    /// The position of the input from which all its values are copied.
    pub(super) input: Option<usize>,
    /// Whether it is the constant 2.0 or 3.0, for which `Pow` multiplies.
    pub(super) is_small_exponent: bool,
    /// Whether it follows from the weights and the inputs' shapes alone.
    pub(super) is_fixed: bool,
    /// Whether its `range` rests on `Clip`, whose kernel is wrong for some large integers.
    pub(super) is_clipped: bool,
}

impl Operand {
    pub(super) fn new(datatype: i32, shape: Vec<usize>) -> Self {
        Self {
            datatype,
            shape,
            ..Self::default()
        }
    }

    pub(super) fn of_input(input: &Tensor, at: usize) -> Option<Self> {
        let (datatype, _) = DATATYPES
            .into_iter()
            .find(|(_, datatype)| *datatype == input.datatype)?;
        Some(Self {
            input: Some(at),
            ..Self::new(datatype, unsigned(&input.shape)?)
        })
    }

    pub(super) fn of_constant(weights: &Weights) -> Option<Self> {
        let mut constant = Self::new(weights.datatype, unsigned(&weights.sizes)?);
        let width = match weights.datatype {
            BOOL => 1,
            FLOAT | INT32 => 4,
            DOUBLE | INT64 => 8,
            _ => 0,
        };
        let bytes = weights
            .raw
            .len()
            .checked_add(usize::try_from(weights.skipped_bytes).ok()?)?;
        require(bytes == 0 || bytes == constant.elements().checked_mul(width)?)?;
        require(weights.location == 0 && are_short(&weights.texts))?;
        let stored = [
            weights.skipped_bytes > 0,
            !weights.raw.is_empty(),
            !weights.integers.is_empty(),
        ];
        require(stored.into_iter().filter(|is_set| *is_set).count() <= 1)?;
        constant.is_small_exponent = weights.datatype == FLOAT
            && [2_f32, 3.0]
                .iter()
                .any(|value| weights.raw == value.to_le_bytes());
        let values: Vec<i64> = match weights.datatype {
            INT64 if bytes == 0 => weights.integers.clone(),
            INT64 => weights
                .raw
                .as_chunks()
                .0
                .iter()
                .map(|bytes| i64::from_le_bytes(*bytes))
                .collect(),
            INT32 => weights
                .raw
                .as_chunks()
                .0
                .iter()
                .map(|bytes| i32::from_le_bytes(*bytes).into())
                .collect(),
            _ => Vec::new(),
        };
        require(values.is_empty() || values.len() == constant.elements())?;
        constant.range = Interval::around(&values);
        Some(constant.with_integers(values))
    }

    /// Sets the exact values, if they are few and complete.
    pub(super) fn with_integers(mut self, values: impl IntoIterator<Item = i64>) -> Self {
        if self.shape.len() <= 1 && self.elements() <= INTEGERS_MAX {
            let values = Vec::from_iter(values.into_iter().take(self.elements()));
            if values.len() == self.elements() {
                self.range = Interval::around(&values);
                self.integers = values;
            }
        }
        self
    }

    pub(super) fn fixed(self, is_fixed: bool) -> Self {
        Self { is_fixed, ..self }
    }

    /// What a node that depends on the record may assume of this operand. A fixed index outside its range would fail every record,
    /// and so the trial. Anywhere else, a wrong range could fail only some records.
    pub(super) fn beside_a_record(&self, is_index: bool) -> Self {
        Self {
            range: self.range.filter(|_| is_index || !self.is_clipped),
            ..self.clone()
        }
    }

    /// A tensor whose values are all copied from this one.
    pub(super) fn selected(&self, shape: Vec<usize>) -> Self {
        Self {
            range: self.range,
            input: self.input,
            ..Self::new(self.datatype, shape)
        }
    }

    /// A tensor with the same values in the same order.
    pub(super) fn reshaped(&self, shape: Vec<usize>) -> Self {
        self.selected(shape).with_integers(self.integers.iter().copied())
    }

    /// The exact values of a vector.
    pub(super) fn vector(&self) -> Option<&[i64]> {
        (self.shape == [self.integers.len()]).then_some(&self.integers)
    }

    /// The exact value of its only element.
    pub(super) fn scalar(&self) -> Option<i64> {
        self.integers.first().copied().filter(|_| self.elements() == 1)
    }

    /// Whether all its values are valid indices into an axis of this size.
    pub(super) fn is_index_into(&self, size: usize) -> bool {
        self.range
            .is_some_and(|range| range.ends().iter().all(|end| position(*end, size).is_some()))
    }

    pub(super) fn elements(&self) -> usize {
        product(&self.shape)
    }

    pub(super) fn is_real(&self) -> bool {
        matches!(self.datatype, FLOAT | DOUBLE)
    }

    /// An axis, which counts from the end if it is negative.
    pub(super) fn axis(&self, axis: i64) -> Option<usize> {
        position(axis, self.shape.len())
    }
}

/// An index, which counts from the end if it is negative.
pub(super) fn position(index: i64, size: usize) -> Option<usize> {
    let size = i64::try_from(size).ok()?;
    require((-size..size).contains(&index))?;
    usize::try_from(index.rem_euclid(size)).ok()
}

/// Inclusive bounds. They have 32 bits, so that no integer type wraps within them.
#[derive(Clone, Copy)]
pub(super) struct Interval {
    pub(super) low: i32,
    high: i32,
}

impl Interval {
    pub(super) fn around(values: &[i64]) -> Option<Self> {
        Some(Self {
            low: i32::try_from(*values.iter().min()?).ok()?,
            high: i32::try_from(*values.iter().max()?).ok()?,
        })
    }

    pub(super) fn ends(self) -> [i64; 2] {
        [self.low.into(), self.high.into()]
    }
}

/// Adds what follows about the integers of an element-wise operator's result.
pub(super) fn evaluate(operator: &str, inputs: &[&Operand], mut result: Operand) -> Operand {
    let ends: Option<Vec<_>> = inputs
        .iter()
        .map(|input| input.range.map(Interval::ends))
        .collect();
    let Some(ends) = ends else { return result };
    result.range = match (operator, ends.as_slice()) {
        ("Add" | "Sub" | "Mul", &[[a, b], [c, d]]) => {
            let corners = [[a, c], [a, d], [b, c], [b, d]];
            Interval::around(&Vec::from_iter(
                corners.iter().filter_map(|pair| apply(operator, pair)),
            ))
        }
        ("Where", &[_, [a, b], [c, d]]) => Interval::around(&[a, b, c, d]),
        ("Not" | "And" | "Or" | "Equal", _) => Interval::around(&[0, 1]),
        _ => result.range,
    };
    result.with_integers((0..INTEGERS_MAX).map_while(|at| {
        let element = |input: &&Operand| input.scalar().or(input.integers.get(at).copied());
        let values: Vec<i64> = inputs.iter().map(element).collect::<Option<_>>()?;
        apply(operator, &values).filter(|value| i32::try_from(*value).is_ok())
    }))
}

/// The arguments have 32 bits, so nothing overflows.
fn apply(operator: &str, arguments: &[i64]) -> Option<i64> {
    Some(match (operator, arguments) {
        ("Add", [a, b]) => a + b,
        ("Sub", [a, b]) => a - b,
        ("Mul", [a, b]) => a * b,
        ("Div", [a, b]) if *b > 0 => a / b,
        ("Equal", [a, b]) => (a == b).into(),
        ("Where", [1, chosen, _] | [0, _, chosen]) => *chosen,
        _ => return None,
    })
}
