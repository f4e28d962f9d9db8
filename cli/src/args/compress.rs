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
    /// A release, or a package folder written as a path such as ./digits
    #[arg(value_name = "REF|DIR")]
    pub(crate) reference: String,
    /// A dataset, or any file or folder with data, on which the original and each variant are scored
    #[arg(long, value_name = "NAME|FILE")]
    pub(crate) dataset: String,
    /// Write the smallest variant whose whole interval is within so many points of the original [default: the smallest that lost at
    /// most 1 point on these records; the only one, if --method names one]
    #[arg(long, value_name = "POINTS", value_parser = points)]
    pub(crate) keep_within: Option<f64>,
    /// What is tried [default: all four for ONNX and TorchScript, q8_0 and q4_k_m for GGUF]
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = method())]
    pub(crate) method: Vec<Method>,
    /// A new or empty folder for the result [default: ./NAME-METHOD]
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
    /// Calibrate int8 on records of this dataset, whose ranges end up in the weights; they are not scored [default: the package's own
    /// sample and reference]
    #[arg(long, value_name = "NAME|FILE")]
    pub(crate) calibrate_on: Option<String>,
    /// The records of --calibrate-on are public, so nobody needs to be warned
    #[arg(long, requires = "calibrate_on")]
    pub(crate) public: bool,
    /// Measure how often variants answer as the original does, whatever the labels say [default: where there are none]
    #[arg(long)]
    pub(crate) agreement: bool,
    /// Score so many records, spread over the data
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// For a language model that writes: what is asked and how answers are scored, as for `evaluate` [default: follows from the data]
    #[arg(long, value_name = "FILE")]
    pub(crate) task: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Reading the data")]
    pub(crate) reading: Reading,
    #[command(flatten, next_help_heading = "Running the models")]
    pub(crate) runner: RunnerArgs,
}

fn method() -> impl TypedValueParser<Value = Method> {
    PossibleValuesParser::new(Method::all().map(Method::name)).try_map(|name| {
        Method::all()
            .find(|method| method.name() == name)
            .ok_or("there is no such method")
    })
}

fn points(text: &str) -> Result<f64, String> {
    let points = text::finite(text)
        .ok()
        .filter(|points| *points > 0.0 && *points <= 100.0);
    points.ok_or_else(|| "points of the score are needed, above 0 and at most 100, such as 0.5".to_owned())
}
