//! Per-record results of several models ([`Samples`]), and the [`Verdict`] on which is better.
//!
//! `pipeline` produces the results, using the other packages below this directory: `prediction` for models that Fieldmark runs,
//! `prompts` and `providers` for language models, `imports` for the result files of other tools, and `scorers` for all of them.

mod compared;
mod errors;
mod samples;
mod verdict;

pub use compared::compared;
pub use samples::{Answer, Samples, Scored};
pub use verdict::{Row, Scope, Verdict};
