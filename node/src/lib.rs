//! A Fieldmark node: the shells around the machines of `fieldmark-node-core`.
//!
//! [`run()`] opens a data folder ([`home`]), starts the network, the blob plane, the runners and HTTP, and
//! gives one dedicated thread the machines and the store. The shells translate and decide nothing.

pub mod daemon;
pub mod datasets;
pub mod home;
pub mod http;
pub mod inference;
pub mod private_eval;
pub mod services;
mod support;
pub mod training;

pub use daemon::run::{NodeError, RunOptions, offline, run};
pub use services::handle::{NodeHandle, Ready, Status};
