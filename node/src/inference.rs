//! Runs releases in their runners, and measures their speed and drift. Independent of a running node.

pub(crate) mod bounds;
pub mod drift;
pub(crate) mod explain;
pub mod largest;
pub(crate) mod recordable;
pub mod runners;
pub mod speed;
pub mod structured;
