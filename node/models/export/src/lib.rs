//! Models for phones: a folder of static files that runs one in the browser ([`site`]), and what an app needs beside ONNX
//! Runtime's mobile format ([`mobile`]).
//!
//! The page (`page/`) prepares pictures and texts by ports of Fieldmark's code. So that it is never silently different, an
//! export carries what Fieldmark made of the sample and of awkward texts ([`Description`]). The page compares at every
//! start, and the export has Node.js do the same beforehand ([`trial`]). No model is started here: the caller asks.

mod description;
mod draft;
mod error;
pub mod mobile;
pub mod npm;
mod page;
pub mod site;
pub mod tokens;
pub mod trial;

pub use description::Description;
pub use draft::Draft;
pub use error::ExportError;
