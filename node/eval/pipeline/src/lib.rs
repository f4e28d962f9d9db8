//! The evaluation pipeline: records go to predictors, predictions to scorers, and scores into a verdict.
//!
//! | module | responsibility |
//! | --- | --- |
//! | `evaluate` | one run of `fieldmark evaluate`: picks the predictors and joins their results |
//! | `host` | what the pipeline needs from its caller: releases, registered datasets, progress |
//! | [`models`], [`data`], [`unlabelled`] | finds the models and the data that the user names |
//! | `reading` | reads a dataset in chunks while models work |
//! | `runner`, `checkpoints`, `packaged` | models in sandboxed runners: predicting, resuming, scoring |
//! | `guarded` | the same models for private reports in trusted mode |
//! | `language` | language models behind servers: tasks, prompts, judges |
//! | [`explain`] | puts either kind of predictor behind `fieldmark_explain` |
//!
//! Isolated private tasks have their own loop in the node, with a fork for each record, but use the same [`Fit`] and scorers.

mod checkpoints;
pub mod data;
mod evaluate;
pub mod explain;
mod guarded;
mod host;
mod language;
pub mod models;
mod packaged;
mod reading;
mod runner;
pub mod unlabelled;

pub use evaluate::{Outcome, Prompting, Request, clear_caches, evaluate, is_packaged};
pub use guarded::SCORE_AGAIN;
pub use host::{Context, Host, Registered, absolute, block_on, is_image, is_path};
pub use language::{Grade, Graded, SignedPrompt, cost_text, pinned, tasks};
pub use packaged::{Entrant, Run, Sink, compare};
pub use reading::{Predicted, Reading, Selection};
pub use runner::{Bins, Candidate, Fit, Inputs, Output};
