//! The committee's work, from the first report of a batch to its release.

pub mod committee;
pub(crate) mod course;
pub mod helper;
pub mod jobs;
pub mod leader;
pub mod member;
pub(crate) mod noisy;
mod overlap;
pub mod params;
pub mod progress;
pub(crate) mod receipts;
pub mod reveal;
pub mod shares;
pub mod signing;
