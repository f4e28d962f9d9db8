//! What the note on a dataset may decide about a private task.
//!
//! Its columns, their types and its read options are declared, and may become known. Which labels and image sizes occur in it is
//! not: those never change a contribution, whether a report is sent, or when.

use std::time::Duration;

use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DataKind, ReadOptions, TargetKind};
use fieldmark_prediction::{DatasetSchema, Decoder, PixelRange, Signature};

use super::structured::Passages;
use crate::datasets::{encoded_images, without_sizes};
use crate::training::improve::generated_schema;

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
    /// What a file of texts or a directory of image files declares, if a classifier takes one.
    pub(super) fn typical(signature: &Signature) -> Option<Self> {
        let schema = generated_schema(signature)
            .filter(|_| matches!(Decoder::of(signature), Decoder::Class(_) | Decoder::Labels(_)))?;
        Some(Self {
            name: "a typical dataset".to_owned(),
            images: (schema.kind == DataKind::Pictures && schema.image.is_none()).then(ReadOptions::default),
            schema: Some(schema),
            has_text_targets: false,
            passages: Passages::Own,
            corpus: None,
            row_time: None,
        })
    }

    pub(super) fn of(data: &Dataset) -> Self {
        Self {
            name: data.name.clone(),
            schema: schema(data),
            images: encoded_images(data),
            has_text_targets: data.target == TargetKind::Text.name(),
            row_time: crate::datasets::timing::row(&data.declaration()),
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
