//! Trusted mode: a backbone runs on batches of records, in the pipeline of `evaluate` and under its guard against outputs that depend
//! on the batch.

use std::path::{Path, PathBuf};

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DatasetFile, RecordSet, Source, open_with};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Candidate, Context, Entrant, Predicted, Reading, SCORE_AGAIN, Selection};
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::task::Extra;

use super::base::Base;
use super::extractor::{Extractor, is_real};
use super::record::Vectors;
use crate::datasets::split::RowSplit;
use crate::datasets::without_sizes;

/// The records that a backbone runs on.
#[derive(Debug)]
pub(crate) struct Batched<'a> {
    /// The dataset's name in messages.
    pub(super) name: &'a str,
    pub(super) file: &'a DatasetFile,
    pub(super) schema: DatasetSchema,
    pub(super) slices: Vec<String>,
    /// `None` outside a campaign.
    pub(super) base: Option<&'a Base>,
    pub(super) extra: &'a Extra,
    pub(super) selection: Selection,
    /// The key of corrupted views.
    pub(super) secret: [u8; 32],
    /// Whether a report follows, which leaves even if the model fails on every record.
    pub(super) is_reported: bool,
    /// Where the embeddings of a corpus are kept.
    pub(crate) corpus_cache: Option<PathBuf>,
}

impl<'a> Batched<'a> {
    /// All records of a private dataset. The sizes of its images do not affect how any of them is preprocessed.
    pub(crate) fn registered(
        dataset: &'a Dataset,
        file: &'a DatasetFile,
        base: &'a Base,
        secret: [u8; 32],
    ) -> Self {
        let real = dataset
            .slices
            .iter()
            .filter(|slice| is_real(slice, file.reading()));
        Self {
            name: &dataset.name,
            file,
            schema: without_sizes(DatasetSchema::of(file), dataset),
            slices: match base.improvement {
                Some(_) => real.cloned().collect(),
                None => base.statistics.slices.clone(),
            },
            base: Some(base),
            extra: &base.statistics.extra,
            selection: Selection::All,
            secret,
            is_reported: true,
            corpus_cache: None,
        }
    }

    /// A named file outside a campaign. A `limit` selects evenly spaced records.
    pub(super) fn public(
        (name, file): (&'a str, &'a DatasetFile),
        (slices, extra): (&[String], &'a Extra),
        limit: Option<u32>,
        secret: [u8; 32],
    ) -> Self {
        Self {
            name,
            file,
            schema: DatasetSchema::of(file),
            slices: slices.to_vec(),
            base: None,
            extra,
            selection: Selection::limited(
                limit,
                usize::try_from(file.summary().records).unwrap_or(usize::MAX),
            ),
            secret,
            is_reported: false,
            corpus_cache: None,
        }
    }

    /// As [`Self::run`], with a progress bar and checkpoints. The model runs only during this call.
    pub(super) fn with_progress<T>(
        &self,
        host: &Context,
        models: &Models,
        checkpoints: Option<&Path>,
        convert: impl Fn(&Source, Vectors) -> T,
    ) -> anyhow::Result<(Vec<T>, Vec<String>)> {
        self.file.check_slices(self.slices.iter().map(String::as_str))?;
        // Inputs that do not fit are refused before the model is loaded.
        for signature in models.signatures() {
            Extractor::new(
                self.base,
                &self.secret,
                &signature.under(self.extra),
                (self.name, &self.schema),
            )?;
        }
        let records = self
            .selection
            .count(usize::try_from(self.file.summary().records)?);
        let bar = host.records_bar(&format!("computing features of {}", self.name));
        bar.set_length((records * self.slices.len()) as u64);
        let advance =
            |done: Option<usize>| done.map_or_else(|| bar.set_position(0), |done| bar.inc(done as u64));
        let computed = models.ask(async |entrants: &[Entrant]| {
            self.run(only(entrants)?, checkpoints, &advance, &convert).await
        });
        bar.finish_and_clear();
        computed
    }

    /// Runs the backbone and converts each record's vectors. Returns the results in the order of the file, and notes for the owner.
    /// `advance` receives the number of further views, or `None` when the records are computed again.
    pub(crate) async fn run<T>(
        &self,
        entrant: &Entrant,
        checkpoints: Option<&Path>,
        advance: &(dyn Fn(Option<usize>) + Sync),
        convert: impl Fn(&Source, Vectors) -> T,
    ) -> Result<(Vec<T>, Vec<String>), CommandError> {
        if let Some((search, (corpus, cache))) = self
            .base
            .and_then(Base::lacks_corpus)
            .zip(self.file.corpus().zip(self.corpus_cache.as_ref()))
        {
            Box::pin(search.embed(entrant, &corpus, cache)).await?;
        }
        let (fit, extractor) = Extractor::new(
            self.base,
            &self.secret,
            &entrant.signature.under(self.extra),
            (self.name, &self.schema),
        )?;
        // The same release has other outputs in `evaluate`, whose checkpoints must not be used here.
        let run = format!(
            "vectors {} {}{}",
            self.file.summary().version,
            self.selection.count(0),
            self.file.restriction().map(RecordSet::digest).unwrap_or_default()
        );
        let candidate = Candidate::guarded(fit, entrant, checkpoints.map(|root| (root, run.as_str())));
        let candidates = std::slice::from_ref(&candidate);
        loop {
            let (mut converted, mut split) = (Vec::new(), RowSplit::new(&self.secret));
            let take = |predicted: &Predicted| {
                for (source, outputs) in predicted.records() {
                    let predictions = outputs
                        .iter()
                        .map(|output| output.as_ref().map(|output| &output.prediction));
                    let side = split.side(
                        extractor.digest(source, &self.slices),
                        extractor.rule.holds_out(source),
                    );
                    let vectors =
                        side.map(|held_out| extractor.vectors(source, &self.slices, predictions, held_out));
                    converted.extend(vectors.map(|vectors| convert(source, vectors)));
                }
                Ok(())
            };
            let reading = Reading::ahead(self.reopen()?, &self.secret, self.selection.clone());
            let result = reading
                .predict(candidates, &self.slices, &|done| advance(Some(done)), take)
                .await;
            match result {
                Ok(()) => {
                    return match candidate.complete() {
                        Err(error) if self.is_reported => Ok((converted, vec![error.message])),
                        notes => Ok((converted, notes?)),
                    };
                }
                // The model switches to single records at most once.
                Err(error) if error.code == SCORE_AGAIN => advance(None),
                Err(error) => return Err(error),
            }
        }
    }

    /// The file once more, without checking it again if that is possible.
    fn reopen(&self) -> Result<DatasetFile, CommandError> {
        if let Some(file) = self.file.again() {
            return Ok(file);
        }
        let file = open_with(self.file.path(), self.file.reading());
        let file = file.map_err(|error| CommandError::new("invalid", error.to_string()))?;
        if file.summary().version != self.file.summary().version {
            let message = format!("{} changed while it was being read", file.path().display());
            return Err(CommandError::new("conflict", message));
        }
        Ok(self
            .file
            .restriction()
            .cloned()
            .into_iter()
            .fold(file, DatasetFile::restricted_to))
    }
}

/// The one model that was loaded.
pub(super) fn only(entrants: &[Entrant]) -> Result<&Entrant, CommandError> {
    let missing = || CommandError::new("runner", "the model was not loaded");
    entrants.first().ok_or_else(missing)
}
