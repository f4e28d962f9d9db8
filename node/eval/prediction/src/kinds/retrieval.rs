//! Retrieval and reranking, scored as in trec_eval.
//!
//! A prediction is a JSON list of passages with their `score`: by `index` among the record's own, or by `id` in a corpus.

use std::collections::BTreeSet;
use std::sync::Arc;

use fieldmark_fl::registry::{Kind, Observation, RECALL_RANKS};
use fieldmark_node_data::{DataKind, Query, Relevance, View};
use fieldmark_protocol::manifest::TEXT_PAIR;
use fieldmark_results::{Mark, MarkedPassage, RecordDisplay};
use fieldmark_tensors::Tensor;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::structured::unfit;
use super::{Measured, RecordLimits, Settings, Structured, TrialRecord, are_close};
use crate::outputs::{broken, found};
use crate::{RecordError, Regressor, Signature, Unfit};

mod embedder;
mod index;

pub use embedder::{Embedder, Side};
pub use index::Index;

/// The rank at which nDCG and MRR stop, and the lowest that any metric reads.
const TOP: usize = 10;
const DEPTH: usize = {
    let [.., last] = RECALL_RANKS;
    last
};
/// Queries of one request when a corpus is searched.
const QUERIES_MAX: usize = 256;
/// Retrieved passages that are displayed, and relevant ones below them.
const DISPLAYED_MAX: usize = 3;

/// A model that ranks passages.
#[derive(Debug)]
pub(super) enum Retriever {
    /// Searches a corpus by its embeddings.
    Corpus(Embedder, Arc<Index>),
    /// Embeds the record's own passages.
    Candidates(Embedder),
    /// Scores each pair of the query, in this input, and a passage.
    Reranker(String, Regressor),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Hit {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<usize>,
    #[serde(alias = "relevance_score")]
    score: f64,
}

impl Retriever {
    pub(super) fn new(signature: &Signature, settings: &mut Settings) -> Result<Self, Unfit> {
        match (Embedder::new(signature), signature.inputs.as_slice()) {
            (Some(embedder), _) => Ok(match settings.corpus.take() {
                Some(index) => Self::Corpus(embedder, index),
                None => Self::Candidates(embedder),
            }),
            (None, [query, passage]) if passage.name == TEXT_PAIR && signature.is_by_record() => {
                Ok(Self::Reranker(query.name.clone(), Regressor::new(signature)?))
            }
            _ => Err(unfit(Kind::Retrieval, signature)),
        }
    }
}

impl Structured for Retriever {
    fn kind(&self) -> Kind {
        Kind::Retrieval
    }

    fn data(&self) -> DataKind {
        DataKind::Queries
    }

    fn rows_max(&self) -> Option<usize> {
        Some(if matches!(self, Self::Corpus(..)) {
            QUERIES_MAX
        } else {
            1
        })
    }

    fn inputs(&self, views: &[&View]) -> Result<Vec<Tensor>, RecordError> {
        let queries = views.iter().map(|view| match view {
            View::Query(query) => Ok(query),
            _ => Err(RecordError::Lacks("query")),
        });
        match (self, queries.collect::<Result<Vec<_>, _>>()?.as_slice()) {
            (Self::Corpus(embedder, _), queries) => {
                Ok(embedder.inputs(queries.iter().map(|query| (Side::Query, query.text.as_str()))))
            }
            (Self::Candidates(embedder), [Query { text, passages }]) if !passages.is_empty() => {
                let passages = passages.iter().map(|passage| (Side::Document, passage.as_str()));
                Ok(embedder.inputs(std::iter::once((Side::Query, text.as_str())).chain(passages)))
            }
            (Self::Reranker(input, _), [Query { text, passages }]) if !passages.is_empty() => Ok(vec![
                texts(input, &vec![text; passages.len()]),
                texts(TEXT_PAIR, passages),
            ]),
            _ => Err(RecordError::Lacks("passages to rank")),
        }
    }

    fn read(&self, outputs: &[Tensor]) -> Result<Vec<String>, RecordError> {
        let scores: Vec<f64> = match self {
            Self::Corpus(embedder, index) => {
                let found = index.search(embedder, outputs)?;
                return Ok(found.iter().map(|hits| json!(hits).to_string()).collect());
            }
            Self::Candidates(embedder) => {
                let vectors = embedder.vectors(outputs)?;
                vectors
                    .dot(&vectors.row(0))
                    .iter()
                    .skip(1)
                    .copied()
                    .map(f64::from)
                    .collect()
            }
            Self::Reranker(_, scores) => {
                finite_numbers(outputs, &scores.output).and_then(|_| scores.read(outputs))?
            }
        };
        let hit = |(index, score)| Hit {
            id: None,
            index: Some(index),
            score,
        };
        Ok(vec![
            json!(Vec::from_iter(scores.into_iter().enumerate().map(hit))).to_string(),
        ])
    }

    /// The embedding of a query, and then those of its own passages.
    fn features(&self, outputs: &[Tensor], numbers_max: usize) -> Result<Vec<Vec<f64>>, RecordError> {
        let (Self::Corpus(embedder, _) | Self::Candidates(embedder)) = self else {
            return Err(broken(self.output(), "a reranker has no embeddings"));
        };
        let vectors = embedder.vectors(outputs)?;
        let size = if matches!(self, Self::Corpus(..)) {
            vectors.ncols()
        } else {
            vectors.len()
        };
        if size > numbers_max {
            return Err(broken(self.output(), "it has too many numbers"));
        }
        let numbers = Vec::from_iter(vectors.iter().copied().map(f64::from));
        Ok(numbers.chunks(size).map(<[_]>::to_vec).collect())
    }

    fn output(&self) -> &str {
        match self {
            Self::Corpus(embedder, _) | Self::Candidates(embedder) => &embedder.output,
            Self::Reranker(_, scores) => &scores.output,
        }
    }

    fn score_name(&self) -> &'static str {
        "ndcg_10"
    }

    fn measure(&self, target: &str, prediction: Option<&str>) -> serde_json::Result<Measured> {
        let relevance: Relevance = serde_json::from_str(target)?;
        let ranking = ranking(&relevance, prediction.unwrap_or("[]"))?;
        let grades = Vec::from_iter(
            ranking
                .iter()
                .map(|id| relevance.grades.get(id).copied().unwrap_or(0)),
        );
        let mut ideal = Vec::from_iter(relevance.grades.into_values().filter(|grade| *grade > 0));
        ideal.sort_unstable_by(|one, other| other.cmp(one));
        let gain = |grades: &[u32]| {
            (grades.iter().take(TOP).zip(2..)).fold(0.0, |sum, (grade, place)| {
                sum + f64::from(*grade) / f64::from(place).log2()
            })
        };
        let score = gain(&grades) / gain(&ideal).max(1.0);
        let first = grades.iter().take(TOP).position(|grade| *grade > 0);
        let recall = |rank| {
            grades.iter().take(rank).filter(|grade| **grade > 0).count() as f64 / ideal.len().max(1) as f64
        };
        let terms = [score, first.map_or(0.0, |at| 1.0 / (at + 1) as f64)];
        Ok(Measured {
            entities: std::collections::BTreeMap::new(),
            score,
            observation: Observation::of_terms(terms.into_iter().chain(RECALL_RANKS.map(recall))),
        })
    }

    /// Rounding may swap passages with nearly equal scores, so only the scores are compared.
    fn is_same(&self, one: &str, other: &str) -> bool {
        let [one, other] = [one, other].map(|hits| {
            let hits: Vec<Hit> = serde_json::from_str(hits).unwrap_or_default();
            Vec::from_iter(hits.iter().map(|hit| hit.score))
        });
        are_close(
            &one,
            &other,
            one.iter().map(|score| score.abs()).fold(0.0, f64::max),
        )
    }

    fn empty_target(&self) -> &'static str {
        r#"{"grades":{}}"#
    }

    fn fits(&self, view: &View, target: &str) -> bool {
        let (View::Query(Query { passages, .. }), Ok(relevance)) =
            (view, serde_json::from_str::<Relevance>(target))
        else {
            return false;
        };
        match relevance.candidates.len() {
            0 => are_indices(&relevance, passages.len()),
            count => count == passages.len(),
        }
    }

    fn notes(&self) -> Vec<String> {
        match self {
            Self::Corpus(embedder, _) | Self::Candidates(embedder) => vec![embedder.describe()],
            Self::Reranker(..) => Vec::new(),
        }
    }

    fn trial(&self, limits: &RecordLimits<'_>) -> TrialRecord {
        let candidates = Vec::from_iter((0..4 * limits.passages.max(DEPTH)).map(|at| format!("{at:064}")));
        let hits = candidates.iter().map(|id| Hit {
            id: Some(id.clone()),
            ..Hit::default()
        });
        let text = limits.text.to_owned();
        TrialRecord {
            view: Some(View::Query(Query {
                passages: vec![text.clone(); limits.passages],
                text,
            })),
            prediction: json!(Vec::from_iter(hits)).to_string(),
            target: json!(Relevance {
                grades: candidates.iter().cloned().zip(1..).collect(),
                candidates
            })
            .to_string(),
        }
    }

    fn display(&self, view: &View, target: &str, prediction: &str) -> Option<RecordDisplay> {
        let (View::Query(query), Ok(relevance)) = (view, serde_json::from_str::<Relevance>(target)) else {
            return None;
        };
        let ranking = ranking(&relevance, prediction).ok()?;
        let is_relevant = |id: &String| relevance.grades.get(id) > Some(&0);
        let passage = |id: &String, mark| MarkedPassage {
            id: id.clone(),
            rank: ranking.iter().position(|other| other == id).map(|at| at + 1),
            mark: if is_relevant(id) { mark } else { Mark::Spurious },
            text: (query.passages.iter().enumerate())
                .find_map(|(at, text)| (id_at(&relevance, at).as_ref() == Some(id)).then(|| text.clone())),
        };
        let top = ranking.get(..DISPLAYED_MAX).unwrap_or(&ranking);
        let missed = relevance
            .grades
            .keys()
            .filter(|id| is_relevant(id) && !top.contains(id));
        let missed = missed.take(DISPLAYED_MAX).map(|id| passage(id, Mark::Missing));
        Some(RecordDisplay::Ranking(
            top.iter()
                .map(|id| passage(id, Mark::Correct))
                .chain(missed)
                .collect(),
        ))
    }
}

/// Whether every graded passage is named by an index below `count`.
fn are_indices(relevance: &Relevance, count: usize) -> bool {
    relevance.grades.keys().all(|id| {
        id.parse()
            .is_ok_and(|at: usize| at < count && at.to_string() == *id)
    })
}

fn id_at(relevance: &Relevance, index: usize) -> Option<String> {
    match relevance.candidates.as_slice() {
        [] => Some(index.to_string()),
        candidates => candidates.get(index).cloned(),
    }
}

/// The ids of the passages, best first. As in trec_eval, a tie goes to the greater id.
fn ranking(relevance: &Relevance, prediction: &str) -> serde_json::Result<Vec<String>> {
    let hits: Vec<Hit> = serde_json::from_str(prediction)?;
    let has_indices = !relevance.candidates.is_empty() || are_indices(relevance, usize::MAX);
    let identified = |hit: Hit| {
        Some((
            hit.score + 0.0,
            hit.id
                .or_else(|| id_at(relevance, hit.index.filter(|_| has_indices)?))?,
        ))
    };
    let mut hits: Vec<_> = hits
        .into_iter()
        .map(identified)
        .collect::<Option<_>>()
        .ok_or_else(|| {
            <serde_json::Error as serde::de::Error>::custom(
                "a passage needs an id, or the index of a candidate",
            )
        })?;
    hits.sort_by(best_first);
    let mut seen = BTreeSet::new();
    Ok(hits
        .into_iter()
        .map(|(_, id)| id)
        .filter(|id| seen.insert(id.clone()))
        .collect())
}

fn best_first<Id: Ord>(one: &(f64, Id), other: &(f64, Id)) -> std::cmp::Ordering {
    other.0.total_cmp(&one.0).then_with(|| other.1.cmp(&one.1))
}

fn texts(name: &str, texts: &[impl AsRef<[u8]>]) -> Tensor {
    Tensor::texts(name, [i64::try_from(texts.len()).unwrap_or(i64::MAX)], texts)
}

fn finite_numbers(outputs: &[Tensor], name: &str) -> Result<Vec<f64>, RecordError> {
    let numbers = Some(found(outputs, name)?.numbers())
        .filter(|numbers| numbers.iter().all(|number| number.is_finite()));
    numbers.ok_or_else(|| broken(name, "it contains NaN or infinity"))
}
