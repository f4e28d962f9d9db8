//! `label` and `feedback`: labels and ratings for served predictions, their local report, and series.

mod log;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use fieldmark_api::challenges::Span;

use super::series::{List, Reference, Stop, Terms};
use crate::text;
pub(crate) use log::Log;

#[derive(Debug, Args)]
pub(crate) struct NextFeedback {
    #[command(flatten)]
    pub(crate) terms: Terms,
    /// Open a window at once, for new companies' datasets and new records
    ///
    /// It measures the newest releases, and takes only datasets that are in no result of the series yet. The scheduled windows, which
    /// take the traffic, stay as they are.
    #[arg(long, conflicts_with_all = ["committee", "eligible", "endorsed_by", "records_max"])]
    pub(crate) now: bool,
    /// Number of reports at which that window closes [default: one from every eligible company]
    #[arg(long, value_name = "N", requires = "now")]
    pub(crate) reports_expected: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct Label {
    /// With --list, show only predictions of this model
    #[arg(value_name = "MODEL")]
    pub(crate) reference: Option<String>,
    /// List unlabelled predictions instead of printing the page's URL
    #[arg(long)]
    pub(crate) list: bool,
    /// With --list, show the least confident predictions first; labels given in this order are never included in a report
    #[arg(long, requires = "list")]
    pub(crate) uncertain: bool,
    /// With --list, the maximum number of predictions to show
    #[arg(long, default_value_t = 50, requires = "list")]
    pub(crate) limit: usize,
}

#[derive(Debug, Args)]
pub(crate) struct Feedback {
    #[command(subcommand)]
    pub(crate) action: FeedbackAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FeedbackAction {
    /// Store the predictions of a model that runs elsewhere
    ///
    /// Reads CSV, Parquet, JSON Lines and workbooks. Logging a row again changes nothing, and the same id at another time is another
    /// prediction. A request that was served here counts once. Invalid rows are skipped and make the command fail. If the node is not running, the rows are queued for it.
    ///
    /// Nothing is logged if most of the first rows are invalid or have an unknown label, or if the probabilities clearly contradict
    /// the predicted classes. A new model has at most 1,024 classes, and is refused if the node already records 1,000 models.
    #[command(
        after_help = "Examples:\n  fieldmark feedback log fraud-model scores/ --id payment --time scored_at --prediction p_fraud\n  \
                            fieldmark feedback log eta trips.csv --id trip --time start --prediction eta --target value\n  \
                            fieldmark feedback log resnet-50 photos.csv --inputs file --prediction predicted --label label"
    )]
    Log(Box<Log>),
    /// Import labels or ratings from a table
    ///
    /// Reads CSV, Parquet, JSON Lines and workbooks. Importing a file again changes nothing, and a later label corrects an earlier
    /// one. If the node is not running, the labels are queued for it.
    #[command(
        after_help = "Examples:\n  fieldmark feedback import resolved.csv --id ticket --label category\n  \
                            fieldmark feedback import survey.xlsx --id request --rating stars --scale 5"
    )]
    Import(Box<Import>),
    /// Write the stored requests to a model, with their predictions and labels, as CSV or Parquet
    ///
    /// Each row has the id, the inputs under their original names, and the label. The names of all other columns start with `attr.`.
    ///
    /// If an input is named `label`, the label is `feedback_label`. CSV is refused if escaping formulas would change a class or a
    /// category; use Parquet then.
    #[command(
        after_help = "Examples:\n  fieldmark feedback export churn --out requests.csv\n  \
                            fieldmark feedback export churn@1.0.0 --labelled --out train.parquet"
    )]
    Export(Export),
    /// Record the ground truth or a rating for one prediction
    #[command(
        name = "label",
        after_help = "Examples:\n  fieldmark feedback label ticket-4711 refund\n  fieldmark feedback label chat-2 --correct"
    )]
    Give(Give),
    /// Show a series, or the accuracy, satisfaction, label coverage and drift of served models
    #[command(
        after_help = "Examples:\n  fieldmark feedback show\n  fieldmark feedback show triage --html traffic.html"
    )]
    Show(Show),
    /// Check a model's traffic for drops and drift, or a metric against a limit
    ///
    /// Exits with 0 if the check passes, 8 on an alert, 9 if there is too little data for a verdict or the labels are not a random
    /// sample, and 10 if the data is stale.
    #[command(
        after_help = "Examples:\n  fieldmark feedback check fraud-model\n  fieldmark feedback check fraud-model --metric recall --min 0.6 --last 14d"
    )]
    Check(Box<Check>),
    /// Report a model's results on your dataset or traffic to a series, within a privacy budget
    #[command(
        after_help = "Examples:\n  fieldmark feedback join triage-in-use --dataset tickets.csv\n  \
                            fieldmark feedback join triage-in-use --dry-run\n  \
                            fieldmark feedback join triage-in-use --budget 8"
    )]
    Join(Box<JoinWindows>),
    /// Report the requests that you have logged or served since joining to a series' first window, now
    #[command(after_help = "Example:\n  fieldmark feedback report triage-in-use")]
    Report(Reference),
    /// Withdraw your consent, and stop the reports that have not been sent
    #[command(after_help = "Example:\n  fieldmark feedback leave triage-in-use")]
    Leave(Reference),
    /// Stop one of your series, and abort its unfinished windows
    #[command(after_help = "Example:\n  fieldmark feedback stop triage-in-use --reason finished")]
    Stop(Stop),
    /// List feedback series
    #[command(after_help = "Example:\n  fieldmark feedback list")]
    List(List),
    /// List the series this node reports to, and what became of each window
    #[command(after_help = "Example:\n  fieldmark feedback windows --json")]
    Windows,
    /// Forecast a series' precision and print its file, without creating it
    #[command(
        after_help = "Example:\n  fieldmark feedback plan triage --committee lab,university --eligible acme,globex,initech"
    )]
    Plan(Box<RequestSeries>),
    /// Create a series that measures models on companies' datasets or traffic
    #[command(after_help = "Examples:\n  fieldmark feedback create triage\n  \
                            fieldmark feedback create triage rival --committee lab,university --eligible @invited --slices en,de --label-delay 3d")]
    Create(Box<RequestSeries>),
    /// Change the terms of a series from its next window on, or open a window early
    #[command(
        after_help = "Examples:\n  fieldmark feedback next triage-in-use --records-max 2000\n  \
                            fieldmark feedback next triage-in-use --now"
    )]
    Next(Box<NextFeedback>),
    /// Erase requests with their inputs, responses, labels and ratings
    #[command(after_help = "Example:\n  fieldmark feedback forget --id ticket-4711")]
    Forget(Forget),
    /// Delete stored predictions older than a given age
    #[command(after_help = "Example:\n  fieldmark feedback prune --days 30")]
    Prune(Prune),
    /// Print a token with which other machines can write predictions and labels, and read nothing
    #[command(after_help = "Examples:\n  fieldmark feedback token\n  fieldmark feedback token --replica")]
    Token {
        /// Print the token for a server with --feedback-to, which includes the keys that hash ids and persons
        #[arg(long)]
        replica: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Served or logged model: NAME for all versions, or NAME@VERSION
    #[arg(value_name = "MODEL")]
    pub(crate) reference: String,
    /// File to create, ending in .csv or .parquet
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Export only the requests that have a label
    #[arg(long)]
    pub(crate) labelled: bool,
    /// Also export the requests whose input is not stored, with empty cells
    #[arg(long)]
    pub(crate) keep_incomplete: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Table with one row per label or rating
    pub(crate) file: PathBuf,
    /// Column with the request ids
    #[arg(long, value_name = "COLUMN")]
    pub(crate) id: String,
    /// Column with the correct labels or responses
    #[arg(long, value_name = "COLUMN", required_unless_present_any = ["rating", "withdraw"])]
    pub(crate) label: Option<String>,
    /// Column with ratings: thumbs (1 or up; 0, -1 or down), unless --scale is given
    #[arg(long, value_name = "COLUMN")]
    pub(crate) rating: Option<String>,
    /// Ratings run from 1 (worst) to N (best)
    #[arg(long, value_name = "N", requires = "rating", value_parser = clap::value_parser!(u16).range(2..))]
    pub(crate) scale: Option<u16>,
    /// Column with comments on the ratings; they never leave this machine
    #[arg(long, value_name = "COLUMN", requires = "rating")]
    pub(crate) comment: Option<String>,
    /// Withdraw the ratings of these requests, with their comments
    #[arg(long, conflicts_with_all = ["label", "rating", "scale", "comment"])]
    pub(crate) withdraw: bool,
    /// Column with the logged times of the predictions, for ids that recur [default: the latest]
    ///
    /// An id with more than 10,000 stored predictions cannot be labelled.
    #[arg(long, value_name = "COLUMN")]
    pub(crate) time: Option<String>,
    /// Column with the times of the labels; the newest for an id counts [default: one such as updated_at]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) label_time: Option<String>,
    /// Of different labels for one id that no time orders, take the last row
    #[arg(long, requires = "label", hide_short_help = true)]
    pub(crate) keep_last: bool,
    /// Column with the row in a batched request, from 0
    #[arg(long, value_name = "COLUMN")]
    pub(crate) row: Option<String>,
    /// Model that the feedback is for, if several received the same ids
    #[arg(long, value_name = "NAME")]
    pub(crate) model: Option<String>,
    #[command(flatten)]
    pub(crate) mapping: super::datasets::MappingArgs,
    /// Sheet of a workbook [default: the only one with values]
    #[arg(long)]
    pub(crate) sheet: Option<String>,
    /// Encoding of a CSV file, such as windows-1252
    #[arg(long)]
    pub(crate) encoding: Option<String>,
    /// Show what would be imported, without storing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Import even if most labels are not classes of the model, or no id is stored yet
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
#[command(mut_arg("metric", |metric| metric.help("Metric to check, such as recall, auroc, rmse or satisfaction [default: check for alerts]").long_help(None)))]
pub(crate) struct Check {
    /// A served or logged model, as NAME or NAME@VERSION
    pub(crate) model: String,
    #[command(flatten)]
    pub(crate) metrics: super::metrics::MetricArgs,
    /// Lowest acceptable value of the metric, such as 0.6 for 60%
    #[arg(long, value_name = "VALUE", requires = "metric", allow_negative_numbers = true, value_parser = text::finite)]
    pub(crate) min: Option<f64>,
    /// Highest acceptable value of the metric
    #[arg(long, value_name = "VALUE", requires = "metric", allow_negative_numbers = true, value_parser = text::finite)]
    pub(crate) max: Option<f64>,
    /// Period of the metric, up to the latest prediction [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub(crate) last: Option<u64>,
    /// The data is stale if the latest prediction is older than this [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub(crate) max_age: Option<u64>,
    #[command(flatten)]
    pub(crate) labelling: LabellingArgs,
}

// What an absent label means.
#[derive(Debug, Args)]
pub(crate) struct LabellingArgs {
    /// Class of a request that has no label after --label-wait, such as legit if only chargebacks are labelled
    #[arg(long, value_name = "CLASS", requires_all = ["label_wait", "model"])]
    pub(crate) default_label: Option<String>,
    /// How long labels take to arrive, such as 14d; younger requests are not scored [default: the saved options]
    #[arg(long, value_name = "DURATION", value_parser = wait_seconds)]
    pub(crate) label_wait: Option<u64>,
    /// Save --default-label and --label-wait for this model's reports, checks and alerts; without them, remove what is saved
    #[arg(long, requires = "model")]
    pub(crate) save: bool,
}

fn wait_seconds(text: &str) -> Result<u64, String> {
    (Span::Text(text.to_owned()).seconds()).map_or_else(|| seconds(text), Ok)
}

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// A served model, as NAME or NAME@VERSION, or else a series [default: all served models]
    #[arg(value_name = "NAME")]
    pub(crate) model: Option<String>,
    /// Also write the report, with plots, to a self-contained HTML file
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Types of entities or objects that count [default: all]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) types: Vec<String>,
    /// Normaliser of transcripts: basic, english or none [default: basic]
    #[arg(long, value_name = "NAME")]
    pub(crate) normaliser: Option<String>,
    #[command(flatten)]
    pub(crate) metrics: super::metrics::MetricArgs,
    #[command(flatten)]
    pub(crate) labelling: LabellingArgs,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct RequestSeries {
    /// Releases to measure, or external:NAME for a model that companies only log; with --ratings, one model, which may be ollama:NAME
    #[arg(value_name = "MODEL", required = true)]
    pub(crate) models: Vec<String>,
    /// Aggregators, leader first [default: the network's]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) committee: Vec<String>,
    /// Name of the series [default: MODEL-in-use]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Also print the IDs, and the precision and run time, as `feedback plan` always does
    #[arg(long, short, hide_short_help = true)]
    pub(crate) verbose: bool,
    /// Why you ask for reports; companies read it before they join
    ///
    /// Together with --contact, it has at most 4,096 bytes.
    #[arg(long, value_name = "TEXT")]
    pub(crate) purpose: Option<String>,
    /// How companies can reach you, such as an email address
    #[arg(long, value_name = "TEXT")]
    pub(crate) contact: Option<String>,
    /// Slices, as requests name them [default: field, which has all]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) slices: Vec<String>,
    /// Time between windows
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = seconds)]
    pub(crate) every: u64,
    /// How long a window waits for labels
    #[arg(long, visible_alias = "label-wait", value_name = "DURATION", value_parser = seconds)]
    pub(crate) label_delay: Option<u64>,
    /// Class of a request that has no label after --label-delay
    #[arg(long, value_name = "CLASS", requires = "label_delay")]
    #[arg(conflicts_with_all = ["ratings", "target_range", "label_rate", "no_label_check"])]
    pub(crate) default_label: Option<String>,
    /// Do not test whether the labelled requests are a random sample
    #[arg(long, conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) no_label_check: bool,
    /// Do not look for the conditions under which a model fails, which leaves the overall score less noise
    #[arg(long, conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) no_conditions: bool,
    /// Public example texts or images, whose topics are also tested for failures
    ///
    /// A directory of images or .txt files, a .txt file with one example per line, or a table with a column `text`. Subdirectories
    /// or a column `topic` name the topics; otherwise the examples are clustered. The topics' names and centroids are published.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["ratings", "no_conditions"], hide_short_help = true)]
    pub(crate) topics: Option<PathBuf>,
    /// Publish the categories, split points and target range of your restricted model, so that its columns are tested
    #[arg(long, conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) publish_levels: bool,
    /// Sign levels, --topics and --public-rows even if they come from records of a registered dataset
    #[arg(long, hide_short_help = true)]
    pub(crate) allow_private_data: bool,
    /// Number of windows
    #[arg(long, value_name = "N", default_value_t = 52)]
    pub(crate) windows: u32,
    /// ε (epsilon) that the whole series costs a request; with --per-person, that one window costs a person
    #[arg(long, default_value_t = 2.0, value_parser = text::finite)]
    pub(crate) epsilon: f64,
    /// Require that requests name their person, and count one request of each
    #[arg(long)]
    pub(crate) per_person: bool,
    /// Most windows that one person may enter [default: 1]
    #[arg(long, value_name = "N", requires = "per_person", hide_short_help = true)]
    pub(crate) windows_per_person: Option<u32>,
    /// Most requests in a company's report [default: by the models' speed]
    #[arg(long, value_name = "N", value_parser = text::record_count)]
    pub(crate) records_max: Option<u32>,
    /// Truncate texts to this many bytes in isolated mode, which shortens the wait for a report
    #[arg(
        long,
        value_name = "BYTES",
        conflicts_with = "ratings",
        hide_short_help = true
    )]
    pub(crate) text_bytes_max: Option<u32>,
    /// Who may contribute: names, @invited or @members [default: endorsed companies]
    ///
    /// The default is the companies that the network's endorsers have admitted. Without endorsers, pass this or --open.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) eligible: Vec<String>,
    /// Number of reports at which the first window closes [default: 3 for endorsed companies, or all listed ones]
    ///
    /// Every result needs three companies. Two are enough if this is 2, or if --eligible lists exactly two.
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) reports_expected: Option<u32>,
    /// Let anyone contribute, also without an endorsement
    #[arg(long, conflicts_with = "eligible", hide_short_help = true)]
    pub(crate) open: bool,
    /// The network's endorsers, where they apply.
    #[arg(skip)]
    pub(crate) endorsed_by: Vec<String>,
    /// Measure users' ratings instead of accuracy
    #[arg(long)]
    pub(crate) ratings: bool,
    /// Metric that ranks, such as auroc [default: accuracy or mae]
    #[arg(long, value_name = "NAME", conflicts_with = "ratings")]
    pub(crate) metric: Option<String>,
    /// Positive class
    #[arg(long, value_name = "CLASS", conflicts_with = "ratings")]
    pub(crate) positive: Option<String>,
    /// Probability from which the positive class is predicted
    #[arg(long, value_name = "P", value_parser = text::finite, conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) threshold: Option<f64>,
    /// Public rows that give the levels of a table's columns, and the bin edges of a metric such as auroc
    #[arg(long, value_name = "FILE", conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) public_rows: Option<PathBuf>,
    /// Classes of the models [default: those of the first release, or else the positive class and one other]
    #[arg(
        long,
        value_name = "A,B",
        value_delimiter = ',',
        conflicts_with = "ratings",
        hide_short_help = true
    )]
    pub(crate) classes: Vec<String>,
    /// Types of entities or objects that count [default: all]
    #[arg(
        long,
        value_name = "A,B",
        value_delimiter = ',',
        conflicts_with = "ratings",
        hide_short_help = true
    )]
    pub(crate) types: Vec<String>,
    /// Normaliser of transcripts: basic, english or none [default: basic]
    #[arg(long, value_name = "NAME", conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) normaliser: Option<String>,
    /// Spoken language, for speech models that would otherwise detect it
    #[arg(long, value_name = "CODE", conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) language: Option<String>,
    /// Range of a regression's target [default: from the model]
    #[arg(long, value_name = "LOW,HIGH", value_parser = range, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["ratings", "classes", "positive", "threshold"])]
    pub(crate) target_range: Option<[f64; 2]>,
    /// Score only requests that are replayed, never logged predictions
    #[arg(long, conflicts_with = "ratings", hide_short_help = true)]
    pub(crate) no_logs: bool,
    /// For the forecast: fraction of requests that get a label or rating in time [default: 1]
    #[arg(long, value_name = "FRACTION", value_parser = text::finite, hide_short_help = true)]
    pub(crate) label_rate: Option<f64>,
    /// For the forecast: a company's requests per window [default: as many as a window holds]
    #[arg(long, value_name = "N", hide_short_help = true)]
    pub(crate) requests: Option<u32>,
    /// For the forecast: size of a request's input [default: 0]
    #[arg(long, value_name = "BYTES", hide_short_help = true)]
    pub(crate) input_bytes: Option<u32>,
    /// Do not enter new releases of the models automatically
    #[arg(long, hide_short_help = true)]
    pub(crate) no_follow: bool,
}

fn range(ends: &str) -> Result<[f64; 2], String> {
    let (low, high) = ends
        .split_once(',')
        .ok_or("expected two numbers, such as 0,500")?;
    Ok([text::finite(low.trim())?, text::finite(high.trim())?])
}

pub(super) fn seconds(text: &str) -> Result<u64, String> {
    let seconds = Span::Text(text.to_owned())
        .seconds()
        .filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| "expected a duration, such as 90m, 12h, 3d or 2w".to_owned())
}

#[derive(Debug, Args)]
pub(crate) struct Give {
    /// Your id of the request, or the one that was returned with the prediction
    #[arg(value_name = "REQUEST_ID")]
    pub(crate) request_id: String,
    /// A class, number, response or transcript; or passages, entities or boxes as JSON
    #[arg(value_name = "LABEL", required_unless_present_any = ["right", "wrong", "rating", "withdraw"])]
    pub(crate) truth: Option<String>,
    /// Mark the served prediction as correct
    #[arg(long = "correct", conflicts_with_all = ["truth", "wrong"])]
    pub(crate) right: bool,
    /// Mark the served prediction as incorrect, unless it is a class or a number
    #[arg(long = "incorrect", conflicts_with = "truth")]
    pub(crate) wrong: bool,
    /// Rate the prediction: a thumb (1 or up; 0, -1 or down), unless --scale is given
    #[arg(long, allow_negative_numbers = true, conflicts_with_all = ["right", "wrong"])]
    pub(crate) rating: Option<String>,
    /// The rating runs from 1 (worst) to N (best)
    #[arg(long, value_name = "N", requires = "rating")]
    pub(crate) scale: Option<u16>,
    /// Comment on the rating; it never leaves this machine
    #[arg(long, value_name = "TEXT", requires = "rating")]
    pub(crate) comment: Option<String>,
    /// Withdraw the rating, with its comment
    #[arg(long, conflicts_with_all = ["right", "wrong", "rating", "scale", "comment"])]
    pub(crate) withdraw: bool,
    /// Logged time of the prediction, for an id that recurs [default: the latest]
    #[arg(long, value_parser = fieldmark_node_data::cell_time_ms)]
    pub(crate) time: Option<u64>,
    /// Row in a batched request, from 0
    #[arg(long)]
    pub(crate) row: Option<u16>,
    /// Model that the label is for, if several received the id
    #[arg(long, value_name = "NAME")]
    pub(crate) model: Option<String>,
}

/// Traffic has no other command that chooses its source and population, so `-h` keeps these.
fn in_join(argument: clap::Arg) -> clap::Arg {
    match argument.get_id().as_str() {
        "source" | "population" => argument,
        _ => super::datasets::in_join(argument),
    }
}

#[derive(Debug, Args)]
#[command(mut_args(in_join))]
#[command(group(clap::ArgGroup::new("later").args(["new_records", "new_budget"]).multiple(true)))]
pub(crate) struct JoinWindows {
    /// Name of the series, or ID prefix of one of its windows
    #[arg(value_name = "SERIES")]
    pub(crate) reference: String,
    /// Labelled file or registered dataset to report [default: your served or logged requests, including stored ones]
    ///
    /// A file needs the models' inputs and a label, and is registered with the data options. It is reported to the open window, or
    /// else the next, and again whenever the series measures a new release. The consent ends after 2,048 windows.
    #[arg(long, value_name = "NAME|PATH", conflicts_with_all = ["trust_models", "model"])]
    pub(crate) dataset: Option<String>,
    /// State that no earlier report to the series had these records, and report them on the same releases
    ///
    /// A registered file that has changed is read again, and keeps its budget.
    #[arg(long, requires = "dataset")]
    pub(crate) new_records: bool,
    /// Report only a changed file's new records, on their own budget
    ///
    /// A record is new if no earlier version had its id or, without ids, its values. It must keep them in every export; row numbers
    /// are not ids. The budget has the ε of --budget, or else that of the previous one.
    #[arg(long, requires = "dataset")]
    pub(crate) new_budget: bool,
    /// State that no record was in a version with an earlier budget, if ids or values cannot show that
    #[arg(long, requires = "later", hide_short_help = true)]
    pub(crate) distinct_records: bool,
    /// How many new versions the dataset scores at once beside their parents, each at the full cost [default: 1]
    ///
    /// The limit is for the whole series. Further versions wait for the next scheduled window.
    #[arg(long, value_name = "N", requires = "dataset", hide_short_help = true)]
    pub(crate) version_windows: Option<u32>,
    /// Limit on the ε (epsilon) that the series may cost a record or request; also the budget of new data [default: 4]
    #[arg(long = "budget", value_parser = text::finite)]
    pub(crate) epsilon: Option<f64>,
    /// Use trusted mode: ordinary runners and a GPU; required for ratings and for logs without inputs
    ///
    /// The privacy guarantee then assumes that the model scores each record from that record alone, and does not signal through
    /// its timing or failures. By default, records are isolated from each other and the send time is private, which holds against
    /// hostile models other than Python ones.
    /// A Python model needs a trusted vendor in either mode.
    #[arg(long)]
    pub(crate) trust_models: bool,
    /// Served model whose traffic is reported; can be repeated [default: the series' models]
    #[arg(long, value_name = "NAME", num_args = 1..)]
    pub(crate) model: Vec<String>,
    #[command(flatten)]
    pub(crate) shared: super::joining::JoinArgs,
    /// Join even if no window is expected to show a score or to finish in time
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten, next_help_heading = "Data options")]
    pub(crate) registration: super::datasets::Registration,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Forget {
    /// Ids of the requests
    #[arg(long, num_args = 1..)]
    pub(crate) id: Vec<String>,
    /// Same as `feedback prune --days`
    #[arg(long, hide = true)]
    pub(crate) days: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Delete predictions older than this many days
    #[arg(long)]
    pub(crate) days: u32,
}
