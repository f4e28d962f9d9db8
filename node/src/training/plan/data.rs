//! The author's rows and classes for a head: read and checked before any model is downloaded or run.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_fl::head::{self, Label};
use fieldmark_node_data::{DataKind, DatasetFile, ReadOptions, Target, TargetKind, columns_of_labels};
use fieldmark_pipeline::binding::{Classes, Facts, Purpose, Records, bind};
use fieldmark_pipeline::unlabelled::{self, Opened};
use fieldmark_pipeline::{Host, absolute};
use fieldmark_prediction::{LabelRules, Signature};
use fieldmark_protocol::manifest::Input;
use fieldmark_protocol::release::{LABEL_BYTES_MAX, LABELS_MAX};
use fieldmark_results::CommandError;

use super::Request;
use crate::training::{invalid, listed, size};

/// The slice of a dataset that defines none.
const DEFAULT_SLICE: &str = "clean";

/// What a head is planned from.
#[derive(Debug)]
pub struct Data {
    rows: Option<Opened>,
    /// In the order of the head's outputs; empty for regression.
    pub classes: Vec<String>,
    pub notes: Vec<String>,
}

impl Data {
    /// Checks the classes and opens the rows. `inputs` are those of the backbone, if it is known already.
    pub fn open(host: &dyn Host, request: &Request, inputs: &[Input]) -> anyhow::Result<Self> {
        let (options, classes) = (request.reading.clone(), request.classes.clone());
        let is_regression = is_regression(request, options.target)?;
        // Reading the rows can take a while.
        if !classes.is_empty() {
            check_classes(&classes)?;
            check_size(request, classes.len())?;
        }
        let signature = Signature {
            requests: Default::default(),
            strings: Default::default(),
            title: request.model.clone(),
            inputs: inputs.to_vec(),
            outputs: Vec::new(),
            labels: classes.clone(),
            is_language: false,
            rules: Default::default(),
        };
        let open = |path: &Path| open_rows(host, path, options, &signature);
        let rows = request.dataset.as_deref().map(open).transpose()?;
        let notes = rows.iter().flat_map(|rows| rows.notes.clone()).collect();
        let mut data = Self { rows, classes, notes };
        if !is_regression {
            data.settle_classes()?;
        } else if data.labelled().is_none() && request.draft.target_range.is_none() {
            let message = "the rows have no target column; name it with --label, or state its range with --target-range";
            return Err(CommandError::usage(message).into());
        }
        check_size(request, data.outputs())?;
        Ok(data)
    }

    pub(super) fn file(&self) -> Option<&DatasetFile> {
        self.rows.as_ref().map(|rows| &rows.file)
    }

    /// The rows, if they have labels.
    fn labelled(&self) -> Option<&DatasetFile> {
        let rows = self.rows.as_ref().filter(|rows| rows.has_labels);
        rows.map(|rows| &rows.file)
    }

    pub(super) fn outputs(&self) -> usize {
        self.classes.len().max(1)
    }

    /// The slices to train on.
    pub fn slices(&self) -> Vec<String> {
        let of_file = self.file().map(|file| file.summary().slices.clone());
        of_file.unwrap_or_else(|| vec![DEFAULT_SLICE.to_owned()])
    }

    /// The label of a row; `None` if the rows have no labels, or its label is not a class.
    pub fn label(&self, target: &Target) -> Option<Label> {
        let file = self.labelled()?;
        if self.classes.is_empty() {
            return target.value().map(Label::Value);
        }
        let class = LabelRules::of(file.reading()).class(target.class()?, &self.classes)?;
        let index = self.classes.iter().position(|known| known == class);
        index.map(Label::Class)
    }

    /// The class names as texts to embed. There are none if the rows are not texts, or if the classes are only numbered.
    pub fn class_texts(&self) -> Vec<String> {
        let is_text = self
            .file()
            .is_none_or(|file| file.summary().kind == DataKind::Texts);
        let are_words = self
            .classes
            .iter()
            .any(|class| class.contains(char::is_alphabetic));
        if !is_text || !are_words {
            return Vec::new();
        }
        let texts = self.classes.iter().map(|class| class.replace(['_', '-'], " "));
        texts.collect()
    }

    /// Takes the classes from the rows unless they are stated, and compares the two otherwise.
    fn settle_classes(&mut self) -> anyhow::Result<()> {
        let Some(file) = self.labelled() else {
            if self.classes.is_empty() {
                let message = "the rows have no label column, so the classes are unknown; name the column with --label, or \
                               the classes with --classes or --classes-file";
                return Err(CommandError::usage(message).into());
            }
            return Ok(());
        };
        let (labels, declared) = (file.summary().labels.clone(), file.classes().to_vec());
        if self.classes.is_empty() {
            self.classes = if declared.is_empty() { &labels } else { &declared }.clone();
        }
        check_classes(&self.classes)?;
        let Some(file) = self.labelled() else {
            return Ok(());
        };
        let binding = bind(&Facts {
            classes: vec![Classes::new("the campaign", &self.classes)],
            records: Records::Unread,
            ..Facts::of(file, &[], Purpose::Registration)
        });
        self.notes.extend(binding.notes);
        if !binding.left_out.is_empty() {
            self.notes.push(format!(
                "rows whose label is not among the classes are used as unlabelled rows: {}",
                listed(&binding.left_out)
            ));
        }
        Ok(())
    }
}

/// Whether the target is a number. Refuses flags that do not go with the kind of target.
fn is_regression(request: &Request, target: TargetKind) -> Result<bool, CommandError> {
    let has_classes = !request.classes.is_empty();
    let message = match target {
        TargetKind::Class if request.draft.target_range.is_some() => "--target-range needs --target value",
        TargetKind::Value if has_classes => "--classes and --classes-file need --target class",
        TargetKind::Class | TargetKind::Value => return Ok(target == TargetKind::Value),
        _ => {
            "a head predicts a class or a number; use --target class or --target value, also for rows without labels"
        }
    };
    Err(CommandError::usage(message))
}

/// Opens the rows with their labels, if a column has them.
fn open_rows(
    host: &dyn Host,
    path: &Path,
    options: ReadOptions,
    model: &Signature,
) -> anyhow::Result<Opened> {
    // An absolute path is never taken for the name of a registered dataset, which is private.
    let path = absolute(path)?;
    let name = path.to_string_lossy();
    let opened = unlabelled::open(host, (&name, &options), model)?;
    if opened.has_labels || options.target != TargetKind::Class {
        return Ok(opened);
    }
    let Some(column) = label_column(&opened.file, &options, model) else {
        return Ok(opened);
    };
    let note = format!("using '{column}' as the label column (override with --label)");
    let options = ReadOptions {
        label: Some(column),
        ..options
    };
    let mut opened = unlabelled::open(host, (&name, &options), model)?;
    opened.notes.push(note);
    Ok(opened)
}

/// The only string column that holds the stated classes or, if none are stated, repeated values.
fn label_column(file: &DatasetFile, options: &ReadOptions, model: &Signature) -> Option<String> {
    let strings = file.attributes().ok()?;
    let mut columns = columns_of_labels(file.path(), options, LABELS_MAX, &model.columns()).ok()?;
    columns.retain(|(name, values)| {
        let are_labels = if model.labels.is_empty() {
            values.len() > 1 && values.len() as u64 * 2 <= file.summary().records
        } else {
            values.iter().any(|value| model.labels.contains(value))
        };
        are_labels && strings.contains(name) && !options.attributes.contains(name)
    });
    match columns.as_slice() {
        [(name, _)] => Some(name.clone()),
        _ => None,
    }
}

/// Refuses classes that cannot be the labels of a release.
pub(super) fn check_classes(classes: &[String]) -> anyhow::Result<()> {
    if classes.len() < 2 {
        return Err(invalid(format!(
            "a classifier needs at least two classes, found only {}; use rows of all classes, or name them with --classes",
            listed(classes)
        )));
    }
    if classes.len() > LABELS_MAX {
        let found = classes.len();
        return Err(invalid(format!(
            "found {found} classes, but a model has at most {LABELS_MAX}"
        )));
    }
    let mut seen = BTreeSet::new();
    for class in classes {
        let problem = match fieldmark_protocol::text::free("it", class, LABEL_BYTES_MAX) {
            Err(error) => error.to_string(),
            Ok(()) if class.is_empty() => "it is empty".to_owned(),
            Ok(()) if !seen.insert(class) => "it is listed twice".to_owned(),
            Ok(()) => continue,
        };
        return Err(invalid(format!("invalid class {}: {problem}", listed([class]))));
    }
    Ok(())
}

/// Checks the size of the head with the stated dimension, or else with the largest that a plan could choose.
fn check_size(request: &Request, outputs: usize) -> anyhow::Result<()> {
    let largest = head::dimension_max(outputs);
    let dimension = request.dimension.map_or(largest, |dimension| dimension as usize);
    size::check(outputs, dimension, request.draft.records, &[])
}

/// The range of these targets, rounded outwards so that it has round ends and does not reveal the extreme rows.
pub fn range_of(targets: impl IntoIterator<Item = f64>) -> anyhow::Result<[f64; 2]> {
    let widen = |(low, high): (f64, f64), value: f64| (low.min(value), high.max(value));
    let (low, high) = targets
        .into_iter()
        .fold((f64::INFINITY, f64::NEG_INFINITY), widen);
    if low >= high {
        return Err(invalid(
            "the target has the same value in every row; state its range with --target-range",
        ));
    }
    // A campaign stores the range in millionths.
    let exponent = ((high - low) / 2.0).log10().floor().max(-6.0);
    let step = 10_f64.powf(exponent);
    // Parsing gives 0.3, where 3 × 0.1 does not. Adding 0 turns −0 into 0.
    let decimal = |steps: f64| format!("{steps}e{exponent}").parse().unwrap_or(steps * step) + 0.0;
    Ok([(low / step).floor(), (high / step).ceil()].map(decimal))
}
