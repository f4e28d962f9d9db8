//! Reads registered datasets. Independent of a running node.

pub(crate) mod checked;
pub mod fingerprint;
pub mod held_out;
pub mod model_inputs;
pub mod sample;
pub(crate) mod sketch;
pub(crate) mod snapshots;
pub(crate) mod split;
pub mod timing;
pub mod trained;

use std::path::Path;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{DatasetFile, LabelMap, ReadOptions, has_encoded_images, open_with};
use fieldmark_pipeline::Registered;
use fieldmark_prediction::DatasetSchema;

/// Opens a registered dataset: its verified snapshot in the data directory `home`, or else its file. It blocks.
///
/// # Errors
/// The registered version can no longer be read.
pub fn open(home: &Path, data: &Dataset) -> Result<DatasetFile, CommandError> {
    snapshots::repair(home, data, DatasetFile::verify)?;
    locate(home, data)?.open(|options| open_with(&data.path, options))
}

/// A dataset as the pipeline opens it. A lost snapshot is rebuilt first, which blocks.
///
/// # Errors
/// Its stored options cannot be read, or its snapshot is lost and its file has changed.
pub fn registered(home: &Path, data: &Dataset) -> Result<Registered, CommandError> {
    snapshots::repair(home, data, |_| Ok(()))?;
    locate(home, data)
}

/// Why a dataset with so many `rows` or `persons` cannot have this bound on them.
#[must_use]
pub fn bound_refusal(found: u64, most: u64, what: &str) -> Option<String> {
    (found > most).then(|| format!("the dataset has {found} {what}, more than --{what}-max {most}"))
}

/// How a dataset is read, with the label map of its join; the defaults if its stored options are damaged.
#[must_use]
pub fn reading(data: &Dataset) -> ReadOptions {
    ReadOptions {
        label_map: LabelMap::new(data.label_map.clone()),
        ..ReadOptions::of_note(&data.reading).unwrap_or_default()
    }
}

fn locate(home: &Path, data: &Dataset) -> Result<Registered, CommandError> {
    let unreadable = |error| {
        let message = format!(
            "cannot read the stored read options of dataset '{}': {error}",
            data.name
        );
        CommandError::new("storage", message)
    };
    Ok(Registered {
        name: data.name.clone(),
        path: data.path.clone().into(),
        options: ReadOptions {
            label_map: LabelMap::new(data.label_map.clone()),
            ..ReadOptions::of_note(&data.reading).map_err(unreadable)?
        },
        version: data.version.clone(),
        snapshot: snapshots::path(home, data),
        sample: fieldmark_results::Sample::default(),
        join_maps: Vec::new(),
    })
}

/// Whether reading a dataset decodes images or recordings, of which one can take as long as thousands of rows.
#[must_use]
pub fn has_media(path: &Path, reading: &ReadOptions) -> bool {
    fieldmark_node_data::has_encoded_audio(path, reading) || has_encoded_images(path, reading)
}

/// The options that say how images are changed, if they are files or encoded cells, each of its own size.
pub(crate) fn encoded_images(data: &Dataset) -> Option<ReadOptions> {
    if data.snapshot.is_some() {
        return None;
    }
    let reading = ReadOptions::of_note(&data.reading).ok()?;
    has_encoded_images(data.path.as_ref(), &reading).then(|| ReadOptions {
        image: reading.image,
        corruptions: reading.corruptions,
        range: reading.range,
        ..ReadOptions::default()
    })
}

/// A schema in which images have a common shape only if the owner stated one, or they are one array.
pub(crate) fn without_sizes(mut schema: DatasetSchema, data: &Dataset) -> DatasetSchema {
    if let Some(ReadOptions { image, .. }) = encoded_images(data) {
        schema.image = (image.width.zip(image.height).zip(image.channels))
            .map(|((width, height), channels)| [width, height, channels]);
    }
    schema
}
