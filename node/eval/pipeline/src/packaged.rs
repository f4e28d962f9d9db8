//! Compares models that run in runners on a dataset, for its owner alone: nothing leaves, and no budget is spent.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fieldmark_eval::{LabelMargins, RunInfo, Scored, WorstRecord};
use fieldmark_fl::drift::Reference;
use fieldmark_node_data::{DataKind, DatasetFile, Summary, open_with};
use fieldmark_package::inspect::TableFacts;
use fieldmark_prediction::{Decoder, LabelRules, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Topics;
use fieldmark_results::{CommandError, Evaluated, MetricOptions, Sample};
use fieldmark_serving::Model;
use indicatif::ProgressBar;
use tokio::task::spawn_blocking;

use crate::binding::{Binding, Classes, Facts, LabelMapping, Purpose, bind};
use crate::blocks::Blocks;
use crate::checkpoints::Checkpoints;
use crate::evaluate::CHECKPOINTS;
use crate::groups::GroupedLabels;
use crate::reading::{Predicted, Reading, Selection, interrupted};
use crate::runner::{Candidate, Fit};
use crate::scoring::Scoring;
use crate::sites::SiteColumn;
use crate::structured::{self, KindOptions};
use crate::versions::{self, Lineage};
use crate::weights::WeightColumn;

/// A loaded model that is compared with others.
#[derive(Debug)]
pub struct Entrant {
    /// Its Release record; `None` for a package directory.
    pub release: Option<RecordId>,
    /// What it takes and returns.
    pub signature: Arc<Signature>,
    /// Its runners.
    pub model: Model,
    /// What tasks compare its inputs with; comparisons of models need none.
    pub reference: Option<Reference>,
    /// The hash of its files, if its predictions may be checkpointed.
    pub digest: Option<String>,
}

/// Receives the per-record results of the rows that are in the file, and then those of the unlabelled rows, which have no `truth`.
pub type Sink<'s> = &'s mut (dyn FnMut(Scored) -> Result<(), CommandError> + Send);

/// How a comparison is run.
#[derive(Debug, Clone, Default)]
pub struct Run {
    /// The key of corrupted views.
    pub secret: [u8; 32],
    /// The ranking metric, the positive class and the threshold.
    pub metrics: MetricOptions,
    /// The column by which results are also computed for each site.
    pub site: Option<SiteColumn>,
    /// The column with sampling weights. It excludes `site`.
    pub weight: Option<WeightColumn>,
    /// The topics, which are conditions besides the default ones.
    pub topics: Option<Topics>,
    /// What the models reveal about their columns, from which conditions get their levels.
    pub facts: Vec<TableFacts>,
    /// By model; may be empty.
    pub lineages: Vec<Lineage>,
    /// The records.
    pub selection: Selection,
    /// The host's cache, and whether checkpoints and embeddings of earlier runs are used.
    pub cache: Option<(PathBuf, bool)>,
    /// The options of structured kinds.
    pub kinds: KindOptions,
    /// Whether the worst records of a structured kind are kept.
    pub wants_worst: bool,
    /// The bar over the records, which first shows the progress on a corpus.
    pub bar: Option<ProgressBar>,
    /// What the caller knows about the rows.
    pub sample: Sample,
    /// The label check, if the dataset is recorded traffic.
    pub labels: Option<LabelMargins>,
    /// The servers that run models, for the result.
    pub info: RunInfo,
    /// How the file is bound to the models, if the caller has done that.
    pub binding: Option<Binding>,
}

impl Run {
    /// The description of the rows that this run takes from a file.
    pub(crate) fn describe(&self, file: &DatasetFile, models: &[&Signature]) -> Sample {
        let mut sample = crate::data::describe(file, models, self.sample.clone());
        sample.site_column = self.site.as_ref().map(|column| column.name().to_owned());
        sample.weight_column = self.weight.as_ref().map(|column| column.name().to_owned());
        sample.notes.extend(self.selection.note());
        sample
    }

    /// Binds the file to the models, unless that is done, and adds the notes and warnings to the sample.
    pub(crate) fn bound(mut self, file: &DatasetFile, models: &[&Signature]) -> Self {
        if self.binding.is_some() {
            return self;
        }
        let purpose = Purpose::Local {
            positive: self.metrics.positive.as_deref(),
            site: self.site.as_ref().map(SiteColumn::name),
        };
        let mut facts = Facts::of(file, models, purpose);
        // These are the records of language models, which can respond with any label.
        if matches!(self.selection, Selection::Marked(_)) {
            facts.classes.push(Classes::new("the language models", &[]));
        }
        let binding = bind(&facts);
        let rules = LabelRules::of(file.reading());
        let overlaps = |(model, mapping): (&&Signature, &LabelMapping)| {
            let labels = GroupedLabels::new(&Decoder::of(model), &rules, mapping.clone());
            labels.groups.has_overlaps()
        };
        self.sample.merge(Sample {
            overlapping_groups: models.iter().zip(&binding.labels).any(overlaps),
            notes: binding.notes.clone(),
            warnings: binding.warnings.clone(),
            ..Sample::default()
        });
        self.binding = Some(binding);
        self
    }
}

/// Compares models on a dataset. `advance` receives the number of further records that are done.
///
/// # Errors
/// A model does not fit the data, a record is invalid, or a runner fails.
pub async fn compare(
    entrants: &[Entrant],
    data: (&str, DatasetFile),
    run: &Run,
    advance: &(dyn Fn(usize) + Sync),
    sink: Option<Sink<'_>>,
) -> Result<Evaluated, CommandError> {
    Ok(Box::pin(compare_in_detail(entrants, data, run, advance, sink))
        .await?
        .0)
}

/// As [`compare`], with the worst records.
pub(crate) async fn compare_in_detail(
    entrants: &[Entrant],
    (name, file): (&str, DatasetFile),
    run: &Run,
    advance: &(dyn Fn(usize) + Sync),
    mut sink: Option<Sink<'_>>,
) -> Result<(Evaluated, Vec<WorstRecord>), CommandError> {
    let models = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
    let run = &run.clone().bound(&file, &models);
    let binding = run.binding.clone().unwrap_or_default();
    let (file, fits, observer) = Box::pin(structured::fit(entrants, (name, file), run, &binding)).await?;
    let run = &Box::pin(versions::scored_records(run, &file, &fits, binding.left_out)).await?;
    let summary = file.summary().clone();
    let candidates = candidates(entrants, fits, &summary, run);
    let mut scoring = Scoring::new(entrants, &candidates, observer.as_ref(), &file, run)?;
    let again = scoring.analysis.checks_labels().then(|| file.again()).flatten();
    // A record is done in parts, one for each model and view.
    let parts = candidates.len() as u128 * u128::from(summary.slice_records.iter().sum::<u64>());
    let records =
        |done: usize| usize::try_from(done as u128 * u128::from(summary.records) / parts.max(1)).unwrap_or(0);
    let done = AtomicUsize::new(0);
    let advance = |more: usize| {
        let before = done.fetch_add(more, Ordering::Relaxed);
        advance(records(before + more) - records(before));
    };
    if let Some(blocks) = Blocks::new(&scoring, &file) {
        Box::pin(blocks.evaluate(file, &mut scoring, &advance, &mut sink)).await?;
    } else {
        let take = |predicted: &Predicted| {
            let mut records = predicted.records();
            records.try_for_each(|(source, outputs)| scoring.add(source, outputs, &mut sink))
        };
        let reading = Reading::ahead(file, &run.secret, run.selection.clone());
        reading
            .predict(&candidates, &summary.slices, &advance, take)
            .await?;
    }
    scoring.analysis.sample.notes.extend(notes(&candidates)?);
    if let Some(file) = again {
        let file = spawn_blocking(|| with_unlabelled_rows(file))
            .await
            .map_err(interrupted)?;
        Box::pin(crate::partly_labelled::predict(file, &mut scoring, &mut sink)).await?;
    }
    scoring.finish(name, entrants)
}

/// A snapshot has no unlabelled rows, so they are read from its file while that is unchanged.
fn with_unlabelled_rows(file: DatasetFile) -> DatasetFile {
    let own = file.again().map(|again| again.unlabelled_records(&[0; 32]));
    if !matches!(own, Some(Ok(None))) || file.summary().kind == DataKind::Pictures {
        return file;
    }
    match open_with(file.path(), file.reading()) {
        Ok(source) if source.summary().version == file.summary().version => source,
        _ => file,
    }
}

fn candidates(entrants: &[Entrant], fits: Vec<Fit>, summary: &Summary, run: &Run) -> Vec<Candidate> {
    // A run on fewer records must not remove the checkpoints of one on all.
    let records = format!("{} {}", summary.version, run.selection.count(0));
    let candidate = |(entrant, fit): (&Entrant, Fit)| {
        let mut candidate = Candidate::new(fit, entrant.model.clone());
        let cache = run.cache.as_ref().zip(entrant.digest.as_ref());
        candidate.checkpoints = cache.map(|((root, may_resume), model)| {
            Checkpoints::new(&root.join(CHECKPOINTS), model, &records, *may_resume)
        });
        candidate
    };
    entrants.iter().zip(fits).map(candidate).collect()
}

/// Completes a run: removes its checkpoints, and returns what there is to know about it.
fn notes(candidates: &[Candidate]) -> Result<Vec<String>, CommandError> {
    let mut notes = Vec::new();
    for Candidate { fit, checkpoints, .. } in candidates {
        notes.extend(fit.notes.iter().cloned().chain(fit.finish()?));
        if let Some(reused @ 1..) = checkpoints.as_ref().map(Checkpoints::finish) {
            notes.push(format!(
                "{}: resumed an interrupted run, reusing {reused} predictions",
                fit.name
            ));
        }
    }
    Ok(notes)
}
