//! `fieldmark leaderboard` and `fieldmark verify`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use super::series::Reference;

#[derive(Debug, Args)]
pub(crate) struct Leaderboard {
    #[command(flatten)]
    pub(crate) challenge: Reference,
    /// Wait up to this long for the result, and fail if the window is aborted
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u64>,
    /// Also write the leaderboard as a single HTML file
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Also write a proof, which anyone can check with `fieldmark verify`
    #[arg(long, value_name = "FILE", conflicts_with = "trend")]
    pub(crate) proof: Option<PathBuf>,
    /// Show the latest result of the series, with its trend
    #[arg(long, conflicts_with = "wait")]
    pub(crate) latest: bool,
    /// Compare your own exact scores with the other contributors', overall and by condition
    #[arg(long, conflicts_with_all = ["wait", "html", "proof", "trust_policy", "speed", "trend", "weights", "format"])]
    pub(crate) own: bool,
    /// Also show the differences, other metrics, all plots and the privacy terms
    #[arg(long, hide_short_help = true)]
    pub(crate) verbose: bool,
    /// Use this trust policy instead of the node's
    #[arg(long, value_name = "FILE")]
    pub(crate) trust_policy: Option<PathBuf>,
    /// Measure each model's latency on this machine, using its public sample input
    ///
    /// Prints only the timings, or adds them to the leaderboard with --format or --html.
    #[arg(long, conflicts_with = "wait")]
    pub(crate) speed: bool,
    /// Show how scores changed across windows instead of the leaderboard
    #[arg(long, conflicts_with_all = ["speed", "html", "weights", "wait"])]
    pub(crate) trend: bool,
    /// Slice weights for field scores and ranks, such as low-light:2,blur:0; unlisted slices have weight 1
    #[arg(long, value_name = "SLICE:WEIGHT,…")]
    pub(crate) weights: Option<String>,
    /// Export in this format, to stdout or --out
    ///
    /// model-index takes its task type from the `pipeline_tag` of the model card, and refuses a model whose score is hidden. The Hub's
    /// other format, .eval_results, accepts only registered benchmarks, so it cannot hold results on private data.
    #[arg(long, value_enum)]
    pub(crate) format: Option<BoardFormat>,
    /// Model to export as a badge, for the Hub or for Every Eval Ever
    #[arg(long, value_name = "MODEL", requires = "format", hide_short_help = true)]
    pub(crate) model: Option<String>,
    /// URL at which the proof is published, to which --format model-index links
    ///
    /// `fieldmark site` writes the proof as NAME/board.proof, and --proof writes it to a file of your choice.
    #[arg(long, value_name = "URL", value_parser = super::site::base_url, hide_short_help = true)]
    pub(crate) proof_url: Option<String>,
    /// Output file for --format, or the directory for every-eval-ever
    #[arg(long, value_name = "FILE", requires = "format")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum BoardFormat {
    /// One row per cell
    Csv,
    /// The node's JSON, byte-identical on all nodes that have the same records
    Json,
    /// The same table as csv; requires --out
    Parquet,
    /// The provenance of every cell, as JSON
    Provenance,
    /// Witnesses, the operator's related challenges and each vendor's entries, as JSON
    Disclosures,
    /// A table for a model card
    Markdown,
    /// An SVG badge for a model card
    Badge,
    /// One Every Eval Ever file per model
    EveryEvalEver,
    /// Evaluation results for the metadata of a Hugging Face model card; requires --proof-url
    ModelIndex,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Proof file, from `fieldmark leaderboard --proof` or a site
    #[arg(value_name = "FILE")]
    pub(crate) proof: PathBuf,
    /// Require this many witnesses that are neither the operator nor an aggregator
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) witnesses: usize,
    /// Trusted identity, by key or fingerprint (repeatable)
    ///
    /// The operator and every aggregator must then be trusted, and only trusted witnesses count.
    #[arg(long, value_name = "ID")]
    pub(crate) trust: Vec<String>,
    /// Verify another window of the proof's series
    #[arg(long, value_name = "NAME")]
    pub(crate) window: Option<String>,
}
