//! How an author's records become the bins and counts of a reference: as they are, or with noise.

use std::collections::BTreeSet;

use super::{Calibration, Distribution, NoisyBins, Sample, categories};

/// Exact bins of a feature: deciles.
const BINS: usize = 10;

/// What a reference may tell of the records that it is made from.
#[derive(Debug)]
pub enum Binning {
    /// Everything: edges are values and counts are exact. For data that is public.
    Exact,
    /// What (ε, δ) allows.
    Noisy(Box<NoisyBins>),
}

impl Binning {
    /// Which of so many records the reference is made of: all, or about `most` where there are more. Asked once for a
    /// reference. Public data gives the same ones each time.
    #[must_use]
    pub fn sample(&mut self, records: u64, most: u64) -> Sample {
        match self {
            Self::Exact => Sample::new([0; 32], most, records),
            Self::Noisy(bins) => bins.sample(records, most),
        }
    }

    /// How a feature is distributed; nothing if it does not vary, or noise hides that it does.
    #[must_use]
    pub fn distribution(&mut self, name: String, values: Vec<f64>, not_finite: u64) -> Option<Distribution> {
        match self {
            Self::Exact => deciles(name, values, not_finite),
            Self::Noisy(bins) => bins.distribution(name, values, not_finite),
        }
    }

    /// How a feature is distributed whose values are among the `possible` categories; nothing if none of them is frequent.
    pub(super) fn categories(
        &mut self,
        name: String,
        values: &[f64],
        possible: &BTreeSet<u32>,
    ) -> Option<Distribution> {
        let count = |category: &u32| {
            values
                .iter()
                .filter(|value| **value == f64::from(*category))
                .count() as u64
        };
        let counts = possible.iter().map(|category| (*category, count(category)));
        match self {
            Self::Exact => {
                let counts: Vec<_> = counts.map(|(category, count)| (category, count as f64)).collect();
                categories::distribution(name, &counts, 0.0)
            }
            Self::Noisy(bins) => bins.categories(name, &counts.collect::<Vec<_>>()),
        }
    }

    /// Records by answer; none if there are none, or noise hides them.
    #[must_use]
    pub fn answers(&mut self, counts: Vec<u64>) -> Vec<u64> {
        match self {
            Self::Exact if counts.iter().all(|count| *count == 0) => Vec::new(),
            Self::Exact => counts,
            Self::Noisy(bins) => bins.answers(&counts),
        }
    }

    /// Right answers by confidence; nothing if there are none, or noise hides them.
    #[must_use]
    pub fn calibration(&mut self, found: Calibration) -> Option<Calibration> {
        match self {
            Self::Exact => Some(found).filter(|found| found.total() > 0),
            Self::Noisy(bins) => bins.calibration(&found),
        }
    }
}

/// Values in deciles; nothing if they never vary.
fn deciles(name: String, mut values: Vec<f64>, not_finite: u64) -> Option<Distribution> {
    values.sort_by(f64::total_cmp);
    let least = *values.first()?;
    let at = |part: usize| values.get(values.len() * part / BINS).copied();
    let mut edges: Vec<f64> = (1..BINS).filter_map(at).filter(|edge| *edge > least).collect();
    edges.dedup();
    if edges.is_empty() {
        // More than nine tenths are the least value: one border above it.
        edges.push(values.iter().copied().find(|value| *value > least)?);
    }
    let mut found = Distribution {
        name,
        counts: vec![0; edges.len() + 1],
        edges,
        not_finite,
    };
    for value in &values {
        let bin = found.bin(*value)?;
        *found.counts.get_mut(bin)? += 1;
    }
    Some(found)
}
