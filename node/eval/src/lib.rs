//! Per-record results of several models ([`Samples`]), and the [`Verdict`] on which is better. A [`MetricPlan`] selects
//! metrics of the registry, which [`Metrics`] computes and adds to the verdict.
//!
//! `pipeline` produces the results, using the other packages below this directory: `prediction` for models that Fieldmark runs,
//! `prompts` and `providers` for language models, `imports` for the result files of other tools, and `scorers` for all of them.

mod compared;
mod errors;
mod findings;
mod label_check;
mod label_margins;
mod metrics;
mod persons;
mod plan;
mod samples;
pub mod sites;
mod verdict;
mod weighted;

pub use compared::compared;
pub use findings::named_findings;
pub use label_check::LabelCheck;
pub use label_margins::LabelMargins;
pub use metrics::{MetricResults, Metrics, ModelMetrics};
pub use plan::{Capability, MetricPlan, Targets, ranking_metric};
pub use samples::{Answer, Probabilities, Samples, Scored, WorstRecord};
pub use verdict::{Row, Scope, Verdict};
