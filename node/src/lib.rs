//! A Fieldmark node: the shells around the machines of `fieldmark-node-core`.
//!
//! [`run()`] opens a data folder ([`home`]), starts the network, the blob plane, the runners and HTTP, and
//! gives one dedicated thread the machines and the store. The shells translate and decide nothing.

mod cards;
mod checked;
pub mod core_thread;
mod dispatch;
mod downloads;
pub mod drift;
pub mod evaluate;
mod explain;
pub mod export;
pub mod features;
pub mod fingerprint;
pub mod handle;
pub mod home;
pub mod http;
mod improve;
pub mod learner;
mod marketplace;
mod network;
mod reach;
pub mod rehearsal;
mod run;
pub mod runners;
pub mod search;
mod sharing;
mod sketch;
pub mod speed;
pub mod traffic;
mod trust;
pub mod webhook;

pub use handle::{NodeHandle, Ready, Status};
pub use run::{NodeError, RunOptions, run};
