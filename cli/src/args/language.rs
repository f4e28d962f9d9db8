//! Options of `evaluate` for language models behind servers, and for scores from elsewhere.

use std::path::PathBuf;

use clap::Args;

/// What the help puts these options under.
const HEADING: &str = "Language models";

#[derive(Debug, Default, Args)]
#[command(next_help_heading = HEADING)]
pub(crate) struct Language {
    /// A server that speaks OpenAI's API; several share the work [default: those that answer on this machine at the usual ports of
    /// Ollama, LM Studio, llama.cpp and vLLM]
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Vec<String>,
    /// Another machine, or another user's server on this one, that may read the records
    #[arg(long, value_name = "HOST")]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable with the key for --endpoint
    #[arg(long, value_name = "VARIABLE", default_value = "FIELDMARK_ENDPOINT_KEY")]
    pub(crate) key_from: String,
    /// What is asked and how answers are scored: a task.toml, promptfoo's configuration or lm-eval's YAML [default: follows from the
    /// data]
    #[arg(long, value_name = "FILE")]
    pub(crate) task: Option<PathBuf>,
    /// Write the task to a file, to be changed and used with --task
    #[arg(long, value_name = "FILE")]
    pub(crate) save_task: Option<PathBuf>,
    /// Times that each question is asked
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) repeat: u32,
    /// Ask about so many records, evenly spread over the data, to try something out
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: Option<u32>,
    /// Questions at a time on each server [default: as many as keep it busy]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) at_once: Option<u32>,
    /// Prices of a million tokens, those of questions and of answers, to be told the cost
    #[arg(long, value_name = "[MODEL=]IN/OUT")]
    pub(crate) price: Vec<String>,
    /// Ask everything again, also what earlier runs have answers to
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Write tickets.csv, 120 texts with labels to try this on
    #[arg(long)]
    pub(crate) example: bool,
    /// Remove the answers that earlier runs have kept
    #[arg(long)]
    pub(crate) forget: bool,
    /// Scores that other tools saved, instead of models: promptfoo's JSON, Inspect's .eval, lm-eval's samples_*.jsonl, samples of Every
    /// Eval Ever, or a table with a column for each model
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["references", "dataset"])]
    pub(crate) scores: Vec<PathBuf>,
    /// Which of the scores in those files
    #[arg(long, value_name = "NAME", requires = "scores")]
    pub(crate) metric: Option<String>,
    /// Write a page with ranks, times and the records on which models disagree
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Where the records go on which models disagree [default: DATA.disagree.csv; with --json nowhere]
    #[arg(long, value_name = "FILE")]
    pub(crate) disagreements: Option<PathBuf>,
}
