//! Reports of gradients: a vector of whole numbers of either sign whose Euclidean norm is bounded.
//!
//! A coordinate v in −B..=B, with the bound B of the norm, is the bits of an integer in `0..=B` and one more of weight −B: every
//! string of bits is in the range. After the coordinates come the bits of a slack s in `0..=B²`. What is to be zero is
//! Σv² + s − B². With up to 10,000 coordinates and B up to 2²⁸ all terms are far below the modulus, so this holds over the
//! integers, and Σv² ≤ B² follows from s ≥ 0.

use prio::field::FieldElement;
use prio::flp::FlpError;

use super::circuit::{Field, short_input};
use super::range::Range;
use crate::gradient::Shape;

/// What a shape of gradients asks of its reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Vector {
    length: usize,
    norm_max: u64,
    magnitude: Range,
    slack: Range,
}

impl Vector {
    pub(super) fn new(shape: Shape) -> Self {
        let norm_max = u64::from(shape.norm_max());
        Self {
            length: shape.len(),
            norm_max,
            magnitude: Range::new(norm_max),
            slack: Range::new(norm_max * norm_max),
        }
    }

    pub(super) fn input_len(&self) -> usize {
        self.length * (self.magnitude.bits + 1) + self.slack.bits
    }

    pub(super) fn output_len(&self) -> usize {
        self.length
    }

    pub(super) fn encode(&self, values: &[i64]) -> Result<Vec<Field>, FlpError> {
        let refused = |why: &str| FlpError::Encode(why.to_owned());
        if values.len() != self.length {
            return Err(refused("vector of another length"));
        }
        let mut slack = u128::from(self.norm_max).pow(2);
        let mut out = Vec::with_capacity(self.input_len());
        for value in values {
            let magnitude = value.unsigned_abs();
            slack = (u128::from(magnitude).checked_pow(2))
                .and_then(|square| slack.checked_sub(square))
                .ok_or_else(|| refused("norm above its bound"))?;
            let (low, sign) = if *value < 0 {
                (self.norm_max - magnitude, Field::one())
            } else {
                (magnitude, Field::zero())
            };
            self.magnitude.encode(low, &mut out);
            out.push(sign);
        }
        let slack = u64::try_from(slack).map_err(|_| refused("norm above its bound"))?;
        self.slack.encode(slack, &mut out);
        Ok(out)
    }

    /// The coordinates, and the slack. Linear, so it works on shares.
    pub(super) fn decode(&self, input: &[Field]) -> Result<(Vec<Field>, Field), FlpError> {
        let mut rest = input;
        let bound = Field::from(u128::from(self.norm_max));
        let mut coordinate = || {
            let low = self.magnitude.decode(&mut rest)?;
            let (&sign, after) = rest.split_first()?;
            rest = after;
            Some(low - bound * sign)
        };
        let values = (0..self.length)
            .map(|_| coordinate())
            .collect::<Option<Vec<Field>>>();
        let values = values.ok_or_else(short_input)?;
        let slack = self.slack.decode(&mut rest).ok_or_else(short_input)?;
        Ok((values, slack))
    }

    /// The square of the bound.
    pub(super) fn bound(&self) -> Field {
        Field::from(u128::from(self.norm_max).pow(2))
    }
}
