//! A company's own matrix, without noise. It whitens the differences between its queries and their passages:
//!
//! ```text
//! H = (I − 0.8 mmᵀ)(0.4 I + 0.6 A)     matrix = H (I + S / 0.4)^−½
//! ```
//!
//! A is a campaign's matrix, or else I. m and S are the company's own, from the embeddings before A and after H. The result is not private.

use std::collections::BTreeMap;

use super::matrix::spectrum;
use super::{CENTRE_DAMPING, Matrix, Query, Ranker};
use crate::head::anchored::{self, Refitted};
use crate::head::kernel::{add_scaled, difference};
use crate::splitmix::mixed;

/// The fraction of a campaign's change that is kept.
const KEPT: f32 = 0.6;
/// The eigenvalue at which a direction's variance is halved.
const PENALTY: f64 = 0.4;
const FOLDS: u64 = 4;
/// Cross-validation scores at most so many queries.
const VALIDATED_MAX: usize = 600;

/// The matrix that undoes a campaign's. `None` if that is nearly singular, which no campaign's is.
#[must_use]
pub fn inverse(matrix: &Matrix) -> Option<Matrix> {
    let (size, transposed) = (matrix.size(), matrix.transposed());
    let square = transposed
        .then(matrix)
        .values()
        .iter()
        .copied()
        .map(f64::from)
        .collect();
    let inverted = |(value, direction): (f64, Vec<f32>)| (value > 1e-5).then(|| (1.0 / value, direction));
    let factors: Vec<_> = spectrum(square, size)
        .into_iter()
        .map(inverted)
        .collect::<Option<_>>()?;
    Some(Matrix::scaling(size, &factors).then(&transposed))
}

/// Fits a matrix for these queries, each with its [unit](anchored::Row::unit). If a campaign made their model, `campaign` has its matrix
/// and the [`inverse`]. The result applies to that model's embeddings too.
#[must_use]
pub fn refit(
    (queries, width): (&[(Query<'_>, u64)], usize),
    corpus: &[f32],
    campaign: Option<&[Matrix; 2]>,
) -> Refitted<Matrix> {
    let undone =
        |vector: &[f32]| campaign.map_or_else(|| vector.to_vec(), |[_, inverse]| inverse.embed(vector));
    let pair = |(query, unit): &(Query<'_>, u64)| Some((query.pair()?.map(undone), mixed(*unit) % FOLDS));
    let pairs = Vec::from_iter(queries.iter().filter_map(pair));
    let anchor = campaign.map_or_else(
        || Matrix::identity(width),
        |[matrix, _]| matrix.clone().towards_identity(KEPT),
    );
    let fit = |left_out: Option<u64>| {
        let fitted = pairs.iter().filter(|(_, fold)| Some(*fold) != left_out);
        let own = whitened(&Vec::from_iter(fitted.map(|(pair, _)| pair)), anchor.clone());
        campaign.map(|[_, inverse]| inverse.then(&own)).unwrap_or(own)
    };
    let (given, mut gains, mut validated) = (Ranker::new(None, corpus), BTreeMap::<u64, f64>::new(), 0);
    for fold in 0..FOLDS {
        if validated == VALIDATED_MAX {
            break;
        }
        let matrix = fit(Some(fold));
        let ranker = Ranker::new(Some(&matrix), corpus);
        let own = queries.iter().filter(|(_, unit)| mixed(*unit) % FOLDS == fold);
        for (query, unit) in own.take(VALIDATED_MAX - validated) {
            *gains.entry(*unit).or_default() += ranker.ndcg(query) - given.ndcg(query);
            validated += 1;
        }
    }
    Refitted {
        model: fit(None),
        evidence: anchored::evidence(gains, queries.len()),
    }
}

fn whitened(pairs: &[&[Vec<f32>; 2]], anchor: Matrix) -> Matrix {
    let size = anchor.size();
    let mut centre = vec![0.0; size];
    for vector in pairs.iter().copied().flatten() {
        add_scaled(&mut centre, 1.0, vector);
    }
    let anchor = anchor.after_damping(&centre, CENTRE_DAMPING);
    let mut scatter = vec![0.0; size * size];
    for [query, passage] in pairs {
        let u = anchor.embed(&difference(query, passage));
        for (row, own) in scatter.chunks_exact_mut(size).zip(&u) {
            add_scaled(row, *own, &u);
        }
    }
    let mut factors = spectrum(scatter.into_iter().map(f64::from).collect(), size);
    for (value, _) in &mut factors {
        *value = 1.0 / (1.0 + value.max(0.0) / PENALTY).sqrt();
    }
    anchor.then(&Matrix::scaling(size, &factors))
}
