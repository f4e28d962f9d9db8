//! `fieldmark challenge …`: creating, joining and entering challenges.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::models::RunnerArgs;
use super::series::{List, Reference, Stop, Terms};

#[derive(Debug, Args)]
pub(crate) struct Challenge {
    #[command(subcommand)]
    pub(crate) action: ChallengeAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ChallengeAction {
    /// Write a challenge file, with a data contract drafted from the models
    #[command(
        after_help = "Example:\n  fieldmark challenge new fraud-2027 --models fraud-a,fraud-b --metric auroc --positive fraud"
    )]
    New(Box<New>),
    /// Create, sign and open a challenge
    #[command(after_help = "Example:\n  fieldmark challenge create digits-in-the-field.toml")]
    Create(Spec),
    /// Estimate the precision of a challenge's scores before creating it
    ///
    /// If a node is running, it also checks the file's models and identities. If some are unknown, the command prints the plan and
    /// then fails.
    #[command(
        after_help = "Examples:\n  fieldmark challenge plan digits-in-the-field.toml\n  \
                      fieldmark challenge plan wards.toml --sites sites.csv --epsilon 1,2,4\n  \
                      fieldmark challenge plan loans.toml --gap 0.01 --view-correlation 0.35 --json"
    )]
    Plan(ChallengePlan),
    /// List challenges
    #[command(after_help = "Example:\n  fieldmark challenge list")]
    List(List),
    /// Show a challenge
    #[command(after_help = "Example:\n  fieldmark challenge show digits-in-the-field")]
    Show(Reference),
    /// Contribute a dataset to a challenge, within its privacy budget
    ///
    /// The join downloads only the format of each model that it runs. In isolated mode, it returns without waiting for another task,
    /// or for a download of over 20 seconds, so check `challenge show` afterwards.
    #[command(
        after_help = "Examples:\n  fieldmark challenge join digits-in-the-field --dataset ward-7 --dry-run\n  \
                      fieldmark challenge join digits-in-the-field --dataset ward-7\n  \
                      fieldmark challenge join digits-in-the-field --dataset ward-7 --follow --budget 4\n  \
                      fieldmark challenge join fraud-2027 --dataset payments.csv --person customer_id --accept-license\n  \
                      fieldmark challenge join support-tickets --dataset tickets.csv --trust-models\n  \
                      fieldmark challenge join support-calls --dataset calls.csv --scores scores.csv"
    )]
    Join(Box<Join>),
    /// Withdraw your consent, and stop the reports that have not been sent
    #[command(after_help = "Example:\n  fieldmark challenge leave digits-in-the-field")]
    Leave(Reference),
    /// Stop one of your challenges, and abort its unfinished windows
    #[command(after_help = "Example:\n  fieldmark challenge stop digits-in-the-field --reason finished")]
    Stop(Stop),
    /// Show proof that this node's report was received and counted
    #[command(after_help = "Example:\n  fieldmark challenge receipt digits-in-the-field")]
    Receipt(Reference),
    /// Register a challenge's next window, optionally with other models or participants
    #[command(
        after_help = "Example:\n  fieldmark challenge next digits-in-the-field --add digits-vit --withdraw digits-logistic"
    )]
    Next(Next),
    /// Submit your model to a challenge's next window
    ///
    /// A vendor can make at most 32 submissions to one window.
    #[command(after_help = "Example:\n  fieldmark challenge submit digits-in-the-field digits-vit")]
    Submit(Entry),
    /// List the models submitted to a challenge
    #[command(after_help = "Example:\n  fieldmark challenge submissions digits-in-the-field")]
    Submissions(Reference),
    /// Accept a submitted model for the next window
    #[command(after_help = "Example:\n  fieldmark challenge accept digits-in-the-field digits-vit")]
    Accept(Entry),
    /// Refuse a submitted model, with a public reason
    #[command(
        after_help = "Example:\n  fieldmark challenge refuse digits-in-the-field digits-vit --reason 'too slow'"
    )]
    Refuse(Refuse),
    /// Cosign a challenge's result as a witness
    #[command(after_help = "Example:\n  fieldmark challenge cosign digits-in-the-field")]
    Cosign(Reference),
    /// Abort one window before its result is public
    #[command(
        after_help = "Example:\n  fieldmark challenge abort digits-in-the-field --reason 'wrong slice'"
    )]
    Abort(Stop),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct New {
    #[command(flatten)]
    _weights: super::datasets::NoWeights,
    /// Challenge name
    pub(crate) name: String,
    /// Published models to compare
    #[arg(long, value_name = "A,B", value_delimiter = ',', required = true)]
    pub(crate) models: Vec<String>,
    /// Metric that ranks the models, such as auroc or f1 [default: accuracy, or mae for regressors]
    #[arg(long, value_name = "NAME")]
    pub(crate) metric: Option<String>,
    /// Positive class
    #[arg(long, value_name = "CLASS")]
    pub(crate) positive: Option<String>,
    /// Probability from which every model predicts the positive class [default: each model decides]
    #[arg(long, value_name = "P", requires = "positive", value_parser = crate::text::finite, hide_short_help = true)]
    pub(crate) threshold: Option<f64>,
    /// Class names, if the models only have 0 and 1 [default: from the models]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) classes: Vec<String>,
    /// Range of a numeric label, such as 0..100 [default: from the first model]
    #[arg(long, value_name = "LOW..HIGH", allow_hyphen_values = true, conflicts_with_all = ["classes", "positive"], value_parser = super::campaigns::target_range, hide_short_help = true)]
    pub(crate) target_range: Option<[f64; 2]>,
    /// Public rows from which the expected class shares, the levels of columns, and the bin edges of AUROC and average precision, are computed
    #[arg(long, value_name = "FILE")]
    pub(crate) public_rows: Option<PathBuf>,
    /// Aggregators, leader first [default: the network's, or else left to fill in]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) committee: Vec<String>,
    /// Let anyone contribute [default: companies that the network's endorsers admit, or else those that you invite]
    #[arg(long)]
    pub(crate) open: bool,
    /// File to write (must not exist) [default: NAME.toml]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Spec {
    /// Challenge specification (TOML)
    #[arg(value_name = "SPEC.toml")]
    pub(crate) spec: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct ChallengePlan {
    #[command(flatten)]
    pub(crate) spec: Spec,
    /// Expected sites: a CSV file with one row per site, or record counts such as 80,200,2000
    ///
    /// `fieldmark simulate --example hospitals` writes such a file with every column documented. By default, every report is
    /// assumed to have records_max records.
    #[arg(long, value_name = "SITES.csv")]
    pub(crate) sites: Option<String>,
    /// Values of ε (epsilon) to compare, such as 1,2,4 [default: from the specification]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(crate) epsilon: Vec<f64>,
    #[command(flatten)]
    pub(crate) assumed: Assumptions,
}

/// What is assumed of models and records before any is measured.
#[derive(Debug, Args)]
#[command(next_help_heading = "Assumptions")]
pub(crate) struct Assumptions {
    /// Field score gap between adjacent ranks, 0 to 1 [default: 0.02]
    #[arg(long, value_name = "FRACTION")]
    pub(crate) gap: Option<f64>,
    /// Typical field score, 0 to 1 [default: 0.8]
    ///
    /// With a ranking metric, this and --gap are the models' AUROC, or R² for regression. The metric's value follows from that.
    #[arg(long, value_name = "FRACTION")]
    pub(crate) score: Option<f64>,
    /// Fraction of records in the positive class, for a ranking metric [default: the middle of its expected share, or 0.1]
    #[arg(long, value_name = "FRACTION", hide_short_help = true)]
    pub(crate) prevalence: Option<f64>,
    /// Mean correlation of correctness between two views of a record, 0 to 1 [default: 0.5]
    ///
    /// The default is typical of corrupted images. `fieldmark evaluate` reports the value for a dataset.
    #[arg(long, value_name = "FRACTION", hide_short_help = true)]
    pub(crate) view_correlation: Option<f64>,
    /// Correlation of correctness between two models on the same view, 0 to 1 [default: 0.5]
    #[arg(long, value_name = "FRACTION", hide_short_help = true)]
    pub(crate) model_correlation: Option<f64>,
    /// Standard deviation between sites of a true score and of a difference, 0 to 1 [default: 0]
    ///
    /// It widens the intervals of a challenge with `per_site`. A simulation draws each site's scores with it.
    #[arg(long, value_name = "FRACTION", hide_short_help = true)]
    pub(crate) site_spread: Option<f64>,
}

impl Assumptions {
    /// Options with their values, where they are given.
    pub(crate) fn all(&self) -> [(&'static str, Option<f64>); 6] {
        [
            ("--gap", self.gap),
            ("--score", self.score),
            ("--prevalence", self.prevalence),
            ("--view-correlation", self.view_correlation),
            ("--model-correlation", self.model_correlation),
            ("--site-spread", self.site_spread),
        ]
    }
}

#[derive(Debug, Args)]
#[command(mut_args(super::datasets::in_join))]
pub(crate) struct Join {
    #[command(flatten)]
    pub(crate) challenge: Reference,
    /// Registered dataset to contribute, a file to register, or feedback:MODEL for its labelled requests
    ///
    /// A file is registered under its own name, with the data options. Options that contradict a registered dataset are refused.
    #[arg(long, value_name = "NAME|PATH", required_unless_present = "follow")]
    pub(crate) dataset: Option<String>,
    /// Limit on the ε (epsilon) per record, over all windows with --follow
    ///
    /// A file that is not registered yet also gets this privacy budget, or 4 by default.
    #[arg(long, value_name = "EPSILON", value_parser = crate::text::finite)]
    pub(crate) budget: Option<f64>,
    #[command(flatten)]
    pub(crate) shared: super::joining::JoinArgs,
    /// Accept the licences of the challenge's restricted models
    ///
    /// `fieldmark access license MODEL` prints a licence. The vendor's node then grants access until the window closes.
    /// The join waits up to a minute for each grant.
    #[arg(long)]
    pub(crate) accept_license: bool,
    /// Also join each later window when it opens, if its terms are the same
    ///
    /// Later windows may have other models. They are evaluated in isolated mode. `challenge leave` ends the consent.
    /// The first such join needs --dataset and --budget, and joining again keeps them.
    #[arg(long, conflicts_with_all = ["trust_models", "scores"])]
    pub(crate) follow: bool,
    /// Score the records as `evaluate` does, with a GPU, batches and your own servers
    ///
    /// The privacy guarantee then assumes that the model scores each record from that record alone, and does not signal through
    /// its timing or failures. By default, records are isolated from each other and the send time is private, which holds against
    /// hostile models other than Python ones.
    /// A Python model needs a trusted vendor in either mode.
    ///
    /// To estimate the run time, --dry-run scores 16 records, or more of a large dataset unless it sends prompts. With
    /// --send-data-to, it scores none.
    #[arg(long)]
    pub(crate) trust_models: bool,
    /// Report scores that another tool computed, matched with the dataset by record id
    ///
    /// Accepts the files that `evaluate --scores` does. Scores are clamped to the challenge's range, and a missing one counts as
    /// incorrect. This makes the same assumption as --trust-models.
    ///
    /// --id and --label then name columns of these files; with --label, the model columns are read as predictions.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub(crate) scores: Vec<PathBuf>,
    /// Metric to read from the --scores files; for predictions, accuracy or `absolute_error`
    #[arg(long, value_name = "NAME", requires = "scores", hide_short_help = true)]
    pub(crate) metric: Option<String>,
    #[command(flatten, next_help_heading = "Data options")]
    pub(crate) registration: super::datasets::Registration,
    #[command(flatten)]
    pub(crate) servers: Servers,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

/// The company's own servers.
#[derive(Debug, Args)]
#[command(next_help_heading = "Trusted mode")]
pub(crate) struct Servers {
    /// OpenAI-compatible server with the challenge's external models (repeatable) [default: local servers]
    #[arg(long, value_name = "URL")]
    pub(crate) endpoint: Vec<String>,
    /// Allow sending records to this host: another machine, or another user's server on this one
    #[arg(long, value_name = "HOST", hide_short_help = true)]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable that holds the API key for --endpoint [default: FIELDMARK_ENDPOINT_KEY]
    #[arg(long, value_name = "VARIABLE", hide_short_help = true)]
    pub(crate) api_key_env: Option<String>,
    /// Concurrent requests per server [default: enough to saturate it]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000), hide_short_help = true)]
    pub(crate) concurrency: Option<u32>,
    /// Ignore the cached responses of language models
    #[arg(long, hide_short_help = true)]
    pub(crate) no_cache: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Next {
    #[command(flatten)]
    pub(crate) terms: Terms,
    /// Model to add from this window on (repeatable)
    #[arg(long, value_name = "MODEL")]
    pub(crate) add: Vec<String>,
    /// Model to leave out from this window on (repeatable)
    #[arg(long, value_name = "MODEL")]
    pub(crate) withdraw: Vec<String>,
    /// Window length [default: same as the previous window]
    #[arg(long, value_name = "SECONDS")]
    pub(crate) window_seconds: Option<u64>,
    /// Public rows that place the bin edges of a binned metric [default: edges from earlier windows]
    #[arg(long, value_name = "FILE")]
    pub(crate) public_rows: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Entry {
    #[command(flatten)]
    pub(crate) challenge: Reference,
    /// Model name, NAME@VERSION or release ID prefix
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
}

#[derive(Debug, Args)]
pub(crate) struct Refuse {
    #[command(flatten)]
    pub(crate) entry: Entry,
    /// Reason for refusing (public)
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}
