//! The options that `evaluate`, `model compress` and `feedback show` share.

use clap::Args;
use fieldmark_fl::registry;
use fieldmark_protocol::release::Threshold;
use fieldmark_results::MetricOptions;

#[derive(Debug, Args)]
pub(crate) struct MetricArgs {
    /// Metric, such as auroc, f1 or rmse [default: accuracy or R²]
    #[arg(long, value_name = "NAME", long_help = metric_help())]
    metric: Option<String>,
    /// Positive class [default: the model's, or the rare one]
    #[arg(long, value_name = "CLASS", allow_negative_numbers = true)]
    positive: Option<String>,
    /// Probability from which the positive class is predicted [default: the model's own rule]
    ///
    /// Below it, the likeliest other class is predicted. A multi-label model applies it to every label, and
    /// a detector to every box.
    #[arg(long, value_name = "P", hide_short_help = true)]
    threshold: Option<Threshold>,
}

impl MetricArgs {
    pub(crate) fn options(&self) -> MetricOptions {
        MetricOptions {
            metric: self.metric.clone(),
            positive: self.positive.clone(),
            threshold: self.threshold,
        }
    }
}

fn metric_help() -> String {
    format!(
        "Metric by which models are judged [default: accuracy, R², or that of the model's kind]\n\nOne of {}. For result files, it can also name one of \
         their per-record scores.",
        Vec::from_iter(registry::ALL.iter().map(|metric| metric.name)).join(", ")
    )
}
