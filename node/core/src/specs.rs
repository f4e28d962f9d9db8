//! From an operator's file to a task, as pure functions.

pub mod challenges;
pub mod spec_file;
