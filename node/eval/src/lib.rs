//! The [`Analysis`] of several models' results on the same local rows, and its [`conclusion`]. A [`MetricPlan`] selects the metrics
//! of the registry, and [`Samples`] holds per-record results in memory.
//!
//! `pipeline` produces the results, using the other packages below this directory: `prediction` for models that Fieldmark runs,
//! `prompts` and `providers` for language models, `imports` for the result files of other tools, and `scorers` for all of them.

mod analysis;
pub mod conclusion;
mod errors;
mod findings;
mod label_check;
mod label_margins;
mod metrics;
mod persons;
mod plan;
mod samples;
mod scores;
pub mod sites;

pub use analysis::{
    Analysed, Analysis, Label, Labels, Misfit, ModelInfo, RecordInfo, Row, RowPrediction, RunInfo, Scope,
    Slice,
};
pub use findings::{
    ColumnSource, ConditionPlan, PairedCondition, TestedColumn, conditions_tested, error_cap, named_findings,
    named_score, verdict_after_gain, verdicts,
};
pub use label_margins::LabelMargins;
pub use plan::{Capability, MetricPlan, Targets, ranking_metric};
pub use samples::{Answer, Probabilities, Samples, Scored, WorstRecord};
