//! The command line: every command, option and example. Nothing here does anything.

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod approvers;
pub(crate) mod audit;
pub(crate) mod campaigns;
pub(crate) mod challenges;
pub(crate) mod compress;
pub(crate) mod datasets;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod issues;
pub(crate) mod joining;
pub(crate) mod kinds;
pub(crate) mod language;
pub(crate) mod leaderboard;
pub(crate) mod metrics;
pub(crate) mod models;
pub(crate) mod network;
pub(crate) mod refit;
pub(crate) mod scopes;
pub(crate) mod series;
pub(crate) mod serve;
pub(crate) mod serving;
pub(crate) mod simulate;
pub(crate) mod site;
pub(crate) mod subscriptions;

use std::path::PathBuf;

use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};

use crate::text;

pub(crate) mod feedback;
mod node;
mod overview;
pub(crate) mod policy;
pub(crate) mod privacy;

pub(crate) use feedback::{Feedback, FeedbackAction, Label};
pub(crate) use models::{Infer, Model, ModelAction, Publish, Search, Show};
pub(crate) use node::{IsolationArg, Node, NodeAction, NodeView, Run, TokenScope};

/// Evaluate, serve and share models, and compare them on private real-world data
#[derive(Debug, Parser)]
#[command(
    name = "fieldmark",
    version,
    arg_required_else_help = true,
    after_help = "Use `fieldmark --help` for all commands and exit codes, or `fieldmark COMMAND -h` for one command.",
    after_long_help = "\
Use `fieldmark COMMAND -h` for a summary of a command, or `--help` for all options and examples.
The `model` prefix is optional, as is `node` before `status`, `events` and `ps`:
`fieldmark bench` is the same as `fieldmark model bench`.

Exit codes:
  0    success
  1    failure
  2    invalid usage
  3    not found
  4    no node is running
  5    privacy budget exceeded
  6    network error
  7    timeout
  8    feedback check: alert
  9    feedback check: too little data
  10   feedback check: stale data
  130  interrupted by Ctrl-C"
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The whole command line. Subcommands of `model` and `node` are hidden at the top level, unless the overview lists them.
pub(crate) fn command() -> clap::Command {
    let hidden = ModelAction::augment_subcommands(NodeView::augment_subcommands(clap::Command::new("")));
    let names = hidden
        .get_subcommands()
        .map(|command| command.get_name().to_owned())
        .filter(|name| !overview::is_listed(name));
    overview::lay_out(names.fold(Cli::command(), |all, name| {
        all.mut_subcommand(name, |command| command.hide(true))
    }))
}

/// Lists the global options after a command's own in its help.
const GLOBAL_ORDER: usize = 900;

/// Options of every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// Data directory [default: $XDG_DATA_HOME/fieldmark or ~/.local/share/fieldmark]
    #[arg(
        long,
        global = true,
        display_order = GLOBAL_ORDER,
        env = "FIELDMARK_DATA",
        value_name = "DIR",
        hide_env_values = true
    )]
    pub(crate) home: Option<PathBuf>,
    /// Print results as JSON, and errors as JSON on stderr
    #[arg(long, global = true, display_order = GLOBAL_ORDER)]
    pub(crate) json: bool,
    /// With --json, also print progress as JSON lines on stderr
    #[arg(long, global = true, display_order = GLOBAL_ORDER, requires = "json", hide_short_help = true)]
    pub(crate) progress: bool,
    /// Print only results
    #[arg(short, long, global = true, display_order = GLOBAL_ORDER)]
    pub(crate) quiet: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run an end-to-end demo locally: three models, five companies, one leaderboard
    #[command(after_help = "Examples:\n  fieldmark demo\n  fieldmark demo --exit --keep ./demo")]
    Demo(fieldmark_demo::scenario::Options),
    /// Create a data directory with new keys
    #[command(after_help = "Example:\n  fieldmark init --name acme --role aggregator --role company")]
    Init(Init),
    /// Join a network by its URL or with an invite
    #[command(
        after_help = "Examples:\n  fieldmark join https://models.example.org --start\n  fieldmark join fieldmark://join/aefai3lb… --name acme"
    )]
    Join(network::JoinNetwork),
    /// Sign or show a public network's defaults, and list its aggregators
    Network(network::Network),
    /// Print an invite to this network or to one of its series
    #[command(
        after_help = "Examples:\n  fieldmark invite\n  fieldmark invite fraud-2027 --for acme\n  fieldmark invite --for north --role aggregator"
    )]
    Invite(network::Invite),
    /// List, remove or promote the members of a private network
    #[command(after_help = "Examples:\n  fieldmark members\n  fieldmark members remove acme")]
    Members(network::Members),
    /// Manage trusted aggregators, endorsers and vendors of models
    Trust(Trust),
    /// Show which licences, vendors, runtimes and modes your company allows
    Policy(policy::Policy),
    /// Add, list and remove the people who approve joins
    Approver(approvers::Approver),
    /// Show, export or verify the log of what left this node
    Audit(audit::Audit),
    /// Write the identity, privacy budgets, consents, grants and audit log to an encrypted file
    #[command(
        after_help = "Examples:\n  fieldmark backup acme.backup\n  fieldmark backup acme.backup --passphrase-file secret.txt\n\n\
                      The node can keep running. Data files, models and recorded traffic are not included."
    )]
    Backup(network::BackupFile),
    /// Create a data directory from a backup, with a new node key
    #[command(after_help = "Example:\n  fieldmark restore acme.backup\n\n\
                      The node sends no report until `fieldmark budget reconcile` has accounted for later spending.")]
    Restore(network::Restore),
    /// Show your identity, resynchronise a copy of it, or revoke a lost node's key
    Identity(network::Identity),
    /// Run and monitor a node
    Node(Node),
    /// All model commands, including run, bench, compress, export and list
    Model(Model),
    /// Request, grant and revoke access to restricted models
    Access(access::Access),
    /// Register, validate and list private datasets
    #[command(name = "data")]
    Dataset(datasets::Dataset),
    /// Evaluate and compare models on your own data
    ///
    /// The data stays on this machine unless you pass --send-data-to. Evaluation needs no node and spends no privacy budget.
    #[command(
        after_help = "Examples:\n  fieldmark evaluate qwen3:8b gemma3:12b --dataset tickets.csv\n  fieldmark evaluate ./risk.onnx ./risk-forest --dataset loans.csv\n  fieldmark evaluate digits-cnn digits-mlp --dataset ward-7"
    )]
    Evaluate(Box<Evaluate>),
    /// Adapt a table model, a classifier or an embedding model to your own data
    ///
    /// A table model gets an additive correction and small boosted trees, and a network a new last layer. The result is compared with
    /// the original on held-out records, and written as a package. Refitting needs no node and spends no privacy budget.
    #[command(
        after_help = "Examples:\n  fieldmark refit churn --dataset customers.csv\n  fieldmark refit churn --dataset feedback:churn --against ./own.joblib"
    )]
    Refit(Box<refit::Refit>),
    /// Explain a model: feature importance, error analysis and Shapley values
    ///
    /// Computes feature importance and error analysis for a dataset, or Shapley values for a single prediction (--record).
    #[command(
        after_help = "Examples:\n  fieldmark explain ./risk.onnx --dataset loans.csv --html why.html\n  fieldmark explain digits-cnn --dataset ward-7 --record 1043\n  fieldmark explain qwen3:8b --dataset tickets.csv --record 17"
    )]
    Explain(Box<explain::Explain>),
    /// Show and limit privacy budgets
    #[command(
        after_help = "Examples:\n  fieldmark budget ward-7\n  fieldmark budget patients\n\n\
                      Privacy budgets are tracked per data directory. The same data on a second node has a separate \
                      budget, so submit all reports on the same records or persons from one data directory."
    )]
    Budget(Budget),
    /// Label production requests, and measure models on them
    Feedback(Box<Feedback>),
    /// Label served predictions in a local web page
    #[command(after_help = "Examples:\n  fieldmark label\n  fieldmark label --list --uncertain --json")]
    Label(Label),
    /// Open the node's private web pages: requests, budgets, results and the audit log
    #[command(after_help = "Examples:\n  fieldmark console\n  fieldmark console --read-only --no-open")]
    Console {
        /// Sign in with a token that can read every page and change nothing
        #[arg(long)]
        read_only: bool,
        /// Only print the URL; do not open a browser
        #[arg(long)]
        no_open: bool,
    },
    /// Create and join challenges, which compare models on private data
    Challenge(challenges::Challenge),
    /// Create and join federated training campaigns
    Campaign(campaigns::Campaign),
    /// List everything that this node has agreed to report to
    #[command(after_help = "Example:\n  fieldmark consents")]
    Consents,
    /// Show a challenge's leaderboard
    #[command(
        after_help = "Examples:\n  fieldmark leaderboard digits-in-the-field --wait 60 --html board.html\n  fieldmark leaderboard digits-in-the-field --weights low-light:2,blur:0\n  fieldmark leaderboard digits-in-the-field --format parquet --out board.parquet\n  fieldmark leaderboard digits-in-the-field --latest --proof board.proof"
    )]
    Leaderboard(leaderboard::Leaderboard),
    /// Verify a leaderboard's proof offline
    #[command(
        after_help = "Examples:\n  fieldmark verify board.proof\n  fieldmark verify board.proof --witnesses 2 --json"
    )]
    Verify(leaderboard::Verify),
    /// Write leaderboards as a static website
    #[command(after_help = "Examples:\n  fieldmark site ./public\n  fieldmark site ./public --watch")]
    Site(site::Site),
    /// Subscribe to a model's results, drift alerts, issues, releases and withdrawals
    #[command(
        after_help = "Examples:\n  fieldmark subscribe digits-cnn --follow\n  fieldmark subscribe digits-cnn --webhook https://hooks.example.org/fieldmark"
    )]
    Subscribe(subscriptions::Subscribe),
    /// Cancel a subscription
    #[command(after_help = "Example:\n  fieldmark unsubscribe digits-cnn")]
    Unsubscribe(subscriptions::Unsubscribe),
    /// List this node's subscriptions
    #[command(after_help = "Example:\n  fieldmark subscriptions")]
    Subscriptions,
    /// Verify webhook messages sent by a subscription
    Webhook(subscriptions::Webhook),
    /// Open and discuss public, signed issues about a model
    Issue(issues::Issue),
    /// Endorse another identity, or revoke an endorsement
    #[command(
        after_help = "Examples:\n  fieldmark endorse acme --days 90\n  fieldmark endorse 4f2a… --revoke"
    )]
    Endorse(Endorse),
    /// Request admission to a public network by proving a domain, or decide on requests
    Admission(admission::Admission),
    /// Differential privacy calculator: compute ε, calibrate noise, interpret (ε, δ)
    Privacy(privacy::Privacy),
    /// Simulate a challenge, or a network with fault injection
    #[command(
        after_help = "Examples:\n  fieldmark simulate --example hospitals --out wards\n  \
                      fieldmark simulate --from wards/wards.toml --sites wards/sites.csv --seeds 500 --out report\n  \
                      fieldmark simulate --from wards.toml --sites sites.csv --models a.onnx,b.onnx --data lab.csv\n  \
                      fieldmark simulate --example smoke --out .\n  fieldmark simulate smoke.toml --seeds 100\n  \
                      fieldmark simulate --coverage --challenges 500"
    )]
    Simulate(simulate::Simulate),
    /// Check this machine and the data directory, and suggest fixes
    #[command(after_help = "Example:\n  fieldmark doctor")]
    Doctor,
    /// Print a shell completion script
    #[command(
        after_help = "Example:\n  fieldmark completions bash > ~/.local/share/bash-completion/completions/fieldmark"
    )]
    Completions(Completions),
    /// Write man pages for all commands to a directory
    #[command(hide = true, after_help = "Example:\n  fieldmark man ~/.local/share/man/man1")]
    Man(Man),
    /// The subcommands of `model`, also accepted at the top level.
    #[command(flatten)]
    OfModel(ModelAction),
    /// The monitoring subcommands of `node`, also accepted at the top level.
    #[command(flatten)]
    OfNode(NodeView),
}

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Public display name [default: derived from the identity]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Aggregator to trust (repeatable); together they form one set, as in `trust add`
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) trust: Vec<String>,
    /// Role of the node (repeatable) [default: company and vendor]
    #[arg(long, value_enum)]
    pub(crate) role: Vec<RoleArg>,
    /// Name of the network to join
    #[arg(long, default_value = "main")]
    pub(crate) network: String,
    /// Found the network as a private one, which only invited members can connect to
    #[arg(long, requires = "network")]
    pub(crate) private: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum RoleArg {
    /// Serves on committees
    Aggregator,
    /// Submits reports on its own datasets
    #[value(name = "company")]
    Contributor,
    /// Serves the model files it stores to other nodes
    #[value(name = "vendor", alias = "provider")]
    Provider,
    /// Same as vendor
    Researcher,
}

#[derive(Debug, Args)]
pub(crate) struct Trust {
    #[command(subcommand)]
    pub(crate) action: TrustAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TrustAction {
    /// Add trusted identities
    ///
    /// The aggregators of one command form one set: you assume that at least one of them is honest, and your reports go only to
    /// committees that include all of them.
    #[command(
        after_help = "Examples:\n  fieldmark trust add field-lab university --challenge digits-on-tills\n  \
                      fieldmark trust add --alone 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29\n  \
                      fieldmark trust add --vendor 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
    )]
    Add(TrustAdd),
    /// Remove trusted identities
    #[command(
        after_help = "Example:\n  fieldmark trust remove 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29"
    )]
    Remove(TrustRemove),
    /// List trusted identities
    #[command(after_help = "Example:\n  fieldmark trust list --json")]
    List,
}

#[derive(Debug, Args)]
pub(crate) struct TrustAdd {
    /// Names, fingerprints or keys
    #[arg(required = true, value_name = "IDENTITY")]
    pub(crate) identities: Vec<String>,
    /// Trust these aggregators as one set (the default)
    #[arg(long, conflicts_with_all = ["author", "models_by", "endorser"])]
    pub(crate) together: bool,
    /// Trust each of these aggregators by itself
    ///
    /// Any committee that includes one of them then gets your reports, so that aggregator could read them with a second identity of
    /// its own.
    #[arg(long, conflicts_with_all = ["together", "author", "models_by", "endorser"])]
    pub(crate) alone: bool,
    /// Resolve names against this challenge's committee
    ///
    /// By default, a name is accepted only if no other known identity has a similar one, and you confirm its fingerprint.
    #[arg(long, value_name = "CHALLENGE")]
    pub(crate) challenge: Option<String>,
    /// Accept names without confirming their fingerprints; an impostor can choose any name
    #[arg(long)]
    pub(crate) yes: bool,
    /// Trust the identities as vendors of Python models
    ///
    /// Challenges may then run their models on this node's private records. Fieldmark cannot verify that a Python model's
    /// prediction for a record depends on that record alone.
    #[arg(long = "vendor")]
    pub(crate) author: bool,
    /// Run these vendors' releases in trusted mode, as `challenge join --trust-models` does
    ///
    /// It applies to challenges in which every release, and the prompt if there is one, is by a vendor that you trust in this way.
    #[arg(long, conflicts_with = "author")]
    pub(crate) models_by: bool,
    /// Trust the identities as endorsers, who decide which companies count
    #[arg(long, conflicts_with_all = ["author", "models_by", "challenge"])]
    pub(crate) endorser: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TrustRemove {
    /// Names, fingerprints or keys
    #[arg(required = true, value_name = "IDENTITY")]
    pub(crate) identities: Vec<String>,
    /// Remove the identities from the trusted vendors of Python models
    #[arg(long = "vendor")]
    pub(crate) author: bool,
    /// Remove the identities from the vendors whose releases run in trusted mode
    #[arg(long, conflicts_with = "author")]
    pub(crate) models_by: bool,
    /// Remove the identities from the trusted endorsers
    #[arg(long, conflicts_with_all = ["author", "models_by"])]
    pub(crate) endorser: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Evaluate {
    /// Releases, paths (./risk.onnx) or language models on a server (qwen3:8b)
    ///
    /// Write package directories and model files as paths, such as ./risk.onnx, and models on the Hugging Face Hub as
    /// hf:OWNER/NAME.
    #[arg(required_unless_present_any = ["scores", "forget", "save_task", "example"], value_name = "MODEL")]
    pub(crate) references: Vec<String>,
    /// Registered dataset, file, directory, - for stdin, or feedback:MODEL
    #[arg(long, value_name = "NAME|PATH", required_unless_present_any = ["scores", "forget", "task", "example"])]
    pub(crate) dataset: Option<String>,
    /// Evaluate on N evenly spaced records, for a quick test
    #[arg(long, value_name = "N", value_parser = text::record_count)]
    pub(crate) limit: Option<u32>,
    /// Column that names each record's site, such as a hospital: compare models within sites
    ///
    /// Adds forest plots, and ranks models by their mean within sites. The column is not a feature unless a model names it. At most
    /// 50 sites.
    #[arg(long, value_name = "COLUMN", hide_short_help = true)]
    pub(crate) site: Option<String>,
    /// Public example texts or images, whose topics are also tested for failures
    ///
    /// A directory of images or .txt files, a .txt file with one example per line, or a table with a column `text`. Subdirectories
    /// or a column `topic` name the topics; otherwise the examples are clustered.
    #[arg(long, value_name = "PATH", hide_short_help = true)]
    pub(crate) topics: Option<PathBuf>,
    /// Also show every finding, the plots of all sites and the metrics by type
    #[arg(long, hide_short_help = true)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) metrics: metrics::MetricArgs,
    #[command(flatten)]
    pub(crate) caps: metrics::CapArgs,
    #[command(flatten)]
    pub(crate) reading: datasets::Reading,
    #[command(flatten)]
    pub(crate) runner: models::RunnerArgs,
    #[command(flatten)]
    pub(crate) language: language::Language,
    #[command(flatten)]
    pub(crate) kinds: kinds::KindArgs,
}

impl Evaluate {
    /// The dataset or file; empty where a task brings its own records.
    pub(crate) fn data(&self) -> &str {
        self.dataset.as_deref().unwrap_or_default()
    }
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Budget {
    #[command(subcommand)]
    pub(crate) action: Option<BudgetAction>,
    /// Dataset, data source or population [default: all]
    pub(crate) dataset: Option<String>,
    /// Also show the other bounds on ε, and the charges by state
    #[arg(long)]
    pub(crate) verbose: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BudgetAction {
    /// Set an organisation-wide privacy budget that covers all data sources
    ///
    /// Every charge must fit both its data source's budget and this one.
    #[command(after_help = "Example:\n  fieldmark budget limit --epsilon 8 --delta 1e-6")]
    Limit(BudgetLimit),
    /// Refund the charge of an aborted challenge when a trusted aggregator is unresponsive
    #[command(
        after_help = "Example:\n  fieldmark budget refund digits-in-the-field --trust-abort\n\n\
                      A charge is refunded automatically once all your trusted aggregators have aborted. \
                      `fieldmark challenge receipt` lists those that have not."
    )]
    Refund(BudgetRefund),
    /// Account for what a restored node spent after its backup, so that it reports again
    ///
    /// Every window that a consent covered is charged as if it had been reported. Every other series needs an answer. An answer
    /// can be changed later to --joined, but a charge is never taken back.
    #[command(
        after_help = "Examples:\n  fieldmark budget reconcile\n  fieldmark budget reconcile --joined triage=visits --yes"
    )]
    Reconcile(BudgetReconcile),
}

#[derive(Debug, Args)]
pub(crate) struct BudgetReconcile {
    /// A series that was joined after the backup, and the dataset that it used (repeatable)
    #[arg(long, value_name = "SERIES=DATASET")]
    pub(crate) joined: Vec<String>,
    /// A series to which no report was sent after the backup, or '*' for all without a consent or evidence (repeatable)
    #[arg(long, value_name = "SERIES")]
    pub(crate) not_joined: Vec<String>,
    /// A dataset with every person who can have been in a lost report; the rest of its population is not charged (repeatable)
    #[arg(long, value_name = "DATASET")]
    pub(crate) persons: Vec<String>,
    /// Make the charges [default: only list them, or ask at a terminal]
    #[arg(long)]
    pub(crate) yes: bool,
    /// Continue although the series of some consents cannot be synced from peers, or --not-joined contradicts the evidence
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BudgetLimit {
    /// Upper bound on ε (epsilon) for everything that is ever released
    #[arg(long, value_parser = text::finite)]
    pub(crate) epsilon: f64,
    /// δ (delta) of that guarantee
    #[arg(long, value_parser = text::finite)]
    pub(crate) delta: f64,
    /// Allow raising the limit, which gives up the previous guarantee
    #[arg(long)]
    pub(crate) raise: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BudgetRefund {
    /// Challenge name or ID prefix
    #[arg(value_name = "CHALLENGE")]
    pub(crate) challenge: String,
    /// Confirm that at least one trusted aggregator that aborted is honest
    ///
    /// If none is, the actual privacy loss of your records may exceed what the budget shows.
    #[arg(long = "trust-abort")]
    pub(crate) one_that_aborted_is_honest: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Endorse {
    /// Name, fingerprint or key of the identity to endorse
    #[arg(value_name = "IDENTITY")]
    pub(crate) identity: String,
    /// Role to endorse the identity for
    ///
    /// A challenge that lists endorsers accepts reports from identities they endorsed as companies.
    /// operator.MODEL lets the identity create challenges on your restricted model MODEL.
    #[arg(long = "as", value_name = "ROLE", default_value = "company")]
    pub(crate) role: String,
    /// Days until the endorsement expires [default: never]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=36_500))]
    pub(crate) days: Option<u64>,
    /// Revoke earlier endorsements for this role
    #[arg(long, conflicts_with = "days")]
    pub(crate) revoke: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Man {
    /// Output directory (must exist)
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct Completions {
    /// Shell to generate completions for
    #[arg(value_enum)]
    pub(crate) shell: clap_complete::Shell,
}

#[cfg(test)]
mod tests;
