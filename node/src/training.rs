//! Training for campaigns: features, gradients, planning, refitting and the resulting release.

pub mod features;
pub mod fingerprint;
pub(crate) mod improve;
pub mod learner;
pub mod rehearsal;
