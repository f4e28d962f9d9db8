//! The refit of an embedding model's matrix, and of a token classifier's last layer.

use std::path::Path;
use std::sync::Arc;

use fieldmark_fl::head::Linear;
use fieldmark_fl::head::anchored::layer::word_rows;
use fieldmark_fl::head::anchored::{Refitted, Truth};
use fieldmark_fl::head::embedding::{self, Matrix, Query, Ranker};
use fieldmark_fl::head::tags::{Annotated, Tags};
use fieldmark_fl::registry::Observation;
use fieldmark_node_data::DatasetFile;
use fieldmark_package::embedding::{Extensible, read_matrix};
use fieldmark_pipeline::{Fit, RecordOutput};

use super::records::Record;
use crate::training::features::structured::{Embedded, annotate, word_inputs};
use crate::training::{invalid, listed};

/// What a record of a structured kind needs besides its features.
#[derive(Debug)]
pub(super) enum Annotation {
    Words(Annotated),
    /// The corpus that the query searches.
    Query(Arc<Embedded>),
}

/// An embedding model that gets a further matrix.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) model: Extensible,
    /// The matrix of the campaign that made it, and its inverse.
    campaign: Option<[Matrix; 2]>,
    /// That of the dataset that is being read.
    pub(super) corpus: Option<Arc<Embedded>>,
}

impl Search {
    pub(super) fn new(model: Extensible, package: &Path, was_refitted: bool) -> Self {
        let matrix = read_matrix(package, model.width).filter(|_| !was_refitted);
        Self {
            campaign: matrix.and_then(|matrix| embedding::inverse(&matrix).map(|inverse| [matrix, inverse])),
            model,
            corpus: None,
        }
    }

    /// A query's features; `None` if the model failed on it.
    pub(super) fn read(
        &mut self,
        numbers: &[f32],
        output: RecordOutput<'_>,
    ) -> Option<(Vec<f32>, Annotation)> {
        let width = self.model.width;
        let embed = || {
            Arc::new(
                output
                    .index_of_corpus
                    .map(|index| Embedded::new(index, width))
                    .unwrap_or_default(),
            )
        };
        let corpus = self.corpus.get_or_insert_with(embed);
        Some((
            corpus.query(numbers, width, output.source.target.class()?)?,
            Annotation::Query(Arc::clone(corpus)),
        ))
    }

    pub(super) fn fit(&self, records: &[&Record]) -> anyhow::Result<Refitted<Matrix>> {
        let queries = records
            .iter()
            .filter_map(|record| Some((Query::read(self.model.width, &record.features)?, record.unit)));
        let queries = Vec::from_iter(queries);
        if !queries.iter().any(|(query, _)| query.has_passage()) {
            return Err(invalid(
                "no query has a relevant passage among those that it searches; check the grades and the ids of the judgements",
            ));
        }
        Ok(embedding::refit(
            (&queries, self.model.width),
            corpus(records),
            self.campaign.as_ref(),
        ))
    }

    /// The nDCG@10 of each record, with the model as it is or with a further matrix.
    pub(super) fn observe(&self, records: &[&Record], matrix: Option<&Matrix>) -> Vec<Observation> {
        let ranker = Ranker::new(matrix, corpus(records));
        let score = |record: &&Record| {
            Query::read(self.model.width, &record.features).map(|query| ranker.ndcg(&query))
        };
        records
            .iter()
            .map(|record| Observation::of_terms(score(record)))
            .collect()
    }
}

/// The records of one dataset have one corpus.
fn corpus<'r>(records: &[&'r Record]) -> &'r [f32] {
    match records.first().and_then(|record| record.annotation.as_ref()) {
        Some(Annotation::Query(corpus)) => &corpus.vectors,
        Some(Annotation::Words(_)) | None => &[],
    }
}

/// The tags of a token classifier on a dataset, all of whose types it must have.
pub(super) fn tags(labels: &[String], (name, file): (&str, &DatasetFile)) -> anyhow::Result<Tags> {
    let tags = Tags::new(labels, &Fit::scored_types(file));
    let known = tags.types();
    let unknown = Vec::from_iter(
        file.annotated_types()
            .iter()
            .filter(|own| !known.contains(&own.to_uppercase())),
    );
    match unknown.first() {
        Some(example) => Err(invalid(format!(
            "'{name}' has entities of {}, and the model has only {}; map each with --label-map {example}=TYPE, or leave it out with \
             --label-map {example}=",
            listed(unknown.iter().copied()),
            listed(&known)
        ))),
        None => Ok(tags),
    }
}

/// A text's words with their labels; `None` if it has none.
pub(super) fn read_words(
    (layer, tags): (&Linear, &Tags),
    numbers: Vec<f32>,
    output: RecordOutput<'_>,
) -> Option<(Vec<f32>, Annotation)> {
    let annotated = annotate(tags, &numbers, layer.dimension(), output.source.target.class()?)?;
    Some((numbers, Annotation::Words(annotated)))
}

fn words(record: &Record) -> Option<&Annotated> {
    match &record.annotation {
        Some(Annotation::Words(annotated)) => Some(annotated),
        Some(Annotation::Query(_)) | None => None,
    }
}

/// The features, the truth and the unit of each word that is fitted.
pub(super) fn rows<'r>(
    (layer, tags): (&Linear, &Tags),
    records: &[&'r Record],
) -> Vec<(&'r [f32], Truth, u64)> {
    let texts = records
        .iter()
        .filter_map(|record| Some((words(record)?, *record)));
    let rows = texts.flat_map(|(annotated, record)| {
        let rows = word_rows(
            (layer, tags),
            annotated,
            word_inputs(&record.features, layer.dimension()),
            record.unit,
        );
        rows.into_iter()
            .map(|(features, truth)| (features, truth, record.unit))
    });
    rows.collect()
}

/// The correct, spurious and missing entities of each record, with this last layer.
pub(super) fn observe_words((layer, tags): (&Linear, &Tags), records: &[&Record]) -> Vec<Observation> {
    let counts = |record: &&Record| {
        let logits = word_inputs(&record.features, layer.dimension()).map(|input| layer.apply(input));
        words(record)
            .map(|annotated| tags.counts(annotated, logits))
            .unwrap_or_default()
    };
    records
        .iter()
        .map(|record| Observation::of_terms(counts(record).matches()))
        .collect()
}
