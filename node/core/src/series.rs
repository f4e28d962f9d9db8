//! Challenges, feedback series and campaigns: sequences of tasks under one set of terms.

pub mod campaigns;
pub mod consent;
pub mod contributor;
pub mod feedback;
pub mod jobs;
pub mod monitor;
pub mod scheduler;
pub(crate) mod witness;
