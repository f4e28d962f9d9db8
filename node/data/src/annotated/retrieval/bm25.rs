//! Candidates for rerankers: BM25 with Lucene's IDF on lower-case words, without stemming.
//!
//! The queries are indexed, and the corpus is streamed past them twice. The candidates of a query depend on no other query.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::stash::{Slot, Stash};
use super::{Corpus, ranked};
use crate::annotated::{Items, check_count, digest};
use crate::{DataError, Relevance};

/// The parameters of BEIR's baseline.
const K1: f64 = 0.9;
const B: f64 = 0.4;

/// The best passages so far: the bits of a score, which sort as it does, and a hash that breaks ties.
type Best = BinaryHeap<Reverse<((u64, u128), Slot)>>;

#[derive(Default)]
struct Term {
    /// The queries that contain it, once for each occurrence.
    queries: Vec<usize>,
    /// The number of passages that contain it.
    passages: f64,
}

/// Gives each of the `items` its `count` best passages. `preview` is another reading of them.
pub(super) fn with_candidates(
    corpus: &Corpus,
    count: usize,
    preview: Items,
    items: Items,
) -> Result<Items, DataError> {
    let (mut terms, mut best) = (BTreeMap::<String, Term>::new(), Vec::new());
    for item in preview {
        let item = item?;
        if item.target.is_some() {
            for word in words(&item.view.words().unwrap_or_default().to_lowercase()) {
                terms.entry(word.to_owned()).or_default().queries.push(best.len());
            }
            best.push(Best::new());
            check_count(&item.origin.path, "candidates of all queries", best.len() * count)?;
        }
    }
    let (stash, mut best) = (search(corpus, terms, count, &mut best)?, best.into_iter());
    Ok(Box::new(items.map(move |item| {
        let mut item = item?;
        if let Some(target) = &item.target {
            let Relevance { grades, .. } =
                serde_json::from_str(target).map_err(|error| item.origin.error(error))?;
            let passages = best
                .next()
                .into_iter()
                .flatten()
                .map(|Reverse((_, slot))| stash.get(slot))
                .collect::<Result<_, _>>()?;
            (item.view, item.target) =
                ranked(item.view.words().unwrap_or_default().to_owned(), grades, passages);
        }
        Ok(item)
    })))
}

fn search(
    corpus: &Corpus,
    mut terms: BTreeMap<String, Term>,
    count: usize,
    best: &mut [Best],
) -> Result<Stash, DataError> {
    let (mut passages, mut total_length) = (0.0, 0.0);
    for passage in corpus.passages()? {
        for (word, frequency) in frequencies(&passage?.text.to_lowercase()) {
            terms
                .get_mut(word)
                .into_iter()
                .for_each(|term| term.passages += 1.0);
            total_length += frequency;
        }
        passages += 1.0;
    }
    let (mut stash, mut scores) = (Stash::new()?, vec![0.0_f64; best.len()]);
    for passage in corpus.passages()? {
        let passage = passage?;
        let text = passage.text.to_lowercase();
        let frequencies = frequencies(&text);
        let saturation = K1 * (1.0 - B + B * frequencies.values().sum::<f64>() * passages / total_length);
        for (term, frequency) in frequencies
            .into_iter()
            .filter_map(|(word, frequency)| Some((terms.get(word)?, frequency)))
        {
            let weight = f64::ln_1p((passages - term.passages + 0.5) / (term.passages + 0.5)) * frequency
                / (frequency + saturation);
            for query in &term.queries {
                scores
                    .get_mut(*query)
                    .into_iter()
                    .for_each(|score| *score += weight);
            }
        }
        let (hash, mut stored) = (digest(&passage.text), None);
        for (best, score) in best.iter_mut().zip(&mut scores) {
            let rank = (std::mem::take(score).to_bits(), hash);
            if best.len() < count || best.peek().is_some_and(|Reverse((worst, _))| rank > *worst) {
                let slot = stored.map_or_else(|| stash.put(&passage), Ok)?;
                stored = Some(slot);
                if best.len() == count {
                    best.pop();
                }
                best.push(Reverse((rank, slot)));
            }
        }
    }
    Ok(stash)
}

/// Chinese and Japanese have no spaces, so each of their characters ends a word.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric())
        .flat_map(|word| word.split_inclusive(|c| ('\u{3040}'..='\u{9fff}').contains(&c)))
}

fn frequencies(text: &str) -> BTreeMap<&str, f64> {
    let mut counts = BTreeMap::new();
    words(text).for_each(|word| *counts.entry(word).or_default() += 1.0);
    counts
}
