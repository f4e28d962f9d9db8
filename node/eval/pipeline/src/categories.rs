//! Finds the categories that a model knows, and counts those in the data that it does not know.

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_node_data::{Batch, DatasetFile};
use fieldmark_package::{Package, inspect};
use fieldmark_prediction::{Preparation, Record, Signature, StringInputs};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::Manifest;
use fieldmark_protocol::release::Release;

use crate::runner::Fit;

/// Most distinct unknown values of a column that are counted, and that a message lists.
const COUNTED_MAX: usize = 16_384;
const LISTED_MAX: usize = 5;
/// Most characters of a listed value.
const SHOWN_CHARS: usize = 40;

/// The signature of a package, with the categories that its graph knows.
#[must_use]
pub fn signature(release: &Release, package: &Package) -> Signature {
    let mut signature = Signature::new(release, Some(package.manifest()));
    let artifact = package.folder().join(&package.manifest().model.artifact);
    signature.strings = string_inputs(release, &artifact);
    signature.rules.inferred = inferred_roles(package.manifest(), &artifact);
    signature
}

/// What the graph of an ONNX classifier shows its outputs to be, for those without a role in the manifest.
#[must_use]
pub fn inferred_roles(manifest: &Manifest, artifact: &Path) -> inspect::Roles {
    let undeclared = manifest
        .outputs
        .iter()
        .filter(|output| output.role.is_none() && output.shape.len() <= 2);
    let names: Vec<&String> = undeclared.map(|output| &output.name).collect();
    let is_needed = manifest.model.runtime == Runtime::Onnx && !names.is_empty();
    let mut roles = is_needed
        .then(|| inspect::roles(artifact))
        .flatten()
        .unwrap_or_default();
    roles.retain(|name, _| names.contains(&name));
    roles
}

/// How a release with this model file gets strings. An ONNX model whose graph cannot be inspected may expect normalised ones.
#[must_use]
pub fn string_inputs(release: &Release, artifact: &Path) -> StringInputs {
    let is_tabular = release.inputs.iter().all(|input| input.shape.len() <= 2);
    let encoded = match release.runtime {
        Runtime::Onnx if is_tabular => inspect::encoders(artifact),
        _ => Some(inspect::Encoders::default()),
    };
    let takes_strings = release.inputs.iter().any(|input| input.datatype == "BYTES");
    // Heads are trained on normalised strings.
    let as_written = (encoded.is_some() || !takes_strings) && !release.has_head();
    let encoders = encoded.unwrap_or_default();
    StringInputs {
        as_written,
        encoded: encoders.categories,
        nullable: encoders.nullable,
        dates: encoders.dates,
    }
}

/// Describes the categories in some records that a model does not know.
#[must_use]
pub fn unknown_categories(model: &str, preparation: &Preparation, records: &[Record<'_>]) -> Vec<String> {
    let mut unknown = Unknown::default();
    unknown.count(preparation, records);
    unknown
        .describe(model)
        .into_iter()
        .map(|(_, text)| text)
        .collect()
}

/// Reads a dataset without running the models, and describes the categories that they do not know and the records that cannot be
/// passed to them. `secret` keys corrupted views.
#[must_use]
pub fn input_warnings(fits: &[Fit], file: DatasetFile, secret: &[u8; 32]) -> Vec<String> {
    let checked = fits.iter().filter(|fit| fit.inputs.preparation.may_mismatch());
    let mut checks = Vec::from_iter(checked.map(InputCheck::new));
    if checks.is_empty() {
        return Vec::new();
    }
    let spelled = fits
        .iter()
        .flat_map(|fit| fit.inputs.preparation.spelled_columns());
    let slices = file.summary().file_slices.clone();
    let file = file.with_spellings(&Vec::from_iter(spelled));
    // `None` is the least.
    let limits = checks
        .iter()
        .map(|check| check.fit.inputs.preparation.batch_rows_max());
    let read = match limits.min().flatten().filter(|_| file.has_batches()) {
        Some(rows_max) => file.read_batches(rows_max, None, &mut |batch| {
            checks.iter_mut().for_each(|check| check.add_batch(&batch));
            true
        }),
        None => file.records_with(secret).and_then(|mut sources| {
            sources.try_for_each(|source| {
                let source = source?;
                let view = slices.iter().find_map(|slice| source.views.get(slice.as_str()));
                let words = &source.attributes;
                for check in &mut checks {
                    check.add(
                        &source.record_id,
                        view.map(|view| Record { view, words }).as_slice(),
                    );
                }
                Ok(())
            })
        }),
    };
    let error = read.err().map(|error| error.to_string());
    Vec::from_iter(
        error
            .into_iter()
            .chain(checks.iter().flat_map(InputCheck::warnings)),
    )
}

/// What one model cannot take of the records so far.
struct InputCheck<'f> {
    fit: &'f Fit,
    unknown: Unknown,
    failures: u64,
    first_failure: Option<String>,
}

impl<'f> InputCheck<'f> {
    fn new(fit: &'f Fit) -> Self {
        Self {
            fit,
            unknown: Unknown::default(),
            failures: 0,
            first_failure: None,
        }
    }

    /// Adds a record, if it has a view.
    fn add(&mut self, id: &str, record: &[Record<'_>]) {
        let preparation = &self.fit.inputs.preparation;
        self.unknown.count(preparation, record);
        if let Err(error) = preparation.tensors(record) {
            self.failures += 1;
            self.first_failure
                .get_or_insert_with(|| format!("record '{id}': {error}"));
        }
    }

    fn add_batch(&mut self, batch: &Batch) {
        let mut unknown = Vec::new();
        if self
            .fit
            .inputs
            .preparation
            .of_batch(batch, &mut unknown)
            .is_some()
        {
            return self.unknown.add(batch.rows(), unknown.into_iter());
        }
        for row in 0..batch.rows() {
            if let Some((view, words)) = &batch.record(row) {
                self.add(batch.id(row), &[Record { view, words }]);
            }
        }
    }

    fn warnings(&self) -> impl Iterator<Item = String> {
        let (name, records) = (&self.fit.name, self.unknown.records);
        let failed = |first| format!("{name} fails on {} of {records} records; {first}", self.failures);
        let unknown = self.unknown.describe(name).into_iter().map(|(_, text)| text);
        unknown.chain(self.first_failure.as_ref().map(failed))
    }
}

/// The categories in the data that a model does not know.
#[derive(Debug, Default)]
pub struct Unknown {
    records: usize,
    /// By column: in how many records, and how often each value occurs.
    columns: BTreeMap<String, (usize, BTreeMap<String, usize>)>,
}

impl Unknown {
    /// Counts the categories of some records.
    pub fn count(&mut self, preparation: &Preparation, records: &[Record<'_>]) {
        if preparation.may_mismatch() {
            let cells = records
                .iter()
                .flat_map(|record| preparation.unknown_words(record));
            self.add(records.len(), cells);
        }
    }

    /// Counts so many records, which have these unknown words in these columns.
    pub(crate) fn add(&mut self, records: usize, cells: impl Iterator<Item = (impl Into<String>, String)>) {
        self.records += records;
        for (column, word) in cells {
            let (count, values) = self.columns.entry(column.into()).or_default();
            let word: String = word
                .chars()
                .filter(|c| !c.is_control())
                .take(SHOWN_CHARS)
                .collect();
            *count += 1;
            *values.entry(word).or_default() += 1;
            // Chunks arrive in any order, which must not decide the values that are kept.
            if values.len() > COUNTED_MAX {
                values.pop_last();
            }
        }
    }

    /// A message for each column, after whether the model knows none of its values.
    #[must_use]
    pub fn describe(&self, model: &str) -> Vec<(bool, String)> {
        let mut messages = Vec::new();
        for (column, (count, values)) in &self.columns {
            let mut values: Vec<(&String, &usize)> = values.iter().collect();
            values.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
            let mut listed: Vec<String> = values
                .iter()
                .take(LISTED_MAX)
                .map(|(value, count)| format!("'{value}' ({count})"))
                .collect();
            listed.extend((values.len() > LISTED_MAX).then(|| "…".to_owned()));
            let message = format!(
                "{model} does not know the category in column '{column}' for {count} of {} records: {}; if that is only another spelling, use the one of its training data",
                self.records,
                listed.join(", ")
            );
            messages.push((*count >= self.records, message));
        }
        messages
    }
}
