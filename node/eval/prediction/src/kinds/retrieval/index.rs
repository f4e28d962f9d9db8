//! Exact search of one model's embeddings of a corpus. It holds the vectors and ids, and no text.

use fieldmark_tensors::Tensor;
use ndarray::Array2;

use super::{DEPTH, Embedder, Hit, best_first};
use crate::RecordError;
use crate::outputs::broken;

/// The embeddings of a corpus, in the blocks in which they were added, so that they are never copied.
#[derive(Debug, Default)]
pub struct Index {
    blocks: Vec<(Vec<String>, Array2<f32>)>,
}

impl Index {
    /// Adds passages, with the model's outputs for [`Embedder::inputs`] of their texts.
    ///
    /// # Errors
    /// The outputs are not one finite vector for each.
    pub fn add(
        &mut self,
        embedder: &Embedder,
        ids: Vec<String>,
        outputs: &[Tensor],
    ) -> Result<(), RecordError> {
        let vectors = self.vectors(embedder, outputs)?;
        if vectors.nrows() != ids.len() {
            return Err(RecordError::Answered {
                asked: ids.len(),
                answered: vectors.nrows(),
            });
        }
        // The copy has no spare capacity.
        self.blocks.push((ids, vectors.to_owned()));
        Ok(())
    }

    /// The id and the embedding of each passage.
    pub fn passages(&self) -> impl Iterator<Item = (&str, &[f32])> {
        self.blocks.iter().flat_map(|(ids, vectors)| {
            let rows = vectors.as_slice().unwrap_or_default().chunks(vectors.ncols());
            ids.iter().map(String::as_str).zip(rows)
        })
    }

    /// The best passages for each of the embedded queries.
    pub(super) fn search(
        &self,
        embedder: &Embedder,
        outputs: &[Tensor],
    ) -> Result<Vec<Vec<Hit>>, RecordError> {
        let queries = self.vectors(embedder, outputs)?;
        let mut best = vec![
            Best {
                hits: Vec::new(),
                floor: f64::NEG_INFINITY
            };
            queries.nrows()
        ];
        for (ids, vectors) in &self.blocks {
            for (best, scores) in best.iter_mut().zip(queries.dot(&vectors.t()).rows()) {
                let scored = scores.iter().map(|score| f64::from(*score) + 0.0).zip(ids);
                best.hits.extend(scored.filter(|(score, _)| *score >= best.floor));
                if best.hits.len() >= 2 * DEPTH {
                    best.trim();
                }
            }
        }
        best.iter_mut().for_each(Best::trim);
        let hit = |(score, id): (f64, &String)| Hit {
            id: Some(id.clone()),
            index: None,
            score,
        };
        Ok(best
            .into_iter()
            .map(|best| best.hits.into_iter().map(hit).collect())
            .collect())
    }

    fn vectors(&self, embedder: &Embedder, outputs: &[Tensor]) -> Result<Array2<f32>, RecordError> {
        let vectors = embedder.vectors(outputs)?;
        match self.blocks.first() {
            Some((_, first)) if first.ncols() != vectors.ncols() => {
                Err(broken(&embedder.output, "its vectors differ in length"))
            }
            _ => Ok(vectors),
        }
    }
}

/// The candidates of one query so far, and the score below which a passage cannot join them.
#[derive(Clone)]
struct Best<'i> {
    hits: Vec<(f64, &'i String)>,
    floor: f64,
}

impl Best<'_> {
    fn trim(&mut self) {
        self.hits.sort_unstable_by(best_first);
        self.hits.truncate(DEPTH);
        self.floor = self.hits.get(DEPTH - 1).map_or(self.floor, |(score, _)| *score);
    }
}
