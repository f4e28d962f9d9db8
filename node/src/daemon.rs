//! The node process: starts the shells, runs the core thread and dispatches its outputs.

pub mod core_thread;
pub(crate) mod dispatch;
pub(crate) mod network;
mod reach;
pub(crate) mod run;
mod transitions;
pub(crate) mod trust;
