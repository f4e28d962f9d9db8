//! Per-record scores of several models ([`Samples`]), and the verdict on which is better ([`compared`]).
//!
//! The packages below this directory produce the scores: `prediction` for models that Fieldmark runs, `prompts` and `providers`
//! for language models, and `imports` for the result files of other tools.

mod samples;
mod verdicts;

pub use samples::{Answer, Samples, Scored};
pub use verdicts::{compared, comparisons};
