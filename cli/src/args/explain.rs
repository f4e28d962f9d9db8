//! `fieldmark explain`.

use std::path::PathBuf;

use clap::{Args, value_parser};
use fieldmark_pipeline::explain::Picture;

use super::{datasets, models};

/// What the help puts the options for servers under.
const SERVERS: &str = "Language model options";

#[derive(Debug, Clone, Args)]
pub(crate) struct Explain {
    /// Release, path (./risk.onnx) or language model on a server (qwen3:8b)
    ///
    /// Write a package directory or model file as a path, such as ./risk.onnx.
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// Registered dataset, a data file or directory, a single image, or feedback:MODEL
    #[arg(long, value_name = "NAME|PATH", required_unless_present = "task")]
    pub(crate) dataset: Option<String>,
    /// Explain this record's prediction, not the dataset (repeatable)
    ///
    /// The record does not need a label.
    #[arg(long, value_name = "ID")]
    pub(crate) record: Vec<String>,
    /// Class whose probability is explained [default: the predicted class]
    #[arg(long, value_name = "LABEL")]
    pub(crate) class: Option<String>,
    /// Write an HTML report, which includes raw example records
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Number of informative records to explain, both correct and misclassified [default: 6 with --html, or 4 for a large
    /// model]
    #[arg(
        long,
        value_name = "N",
        conflicts_with = "record",
        value_parser = value_parser!(u32).range(0..=100),
        hide_short_help = true
    )]
    pub(crate) examples: Option<u32>,
    /// Maximum model calls for each explained record, and in total for permutation importance
    ///
    /// Four times as many calls halve the estimation error. The default per record is 50,000 for a model under 5 MiB (texts and
    /// images: 4,000), 10,000 for a larger one (texts: 800, images: 600), and 200 for a language model. For permutation importance,
    /// it is 500,000, 100,000 and 2,000.
    #[arg(long = "max-evals", value_name = "N", value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub(crate) questions: Option<u32>,
    /// Number of permutations per column [default: 10]
    #[arg(
        long,
        value_name = "N",
        conflicts_with = "record",
        value_parser = value_parser!(u32).range(2..=1_000),
        hide_short_help = true
    )]
    pub(crate) repeats: Option<u32>,
    /// Use N evenly spaced records [default: 200 to 10,000, by model size]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub(crate) limit: Option<u32>,
    /// Random seed; the same seed gives the same model calls
    #[arg(long, value_name = "N", default_value_t = 1, hide_short_help = true)]
    pub(crate) seed: u64,
    /// Treat each row as an image of this size, such as 8x8, or as tabular features with `no` [default: an image if the data or
    /// the model's input indicates one]
    #[arg(long = "image", value_name = "WxH|no", value_parser = picture, hide_short_help = true)]
    pub(crate) picture: Option<Picture>,
    /// Number of regions along each side of an image [default: as many as --max-evals allows, up to 14]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=64), hide_short_help = true)]
    pub(crate) regions: Option<u32>,
    /// Slice whose view of the record is explained [default: clean, or the record's first slice]
    #[arg(long, value_name = "SLICE", hide_short_help = true)]
    pub(crate) view: Option<String>,
    #[command(flatten)]
    pub(crate) reading: datasets::Reading,
    #[command(flatten)]
    pub(crate) runner: models::RunnerArgs,
    /// OpenAI-compatible server (repeatable) [default: local servers]
    ///
    /// Requests are distributed across all servers given. By default, Fieldmark looks for servers on this machine at the usual
    /// ports.
    #[arg(long, value_name = "URL", help_heading = SERVERS)]
    pub(crate) endpoint: Vec<String>,
    /// Allow sending records to this host: another machine, or another user's server on this one
    #[arg(long, value_name = "HOST", help_heading = SERVERS, hide_short_help = true)]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable that holds the API key for --endpoint
    #[arg(
        long = "api-key-env",
        value_name = "VARIABLE",
        default_value = "FIELDMARK_ENDPOINT_KEY",
        help_heading = SERVERS,
        hide_short_help = true
    )]
    pub(crate) key_from: String,
    /// Task file with the prompt and scoring, as for `evaluate` [default: inferred from the data]
    #[arg(long, value_name = "FILE", help_heading = SERVERS, hide_short_help = true)]
    pub(crate) task: Option<PathBuf>,
    /// Concurrent requests per server [default: enough to saturate it]
    #[arg(
        long = "concurrency",
        value_name = "N",
        help_heading = SERVERS,
        value_parser = value_parser!(u32).range(1..=10_000),
        hide_short_help = true
    )]
    pub(crate) at_once: Option<u32>,
    /// Ignore cached responses and send every request again
    #[arg(long = "no-cache", help_heading = SERVERS, hide_short_help = true)]
    pub(crate) fresh: bool,
}

fn picture(text: &str) -> Result<Picture, String> {
    let side = |side: &str| side.parse().ok().filter(|side| *side > 0);
    match text.split_once('x') {
        None if text == "no" => Some(Picture::No),
        sides => sides.and_then(|(width, height)| Some(Picture::Of(side(width)?, side(height)?))),
    }
    .ok_or_else(|| "expected WIDTHxHEIGHT, such as 8x8, or `no`".to_owned())
}
