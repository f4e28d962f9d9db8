//! A model in a runner as a predictor: how records become its inputs, and its outputs predictions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use fieldmark_fl::registry::Kind;
use fieldmark_node_data::{DatasetFile, Source, TargetKind};
use fieldmark_prediction::{
    DatasetSchema, Decoder, LabelRules, Prediction, Preparation, Record, RecordError, Regressor, Request,
    Settings, Signature, Unfit,
};
use fieldmark_results::CommandError;
use fieldmark_scorers::Target;
use fieldmark_serving::{Failure, Model};
use fieldmark_tensors::Tensor;
use tokio::sync::mpsc;

use crate::binding::{Binding, Facts, LabelMapping, bind};
use crate::categories::Unknown;
use crate::checkpoints::Checkpoints;
use crate::groups::GroupedLabels;
use crate::guarded::Guard;
use crate::host::invalid;

/// Most columns whose order is told; more are pixels and the like.
const COLUMNS_TOLD_MAX: usize = 16;

/// A model's prediction for one view.
#[derive(Debug, Clone)]
pub struct Output {
    /// The prediction.
    pub prediction: Prediction,
    /// The drift bin of the input, if [`Bins`] were given.
    pub bin: Option<u16>,
    /// Its share of the time of its request; `None` if it comes from a checkpoint.
    pub latency: Option<Duration>,
}

/// Places inputs in the distribution of the author's data.
pub trait Bins: std::fmt::Debug + Send + Sync {
    /// The bin of each of the so many records of a request.
    fn of(&self, inputs: &[Tensor], records: usize) -> Vec<Option<u16>>;
}

/// Makes the inputs of a model; shared with blocking threads.
#[derive(Debug)]
pub struct Inputs {
    /// How views become tensors.
    pub preparation: Preparation,
    unknown: Mutex<Unknown>,
    /// Whether the manifest lists the categories.
    lists_categories: bool,
    /// Whether the model gets their codes, so that an unknown one is passed as a missing value. A string is passed as it is.
    takes_codes: bool,
    bins: Option<Box<dyn Bins>>,
}

/// A model that fits a dataset.
#[derive(Debug)]
pub struct Fit {
    /// The model's title.
    pub name: String,
    /// Assumptions that were made.
    pub notes: Vec<String>,
    /// Makes its inputs.
    pub inputs: Arc<Inputs>,
    /// Reads its outputs.
    pub decoder: Decoder,
    /// The model's spelling of labels that the data spells differently.
    spellings: BTreeMap<String, String>,
    /// The name under which results show each class that several labels spell.
    merged: BTreeMap<String, String>,
    /// The classes of each label whose group overlaps with another. The decoder merges all other groups.
    alternatives: BTreeMap<String, Vec<String>>,
    /// The labels whose records are not scored.
    left_out: BTreeSet<String>,
}

impl Fit {
    /// For results that stay with the owner of the data: its labels may be spelled differently from the model's classes.
    /// Without `has_labels`, targets are ignored.
    ///
    /// # Errors
    /// `invalid`, naming what does not fit.
    pub fn local(
        signature: &Signature,
        (dataset, file): (&str, &DatasetFile),
        has_labels: bool,
    ) -> Result<Self, CommandError> {
        if has_labels {
            let binding = bind(&Facts::local(file, &[signature], None));
            let mut fit = Self::bound(signature, (dataset, file), &binding, 0)?;
            fit.add_notes(&binding);
            return Ok(fit);
        }
        Self::new(
            signature,
            Ok(Decoder::of(signature)),
            None,
            (dataset, &DatasetSchema::of(file)),
        )
    }

    /// As [`Self::local`] with labels, for the model at this index of a binding.
    pub(crate) fn bound(
        signature: &Signature,
        (dataset, file): (&str, &DatasetFile),
        binding: &Binding,
        model: usize,
    ) -> Result<Self, CommandError> {
        if let Some(kind) = file.summary().target.kind() {
            return Self::structured(signature, (dataset, file), kind, Settings::default());
        }
        let mapping = binding.labels.get(model).cloned().unwrap_or_default();
        let rules = LabelRules::of(file.reading());
        let GroupedLabels {
            groups,
            mapping,
            alternatives,
        } = GroupedLabels::new(&Decoder::of(signature), &rules, mapping);
        let (decoder, mut spellings) = match for_targets(signature, file, &mapping) {
            Ok((decoder, spellings)) => (Ok(decoder), spellings),
            Err(error) => (Err(error), BTreeMap::new()),
        };
        let mut fit = Self::new(signature, decoder, None, (dataset, &DatasetSchema::of(file)))?;
        binding.check(dataset)?;
        fit.decoder.group(groups);
        if matches!(fit.decoder, Decoder::Labels(_)) && fit.decoder.classes() != signature.labels {
            fit.notes.push(format!(
                "{} has no label names: its outputs are matched with the label columns in this order, which must be that of \
                 training: {}",
                fit.name,
                fit.decoder.classes().join(", ")
            ));
        }
        let merged = match fit.decoder {
            Decoder::Class(_) => mapping.merged_names(&rules),
            _ => BTreeMap::new(),
        };
        spellings.extend(merged.iter().map(|(class, name)| (name.clone(), class.clone())));
        Ok(Self {
            spellings,
            merged,
            alternatives,
            left_out: binding.left_out.clone(),
            ..fit
        })
    }

    /// Adds the notes and warnings of a binding, for a command that draws no conclusion.
    pub(crate) fn add_notes(&mut self, binding: &Binding) {
        let warnings = binding.warnings.iter().map(fieldmark_results::Warning::note);
        self.notes.extend(binding.notes.iter().cloned().chain(warnings));
    }

    /// Whether the records with this label are scored.
    #[must_use]
    pub fn scores(&self, label: &str) -> bool {
        !self.left_out.contains(label)
    }

    /// Whether the groups of some labels share a class.
    pub(crate) fn has_overlaps(&self) -> bool {
        self.decoder.groups().has_overlaps()
    }

    /// How `explain` treats its groups of classes, if it has any.
    pub(crate) fn explained_groups(&self) -> Option<&'static str> {
        (!self.decoder.groups().is_empty()).then_some(match self.has_overlaps() {
            true => "where groups of classes overlap, only a label's first class counts as correct here",
            false => "a group of classes is shown under the name of its first class",
        })
    }

    /// Whether a class has several labels.
    pub(crate) fn has_merged_labels(&self) -> bool {
        !self.merged.is_empty()
    }

    /// The types of entities or objects that count in a dataset; empty for all.
    #[must_use]
    pub fn scored_types(file: &DatasetFile) -> Vec<String> {
        let drops_types = file.reading().mapping.labels.values().any(String::is_empty);
        match file.declared_types() {
            [] if drops_types => file.annotated_types().to_vec(),
            declared => declared.to_vec(),
        }
    }

    /// A model of a structured kind. Unless `settings` has types, those that the dataset declares count.
    pub(crate) fn structured(
        signature: &Signature,
        (dataset, file): (&str, &DatasetFile),
        kind: Kind,
        mut settings: Settings,
    ) -> Result<Self, CommandError> {
        if settings.types.is_empty() {
            settings.types = Self::scored_types(file);
        }
        let decoder = Decoder::of_kind(kind, signature, settings);
        let decoder = decoder
            .map_err(|error| invalid(format!("dataset '{dataset}' and {}: {error}", signature.title)))?;
        Self::new(signature, Ok(decoder), None, (dataset, &DatasetSchema::of(file)))
    }

    /// The ground truth of a record, in the model's spelling; `None` for a preference. Of overlapping classes, it is the first.
    #[must_use]
    pub fn target<'s>(&'s self, source: &'s Source) -> Option<Target<'s>> {
        match source.target.class() {
            Some(label) => {
                let first = self.alternatives.get(label).and_then(|classes| classes.first());
                Some(Target::Text(first.map_or(self.class(label), String::as_str)))
            }
            None => source.target.value().map(Target::Value),
        }
    }

    /// The model's spelling of a label of the data.
    pub(crate) fn class<'s>(&'s self, label: &'s str) -> &'s str {
        self.spellings.get(label).map_or(label, String::as_str)
    }

    /// The data's spelling of a class of the model.
    pub(crate) fn label<'s>(&'s self, class: &'s str) -> &'s str {
        let only = || Some(self.spellings.iter().find(|(_, own)| *own == class)?.0);
        self.merged.get(class).or_else(only).map_or(class, String::as_str)
    }

    /// The name under which the results of these models show a label. It is the same for all labels of one class.
    pub(crate) fn shared_name<'s>(fits: impl IntoIterator<Item = &'s Self>, label: &'s str) -> &'s str {
        let mut names = fits
            .into_iter()
            .filter_map(|fit| fit.merged.get(fit.class(label)));
        names.next().map_or(label, String::as_str)
    }

    /// Scores a prediction for a record.
    ///
    /// # Errors
    /// `runner` if the prediction is NaN or malformed.
    pub fn score(&self, source: &Source, prediction: &Prediction) -> Result<f64, CommandError> {
        if let Some((model, target)) = self.decoder.structured().zip(source.target.class()) {
            let measured = model.measure(target, prediction.text().as_deref());
            return measured.map(|measured| measured.score).map_err(|error| {
                let (name, id) = (&self.name, &source.record_id);
                CommandError::new(
                    "runner",
                    format!("{name}: malformed prediction for record '{id}': {error}"),
                )
            });
        }
        if let Some(classes) = source
            .target
            .class()
            .and_then(|label| self.alternatives.get(label))
            && let Some(predicted) = prediction.text().filter(|_| !prediction.is_invalid())
        {
            return Ok(f64::from(classes.iter().any(|class| *class == predicted)));
        }
        let target = self.target(source).filter(|_| !prediction.is_invalid());
        let score = target.map(|target| self.decoder.score(target, prediction));
        score
            .filter(|score| score.is_finite())
            .ok_or_else(|| returned_nan(&self.name, &source.record_id))
    }

    /// Checks a model's inputs against what a dataset has. An error in finding the `decoder` is reported after those of the inputs.
    ///
    /// # Errors
    /// `invalid`, naming what does not fit.
    pub fn new(
        signature: &Signature,
        decoder: Result<Decoder, Unfit>,
        bins: Option<Box<dyn Bins>>,
        (dataset, given): (&str, &DatasetSchema),
    ) -> Result<Self, CommandError> {
        let name = signature.title.clone();
        let unfit = |error: Unfit| invalid(format!("dataset '{dataset}' and {name}: {error}"));
        let preparation = match &decoder {
            Ok(decoder) => Preparation::for_decoder(signature, given, decoder),
            Err(_) => Preparation::new(signature, given),
        };
        let preparation = preparation.map_err(unfit)?;
        let decoder = decoder.map_err(unfit)?;
        let own = decoder.structured().into_iter().flat_map(|model| model.notes());
        let mut notes = Vec::from_iter(own.map(|note| format!("{name}: {note}")));
        if let Decoder::Class(classifier) = &decoder
            && classifier.assumed
        {
            let last = classifier.classes.len().saturating_sub(1);
            notes.push(format!(
                "{name} declares no labels: its classes are assumed to be numbered from 0, with {last} as the last"
            ));
        }
        notes.extend(
            preparation
                .inexact_matches()
                .map(|note| format!("{name}: {note}")),
        );
        if preparation.is_by_position() && (2..=COLUMNS_TOLD_MAX).contains(&given.columns.len()) {
            notes.push(format!(
                "{name} has no column names: columns are passed in the order of the data: {}",
                given.columns.join(", ")
            ));
        }
        Ok(Self {
            name,
            notes,
            inputs: Arc::new(Inputs {
                preparation,
                unknown: Mutex::default(),
                lists_categories: signature.inputs.iter().any(|input| !input.categories.is_empty()),
                takes_codes: (signature.inputs.iter())
                    .all(|input| input.categories.is_empty() || input.datatype != "BYTES"),
                bins,
            }),
            decoder,
            spellings: BTreeMap::new(),
            merged: BTreeMap::new(),
            alternatives: BTreeMap::new(),
            left_out: BTreeSet::new(),
        })
    }

    /// Notes on what was found while the records were prepared.
    ///
    /// # Errors
    /// `invalid` for a column that has none of the categories in the manifest.
    pub fn finish(&self) -> Result<Vec<String>, CommandError> {
        let unknown = self.inputs.unknown();
        let note = |(knows_none, text): (bool, String)| match (self.inputs.lists_categories, knows_none) {
            (true, true) => Err(invalid(format!("{text}; its manifest lists them"))),
            (true, false) if self.inputs.takes_codes => {
                Ok(format!("{text}, because others are treated as missing values"))
            }
            _ => Ok(text),
        };
        unknown.describe(&self.name).into_iter().map(note).collect()
    }
}

pub(crate) fn returned_nan(model: &str, record: &str) -> CommandError {
    CommandError::new(
        "runner",
        format!("{model}: the model returned NaN for record '{record}'"),
    )
}

/// The decoder for a dataset's targets, and the model's spelling of its labels.
fn for_targets(
    signature: &Signature,
    file: &DatasetFile,
    mapping: &LabelMapping,
) -> Result<(Decoder, BTreeMap<String, String>), Unfit> {
    signature.check_scored()?;
    let (mut decoder, labels) = (Decoder::of(signature), &file.summary().labels);
    if let (Decoder::Labels(independent), Some(columns)) = (&mut decoder, &file.reading().label) {
        independent.name_after(columns);
    }
    let first = |(label, classes): (&String, &Vec<String>)| Some((label.clone(), classes.first()?.clone()));
    let mut spellings = BTreeMap::from_iter(mapping.classes.iter().filter_map(first));
    let classes = Vec::from_iter(spellings.values().cloned());
    spellings.retain(|label, class| label != class);
    match (file.summary().target, &decoder) {
        (TargetKind::Value, _) => Ok((Decoder::Value(Regressor::new(signature)?), BTreeMap::new())),
        (TargetKind::Preference, _) => Err(Unfit::Answer(
            "preference data has no labels to compare predictions with; use labelled data".to_owned(),
        )),
        (TargetKind::Text | TargetKind::None | TargetKind::Structured(_), _) => Err(Unfit::Answer(
            "data with --target text or none has no classes to compare predictions with; use --target class"
                .to_owned(),
        )),
        (TargetKind::Class, Decoder::Word(_)) => Ok((decoder, spellings)),
        (TargetKind::Class, Decoder::Text) => Ok((decoder, BTreeMap::new())),
        (TargetKind::Class, Decoder::Labels(independent)) => {
            let sets = labels
                .iter()
                .map(|label| Ok((label.clone(), independent.canonical(label)?)));
            let sets = sets.collect::<Result<_, Unfit>>()?;
            Ok((decoder, sets))
        }
        (TargetKind::Class, _) => {
            let decoder = Decoder::classes_for(signature, &classes)?;
            Ok((decoder, spellings))
        }
    }
}

/// A loaded model that gets many records at once.
#[derive(Debug)]
pub struct Candidate {
    /// How it fits the data.
    pub fit: Fit,
    model: Model,
    pub(crate) checkpoints: Option<Checkpoints>,
    /// Present if its predictions go into a private report.
    pub(crate) guard: Option<Guard>,
}

impl Candidate {
    /// A model that is run without checkpoints.
    #[must_use]
    pub fn new(fit: Fit, model: Model) -> Self {
        Self {
            fit,
            model,
            checkpoints: None,
            guard: None,
        }
    }

    /// Its predictions for the records of a chunk that have a view in this slice.
    pub(crate) async fn predict(
        &self,
        chunk: &Arc<Vec<Source>>,
        slice: &str,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Vec<Output>, CommandError> {
        // The next request is made while the model works on one.
        let (send, mut requests) = mpsc::channel(1);
        let (inputs, records, own) = (Arc::clone(&self.fit.inputs), Arc::clone(chunk), slice.to_owned());
        let preparing = tokio::task::spawn_blocking(move || inputs.prepare(&records, &own, &send));
        let (name, mut all) = (&self.fit.name, Vec::<Output>::new());
        while let Some((mut request, bins)) = requests.recv().await {
            let (outputs, took) = self
                .infer(std::mem::take(&mut request.inputs), request.records)
                .await
                .map_err(|failure| self.failed(failure))?;
            let outputs = self.decoded(&request, &outputs, took)?.into_iter();
            all.extend(outputs.zip(bins).map(|(output, bin)| Output { bin, ..output }));
            advance(request.records);
        }
        let interrupted = |_| CommandError::new("storage", "preparing the inputs was interrupted");
        let prepared = preparing.await.map_err(interrupted)?;
        prepared.map_err(|(record, error)| invalid(format!("{name}, record '{record}': {error}")))?;
        Ok(all)
    }

    /// Its predictions for a request that `took` so long, without drift bins.
    pub(crate) fn decoded(
        &self,
        request: &Request,
        outputs: &[Tensor],
        took: Option<Duration>,
    ) -> Result<Vec<Output>, CommandError> {
        let decoded = self.fit.decoder.decode(outputs, request.rows);
        let decoded = decoded.and_then(|decoded| request.answers(decoded));
        let latency = took.map(|took| took.div_f64(request.records.max(1) as f64));
        let output = |prediction| Output {
            prediction,
            bin: None,
            latency,
        };
        Ok(decoded
            .map_err(|error| self.misread(&error))?
            .into_iter()
            .map(output)
            .collect())
    }

    /// The error for outputs that are not what the model declares.
    pub(crate) fn misread(&self, error: &RecordError) -> CommandError {
        CommandError::new("runner", format!("{}: {error}", self.fit.name))
    }

    /// The error for a request that its runner refused. An encoder may fail on a category that it does not know.
    pub(crate) fn failed(&self, failure: Failure) -> CommandError {
        let causes = [vec![failure.message], self.fit.finish().unwrap_or_default()];
        CommandError::new("runner", causes.concat().join("\n"))
    }

    /// The outputs for a request, and its duration unless they come from a checkpoint.
    pub(crate) async fn infer(
        &self,
        inputs: Vec<Tensor>,
        records: usize,
    ) -> Result<(Vec<Tensor>, Option<Duration>), Failure> {
        let checkpoints = self.checkpoints.as_ref();
        if let Some(outputs) = checkpoints.and_then(|checkpoints| checkpoints.load(&inputs, records)) {
            return Ok((outputs, None));
        }
        let (kept, started) = (
            checkpoints.and_then(|checkpoints| checkpoints.kept(&inputs)),
            Instant::now(),
        );
        let outputs = self.model.infer(inputs).await?;
        let took = started.elapsed();
        if let Some(checkpoints) = checkpoints {
            checkpoints.store(kept.as_deref(), &outputs, took);
        }
        Ok((outputs, Some(took)))
    }
}

impl Inputs {
    /// Sends the requests for a slice until all are made or nobody takes them. An error comes with the id of its record.
    fn prepare(
        &self,
        chunk: &[Source],
        slice: &str,
        send: &mpsc::Sender<(Request, Vec<Option<u16>>)>,
    ) -> Result<(), (String, RecordError)> {
        let viewed = chunk.iter().filter_map(|source| {
            let view = source.views.get(slice)?;
            let words = &source.attributes;
            Some((source, Record { view, words }))
        });
        let mut records = Vec::with_capacity(chunk.len());
        records.extend(viewed.clone().map(|(_, record)| record));
        let sources = || Vec::from_iter(viewed.clone().map(|(source, _)| source));
        self.count_unknown(&records);
        for request in self.preparation.requests(&records) {
            let request = request.map_err(|error| self.blamed(&sources(), &records, error))?;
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
    #[must_use]
    pub fn alone(&self, source: &Source, slices: &[&str]) -> Option<Vec<(Request, Vec<Option<u16>>)>> {
        let views = slices.iter().filter_map(|slice| source.views.get(*slice));
        let words = &source.attributes;
        let records: Vec<Record<'_>> = views.map(|view| Record { view, words }).collect();
        let requests = self.preparation.requests_of_views(&records);
        requests.map(|request| Some(self.binned(request.ok()?))).collect()
    }

    /// Counts the unknown categories of records, for [`Fit::finish`].
    pub fn count_unknown(&self, records: &[Record<'_>]) {
        self.unknown().count(&self.preparation, records);
    }

    pub(crate) fn unknown(&self) -> MutexGuard<'_, Unknown> {
        self.unknown.lock().unwrap_or_else(PoisonError::into_inner)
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
