//! Options of `evaluate` for language models behind servers, and for scores from elsewhere.

use std::path::PathBuf;

use clap::Args;

/// What the help puts these options under.
const HEADING: &str = "Language model options";
const IMPORTED: &str = "Scores from other tools";
const OUTPUT: &str = "Output options";

#[derive(Debug, Default, Args)]
#[command(next_help_heading = HEADING)]
pub(crate) struct Language {
    /// OpenAI-compatible server (repeatable) [default: local servers]
    ///
    /// Requests are distributed across all servers given. By default, Fieldmark looks on this machine at the usual ports of
    /// Ollama, LM Studio, llama.cpp and vLLM.
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Vec<String>,
    /// Allow sending records to this host: another machine, or another user's server on this one
    #[arg(long, value_name = "HOST", hide_short_help = true)]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable that holds the API key for --endpoint
    #[arg(
        long = "api-key-env",
        value_name = "VARIABLE",
        default_value = "FIELDMARK_ENDPOINT_KEY",
        hide_short_help = true
    )]
    pub(crate) key_from: String,
    /// Task file with the prompt and scoring [default: inferred from the data]
    ///
    /// Accepts a task.toml, a promptfoo configuration or an lm-eval YAML file. Repeat it to compare prompts: each model gets one
    /// row for each prompt.
    #[arg(long, value_name = "FILE")]
    pub(crate) task: Vec<PathBuf>,
    /// Model that grades the llm-rubric assertions of a promptfoo configuration
    #[arg(long, value_name = "MODEL", hide_short_help = true)]
    pub(crate) judge: Option<String>,
    /// Save the task to a file that you can edit and pass to --task
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) save_task: Option<PathBuf>,
    /// Number of times to send each prompt
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=100),
        hide_short_help = true
    )]
    pub(crate) repeat: u32,
    /// Concurrent requests per server [default: enough to saturate it]
    #[arg(long = "concurrency", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000), hide_short_help = true)]
    pub(crate) at_once: Option<u32>,
    /// Price per million input and output tokens, used to report the cost
    #[arg(long, value_name = "[MODEL=]IN/OUT", hide_short_help = true)]
    pub(crate) price: Vec<String>,
    /// Ignore cached responses, corpus embeddings and checkpoints
    #[arg(long = "no-cache")]
    pub(crate) fresh: bool,
    /// Write tickets.csv, an example dataset of 120 labelled texts
    #[arg(long, hide_short_help = true)]
    pub(crate) example: bool,
    /// Delete the response cache, corpus embeddings and all checkpoints
    #[arg(long = "clear-cache", hide_short_help = true)]
    pub(crate) forget: bool,
    /// Compare scores saved by other tools instead of running models
    ///
    /// Accepts promptfoo JSON, Inspect .eval logs, lm-eval samples_*.jsonl, Every Eval Ever samples, files written by
    /// --predictions, or a table of scores. For a table of predictions, --labels lists the models' classes in the order of
    /// their probabilities, and --label-map translates its labels.
    ///
    /// Without --target, whole-number labels can be read as values: if over 50, or most, are distinct, and no model predicts a
    /// quarter of them exactly. A label that no model predicts can be refused if it has at least 20 rows or a name such as
    /// `pending`; map it with --label-map.
    #[arg(
        long,
        value_name = "FILE",
        num_args = 1..,
        conflicts_with_all = ["references", "dataset"],
        hide_short_help = true,
        help_heading = IMPORTED
    )]
    pub(crate) scores: Vec<PathBuf>,
    /// Column of a --scores table with a model's predictions or probabilities; repeatable [default: names such as `y_pred`]
    ///
    /// The other columns are then not read as models, and are tested for findings.
    #[arg(long, value_name = "COLUMN", requires = "scores", hide_short_help = true, help_heading = IMPORTED)]
    pub(crate) prediction: Vec<String>,
    /// Worst and best possible score in the --scores files, such as 1..5 [default: inferred if unambiguous]
    #[arg(long, value_name = "LOW..HIGH", requires = "scores", allow_hyphen_values = true, hide_short_help = true, help_heading = IMPORTED)]
    pub(crate) scale: Option<fieldmark_imports::Scale>,
    /// Write all predictions and scores to a .csv, .parquet or .jsonl file
    ///
    /// The columns include id, model, prediction, probabilities, score, latency and error. --scores reads such files, so
    /// separate runs can be compared. In CSV, a text that a spreadsheet would run as a formula gets a leading apostrophe.
    #[arg(long, value_name = "FILE", help_heading = OUTPUT)]
    pub(crate) predictions: Option<PathBuf>,
    /// Write an HTML report with ranks, curves, timings and disagreements
    #[arg(long, value_name = "FILE", help_heading = OUTPUT)]
    pub(crate) html: Option<PathBuf>,
    /// Output file for the records on which models disagree [default: DATA.disagree.csv; none with --json or feedback:NAME]
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = OUTPUT)]
    pub(crate) disagreements: Option<PathBuf>,
}
