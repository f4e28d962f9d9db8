//! The evaluation pipeline: records go to predictors, predictions to scorers, and scores into an analysis.
//!
//! | module | responsibility |
//! | --- | --- |
//! | `evaluate` | one run of `fieldmark evaluate`: picks the predictors and joins their results |
//! | [`candidates`] | the same for the models that a search found: one that fails stops no other |
//! | `host` | what the pipeline needs from its caller: releases, registered datasets, progress |
//! | [`models`], [`data`], [`unlabelled`] | finds the models and the data that the user names |
//! | [`binding`] | binds a file to its models, for every command: columns, labels and warnings |
//! | `bound` | bound models and data, for `refit`, which needs each record's prediction or features |
//! | `reading` | reads a dataset in chunks while models work |
//! | `blocks` | the same for tables of numbers, as matrices and class codes |
//! | `runner`, `checkpoints`, `packaged`, `scoring` | models in sandboxed runners: predicting, resuming, scoring |
//! | `observer`, `samples` | what the metrics of the registry read of running models, and of stored results |
//! | `scores`, `stored` | reads result files; passes results in memory to the analysis |
//! | `structured`, `corpus`, `details` | structured kinds: selecting one, embedding a corpus, metrics by type and the worst records |
//! | `sites` | the site column |
//! | `findings`, `topics` | the conditions under which a model fails; the public examples that topics are made of |
//! | `weights` | the column of sampling weights, and the warning about one that is not applied |
//! | `partly_labelled` | the predictions for the unlabelled rows of a table |
//! | `categories` | the categories that a model knows, and those in the data that it does not |
//! | `guarded` | the same models for private reports in trusted mode |
//! | `language` | language models behind servers: tasks, prompts, judges |
//! | `served` | the same preprocessing and decoding for the requests of `serve` |
//! | [`explain`] | puts either kind of predictor behind `fieldmark_explain` |
//!
//! Isolated private tasks have their own loop in the node, with a fork for each record, but use the same [`Fit`] and scorers.

pub mod binding;
mod blocks;
mod bound;
pub mod candidates;
mod categories;
mod checkpoints;
mod corpus;
pub mod data;
mod details;
mod evaluate;
pub mod explain;
mod facts;
mod findings;
mod groups;
mod guarded;
mod host;
mod language;
pub mod models;
mod observer;
mod packaged;
mod partly_labelled;
mod reading;
mod runner;
mod samples;
mod scores;
mod scoring;
mod served;
mod sites;
mod stored;
mod structured;
mod topics;
mod units;
pub mod unlabelled;
mod versions;
pub mod weights;

pub use bound::{BoundModels, RecordOutput, Wanted};
pub use categories::{Unknown, inferred_roles, input_warnings, signature, string_inputs, unknown_categories};
pub use corpus::Indexed;
pub use evaluate::{Outcome, Prompting, Request, clear_caches, evaluate, is_packaged};
pub use facts::Fact;
pub use guarded::SCORE_AGAIN;
pub use host::{Context, Host, Registered, absolute, block_on, is_image, is_path};
pub use language::{Grade, Graded, SignedPrompt, cost_text, pinned, tasks};
pub use observer::Observer;
pub use packaged::{Entrant, Run, Sink, compare};
pub use reading::{Predicted, Reading, Selection};
pub use runner::{Bins, Candidate, Fit, Inputs, Output};
pub use samples::SampleObserver;
pub use served::{ServedPipeline, curl};
pub use sites::SiteColumn;
pub use structured::{KindOptions, refuse_structured};
pub use topics::{read_topics, topic_texts};
pub use versions::{HeldOutRule, Lineage, TrainingSplit};
pub use weights::WeightColumn;
