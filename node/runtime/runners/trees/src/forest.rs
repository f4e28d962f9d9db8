//! An ensemble that is ready to predict, with the instruction set of the CPU that it runs on.

use std::ops::{Add, AddAssign, Div};

use crate::budget::Budget;
use crate::codes::{Codes, Encoder, TILE};
use crate::ensemble::Ensemble;
use crate::tree::Tree;

/// The codes and sums of the rows that pass one tree before the next. They and a tree should stay in the second-level cache.
const CHUNK_BYTES: usize = 256 << 10;

/// A matrix in row-major order.
#[derive(Clone, Copy, Debug)]
pub enum Rows<'a> {
    Single(&'a [f32]),
    Double(&'a [f64]),
}

impl Rows<'_> {
    /// Without its first `count` values.
    #[must_use]
    pub fn after(self, count: usize) -> Self {
        match self {
            Self::Single(values) => Self::Single(values.get(count..).unwrap_or_default()),
            Self::Double(values) => Self::Double(values.get(count..).unwrap_or_default()),
        }
    }
}

/// The precision of a row, in which its leaves are added too.
pub(crate) trait Real: Copy + Into<f64> + Add<Output = Self> + AddAssign + Div<Output = Self> {
    fn rounded(value: f64) -> Self;
}

impl Real for f32 {
    #[inline(always)]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "ONNX Runtime rounds in the same places"
    )]
    fn rounded(value: f64) -> Self {
        value as Self
    }
}

impl Real for f64 {
    #[inline(always)]
    fn rounded(value: f64) -> Self {
        value
    }
}

/// The trees of one `TreeEnsembleRegressor`.
#[derive(Debug)]
pub struct Forest {
    encoder: Encoder,
    trees: Vec<Tree>,
    bases: Vec<f64>,
    divisor: f64,
    is_double: bool,
}

impl Forest {
    /// `None` if it exceeds the budget.
    pub(crate) fn new(ensemble: &Ensemble, mut budget: Budget) -> Option<Self> {
        let mut encoder = Encoder::new(ensemble.trees.iter().flat_map(|tree| &tree.splits));
        let mut bases = budget.table(0.0, ensemble.outputs)?;
        bases
            .iter_mut()
            .zip(&ensemble.bases)
            .for_each(|(own, base)| *own = *base);
        let trees = ensemble.trees.iter();
        let trees = trees.map(|tree| Tree::new(tree, &mut encoder, &mut budget));
        Some(Self {
            trees: trees.collect::<Option<_>>()?,
            encoder,
            bases,
            divisor: if ensemble.is_average {
                ensemble.trees.len() as f64
            } else {
                1.0
            },
            is_double: ensemble.is_double,
        })
    }

    /// The number of predictions for each row.
    #[must_use]
    pub const fn outputs(&self) -> usize {
        self.bases.len()
    }

    /// The fewest values that a row must have.
    #[must_use]
    pub fn width_min(&self) -> usize {
        self.encoder.width_min()
    }

    /// Whether it takes only [`Rows::Double`].
    #[must_use]
    pub const fn is_double(&self) -> bool {
        self.is_double
    }

    /// Writes [`Self::outputs`] predictions for each row of `width` values.
    ///
    /// # Panics
    /// If `width` is below [`Self::width_min`], or `predictions` is for more rows than there are.
    pub fn predict(&self, rows: Rows<'_>, width: usize, predictions: &mut [f32]) {
        assert!(width >= self.width_min(), "the rows lack a feature");
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") {
            #[expect(unsafe_code, reason = "the instruction set is chosen at run time")]
            // SAFETY: the CPU has AVX2.
            return unsafe { self.predict_with_avx2(rows, width, predictions) };
        }
        self.predict_portably(rows, width, predictions);
    }

    #[cfg(target_arch = "x86_64")]
    #[target_feature(enable = "avx2")]
    fn predict_with_avx2(&self, rows: Rows<'_>, width: usize, predictions: &mut [f32]) {
        self.predict_any(rows, width, predictions);
    }

    /// As [`Self::predict`], with only the instructions that every CPU of the architecture has, such as SSE2 or NEON.
    ///
    /// # Panics
    /// As [`Self::predict`].
    pub fn predict_portably(&self, rows: Rows<'_>, width: usize, predictions: &mut [f32]) {
        self.predict_any(rows, width, predictions);
    }

    /// Everything below is inlined, so that it is compiled for the caller's instruction set.
    #[inline(always)]
    fn predict_any(&self, rows: Rows<'_>, width: usize, predictions: &mut [f32]) {
        match rows {
            Rows::Single(values) => self.predict_in(values, width, predictions),
            Rows::Double(values) => self.predict_in(values, width, predictions),
        }
    }

    #[inline(always)]
    fn predict_in<T: Real>(&self, mut values: &[T], width: usize, predictions: &mut [f32]) {
        let (outputs, columns) = (self.outputs(), self.encoder.columns().max(1));
        let tile_bytes = TILE * (columns * size_of::<i16>() + outputs * size_of::<T>());
        let tiles = (CHUNK_BYTES / tile_bytes)
            .min(predictions.len().div_ceil(TILE * outputs))
            .max(1);
        let (mut codes, mut sums) = (vec![Codes([0; TILE]); tiles * columns], Vec::new());
        for chunk in predictions.chunks_mut(tiles * TILE * outputs) {
            sums.clear();
            sums.resize(chunk.len(), T::rounded(0.0));
            for (tile, sums) in codes.chunks_mut(columns).zip(sums.chunks(TILE * outputs)) {
                let rows;
                (rows, values) = values.split_at(sums.len() / outputs * width);
                self.encoder.encode(rows, width, tile);
            }
            for tree in &self.trees {
                for (tile, sums) in codes.chunks(columns).zip(sums.chunks_mut(TILE * outputs)) {
                    tree.add(tile, sums, outputs);
                }
            }
            for ((prediction, sum), base) in chunk.iter_mut().zip(&sums).zip(self.bases.iter().cycle()) {
                *prediction = f32::rounded((*sum / T::rounded(self.divisor) + T::rounded(*base)).into());
            }
        }
    }
}
