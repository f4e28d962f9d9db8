//! Reports of statistics: one sum for each entry of a schema.
//!
//! The input holds the bits of n (with max = cap), and for every other entry the bits of its value v (with max =
//! `per_record_max · cap`), followed by those of a slack s for each [`Limit`] that ends with it. What is to be zero is
//! Σv + s − `per_record`·n − `constant`. All terms are far below the modulus, so this holds over the integers, and the limit follows
//! from the range of s.

use prio::field::FieldElement as _;
use prio::flp::FlpError;

use super::circuit::{Field, short_input};
use super::range::Range;
use crate::schema::{Entry, Limit, Measurement, Schema};

/// An entry, with the limits that end with it and the ranges of their slacks.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Bounded {
    entry: Entry,
    range: Range,
    limits: Vec<(Limit, Range)>,
}

/// What a schema asks of its reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statistics {
    /// The record count comes first.
    entries: Vec<Bounded>,
}

impl Statistics {
    pub(super) fn new(schema: &Schema) -> Self {
        let mut limits = schema.limits().into_iter().peekable();
        let bounded = |(at, entry): (usize, &Entry)| {
            let own = std::iter::from_fn(|| limits.next_if(|limit| limit.entries.last() == Some(&at)));
            let with_range = |limit: Limit| {
                let range = Range::new(limit.slack_max);
                (limit, range)
            };
            Bounded {
                entry: *entry,
                range: Range::new(u64::from(entry.per_record_max) * u64::from(schema.cap())),
                limits: own.map(with_range).collect(),
            }
        };
        Self {
            entries: schema.entries().iter().enumerate().map(bounded).collect(),
        }
    }

    fn limits(&self) -> impl Iterator<Item = &(Limit, Range)> {
        self.entries.iter().flat_map(|bounded| &bounded.limits)
    }

    pub(super) fn input_len(&self) -> usize {
        let values: usize = self.entries.iter().map(|bounded| bounded.range.bits).sum();
        values + self.limits().map(|(_, range)| range.bits).sum::<usize>()
    }

    pub(super) fn output_len(&self) -> usize {
        self.entries.len()
    }

    /// Conditions beside that every input is a bit.
    pub(super) fn conditions(&self) -> usize {
        self.limits().count()
    }

    pub(super) fn encode(&self, measurement: &Measurement) -> Result<Vec<Field>, FlpError> {
        let values = measurement.values();
        if values.len() != self.entries.len() {
            return Err(FlpError::Encode("measurement of another schema".to_owned()));
        }
        let mut out = Vec::with_capacity(self.input_len());
        for (bounded, &value) in self.entries.iter().zip(values) {
            bounded.range.encode(value, &mut out);
            for (limit, range) in &bounded.limits {
                let slack = limit.slack(values);
                let slack = slack.ok_or_else(|| FlpError::Encode("value above its bound".to_owned()))?;
                range.encode(slack, &mut out);
            }
        }
        Ok(out)
    }

    /// The values and the slacks.
    fn decode(&self, mut input: &[Field]) -> Result<[Vec<Field>; 2], FlpError> {
        let (mut values, mut slacks) = (Vec::with_capacity(self.entries.len()), Vec::new());
        for bounded in &self.entries {
            values.push(bounded.range.decode(&mut input).ok_or_else(short_input)?);
            for (_, range) in &bounded.limits {
                slacks.push(range.decode(&mut input).ok_or_else(short_input)?);
            }
        }
        Ok([values, slacks])
    }

    /// What is zero in a valid report. `one_share` is this party's share of the constant 1.
    pub(super) fn check(&self, input: &[Field], one_share: Field) -> Result<Vec<Field>, FlpError> {
        let [values, slacks] = self.decode(input)?;
        let value = |at: &usize| values.get(*at).copied().unwrap_or_else(Field::zero);
        let check = |((limit, _), slack): (&(Limit, Range), Field)| {
            let bound = element(limit.per_record) * value(&0) + element(limit.constant) * one_share;
            limit
                .entries
                .iter()
                .map(value)
                .fold(slack - bound, |sum, value| sum + value)
        };
        Ok(self.limits().zip(slacks).map(check).collect())
    }

    /// The entries as they are released: weighted, some centred.
    pub(super) fn output(&self, input: &[Field]) -> Result<Vec<Field>, FlpError> {
        let [values, _] = self.decode(input)?;
        let records = *values.first().ok_or_else(short_input)?;
        let released = |(Bounded { entry, .. }, value): (&Bounded, Field)| {
            let centred = value + value - element(entry.per_record_max.into()) * records;
            element(entry.weight) * if entry.centred { centred } else { value }
        };
        Ok(self.entries.iter().zip(values).map(released).collect())
    }
}

fn element(value: u64) -> Field {
    Field::from(u128::from(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use prio::field::FieldElementWithInteger;

    #[test]
    fn the_largest_schema_keeps_all_terms_far_below_the_modulus() {
        let largest = u128::from(crate::schema::CAP_MAX) * 1024 * 4;
        assert!(largest < Field::modulus() / (1 << 80));
    }
}
