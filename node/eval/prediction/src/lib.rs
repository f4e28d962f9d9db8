//! From a record to the inputs of a model, and from its outputs to an answer: the one place where pictures, tables and
//! texts meet what a model takes. No IO.
//!
//! A [`Signature`] is what a release and its manifest say. [`Preparation::new`] compares it with what records have, and
//! [`Preparation::tensors`] makes the inputs for some of them; a [`Decoder`] reads predictions.
//!
//! - Columns are matched by name where the manifest names them, or where there are several inputs; else by position.
//! - Pictures are resized, cropped and scaled as the manifest says; without a word of it, to the size that the input takes
//!   and to 0 to 1 (whole numbers: 0 to 255).
//! - Every record is read by itself: nothing of it depends on those beside it.

mod categories;
mod classifier;
pub mod conditions;
mod dates;
mod decoder;
mod error;
mod interface;
mod kinds;
mod labels;
mod numbers;
mod outputs;
mod picture;
mod prediction;
mod preparation;
mod raw_images;
pub mod recipe;
mod recorded;
mod schema;
mod signature;
mod table;
#[cfg(test)]
mod tests;

pub use categories::{InputColumn, StringInputs};
pub use classifier::Classifier;
pub use dates::DateUnit;
pub use decoder::{Decoder, PredictionOutputs};
pub use error::{RecordError, Unfit};
pub use fieldmark_scorers::{Classification, Named, Prediction};
pub use interface::Takes;
pub use kinds::{
    Accumulator, Embedder, Embedding, Features, Independent, Index, Measured, ModelKind, RecordLimits,
    Regressor, Settings, Side, Structured, TrialRecord, Word,
};
pub use labels::{
    CLASS_SEPARATOR, ClassGroups, LabelRules, binary_names, class_of_column, own_codes, similar_classes,
};
pub use prediction::{output_tensors, predicted_classes, predictions, written};
pub use preparation::{Preparation, Request};
pub use raw_images::{preprocess_images, raw_image_spec};
pub use recorded::Recorded;
pub use schema::{DatasetSchema, PixelRange, Record};
pub use signature::{OutputRules, RequestRules, Signature};
pub use table::ColumnReader;

/// Whether the code that every row passes through is optimised, as in releases and benchmarks. Planned times depend on it.
pub const IS_OPTIMISED: bool = !cfg!(debug_assertions);
