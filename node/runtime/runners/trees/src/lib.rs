//! The kernel for tree ensembles, which replaces ONNX Runtime's `TreeEnsembleRegressor`.
//!
//! [`extract`] takes the ensembles out of a model. Each becomes a [`Forest`], which chooses the same leaves as ONNX Runtime, and adds
//! them in the same order and precision as it does on one thread. An ensemble that this crate does not cover stays in the model.
//!
//! A row's values are first replaced by 16-bit codes (`codes`), so that every split is the same test of one code. Small trees then
//! apply each branch to many rows at once, and rows descend large trees together (`tree`).
//!
//! Its time depends on the values, and the bounds of checked graphs are not derived for it, so isolated mode does not use it.

mod budget;
mod codes;
mod ensemble;
mod forest;
mod graph;
pub mod schema;
mod tree;

pub use forest::{Forest, Rows};
pub use graph::{DOMAIN, Extracted, INDEX, OPERATOR, extract};
