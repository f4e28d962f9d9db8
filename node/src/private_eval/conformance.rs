//! Compares a dataset with a task's data contract and models, for its owner. Nothing that is found here reaches a report.

mod unusable;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fieldmark_api::challenges::Mode;
use fieldmark_api::contract::{ColumnSpec, DataContract};
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{
    DataError, DatasetFile, Profile, ReadOptions, Source, Summary, View, alike, as_written, boolean, is_gap,
};
use fieldmark_pipeline::binding::{Binding, Records, listed};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{ColumnKind, Contract, Task};
use serde::Serialize;

use super::binding::Terms;
use super::declared::Declared;
use super::judge::Question;
use super::media::DECODING_MARGIN;
use super::structured::Bounds;
use crate::support::invalid;

/// Most values that are kept as examples of a mismatch.
const EXAMPLES_MAX: usize = 6;

/// The mismatches between a dataset and a task.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Findings {
    /// What prevents joining: missing columns or slices, or the wrong kind of label.
    pub errors: Vec<String>,
    /// Values that do not fit. Only the label check refuses a join for its values.
    pub warnings: Vec<String>,
    /// How columns and labels are mapped.
    pub notes: Vec<String>,
    /// Whether values outside the contract are only counted, for findings that are stored or that others read.
    #[serde(skip)]
    pub hides_values: bool,
    /// Whether no record has a usable label. That fails `data check`. A join leaves it to the label check, which has noise.
    #[serde(skip)]
    pub lacks_labels: bool,
    /// The dataset that was compared, with the label map of its join.
    #[serde(skip)]
    pub data: Option<Box<Dataset>>,
    /// How many records would not be scored, if a data contract rules some out, or none would be.
    #[serde(skip)]
    pub unlabelled: Option<String>,
    /// Its columns and labels, and the typed form of some of these findings.
    #[serde(skip)]
    pub binding: Binding,
    /// The number of records with each label.
    #[serde(skip)]
    pub label_counts: BTreeMap<String, u64>,
}

impl Findings {
    /// Binds a dataset to a task's models, and compares it with the task's other terms. `home` is the data directory, if the dataset
    /// has a snapshot. It reads the records, which blocks.
    #[must_use]
    pub fn compare(terms: Terms<'_>, home: &Path, data: &Dataset, hides_values: bool) -> Self {
        let data = data.clone().with_label_map(&terms.complete_map(data));
        let file = open(home, &data);
        let opened = file.as_ref().ok();
        let counts = opened.map(|file| &file.profile().labels);
        let mut found = terms.bind(&data, counts, opened.map_or(Records::Unread, Records::Readable));
        found.label_counts = counts.cloned().unwrap_or_default();
        found.hides_values = hides_values;
        found.unlabelled = found
            .lacks_labels
            .then(|| "no record has a label that is a class".to_owned());
        found.check_columns(terms, &data);
        found.errors.extend(terms.overlap_refusal(&data));
        let again = || {
            opened
                .and_then(DatasetFile::again)
                .map_or_else(|| open(home, &data), Ok)
        };
        // No record may decide whether the node joins.
        if let Err(error) = found.check_values(terms.task, terms.models, &data, again) {
            let cause = if hides_values {
                "the file could not be read"
            } else {
                &error.message
            };
            found
                .warnings
                .push(format!("the values were not checked: {cause}"));
        }
        found.data = Some(Box::new(data));
        found
    }

    /// Compares a dataset with the models too, given these findings without them. It reads no record.
    #[must_use]
    pub fn with_models(&self, terms: Terms<'_>, data: &Dataset) -> Self {
        let data = data.clone().with_label_map(&terms.complete_map(data));
        let mut found = terms.bind(&data, Some(&self.label_counts), Records::Unread);
        found.check_columns(terms, &data);
        found.errors.extend(terms.overlap_refusal(&data));
        let unlabelled = found
            .lacks_labels
            .then(|| "no record has a label that is a class".to_owned());
        found.unlabelled = unlabelled.or_else(|| self.unlabelled.clone());
        found.lacks_labels |= self.lacks_labels;
        let mut earlier = self.clone();
        earlier.notes.retain(|line| !found.notes.contains(line));
        earlier.warnings.retain(|line| !found.warnings.contains(line));
        earlier
            .binding
            .warnings
            .retain(|warning| !found.binding.warnings.contains(warning));
        found.extend(earlier);
        found.data = Some(Box::new(data));
        found
    }

    /// The warnings that give the verdict of the task's label check without noise. They must not precede a consent.
    #[must_use]
    pub fn label_verdicts(&self, task: &Task) -> Vec<String> {
        let warnings = self.binding.warnings.iter();
        warnings
            .filter(|warning| warning.code == "no-matching-label" && super::label_check::applies(task))
            .map(ToString::to_string)
            .collect()
    }

    /// Adds the warnings and notes of a further check.
    pub fn extend(&mut self, other: Self) {
        self.warnings.extend(other.warnings);
        self.notes.extend(other.notes);
        self.binding.warnings.extend(other.binding.warnings);
    }

    /// Compares the columns and slices that a dataset's description lists.
    fn check_columns(
        &mut self,
        Terms {
            task, mode, models, ..
        }: Terms<'_>,
        data: &Dataset,
    ) {
        let (question, declared) = (question(task), data.declaration());
        // For a series that takes only served requests, a file is a sample of them.
        let accepts_datasets = task.accepts_datasets();
        let unfit =
            contributor::fitting(task, &declared, mode).and_then(|()| super::check_corpus(task, data));
        let mut errors = Vec::from_iter(
            unfit
                .err()
                .filter(|_| accepts_datasets)
                .map(|error| error.message),
        );
        let stated = DataContract::of(task).map(|contract| contract.columns);
        let taken = models
            .iter()
            .filter(|_| question.kind().is_none())
            .flat_map(|model| ColumnSpec::of_inputs(&model.inputs));
        let missing: BTreeSet<String> = (stated.into_iter().flatten().chain(taken))
            .filter(|column| !contributor::has_column(&declared, &column.name, kind(column)))
            .map(|column| column.name)
            .collect();
        for name in &missing {
            errors.push(format!(
                "column '{name}' is missing; if it has another name, map it with {}",
                fieldmark_node_data::pairs_option("--column", [("THEIRS", &**name)])
            ));
        }
        if let Some(schema) = Declared::of(data).schema.filter(|_| missing.is_empty()) {
            let fits = models
                .iter()
                .map(|model| question.fit(model, None, (&data.name, &schema)));
            errors.extend(fits.filter_map(Result::err).map(|error| error.message));
        }
        self.errors.splice(0..0, errors);
    }

    /// Reads the records if the contract or a model constrains their values, and adds warnings about those that do not fit.
    fn check_values(
        &mut self,
        task: &Task,
        models: &[&Signature],
        data: &Dataset,
        open: impl Fn() -> Result<DatasetFile, CommandError> + Copy,
    ) -> Result<(), CommandError> {
        // The caller reports a file that cannot be read.
        if let Some(Ok(file)) = task.scores_requests().then(open) {
            self.check_left_out(task, &file);
        }
        if let Some(contract) = DataContract::of(task) {
            self.check_contract(task, &contract.columns, open()?)
                .map_err(invalid)?;
        }
        if let Some(bounds) = Bounds::of_inputs(&task.statistics.extra).filter(|_| self.errors.is_empty()) {
            return self.check_structured(task, bounds, open()?).map_err(invalid);
        }
        // A model may impute only some columns.
        if let Some(Ok(file)) = (self.errors.is_empty() && Signature::accept_missing(models)).then(open) {
            let is_passed = file.reading().fill.is_some_and(f64::is_nan);
            let incomplete = file
                .profile()
                .features
                .iter()
                .filter(|column| is_passed && column.missing > 0);
            let incomplete = Vec::from_iter(incomplete.map(|column| column.name.clone()));
            let columns = models
                .iter()
                .filter_map(|model| Some((&model.title, model.needs_values(&data.columns, &incomplete)?)));
            self.warnings.extend(columns.map(|(model, column)| {
                format!("{model} may fail on the records that lack a value in column '{column}'; replace missing values with --fill NUMBER")
            }));
        }
        let schema = Declared::of(data).schema;
        let fit = |model: &&Signature| {
            question(task)
                .fit(model, None, (&data.name, schema.as_ref()?))
                .ok()
        };
        let fits = Vec::from_iter(models.iter().filter_map(fit));
        if fits.iter().any(|fit| fit.inputs.preparation.may_mismatch()) {
            self.warnings
                .extend(fieldmark_pipeline::input_warnings(&fits, open()?, &[0; 32]));
        }
        Ok(())
    }

    /// Warns of the rows that a feedback series would not get. Its label check sees none of them, so it cannot notice a biased sample.
    fn check_left_out(&mut self, task: &Task, file: &DatasetFile) {
        let bias = "the result is biased unless the labelled rows are a random sample";
        self.warnings
            .extend(file.unlabelled().map(|note| format!("{note}; {bias}")));
        if let [label] = file.summary().labels.as_slice() {
            let label = if self.hides_values {
                "the same".to_owned()
            } else {
                format!("'{label}'")
            };
            self.warnings.push(format!("every label is {label}; {bias}"));
        }
        if task.statistics.extra.contract.is_none() {
            self.warnings.extend_from_slice(file.dropped());
        }
    }

    /// Warns of the types that the data never has, and of the records that add nothing.
    fn check_structured(&mut self, task: &Task, bounds: Bounds, file: DatasetFile) -> Result<(), DataError> {
        let annotated = file.annotated_types();
        let signed = task
            .statistics
            .extra
            .structure()
            .map_or(&[][..], |structure| &structure.types);
        if !annotated.is_empty()
            && (signed.is_empty()
                || !signed
                    .iter()
                    .all(|name| annotated.iter().any(|own| alike(own, name))))
        {
            let scored = if signed.is_empty() {
                "all types".to_owned()
            } else {
                listed(signed)
            };
            let lines = if signed.is_empty() {
                &mut self.notes
            } else {
                &mut self.warnings
            };
            lines.push(format!(
                "the task scores {scored}, and the data annotates {}; predictions of the other types count as false positives, and \
                 --label-map VALUE=TYPE renames a type", listed(annotated)));
        }
        let unscored = annotated.iter().filter(|own| {
            !signed
                .iter()
                .any(|name| own.to_uppercase() == name.to_uppercase())
        });
        let unscored = Vec::from_iter(unscored.filter(|_| task.campaign_id().is_some()));
        self.warnings.extend((!unscored.is_empty()).then(|| {
            format!(
                "the campaign neither trains nor scores the entities of {}; map each to one of {} with --label-map VALUE=TYPE",
                listed(unscored),
                listed(signed)
            )
        }));
        self.warnings.extend(unusable::warnings(bounds, file)?);
        Ok(())
    }

    /// Adds a warning for each column with values outside the contract, for unlabelled records, and for unexpected shares.
    fn check_contract(
        &mut self,
        task: &Task,
        columns: &[ColumnSpec],
        file: DatasetFile,
    ) -> Result<(), DataError> {
        let (options, records) = (file.reading().clone(), file.summary().records);
        self.warnings.extend_from_slice(file.dropped());
        let question = question(task).reading(&options);
        let mut checks: Vec<ColumnCheck<'_>> = columns
            .iter()
            .filter_map(|column| ColumnCheck::new(column, &file))
            .collect();
        let categorical = checks.iter().filter(|check| check.kind == ColumnKind::Category);
        let categorical: Vec<String> = categorical.map(|check| check.name.clone()).collect();
        let (slices, mut unlabelled) = (file.summary().file_slices.clone(), 0_u64);
        let contract = task.statistics.extra.contract.as_deref();
        let expected = contract.filter(|contract| contract.has_shares());
        let classes = expected.map(Contract::class_names).unwrap_or_default();
        let mut counts = BTreeMap::<&str, u64>::new();
        // Corrupted views are not checked, so their key does not matter.
        for source in file.with_spellings(&categorical).records_with(&[0; 32])? {
            let source = source?;
            unlabelled += u64::from(question.is_unlabelled(&source.target));
            let label = source.target.class().filter(|_| expected.is_some());
            if let Some(class) = label.and_then(|label| question.rules().class(label, &classes)) {
                *counts.entry(class.as_str()).or_default() += 1;
            }
            for check in &mut checks {
                check.add(&source, &slices);
            }
        }
        if unlabelled > 0 {
            let count = format!(
                "{unlabelled} of {records} records have a label outside the data contract, and are not scored"
            );
            // The binding reports those of classes.
            self.warnings
                .extend(self.binding.left_out.is_empty().then(|| count.clone()));
            self.unlabelled = Some(count);
        }
        self.lacks_labels |= unlabelled > 0 && unlabelled == records;
        self.warnings
            .extend(expected.and_then(|contract| super::shares::warning(&contract.classes, &counts)));
        self.warnings.extend(
            checks
                .iter()
                .filter_map(|check| check.warning(records, self.hides_values)),
        );
        Ok(())
    }

    /// All findings, one per line, with their severity.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let parts = [
            ("", &self.notes),
            ("warning: ", &self.warnings),
            ("error: ", &self.errors),
        ];
        parts
            .into_iter()
            .flat_map(|(prefix, lines)| lines.iter().map(move |line| format!("{prefix}{line}")))
            .collect()
    }
}

/// The warning about images that isolated mode may not decode within its time limit. It reads all their files.
#[must_use]
pub fn large_images(task: &Task, mode: Mode, data: &Dataset) -> Option<String> {
    let options = ReadOptions::of_note(&data.reading)
        .ok()
        .filter(|_| mode == Mode::Isolated && data.snapshot.is_none())?;
    let largest = fieldmark_node_data::largest_image(data.path.as_ref(), &options)?;
    let limit = u64::from(task.planned_pixels()) * u64::from(DECODING_MARGIN);
    (largest.pixels as u64 > limit).then(|| {
        format!(
            "images of more than {limit} pixels may exceed the task's time limit for decoding, and then count as failures of the \
             model; the largest, '{}', has {}. Scale the files down, or ask the operator for a higher `pixels_max`",
            largest.record, largest.pixels
        )
    })
}

/// The description of a file that is not registered, as far as a task needs it.
#[must_use]
pub fn note(name: &str, summary: &Summary, profile: &Profile, reading: &ReadOptions) -> Dataset {
    Dataset {
        name: name.to_owned(),
        version: summary.version.clone(),
        records: summary.records,
        rows: summary.rows,
        slices: summary.slices.clone(),
        slice_records: summary.slice_records.clone(),
        kind: summary.kind.name().to_owned(),
        image: summary.image,
        features: summary.features,
        columns: summary.columns.clone(),
        labels: summary.labels.clone(),
        target: summary.target.name().to_owned(),
        attributes: Some(
            profile
                .attributes
                .iter()
                .map(|column| column.name.clone())
                .collect(),
        ),
        reading: serde_json::to_string(reading).unwrap_or_default(),
        ..Dataset::default()
    }
}

/// Opens a dataset's snapshot, or else its file, which need not be registered.
///
/// # Errors
/// It cannot be read.
pub fn open(home: &Path, data: &Dataset) -> Result<DatasetFile, CommandError> {
    match data.snapshot {
        Some(_) => crate::datasets::open(home, data),
        None => fieldmark_node_data::open_with(&data.path, &crate::datasets::reading(data)).map_err(invalid),
    }
}

pub(super) fn question(task: &Task) -> Question<'_> {
    Question::new(&task.statistics.slices, &task.statistics.extra)
}

fn kind(column: &ColumnSpec) -> ColumnKind {
    ColumnKind::parse(&column.r#type).unwrap_or_default()
}

/// Counts the records whose value in one column is not allowed.
struct ColumnCheck<'c> {
    spec: &'c ColumnSpec,
    kind: ColumnKind,
    /// The dataset's name for the column.
    name: String,
    /// Its index among the numeric features; `None` for an attribute.
    feature: Option<usize>,
    present: u64,
    mismatches: u64,
    examples: BTreeSet<String>,
}

impl<'c> ColumnCheck<'c> {
    fn new(spec: &'c ColumnSpec, file: &DatasetFile) -> Option<Self> {
        let features = file.summary().columns.iter().zip((0..).map(Some));
        let attributes = file
            .profile()
            .attributes
            .iter()
            .map(|column| (&column.name, None));
        let matching = features
            .chain(attributes)
            .filter(|(name, _)| alike(name, &spec.name));
        let (name, feature) = matching.min_by_key(|(name, _)| **name != spec.name)?;
        Some(Self {
            spec,
            kind: kind(spec),
            name: name.clone(),
            feature,
            present: 0,
            mismatches: 0,
            examples: BTreeSet::new(),
        })
    }

    fn add(&mut self, source: &Source, slices: &[String]) {
        let values: Vec<String> = match self.feature {
            Some(at) => (slices.iter())
                .filter_map(|slice| source.views.get(slice.as_str()).and_then(View::numbers)?.get(at))
                .filter(|number| !number.is_nan())
                .map(|number| as_written(&source.attributes, &self.name, &number.to_string()).to_owned())
                .collect(),
            None => Vec::from_iter(
                source
                    .attributes
                    .get(&self.name)
                    .map(|value| as_written(&source.attributes, &self.name, value).to_owned()),
            ),
        };
        self.present += u64::from(!values.is_empty());
        if let Some(value) = values.iter().find(|value| !self.allows(value)) {
            self.mismatches += 1;
            if self.examples.len() < EXAMPLES_MAX {
                self.examples.insert(value.chars().take(40).collect());
            }
        }
    }

    fn allows(&self, value: &str) -> bool {
        let ColumnSpec {
            min, max, categories, ..
        } = self.spec;
        if !self.kind.is_numeric() {
            return categories.is_empty() || categories.iter().any(|category| category == value);
        }
        let fits = |number: f64| {
            let is_in_range = min.is_none_or(|min| number >= min) && max.is_none_or(|max| number <= max);
            is_in_range && (self.kind == ColumnKind::Number || number.fract() == 0.0)
        };
        is_gap(value)
            || boolean(value)
                .map(f64::from)
                .or_else(|| value.parse().ok())
                .is_some_and(fits)
    }

    fn warning(&self, records: u64, hides_values: bool) -> Option<String> {
        let (name, spec) = (&self.name, self.spec);
        if self.present == 0 {
            return Some(format!("column '{name}' has no values"));
        }
        let expected = match self.kind {
            ColumnKind::Category => format!("one of {}", listed(&spec.categories)),
            _ => format!("{} {} {}", spec.r#type, spec.values(), spec.unit),
        };
        let values = match hides_values {
            true => "other values".to_owned(),
            false => format!("values such as {}", listed(&self.examples)),
        };
        (self.mismatches > 0).then(|| {
            format!(
                "column '{name}': {} of {records} records have {values}; expected: {}",
                self.mismatches,
                expected.trim()
            )
        })
    }
}
