//! The features of queries and of annotated texts, from a model's numbers and a record's annotation. Campaigns and `refit` share them.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use fieldmark_fl::cast::to_usize;
use fieldmark_fl::head::Linear;
use fieldmark_fl::head::embedding::{self, Query};
use fieldmark_fl::head::last_layer::words::{self, Projector, WORDS_MAX};
use fieldmark_fl::head::last_layer::{self, Basis};
use fieldmark_fl::head::tags::{Annotated, Tags};
use fieldmark_fl::registry::Kind;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{Corpus, Entities, Relevance};
use fieldmark_pipeline::Entrant;
use fieldmark_prediction::{Decoder, Embedder, Index, Settings, Signature, Unfit};

use super::cache::BYTES_MAX;
use crate::support::invalid;

/// The numbers before a word's input of the last layer: its start and its end.
const SPAN: usize = 2;

/// The unit embeddings of a corpus, in the order of their ids. It is empty if queries have their own passages.
#[derive(Debug, Default)]
pub(crate) struct Embedded {
    pub(crate) vectors: Vec<f32>,
    positions: BTreeMap<String, usize>,
}

impl Embedded {
    /// A passage without a usable embedding is never found.
    pub(crate) fn new(index: &Index, width: usize) -> Self {
        let mut embedded = Self::default();
        for (id, vector) in BTreeMap::from_iter(index.passages()) {
            if let Some(vector) = embedding::unit(vector, width) {
                embedded.positions.insert(id.to_owned(), embedded.positions.len());
                embedded.vectors.extend(vector);
            }
        }
        embedded
    }

    /// The features of a query, from its embedding and those of its own passages; `None` for a failure.
    pub(crate) fn query(&self, numbers: &[f32], width: usize, target: &str) -> Option<Vec<f32>> {
        let Relevance { grades, candidates } = serde_json::from_str(target).ok()?;
        let (vector, own) = numbers.split_at_checked(width)?;
        let own = Vec::from_iter(own.chunks(width).map(<[_]>::to_vec));
        let candidates = BTreeMap::from_iter(candidates.iter().zip(0..));
        let position = |id: &String| match (own.is_empty(), candidates.is_empty()) {
            (true, _) => self.positions.get(id).copied(),
            (false, true) => id.parse().ok(),
            (false, false) => candidates.get(id).copied(),
        };
        let judgements = grades.iter().map(|(id, grade)| (position(id), *grade));
        Query::features((vector, width), (&own, &self.vectors), judgements.collect())
    }
}

/// The input of the last layer for each word of a text.
pub(crate) fn word_inputs(numbers: &[f32], width: usize) -> impl Iterator<Item = &[f32]> {
    numbers
        .chunks_exact(SPAN + width)
        .filter_map(|word| word.get(SPAN..))
}

/// The labels of those words; `None` if there is none, or the numbers are not those of words.
pub(crate) fn annotate(tags: &Tags, numbers: &[f32], width: usize, target: &str) -> Option<Annotated> {
    let Entities { entities, tokens } = serde_json::from_str(target).ok()?;
    let words = numbers.chunks_exact(SPAN + width);
    let is_whole = words.remainder().is_empty() && !numbers.is_empty();
    let spans = words
        .filter_map(<[_]>::first_chunk)
        .map(|[start, end]| (to_usize((*start).into()), to_usize((*end).into())));
    let entities = Vec::from_iter(
        entities
            .iter()
            .map(|one| ((one.start, one.end), one.label.as_str())),
    );
    is_whole.then(|| tags.annotate(&Vec::from_iter(spans), &entities, &tokens))
}

/// The public inputs of a token classifier's features.
#[derive(Debug, Clone)]
pub(crate) struct Tagger {
    pub(crate) setup: last_layer::Setup,
    pub(crate) parent: Linear,
    pub(crate) tags: Tags,
    projector: Projector,
    /// The hash of the basis.
    basis: blake3::Hash,
}

impl Tagger {
    /// `None` unless the layer and the basis have the campaign's sizes.
    pub(super) fn new(
        setup: last_layer::Setup,
        parent: Linear,
        tags: Tags,
        basis: Arc<Basis>,
    ) -> Option<Self> {
        Some(Self {
            basis: blake3::hash(&basis.encode()),
            projector: Projector::new(setup, basis, &parent)?,
            setup,
            parent,
            tags,
        })
    }
}

/// The same for an embedding model, on one dataset.
#[derive(Debug, Clone)]
pub(crate) struct Search {
    pub(crate) setup: embedding::Setup,
    /// Most own passages of a query; 0 if the dataset has a corpus.
    pub(crate) passages: usize,
    /// The milliseconds that a round after the first leaves for its report.
    pub(crate) round_ms: u64,
    corpus: OnceLock<Arc<Embedded>>,
}

impl Search {
    pub(super) fn new(setup: embedding::Setup, passages: usize, round_ms: u64) -> Self {
        let corpus = if passages == 0 {
            OnceLock::new()
        } else {
            Arc::<Embedded>::default().into()
        };
        Self {
            setup,
            passages,
            round_ms,
            corpus,
        }
    }

    /// `None` until a dataset's corpus is embedded.
    pub(crate) fn corpus(&self) -> Option<&Embedded> {
        self.corpus.get().map(|corpus| &**corpus)
    }

    /// Embeds a dataset's public corpus, or takes its embeddings from the `cache` directory.
    pub(crate) async fn embed(
        &self,
        entrant: &Entrant,
        corpus: &Corpus,
        cache: &std::path::Path,
    ) -> Result<(), CommandError> {
        let most = BYTES_MAX / (self.setup.width * size_of::<f32>()) as u64;
        if corpus.count > most {
            return Err(invalid(format!(
                "the corpus has {} passages, and the limit for this model is {most}; register a part of it, or queries with their own passages",
                corpus.count
            )));
        }
        let indexed = entrant.index(corpus, Some((cache, true)), &|_| {}).await?;
        let index = indexed.map(|indexed| indexed.index).unwrap_or_default();
        self.corpus
            .get_or_init(|| Arc::new(Embedded::new(&index, self.setup.width)));
        Ok(())
    }
}

/// What a campaign trains on a model of a structured kind.
#[derive(Debug, Clone)]
pub(crate) enum Structured {
    Tagger(Tagger),
    Search(Search),
}

impl Structured {
    /// The number of a record's features.
    pub(super) const fn dimension(&self) -> usize {
        match self {
            Self::Tagger(tagger) => words::dimension(&tagger.setup),
            Self::Search(search) => embedding::dimension(search.setup.width, search.passages),
        }
    }

    /// What the features depend on, besides the release, the dataset and the campaign's structure.
    pub(super) fn key(&self) -> String {
        match self {
            Self::Tagger(tagger) => tagger.basis.to_string(),
            Self::Search(_) => self.dimension().to_string(),
        }
    }

    /// Reads no more of the model's outputs than a record's features are made of.
    pub(crate) fn decoder(&self, signature: &Signature) -> Result<Decoder, Unfit> {
        if let Self::Search(search) = self
            && embedding_width(signature) != Some(search.setup.width)
        {
            return Err(Unfit::Answer(
                "it has no embeddings of the campaign's size; the author must create a new campaign"
                    .to_owned(),
            ));
        }
        let (kind, has_corpus, numbers_max) = match self {
            Self::Tagger(tagger) => (
                Kind::Entities,
                false,
                WORDS_MAX * (SPAN + tagger.parent.dimension()),
            ),
            Self::Search(search) => (
                Kind::Retrieval,
                search.passages == 0,
                (1 + search.passages) * search.setup.width,
            ),
        };
        let settings = Settings {
            // Without own passages, only the query is embedded.
            corpus: has_corpus.then(Arc::default),
            ..Settings::default()
        };
        Ok(Decoder::of_kind(kind, signature, settings)?.into_features(numbers_max))
    }

    /// A record's features, from those numbers; `None` for a failure.
    pub(super) fn features(&self, numbers: &[f32], target: &str) -> Option<Vec<f32>> {
        let mut features = match self {
            Self::Tagger(tagger) => {
                let width = tagger.parent.dimension();
                let annotated = annotate(&tagger.tags, numbers, width, target)?;
                tagger
                    .projector
                    .features(&annotated, &Vec::from_iter(word_inputs(numbers, width)))?
            }
            Self::Search(search) => search.corpus()?.query(numbers, search.setup.width, target)?,
        };
        features.resize(self.dimension(), 0.0);
        Some(features)
    }
}

/// The dimension of the output that is read as the embedding.
fn embedding_width(signature: &Signature) -> Option<usize> {
    let embedder = Embedder::new(signature)?;
    let output = signature
        .outputs
        .iter()
        .find(|output| output.name == embedder.output())?;
    usize::try_from(*output.shape.last()?).ok()
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    #[test]
    fn a_campaign_of_another_width_than_the_embedding_is_refused() {
        let manifest = "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'm.onnx'\n\
            [[input]]\nname = 'text'\ndatatype = 'BYTES'\nshape = [-1]\n\
            [[output]]\nname = 'vector'\ndatatype = 'FP32'\nshape = [-1, 8]\nrole = 'embedding'\n\
            [[output]]\nname = 'other'\ndatatype = 'FP32'\nshape = [-1, 4]\n";
        let signature = Signature::of(&toml::from_str::<Manifest>(manifest).unwrap());
        for (width, passages) in [(8, 0), (8, 3), (4, 0), (4, 3)] {
            let setup = embedding::Setup {
                width,
                directions: width,
                steps: 1,
                noise: 0.0,
            };
            let trained = Structured::Search(Search::new(setup, passages, 0));
            assert_eq!(trained.decoder(&signature).is_ok(), width == 8);
        }
    }
}
