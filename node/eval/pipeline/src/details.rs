//! What a run on structured targets reports besides the registry's metrics: metrics by type, and the worst records.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_eval::WorstRecord;
use fieldmark_node_data::{Corpus, DataError, DatasetFile, Source, View};
use fieldmark_prediction::{Accumulator, Structured};
use fieldmark_results::{
    AnalysisWarning, Breakdown, CommandError, DataRefusal, MarkedPassage, RecordDisplay, Refusal, Sample,
};

use crate::host::invalid;
use crate::packaged::Run;
use crate::runner::Candidate;

/// Most records that are kept, and most bytes of their views unless there is only one.
const WORST_MAX: usize = 20;
const WORST_BYTES_MAX: usize = 256 << 20;
/// Most types that a warning lists.
const LISTED_MAX: usize = 10;
/// Predictions of types that the data lacks need a decision if there are so many, and they are one in so many. Fewer are a model's
/// occasional errors on a small sample.
const SPURIOUS_MIN: u64 = 10;
const SPURIOUS_ONE_IN: u64 = 20;

/// Collects the details, record by record.
pub(crate) struct Details<'c> {
    models: Vec<&'c dyn Structured>,
    accumulators: Vec<Option<Box<dyn Accumulator>>>,
    /// The types that the whole dataset has or declares, in lower case.
    known: BTreeSet<String>,
    run: &'c Run,
    corpus: Option<Corpus>,
    /// Worst first.
    worst: Vec<WorstRecord>,
}

impl<'c> Details<'c> {
    /// `None` unless the models are of a structured kind.
    pub(crate) fn new(candidates: &'c [Candidate], file: &DatasetFile, run: &'c Run) -> Option<Self> {
        let models: Vec<_> = candidates
            .iter()
            .map(|candidate| candidate.fit.decoder.structured())
            .collect::<Option<_>>()?;
        let known = file.annotated_types().iter().chain(file.declared_types());
        Some(Self {
            accumulators: models.iter().map(|model| model.accumulator()).collect(),
            models,
            known: known.map(|name| name.to_lowercase()).collect(),
            run,
            corpus: file.corpus(),
            worst: Vec::new(),
        })
    }

    /// Adds one view of a record, with each model's prediction and score.
    pub(crate) fn add(
        &mut self,
        source: &Source,
        view: &View,
        predictions: &[impl AsRef<str>],
        scores: &[f64],
    ) {
        let target = source.target.class().unwrap_or_default();
        for (accumulator, prediction) in self.accumulators.iter_mut().flatten().zip(predictions) {
            accumulator.add(target, prediction.as_ref());
        }
        let total: f64 = scores.iter().sum();
        let place = self
            .worst
            .partition_point(|other| other.scores.iter().sum::<f64>() <= total);
        if !self.run.wants_worst || place >= WORST_MAX || total >= scores.len() as f64 {
            return;
        }
        let displays = (self.models.iter().zip(predictions))
            .map(|(model, prediction)| model.display(view, target, prediction.as_ref()));
        let record = WorstRecord {
            id: match source.attributes.get("file_name") {
                Some(file) => format!("{} ({file})", source.record_id),
                None => source.record_id.clone(),
            },
            query: match view {
                View::Query(query) => Some(query.text.clone()),
                _ => None,
            },
            image: view
                .picture()
                .map(|image| (image.width, image.height, image.colour().bytes.clone())),
            scores: scores.to_vec(),
            displays: displays.collect(),
        };
        self.worst.insert(place, record);
        let mut bytes = 0;
        let fitting = self.worst.iter().take_while(|record| {
            bytes += record.image.as_ref().map_or(0, |(.., pixels)| pixels.len());
            bytes <= WORST_BYTES_MAX
        });
        let count = fitting.count().clamp(1, WORST_MAX);
        self.worst.truncate(count);
    }

    /// A model's metrics by type. Their warnings are added to the sample. Unless the types are stated, predictions of others than
    /// the data's are refused if there are enough to change the score.
    pub(crate) fn breakdown(
        &mut self,
        at: usize,
        model: &str,
        sample: &mut Sample,
    ) -> Result<Option<Breakdown>, Refusal> {
        let Some(accumulator) = self.accumulators.get_mut(at).and_then(Option::as_mut) else {
            return Ok(None);
        };
        let breakdown = accumulator.finish();
        let types = breakdown.types.iter();
        let spurious = types
            .clone()
            .filter(|(name, own)| own.support == 0 && own.predicted > 0 && self.is_unknown(name));
        let count: u64 = spurious.clone().map(|(_, own)| own.predicted).sum();
        let all: u64 = types.clone().map(|(_, own)| own.predicted).sum();
        if self.run.kinds.types.is_empty() && count >= SPURIOUS_MIN && count * SPURIOUS_ONE_IN >= all {
            return Err(DataRefusal::SpuriousTypes {
                model: model.to_owned(),
                types: spurious.map(|(name, _)| name.clone()).collect(),
                known: types
                    .filter(|(_, own)| own.support > 0)
                    .map(|(name, _)| name.clone())
                    .collect(),
            }
            .into());
        }
        if let Some(types) = listed(spurious.map(|(name, _)| name)) {
            let model = model.to_owned();
            sample.warn(AnalysisWarning::SpuriousTypes { model, types });
        }
        let missed = types.filter(|(_, own)| own.support > 0 && own.predicted == 0);
        if let Some(types) = listed(missed.map(|(name, _)| name)) {
            let model = model.to_owned();
            sample.warn(AnalysisWarning::MissedTypes { model, types });
        }
        Ok(Some(breakdown))
    }

    fn is_unknown(&self, name: &str) -> bool {
        !self.known.contains(&name.to_lowercase())
    }

    /// Warns of requested types that the data lacks, and returns the worst records.
    pub(crate) fn finish(mut self, sample: &mut Sample) -> Result<Vec<WorstRecord>, CommandError> {
        if let Some(types) = listed(self.run.kinds.types.iter().filter(|name| self.is_unknown(name))) {
            sample.warn(AnalysisWarning::UnknownTypes { types });
        }
        if let Some(corpus) = &self.corpus {
            look_up(&mut self.worst, corpus).map_err(invalid)?;
        }
        Ok(self.worst)
    }
}

fn listed<'n>(mut names: impl Iterator<Item = &'n String>) -> Option<String> {
    let first = Vec::from_iter(names.by_ref().take(LISTED_MAX).map(String::as_str)).join(", ");
    match names.count() {
        0 => Some(first).filter(|first| !first.is_empty()),
        more => Some(format!("{first} and {more} more")),
    }
}

/// Fills in the texts of ranked passages, in one pass over the corpus.
fn look_up(records: &mut [WorstRecord], corpus: &Corpus) -> Result<(), DataError> {
    let mut wanted: BTreeMap<String, Vec<&mut MarkedPassage>> = BTreeMap::new();
    for display in records.iter_mut().flat_map(|record| &mut record.displays) {
        if let Some(RecordDisplay::Ranking(passages)) = display {
            for passage in passages.iter_mut().filter(|passage| passage.text.is_none()) {
                wanted.entry(passage.id.clone()).or_default().push(passage);
            }
        }
    }
    let mut passages = corpus.passages()?;
    while !wanted.is_empty()
        && let Some(passage) = passages.next().transpose()?
    {
        for marked in wanted.remove(&passage.id).unwrap_or_default() {
            marked.text = Some(passage.text.clone());
        }
    }
    Ok(())
}
