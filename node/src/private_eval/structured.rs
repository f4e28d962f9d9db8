//! Structured kinds in private tasks: which records and datasets fit a task, and the trial of one model.
//!
//! A truncated input would be scored against its whole target, so a record that is too large is left out instead, in both modes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{Corpus, DatasetFile, Picture, ReadOptions, View};
use fieldmark_pipeline::Entrant;
use fieldmark_prediction::{DatasetSchema, Decoder, Index, Preparation, Record, Signature, Structured};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Extra;
use fieldmark_tensors::{PARAMETERS, Tensor};

use super::invalid;
use super::judge::Question;
use super::media::{Images, Preprocessed};
use super::pace;
use super::plan::{Isolation, Timed};
pub(super) use crate::inference::bounds::Bounds;
use crate::inference::largest::{Largest, prose};
use crate::services::handle::NodeHandle;
use crate::training::features;

/// What the trial fixes for one model.
#[derive(Debug, Clone)]
pub(super) struct Limits {
    pub(super) bounds: Bounds,
    /// Its embeddings of a public corpus.
    pub(super) index: Option<Arc<Index>>,
    /// The shape, for the largest record, of the output that is read.
    shapes: BTreeMap<String, Vec<i64>>,
}

impl Limits {
    /// Whether outputs are no larger than in the trial. The node decodes them, outside the model's time limit.
    pub(super) fn accepts(&self, outputs: &[Tensor]) -> bool {
        outputs.iter().all(|output| {
            self.shapes.get(&output.name).is_none_or(|most| {
                output.shape.len() == most.len()
                    && output.shape.iter().zip(most).all(|(size, most)| size <= most)
            })
        })
    }
}

/// How the queries of a dataset get their passages, as its owner declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Passages {
    /// Each has its own, or the records are not queries.
    Own,
    /// From a corpus that is not declared public.
    Private,
    /// From a public corpus: this many BM25 candidates, or 0 for all.
    Public(u32),
}

impl Passages {
    pub(super) fn of(data: &Dataset) -> Self {
        match ReadOptions::of_note(&data.reading).unwrap_or_default() {
            reading if !reading.shared_corpus => Self::Own,
            reading if reading.public_corpus => Self::Public(reading.candidates.unwrap_or(0)),
            _ => Self::Private,
        }
    }

    /// Refuses a dataset whose corpus would be unprotected, or whose scores would mean something else than the task's.
    pub(super) fn check(self, name: &str, extra: &Extra) -> Result<(), CommandError> {
        let signed = match (extra.structure(), self) {
            (Some(structure), _) => structure.public_corpus.then_some(structure.candidates),
            // Scores from a file depend on the corpus too.
            (None, Self::Private) => Some(0),
            (None, _) => return Ok(()),
        };
        let why = match (self, signed) {
            (Self::Own, _) if extra.structure().is_none_or(|structure| !structure.needs_corpus()) => return Ok(()),
            (Self::Public(own), Some(signed)) if own == signed => return Ok(()),
            (_, None) => "has a shared corpus, but the task needs queries with their own passages; register a table of queries, each with its \
                positive and negative passages".to_owned(),
            (Self::Own, _) => "has no shared corpus, but the challenge searches one; register a directory with corpus, queries and qrels".to_owned(),
            (Self::Private, _) => "has a shared corpus, which ε cannot protect: one document can change every query's score. If it is a \
                file of its own, the model's vendor may learn its documents, and none is there because of a query, state that with \
                --public-corpus when you join with the directory or add it. Otherwise, as for pairs of a query and a passage, give each \
                query its own positive and negative passages".to_owned(),
            (_, Some(0)) => "has BM25 candidates, but the task searches the whole corpus; add it again without --candidates".to_owned(),
            (_, Some(count)) => format!("lacks the challenge's BM25 candidates; add it again with --candidates {count}"),
        };
        Err(CommandError::new("refused", format!("dataset '{name}' {why}")))
    }
}

/// Each model's embeddings of a dataset's corpus, if the task searches one.
pub(super) async fn indexes(
    entrants: &[Entrant],
    extra: &Extra,
    file: &DatasetFile,
    cache: Option<&std::path::Path>,
) -> Result<Vec<Option<Arc<Index>>>, CommandError> {
    let mut all = vec![None; entrants.len()];
    if extra.structure().is_some_and(|structure| {
        structure.searches_corpus() && (structure.needs_corpus() || file.corpus().is_some())
    }) {
        let corpus = file
            .corpus()
            .ok_or_else(|| invalid("the challenge searches a shared corpus, but the data has none"))?;
        for (entrant, index) in entrants.iter().zip(&mut all) {
            *index = entrant
                .index(&corpus, cache.map(|cache| (cache, true)), &|_| {})
                .await?
                .map(|indexed| indexed.index);
        }
    }
    Ok(all)
}

/// A release in a process of its own, which has seen no record.
pub(super) async fn fresh(node: &NodeHandle, id: RecordId) -> Result<Entrant, CommandError> {
    Ok(Entrant {
        release: Some(id),
        signature: node.runners.signature(id)?,
        model: node.runners.fresh(id).await?,
        reference: None,
        digest: Some(fieldmark_pipeline::models::digest(&node.runners.signed(id)?)),
    })
}

/// The trial of a task of a structured kind.
pub(super) struct Trial<'a> {
    pub(super) question: Question<'a>,
    pub(super) schema: Option<&'a DatasetSchema>,
    pub(super) images: Option<&'a Images>,
    pub(super) corpus: Option<&'a Corpus>,
    /// Present if a campaign reads the model's features.
    pub(super) trained: Option<&'a features::structured::Structured>,
    /// The views of a record, each of which is a request of its own.
    pub(super) views: u32,
    pub(super) room: Duration,
}

impl Trial<'_> {
    /// Loads a release, and times it and its scoring on the kind's largest record.
    pub(super) async fn run(&self, node: &NodeHandle, id: RecordId) -> Result<Timed, CommandError> {
        let (signature, extra) = (node.runners.signature(id)?, self.question.extra);
        let unfit = |error: String| invalid(format!("{}: {error}", signature.title));
        let index = self.index(node, id).await?;
        let of_task = || self.question.searching(index.as_ref()).decoder(&signature);
        let decoder = self.trained.map_or_else(of_task, |own| own.decoder(&signature));
        let decoder = decoder.map_err(|error| unfit(error.to_string()))?;
        let (kind, mut bounds) = decoder
            .structured()
            .zip(Bounds::of(extra, &decoder))
            .ok_or_else(|| unfit("unknown kind".to_owned()))?;
        bounds.passages *= usize::from(self.corpus.is_none());
        let text = prose(bounds.text_bytes);
        let trial = kind.trial(&bounds.limits(&text));
        let (preprocessing, pixels_max, mut inputs) = self
            .inputs((&signature, &decoder, kind), trial.view)
            .map_err(unfit)?;
        if let Some(parameters) = kind.trial_parameters(&bounds.limits(&text)) {
            inputs.retain(|input| input.name != PARAMETERS);
            inputs.extend(signature.requests.parameters(&parameters));
        }
        let largest = Largest {
            views: 1,
            text_bytes: extra.text_bytes_max,
            image: None,
            by_size: extra.plans_by_size,
        };
        let (release, room) = ((id, self.trained.is_some()), self.room / self.views);
        let (model, record, outputs) = node.runners.private_on(release, inputs, &largest, room).await?;
        let scoring = tokio::task::block_in_place(|| {
            let started = pace::CpuClock::start();
            decoder
                .decode(&outputs, 1)
                .map_err(|error| unfit(format!("the model fails on a generated record: {error}")))?;
            // An invalid prediction is measured again as an empty one.
            for prediction in [Some(trial.prediction.as_str()), None] {
                kind.measure(&trial.target, prediction)
                    .map_err(|error| unfit(error.to_string()))?;
            }
            Ok::<_, CommandError>(pace::with_margin(started.elapsed()))
        })?;
        let reading = pace::structured(
            bounds.text_bytes * (bounds.passages + 1) + bounds.target_bytes,
            self.corpus.filter(|_| self.trained.is_none()),
        );
        let read = outputs.into_iter().filter(|output| output.name == kind.output());
        let shapes = read.map(|output| (output.name, output.shape)).collect();
        let allowance = record.map(|record| (reading + preprocessing + *record + scoring) * self.views);
        Ok(Timed {
            model,
            signature,
            pixels_max,
            allowance,
            isolation: Isolation::Forks {
                reason: "it predicts neither one class nor a number".to_owned(),
            },
            limits: Some(Limits {
                bounds,
                index,
                shapes,
            }),
        })
    }

    /// Embeds the corpus, in a process that never sees a query.
    async fn index(&self, node: &NodeHandle, id: RecordId) -> Result<Option<Arc<Index>>, CommandError> {
        let Some(corpus) = self.corpus.filter(|_| self.trained.is_none()) else {
            return Ok(None);
        };
        Ok(fresh(node, id)
            .await?
            .index(corpus, None, &|_| {})
            .await?
            .map(|indexed| indexed.index))
    }

    /// The time allowed for making the request of a view, the most pixels in it, and the request for the largest view.
    fn inputs(
        &self,
        (signature, decoder, kind): (&Signature, &Decoder, &dyn Structured),
        view: Option<View>,
    ) -> Result<(Duration, usize, Vec<Tensor>), String> {
        let plain = DatasetSchema {
            kind: kind.data(),
            columns: Vec::new(),
            words: Vec::new(),
            prose: None,
            pair: None,
            image: None,
            range: None,
        };
        let preparation = Preparation::for_decoder(signature, self.schema.unwrap_or(&plain), decoder)
            .map_err(|error| error.to_string())?;
        if let Some(Preprocessed {
            pixels_max,
            inputs: Some(inputs),
        }) = self
            .images
            .map(|images| images.add_model(&preparation, self.views))
        {
            return Ok((Duration::ZERO, pixels_max, inputs));
        }
        let view = view.unwrap_or_else(|| {
            let pixels = self.question.extra.pixels_max.max(1) as usize;
            let width = (pixels * 16 / 9).isqrt();
            View::Picture(Picture {
                width,
                height: pixels / width,
                channels: 3,
                bytes: vec![128; pixels / width * width * 3],
            })
        });
        let started = pace::CpuClock::start();
        let inputs = preparation.tensors(&[Record {
            view: &view,
            words: &BTreeMap::new(),
        }]);
        Ok((
            pace::with_margin(started.elapsed()),
            usize::MAX,
            inputs.map_err(|error| error.to_string())?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_corpus_is_refused_whatever_the_task_measures() {
        let all = [Passages::Own, Passages::Public(0), Passages::Private];
        assert_eq!(
            all.map(|one| one.check("d", &Extra::default()).is_ok()),
            [true, true, false]
        );
    }
}
