//! `fieldmark model compress`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use fieldmark_compress::Method;

use super::datasets::Reading;
use super::models::RunnerArgs;
use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Compress {
    /// Release, or path to a package directory such as ./digits
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Evaluation data: a registered dataset, a data file or directory, or feedback:MODEL
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) dataset: String,
    /// Maximum score loss, in percentage points
    ///
    /// Writes the smallest variant whose entire confidence interval is within this many points of the original. By default,
    /// writes the smallest variant that lost at most 1 point on these records, or the only variant if --method names just one.
    /// The limit also applies to --metric or, on imbalanced labels, to AUROC, average precision, precision and recall.
    #[arg(long, value_name = "POINTS", value_parser = points)]
    pub(crate) keep_within: Option<f64>,
    /// Compression methods to try
    ///
    /// By default, tries all four methods for ONNX and TorchScript, and q8_0 and q4_k_m for GGUF. A variant must be at least 2%
    /// smaller than the original.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = method())]
    pub(crate) method: Vec<Method>,
    /// New or empty output directory [default: ./NAME-METHOD]
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Calibration data for int8 quantisation
    ///
    /// The value ranges of these records end up in the weights. Up to 128 are used, and are not scored. From the evaluation
    /// data, at most a quarter is taken. By default, the package's own sample input and reference are used.
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) calibrate_on: Option<String>,
    /// Declare the --calibrate-on data public, which suppresses the privacy warning
    #[arg(long, requires = "calibrate_on", hide_short_help = true)]
    pub(crate) public: bool,
    /// Measure agreement with the original model's predictions and ignore labels [default: on for unlabelled data]
    #[arg(long, hide_short_help = true)]
    pub(crate) agreement: bool,
    /// Evaluate on N records, spread across the dataset
    #[arg(long, value_name = "N", value_parser = text::record_count)]
    pub(crate) limit: Option<u32>,
    /// For generative language models, a task file with the prompt and scoring, as for `evaluate` [default: inferred from the
    /// data]
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) task: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) metrics: super::metrics::MetricArgs,
    #[command(flatten)]
    pub(crate) reading: Reading,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

fn method() -> impl TypedValueParser<Value = Method> {
    PossibleValuesParser::new(Method::all().map(Method::name)).try_map(|name| {
        Method::all()
            .find(|method| method.name() == name)
            .ok_or("unknown compression method")
    })
}

fn points(text: &str) -> Result<f64, String> {
    let points = text::finite(text)
        .ok()
        .filter(|points| *points > 0.0 && *points <= 100.0);
    points.ok_or_else(|| "expected percentage points above 0 and at most 100, such as 0.5".to_owned())
}
