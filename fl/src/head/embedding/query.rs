//! The features of a query, and its nDCG@10 under a matrix.
//!
//! ```text
//! its embedding ‖ that of its most relevant passage ‖ ideal DCG ‖ own passages ‖ each judgement: position, grade ‖ each own passage
//! ```
//!
//! A position is one among its own passages or, if it has none, in the corpus.

use std::borrow::Cow;

use super::Matrix;
use crate::cast::to_usize;
use crate::head::finite;
use crate::head::kernel::{dot, flush, is_usable, normalise};

/// Most relevant passages of a query that can be found. Those with the highest grades are taken.
pub const JUDGEMENTS_MAX: usize = 64;
/// The rank at which nDCG stops.
const TOP: usize = 10;

/// The number of features of a query with up to so many own passages.
#[must_use]
pub const fn dimension(width: usize, passages: usize) -> usize {
    (2 + passages) * width + 2 + 2 * JUDGEMENTS_MAX
}

/// A vector of this width at unit length, without tiny numbers; `None` for a failure.
#[must_use]
pub fn unit(vector: &[f32], width: usize) -> Option<Vec<f32>> {
    let mut vector = is_usable(vector, width).then(|| vector.to_vec())?;
    normalise(&mut vector);
    Some(vector.into_iter().map(flush).collect())
}

/// What a passage adds to the DCG at this rank, from 0.
fn discounted(grade: f64, rank: usize) -> f64 {
    f64::from(rank < TOP) * grade / libm::log2(rank as f64 + 2.0)
}

/// A query, as read from its features.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    vector: &'a [f32],
    passage: &'a [f32],
    ideal: f32,
    judgements: &'a [[f32; 2]],
    own: &'a [f32],
}

impl<'a> Query<'a> {
    /// The features of a query, from its embedding and those of its `own` passages, or else the [`unit`] embeddings of a `corpus`.
    /// Each judgement has its passage's position, if that can be found, and its grade. `None` if an embedding is a failure.
    #[must_use]
    pub fn features(
        (vector, width): (&[f32], usize),
        (own, corpus): (&[Vec<f32>], &[f32]),
        mut judgements: Vec<(Option<usize>, u32)>,
    ) -> Option<Vec<f32>> {
        let own_vectors = own.iter().map(|passage| unit(passage, width));
        let own_vectors = own_vectors.collect::<Option<Vec<_>>>()?.concat();
        let passages = if own.is_empty() { corpus } else { &own_vectors };
        judgements.retain(|(_, grade)| *grade > 0);
        judgements.sort_by_key(|(_, grade)| std::cmp::Reverse(*grade));
        let best = judgements.iter().take(TOP).enumerate();
        let ideal: f64 = best
            .map(|(rank, (_, grade))| discounted((*grade).into(), rank))
            .sum();
        let found = |(position, grade): (Option<usize>, u32)| {
            let passage = passages.chunks_exact(width).nth(position?)?;
            Some((passage, [position? as f32, grade as f32]))
        };
        let found = Vec::from_iter(judgements.into_iter().filter_map(found).take(JUDGEMENTS_MAX));
        let mut features = unit(vector, width)?;
        features.extend(found.first().into_iter().flat_map(|(passage, _)| *passage));
        features.resize(2 * width, 0.0);
        features.extend([finite(ideal.max(1.0)), own.len() as f32]);
        features.extend(found.iter().flat_map(|(_, judgement)| judgement));
        features.resize(dimension(width, 0), 0.0);
        features.extend(own_vectors);
        Some(features)
    }

    /// Reads [`Self::features`], which may be padded; `None` for a failure.
    #[must_use]
    pub fn read(width: usize, features: &'a [f32]) -> Option<Self> {
        let (vector, rest) = features.split_at_checked(width)?;
        let (passage, rest) = rest.split_at_checked(width)?;
        let (&[ideal, count], rest) = rest.split_first_chunk()?;
        let (judgements, rest) = rest.split_at_checked(2 * JUDGEMENTS_MAX)?;
        let own = rest.get(..to_usize(count.into()).checked_mul(width)?)?;
        (ideal >= 1.0).then_some(Self {
            vector,
            passage,
            ideal,
            judgements: judgements.as_chunks().0,
            own,
        })
    }

    /// Its embedding and that of its most relevant passage, if it has one.
    pub(super) fn pair(&self) -> Option<[&'a [f32]; 2]> {
        let [_, grade] = self.judgements.first()?;
        (*grade > 0.0).then_some([self.vector, self.passage])
    }

    /// Whether it has a relevant passage to train with.
    #[must_use]
    pub fn has_passage(&self) -> bool {
        self.pair().is_some()
    }
}

/// Ranks passages by the cosine of their embeddings times a matrix.
#[derive(Debug)]
pub struct Ranker<'a> {
    matrix: Option<&'a Matrix>,
    corpus: Cow<'a, [f32]>,
}

impl<'a> Ranker<'a> {
    /// `corpus` has [`unit`] embeddings, and is empty if queries have their own passages. Without a matrix they stay as they are.
    #[must_use]
    pub fn new(matrix: Option<&'a Matrix>, corpus: &'a [f32]) -> Self {
        Self {
            matrix,
            corpus: multiplied(matrix, corpus),
        }
    }

    /// A query's nDCG@10. Of passages with equal scores, the later one ranks first.
    #[must_use]
    pub fn ndcg(&self, query: &Query<'_>) -> f64 {
        let (vector, own) = (
            multiplied(self.matrix, query.vector),
            multiplied(self.matrix, query.own),
        );
        let passages = if own.is_empty() { &self.corpus } else { &own };
        let scores = Vec::from_iter(
            passages
                .chunks_exact(vector.len())
                .map(|passage| dot(&vector, passage)),
        );
        let gain = |&[position, grade]: &[f32; 2]| {
            let (before, rest) = scores.split_at_checked(to_usize(position.into()))?;
            let (own, after) = rest.split_first().filter(|_| grade > 0.0)?;
            let higher = before.iter().filter(|score| *score > own).count();
            let rank = higher + after.iter().filter(|score| *score >= own).count();
            Some(discounted(grade.into(), rank))
        };
        (query.judgements.iter().filter_map(gain).sum::<f64>() / f64::from(query.ideal)).clamp(0.0, 1.0)
    }
}

fn multiplied<'v>(matrix: Option<&Matrix>, vectors: &'v [f32]) -> Cow<'v, [f32]> {
    matrix.map_or(Cow::Borrowed(vectors), |matrix| {
        vectors
            .chunks_exact(matrix.size())
            .flat_map(|vector| matrix.embed(vector))
            .collect()
    })
}
