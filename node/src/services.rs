//! The [`handle`] of a running node, and the services whose state it holds.

pub(crate) mod cards;
pub mod directions;
pub mod disclosure;
pub(crate) mod downloads;
pub mod failure;
pub(crate) mod gate;
pub mod handle;
pub mod health;
pub(crate) mod interfaces;
pub(crate) mod marketplace;
pub mod persons;
pub(crate) mod progress;
pub(crate) mod refresh;
pub(crate) mod releases;
pub mod search;
pub(crate) mod sharing;
pub mod traffic;
pub(crate) mod turns;
pub mod webhook;
