//! What the note on a dataset may decide about a private task, and what it may only warn its owner of.
//!
//! Its columns, their types and its read options are declared, and may become known. Which labels and image sizes occur in it is
//! not: those never change a contribution, whether a report is sent, or when.

use std::time::Duration;

use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DataKind, ReadOptions, TargetKind};
use fieldmark_prediction::{DatasetSchema, Decoder, PixelRange, Signature};

use super::conformance::Findings;
use super::judge::Question;
use super::structured::Passages;
use crate::datasets::{encoded_images, without_sizes};

/// Most labels that a warning lists.
const LISTED_MAX: usize = 5;

/// All that a trial knows of a dataset, so all that can decide whether and when a report is sent.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Declared {
    pub(super) name: String,
    pub(super) schema: Option<DatasetSchema>,
    /// The stated size and the corruptions of images that have to be decoded.
    pub(super) images: Option<ReadOptions>,
    /// Whether its targets are free text of any length.
    pub(super) has_text_targets: bool,
    pub(super) passages: Passages,
    /// Where its public corpus is, and how that is read.
    pub(super) corpus: Option<(String, ReadOptions)>,
    /// The time for reading one row, if it is the snapshot of a table.
    pub(super) row_time: Option<Duration>,
}

impl Declared {
    pub(super) fn of(data: &Dataset) -> Self {
        Self {
            name: data.name.clone(),
            schema: schema(data),
            images: encoded_images(data),
            has_text_targets: data.target == TargetKind::Text.name(),
            row_time: crate::datasets::timing::row(data),
            passages: Passages::of(data),
            corpus: ReadOptions::of_note(&data.reading)
                .ok()
                .filter(|reading| reading.public_corpus)
                .map(|reading| (data.path.clone(), reading)),
        }
    }
}

/// What the note on a dataset declares of its records; nothing in notes of old, and of very wide tables.
fn schema(data: &Dataset) -> Option<DatasetSchema> {
    let reading = ReadOptions::of_note(&data.reading).ok()?;
    let range = reading.range.map(|range| PixelRange {
        low: range.low.into(),
        high: range.high.into(),
    });
    let kind = DataKind::named(&data.kind)?;
    let complete = kind != DataKind::Table || data.columns.len() as u64 == data.features;
    let layout = reading.layout.as_ref();
    let schema = DatasetSchema {
        kind,
        prose: layout.and_then(|layout| layout.prose().map(str::to_owned)),
        pair: layout.and_then(|layout| layout.pair().cloned()),
        columns: data.columns.clone(),
        words: data.attributes.clone().unwrap_or_default(),
        image: data.image,
        range,
    };
    complete.then(|| without_sizes(schema, data))
}

/// How the dataset's labels are mapped to classes, with a warning about those that have none.
pub(super) fn label_notes<'s>(
    question: &Question<'_>,
    signatures: impl Iterator<Item = &'s Signature>,
    data: &Dataset,
) -> Findings {
    let reading = ReadOptions::of_note(&data.reading).unwrap_or_default();
    let rules = question.reading(&reading).rules();
    let mut found = Findings {
        notes: reading.mapping.describe(),
        ..Findings::default()
    };
    let mapped = |owner: &str, classes: &[String]| {
        rules.describe(owner, classes, &rules.classes(&data.labels, classes))
    };
    let contract = question
        .extra
        .contract
        .as_ref()
        .map(|contract| contract.class_names())
        .unwrap_or_default();
    let outside = Vec::from_iter(
        data.labels
            .iter()
            .filter(|label| rules.class(label, &contract).is_none()),
    );
    found.notes.extend(mapped("the data contract", &contract));
    if !contract.is_empty() && !outside.is_empty() {
        found.needs_label_map = true;
        found.warnings.push(format!(
            "records labelled {} count as unlabelled, because the data contract's classes are {}; map the labels with \
             --label-map VALUE=CLASS",
            listed(outside),
            listed(&contract)
        ));
    }
    for signature in signatures {
        found.notes.extend(renamed_classes(question, signature));
        let Some(decoder) = question.decoder(signature).ok().filter(|_| contract.is_empty()) else {
            continue;
        };
        let classes = question.label_classes(decoder.classes());
        let is_unknown = |label: &&String| match &decoder {
            Decoder::Class(_) => rules.class(label, classes).is_none(),
            Decoder::Labels(independent) => independent.canonical(label).is_err(),
            _ => false,
        };
        let mapping = mapped(&signature.title, classes).filter(|_| matches!(decoder, Decoder::Class(_)));
        if data
            .labels
            .iter()
            .any(|label| rules.is_by_position(label, classes))
        {
            found.guesses.extend(mapping.clone());
        }
        found.notes.extend(mapping);
        let unknown: Vec<&String> = data.labels.iter().filter(is_unknown).collect();
        if !unknown.is_empty() {
            found.warnings.push(format!(
                "{} does not know {} of the {} labels in dataset '{}' ({}), so it is incorrect on those records; its \
                 classes are {}, and --label-map VALUE=CLASS maps labels to them",
                signature.title,
                unknown.len(),
                data.labels.len(),
                data.name,
                listed(unknown.iter().copied()),
                listed(decoder.classes()),
            ));
        }
    }
    found
}

/// A note on which classes of the task a model's classes 0 and 1 stand for.
fn renamed_classes(question: &Question<'_>, signature: &Signature) -> Option<String> {
    let names = question.names_for(&signature.labels)?;
    Some(format!(
        "the classes {} of {} stand for {}",
        listed(&signature.labels),
        signature.title,
        listed(&names)
    ))
}

/// The first few names, in quotes.
pub(super) fn listed<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let mut names = names.into_iter();
    let quoted = Vec::from_iter(names.by_ref().take(LISTED_MAX).map(|name| format!("'{name}'")));
    quoted.join(", ") + names.next().map_or("", |_| ", …")
}
