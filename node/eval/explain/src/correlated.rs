//! Columns that tell of each other. Shuffled alone, such a column makes rows that never occur, and seems to matter little
//! where the model can read the other one.
//!
//! Two columns of numbers are compared by Spearman's ρ, two of words by Cramér's V, one of each by the correlation ratio of
//! the ranks. Columns that a chain of strong pairs connects are one group.

use std::collections::BTreeMap;

use crate::statistics::Moments;
use crate::{Column, Correlated, Input, Place};

/// From which strength on a pair is named.
const STRONG: f64 = 0.7;
/// Fewest records, among which chance alone seldom gets that far.
const RECORDS_MIN: usize = 30;
/// Most records that are compared.
const RECORDS_MAX: usize = 2_000;
/// Most products of two values, over all pairs; wide tables are compared on fewer records.
const WORK_MAX: usize = 200_000_000;
/// Records for each word of a column, below which it is a name more than a category.
const RECORDS_OF_WORD: usize = 8;

/// The groups of correlated columns, each in the order of `columns`; `None` where there are too few records or too many
/// columns to tell.
#[must_use]
pub fn correlated(columns: &[Column], inputs: &[&Input]) -> Option<Vec<Correlated>> {
    let pairs = (columns.len() * columns.len() / 2).max(1);
    let count = inputs.len().min(RECORDS_MAX).min(WORK_MAX / pairs);
    if count < RECORDS_MIN {
        return None;
    }
    let some = (0..count).filter_map(|at| inputs.get(at * inputs.len() / count).copied());
    let some: Vec<&Input> = some.collect();
    let values: Vec<Option<Values>> = columns
        .iter()
        .map(|column| Values::of(&column.place, &some))
        .collect();
    let known = || {
        values
            .iter()
            .enumerate()
            .filter_map(|(at, values)| Some((at, values.as_ref()?)))
    };
    // Each column has the number of its group, and the strength of its strongest pair.
    let mut groups: Vec<(usize, f64)> = (0..columns.len()).map(|at| (at, 0.0)).collect();
    for (first, one) in known() {
        for (second, other) in known().filter(|(second, _)| *second > first) {
            let strength = one.strength(other);
            if strength >= STRONG {
                join(&mut groups, [first, second], strength);
            }
        }
    }
    let mut found: BTreeMap<usize, Correlated> = BTreeMap::new();
    for (column, (group, strength)) in columns
        .iter()
        .zip(groups)
        .filter(|(_, (_, strength))| *strength > 0.0)
    {
        let group = found.entry(group).or_default();
        group.columns.push(column.name.clone());
        group.strength = group.strength.max(strength.min(1.0));
    }
    Some(found.into_values().collect())
}

fn join(groups: &mut [(usize, f64)], pair: [usize; 2], strength: f64) {
    let [kept, gone] = pair.map(|at| groups.get(at).map_or(at, |(group, _)| *group));
    for (at, (group, strongest)) in groups.iter_mut().enumerate() {
        if *group == gone {
            *group = kept;
        }
        if pair.contains(&at) {
            *strongest = strongest.max(strength);
        }
    }
}

/// A column that varies.
#[derive(Debug)]
enum Values {
    /// Ranks with mean 0 and length 1.
    Ranks(Vec<f64>),
    /// The number of each record's word, and how many records each word has.
    Words(Vec<usize>, Vec<f64>),
}

impl Values {
    fn of(place: &Place, inputs: &[&Input]) -> Option<Self> {
        let number = |input: &&Input| {
            place
                .number(input)
                .or_else(|| place.text(input)?.trim().parse().ok())
        };
        if let Some(numbers) = inputs.iter().map(number).collect::<Option<Vec<f64>>>() {
            let mut sorted = numbers.clone();
            sorted.sort_by(f64::total_cmp);
            // Equal values share the middle of their places.
            let rank = |number: &f64| {
                let below = sorted.partition_point(|other| other.total_cmp(number).is_lt());
                (below + sorted.partition_point(|other| other.total_cmp(number).is_le())) as f64
            };
            let ranks: Vec<f64> = numbers.iter().map(rank).collect();
            let Moments { mean, squares, .. } = Moments::of(ranks.iter().copied());
            let scaled = ranks.iter().map(|rank| (rank - mean) / squares.sqrt());
            return (squares > 0.0).then(|| Self::Ranks(scaled.collect()));
        }
        let mut known = BTreeMap::new();
        let code = |input: &&Input| {
            let next = known.len();
            *known.entry(place.text(input).map(str::to_owned)).or_insert(next)
        };
        let codes: Vec<usize> = inputs.iter().map(code).collect();
        let counts = sums(&codes, known.len(), std::iter::repeat(1.0));
        (2..=inputs.len() / RECORDS_OF_WORD)
            .contains(&known.len())
            .then_some(Self::Words(codes, counts))
    }

    /// From 0 to 1.
    fn strength(&self, other: &Self) -> f64 {
        match (self, other) {
            (Self::Ranks(one), Self::Ranks(other)) => {
                one.iter().zip(other).map(|(a, b)| a * b).sum::<f64>().abs()
            }
            (Self::Ranks(ranks), Self::Words(codes, counts))
            | (Self::Words(codes, counts), Self::Ranks(ranks)) => {
                let by_word = sums(codes, counts.len(), ranks.iter().copied());
                let between = by_word.iter().zip(counts).map(|(sum, count)| sum * sum / count);
                between.sum::<f64>().sqrt()
            }
            (Self::Words(one, rows), Self::Words(other, columns)) => {
                let mut table: BTreeMap<(usize, usize), f64> = BTreeMap::new();
                for (row, column) in one.iter().zip(other) {
                    *table.entry((*row, *column)).or_default() += 1.0;
                }
                let cell = |((row, column), count): (&(usize, usize), &f64)| {
                    Some(count * count / (rows.get(*row)? * columns.get(*column)?))
                };
                let phi = table.iter().filter_map(cell).sum::<f64>() - 1.0;
                (phi.max(0.0) / (rows.len().min(columns.len()) - 1) as f64).sqrt()
            }
        }
    }
}

/// Values added up by the word of their record.
fn sums(codes: &[usize], words: usize, values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut sums = vec![0.0; words];
    for (code, value) in codes.iter().zip(values) {
        if let Some(sum) = sums.get_mut(*code) {
            *sum += value;
        }
    }
    sums
}
