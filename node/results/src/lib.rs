//! Result types that the data, model and evaluation libraries return, and that the HTTP API and `--json` serve unchanged.
//!
//! They are plain data below both, so that no library depends on the API. Field names and schema names are released
//! interfaces: a type may be renamed in Rust only if `#[schema(as = …)]` keeps its name in the OpenAPI document.

mod columns;
mod conclusion;
mod error;
mod evaluation;
mod findings;
pub mod isolation;
mod metrics;
pub mod names;
pub mod number;
mod outputs;
mod prediction;
mod profile;
pub mod programs;
mod refusal;
mod sample;
mod shell;
pub mod sites;
mod structured;
pub mod traffic;
mod trial;
mod verdicts;
mod warning;

pub use columns::inexact_columns;
pub use conclusion::{Conclusion, ModelDifference, RankedModel};
pub use error::{CommandError, Remedy};
pub use evaluation::{Answering, Baseline, Compared, Evaluated, LocalScores, Overall, Weighting};
pub use findings::{ConditionsTested, ErrorDirection, Finding, ScoredCondition, score_text};
pub use metrics::{Curves, IMBALANCED_MAJORITY, MetricInfo, MetricOptions, MetricSummary, MetricValue};
pub use outputs::{ConfidenceRange, Confusion, EntityRecall, OutputFindings};
pub use prediction::{LabelProbability, OutputTensor, Prediction};
pub use profile::{ColumnProfile, Profile, Spread};
pub use refusal::{DataRefusal, LogRefusal, Refusal};
pub use sample::Sample;
pub use shell::{advised, inert_json, shell_quoted};
pub use structured::{Breakdown, Mark, MarkedBox, MarkedPassage, MarkedText, RecordDisplay, TypeMetrics};
pub use trial::Trial;
pub use verdicts::{ConditionChange, ConditionVerdict, Verdicts};
pub use warning::{
    AnalysisWarning, BindingWarning, BoardWarning, LogWarning, SampleWarning, Severity, TrafficWarning,
    Unresolvable, Warning,
};
