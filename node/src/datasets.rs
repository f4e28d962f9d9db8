//! Reads registered datasets. Independent of a running node.

pub(crate) mod checked;
pub mod identifiers;
pub mod sample;
pub(crate) mod sketch;
pub(crate) mod split;

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{ReadOptions, has_encoded_images};
use fieldmark_pipeline::Registered;
use fieldmark_prediction::DatasetSchema;

/// A dataset as the pipeline opens it.
///
/// # Errors
/// `storage` if its stored options cannot be read.
pub fn registered(data: &Dataset) -> Result<Registered, CommandError> {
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
        options: ReadOptions::of_note(&data.reading).map_err(unreadable)?,
        version: data.version.clone(),
    })
}

/// The options that say how images are changed, if they are files or encoded cells, each of its own size.
pub(crate) fn encoded_images(data: &Dataset) -> Option<ReadOptions> {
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
