//! The options that `evaluate`, `model compress` and `feedback show` share.

use clap::{Args, value_parser};
use fieldmark_api::boards::Fixed;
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
            ..MetricOptions::default()
        }
    }
}

/// The keys of a challenge file that change its metric.
#[derive(Debug, Args)]
pub(crate) struct CapArgs {
    /// Most that one record's error counts in --metric, as in a challenge
    #[arg(long, value_name = "ERROR", requires = "metric", value_parser = error_max, hide_short_help = true)]
    error_max: Option<u64>,
    /// As how many rows a person's negative rows count at most in --metric, as in a challenge
    #[arg(long, value_name = "N", requires = "metric", value_parser = value_parser!(u32).range(1..), hide_short_help = true)]
    rows_per_person: Option<u32>,
    /// The same for their positive rows [default: 2, but at most --rows-per-person]
    #[arg(long, value_name = "N", requires = "metric", value_parser = value_parser!(u32).range(1..), hide_short_help = true)]
    positives_per_person: Option<u32>,
}

impl CapArgs {
    pub(crate) fn added_to(&self, options: MetricOptions) -> MetricOptions {
        MetricOptions {
            error_max_micro: self.error_max,
            person_rows: registry::Caps::rows(self.rows_per_person, self.positives_per_person),
            ..options
        }
    }
}

/// An error in millionths.
fn error_max(text: &str) -> Result<u64, &'static str> {
    match text.parse() {
        Ok(most @ 1e-6..=1e9) => Ok(Fixed::from_f64(most).0.unsigned_abs()),
        _ => Err("expected a number from 0.000001 to a billion"),
    }
}

fn metric_help() -> String {
    format!(
        "Metric by which models are judged [default: accuracy, R², or that of the model's kind]\n\nOne of {}. For result files, it can also name one of \
         their per-record scores.",
        Vec::from_iter(registry::ALL.iter().map(|metric| metric.name)).join(", ")
    )
}
