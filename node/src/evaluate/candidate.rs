//! A release beside a dataset: how records are put to it, and what it said of them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::text;
use fieldmark_node_data::{Source, Target};
use fieldmark_prediction::{
    Classification, Classifier, DatasetSchema, Preparation, Record, RecordError, Regressor, Request,
    Signature, Unfit, meant, written,
};
use fieldmark_serving::Model;
use fieldmark_tensors::Tensor;
use tokio::sync::mpsc;

use super::judge::Question;
use super::storage;
use crate::drift::InputBins;
use crate::runners::ask;

/// Most columns whose order is told; more are pixels and the like.
const COLUMNS_TOLD_MAX: usize = 16;
/// Most labels whose classes are told.
const LABELS_TOLD_MAX: usize = 8;

/// What a model said of one view.
#[derive(Debug, Clone)]
pub(super) enum Prediction {
    /// Scores by class, in the order of the candidate's.
    Class(Classification),
    Value(f64),
    /// Free text.
    Text(String),
}

/// What makes answers of outputs.
#[derive(Debug)]
pub(super) enum Reader {
    Class(Classifier),
    Value(Regressor),
    /// Of a language model without labels: the labels of the data are the answers that are expected.
    Text,
}

impl Reader {
    /// For a release, and a dataset with these labels.
    pub(super) fn new(
        signature: &Signature,
        labels: &[String],
        question: &Question<'_>,
    ) -> Result<Self, Unfit> {
        if signature.writes() && !question.raw_errors {
            let measurable = text::measurable(question.extra).map(|()| Self::Text);
            return measurable.map_err(|why| Unfit::Answer(why.to_string()));
        }
        if question.wants_numbers() {
            return Regressor::new(signature).map(Self::Value);
        }
        Classifier::new(signature, labels).map(Self::Class)
    }

    /// The classes of its answers; none for numbers and free text.
    pub(super) fn classes(&self) -> &[String] {
        match self {
            Self::Class(classifier) => &classifier.classes,
            Self::Value(_) | Self::Text => &[],
        }
    }

    pub(super) fn read(&self, outputs: &[Tensor]) -> Result<Vec<Prediction>, RecordError> {
        Ok(match self {
            Self::Class(classifier) => classifier
                .read(outputs)?
                .into_iter()
                .map(Prediction::Class)
                .collect(),
            Self::Value(regressor) => regressor
                .read(outputs)?
                .into_iter()
                .map(Prediction::Value)
                .collect(),
            Self::Text => written(outputs).into_iter().map(Prediction::Text).collect(),
        })
    }
}

/// Words that stand for numbers, and that a model does not know: it is given a gap for them.
#[derive(Debug, Default)]
struct Unknown {
    records: usize,
    /// By column: how many, and one of them.
    columns: BTreeMap<String, (usize, String)>,
}

/// What makes the inputs, in threads of its own.
#[derive(Debug)]
pub(super) struct Asking {
    preparation: Preparation,
    unknown: Mutex<Unknown>,
    /// Where inputs lie in the author's data, if the task asks for that.
    bins: Option<InputBins>,
}

/// A release that can be scored on a dataset.
#[derive(Debug)]
pub(super) struct Fit {
    pub(super) name: String,
    /// What is worth knowing about how it is scored.
    pub(super) notes: Vec<String>,
    pub(super) asking: Arc<Asking>,
    pub(super) reader: Reader,
    /// The classes that labels mean which are written otherwise.
    meant: BTreeMap<String, String>,
}

impl Fit {
    /// As [`Self::new`], for data whose owner alone hears the result: labels may be written otherwise than the model's classes.
    ///
    /// # Errors
    /// `invalid` naming what does not fit.
    pub(super) fn own(
        signature: &Signature,
        (dataset, labels, order): (&str, &[String], &[String]),
        given: &DatasetSchema,
        question: &Question<'_>,
    ) -> Result<Self, CommandError> {
        let known = Classifier::new(signature, &[]).map(|classifier| classifier.classes);
        let meant = match question.wants_numbers() {
            true => BTreeMap::new(),
            false => meant(labels, &known.unwrap_or_default(), order),
        };
        let written = labels
            .iter()
            .map(|label| meant.get(label).unwrap_or(label).clone());
        let labels: Vec<String> = written.collect();
        let mut fit = Self::new(signature, None, (dataset, &labels), given, question)?;
        if !meant.is_empty() {
            let pairs = meant
                .iter()
                .take(LABELS_TOLD_MAX)
                .map(|(label, class)| format!("{label} is {class}"));
            let more = if meant.len() > LABELS_TOLD_MAX {
                ", …"
            } else {
                ""
            };
            let pairs = pairs.collect::<Vec<_>>().join(", ");
            fit.notes.push(format!(
                "labels mapped to the classes of {}: {pairs}{more}",
                fit.name
            ));
        }
        Ok(Self { meant, ..fit })
    }

    /// The truth about a record, in the words of the model.
    pub(super) fn target<'s>(&self, source: &'s Source) -> Cow<'s, Target> {
        let class = source.target.class().and_then(|label| self.meant.get(label));
        class.map_or(Cow::Borrowed(&source.target), |class| {
            Cow::Owned(Target::Class(class.clone()))
        })
    }

    /// Compares a release with what a dataset has.
    ///
    /// # Errors
    /// `invalid` naming what does not fit.
    pub(super) fn new(
        signature: &Signature,
        bins: Option<InputBins>,
        (dataset, labels): (&str, &[String]),
        given: &DatasetSchema,
        question: &Question<'_>,
    ) -> Result<Self, CommandError> {
        let name = signature.title.clone();
        let unfit = |detail: String| {
            CommandError::new("invalid", format!("dataset '{dataset}' and {name}: {detail}"))
        };
        let preparation = Preparation::new(signature, given).map_err(|error| unfit(error.to_string()))?;
        let reader = Reader::new(signature, labels, question).map_err(|error| {
            let is_number =
                !question.wants_numbers() && signature.labels.is_empty() && Regressor::new(signature).is_ok();
            let fix = "; if the model predicts a number, add the data with `--target value`";
            unfit(format!("{error}{}", if is_number { fix } else { "" }))
        })?;
        let mut notes = Vec::new();
        if let Reader::Class(classifier) = &reader {
            question.fits(&classifier.classes).map_err(unfit)?;
            if classifier.assumed {
                let last = classifier.classes.len().saturating_sub(1);
                notes.push(format!(
                    "{name} declares no labels: its classes are assumed to be 0 to {last}"
                ));
            }
        }
        if preparation.is_by_position() && (2..=COLUMNS_TOLD_MAX).contains(&given.columns.len()) {
            notes.push(format!(
                "{name} has no column names: columns are passed in the order of the data, {}",
                given
                    .columns
                    .iter()
                    .take(8)
                    .cloned()
                    .collect::<Vec<_>>()
                    .join(", ")
            ));
        }
        Ok(Self {
            name,
            notes,
            asking: Arc::new(Asking {
                preparation,
                unknown: Mutex::default(),
                bins,
            }),
            reader,
            meant: BTreeMap::new(),
        })
    }

    /// What turned out to be worth knowing when it was asked about everything.
    ///
    /// # Errors
    /// `invalid` for a column of which it knows no word.
    pub(super) fn finish(&self) -> Result<Vec<String>, CommandError> {
        let unknown = self.asking.unknown.lock().unwrap_or_else(PoisonError::into_inner);
        let note = |(column, (count, example)): (&String, &(usize, String))| {
            let told = format!(
                "{} does not recognise the value of column '{column}' in {count} of {} records, such as '{example}'",
                self.name, unknown.records
            );
            if *count < unknown.records {
                return Ok(format!("{told}: these are treated as missing values"));
            }
            let fix = "use the values listed under categories in the manifest";
            Err(CommandError::new("invalid", format!("{told}; {fix}")))
        };
        unknown.columns.iter().map(note).collect()
    }
}

/// A loaded model that is asked about many records at once.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) fit: Fit,
    pub(super) model: Model,
}

impl Candidate {
    /// What it says of the views that some records of a chunk have in a slice, with the bins of the inputs.
    pub(super) async fn answers(
        &self,
        chunk: &Arc<Vec<Source>>,
        slice: &str,
        records: Vec<usize>,
    ) -> Result<Vec<(Prediction, Option<u16>)>, CommandError> {
        // The next request is made while the model works on one.
        let (send, mut requests) = mpsc::channel(1);
        let (asking, chunk, slice) = (Arc::clone(&self.fit.asking), Arc::clone(chunk), slice.to_owned());
        let name = self.fit.name.clone();
        let preparing = tokio::task::spawn_blocking(move || {
            asking
                .prepare(&chunk, &slice, &records, &send)
                .map_err(|(record, error)| {
                    CommandError::new("invalid", format!("{name}, record '{record}': {error}"))
                })
        });
        let mut said = Vec::new();
        while let Some((mut request, bins)) = requests.recv().await {
            let outputs = ask(&self.model, std::mem::take(&mut request.inputs)).await?;
            let read = self
                .fit
                .reader
                .read(&outputs)
                .and_then(|said| request.answers(said));
            let read =
                read.map_err(|error| CommandError::new("runner", format!("{}: {error}", self.fit.name)))?;
            said.extend(read.into_iter().zip(bins));
        }
        preparing
            .await
            .map_err(|_| storage("preparing the inputs was interrupted"))??;
        Ok(said)
    }
}

impl Asking {
    /// Sends the requests of some records until they are all made or nobody takes them. An error comes with the record.
    fn prepare(
        &self,
        chunk: &[Source],
        slice: &str,
        records: &[usize],
        send: &mpsc::Sender<(Request, Vec<Option<u16>>)>,
    ) -> Result<(), (String, RecordError)> {
        let sources = records.iter().filter_map(|at| chunk.get(*at));
        let viewed = sources.filter_map(|source| {
            let view = source.views.get(slice)?;
            let words = &source.attributes;
            Some((source, Record { view, words }))
        });
        let (sources, records): (Vec<&Source>, Vec<Record<'_>>) = viewed.unzip();
        self.count_unknown(&records);
        for request in self.preparation.requests(&records) {
            let request = request.map_err(|error| self.blamed(&sources, &records, error))?;
            if send.blocking_send(self.binned(request)).is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// A request with the bins of its inputs.
    fn binned(&self, request: Request) -> (Request, Vec<Option<u16>>) {
        let bins = self.bins.as_ref();
        let bins = bins.map(|bins| bins.of(&request.inputs, request.records));
        let bins = bins.filter(|bins| bins.len() == request.records);
        let bins = bins.unwrap_or_else(|| vec![None; request.records]);
        (request, bins)
    }

    /// The requests about one record alone, with its views in the order of `slices`; nothing where they cannot be made.
    pub(super) fn alone(&self, source: &Source, slices: &[&str]) -> Option<Vec<(Request, Vec<Option<u16>>)>> {
        let views = slices.iter().filter_map(|slice| source.views.get(*slice));
        let words = &source.attributes;
        let records: Vec<Record<'_>> = views.map(|view| Record { view, words }).collect();
        let requests = self.preparation.requests_of_views(&records);
        requests.map(|request| Some(self.binned(request.ok()?))).collect()
    }

    fn count_unknown(&self, records: &[Record<'_>]) {
        let mut unknown = self.unknown.lock().unwrap_or_else(PoisonError::into_inner);
        unknown.records += records.len();
        for record in records {
            for (column, word) in self.preparation.unknown_words(record) {
                match unknown.columns.get_mut(column) {
                    Some((count, _)) => *count += 1,
                    None => {
                        unknown.columns.insert(column.to_owned(), (1, word));
                    }
                }
            }
        }
    }

    /// The record that cannot be given to the model.
    fn blamed(
        &self,
        sources: &[&Source],
        records: &[Record<'_>],
        error: RecordError,
    ) -> (String, RecordError) {
        let alone = |record: &Record<'_>| self.preparation.tensors(std::slice::from_ref(record)).err();
        let mut found = sources.iter().zip(records);
        let found = found.find_map(|(source, record)| Some((source.record_id.clone(), alone(record)?)));
        found.unwrap_or_else(|| (String::new(), error))
    }
}
