//! The public basis in which a last layer is trained.
//!
//! A fine-tuned network's features are collapsed: two directions hold 90% of DistilBERT's variance, and would take nearly all of a clipped
//! gradient. Generated inputs reveal those directions as well as real ones do. Inference differs between machines, so the author
//! publishes the basis, and nobody recomputes it.

use super::{PublicRow, Row, flushed};
use crate::cast::to_usize;
use crate::head::kernel::{add_scaled, dot, is_usable, norm, normalise, scale};
use crate::head::plan::leading;
use crate::head::{HeadError, Label, Linear, Projection, finite};
use crate::synthetic::Draws;

/// So many leading directions are scaled down to the variance of the next one.
const FLATTENED: usize = 16;
/// Smaller fractions of the whole variance are rounding errors.
const VARIANCE_MIN: f32 = 1e-6;

/// An origin, directions in order of their variance, and any public rows.
#[derive(Clone, Debug, PartialEq)]
pub struct Basis(Projection, Vec<PublicRow>);

impl Basis {
    /// The basis of a layer's inputs on probes, scaled so that their mean squared norm is 1. `directions` is at most `width`.
    ///
    /// # Errors
    /// Fewer than half of the vectors are finite, non-zero and of that width, or they are all equal.
    pub fn of_probes(vectors: &[Vec<f32>], width: usize, directions: usize) -> Result<Self, HeadError> {
        let (origin, centred, total) = centred(vectors, width)?;
        let found = leading(&centred, (width, directions), VARIANCE_MIN, &mut Draws::seeded(0));
        let variance = |direction: &[f32]| -> f32 {
            let along = centred.chunks_exact(width).map(|row| dot(row, direction));
            along.map(|value| value * value).sum()
        };
        let mut found = Vec::from_iter(
            found
                .into_iter()
                .map(|direction| (variance(&direction), direction)),
        );
        found.sort_by(|one, other| other.0.total_cmp(&one.0));
        let significant = found
            .iter()
            .map(|(variance, _)| *variance)
            .filter(|own| *own > VARIANCE_MIN);
        let level = significant.take(FLATTENED + 1).last().unwrap_or(VARIANCE_MIN);
        let square = total * f64::from(found.iter().map(|(variance, _)| variance.min(level)).sum::<f32>());
        let mut matrix = Vec::new();
        for (variance, mut direction) in found {
            scale(
                &mut direction,
                finite((f64::from(level / variance.max(level)) / square).sqrt()),
            );
            matrix.append(&mut direction);
        }
        Self::new(&origin, &matrix)
    }

    /// The same directions at unit length, and with the origin at zero.
    ///
    /// # Errors
    /// As [`Self::of_probes`].
    pub fn orthonormal(vectors: &[Vec<f32>], width: usize, directions: usize) -> Result<Self, HeadError> {
        let (_, centred, _) = centred(vectors, width)?;
        let found = leading(
            &centred,
            (width, directions),
            0.05 / directions as f32,
            &mut Draws::seeded(0),
        );
        Self::new(&vec![0.0; width], &found.concat())
    }

    /// Tiny numbers become zero. Their products could be subnormal, which would make some records slow.
    fn new(origin: &[f32], matrix: &[f32]) -> Result<Self, HeadError> {
        Projection::new(flushed(origin), flushed(matrix)).map(|projection| Self(projection, Vec::new()))
    }

    /// With these public rows of the `parent`'s original domain. It leaves out failures, and copies, which would be measured after
    /// they were replayed.
    #[must_use]
    pub fn with_public_rows<'r>(mut self, parent: &Linear, rows: impl IntoIterator<Item = Row<'r>>) -> Self {
        for Row { input, label } in rows {
            let row = PublicRow {
                coordinates: self.coordinates(input, self.directions()),
                logits: flushed(&parent.apply(input)),
                class: match label {
                    Some(Label::Class(class)) if class < parent.outputs() => Some(class),
                    _ => None,
                },
            };
            let is_finite = row
                .coordinates
                .iter()
                .chain(&row.logits)
                .all(|number| number.is_finite());
            let is_new = self
                .1
                .iter()
                .all(|known| known.coordinates != row.coordinates || known.logits != row.logits);
            if is_usable(input, self.width()) && is_finite && is_new {
                self.1.push(row);
            }
        }
        self
    }

    /// Its public rows.
    #[must_use]
    pub fn public_rows(&self) -> &[PublicRow] {
        &self.1
    }

    /// The origin, each direction and then each public row, as little-endian FP32.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let rows = self.1.iter().flat_map(|row| {
            let class = row.class.map_or(-1.0, |class| class as f32);
            row.coordinates.iter().chain(&row.logits).copied().chain([class])
        });
        let numbers = self.0.mean().iter().chain(self.0.matrix()).copied().chain(rows);
        numbers.flat_map(f32::to_le_bytes).collect()
    }

    /// The inverse of [`Self::encode`]; `None` if the size does not fit these numbers of inputs, directions and classes, or a number
    /// is not finite.
    #[must_use]
    pub fn decode(bytes: &[u8], [width, directions, classes]: [usize; 3]) -> Option<Self> {
        let (numbers, rest) = bytes.as_chunks::<4>();
        let numbers = Vec::from_iter(numbers.iter().copied().map(f32::from_le_bytes));
        let (origin, others) = numbers.split_at_checked(width)?;
        let (matrix, rows) = others.split_at_checked(width.checked_mul(directions)?)?;
        let rows = rows.chunks_exact(directions.checked_add(classes)?.checked_add(1)?);
        if !(rest.is_empty()
            && rows.remainder().is_empty()
            && numbers.iter().all(|number| number.is_finite()))
        {
            return None;
        }
        let row = |numbers: &[f32]| {
            let (class, numbers) = numbers.split_last()?;
            let (coordinates, logits) = numbers.split_at_checked(directions)?;
            Some(PublicRow {
                coordinates: flushed(coordinates),
                logits: flushed(logits),
                class: Some(to_usize((*class).into())).filter(|own| *class >= 0.0 && *own < classes),
            })
        };
        Some(Self(
            Self::new(origin, matrix).ok()?.0,
            rows.map(row).collect::<Option<_>>()?,
        ))
    }

    pub(in crate::head) fn width(&self) -> usize {
        self.0.inputs()
    }

    pub(in crate::head) fn directions(&self) -> usize {
        self.0.dimension()
    }

    pub(super) fn origin(&self) -> &[f32] {
        self.0.mean()
    }

    pub(in crate::head) fn rows(&self) -> impl Iterator<Item = &[f32]> {
        self.0.matrix().chunks_exact(self.width())
    }

    /// The first entries of P(x − o).
    pub(in crate::head) fn coordinates(&self, input: &[f32], count: usize) -> Vec<f32> {
        flushed(&self.0.coordinates(input, count))
    }
}

/// The mean of the usable vectors; their differences from it, scaled so that the variances add up to 1; and their total variance.
fn centred(vectors: &[Vec<f32>], width: usize) -> Result<(Vec<f32>, Vec<f32>, f64), HeadError> {
    let usable = Vec::from_iter(vectors.iter().filter(|vector| is_usable(vector, width)));
    if 2 * usable.len() < vectors.len() || usable.iter().all(|vector| Some(vector) == usable.first()) {
        return Err(HeadError::Invalid(
            "it fails on generated inputs, or gives them all the same features",
        ));
    }
    let mut origin = vec![0.0; width];
    for vector in &usable {
        add_scaled(&mut origin, 1.0 / usable.len() as f32, vector);
    }
    let mut centred = Vec::from_iter(usable.iter().flat_map(|vector| vector.iter().copied()));
    for row in centred.chunks_exact_mut(width) {
        add_scaled(row, -1.0, &origin);
    }
    let total = norm(&centred).powi(2) / usable.len() as f64;
    normalise(&mut centred);
    Ok((origin, centred, total))
}
